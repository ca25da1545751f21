//! The workloads `register`, `cas` and `multi-key`: Jepsen's operations on single keys.
//!
//! They use the native protocol where there is one, and the checker's search judges them without
//! trusting any revision. An append that a retry has applied twice shows in its key's value.
//!
//! Every value is written only once in a trial, so a read shows which write it observed. All
//! clients use a key for some hundred operations, and then another key replaces it. The reason is
//! that a write with an unknown outcome may take effect at any later time, and the checker has to
//! consider each such moment. A key that is out of use is read once more at the end.

mod key_pool;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use self::key_pool::KeyPool;
use super::history_writer::PlannedOperation;
use super::workload::{Workload, WorkloadKind};
use kvraft_checker::history::Call;
use kvraft_types::Random;

/// Draws the operations of one client from the seed.
#[derive(Debug)]
pub struct RegisterOperations {
    random: Random,
    client: u32,
    drawn: u64,
    read_percent: u64,
}

impl RegisterOperations {
    pub fn new(seed: u64, client: u32, workload: &Workload) -> RegisterOperations {
        let own = Random::from_seed(seed).bits().wrapping_add(u64::from(client));
        let random = Random::from_seed(Random::from_seed(own).bits());
        RegisterOperations { random, client, drawn: 0, read_percent: workload.read_percent }
    }

    pub fn next(&mut self, keys: &mut KeyPool) -> PlannedOperation {
        self.drawn += 1;
        // In an explanation, a value such as `3.127` would look like a time.
        let fresh = format!("v{}-{}", self.client, self.drawn);
        let slot = keys.draw(&mut self.random);
        let call = match (slot.kind, self.random.below(100)) {
            (WorkloadKind::CompareAndSwap, 0..25) => Call::Read,
            (WorkloadKind::CompareAndSwap, 25..40) => Call::Write(fresh.into()),
            (WorkloadKind::CompareAndSwap, _) => {
                Call::Cas { old: slot.last_known.clone(), new: Some(fresh.into()) }
            }
            (WorkloadKind::MultiKey, 0..45) => Call::Read,
            (WorkloadKind::MultiKey, 45..48) => Call::Delete,
            // Because of the brackets, no piece is part of another.
            (WorkloadKind::MultiKey, _) => Call::Append(Bytes::from(format!("[{fresh}]"))),
            (_, percent) if percent < self.read_percent => Call::Read,
            _ => Call::Write(fresh.into()),
        };
        PlannedOperation { key: slot.key.clone(), call }
    }
}
