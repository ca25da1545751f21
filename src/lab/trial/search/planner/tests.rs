//! Plans for made-up programs.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::*;
use crate::search::plan::BRIEF;
use crate::search::record::sample;
use crate::search::scenarios::{assert_reads_back, describe, empty_scenario, with_steps};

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
        is_of_suite: false,
        with_failover: BTreeSet::new(),
    };
    let allowed = PlannedKind::all().filter(|kind| allowed.contains(&kind.name()));
    Planner::new(reference, setting, seed, &Vec::from_iter(allowed))
}

fn first_round(planner: &mut Planner) -> Vec<String> {
    let plans = std::iter::from_fn(|| planner.take_next());
    let first = plans.take_while(|plan| plan.round == Round::First);
    first.map(|plan| plan.faults[0].fault.to_string()).collect()
}

/// Takes each plan once.
fn all_plans(planner: &mut Planner) -> Vec<Plan> {
    (0..planner.rounds().count()).filter_map(|_| planner.take_next()).collect()
}

#[test]
fn no_kind_runs_twice_in_the_second_round_before_each_has_run_once() {
    let mut plans = all_plans(&mut planner(&sample(HOLDER), 1, &[]));
    plans.retain(|plan| plan.round == Round::Second);
    let kinds = |plans: &[Plan]| BTreeSet::from_iter(plans.iter().map(|plan| plan.kind().name()));
    let all = kinds(&plans);
    assert_eq!(kinds(&plans[..all.len()]), all);
}

#[test]
fn a_test_with_a_lease_gets_slow_faults_only_after_it_has_passed_without_it() {
    let calls = "a LeaseGrant - 1 7; a Txn lock 2 7; a LeaseKeepAlive - 2 7; a Range lock 2";
    let lost = &format!("{calls}; store Delete lock 3");
    for (reference, passed, has_cut) in
        [(calls, calls, false), (calls, lost, true), (lost, lost, false)]
    {
        let mut planner = planner(&sample(reference), 1, &[]);
        planner.assumptions = Assumptions::of(&sample(reference));
        let run = RunRecord { faults: vec![sample_fault()], ..sample(passed) };
        let plan = planner.take_next().unwrap();
        planner.learn(plan, &run);
        assert_eq!(planner.available().any(|(_, it)| it.kind().name() == "cut"), has_cut);
    }
}

#[test]
fn each_distinct_write_loses_its_response_first_and_a_teardown_comes_last() {
    let writes =
        "a Put job/1 2; a Put job/2 3; a Txn job/1 4; a Txn job/1 5; a DeleteRange job/1 6";
    let mut reference = sample(&format!("{writes}; a Range job/2 6; a DeleteRange all 7"));
    reference.calls[3].shape = 1;
    let first = BTreeSet::from_iter(first_round(&mut planner(&reference, 1, &[])));
    assert_eq!(
        Vec::from_iter(first),
        [
            "client lose-response a --reset --method DeleteRange --prefix job/",
            "client lose-response a --reset --method Put --prefix job/",
            "client lose-response a --reset --method Txn --prefix job/",
            "client lose-response a --reset --method Txn --prefix job/ --skip 1",
        ]
    );
    let plans = all_plans(&mut planner(&reference, 1, &["error", "lose-response"]));
    let is_of_teardown = |plan: &Plan| plan.faults[0].fault.to_string().contains("--key all");
    assert!(plans.is_sorted_by_key(is_of_teardown) && plans.iter().any(is_of_teardown));
}

#[test]
fn the_first_round_has_a_limit_and_is_never_empty() {
    let writes = Vec::from_iter((1..=40).map(|length| format!("a Put {} 2", "k".repeat(length))));
    assert_eq!(first_round(&mut planner(&sample(&writes.join(";")), 1, &[])).len(), 32);
    let mut similar = sample(&["a Put k 2"; 9].join(";"));
    (0..).zip(&mut similar.calls).for_each(|(shape, call)| call.shape = shape);
    assert_eq!(first_round(&mut planner(&similar, 1, &[])).len(), 6);
    assert_eq!(first_round(&mut planner(&sample("a Range k 1"), 1, &[])).len(), 1);
}

#[test]
fn every_plan_reads_back_from_its_file_and_every_kind_runs_alone() {
    let reference = sample(&format!("a Authenticate - 1; {HOLDER}"));
    let mut planner = planner(&reference, 1, &[]);
    planner.setting.with_failover.insert("a".to_owned());
    planner.refill();
    let mut alone = BTreeSet::new();
    for plan in all_plans(&mut planner) {
        assert_reads_back(&with_steps(&empty_scenario(3), plan.steps()).unwrap());
        alone.extend((plan.faults.len() == 1).then(|| plan.faults[0].fault.kind().name()));
    }
    let missing: Vec<_> =
        PlannedKind::all().map(PlannedKind::name).filter(|kind| !alone.contains(kind)).collect();
    assert_eq!(missing, ["revoke-leases", "restart-server"]);
}

#[test]
fn the_first_round_is_the_same_with_any_seed() {
    for seed in 0..20 {
        let first = first_round(&mut planner(&sample(HOLDER), seed, &[]));
        let kinds = Vec::from_iter(first.iter().map(|fault| fault.split(' ').nth(1).unwrap()));
        let of_lease = "pause pause pause cut expire-leases";
        let others = "compact-watch lose-response lose-response half-open";
        assert_eq!(kinds.join(" "), format!("{of_lease} {others}"));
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
        let order = plan("a").round.cmp(&plan("b").round);
        assert_eq!(order, expected, "{first}, {second}");
    }
}

#[test]
fn a_long_lease_is_revoked_in_place_of_its_expiry() {
    let mut reference = sample(HOLDER);
    reference.calls.iter_mut().filter(|call| call.ttl > 0).for_each(|call| call.ttl = 60);
    let mut planner = planner(&reference, 1, &["expire-leases"]);
    assert_eq!(planner.take_next().unwrap().faults[0].fault.kind().name(), "revoke-leases");
    assert_eq!(planner.rounds().count(), 0);
}

#[test]
fn a_client_that_also_has_a_short_lease_loses_that_one() {
    let mut reference = sample(&format!("a LeaseGrant - 1 9; a Txn info 1 9; {HOLDER}"));
    reference.calls[0].ttl = 60;
    assert_eq!(planner(&reference, 1, &["expire-leases"]).rounds().count(), 0);
    let first = planner(&reference, 1, &["cut"]).take_next().unwrap();
    assert!(describe(&first.steps()[0]).contains("after 2 Txn calls by a"));
}

#[test]
fn a_first_plan_that_misses_gets_one_more_run_and_coverage_counts_what_fired() {
    let mut planner = planner(&sample("a Put k 2"), 1, &["lose-response"]);
    let mut missed = sample("a Put k 2");
    missed.faults.push(Default::default());
    for expected in [Round::First, Round::First, Round::Second] {
        let plan = planner.take_next().unwrap();
        assert_eq!(plan.round, expected);
        planner.learn(plan, &missed);
    }
    assert_eq!(Coverage::of([&planner]).untried_kinds, ["lose-response"]);
}

#[test]
fn a_run_that_its_fault_has_missed_becomes_the_reference_unless_it_was_cut_short() {
    for (calls, writer) in [("a Put k 2; b Range k 2", "a"), ("a Put k 2", "b")] {
        let mut planner = planner(&sample("b Put k 2; a Range k 2"), 1, &["lose-response"]);
        let plan = planner.take_next().unwrap();
        let mut run = sample(calls);
        run.faults.push(Default::default());
        planner.learn(plan, &run);
        assert!(planner.rounds().count() > 0);
        assert!(planner.queue.iter().all(|plan| plan.client == writer));
    }
}

fn sample_fault() -> crate::search::record::FaultRecord {
    crate::search::record::FaultRecord { fired: true, span: Some((0, 1)), ..Default::default() }
}

#[test]
fn a_call_that_only_a_recovery_makes_gets_an_error() {
    let mut planner = planner(&sample(HOLDER), 1, &["expire-leases", "error"]);
    let expiry = planner.take_next().unwrap();
    let mut run = sample(&format!("{HOLDER}; a LeaseGrant - 6 8"));
    run.faults.push(sample_fault());
    run.faults[0].span = Some((run.calls[1].ended_micros, run.ended_micros()));
    let steps = planner.with_failed_recovery(&expiry, &run).unwrap().steps();
    assert_eq!(steps[0].text, "client error a no-leader --method LeaseGrant --skip 1");
}

#[test]
fn a_client_that_watches_its_own_writes_gets_a_compaction() {
    let calls = sample("a Watch k 1; a Put k 2; a WatchEvents k 2; a Put k 3");
    assert_eq!(planner(&calls, 1, &["compact-watch"]).rounds().count(), 1);
}
