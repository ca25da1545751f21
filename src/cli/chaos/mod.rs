//! `kvctl chaos`: fault injection.

mod drill;
mod heal;
mod inject;
mod liar;
mod lint;
mod nodes;
mod run;
mod status;

pub use lint::load;

use std::path::PathBuf;
use std::time::Duration;

use super::Global;
use super::failure::CommandResult;
use super::units::{parse_fraction, parse_positive_duration, parse_rate};
use kvraft_engine::chaos::{FaultId, Flap, NodeSelector};
use kvraft_engine::link::Distribution;

/// Subcommands of `kvctl chaos`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl chaos partition '1,2|3,4,5'           two sides (also: 1,2 3,4,5 or 1,2/3,4,5)
  kvctl chaos isolate leader --for 10s        cut the leader off for ten seconds
  kvctl chaos delay 100ms --jitter 20ms       on all links
  kvctl chaos loss 5% --links leader-2,3:4    both ways between the leader and 2; from 3 to 4
  kvctl chaos pause leader --for 5s           SIGSTOP, then SIGCONT after five seconds
  kvctl chaos kill all --for 1s               all nodes at once
  kvctl chaos clock drift 2 1.5               the clock of node 2 runs 50% faster
  kvctl chaos disk full leader --for 10s      no space left
  kvctl chaos liar 3 --equivocate             node 3 tells different nodes different things
  kvctl chaos status                          active faults, their start and their origin
  kvctl chaos heal                            end all faults
  kvctl chaos drill                           practise finding and repairing a failure

Select nodes by ID or by their role when the fault begins: leader, followers, majority,
minority, all. Faults can be combined. A fault without --for lasts until `heal`, across restarts of
nodes and of the supervisor; no fault outlives its cluster.")]
pub enum Chaos {
    Partition(Partition),
    Isolate(Isolate),
    OneWay(OneWay),
    Rings(Rings),
    Bridge(Bridge),
    Cut(Cut),
    Stall(Stall),
    Delay(Delay),
    Loss(Loss),
    Dup(Dup),
    Reorder(Reorder),
    Rate(Rate),
    Pause(Pause),
    Kill(nodes::Kill),
    Terminate(nodes::Terminate),
    CrashLoop(nodes::CrashLoop),
    SlowCpu(nodes::SlowCpu),
    Memory(nodes::Memory),
    #[command(subcommand)]
    Clock(nodes::Clock),
    #[command(subcommand)]
    Disk(nodes::Disk),
    Corrupt(nodes::Corrupt),
    Liar(liar::Liar),
    Drill(drill::DrillCommand),
    Status(Status),
    Heal(Heal),
    Lint(Lint),
    Run(run::Run),
}

/// Duration and origin of a fault.
#[derive(Clone, Debug, clap::Args)]
pub struct FaultOptions {
    /// Duration of the fault [default: until `chaos heal`]
    #[arg(long = "for", value_name = "TIME", value_parser = parse_positive_duration)]
    pub lasts: Option<Duration>,
    /// Times for which the fault is alternately on and off, such as `2s/1s`
    #[arg(long, value_name = "ON/OFF", value_parser = str::parse::<Flap>)]
    pub flap: Option<Flap>,
    /// Name to show in `chaos status` and in the history [default: your user name]
    #[arg(long, value_name = "NAME")]
    pub by: Option<String>,
    /// Proceed even if a protected cluster loses its quorum
    #[arg(long)]
    pub yes: bool,
}

/// Links affected by a fault.
#[derive(Clone, Debug, clap::Args)]
pub struct LinkFaultArgs {
    /// Affected links: `2-3` for both directions, `1:2` for 1 to 2 only; separated by commas
    /// [default: all]
    #[arg(long, value_name = "LINKS")]
    pub links: Option<String>,
    #[command(flatten)]
    pub lease: FaultOptions,
}

/// Split the cluster into groups that cannot reach each other
///
/// Nodes that are in no group form an additional one. A single group is thus cut off from the rest.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos partition '1,2|3,4,5'
  kvctl chaos partition 1,2 3,4,5             the same; `|` is also the shell's pipe
  kvctl chaos partition leader --for 30s      the leader against the rest
  kvctl chaos partition minority --flap 2s/1s
  kvctl chaos partition 1 2 3,4,5 -o json | jq .fault.id

JSON fields: schema_version, fault (id, wish, links, policy, nodes, flap, since_millis,
until_millis, by, at_begin), warning, unheard (running nodes that did not answer: they get the
fault when they do)")]
pub struct Partition {
    /// Groups of nodes, separated by `|`, `/` or a space
    #[arg(required = true, value_name = "GROUPS")]
    pub groups: Vec<String>,
    #[command(flatten)]
    pub lease: FaultOptions,
}

/// Cut nodes off from all other nodes, including each other
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos isolate leader
  kvctl chaos isolate 2,3 --for 10s")]
pub struct Isolate {
    /// Nodes to isolate
    #[arg(required = true, value_name = "NODES")]
    pub nodes: Vec<String>,
    #[command(flatten)]
    pub lease: FaultOptions,
}

/// Cut links in one direction: messages from FROM do not reach TO, but the way back is open
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos one-way leader followers        the leader can receive but not send
  kvctl chaos one-way 3 1,2 --for 10s")]
pub struct OneWay {
    /// Nodes whose messages are lost
    #[arg(value_name = "FROM")]
    pub from: String,
    /// Nodes that do not receive these messages
    #[arg(value_name = "TO")]
    pub to: String,
    #[command(flatten)]
    pub lease: FaultOptions,
}

/// Cut links so that every node sees a majority, and no two nodes the same one
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos rings --for 20s")]
pub struct Rings {
    #[command(flatten)]
    pub lease: FaultOptions,
}

/// Split the cluster into two halves that are connected through one node only
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos bridge 3\n  kvctl chaos bridge leader --for 20s")]
pub struct Bridge {
    /// Node that reaches both halves
    #[arg(value_name = "NODE")]
    pub node: NodeSelector,
    #[command(flatten)]
    pub lease: FaultOptions,
}

/// Cut individual links
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos cut 1-2                         both ways: the half-dead leader, if 1 leads
  kvctl chaos cut 1:2,3-4 --for 10s")]
pub struct Cut {
    /// Links to cut: `2-3` for both directions, `1:2` for 1 to 2 only; separated by commas
    #[arg(value_name = "LINKS")]
    pub links: String,
    #[command(flatten)]
    pub lease: FaultOptions,
}

/// Hold all messages back while connections stay open; they arrive when the fault ends
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos stall --links leader:followers --for 2s")]
pub struct Stall {
    #[command(flatten)]
    pub on: LinkFaultArgs,
}

/// Delay messages
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos delay 100ms
  kvctl chaos delay 40ms --jitter 10ms --distribution long-tail --links leader-followers")]
pub struct Delay {
    /// Delay of each message, in one direction
    #[arg(value_name = "TIME", allow_hyphen_values = true,
          value_parser = super::units::parse_duration)]
    pub delay: Duration,
    /// Variation of the delay
    #[arg(long, default_value = "0s", value_name = "TIME",
          value_parser = super::units::parse_duration)]
    pub jitter: Duration,
    /// Shape of the variation: `uniform` within delay ± jitter; `normal`; or `long-tail`, which is
    /// never below the delay and sometimes far above it
    #[arg(long, default_value = "uniform", value_name = "SHAPE")]
    pub distribution: Distribution,
    #[command(flatten)]
    pub on: LinkFaultArgs,
}

/// Drop a share of all messages
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos loss 5%
  kvctl chaos loss 20% --burst 10 --links 2-3    the same share, ten in a row on average")]
pub struct Loss {
    /// Share of messages to drop: `5%` or `0.05`; `1` is 100%
    #[arg(value_name = "SHARE", value_parser = parse_fraction)]
    pub share: f64,
    /// Average number of messages lost in a row
    #[arg(long, default_value_t = 1.0, value_name = "MESSAGES")]
    pub burst: f64,
    #[command(flatten)]
    pub on: LinkFaultArgs,
}

/// Deliver a share of all messages twice
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos dup 10%")]
pub struct Dup {
    /// Share of messages to duplicate: `5%` or `0.05`; `1` is 100%
    #[arg(value_name = "SHARE", value_parser = parse_fraction)]
    pub share: f64,
    #[command(flatten)]
    pub on: LinkFaultArgs,
}

/// Hold a share of all messages back, so that later ones overtake them
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos reorder 10% --hold 20ms")]
pub struct Reorder {
    /// Share of messages to hold back: `5%` or `0.05`; `1` is 100%
    #[arg(value_name = "SHARE", value_parser = parse_fraction)]
    pub share: f64,
    /// Time for which a message is held back
    #[arg(long, default_value = "10ms", value_name = "TIME",
          value_parser = parse_positive_duration)]
    pub hold: Duration,
    #[command(flatten)]
    pub on: LinkFaultArgs,
}

/// Limit the bandwidth of links
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos rate 64KiB --links leader:2")]
pub struct Rate {
    /// Bytes per second on each link: `64KiB`, `1MB`
    #[arg(value_name = "SIZE", value_parser = parse_rate)]
    pub bytes: usize,
    #[command(flatten)]
    pub on: LinkFaultArgs,
}

/// Pause nodes (SIGSTOP): they are alive and keep their sockets open, but are silent
///
/// Unlike `node pause`, this fault can end by itself: with --for, the nodes resume on time even if
/// the supervisor has died.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos pause leader --for 5s
  kvctl chaos pause 2,3")]
pub struct Pause {
    /// Nodes to pause
    #[arg(required = true, value_name = "NODES")]
    pub nodes: Vec<String>,
    #[command(flatten)]
    pub lease: FaultOptions,
}

/// Show active faults: their start, their end and their origin
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos status
  kvctl chaos status -o json | jq '.faults[].id'

JSON fields: schema_version, faults (each: id, wish, links, policy, nodes, flap, since_millis,
until_millis, by, at_begin)")]
pub struct Status {}

/// End the given faults, or all faults
///
/// Ending all faults also resumes the nodes that `node pause` has stopped.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos heal
  kvctl chaos heal 3 4

The summary of the cluster's activity is based on the nodes' last reports, which may be 250 ms old.

JSON fields: schema_version, healed (each: id, what, lasted_millis, at_begin and at_end: term,
leader, commit_index, starts), unheard (running nodes that did not answer: their fault ends when
they do), resumed (nodes that had been paused)")]
pub struct Heal {
    /// IDs of the faults, as shown by `chaos status` [default: all]
    #[arg(value_name = "ID", value_parser = parse_id)]
    pub faults: Vec<FaultId>,
}

/// Check scenario files and report their errors
///
/// All errors are reported at once, each with its line. A valid scenario runs on a live cluster
/// and, unless the output says otherwise, in the simulator (`kvctl sim --scenario FILE`). The
/// format is described in ops/scenarios/README.md.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos lint ops/scenarios/half-dead-leader.toml
  kvctl chaos lint ops/scenarios/*.toml -o json

Exit codes: 0 all scenarios are valid, 2 at least one is invalid.

JSON fields: schema_version, files (each: file, name, simulated: whether the simulator can run it;
mistakes: line, column, what, help)")]
pub struct Lint {
    /// Scenario files to check
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
}

fn parse_id(text: &str) -> Result<FaultId, String> {
    text.parse().map(FaultId).map_err(|_| "expected the numeric ID of a fault".to_owned())
}

pub async fn run(global: &Global, command: Chaos) -> CommandResult {
    match command {
        Chaos::Status(_) => status::run(global).await,
        Chaos::Heal(heal) => heal::run(global, heal).await,
        Chaos::Drill(drill) => drill::run(global, drill).await,
        Chaos::Lint(lint) => lint::run(global, &lint),
        Chaos::Run(run) => run::run(global, run).await,
        other => inject::run(global, other).await,
    }
}
