//! Monitor of a trial: records the leaders by polling the supervisor ten times a second. It also
//! records the disruptions of the nodes: see [`disruptions`](super::disruptions).
//!
//! In addition, it checks that each term had only one leader (Election Safety; paper, figure 3).
//! This is the only property of figure 3 that is visible from outside, because each node reports
//! which term it leads. Two leaders of the same term may lead at different times and never meet.
//! The check can therefore fail before anything else does.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use serde::Serialize;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::check::{TrialCheck, Unmet};
use super::disruptions::Disruptions;
use super::history_handle::HistoryHandle;
use kvraft_config::Address;
use kvraft_control::{ClusterStatus, ControlError, Event, Role, SupervisorClient, requests};
use kvraft_etcd_client::survey::{Contact, leadership};
use kvraft_types::{NodeId, Term};

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which a silent member of etcd may delay a poll.
const ETCD_STATUS_TIMEOUT: Duration = Duration::from_millis(500);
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
    /// Sequence number of the last event received from the supervisor.
    last_event: Option<u64>,
}

/// Nodes that reported that they led a term.
#[derive(Debug, Default)]
struct LeaderClaims {
    first: BTreeMap<Term, NodeId>,
    /// First term that two nodes reported to lead, with both nodes.
    broken: Option<(Term, [NodeId; 2])>,
}

impl LeaderClaims {
    fn record(&mut self, node: NodeId, term: Term) {
        let first = *self.first.entry(term).or_insert(node);
        if first != node && self.broken.is_none() {
            self.broken = Some((term, [first, node]));
        }
    }

    fn one_leader_a_term(&self) -> Result<String, Unmet> {
        match self.broken {
            None => Ok(format!("leaders were seen in {} terms, one in each", self.first.len())),
            Some((term, [one, other])) => {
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
        let seen = Rc::default();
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
        let status = supervisor.status().await?;
        if status.consensus().capabilities().stable_leader {
            seen.borrow_mut().record_leader(&status, history_handle.now());
        }
        seen.borrow_mut().record_reports(&status, history_handle.began_unix_millis());
        let last = seen.borrow().last_event;
        let events = match last {
            // The newest event from before the trial.
            None => requests::events(&supervisor, 0, 1, Duration::ZERO).await?,
            Some(last) => requests::events(&supervisor, last, MAX_EVENTS, Duration::ZERO).await?,
        };
        seen.borrow_mut().record_events(&events);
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
        let (leader, term) = leadership(join_all(members.iter().map(ask)).await.iter().flatten());
        if leader.is_some_and(|new| last_leader.replace(new).is_some_and(|old| old != new)) {
            seen.borrow_mut().disruptions.leader_changes += 1;
        }
        let since = history_handle.now();
        let leader = leader.and_then(number);
        seen.borrow_mut().record_leadership(Leadership { since, leader, term });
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

    fn record_events(&mut self, events: &[Event]) {
        let is_first = self.last_event.is_none();
        let newest = events.iter().map(|event| event.sequence).max();
        self.last_event = newest.max(self.last_event).or(Some(0));
        if !is_first {
            events.iter().for_each(|event| self.disruptions.count(&event.kind));
        }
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
            self.claims.record(report.node, report.term);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_from_before_the_trial_are_ignored() {
        let mut seen = LeaderObservations::default();
        let event = |sequence| Event {
            sequence,
            time_millis: 0,
            node: Some(NodeId(1)),
            kind: kvraft_control::EventKind::NodeStarted,
            cause: Default::default(),
            detail: String::new(),
            fault: None,
        };
        seen.record_events(&[event(7)]);
        seen.record_events(&[]);
        seen.record_events(&[event(8), event(9)]);
        assert_eq!((seen.disruptions.node_starts, seen.last_event), (2, Some(9)));
    }

    #[test]
    fn two_leaders_in_one_term_are_a_violation() {
        let mut claims = LeaderClaims::default();
        for (node, term) in [(1, 2), (2, 3), (2, 3), (1, 4)] {
            claims.record(NodeId(node), Term(term));
        }
        assert_eq!(
            claims.one_leader_a_term().unwrap(),
            "leaders were seen in 3 terms, one in each"
        );
        for (node, term) in [(3, 3), (1, 5), (2, 5)] {
            claims.record(NodeId(node), Term(term));
        }
        let broken = claims.one_leader_a_term().unwrap_err();
        let words = "node 2 and node 3 both claimed to lead term 3";
        assert_eq!(broken, Unmet::Broken(words.to_owned()));
    }
}
