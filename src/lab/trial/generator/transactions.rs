//! Transactions on the keys of a group.
//!
//! A transaction writes each key at most once, because the store refuses a second write. Everything
//! else is random. A check expects the last known value, so that it holds now and then.

use bytes::Bytes;

use super::keys::KeyPool;
use super::piece;
use crate::planned_operation::PlannedOperation;
use crate::workload::WorkloadKind;
use kvraft_checker::history::{Call, Step, TxnAction};
use kvraft_types::Random;

/// Number of steps in a transaction.
const STEPS: std::ops::Range<u64> = 2..5;

pub(super) fn next_operation(
    keys: &mut KeyPool,
    random: &mut Random,
    fresh: &Bytes,
) -> PlannedOperation {
    let slot = keys.draw(WorkloadKind::Transaction, random);
    let count = STEPS.start + random.below(STEPS.end - STEPS.start);
    let index = |random: &mut Random| random.below(slot.keys.len() as u64) as usize;
    // A transaction that only reads covers all keys. It would reveal a write that is visible on one
    // key but not on another.
    if random.chance(0.25) {
        let steps = (0..slot.keys.len()).map(|key| Step { key, deed: TxnAction::Read }).collect();
        return transaction(&slot.keys, steps);
    }
    let mut steps = Vec::new();
    if random.chance(0.4) {
        let key = index(random);
        steps.push(Step { key, deed: TxnAction::Check(slot.last_known[key].clone()) });
    }
    // Each key is written at most once, in random order.
    let mut unwritten: Vec<usize> = (0..slot.keys.len()).collect();
    while (steps.len() as u64) < count {
        let percent = random.below(100);
        let step = match unwritten.is_empty() || percent < 30 {
            true => Step { key: index(random), deed: TxnAction::Read },
            false => {
                let key = unwritten.swap_remove(random.below(unwritten.len() as u64) as usize);
                // Several keys may get the same value from one transaction, but no key gets it
                // twice.
                let action = match percent {
                    0..75 => TxnAction::Write(fresh.clone()),
                    75..88 => TxnAction::Append(piece(fresh)),
                    _ => TxnAction::Delete,
                };
                Step { key, deed: action }
            }
        };
        steps.push(step);
    }
    transaction(&slot.keys, steps)
}

fn transaction(keys: &[String], steps: Vec<Step>) -> PlannedOperation {
    let call = Call::Txn(steps);
    PlannedOperation { kind: WorkloadKind::Transaction, keys: keys.to_vec(), lease: None, call }
}
