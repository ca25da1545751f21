//! Leases, and edge cases of compaction.

use super::history::machine_with_history;
use super::*;
use crate::limits::MAX_LEASE_TTL;
use kvraft_core_api::{Entry, FaultModel, Payload};
use kvraft_types::Term;

fn grant(id: u64, ttl: u64) -> Operation {
    Operation::LeaseGrant { id: LeaseId(id), ttl }
}

fn leased(key: &str, id: u64) -> Operation {
    let (key, lease) = (bytes(key), LeaseId(id));
    let put = PutRequest { key, lease, ..PutRequest::default() };
    let success = vec![RequestOp::Put(put)];
    Operation::Transaction(Transaction { success, ..Transaction::default() })
}

fn keys_of(machine: &StateMachine, id: u64) -> Vec<Bytes> {
    let query = Query::Lease { id: LeaseId(id), keys: true, after: Bytes::new() };
    machine.query(&query).leases.remove(0).keys
}

fn compact(at: u64) -> Command {
    unstamped(Operation::Compact { revision: Revision(at) })
}

#[test]
fn revoking_a_lease_deletes_its_keys_at_one_revision() {
    let mut machine = machine_with_history();
    for operation in [grant(1, 5), grant(2, 5), leased("b", 1), leased("a", 1), leased("c", 1)] {
        assert_eq!(refused(&apply(&mut machine, &unstamped(operation))), None);
    }
    // A key leaves its lease when it is deleted, or put without that lease.
    apply(&mut machine, &unstamped(leased("c", 2)));
    assert_eq!(keys_of(&machine, 1), ["a", "b"]);
    apply(&mut machine, &unstamped(put("c", "1")));
    apply(&mut machine, &unstamped(leased("d", 2)));
    apply(&mut machine, &unstamped(delete("d")));
    assert!(keys_of(&machine, 2).is_empty());

    let before = machine.revision().0;
    let revoke = |id| unstamped(Operation::LeaseRevoke { id: LeaseId(id) });
    let outcome = apply(&mut machine, &revoke(1));
    assert_eq!(outcome.effect, OperationResult::LeaseRevoked { deleted: 2 });
    assert_eq!(outcome.revision.0, before + 1);
    let changes = machine.changes(outcome.revision).unwrap();
    let changes: Vec<_> = changes.map(|it| (it.item.key, it.sub, it.is_delete)).collect();
    assert_eq!(changes, [(bytes("a"), 0, true), (bytes("b"), 1, true)]);
    // The end of a lease without keys consumes no revision.
    let outcome = apply(&mut machine, &revoke(2));
    assert_eq!(outcome.effect, OperationResult::LeaseRevoked { deleted: 0 });
    assert_eq!(outcome.revision.0, before + 1);
    assert_eq!(refused(&apply(&mut machine, &revoke(2))), Some(Refusal::LeaseNotFound));
    assert_eq!(machine.leases(), 0);
    let query = Query::Lease { id: LeaseId(1), keys: false, after: Bytes::new() };
    assert_eq!(machine.query(&query).refused, Some(Refusal::LeaseNotFound));
}

#[test]
fn leases_are_granted_once_and_store_their_remaining_ttl() {
    let mut machine = machine_with_history();
    let effect =
        |machine: &mut StateMachine, operation| apply(machine, &unstamped(operation)).effect;
    assert_eq!(effect(&mut machine, grant(1, 5)), OperationResult::LeaseGranted);
    assert_eq!(effect(&mut machine, grant(1, 9)), OperationResult::Refused(Refusal::LeaseExists));
    let hash = machine.state_hash();
    let checkpoint = |id, remaining| LeaseCheckpoint { id: LeaseId(id), remaining };
    let left = Operation::LeaseCheckpoint(vec![checkpoint(1, 3), checkpoint(2, 3)]);
    assert_eq!(effect(&mut machine, left), OperationResult::LeasesCheckpointed);
    assert_ne!(machine.state_hash(), hash);
    let status = &machine.query(&Query::Leases { after: LeaseId(0) }).leases;
    let wanted = LeaseStatus { id: LeaseId(1), granted: 5, remaining: 3, keys: vec![] };
    assert_eq!(status, &[wanted]);
    for (operation, invalid) in [
        (grant(0, 5), ValidationError::ZeroLease),
        (grant(3, 0), ValidationError::LeaseTtl { ttl: 0 }),
        (grant(3, MAX_LEASE_TTL + 1), ValidationError::LeaseTtl { ttl: MAX_LEASE_TTL + 1 }),
        (Operation::LeaseCheckpoint(vec![checkpoint(0, 1)]), ValidationError::ZeroLease),
    ] {
        assert_eq!(unstamped(operation.clone()).validate(), Err(invalid));
        assert_eq!(effect(&mut machine, operation), OperationResult::Refused(Refusal::Malformed));
    }
}

/// The keys of a lease come in pages, however many there are.
#[test]
fn lease_keys_are_paginated() {
    let mut machine = machine_with_history();
    apply(&mut machine, &unstamped(grant(1, 5)));
    let long = "x".repeat(limits::MAX_ANSWER_PAYLOAD_BYTES / 2 - 100);
    let keys: Vec<String> = (0..5).map(|number| format!("{number}{long}")).collect();
    keys.iter().for_each(|key| drop(apply(&mut machine, &unstamped(leased(key, 1)))));
    let (mut seen, mut from) = (Vec::new(), Bytes::new());
    loop {
        let answer = machine.query(&Query::Lease { id: LeaseId(1), keys: true, after: from });
        assert_eq!(answer.count, 5);
        assert!(answer.encode().len() < limits::MAX_ANSWER_BYTES);
        seen.extend(answer.leases[0].keys.clone());
        from = seen.last().unwrap().clone();
        if !answer.more {
            break;
        }
    }
    assert!(seen.iter().eq(keys.iter()));
}

#[test]
fn compaction_checks_its_bounds_and_keeps_readable_revisions() {
    let mut machine = machine_with_history();
    for operation in [put("a", "1"), put("a", "2"), delete("a"), put("b", "1"), put("a", "3")] {
        apply(&mut machine, &unstamped(operation));
    }
    let at = |machine: &StateMachine, revision: u64| {
        let range = RangeRequest { revision: Revision(revision), ..RangeRequest::default() };
        let answer = machine.query(&Query::Range(range));
        let values: Vec<_> = answer.items.into_iter().map(|kv| kv.value).collect();
        answer.refused.map_or(Ok(values), Err)
    };
    assert_eq!(refused(&apply(&mut machine, &compact(7))), Some(Refusal::FutureRevision));
    assert_eq!(apply(&mut machine, &compact(4)).effect, OperationResult::Compacted);
    assert_eq!(refused(&apply(&mut machine, &compact(4))), Some(Refusal::Compacted));
    assert_eq!(refused(&apply(&mut machine, &compact(3))), Some(Refusal::Compacted));
    assert_eq!(at(&machine, 3), Err(Refusal::Compacted));
    assert_eq!(at(&machine, 4), Ok(vec![]));
    assert_eq!(at(&machine, 5), Ok(vec![bytes("1")]));
    assert_eq!(at(&machine, 7), Err(Refusal::FutureRevision));
    assert_eq!(at(&machine, 0), at(&machine, 6));
    // The change at the mark is a deletion, and a watch may begin with it.
    assert_eq!(machine.changes(Revision(3)).err(), Some(Refusal::Compacted));
    let changes: Vec<_> = machine.changes(Revision(4)).unwrap().collect();
    assert!(changes[0].is_delete && changes.len() == 3);
    assert_eq!(machine.previous(&changes[0]), None, "the deleted version is compacted");
    assert_eq!(apply(&mut machine, &compact(6)).effect, OperationResult::Compacted);
    machine.skip(machine.applied_index().next());
    let history = machine.parts().0.history().unwrap();
    assert_eq!((history.counts(), machine.past_bytes()), ((1, 0), 0));
    assert_eq!(at(&machine, 6), Ok(vec![bytes("3"), bytes("1")]));
}

/// A large compaction is swept in small steps, whose progress is part of the state.
#[test]
fn a_sweep_resumes_after_a_restore() {
    let mut machine = machine_with_history();
    (0..1000).for_each(|_| drop(apply(&mut machine, &unstamped(put("a", "1")))));
    apply(&mut machine, &compact(1001));
    let steps = |machine: &StateMachine| machine.parts().0.history().unwrap().counts().0;
    machine.skip(machine.applied_index().next());
    let swept = crate::sweep_pace::PER_ENTRY as u64;
    assert_eq!(steps(&machine), 1000 - swept);
    let mut restore = machine.restore();
    machine.snapshot().for_each(|part| restore.take(&part).unwrap());
    let mut back = restore.finish().unwrap();
    while steps(&machine) > 1 {
        sweep(&mut machine);
        sweep(&mut back);
        assert_eq!(machine.state_hash(), back.state_hash());
        assert_eq!(machine.state_hash(), machine.recompute_state_hash());
    }
}

/// A client that needs all of a large range reads page after page at one revision.
#[test]
fn pages_at_one_revision_are_consistent_during_writes() {
    let mut machine = machine_with_history();
    let large = "x".repeat(limits::MAX_ANSWER_PAYLOAD_BYTES / 3);
    let key = |number: u32| format!("k{number}");
    (0..8).for_each(|number| drop(apply(&mut machine, &unstamped(put(&key(number), &large)))));
    let wanted: Vec<_> = (0..8).rev().map(|number| bytes(&key(number))).collect();
    let revision = machine.revision();
    let mut seen = Vec::new();
    loop {
        let request = RangeRequest {
            revision,
            sort_order: SortOrder::Descend,
            skip: seen.len() as u64,
            ..RangeRequest::default()
        };
        let answer = machine.query(&Query::Range(request));
        assert_eq!(answer.count, 8);
        seen.extend(answer.items.into_iter().map(|kv| kv.key));
        if !answer.more {
            break;
        }
        apply(&mut machine, &unstamped(delete(&key(0))));
        apply(&mut machine, &unstamped(put("k9", "new")));
    }
    assert_eq!(seen, wanted);
}

/// Applies an entry as a replica does. Returns its result, and the number of steps before it.
fn apply_in_steps(state: &mut AppliedState, command: &Command) -> (Outcome, usize) {
    let payload = Payload::Command(command.encode());
    let entry = Entry { index: state.index().next(), term: Term(1), payload };
    let before = (state.usage().revision, state.machine().query(&Query::Range(all_keys())));
    let mut steps = 0;
    while !state.prepare(&entry) {
        let now = (state.usage().revision, state.machine().query(&Query::Range(all_keys())));
        assert_eq!(now, before, "a step is visible");
        steps += 1;
    }
    (state.apply(&entry).unwrap().outcome().unwrap().clone(), steps)
}

fn all_keys() -> RangeRequest {
    RangeRequest { count_only: true, ..RangeRequest::default() }
}

#[test]
fn a_lease_with_many_scattered_keys_is_revoked_in_steps_with_the_same_result() {
    let mut stepped = AppliedState::new(StateMachineOptions::default(), FaultModel::Crash);
    let raises = (2..=crate::version::LATEST_VERSION).map(|to| Operation::RaiseVersion { to });
    let puts = (0..21_000).map(|number| leased(&format!("k{number:05}"), number % 3));
    for operation in raises.chain([grant(1, 5), grant(2, 5)]).chain(puts) {
        assert_eq!(apply_in_steps(&mut stepped, &unstamped(operation)).1, 0);
    }
    let mut at_once = stepped.machine().clone();
    let revoke = |id| Operation::LeaseRevoke { id: LeaseId(id) };
    // The second revocation meets the unfinished deletion of the first, and the third is a retry.
    for (command, min_steps) in [
        (stamped(7, 1, 0, revoke(1)), 4),
        (stamped(7, 2, 0, revoke(2)), 7),
        (stamped(7, 2, 0, revoke(2)), 0),
    ] {
        let (outcome, steps) = apply_in_steps(&mut stepped, &command);
        assert_eq!(outcome, apply(&mut at_once, &command));
        assert!(steps >= min_steps, "{steps} steps");
        assert_eq!(finished_hash(stepped.machine()), finished_hash(&at_once));
    }
    let changes = |mut machine: StateMachine| {
        machine.finish_deletions(usize::MAX);
        Vec::from_iter(machine.changes(Revision(21_002)).unwrap())
    };
    let expected = changes(at_once);
    assert_eq!(expected.len(), 14_000);
    assert!(changes(stepped.into_machine()) == expected);
}
