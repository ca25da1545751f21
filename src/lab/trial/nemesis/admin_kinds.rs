//! Operators' requests as faults: compaction, defragmentation and member changes.
//!
//! They accompany the other faults of a round, and the next round waits for them. etcd needs that
//! wait: it refuses a new member until all members have been connected for five seconds.

use kvraft_chaos::catalog::LastingChange;

/// Kind of fault that is an operator's request. Its effect outlasts the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminFaultKind {
    Compact,
    Defrag,
    Member,
}

impl AdminFaultKind {
    pub const ALL: [AdminFaultKind; 3] = [Self::Compact, Self::Defrag, Self::Member];

    /// Returns the name in `--faults`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Compact => "compact",
            Self::Defrag => "defrag",
            Self::Member => "member",
        }
    }

    pub fn lasting_change(self) -> Option<LastingChange> {
        match self {
            Self::Compact => Some(LastingChange::LostHistory),
            Self::Defrag => None,
            Self::Member => Some(LastingChange::Members),
        }
    }
}
