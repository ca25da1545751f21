//! The rules for every message that a server receives (figure 2, rules for all servers).

use super::message::Message;
use super::state::Raft;
use super::validation::check_message;
use crate::Effect;
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, NodeId};

impl Raft {
    pub(super) fn receive(&mut self, now: Instant, from: NodeId, message: Message) {
        // The chapters assert what correct servers guarantee. So a message that no correct server
        // sends must end here, before it changes the term.
        if let Err(why) = check_message(self, from, &message) {
            self.effect(Effect::PeerRejected { from, why });
            return;
        }
        // Even the term of such a request must be ignored, or it would depose a working leader
        // (dissertation §4.2.3).
        if self.is_disruptive_vote_request(now, &message) {
            return;
        }
        self.adopt_newer_term(now, &message);
        self.dispatch(now, from, message);
    }

    /// "If RPC request or response contains term T > currentTerm: set currentTerm = T, convert to
    /// follower" (figure 2). So the handlers only meet the current term and older ones.
    fn adopt_newer_term(&mut self, now: Instant, message: &Message) {
        let term = match message {
            Message::PreVote { next_term, .. } if self.has_bug(Bug::PreVoteRaisesTerm) => {
                Some(*next_term)
            }
            // A pre-vote only asks about an election, and changes no server's term.
            Message::PreVote { .. } => None,
            message => message.term(),
        };
        let Some(term) = term else { return };
        if term > self.term() {
            self.become_follower(now, term, None);
        }
        assert!(self.term() >= term, "a server never stays behind a term that it has seen");
    }

    /// "Respond to RPCs from candidates and leaders" (figure 2), and handle the responses.
    fn dispatch(&mut self, now: Instant, from: NodeId, message: Message) {
        match message {
            Message::PreVote { next_term, last_log_index, last_log_term } => {
                self.pre_vote(now, from, next_term, (last_log_term, last_log_index));
            }
            Message::PreVoteReply { next_term, granted, .. } => {
                self.pre_vote_reply(now, from, next_term, granted);
            }
            Message::RequestVote { term, last_log_index, last_log_term, .. } => {
                self.request_vote(now, from, term, (last_log_term, last_log_index));
            }
            Message::RequestVoteReply { term, granted } => {
                self.request_vote_reply(now, from, term, granted);
            }
            Message::AppendEntries { .. } => self.append_entries(now, from, message),
            Message::AppendEntriesReply { term, round, result } => {
                self.append_entries_reply(now, from, term, round, result);
            }
            Message::InstallSnapshot { .. } => self.install_snapshot(now, from, message),
            Message::InstallSnapshotReply { term, snapshot_index, result } => {
                self.install_snapshot_reply(now, from, term, snapshot_index, result);
            }
            Message::TimeoutNow { term } => self.timeout_now(now, from, term),
            Message::ReadIndex { term, context } => self.read_index(now, from, term, context),
            Message::ReadIndexReply { term, context, at } => {
                self.read_index_reply(now, from, term, context, at);
            }
            Message::Ping(ping) => self.ping(now, from, ping),
            Message::PingReply { ping, sync } => self.ping_reply(now, from, ping, sync),
            Message::Report(report) => self.report(now, from, *report),
            Message::RecoveryQuestion { nonce } => self.recovery_question(from, nonce),
            Message::RecoveryAnswer { nonce, answer } => {
                self.recovery_answer(now, from, nonce, answer);
            }
            Message::Reminder { term, entry } => self.reminder(now, term, entry),
        }
    }
}
