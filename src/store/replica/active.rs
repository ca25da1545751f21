//! Coordinator of a replica that takes part in the cluster. It decides only the order in which
//! the parts act, and carries out the effects of the core.

mod effects;
mod inspect;
mod rewrite;

use super::apply::Backlog;
use super::attribute_publisher::AttributePublisher;
use super::auto_compaction::AutoCompactor;
use super::context::Context;
use super::core_driver::CoreDriver;
use super::divergence::DivergenceDetector;
use super::forward::is_awaited;
use super::member_requests::promote_enlisted;
use super::pending::{Origin, PendingRequest};
use super::quorum_guard::contact_timeout;
use super::repair_responder::{EntryRequest, RepairResponder};
use super::router::Router;
use super::snapshot_check::SnapshotCheck;
use super::snapshot_install::Installer;
use super::snapshots::Snapshots;
use super::upgrade::Upgrade;
use super::{Event, Fatal, Observation, Output, PeerMessage, RepairVerdict};
use kvraft_core_api::{Config, Consensus, CoreMessage, Input, PersistedState, ToBytes};
use kvraft_kv::protocol::Response;
use kvraft_storage::{Disk, LogError, Recovered, SegmentLog, next_known_term};
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term};

/// Replica with an undamaged log, which takes part in the cluster.
pub struct ActiveReplica<C: Consensus, D: Disk> {
    pub(super) cx: Context<C>,
    pub(super) driver: CoreDriver<C>,
    pub(super) log: SegmentLog<D>,
    pub(super) router: Router,
    pub(super) upgrade: Upgrade,
    backlog: Backlog,
    pub(super) snapshots: Snapshots,
    snapshot_check: SnapshotCheck,
    installer: Installer,
    responder: RepairResponder,
    divergence: DivergenceDetector,
    compactor: AutoCompactor,
    publisher: AttributePublisher,
    /// True if the core was last told that the disk is full.
    is_disk_full: bool,
    /// First and last of the entries removed most recently because they conflicted with the
    /// leader's log.
    removed: Option<(LogIndex, LogIndex)>,
    /// Changes recorded for a checker; `None` without one.
    observations: Option<Vec<Observation<C>>>,
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Starts a replica from the data in `log`. `cx` holds the state of the log's snapshot.
    ///
    /// # Errors
    /// Fails if the hard state belongs to another algorithm.
    pub(super) fn start(
        mut cx: Context<C>,
        log: SegmentLog<D>,
        recovered: Recovered,
    ) -> Result<Self, LogError> {
        let now = cx.now;
        let options = cx.options.clone();
        let core = C::recover(now, options.consensus.clone(), persisted_state(recovered)?);
        cx.configuration = core.status().configuration;
        cx.room = log.room();
        cx.outputs.push(Output::Configuration(cx.configuration.clone()));
        let Config { seed, heartbeat_interval, .. } = options.consensus;
        let mut snapshots =
            Snapshots::starting_from(cx.state.index(), options.snapshot_log_bytes, seed);
        snapshots.restored(&cx);
        Ok(ActiveReplica {
            driver: CoreDriver::new(&mut cx, core),
            log,
            router: Router::new(&options),
            upgrade: Upgrade::starting_at(now, heartbeat_interval),
            backlog: Backlog::new(options.apply_bytes),
            snapshots,
            snapshot_check: SnapshotCheck::default(),
            installer: Installer::default(),
            responder: RepairResponder::new(&options.consensus),
            divergence: DivergenceDetector::at_every(options.hash_every),
            compactor: AutoCompactor::starting_at(now, options.retention),
            publisher: AttributePublisher::starting_at(
                now,
                heartbeat_interval,
                options.announcement,
            ),
            is_disk_full: false,
            removed: None,
            observations: None,
            cx,
        })
    }

    /// See [`Replica::handle`](super::Replica::handle).
    pub fn handle(&mut self, now: Instant, event: Event<C::Message>) {
        let Self { cx, router, log, snapshots, .. } = self;
        cx.now = now;
        match event {
            Event::Elapsed => {
                if self.core().next_deadline().is_some_and(|deadline| deadline <= now) {
                    self.report_disk();
                    self.step(Input::Elapsed);
                }
                if self.log.next_deadline().is_some_and(|deadline| deadline <= now) {
                    self.poll_log();
                }
                self.router.expire(&mut self.cx);
            }
            Event::Disk => self.poll_log(),
            Event::Peer { from, message } => match self.driver.verify(&message) {
                Ok(true) => self.on_peer_message(from, message),
                Ok(false) => {}
                Err(why) => cx.reject(from, why),
            },
            Event::Client { ticket: request_id, request, timeout, trace } => {
                let origin = Origin::Client { ticket: request_id };
                let pending = PendingRequest::new(now, origin, request, timeout, trace);
                router.begin(cx, pending, || log.status().full);
            }
            Event::Forget { ticket: request_id } => {
                cx.pending.of_client(request_id).and_then(|own| cx.pending.remove(own));
            }
            Event::Order { ticket: request_id, order, timeout } => {
                if router.admin.begin(cx, request_id, order, timeout) {
                    snapshots.retry_at = None;
                    if snapshots.newest() >= cx.state.index() && self.installer.index().is_none() {
                        self.snapshot_check.request(log, snapshots.newest());
                    }
                }
            }
            Event::Campaign => self.step(Input::Campaign),
            Event::LeaderExited { term } => self.step(Input::LeaderExited { term }),
            Event::DiscardLog => snapshots.discard_covered_entries(),
            Event::Stop => {
                cx.stopping = true;
                router.admin.transfer_before_shutdown(cx);
            }
        }
        self.run_core();
    }

    /// See [`Replica::finish_turn`](super::Replica::finish_turn).
    pub fn finish_turn(&mut self, now: Instant) -> Result<Vec<Output<C::Message>>, Fatal> {
        self.cx.now = now;
        self.apply();
        self.run_core();
        // All writes of a turn become one batch, so they share a disk write and a message.
        self.collect_proposals();
        self.driver.propose(&mut self.cx);
        self.run_core();
        // Proposed entries carry the commit index. If the index advanced in this turn, this step
        // informs the followers that were sent no entries.
        if self.core().next_deadline() == Some(now) {
            self.step(Input::Elapsed);
        }
        self.router.forwards.maintain(&mut self.cx, &self.driver.core);
        self.router.admin.complete_transfers(&mut self.cx);
        self.router.admin.follow_shutdown_transfer(&self.cx, &self.driver.core);
        self.maintain_snapshots();
        self.driver.send_signed(&mut self.cx);
        self.keep_uncovered_entries();
        if self.cx.wanted_room > 0 {
            self.log.expect(std::mem::take(&mut self.cx.wanted_room));
        }
        // The disk starts last, so that one sync covers all that this turn has appended.
        self.log.flush();
        self.cx.room = self.log.room();
        self.backlog.end_turn(now);
        // After a failure nothing leaves the node, because it may rest on data that is lost.
        if let Some(failure) = self.cx.failure.take() {
            return Err(failure);
        }
        Ok(std::mem::take(&mut self.cx.outputs))
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        let Self { cx, router, .. } = self;
        let deadlines = [
            self.driver.next_deadline(),
            self.apply_deadline(),
            self.log.next_deadline(),
            cx.pending.next_deadline(),
            router.forwards.next_deadline(),
            router.admin.next_deadline(),
            router.lessor.next_deadline(),
            router.membership.next_deadline(cx),
            self.upgrade.next_deadline(cx),
            self.compactor.next_deadline(),
            self.snapshot_check.next_deadline(),
            self.publisher.next_deadline(cx),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Deadline of the next turn: immediately, if the last turn left entries unapplied.
    pub(super) fn apply_deadline(&self) -> Option<Instant> {
        self.backlog.since.filter(|_| self.installer.index().is_none())
    }

    pub fn end_record(&mut self, now: Instant) {
        if let Some(mut recorder) = self.driver.recorder.take() {
            recorder.end(self.core(), now);
        }
    }

    /// Tells the core if the disk has filled up, or has room again.
    fn report_disk(&mut self) {
        let is_full = self.log.status().full;
        if is_full != self.is_disk_full {
            self.is_disk_full = is_full;
            self.step(Input::DiskChanged { is_full });
        }
    }

    /// Lets each part add to the turn's batch.
    fn collect_proposals(&mut self) {
        if self.router.lessor.maintain(&mut self.cx, self.installer.index().is_some()) {
            self.run_core();
            self.router.lessor.propose(&mut self.cx);
        }
        for request_id in self.router.handle_leader_change(&mut self.cx, &self.driver.core) {
            self.dispatch(request_id);
        }
        while let Some(request_id) = self.router.result_window.release(&mut self.cx) {
            self.dispatch(request_id);
        }
        self.router.barrier.request(&mut self.cx);
        self.run_core();
        let Self { cx, router, .. } = self;
        self.upgrade.maintain(cx);
        if let Some(compaction) = self.compactor.maintain(cx, &mut router.quota.pressure) {
            router.accept(cx, compaction);
        }
        router.quota.maintain_alarm(cx);
        self.publisher.publish(cx).into_iter().for_each(|write| router.accept(cx, write));
        router.lessor.revoke_outdated(cx).into_iter().for_each(|write| router.accept(cx, write));
        router.guard.retry(cx);
        self.run_core();
        if let Some(waiting) = self.router.membership.take_due(&mut self.cx) {
            for request_id in waiting {
                let Self { cx, router, driver, .. } = self;
                router.membership.begin(cx, &mut router.admin, &driver.core.status(), request_id);
                self.run_core();
            }
            promote_enlisted(&mut self.cx, &self.driver.core.status());
            self.run_core();
        }
    }

    fn dispatch(&mut self, request_id: RequestId) {
        self.router.dispatch(&mut self.cx, request_id);
        self.run_core();
    }

    fn maintain_snapshots(&mut self) {
        let mut in_use = self.core().snapshots_in_use();
        in_use.extend(self.installer.index());
        self.snapshots.clean_up_disk(&mut self.cx, &mut self.log, &self.driver.core, in_use);
        self.run_core();
        self.snapshots.finish_if_durable(&mut self.log, &self.driver.core);
        let Self { cx, router, log, snapshots, snapshot_check, .. } = self;
        let is_damaged = snapshot_check.maintain(cx, log, snapshots.newest());
        if let Some(index) = snapshot_check.take_confirmed(log) {
            router.admin.snapshot_ended(cx, index, None);
        }
        if self.installer.index().is_none() {
            let is_requested = router.admin.is_snapshot_wanted(snapshots.newest());
            snapshots.begin_if_due(cx, log, is_requested, is_damaged);
        }
    }

    fn on_peer_message(&mut self, from: NodeId, message: PeerMessage<C::Message>) {
        let Self { cx, router, log, responder, .. } = self;
        if cx.is_member(from) {
            router.membership.heard(cx.now, from, contact_timeout(cx));
        }
        match message {
            PeerMessage::Consensus(message) => match message.log_bytes() {
                // The leader repeats the message until there is room.
                bytes @ 1.. if !cx.ask_for_room(bytes) => cx.counters.dropped_for_space += 1,
                _ => {
                    if message.is_planned_change() {
                        router.forwards.note_planned_change(cx);
                    }
                    self.step(Input::Receive { from, message })
                }
            },
            PeerMessage::Forward { ticket, term, request, timeout, trace } => {
                if router.forwards.is_new(cx, (from, ticket), &request, term) {
                    let origin = Origin::Peer { node: from, ticket };
                    let pending = PendingRequest::new(cx.now, origin, request, timeout, trace);
                    router.begin(cx, pending, || log.status().full);
                }
            }
            PeerMessage::ForwardReply { ticket, response, applied } => {
                self.end_forward(from, ticket, response, applied);
            }
            PeerMessage::ForwardQuestion { ticket, term } => {
                router.forwards.answer_question(cx, (from, ticket), term);
            }
            PeerMessage::ForwardUnknown { ticket, why, applied } => {
                // Only a write ends with a restart. Any other request goes to the next leader.
                if cx.pending.get(ticket).is_none_or(|pending| pending.request.is_write()) {
                    self.end_forward(from, ticket, Response::Unknown(why), applied);
                }
            }
            PeerMessage::StateHash { index, hash } => {
                self.divergence.on_state_hash(cx, from, index, hash)
            }
            PeerMessage::Supports { version } => {
                self.upgrade.on_supported_version(cx, from, version)
            }
            PeerMessage::RepairRequest { index, term } => {
                responder.has_lost_entries = self.driver.core.recovering().is_some();
                let request = EntryRequest { by: from, index, term };
                if let Some(verdict) = responder.ask(log, request, self.snapshots.newest()) {
                    self.send_verdict(request, verdict);
                }
            }
            PeerMessage::SnapshotRequest { covers, snapshot, offset } => {
                if covers <= cx.state.index() {
                    self.snapshots.cover_for_peer(covers);
                }
                responder.snapshots.asked(log, from, (covers, snapshot, offset))
            }
            // The repair that requested this is complete, or the node has restarted since.
            PeerMessage::RepairReply { .. } | PeerMessage::SnapshotReply { .. } => {}
        }
    }

    /// Passes the outcome of a forward to its request, and to the retries that wait for it.
    fn end_forward(
        &mut self,
        from: NodeId,
        request_id: RequestId,
        response: Response,
        applied: Option<(Term, LogIndex)>,
    ) {
        for retry in self.router.forwards.large_writes.end(from, request_id) {
            self.on_forward_reply(from, retry, response.clone(), applied);
        }
        self.on_forward_reply(from, request_id, response, applied);
    }

    fn on_forward_reply(
        &mut self,
        from: NodeId,
        request_id: RequestId,
        response: Response,
        applied: Option<(Term, LogIndex)>,
    ) {
        // Only the node that got the request knows its outcome, and only the first reply counts.
        if !is_awaited(&self.cx, from, request_id) {
            return;
        }
        self.router.forwards.note_response(request_id);
        let (term, index) = applied.unwrap_or_default();
        if index > self.cx.state.index() {
            self.step(Input::Committed { term, index });
        }
        self.router.forward_answered(&mut self.cx, (from, index), request_id, response);
    }

    fn send_verdict(
        &mut self,
        EntryRequest { by, index, .. }: EntryRequest,
        mut verdict: RepairVerdict,
    ) {
        let (mut is_committed, applied_term) = (false, self.cx.state.term);
        if let RepairVerdict::Entry(entry) = &mut verdict {
            // The peer relies on this log keeping the entry, and asks again. A crash may remove one
            // that is not durable, and a leader may have replaced it since it was read.
            if index > self.core().status().durable_index
                || next_known_term(&self.log, index) != Some((index, entry.term))
            {
                return;
            }
            is_committed = index <= self.cx.state.index();
            self.driver.signer.iter().for_each(|it| *entry = it.repair_entry(entry.clone()));
        }
        self.cx.send(by, PeerMessage::RepairReply { index, verdict, applied_term, is_committed });
    }
}

/// Converts the recovered data to the types of the consensus boundary.
fn persisted_state<C: Consensus>(recovered: Recovered) -> Result<PersistedState<C>, LogError> {
    let hard_state = match recovered.hard_state.is_empty() {
        true => C::HardState::default(),
        false => C::HardState::from_bytes(&recovered.hard_state)
            .ok_or(LogError::ForeignHardState { bytes: recovered.hard_state.len() })?,
    };
    Ok(PersistedState {
        hard_state,
        snapshot: recovered.snapshot,
        log_start: recovered.log_start,
        configurations: recovered.configurations,
        term_runs: recovered.term_runs,
        last_index: recovered.last_index,
    })
}
