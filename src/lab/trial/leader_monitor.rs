//! Monitor of a trial: records the leaders by polling the supervisor ten times a second. It also
//! records the disruptions of the nodes: see [`disruptions`](super::disruptions).
//!
//! In addition, it checks that each term had only one leader (Election Safety; paper, figure 3).
//! This is the only property of figure 3 that is visible from outside, because each node reports
//! which term it leads. Two leaders of the same term may lead at different times and never meet.
//! The check can therefore fail before anything else does.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use serde::Serialize;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::calm_periods::CalmPeriods;
use super::check::{TrialCheck, Unmet};
use super::disruptions::Disruptions;
use super::disturbances::{ActionKind, Disturbances};
use super::history_handle::HistoryHandle;
use super::node_counters::NodeCounters;
use super::node_endpoints::NodeEndpoints;
use super::node_exits::NodeExits;
use super::obstacles::Obstacle;
use super::wording::counted;
use kvraft_config::Address;
use kvraft_control::{ClusterStatus, ControlError, Event, Role, SupervisorClient};
use kvraft_etcd_client::survey::{Contact, leadership};
use kvraft_types::{NodeId, Term};

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which a silent member of etcd may delay a poll.
const ETCD_STATUS_TIMEOUT: Duration = Duration::from_millis(500);
/// Time for which the final checks wait for one more poll.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of events per request.
const MAX_EVENTS: u32 = 1_000;

/// Leader from a moment on; `None` if there was none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Leadership {
    /// Start in nanoseconds of the trial.
    pub since: u64,
    pub leader: Option<NodeId>,
    pub term: u64,
}

/// All observations so far.
#[derive(Debug, Default)]
struct LeaderObservations {
    leaderships: Vec<Leadership>,
    claims: LeaderClaims,
    disruptions: Disruptions,
    counters: NodeCounters,
    exits: NodeExits,
    calm: CalmPeriods,
    disturbances: Disturbances,
    /// Each obstacle, with the last time at which it was seen.
    obstacles: Vec<(Obstacle, u64)>,
    /// Members at the last poll, whether or not they ran.
    members: Vec<NodeEndpoints>,
    /// Time at which the last complete poll began.
    last_poll: Option<u64>,
    /// Sequence number of the last event received from the supervisor.
    last_event: u64,
}

/// Nodes that reported that they led a term.
#[derive(Debug, Default)]
struct LeaderClaims {
    /// First known leader of each term, with the time at which it was seen.
    first: BTreeMap<Term, (NodeId, u64)>,
    broken: Option<SharedTerm>,
}

/// First term that two nodes reported to lead.
#[derive(Clone, Copy, Debug)]
struct SharedTerm {
    term: Term,
    leaders: [NodeId; 2],
    time: u64,
}

impl LeaderClaims {
    fn record(&mut self, node: NodeId, term: Term, time: u64) {
        let (first, first_time) = *self.first.entry(term).or_insert((node, time));
        let time = time.max(first_time);
        if first != node && self.broken.is_none_or(|known| time < known.time) {
            self.broken = Some(SharedTerm { term, leaders: [first, node], time });
        }
    }

    fn one_leader_a_term(&self) -> Result<String, Unmet> {
        match self.broken {
            None => {
                let terms = counted(self.first.len() as u64, "term");
                Ok(format!("no term had two leaders ({terms})"))
            }
            Some(SharedTerm { term, leaders: [one, other], .. }) => {
                let both = format!("node {one} and node {other} both claimed to lead term {term}");
                Err(Unmet::Broken(both))
            }
        }
    }
}

/// Monitors the cluster until it is dropped.
pub struct LeaderMonitor {
    seen: Rc<RefCell<LeaderObservations>>,
    task: JoinHandle<()>,
}

impl LeaderMonitor {
    /// Starts the monitor. Must run on a `LocalSet`.
    pub fn start(supervisor: &Address, history_handle: &HistoryHandle) -> LeaderMonitor {
        let began_unix_millis = history_handle.began_on_calendar();
        let seen = Rc::new(RefCell::new(LeaderObservations {
            exits: NodeExits::from_now(),
            disturbances: Disturbances { began_unix_millis, ..Disturbances::default() },
            ..LeaderObservations::default()
        }));
        let monitor = monitor_loop(supervisor.clone(), history_handle.clone(), Rc::clone(&seen));
        let task = tokio::task::spawn_local(monitor);
        LeaderMonitor { seen, task }
    }

    /// Starts a monitor that polls the members of an etcd, each with its number in the trial. It
    /// records no claims: etcd updates the leader and the term in its status at different times.
    pub(super) fn start_on_etcd(
        members: Vec<(NodeId, Contact)>,
        history_handle: &HistoryHandle,
    ) -> LeaderMonitor {
        let seen = Rc::default();
        let monitor = poll_etcd(members, history_handle.clone(), Rc::clone(&seen));
        LeaderMonitor { seen, task: tokio::task::spawn_local(monitor) }
    }

    /// Returns every change of the leader so far.
    pub fn seen(&self) -> Vec<Leadership> {
        self.seen.borrow().leaderships.clone()
    }

    /// Returns the disruptions of the nodes so far.
    pub fn disruptions(&self) -> Disruptions {
        self.seen.borrow().disruptions.clone()
    }

    pub(crate) fn counters(&self) -> NodeCounters {
        self.seen.borrow().counters.clone()
    }

    pub(crate) fn calm_periods(&self) -> Vec<Range<u64>> {
        self.seen.borrow().calm.all()
    }

    pub(crate) fn is_calm_now(&self) -> bool {
        self.seen.borrow().calm.is_calm_now()
    }

    pub(crate) fn disturbances(&self) -> Disturbances {
        self.seen.borrow().disturbances.clone()
    }

    pub(crate) fn members(&self) -> Vec<NodeEndpoints> {
        self.seen.borrow().members.clone()
    }

    /// Returns the obstacles of a period that ends now, once a poll has covered all of it.
    pub(crate) async fn obstacles_in(&self, period: Range<u64>) -> Vec<Obstacle> {
        let catch_up = async {
            while self.seen.borrow().last_poll < Some(period.end) {
                sleep(POLL_INTERVAL / 4).await;
            }
        };
        // The checks themselves notice a silent supervisor.
        let _ = timeout(CATCH_UP_TIMEOUT, catch_up).await;
        let seen = self.seen.borrow();
        let recent = seen.obstacles.iter().filter(|(_, time)| *time >= period.start);
        recent.map(|(obstacle, _)| obstacle.clone()).collect()
    }

    /// Adds leaders that somebody else has seen to the check for one leader a term.
    pub(crate) fn add_claims(&self, leaders: &[Leadership]) {
        for Leadership { since, leader, term } in leaders {
            if let Some(leader) = leader {
                self.seen.borrow_mut().claims.record(*leader, Term(*term), *since);
            }
        }
    }

    /// Returns the time of the first crash or second leader.
    pub(crate) fn first_violation(&self) -> Option<u64> {
        let seen = self.seen.borrow();
        let crash = seen.exits.first_crash(&seen.disturbances);
        seen.claims.broken.map(|it| it.time).into_iter().chain(crash).min()
    }

    pub(crate) fn check_exits(&self) -> TrialCheck {
        let seen = self.seen.borrow();
        seen.exits.check(&seen.disturbances)
    }

    /// Checks that each term seen so far had only one leader.
    pub fn one_leader_a_term(&self) -> TrialCheck {
        TrialCheck::new("one leader a term", self.seen.borrow().claims.one_leader_a_term())
    }
}

impl Drop for LeaderMonitor {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn monitor_loop(
    address: Address,
    history_handle: HistoryHandle,
    seen: Rc<RefCell<LeaderObservations>>,
) {
    loop {
        // If the supervisor does not respond, the monitor tries again, because it only observes.
        let _: Result<(), ControlError> = poll_supervisor(&address, &history_handle, &seen).await;
        let now = history_handle.now();
        seen.borrow_mut().calm.observe(now..now, false);
        sleep(POLL_INTERVAL).await;
    }
}

async fn poll_supervisor(
    address: &Address,
    history_handle: &HistoryHandle,
    seen: &RefCell<LeaderObservations>,
) -> Result<(), ControlError> {
    let supervisor = SupervisorClient::connect(address).await?;
    loop {
        let began = history_handle.now();
        let leaderships = seen.borrow().leaderships.len();
        let status = supervisor.status_without_faults().await?;
        seen.borrow_mut().counters.record(&status, &status.health, history_handle.now());
        let faults = supervisor.faults().await?;
        if status.consensus().capabilities().stable_leader {
            seen.borrow_mut().record_leader(&status, history_handle.now());
        }
        seen.borrow_mut().record_reports(&status, history_handle.began_on_calendar());
        let last = seen.borrow().last_event;
        let events = supervisor.events(last, MAX_EVENTS, Duration::ZERO).await?;
        let events = seen.borrow_mut().of_trial(events, history_handle.began_on_calendar());
        let is_quiet = faults.is_empty()
            && events.is_empty()
            && status.nodes.iter().all(|node| node.is_ready() || !node.state.is_alive());
        {
            let mut seen = seen.borrow_mut();
            if seen.last_poll.replace(began).is_none() {
                seen.exits.record_members(&status);
                seen.disturbances.record_first_status(&status);
            }
            for fault in &faults {
                seen.disturbances.record_fault(fault);
            }
            for obstacle in Obstacle::all(&status, &faults) {
                seen.record_obstacle(obstacle, began);
            }
            seen.members = NodeEndpoints::members(&status);
            seen.record_events(&events);
            seen.exits.record_members(&status);
            seen.record_poll(began..history_handle.now(), leaderships, is_quiet);
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn poll_etcd(
    members: Vec<(NodeId, Contact)>,
    history_handle: HistoryHandle,
    seen: Rc<RefCell<LeaderObservations>>,
) {
    let number = |id| members.iter().find(|(_, it)| it.node() == id).map(|(node, _)| *node);
    let ask = async |(_, member): &(_, Contact)| {
        timeout(ETCD_STATUS_TIMEOUT, member.client.status()).await.ok()?.ok()
    };
    let mut last_leader = None;
    loop {
        let began = history_handle.now();
        let leaderships = seen.borrow().leaderships.len();
        let statuses = join_all(members.iter().map(ask)).await;
        let (leader, term) = leadership(statuses.iter().flatten());
        if leader.is_some_and(|new| last_leader.replace(new).is_some_and(|old| old != new)) {
            seen.borrow_mut().disruptions.leader_changes += 1;
        }
        let since = history_handle.now();
        let leader = leader.and_then(number);
        seen.borrow_mut().record_leadership(Leadership { since, leader, term });
        let is_quiet = statuses.iter().all(|it| it.as_ref().is_some_and(|it| it.leader != 0));
        seen.borrow_mut().record_poll(began..since, leaderships, is_quiet);
        sleep(POLL_INTERVAL).await;
    }
}

impl LeaderObservations {
    /// Processes the nodes' reports.
    fn record_reports(&mut self, status: &ClusterStatus, began_unix_millis: u64) {
        for state in &status.nodes {
            if let (Some(report), Some(millis)) = (&state.report, state.report_millis) {
                let since = millis.saturating_sub(began_unix_millis);
                self.disruptions.heard(report, since.saturating_mul(1_000_000));
            }
        }
    }

    /// Drops the events from before the trial, which the first poll returns.
    fn of_trial(&mut self, mut events: Vec<Event>, began_unix_millis: u64) -> Vec<Event> {
        self.last_event = events.iter().map(|it| it.sequence).fold(self.last_event, u64::max);
        events.retain(|event| event.time_millis >= began_unix_millis);
        events
    }

    fn record_events(&mut self, events: &[Event]) {
        for event in events {
            self.disruptions.count(&event.kind);
            self.exits.record_event(event);
            self.disturbances.record_event(event);
            if let Some((kind, node)) = ActionKind::of(event).zip(event.node) {
                let time = self.disturbances.trial_time(event.time_millis);
                self.record_obstacle(Obstacle::Action(kind, node), time);
            }
        }
    }

    fn record_obstacle(&mut self, obstacle: Obstacle, time: u64) {
        match self.obstacles.iter_mut().rfind(|(known, _)| *known == obstacle) {
            Some((_, last)) => *last = time.max(*last),
            None => self.obstacles.push((obstacle, time)),
        }
    }

    /// `leaderships` is their number before the poll.
    fn record_poll(&mut self, poll: Range<u64>, leaderships: usize, is_quiet: bool) {
        let has_same_leader = self.leaderships.len() <= leaderships.max(1);
        self.calm.observe(poll, is_quiet && has_same_leader);
    }

    fn record_leadership(&mut self, now: Leadership) {
        let is_new = |last: &Leadership| (last.leader, last.term) != (now.leader, now.term);
        if self.leaderships.last().is_none_or(is_new) {
            self.leaderships.push(now);
        }
    }

    fn record_leader(&mut self, status: &ClusterStatus, since: u64) {
        self.record_leadership(Leadership { since, leader: status.leader, term: status.term.0 });
        let reports = status.nodes.iter().filter_map(|state| state.report.as_ref());
        for report in reports.filter(|report| report.role == Role::Leader) {
            self.claims.record(report.node, report.term, since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_from_before_the_trial_are_ignored() {
        let mut seen = LeaderObservations::default();
        let event = |sequence| {
            let mut event = Event::new(sequence, kvraft_control::EventKind::NodeStarted);
            event.sequence = sequence;
            event.node = Some(NodeId(1));
            event
        };
        assert_eq!(seen.of_trial(vec![event(7), event(8)], 8), [event(8)]);
        assert_eq!(seen.of_trial(Vec::new(), 8), []);
        assert_eq!(seen.last_event, 8);
    }

    #[test]
    fn two_leaders_in_one_term_are_a_violation() {
        let mut claims = LeaderClaims::default();
        for (node, term) in [(1, 2), (2, 3), (2, 3), (1, 4)] {
            claims.record(NodeId(node), Term(term), 0);
        }
        assert_eq!(claims.one_leader_a_term().unwrap(), "no term had two leaders (3 terms)");
        for (node, term) in [(3, 3), (1, 5), (2, 5)] {
            claims.record(NodeId(node), Term(term), 0);
        }
        let broken = claims.one_leader_a_term().unwrap_err();
        let words = "node 2 and node 3 both claimed to lead term 3";
        assert_eq!(broken, Unmet::Broken(words.to_owned()));
    }
}
