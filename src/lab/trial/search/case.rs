//! Case of a search: one test, or the whole command, under one given scenario.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use crate::search::catalogue::Setting;
use crate::search::findings::{EndState, Finding, FindingKind, find};
use crate::search::options::SearchOptions;
use crate::search::order::Round;
use crate::search::phases::{ClientProfile, MAX_REVOKED_TTL, lease_ttls};
use crate::search::planner::Planner;
use crate::search::preparation::FIRST_TIMEOUT;
use crate::search::questions::{Advice, Answer, Excuses, FailureKind};
use crate::search::record::RunRecord;
use crate::search::runner::{RunName, RunRequest};
use crate::search::scenarios::fault_kinds;
use crate::suite::TestId;
use kvraft_chaos::scenario::Scenario;
use kvraft_config::{ClusterConfig, Timings};

/// A planned run may take this many times as long as the first run, and the allowance on top.
const SLOWDOWN: u32 = 3;
pub const FAULT_ALLOWANCE: Duration = Duration::from_secs(30);

/// Time for which a failed test is held, so that its program can recover.
pub const HOLD: Duration = Duration::from_secs(30);

/// Time limit of a single test's first run. One that hangs must leave time for the others.
const FIRST_TEST_TIMEOUT: Duration = Duration::from_secs(120);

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
    limit: Rc<Cell<Option<Instant>>>,
    /// `None` until the first run has passed.
    pub baseline: Option<Baseline>,
    /// `None` also if the user has given the faults.
    pub planner: Option<Planner>,
    /// True if the case gets no further run.
    pub is_finished: bool,
    /// True if the case has a confirmed bug, and leaves the time to the others.
    pub is_retired: bool,
    /// True if the test keeps its subtests, which otherwise become cases of their own.
    pub is_whole: bool,
    excuses: Excuses,
    /// Number of runs that are under way.
    pub running: u32,
    /// Number of runs with faults that have begun.
    pub runs: u32,
    /// Numbers of the first round's runs that have begun, and that have their verdict.
    pub first_runs_begun: u32,
    pub first_runs_judged: u32,
    /// Number of failures for which no fault was to blame.
    pub doubts: u32,
}

/// Behaviour without faults.
pub struct Baseline {
    pub reference: Rc<RunRecord>,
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
        limit: Rc<Cell<Option<Instant>>>,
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
            limit,
            baseline: None,
            planner: None,
            is_finished: false,
            is_retired: false,
            is_whole: given.scenario.test.is_some(),
            excuses: Excuses::default(),
            first_runs_begun: 0,
            first_runs_judged: 0,
            running: 0,
            runs: 0,
            doubts: 0,
        }
    }

    pub fn request(&self, name: RunName, scenario: Scenario) -> RunRequest {
        let baseline = if scenario.steps.is_empty() { None } else { self.baseline.as_ref() };
        let settled = baseline.filter(|baseline| baseline.has_control);
        let reference = baseline.map(|baseline| baseline.reference.clone());
        let mut timeout = self.timeout;
        let mut hold = HOLD;
        if self.test.is_some() && fault_kinds(&scenario).contains("revoke-leases") {
            // A client learns of it at its next renewal, a third of the lease later.
            let ttls = reference.iter().flat_map(|run| lease_ttls(run).into_values());
            let unnoticed = ttls.max().unwrap_or_default().min(MAX_REVOKED_TTL) / 3;
            timeout = timeout.saturating_add(unnoticed);
            hold += unnoticed;
        }
        RunRequest {
            name,
            given: self.position_of_given,
            test: self.test.clone(),
            timeout,
            hold,
            reference,
            excuses: self.excuses,
            limit: self.limit.clone(),
            job: Cell::default(),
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
            let is_of_suite = self.test.is_some() && reference.kubernetes.is_none();
            if is_of_suite && options.kinds.is_empty() {
                let revocation = match &reference.clients[..] {
                    [client] if reference.is_hooked => {
                        ClientProfile::new(reference, client).hold.is_some_and(|hold| hold.is_lock)
                    }
                    clients => clients.len() == 1,
                };
                self.excuses = Excuses { revocation, half_open: true };
            }
            let setting = setting(&self.given.config, &options.services, is_of_suite);
            self.planner = Some(Planner::new(reference, setting, options.seed, &options.kinds));
        }
        self.baseline = Some(Baseline {
            reference: Rc::new(reference.clone()),
            has_control: false,
            end_state: Some(Rc::new(EndState::of(reference).into())),
            usual_findings: find(reference, reference).iter().map(|it| it.kind).collect(),
        });
    }

    /// Returns the round of each run with faults that has not begun. A given scenario has one run.
    pub fn rounds(&self) -> Vec<Round> {
        match &self.planner {
            _ if self.is_finished || self.is_retired => Vec::new(),
            Some(planner) => planner.rounds().collect(),
            None => Vec::from_iter((self.runs == 0).then_some(Round::First)),
        }
    }

    /// Returns the number of the first round's runs that lack a verdict, as far as they are known.
    pub fn first_runs_left(&self) -> u32 {
        if self.is_finished || self.is_retired {
            return 0;
        }
        let waiting = self.rounds().into_iter().filter(|round| *round == Round::First).count();
        waiting as u32 + self.first_runs_begun - self.first_runs_judged
    }

    pub fn class(&self) -> Option<&str> {
        self.test.as_ref().map(|test| test.class.as_str())
    }

    fn answer(&self, run: &RunRecord) -> Option<Answer> {
        Answer::of(run, &self.baseline.as_ref()?.reference, self.excuses)
    }

    /// Returns `None` if the command has not failed.
    pub fn classify(&self, run: &RunRecord) -> Option<FailureKind> {
        Some(self.answer(run)?.kind(run))
    }

    /// Returns the reason why a failed run shows no bug, unless its test has given up.
    pub fn advice(&self, run: &RunRecord) -> Option<Advice> {
        self.answer(run)?.advice()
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

fn setting(config: &ClusterConfig, services: &[String], is_of_suite: bool) -> Setting {
    let Timings { election_timeout_max_millis: millis, slow, .. } = config.timings;
    let election = Duration::from_millis(millis + millis / 2) * slow.0;
    Setting {
        nodes: config.nodes,
        election: config.consensus.capabilities().stable_leader.then_some(election),
        services: services.to_vec(),
        is_of_suite,
        with_failover: Default::default(),
    }
}
