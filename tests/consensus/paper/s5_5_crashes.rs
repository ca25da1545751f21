//! Section 5.5: follower and candidate crashes.

use kvraft_consensus::raft::Message;
use kvraft_consensus::{Config, Role};
use kvraft_types::{NodeId, Term};

use crate::paper::server::{
    append, entry, grants_vote, is_match, recipients, request_vote, server,
};

/// "Raft RPCs are idempotent, so this causes no harm": a request may arrive twice.
#[test]
fn the_same_request_twice_does_no_harm() {
    let mut server = server();
    let message = append(2, (1, 1), vec![entry(2, 2), entry(3, 2)], 2);
    assert!(is_match(server.answer(2, message.clone()), 3));
    let (terms, applied) = (server.terms(), server.applied.clone());
    assert!(is_match(server.answer(2, message), 3), "the same answer");
    assert_eq!((server.terms(), server.applied.clone()), (terms, applied));
}

/// "If a follower or candidate crashes, then future RequestVote and AppendEntries RPCs sent to it
/// will fail. Raft handles these failures by retrying indefinitely."
#[test]
fn a_candidate_retries_unanswered_requests() {
    let mut server = crate::paper::server::Server::new(5, &[]);
    server.campaign();
    server.receive(2, crate::paper::server::vote(server.term()));
    let sent = server.elapse(50);
    assert_eq!(recipients(&sent, |m| matches!(m, Message::RequestVote { .. })), [3, 4, 5]);
}

/// A server restarts as a follower with its term, vote and log (figure 2, persistent state). It
/// does not know yet which entries are committed.
#[test]
fn term_vote_and_log_survive_a_crash() {
    let mut before = server();
    before.receive(2, append(5, (1, 1), vec![entry(2, 5)], 2));
    before.elapse(300);
    assert!(grants_vote(before.answer(3, request_vote(6, (2, 5)))));
    let mut after = before.restart(Config::new(NodeId(1), 8));
    let status = after.status();
    assert_eq!((status.term, status.voted_for), (Term(6), Some(NodeId(3))));
    assert_eq!((status.role, status.commit_index.0, after.last()), (Role::Follower, 0, 2));
    assert!(!grants_vote(after.answer(2, request_vote(6, (2, 5)))), "it has voted in term 6");
}
