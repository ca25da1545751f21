//! Options of a search.

use std::time::Duration;

use crate::search::accepted::AcceptedFailures;
use crate::search::plan::PlannedKind;
use crate::search::questions::FailureKind;

#[derive(Default)]
pub struct SearchOptions {
    /// True to run only the scenario's own steps, and to plan no faults.
    pub has_given_faults: bool,
    /// True if each test of the suite runs alone.
    pub runs_single_tests: bool,
    /// Packages of Go, each of which lists its tests on a cluster of its own.
    pub packages: Vec<String>,
    /// Seed that decides the order of equally promising plans.
    pub seed: u64,
    /// Kinds of faults to plan. Empty for all.
    pub kinds: Vec<PlannedKind>,
    /// Names of the program's services.
    pub services: Vec<String>,
    /// Time after which a run counts as hung. By default, it follows from the first run.
    pub timeout: Option<Duration>,
    /// Time at which the search ends, even in the middle of a run.
    pub time: Option<Duration>,
    /// Number of runs with faults. By default, each plan runs once.
    pub runs: Option<u32>,
    /// Number of runs at the same time.
    pub jobs: u32,
    /// True if no run may begin beside one that only waits, because both need a port or a file.
    pub is_exclusive: bool,
    /// Number of runs that measure how often a reduced failure reproduces. With none, a failure
    /// counts without having come again.
    pub repeat: u32,
    /// True to continue after a wrong result or a hang.
    pub keep_going: bool,
    /// True if a suspicious finding fails the test.
    pub fail_on_findings: bool,
    /// True if a command that stops at an injected error does not fail the test.
    pub allows_giving_up: bool,
    pub accepted: AcceptedFailures,
}

impl SearchOptions {
    /// Returns true if a failure of this kind does not fail the test.
    pub fn allows(&self, failure: FailureKind) -> bool {
        failure == FailureKind::GaveUp && self.allows_giving_up
    }
}
