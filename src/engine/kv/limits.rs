//! Size limits, and the validation of requests.
//!
//! Limits are checked twice. [`Command::validate`] and [`Query::validate`] run where a request
//! enters the cluster, so that the client gets a clear refusal before anything is proposed.
//! Applying a command checks it again, because it may come from *any* node, perhaps an older one.
//! There, every replica refuses it as [`Refusal::Malformed`](super::Refusal::Malformed). So a limit
//! that decides what is applied is part of the log's format, and may change only together with
//! [`COMMAND_VERSION`](super::COMMAND_VERSION).

use super::{
    Announcement, Command, LeaseCheckpoint, Operation, PutRequest, Query, RequestOp, SessionStamp,
    Transaction, duplicates,
};
use kvraft_consensus::types::{LeaseId, NodeId};

/// Maximum bytes of an encoded command: etcd's limit for a request, 1.5 MiB.
pub const MAX_REQUEST_BYTES: usize = 1536 << 10;

/// Maximum bytes of an encoded query. A range of one key contains the key twice, and any key that
/// fits a command must be readable.
pub const MAX_QUERY_BYTES: usize = 2 * MAX_REQUEST_BYTES;

/// Maximum bytes of keys and values in one answer, plus [`ITEM_OVERHEAD_BYTES`] for each item. The
/// item that exceeds the limit is left for the next answer, but the first item always fits.
pub const MAX_ANSWER_PAYLOAD_BYTES: usize = 1 << 20;

/// Overhead of an item in an answer beside its key and value: six words, and padding for both.
pub const ITEM_OVERHEAD_BYTES: usize = 64;

/// Overhead of each operation in a transaction's result, whatever it returns.
pub const RESPONSE_OVERHEAD_BYTES: usize = 64;

/// Maximum bytes of a transaction's result: keys, values and overhead. A larger result is not cut;
/// the whole transaction is refused. The limit is twice the largest value, so that a value can
/// always be replaced with another and returned.
pub const MAX_RESULT_PAYLOAD_BYTES: usize = 2 * MAX_REQUEST_BYTES;

/// Maximum bytes of an encoded outcome, and of a result in a snapshot.
pub const MAX_OUTCOME_BYTES: usize = MAX_RESULT_PAYLOAD_BYTES + (64 << 10);

/// Maximum bytes of an encoded answer or outcome that a client reads. It exceeds anything that a
/// replica writes: a full payload, a single item of nearly [`MAX_REQUEST_BYTES`], or
/// [`MAX_OUTCOME_BYTES`].
pub const MAX_ANSWER_BYTES: usize = 4 << 20;

/// Maximum number of comparisons and operations of a transaction: etcd's limit. The longest of the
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
    #[error("the request is {bytes} bytes long, but the limit is {limit}: store less in one key")]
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
    #[error("too many operations in txn request: at most {MAX_TRANSACTION_OPS} are allowed")]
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

impl Command {
    /// Checks that the command may be proposed. Call it before [`Command::encode`].
    pub fn validate(&self) -> Result<(), ValidationError> {
        if let Some(stamp) = &self.session {
            stamp.validate()?;
        }
        if self.session.is_some() && matches!(self.operation, Operation::RaiseVersion { .. }) {
            return Err(ValidationError::RaiseInSession);
        }
        self.operation.validate()?;
        check_size(self.encoded_bytes(), MAX_REQUEST_BYTES)
    }
}

impl SessionStamp {
    fn validate(&self) -> Result<(), ValidationError> {
        if self.id.0 == 0 {
            return Err(ValidationError::ZeroSession);
        }
        if self.sequence == 0 {
            return Err(ValidationError::ZeroSequence);
        }
        if self.acknowledged >= self.sequence {
            let (sequence, acknowledged) = (self.sequence, self.acknowledged);
            return Err(ValidationError::AcknowledgedAhead { sequence, acknowledged });
        }
        Ok(())
    }
}

impl Operation {
    fn validate(&self) -> Result<(), ValidationError> {
        match self {
            Operation::Put { key, .. }
            | Operation::Delete { key }
            | Operation::CompareAndSwap { key, .. } => non_empty(key),
            Operation::Transaction(transaction) => transaction.validate(),
            Operation::LeaseGrant { id, ttl } => {
                non_zero(*id)?;
                let possible = (1..=MAX_LEASE_TTL).contains(ttl);
                if possible { Ok(()) } else { Err(ValidationError::LeaseTtl { ttl: *ttl }) }
            }
            Operation::LeaseRevoke { id } => non_zero(*id),
            Operation::LeaseCheckpoint(checkpoints) => checkpoints.iter().try_for_each(|it| {
                let LeaseCheckpoint { id, remaining: ttl } = *it;
                non_zero(id)?;
                if ttl <= MAX_LEASE_TTL { Ok(()) } else { Err(ValidationError::LeaseTtl { ttl }) }
            }),
            Operation::Announce(announcement) => announcement.validate(),
            Operation::Enlist { node } => valid_node_id(*node),
            Operation::RaiseVersion { .. } | Operation::Compact { .. } | Operation::Alarm(_) => {
                Ok(())
            }
        }
    }
}

impl Announcement {
    fn validate(&self) -> Result<(), ValidationError> {
        valid_node_id(self.node)?;
        if self.name.is_empty() || self.name.len() > MAX_NAME_BYTES {
            return Err(ValidationError::MemberName);
        }
        let too_long = self.client_urls.iter().any(|url| url.len() > MAX_URL_BYTES);
        if self.client_urls.len() > MAX_URLS || too_long {
            return Err(ValidationError::ClientUrls);
        }
        Ok(())
    }
}

impl Transaction {
    /// Checks that the transaction is valid, whatever keys exist.
    pub fn validate(&self) -> Result<(), ValidationError> {
        self.validate_within(MAX_TRANSACTION_OPS, MAX_TRANSACTION_DEPTH)?;
        // Last, because only a transaction within the limits has a bounded size.
        duplicates::check(self)
    }

    fn validate_within(&self, operations: usize, depth: usize) -> Result<(), ValidationError> {
        let depth = depth.checked_sub(1).ok_or(ValidationError::TooDeep)?;
        let longest = self.compare.len().max(self.success.len()).max(self.failure.len());
        let left = operations.checked_sub(longest).ok_or(ValidationError::TooManyOps)?;
        self.success.iter().chain(&self.failure).try_for_each(|operation| match operation {
            RequestOp::Range(_) | RequestOp::DeleteRange(_) => Ok(()),
            RequestOp::Put(put) => put.validate(),
            RequestOp::Transaction(inner) => inner.validate_within(left, depth),
        })
    }
}

impl PutRequest {
    fn validate(&self) -> Result<(), ValidationError> {
        non_empty(&self.key)?;
        if self.ignore_value && !self.value.is_empty() {
            return Err(ValidationError::ValueProvided);
        }
        if self.ignore_lease && self.lease.0 != 0 {
            return Err(ValidationError::LeaseProvided);
        }
        Ok(())
    }
}

impl Query {
    /// Checks that the query is valid. Call it before [`Query::encode`].
    pub fn validate(&self) -> Result<(), ValidationError> {
        match self {
            Query::Get { key } => non_empty(key)?,
            Query::Transaction(transaction) => {
                transaction.validate()?;
                if !transaction.only_reads() {
                    return Err(ValidationError::NoQuery);
                }
            }
            Query::Range(_) | Query::Lease { .. } | Query::Leases { .. } | Query::Revision => {}
        }
        check_size(self.encoded_bytes(), MAX_QUERY_BYTES)
    }
}

fn non_empty(key: &[u8]) -> Result<(), ValidationError> {
    if key.is_empty() { Err(ValidationError::EmptyKey) } else { Ok(()) }
}

fn non_zero(id: LeaseId) -> Result<(), ValidationError> {
    if id.0 == 0 { Err(ValidationError::ZeroLease) } else { Ok(()) }
}

fn valid_node_id(node: NodeId) -> Result<(), ValidationError> {
    if node.0 == 0 { Err(ValidationError::Nobody) } else { Ok(()) }
}

fn check_size(bytes: usize, limit: usize) -> Result<(), ValidationError> {
    if bytes > limit { Err(ValidationError::TooLarge { bytes, limit }) } else { Ok(()) }
}
