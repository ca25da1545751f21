//! Section 6: cluster membership changes.

use kvraft_consensus::raft::Message;
use kvraft_consensus::{Configuration, MembershipChange, Payload, Refusal, Role};
use kvraft_types::NodeId;

use crate::paper::server::{
    Server, append, configuration, entry, grants_vote, matched, recipients, request_vote, server,
    vote, voters,
};

fn joint(new: &[u64], old: &[u64]) -> Configuration {
    let outgoing = old.iter().map(|id| NodeId(*id)).collect();
    Configuration { outgoing, ..voters(new.iter().copied()) }
}

/// "Once a given server adds the new configuration entry to its log, it uses that configuration for
/// all future decisions (a server always uses the latest configuration in its log, regardless of
/// whether the entry is committed)."
#[test]
fn a_configuration_takes_effect_when_it_is_appended() {
    let mut server = server();
    let change = configuration(2, 2, joint(&[1, 2, 3, 4, 5], &[1, 2, 3]));
    server.receive(2, append(2, (1, 1), vec![change.clone()], 0));
    let Payload::Configuration(expected) = change.payload else { unreachable!() };
    assert_eq!((server.status().configuration, server.commit()), (expected, 0));
}

/// "Agreement (for elections and entry commitment) requires separate majorities from both the old
/// and new configurations." This test covers elections.
#[test]
fn an_election_needs_both_majorities() {
    let mut server = server();
    let change = configuration(2, 2, joint(&[1, 4, 5], &[1, 2, 3]));
    server.receive(2, append(2, (1, 1), vec![change], 0));
    let sent = server.campaign();
    assert_eq!(recipients(&sent, |m| matches!(m, Message::RequestVote { .. })), [2, 3, 4, 5]);
    let term = server.term();
    server.receive(4, vote(term));
    server.receive(5, vote(term));
    assert_eq!(
        server.role(),
        Role::Candidate,
        "all new voters, but only itself among the old voters"
    );
    server.receive(2, vote(term));
    assert_eq!(server.role(), Role::Leader);
}

/// The same rule for commits. "Once C_old,new has been committed", the leader creates "a log entry
/// describing C_new".
#[test]
fn a_joint_configuration_needs_both_majorities_to_commit() {
    let mut server = server();
    server.lead_with(2);
    let term = server.term();
    server.change(&[MembershipChange::AddLearner { node: NodeId(4), address: "unix:/4".into() }]);
    server.receive(2, matched(term, 3));
    server.receive(4, matched(term, 3));
    server.change(&[
        MembershipChange::Promote { node: NodeId(4) },
        MembershipChange::Remove { node: NodeId(3) },
    ]);
    assert_eq!(server.status().configuration.voters, voters([1, 2, 4]).voters);
    assert_eq!(server.status().configuration.outgoing, voters([1, 2, 3]).voters);
    server.receive(4, matched(term, 4));
    assert_eq!(server.commit(), 3, "two new voters and one old voter");
    server.receive(3, matched(term, 4));
    assert_eq!(server.commit(), 4);
    let Payload::Configuration(end) = &server.log[4].payload else { panic!("C_new follows") };
    assert_eq!((end.voters.clone(), end.outgoing.len()), (voters([1, 2, 4]).voters, 0));
}

/// "New servers … join the cluster as non-voting members (the leader replicates log entries to
/// them, but they are not considered for majorities)."
#[test]
fn a_learner_gets_entries_but_does_not_count_for_a_majority() {
    let mut server = server();
    server.lead_with(2);
    let term = server.term();
    server.change(&[MembershipChange::AddLearner { node: NodeId(4), address: "unix:/4".into() }]);
    let sent = server.receive(4, matched(term, 2));
    assert_eq!(
        crate::paper::server::entries_to(&sent, 4).len(),
        1,
        "the leader sends the missing entries"
    );
    server.receive(4, matched(term, 3));
    assert_eq!(server.commit(), 2);
    server.receive(3, matched(term, 3));
    assert_eq!(server.commit(), 3);
}

/// "The leader steps down (returns to follower state) once it has committed the C_new log entry";
/// it "does not count itself in majorities".
#[test]
fn a_leader_that_is_removed_does_not_count_and_steps_down() {
    let mut server = server();
    server.lead_with(2);
    let term = server.term();
    server.change(&[MembershipChange::Remove { node: NodeId(1) }]);
    server.receive(2, matched(term, 3));
    server.receive(3, matched(term, 3));
    assert_eq!((server.commit(), server.last()), (3, 4), "C_new is appended");
    server.receive(2, matched(term, 4));
    assert_eq!((server.commit(), server.role()), (3, Role::Leader), "one of {{2, 3}}");
    let sent = server.receive(3, matched(term, 4));
    assert_eq!(server.commit(), 4);
    assert_ne!(server.role(), Role::Leader);
    assert_eq!(recipients(&sent, |m| matches!(m, Message::TimeoutNow { .. })).len(), 1);
}

/// "If a server receives a RequestVote RPC within the minimum election timeout of hearing from a
/// current leader, it does not update its term or grant its vote."
#[test]
fn a_server_with_a_live_leader_ignores_candidates() {
    let mut server = server();
    server.receive(2, append(2, (1, 1), vec![], 0));
    server.elapse(149);
    assert_eq!(server.answer(3, request_vote(9, (9, 8))), None);
    assert_eq!(server.term(), 2);
    server.elapse(1);
    assert!(grants_vote(server.answer(3, request_vote(9, (9, 8)))));
}

/// A configuration is no longer used once its entry is removed. If two are removed at once, the one
/// before both is used again. (Leaders of this core never have two uncommitted configurations, see
/// `membership`, but the log supports them.)
#[test]
fn two_changes_roll_back_together() {
    let mut server = server();
    let first = configuration(2, 2, joint(&[1, 2], &[1, 2, 3]));
    let second = configuration(3, 2, voters([1, 2]));
    server.receive(2, append(2, (1, 1), vec![first, second], 0));
    assert_eq!(server.status().configuration, voters([1, 2]));
    server.receive(3, append(3, (1, 1), vec![entry(2, 3)], 0));
    assert_eq!(server.status().configuration, voters([1, 2, 3]));
}

/// Changes are made one at a time, and only after the leader has committed an entry of its own term
/// (dissertation §4.1, and its erratum of 2015).
#[test]
fn a_change_waits_for_the_previous_one_and_for_the_no_op() {
    let remove = |id| [MembershipChange::Remove { node: NodeId(id) }];
    let mut server = Server::new(5, &[]);
    server.win();
    server.change(&remove(2));
    assert_eq!(server.refused.pop().map(|it| it.1), Some(Refusal::ChangeUnderWay));
    let term = server.term();
    server.receive(2, matched(term, 2));
    server.receive(3, matched(term, 2));
    server.change(&remove(2));
    server.change(&remove(3));
    assert_eq!(server.refused.pop().map(|it| it.1), Some(Refusal::ChangeUnderWay));
    assert_eq!(server.last(), 3, "the first was taken, the second not");
}
