//! Size of a write's result, as far as it is known before the write.
//!
//! A tiny request can have a result of megabytes. Once the write is applied, it is too late to wait
//! for memory or for a link.

use bytes::Bytes;

use crate::limits::{ITEM_OVERHEAD_BYTES, MAX_RESULT_PAYLOAD_BYTES};
use crate::{Operation, RequestOp, StateMachine, Transaction, after};

/// Number of keys of a range from which the size of the others is estimated.
const SAMPLED_KEYS: usize = 64;

impl StateMachine {
    /// Estimates the bytes of stored data that an operation would return now.
    pub fn expected_result_bytes(&self, operation: &Operation) -> usize {
        match operation {
            Operation::Transaction(transaction) => self.result_bytes(transaction),
            Operation::CompareAndSwap { key, .. } => self.range_bytes(key, &after(key), 0),
            _ => 0,
        }
    }

    fn result_bytes(&self, transaction: &Transaction) -> usize {
        let of_operation = |operation: &RequestOp| match operation {
            RequestOp::Range(range) if !range.count_only && !range.keys_only => {
                self.range_bytes(&range.start, &range.end, range.limit)
            }
            RequestOp::Put(put) if put.prev_kv => self.range_bytes(&put.key, &after(&put.key), 0),
            RequestOp::DeleteRange(delete) if delete.prev_kv => {
                self.range_bytes(&delete.start, &delete.end, 0)
            }
            RequestOp::Transaction(inner) => self.result_bytes(inner),
            RequestOp::Range(_) | RequestOp::Put(_) | RequestOp::DeleteRange(_) => 0,
        };
        let of_branch = |branch: &[RequestOp]| branch.iter().map(of_operation).sum::<usize>();
        let bytes = of_branch(&transaction.success).max(of_branch(&transaction.failure));
        bytes.min(MAX_RESULT_PAYLOAD_BYTES)
    }

    /// A `limit` of zero means none.
    fn range_bytes(&self, start: &Bytes, end: &Bytes, limit: u64) -> usize {
        let items = self.store.items(start, end, None, &|| true);
        let count = if limit == 0 { items.left() } else { items.left().min(limit as usize) };
        let sampled = count.min(SAMPLED_KEYS);
        let sizes = items.take(sampled).map(|item| item.bytes() as usize + ITEM_OVERHEAD_BYTES);
        sizes.sum::<usize>() / sampled.max(1) * count
    }
}
