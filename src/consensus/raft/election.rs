// Why this file is long: it is one chapter, which a student reads from top to bottom.

//! Leader election (§5.2), and the restriction on candidates (§5.4.1).
//!
//! # Problem
//! Only one server at a time may extend the log. When the leader fails, the other servers must
//! replace it, without a central authority that knows which servers are alive.
//!
//! # Rule
//! A leader sends periodic heartbeats to all followers. If a follower receives no communication
//! from a leader for an *election timeout*, it begins an election:
//!
//! 1. It asks all other servers whether they would vote for it (*pre-vote*, dissertation §9.6). No
//!    server changes its term.
//! 2. If a quorum would, it becomes a candidate: it increments its current term, votes for itself
//!    and sends RequestVote requests to all other servers in parallel.
//! 3. It repeats the requests until it receives votes from a majority and becomes leader, another
//!    server establishes itself as leader, or its election timeout elapses without a winner.
//!
//! Each server votes for at most one candidate in a given term, on a first-come-first-served basis.
//! It denies its vote if its own log is more *up-to-date* than the candidate's. The log whose last
//! entry has the later term is more up-to-date. If the terms are equal, the longer log is.
//!
//! ```text
//!  S1 ──X (leader, crashes)
//!  S2 ─── election timeout ── PreVote 5 ───────────► RequestVote 5 ─────────► leader of term 5
//!  S3 ──────────────────────────── would vote for S2 ────────────── votes for S2 ─────────────►
//! ```
//!
//! # What can go wrong
//! - Two servers lead the same term. This is impossible: a leader needs votes from a majority, any
//!   two majorities share a server, and that server votes once in a term (Election Safety,
//!   figure 3). A deposed leader of an older term learns of its successor from the first message
//!   with the newer term.
//! - No candidate wins. If all servers time out together, they vote for themselves and split the
//!   vote, possibly again and again. Election timeouts are therefore random, so that usually one
//!   server times out well before the others.
//! - The new leader lacks committed entries, and overwrites them on the followers. The comparison
//!   of logs prevents this: a committed entry is on a majority of servers, so every majority has a
//!   voter that refuses a candidate without it (Leader Completeness, figure 3).
//! - A server forgets its vote in a crash. Votes therefore wait for the disk: see
//!   [`state`](super::state).
//! - A server is cut off, and increments its term with every timeout. When it returns, its newer
//!   term deposes a healthy leader. The pre-vote prevents this: the server cannot win, so it keeps
//!   its term.
//! - A server that was removed, or that alone does not hear the leader, asks for votes and gets
//!   them from servers that hear the leader well. Therefore a server that has heard from a leader
//!   within the shortest election timeout is **loyal**: it neither votes nor adopts the newer term
//!   (§4.2.3 of the dissertation).
//! - A leader can send but not receive. It commits nothing, yet its heartbeats keep all servers
//!   loyal, so no other leader can be elected. Therefore a leader that has not heard from a quorum
//!   for an election timeout steps down: **check-quorum** (dissertation §6.2).
//!
//! # Details
//! **A candidate waits for its disk** before it sends RequestVote. It would not be enough to wait
//! before it counts its own vote:
//! 1. S1 holds entry 9, which is not on its disk yet. It requests votes in term 5 with a log up
//!    to 9.
//! 2. S1 crashes, and restarts in term 4 with a log up to 8. It becomes a candidate in term 5
//!    again.
//! 3. S2's vote for the first request arrives. S1 counts it and wins without entry 9, which S2 has
//!    and which may be committed.
//!
//! A pre-vote request promises nothing and does not wait.
//!
//! **A follower that only the leader cannot reach** cannot win an election, and receives no entries
//! until the link works again. This is the price of loyalty. The group continues without it.
//!
//! **A follower can have a newer term than its leader**, if it was a candidate on request. It
//! answers the leader with its own term, and the leader steps down. Without this answer it would be
//! excluded forever, because loyal servers refuse its pre-votes.
//!
//! **A leader that exits closes its connections**, which its followers notice long before their
//! timeouts. A follower with such a hint ends its loyalty, and begins a pre-vote after a short
//! delay. The delay depends on its rank among the voters, so that the vote is not split. A wrong
//! hint is harmless: the servers that hear the leader deny their pre-votes. Leases depend on
//! loyalty, so with leases the delay begins when the loyalty has run out.
//!
//! **A sole voter does not wait.** A timeout gives a leader the time to be heard, and there can be
//! no other leader for long. So a server whose own vote is a quorum begins its election as soon as
//! it knows no leader, and never gives that election up.
//!
//! **Disk writes are part of an election**: first the candidate's, then the voters'. If they take
//! longer than an election timeout, no leader can be elected (§5.6), unless the
//! [`timeouts`](super::timeouts) grow.
//!
//! # Scripts
//! - Up-to-date logs: `a_candidate_with_an_older_log_loses`.
//! - One vote per term: `museum_step_down_clears_vote`, `museum_vote_before_disk`.
//! - Pre-vote and loyalty: `a_server_that_was_cut_off_disturbs_nobody`,
//!   `who_hears_the_leader_stays_loyal`. In `museum_pre_vote_raises_term` and `museum_no_pre_vote`,
//!   a server that was cut off deposes a healthy leader.
//! - Check-quorum: `a_leader_that_hears_nobody_steps_down`, `museum_no_check_quorum`.
//! - Hints: `a_hint_shortens_the_election_timeout`, `a_wrong_hint_deposes_no_leader`,
//!   `a_hint_does_not_end_a_lease`.
//! - All three together: `a_stale_term_and_pre_vote_do_not_deadlock`,
//!   `a_removed_server_disturbs_nobody`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::message::Message;
use super::quorum::quorum;
use super::state::{HardState, Raft, RoleState};
use crate::roster::{Absence, Roster};
use crate::{Configuration, FaultModel, Role};
use kvraft_types::known_bugs::{Bug, RepairBug};
use kvraft_types::{Instant, LogIndex, NodeId, Term, WriteId};

/// The voter's side (figure 2, RequestVote RPC).
impl Raft {
    /// Responds to a request for a vote (figure 2, RequestVote RPC, receiver). `last` is the term
    /// and the index of the candidate's last entry.
    pub(super) fn request_vote(
        &mut self,
        now: Instant,
        candidate: NodeId,
        term: Term,
        last: (Term, LogIndex),
    ) {
        assert!(term <= self.term(), "a newer term is adopted before a message is handled");

        // 1. "Reply false if term < currentTerm": that election is over (§5.1).
        let is_current_term = term == self.term();

        // 2. "If votedFor is null or candidateId, ...": with one vote for each server, only one
        // candidate can have a majority (§5.2). A repeated request gets the same answer.
        let is_vote_free = match self.hard_state.voted_for {
            None => true,
            // `is_eligible` decides for a server that has lost its vote with its log.
            Some(HardState::UNKNOWN_VOTE) => true,
            Some(voted_for) => voted_for == candidate,
        };

        // "... and candidate's log is at least as up-to-date as receiver's log, grant vote": each
        // committed entry is on a majority, so a candidate without it cannot win (§5.4.1).
        let has_all_committed_entries = self.is_eligible(candidate, last);

        let mut granted = is_current_term && is_vote_free && has_all_committed_entries;
        // A learner votes too, because it may not know of its promotion (dissertation §4.1).
        if self.has_bug(Bug::LearnerRefusesVote) && !self.may_campaign() {
            granted = false;
        }
        if granted {
            self.grant_vote(now, candidate);
        }
        let reply = Message::RequestVoteReply { term: self.term(), granted };
        self.send_after_vote(candidate, reply, None);
    }

    fn grant_vote(&mut self, now: Instant, candidate: NodeId) {
        if self.hard_state.voted_for.is_none() {
            self.set_hard_state(HardState { term: self.term(), voted_for: Some(candidate) });
        }
        // The candidate gets a whole election timeout to win, before this server competes with it.
        let next = self.election_deadline(now);
        if let RoleState::Follower { deadline, .. } | RoleState::PreCandidate { deadline, .. } =
            &mut self.role
        {
            *deadline = next;
        }
    }

    /// Returns true if a log whose last entry has this term and index is at least as up-to-date as
    /// this server's log. Tuples compare by term first, then by index, as §5.4.1 requires.
    pub(super) fn is_up_to_date(&self, last: (Term, LogIndex)) -> bool {
        last >= (self.log.last_term(), self.log.last_index())
    }
}

/// The candidate's side (figure 2, rules for candidates).
impl Raft {
    /// "On conversion to candidate, start election" (figure 2). With `transfer`, loyal servers vote
    /// too.
    pub(super) fn campaign(&mut self, now: Instant, transfer: bool) {
        if !self.may_campaign() || self.leading().is_some() {
            return;
        }
        self.abandon_forwarded_reads();
        self.adaptive.timeouts.forget_rival();
        self.elections_started += 1;

        // "Increment currentTerm" and "Vote for self". The vote counts once it is on disk.
        let term = self.term().next();
        self.set_hard_state(HardState { term, voted_for: Some(self.id()) });
        // "Reset election timer". A new random timeout makes another split vote unlikely (§5.2).
        let deadline = self.election_deadline(now);
        self.role = RoleState::Candidate { votes: BTreeMap::new(), retry: now, deadline, transfer };
        // "Send RequestVote RPCs to all other servers".
        self.send_vote_requests(now);

        if self.has_bug(Bug::VoteBeforeDisk) || self.has_bug(Bug::ForgottenTerm) {
            self.own_vote_is_durable(now);
        }
    }

    /// Sends requests to all servers that have not responded. Lost requests are retried (§5.5).
    pub(super) fn send_vote_requests(&mut self, now: Instant) {
        let last_log_index = self.log.last_index();
        let last_log_term = self.log.last_term();
        let term = self.term();
        let heartbeat_interval = self.config.heartbeat_interval;
        let (request, votes) = match &mut self.role {
            RoleState::PreCandidate { votes, retry, .. } => {
                *retry = now + heartbeat_interval;
                let next_term = term.next();
                (Message::PreVote { next_term, last_log_index, last_log_term }, votes)
            }
            RoleState::Candidate { votes, retry, transfer, .. } => {
                *retry = now + heartbeat_interval;
                let transfer = *transfer;
                let request =
                    Message::RequestVote { term, last_log_index, last_log_term, transfer };
                (request, votes)
            }
            RoleState::Follower { .. } | RoleState::Leader(_) => return,
        };
        let is_pre_vote = matches!(request, Message::PreVote { .. });
        // A server that denied its pre-vote may have lost its leader since, so it is asked again.
        let answered: Vec<NodeId> =
            votes.iter().filter(|(_, yes)| **yes || !is_pre_vote).map(|(id, _)| *id).collect();
        let log_write = self.durability.awaited_for(last_log_index);
        for id in self.others() {
            if answered.contains(&id) {
                continue;
            }
            if is_pre_vote {
                self.send(id, request.clone());
            } else {
                // The voters judge the log that the request names, so a crash must not shorten it.
                self.send_after_vote(id, request.clone(), log_write);
            }
        }
    }

    /// Sends a message once this server's vote, and the write `also`, are on disk. A server that
    /// forgot its vote in a crash could vote twice in one term (§5.1).
    fn send_after_vote(&mut self, to: NodeId, message: Message, also: Option<WriteId>) {
        if self.has_bug(Bug::VoteBeforeDisk) {
            return self.send(to, message);
        }
        self.send_durably(to, message, also);
    }

    /// Counts the candidate's own vote, once it is on disk.
    pub(super) fn own_vote_is_durable(&mut self, now: Instant) {
        let is_durable = self.durability.done >= self.durability.hard_state;
        if !is_durable && !self.has_bug(Bug::VoteBeforeDisk) && !self.has_bug(Bug::ForgottenTerm) {
            return;
        }
        let id = self.id();
        let RoleState::Candidate { votes, .. } = &mut self.role else { return };
        if votes.insert(id, true).is_none() {
            self.count_votes(now);
        }
    }

    /// Handles the response to a request for a vote.
    pub(super) fn request_vote_reply(
        &mut self,
        now: Instant,
        from: NodeId,
        term: Term,
        granted: bool,
    ) {
        let current = self.term();
        let RoleState::Candidate { votes, .. } = &mut self.role else { return };
        // The voter may have given its vote of this term to another candidate.
        if term == current {
            votes.insert(from, granted);
            self.count_votes(now);
        }
    }

    /// Advances from pre-vote to election, or from election to leadership, if a quorum agrees.
    fn count_votes(&mut self, now: Instant) {
        let has_won = |votes: &BTreeMap<NodeId, bool>| {
            quorum(self.log.configuration(), |id| votes.get(&id) == Some(&true))
        };
        match &self.role {
            RoleState::PreCandidate { votes, .. } if has_won(votes) => self.pre_vote_won(now),
            // "If votes received from majority of servers: become leader" (figure 2).
            RoleState::Candidate { votes, .. } if has_won(votes) => self.become_leader(now),
            _ => {}
        }
    }

    /// Tries again after an election without a winner, unless a snapshot that was installed in the
    /// meantime has removed this server's vote.
    pub(super) fn election_timed_out(&mut self, now: Instant) {
        if self.is_sole_voter() && self.role() == Role::Candidate {
            // Only its own disk is late, and another term would need another write.
            let next = self.election_deadline(now);
            if let RoleState::Candidate { deadline, .. } = &mut self.role {
                *deadline = next;
            }
        } else if self.may_campaign() {
            self.start_pre_vote(now);
        } else {
            self.become_follower(now, self.term(), None);
        }
    }
}

/// The follower's side (figure 2, rules for all servers and for followers).
impl Raft {
    /// Becomes a follower, because of a newer term, a leader, or both.
    ///
    /// The vote of the current term is kept. A candidate has voted for itself; if it forgot that,
    /// it could help to elect a second leader.
    pub(super) fn become_follower(&mut self, now: Instant, term: Term, leader: Option<NodeId>) {
        assert!(term >= self.term(), "terms never go back");
        let is_new_term = term > self.term();
        let has_leader_changed = is_new_term || leader != self.known_leader();
        // Only a new term gives this server a new vote (Election Safety, figure 3).
        if is_new_term {
            self.set_hard_state(HardState { term, voted_for: None });
        }
        if self.has_bug(Bug::StepDownClearsVote) && self.role().is_candidate() {
            self.set_hard_state(HardState { term, voted_for: None });
        }
        if is_new_term || leader.is_some() {
            self.adaptive.timeouts.forget_rival();
        }
        if leader.is_some() {
            self.loyal_until = now + self.config.election_timeout.start;
        }
        // Without a leader the current timeout continues. Otherwise a server whose log is too old
        // to win could delay all other candidates.
        let deadline = match self.role {
            RoleState::Follower { deadline, .. }
            | RoleState::PreCandidate { deadline, .. }
            | RoleState::Candidate { deadline, .. }
                if leader.is_none() =>
            {
                deadline
            }
            _ => self.election_deadline(now),
        };
        self.become_role(RoleState::Follower { leader, deadline });
        self.hasten_sole_voter(now);
        if has_leader_changed {
            self.abandon_forwarded_reads();
        }
    }

    /// Changes the role. Requests that wait for a leader's answer are refused if it was the leader.
    fn become_role(&mut self, role: RoleState) {
        if let RoleState::Leader(old) = std::mem::replace(&mut self.role, role) {
            self.abandon_reads(old.reads);
            self.abandon_transfer(old.transfer);
        }
    }

    /// Returns the leader that this follower recognizes.
    pub(super) fn known_leader(&self) -> Option<NodeId> {
        if let RoleState::Follower { leader, .. } = &self.role { *leader } else { None }
    }

    /// Draws a new election timeout, and returns its end.
    pub(super) fn election_deadline(&mut self, now: Instant) -> Instant {
        self.drawn_timeout = self.random.duration(self.config.election_timeout.clone());
        now + self.drawn_timeout
    }

    /// Returns the time at which the election timer ends; `None` for a leader.
    pub(super) fn election_due(&self) -> Option<Instant> {
        match self.role {
            RoleState::Follower { deadline, .. }
            | RoleState::PreCandidate { deadline, .. }
            | RoleState::Candidate { deadline, .. } => {
                Some(deadline + self.growth_of(self.drawn_timeout))
            }
            RoleState::Leader(_) => None,
        }
    }

    /// Returns true if this server may become a candidate. Only voters may, and not during a
    /// [recovery](super::recovery).
    ///
    /// A voter whose vote is removed by an entry that it does not know to be committed may still
    /// become a candidate, because it may be the only server that can win (dissertation §4.2.2):
    ///
    /// 1. S2 and S3 have committed the joint entry that leaves S2 as the only voter.
    /// 2. S3 is the leader. It appends C_new = {S2}, and loses its leadership before S2 has the
    ///    entry.
    /// 3. S2's log still requires S3's vote. S3 denies it, because its own log is longer.
    ///
    /// So S3 becomes a candidate, wins with S2's vote alone, commits C_new, and steps down.
    pub(super) fn may_campaign(&self) -> bool {
        let has_vote = |configuration: &Configuration| {
            configuration.voters.contains(&self.id()) || configuration.outgoing.contains(&self.id())
        };
        let is_uncommitted = self.log.configuration_index() > self.commit_index;
        let may_still_be_needed = is_uncommitted && has_vote(self.log.configuration_before());
        (has_vote(self.log.configuration()) || may_still_be_needed) && self.recovery.is_none()
    }
}

/// Pre-vote, loyalty and check-quorum, which the dissertation adds.
impl Raft {
    /// Begins a pre-vote. The term stays, so a server that cannot win disturbs no leader.
    pub(super) fn start_pre_vote(&mut self, now: Instant) {
        if !self.may_campaign() || self.leading().is_some() {
            return;
        }
        if self.has_bug(Bug::NoPreVote) {
            self.campaign(now, false);
            return;
        }
        self.abandon_forwarded_reads();
        let deadline = self.election_deadline(now);
        let votes = BTreeMap::from([(self.id(), true)]);
        self.role = RoleState::PreCandidate { votes, retry: now, deadline };
        // The answers to the pings then arrive before the pre-votes, and set the timeouts in time.
        self.send_pings(now);
        self.send_vote_requests(now);
        self.count_votes(now);
    }

    /// Responds to a pre-vote request.
    pub(super) fn pre_vote(
        &mut self,
        now: Instant,
        from: NodeId,
        next_term: Term,
        last: (Term, LogIndex),
    ) {
        self.ask_for_recovery(from, false);
        // These are the conditions of a real vote, except that nothing is promised or stored.
        let is_new_term = next_term > self.term();
        let has_all_committed_entries = self.is_eligible(from, last);
        let granted = is_new_term && has_all_committed_entries && !self.is_loyal(now);

        let own_last = (self.log.last_term(), self.log.last_index());
        let is_better_candidate = (last, Reverse(from)) > (own_last, Reverse(self.id()));
        if granted && is_better_candidate {
            self.adaptive.timeouts.has_rival = true;
        }
        self.send(from, Message::PreVoteReply { term: self.term(), next_term, granted });
    }

    pub(super) fn pre_vote_reply(
        &mut self,
        now: Instant,
        from: NodeId,
        next_term: Term,
        granted: bool,
    ) {
        let expected = self.term().next();
        let RoleState::PreCandidate { votes, .. } = &mut self.role else { return };
        // An answer to an earlier pre-vote says nothing about the next term.
        if next_term == expected {
            votes.insert(from, granted);
            self.count_votes(now);
        }
    }

    fn pre_vote_won(&mut self, now: Instant) {
        if self.adaptive.yield_to_rival() {
            let deadline = self.election_deadline(now);
            self.role = RoleState::Follower { leader: None, deadline };
        } else {
            self.campaign(now, false);
        }
    }

    /// Returns true if this server leads, or has heard from a leader within the shortest election
    /// timeout (dissertation §4.2.3).
    fn is_loyal(&self, now: Instant) -> bool {
        let growth = match self.known_leader() {
            Some(_) => self.growth_of(self.config.election_timeout.start),
            None => Duration::ZERO,
        };
        self.leading().is_some() || now < self.loyal_until + growth
    }

    /// Returns true if `message` requests a vote against a leader that this server hears.
    pub(super) fn is_disruptive_vote_request(&self, now: Instant, message: &Message) -> bool {
        let Message::RequestVote { transfer, .. } = message else { return false };
        !transfer && self.is_loyal(now)
    }

    /// Steps down if no quorum has responded for an election timeout. The others may have elected
    /// another leader, and clients would wait for this one in vain (dissertation §6.2).
    pub(super) fn check_quorum(&mut self, now: Instant) {
        let commit_index = self.commit_index;
        let Some(leader) = self.leading_mut() else { return };
        let needed = commit_index.max(leader.first_of_term);
        leader.progress.values_mut().for_each(|progress| progress.note_waiting(now, needed));

        let absence = |id| self.absence_of(now, id);
        let roster = Roster::new(FaultModel::Crash, self.log.configuration(), absence);
        if !roster.has_quorum() && !self.has_bug(Bug::NoCheckQuorum) {
            self.become_follower(now, self.term(), None);
        }
    }

    /// Returns the reason why a leader should stop waiting for the member `id`.
    ///
    /// A [recovering](super::recovery) follower needs a leader to get its entries back. Once it has
    /// them, it may wait for ever for the answer of a dead voter, and its responses commit nothing.
    fn absence_of(&self, now: Instant, id: NodeId) -> Option<Absence> {
        let leader = self.leading()?;
        // The leader has no progress of its own.
        let progress = leader.progress.get(&id)?;
        let is_long_ago = |time| now.since(time) >= self.adaptive.response_timeout(id);
        // A new leader gives each follower a whole timeout for its first response.
        if is_long_ago(progress.last_heard.unwrap_or(leader.since)) {
            return Some(Absence::Silent);
        }
        let is_ignored = self.config.bugs.is(RepairBug::LeaderCountsRecoveringVoter);
        let is_stuck = progress.waiting_since.is_some_and(is_long_ago) && !is_ignored;
        is_stuck.then_some(Absence::Repairing)
    }
}

/// Elections that do not wait for a timeout: on request, after a hint, and of a sole voter.
impl Raft {
    /// Starts an election on request of an operator or a test. Loyal servers vote as well, as in a
    /// leadership transfer. Leases depend on loyalty, so with leases nothing may break it: a loyal
    /// server does not start the election, and other loyal servers deny their votes.
    pub(super) fn campaign_on_request(&mut self, now: Instant) {
        let has_leases = self.config.lease.is_some();
        if has_leases && self.is_loyal(now) {
            return;
        }
        self.campaign(now, !has_leases);
    }

    /// Shortens the election timeout after a hint that the leader of `term` has exited.
    pub(super) fn leader_exited(&mut self, now: Instant, term: Term) {
        let Some(leader) = self.known_leader() else { return };
        if term != self.term() {
            return;
        }
        // A wrong hint must not end the lease of a leader that is alive.
        if self.config.lease.is_none() {
            self.loyal_until = now;
        }
        let rank = self.log.configuration().voters.range(..self.id()).filter(|id| **id != leader);
        // Even the first one waits a little, until the others have had their hints.
        let delay = self.config.heartbeat_interval * (1 + 5 * rank.count() as u32) / 10;
        let sooner = self.loyal_until.max(now) + delay;
        self.become_follower(now, term, None);
        self.adaptive.meter.forget(leader);
        self.time_out_by(sooner);
    }

    /// Ends the election timeout of a sole voter that knows no leader.
    pub(super) fn hasten_sole_voter(&mut self, now: Instant) {
        if !matches!(self.role, RoleState::Follower { leader: None, .. }) || !self.is_sole_voter() {
            return;
        }
        // The leader that made this server the sole voter may still hold a lease.
        let Configuration { voters, outgoing, .. } = self.log.configuration_before();
        let had_peers = voters.union(outgoing).any(|id| *id != self.id());
        let is_bound = had_peers && self.config.lease.is_some();
        let sooner = if is_bound { self.loyal_until.max(now) } else { now };
        self.time_out_by(sooner);
    }

    /// Returns true if this server's own vote is a quorum.
    fn is_sole_voter(&self) -> bool {
        self.may_campaign() && quorum(self.log.configuration(), |id| id == self.id())
    }

    /// Ends a follower's election timer at `sooner`, unless it ends before.
    fn time_out_by(&mut self, sooner: Instant) {
        let is_sooner = self.election_due().is_some_and(|due| sooner < due);
        if is_sooner && let RoleState::Follower { deadline, .. } = &mut self.role {
            *deadline = sooner;
            self.drawn_timeout = Duration::ZERO;
        }
    }
}
