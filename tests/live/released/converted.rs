//! Types that have changed since their release behave as they did, through `src/released`.

use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use kvraft::config::{Address, ClusterDirectory};
use kvraft::scenario::action::{AdminStep, StepAction};
use kvraft::scenario::{Scenario, Source, lint, read};
use kvraft::trial::drill::exercise::exercise;
use kvraft::trial::drill::{Drill, DrillOptions};
use kvraft::trial::{
    HistoryHandle, LiveScenarioRunner, Statistics, Trial, TrialOptions, TrialVerdict, Workload,
    WorkloadKind, report,
};
use kvraft::verify::{DEFAULT_MAX_STEPS, Limits};
use tokio::task::{LocalSet, yield_now};

use crate::support::TestCluster;

fn scenario(steps: &str) -> Scenario {
    let head = "name = 'a'\nteaches = 'b'\nnodes = 3\nlasts = '1m'\nclients = ['app']";
    let text = &format!("{head}\nstep = [{steps}]");
    read(Source { name: "", text }).unwrap()
}

fn supervisor(cluster: &TestCluster) -> Address {
    ClusterDirectory::at(cluster.path().join("default")).unwrap().supervisor_address()
}

#[test]
fn a_step_without_a_variant_keeps_its_meaning() {
    let mut scenario = scenario(
        "{ do = 'client cut app', for = '1s' }, { do = 'compact' }, { do = 'snapshot now' }",
    );
    let actions: Vec<_> = scenario.steps.iter().map(|step| step.deed.clone()).collect();
    let snapshot = StepAction::Order(AdminStep::Snapshot);
    assert_eq!(actions, [StepAction::Nothing, StepAction::Nothing, snapshot]);
    assert_eq!(kvraft::sim::scenario_runner::faults::unsupported_steps(&scenario).len(), 2);

    scenario.steps[0].lasts = None;
    let mut errors = Vec::new();
    lint::check(&scenario, &mut errors);
    assert_eq!(Vec::from_iter(errors.iter().map(|it| &it.what)), ["this fault has no end"]);
}

#[test]
fn newer_commands_and_workloads_are_refused_by_name() {
    assert!(kvraft::cli::Arguments::try_parse_from(["kvctl", "put", "a", "1"]).is_ok());
    let error = kvraft::cli::Arguments::try_parse_from(["kvctl", "learn"]).unwrap_err();
    assert!(error.to_string().contains("'learn'"), "{error}");
    let error = "kubernetes".parse::<WorkloadKind>().unwrap_err();
    assert!(error.starts_with("`kubernetes` is not a workload"), "{error}");
}

#[tokio::test]
async fn a_trial_runs_beside_a_scenario_and_is_judged() {
    let cluster = TestCluster::local(3);
    let run = async {
        let options = TrialOptions {
            seed: 1,
            workload: Workload { rate: 50, ..Workload::default() },
            faults: Vec::new(),
            supervisor: supervisor(&cluster),
            yes: false,
            history: None,
        };
        let trial = Trial::start(options).await.unwrap();
        let scenario = Arc::new(scenario("{ do = 'client cut app', for = '30s' }"));
        let clock = HistoryHandle::start(1, None);
        let mut runner = LiveScenarioRunner::start(&scenario, &supervisor(&cluster), false, &clock)
            .await
            .unwrap();
        while runner.injected_faults().is_empty() && !runner.is_over() {
            runner.poll().await;
            yield_now().await;
        }
        assert_eq!(runner.injected_faults().len(), 1);
        runner.end().await.unwrap();
        trial.finish().await.unwrap()
    };
    let record = LocalSet::new().run_until(run).await;
    let result = record.judge(Limits { steps: DEFAULT_MAX_STEPS, go_on: &mut |_| true });
    assert_eq!(result.verdict, TrialVerdict::Valid, "{:?}", record.expectations);
    assert_eq!(record.workload.kinds, WorkloadKind::NATIVE);
    let page = report::html(&record, &result, &Statistics::of(&record), "history.jsonl");
    assert!(page.contains(&record.recording.hash));
}

#[tokio::test]
async fn a_drill_returns_once_its_fault_has_begun_and_is_scored() {
    let cluster = TestCluster::local(3);
    let options = DrillOptions {
        exercise: exercise("lost-majority").unwrap(),
        seed: 1,
        within: Duration::from_millis(200),
        patience: Duration::from_secs(120),
        supervisor: supervisor(&cluster),
        yes: false,
        history: None,
    };
    let run = async {
        let mut drill = Drill::begin(options).await.unwrap();
        drill.notice();
        cluster.ok("chaos heal");
        assert!(drill.watch().await);
        let (score, _, fault) = drill.end(true).await;
        assert!(score.noticed_seconds.unwrap() <= score.mended_seconds.unwrap(), "{score:?}");
        assert_eq!(fault.kind, "lost-majority");
    };
    LocalSet::new().run_until(run).await;
}
