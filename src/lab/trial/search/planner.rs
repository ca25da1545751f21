//! Plans of one test: those that wait, and the share of them that has run.
//!
//! A plan that makes the program send additional calls has reached its code for recovery, and gets
//! a second fault there.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::Serialize;

use crate::search::assumptions::Assumptions;
use crate::search::catalogue::{self, Setting};
use crate::search::kubernetes::locks::{Lock, locks};
use crate::search::order::{self, Round};
use crate::search::phases::Phase;
use crate::search::plan::{Fault, Plan, PlannedFault, PlannedKind};
use crate::search::record::{Outcome, RunRecord};
use kvraft_chaos::client::{
    self, CallSelector, ClientFaultKind, ClientFaultSpec, Method, TransientError,
};
use kvraft_control::call_record::CallRecord;
use kvraft_types::Random;

/// Least share of the first run's calls that a later run must have to become the reference. A run
/// with fewer was cut short by a busy machine.
const TYPICAL_SHARE: f64 = 2.0 / 3.0;

/// Number of turns that a fault counts for if it makes the program wait.
const SLOW_TURNS: u32 = 3;

/// Number of plans for one client and phase, and of those whose faults have fired in a run.
#[derive(Serialize)]
pub struct PhaseCoverage {
    pub client: String,
    pub phase: Phase,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    pub planned: usize,
    pub tried: usize,
}

#[derive(Serialize)]
pub struct Coverage {
    pub phases: Vec<PhaseCoverage>,
    /// Kinds that could meet the program, but have fired in no run.
    pub untried_kinds: Vec<&'static str>,
}

impl Coverage {
    /// Returns the sum for several tests.
    pub(crate) fn of<'p>(planners: impl IntoIterator<Item = &'p Planner>) -> Coverage {
        let mut phases = BTreeMap::new();
        let mut kinds: BTreeMap<&str, bool> = BTreeMap::new();
        for (plan, is_tried) in planners.into_iter().flat_map(Planner::all) {
            let Plan { client, phase, resource, .. } = plan;
            let empty = PhaseCoverage {
                client: client.clone(),
                phase: *phase,
                resource: resource.clone(),
                planned: 0,
                tried: 0,
            };
            let coverage = phases.entry((client, phase, resource)).or_insert(empty);
            coverage.planned += 1;
            coverage.tried += usize::from(is_tried);
            for planned in &plan.faults {
                *kinds.entry(planned.fault.kind().name()).or_default() |= is_tried;
            }
        }
        kinds.retain(|_, is_tried| !*is_tried);
        Coverage {
            phases: phases.into_values().collect(),
            untried_kinds: kinds.into_keys().collect(),
        }
    }
}

pub struct Planner {
    /// Latest run that no fault has affected.
    reference: RunRecord,
    /// Number of calls in the first reference.
    first_calls: usize,
    setting: Setting,
    /// Empty if all kinds are allowed.
    allowed: Vec<PlannedKind>,
    assumptions: Assumptions,
    random: Random,
    /// Plans that have not run, in random order after those of the first round.
    queue: Vec<Plan>,
    /// Plans that have run, and whether all of their faults fired.
    done: Vec<(Plan, bool)>,
    /// Number of turns that each kind has had, from the second round on.
    turns: BTreeMap<&'static str, u32>,
    /// Plans of the first round that have missed the program, and have got a second chance.
    missed: Vec<Plan>,
}

impl Planner {
    pub fn new(
        reference: &RunRecord,
        setting: Setting,
        seed: u64,
        allowed: &[PlannedKind],
    ) -> Self {
        let is_ordinary = setting.is_of_suite && allowed.is_empty();
        let mut planner = Planner {
            reference: reference.clone(),
            first_calls: reference.calls.len(),
            setting,
            allowed: allowed.to_vec(),
            assumptions: if is_ordinary { Assumptions::of(reference) } else { Default::default() },
            random: Random::from_seed(seed),
            queue: Vec::new(),
            done: Vec::new(),
            turns: BTreeMap::new(),
            missed: Vec::new(),
        };
        planner.note_failover(reference);
        planner.refill();
        planner
    }

    /// Returns the plans that can run next, with their positions in the queue.
    fn available(&self) -> impl Iterator<Item = (usize, &Plan)> {
        let allows_all = self.assumptions.allow_slow_faults();
        self.queue.iter().enumerate().filter(move |(_, plan)| allows_all || plan.is_immediate())
    }

    /// Returns the round of each plan that can run next.
    pub fn rounds(&self) -> impl Iterator<Item = Round> {
        self.available().map(|(_, plan)| plan.round)
    }

    /// Queues all plans, aimed at other calls than before where there is a choice.
    fn refill(&mut self) {
        let mut plans = catalogue::plans(&self.reference, &self.setting, &mut self.random);
        plans.retain(|plan| plan.faults.iter().all(|it| self.allows(&it.fault)));
        let random = &mut self.random;
        plans.sort_by_cached_key(|plan| (plan.round != Round::First).then(|| random.bits()));
        self.queue = plans;
        // Even a test without a write, a lease or a watch must meet a fault before it passes.
        if self.done.is_empty()
            && let Some(index) = self.next_index()
        {
            self.queue[index].round = Round::First;
        }
    }

    fn allows(&self, fault: &Fault) -> bool {
        // A revocation stands for the expiry of a long lease.
        let stands_for = match fault {
            Fault::Client(spec) if spec.kind == ClientFaultKind::RevokeLeases => {
                PlannedKind::Client(client::describe(ClientFaultKind::ExpireLeases))
            }
            _ => fault.kind(),
        };
        let is_allowed = |kind| self.allowed.contains(&kind);
        // Many controllers are only ever given a token that does not expire.
        let is_by_default = self.reference.kubernetes.is_none()
            || !matches!(fault, Fault::Client(spec) if spec.kind == ClientFaultKind::ExpireToken);
        (self.allowed.is_empty() && is_by_default)
            || is_allowed(fault.kind())
            || is_allowed(stands_for)
    }

    /// After the first round, the kinds take turns, because one kind can have dozens of plans.
    fn next_index(&self) -> Option<usize> {
        let position = |(_, plan): &(usize, &Plan)| {
            let kind = plan.kind().name();
            let turn = match plan.round {
                Round::First => order::rank(kind) as u32,
                _ => self.turns.get(kind).copied().unwrap_or_default(),
            };
            (plan.round, turn, !plan.is_immediate(), plan.phase == Phase::Reading)
        };
        self.available().min_by_key(position).map(|(index, _)| index)
    }

    /// Returns the next plan. When all have run, they begin again.
    pub fn take_next(&mut self) -> Option<Plan> {
        if self.next_index().is_none() {
            self.refill();
            self.queue.iter_mut().for_each(|plan| plan.round = plan.round.max(Round::Second));
        }
        let plan = self.queue.remove(self.next_index()?);
        if plan.round >= Round::Second {
            let turns = if plan.is_immediate() { 1 } else { SLOW_TURNS };
            *self.turns.entry(plan.kind().name()).or_default() += turns;
        }
        Some(plan)
    }

    /// Returns true if the plan aims at the leader of several services. Another one might otherwise
    /// win the next election, and the fault would miss.
    pub fn needs_to_lead(&self, plan: &Plan) -> bool {
        let is_won = |lock: &Lock<'_>| lock.leader == plan.client && lock.has_rivals;
        locks(&self.reference).iter().any(is_won) && self.setting.services.contains(&plan.client)
    }

    /// Records the run of a plan, and plans a second fault for the recovery from the first.
    pub fn learn(&mut self, plan: Plan, run: &RunRecord) {
        let has_fired = run.faults.iter().all(|fault| fault.fired);
        if has_fired && run.has_passed() {
            self.assumptions.learn(run, &self.reference);
            self.queue.extend(self.with_failed_recovery(&plan, run));
        }
        let has_missed_before = self.missed.iter().any(|missed| missed.is_like(&plan));
        if has_fired || has_missed_before || plan.round != Round::First {
            self.done.push((plan, has_fired));
        } else {
            self.missed.push(plan.clone());
            self.queue.push(plan);
        }
        // The reference may have been untypical: with cold caches, another client wins the lock.
        let is_missed = run.outcome() == Outcome::NotFired && run.faults.iter().all(|it| !it.fired);
        let is_reference = is_missed && self.is_typical(run);
        if is_reference {
            self.reference = run.clone();
        }
        if self.note_failover(run) || is_reference {
            self.plan_again();
        }
    }

    fn is_typical(&self, run: &RunRecord) -> bool {
        run.calls.len() as f64 >= self.first_calls as f64 * TYPICAL_SHARE
    }

    /// Returns true if `run` is the first to show that some client knows several nodes.
    fn note_failover(&mut self, run: &RunRecord) -> bool {
        let known = self.setting.with_failover.len();
        let elsewhere = run.calls.iter().filter(|call| call.node > 1);
        self.setting.with_failover.extend(elsewhere.map(|call| call.client.clone()));
        self.setting.with_failover.len() > known
    }

    /// Replaces the remaining plans with those that follow from what is known now.
    fn plan_again(&mut self) {
        self.refill();
        for (done, _) in &self.done {
            let same = self.queue.iter().position(|plan| plan.faults == done.faults);
            let similar = || self.queue.iter().position(|plan| plan.is_like(done));
            if let Some(position) = same.or_else(similar) {
                self.queue.remove(position);
            }
        }
    }

    /// Returns the same plan with an error for the first call that only the recovery has made.
    fn with_failed_recovery(&self, plan: &Plan, run: &RunRecord) -> Option<Plan> {
        let [first] = &plan.faults[..] else { return None };
        let hit = run.first_hit().filter(|_| run.kubernetes.is_none())?;
        let count = |calls: &[CallRecord], method: &Method| {
            calls.iter().filter(|it| it.client == plan.client && it.method == *method).count()
        };
        let additional = [Method::LeaseGrant, Method::Put, Method::Txn, Method::Range]
            .map(|it| (count(&run.calls, &it) > count(&self.reference.calls, &it)).then_some(it));
        // Two faults that count the same calls would take them from each other.
        let aimed =
            if let Fault::Client(spec) = &first.fault { spec.method.as_ref() } else { None };
        let index = run.calls.iter().position(|call| {
            call.client == plan.client
                && call.began_micros > hit
                && aimed.is_none_or(|aimed| aimed.name() != call.method.name())
                && additional.iter().flatten().any(|method| *method == call.method)
        })?;
        let method = &run.calls[index].method;
        let error = ClientFaultKind::Error { error: TransientError::NoLeader };
        let mut spec = ClientFaultSpec::new(&plan.client, error);
        spec.method = Some(CallSelector::Method(method.clone()));
        spec.skip = count(&run.calls[..index], method) as u64;
        let error = PlannedFault::from_the_start(spec);
        let is_allowed = self.allows(&error.fault);
        let faults = vec![error, first.clone()];
        is_allowed.then(|| Plan { round: plan.round.max(Round::Second), faults, ..plan.clone() })
    }

    /// Returns each plan, and whether its faults have fired in a run.
    fn all(&self) -> impl Iterator<Item = (&Plan, bool)> {
        let waiting = self.queue.iter().map(|plan| (plan, false));
        self.done.iter().map(|(plan, has_fired)| (plan, *has_fired)).chain(waiting)
    }
}
