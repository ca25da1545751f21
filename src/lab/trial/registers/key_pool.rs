//! Registers in use, shared by all clients of a trial.

use bytes::Bytes;

use crate::history_writer::{OperationEnd, PlannedOperation};
use crate::workload::{Workload, WorkloadKind};
use kvraft_checker::evidence::stores_value;
use kvraft_checker::history::{Call, Found, Outcome};
use kvraft_types::Random;

#[derive(Debug)]
pub struct KeyPool {
    prefix: String,
    operations_per_key: u32,
    slots: Vec<KeySlot>,
    /// Key of the latest acknowledged write.
    latest_write: Option<String>,
}

/// Place for successive keys of one kind.
#[derive(Debug)]
pub(super) struct KeySlot {
    pub kind: WorkloadKind,
    pub key: String,
    /// Last known value of the key, which a compare-and-swap expects.
    pub last_known: Option<Bytes>,
    /// Number of earlier keys in this slot.
    generation: u32,
    used: u32,
}

impl KeySlot {
    fn new(prefix: &str, kind: WorkloadKind, index: usize, generation: u32) -> KeySlot {
        let key = format!("{prefix}{kind}-{index}.{generation}");
        KeySlot { kind, key, last_known: None, generation, used: 0 }
    }
}

impl KeyPool {
    /// Creates keys below `prefix`, which no other trial may have used. The workload must be valid.
    pub(crate) fn below(prefix: &str, workload: &Workload) -> KeyPool {
        let kinds = workload.kinds.iter().filter(|kind| !kind.needs_etcd_api());
        let kinds = kinds.flat_map(|kind| std::iter::repeat_n(*kind, workload.keys as usize));
        KeyPool {
            prefix: prefix.to_owned(),
            operations_per_key: workload.operations_per_key,
            slots: (0..).zip(kinds).map(|(at, kind)| KeySlot::new(prefix, kind, at, 0)).collect(),
            latest_write: None,
        }
    }

    /// Draws a key for one operation. If the key is used up, a new one replaces it first.
    pub(super) fn draw(&mut self, random: &mut Random) -> &KeySlot {
        let index = random.below(self.slots.len() as u64) as usize;
        let slot = &mut self.slots[index];
        if slot.used >= self.operations_per_key {
            *slot = KeySlot::new(&self.prefix, slot.kind, index, slot.generation + 1);
        }
        slot.used += 1;
        slot
    }

    pub(crate) fn read_of_latest_write(&self) -> Option<PlannedOperation> {
        Some(PlannedOperation { key: self.latest_write.clone()?, call: Call::Read })
    }

    /// Processes the outcome of an operation.
    pub fn ended(&mut self, planned: &PlannedOperation, ended: &OperationEnd) {
        let Outcome::Ok { found, .. } = &ended.outcome else { return };
        if stores_value(&planned.call) {
            self.latest_write = Some(planned.key.clone());
        }
        let Some(slot) = self.slots.iter_mut().find(|slot| slot.key == planned.key) else { return };
        match (&planned.call, found) {
            (Call::Read, Found::Value(value)) | (Call::Cas { new: value, .. }, _) => {
                slot.last_known.clone_from(value);
            }
            (Call::Write(value), _) => slot.last_known = Some(value.clone()),
            _ => {}
        }
    }
}
