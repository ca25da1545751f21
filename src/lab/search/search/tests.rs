//! Searches with a made-up program.

use futures::FutureExt;

use super::*;
use crate::options::SearchOptions;
use crate::record::{FaultRecord, sample};
use crate::results::Verdict;
use crate::scenarios::empty_scenario;

/// Program whose exit codes are fixed in advance. It passes when they are used up.
struct Scripted {
    exit_codes: Vec<i32>,
    names: Vec<RunName>,
}

impl Runner for Scripted {
    type Error = InvalidScenario;

    async fn run(&mut self, request: &RunRequest) -> Result<RunRecord, InvalidScenario> {
        let mut run = sample("a Put k 2; a Put k 3");
        run.exit_code = Some(self.exit_codes.get(self.names.len()).copied().unwrap_or(0));
        let fired = FaultRecord { fired: true, span: Some((0, 1)), ..FaultRecord::default() };
        run.faults = vec![fired; request.scenario.steps.len()];
        self.names.push(request.name.clone());
        Ok(run)
    }

    async fn run_all(&mut self, requests: &[RunRequest]) -> Vec<Result<RunRecord, Self::Error>> {
        vec![self.run(&requests[0]).await]
    }
}

static OPTIONS: SearchOptions = SearchOptions {
    has_given_faults: false,
    seed: 1,
    kinds: Vec::new(),
    services: Vec::new(),
    timeout: None,
    time: None,
    runs: Some(2),
    jobs: 1,
    repeat: 1,
    keep_going: false,
    fail_on_findings: false,
    allows_giving_up: false,
};

fn search_with(exit_codes: &[i32]) -> (Results<'static>, Vec<RunName>) {
    let mut program = Scripted { exit_codes: exit_codes.to_vec(), names: Vec::new() };
    let mut results = Results::new(&OPTIONS);
    let config = ClusterConfig::new("test".parse().unwrap(), 3);
    let given = empty_scenario(config.nodes);
    search(&mut program, &config, &given, &mut results, &mut |_| Ok(()))
        .now_or_never()
        .unwrap()
        .unwrap();
    (results, program.names)
}

#[test]
fn a_failure_is_confirmed_by_a_run_without_faults_and_then_repeated() {
    let (mut results, names) = search_with(&[0, 1, 0, 1]);
    let expected = [
        RunName::Reference,
        RunName::WithFaults { number: 1, total: 2 },
        RunName::Control,
        RunName::Repetition { number: 1, total: 1 },
    ];
    assert_eq!(names, expected);
    assert_eq!(results.reproduced.unwrap().failures, 1);
    results.abandon();
    assert_eq!(results.verdict(), Verdict::Failed);
}

#[test]
fn no_fault_is_to_blame_if_the_command_fails_without_one() {
    for exit_codes in [&[1][..], &[0, 1, 1]] {
        let (results, names) = search_with(exit_codes);
        assert_eq!(results.verdict(), Verdict::FailsWithoutFaults);
        assert_eq!(names.len(), exit_codes.len());
        assert_eq!(results.failures.runs(), 0);
    }
}

#[test]
fn passed_runs_prove_nothing_if_the_search_is_abandoned() {
    let (mut results, _) = search_with(&[]);
    assert_eq!(results.counts.passed, 2);
    assert_eq!(results.verdict(), Verdict::Passed);
    results.abandon();
    assert_eq!(results.verdict(), Verdict::NotTested);
}
