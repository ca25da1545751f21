//! Size of a store whose keys were deleted and compacted.

use super::history::machine_of_version;
use super::sweeping::{compact, restored};
use super::*;
use crate::version::{CLUSTER_INFO_VERSION, LATEST_VERSION};

const KEYS: usize = 1200;
const LEASE: LeaseId = LeaseId(5);

fn transaction(success: Vec<RequestOp>) -> Operation {
    Operation::Transaction(Transaction { success, ..Transaction::default() })
}

/// Returns machines of each version with a quota, emptied in each way and compacted there.
fn emptied_machines() -> Vec<StateMachine> {
    let everything = DeleteRangeRequest { start: bytes("k"), ..DeleteRangeRequest::default() };
    let deletions = [
        transaction(vec![RequestOp::DeleteRange(everything)]),
        Operation::LeaseRevoke { id: LEASE },
    ];
    let versions = CLUSTER_INFO_VERSION..=LATEST_VERSION;
    versions.flat_map(|version| deletions.clone().map(|it| emptied(version, it))).collect()
}

fn emptied(version: u16, deletion: Operation) -> StateMachine {
    let mut machine = machine_of_version(version);
    apply(&mut machine, &unstamped(Operation::LeaseGrant { id: LEASE, ttl: 9 }));
    for first in (0..KEYS).step_by(100) {
        let put = |number| {
            let key = bytes(&format!("k{number}"));
            RequestOp::Put(PutRequest { key, lease: LEASE, ..PutRequest::default() })
        };
        apply(&mut machine, &unstamped(transaction((first..first + 100).map(put).collect())));
    }
    let last = apply(&mut machine, &unstamped(deletion)).revision;
    apply(&mut machine, &unstamped(Operation::LeaseRevoke { id: LEASE }));
    compact(&mut machine, last);
    machine
}

fn sweep_all(machine: &mut StateMachine) {
    while machine.has_garbage() {
        sweep(machine);
    }
}

#[test]
fn an_emptied_store_has_no_size_but_watches_get_its_deletions() {
    for mut machine in emptied_machines() {
        sweep_all(&mut machine);
        for machine in [&machine, &restored(&machine)] {
            assert_eq!((machine.size(), machine.has_garbage()), (0, false));
            let changes = machine.changes(machine.compacted_revision()).unwrap();
            assert_eq!(changes.filter(|change| change.is_delete).count(), KEYS);
        }
    }
}

#[test]
fn a_restore_during_the_sweep_keeps_the_size() {
    for mut machine in emptied_machines() {
        machine.finish_deletions(usize::MAX);
        while machine.has_garbage() {
            let mut back = restored(&machine);
            assert_eq!(back.size(), machine.size());
            sweep(&mut machine);
            sweep(&mut back);
            assert_eq!((back.size(), back.state_hash()), (machine.size(), machine.state_hash()));
        }
    }
}

/// The deletions count neither again nor twice while the next compaction drops them.
#[test]
fn the_next_compaction_drops_the_deletions_and_keeps_the_size() {
    for mut machine in emptied_machines() {
        sweep_all(&mut machine);
        let (first, second) = (put("k7", "again"), put("k7", "and again"));
        let size = first.cost() + second.cost();
        let next = apply(&mut machine, &unstamped(first)).revision;
        apply(&mut machine, &unstamped(second));
        compact(&mut machine, next);
        while machine.has_garbage() {
            assert_eq!(machine.size(), size);
            sweep(&mut machine);
        }
        assert_eq!(machine.size(), size);
        assert_eq!(machine.parts().0.history().unwrap().counts(), (2, 1));
    }
}
