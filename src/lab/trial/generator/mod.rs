//! Draws the operations of each client from the seed.
//!
//! Every value is written only once in a trial, so a read shows which write it observed. All
//! clients use a key for some hundred operations, and then another key replaces it. The reason is
//! that a write with an unknown outcome may take effect at any later time, and the checker has to
//! consider each such moment. A key that is out of use is read once more at the end.

mod keys;
mod leases;
mod locks;
mod transactions;

use bytes::Bytes;

pub use self::keys::KeyPrefixes;
pub use self::keys::{KeyPool, lease_id_range, lock_service_prefix};
use self::locks::LockSession;
use super::history_writer::OperationEnd;
use super::planned_operation::PlannedOperation;
use super::workload::{Workload, WorkloadKind};
use kvraft_checker::history::{Call, Outcome};
use kvraft_types::Random;

/// Source of one client's operations.
#[derive(Debug)]
pub struct Generator {
    random: Random,
    client: u32,
    generated: u64,
    kinds: Vec<WorkloadKind>,
    read_percent: u64,
    /// Lease and lock that the client holds.
    holding: Option<LockSession>,
}

impl Generator {
    /// Creates the generator of the client with number `client`.
    pub fn new(seed: u64, client: u32, workload: &Workload) -> Generator {
        let mut random = Random::from_seed(seed);
        let own = random.bits().wrapping_add(u64::from(client));
        let random = Random::from_seed(Random::from_seed(own).bits());
        Generator {
            random,
            client,
            generated: 0,
            kinds: workload.kinds.iter().copied().filter(|kind| kind.is_generated()).collect(),
            read_percent: workload.read_percent,
            holding: None,
        }
    }

    /// Draws the next operation.
    pub fn next(&mut self, keys: &mut KeyPool) -> PlannedOperation {
        let kind = self.kinds[self.random.below(self.kinds.len() as u64) as usize];
        self.generated += 1;
        let client = self.client;
        let made = self.generated;
        let fresh = Bytes::from(format!("{client}.{made}"));
        match kind {
            WorkloadKind::Transaction => {
                transactions::next_operation(keys, &mut self.random, &fresh)
            }
            WorkloadKind::Lease => leases::next_operation(keys, &mut self.random, fresh),
            WorkloadKind::Lock | WorkloadKind::LockService => {
                locks::next_operation(kind, &mut self.holding, keys, &mut self.random, fresh)
            }
            _ => self.single_key_operation(kind, keys, fresh),
        }
    }

    fn single_key_operation(
        &mut self,
        kind: WorkloadKind,
        keys: &mut KeyPool,
        fresh: Bytes,
    ) -> PlannedOperation {
        let slot = keys.draw(kind, &mut self.random);
        let percent = self.random.below(100);
        let call = match kind {
            WorkloadKind::CompareAndSwap if percent < 25 => Call::Read,
            WorkloadKind::CompareAndSwap if percent < 40 => Call::Write(fresh),
            WorkloadKind::CompareAndSwap => {
                Call::Cas { old: slot.last_known[0].clone(), new: Some(fresh) }
            }
            WorkloadKind::MultiKey if percent < 45 => Call::Read,
            WorkloadKind::MultiKey if percent < 48 => Call::Delete,
            WorkloadKind::MultiKey => Call::Append(piece(&fresh)),
            _ if percent < self.read_percent => Call::Read,
            _ => Call::Write(fresh),
        };
        PlannedOperation::of(kind, &slot.keys[0], call)
    }

    /// Processes the outcome of an operation.
    pub fn ended(&mut self, keys: &mut KeyPool, planned: &PlannedOperation, ended: &OperationEnd) {
        keys.ended(planned, ended);
        if ended.outcome == Outcome::Unknown {
            // The successor of the client knows almost nothing of what the client held.
            self.holding =
                self.holding.take().and_then(|held| locks::after_unknown_outcome(held, planned));
        } else if matches!(planned.kind, WorkloadKind::Lock | WorkloadKind::LockService) {
            locks::on_completion(&mut self.holding, planned, ended);
        }
    }
}

/// Returns the piece to append. Because of the brackets, no piece is part of another.
fn piece(fresh: &Bytes) -> Bytes {
    [b"[", &fresh[..], b"]"].concat().into()
}

#[cfg(test)]
mod tests;
