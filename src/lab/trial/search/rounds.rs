//! The search: its cases, and the share of the time that each of them gets.
//!
//! A suite may have more tests than there is time for. So its tests take turns, in an order that
//! the seed decides, and go through the [rounds](crate::search::order) together. With
//! `--keep-going`, a test retires at its first bug.

mod examination;
mod jobs;
mod listing;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use crate::search::assessment::{Assessment, Skip};
use crate::search::case::{Case, FAULT_ALLOWANCE, Given, HOLD};
use crate::search::order::Round;
use crate::search::plan::Plan;
use crate::search::planner::{Coverage, Planner};
use crate::search::record::{Outcome, RunRecord};
use crate::search::results::{CaseResult, Conclusion, Counts, Results, UnfinishedRound};
use crate::search::runner::{Progress, RunName, RunRequest, Runner};
use crate::search::scenarios::{InvalidScenario, with_steps};
use crate::search::shown_run::ShownRun;
use crate::suite::TestId;
use jobs::{Ended, Jobs};

/// Time after which no further run begins, unless the user sets a limit.
const DEFAULT_TIME: Duration = Duration::from_secs(300);

/// Receiver of the progress. Its error ends the search.
type Show<'a, E> = &'a mut dyn FnMut(Progress<'_>) -> Result<(), E>;

/// Searches under each of `given`, of which there is at least one, and adds each run to `results`.
pub async fn search<R: Runner>(
    runner: &R,
    given: &[Given],
    results: &mut Results<'_>,
    show: Show<'_, R::Error>,
) -> Result<(), R::Error> {
    let options = results.options;
    let is_bounded = options.runs.is_some() || options.has_given_faults;
    let time = options.time.or((!is_bounded).then_some(DEFAULT_TIME));
    let began = Instant::now();
    let after = |time: Option<Duration>| began.checked_add(time?);
    let mut search = Search {
        jobs: Jobs::new(runner, options),
        show,
        results,
        cases: Vec::new(),
        deadline: after(time),
        limit: Rc::new(Cell::new(after(options.time))),
        runs: 0,
        listed: BTreeSet::new(),
    };
    let searched = search.run(given).await;
    // Even after an error, the other runs must end, and remove their clusters.
    search.stop_runs().await;
    search.results.unfinished_round = search.unfinished_round(began.elapsed());
    match searched {
        Err(Halt::Error(error)) => Err(error),
        Ok(()) | Err(Halt::TimeUp) => Ok(()),
    }
}

/// Reason why a search ends in the middle of a step.
enum Halt<E> {
    Error(E),
    TimeUp,
}

impl<E> From<E> for Halt<E> {
    fn from(error: E) -> Halt<E> {
        Halt::Error(error)
    }
}

type Step<T, R> = Result<T, Halt<<R as Runner>::Error>>;

struct Search<'a, 'o, R: Runner> {
    jobs: Jobs<'a, R>,
    show: Show<'a, R::Error>,
    results: &'a mut Results<'o>,
    /// In the same order as in the results.
    cases: Vec<Case<'a>>,
    /// Time after which no further plan begins.
    deadline: Option<Instant>,
    /// Time at which all runs are stopped.
    limit: Rc<Cell<Option<Instant>>>,
    /// Number of runs with faults that have begun.
    runs: u32,
    /// All tests of the suite, including those that have subtests.
    listed: BTreeSet<TestId>,
}

/// Next step of the search after a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Continue,
    /// The failure is serious enough.
    Stop,
    /// The search has its conclusion, because no fault can be tested.
    Abandon,
}

/// A run without a plan is that of a given scenario.
fn is_of_first_round(plan: Option<&Plan>) -> bool {
    plan.is_none_or(|plan| plan.round == Round::First)
}

impl<'a, R: Runner> Search<'a, '_, R> {
    fn add_case(&mut self, given: (usize, &'a Given), test: Option<TestId>) -> &mut Case<'a> {
        let options = self.results.options;
        self.results.cases.push(CaseResult {
            test: test.as_ref().map(TestId::to_string),
            file: options.has_given_faults.then(|| given.1.scenario.file.clone()),
            skip: None,
            counts: Counts::default(),
        });
        self.cases.push_mut(Case::new(given, test, options, self.limit.clone()))
    }

    async fn run(&mut self, given: &'a [Given]) -> Step<(), R> {
        if !self.results.options.runs_single_tests {
            for given in given.iter().enumerate() {
                self.add_case(given, None);
            }
        } else if let Some(tests) = self.list_tests(&given[0]).await? {
            given.iter().enumerate().for_each(|given| self.add_tests(given, &tests));
        } else {
            return Ok(());
        }
        let mut next = Next::Continue;
        while next == Next::Continue
            && let Some(ended) = self.run_plans().await?
        {
            next = self.take(ended).await?;
        }
        self.results.has_stopped_early = next == Next::Stop && self.next_case().is_some();
        if next == Next::Abandon {
            return Ok(());
        }
        self.stop_runs().await;
        self.results.conclude(self.conclusion());
        self.reduce().await
    }

    async fn stop_runs(&mut self) {
        let limit = self.limit.replace(Some(Instant::now()));
        self.jobs.wait_for_all().await;
        self.limit.set(limit);
    }

    /// Returns `None` if each test has finished its first round.
    fn unfinished_round(&self, elapsed: Duration) -> Option<UnfinishedRound> {
        let is_new = |case: &&Case<'_>| case.baseline.is_none() && !case.is_finished;
        let (new, known): (Vec<_>, Vec<_>) = self.cases.iter().partition(is_new);
        let tests = new.len() + known.iter().filter(|case| case.first_runs_left() > 0).count();
        if tests == 0 && !self.cases.is_empty() {
            return None;
        }
        let judged: u32 = known.iter().map(|case| case.first_runs_judged).sum();
        let left: u32 = known.iter().map(|case| case.first_runs_left()).sum();
        // A test that has not run yet is taken for an average one.
        let all = self.cases.len().max(1) as u32;
        let runs = ((judged + left).max(1) * all).div_ceil(known.len().max(1) as u32);
        // Each test also has a run without faults.
        let share = f64::from(judged + known.len().max(1) as u32) / f64::from(runs + all);
        // The last run may be held, and a busy machine may be slower next time.
        let seconds = (elapsed.div_f64(share).mul_f64(1.25) + HOLD).as_secs();
        Some(UnfinishedRound { tests, runs, minutes: seconds.div_ceil(60) })
    }

    fn conclusion(&self) -> Conclusion {
        let Results { cases, shown, counts, .. } = &*self.results;
        let has_only_failed = cases.iter().all(|case| case.skip == Some(Skip::FailsWithoutFaults));
        if has_only_failed && counts.all == 0 && shown.run.outcome().is_failure() {
            Conclusion::NotPassedWithoutFaults
        } else {
            self.results.conclusion()
        }
    }

    /// Keeps all jobs busy until a run ends. Returns `None` if no plan or no time is left.
    async fn run_plans(&mut self) -> Result<Option<Ended<R>>, R::Error> {
        loop {
            let wants_job = self.has_time() && self.next_case().is_some();
            let job = match self.jobs.next(wants_job).await {
                Ok(job) => job,
                Err(ended) => return Ok(ended),
            };
            // The time may have ended during the wait for the job.
            if !self.has_time() {
                continue;
            }
            let Some(index) = self.next_case() else { continue };
            let (request, plan) = match self.cases[index].baseline {
                Some(_) => self.next_run(index)?,
                None => (self.cases[index].request_without_faults(RunName::Reference), None),
            };
            self.cases[index].running += 1;
            self.jobs.start(job, index, plan, request);
        }
    }

    fn has_time(&self) -> bool {
        self.deadline.is_none_or(|deadline| Instant::now() < deadline)
            && self.results.options.runs.is_none_or(|limit| self.runs < limit)
    }

    fn next_case(&self) -> Option<usize> {
        let limit = self.results.options.runs;
        // A test whose run without faults is under way will need one of the remaining runs.
        let starting = self.cases.iter().filter(|it| it.baseline.is_none() && it.running > 0);
        let has_spare_run = limit.is_none_or(|limit| self.runs + (starting.count() as u32) < limit);
        let can_run = |(_, case): &(usize, &Case<'_>)| match case.baseline {
            _ if case.is_finished || case.is_retired => false,
            None => case.running == 0,
            Some(_) if case.runs > 0 && !has_spare_run => false,
            Some(_) => limit.is_some() || !case.rounds().is_empty(),
        };
        // Most packages of a large suite make no call at all.
        let mut without_calls = BTreeMap::<_, u32>::new();
        for (case, result) in self.cases.iter().zip(&self.results.cases) {
            *without_calls.entry(case.class()).or_default() +=
                u32::from(result.skip == Some(Skip::NoCall));
        }
        let position = |(_, case): &(usize, &Case<'_>)| {
            let round = case.rounds().into_iter().min();
            let is_new = case.baseline.is_none();
            let turn = if is_new { without_calls[&case.class()] } else { case.runs };
            (round.is_none(), round, case.running, turn, is_new)
        };
        self.cases.iter().enumerate().filter(can_run).min_by_key(position).map(|(index, _)| index)
    }

    fn next_run(&mut self, index: usize) -> Result<(RunRequest, Option<Plan>), InvalidScenario> {
        let options = self.results.options;
        let planned = || self.runs + self.cases.iter().flat_map(Case::rounds).count() as u32;
        let is_known = options.has_given_faults || !options.runs_single_tests;
        let total = options.runs.or(is_known.then(planned));
        let case = &mut self.cases[index];
        let plan = case.planner.as_mut().and_then(Planner::take_next);
        let mut scenario = match &plan {
            Some(plan) => with_steps(&case.scenario, plan.steps())?,
            None => case.scenario.clone(),
        };
        if let Some((planner, plan)) = case.planner.as_ref().zip(plan.as_ref()) {
            scenario.starts_first = planner.needs_to_lead(plan).then(|| plan.client.clone());
        }
        self.runs += 1;
        case.runs += 1;
        case.first_runs_begun += u32::from(is_of_first_round(plan.as_ref()));
        let mut request = case.request(RunName::WithFaults { number: self.runs, total }, scenario);
        if let (Some(plan), Some(_), None) = (&plan, &request.test, options.timeout) {
            // A correct program may back off after each error.
            request.timeout += FAULT_ALLOWANCE * (plan.errors() - 1);
        }
        Ok((request, plan))
    }

    /// Learns from a run, and examines it.
    async fn take(&mut self, ended: Ended<R>) -> Step<Next, R> {
        let Ended { index, plan, request, run, was_accompanied } = ended;
        self.cases[index].running -= 1;
        if self.cases[index].is_retired {
            return run.map(|_| Next::Continue).map_err(Halt::Error);
        }
        let run = self.jobs.repeat_if_disturbed(&request, run?, was_accompanied).await?;
        self.results.has_connected |= !run.clients.is_empty();
        if run.is_cut {
            // Its hold was too short to show that the program does not recover.
            if run.has_fired() && run.first_failure.micros.is_some() {
                self.show_ended(index, &request, &run)?;
                self.count_unfinished(index, &request, run)?;
            }
            return Ok(Next::Continue);
        }
        if request.name == RunName::Reference {
            return Ok(self.take_reference(index, request, run)?);
        }
        let is_first = is_of_first_round(plan.as_ref());
        if let Some((planner, plan)) = self.cases[index].planner.as_mut().zip(plan) {
            planner.learn(plan, &run);
            let planners = self.cases.iter().filter_map(|case| case.planner.as_ref());
            self.results.coverage = Some(Coverage::of(planners));
        }
        self.show_ended(index, &request, &run)?;
        let next = self.examine(index, request, run).await?;
        self.cases[index].first_runs_judged += u32::from(is_first);
        Ok(next)
    }

    fn show_ended(
        &mut self,
        index: usize,
        request: &RunRequest,
        run: &RunRecord,
    ) -> Result<(), R::Error> {
        let case = &self.cases[index];
        let failure = if request.scenario.steps.is_empty() { None } else { case.classify(run) };
        let advice = case.advice(run);
        (self.show)(Progress::Ended { request, run, failure, advice })
    }

    fn take_reference(
        &mut self,
        index: usize,
        request: RunRequest,
        run: RunRecord,
    ) -> Result<Next, R::Error> {
        if self.split_into_subtests(index, &run) {
            return Ok(Next::Continue);
        }
        self.show_without_faults(&request, &run)?;
        if run.outcome() != Outcome::Passed {
            return self.take_failure_without_faults(index, request, run);
        }
        self.excuse_subtests(index);
        let case = &mut self.cases[index];
        case.begin(&run, self.results.options);
        let has_plans = case.planner.as_ref().is_some_and(|planner| planner.rounds().count() > 0);
        let has_faults = has_plans || !case.scenario.steps.is_empty();
        self.show_in_report(request, run);
        if has_faults {
            Ok(Next::Continue)
        } else if self.cases.len() > 1 {
            self.skip(index, Skip::NoFaultApplies)
        } else {
            self.results.conclude(Conclusion::NoFaultApplies);
            Ok(Next::Abandon)
        }
    }

    /// Skips a test of a suite that has not passed. For the whole command, it ends the search.
    fn take_failure_without_faults(
        &mut self,
        index: usize,
        request: RunRequest,
        run: RunRecord,
    ) -> Result<Next, R::Error> {
        if request.test.is_none() {
            self.results.conclude_without_faults(request, run);
            return Ok(Next::Abandon);
        }
        let skip = match run.outcome() {
            Outcome::NeverConnected => Skip::NoCall,
            _ if run.exit_code == Some(0) && run.results_error().is_some() => Skip::NoResult,
            _ => Skip::FailsWithoutFaults,
        };
        if skip != Skip::NoCall && request.name == RunName::Reference {
            self.add_parent(index);
        }
        self.show_in_report(request, run);
        self.skip(index, skip)
    }

    /// Adds the parent of a subtest that fails alone, because it may rely on an earlier subtest.
    fn add_parent(&mut self, index: usize) {
        let Case { test, position_of_given: position, given, .. } = &self.cases[index];
        let parent = test.iter().flat_map(TestId::parents).find(|it| self.listed.contains(it));
        let is_added = |it: &Case<'_>| it.test == parent && it.position_of_given == *position;
        if parent.is_some() && given.scenario.test.is_none() && !self.cases.iter().any(is_added) {
            self.add_case((*position, *given), parent).is_whole = true;
        }
    }

    /// Notes that the subtests of a test that has passed are not broken.
    fn excuse_subtests(&mut self, index: usize) {
        let Some(passed) = &self.cases[index].test else { return };
        for (case, result) in self.cases.iter().zip(&mut self.results.cases) {
            let has_failed = matches!(result.skip, Some(Skip::FailsWithoutFaults | Skip::NoResult));
            if has_failed && case.test.iter().flat_map(TestId::parents).any(|it| it == *passed) {
                result.skip = Some(Skip::NeedsOtherTests);
            }
        }
    }

    fn skip(&mut self, index: usize, skip: Skip) -> Result<Next, R::Error> {
        self.finish(index, skip);
        (self.show)(Progress::Skipped(skip)).map(|()| Next::Continue)
    }

    fn finish(&mut self, index: usize, skip: Skip) {
        self.cases[index].is_finished = true;
        self.results.cases[index].skip = Some(skip);
    }

    fn show_without_faults(
        &mut self,
        request: &RunRequest,
        run: &RunRecord,
    ) -> Result<(), R::Error> {
        (self.show)(Progress::Ended { request, run, failure: None, advice: None })?;
        let assessment = &Assessment::NoFailure;
        (self.show)(Progress::Counted { request, run, failure: None, assessment })
    }

    /// Shows a run without faults in the report, until there is one with faults.
    fn show_in_report(&mut self, RunRequest { name, scenario, .. }: RunRequest, run: RunRecord) {
        if self.results.counts.all == 0 {
            self.results.show(ShownRun { name, scenario, run, ..ShownRun::default() });
        }
    }
}
