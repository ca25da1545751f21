pub use self::cluster_info as roster;
pub use kvraft_kv::{
    Alarm, AlarmKind, AlarmUpdate as AlarmOrder, AlarmUpdate, Announcement, Answer,
    COMMAND_VERSION, CancelCheck as Patience, CancelCheck, Change, Command, Compare, CompareResult,
    CompareTarget, DecodeError, DeleteRangeRequest, Expected, KeyValue, LeaseCheckpoint,
    LeaseStatus, MachineSnapshot, Operation, OperationResult as Effect, OperationResult, Outcome,
    PutRequest, Query, RangeRequest, Refusal, RequestOp, ResponseOp, Restore, SessionId,
    SessionStamp, SnapshotError, SortOrder, SortTarget, StateMachine as Machine, StateMachine,
    StateMachineOptions as MachineOptions, StateMachineOptions, Transaction, TransactionResult,
    ValidationError as Invalid, ValidationError, after, is_one_key, prefix_end,
};

pub mod auth {
    pub use kvraft_kv::auth::{
        AuthError, AuthOperation, AuthStore, Caller, EntryResult, Envelope, MAX_NAME_BYTES,
        PasswordHash, Permission, PermissionKind, ROOT, Receipt, Requirement, Role, Token,
        TokenHash, User, validate_name,
    };
}

pub mod cluster_info {
    pub use kvraft_kv::Member;
    pub use kvraft_kv::cluster_info::{ClusterInfo as Roster, ClusterInfo};
}

pub mod hash {
    pub use kvraft_kv::hash::of_member;
    pub use kvraft_kv::hash::{
        Digest, of_alarm, of_change, of_compacted, of_counters, of_item, of_last_member, of_lease,
        of_old_version as of_past, of_old_version, of_result, of_session, of_version,
    };
}

pub mod limits {
    pub use kvraft_kv::limits::{
        BOUNDED_WORK_VERSION, ITEM_OVERHEAD_BYTES, MAX_ALARMS, MAX_ANNOUNCED, MAX_ANSWER_BYTES,
        MAX_ANSWER_PAYLOAD_BYTES, MAX_LEASE_TTL, MAX_NAME_BYTES, MAX_OUTCOME_BYTES,
        MAX_QUERY_BYTES, MAX_REQUEST_BYTES, MAX_RESULT_PAYLOAD_BYTES, MAX_TRANSACTION_DEPTH,
        MAX_TRANSACTION_OPS, MAX_TRANSACTION_VISITS, MAX_URL_BYTES, MAX_URLS, MAX_WALKED_KEYS,
        RESPONSE_OVERHEAD_BYTES, SESSION_LIMITS, SMALL_QUERY_VISITS, STORED_ITEM_BYTES,
        STORED_LEASE_BYTES, SessionLimits, ValidationError as Invalid, ValidationError,
    };
}

pub mod session {
    pub use kvraft_kv::session::{
        SessionMetadata as SessionMark, SessionMetadata, Sessions, result_bytes,
    };
}

pub mod snapshot {
    pub use kvraft_kv::snapshot::{
        FORMAT as FORM, FORMAT, MAX_PART_BYTES, MachineSnapshot, PART_BYTES, SnapshotError,
    };
}

pub mod store;

pub mod version {
    pub use kvraft_kv::version::{
        AUTH_VERSION, CLUSTER_INFO_VERSION as MEMBERS_ARE_KNOWN, CLUSTER_INFO_VERSION,
        FIRST_VERSION, HISTORY_VERSION as KEYS_HAVE_A_PAST, HISTORY_VERSION, LATEST_VERSION,
        MEMBER_URLS_VERSION,
    };
}
