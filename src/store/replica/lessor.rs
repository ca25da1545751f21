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
//! [`CHECKPOINT_INTERVAL`](super::lease_deadlines::CHECKPOINT_INTERVAL).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::context::Context;
use super::lease_deadlines::LeaseDeadlines;
use super::pending::{Origin, PendingRequest};
use kvraft_core_api::{Consensus, Input};
use kvraft_kv::limits::RequestLimits;
use kvraft_kv::protocol::Request;
use kvraft_kv::{AlarmKind, LeaseCheckpoint, Operation, OperationResult, Outcome};
use kvraft_types::known_bugs::StoreBug;
use kvraft_types::{Instant, LeaseId, LogIndex, RequestId, Term};

/// Number of leases that may end at once, and the pause before the next ones.
const EXPIRY_BATCH: usize = 100;
const BATCH_INTERVAL: Duration = Duration::from_millis(100);

/// Pause while more leases have expired than one batch holds. It is short because every lease that
/// expires later waits for them. [`MAX_REVOKING`] keeps them from crowding out the clients' writes.
const BACKLOG_INTERVAL: Duration = Duration::from_millis(2);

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
    /// Deadlines of an earlier term, which only a known bug keeps.
    outdated: Option<LeaseDeadlines>,
}

/// Progress of ending expired leases.
#[derive(Clone, Debug, Default)]
enum Expiry {
    #[default]
    Idle,
    /// Waits until a quorum confirms that this replica leads.
    Confirming { request_id: RequestId, leases: Vec<LeaseId> },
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
    pub fn accepted(&mut self, request_id: RequestId, index: LogIndex) {
        if let Some(proposal) = self.proposed.remove(&request_id) {
            self.logged.insert(index, proposal);
        }
    }

    fn begin_revocation(&mut self, request_id: RequestId, id: LeaseId, expired: bool) {
        self.proposed.insert(request_id, LeaseProposal::Revoke { id, expired });
        *self.revoking.entry(id).or_default() += 1;
        if let Some(deadlines) = &mut self.deadlines {
            deadlines.set_ending(id, true);
        }
    }

    fn begin_checkpoint(&mut self, request_id: RequestId, ids: Vec<LeaseId>, clears: bool) {
        for id in &ids {
            let pending = self.checkpointing.entry(*id).or_default();
            (pending.count, pending.clears) = (pending.count + 1, clears);
        }
        self.proposed.insert(request_id, LeaseProposal::Checkpoint(ids));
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

    /// Time at which this replica must handle its leases next, if it leads.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        if let Some((deadlines, _)) = &self.loading {
            return Some(deadlines.seen());
        }
        let Lessor { deadlines, expiry, revoke_at, checkpoint_at, retry_at, .. } = self;
        let deadlines = deadlines.as_ref()?;
        let is_idle = matches!(expiry, Expiry::Idle);
        let end = deadlines.next_end().filter(|_| is_idle).map(|end| end.max(*revoke_at));
        let checkpoint =
            deadlines.next_checkpoint().map(|checkpoint| checkpoint.max(*checkpoint_at));
        [end, checkpoint].into_iter().flatten().min().map(|next| next.max(*retry_at))
    }

    /// Answers waiting requests, and has the leadership confirmed if leases have expired. Returns
    /// true if [`propose`](Self::propose) must follow after the core's step.
    pub(super) fn maintain(
        &mut self,
        cx: &mut Context<impl Consensus>,
        is_installing: bool,
    ) -> bool {
        if !self.tick(cx) && !self.load_deadlines(cx, is_installing) {
            return false;
        }
        self.answer_decided(cx);
        let may_propose = cx.now >= self.retry_at;
        if may_propose {
            self.confirm_for_expiry(cx);
        }
        may_propose
    }

    /// Ends expired leases and writes checkpoints.
    pub(super) fn propose(&mut self, cx: &mut Context<impl Consensus>) {
        self.expire_leases(cx);
        self.clear_checkpoints(cx);
        self.checkpoint_leases(cx);
    }

    /// True if this replica leads and knows the deadlines of all leases. Their time is then counted
    /// up to `now`.
    pub(super) fn tick(&mut self, cx: &mut Context<impl Consensus>) -> bool {
        let leads = cx.leads();
        let term = leads.then_some(cx.term);
        if self.term != term {
            let Lessor { waiting, deadlines, .. } =
                std::mem::replace(self, Lessor { term, ..Lessor::default() });
            if cx.options.consensus.bugs.is(StoreBug::OldLeaderRevokesLease) {
                self.outdated = deadlines;
            }
            for request_id in waiting.into_values().flatten() {
                cx.retry_with_next_leader(request_id, cx.leader);
            }
        }
        if !leads {
            return false;
        }
        let Some(deadlines) = &mut self.deadlines else { return false };
        deadlines.pass(cx.now);
        true
    }

    /// Returns the revocation of a lease whose outdated deadline has passed.
    pub(super) fn revoke_outdated(
        &mut self,
        cx: &Context<impl Consensus>,
    ) -> Option<PendingRequest> {
        let deadlines = self.outdated.as_mut()?;
        deadlines.pass(cx.now);
        let id = deadlines.expired().next()?;
        deadlines.forget(id);
        let request =
            Request::Write { command: cx.state.encode_write(Operation::LeaseRevoke { id }) };
        Some(PendingRequest::new(cx.now, Origin::Itself, request, RETRY_DELAY, None))
    }

    /// Loads the deadlines of more leases, if this replica leads and has applied everything that
    /// earlier leaders left. Returns true if all are loaded.
    fn load_deadlines(&mut self, cx: &mut Context<impl Consensus>, is_installing: bool) -> bool {
        let is_up_to_date = self.term == Some(cx.state.term);
        if is_installing || !is_up_to_date {
            return false;
        }
        let begin = || (LeaseDeadlines::starting_at(cx.now), LeaseId(0));
        let (mut deadlines, mut last) = self.loading.take().unwrap_or_else(begin);
        deadlines.pass(cx.now);
        let mut rest = cx.state.leases_after(last);
        for lease in rest.by_ref().take(LOAD_BATCH) {
            let left = if lease.remaining > 0 { lease.remaining } else { lease.granted };
            deadlines.renew(lease.id, Duration::from_secs(left));
            last = lease.id;
        }
        if rest.next().is_some() {
            self.loading = Some((deadlines, last));
            return false;
        }
        self.revoking.keys().for_each(|id| deadlines.set_ending(*id, true));
        self.deadlines = Some(deadlines);
        self.decided.extend(self.waiting.keys());
        true
    }

    /// Records a client's revocation, which this replica is about to propose as the leader.
    pub(super) fn on_client_revoke(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        id: LeaseId,
    ) {
        self.tick(cx);
        self.begin_revocation(request_id, id, false);
    }

    /// Handles a refusal by the core. Returns true if the lessor itself has made the request.
    pub(super) fn refused(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
    ) -> bool {
        if matches!(self.expiry, Expiry::Confirming { request_id: it, .. } if it == request_id) {
            self.expiry = Expiry::Idle;
            self.revoke_at = cx.now + BATCH_INTERVAL;
            return true;
        }
        let Some(proposal) = self.proposed.remove(&request_id) else { return false };
        self.finish_proposal(&proposal);
        self.revoke_at = cx.now + BATCH_INTERVAL;
        !matches!(proposal, LeaseProposal::Revoke { expired: false, .. })
    }

    /// Handles a confirmation by a quorum. Returns true if an expiry requested it.
    pub(super) fn expiry_confirmed(&mut self, request_id: RequestId, at: LogIndex) -> bool {
        match &mut self.expiry {
            Expiry::Confirming { request_id: it, leases } if *it == request_id => {
                let leases = std::mem::take(leases);
                self.expiry = Expiry::Confirmed { at, leases };
                true
            }
            _ => false,
        }
    }

    /// Requests a confirmation of the leadership if leases have expired.
    fn confirm_for_expiry(&mut self, cx: &mut Context<impl Consensus>) {
        let Lessor { deadlines, expiry, revoking, revoke_at, .. } = self;
        let is_idle = matches!(expiry, Expiry::Idle) && cx.now >= *revoke_at;
        let Some(deadlines) = deadlines.as_ref().filter(|_| is_idle) else { return };
        let leases: Vec<_> = deadlines.expired().take(EXPIRY_BATCH).collect();
        if leases.is_empty() {
            return;
        }
        if revoking.len() > MAX_REVOKING {
            self.revoke_at = cx.now + BACKLOG_INTERVAL;
            return;
        }
        // Revocations are refused while this alarm is raised.
        if cx.state.cluster_info().is_raised(AlarmKind::Corrupt) {
            self.revoke_at = cx.now + RETRY_DELAY;
            return;
        }
        let request_id = cx.pending.next_id();
        self.expiry = Expiry::Confirming { request_id, leases };
        cx.inputs.push_back(Input::Read { ticket: request_id });
    }

    /// Proposes to revoke the expired leases, except those renewed since the confirmation was
    /// requested.
    fn expire_leases(&mut self, cx: &mut Context<impl Consensus>) {
        let Expiry::Confirmed { at, leases } = &mut self.expiry else { return };
        if cx.state.index() < *at {
            return;
        }
        let leases = std::mem::take(leases);
        self.expiry = Expiry::Idle;
        let has_backlog = leases.len() == EXPIRY_BATCH;
        self.revoke_at = cx.now + if has_backlog { BACKLOG_INTERVAL } else { BATCH_INTERVAL };
        for id in leases {
            if !self.deadlines.as_ref().is_some_and(|deadlines| deadlines.is_over(id)) {
                continue;
            }
            match cx.propose(Operation::LeaseRevoke { id }) {
                Some(request_id) => self.begin_revocation(request_id, id, true),
                None => {
                    self.retry_at = cx.now + RETRY_DELAY;
                    return;
                }
            }
        }
    }

    /// Clears the checkpoints of leases that are kept alive.
    fn clear_checkpoints(&mut self, cx: &mut Context<impl Consensus>) {
        let to_clear = self.to_clear.iter().take(MAX_CHECKPOINTS);
        let ids: Vec<_> = to_clear.copied().collect();
        if ids.is_empty() {
            return;
        }
        let cleared = ids.iter().map(|id| LeaseCheckpoint { id: *id, remaining: 0 }).collect();
        match cx.propose(Operation::LeaseCheckpoint(cleared)) {
            Some(request_id) => {
                for id in &ids {
                    self.to_clear.remove(id);
                }
                self.begin_checkpoint(request_id, ids, true);
            }
            None => self.retry_at = cx.now + RETRY_DELAY,
        }
    }

    /// Writes checkpoints with the remaining time of long leases.
    fn checkpoint_leases(&mut self, cx: &mut Context<impl Consensus>) {
        let is_time = cx.now >= self.checkpoint_at;
        let Some(deadlines) = self.deadlines.as_mut().filter(|_| is_time) else { return };
        let checkpoints = deadlines.take_checkpoints(MAX_CHECKPOINTS);
        if checkpoints.is_empty() {
            return;
        }
        let ids = checkpoints.iter().map(|checkpoint| checkpoint.id).collect();
        match cx.propose(Operation::LeaseCheckpoint(checkpoints)) {
            Some(request_id) => {
                self.begin_checkpoint(request_id, ids, false);
                self.checkpoint_at = cx.now + BATCH_INTERVAL;
            }
            None => self.retry_at = cx.now + RETRY_DELAY,
        }
    }

    /// Updates the leases after the entry at `index` was applied.
    pub(super) fn applied(
        &mut self,
        cx: &mut Context<impl Consensus>,
        (index, term): (LogIndex, Term),
        command: &Bytes,
        outcome: Option<&Outcome>,
    ) {
        let effect = outcome.map(|outcome| &outcome.effect);
        let is_granted = effect == Some(&OperationResult::LeaseGranted);
        cx.counters.leases_granted += u64::from(is_granted);
        let is_revoked = matches!(effect, Some(OperationResult::LeaseRevoked { .. }));
        cx.counters.leases_revoked += u64::from(is_revoked);
        if self.term != Some(term) {
            return;
        }
        if let Some(proposal) = self.logged.remove(&index) {
            self.finish_proposal(&proposal);
            if let LeaseProposal::Revoke { id, expired } = proposal {
                cx.counters.leases_expired += u64::from(expired && is_revoked);
                let is_gone = cx.state.lease(id).is_none();
                if let Some(deadlines) = self.known().filter(|_| is_gone) {
                    deadlines.forget(id);
                }
            }
        }
        if is_granted
            && let Ok(Some((Operation::LeaseGrant { id, .. }, _))) =
                cx.state.decode_write(command, RequestLimits::FIXED)
            && let Some(lease) = cx.state.lease(id)
            && let Some(deadlines) = self.known()
        {
            deadlines.pass(cx.now);
            deadlines.renew(id, Duration::from_secs(lease.granted));
        }
    }

    /// Answers the keep-alives that waited for a decision about their lease.
    fn answer_decided(&mut self, cx: &mut Context<impl Consensus>) {
        for id in std::mem::take(&mut self.decided) {
            for request_id in self.waiting.remove(&id).unwrap_or_default() {
                self.answer_request(cx, request_id);
            }
        }
    }
}
