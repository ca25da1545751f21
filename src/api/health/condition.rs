//! Facts about its health that a member reports with its status.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ElectionTimeout;
use kvraft_core_api::speed::{Handover, Impairment};
use kvraft_types::{LogIndex, NodeId, Revision, Term};

/// Facts about its health that a member reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Condition {
    /// Reason why the member is not ready, if it knows one.
    pub not_ready: Option<String>,
    /// True while the member repairs its log, and so does not vote.
    pub is_repairing: bool,
    /// Term and index of the last entry that a recovery from this member would keep.
    pub log_end: Option<(Term, LogIndex)>,
    /// Raised alarms of all members, as far as this one has applied them.
    pub alarms: BTreeSet<Alarm>,
    /// Members that make no progress: this one and, if it leads, its followers.
    pub stalled: BTreeMap<NodeId, Stall>,
    pub state: Option<StateSummary>,
    /// Longest time for which the member waits for a leader before it starts an election, as
    /// configured.
    pub election_timeout_max_millis: Option<u64>,
    /// `None` if the member's timeouts are fixed.
    pub election_timeout: Option<ElectionTimeout>,
    /// Time that a small message to each peer takes now. Fast links may be missing. Only round
    /// trips are judged, so all members of a cluster may report the opposite direction instead.
    pub link_latency_millis: BTreeMap<NodeId, u64>,
    /// Time that each operation of the disk is known to take.
    pub disk_latency_millis: u64,
    /// Only etcd's members report this. A node of kvraft raises the alarm without waiting for a
    /// put.
    pub database: Option<DatabaseSize>,
    /// Size of a kvraft node's data, if it has a quota.
    pub stored: Option<DatabaseSize>,
    /// True if the member has refused a write for lack of memory, and has gained no room since.
    pub lacks_memory: bool,
    pub failure: Option<Failure>,
    /// True if the member has just measured that a write succeeds in time.
    pub has_written: bool,
    pub impairment: Option<Impairment>,
    /// Latest transfer of its leadership that the member has begun without a request.
    pub handover: Option<Handover>,
    #[serde(skip_serializing_if = "crate::RarePaths::is_zero")]
    pub rare_paths: crate::RarePaths,
}

/// Size of a member's database file, and the quota that limits it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseSize {
    pub bytes: u64,
    pub quota_bytes: u64,
}

impl DatabaseSize {
    /// Space that etcd demands for a put besides its key and value.
    const PUT_OVERHEAD_BYTES: u64 = 256;

    /// Share of the quota from which a store is reported, as in the alert.
    const NEARLY_FULL_PERCENT: u64 = 80;

    pub fn percent(self) -> u64 {
        self.bytes.saturating_mul(100) / self.quota_bytes.max(1)
    }

    pub fn is_nearly_full(self) -> bool {
        self.percent() >= Self::NEARLY_FULL_PERCENT
    }

    /// True if not even the smallest put fits.
    pub fn is_full(self) -> bool {
        self.bytes.saturating_add(Self::PUT_OVERHEAD_BYTES) >= self.quota_bytes
    }
}

/// Kind of alarm. Both engines have the same ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Alarm {
    NoSpace,
    Corrupt,
}

impl Alarm {
    pub const ALL: [Alarm; 2] = [Alarm::NoSpace, Alarm::Corrupt];

    /// Returns the word that `kvctl alarm list` prints.
    pub fn as_str(self) -> &'static str {
        match self {
            Alarm::NoSpace => "nospace",
            Alarm::Corrupt => "corrupt",
        }
    }
}

/// Step at which a member has made no progress for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stall {
    /// The member's entries do not become durable.
    Disk,
    /// The member does not apply committed entries.
    Apply,
    /// The leader receives no acknowledgement from the member. Without a leader: requests wait at
    /// the member, and no block is committed.
    Replication,
}

/// Kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Access {
    Read,
    Write,
}

/// Result of a small request that a member could not serve within a client's timeout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// A member that cannot read does not try to write.
    pub access: Access,
    /// True if the member is busy with other requests.
    pub is_overload: bool,
    /// Error of the last attempt.
    pub error: String,
}

impl Failure {
    /// True if the member is out of touch with the others, and so of no use to clients or quorums.
    pub fn is_isolation(&self) -> bool {
        self.access == Access::Read && !self.is_overload
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.access {
            Access::Read => write!(f, "reads fail ({})", self.error),
            Access::Write => write!(f, "writes fail ({})", self.error),
        }
    }
}

/// State of a member after it has applied the log up to `index`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateSummary {
    pub index: LogIndex,
    pub revision: Revision,
    pub hash: Option<String>,
    /// Everything besides the data that the hash depends on. Only hashes with the same basis can
    /// be compared.
    pub hash_basis: String,
}

impl StateSummary {
    /// True if both members have applied the same entries, with different results.
    pub(crate) fn contradicts(&self, other: &StateSummary) -> bool {
        let hashes = self.hash.as_ref().zip(other.hash.as_ref());
        let hashes_differ =
            self.hash_basis == other.hash_basis && hashes.is_some_and(|(a, b)| a != b);
        self.index == other.index && (self.revision != other.revision || hashes_differ)
    }
}
