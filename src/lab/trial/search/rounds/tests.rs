//! Searches with made-up programs.

use std::cell::RefCell;
use std::time::Duration;

use super::*;
use crate::search::accepted::AcceptedFailures;
use crate::search::options::SearchOptions;
use crate::search::record::{FaultRecord, sample};
use crate::search::results::Verdict;
use crate::search::scenarios::empty_scenario;
use crate::suite::TestResult;
use kvraft_chaos::client::{ClientFaultKind, ClientFaultSpec};
use kvraft_chaos::scenario::action::StepAction;
use kvraft_config::ClusterConfig;

const CALLS: &str = "a Put k 2; a Put k 3";

/// Program whose runs a function makes, from the request and the number of earlier runs.
struct Scripted<F> {
    make: F,
    /// Test and name of each run.
    log: RefCell<Vec<String>>,
}

impl<F: Fn(&RunRequest, usize) -> RunRecord> Runner for Scripted<F> {
    type Error = InvalidScenario;

    async fn run(&self, request: &RunRequest) -> Result<RunRecord, InvalidScenario> {
        let run = (self.make)(request, self.log.borrow().len());
        let test = request.scenario.test.as_ref().map_or(String::new(), |it| format!("{it}: "));
        self.log.borrow_mut().push(format!("{test}{}", request.name));
        let end = Instant::now() + run.lasted;
        if let Some(failure) = run.first_failure.micros {
            tokio::time::sleep(run.offset(failure)).await;
            request.job.take();
        }
        let limit = request.limit.get().unwrap_or(end);
        tokio::time::sleep_until(end.min(limit)).await;
        Ok(RunRecord { is_cut: limit < end, ..run })
    }
}

fn options(runs: u32) -> SearchOptions {
    SearchOptions { seed: 1, runs: Some(runs), jobs: 1, repeat: 1, ..SearchOptions::default() }
}

/// Returns a run in which all faults have fired.
fn fired(request: &RunRequest, calls: &str, exit_code: i32) -> RunRecord {
    let fault = FaultRecord { fired: true, span: Some((0, 1)), ..FaultRecord::default() };
    let faults = vec![fault; request.scenario.steps.len()];
    RunRecord { exit_code: Some(exit_code), faults, ..sample(calls) }
}

fn search_with(
    options: &SearchOptions,
    make: impl Fn(&RunRequest, usize) -> RunRecord,
) -> (Results<'_>, Vec<String>) {
    let program = Scripted { make, log: RefCell::default() };
    let mut results = Results::new(options);
    let config = ClusterConfig::new("test".parse().unwrap(), 3);
    let given = [Given { scenario: empty_scenario(config.nodes), config }];
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    runtime.block_on(search(&program, &given, &mut results, &mut |_| Ok(()))).unwrap();
    (results, program.log.take())
}

/// Searches with exit codes that are fixed in advance. The program passes when they are used up.
fn with_exit_codes<'o>(options: &'o SearchOptions, codes: &[i32]) -> (Results<'o>, Vec<String>) {
    search_with(options, |request, index| fired(request, CALLS, *codes.get(index).unwrap_or(&0)))
}

#[test]
fn a_failure_is_confirmed_by_a_run_without_faults_and_a_repetition() {
    let options = options(2);
    let (mut results, log) = with_exit_codes(&options, &[0, 1, 0, 1]);
    assert_eq!(log, ["without faults", "run 1 of 2", "again without faults", "repetition 1"]);
    assert_eq!(results.shown.reproduced.unwrap().failures, 1);
    results.abandon();
    assert_eq!(results.verdict(), Verdict::Failed);
}

#[test]
fn a_failure_that_does_not_come_again_is_unconfirmed_and_the_search_goes_on() {
    let options = options(2);
    let (results, log) = with_exit_codes(&options, &[0, 1]);
    assert_eq!(log[3..], ["repetition 1", "repetition 2", "repetition 3", "run 2 of 2"]);
    assert_eq!((results.verdict(), results.unconfirmed.runs()), (Verdict::Passed, 1));
}

#[test]
fn a_flaky_test_must_repeat_its_failure_more_often() {
    let options = options(3);
    let unconfirmed = [1, 0, 0, 0, 0];
    let codes = [&[0][..], &unconfirmed, &unconfirmed, &[1, 0, 1]].concat();
    let (results, _) = with_exit_codes(&options, &codes);
    assert_eq!((results.verdict(), results.unconfirmed.runs()), (Verdict::NotTested, 3));
}

#[test]
fn a_fault_that_never_fired_is_not_blamed() {
    let options = options(1);
    let (results, _) = search_with(&options, |request, _| {
        let mut run = fired(request, CALLS, request.scenario.steps.len() as i32);
        run.faults.iter_mut().for_each(|fault| fault.fired = false);
        run
    });
    assert_eq!((results.verdict(), results.unconfirmed.runs()), (Verdict::NotTested, 1));
}

#[test]
fn no_fault_is_to_blame_if_the_command_fails_without_one() {
    let options = options(2);
    for exit_codes in [&[1][..], &[0, 1, 1], &[0, 1, 0, 0, 1, 1]] {
        let (results, log) = with_exit_codes(&options, exit_codes);
        assert_eq!(results.verdict(), Verdict::FailsWithoutFaults);
        assert_eq!(log.len(), exit_codes.len());
        assert_eq!(results.failures.runs(), 0);
    }
}

#[test]
fn passed_runs_prove_nothing_if_the_search_is_abandoned() {
    let options = options(2);
    let (mut results, _) = with_exit_codes(&options, &[]);
    assert_eq!(results.counts.passed, 2);
    assert_eq!(results.verdict(), Verdict::Passed);
    results.abandon();
    assert_eq!(results.verdict(), Verdict::NotTested);
}

#[test]
fn a_finding_counts_only_if_no_run_without_faults_has_it() {
    let held = "a LeaseGrant - 1 7; a Txn lock 2 7; b LeaseGrant - 2 8";
    let stolen = &format!("{held}; b Put lock 3 8");
    let options = options(1);
    for (runs, expected) in [([held, stolen, held], 1), ([held, stolen, stolen], 0)] {
        let (results, _) = search_with(&options, |request, index| fired(request, runs[index], 0));
        assert_eq!(results.suspicious.runs(), expected);
    }
}

#[test]
fn an_end_state_differs_only_if_it_still_does_with_time_to_catch_up() {
    let behind = "a Put k 2";
    let options = options(1);
    for (last, expected) in [(CALLS, 0), (behind, 1)] {
        let (results, _) = search_with(&options, |request, index| {
            assert_eq!(request.expected_end.is_some(), index == 3);
            fired(request, [CALLS, behind, CALLS, last][index], 0)
        });
        assert_eq!(results.suspicious.runs(), expected);
    }
}

#[test]
fn an_accepted_failure_stays_in_the_results_and_the_next_one_is_found() {
    let file = "[[failure]]\nfaults = ['lose-response']\nkind = 'wrong-result'\n\
                message = 'known'\nreason = 'issue 7'";
    let options = SearchOptions { accepted: AcceptedFailures::parse(file).unwrap(), ..options(2) };
    let (results, _) = search_with(&options, |request, _| {
        let mut run = fired(request, CALLS, request.scenario.steps.len() as i32);
        run.add_line(None, "the known failure".to_owned());
        run
    });
    assert_eq!(results.accepted.iter().next().unwrap().remark.as_deref(), Some("issue 7"));
    assert_eq!((results.verdict(), results.counts.failed), (Verdict::Failed, 1));
}

#[test]
fn a_suite_fails_if_most_tests_fail_alone_and_with_their_parent() {
    let options = SearchOptions { runs_single_tests: true, ..options(4) };
    let names = ["TestA", "TestB", "TestB/x", "TestB/y", "TestB/z"];
    for (failing, verdict) in [("TestB/", Verdict::Passed), ("TestB", Verdict::FailsWithoutFaults)]
    {
        let (results, _) = search_with(&options, |request, _| match &request.scenario.test {
            Some(test) => fired(request, CALLS, test.starts_with(failing).into()),
            None => RunRecord { results: Some(Ok(names.map(passed).into())), ..sample(CALLS) },
        });
        assert_eq!(results.verdict(), verdict);
    }
}

fn passed(name: &str) -> TestResult {
    TestResult { id: TestId { name: name.to_owned(), ..TestId::default() }, failure: None }
}

#[test]
fn a_test_gets_runs_for_its_writes_and_not_for_its_speed() {
    let options = SearchOptions { runs_single_tests: true, ..options(6) };
    let (results, log) = search_with(&options, |request, _| {
        let is_slow = request.scenario.test.as_deref() == Some("slow");
        let writes = "a Put a 2; a Put b 3; a Put c 4; a Put d 5; a Put e 6";
        let mut run = fired(request, if is_slow { writes } else { "a Range k 1" }, 0);
        match request.scenario.test.as_deref() {
            None => run.results = Some(Ok(["quick", "slow", "idle", "broken"].map(passed).into())),
            Some("slow") => run.lasted *= 10,
            Some("idle") => run.clients.clear(),
            Some("broken") => run.exit_code = Some(1),
            Some(_) => {}
        }
        run
    });
    let case = |name| results.cases.iter().find(|it| it.test.as_deref() == Some(name)).unwrap();
    assert_eq!(case("idle").skip, Some(Skip::NoCall));
    assert_eq!(case("broken").skip, Some(Skip::FailsWithoutFaults));
    assert_eq!((case("slow").counts.all, case("quick").counts.all), (5, 1), "{log:#?}");
    assert_eq!(results.verdict(), Verdict::Passed);
}

#[test]
fn a_quick_test_does_not_use_up_the_runs_while_a_slow_one_runs_without_faults() {
    let options = SearchOptions { runs_single_tests: true, jobs: 2, ..options(3) };
    let (results, log) = search_with(&options, |request, _| {
        let mut run = fired(request, CALLS, 0);
        match request.scenario.test.as_deref() {
            None => run.results = Some(Ok(["quick", "slow"].map(passed).into())),
            Some("slow") => run.lasted *= 20,
            Some(_) => {}
        }
        run
    });
    assert!(results.cases.iter().all(|it| it.counts.all > 0), "{log:#?}");
    assert_eq!(results.counts.all, 3);
}

fn listing(names: &[&str]) -> RunRecord {
    RunRecord { results: Some(Ok(names.iter().copied().map(passed).collect())), ..sample(CALLS) }
}

fn suite(runs: u32) -> SearchOptions {
    SearchOptions { runs_single_tests: true, keep_going: true, ..options(runs) }
}

#[test]
fn a_search_passes_only_after_its_first_round_and_says_how_long_that_takes() {
    let names = Vec::from_iter((0..20).map(|number| number.to_string()));
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let search_for = |seconds, runs| {
        let time = Duration::from_secs(seconds);
        let options = SearchOptions { time: Some(time), ..suite(runs) };
        let began = RefCell::new(Vec::new());
        let (results, _) = search_with(&options, |request, _| {
            began.borrow_mut().push(Instant::now());
            let calls = "a Put j 2; a Put k 3";
            if request.test.is_none() { listing(&names) } else { fired(request, calls, 0) }
        });
        assert!(began.borrow().iter().all(|start| *start < began.borrow()[0] + time));
        (results.verdict(), results.unfinished_round)
    };
    assert_eq!(search_for(1, 1000).0, Verdict::NotTested);
    for (seconds, runs) in [(8, 1000), (60, 1000), (125, 1000), (1000, 39)] {
        let (verdict, needed) = search_for(seconds, runs);
        let needed = needed.unwrap();
        assert_eq!((verdict, needed.runs), (Verdict::NotTested, 40), "{seconds}");
        assert!(needed.minutes <= 6, "{seconds}: {}", needed.minutes);
        assert_eq!(search_for(needed.minutes * 60, needed.runs).0, Verdict::Passed);
    }
}

#[test]
fn the_time_limit_also_ends_a_confirmation() {
    let options = SearchOptions { time: Some(Duration::from_secs(7)), ..options(1) };
    let (results, _) = with_exit_codes(&options, &[0, 1, 0, 1]);
    assert_eq!((results.verdict(), results.unconfirmed.runs()), (Verdict::NotTested, 1));
}

/// Returns a run whose test is held in vain for half a minute.
fn held(request: &RunRequest) -> RunRecord {
    let mut run = RunRecord { is_hooked: true, ..fired(request, CALLS, 1) };
    run.first_failure.micros = Some(run.ended_micros());
    run.lasted += request.hold;
    run
}

#[test]
fn a_hold_runs_beside_other_runs_unless_they_share_something() {
    for is_exclusive in [false, true] {
        let options = SearchOptions { is_exclusive, ..suite(2) };
        let began = RefCell::new(Vec::new());
        let (results, _) = search_with(&options, |request, _| match request.name {
            RunName::Listing => listing(&["a", "b"]),
            RunName::Reference | RunName::Control => fired(request, CALLS, 0),
            _ => {
                began.borrow_mut().push(Instant::now());
                held(request)
            }
        });
        let gap = began.borrow()[1] - began.borrow()[0];
        assert_eq!((gap > Duration::from_secs(30), results.counts.failed), (is_exclusive, 2));
    }
}

#[test]
fn a_test_whose_port_a_held_one_has_taken_runs_again_alone() {
    let taken_until = RefCell::new(None);
    let options = suite(2);
    let (results, log) = search_with(&options, |request, _| {
        let is_taken = taken_until.borrow().is_some_and(|end| Instant::now() < end);
        match request.name {
            RunName::Listing => listing(&["a", "b"]),
            _ if is_taken => RunRecord { exit_code: Some(1), ..sample(CALLS) },
            RunName::Reference | RunName::Control => fired(request, CALLS, 0),
            _ => {
                taken_until.replace(Some(Instant::now() + held(request).lasted));
                held(request)
            }
        }
    });
    assert_eq!(results.counts.failed, 2, "{log:#?}");
}

#[test]
fn a_test_retires_at_its_first_bug() {
    let options = suite(6);
    let (results, log) = search_with(&options, |request, _| match &request.scenario.test {
        None => listing(&["good", "bad"]),
        Some(test) => {
            fired(request, CALLS, (test == "bad" && !request.scenario.steps.is_empty()).into())
        }
    });
    assert_eq!(log.iter().filter(|line| line.starts_with("bad: run")).count(), 1, "{log:#?}");
    assert_eq!((results.verdict(), results.counts.passed), (Verdict::Failed, 5));
}

#[test]
fn a_revocation_shows_a_bug_only_if_a_held_test_lacks_a_key_that_is_no_lock() {
    for (method, is_hooked, verdict) in [
        ("Put", true, Verdict::Failed),
        ("Txn", true, Verdict::Passed),
        ("Put", false, Verdict::Passed),
    ] {
        let calls = &format!("a LeaseGrant - 1 7; a {method} k 2 7; a LeaseKeepAlive - 2 7");
        let options = suite(2);
        let (results, log) = search_with(&options, |request, _| {
            if request.test.is_none() {
                return listing(&["a"]);
            }
            let mut run = RunRecord { is_hooked, ..fired(request, calls, 0) };
            run.calls[0].ttl = 15;
            if request.scenario.steps.iter().any(|step| step.text.contains("revoke-leases")) {
                run.faults[0].of_client =
                    Some(ClientFaultSpec::new("a", ClientFaultKind::RevokeLeases));
                run.first_failure.micros = Some(run.ended_micros());
                run.exit_code = Some(1);
            }
            run
        });
        assert_eq!((results.verdict(), results.counts.passed), (verdict, 1), "{log:#?}");
    }
}

#[test]
fn a_missing_keepalive_is_one_piece_of_advice() {
    let options = suite(400);
    let (results, _) = search_with(&options, |request, _| {
        if request.test.is_none() {
            return listing(&["a", "b"]);
        }
        let mut run = fired(request, "a Watch k 1; a Put k 2; a WatchEvents k 2; a Put k 3", 0);
        let action = request.scenario.steps.first().map(|step| &step.action);
        if let Some(StepAction::ClientFault(injection)) = action {
            run.faults[0].of_client = Some(injection.clients[0].clone());
            run.exit_code = Some(run.faults[0].is_half_open().into());
            run.calls.push(run.calls[0].clone());
        }
        run
    });
    assert_eq!((results.verdict(), results.advice.iter().count()), (Verdict::Passed, 1));
}

#[test]
fn a_package_that_cannot_list_its_tests_stops_no_other() {
    let packages = vec!["broken".to_owned(), "sound".to_owned()];
    let options = SearchOptions { runs_single_tests: true, packages, ..options(1) };
    let (results, _) = search_with(&options, |request, _| {
        let test = request.test.as_ref().unwrap();
        let is_broken = test.class == "broken";
        let listed = Vec::from_iter((!is_broken).then(|| passed("TestA")));
        RunRecord { results: Some(Ok(listed)), ..fired(request, CALLS, is_broken.into()) }
    });
    let skipped = results.cases.iter().filter(|it| it.skip == Some(Skip::FailsWithoutFaults));
    assert!(skipped.map(|it| it.test.as_deref()).eq([Some("broken")]));
    assert_eq!(results.verdict(), Verdict::Passed);
}

#[test]
fn a_test_of_go_gives_way_to_the_subtests_of_its_first_run() {
    let packages = vec!["shop".to_owned()];
    let options = SearchOptions { runs_single_tests: true, packages, ..options(3) };
    let (results, log) = search_with(&options, |request, _| {
        let names: &[_] = match request.test.as_ref().unwrap().name.as_str() {
            "" => &["TestA", "TestB"],
            "TestA" => &["TestA", "TestA/x", "TestA/y"],
            name => &[name],
        };
        RunRecord { results: listing(names).results, ..fired(request, CALLS, 0) }
    });
    let tests = BTreeSet::from_iter(results.cases.iter().filter_map(|case| case.test.as_deref()));
    assert_eq!(Vec::from_iter(tests), ["TestA/x", "TestA/y", "TestB"]);
    assert_eq!(log.iter().filter(|line| line.starts_with("TestB: without")).count(), 1);
    assert_eq!(results.verdict(), Verdict::Passed);
}
