//! The nodes' processes: executes the decisions of each [`Lifecycle`]. This part does not know
//! which program a node runs, or how to talk to it.

use std::cell::{Cell, Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant as TokioInstant;

use crate::cluster::Cluster;
use crate::events::new_event;
use crate::state::NodeRecord;
use kvraft_config::ClusterConfig;
use kvraft_control::{MembershipIntent, NodeStatus, Role, State};
use kvraft_core_api::roster::MemberRole;
use kvraft_core_api::speed::Handover;
use kvraft_health::{Condition, ElectionTimeout};
use kvraft_host::process::lifecycle::{Lifecycle, LifecycleAction, StartReason};
use kvraft_host::process::{Notifier, Process};
use kvraft_text::unix_millis;
use kvraft_types::{Instant, NodeId};

/// State of one node.
pub(super) struct SupervisedNode {
    pub lifecycle: Lifecycle,
    pub process: Option<Rc<Process>>,
    /// Last status that the node reported since its start, and its Unix time.
    pub report: Option<(NodeStatus, u64)>,
    /// Version that the node last reported, if its engine has versions of its own.
    pub version: Option<String>,
    /// Time of the last response, or of the start.
    pub last_response: Instant,
    /// Unix time of the last change of state.
    pub since_millis: u64,
    pub adopted: bool,
    /// True if its last start has failed because its files are gone.
    pub has_lost_data: bool,
    /// Lock that prevents concurrent starts of the node.
    pub starting: Rc<Mutex<()>>,
    /// Number of the latest start. An older start that is still in progress gives up.
    pub start: u64,
    /// Progress of a membership change that is under way.
    pub progress: Option<String>,
    /// Role that this supervisor was asked to give the node, until it has that and is ready.
    pub joins_as: Option<MemberRole>,
    /// True while a request to remove the node is in progress.
    pub is_leaving: bool,
}

impl SupervisedNode {
    fn condition(&self) -> Option<&Condition> {
        self.report.as_ref()?.0.condition.as_ref()
    }

    /// Returns the state of a node that is not known to run.
    pub(super) fn of(record: &NodeRecord, config: &ClusterConfig) -> SupervisedNode {
        let (restarts, last_exit) = (record.restarts, record.last_exit.clone());
        SupervisedNode {
            lifecycle: Lifecycle::new(config.supervisor.clone(), restarts, last_exit),
            process: None,
            report: None,
            version: None,
            last_response: Instant::default(),
            since_millis: unix_millis(),
            adopted: false,
            has_lost_data: false,
            starting: Rc::default(),
            start: 0,
            progress: None,
            joins_as: None,
            is_leaving: false,
        }
    }
}

/// Node to start, the number of this start, and its reason.
pub type Start = (NodeId, u64, StartReason);

pub struct Nodes {
    pub cluster: Rc<Cluster>,
    pub table: RefCell<BTreeMap<NodeId, SupervisedNode>>,
    /// Report with the most advanced list of members. That list may not be committed.
    pub members: RefCell<NodeStatus>,
    /// Signals a change of a node's state.
    pub changes: Notifier,
    pub last_change: Cell<Instant>,
    starts: UnboundedSender<Start>,
    origin: TokioInstant,
}

impl Nodes {
    /// Creates a table without running nodes. `starts` gets the starts that lifecycles decide on.
    pub fn new(cluster: Rc<Cluster>, starts: UnboundedSender<Start>) -> Nodes {
        let node = |(id, record): (NodeId, &NodeRecord)| {
            (id, SupervisedNode::of(record, &cluster.config()))
        };
        let table = RefCell::new(cluster.state().live().map(node).collect());
        let (members, changes, last_change) = Default::default();
        Nodes { cluster, table, members, changes, last_change, starts, origin: TokioInstant::now() }
    }

    pub fn get(&self, id: NodeId) -> Option<Ref<'_, SupervisedNode>> {
        Ref::filter_map(self.table.borrow(), |table| table.get(&id)).ok()
    }

    pub fn update<T>(
        &self,
        id: NodeId,
        update: impl FnOnce(&mut SupervisedNode) -> T,
    ) -> Option<T> {
        self.table.borrow_mut().get_mut(&id).map(update)
    }

    pub fn ids(&self) -> BTreeSet<NodeId> {
        self.table.borrow().keys().copied().collect()
    }

    pub fn in_state(&self, state: State) -> BTreeSet<NodeId> {
        self.ids().into_iter().filter(|id| self.state_of(*id) == Some(state)).collect()
    }

    /// Returns the election timeouts that the nodes reported last, if they adapt them.
    pub fn election_timeouts(&self) -> Vec<ElectionTimeout> {
        let table = self.table.borrow();
        let running = table.values().filter(|node| node.lifecycle.state() == State::Running);
        running.filter_map(|node| node.condition()?.election_timeout).collect()
    }

    /// Returns the latest handover of each node that has reported one.
    pub fn handovers(&self) -> Vec<(NodeId, Handover)> {
        let table = self.table.borrow();
        table.iter().filter_map(|(id, node)| Some((*id, node.condition()?.handover?))).collect()
    }

    pub fn state_of(&self, id: NodeId) -> Option<State> {
        Some(self.get(id)?.lifecycle.state())
    }

    pub fn process(&self, id: NodeId) -> Option<Rc<Process>> {
        self.get(id)?.process.clone()
    }

    /// Returns the node's state and its problem, if any.
    pub fn describe(&self, id: NodeId) -> String {
        let Some(node) = self.get(id) else { return "gone".to_owned() };
        let problem = node.lifecycle.problem().map_or(String::new(), |it| format!(": {it}"));
        format!("{}{problem}", node.lifecycle.state())
    }

    /// Returns the last status that the node has reported.
    pub fn report(&self, id: NodeId) -> Option<Ref<'_, NodeStatus>> {
        Ref::filter_map(self.get(id)?, |node| Some(&node.report.as_ref()?.0)).ok()
    }

    pub fn reports(&self) -> impl Iterator<Item = Ref<'_, NodeStatus>> {
        self.ids().into_iter().filter_map(|id| self.report(id))
    }

    /// Records that a node has answered a poll.
    pub fn record_report(&self, id: NodeId, report: NodeStatus) {
        self.note_members(&report);
        self.update(id, |node| {
            node.last_response = self.now();
            node.report = Some((report, unix_millis()));
        });
        self.transition(id, |node, _| node.answered());
        self.cluster.updates.notify();
    }

    /// Takes the members from `report`. Returns false if those of another one are more advanced.
    pub fn note_members(&self, report: &NodeStatus) -> bool {
        let mut newest = self.members.borrow_mut();
        let leads = |of: &NodeStatus| of.role == Role::Leader;
        let position = |of: &NodeStatus| (of.commit_index, of.term, of.last_index, leads(of));
        // After a forced recovery of an etcd, the new leader may have committed fewer entries.
        let is_new_leader = leads(report) && report.term > newest.term;
        let is_newest =
            !report.voters.is_empty() && (is_new_leader || position(report) >= position(&newest));
        if is_newest {
            newest.clone_from(report);
        }
        is_newest
    }

    /// True if node `id` was a member, and is none according to `report`.
    pub fn is_removed(&self, id: NodeId, report: &NodeStatus) -> bool {
        let is_id_used = self.is_founder(id) || id <= report.last_member;
        !report.is_member(id)
            && self.cluster.engine.was_member(&self.cluster.directory.node(id), is_id_used)
    }

    fn is_founder(&self, id: NodeId) -> bool {
        self.cluster.state().nodes.get(&id).is_some_and(|record| record.founder)
    }

    /// Returns whether node `id` joins or leaves the members.
    pub fn standing(&self, id: NodeId) -> MembershipIntent {
        let members = self.members.borrow();
        let is_listed = members.voters.contains(&id) || members.learners.contains(&id);
        match self.get(id) {
            Some(node) if node.is_leaving => MembershipIntent::Leaving,
            Some(node) if is_listed && node.joins_as.is_some() => MembershipIntent::Joining,
            _ if is_listed => MembershipIntent::Member,
            // Before the first report, only the founders are known to be members.
            _ if members.voters.is_empty() && self.is_founder(id) => MembershipIntent::Member,
            _ if members.voters.is_empty() => MembershipIntent::Joining,
            _ if members.is_member(id) || self.is_removed(id, &members) => {
                MembershipIntent::Leaving
            }
            _ => MembershipIntent::Joining,
        }
    }

    /// Returns the time since the node's last response.
    pub fn silence(&self, id: NodeId) -> Duration {
        self.get(id).map_or(Duration::ZERO, |node| self.now().since(node.last_response))
    }

    /// Returns the current time on the clock that lifecycles use.
    pub fn now(&self) -> Instant {
        Instant(self.origin.elapsed())
    }

    /// Converts a lifecycle's time to Unix time.
    pub fn unix_millis_of(&self, instant: Instant) -> u64 {
        let ahead = instant.since(self.now()).as_millis();
        unix_millis().saturating_add(u64::try_from(ahead).unwrap_or(u64::MAX))
    }

    /// Calls `step` with the lifecycle of `node` and carries out the returned actions. Does
    /// nothing if the node does not exist.
    pub fn try_transition<T>(
        &self,
        id: NodeId,
        step: impl FnOnce(&mut Lifecycle, Instant) -> Result<Vec<LifecycleAction>, T>,
    ) -> Result<(), T> {
        let now = self.now();
        let (actions, process, moved) = {
            let mut table = self.table.borrow_mut();
            let Some(node) = table.get_mut(&id) else { return Ok(()) };
            let before = node.lifecycle.state();
            let actions = step(&mut node.lifecycle, now)?;
            let moved = node.lifecycle.state() != before;
            if moved {
                node.since_millis = unix_millis();
                self.last_change.set(now);
            }
            (actions, node.process.clone(), moved)
        };
        self.update_node_record(id);
        let has_actions = !actions.is_empty();
        for action in actions {
            match action {
                LifecycleAction::Record(event) => {
                    let mut recorded = new_event(Some(id), event.kind(), &event);
                    recorded.cause = event.cause();
                    self.cluster.append_event(recorded);
                }
                LifecycleAction::Send(signal) => {
                    let sent = process.as_ref().map_or(Ok(()), |process| process.send(signal));
                    if let Err(error) = sent {
                        tracing::error!(node = %id, ?signal, %error, "cannot send a signal");
                    }
                }
                LifecycleAction::Spawn(reason) => {
                    self.update(id, |node| {
                        node.start += 1;
                        self.starts.send((id, node.start, reason))
                    });
                }
            }
        }
        if moved || has_actions {
            self.cluster.mark_dirty();
            self.changes.notify();
        }
        Ok(())
    }

    /// Like [`try_transition`](Self::try_transition), for calls that cannot fail.
    pub fn transition(
        &self,
        id: NodeId,
        step: impl FnOnce(&mut Lifecycle, Instant) -> Vec<LifecycleAction>,
    ) {
        let Ok(()) = self.try_transition::<Infallible>(id, |node, now| Ok(step(node, now)));
    }

    /// Copies the node's persistent data into the state file.
    fn update_node_record(&self, id: NodeId) {
        let mut state = self.cluster.state_mut();
        let (Some(node), Some(record)) = (self.get(id), state.nodes.get_mut(&id)) else { return };
        record.process = node.process.as_ref().map(|process| process.identity.clone());
        record.restarts = node.lifecycle.restarts();
        record.last_exit = node.lifecycle.last_exit().map(str::to_owned);
        // `down` stops every node. The next start must not treat that as a request to keep them
        // down.
        if self.cluster.check_up().is_ok() {
            record.stay_down = node.lifecycle.stays_down();
            record.given_up = match node.lifecycle.state() {
                State::CrashLooping => node.lifecycle.problem().map(str::to_owned),
                _ => None,
            };
        }
    }

    /// Notifies lifecycles when their deadlines expire. Runs forever.
    pub async fn run_timers(self: Rc<Self>) {
        let mut changes = self.changes.subscribe();
        loop {
            changes.mark_unchanged();
            let next =
                self.table.borrow().values().filter_map(|it| it.lifecycle.next_deadline()).min();
            let timeout = next.map_or(Duration::MAX, |next| next.since(self.now()));
            if tokio::time::timeout(timeout, changes.changed()).await.is_ok() {
                continue;
            }
            for id in self.ids() {
                self.transition(id, |node, now| node.elapsed(now));
            }
        }
    }

    /// True if start number `start` is still the latest request.
    pub(crate) fn is_current_start(&self, id: NodeId, start: u64) -> bool {
        self.get(id).is_some_and(|node| {
            node.start == start
                && node.lifecycle.state() == State::Starting
                && !node.lifecycle.has_process()
        })
    }

    /// Waits until no start is in progress.
    pub async fn wait_for_pending_starts(&self) {
        let locks: Vec<_> =
            self.table.borrow().values().map(|node| node.starting.clone()).collect();
        for lock in locks {
            drop(lock.lock().await);
        }
    }
}
