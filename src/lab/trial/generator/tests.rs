//! Tests of the generator: the same seed gives the same operations, each key has a limited use, and
//! each kind of operation follows its rules.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use kvraft_checker::history::{Found, TxnAction};

fn keys(workload: &Workload) -> KeyPool {
    KeyPool::below(super::keys::KeyPrefixes::of("t/"), lease_id_range(1_700_000_000_000), workload)
}

fn of(kinds: &[WorkloadKind], keys: u32) -> Workload {
    Workload { kinds: kinds.to_vec(), keys, ..Workload::default() }
}

fn drawn(seed: u64, client: u32, count: usize) -> Vec<PlannedOperation> {
    let workload = of(WorkloadKind::ALL, 3);
    let mut keys = keys(&workload);
    let mut generator = Generator::new(seed, client, &workload);
    (0..count).map(|_| generator.next(&mut keys)).collect()
}

fn done(outcome: Outcome) -> OperationEnd {
    OperationEnd { outcome, error: None }
}

fn ok(found: Found) -> OperationEnd {
    done(Outcome::Ok { found, rev: Some(7) })
}

/// Returns the outcome of an operation that succeeds without any competition.
fn success(planned: &PlannedOperation) -> OperationEnd {
    let nothing = |steps: &[kvraft_checker::history::Step]| {
        steps.iter().filter(|step| step.deed == TxnAction::Read).map(|_| None).collect()
    };
    ok(match &planned.call {
        Call::Read => Found::Value(None),
        Call::Txn(steps) => Found::Values(nothing(steps)),
        Call::Grant(ttl) => Found::Life(*ttl),
        _ => Found::Nothing,
    })
}

/// Returns successive operations of one client, with the outcomes that `end` returns.
fn with_outcomes(
    kind: WorkloadKind,
    count: usize,
    end: impl Fn(&PlannedOperation) -> OperationEnd,
) -> Vec<PlannedOperation> {
    let workload = of(&[kind], 1);
    let mut keys = keys(&workload);
    let mut generator = Generator::new(7, 0, &workload);
    let mut operations = Vec::new();
    for _ in 0..count {
        let planned = generator.next(&mut keys);
        generator.ended(&mut keys, &planned, &end(&planned));
        operations.push(planned);
    }
    operations
}

#[test]
fn the_seed_and_the_client_determine_the_operations() {
    assert_eq!(drawn(1, 0, 500), drawn(1, 0, 500));
    assert_ne!(drawn(1, 0, 500), drawn(2, 0, 500));
    let calls = |client| -> Vec<_> {
        drawn(1, client, 100)
            .into_iter()
            .map(|planned| (planned.keys, planned.call.name()))
            .collect()
    };
    assert_ne!(calls(0), calls(1));
    let kinds: BTreeSet<WorkloadKind> =
        drawn(1, 0, 500).into_iter().map(|planned| planned.kind).collect();
    assert_eq!(kinds.len(), 7, "the generator draws no watches: {kinds:?}");
}

#[test]
fn keys_are_retired_at_their_limit_and_values_are_unique() {
    let workload = Workload { operations_per_key: 10, ..Workload::default() };
    let mut keys = keys(&workload);
    let mut generator = Generator::new(7, 3, &workload);
    let mut uses = BTreeMap::new();
    let mut values = BTreeSet::new();
    for _ in 0..5_000 {
        let planned = generator.next(&mut keys);
        assert!(planned.key().starts_with("t/"));
        *uses.entry(planned.keys).or_insert(0) += 1;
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
fn key_groups_are_retired_early_especially_after_unknown_outcomes() {
    for kind in [
        WorkloadKind::Transaction,
        WorkloadKind::Lease,
        WorkloadKind::Lock,
        WorkloadKind::LockService,
    ] {
        let workload = Workload { operations_per_key: 1_000_000, ..of(&[kind], 1) };
        let longest = |end: fn(&PlannedOperation) -> OperationEnd| {
            let mut keys = keys(&workload);
            let mut generator = Generator::new(7, 0, &workload);
            let mut uses: BTreeMap<String, u32> = BTreeMap::new();
            for _ in 0..2_000 {
                let planned = generator.next(&mut keys);
                generator.ended(&mut keys, &planned, &end(&planned));
                let group =
                    planned.key().trim_end_matches(|it: char| it.is_alphabetic() || it == '/');
                *uses.entry(group.to_owned()).or_default() += 1;
            }
            uses.into_values().max().unwrap()
        };
        assert_eq!(longest(success), 300, "{kind}");
        assert_eq!(longest(|_| done(Outcome::Unknown)), 12, "{kind}");
    }
}

#[test]
fn a_swap_expects_the_last_known_value_of_its_own_key() {
    let workload = Workload { operations_per_key: 20, ..of(&[WorkloadKind::CompareAndSwap], 1) };
    let mut keys = keys(&workload);
    let mut generator = Generator::new(7, 0, &workload);
    let value = Some(Bytes::from("x"));
    let hear = |keys: &mut KeyPool, key: &str| {
        let read = PlannedOperation::of(WorkloadKind::CompareAndSwap, key, Call::Read);
        keys.ended(&read, &ok(Found::Value(value.clone())));
    };
    for _ in 0..20 {
        let planned = generator.next(&mut keys);
        assert!(!matches!(planned.call, Call::Cas { old, .. } if old.is_some()));
        hear(&mut keys, "t/cas-0.9");
        assert_eq!(planned.keys, ["t/cas-0.0"]);
    }
    let planned = generator.next(&mut keys);
    assert_eq!(planned.keys, ["t/cas-0.1"]);
    hear(&mut keys, planned.key());
    let swaps: Vec<_> = (0..19)
        .filter_map(|_| match generator.next(&mut keys).call {
            Call::Cas { old, .. } => Some(old),
            _ => None,
        })
        .collect();
    assert!(!swaps.is_empty() && swaps.iter().all(|old| *old == value));
}

#[test]
fn generated_transactions_are_valid() {
    let mut seen = BTreeSet::new();
    for planned in with_outcomes(WorkloadKind::Transaction, 2_000, success) {
        let Call::Txn(steps) = &planned.call else { panic!("{planned:?}") };
        assert!((2..5).contains(&steps.len()) && planned.keys.len() == 3, "{planned:?}");
        seen.extend(steps.iter().map(|step| step.deed.name()));
        let writes =
            steps.iter().filter(|it| !matches!(it.deed, TxnAction::Check(_) | TxnAction::Read));
        let written: Vec<usize> = writes.map(|step| step.key).collect();
        let different: BTreeSet<usize> = written.iter().copied().collect();
        assert_eq!(written.len(), different.len(), "no key is written twice: {planned:?}");
        let checks = steps.iter().map(|step| matches!(step.deed, TxnAction::Check(_)));
        assert!(checks.rev().is_sorted(), "checks must come first: {planned:?}");
        assert!(!matches!(steps.last().unwrap().deed, TxnAction::Check(_)), "{planned:?}");
    }
    assert_eq!(seen.len(), 5, "{seen:?}");
}

#[test]
fn a_lease_is_kept_alive_and_then_revoked_or_left_to_end() {
    let operations = with_outcomes(WorkloadKind::Lease, 5_000, success);
    let mut granted = BTreeSet::new();
    let mut living = None;
    let mut revoked = 0;
    for planned in &operations {
        match &planned.call {
            Call::Grant(ttl) => {
                assert!((2..5).contains(&ttl.as_secs()));
                assert!(granted.insert(planned.lease), "each lease has its own name");
                living = planned.lease;
            }
            Call::Revoke => revoked += 1,
            _ => {}
        }
        assert!(planned.lease.is_none() || planned.lease == living, "{planned:?}");
    }
    assert!(revoked > 0 && granted.len() > revoked, "{revoked} of {}", granted.len());
    // A client that learns that its lease is gone requests another one.
    let gone = |planned: &PlannedOperation| match planned.call {
        Call::KeepAlive => done(Outcome::Mismatch),
        Call::Write(_) => OperationEnd {
            outcome: Outcome::Failed,
            error: Some("n:1 refused: etcdserver: requested lease not found".to_owned()),
        },
        _ => success(planned),
    };
    let grants = |operations: &[PlannedOperation]| {
        operations.iter().filter(|it| matches!(it.call, Call::Grant(_))).count()
    };
    assert!(
        grants(&with_outcomes(WorkloadKind::Lease, 1_000, gone)) > 3 * grants(&operations[..1_000])
    );
}

#[test]
fn a_holder_releases_its_lock_or_crashes() {
    let mut holds: Option<(Bytes, _)> = None;
    let mut released = 0;
    let mut died = 0;
    let both = [WorkloadKind::Lock, WorkloadKind::LockService]
        .map(|kind| with_outcomes(kind, 5_000, success));
    for planned in both.concat() {
        match &planned.call {
            Call::Acquire(holder) => {
                assert!(holds.is_none() && planned.lease.is_some(), "{planned:?}");
                holds = Some((holder.clone(), planned.lease));
            }
            Call::Release(holder) => {
                assert_eq!(holds.take().map(|(holder, _)| holder), Some(holder.clone()));
                released += 1;
            }
            Call::Grant(_) => died += u32::from(holds.take().is_some()),
            _ => {}
        }
    }
    assert!(released > 100 && died > 10, "{released} {died}");
    // A client that has lost its lease, or does not know what it holds, starts again.
    for end in [Outcome::Mismatch, Outcome::Unknown] {
        let operations = with_outcomes(WorkloadKind::Lock, 500, |planned| match planned.call {
            Call::KeepAlive => done(end.clone()),
            _ => success(planned),
        });
        let after = operations.windows(2).filter(|pair| pair[0].call == Call::KeepAlive);
        assert!(after.into_iter().all(|pair| matches!(pair[1].call, Call::Grant(_))));
    }
}

#[test]
fn a_client_revokes_its_lease_after_a_lock_service_timeout() {
    let late = |planned: &PlannedOperation| match planned.call {
        Call::Acquire(_) => done(Outcome::Unknown),
        _ => success(planned),
    };
    let operations = with_outcomes(WorkloadKind::LockService, 500, late);
    let after = |call: &Call| matches!(call, Call::Revoke | Call::Grant(_));
    let pairs = || operations.windows(2).filter(|pair| matches!(pair[0].call, Call::Acquire(_)));
    assert!(pairs().all(|pair| after(&pair[1].call)), "the client crashes or revokes");
    let revoked = pairs().filter(|pair| pair[1].call == Call::Revoke);
    assert!(revoked.filter(|pair| pair[0].lease == pair[1].lease).count() > 50);
    let others = with_outcomes(WorkloadKind::Lock, 500, late);
    assert!(others.iter().all(|planned| planned.call != Call::Revoke), "a transaction never waits");
}

#[test]
fn lock_service_keys_are_not_watched() {
    let workload = of(&[WorkloadKind::Register, WorkloadKind::LockService, WorkloadKind::Watch], 3);
    let keys = keys(&workload);
    let mut random = Random::from_seed(7);
    for _ in 0..200 {
        let (name, _) = keys.aim(&mut random);
        assert!(name.starts_with("t/register-"), "{name}");
    }
    assert!(lock_service_prefix("t/").starts_with("lock-service/"));
    assert!(of(&[WorkloadKind::LockService, WorkloadKind::Watch], 3).validate().is_err());
    assert!(of(&[WorkloadKind::LockService], 3).validate().is_ok());
}
