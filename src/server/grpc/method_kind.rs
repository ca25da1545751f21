//! Classification of calls by their methods, for admission.

use tonic::{Code, Status};

use super::status;
use kvraft_types::limits::ledger::CallKind;

#[derive(Clone, Copy, Debug)]
pub struct MethodKind {
    pub call: CallKind,
    /// True if a client may repeat the call whatever became of it, or Go's client does so.
    is_repeatable: bool,
    /// True for a stream that its client needs for any time, and that no limit may end for good.
    pub is_subscription: bool,
}

impl MethodKind {
    /// Returns the kind of the method at a path, such as `/etcdserverpb.KV/Range`.
    pub fn of(path: &str) -> MethodKind {
        let name = path.rsplit_once('/').unwrap_or_default().1;
        let (call, is_repeatable) = match name {
            "Range" | "RangeStream" | "LeaseGrant" | "LeaseTimeToLive" | "LeaseLeases"
            | "Leader" | "MemberList" | "MoveLeader" | "Snapshot" | "Hash" | "HashKV"
            | "UserGet" | "UserList" | "RoleGet" | "RoleList" | "AuthStatus" | "Check" => {
                (CallKind::Short, true)
            }
            // Go's client logs in before each stream, and a watch ends with that login's error.
            "Authenticate" => (CallKind::Short, true),
            "DeleteRange" | "Compact" | "Unlock" | "Resign" => (CallKind::Freeing, false),
            "Status" | "LeaseRevoke" | "Alarm" => (CallKind::Freeing, true),
            "LeaseKeepAlive" => (CallKind::KeepAlive, true),
            "Watch" | "Lock" | "Campaign" | "Observe" | "ServerReflectionInfo" => {
                (CallKind::Lasting, true)
            }
            _ => (CallKind::Short, false),
        };
        let is_subscription = matches!(name, "Watch" | "LeaseKeepAlive" | "Observe");
        MethodKind { call, is_repeatable, is_subscription }
    }

    /// Returns the error for a call that an overloaded node has not begun.
    ///
    /// etcd's clients repeat a read or reopen a stream only after UNAVAILABLE. For a write they
    /// take that code as an unknown outcome, so it gets etcd's refusal of a proposal.
    pub fn refusal(self) -> Status {
        if self.is_repeatable { status::retry_later() } else { status::too_many_requests() }
    }

    /// Gives the same form to a refusal by the replica, and to a subscription over a user's limit.
    pub fn with_own_refusal(self, error: Status) -> Status {
        let busy = status::too_many_requests();
        let is_busy = match self.is_subscription {
            true => error.message().starts_with(busy.message()),
            false => error.code() == Code::Unknown && error.message() == busy.message(),
        };
        if is_busy { self.refusal() } else { error }
    }
}
