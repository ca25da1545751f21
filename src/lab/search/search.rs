//! The search: its cases, and the share of the time that each of them gets.
//!
//! A suite may have more tests than there is time for. So each test first gets one quick fault, in
//! an order that the seed decides. After that, the next run goes to the test that has had the least
//! time. It prefers the kinds and calls that the other tests have not had, and slow faults get
//! half of the time. With `--keep-going`, a test retires at its first wrong result or hang, which
//! the search confirms when the time is over.
//!
//! A new run begins as soon as one ends. The further runs that examine a failure need a quiet
//! machine, so they wait until the others have ended.

mod examination;
mod listing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::Instant;

use crate::case::{Case, Given};
use crate::classification::FailureKind;
use crate::plan::Plan;
use crate::planner::{Coverage, Preference, SuiteCoverage};
use crate::record::{Outcome, RunRecord};
use crate::results::{CaseResult, Conclusion, Counts, Results};
use crate::runner::{Progress, RunName, RunRequest, Runner};
use crate::scenarios::{InvalidScenario, with_steps};
use crate::shown_run::ShownRun;
use crate::standing::{Skip, Standing};
use kvraft_suite::TestId;

const DEFAULT_TIME: Duration = Duration::from_secs(300);

/// Number of runs in which a test may be missed by its faults before the next test has its turn.
const FIRST_ATTEMPTS: u32 = 3;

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
    let mut search = Search {
        runner,
        show,
        results,
        cases: Vec::new(),
        covered: SuiteCoverage::default(),
        deadline: time.and_then(|time| Instant::now().checked_add(time)),
        runs: 0,
        listed: BTreeSet::new(),
        pending: Vec::new(),
        postponed: Vec::new(),
    };
    if !options.runs_single_tests {
        given.iter().enumerate().for_each(|given| search.add_case(given, None));
    } else if let Some(tests) = search.list_tests(&given[0]).await? {
        given.iter().enumerate().for_each(|given| search.add_tests(given, &tests));
    } else {
        return Ok(());
    }
    // A listing runs Go's tests, so a slow suite or one that hangs could use up all of the time.
    let rest = time.and_then(|time| Instant::now().checked_add(time / 2));
    search.deadline = search.deadline.max(rest);
    let searched = search.run().await;
    searched.and(search.give_up_postponed())
}

struct Search<'a, 'o, R: Runner> {
    runner: &'a R,
    show: Show<'a, R::Error>,
    results: &'a mut Results<'o>,
    /// In the same order as in the results.
    cases: Vec<Case<'a>>,
    covered: SuiteCoverage,
    deadline: Option<Instant>,
    /// Number of runs with faults that have begun.
    runs: u32,
    /// All tests of the suite, including those that have subtests.
    listed: BTreeSet<TestId>,
    /// Runs that are examined as soon as no other is under way.
    pending: Vec<Unexamined>,
    /// Failures that are examined when the search ends.
    postponed: Vec<Unexamined>,
}

/// Position of a case, and its run.
type Unexamined = (usize, RunRequest, RunRecord);

/// Next step of the search after a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Continue,
    /// The failure is serious enough.
    Stop,
    /// The search has its conclusion, because no fault can be tested.
    Abandon,
}

impl<'a, R: Runner> Search<'a, '_, R> {
    fn add_case(&mut self, given: (usize, &'a Given), test: Option<TestId>) {
        let options = self.results.options;
        self.results.cases.push(CaseResult {
            test: test.as_ref().map(TestId::to_string),
            file: options.has_given_faults.then(|| given.1.scenario.file.clone()),
            skip: None,
            counts: Counts::default(),
        });
        self.cases.push(Case::new(given, test, options));
    }

    async fn run(&mut self) -> Result<(), R::Error> {
        let mut next = Next::Continue;
        while next == Next::Continue {
            next = self.run_plans().await?;
            // A test whose postponed failure is unconfirmed then gets the rest of the time.
            if self.pending.is_empty() && next == Next::Continue {
                if self.postponed.is_empty() {
                    break;
                }
                self.pending.push(self.postponed.remove(0));
            }
            while next == Next::Continue && !self.pending.is_empty() {
                let (index, request, run) = self.pending.remove(0);
                next = self.examine(index, request, run).await?;
            }
        }
        self.results.has_stopped_early = next == Next::Stop && self.next_case().is_some();
        if next == Next::Abandon {
            return Ok(());
        }
        self.results.conclude(self.conclusion());
        self.reduce().await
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

    /// Keeps all jobs busy, until no plan or no time is left, or a run must be examined.
    async fn run_plans(&mut self) -> Result<Next, R::Error> {
        let runner = self.runner;
        let mut running = FuturesUnordered::new();
        let mut next = Ok(Next::Continue);
        loop {
            while matches!(next, Ok(Next::Continue))
                && running.len() < self.results.options.jobs as usize
                && self.pending.is_empty()
                && self.has_time()
                && let Some(index) = self.next_case()
            {
                let (request, plan) = match self.cases[index].baseline {
                    Some(_) => self.next_run(index)?,
                    None => (self.cases[index].request_without_faults(RunName::Reference), None),
                };
                self.cases[index].running += 1;
                running.push(async move { (runner.run(&request).await, index, plan, request) });
            }
            // Even after an error, the other runs must end by themselves, and remove their
            // clusters.
            let Some((run, index, plan, request)) = running.next().await else { return next };
            self.cases[index].running -= 1;
            if matches!(next, Ok(Next::Continue)) {
                next = async { self.take(index, plan, request, run?).await }.await;
            }
        }
    }

    fn has_time(&self) -> bool {
        // Even a short time allows one run.
        let is_late = self.runs > 0 && self.deadline.is_some_and(|it| Instant::now() >= it);
        !is_late && self.results.options.runs.is_none_or(|limit| self.runs < limit)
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
            Some(_) => case.remaining() > 0 || limit.is_some(),
        };
        // Most packages of a large suite make no call at all.
        let mut without_calls = BTreeMap::<_, u32>::new();
        for (case, result) in self.cases.iter().zip(&self.results.cases) {
            *without_calls.entry(case.class()).or_default() +=
                u32::from(result.skip == Some(Skip::NoCall));
        }
        let position = |(_, case): &(usize, &Case<'_>)| {
            let has_had_its_turn = case.has_met_a_fault || case.runs >= FIRST_ATTEMPTS;
            let time_spent = has_had_its_turn.then_some(case.time_spent);
            (
                has_had_its_turn,
                case.remaining() == 0,
                case.running,
                time_spent,
                without_calls[&case.class()],
            )
        };
        self.cases.iter().enumerate().filter(can_run).min_by_key(position).map(|(index, _)| index)
    }

    fn next_run(&mut self, index: usize) -> Result<(RunRequest, Option<Plan>), InvalidScenario> {
        let options = self.results.options;
        let planned = || self.runs + self.cases.iter().map(Case::remaining).sum::<u32>();
        let is_known = options.has_given_faults || !options.runs_single_tests;
        let total = options.runs.or(is_known.then(planned));
        let has_others = self.cases.len() > 1;
        let case = &mut self.cases[index];
        let prefers_quick =
            has_others && !(case.has_met_a_fault && self.covered.has_time_for_slow_faults());
        let plan = case.planner.as_mut().and_then(|planner| {
            if planner.remaining() == 0 {
                planner.refill();
            }
            planner.take_next(Preference { covered: &self.covered, prefers_quick })
        });
        let mut scenario = match &plan {
            Some(plan) => with_steps(&case.scenario, plan.steps())?,
            None => case.scenario.clone(),
        };
        if let Some((planner, plan)) = case.planner.as_ref().zip(plan.as_ref()) {
            scenario.starts_first = planner.needs_to_lead(plan).then(|| plan.client.clone());
        }
        self.runs += 1;
        case.runs += 1;
        let mut request = case.request(RunName::WithFaults { number: self.runs, total }, scenario);
        if let Some(plan) = plan.as_ref().filter(|it| it.is_immediate())
            && has_others
            && options.repeat > 0
        {
            // A fault that waits in vain for its compaction holds an event until its own end.
            let held = plan.main_fault().lasts.unwrap_or_default();
            request.timeout = request.timeout.min(case.short_timeout.saturating_add(held));
        }
        Ok((request, plan))
    }

    /// Learns from a run, and counts it unless that needs further runs.
    async fn take(
        &mut self,
        index: usize,
        plan: Option<Plan>,
        request: RunRequest,
        run: RunRecord,
    ) -> Result<Next, R::Error> {
        let has_others = self.cases.len() > 1;
        let case = &mut self.cases[index];
        case.time_spent += run.lasted;
        self.results.has_connected |= !run.clients.is_empty();
        if request.name == RunName::Reference {
            return self.take_reference(index, request, run);
        }
        case.has_met_a_fault |= run.has_fired();
        let failure = case.classify(&run);
        let is_serious = plan.is_some() && failure > Some(FailureKind::GaveUp);
        let is_slow = is_serious && case.is_slow(&run);
        if let Some((planner, plan)) = case.planner.as_mut().zip(plan) {
            planner.postponed.extend(is_slow.then(|| plan.kind().name()));
            if has_others {
                self.covered.add(&plan, &run);
            }
            planner.learn(plan, &run);
            let planners = self.cases.iter().filter_map(|case| case.planner.as_ref());
            self.results.coverage = Some(Coverage::of(planners));
        }
        (self.show)(Progress::Ended { request: &request, run: &run, failure })?;
        if !self.needs_further_runs(index, &request, &run) {
            return self.examine(index, request, run).await;
        }
        // One finding is enough for a test, and the other tests can use its time.
        let retires = is_serious && has_others && self.results.options.keep_going;
        if !retires && !is_slow {
            self.pending.push((index, request, run));
            return Ok(Next::Continue);
        }
        self.cases[index].is_retired = retires;
        self.postponed.push((index, request, run));
        (self.show)(Progress::Postponed).map(|()| Next::Continue)
    }

    fn take_reference(
        &mut self,
        index: usize,
        request: RunRequest,
        run: RunRecord,
    ) -> Result<Next, R::Error> {
        self.show_without_faults(&request, &run)?;
        if run.outcome() != Outcome::Passed {
            return self.take_failure_without_faults(index, request, run);
        }
        self.excuse_subtests(index);
        let case = &mut self.cases[index];
        case.begin(&run, self.results.options);
        let has_plans = case.planner.as_ref().is_some_and(|planner| planner.remaining() > 0);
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
            self.add_case((*position, *given), parent);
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
        (self.show)(Progress::Ended { request, run, failure: None })?;
        let standing = &Standing::NoFailure;
        (self.show)(Progress::Counted { request, run, failure: None, standing })
    }

    /// Shows a run without faults in the report, until there is one with faults.
    fn show_in_report(&mut self, RunRequest { name, scenario, .. }: RunRequest, run: RunRecord) {
        if self.results.counts.all == 0 {
            self.results.show(ShownRun { name, scenario, run, ..ShownRun::default() });
        }
    }
}
