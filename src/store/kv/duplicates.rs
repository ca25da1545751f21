//! Detection of transactions that change one key twice: etcd's "duplicate key".
//!
//! # The problem
//!
//! All changes of a transaction have the same revision, and a key has one value per revision. If a
//! transaction put a key twice, or put a key that it also deletes, the changes would need an order,
//! and no reader could ever see the first one.
//!
//! # The rule
//!
//! The rule is etcd's, with its exceptions, so that both accept the same transactions. Within a
//! list of operations, including those that its nested transactions may add:
//!
//! - No key is put twice. But both lists of *one* nested transaction may put it, since only one of
//!   them runs.
//! - No key is put that one of the list's own deletes covers, in whatever order the two come.
//! - No key is put that a delete of a nested transaction covers, if the put is in the list itself
//!   or in a *later* nested transaction. But a nested transaction may delete a key that an earlier
//!   one put. That key then exists only for the rest of the transaction.
//! - A delete without an end covers nothing, because etcd compares keys with the zero byte that
//!   encodes "no end". So a transaction may put the keys that it deletes this way, and they are new
//!   keys then.
//!
//! # Cost
//!
//! Deleted ranges are merged into disjoint ranges, so that each check is one search. Otherwise a
//! transaction of many small operations would take quadratic time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};

use super::{RequestOp, Transaction, ValidationError};

/// Checks that no key is changed twice, whichever branches run.
pub fn check(transaction: &Transaction) -> Result<(), ValidationError> {
    changes_of(&transaction.success)?;
    changes_of(&transaction.failure)?;
    Ok(())
}

/// Possible changes of a list of operations.
#[derive(Default)]
struct WriteSet<'a> {
    puts: BTreeSet<&'a [u8]>,
    deleted: RangeSet<'a>,
}

impl<'a> WriteSet<'a> {
    /// Adds a put, which must not conflict with any earlier change.
    fn put(&mut self, key: &'a [u8]) -> Result<(), ValidationError> {
        if self.deleted.contains(key) || !self.puts.insert(key) {
            return Err(ValidationError::DuplicateKey);
        }
        Ok(())
    }
}

fn changes_of(operations: &[RequestOp]) -> Result<WriteSet<'_>, ValidationError> {
    let mut all = WriteSet::default();
    for operation in operations {
        if let RequestOp::DeleteRange(delete) = operation
            && !delete.end.is_empty()
        {
            all.deleted.add(&delete.start, &delete.end);
        }
    }
    for operation in operations {
        let RequestOp::Transaction(inner) = operation else { continue };
        let (success, failure) = (changes_of(&inner.success)?, changes_of(&inner.failure)?);
        for key in success.puts.union(&failure.puts) {
            all.put(key)?;
        }
        all.deleted.add_all(success.deleted);
        all.deleted.add_all(failure.deleted);
    }
    for operation in operations {
        if let RequestOp::Put(put) = operation {
            all.put(&put.key)?;
        }
    }
    Ok(all)
}

/// Key ranges from start to end, exclusive, merged so that no two touch.
#[derive(Default)]
struct RangeSet<'a>(BTreeMap<&'a [u8], &'a [u8]>);

impl<'a> RangeSet<'a> {
    fn contains(&self, key: &[u8]) -> bool {
        let before = self.0.range::<[u8], _>((Unbounded, Included(key))).next_back();
        before.is_some_and(|(_, end)| key < *end)
    }

    fn add(&mut self, start: &'a [u8], end: &'a [u8]) {
        if start >= end {
            return;
        }
        let (mut start, mut end) = (start, end);
        let before = self.0.range::<[u8], _>((Unbounded, Included(start))).next_back();
        if let Some((first, last)) = before.map(|(first, last)| (*first, *last))
            && start <= last
        {
            start = first;
            end = end.max(last);
        }
        while let Some((first, last)) =
            self.0.range::<[u8], _>((Included(start), Unbounded)).next().map(|(a, b)| (*a, *b))
            && first <= end
        {
            self.0.remove(first);
            end = end.max(last);
        }
        self.0.insert(start, end);
    }

    fn add_all(&mut self, others: RangeSet<'a>) {
        others.0.into_iter().for_each(|(start, end)| self.add(start, end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_ranges_are_merged() {
        let mut ranges = RangeSet::default();
        for (start, end) in [("b", "d"), ("f", "h"), ("x", "x"), ("m", "zz"), ("p", "q")] {
            ranges.add(start.as_bytes(), end.as_bytes());
        }
        assert_eq!(ranges.0.len(), 3);
        ranges.add(b"d", b"f");
        assert_eq!(ranges.0.len(), 2);
        ranges.add(b"a", b"c");
        assert_eq!(ranges.0.iter().next(), Some((&&b"a"[..], &&b"h"[..])));
        for (key, held) in [("a", true), ("gz", true), ("h", false), ("l", false), ("z", true)] {
            assert_eq!(ranges.contains(key.as_bytes()), held, "{key}");
        }
        ranges.add(b"", b"zzz");
        assert_eq!(ranges.0.len(), 1);
    }
}
