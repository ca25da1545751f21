//! Interpreter of steps, for every source of faults and for both kinds of cluster.
//!
//! The steps come from a file, a seed, a drill or the search of `kvctl chaos test`. A *back end*,
//! the simulator or a live cluster, calls these methods in a loop:
//!
//! 1. [`Interpreter::observe`] with what it sees.
//! 2. [`Interpreter::due`], which returns the step whose time has come.
//! 3. [`Interpreter::command`], which turns the step's roles into nodes.
//! 4. [`Interpreter::begun`] or [`Interpreter::refused`], after it has tried the [`Command`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::action::{Healed, StepAction};
use super::admin_action::AdminAction;
use super::model::Step;
use super::program::ServiceFault;
use super::roles::Roles;
use super::timeline::Timeline;
use super::trigger::Condition;
use crate::client::ClientInjection;
use crate::{FaultSpec, Injection, NodeSelector};
use kvraft_types::NodeId;

/// Observation of a cluster at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Observation {
    /// Time since the start.
    pub now: Duration,
    /// True if there is a leader and every member follows it closely.
    pub is_ready: bool,
    pub leader: Option<NodeId>,
    /// Number of voters. `None` if it is unknown or changing.
    pub voters: Option<u64>,
    /// Number of elections so far.
    pub elections: u64,
    /// Number of writes acknowledged so far.
    pub writes: u64,
    /// Number of operators' requests in progress.
    pub requests: usize,
}

/// Work of a back end for one step.
#[derive(Clone, Debug)]
pub enum Command {
    Nothing,
    Fault(Injection),
    ClientFault(ClientInjection),
    ServiceFault(ServiceFault),
    /// Ends the faults of all steps except those with these indexes.
    Heal {
        kept: BTreeSet<usize>,
    },
    Admin(AdminAction),
}

/// Progress of a run. See the [module](self).
#[derive(Clone, Debug)]
pub struct Interpreter {
    pub timeline: Timeline,
    /// Name by which every status shows the run's faults.
    pub owner: String,
    /// Steps that have not begun.
    steps: VecDeque<Step>,
    /// Index of the first of them.
    next: usize,
    /// Steps whose faults are active, with their names.
    faults: BTreeMap<usize, Option<String>>,
    /// Latest observation, and the one at the start of the previous step.
    seen: Observation,
    before: Observation,
    /// True while the next step waits for the requests of earlier ones.
    is_blocked: bool,
    /// Time at which the condition of the next step was fulfilled.
    met: Option<Duration>,
    /// Reason why the next step could not begin at the last attempt.
    refusal: Option<String>,
    /// Node that `leader` means after a [`Moment`](crate::scenario::trigger::Moment).
    winner: Option<NodeId>,
    /// Time for which an observation may predate a change, and the end of the latest such period.
    settling_time: Duration,
    unsettled_until: Duration,
}

impl Interpreter {
    /// Starts a run with its `first` observation.
    pub fn new(
        steps: &[Step],
        owner: String,
        first: Observation,
        settling_time: Duration,
    ) -> Interpreter {
        let mut timeline = Timeline::new(steps);
        timeline.leads(Duration::ZERO, first.leader);
        Interpreter {
            timeline,
            owner,
            steps: steps.iter().cloned().collect(),
            next: 0,
            faults: BTreeMap::new(),
            seen: first,
            before: first,
            is_blocked: false,
            met: None,
            refusal: None,
            winner: None,
            settling_time,
            unsettled_until: Duration::ZERO,
        }
    }

    /// Returns true if no step is left, and none is awaited.
    pub fn is_idle(&self) -> bool {
        self.steps.is_empty() && !self.is_blocked
    }

    /// Returns true while the next step waits for the end of an earlier one.
    pub fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Continues an idle run. The first new step waits from now on.
    pub fn continue_with(&mut self, steps: Vec<Step>) {
        assert!(self.is_idle(), "the earlier steps would never begin");
        self.steps = steps.into();
        self.before = self.seen;
        self.winner = None;
    }

    pub fn observe(&mut self, observation: Observation) {
        let Observation { now, leader, voters, .. } = observation;
        let is_ready = observation.is_ready && now >= self.unsettled_until;
        self.seen = Observation { is_ready, ..observation };
        if self.is_blocked && observation.requests == 0 {
            self.is_blocked = false;
            self.before = self.seen;
        }
        self.timeline.is_ready(now, is_ready);
        self.timeline.leads(now, leader);
        if let Some(voters) = voters {
            self.timeline.has_voters(now, voters);
        }
    }

    /// Records a change, after which the cluster is not ready until it has been observed anew.
    pub fn unsettle(&mut self) {
        self.unsettled_until = self.seen.now + self.settling_time;
        self.observe(self.seen);
    }

    /// Returns the next step with its index, whether it is due or not.
    pub fn next_step(&self) -> Option<(usize, &Step)> {
        Some((self.next, self.steps.front()?))
    }

    /// Returns the step that must begin now, with its index. Leaves out the steps that have waited
    /// in vain for their conditions.
    pub fn due(&mut self) -> Option<(usize, Step)> {
        while !self.is_blocked {
            self.met = self.met.or_else(|| self.fulfilment());
            let step = self.steps.front()?;
            match self.met {
                Some(met) if self.seen.now < met + step.trigger.wait => return None,
                Some(_) => return Some((self.next, step.clone())),
                None if self.has_lost_patience() => self.go_on(),
                None => return None,
            }
        }
        None
    }

    /// Returns the time from which the next step's `wait` counts, if its condition holds.
    fn fulfilment(&self) -> Option<Duration> {
        let step = self.steps.front()?;
        let Interpreter { seen, before, .. } = self;
        let is_met = match step.trigger.condition {
            Condition::Next => return step.calls.is_none().then_some(before.now),
            Condition::At(at) => return (seen.now >= at).then_some(at),
            Condition::Ready => seen.is_ready && seen.requests == 0,
            Condition::LeaderChanges => seen.elections > before.elections,
            Condition::Writes(count) => seen.writes.saturating_sub(before.writes) >= count,
            Condition::FaultsOver => self.faults.is_empty(),
            Condition::Enter | Condition::Moment(_) => false,
        };
        is_met.then_some(seen.now)
    }

    /// Records that the next step's calls, key or moment have come. Only a back end sees those.
    pub fn fulfil(&mut self, winner: Option<NodeId>) {
        self.met.get_or_insert(self.seen.now);
        self.winner = winner.or(self.winner);
    }

    fn has_lost_patience(&self) -> bool {
        let Some(Step { trigger, patience: Some(patience), .. }) = self.steps.front() else {
            return false;
        };
        self.seen.now >= self.met.unwrap_or(self.before.now) + trigger.wait + *patience
    }

    /// Returns the work for a step that is due, or the reason why it cannot begin yet.
    pub fn command(&self, step: &Step, roles: &Roles) -> Result<Command, String> {
        let by = self.owner.clone();
        let flap = step.flap;
        let duration_millis = step.lasts.map(|lasts| lasts.as_millis() as u64);
        Ok(match roles.choose_follower(&step.action).map_err(|why| why.to_string())? {
            StepAction::Nothing => Command::Nothing,
            StepAction::Fault(spec) => {
                let mut injection = Injection::new(self.aimed_at_winner(spec), by);
                injection.flap = flap;
                injection.duration_millis = duration_millis;
                Command::Fault(injection)
            }
            StepAction::ClientFault(injection) => {
                Command::ClientFault(ClientInjection { by, flap, duration_millis, ..injection })
            }
            StepAction::ServiceFault(fault) => Command::ServiceFault(fault),
            StepAction::Heal(healed) => Command::Heal { kept: self.faults_except(&healed) },
            StepAction::Admin(request) => Command::Admin(roles.resolve(&request)?),
            StepAction::Resolved(action) => Command::Admin(action),
        })
    }

    fn aimed_at_winner(&self, mut spec: FaultSpec) -> FaultSpec {
        if let Some(winner) = self.winner
            && let FaultSpec::Node { nodes, .. }
            | FaultSpec::Isolate { nodes }
            | FaultSpec::OneWay { from: nodes, .. } = &mut spec
            && nodes[..] == [NodeSelector::Leader]
        {
            *nodes = vec![NodeSelector::Node(winner)];
        }
        spec
    }

    fn faults_except(&self, healed: &Healed) -> BTreeSet<usize> {
        let is_kept = |(index, name): &(&usize, &Option<String>)| match healed {
            Healed::All => false,
            Healed::Named(healed) => name.as_ref() != Some(healed),
            Healed::Earlier => **index + 1 == self.next,
        };
        self.faults.iter().filter(is_kept).map(|(index, _)| *index).collect()
    }

    /// Records that the step that was due has begun, at the time of the latest observation.
    pub fn begun(&mut self) {
        if let Some(step) = self.steps.front().filter(|step| step.is_fault()) {
            self.faults.insert(self.next, step.name.clone());
        }
        self.timeline.begun(self.next, self.seen.now);
        self.unsettle();
        self.is_blocked = self.steps.front().is_some_and(|step| step.is_awaited);
        self.go_on();
    }

    /// Records why the step could not begin. Returns true if it is left out, or else it stays
    /// due.
    pub fn refused(&mut self, why: String) -> bool {
        self.refusal = Some(why);
        let is_left_out = self.has_lost_patience();
        if is_left_out {
            self.go_on();
        }
        is_left_out
    }

    fn go_on(&mut self) {
        self.steps.pop_front();
        self.next += 1;
        self.before = self.seen;
        self.met = None;
        self.refusal = None;
    }

    pub fn fault_ended(&mut self, step: usize, time: Duration) {
        self.faults.remove(&step);
        self.timeline.ended(step, time);
    }

    /// Returns the index of the next step, with the reason why it has not begun.
    pub fn waits_for(&self) -> Option<(usize, String)> {
        let (index, step) = self.next_step()?;
        let why = match (&self.refusal, &step.calls) {
            _ if self.is_blocked => "it waits for the end of the step before it".to_owned(),
            (Some(why), _) => why.clone(),
            (None, Some(calls)) => format!("it waits for {calls}"),
            (None, None) => format!("it waits for {}", step.trigger.condition),
        };
        Some((index, why))
    }
}

#[cfg(test)]
mod tests;
