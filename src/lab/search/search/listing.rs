//! The runs that name the tests of a suite.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use tokio::time::Instant;

use super::{Halt, Search, Step};
use crate::assessment::Skip;
use crate::case::{Case, Given};
use crate::record::RunRecord;
use crate::runner::{Progress, RunName, RunRequest, Runner};
use kvraft_suite::{TestId, is_name_of, single_tests};
use kvraft_types::Random;

/// Test, and the reason to skip it if its listing has shown one.
pub(super) type Listed = (TestId, Option<Skip>);

impl<'a, R: Runner> Search<'a, '_, R> {
    /// Returns the suite's tests in random order, or `None` if the runner cannot name them.
    pub(super) async fn list_tests(
        &mut self,
        given: &Given,
        halfway: Option<Instant>,
    ) -> Step<Option<Vec<Listed>>, R> {
        let options = self.results.options;
        let parts = match &options.packages[..] {
            [] => vec![None],
            names => names.iter().map(|name| Some(TestId::of_package(name))).collect(),
        };
        let mut tests = Vec::new();
        let mut failed = BTreeSet::new();
        // Run that explains a suite without tests: the last one that has failed, or else the first.
        let mut shown = None;
        for package in parts {
            let limit =
                if package.is_some() { Rc::new(Cell::new(halfway)) } else { self.limit.clone() };
            if limit.get().is_some_and(|limit| Instant::now() >= limit) {
                self.results.unlisted += 1;
                continue;
            }
            let case = Case::new((0, given), None, options, limit);
            let request = RunRequest {
                test: package.clone(),
                ..case.request_without_faults(RunName::Listing)
            };
            let run = self.jobs.run_quietly(&request).await?;
            self.results.unlisted += usize::from(run.is_cut);
            self.results.has_connected |= !run.clients.is_empty();
            tests.extend(self.take_listing(package, &run));
            failed.extend(run.failed_tests().map(|(test, _)| test.clone()));
            if shown.is_none() || !run.has_passed() {
                shown = Some((request, run));
            }
        }
        if self.listed.is_empty() && self.results.unlisted > 0 {
            return Err(Halt::TimeUp);
        }
        if let Some((request, run)) = shown.filter(|_| self.listed.is_empty()) {
            self.show_without_faults(&request, &run)?;
            self.results.conclude_without_faults(request, run);
            return Ok(None);
        }
        let mut random = Random::from_seed(options.seed);
        // Even a short search must learn how many tests fail by themselves.
        tests.sort_by_cached_key(|(test, _)| (!failed.contains(test), random.bits()));
        (self.show)(Progress::Listed { tests: tests.len() })?;
        Ok(Some(tests))
    }

    /// Returns the single tests in the listing of a `package`, or else of the whole suite.
    fn take_listing(&mut self, package: Option<TestId>, run: &RunRecord) -> Vec<Listed> {
        // A failed test explains an exit code. Otherwise, the runner may have missed some tests.
        let is_complete = run.has_passed() || run.failed_tests().next().is_some();
        let results = match &run.results {
            Some(Ok(results)) if is_complete || package.is_some() => &results[..],
            _ => &[],
        };
        self.listed.extend(results.iter().map(|it| it.id.clone()));

        // Go's own tests run in their listing. Ginkgo's specs, whose names have spaces, do not.
        let is_idle = package.is_some() && run.has_passed() && run.clients.is_empty();
        let skip = |test: &TestId| (is_idle && !test.name.contains(' ')).then_some(Skip::NoCall);
        let singles = BTreeSet::from_iter(single_tests(results).map(|it| &it.id));
        let mut tests = Vec::from_iter(singles.into_iter().map(|it| (it.clone(), skip(it))));
        // The package stands for the tests that it has not reached.
        let has_broken_off = !is_complete || run.exit_code.is_none();
        if (has_broken_off && !run.is_cut) || run.first_failure.crash.is_some() {
            tests.extend(package.map(|it| (it, Some(Skip::FailsWithoutFaults))));
        }
        tests
    }

    pub(super) fn add_tests(&mut self, given: (usize, &'a Given), tests: &[Listed]) {
        let Some(name) = &given.1.scenario.test else {
            return tests.iter().for_each(|test| self.add_test(given, test.clone()));
        };
        let named = self.listed.iter().filter(|test| is_name_of(name, &test.to_string()));
        let test = match named.min_by_key(|test| test.class.len()) {
            Some(test) => (test.clone(), None),
            None => (TestId { name: name.clone(), ..TestId::default() }, Some(Skip::NotInSuite)),
        };
        self.add_test(given, test);
    }

    fn add_test(&mut self, given: (usize, &'a Given), (test, skip): Listed) {
        self.add_case(given, Some(test));
        if let Some(skip) = skip {
            self.finish(self.cases.len() - 1, skip);
        }
    }
}
