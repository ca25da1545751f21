//! Faults of the nodes themselves: of their processes, clocks and disks.

use std::time::Duration;

use super::FaultOptions;
use crate::units::{
    parse_duration, parse_fraction, parse_jump, parse_positive_duration, parse_size,
};
use kvraft_engine::chaos::{ClockFault, NodeFault};
use kvraft_engine::storage::DiskFaultPolicy;

/// Nodes affected by a fault, and its duration.
#[derive(Clone, Debug, clap::Args)]
pub struct NodeFaultArgs {
    /// Affected nodes: IDs separated by commas, or leader, followers, majority, minority, all
    #[arg(value_name = "NODES")]
    pub nodes: String,
    #[command(flatten)]
    pub lease: FaultOptions,
}

/// Kill nodes (SIGKILL) and keep them down until the fault ends
///
/// The nodes then start again. To kill a node that restarts at once, use `kvctl node kill`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos kill leader --for 5s
  kvctl chaos kill all                        all nodes, until `chaos heal`")]
pub struct Kill {
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

/// Terminate nodes (SIGTERM) and keep them down until the fault ends
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos terminate 2,3 --for 10s")]
pub struct Terminate {
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

/// Kill nodes repeatedly; they restart each time
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos crash-loop 3 --every 500ms --for 20s")]
pub struct CrashLoop {
    /// Interval between kills
    #[arg(long, default_value = "1s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub every: Duration,
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

/// Limit the CPU time of nodes: they are paused and resumed ten times a second
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos slow-cpu leader --to 20% --for 10s")]
pub struct SlowCpu {
    /// Share of time that remains: `20%` or `0.2`
    #[arg(long, value_name = "SHARE", value_parser = parse_fraction)]
    pub to: f64,
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

/// Limit the data memory of nodes (RLIMIT_DATA); a node that needs more exits
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos memory 2 --limit 64MiB")]
pub struct Memory {
    /// Memory limit: `64MiB`
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub limit: usize,
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

/// Kill a node and flip a bit in its log while it is down; it restarts when the fault ends
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos corrupt 3 --for 1s
  kvctl chaos corrupt 3 --segment 0           in its oldest segment")]
pub struct Corrupt {
    /// Segment to corrupt; 0 is the oldest [default: any]
    #[arg(long, value_name = "NUMBER")]
    pub segment: Option<u64>,
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

/// Disturb the clocks of nodes
///
/// A node times elections, heartbeats and leases with a monotonic clock. This clock can run fast or
/// slow, jump ahead and pause, but not go back. If it is set back, it pauses for that
/// time instead.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl chaos clock jump leader 2s            once; -2s sets it back
  kvctl chaos clock drift 2 1.5 --for 30s     50% faster
  kvctl chaos clock stop leader --for 2s
  kvctl chaos clock strobe 3 200ms --every 100ms")]
pub enum Clock {
    Jump(Jump),
    Drift(Drift),
    Stop(Stop),
    Strobe(Strobe),
}

/// Make clocks jump ahead, or set them back, once
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos clock jump leader 2s
  kvctl chaos clock jump 2,3 -500ms")]
pub struct Jump {
    #[command(flatten)]
    pub on: NodeFaultArgs,
    /// Size of the jump: `2s`; `-2s` sets the clocks back
    #[arg(value_name = "TIME", allow_hyphen_values = true, value_parser = parse_jump)]
    pub far: i64,
}

/// Make clocks run fast or slow
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos clock drift leader 0.5 --for 10s")]
pub struct Drift {
    #[command(flatten)]
    pub on: NodeFaultArgs,
    /// Speed as a multiple of real time
    #[arg(value_name = "RATE")]
    pub rate: f64,
}

/// Stop clocks
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos clock stop 2 --for 5s")]
pub struct Stop {
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

/// Make clocks jump ahead and back again, repeatedly
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos clock strobe all 200ms --every 50ms --for 10s")]
pub struct Strobe {
    #[command(flatten)]
    pub on: NodeFaultArgs,
    /// Size of the jumps
    #[arg(value_name = "TIME", value_parser = parse_positive_duration)]
    pub far: Duration,
    /// Interval between jumps
    #[arg(long, default_value = "100ms", value_name = "TIME",
          value_parser = parse_positive_duration)]
    pub every: Duration,
}

/// Make the disks of nodes slow, full, faulty or forgetful
///
/// The nodes themselves simulate these faults. Other programs on this machine are not affected.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl chaos disk slow leader 50ms --jitter 20ms
  kvctl chaos disk full 2 --for 10s
  kvctl chaos disk sync-error leader
  kvctl chaos disk forget all                 and then: kvctl chaos kill all --for 1s")]
pub enum Disk {
    Slow(Slow),
    Full(Full),
    ReadErrors(ReadErrors),
    WriteErrors(WriteErrors),
    SyncError(SyncError),
    Forget(Forget),
    Tear(Tear),
}

/// Slow down every disk operation
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos disk slow 2,3 20ms --jitter 10ms")]
pub struct Slow {
    #[command(flatten)]
    pub on: NodeFaultArgs,
    /// Additional time for each operation
    #[arg(value_name = "TIME", value_parser = parse_positive_duration)]
    pub delay: Duration,
    /// Variation of the additional time
    #[arg(long, default_value = "0s", value_name = "TIME", value_parser = parse_duration)]
    pub jitter: Duration,
}

/// Simulate a full disk: nothing can be created or written
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos disk full leader --for 10s")]
pub struct Full {
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

/// Make a share of all reads fail
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos disk read-errors 2 --share 10%")]
pub struct ReadErrors {
    #[command(flatten)]
    pub on: NodeFaultArgs,
    /// Share of reads that fail: `5%` or `0.05`; `1` is 100%
    #[arg(long, default_value = "100%", value_name = "SHARE", value_parser = parse_fraction)]
    pub share: f64,
}

/// Make a share of all writes fail
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos disk write-errors 2 --share 1% --for 10s")]
pub struct WriteErrors {
    #[command(flatten)]
    pub on: NodeFaultArgs,
    /// Share of writes that fail: `5%` or `0.05`; `1` is 100%
    #[arg(long, default_value = "100%", value_name = "SHARE", value_parser = parse_fraction)]
    pub share: f64,
}

/// Make one sync fail and lose the data it should have saved; later syncs report success
///
/// This simulates a failed fsync on Linux ("fsyncgate", 2018). A node that trusted the next sync
/// would lose acknowledged writes. Nodes of this cluster exit instead, and restart from the data on
/// disk.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos disk sync-error leader")]
pub struct SyncError {
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

/// Lose unsynced writes when a node is killed, as in a power failure
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos disk forget all --for 30s")]
pub struct Forget {
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

/// Keep only half of each unsynced write when a node is killed (torn writes)
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  kvctl chaos disk tear leader --for 30s")]
pub struct Tear {
    #[command(flatten)]
    pub on: NodeFaultArgs,
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1)
}

impl Clock {
    /// Returns the affected nodes and the fault.
    pub fn fault(self) -> (NodeFaultArgs, NodeFault) {
        let (on, fault) = match self {
            Clock::Jump(it) => (it.on, ClockFault::Jump { millis: it.far }),
            Clock::Drift(it) => (it.on, ClockFault::Drift { rate: it.rate }),
            Clock::Stop(it) => (it.on, ClockFault::Stop),
            Clock::Strobe(it) => {
                let (millis, every_millis) = (millis(it.far), millis(it.every));
                (it.on, ClockFault::Strobe { millis, every_millis })
            }
        };
        (on, NodeFault::Clock(fault))
    }
}

impl Disk {
    /// Returns the affected nodes and the fault.
    pub fn fault(self) -> (NodeFaultArgs, NodeFault) {
        let healthy = DiskFaultPolicy::default();
        let (on, policy) = match self {
            Disk::Slow(it) => {
                let (delay_millis, jitter_millis) =
                    (millis(it.delay), it.jitter.as_millis() as u64);
                (it.on, DiskFaultPolicy { delay_millis, jitter_millis, ..healthy })
            }
            Disk::Full(it) => (it.on, DiskFaultPolicy { full: true, ..healthy }),
            Disk::ReadErrors(it) => (it.on, DiskFaultPolicy { read_errors: it.share, ..healthy }),
            Disk::WriteErrors(it) => (it.on, DiskFaultPolicy { write_errors: it.share, ..healthy }),
            Disk::SyncError(it) => (it.on, DiskFaultPolicy { sync_error: true, ..healthy }),
            Disk::Forget(it) => (it.on, DiskFaultPolicy { lose_unsynced: true, ..healthy }),
            Disk::Tear(it) => (it.on, DiskFaultPolicy { torn: true, ..healthy }),
        };
        (on, NodeFault::Disk(policy))
    }
}
