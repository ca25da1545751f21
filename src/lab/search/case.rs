//! Case of a search: one test, or the whole command, under one given scenario.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use crate::assumptions::Assumptions;
use crate::catalogue::Setting;
use crate::classification::{FailureKind, classify};
use crate::findings::{EndState, Finding, FindingKind, find};
use crate::options::SearchOptions;
use crate::planner::Planner;
use crate::preparation::FIRST_TIMEOUT;
use crate::record::{FaultRecord, RunRecord};
use crate::runner::{RunName, RunRequest};
use kvraft_config::{ClusterConfig, Timings};
use kvraft_scenario::Scenario;
use kvraft_suite::TestId;

/// A planned run may take this many times as long as the first run, and the allowance on top.
const SLOWDOWN: u32 = 3;
const FAULT_ALLOWANCE: Duration = Duration::from_secs(30);

/// The same for the first try of an immediate error in a suite, whose other tests wait meanwhile. A
/// hang counts only if it comes again with the full time.
const IMMEDIATE_SLOWDOWN: u32 = 2;
const IMMEDIATE_ALLOWANCE: Duration = Duration::from_secs(5);

/// Time limit of a single test's first run. One that hangs must leave time for the others.
const FIRST_TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Time beyond that of the first run, from which a failure is too slow to repeat at once.
/// It exceeds the usual waits of tests, so that an ordinary failure ends the search early.
const SLOW_FAILURE: Duration = Duration::from_secs(45);

/// Scenario that the user has given, and its cluster. Planned faults take the place of its steps.
pub struct Given {
    pub scenario: Scenario,
    pub config: ClusterConfig,
}

pub struct Case<'g> {
    pub position_of_given: usize,
    pub given: &'g Given,
    /// The given scenario, with the name of the test.
    pub scenario: Scenario,
    pub test: Option<TestId>,
    /// Time limit of each run.
    timeout: Duration,
    pub short_timeout: Duration,
    /// `None` until the first run has passed.
    pub baseline: Option<Baseline>,
    /// `None` also if the user has given the faults.
    pub planner: Option<Planner>,
    /// True if the case gets no further run.
    pub is_finished: bool,
    /// True while the case has a failure that is confirmed, or waits for that.
    pub is_retired: bool,
    /// Number of runs that are under way.
    pub running: u32,
    /// Number of runs with faults that have begun.
    pub runs: u32,
    pub has_met_a_fault: bool,
    /// Number of failures for which no fault was to blame.
    pub doubts: u32,
    pub time_spent: Duration,
}

/// Behaviour without faults.
pub struct Baseline {
    pub reference: RunRecord,
    /// True once a second run has shown which values are the same in every run.
    pub has_control: bool,
    /// `None` once a difference has been reported, because each further one costs a long wait.
    end_state: Option<Rc<RefCell<EndState>>>,
    usual_findings: BTreeSet<FindingKind>,
}

impl<'g> Case<'g> {
    pub fn new(
        (position_of_given, given): (usize, &'g Given),
        test: Option<TestId>,
        options: &SearchOptions,
    ) -> Case<'g> {
        let mut scenario = given.scenario.clone();
        scenario.test = test.as_ref().map(TestId::to_string);
        let is_brief = test.is_some() && !options.has_given_faults;
        let first_timeout = if is_brief { FIRST_TEST_TIMEOUT } else { FIRST_TIMEOUT };
        Case {
            position_of_given,
            given,
            scenario,
            test,
            timeout: options.timeout.unwrap_or(first_timeout),
            short_timeout: first_timeout,
            baseline: None,
            planner: None,
            is_finished: false,
            is_retired: false,
            running: 0,
            runs: 0,
            has_met_a_fault: false,
            doubts: 0,
            time_spent: Duration::ZERO,
        }
    }

    pub fn request(&self, name: RunName, scenario: Scenario) -> RunRequest {
        let settled =
            self.baseline.as_ref().filter(|it| it.has_control && !scenario.steps.is_empty());
        RunRequest {
            name,
            given: self.position_of_given,
            test: self.test.clone(),
            timeout: self.timeout,
            expected_end: settled.and_then(|baseline| baseline.end_state.clone()),
            scenario,
        }
    }

    pub fn request_without_faults(&self, name: RunName) -> RunRequest {
        self.request(name, Scenario { steps: Vec::new(), ..self.scenario.clone() })
    }

    /// Takes the first run, which has passed, and plans the faults.
    pub fn begin(&mut self, reference: &RunRecord, options: &SearchOptions) {
        if !options.has_given_faults {
            self.timeout = options.timeout.unwrap_or(FAULT_ALLOWANCE + reference.lasted * SLOWDOWN);
            let immediate = IMMEDIATE_ALLOWANCE + reference.lasted * IMMEDIATE_SLOWDOWN;
            self.short_timeout = options.timeout.unwrap_or(immediate);
            let setting = setting(&self.given.config, &options.services);
            let mut planner = Planner::new(reference, setting, options.seed, &options.kinds);
            if self.test.is_some() && options.kinds.is_empty() {
                planner.assumptions = Assumptions::of(reference);
            }
            self.planner = Some(planner);
        }
        self.baseline = Some(Baseline {
            reference: reference.clone(),
            has_control: false,
            end_state: Some(Rc::new(EndState::of(reference).into())),
            usual_findings: find(reference, reference).iter().map(|it| it.kind).collect(),
        });
    }

    /// Returns the number of runs with faults that have not begun.
    pub fn remaining(&self) -> u32 {
        match &self.planner {
            _ if self.is_finished => 0,
            Some(planner) => planner.remaining() as u32,
            None => u32::from(self.runs == 0),
        }
    }

    pub fn class(&self) -> Option<&str> {
        self.test.as_ref().map(|test| test.class.as_str())
    }

    /// Returns true if the examination of a failed run should wait for the other plans.
    pub fn is_slow(&self, run: &RunRecord) -> bool {
        let usual = self.baseline.as_ref().map_or(run.lasted, |it| it.reference.lasted);
        let is_long = run.exit_code.is_none() || run.lasted > usual + SLOW_FAILURE;
        run.has_fired() && (is_long || run.faults.iter().any(FaultRecord::is_half_open))
    }

    /// Returns `None` if the command has not failed.
    pub fn classify(&self, run: &RunRecord) -> Option<FailureKind> {
        classify(run, self.baseline.as_ref().map_or(run, |baseline| &baseline.reference))
    }
}

impl Baseline {
    /// Takes a further run without faults, which has passed.
    pub fn add_control(&mut self, run: &RunRecord) {
        self.end_state.iter().for_each(|state| state.borrow_mut().keep_common(run));
        self.usual_findings.extend(find(run, &self.reference).iter().map(|it| it.kind));
        self.has_control = true;
    }

    /// Returns the findings of kinds that no run without faults has shown.
    pub fn findings(&self, run: &RunRecord) -> Vec<Finding> {
        if !run.has_fired() {
            return Vec::new();
        }
        let mut findings = find(run, &self.reference);
        findings.retain(|finding| !self.usual_findings.contains(&finding.kind));
        // A program that stops early leaves other values in any case.
        if let Some(state) = self.end_state.as_ref().filter(|_| run.has_passed()) {
            findings.extend(state.borrow().compare(run));
        }
        findings
    }

    pub fn stop_comparing_end_states(&mut self) {
        self.end_state = None;
    }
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
