//! Deletions of many keys: visible at once, with bookkeeping in small steps.

use super::history::machine_with_history;
use super::*;
use crate::limits::{BOUNDED_WORK_VERSION, MAX_REQUEST_BYTES};

const KEYS: u64 = 5_000;
const AT_ONCE: usize = 1_000;

/// Returns a machine with more keys than a deletion can finish at once.
fn machine_with_many_keys() -> StateMachine {
    let mut machine = machine_with_history();
    machine.set_eager_deletions(AT_ONCE);
    for first in (0..KEYS).step_by(100) {
        let put = |number| {
            let key = bytes(&format!("k{number:05}"));
            RequestOp::Put(PutRequest { key, value: bytes("x"), ..PutRequest::default() })
        };
        let success = (first..first + 100).map(put).collect();
        let transaction = Transaction { success, ..Transaction::default() };
        apply(&mut machine, &unstamped(Operation::Transaction(transaction)));
    }
    machine
}

fn delete_range(start: &str, prev_kv: bool) -> Command {
    let delete = DeleteRangeRequest { start: bytes(start), end: Bytes::new(), prev_kv };
    let success = vec![RequestOp::DeleteRange(delete)];
    unstamped(Operation::Transaction(Transaction { success, ..Transaction::default() }))
}

fn count(machine: &StateMachine, revision: Revision) -> u64 {
    let range = RangeRequest { count_only: true, revision, ..RangeRequest::default() };
    machine.query(&Query::Range(range)).count
}

fn skip(machine: &mut StateMachine) {
    machine.skip(machine.applied_index().next());
}

/// A replica's progress with a deletion is visible only to watches, which wait for it.
#[test]
fn a_large_deletion_is_visible_at_once_and_finished_later() {
    let mut machine = machine_with_many_keys();
    let before = machine.revision();
    let outcome = apply(&mut machine, &delete_range("k", false));
    let OperationResult::Transaction(result) = &outcome.effect else { panic!("{outcome:?}") };
    assert_eq!(result.responses, [ResponseOp::DeleteRange { deleted: KEYS, prev: vec![] }]);
    assert_eq!(outcome.revision.0, before.0 + 1, "all at one revision");
    assert_eq!((machine.is_finished(), machine.state_hash()), (false, 0));
    assert_eq!((machine.keys(), count(&machine, Revision(0))), (0, 0));
    assert_eq!(count(&machine, before), KEYS, "they can be read as they were");
    assert_eq!(machine.watchable_revision(), before);
    assert_eq!(machine.changes(before).unwrap().count(), 100);

    // A key that is put again is new, and has the history of the deleted one.
    let again = apply(&mut machine, &unstamped(put("k04999", "y")));
    assert_eq!(again.effect, OperationResult::Put { existed: false });
    let mut finished = machine.clone();
    finished.finish_deletions(usize::MAX);
    assert_eq!(finished.state_hash(), finished_hash(&machine));
    let mut entries = 0;
    while !machine.is_finished() {
        skip(&mut machine);
        entries += 1;
    }
    assert!(entries > 10, "{entries}");
    assert_eq!(machine.watchable_revision(), machine.revision());
    assert_eq!(machine.changes(outcome.revision).unwrap().count() as u64, KEYS + 1);
    let changes: Vec<_> = machine.changes(outcome.revision).unwrap().collect();
    assert!(changes.iter().zip(0..).take(KEYS as usize).all(|(it, sub)| it.sub == sub));
    assert_eq!(machine.previous(&changes[4_999]).map(|kv| kv.value), Some(bytes("x")));
    assert_eq!((count(&machine, before), count(&machine, Revision(0))), (KEYS, 1));
}

/// A transaction whose result would be too long is refused before it changes anything.
#[test]
fn deleted_keys_are_returned_within_the_size_limit() {
    let mut machine = machine_with_many_keys();
    let outcome = apply(&mut machine, &delete_range("k04", true));
    let OperationResult::Transaction(result) = &outcome.effect else { panic!("{outcome:?}") };
    let [ResponseOp::DeleteRange { deleted: 1000, prev }] = &result.responses[..] else {
        panic!("{result:?}")
    };
    assert_eq!((prev.len(), prev[999].key.clone()), (1000, bytes("k04999")));
    let large = "x".repeat(MAX_REQUEST_BYTES / 2);
    (0..5).for_each(|number| {
        apply(&mut machine, &unstamped(put(&format!("l{number}"), &large)));
    });
    let hash = finished_hash(&machine);
    let refusal = refused(&apply(&mut machine, &delete_range("k", true)));
    assert_eq!((refusal, finished_hash(&machine)), (Some(Refusal::ResultTooLarge), hash));
}

/// After everything is deleted and compacted, each entry sweeps a little. All replicas sweep the
/// same, whether or not they have finished the deletion.
#[test]
fn an_entry_sweeps_a_bounded_number_of_changes() {
    let mut machine = machine_with_many_keys();
    apply(&mut machine, &delete_range("k", false));
    let revision = machine.revision();
    apply(&mut machine, &unstamped(put("later", "")));
    let mut quick = machine.clone();
    quick.finish_deletions(usize::MAX);
    let revision = Revision(revision.0 + 1);
    for machine in [&mut machine, &mut quick] {
        let outcome = apply(machine, &unstamped(Operation::Compact { revision }));
        assert_eq!(outcome.effect, OperationResult::Compacted);
    }
    let mut entries = 0;
    while machine.has_garbage() {
        sweep(&mut machine);
        sweep(&mut quick);
        entries += 1;
        if entries % 16 == 0 {
            assert_eq!(finished_hash(&machine), quick.state_hash());
        }
    }
    assert!(entries > 50, "{entries}");
    assert_eq!(machine.recompute_state_hash(), quick.state_hash());
    assert_eq!(machine.parts().0.history().unwrap().counts(), (1, 0));
}

/// In a cluster with an older program, an entry must do all of its work at once.
#[test]
fn before_version_five_nothing_is_bounded() {
    let mut machine = StateMachine::new();
    for to in 2..BOUNDED_WORK_VERSION {
        apply(&mut machine, &unstamped(Operation::RaiseVersion { to }));
    }
    let all = machine_with_many_keys();
    for item in all.parts().0.items_now() {
        let (key, value) = (item.key, item.value);
        apply(&mut machine, &unstamped(Operation::Put { key, value }));
    }
    apply(&mut machine, &delete_range("k", false));
    let past_versions = machine.parts().0.history().unwrap().counts().1;
    assert_eq!(past_versions, 2 * KEYS, "the limit of the next transaction depends on them");
    let revision = machine.revision();
    apply(&mut machine, &unstamped(Operation::Compact { revision }));
    skip(&mut machine);
    assert!(!machine.has_garbage());
}

/// The end of a lease with many keys works the same way.
#[test]
fn revoking_a_large_lease_deletes_its_keys_at_once() {
    let mut machine = machine_with_history();
    machine.set_eager_deletions(AT_ONCE);
    let (id, other) = (LeaseId(7), LeaseId(8));
    for id in [id, other] {
        apply(&mut machine, &unstamped(Operation::LeaseGrant { id, ttl: 9 }));
    }
    let attach = |machine: &mut StateMachine, number: u32, lease| {
        let key = bytes(&format!("{number:05}"));
        let put = RequestOp::Put(PutRequest { key, lease, ..PutRequest::default() });
        let transaction = Transaction { success: vec![put], ..Transaction::default() };
        apply(machine, &unstamped(Operation::Transaction(transaction)));
    };
    (0..3000).for_each(|number| attach(&mut machine, number, id));
    apply(&mut machine, &delete_range("01", false));
    assert!(!machine.is_finished());
    // One key returns to the same lease, one to another, and one to none.
    for (number, lease) in [(2_000, id), (2_001, other), (2_002, LeaseId(0))] {
        attach(&mut machine, number, lease);
    }
    let keys = |machine: &StateMachine, id| {
        let answer = machine.query(&Query::Lease { id, keys: true, after: Bytes::new() });
        (answer.count, answer.leases.first().map_or(0, |lease| lease.keys.len()))
    };
    assert_eq!((keys(&machine, id), keys(&machine, other)), ((1001, 1001), (1, 1)));
    let mut finished = machine.clone();
    finished.finish_deletions(usize::MAX);
    assert_eq!((keys(&finished, id), keys(&finished, other)), ((1001, 1001), (1, 1)));
    for machine in [&mut machine, &mut finished] {
        let outcome = apply(machine, &unstamped(Operation::LeaseRevoke { id }));
        assert_eq!(outcome.effect, OperationResult::LeaseRevoked { deleted: 1001 });
        assert_eq!((machine.keys(), keys(machine, other)), (2, (1, 1)));
    }
    assert_eq!(finished_hash(&machine), finished_hash(&finished));
}
