//! Number of changes that an entry sweeps. Replicas must agree on it in each version.

use super::history::machine_of_version;
use super::sweeping::{compact, puts, restored};
use super::*;
use crate::version::PACED_SWEEP_VERSION;

const OLD_VERSION: u16 = PACED_SWEEP_VERSION - 1;

/// Returns a machine in which a compaction has just left this many hundreds of changes.
fn compacted(version: u16, hundreds: usize) -> StateMachine {
    let mut machine = machine_of_version(version);
    for _ in 0..hundreds {
        apply(&mut machine, &unstamped(puts(100, "k")));
    }
    let last = apply(&mut machine, &unstamped(put("last", ""))).revision;
    compact(&mut machine, last);
    machine
}

fn changes(machine: &StateMachine) -> u64 {
    machine.parts().0.history().unwrap().counts().0
}

/// Applies an operation that makes `made` changes, and returns the number that it has swept.
fn swept_by(machine: &mut StateMachine, operation: Operation, made: u64) -> u64 {
    let before = changes(machine);
    apply(machine, &unstamped(operation));
    before + made - changes(machine)
}

fn delete_all(prefix: &str) -> Operation {
    let start = bytes(prefix);
    let end = bytes(&format!("{prefix}~"));
    let request = DeleteRangeRequest { start, end, ..DeleteRangeRequest::default() };
    let success = vec![RequestOp::DeleteRange(request)];
    Operation::Transaction(Transaction { success, ..Transaction::default() })
}

#[test]
fn an_entry_sweeps_in_proportion_to_its_puts_whatever_is_left() {
    for hundreds in [10, 200] {
        let machine = &mut compacted(PACED_SWEEP_VERSION, hundreds);
        let revision = machine.compacted_revision();
        assert_eq!(swept_by(machine, put("a", "1"), 1), 4);
        assert_eq!(swept_by(machine, put("a", &"x".repeat(10 << 10)), 1), 14);
        assert_eq!(swept_by(machine, puts(50, "b"), 50), 102);
        assert_eq!(swept_by(machine, delete_all("b"), 50), 2);
        assert_eq!(swept_by(machine, delete("none"), 0), 2);
        assert_eq!(swept_by(machine, Operation::Compact { revision }, 0), 130);
    }
}

/// The older rule holds up to the raise, and the newer one after it, also after any restore.
#[test]
fn the_version_may_rise_during_a_sweep() {
    let mut machine = compacted(OLD_VERSION, 128);
    let steps = [
        (put("a", "1"), 1, 12_800 / 64),
        (put("a", "2"), 1, 12_600 / 64),
        (Operation::RaiseVersion { to: PACED_SWEEP_VERSION }, 0, 12_404 / 64),
        (put("a", "3"), 1, 4),
        (put("a", "4"), 1, 4),
    ];
    for (operation, made, swept) in steps {
        let mut back = restored(&machine);
        assert_eq!(swept_by(&mut machine, operation.clone(), made), swept);
        assert_eq!(swept_by(&mut back, operation, made), swept);
        assert_eq!(back.recompute_state_hash(), machine.state_hash());
    }
    (0..100).for_each(|_| sweep(&mut machine));
    assert_eq!((machine.has_garbage(), changes(&machine)), (false, 5));
}

/// Clients alone sweep faster than they write, even if they delete every key that they put.
#[test]
fn writes_stay_ahead_without_the_leaders_entries() {
    for keys in [1, 128] {
        let mut machine = compacted(PACED_SWEEP_VERSION, 70);
        for _ in 0..3 {
            let before = changes(&machine);
            for part in 0..8 {
                apply(&mut machine, &unstamped(puts(keys, &format!("q{part}"))));
            }
            apply(&mut machine, &unstamped(delete_all("q")));
            assert!(changes(&machine) < before);
        }
    }
}

/// The alarm refuses compactions, but the leader's entries must still end the sweep.
#[test]
fn the_sweep_continues_under_the_alarm_for_corruption() {
    let machine = &mut compacted(PACED_SWEEP_VERSION, 10);
    let alarm = Alarm { member: kvraft_types::NodeId(1), kind: AlarmKind::Corrupt };
    apply(machine, &unstamped(Operation::Alarm(AlarmUpdate { alarm, is_on: true })));
    let revision = machine.compacted_revision();
    assert_eq!(swept_by(machine, Operation::Compact { revision }, 0), 130);
}
