//! Alarms, and the published information about members.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{any_alarm_update, any_announcement, machine_with_history};
use super::*;
use crate::Member;
use crate::limits::{MAX_ALARMS, MAX_ANNOUNCED, MAX_URLS, STORED_ITEM_BYTES};
use kvraft_types::NodeId;

fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn alarm(member: u64, kind: AlarmKind, is_on: bool) -> Command {
    unstamped(Operation::Alarm(AlarmUpdate {
        alarm: Alarm { member: NodeId(member), kind },
        is_on,
    }))
}

fn announce(node: u64, name: &str) -> Operation {
    let client_urls = vec![format!("http://127.0.0.1:{node}")];
    Operation::Announce(Announcement { node: NodeId(node), name: name.into(), client_urls })
}

fn names(machine: &StateMachine) -> Vec<(u64, String, bool)> {
    let shown = |(id, it): (NodeId, &Member)| (id.0, it.name.clone(), it.is_enlisted);
    machine.cluster_info().members().map(shown).collect()
}

/// Step applied to a machine.
#[derive(Clone, Debug)]
enum Step {
    Apply(Operation),
    SetMembers(BTreeSet<NodeId>, BTreeSet<NodeId>),
}

fn any_step() -> impl Strategy<Value = Step> {
    let some = || prop::collection::btree_set((1..6u64).prop_map(NodeId), 1..5);
    prop_oneof![
        3 => any_announcement().prop_map(|it| Step::Apply(Operation::Announce(it))),
        2 => (1..6u64).prop_map(|id| Step::Apply(Operation::Enlist { node: NodeId(id) })),
        2 => any_alarm_update().prop_map(|it| Step::Apply(Operation::Alarm(it))),
        2 => any_operation().prop_map(Step::Apply),
        2 => (some(), some()).prop_map(|(members, more)| {
            let voters = more.intersection(&members).copied().collect();
            Step::SetMembers(members, voters)
        }),
    ]
}

proptest! {
    #![proptest_config(cases(300))]

    /// The cluster info contains the members that were announced or enlisted and not removed since.
    /// A snapshot restores it at any time.
    #[test]
    fn cluster_info_tracks_announcements_and_membership(
        steps in prop::collection::vec(any_step(), 1..40),
        part_bytes in 1..300usize,
    ) {
        let mut machine = machine_with_history();
        let mut known: BTreeMap<NodeId, (String, bool)> = BTreeMap::new();
        let mut last = NodeId(0);
        for step in &steps {
            match step {
                Step::Apply(operation) => {
                    apply(&mut machine, &unstamped(operation.clone()));
                    match operation {
                        Operation::Announce(it) => {
                            known.entry(it.node).or_default().0.clone_from(&it.name);
                        }
                        Operation::Enlist { node } => known.entry(*node).or_default().1 = true,
                        _ => {}
                    }
                }
                Step::SetMembers(members, voters) => {
                    machine.skip(machine.applied_index().next());
                    machine.set_members(members, voters);
                    last = last.max(*members.last().unwrap());
                    known.retain(|id, _| members.contains(id));
                    known.iter_mut().for_each(|(id, it)| it.1 &= !voters.contains(id));
                    known.retain(|_, (name, enlisted)| !name.is_empty() || *enlisted);
                }
            }
            prop_assert_eq!(machine.state_hash(), machine.recompute_state_hash());
            prop_assert_eq!(machine.cluster_info().last_member(), last);
            let wanted = known.iter().map(|(id, (name, to_vote))| (id.0, name.clone(), *to_vote));
            prop_assert_eq!(names(&machine), wanted.collect::<Vec<_>>());
        }
        let parts: Vec<_> = machine.snapshot().in_parts_of(part_bytes).collect();
        let mut restore = StateMachine::new().restore();
        parts.iter().for_each(|part| restore.take(part).unwrap());
        let back = restore.finish().unwrap();
        prop_assert_eq!(back.state_hash(), machine.state_hash());
        prop_assert_eq!(names(&back), names(&machine));
    }
}

#[test]
fn the_no_space_alarm_blocks_only_operations_that_need_space() {
    let mut machine = machine_with_history();
    apply(&mut machine, &unstamped(put("a", "1")));
    let raised = apply(&mut machine, &alarm(1, AlarmKind::NoSpace, true));
    let on = Some(Alarm { member: NodeId(1), kind: AlarmKind::NoSpace });
    assert_eq!(raised.effect, OperationResult::Alarm { alarm: on });
    let hash = machine.state_hash();
    let a_put = RequestOp::Put(PutRequest { key: bytes("b"), ..PutRequest::default() });
    let inner = Transaction { failure: vec![a_put.clone()], ..Transaction::default() };
    for operation in [
        put("a", "2"),
        swap("a", Expected::Absent, "2"),
        Operation::Transaction(Transaction { failure: vec![a_put], ..Transaction::default() }),
        Operation::Transaction(Transaction {
            success: vec![RequestOp::Transaction(inner)],
            ..Transaction::default()
        }),
        Operation::LeaseGrant { id: LeaseId(1), ttl: 9 },
    ] {
        let outcome = apply(&mut machine, &unstamped(operation));
        assert_eq!(refused(&outcome), Some(Refusal::NoSpace));
        assert_eq!(machine.state_hash(), hash);
    }
    // An alarm of another member has the same effect.
    apply(&mut machine, &alarm(2, AlarmKind::NoSpace, true));
    let off = apply(&mut machine, &alarm(1, AlarmKind::NoSpace, false));
    assert_eq!(off.effect, OperationResult::Alarm { alarm: on });
    assert_eq!(refused(&apply(&mut machine, &unstamped(put("a", "2")))), Some(Refusal::NoSpace));
    let read = RequestOp::Range(RangeRequest::default());
    for operation in [
        delete("a"),
        Operation::Transaction(Transaction { success: vec![read], ..Transaction::default() }),
        Operation::Compact { revision: Revision(3) },
    ] {
        assert_eq!(refused(&apply(&mut machine, &unstamped(operation))), None);
    }
    apply(&mut machine, &alarm(2, AlarmKind::NoSpace, false));
    let again = apply(&mut machine, &alarm(2, AlarmKind::NoSpace, false));
    assert_eq!(again.effect, OperationResult::Alarm { alarm: None });
    assert_eq!(refused(&apply(&mut machine, &unstamped(put("a", "2")))), None);
}

#[test]
fn the_corrupt_alarm_blocks_writes_until_it_is_cleared() {
    let mut machine = machine_with_history();
    apply(&mut machine, &unstamped(Operation::LeaseGrant { id: LeaseId(1), ttl: 9 }));
    apply(&mut machine, &alarm(1, AlarmKind::Corrupt, true));
    for operation in [
        put("a", "2"),
        delete("a"),
        Operation::Transaction(Transaction::default()),
        Operation::Compact { revision: Revision(1) },
        Operation::LeaseGrant { id: LeaseId(2), ttl: 9 },
        Operation::LeaseRevoke { id: LeaseId(1) },
    ] {
        let outcome = apply(&mut machine, &unstamped(operation));
        assert_eq!(refused(&outcome), Some(Refusal::Corrupt));
    }
    assert_eq!(refused(&apply(&mut machine, &unstamped(announce(1, "one")))), None);
    apply(&mut machine, &alarm(1, AlarmKind::Corrupt, false));
    assert_eq!(refused(&apply(&mut machine, &unstamped(put("a", "2")))), None);
}

#[test]
fn the_highest_member_id_is_never_forgotten() {
    let mut machine = StateMachine::new();
    machine.set_members(&ids(&[1, 2, 8]), &ids(&[1, 2, 8]));
    assert_eq!(machine.cluster_info().last_member(), NodeId(0), "version 1 has no members");
    machine = machine_with_history();
    machine.set_members(&ids(&[1, 2, 8]), &ids(&[1, 2]));
    machine.set_members(&ids(&[1, 2]), &ids(&[1, 2]));
    assert_eq!(machine.cluster_info().last_member(), NodeId(8));
}

/// The cluster info remains small, whatever the log contains.
#[test]
fn alarms_and_members_are_bounded() {
    let mut machine = machine_with_history();
    for member in 0..MAX_ALARMS as u64 {
        let outcome = apply(&mut machine, &alarm(member, AlarmKind::NoSpace, true));
        assert_eq!(refused(&outcome), None);
    }
    let beyond = alarm(u64::MAX, AlarmKind::NoSpace, true);
    assert_eq!(refused(&apply(&mut machine, &beyond)), Some(Refusal::TooMany));
    let known = alarm(0, AlarmKind::NoSpace, true);
    assert_eq!(refused(&apply(&mut machine, &known)), None);
    for node in 1..=MAX_ANNOUNCED as u64 {
        assert_eq!(refused(&apply(&mut machine, &unstamped(announce(node, "x")))), None);
    }
    for operation in [announce(999, "x"), Operation::Enlist { node: NodeId(999) }] {
        assert_eq!(refused(&apply(&mut machine, &unstamped(operation))), Some(Refusal::TooMany));
    }
    assert_eq!(refused(&apply(&mut machine, &unstamped(announce(1, "again")))), None);
    let urls = vec![String::new(); MAX_URLS + 1];
    for (node, name, client_urls) in [
        (0, "x".to_owned(), vec![]),
        (1, String::new(), vec![]),
        (1, "x".repeat(129), vec![]),
        (1, "x".into(), urls),
        (1, "x".into(), vec!["x".repeat(257)]),
    ] {
        let it = Announcement { node: NodeId(node), name, client_urls };
        let outcome = apply(&mut machine, &unstamped(Operation::Announce(it)));
        assert_eq!(refused(&outcome), Some(Refusal::Malformed));
    }
}

/// Size includes the overhead of each version.
#[test]
fn the_size_grows_with_writes_and_shrinks_with_compaction() {
    let mut machine = machine_with_history();
    assert_eq!(machine.size(), 0);
    let first = put("key", "value");
    apply(&mut machine, &unstamped(first.clone()));
    assert_eq!(machine.size(), first.cost());
    assert_eq!(machine.size(), STORED_ITEM_BYTES + 8);
    apply(&mut machine, &unstamped(first));
    apply(&mut machine, &unstamped(delete("key")));
    assert_eq!(machine.size(), 3 * STORED_ITEM_BYTES + 8 + 8 + 3, "a deletion has a key");
    let compact = Operation::Compact { revision: machine.revision() };
    apply(&mut machine, &unstamped(compact));
    sweep(&mut machine);
    // The deletion at the mark is kept, but does not count.
    assert_eq!((machine.size(), machine.past_size()), (0, STORED_ITEM_BYTES + 3));
    apply(&mut machine, &unstamped(Operation::LeaseGrant { id: LeaseId(1), ttl: 9 }));
    assert_eq!(machine.size(), 64);
}
