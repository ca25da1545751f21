//! The same seed gives the same operations, and each key has a limited use.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::history_writer::OperationEnd;
use kvraft_checker::history::{Found, Outcome};

fn drawn(seed: u64, client: u32, workload: &Workload) -> Vec<PlannedOperation> {
    let mut keys = KeyPool::below("t/", workload);
    let mut operations = RegisterOperations::new(seed, client, workload);
    (0..5_000).map(|_| operations.next(&mut keys)).collect()
}

#[test]
fn the_seed_and_the_client_determine_the_operations() {
    let workload = &Workload { kinds: WorkloadKind::ALL.to_vec(), ..Workload::default() };
    assert_eq!(drawn(1, 0, workload), drawn(1, 0, workload));
    assert_ne!(drawn(1, 0, workload), drawn(2, 0, workload));
    let keys = |client| Vec::from_iter(drawn(1, client, workload).into_iter().map(|op| op.key));
    assert_ne!(keys(0), keys(1));
    let kind = |key: &String| key.rsplit_once('-').unwrap().0.to_owned();
    let kinds = BTreeSet::from_iter(keys(0).iter().map(kind));
    assert!(kinds.iter().eq(["t/cas", "t/multi-key", "t/register"]), "{kinds:?}");
}

#[test]
fn keys_are_retired_at_their_limit_and_values_are_unique() {
    let mut uses = BTreeMap::new();
    let mut values = BTreeSet::new();
    for planned in drawn(7, 3, &Workload { operations_per_key: 10, ..Workload::default() }) {
        *uses.entry(planned.key).or_insert(0) += 1;
        let value = match planned.call {
            Call::Write(value) | Call::Append(value) => Some(value),
            Call::Cas { new, .. } => new,
            _ => None,
        };
        assert!(value.is_none_or(|value| values.insert(value)));
    }
    assert!(uses.len() >= 500 && uses.values().all(|used| *used <= 10), "{}", uses.len());
}

#[test]
fn a_swap_expects_the_last_known_value_of_its_own_key() {
    let kinds = vec![WorkloadKind::CompareAndSwap];
    let workload = Workload { kinds, keys: 1, ..Workload::default() };
    let value = Some(Bytes::from("x"));
    let expected_after_reading = |key: &str| {
        let mut keys = KeyPool::below("t/", &workload);
        let outcome = Outcome::Ok { found: Found::Value(value.clone()), rev: Some(7) };
        let read = PlannedOperation { key: key.to_owned(), call: Call::Read };
        keys.ended(&read, &OperationEnd { outcome, error: None });
        let mut operations = RegisterOperations::new(7, 0, &workload);
        loop {
            if let Call::Cas { old, .. } = operations.next(&mut keys).call {
                return old;
            }
        }
    };
    assert_eq!(expected_after_reading("t/cas-0.0"), value);
    assert_eq!(expected_after_reading("t/cas-0.9"), None);
}
