//! Known state of the cluster, and the part of it that is on the screen.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::deed::{Deed, Said};
use super::rates::{Meter, Rates};
use crate::chaos::Fault;
use crate::control::{ClusterStatus, Event, NodeState, State, Throughput, unix_millis};
use crate::types::NodeId;

/// Age above which a report does not describe the current state of a node.
const STALE: Duration = Duration::from_secs(2);

/// Maximum number of events to keep.
const MAX_EVENTS: usize = 1000;

/// Time span for which the throughput is kept.
pub const PAST: Duration = Duration::from_secs(120);

/// Progress of a log, as indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    pub committed: u64,
    /// Last durable entry on this node.
    pub durable: u64,
    /// Last entry of the leader.
    pub last: u64,
}

impl Extent {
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
pub struct View {
    pub ascii: bool,
    pub status: Option<ClusterStatus>,
    pub faults: Vec<Fault>,
    pub events: VecDeque<Event>,
    pub meter: Meter,
    /// Throughput of the last two minutes, oldest first.
    pub past: VecDeque<Throughput>,
    /// Selected node, on which the keys act.
    pub chosen: Option<NodeId>,
    pub panel: Panel,
    /// Number of events by which the list is scrolled back.
    pub back: usize,
    pub help: bool,
    /// Latest message about an action.
    pub message: Option<String>,
    /// Action that a safety check refused, and that the user can force.
    pub guarded: Option<Deed>,
    /// Time of the supervisor's last response. `silence` is the reason for a missing one, if it is
    /// known.
    heard: Instant,
    silence: Option<String>,
}

impl View {
    pub fn new(ascii: bool) -> View {
        View {
            ascii,
            status: None,
            faults: Vec::new(),
            events: VecDeque::new(),
            meter: Meter::default(),
            past: VecDeque::new(),
            chosen: None,
            panel: Panel::default(),
            back: 0,
            help: false,
            message: None,
            guarded: None,
            heard: Instant::now(),
            silence: None,
        }
    }

    /// Updates the view with a response of the supervisor.
    pub fn heard(&mut self, status: ClusterStatus, faults: Vec<Fault>, events: Vec<Event>) {
        status.nodes.iter().for_each(|node| self.meter.take(node));
        if self.back > 0 {
            // Keep the position of a user who reads older events.
            self.back += events.len();
        }
        self.events.extend(events);
        let surplus = self.events.len().saturating_sub(MAX_EVENTS);
        self.events.drain(..surplus);
        self.back = self.back.min(self.events.len());
        let there = |id| status.nodes.iter().any(|node| node.node == id);
        if !self.chosen.is_some_and(there) {
            self.chosen = status.nodes.first().map(|node| node.node);
        }
        (self.status, self.faults) = (Some(status), faults);
        (self.heard, self.silence) = (Instant::now(), None);
    }

    /// Adds the throughput since the last response.
    pub fn remember(&mut self, moments: Vec<Throughput>) {
        self.past.extend(moments);
        let begin = unix_millis().saturating_sub(PAST.as_millis() as u64);
        while self.past.front().is_some_and(|moment| moment.at_millis < begin) {
            self.past.pop_front();
        }
    }

    /// Records that the supervisor does not respond.
    pub fn silent(&mut self, why: String) {
        self.silence = Some(why);
    }

    /// Returns the time since the last response if the supervisor does not respond.
    pub fn unheard_for(&self) -> Option<Duration> {
        let silence = self.heard.elapsed();
        (self.silence.is_some() || silence > STALE).then_some(silence)
    }

    /// Returns the problem with the supervisor, if there is one.
    pub fn trouble(&self) -> Option<&str> {
        self.unheard_for()?;
        Some(self.silence.as_deref().unwrap_or("the supervisor is running but does not answer"))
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
        let runs = node.state == State::Running && self.unheard_for().is_none();
        (!runs || node.report.is_none() || age > STALE).then_some(age)
    }

    /// Returns the progress of a node's log relative to the leader's. Nodes report at different
    /// times, so that under load, entries written between two reports would appear as a lead or a
    /// lag. The report of the leader therefore describes all nodes. A node's own report is used
    /// only if there is no leader.
    pub fn extent(&self, node: &NodeState) -> Option<Extent> {
        let own = node.report.as_ref()?;
        let leader = self.status.as_ref().and_then(|status| self.node(status.leader?));
        let leader = leader.and_then(|leader| leader.report.as_ref());
        let seen = leader.and_then(|leader| {
            let peer = leader.peers.iter().find(|peer| peer.node == node.node)?;
            Some((leader, peer.match_index.0))
        });
        Some(match seen {
            Some((leader, durable)) => {
                Extent { committed: leader.commit_index.0, durable, last: leader.last_index.0 }
            }
            None => Extent {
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
            let rates = self.meter.of(node.node);
            total.reads += rates.reads;
            total.writes += rates.writes;
            total.failed += rates.failed;
            total.commits += rates.commits;
            micros += rates.commits * rates.commit.as_micros() as f64;
        }
        if total.commits > 0.0 {
            total.commit = Duration::from_micros((micros / total.commits) as u64);
        }
        total
    }

    /// Moves the selection by `steps` nodes.
    pub fn choose(&mut self, steps: isize) {
        let ids: Vec<NodeId> = self.nodes().iter().map(|node| node.node).collect();
        let at = ids.iter().position(|id| Some(*id) == self.chosen).unwrap_or(0);
        if !ids.is_empty() {
            let next = (at as isize + steps).rem_euclid(ids.len() as isize);
            self.chosen = ids.get(next as usize).copied();
        }
    }

    pub fn deed_begun(&mut self, deed: &Deed) {
        self.message = Some(format!("{} …", deed.what));
        self.guarded = None;
    }

    pub fn deed_done(&mut self, said: Said) {
        match said {
            Said::Done(words) => self.message = Some(words),
            Said::Refused(why) => self.message = Some(why),
            Said::Guarded(why, deed) => {
                self.message = Some(format!("{why}  (y: do it anyway)"));
                self.guarded = Some(deed);
            }
        }
    }
}
