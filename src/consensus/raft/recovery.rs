//! Recovery of a server whose log has lost its end.
//!
//! # Problem
//! The paper assumes that a disk keeps what it has stored (§5.1). A disk that loses the end of the
//! log makes its server forget entries that it has acknowledged, and votes that it has granted:
//!
//! 1. S1 commits entry 9 with S2. S3 lacks it.
//! 2. S2 loses entry 9, and votes for S3.
//! 3. S3 becomes the leader, and removes entry 9 from S1's log.
//!
//! # Rule
//! The server records that its vote is *unknown*, so that a restart changes nothing. It then
//! receives entries like a learner: it does not vote, and its responses count neither for a commit
//! nor for a read. It asks the other servers for their terms and the ends of their logs, and takes
//! part again when two conditions hold:
//!
//! - *Every* other voter has answered. A candidate stores its term before it asks for votes, so the
//!   server now has a term that is no older than any in which it has voted. A majority would not
//!   do, because the candidate that holds its vote may be outside that majority.
//! - Its log has reached the end that the leader of that term has named. That log has all committed
//!   entries (§5.4.3), and all that this leader may still commit with an old acknowledgement.
//!
//! The server then records a vote for that leader, and so grants no other vote in this term. This
//! follows the recovery of Viewstamped Replication (Liskov and Cowling, 2012, §4.3).
//!
//! # Details
//! **Questions carry a random number**, because an answer from before the loss proves nothing.
//!
//! **A majority that recovers** may have forgotten a whole term, so its answers prove nothing:
//!
//! 1. S1 leads term 2, and is paused. S2 and S3 elect S3 in term 3, and commit entry 9.
//! 2. Both lose the ends of their logs, and with them term 3.
//! 3. S1 continues. Every voter names term 2, so both would take S1's log for a complete one.
//!
//! **Two voters** can elect no leader without each other. But then the other voter has every
//! committed entry, and there is no third candidate. So the server votes for it, even if its own
//! log is longer.
//!
//! **The leader is a witness.** A disk that has gone back to an older copy of all its files looks
//! intact. If a follower refuses an entry that it has acknowledged, the leader reminds it. The
//! refusal may be an old one, so only the follower can tell whether the entry is gone.

use std::collections::{BTreeMap, BTreeSet};

use super::message::{Message, RecoveryAnswer};
use super::parts::recovery::Recovery;
use super::quorum::quorum;
use super::state::{HardState, Raft};
use kvraft_types::known_bugs::{Bug, HostBug, RepairBug};
use kvraft_types::{Instant, LogIndex, NodeId, Term};

/// Size of the random number in a question, which a transport must carry unchanged.
pub const NONCE_BITS: u32 = 56;

/// The recovering server's side.
impl Raft {
    pub(super) fn begin_recovery(&mut self) {
        let nonce = self.random.bits() >> (u64::BITS - NONCE_BITS);
        self.recovery = Some(Box::new(Recovery { nonce, answers: BTreeMap::new() }));
    }

    /// Begins to recover if the log lacks an `entry` that it has acknowledged in `term`. Only the
    /// leader of a later term could have removed it.
    pub(super) fn reminder(&mut self, now: Instant, term: Term, entry: (Term, LogIndex)) {
        let (entry_term, index) = entry;
        let has_it = index < self.log.first_index() || self.log.term(index) == Some(entry_term);
        // This witness would hide each of these bugs.
        let is_ignored = self.config.bugs.is(RepairBug::LostEndIgnored)
            || self.config.bugs.is(HostBug::OldCopyUnnoticed)
            || self.has_bug(Bug::ShortAppendTruncates);
        if has_it || term != self.term() || self.recovery.is_some() || is_ignored {
            return;
        }
        self.begin_recovery();
        self.set_hard_state(HardState { term, voted_for: Some(HardState::UNKNOWN_VOTE) });
        self.become_follower(now, term, self.known_leader());
    }

    /// Asks `caller`, a leader or a candidate, and the voters that have not answered. The repeated
    /// messages of the caller take the place of a timer.
    pub(super) fn ask_for_recovery(&mut self, caller: NodeId, is_leader: bool) {
        let Some(recovery) = &self.recovery else { return };
        let question = Message::RecoveryQuestion { nonce: recovery.nonce };
        let mut asked = self.silent_voters(recovery);
        // A candidate may have answered as the leader of this term, when its log was shorter.
        if !is_leader || self.end_of_leader(recovery, caller).is_none() {
            asked.insert(caller);
        }
        for id in asked {
            self.send(id, question.clone());
        }
    }

    pub(super) fn recovery_answer(
        &mut self,
        now: Instant,
        from: NodeId,
        nonce: u64,
        answer: RecoveryAnswer,
    ) {
        let Some(recovery) = self.recovery.as_mut().filter(|own| own.nonce == nonce) else {
            return;
        };
        recovery.answers.insert(from, answer);
        if answer.term > self.term() {
            self.become_follower(now, answer.term, None);
        }
    }

    /// Ends the recovery if both of its conditions hold. The disk writes in order, so the vote is
    /// never durable without the entries.
    pub(super) fn finish_recovery(&mut self, leader: NodeId) {
        let Some(recovery) = &self.recovery else { return };
        let Some((term, index)) = self.end_of_leader(recovery, leader) else { return };
        let has_caught_up = index < self.log.first_index() || self.log.term(index) == Some(term);
        if has_caught_up && self.silent_voters(recovery).is_empty() {
            self.recovery = None;
            self.set_hard_state(HardState { term: self.term(), voted_for: Some(leader) });
        }
    }

    /// Returns true if `candidate`, whose log ends with `last`, has all committed entries.
    pub(super) fn is_eligible(&self, candidate: NodeId, last: (Term, LogIndex)) -> bool {
        let Some(recovery) = &self.recovery else { return self.is_up_to_date(last) };
        // With the same last entry, the candidate still has the voters that it has reported.
        recovery
            .answers
            .get(&candidate)
            .is_some_and(|answer| answer.is_only_peer && answer.last == last)
    }

    /// Returns the possible candidates that have not answered, or whose answers prove nothing. A
    /// voter that an uncommitted entry removes is still [a candidate](Raft::may_campaign).
    pub(super) fn silent_voters(&self, recovery: &Recovery) -> BTreeSet<NodeId> {
        let newest = self.log.configuration();
        let is_committed = self.log.configuration_index() <= self.commit_index;
        let previous = if is_committed { newest } else { self.log.configuration_before() };
        let voters = [newest, previous]
            .into_iter()
            .flat_map(|members| members.voters.union(&members.outgoing));
        let recovers = |id| recovery.answers.get(&id).is_some_and(|answer| answer.is_recovering);
        let has_quorum_forgotten = quorum(newest, |id| id == self.id() || recovers(id));
        let is_silent = |id: &NodeId| {
            !recovery.answers.contains_key(id) || (has_quorum_forgotten && recovers(*id))
        };
        voters.copied().filter(|id| *id != self.id() && is_silent(id)).collect()
    }

    /// Returns the last entry that `id` has named, if it has answered as the current leader.
    fn end_of_leader(&self, recovery: &Recovery, id: NodeId) -> Option<(Term, LogIndex)> {
        let answer = recovery.answers.get(&id)?;
        (answer.is_leader && answer.term == self.term()).then_some(answer.last)
    }
}

/// The other servers' side.
impl Raft {
    pub(super) fn recovery_question(&mut self, from: NodeId, nonce: u64) {
        let configuration = self.log.configuration();
        let answer = RecoveryAnswer {
            term: self.term(),
            last: (self.log.last_term(), self.log.last_index()),
            is_leader: self.leading().is_some(),
            is_only_peer: configuration.outgoing.is_empty()
                && configuration.voters == BTreeSet::from([self.id(), from]),
            is_recovering: self.recovery.is_some(),
        };
        self.send_durably(from, Message::RecoveryAnswer { nonce, answer }, None);
    }

    /// Reminds `follower` if it has acknowledged the entry at `index`, which it now rejects.
    pub(super) fn remind(&mut self, follower: NodeId, index: LogIndex) {
        let progress = self.leading().and_then(|leader| leader.progress.get(&follower));
        if progress.is_none_or(|progress| progress.match_index != index) {
            return;
        }
        let Some(entry_term) = self.log.term(index) else { return };
        self.send(follower, Message::Reminder { term: self.term(), entry: (entry_term, index) });
    }
}
