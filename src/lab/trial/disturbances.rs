//! Everything that was done to a cluster during a trial, by the run itself or by a user.
//!
//! The supervisor's events do not say who has stopped or paused a node. Such an action is a user's
//! if no fault of that node, and no request of the run, was in progress at its time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::injected_fault::{InjectedFault, TimedRequest};
use kvraft_chaos::catalog::Symptom;
use kvraft_chaos::{ClockFault, Fault, FaultId, FaultSpec, NodeFault};
use kvraft_control::{Cause, ClusterStatus, Event, EventKind, State};
use kvraft_types::NodeId;

/// End of a period that has not ended.
const OPEN: u64 = u64::MAX;
/// Nanoseconds by which an event may follow the end of its cause.
const EVENT_DELAY: u64 = 500_000_000;
/// Resolution of the supervisor's times, in nanoseconds.
const MILLISECOND: u64 = 1_000_000;

/// Action of an operator that is no fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ActionKind {
    Pause,
    Stop,
    Kill,
    AddMember,
    RemoveMember,
    Transfer,
}

impl ActionKind {
    pub fn of(event: &Event) -> Option<ActionKind> {
        Some(match (&event.kind, event.cause) {
            (EventKind::NodePaused, _) => ActionKind::Pause,
            (EventKind::NodeStopped, _) => ActionKind::Stop,
            (EventKind::NodeKilled, Cause::Request) => ActionKind::Kill,
            (EventKind::NodeExited, Cause::Signal) => ActionKind::Kill,
            (EventKind::MemberJoining, _) => ActionKind::AddMember,
            (EventKind::MemberRemoved, _) => ActionKind::RemoveMember,
            (EventKind::LeadershipTransferred, _) => ActionKind::Transfer,
            _ => return None,
        })
    }

    /// Returns the action that keeps a node in this state.
    pub fn of_state(state: State) -> Option<ActionKind> {
        match state {
            State::Paused => Some(ActionKind::Pause),
            State::Stopped | State::Stopping => Some(ActionKind::Stop),
            _ => None,
        }
    }

    pub fn command(self) -> &'static str {
        match self {
            ActionKind::Pause => "node pause",
            ActionKind::Stop => "node stop",
            ActionKind::Kill => "node kill",
            ActionKind::AddMember => "member add",
            ActionKind::RemoveMember => "member remove",
            ActionKind::Transfer => "leader transfer",
        }
    }

    fn lasts(self) -> bool {
        matches!(self, ActionKind::Pause | ActionKind::Stop | ActionKind::Kill)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct TimedAction {
    pub kind: ActionKind,
    pub node: NodeId,
    pub period: Range<u64>,
}

#[derive(Clone, Debug)]
pub(crate) struct TimedFault {
    pub fault: Fault,
    pub period: Range<u64>,
}

/// All periods are in nanoseconds of the trial.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disturbances {
    pub began_unix_millis: u64,
    pub faults: BTreeMap<FaultId, TimedFault>,
    pub actions: Vec<TimedAction>,
}

impl Disturbances {
    pub fn trial_time(&self, unix_millis: u64) -> u64 {
        unix_millis.saturating_sub(self.began_unix_millis).saturating_mul(MILLISECOND)
    }

    pub fn record_fault(&mut self, fault: &Fault) -> &mut TimedFault {
        let end = fault.until_millis.map_or(OPEN, |until| self.trial_time(until));
        let period = self.trial_time(fault.since_millis)..end;
        self.faults.entry(fault.id).or_insert_with(|| TimedFault { fault: fault.clone(), period })
    }

    /// Records the nodes that were stopped or paused before the trial.
    pub fn record_first_status(&mut self, status: &ClusterStatus) {
        for node in status.nodes.iter().filter(|it| it.since_millis < self.began_unix_millis) {
            let action = |kind| TimedAction { kind, node: node.node, period: 0..OPEN };
            self.actions.extend(ActionKind::of_state(node.state).map(action));
        }
    }

    pub fn record_event(&mut self, event: &Event) {
        let time = self.trial_time(event.time_millis);
        if let Some(fault) = &event.fault {
            let known = self.record_fault(fault);
            if event.kind == EventKind::FaultEnded {
                known.period.end = time;
                // The fault of a drill was hidden until now.
                if known.fault.spec == FaultSpec::Hidden {
                    known.fault = Fault::clone(fault);
                }
            }
        }
        let Some(node) = event.node else { return };
        let kind = ActionKind::of(event);
        let is_back = matches!(event.kind, EventKind::NodeResumed | EventKind::NodeRunning);
        let open = self.actions.iter_mut().rfind(|it| it.node == node && it.period.end == OPEN);
        match open {
            // A kill and the exit that follows it are one action.
            Some(open) if Some(open.kind) == kind => return,
            Some(open) if is_back || kind.is_some() => open.period.end = time,
            _ => {}
        }
        if let Some(kind) = kind {
            let end = if kind.lasts() { OPEN } else { time };
            self.actions.push(TimedAction { kind, node, period: time..end });
        }
    }

    /// Returns the periods in which leases may have ended early.
    pub fn wrong_clocks(&self) -> impl Iterator<Item = Range<u64>> {
        let faults = self.faults.values().filter(|timed| shortens_leases(&timed.fault.spec));
        faults.map(|timed| widened(&timed.period))
    }

    /// Returns the faults and actions that are not the run's `own`, up to `now`. The run has
    /// also made the `requests`.
    pub fn of_users(
        &self,
        own: &[InjectedFault],
        requests: &[TimedRequest],
        now: u64,
    ) -> Vec<InjectedFault> {
        let record = |kind: String, what: String, period: &Range<u64>| InjectedFault {
            kind,
            kinds: Vec::new(),
            what,
            id: None,
            begun: period.start,
            ended: period.end.min(now),
            refused: None,
            is_users: true,
        };
        // The run does not know the id of a fault whose response was lost.
        let own_faults = own.iter().filter_map(|it| self.faults.get(&it.id?));
        let own_names = BTreeSet::from_iter(own_faults.map(|it| &it.fault.by));
        let mut records = Vec::new();
        for TimedFault { fault, period } in self.faults.values() {
            if !own_names.contains(&fault.by) {
                let kinds = fault.spec.kinds();
                let name = Vec::from_iter(kinds.iter().map(|kind| kind.name())).join(", ");
                let id = Some(fault.id);
                records.push(InjectedFault {
                    kinds,
                    id,
                    ..record(name, fault.to_string(), period)
                });
            }
        }
        for action in self.actions.iter().filter(|action| !self.is_explained(action, own, requests))
        {
            let command = action.kind.command();
            let what = format!("{command} {}", action.node);
            records.push(record(command.to_owned(), what, &action.period));
        }
        records.sort_by_key(|it| it.begun);
        records
    }

    fn is_explained(
        &self,
        action: &TimedAction,
        own: &[InjectedFault],
        requests: &[TimedRequest],
    ) -> bool {
        let own = own.iter().filter(|record| record.id.is_none() && record.kinds.is_empty());
        let requests = requests.iter().filter(|request| request.action.acts_on_members());
        let mut periods = (own.map(|record| record.begun..record.ended))
            .chain(requests.map(|request| request.period.clone()));
        self.is_caused_by_fault(action)
            || periods.any(|period| widened(&period).contains(&action.period.start))
    }

    pub fn is_caused_by_fault(&self, action: &TimedAction) -> bool {
        let explains = |TimedFault { fault, period }: &TimedFault| {
            !fault.effects_on(action.node).is_enforced_by_node()
                && widened(period).contains(&action.period.start)
        };
        action.kind.lasts() && self.faults.values().any(explains)
    }
}

/// A stopped clock only delays the end of leases.
pub(crate) fn shortens_leases(spec: &FaultSpec) -> bool {
    let stops_clock =
        matches!(spec, FaultSpec::Node { fault: NodeFault::Clock(ClockFault::Stop), .. });
    !stops_clock && spec.lets_clients_see(Symptom::ShortLeases)
}

fn widened(period: &Range<u64>) -> Range<u64> {
    period.start.saturating_sub(2 * MILLISECOND)..period.end.saturating_add(EVENT_DELAY)
}
