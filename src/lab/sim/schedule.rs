//! Schedule of a simulated run: its faults, their times, and the clients' workload.
//!
//! Faults and clients are drawn before a run starts, as lists. A failed run can therefore be
//! repeated with parts of the lists left out, which is how `shrink` reduces a failure. Each fault
//! ends by itself, so any fault can be left out. A fault may name its target by role (`the
//! leader`), which is resolved when the fault begins.

use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::released_scenario::Scenario;
use crate::serde_time::{millis, millis_range};
use crate::snapshot_fault::SnapshotFault;
use kvraft_chaos::link::Policy;
use kvraft_known_bugs::EnabledBug;
use kvraft_types::NodeId;

/// Complete description of a run. The same schedule always produces exactly the same run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    /// Seed of everything that the lists do not decide: latencies, timeouts, lost messages.
    pub seed: u64,
    /// Number of nodes in the initial cluster.
    pub nodes: u64,
    /// Number of nodes that may join later.
    pub spares: u64,
    /// Time during which faults occur.
    #[serde(rename = "duration_millis", with = "millis")]
    pub duration: Duration,
    pub setting: RunSettings,
    pub faults: Vec<Fault>,
    pub clients: Vec<ClientPlan>,
    /// Scenario to run instead of random faults.
    #[serde(skip)]
    pub scenario: Option<Arc<Scenario>>,
}

/// Settings that stay constant during a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RunSettings {
    /// Policy of every healthy link.
    pub network: Policy,
    /// Range of the latency of one disk operation.
    #[serde(rename = "disk_millis", with = "millis_range")]
    pub disk: Range<Duration>,
    pub segment_bytes: u64,
    pub cache_bytes: usize,
    pub max_message_bytes: usize,
    /// Maximum number of in-flight messages to one follower.
    pub max_in_flight: usize,
    /// Number of keys that the clients share.
    pub keys: u64,
    /// Approximate maximum length of a value.
    pub value_bytes: usize,
    /// Approximate size of the commands between two snapshots.
    pub snapshot_log_bytes: u64,
    pub snapshot_chunk_bytes: usize,
    /// Number of log entries that are kept although a snapshot covers them.
    pub keep_entries: u64,
    /// The replicas compare their state hashes at multiples of this index.
    pub hash_every: u64,
    /// Enables lease reads on leaders.
    pub lease: bool,
    /// Starts the nodes with a program that knows only the first version of the state machine.
    pub old_programs: bool,
    /// Makes disk syncs do nothing, to test the checks themselves.
    pub lying_disks: bool,
    /// Known bug to enable.
    pub bugs: EnabledBug,
    /// Reports a violated rule at once, not only the harm that results from it: see
    /// [`Properties`](super::properties::Properties).
    pub strict: bool,
}

/// Workload of one client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientPlan {
    /// Seed of the client's random choices.
    pub seed: u64,
    /// Retries writes with an unknown outcome, under a session.
    pub session: bool,
    /// Pause between two operations.
    #[serde(rename = "pause_millis", with = "millis_range")]
    pub pause: Range<Duration>,
    /// Time that a node may take to respond.
    #[serde(rename = "timeout_millis", with = "millis")]
    pub timeout: Duration,
    /// Fraction of reads among the operations.
    pub reads: f64,
    /// Fraction of stale reads among the reads.
    pub stale: f64,
    /// Number of operations after which the client stops.
    pub operations: u64,
}

/// Fault with its start and duration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    pub when: FaultTrigger,
    #[serde(rename = "lasts_millis", with = "millis")]
    pub lasts: Duration,
    pub what: SimFaultKind,
}

/// Start of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultTrigger {
    #[serde(rename = "at_millis", with = "millis")]
    At(Duration),
    /// Delay after the `nth` time that a node became leader.
    AfterElection {
        nth: u64,
        #[serde(rename = "wait_millis", with = "millis")]
        wait: Duration,
    },
}

/// Node that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    Node(NodeId),
    /// Leader of the newest term when the fault begins.
    Leader,
    /// One of the other nodes: the nth after the leader.
    Follower(u64),
}

/// Data that a disk loses in a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CrashLoss {
    /// Nothing, because only the process crashed.
    Nothing,
    /// All writes that were not synced.
    Unsynced,
    /// Some of the writes that were not synced, so that writes may be torn.
    Some,
}

/// Kind of fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SimFaultKind {
    /// Crashes the node, which restarts when the fault ends.
    Crash {
        target: Target,
        loss: CrashLoss,
    },
    /// Crashes all nodes at once.
    PowerCut {
        loss: CrashLoss,
    },
    /// Pauses the node without its knowledge.
    Pause {
        target: Target,
    },
    /// Separates these nodes from all others.
    Split {
        group: Vec<NodeId>,
    },
    /// Cuts all links from and to the node.
    Isolate {
        target: Target,
    },
    /// Cuts the links to the node.
    Deafen {
        target: Target,
    },
    /// Cuts the links from the node.
    Mute {
        target: Target,
    },
    /// Cuts one link, in one direction or both.
    Cut {
        from: Target,
        to: Target,
        both: bool,
    },
    /// Lets each node reach only two neighbours.
    Ring,
    /// Applies a policy to all links.
    Noise {
        policy: Policy,
    },
    /// Applies a policy to the links from and to the node.
    NoiseAround {
        target: Target,
        policy: Policy,
    },
    SlowDisk {
        target: Target,
        #[serde(rename = "latency_millis", with = "millis_range")]
        latency: Range<Duration>,
    },
    FullDisk {
        target: Target,
    },
    /// Makes a sync fail, after which the node must stop.
    FailedSync {
        target: Target,
    },
    /// Makes the node's clock run at this rate.
    Drift {
        target: Target,
        rate: f64,
    },
    /// Moves the node's clock forward.
    Jump {
        target: Target,
        #[serde(rename = "by_millis", with = "millis")]
        by: Duration,
    },
    /// Makes the node start an election, whatever its state.
    Campaign {
        target: Target,
    },
    /// Crashes the node and corrupts its log, at a `place` from 0 to 1. From 2 to less than 8, it
    /// damages a snapshot instead: see `snapshot_fault.rs`. Has no effect while another node is
    /// damaged.
    Rot {
        target: Target,
        place: f64,
    },
    /// Crashes the node and empties its disk. Has no effect while any node is damaged.
    Wipe {
        target: Target,
    },
    /// Restarts the node with a newer program.
    Upgrade {
        target: Target,
    },
    /// Sends an operator's request.
    Operator(OperatorRequest),
}

/// Request of an operator. Its targets are resolved when it is sent, from the leader's
/// configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OperatorRequest {
    /// Adds a new node as a learner.
    AddLearner,
    /// Makes the nth learner a voter.
    Promote { nth: u64 },
    /// Makes a voter a learner.
    Demote { target: Target },
    /// Removes a member.
    Remove { target: Target },
    /// Replaces a voter with a learner, and removes the voter.
    Replace { target: Target },
    /// Transfers leadership to another node.
    Transfer { to: Option<Target> },
    /// Takes a snapshot on the target.
    Snapshot { target: Target },
}

impl Schedule {
    /// Checks that the schedule can be run, because one [read from a file](super::saved_run) may
    /// contain anything.
    pub fn validate(&self) -> Result<(), String> {
        let RunSettings { segment_bytes, max_message_bytes, max_in_flight, keys, .. } =
            self.setting;
        let snapshot_chunk_bytes = self.setting.snapshot_chunk_bytes as u64;
        let within =
            |what: &str, value: u64, range: RangeInclusive<u64>| match range.contains(&value) {
                true => Ok(()),
                false => Err(format!("{what}: {value} is not in the range {range:?}")),
            };
        within("nodes", self.nodes, 1..=31)?;
        within("spares", self.spares, 0..=31)?;
        within("clients", self.clients.len() as u64, 0..=100)?;
        within("duration_millis", self.duration.as_millis() as u64, 0..=86_400_000)?;
        within("segment_bytes", segment_bytes, 4 << 10..=64 << 20)?;
        within("max_message_bytes", max_message_bytes as u64, 1..=segment_bytes)?;
        within("max_in_flight", max_in_flight as u64, 1..=1_000)?;
        within("keys", keys, 1..=1_000_000)?;
        within("value_bytes", self.setting.value_bytes as u64, 0..=segment_bytes / 8)?;
        within("snapshot_chunk_bytes", snapshot_chunk_bytes, 1..=64 << 20)?;
        let policy = |policy: &Policy| policy.validate().map_err(|error| error.to_string());
        policy(&self.setting.network)?;
        self.faults.iter().try_for_each(|fault| match &fault.what {
            SimFaultKind::Noise { policy: noise }
            | SimFaultKind::NoiseAround { policy: noise, .. } => policy(noise),
            SimFaultKind::Split { group } if group.contains(&NodeId(0)) => {
                Err("there is no node 0".into())
            }
            SimFaultKind::Drift { rate, .. } if !(0.01..=100.0).contains(rate) => {
                Err(format!("clock rate {rate} is not between 0.01 and 100"))
            }
            SimFaultKind::Rot { place, .. }
                if !(0.0..=1.0).contains(place) && SnapshotFault::at(*place).is_none() =>
            {
                Err(format!(
                    "the place of a corruption must be from 0 to 1 for a log, or from 2 to less \
                     than 8 for a snapshot, not {place}"
                ))
            }
            _ => Ok(()),
        })
    }
}

impl SimFaultKind {
    /// Returns true if the fault has a duration, and false if it happens in one moment.
    pub fn lasts(&self) -> bool {
        match self {
            SimFaultKind::Campaign { .. }
            | SimFaultKind::Jump { .. }
            | SimFaultKind::Operator(_) => false,
            SimFaultKind::Rot { place, .. } => {
                SnapshotFault::at(*place).is_none_or(|it| it.crashes)
            }
            _ => true,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Node(id) => write!(f, "node {id}"),
            Target::Leader => f.write_str("the leader"),
            Target::Follower(nth) => write!(f, "follower {nth}"),
        }
    }
}

impl fmt::Display for FaultTrigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FaultTrigger::At(at) => write!(f, "at {:.3} s", at.as_secs_f64()),
            FaultTrigger::AfterElection { nth, wait } => {
                write!(f, "{:.1} ms after election {nth}", wait.as_secs_f64() * 1e3)
            }
        }
    }
}

impl fmt::Display for SimFaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let loss = |loss: &CrashLoss| match loss {
            CrashLoss::Nothing => "its disk keeps everything",
            CrashLoss::Unsynced => "its disk loses unsynced writes",
            CrashLoss::Some => "its disk loses some unsynced writes",
        };
        match self {
            SimFaultKind::Crash { target, loss: lost } => {
                write!(f, "{target} crashes, {}", loss(lost))
            }
            SimFaultKind::PowerCut { loss: lost } => {
                write!(f, "every node crashes, and {}", loss(lost))
            }
            SimFaultKind::Pause { target } => write!(f, "{target} is paused"),
            SimFaultKind::Split { group } => {
                let ids: Vec<_> = group.iter().map(NodeId::to_string).collect();
                let (s, are) = if ids.len() == 1 { ("", "is") } else { ("s", "are") };
                write!(f, "node{s} {} {are} cut off from the others", ids.join(","))
            }
            SimFaultKind::Isolate { target } => write!(f, "{target} is cut off"),
            SimFaultKind::Deafen { target } => write!(f, "nothing reaches {target}"),
            SimFaultKind::Mute { target } => write!(f, "nothing leaves {target}"),
            SimFaultKind::Cut { from, to, both: true } => write!(f, "{from} and {to} are cut off"),
            SimFaultKind::Cut { from, to, both: false } => write!(f, "{from} does not reach {to}"),
            SimFaultKind::Ring => f.write_str("each node reaches two neighbours only"),
            SimFaultKind::Noise { policy } => write!(f, "every link {}", noise(policy)),
            SimFaultKind::NoiseAround { target, policy } => {
                write!(f, "each link of {target} {}", noise(policy))
            }
            SimFaultKind::SlowDisk { target, latency } => {
                write!(f, "the disk of {target} takes {latency:?}")
            }
            SimFaultKind::FullDisk { target } => write!(f, "the disk of {target} is full"),
            SimFaultKind::FailedSync { target } => write!(f, "the disk of {target} fails to sync"),
            SimFaultKind::Drift { target, rate } => {
                write!(f, "the clock of {target} runs at {rate:.2}")
            }
            SimFaultKind::Jump { target, by } => {
                write!(f, "the clock of {target} jumps ahead by {by:?}")
            }
            SimFaultKind::Campaign { target } => write!(f, "{target} starts an election"),
            SimFaultKind::Rot { target, place } => match SnapshotFault::at(*place) {
                Some(fault) => write!(f, "the snapshot of {target} {}", fault.words()),
                None => write!(f, "the disk of {target} is corrupted"),
            },
            SimFaultKind::Wipe { target } => write!(f, "{target} loses its disk"),
            SimFaultKind::Upgrade { target } => {
                write!(f, "{target} is started with a newer program")
            }
            SimFaultKind::Operator(request) => write!(f, "an operator wants {request}"),
        }
    }
}

impl fmt::Display for OperatorRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OperatorRequest::AddLearner => f.write_str("another node to join as a learner"),
            OperatorRequest::Promote { .. } => f.write_str("a learner to become a voter"),
            OperatorRequest::Demote { target } => write!(f, "{target} to become a learner"),
            OperatorRequest::Remove { target } => write!(f, "{target} to be removed"),
            OperatorRequest::Replace { target } => {
                write!(f, "a learner to take the place of {target}")
            }
            OperatorRequest::Transfer { to: Some(to) } => {
                write!(f, "{to} to take over the leadership")
            }
            OperatorRequest::Transfer { to: None } => {
                f.write_str("another node to take over the leadership")
            }
            OperatorRequest::Snapshot { target } => write!(f, "{target} to take a snapshot"),
        }
    }
}

/// Describes the effects of a noisy link.
fn noise(policy: &Policy) -> String {
    let mut parts = Vec::new();
    let percent = |p: f64| format!("{:.0} %", p * 100.0);
    if policy.loss > 0.0 {
        parts.push(format!("loses {}", percent(policy.loss)));
    }
    if policy.duplicate > 0.0 {
        parts.push(format!("duplicates {}", percent(policy.duplicate)));
    }
    if policy.reorder > 0.0 {
        let (share, hold) = (percent(policy.reorder), policy.reorder_hold);
        parts.push(format!("holds {share} back for {hold:?}"));
    }
    if !policy.delay.is_zero() {
        parts.push(format!("takes {:?} ± {:?}", policy.delay, policy.jitter));
    }
    match parts.is_empty() {
        true => "works normally".to_owned(),
        false => parts.join(", "),
    }
}
