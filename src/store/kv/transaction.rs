//! Transactions in etcd's form: comparisons, and operations to perform if they hold or fail.
//!
//! A range of keys always has an inclusive start and an exclusive end. An empty end means no upper
//! bound. The range of a single key ends at that key with a zero byte appended ([`after`]), because
//! no other key lies in between. etcd's protocol encodes both cases differently, and the code for
//! that protocol translates them.

use bytes::Bytes;

use kvraft_types::{LeaseId, Revision};

/// Several operations that take effect at one revision, or not at all.
///
/// All comparisons, those of nested transactions included, are made before any operation runs, so
/// they see the keys as they were. *Reads* see the effects of the operations before them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Transaction {
    /// Conditions, all of which must hold.
    pub compare: Vec<Compare>,
    pub success: Vec<RequestOp>,
    pub failure: Vec<RequestOp>,
}

impl Transaction {
    /// True if neither branch changes anything.
    pub fn only_reads(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|operation| match operation {
            RequestOp::Range(_) => true,
            RequestOp::Put(_) | RequestOp::DeleteRange(_) => false,
            RequestOp::Transaction(inner) => inner.only_reads(),
        })
    }
}

/// Condition on every key of a range.
///
/// If the range is empty, numbers are compared with zero, so that "version 0" means "absent", and a
/// comparison of values fails.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Compare {
    pub start: Bytes,
    pub end: Bytes,
    pub result: CompareResult,
    pub target: CompareTarget,
}

/// Required relation of the value found to the value given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CompareResult {
    Equal,
    Greater,
    Less,
    NotEqual,
}

/// Part of a key that is compared, and the value to compare it with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum CompareTarget {
    Version(u64),
    CreateRevision(Revision),
    ModRevision(Revision),
    Value(Bytes),
    Lease(LeaseId),
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RequestOp {
    Range(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Transaction(Transaction),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PutRequest {
    pub key: Bytes,
    pub value: Bytes,
    /// Lease to attach the key to. Zero attaches it to none, and detaches it from its current one.
    pub lease: LeaseId,
    /// True to return the previous version.
    pub prev_kv: bool,
    /// True to keep the current value; the key must exist.
    pub ignore_value: bool,
    /// True to keep the current lease; the key must exist.
    pub ignore_lease: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct DeleteRangeRequest {
    pub start: Bytes,
    pub end: Bytes,
    /// True to return the deleted versions.
    pub prev_kv: bool,
}

/// Result of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TransactionResult {
    /// True if the comparisons held.
    pub succeeded: bool,
    /// One response for each operation performed, in order.
    pub responses: Vec<ResponseOp>,
}

/// Result of one operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ResponseOp {
    Range {
        items: Vec<KeyValue>,
        /// True if the limit left keys out.
        more: bool,
        /// Number of keys in the whole range.
        count: u64,
    },
    Put {
        /// Previous version, if it was requested and the key existed.
        prev: Option<KeyValue>,
    },
    DeleteRange {
        deleted: u64,
        /// Deleted versions, if they were requested.
        prev: Vec<KeyValue>,
    },
    Transaction(TransactionResult),
}

/// Returns the first possible key after `key`: the end of the range that holds only that key.
pub fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// True if the range can hold only its first key.
pub fn is_one_key(start: &[u8], end: &[u8]) -> bool {
    end.split_last().is_some_and(|(last, before)| *last == 0 && start == before)
}

/// Version of a key: its value and its numbers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyValue {
    pub key: Bytes,
    pub value: Bytes,
    pub create_revision: Revision,
    pub mod_revision: Revision,
    /// Number of changes since the key was created, from 1.
    pub version: u64,
    /// Lease that the key is attached to; zero if none.
    pub lease: LeaseId,
}

/// Keys to read, the revision to read them at, and the form of the answer.
///
/// Filters, order and limit are etcd's, and apply in that order. Items that do not fit one answer
/// are left for the next (`Answer::more`). To get them, a client repeats the request at the
/// revision of the first answer. If the items come in key order, it starts after the last key it
/// received. Otherwise it sets [`skip`](RangeRequest::skip) to the number of items received.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RangeRequest {
    /// Inclusive; empty means from the first key.
    pub start: Bytes,
    /// Exclusive; empty means up to the last key.
    pub end: Bytes,
    /// Maximum number of keys; 0 means as many as fit one answer.
    pub limit: u64,
    pub keys_only: bool,
    pub count_only: bool,
    /// Revision to read at; 0 means the current one.
    pub revision: Revision,
    /// Excludes keys last changed before this revision; 0 excludes none.
    pub min_mod_revision: Revision,
    /// Excludes keys last changed after this revision; 0 excludes none.
    pub max_mod_revision: Revision,
    /// Excludes keys created before this revision; 0 excludes none.
    pub min_create_revision: Revision,
    /// Excludes keys created after this revision; 0 excludes none.
    pub max_create_revision: Revision,
    pub sort_order: SortOrder,
    pub sort_target: SortTarget,
    /// Number of matching items to skip, because earlier answers contained them.
    pub skip: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum SortOrder {
    /// Ascending.
    #[default]
    None,
    Ascend,
    Descend,
}

/// Attribute to sort by. Items with equal values come in key order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum SortTarget {
    #[default]
    Key,
    Version,
    Create,
    Mod,
    Value,
}
