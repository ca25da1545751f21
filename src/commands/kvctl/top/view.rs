//! Known state of the cluster, and the part of it that is on the screen.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::action::{ActionOutcome, UserAction};
use super::rates::{RateTracker, Rates};
use kvraft_chaos::Fault;
use kvraft_chaos::client::ClientFault;
use kvraft_control::health::known_match;
use kvraft_control::{ClusterStatus, Event, NodeState, State, Throughput};
use kvraft_core_api::Capabilities;
use kvraft_supervisor::diagnosis::Diagnosis;
use kvraft_supervisor::engine;
use kvraft_text::advice::Advice;
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Age above which a report does not describe the current state of a node.
const STALE_AFTER: Duration = Duration::from_secs(2);

/// Maximum number of events to keep.
const MAX_EVENTS: usize = 1000;

/// Time span for which the throughput is kept.
pub const HISTORY_WINDOW: Duration = Duration::from_secs(120);

/// Time over which failures are averaged. A client fails only once in each of its timeouts.
const FAILURE_WINDOW: Duration = Duration::from_secs(6);

/// Progress of a log, as indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogExtent {
    pub committed: u64,
    /// Last durable entry on this node.
    pub durable: u64,
    /// Last entry of the leader.
    pub last: u64,
}

impl LogExtent {
    /// Returns the number of entries that are not durable on this node.
    pub fn behind(&self) -> u64 {
        self.last.saturating_sub(self.durable)
    }
}

/// Content of the lower half of the screen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Panel {
    /// Events, and also links if there is room for both.
    #[default]
    Both,
    Links,
    Events,
}

/// Data behind the screen. See the [module](self).
#[derive(Debug)]
pub struct ViewState {
    pub ascii: bool,
    pub status: Option<ClusterStatus>,
    /// Name of the store that the nodes run, unless it is kvraft.
    pub foreign_engine: Option<&'static str>,
    /// The diagnosis and its remedy, unless the cluster is healthy.
    pub trouble: Option<(Diagnosis, Advice)>,
    pub faults: Vec<Fault>,
    pub client_faults: Vec<ClientFault>,
    pub events: VecDeque<Event>,
    pub rates: RateTracker,
    /// Throughput of the last two minutes, oldest first.
    pub history: VecDeque<Throughput>,
    /// Selected node, on which the keys act.
    pub selected: Option<NodeId>,
    pub panel: Panel,
    /// Number of events by which the list is scrolled back.
    pub scroll_back: usize,
    pub help: bool,
    /// Latest message about an action.
    pub message: Option<String>,
    /// Action that a safety check refused, and that the user can force.
    pub guarded: Option<UserAction>,
    /// Time of the supervisor's last response. `silence` is the reason for a missing one, if it is
    /// known.
    last_response: Instant,
    pub poll_error: Option<String>,
}

impl ViewState {
    pub fn new(ascii: bool) -> ViewState {
        ViewState {
            ascii,
            status: None,
            foreign_engine: None,
            trouble: None,
            faults: Vec::new(),
            client_faults: Vec::new(),
            events: VecDeque::new(),
            rates: RateTracker::default(),
            history: VecDeque::new(),
            selected: None,
            panel: Panel::default(),
            scroll_back: 0,
            help: false,
            message: None,
            guarded: None,
            last_response: Instant::now(),
            poll_error: None,
        }
    }

    /// Updates the view with a response of the supervisor.
    pub fn update(&mut self, status: ClusterStatus, faults: Vec<Fault>, events: Vec<Event>) {
        let engine = engine::of_status(&status);
        // The header has no room for the version.
        self.foreign_engine = engine.foreign_label(&status).map(|_| engine.name());
        status.nodes.iter().for_each(|node| self.rates.update(node));
        if self.scroll_back > 0 {
            // Keep the position of a user who reads older events.
            self.scroll_back += events.len();
        }
        self.events.extend(events);
        let surplus = self.events.len().saturating_sub(MAX_EVENTS);
        self.events.drain(..surplus);
        self.scroll_back = self.scroll_back.min(self.events.len());
        let there = |id| status.nodes.iter().any(|node| node.node == id);
        if !self.selected.is_some_and(there) {
            self.selected = status.nodes.first().map(|node| node.node);
        }
        (self.status, self.faults) = (Some(status), faults);
        (self.last_response, self.poll_error) = (Instant::now(), None);
    }

    /// Adds the throughput since the last response.
    pub fn add_samples(&mut self, samples: Vec<Throughput>) {
        self.history.extend(samples);
        let begin = unix_millis().saturating_sub(HISTORY_WINDOW.as_millis() as u64);
        while self.history.front().is_some_and(|sample| sample.at_millis < begin) {
            self.history.pop_front();
        }
    }

    /// Returns the time since the last response if the supervisor does not respond.
    pub fn unreachable_for(&self) -> Option<Duration> {
        let silence = self.last_response.elapsed();
        (self.poll_error.is_some() || silence > STALE_AFTER).then_some(silence)
    }

    /// Returns the problem with the supervisor, if there is one.
    pub fn supervisor_error(&self) -> Option<&str> {
        self.unreachable_for()?;
        Some(self.poll_error.as_deref().unwrap_or("the supervisor is running but does not answer"))
    }

    pub fn capabilities(&self) -> Capabilities {
        self.status.as_ref().map(|status| status.consensus()).unwrap_or_default().capabilities()
    }

    pub fn nodes(&self) -> &[NodeState] {
        self.status.as_ref().map_or(&[], |status| &status.nodes)
    }

    pub fn node(&self, id: NodeId) -> Option<&NodeState> {
        self.nodes().iter().find(|node| node.node == id)
    }

    /// Returns the age of a node's state if it is out of date, or `None` if it is current.
    pub fn unknown_for(&self, node: &NodeState) -> Option<Duration> {
        let since = node.report_millis.unwrap_or(node.since_millis);
        let age = Duration::from_millis(unix_millis().saturating_sub(since));
        let runs = node.state == State::Running && self.unreachable_for().is_none();
        (!runs || node.report.is_none() || age > STALE_AFTER).then_some(age)
    }

    /// Returns the progress of a node's log relative to the leader's. Nodes report at different
    /// times, so that under load, entries written between two reports would appear as a lead or a
    /// lag. The report of the leader therefore describes all nodes. A node's own report is used
    /// only if there is no leader.
    pub fn extent(&self, node: &NodeState) -> Option<LogExtent> {
        let own = node.report.as_ref()?;
        let leader = self.status.as_ref().and_then(|status| self.node(status.leader?));
        let leader = leader.and_then(|leader| leader.report.as_ref());
        let seen = leader.and_then(|leader| Some((leader, known_match(leader, node)?.0)));
        Some(match seen {
            Some((leader, durable)) => {
                LogExtent { committed: leader.commit_index.0, durable, last: leader.last_index.0 }
            }
            None => LogExtent {
                committed: own.commit_index.0,
                durable: own.durable_index.0,
                last: own.last_index.0,
            },
        })
    }

    /// Returns the combined rates of all nodes.
    pub fn total(&self) -> Rates {
        let mut total = Rates::default();
        let mut micros = 0.0;
        for node in self.nodes() {
            let rates = self.rates.of(node.node);
            total.reads += rates.reads;
            total.writes += rates.writes;
            total.commits += rates.commits;
            micros += rates.commits * rates.commit.as_micros() as f64;
        }
        let since = unix_millis().saturating_sub(FAILURE_WINDOW.as_millis() as u64);
        let recent = self.history.iter().filter(|sample| sample.at_millis > since);
        let failed = Vec::from_iter(recent.filter_map(|sample| sample.failed));
        total.failed = failed.iter().fold(0.0, |sum, it| sum + it) / failed.len().max(1) as f64;
        if total.commits > 0.0 {
            total.commit = Duration::from_micros((micros / total.commits) as u64);
        }
        total
    }

    /// Moves the selection by `steps` nodes.
    pub fn move_selection(&mut self, steps: isize) {
        let ids: Vec<NodeId> = self.nodes().iter().map(|node| node.node).collect();
        let at = ids.iter().position(|id| Some(*id) == self.selected).unwrap_or(0);
        if !ids.is_empty() {
            let next = (at as isize + steps).rem_euclid(ids.len() as isize);
            self.selected = ids.get(next as usize).copied();
        }
    }

    pub fn action_started(&mut self, action: &UserAction) {
        self.message = Some(format!("{} …", action.kind));
        self.guarded = None;
    }

    pub fn action_finished(&mut self, outcome: ActionOutcome) {
        self.message = Some(outcome.message);
        self.guarded = outcome.guarded.or(self.guarded.take());
    }
}
