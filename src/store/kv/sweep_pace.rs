//! Number of compacted changes that an entry sweeps, from the machine's version 7 on.
//!
//! # The problem
//! A compaction may leave millions of changes to [sweep](super::store::RevisionLog::sweep), and
//! each costs about as much as applying a put. Up to version 6, an entry sweeps up to 2,048 of
//! them. A put then waits for the sweeps of all entries in its batch: with 16 clients, for more
//! than 30,000 changes. But if entries sweep little, a cluster with few writes never finishes.
//!
//! # The rule
//! A write sweeps only what keeps the sweep ahead of the writes:
//!
//! - Every entry sweeps [`PER_ENTRY`] changes.
//! - Each put in it adds [`PER_PUT`]: one for its own change, and one for the later deletion of its
//!   key. So deletions add nothing, however many keys they remove.
//! - Each [`BYTES_PER_CHANGE`] of a put add one more, so that large values do not fill the quota
//!   while many small ones wait for the sweep.
//!
//! The leader is responsible for the rest, because only it can take the time and the load into
//! account. It proposes compactions that change nothing, and every compaction first sweeps
//! [`PER_COMPACTION`] changes that earlier ones have left.
//!
//! # Caveats
//! The progress of the sweep is part of the state. So these numbers may change only with the
//! machine's [version](super::version).

use crate::{Operation, RequestOp, Transaction};

/// Number of changes that every entry sweeps.
pub const PER_ENTRY: usize = 2;

/// Number of changes that a put sweeps, apart from its bytes.
const PER_PUT: usize = 2;

/// Bytes of a put's key and value for which it sweeps one more change.
const BYTES_PER_CHANGE: usize = 1024;

/// Number of changes that a compaction sweeps: a fraction of a millisecond.
const PER_COMPACTION: usize = 128;

/// Returns the number of changes that an operation sweeps in addition to [`PER_ENTRY`], whatever
/// its result.
pub fn of_operation(operation: &Operation) -> usize {
    match operation {
        Operation::Put { key, value } | Operation::CompareAndSwap { key, value, .. } => {
            of_put(key, value)
        }
        Operation::Transaction(transaction) => of_transaction(transaction),
        Operation::Compact { .. } => PER_COMPACTION,
        _ => 0,
    }
}

fn of_put(key: &[u8], value: &[u8]) -> usize {
    PER_PUT + (key.len() + value.len()) / BYTES_PER_CHANGE
}

fn of_transaction(transaction: &Transaction) -> usize {
    let of_request = |request: &RequestOp| match request {
        RequestOp::Put(put) => of_put(&put.key, &put.value),
        RequestOp::Transaction(inner) => of_transaction(inner),
        RequestOp::Range(_) | RequestOp::DeleteRange(_) => 0,
    };
    let of_branch = |branch: &[RequestOp]| branch.iter().map(of_request).sum::<usize>();
    of_branch(&transaction.success).max(of_branch(&transaction.failure))
}
