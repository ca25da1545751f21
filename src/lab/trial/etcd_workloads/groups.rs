//! The generators of a trial: one for each group of keys, with the weights of its workload.

use std::cell::RefCell;
use std::ops::Range;

use crate::prefixes::KeyPrefixes;
use crate::workload::{Workload, WorkloadKind};
use kvraft_checker::history::message::{Header, Response};
use kvraft_requests::{Generator, GeneratorOptions, weights};
use kvraft_types::Random;

/// Share of the clients' turns for the workload `kubernetes`. The other workloads have equal parts
/// of the rest.
const KUBERNETES_SHARE: f64 = 0.2;
/// Average number of its requests between two compactions. They leave watches a past to start from.
const COMPACTION_INTERVAL: u64 = 1_000;
/// Total size of its large values: this part of the room in the quota, up to a maximum.
const LARGE_VALUES_DIVISOR: u64 = 32;
const MAX_LARGE_BYTES: u64 = 6 << 20;
/// Length up to which it pads some of its other values.
const PADDING: usize = 1_000;

/// Limit on the groups of one workload, because each generator reads every response.
const MAX_GROUPS: u32 = 32;

/// Permission to discard the history of all keys in the cluster. It includes a request that makes
/// etcd's members diverge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compaction {
    Never,
    Allowed,
}

pub(crate) struct GroupOptions<'a> {
    pub workload: &'a Workload,
    pub seed: u64,
    pub prefixes: &'a KeyPrefixes,
    /// IDs of the trial's leases.
    pub leases: Range<u64>,
    pub compaction: Compaction,
    /// Free bytes of the fullest node, if it has a quota.
    pub room: Option<u64>,
}

pub(super) struct Group {
    pub kind: WorkloadKind,
    pub generator: RefCell<Generator>,
}

pub(crate) struct Groups {
    all: Vec<Group>,
    /// Share of the turns that `kubernetes` leaves for the other generators, beside the registers.
    share: f64,
}

/// True if a workload has several groups, and an equal part of the turns.
fn has_equal_share(kind: WorkloadKind) -> bool {
    !matches!(kind, WorkloadKind::Watch | WorkloadKind::Kubernetes)
}

impl Groups {
    /// Returns `None` if no workload needs etcd's API.
    pub fn new(options: &GroupOptions<'_>) -> Option<Groups> {
        let Workload { kinds, keys, .. } = options.workload;
        let count = |kind| if has_equal_share(kind) { MAX_GROUPS.min(*keys) } else { 1 };
        let own = kinds.iter().copied().filter(|kind| kind.needs_etcd_api());
        let group_kinds =
            Vec::from_iter(own.flat_map(|kind| std::iter::repeat_n(kind, count(kind) as usize)));
        // The probes take their leases from the last quarter.
        let Range { start, end } = options.leases;
        let ids = ((end - start) / 4 * 3).checked_div(group_kinds.len() as u64)?;
        let group = |(number, kind): (u64, WorkloadKind)| {
            let leases = start + number * ids..start + (number + 1) * ids;
            let generator = Generator::new(generator_options(options, kind, number, leases));
            Group { kind, generator: RefCell::new(generator) }
        };
        let equals = || kinds.iter().filter(|kind| has_equal_share(**kind));
        let generated = equals().filter(|kind| kind.needs_etcd_api()).count();
        Some(Groups {
            all: (0..).zip(group_kinds).map(group).collect(),
            share: generated as f64 / equals().count() as f64,
        })
    }

    /// Takes a response to any client.
    pub fn learn(&self, header: Header, response: &Response) {
        self.all.iter().for_each(|group| group.generator.borrow_mut().learn(header, response));
    }

    /// Returns the newest revision in a response, or 0 before the first one.
    pub(super) fn newest_revision(&self) -> i64 {
        self.all[0].generator.borrow().newest_revision()
    }

    pub(super) fn has(&self, kind: WorkloadKind) -> bool {
        self.all.iter().any(|group| group.kind == kind)
    }

    /// Draws the group that gets a client's turn. Returns `None` for a turn of the registers.
    pub(super) fn for_turn(&self, random: &mut Random) -> Option<&Group> {
        if self.has(WorkloadKind::Kubernetes) && random.chance(KUBERNETES_SHARE) {
            self.draw(random, |kind| kind == WorkloadKind::Kubernetes)
        } else if random.chance(self.share) {
            self.draw(random, has_equal_share)
        } else {
            None
        }
    }

    pub(super) fn draw(
        &self,
        random: &mut Random,
        is_wanted: impl Fn(WorkloadKind) -> bool,
    ) -> Option<&Group> {
        let mut wanted = self.all.iter().filter(|group| is_wanted(group.kind));
        let count = wanted.clone().count() as u64;
        wanted.nth(random.below(count.max(1)) as usize)
    }
}

fn generator_options(
    options: &GroupOptions<'_>,
    kind: WorkloadKind,
    number: u64,
    leases: Range<u64>,
) -> GeneratorOptions {
    let GroupOptions { workload, seed, prefixes, compaction, room, .. } = options;
    let usual = GeneratorOptions {
        seed: seed.wrapping_add(number << 32),
        prefix: format!("{}{kind}-{number}/", prefixes.objects()),
        weights: weights::ALL,
        leases,
        queues: workload.kinds.contains(&WorkloadKind::LockService),
        range_stream: false,
        compaction_interval: None,
        padding: 0,
        large_bytes: 0,
        max_txn_ops: None,
    };
    match kind {
        WorkloadKind::Transaction => {
            GeneratorOptions { weights: weights::TRANSACTIONS, leases: 0..0, ..usual }
        }
        WorkloadKind::Lease => GeneratorOptions { weights: weights::LEASES, ..usual },
        WorkloadKind::Lock => GeneratorOptions { weights: weights::LOCKS, ..usual },
        WorkloadKind::LockService => GeneratorOptions { weights: weights::LOCK_SERVICE, ..usual },
        WorkloadKind::Kubernetes => GeneratorOptions {
            leases: if workload.has_leases() { usual.leases.clone() } else { 0..0 },
            range_stream: true,
            compaction_interval: (*compaction == Compaction::Allowed)
                .then_some(COMPACTION_INTERVAL),
            padding: PADDING,
            large_bytes: MAX_LARGE_BYTES.min(room.unwrap_or(u64::MAX) / LARGE_VALUES_DIVISOR),
            ..usual
        },
        // This generator gets no turns, and only watches the registers.
        _ => GeneratorOptions { prefix: prefixes.keys.clone(), ..usual },
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn groups(kinds: &[WorkloadKind], keys: u32) -> Option<Groups> {
        Groups::new(&GroupOptions {
            workload: &Workload { kinds: kinds.to_vec(), keys, ..Workload::default() },
            seed: 1,
            prefixes: &KeyPrefixes::of("t/"),
            leases: 1..1 << 21,
            compaction: Compaction::Never,
            room: None,
        })
    }

    #[test]
    fn kubernetes_has_a_fifth_of_the_turns_and_the_others_equal_parts() {
        let groups = groups(WorkloadKind::ALL, 3).unwrap();
        let mut random = Random::from_seed(1);
        let mut turns = BTreeMap::new();
        for _ in 0..35_000 {
            let name = groups.for_turn(&mut random).map_or("registers", |group| group.kind.name());
            *turns.entry(name).or_insert(0_u64) += 1;
        }
        let thousands = turns.into_iter().map(|(name, count)| (name, (count + 500) / 1_000));
        let equal = ["lease", "lock", "lock-service", "txn"].map(|name| (name, 4));
        let expected = [("kubernetes", 7), ("registers", 12)].into_iter().chain(equal);
        assert_eq!(BTreeMap::from_iter(thousands), expected.collect());
    }

    #[test]
    fn a_workload_has_a_group_for_each_key_up_to_a_limit() {
        let kinds = [WorkloadKind::Register, WorkloadKind::Lease];
        let count = |keys| groups(&kinds, keys).unwrap().all.len() as u32;
        assert_eq!((count(3), count(10_000)), (3, MAX_GROUPS));
        assert!(groups(&WorkloadKind::NATIVE, 3).is_none());
    }
}
