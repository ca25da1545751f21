//! Classification of calls by their methods, for admission.

use tonic::{Code, Status};

use super::status;
use kvraft_limits::ledger::CallKind;

#[derive(Clone, Copy, Debug)]
pub struct MethodKind {
    pub call: CallKind,
    /// True if a client may repeat the call whatever became of it.
    is_repeatable: bool,
}

impl MethodKind {
    /// Returns the kind of the method at a path, such as `/etcdserverpb.KV/Range`.
    pub fn of(path: &str) -> MethodKind {
        let (call, is_repeatable) = match path.rsplit_once('/').unwrap_or_default().1 {
            "Range" | "RangeStream" | "LeaseTimeToLive" | "LeaseLeases" | "Leader"
            | "MemberList" | "Snapshot" | "Hash" | "HashKV" => (CallKind::Short, true),
            "DeleteRange" | "Compact" | "LeaseRevoke" | "Unlock" | "Resign" | "Alarm" => {
                (CallKind::Freeing, false)
            }
            "Status" => (CallKind::Freeing, true),
            "LeaseKeepAlive" => (CallKind::KeepAlive, true),
            "Watch" | "Lock" | "Campaign" | "Observe" | "ServerReflectionInfo" => {
                (CallKind::Lasting, true)
            }
            _ => (CallKind::Short, false),
        };
        MethodKind { call, is_repeatable }
    }

    /// Returns the error for a call that an overloaded node has not begun.
    ///
    /// etcd's clients repeat a read or reopen a stream only after UNAVAILABLE. For a write they
    /// take that code as an unknown outcome, so it gets etcd's refusal of a proposal.
    pub fn refusal(self) -> Status {
        if self.is_repeatable { status::retry_later() } else { status::too_many_requests() }
    }

    /// Gives the same form to a refusal by the replica.
    pub fn with_own_refusal(self, error: Status) -> Status {
        let is_busy = error.code() == Code::Unknown
            && error.message() == status::too_many_requests().message();
        if is_busy { self.refusal() } else { error }
    }
}
