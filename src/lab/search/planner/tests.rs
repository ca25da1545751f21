//! Plans for made-up programs.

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
        has_stages: false,
        with_failover: BTreeSet::new(),
    };
    let allowed = PlannedKind::all().filter(|kind| allowed.contains(&kind.name()));
    Planner::new(reference, setting, seed, &Vec::from_iter(allowed))
}

#[test]
fn no_kind_runs_twice_before_each_has_run_once() {
    let mut planner = planner(&sample(HOLDER), 1, &[]);
    let all = BTreeSet::from_iter(planner.queue.iter().map(|plan| plan.kind().name()));
    let first = (0..all.len()).map(|_| planner.take_next().unwrap().kind().name());
    assert_eq!(BTreeSet::from_iter(first), all);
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
fn a_test_of_a_suite_first_gets_an_error_at_each_write_and_faults_of_nodes_last() {
    let mut planner = planner(&sample(HOLDER), 1, &[]);
    planner.setting.has_stages = true;
    planner.refill();
    let plans = Vec::from_iter(std::iter::from_fn(|| planner.take_next()));
    let first = BTreeSet::from_iter(plans[..4].iter().map(|plan| plan.faults[0].fault.to_string()));
    assert_eq!(
        Vec::from_iter(first),
        [
            "client compact-watch a --key config/",
            "client error a no-leader --method Put --key data",
            "client error a no-leader --method Txn --key lock",
            "client expire-leases a",
        ]
    );
    let is_of_nodes = |plan: &Plan| matches!(plan.kind(), PlannedKind::Store(_));
    assert!(plans.is_sorted_by_key(is_of_nodes) && plans.iter().any(is_of_nodes));
}

#[test]
fn every_plan_reads_back_from_its_file_and_every_kind_runs_alone() {
    let reference = sample(&format!("a Authenticate - 1; {HOLDER}"));
    let mut planner = planner(&reference, 1, &[]);
    planner.setting.with_failover.insert("a".to_owned());
    planner.refill();
    let mut alone = BTreeSet::new();
    while let Some(plan) = planner.take_next() {
        assert_reads_back(&with_steps(&empty_scenario(3), plan.steps()).unwrap());
        alone.extend((plan.faults.len() == 1).then(|| plan.faults[0].fault.kind().name()));
    }
    let missing: Vec<_> =
        PlannedKind::all().map(PlannedKind::name).filter(|kind| !alone.contains(kind)).collect();
    assert_eq!(missing, ["revoke-leases", "restart-server"]);
}

#[test]
fn faults_that_change_what_a_client_may_believe_come_first_with_any_seed() {
    let reference = sample(HOLDER);
    for seed in 0..20 {
        let mut planner = planner(&reference, seed, &[]);
        let first = (0..8).map(|_| describe(&planner.take_next().unwrap().steps()[0]));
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
    assert_eq!(planner.take_next().unwrap().faults[0].fault.kind().name(), "revoke-leases");
    assert_eq!(planner.remaining(), 0);
}

#[test]
fn a_client_that_also_has_a_short_lease_loses_that_one() {
    let mut reference = sample(&format!("a LeaseGrant - 1 9; a Txn info 1 9; {HOLDER}"));
    reference.calls[0].ttl = 60;
    assert_eq!(planner(&reference, 1, &["expire-leases"]).remaining(), 0);
    let first = planner(&reference, 1, &["cut"]).take_next().unwrap();
    assert!(describe(&first.steps()[0]).contains("after 2 Txn calls by a"));
}

#[test]
fn a_new_call_during_recovery_gets_a_second_fault_and_coverage_counts_what_fired() {
    let reference = sample("a Put k 2; a Put k 3");
    let mut planner = planner(&reference, 1, &["lose-response", "refuse"]);
    let plan = planner.take_next().unwrap();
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
        let plan = planner.take_next().unwrap();
        let mut run = sample(calls);
        run.faults.push(Default::default());
        planner.learn(plan, &run);
        assert!(planner.remaining() > 0 && planner.queue.iter().all(|it| it.client == writer));
    }
}

fn sample_fault() -> crate::record::FaultRecord {
    crate::record::FaultRecord { fired: true, span: Some((0, 1)), ..Default::default() }
}

#[test]
fn errors_come_in_a_row_and_in_a_recovery_and_half_open_ends_the_first_round() {
    let mut planner = planner(&sample(HOLDER), 1, &["expire-leases", "error", "half-open", "rate"]);
    let [expiry, errors, _, last] = [(); 4].map(|()| planner.take_next().unwrap());
    assert!(describe(&errors.steps()[0]).contains("--count 3"));
    assert_eq!(last.kind().name(), "half-open");
    let mut run = sample(&format!("{HOLDER}; a LeaseGrant - 6 8"));
    run.faults.push(sample_fault());
    run.faults[0].span = Some((run.calls[1].ended_micros, run.ended_micros()));
    let steps = planner.with_failed_recovery(&expiry, &run).unwrap().steps();
    assert_eq!(steps[0].text, "client error a no-leader --method LeaseGrant --skip 1");
}

#[test]
fn a_client_that_watches_its_own_writes_gets_a_compaction() {
    let calls = sample("a Watch k 1; a Put k 2; a WatchEvents k 2; a Put k 3");
    assert_eq!(planner(&calls, 1, &["compact-watch"]).remaining(), 1);
}
