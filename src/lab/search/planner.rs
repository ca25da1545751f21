//! Plans of one test: those that wait, and the share of them that has run.
//!
//! A plan that makes the program send calls that no run has shown yet has reached its code for
//! recovery, and gets a second fault there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use crate::assumptions::Assumptions;
use crate::catalogue::{self, BRIEF, Setting};
use crate::kubernetes::locks::{Lock, locks};
use crate::order;
use crate::phases::{Keys, Phase, condition_for};
use crate::plan::{AimedCalls, Fault, Form, Plan, PlannedFault, PlannedKind, Start};
use crate::record::{Outcome, RunRecord};
use kvraft_chaos::client::{self, ClientFaultKind, ClientFaultSpec, Method};
use kvraft_control::call_record::CallRecord;
use kvraft_trial::program_link::is_successful;
use kvraft_types::Random;

/// Time that a program must still run after a call, so that a second fault can meet it.
const MIN_REMAINDER: Duration = Duration::from_millis(500);

/// Least share of the first run's calls that a later run must have to become the reference. A run
/// with fewer was cut short by a busy machine.
const TYPICAL_SHARE: f64 = 2.0 / 3.0;

/// Client, method and keys of a call.
type Signature = (String, Method, Keys);

fn signature(call: &CallRecord) -> Signature {
    (call.client.clone(), call.method.clone(), Keys::of_call(call))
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

/// Calls that a fault has met in any test of the suite, with the kinds of those faults.
#[derive(Default)]
pub struct CoveredCalls(BTreeMap<AimedCalls, BTreeSet<&'static str>>);

impl CoveredCalls {
    pub fn add(&mut self, plan: &Plan) {
        self.0.entry(plan.aimed_calls()).or_default().insert(plan.kind().name());
    }
}

/// Wishes of a suite for the next plan of one of its tests.
#[derive(Clone, Copy)]
pub struct Preference<'c> {
    pub covered: &'c CoveredCalls,
    /// True while other tests wait for their first fault.
    pub prefers_quick: bool,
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
        self.queue.iter().enumerate().filter(move |(_, plan)| allows_all || plan.is_immediate())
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
    pub fn take_next(&mut self, preference: Preference<'_>) -> Option<Plan> {
        let position = |(_, plan): &(usize, &Plan)| {
            let kind = plan.kind().name();
            let turns = self.turns.get(kind).copied().unwrap_or_default();
            let is_too_slow = preference.prefers_quick && !plan.is_immediate();
            let tried_kinds = preference.covered.0.get(&plan.aimed_calls());
            let is_tried = tried_kinds.is_some_and(|kinds| kinds.contains(kind));
            let is_covered = tried_kinds.is_some();
            // Among equal plans, one for another client may show what an earlier kind has missed.
            let is_alike = |done: &Plan| done.client == plan.client && done.phase == plan.phase;
            let alike = self.done.iter().filter(|(done, _)| is_alike(done)).count();
            let in_table = (order::row(plan), plan.variant.is_deferred);
            (turns, is_too_slow, is_tried, in_table, is_covered, alike)
        };
        let (index, _) = self.available().min_by_key(position)?;
        let plan = self.queue.remove(index);
        *self.turns.entry(plan.kind().name()).or_default() += 1;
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
        }
        // A kind whose first plan has missed has not been tried yet.
        let kind = plan.kind().name();
        if !has_fired && self.missed.insert(kind) {
            self.turns.entry(kind).and_modify(|turns| *turns -= 1);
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

    /// Returns each plan, and whether its faults have fired in a run.
    fn all(&self) -> impl Iterator<Item = (&Plan, bool)> {
        let waiting = self.queue.iter().map(|plan| (plan, false));
        self.done.iter().map(|(plan, has_fired)| (plan, *has_fired)).chain(waiting)
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Ordering;

    use super::*;
    use crate::record::sample;
    use crate::scenarios::{assert_reads_back, describe, empty_scenario, with_steps};

    const HOLDER: &str = "a LeaseGrant - 1 7; a Txn lock 2 7; a Watch config/ 2; \
        store Put config/x 3; a WatchEvents config/ 3; a LeaseKeepAlive - 3 7; a Put data 4; \
        b Range lock 4; a LeaseKeepAlive - 4 7; b Range lock 4; a LeaseRevoke - 5 7; \
        store Put other 6";

    fn planner(reference: &RunRecord, seed: u64, allowed: &[&str]) -> Planner {
        let election = Some(BRIEF);
        let setting = Setting {
            nodes: 3,
            election,
            services: vec!["a".to_owned()],
            with_failover: BTreeSet::new(),
        };
        let allowed = PlannedKind::all().filter(|kind| allowed.contains(&kind.name()));
        Planner::new(reference, setting, seed, &Vec::from_iter(allowed))
    }

    impl Planner {
        pub(crate) fn next_alone(&mut self) -> Option<Plan> {
            self.take_next(Preference { covered: &CoveredCalls::default(), prefers_quick: false })
        }
    }

    #[test]
    fn no_kind_runs_twice_before_each_has_run_once() {
        let mut planner = planner(&sample(HOLDER), 1, &[]);
        let all = BTreeSet::from_iter(planner.queue.iter().map(|plan| plan.kind().name()));
        let first = (0..all.len()).map(|_| planner.next_alone().unwrap().kind().name());
        assert_eq!(BTreeSet::from_iter(first), all);
    }

    #[test]
    fn a_test_with_a_lease_gets_slow_faults_only_after_it_has_survived_a_failed_renewal() {
        let calls = "a LeaseGrant - 1 7; a Txn lock 2 7; a LeaseKeepAlive - 2 7; a Range lock 2";
        let mut planner = planner(&sample(calls), 1, &[]);
        planner.assumptions = Assumptions::of(&sample(calls));
        for (failed, has_cut) in [("Txn", false), ("LeaseKeepAlive", true)] {
            let mut run = sample(&calls.replace(failed, &format!("{failed}!")));
            run.faults.push(sample_fault());
            let plan = planner.next_alone().unwrap();
            planner.learn(plan, &run);
            assert_eq!(planner.available().any(|(_, it)| it.kind().name() == "cut"), has_cut);
        }
    }

    #[test]
    fn a_test_prefers_the_calls_that_no_other_has_covered() {
        let mut covered = CoveredCalls::default();
        covered.add(&planner(&sample("a Put setup 2"), 1, &[]).next_alone().unwrap());
        let preference = Preference { covered: &covered, prefers_quick: true };
        let mut second = planner(&sample("a Put setup 2; a Put setup 3; a Put own 4"), 1, &[]);
        let text = describe(&second.take_next(preference).unwrap().steps()[0]);
        assert_eq!(text, "client lose-response a --reset --method Put --key own");
    }

    #[test]
    fn every_plan_reads_back_from_its_file_and_every_kind_runs_alone() {
        let reference = sample(&format!("a Authenticate - 1; {HOLDER}"));
        let mut planner = planner(&reference, 1, &[]);
        planner.setting.with_failover.insert("a".to_owned());
        planner.refill();
        let mut alone = BTreeSet::new();
        while let Some(plan) = planner.next_alone() {
            assert_reads_back(&with_steps(&empty_scenario(3), plan.steps()).unwrap());
            alone.extend((plan.faults.len() == 1).then(|| plan.faults[0].fault.kind().name()));
        }
        let missing: Vec<_> = PlannedKind::all()
            .map(PlannedKind::name)
            .filter(|kind| !alone.contains(kind))
            .collect();
        assert_eq!(missing, ["revoke-leases", "restart-server"]);
    }

    #[test]
    fn faults_that_change_what_a_client_may_believe_come_first_with_any_seed() {
        let reference = sample(HOLDER);
        for seed in 0..20 {
            let mut planner = planner(&reference, seed, &[]);
            let first = (0..8).map(|_| describe(&planner.next_alone().unwrap().steps()[0]));
            let first: Vec<_> = first.collect();
            for fault in ["expire-leases a", "cut a --for 3.0s, after 1 Txn call by a", "pause a"] {
                assert!(first.iter().any(|it| it.contains(fault)), "{fault}: {first:#?}");
            }
        }
    }

    #[test]
    fn only_holders_that_are_independent_of_each_other_are_equally_early() {
        for (first, second, expected) in [
            ("Txn lock", "Txn lock", Ordering::Less),
            ("Put member", "Txn lock", Ordering::Greater),
            ("Put member", "Put member", Ordering::Less),
            ("Put member", "Put other", Ordering::Equal),
        ] {
            let calls = format!("{first} 2 7; b LeaseGrant - 2 8; b {second} 3 8");
            let calls = HOLDER.replacen("Txn lock 2 7", &calls, 1) + "; b LeaseKeepAlive - 5 8";
            let planner = planner(&sample(&calls), 1, &["expire-leases"]);
            let plan = |client| planner.queue.iter().find(|it| it.client == client).unwrap();
            let order = plan("a").variant.is_deferred.cmp(&plan("b").variant.is_deferred);
            assert_eq!(order, expected, "{first}, {second}");
        }
    }

    #[test]
    fn a_long_lease_is_revoked_in_place_of_its_expiry() {
        let mut reference = sample(HOLDER);
        reference.calls.iter_mut().filter(|call| call.ttl > 0).for_each(|call| call.ttl = 60);
        let mut planner = planner(&reference, 1, &["expire-leases"]);
        assert_eq!(planner.next_alone().unwrap().faults[0].fault.kind().name(), "revoke-leases");
        assert_eq!(planner.remaining(), 0);
    }

    #[test]
    fn a_client_that_also_has_a_short_lease_loses_that_one() {
        let mut reference = sample(&format!("a LeaseGrant - 1 9; a Txn info 1 9; {HOLDER}"));
        reference.calls[0].ttl = 60;
        assert_eq!(planner(&reference, 1, &["expire-leases"]).remaining(), 0);
        let first = planner(&reference, 1, &["cut"]).next_alone().unwrap();
        assert!(describe(&first.steps()[0]).contains("after 2 Txn calls by a"));
    }

    #[test]
    fn a_new_call_during_recovery_gets_a_second_fault_and_coverage_counts_what_fired() {
        let reference = sample("a Put k 2; a Put k 3");
        let mut planner = planner(&reference, 1, &["lose-response", "refuse"]);
        let plan = planner.next_alone().unwrap();
        let mut run = sample("a Put! k 2; a Range k 2; a Put k 3; a Put k 4");
        run.faults.push(sample_fault());
        planner.learn(plan, &run);
        let sequence = planner.queue.iter().find(|plan| plan.faults.len() == 2).unwrap();
        assert_eq!(sequence.variant.form, Form::InNewRecovery);
        assert!(describe(&sequence.steps()[1]).ends_with("after 1 Range call by a"));
        let coverage = Coverage::of([&planner]);
        assert_eq!(coverage.phases.iter().map(|it| it.tried).sum::<usize>(), 1);
        assert_eq!(coverage.untried_kinds, ["refuse"]);
    }

    #[test]
    fn a_run_that_its_fault_has_missed_becomes_the_reference_unless_it_was_cut_short() {
        for (calls, writer) in [("a Put k 2; b Range k 2", "a"), ("a Put k 2", "b")] {
            let mut planner = planner(&sample("b Put k 2; a Range k 2"), 1, &["lose-response"]);
            let plan = planner.next_alone().unwrap();
            let mut run = sample(calls);
            run.faults.push(Default::default());
            planner.learn(plan, &run);
            assert!(planner.remaining() > 0 && planner.queue.iter().all(|it| it.client == writer));
        }
    }

    fn sample_fault() -> crate::record::FaultRecord {
        crate::record::FaultRecord { fired: true, span: Some((0, 1)), ..Default::default() }
    }
}
