//! State of the supervisor, and execution of the decisions of each [`Lifecycle`].
//!
//! All work runs on one thread, as local tasks around one [`Daemon`]:
//!
//! ```text
//!   control.capnp ───────► act, down, status, events
//!   pidfd of each node ──► exited ───────────┐
//!   status of each node ─► answered, silent ─┤► Lifecycle ──► spawn, signal, history
//!   the next deadline ───► elapsed ──────────┘       │
//!                                                    └► supervisor.json (written by one task on
//!                                                       another thread, the latest state only)
//! ```
//!
//! No task borrows the state across an `await`. Each task borrows it, changes it, and wakes the
//! others through two watch channels: `changed` (the state of a node) and `news` (any visible
//! change).

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::rc::Rc;

use tokio::sync::{Mutex, watch};
use tokio::time::Instant as Moment;

use super::chaos::Ended;
use super::events::{EventLog, KINDS};
use super::lifecycle::{Do, Lifecycle};
use super::metrics::Metrics;
use super::ops::{Beside, SideCar};
use super::process::Process;
use super::state::{NodeRecord, StateFile};
use super::throughput::History;
use crate::chaos::{Fault, FaultId};
use crate::config::{ClusterConfig, ClusterDirectory};
use crate::control::{NodeStatus, Role, State, Stopped, unix_millis};
use crate::types::{Instant, NodeId, Term};

/// Supervisor of one cluster.
pub struct Daemon {
    pub(super) directory: ClusterDirectory,
    pub(super) config: ClusterConfig,
    pub(super) foreground: bool,
    pub(super) since_millis: u64,
    pub(super) inner: RefCell<Inner>,
    pub(super) metrics: Metrics,
    pub(super) kvnode: PathBuf,
    /// Lock for membership changes, which run one at a time.
    pub(super) membership: Mutex<()>,
    /// Recent throughput of the cluster.
    pub(super) throughput: RefCell<History>,
    origin: Moment,
    /// Signals a change of a node's state.
    changed: watch::Sender<u64>,
    /// Signals any visible change.
    news: watch::Sender<u64>,
    /// Latest version of the state that is on disk.
    saved: watch::Sender<u64>,
    version: Cell<u64>,
}

/// Mutable state of the supervisor.
pub(super) struct Inner {
    pub state: StateFile,
    pub nodes: BTreeMap<NodeId, Node>,
    /// Faults whose effects on processes are still being applied. The set contains the nodes that
    /// the end of another fault left paused or down for this one.
    pub beginning: BTreeMap<FaultId, BTreeSet<NodeId>>,
    /// Recently ended faults for the console, oldest first.
    pub ended: VecDeque<Ended>,
    /// Sidecars that are running or are being stopped.
    pub side_cars: BTreeMap<SideCar, Beside>,
    pub leader: Option<NodeId>,
    pub term: Term,
    pub events: EventLog,
    pub phase: Phase,
    /// Time of the last change of any node's state. Nodes are polled more often for a while
    /// afterwards.
    pub unsettled: Instant,
}

/// Phase of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Up,
    GoingDown,
    Down(Vec<Stopped>),
}

/// State of one node.
pub(super) struct Node {
    pub lifecycle: Lifecycle,
    pub process: Option<Rc<Process>>,
    /// Last status that the node reported since its start, and its Unix time.
    pub report: Option<(NodeStatus, u64)>,
    /// Time of the last response, or of the start.
    pub answered: Instant,
    /// Unix time of the last change of state.
    pub since_millis: u64,
    pub adopted: bool,
    /// Lock that prevents concurrent starts of the node.
    pub starting: Rc<Mutex<()>>,
    /// Number of the latest start. An older start that is still in progress gives up.
    pub start: u64,
    /// Progress of a membership change that is under way.
    pub progress: Option<String>,
}

impl Node {
    /// Returns the state of a node that is not known to run.
    pub(super) fn of(record: &NodeRecord, config: &ClusterConfig, since_millis: u64) -> Node {
        let (restarts, last_exit) = (record.restarts, record.last_exit.clone());
        Node {
            lifecycle: Lifecycle::new(config.supervisor.clone(), restarts, last_exit),
            process: None,
            report: None,
            answered: Instant::default(),
            since_millis,
            adopted: false,
            starting: Rc::default(),
            start: 0,
            progress: None,
        }
    }
}

impl Daemon {
    /// Creates a supervisor that knows of no running node.
    pub(super) fn new(
        directory: ClusterDirectory,
        config: ClusterConfig,
        state: StateFile,
        events: EventLog,
        kvnode: PathBuf,
        foreground: bool,
        metrics: Metrics,
    ) -> Rc<Daemon> {
        let since_millis = unix_millis();
        let node = |(id, record)| (id, Node::of(record, &config, since_millis));
        let nodes = state.live().map(node);
        let inner = Inner {
            nodes: nodes.collect(),
            state,
            beginning: BTreeMap::new(),
            ended: VecDeque::new(),
            side_cars: BTreeMap::new(),
            leader: None,
            term: Term(0),
            events,
            phase: Phase::Up,
            unsettled: Instant::default(),
        };
        Rc::new(Daemon {
            directory,
            config,
            foreground,
            since_millis,
            inner: RefCell::new(inner),
            metrics,
            kvnode,
            membership: Mutex::new(()),
            throughput: RefCell::default(),
            origin: Moment::now(),
            changed: watch::Sender::new(0),
            news: watch::Sender::new(0),
            saved: watch::Sender::new(0),
            version: Cell::new(0),
        })
    }

    /// Returns the current time on the clock that lifecycles use.
    pub(super) fn now(&self) -> Instant {
        Instant(self.origin.elapsed())
    }

    /// Converts a lifecycle's time to a runtime instant.
    pub(super) fn moment(&self, instant: Instant) -> Moment {
        self.origin + instant.0
    }

    /// Converts a lifecycle's time to Unix time.
    pub(super) fn unix_millis_of(&self, instant: Instant) -> u64 {
        let ahead = instant.since(self.now()).as_millis();
        unix_millis().saturating_add(u64::try_from(ahead).unwrap_or(u64::MAX))
    }

    /// Returns a receiver that is notified when a node's state changes.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Returns a receiver that is notified of every visible change.
    pub(super) fn news(&self) -> watch::Receiver<u64> {
        self.news.subscribe()
    }

    /// Appends an event to the history.
    pub(super) fn tell(&self, node: Option<NodeId>, kind: &str, detail: &str) {
        self.write_down(node, kind, detail, None);
    }

    /// Appends the beginning or end of a fault to the history.
    pub(super) fn tell_fault(&self, fault: &Fault, kind: &str, detail: &str) {
        self.write_down(None, kind, detail, Some(fault));
    }

    fn write_down(&self, node: Option<NodeId>, kind: &str, detail: &str, fault: Option<&Fault>) {
        debug_assert!(KINDS.contains(&kind), "{kind} is not a known event kind");
        tracing::info!(node = node.map(|node| node.0), kind, "{detail}");
        self.inner.borrow_mut().events.tell(unix_millis(), node, kind, detail, fault);
        self.metrics.event(kind);
        self.touch();
    }

    /// Signals a change of the persistent state, which is then written to disk.
    pub(super) fn touch(&self) {
        self.version.set(self.version.get() + 1);
        self.look();
    }

    /// Signals a visible change that is not part of the persistent state.
    pub(super) fn look(&self) {
        self.news.send_modify(|news| *news += 1);
    }

    /// Calls `judge` with the lifecycle of `node` and carries out the returned actions. Does
    /// nothing if the node does not exist.
    pub(super) fn judge<T>(
        self: &Rc<Self>,
        id: NodeId,
        judge: impl FnOnce(&mut Lifecycle, Instant) -> Result<Vec<Do>, T>,
    ) -> Result<(), T> {
        let now = self.now();
        let (todo, process, moved) = {
            let mut inner = self.inner.borrow_mut();
            let Some(node) = inner.nodes.get_mut(&id) else { return Ok(()) };
            let before = node.lifecycle.state();
            let todo = judge(&mut node.lifecycle, now)?;
            let moved = node.lifecycle.state() != before;
            if moved {
                node.since_millis = unix_millis();
            }
            let process = node.process.clone();
            inner.unsettled = if moved { now } else { inner.unsettled };
            (todo, process, moved)
        };
        self.record(id);
        let spoke = !todo.is_empty();
        for deed in todo {
            match deed {
                Do::Tell { kind, detail } => self.tell(Some(id), kind, &detail),
                Do::Send(signal) => {
                    let sent = process.as_ref().map_or(Ok(()), |process| process.send(signal));
                    if let Err(error) = sent {
                        tracing::error!(node = %id, ?signal, %error, "cannot send a signal");
                    }
                }
                Do::Spawn(reason) => self.spawn(id, reason),
            }
        }
        if moved || spoke {
            self.touch();
            self.changed.send_modify(|changed| *changed += 1);
        }
        Ok(())
    }

    /// Like [`judge`](Self::judge), for calls that cannot fail.
    pub(super) fn note(
        self: &Rc<Self>,
        id: NodeId,
        note: impl FnOnce(&mut Lifecycle, Instant) -> Vec<Do>,
    ) {
        let done: Result<(), std::convert::Infallible> =
            self.judge(id, |lifecycle, now| Ok(note(lifecycle, now)));
        match done {
            Ok(()) => {}
        }
    }

    /// Copies the node's persistent data into the state file.
    fn record(&self, id: NodeId) {
        let mut inner = self.inner.borrow_mut();
        let Inner { state, nodes, phase, .. } = &mut *inner;
        let (Some(node), Some(record)) = (nodes.get(&id), state.nodes.get_mut(&id)) else { return };
        record.process = node.process.as_ref().map(|process| process.identity.clone());
        record.restarts = node.lifecycle.restarts();
        record.last_exit = node.lifecycle.last_exit().map(str::to_owned);
        // `down` stops every node. The next start must not treat that as a request to keep them
        // down.
        if *phase == Phase::Up {
            record.stay_down = node.lifecycle.stays_down();
            record.given_up = match node.lifecycle.state() {
                State::CrashLooping => node.lifecycle.problem().map(str::to_owned),
                _ => None,
            };
        }
    }

    /// Determines the leader: of the responding nodes that report to be leader, the one with the
    /// latest term. Reports of other nodes do not count: followers name a killed leader until they
    /// elect the next one, and by then it may be running again as a follower.
    pub(super) fn judge_leader(&self) {
        let (before, after, term) = {
            let mut inner = self.inner.borrow_mut();
            let answers =
                |node: &&Node| matches!(node.lifecycle.state(), State::Running | State::Stopping);
            let reports = || {
                let live = inner.nodes.values().filter(answers);
                live.filter_map(|node| node.report.as_ref()).map(|(report, _)| report)
            };
            let leads = reports().filter(|report| report.role == Role::Leader);
            let leader = leads.max_by_key(|report| report.term);
            let newest = || reports().map(|report| report.term).max();
            let term = leader.map(|leader| leader.term).or_else(newest).unwrap_or(inner.term);
            let after = leader.map(|leader| leader.node);
            let before = (inner.leader, inner.term);
            (inner.leader, inner.term) = (after, term);
            (before, after, term)
        };
        if before == (after, term) {
            return;
        }
        match after {
            Some(leader) => {
                self.metrics.leader_changed();
                self.tell(Some(leader), "leader-changed", &format!("leads in term {term}"));
            }
            None if before.0.is_some() => self.tell(before.0, "leader-lost", "no longer leads"),
            None => {}
        }
        self.touch();
    }

    /// Notifies lifecycles when their deadlines expire. Runs forever.
    pub(super) async fn keep_time(self: Rc<Self>) {
        let mut changes = self.changes();
        loop {
            changes.borrow_and_update();
            let deadlines: Vec<(NodeId, Option<Instant>)> = {
                let inner = self.inner.borrow();
                inner.nodes.iter().map(|(id, it)| (*id, it.lifecycle.next_deadline())).collect()
            };
            let next = deadlines.iter().filter_map(|(_, deadline)| *deadline).min();
            let wait = async {
                match next {
                    Some(next) => tokio::time::sleep_until(self.moment(next)).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = wait => {}
                _ = changes.changed() => continue,
            }
            for (id, _) in deadlines {
                self.note(id, |node, now| node.elapsed(now));
            }
        }
    }

    /// Writes `supervisor.json` after each change. Runs forever.
    pub(super) async fn keep_state(self: Rc<Self>) {
        let mut news = self.news();
        loop {
            news.borrow_and_update();
            let version = self.version.get();
            if version != *self.saved.borrow() {
                let (state, events) = {
                    let inner = self.inner.borrow();
                    (inner.state.clone(), inner.events.to_sync())
                };
                let path = self.directory.supervisor_json();
                let written = tokio::task::spawn_blocking(move || {
                    if let Some(Err(error)) = events.map(|events| events.sync_data()) {
                        tracing::warn!(%error, "cannot sync the history");
                    }
                    state.write(&path)
                });
                match written.await {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => tracing::error!("{error}"),
                    Err(error) => tracing::error!(%error, "cannot write the state"),
                }
                self.saved.send_replace(version);
                continue;
            }
            if news.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until the current state is written. If the write fails, the error is logged and the
    /// wait ends too.
    pub(super) async fn is_saved(&self) {
        let version = self.version.get();
        // The sender belongs to `self`, so it cannot be closed.
        let _ = self.saved.subscribe().wait_for(|saved| *saved >= version).await;
    }
}
