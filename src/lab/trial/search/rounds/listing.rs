//! The runs that name the tests of a suite.

use std::collections::BTreeSet;

use super::{Halt, Search, Step};
use crate::search::assessment::Skip;
use crate::search::case::{Case, Given};
use crate::search::record::{Outcome, RunRecord};
use crate::search::runner::{Progress, RunName, RunRequest, Runner};
use crate::suite::{TestId, is_name_of, single_tests};
use kvraft_types::Random;

/// Test, and the reason to skip it if its listing has shown one.
pub(super) type Listed = (TestId, Option<Skip>);

fn has_broken_off(run: &RunRecord) -> bool {
    run.exit_code.is_none() || run.first_failure.crash.is_some()
}

impl<'a, R: Runner> Search<'a, '_, R> {
    /// Returns the suite's tests in random order, or `None` if the runner cannot name them.
    pub(super) async fn list_tests(&mut self, given: &Given) -> Step<Option<Vec<Listed>>, R> {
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
            let case = Case::new((0, given), None, options, self.limit.clone());
            let request = RunRequest {
                test: package.clone(),
                ..case.request_without_faults(RunName::Listing)
            };
            let run = self.jobs.run_quietly(&request).await?;
            if run.is_cut {
                return Err(Halt::TimeUp);
            }
            self.results.has_connected |= !run.clients.is_empty();
            tests.extend(self.take_listing(package, &run));
            failed.extend(run.failed_tests().map(|(test, _)| test.clone()));
            if shown.is_none() || !run.has_passed() {
                shown = Some((request, run));
            }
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
        let singles = BTreeSet::from_iter(single_tests(results).map(|result| &result.id));
        let mut tests = Vec::from_iter(singles.into_iter().map(|test| (test.clone(), None)));
        // The package stands for the tests that it has not reached.
        if !is_complete || has_broken_off(run) {
            tests.extend(package.map(|it| (it, Some(Skip::FailsWithoutFaults))));
        }
        tests
    }

    pub(super) fn add_tests(&mut self, given: (usize, &'a Given), tests: &[Listed]) {
        let Some(name) = &given.1.scenario.test else {
            return tests.iter().for_each(|test| self.add_test(given, test.clone()));
        };
        // Go lists no subtests, so the name may go on after that of a listed test.
        let ends = name.rmatch_indices('/').map(|(end, _)| end);
        let named = [name.len()].into_iter().chain(ends).find_map(|end| {
            let (parent, subtest) = name.split_at(end);
            let named = self.listed.iter().filter(|test| is_name_of(parent, &test.to_string()));
            let test = named.min_by_key(|test| test.class.len())?;
            let has_subtests = subtest.is_empty() || !self.results.options.packages.is_empty();
            has_subtests.then(|| TestId { name: test.name.clone() + subtest, ..test.clone() })
        });
        let test = match named {
            Some(test) => (test, None),
            None => (TestId { name: name.clone(), ..TestId::default() }, Some(Skip::NotInSuite)),
        };
        self.add_test(given, test);
    }

    /// Replaces a test of Go with the subtests that its first run has shown, if there are any.
    pub(super) fn split_into_subtests(&mut self, index: usize, run: &RunRecord) -> bool {
        let Case { test, position_of_given, given, is_whole, .. } = &self.cases[index];
        let Some(Ok(results)) = &run.results else { return false };
        let is_subtest =
            |other: &&TestId| other.parents().any(|parent| Some(&parent) == test.as_ref());
        let subtests =
            Vec::from_iter(single_tests(results).map(|result| &result.id).filter(is_subtest));
        if *is_whole || subtests.is_empty() || run.outcome() == Outcome::NeverConnected {
            return false;
        }
        let given = (*position_of_given, *given);
        self.listed.extend(results.iter().map(|result| result.id.clone()));
        subtests.into_iter().for_each(|test| self.add_test(given, (test.clone(), None)));
        if has_broken_off(run) {
            // The test stands for the subtests that it has not reached.
            self.finish(index, Skip::FailsWithoutFaults);
        } else {
            self.cases.swap_remove(index);
            self.results.cases.swap_remove(index);
        }
        true
    }

    fn add_test(&mut self, given: (usize, &'a Given), (test, skip): Listed) {
        self.add_case(given, Some(test));
        if let Some(skip) = skip {
            self.finish(self.cases.len() - 1, skip);
        }
    }
}
