//! Size limits, and the validation of requests.
//!
//! Limits are checked twice. `Command::validate` and `Query::validate` run where a request
//! enters the cluster, so that the client gets a clear refusal before anything is proposed.
//! Applying a command checks it again, because it may come from *any* node, perhaps an older one.
//! There, every replica refuses it as [`Refusal::Malformed`](super::Refusal::Malformed). So a limit
//! that decides what is applied is part of the log's format, and may change only together with
//! [`COMMAND_VERSION`](super::COMMAND_VERSION).

use crate::version::LARGE_REQUESTS_VERSION;
use kvraft_types::limits::{LARGEST_REQUEST_BYTES, Limits};

/// Default limit of a request: etcd's, 1.5 MiB. Up to version 7, it is the maximum size of an
/// encoded command.
pub const MAX_REQUEST_BYTES: usize = 1536 << 10;

/// Maximum bytes of an encoded command, outcome or answer from version 8 on. It leaves room for the
/// encoding of the largest request, and fits into one message between nodes.
pub const MAX_ENCODED_BYTES: usize = 15 << 20;

/// Limits on one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimits {
    /// Counted as for [`MAX_TRANSACTION_OPS`].
    pub operations: usize,
    /// Bytes of keys and values. They are always fewer than etcd would measure.
    pub payload_bytes: usize,
    pub encoded_bytes: usize,
}

impl RequestLimits {
    /// Limits up to version 7.
    pub const FIXED: RequestLimits = RequestLimits {
        operations: MAX_TRANSACTION_OPS,
        payload_bytes: usize::MAX,
        encoded_bytes: MAX_REQUEST_BYTES,
    };

    /// Limits that no setting exceeds.
    pub const LARGEST: RequestLimits = RequestLimits {
        operations: usize::MAX,
        payload_bytes: LARGEST_REQUEST_BYTES,
        encoded_bytes: MAX_ENCODED_BYTES,
    };

    /// Returns the limits of the log, on which all replicas agree.
    pub fn of_version(version: u16) -> RequestLimits {
        if version < LARGE_REQUESTS_VERSION { RequestLimits::FIXED } else { RequestLimits::LARGEST }
    }

    /// Returns the limits for the clients of a node with these settings.
    pub fn of_node(version: u16, settings: &Limits) -> RequestLimits {
        let of_log = RequestLimits::of_version(version);
        RequestLimits {
            operations: of_log.operations.min(settings.max_txn_ops),
            payload_bytes: of_log.payload_bytes.min(settings.max_request_bytes),
            ..of_log
        }
    }
}

/// Maximum bytes of keys and values in one answer, plus [`ITEM_OVERHEAD_BYTES`] for each item. The
/// item that exceeds the limit is left for the next answer, but the first item always fits.
pub const MAX_ANSWER_PAYLOAD_BYTES: usize = 1 << 20;

/// Overhead of an item in an answer beside its key and value: six words, and padding for both.
pub const ITEM_OVERHEAD_BYTES: usize = 64;

/// Overhead of each operation in a transaction's result, whatever it returns.
pub const RESPONSE_OVERHEAD_BYTES: usize = 64;

/// Maximum bytes of a transaction's result: keys, values and overhead. A larger result is not cut;
/// the whole transaction is refused. One item beyond [`MAX_REQUEST_BYTES`] does not count, so that
/// any value can be replaced with another and returned.
pub const MAX_RESULT_PAYLOAD_BYTES: usize = 2 * MAX_REQUEST_BYTES;

/// Maximum bytes of an encoded answer or outcome without such an item.
pub const MAX_ANSWER_BYTES: usize = 4 << 20;

/// Default limit of the comparisons and operations of a transaction: etcd's. The longest of the
/// three lists counts, and a nested transaction may use what the ones around it leave.
pub const MAX_TRANSACTION_OPS: usize = 128;

/// Maximum depth of nested transactions, including the outermost. In etcd this follows from the
/// limit above; here it is a separate limit, because each level takes stack space.
pub const MAX_TRANSACTION_DEPTH: usize = 16;

/// Maximum number of keys that the comparisons, ranges and deletions of a transaction may visit in
/// total, in addition to the number of all keys and past versions. So a transaction can always read
/// or delete any single range. Without the limit, a transaction of one megabyte could visit all
/// keys ten thousand times and block every replica for hours.
pub const MAX_TRANSACTION_VISITS: u64 = 1_000_000;

/// First [version](super::version) of the machine that bounds the work of one entry: how much it
/// sweeps, and how many keys a transaction walks over.
pub const BOUNDED_WORK_VERSION: u16 = 5;

/// Maximum number of keys that a transaction with changes may walk over, one by one, to compare,
/// filter or sort them. It replaces the limit above from version [`BOUNDED_WORK_VERSION`] on. Keys
/// that are only counted or deleted do not matter, because this takes no walk. Sorting this many
/// takes a tenth of a second.
pub const MAX_WALKED_KEYS: u64 = 500_000;

/// Maximum number of keys that a small query may visit. Walking and sorting them takes a fraction
/// of a millisecond, so the thread that drives the machine can answer it between two entries.
pub const SMALL_QUERY_VISITS: u64 = 2048;

/// Maximum time to live of a lease, in seconds: etcd's limit, nearly three centuries.
pub const MAX_LEASE_TTL: u64 = 9_000_000_000;

/// Quota cost of each current or past version of a key, beside its bytes: its places in the maps,
/// its numbers, and its entry in the log of changes. etcd counts as much.
pub const STORED_ITEM_BYTES: u64 = 256;

/// Quota cost of a lease.
pub const STORED_LEASE_BYTES: u64 = 64;

/// Maximum number of raised alarms.
pub const MAX_ALARMS: usize = 256;

/// Maximum number of members known by name: more than any cluster has, with some just removed.
pub const MAX_ANNOUNCED: usize = 128;

/// Maximum bytes of a member's name.
pub const MAX_NAME_BYTES: usize = 128;
/// Maximum bytes of one of a member's client URLs.
pub const MAX_URL_BYTES: usize = 256;
/// Maximum number of a member's client URLs.
pub const MAX_URLS: usize = 8;

/// Limits of the session table. All replicas of a cluster must agree on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLimits {
    /// Maximum number of sessions; beyond this, the least recently used one is dropped.
    pub sessions: usize,
    /// Maximum number of unacknowledged results in one session.
    pub results: usize,
    /// Maximum bytes of results in one session, as [`result_bytes`](super::session::result_bytes)
    /// counts.
    pub session_bytes: usize,
    /// Maximum bytes of results in all sessions; beyond this, the least recently used session is
    /// dropped.
    pub total_bytes: usize,
    /// Number of log entries after which an unused session is dropped, from version 2 on.
    pub idle_entries: u64,
}

/// Limits that every cluster uses.
pub const SESSION_LIMITS: SessionLimits = SessionLimits {
    sessions: 10_000,
    results: 1024,
    session_bytes: 8 << 20,
    total_bytes: 32 << 20,
    // Half an hour at ten thousand writes per second.
    idle_entries: 1 << 24,
};

/// Defect of a request in itself: a retry cannot help.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValidationError {
    #[error("the key is empty: give a key of at least one byte")]
    EmptyKey,
    #[error(
        "the request is {bytes} bytes long, but the limit is {limit}: store less in one key, or \
         see the setting max_request_bytes"
    )]
    TooLarge { bytes: usize, limit: usize },
    #[error("a session id must not be zero: use 128 random bits")]
    ZeroSession,
    #[error("the command has sequence number 0, but a session starts at 1")]
    ZeroSequence,
    #[error(
        "command {sequence} of a session acknowledges results up to {acknowledged}, including its \
         own"
    )]
    AcknowledgedAhead { sequence: u64, acknowledged: u64 },
    #[error("a command that raises the state machine's version must not have a session")]
    RaiseInSession,
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    #[error(
        "too many operations in txn request: at most {MAX_TRANSACTION_OPS} are allowed, unless the \
         setting max_txn_ops says otherwise"
    )]
    TooManyOps,
    #[error("the transaction is nested deeper than {MAX_TRANSACTION_DEPTH} levels")]
    TooDeep,
    #[error("value is provided: leave it empty when ignore_value is set")]
    ValueProvided,
    #[error("lease is provided: omit it when ignore_lease is set")]
    LeaseProvided,
    #[error("a transaction that may write must be sent as a command, not as a query")]
    NoQuery,
    #[error("a lease id must not be zero: use a random one")]
    ZeroLease,
    #[error("a lease's TTL must be from 1 to {MAX_LEASE_TTL} seconds, not {ttl}")]
    LeaseTtl { ttl: u64 },
    #[error("0 is not a valid node id")]
    Nobody,
    #[error("a member's name must have 1 to {MAX_NAME_BYTES} bytes")]
    MemberName,
    #[error("a member may have at most {MAX_URLS} client URLs of up to {MAX_URL_BYTES} bytes each")]
    ClientUrls,
}
