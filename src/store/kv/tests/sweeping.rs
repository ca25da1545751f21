//! Sweeping of compacted history.

use super::history::machine_with_history;
use super::*;

/// Returns a transaction that sets `count` keys, all with this prefix.
pub fn puts(count: usize, name: &str) -> Operation {
    let put = |number| {
        let key = bytes(&format!("{name}-{number:04}"));
        RequestOp::Put(PutRequest { key, value: bytes("x"), ..PutRequest::default() })
    };
    let success = (0..count).map(put).collect();
    Operation::Transaction(Transaction { success, ..Transaction::default() })
}

pub fn compact(machine: &mut StateMachine, at: Revision) {
    let outcome = apply(machine, &unstamped(Operation::Compact { revision: at }));
    assert_eq!(outcome.effect, OperationResult::Compacted);
}

pub fn restored(machine: &StateMachine) -> StateMachine {
    let mut restore = machine.restore();
    machine.snapshot().in_parts_of(4000).for_each(|part| restore.take(&part).unwrap());
    restore.finish().unwrap()
}

/// A snapshot can be restored at any stage of a sweep, even within a revision.
#[test]
fn a_snapshot_can_be_taken_during_a_sweep() {
    for (count, rounds) in [(3, 60), (100, 12)] {
        for same in [true, false] {
            let mut machine = machine_with_history();
            for round in 0..rounds {
                let name = if same { "k".to_owned() } else { format!("k{round}") };
                apply(&mut machine, &unstamped(puts(count, &name)));
            }
            let last = machine.revision();
            apply(&mut machine, &unstamped(delete("k-0000")));
            compact(&mut machine, last);
            for _ in 0..20 {
                let mut back = restored(&machine);
                sweep(&mut machine);
                sweep(&mut back);
                assert_eq!(back.state_hash(), machine.state_hash());
                assert_eq!(back.recompute_state_hash(), machine.state_hash());
            }
        }
    }
}

/// Changes that no sweep can have removed must be present.
#[test]
fn a_snapshot_without_the_first_changes_of_a_revision_is_refused() {
    let mut store = store::Store::restoring(Revision(9));
    store.restore_history(Some(Revision(3))).unwrap();
    let change = || store::StoredChange::Deleted(bytes("a"));
    assert!(store.restore_change((Revision(3), 1), change()).is_err(), "it is at the mark");
    assert!(store.restore_change((Revision(2), 7), change()).is_ok(), "it is before the mark");
    assert!(store.restore_change((Revision(2), 9), change()).is_err(), "one is missing");
    assert!(store.restore_change((Revision(3), 1), change()).is_err(), "one is missing");
    assert!(store.restore_change((Revision(3), 0), change()).is_ok());
}

/// The sweep catches up, whatever the entries change.
#[test]
fn the_sweep_does_not_fall_behind() {
    let mut machine = machine_with_history();
    for round in 0..60 {
        apply(&mut machine, &unstamped(puts(100, "k")));
        let last = machine.revision();
        compact(&mut machine, last);
        let (changes, past) = machine.parts().0.history().unwrap().counts();
        assert!(changes <= 300 && past <= 300, "round {round}: {changes} and {past}");
        assert_eq!(machine.state_hash(), machine.recompute_state_hash());
    }
    sweep(&mut machine);
    assert!(!machine.has_garbage());
    // A lease with many keys ends at once, and its changes are swept soon.
    let id = LeaseId(5);
    apply(&mut machine, &unstamped(Operation::LeaseGrant { id, ttl: 9 }));
    for part in 0..30 {
        let put = |number| {
            let key = bytes(&format!("leased-{part}-{number}"));
            RequestOp::Put(PutRequest { key, lease: id, ..PutRequest::default() })
        };
        let success = (0..100).map(put).collect();
        let transaction = Transaction { success, ..Transaction::default() };
        apply(&mut machine, &unstamped(Operation::Transaction(transaction)));
    }
    let outcome = apply(&mut machine, &unstamped(Operation::LeaseRevoke { id }));
    assert_eq!(outcome.effect, OperationResult::LeaseRevoked { deleted: 3000 });
    let last = machine.revision();
    compact(&mut machine, last);
    assert!(machine.has_garbage());
    (0..50).for_each(|_| sweep(&mut machine));
    assert!(!machine.has_garbage());
}

/// Everything is deleted at one revision and compacted to that revision. All of it is swept, a part
/// with each entry, and alike on a replica that was restored in the middle.
#[test]
fn versions_deleted_at_the_compaction_revision_are_swept() {
    let mut machine = machine_with_history();
    for part in 0..4 {
        apply(&mut machine, &unstamped(puts(100, &format!("k{part}"))));
    }
    let everything = DeleteRangeRequest { start: bytes("k"), ..DeleteRangeRequest::default() };
    let success = vec![RequestOp::DeleteRange(everything)];
    apply(
        &mut machine,
        &unstamped(Operation::Transaction(Transaction { success, ..Transaction::default() })),
    );
    let last = machine.revision();
    // A later change is kept.
    apply(&mut machine, &unstamped(put("later", "1")));
    compact(&mut machine, last);
    let full = machine.past_bytes();
    let mut entries = 0;
    while machine.has_garbage() {
        let mut back = restored(&machine);
        sweep(&mut machine);
        sweep(&mut back);
        assert_eq!(back.state_hash(), machine.state_hash());
        assert_eq!(machine.state_hash(), machine.recompute_state_hash());
        entries += 1;
    }
    assert!(entries > 3, "in small steps");
    let (changes, past) = machine.parts().0.history().unwrap().counts();
    assert_eq!((changes, past), (401, 400), "the deletions at the mark");
    assert!(machine.past_bytes() < full);
    let (hash, mut back) = (machine.state_hash(), restored(&machine));
    sweep(&mut back);
    assert_eq!(back.state_hash(), hash, "nothing more is swept");
}

/// etcd accepts one compaction at zero, and distinguishes it from none.
#[test]
fn a_compaction_at_zero_is_accepted_once() {
    let mut machine = machine_with_history();
    assert_eq!(machine.last_compaction(), None);
    let never = machine.state_hash();
    compact(&mut machine, Revision(0));
    assert_eq!(machine.last_compaction(), Some(Revision(0)));
    assert_ne!(machine.state_hash(), never);
    assert_eq!(restored(&machine).state_hash(), machine.state_hash());
    let again = apply(&mut machine, &unstamped(Operation::Compact { revision: Revision(0) }));
    assert_eq!(refused(&again), Some(Refusal::Compacted));
}

/// A watch that is only slightly behind gets compacted changes as long as all of them are left.
#[test]
fn unswept_changes_can_still_be_watched() {
    let mut machine = machine_with_history();
    for round in 0..10 {
        apply(&mut machine, &unstamped(puts(100, &format!("k{round}"))));
    }
    let all: Vec<Change> = machine.changes(Revision(0)).unwrap().collect();
    let last = machine.revision();
    compact(&mut machine, last);
    let mut gone = 0;
    while machine.has_garbage() {
        for (number, change) in all.iter().enumerate() {
            let at = (change.item.mod_revision, change.sub);
            let is_compacted = at.0 < last;
            assert_eq!(machine.store.changes(at).is_err(), is_compacted);
            match machine.store.versions_left(at) {
                Ok(left) => {
                    assert!(left.map(|it| it.to_change()).eq(all[number..].iter().cloned()))
                }
                Err(refusal) => {
                    assert_eq!(refusal, Refusal::Compacted);
                    gone = gone.max(number + 1);
                }
            }
        }
        sweep(&mut machine);
    }
    assert!(gone > 100, "{gone}");
    assert!(
        machine
            .store
            .versions_left((last, 0))
            .unwrap()
            .map(|it| it.to_change())
            .eq(all[900..].iter().cloned())
    );
}
