//! Scripts and random runs in which each explanation must be true, and must suffice.

mod facts;
mod oracle;
mod sufficiency;

use std::collections::BTreeSet;

use kvraft_consensus::raft::Raft;
use kvraft_core_api::{Consensus, MembershipChange, Role};
use kvraft_types::known_bugs::{Bug, EnabledBug};
use kvraft_types::{NodeId, Random};

use super::OUTSIDE_THE_CORE;
use crate::stepper::group::Group;
use crate::stepper::network::Selection;
use crate::stepper::setup::Setup;
use crate::stepper::tests::replay::{Examiner, Move, course};
use facts::Memory;

const MOVES: usize = 600;

/// Number of nodes. The last two begin outside of the cluster.
const NODES: u64 = 5;

/// Makes a move other than a delivery.
fn disturb(group: &mut Group<Raft>, random: &mut Random) {
    let node = NodeId(1 + random.below(NODES));
    let leader = group.situation().leader.unwrap_or(node);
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
        bugs: bug.map_or(EnabledBug::none(), EnabledBug::with),
        explains: true,
        ..Setup::default()
    };
    let mut group = Group::<Raft>::new(NODES - 2, setup, &[]);
    (NODES - 1..=NODES).for_each(|id| group.join(NodeId(id)));
    let mut examiner = Examiner::<Memory>::default();
    let mut kinds = BTreeSet::new();
    for number in 0..MOVES {
        group.take_frame(String::new());
        group.take_trace();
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
        let delivered = delivered.as_ref();
        let made = Move { setup, command: &[], before: &before, after: &group, delivered };
        assert_eq!(examiner.examine(&made), Ok(()), "{context}");
        for (_, reason) in group.reasons() {
            let name = format!("{reason:?}");
            kinds.insert(name.split([' ', ')']).next().unwrap().to_owned());
        }
        assert_eq!(unexplained_node(&made), None, "{context}: {:?}", group.reasons());
    }
    kinds
}

/// Returns a node that has received a message or changed its state, without any reason.
fn unexplained_node(made: &Move<'_, Raft>) -> Option<NodeId> {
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
fn every_reason_is_true_and_suffices_with_all_rules_on() {
    let kinds =
        BTreeSet::from_iter((0..kvraft_sweep::size(15, 60)).flat_map(|seed| run(seed, None)));
    // Only `RemovesWithoutConflict` and `Invalid` need a bug or a forged message.
    assert!(kinds.len() >= 60, "the runs have given only {} kinds: {kinds:#?}", kinds.len());
}

#[test]
fn every_reason_is_true_and_suffices_with_each_rule_off() {
    for bug in Bug::ALL.iter().filter(|bug| !OUTSIDE_THE_CORE.contains(bug)) {
        (0..kvraft_sweep::size(1, 3))
            .for_each(|seed| _ = run(u64::from(bug.row().number) * 3 + seed, Some(*bug)));
    }
}

#[test]
fn every_reason_in_the_course_is_true_and_suffices() {
    let mut examiner = Examiner::<Memory>::default();
    for (name, script) in course() {
        assert_eq!(examiner.examine_script(&script), Ok(()), "{name}");
    }
    assert_eq!(examiner.decisions.len(), 22, "{:#?}", examiner.decisions);
}

const REFUSED_VOTE: &str = "cluster 3 logs=2|2,2|2,2\ncampaign 1\ndeliver";

const JOINT_COMMIT: &str = "cluster 3
    quietly campaign 3; deliver; join 4; join 5; member 3 add 4 add 5; run 200
    member 3 promote 4 promote 5
    quietly deliver 3 4; deliver 3 5; deliver 4 3; deliver 5 3; deliver 3 1; deliver 1 3";

const LATE_COPY: &str = "cluster 3 bug=short-append-truncates
    quietly campaign 1; run 50; propose 1 x=1; duplicate 1 2; hold 1 2 nth=2; propose 1 x=2
    quietly run 50; release; deliver 1 2";

const LEASE_READ: &str = "cluster 3 reads=by-lease\nquietly elapse 150; campaign 1; run 60; read 1";

const PROBE: &str = "cluster 3 logs=2,4|2,3|2,4\ncampaign 1\ndeliver";

/// Asserts that the oracle accepts a script, but not with other words in its sentences.
fn assert_rejected(script: &str, decision: &str, old: &'static str, new: &'static str) {
    let mut examiner = Examiner::<Memory>::default();
    assert_eq!(examiner.examine_script(script), Ok(()));
    examiner.rewording = Some((old, new));
    let complaint = examiner.examine_script(script).expect_err(new);
    assert!(complaint.contains(decision), "{complaint}");
}

#[test]
fn the_oracle_rejects_a_wrong_sentence() {
    assert_rejected(REFUSED_VOTE, "refuses a vote", "its own at 3", "its own at 4");
    assert_rejected(
        JOINT_COMMIT,
        "commits",
        "old voters (nodes 1 and 3)",
        "old voters (nodes 2 and 3)",
    );
    assert_rejected(PROBE, "accepts a heartbeat", "both have term 2", "both have term 3");
}

#[test]
fn the_oracle_rejects_a_sentence_that_is_true_but_does_not_suffice() {
    let terms = "both logs end in term 2, the candidate's";
    assert_rejected(REFUSED_VOTE, "refuses a vote", terms, "the candidate's log ends");
    let both = "both a majority of the old voters (nodes 1 and 3) and a majority of the new ones";
    assert_rejected(JOINT_COMMIT, "commits", both, "a majority");
    let spared = "It keeps entry 4 only because it knows of the commit";
    assert_rejected(LATE_COPY, "late copy", spared, "Nothing conflicts, so it removes nothing");
    assert_rejected(LEASE_READ, "serves a read", "its lease is running, so ", "");
    let matched = ": its log matches the leader's at entry 2, where both have term 2";
    assert_rejected(PROBE, "accepts a heartbeat", matched, "");
}
