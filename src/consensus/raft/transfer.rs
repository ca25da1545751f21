//! Leadership transfer (dissertation §3.10).
//!
//! # Problem
//! A leader that is about to be stopped or removed could simply become silent. Then the cluster,
//! and all clients, would wait for an election timeout. An operator may also want a different
//! server to lead.
//!
//! # Rule
//! 1. The leader stops accepting client commands, and holds new ones back.
//! 2. It replicates to the target until the target's log is identical to its own, and durable.
//! 3. It sends [`TimeoutNow`](Message::TimeoutNow). The target starts an election immediately,
//!    without waiting for its election timeout and without a pre-vote.
//! 4. The target's request for votes contains a newer term, which deposes the old leader.
//!
//! ```text
//!  S1 leader of term 4 ─ AppendEntries ─► ◄─ matched ─ TimeoutNow ─►                  follower
//!  S2 follower                                                RequestVote 5 ─► leader of term 5
//! ```
//!
//! If this server remains the leader, it then processes the held commands. Otherwise it refuses
//! them, and clients can safely send them to the new leader.
//!
//! # What can go wrong
//! - The target lacks entries. No server votes for it, and the election was for nothing. The leader
//!   therefore replicates to it first.
//! - New entries arrive faster than the target can store them, so it never catches up. The leader
//!   therefore holds commands back.
//! - The target is dead, and the leader would hold commands forever. It therefore gives up after an
//!   election timeout, and continues as leader.
//! - Loyal servers ignore the target's request for votes ([`election`](super::election)). The
//!   request therefore says that the leader wants the election.
//!
//! # Details
//! TimeoutNow may be lost, so the leader repeats it with each heartbeat. It may also arrive after
//! the leader has given up, and still depose the leader. So a leader that has sent TimeoutNow
//! serves no further reads by its lease, until it is elected again
//! ([`read_index`](super::read_index)).
//!
//! With fixed timeouts, the leader notices a lost request to the target only after an election
//! timeout ([`progress`](super::progress)). By then it has given up, and the operator must try
//! again.
//!
//! # Scripts
//! `a_transfer_waits_for_the_target_to_catch_up`, `a_transfer_to_the_dead_is_abandoned`. In
//! `museum_transfer_to_lagging` the leader sends TimeoutNow immediately, and accepts commands
//! meanwhile: the group has no leader until an election timeout passes, which a transfer is meant
//! to avoid.

use std::time::Duration;

use super::message::Message;
use super::parts::transfer::Transfer;
use super::state::{Raft, RoleState};
use crate::{Consensus, Proposal, Refusal};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, NodeId, RequestId, Term};

impl Raft {
    /// Handles a request to transfer the leadership to `to`, or to the best other voter.
    pub(super) fn transfer(&mut self, now: Instant, ticket: RequestId, to: Option<NodeId>) {
        match self.transfer_target(now, to) {
            Ok(target) => {
                self.adaptive.handover.choice = to.map(|id| (id, self.term().next()));
                self.begin_transfer(now, Some(ticket), target, self.config.election_timeout.end);
            }
            Err(why) => self.refuse(ticket, why),
        }
    }

    fn transfer_target(&self, now: Instant, to: Option<NodeId>) -> Result<NodeId, Refusal> {
        let Some(leader) = self.leading() else {
            return Err(Refusal::NotLeader { leader: self.leader() });
        };
        if leader.transfer.is_some() {
            return Err(Refusal::ChangeUnderWay);
        }
        let invalid = |why: String| Err(Refusal::Invalid(why));
        match to {
            Some(to) if to == self.id() => invalid(format!("node {to} is already the leader")),
            Some(to) if !self.log.configuration().voters.contains(&to) => {
                invalid(format!("node {to} is not a voter, and only a voter can lead"))
            }
            Some(to) => Ok(to),
            None => self
                .best_successor(now)
                .map_or_else(|| invalid("no other voter has responded recently".into()), Ok),
        }
    }

    /// Returns the most advanced of the [fast](super::handover) voters that respond.
    pub(super) fn best_successor(&self, now: Instant) -> Option<NodeId> {
        let leader = self.leading()?;
        let voters = self.log.configuration().voters.iter().copied();
        let mut candidates = voters.filter(|id| self.responds(now, *id)).collect();
        let has_caught_up = |id| {
            let progress = &leader.progress[&id];
            progress.match_index >= self.commit_index
                || progress.has_caught_up(now, self.adaptive.response_timeout(id))
        };
        if self.adaptive.is_enabled {
            self.adaptive.keep_fastest(&mut candidates, has_caught_up);
        }
        candidates.into_iter().max_by_key(|id| leader.progress[id].match_index)
    }

    /// Returns true if the follower `id` has responded recently, and is not recovering.
    pub(super) fn responds(&self, now: Instant, id: NodeId) -> bool {
        let progress = self.leading().and_then(|leader| leader.progress.get(&id));
        let heard =
            progress.filter(|peer| peer.counted_index.is_none()).and_then(|peer| peer.last_heard);
        heard.is_some_and(|heard| now.since(heard) < self.adaptive.response_timeout(id))
    }

    /// Begins a transfer. `ticket` is `None` for a [handover](super::handover).
    pub(super) fn begin_transfer(
        &mut self,
        now: Instant,
        ticket: Option<RequestId>,
        to: NodeId,
        timeout: Duration,
    ) {
        assert_ne!(to, self.id(), "a leader is never its own successor");
        let deadline = now + timeout;
        let Some(leader) = self.leading_mut() else { return };
        assert!(leader.transfer.is_none(), "a second transfer would drop the held commands");
        leader.transfer = Some(Transfer::new(to, ticket, deadline));
        self.maybe_send_timeout_now(to);
        self.replicate_to(now, to);
    }

    /// Sends TimeoutNow to `id`, if it is the target and has all entries.
    pub(super) fn maybe_send_timeout_now(&mut self, id: NodeId) {
        let Raft { role: RoleState::Leader(leader), log, config, .. } = self else { return };
        if leader.transfer.as_ref().is_none_or(|transfer| transfer.to != id) {
            return;
        }
        // The voters would refuse a target that lacks entries (§5.4.1).
        let progress = leader.progress.get(&id);
        let has_all_entries = progress.is_some_and(|peer| peer.match_index == log.last_index());
        if !has_all_entries && !config.bugs.is(Bug::TransferToLagging) {
            return;
        }
        // Loyal servers will vote for the target, so their loyalty no longer protects a read.
        leader.reads.forfeit_lease();
        self.send(id, Message::TimeoutNow { term: self.term() });
    }

    /// Repeats TimeoutNow, or gives up. Called with each heartbeat.
    pub(super) fn maintain_transfer(&mut self, now: Instant) {
        let Some(transfer) = self.leading().and_then(|leader| leader.transfer.as_ref()) else {
            return;
        };
        let to = transfer.to;
        let is_handover = transfer.ticket.is_none();
        let responds = self.responds(now, to);
        // Commands wait meanwhile, so only a target that responds gets the time by which the
        // timeouts have grown.
        let growth = self.growth_of(self.config.election_timeout.end);
        let deadline = if responds { transfer.deadline + growth } else { transfer.deadline };
        if now < deadline {
            self.maybe_send_timeout_now(to);
        } else if is_handover && responds {
            self.resign(now);
        } else {
            self.cancel_transfer(now);
        }
    }

    /// Steps down because the links are too slow to bring a successor up to date. This is as safe
    /// as a crash: only a server with all committed entries can win the election (§5.4.1).
    fn resign(&mut self, now: Instant) {
        self.leave(now);
        // This server has the longest log, and would win again if it campaigned first.
        if let RoleState::Follower { deadline, .. } = &mut self.role {
            *deadline = *deadline + self.config.election_timeout.end;
        }
    }

    /// Continues as the leader, with the commands that were held back.
    fn cancel_transfer(&mut self, now: Instant) {
        let Some(transfer) = self.leading_mut().and_then(|leader| leader.transfer.take()) else {
            return;
        };
        if let Some(ticket) = transfer.ticket {
            self.refuse(ticket, Refusal::TransferFailed { to: transfer.to });
        }
        self.propose(now, transfer.into_held());
    }

    /// Refuses the held commands after the leadership has ended. The request for the transfer gets
    /// no response: its outcome shows in who leads next.
    pub(super) fn abandon_transfer(&mut self, transfer: Option<Transfer>) {
        let held = transfer.map(Transfer::into_held).unwrap_or_default();
        for Proposal { ticket, .. } in held {
            self.refuse(ticket, Refusal::NotLeader { leader: None });
        }
    }

    /// Starts an election on request of the leader.
    pub(super) fn timeout_now(&mut self, now: Instant, from: NodeId, term: Term) {
        // This election overrides the voters' loyalty, on which a leader's lease relies. So only
        // the current leader may ask for it, which has given up its lease.
        if term == self.term() && self.leader() == Some(from) {
            self.send_pings(now);
            self.campaign(now, true);
        }
    }
}
