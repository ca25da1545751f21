//! The search: a run without faults, the planned runs, and the confirmation of a failure.

use std::time::{Duration, Instant};

use super::results::{Reproduced, Results, Verdict};
use super::session::Session;
use crate::failure::Failure;
use kvraft_config::Timings;
use kvraft_scenario::{Scenario, Step};
use kvraft_trial::application::catalogue::Setting;
use kvraft_trial::application::classification::{FailureKind, classify};
use kvraft_trial::application::findings::{EndState, Finding, find};
use kvraft_trial::application::plan::{Plan, with_steps};
use kvraft_trial::application::planner::Planner;
use kvraft_trial::application::record::{Outcome, RunRecord};
use kvraft_trial::application::reduction;

/// Time that a planned run may take beyond three times the first run.
const FAULT_ALLOWANCE: Duration = Duration::from_secs(30);

const DEFAULT_TIME: Duration = Duration::from_secs(300);

pub async fn run(
    session: &mut Session<'_>,
    given: &Scenario,
    results: &mut Results<'_>,
) -> Result<(), Failure> {
    let began = Instant::now();
    let test = session.setup.test;
    let calm = Scenario { steps: Vec::new(), ..given.clone() };
    let name = "without faults";
    let reference = session.run(name, &calm).await?;
    results.add(name, &calm, reference.clone(), find(&reference, &reference))?;
    if reference.outcome() != Outcome::Passed {
        results.conclude_without_faults("Without any fault", &calm, reference);
        return Ok(());
    }

    let mut planner = None;
    if test.scenario.is_none() {
        session.setup.timeout = test.timeout.unwrap_or(FAULT_ALLOWANCE + reference.lasted * 3);
        planner = Some(Planner::new(&reference, setting(session), results.seed, &test.faults));
    }
    if given.steps.is_empty() && planner.as_ref().is_none_or(|it| it.remaining() == 0) {
        results.conclude(Verdict::NotTested, "None of the faults applies to the command's calls.");
        return Ok(());
    }
    let time = test.time.or(test.runs.is_none().then_some(DEFAULT_TIME));
    let mut search = Search {
        end_state: EndState::of(&reference),
        has_control: false,
        deadline: time.and_then(|time| began.checked_add(time)),
        runs: 0,
        reference: &reference,
        calm: &calm,
        given,
        planner,
        session,
        results,
    };
    search.run().await
}

fn setting(session: &Session<'_>) -> Setting {
    let config = &session.setup.config;
    let Timings { election_timeout_max_millis: millis, slow, .. } = config.timings;
    let election = Duration::from_millis(millis + millis / 2) * slow.0;
    Setting {
        nodes: config.nodes,
        election: config.consensus.capabilities().stable_leader.then_some(election),
        services: session.setup.test.services.iter().map(|it| it.name.clone()).collect(),
        with_failover: Default::default(),
    }
}

struct Search<'a, 's, 'r> {
    session: &'a mut Session<'s>,
    results: &'a mut Results<'r>,
    given: &'a Scenario,
    calm: &'a Scenario,
    reference: &'a RunRecord,
    /// `None` if the user has given the faults.
    planner: Option<Planner>,
    end_state: EndState,
    /// True once a second run without faults has shown which values are the same in every run.
    has_control: bool,
    deadline: Option<Instant>,
    /// Number of runs with faults that have begun.
    runs: u32,
}

struct PlannedRun {
    /// `None` if the user has given the faults.
    plan: Option<Plan>,
    name: String,
    scenario: Scenario,
}

/// Next step of the search after a run.
#[derive(PartialEq, Eq)]
enum Next {
    Continue,
    /// The failure is serious enough.
    Confirm,
    /// The command fails anyway.
    Abandon,
}

impl Search<'_, '_, '_> {
    async fn run(&mut self) -> Result<(), Failure> {
        let mut next = Next::Continue;
        while next == Next::Continue {
            let batch = self.next_batch()?;
            if batch.is_empty() {
                break;
            }
            let runs = batch.iter().map(|run| (run.name.as_str(), &run.scenario));
            let records = self.session.run_all(&Vec::from_iter(runs)).await;
            for (PlannedRun { plan, name, scenario }, record) in batch.into_iter().zip(records) {
                let record = record?;
                if let (Some(planner), Some(plan)) = (&mut self.planner, plan) {
                    planner.learn(plan, &record);
                    self.results.coverage = Some(planner.coverage());
                }
                match self.examine(&name, &scenario, record).await? {
                    Next::Abandon => return Ok(()),
                    Next::Confirm => next = Next::Confirm,
                    Next::Continue => {}
                }
            }
        }
        self.results.conclude_search();
        match self.results.failure() {
            Some(_) => self.reduce().await,
            None => Ok(()),
        }
    }

    /// Returns the runs that begin next.
    fn next_batch(&mut self) -> Result<Vec<PlannedRun>, Failure> {
        let test = self.session.setup.test;
        let mut batch = Vec::new();
        // Even a short time allows one run.
        if self.runs > 0 && self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Ok(batch);
        }
        while batch.len() < test.jobs as usize {
            let planned = self.planner.as_ref().map_or(1, |it| self.runs + it.remaining() as u32);
            let total = test.runs.unwrap_or(planned);
            if self.runs >= total {
                break;
            }
            self.runs += 1;
            let plan = self.planner.as_mut().and_then(|planner| {
                if planner.remaining() == 0 {
                    planner.refill();
                }
                planner.take_next()
            });
            let scenario = match &plan {
                Some(plan) => with_steps(self.given, plan.steps())
                    .map_err(|error| Failure::failed(format!("a plan is invalid: {error}")))?,
                None => self.given.clone(),
            };
            let name = format!("run {} of {total}", self.runs);
            batch.push(PlannedRun { plan, name, scenario });
        }
        Ok(batch)
    }

    async fn examine(
        &mut self,
        name: &str,
        scenario: &Scenario,
        run: RunRecord,
    ) -> Result<Next, Failure> {
        let test = self.session.setup.test;
        let kind =
            classify(&run).filter(|it| *it != FailureKind::GaveUp || !test.allows_giving_up());
        let is_most_serious = kind > self.results.failure();
        let differs = run.exit_code == Some(0) && self.end_state.compare(&run).is_some();
        if differs && !self.has_control && !self.control().await? {
            return Ok(Next::Abandon);
        }
        let findings = self.findings(&run);
        self.results.add(name, scenario, run, findings)?;
        // A test may fail by itself, for example at a file that its first run has left.
        if is_most_serious && !self.control().await? {
            return Ok(Next::Abandon);
        }
        let is_enough = kind > Some(FailureKind::GaveUp) && !test.keep_going;
        let is_given = self.planner.is_none() && kind.is_some() && !test.keep_going;
        Ok(if is_enough || is_given { Next::Confirm } else { Next::Continue })
    }

    fn findings(&self, run: &RunRecord) -> Vec<Finding> {
        let mut findings = find(run, self.reference);
        // A program that stops early leaves other values in any case.
        if self.has_control && run.exit_code == Some(0) {
            findings.extend(self.end_state.compare(run));
        }
        findings
    }

    /// Runs the command without faults again. Returns true if it passes.
    async fn control(&mut self) -> Result<bool, Failure> {
        let name = "again without faults";
        let run = self.session.run(name, self.calm).await?;
        self.results.print(format!("{name}: {run}"))?;
        if run.outcome().is_failure() {
            let when = "In a second run without any fault";
            self.results.conclude_without_faults(when, self.calm, run);
            return Ok(false);
        }
        self.end_state.keep_common(&run);
        self.has_control = true;
        Ok(true)
    }

    /// Removes the steps without which the command fails in the same way, and repeats the rest.
    async fn reduce(&mut self) -> Result<(), Failure> {
        let (scenario, exit_code) = self.results.shown_failure();
        let scenario = reduction::reduce(scenario, exit_code, self).await?;
        let repeat = self.session.setup.test.repeat;
        let mut failures = 0;
        for runs in 1..=repeat {
            let name = format!("repeating the failure, {runs} of {repeat}");
            failures += u32::from(self.session.run(&name, &scenario).await?.exit_code == exit_code);
            self.results.reproduced = Some(Reproduced { failures, runs });
        }
        Ok(())
    }
}

impl reduction::Runner for Search<'_, '_, '_> {
    type Error = Failure;

    async fn run_without(
        &mut self,
        removed: &Step,
        scenario: &Scenario,
    ) -> Result<RunRecord, Failure> {
        let name = format!("trying without `{}`", removed.text);
        let run = self.session.run(&name, scenario).await?;
        self.results.print(format!("{name}: {run}"))?;
        Ok(run)
    }

    fn reduced(&mut self, scenario: &Scenario, run: RunRecord) {
        let findings = self.findings(&run);
        self.results.show_reduced(scenario, run, findings);
    }
}
