//! Random runs in which each reason is compared with the nodes' states and with the paper's rule.

mod oracle;

use std::collections::BTreeSet;

use kvraft_consensus::raft::Raft;
use kvraft_consensus::{Consensus, MembershipChange, Role};
use kvraft_known_bugs::{Bug, EnabledBug};
use kvraft_types::{NodeId, Random};

use super::OUTSIDE_THE_CORE;
use crate::group::Group;
use crate::network::Selection;
use crate::setup::Setup;
use oracle::{Memory, Move};

const MOVES: usize = 600;

/// Number of nodes. The last two begin outside of the cluster.
const NODES: u64 = 5;

/// Makes a move other than a delivery.
fn disturb(group: &mut Group<Raft>, random: &mut Random) {
    let node = NodeId(1 + random.below(NODES));
    let leader = group.roles().leader.unwrap_or(node);
    let change = match random.below(6) {
        0 | 1 => MembershipChange::AddLearner { node, address: String::new() },
        2 | 3 => MembershipChange::Promote { node },
        4 => MembershipChange::Demote { node },
        _ => MembershipChange::Remove { node },
    };
    let oldest = Selection { link: None, nth: Some(1) };
    match random.below(40) {
        0..8 => _ = group.tick(),
        8..12 => group.time_out(leader),
        12 | 13 => group.time_out(node),
        14 | 15 => group.campaign(node),
        16..19 => group.propose(leader, "x+=1"),
        19 | 20 => group.read(node),
        21 => group.read(leader),
        22..27 => group.change(leader, vec![change]),
        27 => group.transfer(leader, Some(node)),
        28 => group.snapshot(node),
        29 => group.snapshot(leader),
        30 => group.restart(node),
        31 => group.hint(node),
        32 | 33 => group.network.duplicate(oldest),
        34 => _ = group.retry(leader, None),
        35 => group.network.partition = vec![[node].into()],
        36 | 37 => group.network.heal(),
        _ => _ = group.network.take(oldest),
    }
}

/// Returns the kinds of the reasons that a run has given.
fn run(seed: u64, bug: Option<Bug>) -> BTreeSet<String> {
    let mut random = Random::from_seed(seed);
    let setup = Setup {
        manual_disks: seed % 4 == 1,
        leases: seed % 3 == 2,
        skips_pre_vote: seed % 5 == 3,
        bugs: bug.map_or(EnabledBug::none(), EnabledBug::only),
        explains: true,
        ..Setup::default()
    };
    let mut group = Group::<Raft>::new(NODES - 2, setup, &[]);
    (NODES - 1..=NODES).for_each(|id| group.join(NodeId(id)));
    let mut memory = Memory::default();
    let mut kinds = BTreeSet::new();
    for number in 0..MOVES {
        group.take_frame(String::new());
        let before = group.clone();
        let in_flight = group.network.in_flight.len() as u64;
        let writing = group.node_ids().into_iter().find(|id| group.is_writing(*id));
        let mut delivered = None;
        if let Some(id) = writing.filter(|_| random.below(2) == 0) {
            group.persist(id);
        } else if in_flight > 0 && random.below(4) > 0 {
            let position = random.below(in_flight.min(3)) as usize;
            delivered = Some(group.network.in_flight[position].clone());
            group.deliver_at(position);
        } else {
            disturb(&mut group, &mut random);
        }
        let context = format!("seed {seed}, {bug:?}, move {number}");
        if let Some(violation) = group.checks.violations.first() {
            assert!(bug.is_some(), "{context}: {violation}");
            break;
        }
        let made = Move { setup, before: &before, after: &group, delivered: delivered.as_ref() };
        memory.observe(&made);
        for (id, reason) in group.reasons() {
            assert!(made.is_true(*id, reason, &memory), "{context}: node {id}: {reason:?}");
            let name = format!("{reason:?}");
            kinds.insert(name.split([' ', ')']).next().unwrap().to_owned());
        }
        assert_eq!(unexplained_node(&made), None, "{context}: {:?}", group.reasons());
    }
    kinds
}

/// Returns a node that has received a message or changed its state, without any reason.
fn unexplained_node(made: &Move<'_>) -> Option<NodeId> {
    made.after.node_ids().into_iter().find(|id| {
        let Some((old, new)) = made.before.core(*id).zip(made.after.core(*id)) else {
            return false;
        };
        let (old, new) = (old.checkpoint(), new.checkpoint());
        let has_changed = new.term > old.term
            || (new.role == Role::Leader && old.role != Role::Leader)
            || new.commit_index > old.commit_index;
        let is_affected = has_changed || made.delivered.is_some_and(|envelope| envelope.to == *id);
        is_affected && made.after.reasons().iter().all(|(explained, _)| explained != id)
    })
}

#[test]
fn every_reason_is_true_with_all_rules_on() {
    let kinds = BTreeSet::from_iter((0..30).flat_map(|seed| run(seed, None)));
    // Only `RemovesWithoutConflict` and `Invalid` need a bug or a forged message.
    assert!(kinds.len() >= 60, "the runs have given only {} kinds: {kinds:#?}", kinds.len());
}

#[test]
fn every_reason_is_true_with_each_rule_off() {
    for bug in Bug::ALL.iter().filter(|bug| !OUTSIDE_THE_CORE.contains(bug)) {
        (0..kvraft_sweep::size(1, 3))
            .for_each(|seed| _ = run(u64::from(bug.number()) * 3 + seed, Some(*bug)));
    }
}
