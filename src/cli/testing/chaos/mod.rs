//! `kvctl chaos`: fault injection.

mod drill;
mod fault_args;
mod heal;
mod inject;
mod lint;
mod run;
mod status;
mod test;
mod wait;

pub use lint::load;

use std::path::PathBuf;

use crate::Global;
use crate::failure::CommandResult;
use kvraft_chaos::FaultId;

/// Subcommands of `kvctl chaos`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl chaos partition 1,2/3,4,5             two sides; '1,2|3,4,5' needs its quotes
  kvctl chaos isolate leader --for 10s        cut the leader off for ten seconds
  kvctl chaos delay 100ms --jitter 20ms       on all links
  kvctl chaos kill follower                   it stays down until `heal`
  kvctl chaos test -- ./my-test.sh            find the faults that break your own test
  kvctl chaos heal                            end all faults

Select nodes by ID or by their role when the fault begins: leader, follower, followers, majority,
minority, all. Faults can be combined. A fault without --for lasts until `heal`, across restarts of
nodes and of the supervisor; no fault outlives its cluster.")]
pub enum Chaos {
    #[command(flatten)]
    Fault(fault_args::FaultArgs),
    Drill(drill::DrillCommand),
    Status(Status),
    Wait(wait::Wait),
    Heal(Heal),
    Lint(Lint),
    Run(run::Run),
    Test(Box<test::Test>),
}

/// Show active faults: their start, their end and their origin
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos status
  kvctl chaos status -o json | jq '.faults[].id'

JSON fields: schema_version, faults (each: id, wish, links, policy, nodes, flap, since_millis,
until_millis, by, at_begin); clients (by name: connections, calls, writes); client_faults, including
recently ended ones (each: id, spec, nodes, flap, since_millis, until_millis, ended_millis, by,
at_begin, fired, note)")]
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
        Chaos::Test(test) => test::run(global, *test).await,
        Chaos::Wait(wait) => wait::run(global, wait).await,
        Chaos::Fault(fault) => inject::run(global, fault).await,
    }
}
