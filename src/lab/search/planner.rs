//! Plans of one test: those that wait, and the share of them that has run.
//!
//! A plan that makes the program send calls that no run has shown yet has reached its code for
//! recovery, and gets a second fault there.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use crate::assumptions::Assumptions;
use crate::catalogue::{self, BRIEF, Setting};
use crate::kubernetes::locks::{Lock, locks};
use crate::order::{self, Stage};
use crate::phases::{Keys, Phase, condition_for};
use crate::plan::{Fault, Form, Plan, PlannedFault, PlannedKind, Start};
use crate::record::{Outcome, RunRecord};
use kvraft_chaos::client::{
    self, CallSelector, ClientFaultKind, ClientFaultSpec, Method, TransientError,
};
use kvraft_control::call_record::CallRecord;
use kvraft_trial::program_link::is_successful;
use kvraft_types::Random;

/// Time that a program must still run after a call, so that a second fault can meet it.
const MIN_REMAINDER: Duration = Duration::from_millis(500);

/// Least share of the first run's calls that a later run must have to become the reference. A run
/// with fewer was cut short by a busy machine.
const TYPICAL_SHARE: f64 = 2.0 / 3.0;

/// Number of turns that a fault counts for if it makes the program wait.
const SLOW_TURNS: u32 = 3;

/// Client, method and keys of a call.
type Signature = (String, Method, Keys);

fn signature(call: &CallRecord) -> Signature {
    (call.client.clone(), call.method.clone(), Keys::of_call(call))
}

fn turns_of(plan: &Plan) -> u32 {
    if plan.is_immediate() { 1 } else { SLOW_TURNS }
}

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
    pub assumptions: Assumptions,
    random: Random,
    /// Plans that have not run, in random order.
    queue: Vec<Plan>,
    /// Plans that have run, and whether all of their faults fired.
    done: Vec<(Plan, bool)>,
    /// Number of turns that each kind has had.
    turns: BTreeMap<&'static str, u32>,
    /// Kinds of which a plan has missed the program.
    missed: BTreeSet<&'static str>,
    /// Kinds that come last, because one of their plans has had a slow failure.
    pub postponed: BTreeSet<&'static str>,
    seen: BTreeSet<Signature>,
}

impl Planner {
    pub fn new(
        reference: &RunRecord,
        setting: Setting,
        seed: u64,
        allowed: &[PlannedKind],
    ) -> Self {
        let mut planner = Planner {
            reference: reference.clone(),
            first_calls: reference.calls.len(),
            setting,
            allowed: allowed.to_vec(),
            assumptions: Assumptions::default(),
            random: Random::from_seed(seed),
            queue: Vec::new(),
            done: Vec::new(),
            turns: BTreeMap::new(),
            missed: BTreeSet::new(),
            postponed: BTreeSet::new(),
            seen: reference.calls.iter().map(signature).collect(),
        };
        planner.note_failover(reference);
        planner.refill();
        planner
    }

    /// Returns the number of plans that can run next.
    pub fn remaining(&self) -> usize {
        self.available().count()
    }

    /// Returns those plans with their positions in the queue.
    fn available(&self) -> impl Iterator<Item = (usize, &Plan)> {
        let allows_all = self.assumptions.allow_slow_faults();
        let suits = move |plan: &Plan| {
            allows_all || plan.is_immediate() || order::stage(plan) == Stage::First
        };
        self.queue.iter().enumerate().filter(move |(_, plan)| suits(plan))
    }

    fn stage_of(&self, plan: &Plan) -> Stage {
        if self.setting.has_stages { order::stage(plan) } else { Stage::Promising }
    }

    /// Returns the stage of the next plan.
    pub fn stage(&self) -> Option<Stage> {
        self.available().map(|(_, plan)| self.stage_of(plan)).min()
    }

    /// Returns the share of the first stage that has run.
    pub fn progress(&self) -> f64 {
        let is_first = |plan: &&Plan| self.stage_of(plan) == Stage::First;
        let done = self.done.iter().map(|(plan, _)| plan).filter(is_first).count();
        match done + self.queue.iter().filter(is_first).count() {
            0 => f64::from(!self.done.is_empty() || self.remaining() == 0),
            all => done as f64 / all as f64,
        }
    }

    /// Queues all plans, aimed at other calls than before where there is a choice.
    pub fn refill(&mut self) {
        let mut plans = catalogue::plans(&self.reference, &self.setting, &mut self.random);
        plans.retain(|plan| plan.faults.iter().all(|it| self.allows(&it.fault)));
        self.queue.clear();
        while !plans.is_empty() {
            self.queue.push(plans.swap_remove(self.random.below(plans.len() as u64) as usize));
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

    /// Returns the best plan of a kind that has had the fewest turns.
    pub fn take_next(&mut self) -> Option<Plan> {
        let position = |(_, plan): &(usize, &Plan)| {
            let kind = plan.kind().name();
            let turns = self.turns.get(kind).copied().unwrap_or_default();
            // Among equal plans, one for another client may show what an earlier kind has missed.
            let is_alike = |done: &Plan| done.client == plan.client && done.phase == plan.phase;
            let alike = self.done.iter().filter(|(done, _)| is_alike(done)).count();
            let in_table = (order::row(plan), plan.variant.is_deferred);
            (self.postponed.contains(kind), self.stage_of(plan), turns, in_table, alike)
        };
        let (index, _) = self.available().min_by_key(position)?;
        let plan = self.queue.remove(index);
        *self.turns.entry(plan.kind().name()).or_default() += turns_of(&plan);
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
            self.queue.extend(self.during_recovery(&plan, run));
            self.queue.extend(self.with_failed_recovery(&plan, run));
        }
        // A kind whose first plan has missed has not been tried yet.
        let kind = plan.kind().name();
        if !has_fired && self.missed.insert(kind) {
            self.turns.entry(kind).and_modify(|turns| *turns -= turns_of(&plan));
        }
        self.seen.extend(run.calls.iter().map(signature));
        self.done.push((plan, has_fired));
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

    fn during_recovery(&self, plan: &Plan, run: &RunRecord) -> Option<Plan> {
        let [first] = &plan.faults[..] else { return None };
        // A controller backs off for longer after each error, and would outlast a test's waits.
        if run.kubernetes.is_some() {
            return None;
        }
        let (began, _) = run.faults.first()?.span?;
        let hit = run.first_hit()?;
        let since_start =
            run.calls.iter().filter(|it| it.ended_micros > began && is_successful(it));
        let since_start: Vec<_> = since_start.collect();
        let is_recovery = |call: &&CallRecord| {
            call.began_micros > hit && run.offset(call.ended_micros) + MIN_REMAINDER < run.lasted
        };
        let is_new =
            |call: &&CallRecord| is_recovery(call) && !self.seen.contains(&signature(call));
        let is_own = |call: &&CallRecord| is_recovery(call) && call.client == plan.client;
        let (index, form) = match since_start.iter().position(is_new) {
            Some(index) => (index, Form::InNewRecovery),
            None => (since_start.iter().position(is_own)?, Form::InRecovery),
        };
        let call = since_start[index];
        let mut counted = since_start[..=index].to_vec();
        counted.retain(|it| it.client == call.client);
        // A refusal needs no traffic to fire, and breaks whatever the client has just rebuilt.
        let fault = Fault::Client(ClientFaultSpec::new(&call.client, ClientFaultKind::Refuse));
        let holds = call.lease != 0;
        let lasts = Some(if holds { catalogue::long_duration(&self.reference) } else { BRIEF });
        let start = Start { calls: Some(condition_for(call, &counted)), ..Start::default() };
        let second = PlannedFault { start, fault, lasts };
        let is_allowed = self.allows(&second.fault);
        let faults = vec![first.clone(), second];
        is_allowed.then(|| Plan { variant: form.first(), faults, ..plan.clone() })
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
        let fault = Some(Fault::Client(spec)).filter(|it| self.allows(it))?;
        let faults =
            vec![PlannedFault { start: Start::default(), fault, lasts: None }, first.clone()];
        Some(Plan { variant: Form::FailedRecovery.first(), faults, ..plan.clone() })
    }

    /// Returns each plan, and whether its faults have fired in a run.
    fn all(&self) -> impl Iterator<Item = (&Plan, bool)> {
        let waiting = self.queue.iter().map(|plan| (plan, false));
        self.done.iter().map(|(plan, has_fired)| (plan, *has_fired)).chain(waiting)
    }
}
