//! Result of the judgement.

use std::fmt;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use crate::ElectionTimeout;
use kvraft_core_api::roster::{Absence, Member};
use kvraft_types::{LogIndex, NodeId};

/// Health of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Health {
    /// All nodes are ready.
    Ready,
    /// Reads and writes are served, but some nodes are not ready.
    Degraded { ready: usize, nodes: usize },
    /// Puts or gets fail at every node.
    #[default]
    NotReady,
}

impl Health {
    /// Returns the word used in JSON.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Health::Ready => write!(f, "ready"),
            Health::Degraded { ready, nodes } => write!(f, "degraded: {ready} of {nodes} healthy"),
            Health::NotReady => write!(f, "not ready"),
        }
    }
}

/// Health of a cluster, with its reasons.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HealthReport {
    pub health: Health,
    /// True if writes are accepted, and no node that should run has a problem. Unlike
    /// [`Health::Ready`], this ignores nodes that an operator has stopped, and slow ones.
    pub is_ready: bool,
    /// True if every node that should run follows a leader. The cluster may still refuse writes.
    pub has_started: bool,
    /// Problems of the whole cluster first.
    pub problems: Vec<Problem>,
    /// Election timeouts that have grown because links or disks are slow, the longest first.
    #[serde(default)]
    pub grown_timeouts: Vec<ElectionTimeout>,
    /// Size of the member that is closest to its quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fullest: Option<crate::DatabaseSize>,
    /// Each member, with the reason why it does not count towards a quorum.
    #[serde(default)]
    pub members: Vec<Member>,
    /// Present if so many voters are under repair that the others are no quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub longest_log: Option<LongestLog>,
    /// Counters of the members that have taken a rare path.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rare_paths: Vec<(NodeId, crate::RarePaths)>,
}

/// The most advanced log among the voters that answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LongestLog {
    pub node: NodeId,
    pub last_index: LogIndex,
}

impl HealthReport {
    /// Returns the reason why a quorum cannot count on `node`.
    pub fn absence_of(&self, node: NodeId) -> Option<Absence> {
        self.members.iter().find(|member| member.node == node)?.absence
    }

    pub fn has(&self, kind: ProblemKind) -> bool {
        self.problems.iter().any(|problem| problem.kind == kind)
    }

    /// True if a quorum follows a leader.
    pub fn has_quorum(&self) -> bool {
        !self.has(ProblemKind::NoLeader) && !self.has(ProblemKind::NoQuorum)
    }

    /// Returns the details of all problems as one text.
    pub fn describe_problems(&self) -> String {
        let details: Vec<_> = self.problems.iter().map(|it| it.detail.as_str()).collect();
        details.join("; ")
    }
}

/// Formats the health with its main reason, unless the nodes' states and roles show that reason:
/// `not ready (alarm NOSPACE)`.
impl fmt::Display for HealthReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.problems.iter().find_map(|problem| problem.kind.label()) {
            Some(label) => write!(f, "{} ({label})", self.health),
            None => write!(f, "{}", self.health),
        }
    }
}

/// Reason why a cluster is not fully healthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Problem {
    pub kind: ProblemKind,
    /// Affected nodes. Empty for a problem of the whole cluster.
    pub nodes: Vec<NodeId>,
    /// Description for people.
    pub detail: String,
}

/// Kind of problem.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    IntoStaticStr,
    VariantArray,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
#[non_exhaustive]
pub enum ProblemKind {
    NoLeader,
    /// Fewer voters than a quorum follow the leader.
    NoQuorum,
    AlarmCorrupt,
    AlarmNospace,
    /// Members that have applied the same entries hold different data.
    StatesDiffer,
    DiskFull,
    /// A node responds, but does not store or apply new entries, or is too slow for a request.
    Stalled,
    /// A node does not run, does not respond or has not caught up.
    NodeNotReady,
    /// A member of etcd has no room for a put, but no put has raised the alarm yet.
    OverQuota,
    /// A node cannot be reached from here, and nothing shows that it is down.
    Unreachable,
    /// A node serves its clients, but is much slower than another one.
    Slow,
    /// A node refuses writes, because its data has reached its memory limit.
    OutOfMemory,
    /// A node is so busy that it fails the requests of a modest client.
    Overloaded,
    /// Requests fail at a node, and no known cause explains it.
    Failing,
    /// Problem that only a newer version knows.
    #[serde(other)]
    Other,
}

impl ProblemKind {
    /// All kinds that this version reports. That leaves out `Other`, which is the last one.
    pub const ALL: &'static [ProblemKind] = Self::VARIANTS.split_at(Self::VARIANTS.len() - 1).0;

    /// Returns the word used in JSON and in metrics.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Returns a short name for a problem that the nodes' states and roles do not show.
    pub fn label(self) -> Option<&'static str> {
        match self {
            ProblemKind::NoLeader | ProblemKind::NoQuorum | ProblemKind::NodeNotReady => None,
            ProblemKind::AlarmCorrupt => Some("alarm CORRUPT"),
            ProblemKind::AlarmNospace => Some("alarm NOSPACE"),
            ProblemKind::StatesDiffer => Some("states differ"),
            ProblemKind::DiskFull => Some("disk full"),
            ProblemKind::Stalled => Some("stalled"),
            ProblemKind::OverQuota => Some("over quota"),
            ProblemKind::Unreachable => Some("not all nodes can be seen from here"),
            ProblemKind::Slow => Some("slow"),
            ProblemKind::OutOfMemory => Some("out of memory"),
            ProblemKind::Overloaded => Some("overloaded"),
            ProblemKind::Failing => Some("requests fail"),
            ProblemKind::Other => Some("other problem"),
        }
    }
}
