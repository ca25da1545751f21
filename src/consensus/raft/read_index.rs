//! Linearizable reads that do not write to the log (§8; dissertation §6.4).
//!
//! # Problem
//! A read does not change the state, so writing it to the log would be a waste. But a leader that
//! simply responds from its own state may have been deposed without knowing it, and return stale
//! data.
//!
//! # Rule
//! The leader serves a read in these steps:
//!
//! 1. It waits until the no-op entry of its term is committed. From then on its commit index is no
//!    older than that of any previous leader.
//! 2. It saves the current commit index, the *read index*, and begins a **round**: it sends
//!    heartbeats with a new round number to all servers.
//! 3. It waits until a quorum has responded to this round or a later one. This confirms that no
//!    other leader had been elected when the round began.
//! 4. The read may be served once the state machine has applied all entries up to the read index.
//!
//! Many reads share a round: reads that arrive during one wait for the next.
//!
//! **Followers** serve reads from their own state machines. A follower asks the leader for the read
//! index ([`ReadIndex`](Message::ReadIndex)), once for all waiting reads, and the leader handles
//! the request like a read of its own. The request has an identifier, so that the follower ignores
//! delayed responses to older requests, or to requests from before its restart. The request
//! itself shows that the follower was in the leader's term after the reads began. If the two form a
//! quorum, as in a group of three, no round is needed.
//!
//! **Leases** make rounds unnecessary most of the time. They are optional
//! ([`Config::lease`](crate::Config::lease)). A quorum that responded to a round is
//! loyal to this leader for the shortest election timeout ([`election`](super::election)). So no
//! other leader can be elected until that time has passed since the round *began*, and the leader
//! may serve reads without a round until then:
//!
//! ```text
//!   leader:     round 7 begins ─────────────── lease ends here, minus the clock error
//!                   │  heartbeat                        │
//!   follower:       └──► loyal from receipt on ─────────┼──►
//!                    response │                         │
//!   leader:                   ▼ the lease counts from the *sending*: the response may be slow
//! ```
//!
//! # What can go wrong
//! - A deposed leader serves a read:
//!   1. S1 leads and is cut off. The other servers elect S2, which commits `x = 2`.
//!   2. A client that still reaches S1 reads `x = 1`, although `x = 2` was already acknowledged.
//! - A new leader serves a read too early:
//!   1. S2 has just been elected. Its log has all committed entries, but it does not know yet which
//!      entries are committed. Its commit index may be older than the previous leader's.
//!   2. It serves a read at that index, and misses the last acknowledged write.
//! - A response to a heartbeat from before the read confirms nothing about the time after it.
//!
//! # Details
//! **Leases are the only place where safety depends on clocks.** When two clocks measure an
//! election timeout, they must not differ by more than the declared error. Three rules protect the
//! leases:
//! - A server that restarts has forgotten whether it is loyal to a leader. It therefore votes for
//!   no candidate during one shortest election timeout.
//! - A leader that transfers its leadership asks other servers to break their loyalty. It first
//!   gives up its lease.
//! - An election on request must not break loyalty, including that of the server that would become
//!   the candidate: its vote for itself counts like any other.
//!
//! **Responses to rounds contain only the term and the round number.** This is sufficient, because
//! a term has one leader, and a leader that restarts can lead only a later term.
//!
//! **With leases every heartbeat begins a round.** Later rounds may have begun before the responses
//! for a read's round arrive. They still confirm the read.
//!
//! **Learners and removed servers have no election timeout**, and never doubt their leader. Their
//! reads wait until the leader responds, or until the client gives up.
//!
//! # Scripts
//! - No-op entry: `a_read_waits_for_the_no_op`; `museum_read_before_noop` serves a stale read.
//! - Rounds: `a_cut_off_leader_serves_no_read`, `reads_share_a_round`,
//!   `a_round_is_confirmed_though_the_next_has_begun`; `museum_unconfirmed_reads` skips the round,
//!   and serves a stale read.
//! - Followers: `a_follower_serves_reads`, `a_question_to_a_deposed_leader_is_asked_anew`,
//!   `two_of_five_confirm_no_read`.
//! - Leases: `a_lease_ends_before_a_vote`, `a_restarted_voter_waits_with_leases`,
//!   `a_loyal_server_does_not_stand_on_request`; `museum_lease_from_answer` counts the lease from
//!   the response, and serves a stale read.

use std::time::Duration;

use super::message::{Message, ReadContext};
use super::parts::pending_reads::{PendingReads, ReadOrigin};
use super::quorum::{quorum, reached};
use super::state::{Leader, Raft, RoleState};
use crate::{Consensus, Effect, Refusal};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term};

/// The leader's side.
impl Raft {
    /// Handles a client's read.
    pub(super) fn read(&mut self, now: Instant, ticket: RequestId) {
        if self.leading().is_none() {
            self.forward_read(now, ticket);
        } else if !self.accept_read(now, ReadOrigin::Client(ticket)) {
            self.refuse(ticket, Refusal::Busy);
        }
    }

    /// Handles a follower's request for the read index. It gets no response if there are too many
    /// reads; the follower then retries.
    pub(super) fn read_index(
        &mut self,
        now: Instant,
        from: NodeId,
        term: Term,
        context: ReadContext,
    ) {
        // A request of an earlier term does not show that its sender still follows this leader.
        if term == self.term() {
            self.accept_read(now, ReadOrigin::Follower(from, context));
        }
    }

    /// Accepts a read. Returns false if too many are waiting.
    fn accept_read(&mut self, now: Instant, reader: ReadOrigin) -> bool {
        let Some(leader) = self.leading() else { return false };

        // A new leader has all committed entries, but does not know which they are until it has
        // committed one of its own term (§8).
        let knows_commit_index = self.commit_index >= leader.first_of_term;

        // Another leader may have been elected, and have acknowledged newer writes (§8). Two things
        // rule that out without a round: a lease, and a follower's own request. That follower was
        // in this term after the read began, and two servers may be a quorum.
        let has_lease = leader.reads.has_lease(now);
        let has_quorum_with_reader = match reader {
            ReadOrigin::Follower(follower, _) => {
                quorum(self.log.configuration(), |id| id == follower || id == self.id())
            }
            ReadOrigin::Client(_) => false,
        };
        let mut is_still_leader = has_lease || has_quorum_with_reader;
        if self.has_bug(Bug::UnconfirmedReads) {
            is_still_leader = true;
        }

        if knows_commit_index && is_still_leader {
            self.serve(self.commit_index, [reader]);
            return true;
        }
        if leader.reads.pending() >= self.config.max_pending_reads {
            return false;
        }
        // A round that began before this read confirms nothing about it, so it waits for the next.
        let Some(leader) = self.leading_mut() else { return false };
        leader.reads.add(reader);
        self.start_round(now);
        true
    }

    /// Begins a round for the waiting reads, unless another round is in progress or the no-op is
    /// not committed.
    pub(super) fn start_round(&mut self, now: Instant) {
        let Some(Leader { reads, first_of_term, .. }) = self.leading() else { return };
        if !reads.needs_round() {
            return;
        }
        // An older commit index could miss a write that the previous leader has acknowledged (§8).
        let knows_commit_index = self.commit_index >= *first_of_term;
        if !knows_commit_index && !self.has_bug(Bug::ReadBeforeNoop) {
            return;
        }
        let Raft { role: RoleState::Leader(leader), config, .. } = self else { return };
        leader.reads.begin(now, config.lease.is_some());
        leader.reads.join_round(self.commit_index);
        self.send_heartbeats();
        // A sole voter needs no response.
        self.confirm_reads(now);
    }

    /// Begins a round with each heartbeat if leases are enabled, so that the lease continues
    /// without reads.
    pub(super) fn begin_lease_round(&mut self, now: Instant) {
        if self.config.lease.is_some()
            && let Some(leader) = self.leading_mut()
        {
            leader.reads.begin(now, true);
        }
    }

    /// Serves the reads of the current round once a quorum has answered it.
    pub(super) fn confirm_reads(&mut self, now: Instant) {
        let lease_length = self.lease_length();
        let counts_from_answer = self.has_bug(Bug::LeaseFromAnswer);
        let Raft { role: RoleState::Leader(leader), log, config, .. } = self else { return };
        let Leader { progress, reads, .. } = &mut **leader;
        let answered_by = |id| match progress.get(&id) {
            Some(progress) => progress.acknowledged_round,
            None if id == config.id => reads.newest_round(),
            None => 0,
        };
        // A quorum was still in this term after this round began, so no other leader had been
        // elected by then (dissertation §6.4).
        let confirmed = reached(log.configuration(), answered_by);

        if let Some(length) = lease_length {
            // The lease counts from the start of the round. The followers have been loyal since
            // they received it, which may be long before their responses arrive.
            let is_new = reads.extend_lease(confirmed, length);
            if counts_from_answer && is_new {
                reads.set_lease(now + length);
            }
        }
        // With leases, later rounds have often begun before the responses arrive. They confirm this
        // one, too.
        if let Some(round) = reads.take_confirmed(confirmed) {
            self.serve(round.at, round.readers);
            self.start_round(now);
        }
    }

    fn lease_length(&self) -> Option<Duration> {
        let lease = self.config.lease?;
        Some(self.config.election_timeout.start.saturating_sub(lease.clock_error))
    }

    fn serve(&mut self, at: LogIndex, readers: impl IntoIterator<Item = ReadOrigin>) {
        assert!(at <= self.commit_index, "a read sees only committed entries");
        let term = self.term();
        for reader in readers {
            match reader {
                ReadOrigin::Client(ticket) => self.effect(Effect::ServeRead { ticket, at }),
                ReadOrigin::Follower(id, context) => {
                    self.send(id, Message::ReadIndexReply { term, context, at });
                }
            }
        }
    }

    /// Refuses all waiting reads after the leadership has ended. Clients retry at the new leader.
    pub(super) fn abandon_reads(&mut self, reads: PendingReads) {
        let leader = self.leader();
        for reader in reads.into_readers() {
            if let ReadOrigin::Client(ticket) = reader {
                self.refuse(ticket, Refusal::NotLeader { leader });
            }
        }
    }
}

/// The follower's side.
impl Raft {
    fn forward_read(&mut self, now: Instant, ticket: RequestId) {
        let leader = self.leader();
        if leader.is_none() {
            self.refuse(ticket, Refusal::NotLeader { leader });
        } else if self.forwarded_reads.pending() >= self.config.max_pending_reads {
            self.refuse(ticket, Refusal::Busy);
        } else {
            self.forwarded_reads.add(ticket);
            self.request_read_index(now);
        }
    }

    /// Sends a request for all waiting reads, unless one is in flight.
    fn request_read_index(&mut self, now: Instant) {
        let Some(to) = self.leader() else { return };
        if self.forwarded_reads.needs_request() {
            let context = self.forwarded_reads.open_request(now + self.read_retry_interval());
            self.send_read_index(to, context);
        }
    }

    /// The leader takes the request as proof that this server has voted in no later term. A
    /// [recovering](super::recovery) server cannot know that. Even the answers of all voters that
    /// its log names prove nothing, because it may have lost a change of the members.
    fn send_read_index(&mut self, leader: NodeId, context: ReadContext) {
        if self.recovery.is_none() {
            self.send(leader, Message::ReadIndex { term: self.term(), context });
        }
    }

    /// Returns the time after which a follower repeats its request.
    fn read_retry_interval(&self) -> Duration {
        let timing = self.known_leader().and_then(|leader| self.peer_timing(leader));
        let heartbeat = self.config.heartbeat_interval;
        timing.map_or(heartbeat, |timing| timing.loss_timeout.min(heartbeat))
    }

    /// Retries the current request when it is due: it or its response may be lost.
    pub(super) fn retry_read_index(&mut self, now: Instant) {
        if self.forwarded_reads.ask_again_at().is_some_and(|due| now >= due)
            && let Some(context) = self.forwarded_reads.postpone(now + self.read_retry_interval())
            && let Some(to) = self.leader()
        {
            self.send_read_index(to, context);
        }
    }

    /// Handles the leader's response.
    pub(super) fn read_index_reply(
        &mut self,
        now: Instant,
        from: NodeId,
        term: Term,
        context: ReadContext,
        at: LogIndex,
    ) {
        if term != self.term() || self.leader() != Some(from) {
            return;
        }
        // The response to an earlier request may have an index from before these reads began.
        let Some(readers) = self.forwarded_reads.take_answered(context) else { return };
        // A leader that responds by its lease has sent no heartbeat with this commit index.
        self.learn_commit_index(at, LogIndex(0));
        readers.into_iter().for_each(|ticket| self.effect(Effect::ServeRead { ticket, at }));
        self.request_read_index(now);
    }

    /// Refuses all waiting reads after the leader has changed. Clients retry at the new leader.
    pub(super) fn abandon_forwarded_reads(&mut self) {
        let leader = self.leader();
        for ticket in self.forwarded_reads.take_all() {
            self.refuse(ticket, Refusal::NotLeader { leader });
        }
    }
}
