//! Keys in use, shared by all clients of a trial.
//!
//! # Groups
//!
//! Keys that change together can only be checked together, which is expensive. Some hundred
//! operations with a dozen unknown outcomes take a moment, but a thousand with fifty may never
//! finish. Keys that transactions, leases or a lock connect therefore form a *group*. Clients stop
//! using a whole group after a number of operations, and earlier if many outcomes are unknown.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::history_writer::OperationEnd;
use crate::planned_operation::PlannedOperation;
use crate::workload::{Workload, WorkloadKind};
use kvraft_checker::history::{Call, Found, Outcome, TxnAction};
use kvraft_etcd_client::Reason;
use kvraft_types::{LeaseId, Random};

/// Maximum number of operations on a group.
const MAX_GROUP_OPERATIONS: u32 = 300;
/// Maximum number of operations with an unknown outcome on a group.
const MAX_UNKNOWN_OUTCOMES: u32 = 12;
/// Number of lease names reserved for a trial.
const LEASE_IDS_PER_TRIAL: u64 = 1 << 21;

/// All keys in use, and the unused names of leases.
#[derive(Debug)]
pub struct KeyPool {
    prefixes: KeyPrefixes,
    operations_per_key: u32,
    slots: Vec<KeySlot>,
    leases: Range<u64>,
    /// Key of the latest acknowledged write, with the kind that selects its API.
    latest_write: Option<(WorkloadKind, String)>,
}

/// Slot for successive groups of keys of one kind. Most groups have only one key.
#[derive(Debug)]
pub(super) struct KeySlot {
    kind: WorkloadKind,
    pub(super) keys: Vec<String>,
    /// Last known values of the keys, which a compare-and-swap expects.
    pub(super) last_known: Vec<Option<Bytes>>,
    /// Lease that the keys are currently attached to.
    pub(super) live_lease: Option<LiveLease>,
    /// Number of earlier groups in this slot.
    generation: u32,
    used: u32,
    unknown_outcomes: u32,
}

/// Lease that is believed to be alive.
#[derive(Clone, Copy, Debug)]
pub(super) struct LiveLease {
    pub(super) id: LeaseId,
    /// Number of remaining keep-alives.
    pub(super) renewals: u64,
    /// True if the lease is revoked after that, false if it is left to end.
    pub(super) revoked: bool,
}

/// Returns the prefix for the locks of the lock service, in a trial whose keys begin with `prefix`.
/// These locks are separate, because the service manages the keys below a lock's name, and no
/// history describes them.
pub fn lock_service_prefix(prefix: &str) -> String {
    format!("lock-service/{prefix}")
}

/// Prefixes of a trial's keys. Neither begins with the other: see [`lock_service_prefix`].
#[derive(Clone, Debug)]
pub struct KeyPrefixes {
    pub keys: String,
    pub lock_service: String,
}

impl KeyPrefixes {
    pub fn of(prefix: &str) -> KeyPrefixes {
        KeyPrefixes { keys: prefix.to_owned(), lock_service: lock_service_prefix(prefix) }
    }
}

/// Returns the names for the leases of a trial that began at this time. No one else uses them.
pub fn lease_id_range(began_unix_millis: u64) -> Range<u64> {
    // The names are positive, as those that etcd chooses: milliseconds take 41 bits until the year
    // 2039.
    let first = began_unix_millis.saturating_mul(LEASE_IDS_PER_TRIAL);
    first..first.saturating_add(LEASE_IDS_PER_TRIAL)
}

impl KeyPool {
    /// Creates keys below `prefixes`. No other trial may have used them, or the names in `leases`.
    pub(crate) fn below(prefixes: KeyPrefixes, leases: Range<u64>, workload: &Workload) -> KeyPool {
        let mut keys = KeyPool {
            prefixes,
            operations_per_key: workload.operations_per_key,
            slots: Vec::new(),
            leases,
            latest_write: None,
        };
        for kind in workload.kinds.iter().filter(|kind| kind.is_generated()) {
            for _ in 0..workload.keys {
                let group = keys.group(*kind, keys.slots.len(), 0);
                keys.slots.push(group);
            }
        }
        keys
    }

    fn group(&self, kind: WorkloadKind, index: usize, generation: u32) -> KeySlot {
        let parts: &[&str] = match kind {
            WorkloadKind::Transaction => &["/a", "/b", "/c"],
            WorkloadKind::Lease => &["/a", "/b"],
            _ => &[""],
        };
        let prefix = match kind {
            WorkloadKind::LockService => &self.prefixes.lock_service,
            _ => &self.prefixes.keys,
        };
        let name = |part: &&str| format!("{prefix}{kind}-{index}.{generation}{part}");
        KeySlot {
            kind,
            keys: parts.iter().map(name).collect(),
            last_known: vec![None; parts.len()],
            live_lease: None,
            generation,
            used: 0,
            unknown_outcomes: 0,
        }
    }

    /// Draws a group of `kind` that is not used up.
    pub(super) fn draw(&mut self, kind: WorkloadKind, random: &mut Random) -> &mut KeySlot {
        let indexes: Vec<usize> =
            (0..self.slots.len()).filter(|index| self.slots[*index].kind == kind).collect();
        // The generator has only kinds for which keys were created.
        let index = indexes[random.below(indexes.len() as u64) as usize];
        self.count_operation(index);
        &mut self.slots[index]
    }

    /// Counts an operation on the group at `index`. If the group is used up, a new one replaces it
    /// first.
    fn count_operation(&mut self, index: usize) {
        let slot = &self.slots[index];
        let most = match slot.kind.needs_etcd_api() {
            true => self.operations_per_key.min(MAX_GROUP_OPERATIONS),
            false => self.operations_per_key,
        };
        let is_expensive =
            slot.kind.needs_etcd_api() && slot.unknown_outcomes >= MAX_UNKNOWN_OUTCOMES;
        if slot.used >= most || is_expensive {
            self.slots[index] = self.group(slot.kind, index, slot.generation + 1);
        }
        self.slots[index].used += 1;
    }

    /// Counts an operation on the group of this key. Returns false if the group is used up or has
    /// been replaced.
    pub(super) fn try_reuse(&mut self, key: &str) -> bool {
        let Some(index) = self.slots.iter().position(|slot| slot.keys.iter().any(|it| it == key))
        else {
            return false;
        };
        self.count_operation(index);
        self.slots[index].keys.iter().any(|it| it == key)
    }

    /// Returns an unused name for a lease.
    pub(super) fn next_lease_id(&mut self) -> LeaseId {
        LeaseId(self.leases.next().unwrap_or(self.leases.end))
    }

    /// Draws a range to watch: a prefix of keys in use, or one key.
    pub fn aim(&self, random: &mut Random) -> (String, bool) {
        let slots: Vec<&KeySlot> =
            self.slots.iter().filter(|slot| slot.kind != WorkloadKind::LockService).collect();
        // A workload with watches always has another kind, too.
        let slot = slots[random.below(slots.len() as u64) as usize];
        let key = &slot.keys[random.below(slot.keys.len() as u64) as usize];
        match random.below(3) {
            0 => (format!("{}{}-", self.prefixes.keys, slot.kind), true),
            1 => (slot.keys[0].trim_end_matches("/a").to_owned(), true),
            _ => (key.clone(), false),
        }
    }

    pub(crate) fn read_of_latest_write(&self) -> Option<PlannedOperation> {
        let (kind, key) = self.latest_write.as_ref()?;
        Some(PlannedOperation::of(*kind, key, Call::Read))
    }

    /// Processes the outcome of an operation.
    pub fn ended(&mut self, planned: &PlannedOperation, ended: &OperationEnd) {
        if let Some(key) = written_key(planned).filter(|_| ended.outcome.is_ok()) {
            self.latest_write = Some((planned.kind, key.to_owned()));
        }
        let Some(slot) =
            self.slots.iter_mut().find(|slot| slot.keys.iter().any(|it| it == planned.key()))
        else {
            return;
        };
        slot.unknown_outcomes += u32::from(ended.outcome == Outcome::Unknown);
        if planned.kind == WorkloadKind::Lease {
            slot.lease_ended(planned, ended);
        }
        let Outcome::Ok { found, .. } = &ended.outcome else { return };
        for (key, value) in resulting_values(planned, found) {
            if let Some(index) = slot.keys.iter().position(|it| it == key) {
                slot.last_known[index] = value;
            }
        }
    }
}

impl KeySlot {
    /// Processes the outcome of an operation on the current lease.
    fn lease_ended(&mut self, planned: &PlannedOperation, ended: &OperationEnd) {
        let Some(live_lease) =
            self.live_lease.filter(|live_lease| Some(live_lease.id) == planned.lease)
        else {
            return;
        };
        let is_gone = match (&planned.call, &ended.outcome) {
            (Call::Grant(_), Outcome::Failed) => true,
            (Call::KeepAlive, Outcome::Mismatch) => true,
            (Call::Revoke, outcome) => *outcome != Outcome::Failed,
            (_, Outcome::Failed) => is_lease_gone(ended),
            _ => false,
        };
        self.live_lease = Some(live_lease).filter(|_| !is_gone);
    }
}

/// Returns a key that the operation changes if it succeeds.
fn written_key(planned: &PlannedOperation) -> Option<&str> {
    match &planned.call {
        // The name of such a lock is not a key.
        _ if planned.kind == WorkloadKind::LockService => None,
        Call::Txn(steps) => {
            let is_write = |action: &_| !matches!(action, TxnAction::Read | TxnAction::Check(_));
            Some(&planned.keys[steps.iter().rfind(|step| is_write(&step.deed))?.key])
        }
        Call::Write(_) | Call::Append(_) | Call::Cas { .. } | Call::Acquire(_) => {
            Some(planned.key())
        }
        _ => None,
    }
}

/// Returns true if the operation failed because its lease does not exist.
pub(super) fn is_lease_gone(ended: &OperationEnd) -> bool {
    let reason = ended.error.as_deref().and_then(Reason::of_text);
    matches!(reason, Some(Reason::LeaseNotFound | Reason::SessionExpired))
}

/// Draws the lifetime of a lease.
pub(super) fn random_ttl(random: &mut Random) -> Duration {
    Duration::from_secs(2 + random.below(3))
}

/// Returns the keys that a successful operation wrote or read, with their values.
fn resulting_values<'w>(
    planned: &'w PlannedOperation,
    found: &Found,
) -> Vec<(&'w str, Option<Bytes>)> {
    let one = |value: Option<Bytes>| vec![(planned.key(), value)];
    match (&planned.call, found) {
        (Call::Read, Found::Value(found)) => one(found.clone()),
        (Call::Write(value) | Call::Acquire(value), _) => one(Some(value.clone())),
        (Call::Cas { new, .. }, _) => one(new.clone()),
        (Call::Delete | Call::Release(_), _) => one(None),
        (Call::Txn(steps), Found::Values(values)) => {
            let mut values = values.iter();
            let left = steps.iter().filter_map(|step| {
                let value = match &step.deed {
                    TxnAction::Read => values.next()?.clone(),
                    TxnAction::Write(value) => Some(value.clone()),
                    TxnAction::Delete => None,
                    // A check shows nothing new, and the value before an append is unknown.
                    TxnAction::Check(_) | TxnAction::Append(_) => return None,
                };
                Some((planned.keys.get(step.key)?.as_str(), value))
            });
            left.collect()
        }
        _ => Vec::new(),
    }
}
