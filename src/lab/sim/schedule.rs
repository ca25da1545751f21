//! Schedule of a simulated run: its faults, their times, and the clients' workload.
//!
//! Faults and clients are drawn before a run starts, as lists. A failed run can therefore be
//! repeated with parts of the lists left out, which is how `shrink` reduces a failure. Each fault
//! ends by itself, so any fault can be left out. A fault may name its target by role (`the
//! leader`), which is resolved when the fault begins.

mod sim_fault;

use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::sim_fault::SimFault;
use crate::serde_time::{millis, millis_range};
use crate::server_settings::ServerSettings;
use crate::snapshot_fault::SnapshotFault;
use kvraft_chaos::link::Policy;
use kvraft_chaos::scenario::Scenario;
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::limits::Limits;
use kvraft_types::{NodeId, Random};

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
    /// Makes the clients write as [users](crate::users) with different rights.
    pub users: bool,
    /// Runs [standalone hosts](crate::hosts) instead of the faults and clients, if the core has a
    /// leader.
    pub hosts: bool,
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
    /// Version of the state machine with which programs that know it found the cluster.
    #[serde(default = "first_version")]
    pub founding_version: u16,
    /// Makes disk syncs do nothing, to test the checks themselves.
    pub lying_disks: bool,
    /// Lets faults damage so many nodes that the others are no quorum.
    #[serde(default)]
    pub damages_majority: bool,
    #[serde(default)]
    pub server: ServerSettings,
    /// Known bug to enable.
    pub bugs: EnabledBug,
    /// Reports a violated rule at once, not only the harm that results from it: see
    /// [`Properties`](super::properties::Properties).
    pub strict: bool,
}

fn first_version() -> u16 {
    kvraft_kv::version::FIRST_VERSION
}

/// Workload of one client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientPlan {
    /// Seed of the client's random choices.
    pub seed: u64,
    pub api: ClientApi,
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

/// API that a client calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientApi {
    Native,
    /// etcd's API. The client ignores `session`, `reads` and `stale` of its plan.
    Etcd,
    /// etcd's API, with calls that exceed the nodes' limits. The client's seed draws those limits.
    GreedyEtcd,
    /// etcd's API, for bursts of reads and for watches of single keys.
    Reader,
}

/// Lowest limit on calls whose room for modest clients takes a reader's bursts too.
const CALLS_BESIDE_READER: usize = 1024;

/// Factor by which simulated values, and so the limits on sizes, are smaller than real ones.
const SIZE_DIVISOR: usize = 256;

/// Fault with its start and duration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    pub when: FaultTrigger,
    #[serde(rename = "lasts_millis", with = "millis")]
    pub lasts: Duration,
    pub what: SimFault,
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
    /// Adds a fault that begins at a fixed time.
    pub(crate) fn add(&mut self, at: Duration, lasts: Duration, what: SimFault) {
        self.faults.push(Fault::new(FaultTrigger::At(at), lasts, what));
    }

    /// Returns the limits of the nodes. Those of the log are in [`RunSettings`].
    pub(crate) fn limits(&self) -> Limits {
        let greedy = self.clients.iter().find(|plan| plan.api == ClientApi::GreedyEtcd);
        let drawn = greedy.map_or(Limits::DEFAULT, |greedy| {
            Limits::draw(&mut Random::from_seed(greedy.seed)).scaled_down(SIZE_DIVISOR)
        });
        let ServerSettings { max_txn_ops, max_request_bytes, .. } = self.setting.server;
        let has_reader = self.clients.iter().any(|plan| plan.api == ClientApi::Reader);
        let calls = if has_reader { drawn.calls.max(CALLS_BESIDE_READER) } else { drawn.calls };
        Limits { calls, max_txn_ops, max_request_bytes, ..drawn }
    }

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
        self.setting.server.validate()?;
        let policy = |policy: &Policy| policy.validate().map_err(|error| error.to_string());
        policy(&self.setting.network)?;
        self.faults.iter().try_for_each(|fault| match &fault.what {
            SimFault::Noise { policy: noise } | SimFault::NoiseAround { policy: noise, .. } => {
                policy(noise)
            }
            SimFault::Split { group } if group.contains(&NodeId(0)) => {
                Err("there is no node 0".into())
            }
            SimFault::Drift { rate, .. } if !(0.01..=100.0).contains(rate) => {
                Err(format!("clock rate {rate} is not between 0.01 and 100"))
            }
            SimFault::CorruptLog { position, .. } if !(0.0..=1.0).contains(position) => {
                Err(format!("position {position} is not from 0 to 1"))
            }
            SimFault::LoseEnd { position, .. }
            | SimFault::DamageSnapshot { fault: SnapshotFault { position, .. }, .. }
                if !(0.0..1.0).contains(position) =>
            {
                Err(format!("position {position} is not from 0 to less than 1"))
            }
            _ => Ok(()),
        })
    }
}

impl Fault {
    pub(crate) fn new(when: FaultTrigger, lasts: Duration, what: SimFault) -> Fault {
        Fault { when, lasts, what }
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
