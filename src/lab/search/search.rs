//! The search: a run without faults, the planned runs, and the confirmation of a failure.

#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use crate::catalogue::Setting;
use crate::classification::{FailureKind, classify};
use crate::findings::{EndState, Finding, find};
use crate::plan::Plan;
use crate::planner::Planner;
use crate::preparation::FIRST_TIMEOUT;
use crate::record::{Outcome, RunRecord};
use crate::reduction;
use crate::results::{Conclusion, Reproduced, Results, ShownRun};
use crate::runner::{Progress, RunName, RunRequest, Runner};
use crate::scenarios::{InvalidScenario, with_steps};
use kvraft_config::{ClusterConfig, Timings};
use kvraft_scenario::{Scenario, Step};

/// A planned run may take this many times as long as the first run, and the allowance on top.
const SLOWDOWN: u32 = 3;
const FAULT_ALLOWANCE: Duration = Duration::from_secs(30);

const DEFAULT_TIME: Duration = Duration::from_secs(300);

/// Receiver of the progress. Its error ends the search.
type Show<'a, E> = &'a mut dyn FnMut(Progress<'_>) -> Result<(), E>;

/// Searches on clusters with `config`, and adds each run to `results`. Planned faults take the
/// place of the steps in `given`.
pub async fn search<R: Runner>(
    runner: &mut R,
    config: &ClusterConfig,
    given: &Scenario,
    results: &mut Results<'_>,
    show: Show<'_, R::Error>,
) -> Result<(), R::Error> {
    let began = Instant::now();
    let options = results.options;
    let calm = Scenario { steps: Vec::new(), ..given.clone() };
    let mut timeout = options.timeout.unwrap_or(FIRST_TIMEOUT);
    let first = || RunRequest { name: RunName::Reference, scenario: calm.clone(), timeout };
    let reference = runner.run(&first()).await?;
    count(results, show, first(), reference.clone(), find(&reference, &reference))?;
    if reference.outcome() != Outcome::Passed {
        results.conclude_without_faults(RunName::Reference, calm, reference);
        return Ok(());
    }

    let mut planner = None;
    if !options.has_given_faults {
        timeout = options.timeout.unwrap_or(FAULT_ALLOWANCE + reference.lasted * SLOWDOWN);
        let setting = setting(config, &options.services);
        planner = Some(Planner::new(&reference, setting, options.seed, &options.kinds));
    }
    if given.steps.is_empty() && planner.as_ref().is_none_or(|it| it.remaining() == 0) {
        results.conclude(Conclusion::NoFaultApplies);
        return Ok(());
    }
    let time = options.time.or(options.runs.is_none().then_some(DEFAULT_TIME));
    let mut search = Search {
        end_state: EndState::of(&reference),
        has_control: false,
        deadline: time.and_then(|time| began.checked_add(time)),
        timeout,
        runs: 0,
        reference: &reference,
        calm: &calm,
        given,
        planner,
        runner,
        show,
        results,
    };
    search.run().await
}

fn setting(config: &ClusterConfig, services: &[String]) -> Setting {
    let Timings { election_timeout_max_millis: millis, slow, .. } = config.timings;
    let election = Duration::from_millis(millis + millis / 2) * slow.0;
    Setting {
        nodes: config.nodes,
        election: config.consensus.capabilities().stable_leader.then_some(election),
        services: services.to_vec(),
        with_failover: Default::default(),
    }
}

/// Shows a run, and adds it to the results even if that fails.
fn count<E>(
    results: &mut Results<'_>,
    show: Show<'_, E>,
    RunRequest { name, scenario, .. }: RunRequest,
    run: RunRecord,
    findings: Vec<Finding>,
) -> Result<(), E> {
    let failure = classify(&run).filter(|_| !scenario.steps.is_empty());
    let shown = show(Progress::Counted { name: &name, run: &run, failure });
    let failure = failure.filter(|kind| !results.options.allows(*kind));
    results.add(ShownRun { name, scenario, run, findings, failure });
    shown
}

struct Search<'a, 'o, R: Runner> {
    runner: &'a mut R,
    show: Show<'a, R::Error>,
    results: &'a mut Results<'o>,
    given: &'a Scenario,
    calm: &'a Scenario,
    reference: &'a RunRecord,
    /// `None` if the user has given the faults.
    planner: Option<Planner>,
    end_state: EndState,
    /// True once a second run without faults has shown which values are the same in every run.
    has_control: bool,
    deadline: Option<Instant>,
    /// Time limit of each run.
    timeout: Duration,
    /// Number of runs with faults that have begun.
    runs: u32,
}

/// Runs that begin at the same time.
#[derive(Default)]
struct Batch {
    requests: Vec<RunRequest>,
    /// Plan of each request, or none if the user has given the faults.
    plans: Vec<Plan>,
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

impl<R: Runner> Search<'_, '_, R> {
    async fn run(&mut self) -> Result<(), R::Error> {
        let mut next = Next::Continue;
        while next == Next::Continue {
            let Batch { requests, plans } = self.next_batch()?;
            if requests.is_empty() {
                break;
            }
            let records = self.runner.run_all(&requests).await;
            let mut plans = plans.into_iter();
            for (request, record) in requests.into_iter().zip(records) {
                let record = record?;
                if let (Some(planner), Some(plan)) = (&mut self.planner, plans.next()) {
                    planner.learn(plan, &record);
                    self.results.coverage = Some(planner.coverage());
                }
                match self.examine(request, record).await? {
                    Next::Abandon => return Ok(()),
                    Next::Confirm => next = Next::Confirm,
                    Next::Continue => {}
                }
            }
        }
        self.results.conclude(self.results.conclusion());
        match self.results.shown.failure {
            Some(_) => self.reduce().await,
            None => Ok(()),
        }
    }

    fn request(&self, name: RunName, scenario: Scenario) -> RunRequest {
        RunRequest { name, scenario, timeout: self.timeout }
    }

    /// Returns the runs that begin next.
    fn next_batch(&mut self) -> Result<Batch, InvalidScenario> {
        let options = self.results.options;
        let mut batch = Batch::default();
        // Even a short time allows one run.
        if self.runs > 0 && self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Ok(batch);
        }
        while batch.requests.len() < options.jobs as usize {
            let planned = self.planner.as_ref().map_or(1, |it| self.runs + it.remaining() as u32);
            let total = options.runs.unwrap_or(planned);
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
                Some(plan) => with_steps(self.given, plan.steps())?,
                None => self.given.clone(),
            };
            let name = RunName::WithFaults { number: self.runs, total };
            batch.requests.push(self.request(name, scenario));
            batch.plans.extend(plan);
        }
        Ok(batch)
    }

    async fn examine(&mut self, request: RunRequest, run: RunRecord) -> Result<Next, R::Error> {
        let options = self.results.options;
        let kind = classify(&run).filter(|kind| !options.allows(*kind));
        let is_most_serious = kind > self.results.shown.failure;
        let differs = run.exit_code == Some(0) && self.end_state.compare(&run).is_some();
        if differs && !self.has_control && !self.control().await? {
            return Ok(Next::Abandon);
        }
        let findings = self.findings(&run);
        count(self.results, self.show, request, run, findings)?;
        // A test may fail by itself, for example at a file that its first run has left.
        if is_most_serious && !self.control().await? {
            return Ok(Next::Abandon);
        }
        let is_enough = kind > Some(FailureKind::GaveUp) && !options.keep_going;
        let is_given = self.planner.is_none() && kind.is_some() && !options.keep_going;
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

    /// Makes and shows a run that does not count for the results.
    async fn run_aside(
        &mut self,
        name: RunName,
        scenario: &Scenario,
    ) -> Result<RunRecord, R::Error> {
        let request = self.request(name, scenario.clone());
        let run = self.runner.run(&request).await?;
        (self.show)(Progress::Examined { name: &request.name, run: &run })?;
        Ok(run)
    }

    /// Runs the command without faults again. Returns true if it passes.
    async fn control(&mut self) -> Result<bool, R::Error> {
        let run = self.run_aside(RunName::Control, self.calm).await?;
        if run.outcome().is_failure() {
            self.results.conclude_without_faults(RunName::Control, self.calm.clone(), run);
            return Ok(false);
        }
        self.end_state.keep_common(&run);
        self.has_control = true;
        Ok(true)
    }

    /// Removes the steps without which the command fails in the same way, and repeats the rest.
    async fn reduce(&mut self) -> Result<(), R::Error> {
        let exit_code = self.results.shown.run.exit_code;
        let scenario = self.results.shown.scenario.clone();
        let scenario = reduction::reduce(scenario, exit_code, self).await?;
        let total = self.results.options.repeat;
        let mut failures = 0;
        for number in 1..=total {
            let request = self.request(RunName::Repetition { number, total }, scenario.clone());
            failures += u32::from(self.runner.run(&request).await?.exit_code == exit_code);
            self.results.reproduced = Some(Reproduced { failures, runs: number });
        }
        Ok(())
    }
}

impl<R: Runner> reduction::Runner for Search<'_, '_, R> {
    type Error = R::Error;

    async fn run_without(
        &mut self,
        removed: &Step,
        scenario: &Scenario,
    ) -> Result<RunRecord, R::Error> {
        self.run_aside(RunName::Without { step: removed.text.clone() }, scenario).await
    }

    fn reduced(&mut self, scenario: &Scenario, run: RunRecord) {
        let findings = self.findings(&run);
        self.results.show_reduced(scenario, run, findings);
    }
}
