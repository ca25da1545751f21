//! Expiry of leases.
//!
//! # The problem
//! A lease ends when its time has passed, but the entries of the log do not contain the time. So a
//! replica must declare the lease expired, and it may be wrong. For example, a leader that was
//! paused may not know that another node leads, and does not know of the keep-alives that the other
//! node accepted.
//!
//! # The rule
//! The leader keeps each lease's [deadline](super::lease_deadlines) on its own clock. It starts
//! when it applies the first entry of its term, because it then knows all leases that earlier
//! leaders left. It gives every lease its full time again, or the time that a checkpoint records.
//! It loads [`LOAD_BATCH`] leases per turn. Otherwise the leader of a million leases would be
//! silent for a second and would be deposed. Until all are loaded, keep-alives wait. When a
//! deadline has passed, the leader has its leadership confirmed, as for a read, and proposes to
//! revoke the lease.
//!
//! A leader acknowledges a keep-alive only if its leadership was confirmed after the request
//! arrived. The lease then lasts from the time of the confirmation: see
//! [`lease_keep_alive`](super::lease_keep_alive). No lease ends before its time has passed since
//! the *call* of the last acknowledged keep-alive. There are three cases:
//!
//! - *The same leader* acknowledged the keep-alive. It moved the deadline first. If it had already
//!   proposed to revoke the lease, it answers the keep-alive only after the result of that proposal
//!   is known.
//! - *An earlier leader* acknowledged it, for example the leader of term 4, while this one leads
//!   term 5. The quorum that confirmed term 4 after the call and the quorum that elected the leader
//!   of term 5 have a server in common. That server confirmed first, because it would have refused
//!   in term 5. So the call is older than the leadership of term 5, in which every lease got its
//!   time again.
//! - *A later leader* acknowledged it, for example the leader of term 6. It serves no request
//!   before it has applied an entry of its own term. A revocation proposed in term 5 is in the log
//!   before that entry, or not at all. So either it was applied and the lease was gone, or it never
//!   will be.
//!
//! # Leases with the same ID
//! A client may revoke a lease and grant another one with the same ID while an expiry is in flight:
//! 1. A client's revocation of lease 7 is in the log, but not applied.
//! 2. The lease expires. The leader also proposes to revoke it.
//! 3. A grant of a new lease 7 was logged between the two.
//!
//! The second revocation would then end a lease that has only just begun. So a client's revocation
//! counts like the leader's own: while one is in flight, the leader proposes no other. The leader
//! always knows whether one is in flight, because the core reports for each proposal whether it is
//! in the log.
//!
//! # Checkpoints
//! If leaders change often, a lease of an hour that starts again with each leader would never end.
//! So the leader writes a checkpoint ([`LeaseCheckpoint`](Operation::LeaseCheckpoint)) every five
//! minutes for each lease with more than five minutes left. One entry holds many checkpoints. The
//! leader clears the checkpoint before it acknowledges a keep-alive. Otherwise the next leader
//! would use it.
//!
//! # Caveats
//! Deadlines depend on the leader's clock: if it runs twice as fast as the client's, a lease lasts
//! half as long. After a change of leader a lease may end too late, by its full time or by
//! [`CHECKPOINT_INTERVAL`](super::lease_deadlines::CHECKPOINT_INTERVAL). At most a thousand leases
//! per second end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::ActiveReplica;
use super::lease_deadlines::LeaseDeadlines;
use crate::kv::{AlarmKind, Command, LeaseCheckpoint, Operation, OperationResult, Outcome};
use crate::storage::Disk;
use kvraft_consensus::types::{Instant, LeaseId, LogIndex, RequestId, Revision, Term};
use kvraft_consensus::{Consensus, Input};

/// Number of leases that may end at once, and the pause before the next ones. This allows a
/// thousand per second, as in etcd.
const EXPIRY_BATCH: usize = 100;
const BATCH_INTERVAL: Duration = Duration::from_millis(100);

/// Number of leases whose deadlines a new leader loads in one turn, which takes a millisecond or
/// two.
pub const LOAD_BATCH: usize = 2048;

/// Number of revocations in flight above which no more are proposed.
const MAX_REVOKING: usize = 1000;

/// Delay before the next attempt if a proposal is impossible, for example because the log has no
/// room or this node is stopping.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Maximum number of leases in one checkpoint entry, as in etcd.
const MAX_CHECKPOINTS: usize = 1000;

/// State of the leases on a leader. It is empty on all other replicas.
#[derive(Clone, Debug, Default)]
pub struct Lessor {
    /// Term in which this replica leads.
    term: Option<Term>,
    /// Deadlines of all leases, once everything that earlier leaders left is applied.
    pub(super) deadlines: Option<LeaseDeadlines>,
    /// Deadlines loaded so far, up to and including this lease, until all are loaded.
    pub(super) loading: Option<(LeaseDeadlines, LeaseId)>,
    /// Progress of ending the expired leases.
    expiry: Expiry,
    /// Earliest times for the next revocations, the next checkpoints, and any proposal at all.
    revoke_at: Instant,
    checkpoint_at: Instant,
    retry_at: Instant,
    /// Proposals that may not be in the log yet.
    proposed: BTreeMap<RequestId, LeaseProposal>,
    /// Proposals that are in the log but not applied.
    logged: BTreeMap<LogIndex, LeaseProposal>,
    /// Number of revocations in flight for each lease, including those of clients.
    pub(super) revoking: BTreeMap<LeaseId, u32>,
    pub(super) checkpointing: BTreeMap<LeaseId, PendingCheckpoints>,
    /// Leases whose checkpoints must be cleared.
    pub(super) to_clear: BTreeSet<LeaseId>,
    /// Keep-alives that wait for a decision about their lease.
    pub(super) waiting: BTreeMap<LeaseId, Vec<RequestId>>,
    /// Leases about which a decision has been made.
    decided: BTreeSet<LeaseId>,
}

/// Progress of ending expired leases.
#[derive(Clone, Debug, Default)]
enum Expiry {
    #[default]
    Idle,
    /// Waits until a quorum confirms that this replica leads.
    Confirming { ticket: RequestId, leases: Vec<LeaseId> },
    /// The leadership is confirmed. Earlier keep-alives have been handled once `at` is applied.
    Confirmed { at: LogIndex, leases: Vec<LeaseId> },
}

/// Proposal that concerns leases.
#[derive(Clone, Debug)]
enum LeaseProposal {
    Revoke { id: LeaseId, expired: bool },
    Checkpoint(Vec<LeaseId>),
}

/// Checkpoints of a lease that are in flight.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PendingCheckpoints {
    count: u32,
    /// True if the last of them clears the previous checkpoint.
    pub clears: bool,
}

impl Lessor {
    /// Returns the deadlines, or those loaded so far.
    fn known(&mut self) -> Option<&mut LeaseDeadlines> {
        let Lessor { deadlines, loading, .. } = self;
        deadlines.as_mut().or(loading.as_mut().map(|(deadlines, _)| deadlines))
    }

    /// Records that a proposal is in the log.
    pub fn accepted(&mut self, ticket: RequestId, index: LogIndex) {
        if let Some(proposal) = self.proposed.remove(&ticket) {
            self.logged.insert(index, proposal);
        }
    }

    fn begin_revocation(&mut self, ticket: RequestId, id: LeaseId, expired: bool) {
        self.proposed.insert(ticket, LeaseProposal::Revoke { id, expired });
        *self.revoking.entry(id).or_default() += 1;
        if let Some(deadlines) = &mut self.deadlines {
            deadlines.set_ending(id, true);
        }
    }

    fn begin_checkpoint(&mut self, ticket: RequestId, ids: Vec<LeaseId>, clears: bool) {
        for id in &ids {
            let pending = self.checkpointing.entry(*id).or_default();
            (pending.count, pending.clears) = (pending.count + 1, clears);
        }
        self.proposed.insert(ticket, LeaseProposal::Checkpoint(ids));
    }

    /// Handles a proposal that was applied or never will be. Requests that wait for it are answered
    /// at the end of the turn.
    fn finish_proposal(&mut self, proposal: &LeaseProposal) {
        match proposal {
            LeaseProposal::Revoke { id, .. } => {
                let left = self.revoking.get(id).map_or(0, |count| count - 1);
                match left {
                    0 => drop(self.revoking.remove(id)),
                    _ => drop(self.revoking.insert(*id, left)),
                }
                if let Some(deadlines) = self.deadlines.as_mut().filter(|_| left == 0) {
                    deadlines.set_ending(*id, false);
                }
                self.decided.insert(*id);
            }
            LeaseProposal::Checkpoint(ids) => {
                for id in ids {
                    let pending = self.checkpointing.get(id).copied().unwrap_or_default();
                    match pending.count.saturating_sub(1) {
                        0 => drop(self.checkpointing.remove(id)),
                        count => drop(
                            self.checkpointing.insert(*id, PendingCheckpoints { count, ..pending }),
                        ),
                    }
                    self.decided.insert(*id);
                }
            }
        }
    }
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Time at which this replica must handle its leases next, if it leads.
    pub(super) fn leases_deadline(&self) -> Option<Instant> {
        if let Some((deadlines, _)) = &self.lessor.loading {
            return Some(deadlines.seen());
        }
        let Lessor { deadlines, expiry, revoke_at, checkpoint_at, retry_at, .. } = &self.lessor;
        let deadlines = deadlines.as_ref()?;
        let is_idle = matches!(expiry, Expiry::Idle);
        let end = deadlines.next_end().filter(|_| is_idle).map(|end| end.max(*revoke_at));
        let checkpoint =
            deadlines.next_checkpoint().map(|checkpoint| checkpoint.max(*checkpoint_at));
        [end, checkpoint].into_iter().flatten().min().map(|next| next.max(*retry_at))
    }

    /// Ends expired leases, writes checkpoints and answers waiting requests, if this replica leads.
    pub(super) fn maintain_leases(&mut self, now: Instant) {
        if !self.tick_lessor(now) && !self.load_deadlines(now) {
            return;
        }
        self.answer_decided(now);
        if now < self.lessor.retry_at {
            return;
        }
        self.confirm_for_expiry(now);
        self.expire_leases(now);
        self.clear_checkpoints(now);
        self.checkpoint_leases(now);
    }

    /// True if this replica leads and knows the deadlines of all leases. Their time is then counted
    /// up to `now`.
    pub(super) fn tick_lessor(&mut self, now: Instant) -> bool {
        let leads = self.core.leader() == Some(self.id);
        let term = leads.then(|| self.core.checkpoint().term);
        if self.lessor.term != term {
            let Lessor { waiting, .. } =
                std::mem::replace(&mut self.lessor, Lessor { term, ..Lessor::default() });
            for ticket in waiting.into_values().flatten() {
                self.retry_with_next_leader(ticket);
            }
        }
        if !leads {
            return false;
        }
        let Some(deadlines) = &mut self.lessor.deadlines else { return false };
        deadlines.pass(now);
        true
    }

    /// Loads the deadlines of more leases, if this replica leads and has applied everything that
    /// earlier leaders left. Returns true if all are loaded.
    fn load_deadlines(&mut self, now: Instant) -> bool {
        let is_up_to_date = self.lessor.term == Some(self.applied_term);
        if self.installing.is_some() || !is_up_to_date {
            return false;
        }
        let begin = || (LeaseDeadlines::starting_at(now), LeaseId(0));
        let (mut deadlines, mut last) = self.lessor.loading.take().unwrap_or_else(begin);
        deadlines.pass(now);
        let mut rest = self.machine.leases_after(last);
        for lease in rest.by_ref().take(LOAD_BATCH) {
            let left = if lease.remaining > 0 { lease.remaining } else { lease.granted };
            deadlines.renew(lease.id, Duration::from_secs(left));
            last = lease.id;
        }
        if rest.next().is_some() {
            self.lessor.loading = Some((deadlines, last));
            return false;
        }
        self.lessor.revoking.keys().for_each(|id| deadlines.set_ending(*id, true));
        self.lessor.deadlines = Some(deadlines);
        self.lessor.decided.extend(self.lessor.waiting.keys());
        true
    }

    /// True if this replica leads and is still loading the deadlines.
    pub(super) fn is_loading_leases(&self) -> bool {
        self.lessor.term.is_some() && self.lessor.deadlines.is_none()
    }

    /// Records a client's revocation, which this replica is about to propose as the leader.
    pub(super) fn on_client_revoke(&mut self, now: Instant, ticket: RequestId, id: LeaseId) {
        self.tick_lessor(now);
        self.lessor.begin_revocation(ticket, id, false);
    }

    /// Handles the core's refusal of `ticket`. Returns true if `ticket` belongs to this replica
    /// itself.
    pub(super) fn lease_refused(&mut self, now: Instant, ticket: RequestId) -> bool {
        if matches!(self.lessor.expiry, Expiry::Confirming { ticket: it, .. } if it == ticket) {
            self.lessor.expiry = Expiry::Idle;
            self.lessor.revoke_at = now + BATCH_INTERVAL;
            return true;
        }
        let Some(proposal) = self.lessor.proposed.remove(&ticket) else { return false };
        self.lessor.finish_proposal(&proposal);
        self.lessor.revoke_at = now + BATCH_INTERVAL;
        !matches!(proposal, LeaseProposal::Revoke { expired: false, .. })
    }

    /// Handles the confirmation by a quorum for `ticket`. Returns true if an expiry requested it.
    pub(super) fn expiry_confirmed(&mut self, ticket: RequestId, at: LogIndex) -> bool {
        match &mut self.lessor.expiry {
            Expiry::Confirming { ticket: it, leases } if *it == ticket => {
                let leases = std::mem::take(leases);
                self.lessor.expiry = Expiry::Confirmed { at, leases };
                true
            }
            _ => false,
        }
    }

    /// Requests a confirmation of the leadership if leases have expired.
    fn confirm_for_expiry(&mut self, now: Instant) {
        let Lessor { deadlines, expiry, revoking, revoke_at, .. } = &self.lessor;
        let is_idle = matches!(expiry, Expiry::Idle) && now >= *revoke_at;
        let Some(deadlines) = deadlines.as_ref().filter(|_| is_idle) else { return };
        let leases: Vec<_> = deadlines.expired().take(EXPIRY_BATCH).collect();
        if leases.is_empty() {
            return;
        }
        if revoking.len() > MAX_REVOKING {
            self.lessor.revoke_at = now + BATCH_INTERVAL;
            return;
        }
        // Revocations are refused while this alarm is raised.
        if self.machine.cluster_info().is_raised(AlarmKind::Corrupt) {
            self.lessor.revoke_at = now + RETRY_DELAY;
            return;
        }
        let ticket = self.pending.next_id();
        self.lessor.expiry = Expiry::Confirming { ticket, leases };
        self.step(now, Input::Read { ticket });
    }

    /// Proposes to revoke the expired leases, except those renewed since the confirmation was
    /// requested.
    fn expire_leases(&mut self, now: Instant) {
        let Expiry::Confirmed { at, leases } = &mut self.lessor.expiry else { return };
        if self.machine.applied_index() < *at {
            return;
        }
        let leases = std::mem::take(leases);
        self.lessor.expiry = Expiry::Idle;
        self.lessor.revoke_at = now + BATCH_INTERVAL;
        for id in leases {
            if !self.lessor.deadlines.as_ref().is_some_and(|deadlines| deadlines.is_over(id)) {
                continue;
            }
            match self.propose_internal(Operation::LeaseRevoke { id }) {
                Some(ticket) => self.lessor.begin_revocation(ticket, id, true),
                None => {
                    self.lessor.retry_at = now + RETRY_DELAY;
                    return;
                }
            }
        }
    }

    /// Clears the checkpoints of leases that are kept alive.
    fn clear_checkpoints(&mut self, now: Instant) {
        let to_clear = self.lessor.to_clear.iter().take(MAX_CHECKPOINTS);
        let ids: Vec<_> = to_clear.copied().collect();
        if ids.is_empty() {
            return;
        }
        let cleared = ids.iter().map(|id| LeaseCheckpoint { id: *id, remaining: 0 }).collect();
        match self.propose_internal(Operation::LeaseCheckpoint(cleared)) {
            Some(ticket) => {
                for id in &ids {
                    self.lessor.to_clear.remove(id);
                }
                self.lessor.begin_checkpoint(ticket, ids, true);
            }
            None => self.lessor.retry_at = now + RETRY_DELAY,
        }
    }

    /// Writes checkpoints with the remaining time of long leases.
    fn checkpoint_leases(&mut self, now: Instant) {
        let is_time = now >= self.lessor.checkpoint_at;
        let Some(deadlines) = self.lessor.deadlines.as_mut().filter(|_| is_time) else { return };
        let checkpoints = deadlines.take_checkpoints(MAX_CHECKPOINTS);
        if checkpoints.is_empty() {
            return;
        }
        let ids = checkpoints.iter().map(|checkpoint| checkpoint.id).collect();
        match self.propose_internal(Operation::LeaseCheckpoint(checkpoints)) {
            Some(ticket) => {
                self.lessor.begin_checkpoint(ticket, ids, false);
                self.lessor.checkpoint_at = now + BATCH_INTERVAL;
            }
            None => self.lessor.retry_at = now + RETRY_DELAY,
        }
    }

    /// Updates the leases after the entry at `index` was applied.
    pub(super) fn lease_applied(
        &mut self,
        now: Instant,
        (index, term): (LogIndex, Term),
        command: &[u8],
        outcome: Option<&Outcome>,
    ) {
        let effect = outcome.map(|outcome| &outcome.effect);
        let is_granted = effect == Some(&OperationResult::LeaseGranted);
        self.counters.leases_granted += u64::from(is_granted);
        let is_revoked = matches!(effect, Some(OperationResult::LeaseRevoked { .. }));
        self.counters.leases_revoked += u64::from(is_revoked);
        if self.lessor.term != Some(term) {
            return;
        }
        if let Some(proposal) = self.lessor.logged.remove(&index) {
            self.lessor.finish_proposal(&proposal);
            if let LeaseProposal::Revoke { id, expired } = proposal {
                self.counters.leases_expired += u64::from(expired && is_revoked);
                let is_gone = self.machine.lease(id).is_none();
                if let Some(deadlines) = self.lessor.known().filter(|_| is_gone) {
                    deadlines.forget(id);
                }
            }
        }
        if is_granted
            && let Ok(Command { operation: Operation::LeaseGrant { id, .. }, .. }) =
                Command::decode(self.machine.open(command).command)
            && let Some(lease) = self.machine.lease(id)
            && let Some(deadlines) = self.lessor.known()
        {
            deadlines.pass(now);
            deadlines.renew(id, Duration::from_secs(lease.granted));
        }
    }

    /// Answers the keep-alives that waited for a decision about their lease.
    fn answer_decided(&mut self, now: Instant) {
        for id in std::mem::take(&mut self.lessor.decided) {
            for ticket in self.lessor.waiting.remove(&id).unwrap_or_default() {
                self.answer_lease_request(now, ticket);
            }
        }
    }

    /// Returns the revision of the state and the IDs of all leases. The leader sorts them by time
    /// of expiry, other replicas by ID.
    pub fn leases(&self) -> (Revision, Vec<LeaseId>) {
        let leases = match &self.lessor.deadlines {
            Some(deadlines) => deadlines.in_order(),
            None => self.machine.all_leases().map(|lease| lease.id).collect(),
        };
        (self.machine.revision(), leases)
    }
}
