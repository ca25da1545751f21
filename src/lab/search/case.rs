//! Case of a search: one test, or the whole command, under one given scenario.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use crate::assumptions::Assumptions;
use crate::catalogue::Setting;
use crate::classification::{FailureKind, classify};
use crate::findings::{EndState, Finding, FindingKind, find};
use crate::options::SearchOptions;
use crate::order::Stage;
use crate::phases::{ClientProfile, MAX_REVOKED_TTL, lease_ttls};
use crate::planner::Planner;
use crate::preparation::FIRST_TIMEOUT;
use crate::questions::{Advice, Answer, answer};
use crate::record::{FaultRecord, RunRecord};
use crate::runner::{RunName, RunRequest};
use crate::scenarios::fault_kinds;
use kvraft_chaos::client::ClientFaultKind;
use kvraft_config::{ClusterConfig, Timings};
use kvraft_scenario::Scenario;
use kvraft_suite::TestId;

/// A planned run may take this many times as long as the first run, and the allowance on top.
const SLOWDOWN: u32 = 3;
pub const FAULT_ALLOWANCE: Duration = Duration::from_secs(30);

/// Time for which a failed test is held, so that its program can recover.
const HOLD: Duration = Duration::from_secs(30);

/// Time limit of a single test's first run. One that hangs must leave time for the others.
const FIRST_TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Time beyond that of the first run, from which a failure is too slow to repeat at once.
/// It exceeds the usual waits of tests, so that an ordinary failure ends the search early.
const SLOW_FAILURE: Duration = Duration::from_secs(45);

/// Number of calls beyond which a test gets no larger share of the runs.
const MAX_WEIGHT: usize = 30;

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
    /// True if only a crash is a bug after a revocation. The holder of a lock learns of it too late
    /// and need not take the lock again, and without a hook, no recovery can be seen.
    excuses_revocation: bool,
    /// Number of runs that are under way.
    pub running: u32,
    /// Number of runs with faults that have begun.
    pub runs: u32,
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
            excuses_revocation: false,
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
        let is_revocation = self.test.is_some() && fault_kinds(&scenario).contains("revoke-leases");
        if is_revocation && self.excuses_revocation {
            hold = Duration::ZERO;
        } else if is_revocation {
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
            let mut setting = setting(&self.given.config, &options.services);
            setting.has_stages = self.test.is_some() && reference.kubernetes.is_none();
            let mut planner = Planner::new(reference, setting, options.seed, &options.kinds);
            if self.test.is_some() && options.kinds.is_empty() {
                planner.assumptions = Assumptions::of(reference);
                if let [client] = &reference.clients[..] {
                    let hold = ClientProfile::new(reference, client).hold;
                    let has_lock = hold.is_some_and(|hold| hold.is_lock);
                    self.excuses_revocation = has_lock || !reference.is_hooked;
                }
            }
            self.planner = Some(planner);
        }
        self.baseline = Some(Baseline {
            reference: Rc::new(reference.clone()),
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

    /// Returns the stage of the next run, and the runs so far for each thousand calls.
    pub fn position(&self) -> (Stage, u32) {
        let Some(baseline) = &self.baseline else { return (Stage::First, 0) };
        match self.planner.as_ref().map_or(Some(Stage::First), Planner::stage) {
            // The first stage already has a plan for each write.
            Some(Stage::First) => (Stage::First, self.runs),
            _ if self.runs == 0 => (Stage::First, 0),
            stage => {
                let calls = baseline.reference.calls.len().clamp(1, MAX_WEIGHT) as u32;
                (stage.unwrap_or(Stage::Nodes), self.runs * 1000 / calls)
            }
        }
    }

    /// Returns the share of the first faults that the test has had.
    pub fn progress(&self) -> f64 {
        match &self.planner {
            _ if self.is_retired => 1.0,
            Some(planner) => planner.progress(),
            None => f64::from(self.runs > 0),
        }
    }

    pub fn class(&self) -> Option<&str> {
        self.test.as_ref().map(|test| test.class.as_str())
    }

    /// Returns true if the examination of a failed run should wait for the other plans. In a suite,
    /// such runs wait beside the others instead.
    pub fn is_slow(&self, run: &RunRecord) -> bool {
        let usual = self.baseline.as_ref().map_or(run.lasted, |it| it.reference.lasted);
        let is_long = run.exit_code.is_none() || run.lasted > usual + SLOW_FAILURE;
        self.test.is_none()
            && run.has_fired()
            && (is_long || run.faults.iter().any(FaultRecord::is_half_open))
    }

    /// Returns `None` if the command has not failed.
    pub fn classify(&self, run: &RunRecord) -> Option<FailureKind> {
        classify(run, self.baseline.as_ref().map_or(run, |baseline| &baseline.reference))
    }

    /// Returns the reason why a failed run shows no bug, unless its test has given up.
    pub fn advice(&self, run: &RunRecord, options: &SearchOptions) -> Option<Advice> {
        if !run.has_fired() || self.classify(run)? == FailureKind::GaveUp {
            return None;
        }
        let is_ordinary_search = self.test.is_some()
            && self.planner.is_some()
            && options.kinds.is_empty()
            && run.kubernetes.is_none();
        let mut specs = run.faults.iter().filter_map(|fault| fault.of_client.as_ref());
        let is_revoked = specs.any(|spec| spec.kind == ClientFaultKind::RevokeLeases);
        match answer(run, &self.baseline.as_ref()?.reference) {
            Some(Answer::Bug) => None,
            _ if is_revoked && self.excuses_revocation => Some(Advice::RevokedLease),
            _ if is_ordinary_search && run.faults.iter().any(FaultRecord::is_half_open) => {
                Some(Advice::MissingKeepalive)
            }
            Some(Answer::Advice(advice)) => Some(advice),
            _ => None,
        }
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
        has_stages: false,
        with_failover: Default::default(),
    }
}
