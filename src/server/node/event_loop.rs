//! The event loop: passes all events to the replica and carries out its outputs.
//!
//! ```text
//!     peers ──┐                    ┌──────────── a turn ────────────┐
//!   clients ──┼──► inbox ──wake──► │ each waiting event: handle(…)  │──► sends, to the peers
//!      disk ──┘          timer ──► │ once at the end: finish_turn() │──► replies, to the clients
//!                                  └────────────────────────────────┘
//! ```
//!
//! # Why turns
//!
//! A single write costs one message to each follower and one fsync on each disk. So the loop
//! handles *all* waiting events before it carries out any output. The writes of a hundred clients
//! become one proposal, one group in the log, and one message to each follower. Under load, turns
//! grow by themselves, because more events arrive while the previous turn is being processed. On an
//! idle node, a single request is handled at once.
//!
//! The first event to arrive would have a turn almost to itself, because the other requests are
//! still in their sockets. So after the loop has been woken, it lets all other tasks run before it
//! starts its turn. This costs one more look at the sockets, and makes turns fewer and larger under
//! load. It also ensures that a timer that fires late on a busy machine is handled after a
//! heartbeat that arrived in time. An idle node with at most one request skips this step.
//!
//! A turn handles a limited number of events, so that the sockets are served in between.
//!
//! # The timer
//!
//! Deadlines change in nearly every turn, usually to a later time. The loop resets the timer only
//! if a deadline comes closer. Otherwise the timer fires early, finds nothing due, and is set
//! again.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use tokio::sync::Notify;
use tokio::time::{Instant as TokioInstant, Sleep};

use super::admin_requests::InFlightAdminRequests;
use super::clock::Clock;
use super::in_flight::InFlightRequests;
use super::inbox::Inbox;
use super::metrics::NodeMetrics;
use super::peers::{Peers, allows_old_releases};
use super::shutdown::Shutdown;
use super::state_change_log::StateChangeLog;
use crate::peer::WireFormat;
use kvraft_core_api::{CoreMessage, Role, Status};
use kvraft_grpc::replica_copy::{CopyPublisher, CopyReader, ReplicaCopy};
use kvraft_net::rate_limit::LogThrottle;
use kvraft_replica::{CorePosition, Event, Fatal, Output, PeerMessage, Replica, SnapshotNotice};
use kvraft_storage::Disk;
use kvraft_types::{Instant, NodeId};

/// Timer setting if there is no deadline.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);

/// Time for answering the requests in flight after the node was asked to stop.
const STOP_GRACE: Duration = Duration::from_secs(3);

/// Delay before the loop ends. The last responses reach their sockets, and requests that are still
/// arriving learn that the node is stopping.
pub(crate) const LINGER: Duration = Duration::from_millis(20);

/// Minimum interval between two log lines about the same kind of problem.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Signal of the disk's thread that operations have completed.
#[derive(Clone, Debug)]
pub struct DiskWaker {
    woken: Arc<AtomicBool>,
    notify: Arc<Notify>,
}

impl DiskWaker {
    /// Creates a signal that wakes the event loop behind `notify`.
    pub fn new(notify: Arc<Notify>) -> DiskWaker {
        DiskWaker { woken: Arc::default(), notify }
    }

    /// Signals that operations have completed.
    pub fn ring(&self) {
        self.woken.store(true, Ordering::Release);
        self.notify.notify_one();
    }

    fn take(&self) -> bool {
        self.woken.swap(false, Ordering::AcqRel)
    }
}

/// Event loop that connects the replica with the rest of the node.
pub struct EventLoop<C: WireFormat, D: Disk> {
    pub replica: Rc<RefCell<Replica<C, D>>>,
    pub clock: Clock,
    pub inbox: Rc<Inbox<C>>,
    pub in_flight: Rc<InFlightRequests>,
    pub operators: Rc<InFlightAdminRequests>,
    pub peers: Rc<RefCell<Peers<C>>>,
    pub disk: DiskWaker,
    pub stop: Rc<Shutdown>,
    pub metrics: Rc<NodeMetrics>,
    pub publisher: Rc<CopyPublisher>,
    /// Copy for the clients on this thread.
    pub reader: CopyReader,
    pub complaint: LogThrottle,
    /// Logs elections, conflicts and snapshots.
    pub state_changes: RefCell<StateChangeLog>,
    /// Exports the traces of requests.
    #[cfg(feature = "otel")]
    pub paths: RefCell<super::request_tracing::RequestTracer>,
    /// Time at which the request to stop was noticed.
    pub stopping_since: Cell<Option<TokioInstant>>,
}

/// Returns a rate limiter for repeated log lines.
pub fn log_throttle() -> LogThrottle {
    LogThrottle::new(LOG_INTERVAL)
}

impl<C: WireFormat, D: Disk> EventLoop<C, D> {
    /// Runs until the node is asked to stop or fails.
    pub async fn run(self) -> Result<(), Fatal> {
        let result = self.run_turns().await;
        self.replica.borrow_mut().end_record(self.clock.now());
        result
    }

    async fn run_turns(&self) -> Result<(), Fatal> {
        let mut timer = Box::pin(tokio::time::sleep(Duration::ZERO));
        loop {
            let timer_fired = self.wait(&mut timer).await;
            self.inbox.gate.pass().await;
            self.turn()?;
            self.set_timer(timer.as_mut(), timer_fired);
            if self.is_done() {
                tokio::time::sleep(LINGER).await;
                return Ok(());
            }
        }
    }

    /// Waits for an event or the timer. Returns true if the timer has fired.
    async fn wait(&self, timer: &mut Pin<Box<Sleep>>) -> bool {
        let notifier = self.inbox.notifier();
        // The last turn may have left events or work behind.
        let is_idle = self.inbox.is_empty() && notifier.notified().now_or_never().is_none();
        if is_idle {
            tokio::select! {
                () = notifier.notified() => {}
                () = timer.as_mut() => {}
            }
        }
        if !is_idle || timer.is_elapsed() || self.in_flight.waiting() > 1 {
            tokio::task::yield_now().await;
        }
        timer.is_elapsed()
    }

    fn turn(&self) -> Result<(), Fatal> {
        self.poll_shutdown();
        self.publisher.withdraw_unless_shared(&self.reader.copy);
        let mut replica = self.replica.borrow_mut();
        let now = self.clock.now();
        #[cfg(feature = "otel")]
        let began = std::time::SystemTime::now();
        let limits = &self.in_flight.budget.limits;
        let mut events = 0;
        if self.disk.take() {
            replica.handle(now, Event::Disk);
            events += 1;
        }
        while events < limits.turn_events
            && let Some(event) = self.inbox.pop()
        {
            if let Event::Peer { from, message: PeerMessage::Consensus(message) } = &event {
                self.metrics.count_received(message.summary());
                if replica.state().is_some_and(|machine| allows_old_releases(machine.version())) {
                    self.peers.borrow_mut().check_release(self.clock.true_now(), *from, message);
                }
            }
            replica.handle(now, event);
            events += 1;
        }
        self.report_exits(&mut replica, now);
        if replica.next_deadline().is_some_and(|deadline| deadline <= now) {
            replica.handle(now, Event::Elapsed);
        }
        let outputs = replica.finish_turn(now)?;
        if !replica.finish_deletions(limits.turn_deletions) || replica.has_more_to_apply() {
            // Another turn continues this work as soon as the sockets have been served.
            self.inbox.notifier().notify_one();
        }
        let samples = replica.take_samples();
        let notices = replica.take_snapshot_notices();
        self.publisher.publish(ReplicaCopy::of(&replica, self.in_flight.is_closed()));
        self.reader.refresh();
        if self.state_changes.borrow_mut().has_found_loss(&replica) {
            self.metrics.found_corrupt(1);
        }
        let (mut leader, mut position) = (replica.leader(), replica.position());
        if !C::FAULT_MODEL.capabilities().stable_leader {
            // New proposers and abandoned blocks are routine, and worth no log line or alert.
            leader = None;
            position =
                position.map(|it| CorePosition { role: Role::Follower, leader, removals: 0, ..it });
        }
        #[cfg(feature = "otel")]
        self.paths.borrow_mut().turn(began, &replica);
        self.in_flight.report_leader(leader.map(|_| replica.term()));
        drop(replica);
        self.state_changes.borrow_mut().turn(position);
        self.metrics.turn(events as u64, &samples, leader);
        notices.iter().for_each(|notice| self.report_snapshot(notice));
        self.dispatch_outputs(outputs);
        Ok(())
    }

    fn report_snapshot(&self, notice: &SnapshotNotice) {
        match notice {
            SnapshotNotice::Damaged(_) => {
                self.metrics.found_damaged_snapshot();
                tracing::warn!("{notice}");
            }
            SnapshotNotice::Replaced(_) => tracing::info!("{notice}"),
            SnapshotNotice::Rejected { .. } => {
                if let Some(held_back) = self.complaint.allow() {
                    tracing::warn!(held_back, "{notice}");
                }
            }
        }
    }

    fn report_exits(&self, replica: &mut Replica<C, D>, now: Instant) {
        let peers = self.peers.borrow();
        for peer in peers.take_exited() {
            if C::FAULT_MODEL.capabilities().stable_leader && replica.leader() == Some(peer) {
                tracing::info!(%peer, "the leader seems to have exited");
                replica.handle(now, Event::LeaderExited { term: replica.term() });
            }
        }
    }

    fn dispatch_outputs(&self, outputs: Vec<Output<C::Message>>) {
        assert!(
            self.publisher.has_published(&self.replica.borrow()),
            "every thread can read a write before its reply leaves"
        );
        let now = self.clock.true_now();
        let mut peers = self.peers.borrow_mut();
        peers.release(now);
        for output in outputs {
            match output {
                Output::Send { to, message } => {
                    if let PeerMessage::Consensus(message) = &message {
                        self.metrics.count_sent(message.summary());
                    }
                    peers.send(now, to, message);
                }
                Output::Reply { ticket, response } => self.in_flight.answer(ticket, response),
                Output::OrderDone { ticket, result } => self.operators.answer(ticket, result),
                Output::Configuration(configuration) => {
                    let members: Vec<_> =
                        configuration.members().iter().map(NodeId::to_string).collect();
                    tracing::info!("the members are {}", members.join(", "));
                    peers.reconcile(&configuration);
                }
                Output::PeerRejected { from, why } => {
                    if let Some(held_back) = self.complaint.allow() {
                        tracing::warn!(peer = %from, held_back, "rejected a message: {why}");
                    }
                }
            }
        }
    }

    fn set_timer(&self, timer: Pin<&mut Sleep>, fired: bool) {
        let own = self.replica.borrow().next_deadline().map(|deadline| self.clock.at(deadline));
        let links = self.peers.borrow().next_deadline();
        let links = links.map(|deadline| self.clock.truly_at(deadline));
        let next = [own, links].into_iter().flatten().min();
        let mut at = next.unwrap_or_else(|| TokioInstant::now() + IDLE_TIMEOUT);
        if let Some(since) = self.stopping_since.get() {
            at = at.min(since + STOP_GRACE);
        }
        if fired || at < timer.deadline() {
            timer.reset(at);
        }
    }

    /// Begins to stop the node if requested: new requests are refused, and those in flight are
    /// answered.
    fn poll_shutdown(&self) {
        if self.stop.may_refuse() && self.stopping_since.get().is_none() {
            self.stopping_since.set(Some(TokioInstant::now()));
            self.in_flight.close();
            self.operators.close();
            self.inbox.push(Event::Stop);
            self.stop.take();
        }
    }

    /// True if everything that a stop waits for is complete, or if the time for it is over.
    fn is_done(&self) -> bool {
        let Some(since) = self.stopping_since.get() else { return false };
        if since.elapsed() >= STOP_GRACE {
            tracing::warn!(
                unanswered = self.in_flight.waiting(),
                "stopping with work still unfinished after {STOP_GRACE:?}"
            );
            return true;
        }
        let replica = self.replica.borrow();
        let status = replica.status().consensus;
        let needs_peers = self.in_flight.waiting() > 0 || replica.is_handing_over();
        !(needs_peers && self.can_reach_quorum(&status))
            && self.inbox.is_empty()
            && status.durable_index == status.last_index
    }

    /// False if too many peers are gone to answer a request or to elect a successor, as when the
    /// whole cluster stops.
    fn can_reach_quorum(&self, status: &Status) -> bool {
        let peers = self.peers.borrow();
        let is_connected =
            |id| peers.links().any(|(peer, link)| peer == id && link.connected.get());
        let voters = &status.configuration.voters;
        let reachable = voters.iter().filter(|id| **id == status.id || is_connected(**id)).count();
        let has_leader =
            C::FAULT_MODEL.capabilities().stable_leader && status.leader.is_some_and(is_connected);
        has_leader || C::FAULT_MODEL.is_quorum(reachable, voters.len())
    }
}
