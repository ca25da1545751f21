//! Queries to the state machine, and its answers.

use bytes::Bytes;

use super::transaction::RangeRequest;
use super::{KeyValue, Refusal, Transaction, TransactionResult};
use kvraft_types::{LeaseId, Revision};

/// Query to the state machine; it changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Query {
    Get {
        key: Bytes,
    },
    Range(RangeRequest),
    /// Replicated state of a lease. Only the leader knows when it ends.
    Lease {
        id: LeaseId,
        /// True to return its keys, too.
        keys: bool,
        /// Key after which the returned keys begin.
        after: Bytes,
    },
    /// All leases with an id above this one, without their keys.
    Leases {
        after: LeaseId,
    },
    /// Only the store's revision, which every answer contains. A linearizable query of it shows how
    /// far this replica has come.
    Revision,
    /// Transaction that [only reads](Transaction::only_reads): several ranges at one revision.
    Transaction(Transaction),
}

impl Query {
    /// True if this is a range, and the size limit cut its answer.
    pub fn is_cut_by(&self, answer: &Answer) -> bool {
        let Query::Range(range) = self else { return false };
        let is_limited = range.limit > 0 && answer.items.len() as u64 >= range.limit;
        answer.more && !is_limited
    }
}

/// Callback for each key visited: true to continue. Once it returns false, the answer is no longer
/// needed and may be wrong.
pub type CancelCheck<'a> = &'a dyn Fn() -> bool;

/// Answer to a [`Query`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Answer {
    /// Revision of the store at the time of the read.
    pub revision: Revision,
    /// Items in the requested order; at most one for a get.
    pub items: Vec<KeyValue>,
    /// True if there is more than this answer holds.
    pub more: bool,
    /// Number of keys in the whole range, regardless of filters and limit; or of the lease's keys;
    /// or of all leases.
    pub count: u64,
    /// Leases in ascending order of their ids.
    pub leases: Vec<LeaseStatus>,
    /// Result of a transaction.
    pub transaction: Option<TransactionResult>,
    /// Reason why there is no answer.
    pub refused: Option<Refusal>,
}

/// Replicated state of a lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LeaseStatus {
    pub id: LeaseId,
    /// Seconds that it was granted for.
    pub granted: u64,
    /// Seconds that were left at the last checkpoint; 0 if there was none since its last renewal.
    pub remaining: u64,
    /// Attached keys in ascending order, if requested.
    pub keys: Vec<Bytes>,
}

/// Change of a key at one revision, as watches report it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    /// Position among the changes of its revision, from 0.
    pub sub: u32,
    /// True if the key was deleted. Then only the key and the mod revision of `item` have a
    /// meaning.
    pub is_delete: bool,
    pub item: KeyValue,
}
