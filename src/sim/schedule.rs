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

use super::saved::{millis, millis_range};
use crate::link::Policy;
use crate::museum::Bugs;
use crate::scenario::Scenario;
use crate::types::NodeId;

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
    pub setting: Setting,
    pub faults: Vec<Fault>,
    pub clients: Vec<ClientPlan>,
    /// Scenario to run instead of random faults.
    #[serde(skip)]
    pub scenario: Option<Arc<Scenario>>,
}

/// Settings that stay constant during a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setting {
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
    pub bugs: Bugs,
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
    pub when: When,
    #[serde(rename = "lasts_millis", with = "millis")]
    pub lasts: Duration,
    pub what: What,
}

/// Start of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum When {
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
pub enum Loss {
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
pub enum What {
    /// Crashes the node, which restarts when the fault ends.
    Crash {
        target: Target,
        loss: Loss,
    },
    /// Crashes all nodes at once.
    PowerCut {
        loss: Loss,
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
    /// Crashes the node and corrupts durable data. Has no effect while any node is damaged.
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
    Operator(Errand),
}

/// Request of an operator. Its targets are resolved when it is sent, from the leader's
/// configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Errand {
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
    /// Checks that the schedule can be run, because one [read from a file](super::saved) may
    /// contain anything.
    pub fn validate(&self) -> Result<(), String> {
        let Setting { segment_bytes, max_message_bytes, max_in_flight, keys, .. } = self.setting;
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
            What::Noise { policy: noise } | What::NoiseAround { policy: noise, .. } => {
                policy(noise)
            }
            What::Split { group } if group.contains(&NodeId(0)) => Err("there is no node 0".into()),
            What::Drift { rate, .. } if !(0.01..=100.0).contains(rate) => {
                Err(format!("clock rate {rate} is not between 0.01 and 100"))
            }
            What::Rot { place, .. } if !(0.0..=1.0).contains(place) => {
                Err(format!("the position of a bit flip must be from 0 to 1, not {place}"))
            }
            _ => Ok(()),
        })
    }
}

impl What {
    /// Returns true if the fault has a duration, and false if it happens in one moment.
    pub fn lasts(&self) -> bool {
        !matches!(self, What::Campaign { .. } | What::Jump { .. } | What::Operator(_))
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

impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            When::At(at) => write!(f, "at {:.3} s", at.as_secs_f64()),
            When::AfterElection { nth, wait } => {
                write!(f, "{:.1} ms after election {nth}", wait.as_secs_f64() * 1e3)
            }
        }
    }
}

impl fmt::Display for What {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let loss = |loss: &Loss| match loss {
            Loss::Nothing => "its disk keeps everything",
            Loss::Unsynced => "its disk loses unsynced writes",
            Loss::Some => "its disk loses some unsynced writes",
        };
        match self {
            What::Crash { target, loss: lost } => write!(f, "{target} crashes, {}", loss(lost)),
            What::PowerCut { loss: lost } => {
                write!(f, "every node crashes, and {}", loss(lost))
            }
            What::Pause { target } => write!(f, "{target} is paused"),
            What::Split { group } => {
                let ids: Vec<_> = group.iter().map(NodeId::to_string).collect();
                let (s, are) = if ids.len() == 1 { ("", "is") } else { ("s", "are") };
                write!(f, "node{s} {} {are} cut off from the others", ids.join(","))
            }
            What::Isolate { target } => write!(f, "{target} is cut off"),
            What::Deafen { target } => write!(f, "nothing reaches {target}"),
            What::Mute { target } => write!(f, "nothing leaves {target}"),
            What::Cut { from, to, both: true } => write!(f, "{from} and {to} are cut off"),
            What::Cut { from, to, both: false } => write!(f, "{from} does not reach {to}"),
            What::Ring => f.write_str("each node reaches two neighbours only"),
            What::Noise { policy } => write!(f, "every link {}", noise(policy)),
            What::NoiseAround { target, policy } => {
                write!(f, "each link of {target} {}", noise(policy))
            }
            What::SlowDisk { target, latency } => {
                write!(f, "the disk of {target} takes {latency:?}")
            }
            What::FullDisk { target } => write!(f, "the disk of {target} is full"),
            What::FailedSync { target } => write!(f, "the disk of {target} fails to sync"),
            What::Drift { target, rate } => write!(f, "the clock of {target} runs at {rate:.2}"),
            What::Jump { target, by } => write!(f, "the clock of {target} jumps ahead by {by:?}"),
            What::Campaign { target } => write!(f, "{target} starts an election"),
            What::Rot { target, .. } => write!(f, "the disk of {target} is corrupted"),
            What::Wipe { target } => write!(f, "{target} loses its disk"),
            What::Upgrade { target } => write!(f, "{target} is started with a newer program"),
            What::Operator(errand) => write!(f, "an operator wants {errand}"),
        }
    }
}

impl fmt::Display for Errand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Errand::AddLearner => f.write_str("another node to join as a learner"),
            Errand::Promote { .. } => f.write_str("a learner to become a voter"),
            Errand::Demote { target } => write!(f, "{target} to become a learner"),
            Errand::Remove { target } => write!(f, "{target} to be removed"),
            Errand::Replace { target } => write!(f, "a learner to take the place of {target}"),
            Errand::Transfer { to: Some(to) } => write!(f, "{to} to take over the leadership"),
            Errand::Transfer { to: None } => {
                f.write_str("another node to take over the leadership")
            }
            Errand::Snapshot { target } => write!(f, "{target} to take a snapshot"),
        }
    }
}

/// Describes the effects of a noisy link.
fn noise(policy: &Policy) -> String {
    let mut words = Vec::new();
    let percent = |p: f64| format!("{:.0} %", p * 100.0);
    if policy.loss > 0.0 {
        words.push(format!("loses {}", percent(policy.loss)));
    }
    if policy.duplicate > 0.0 {
        words.push(format!("duplicates {}", percent(policy.duplicate)));
    }
    if policy.reorder > 0.0 {
        let (share, hold) = (percent(policy.reorder), policy.reorder_hold);
        words.push(format!("holds {share} back for {hold:?}"));
    }
    if !policy.delay.is_zero() {
        words.push(format!("takes {:?} ± {:?}", policy.delay, policy.jitter));
    }
    match words.is_empty() {
        true => "works normally".to_owned(),
        false => words.join(", "),
    }
}
