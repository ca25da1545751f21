//! A scenario as the source of an experiment's faults, and the verdict on its expectations.

use std::sync::Arc;

use super::check::{TrialCheck, Unmet};
use super::experiment::cluster::RunningCluster;
use super::experiment::judgement::Judgement;
use super::experiment::{End, ExperimentError, FaultLog, Faults, TimedMessage};
use super::final_checks::EQUAL_REPLICAS;
use super::history_handle::HistoryHandle;
use super::injected_fault::InjectedFault;
use super::known_bugs::BugMatches;
use super::maintenance;
use super::scenario_summary::ScenarioSummary;
use super::step_runner::{RunnerOptions, StepRunner};
use super::verdict::TrialVerdict;
use super::workload::{Workload, with_default};
use kvraft_chaos::scenario::expectation::Expectation;
use kvraft_chaos::scenario::{ExpectationResult, Finding, Scenario, Timeline, evaluate};
use kvraft_checker::judge::SubjectVerdict;
use kvraft_control::{ControlError, SupervisorClient, named_clients};
use kvraft_text::units::short_duration;

/// Scenario in progress.
pub struct ScenarioFaults {
    scenario: Arc<Scenario>,
    pub runner: StepRunner,
    /// True if the supervisor did not respond to the last poll.
    is_silent: bool,
    /// All messages so far.
    pub messages: Vec<TimedMessage>,
    /// Set if the faults could not be healed.
    healing: Option<TrialCheck>,
}

impl ScenarioFaults {
    /// Starts the scenario. With `yes`, faults are allowed even on a protected cluster.
    pub async fn start(
        scenario: &Arc<Scenario>,
        cluster: &RunningCluster,
        yes: bool,
        clock: &HistoryHandle,
    ) -> Result<ScenarioFaults, ControlError> {
        maintenance::check_allowed(scenario, &cluster.status, yes)?;
        for (name, region) in &scenario.clients {
            if let Some(region) = region {
                let client = SupervisorClient::connect(&cluster.supervisor).await?;
                named_clients::place(&client, name, *region).await?;
            }
        }
        let owner = fault_owner(scenario);
        let options =
            RunnerOptions { owner, yes, lasts: Some(scenario.lasts), ..Default::default() };
        Ok(ScenarioFaults {
            scenario: Arc::clone(scenario),
            runner: StepRunner::start(cluster, &scenario.steps, options, clock).await?,
            is_silent: false,
            messages: Vec::new(),
            healing: None,
        })
    }

    /// Evaluates the scenario's expectations, and adds them to the verdict.
    pub fn evaluate(self, mut judgement: Judgement, end: End) -> ScenarioResult {
        let never_began = self.runner.waits_for();
        let offset = self.runner.offset();
        let mut timeline = self.runner.into_timeline(judgement.record.history());
        add_verdicts(&mut timeline, &judgement, &BugMatches::default());
        let strict = evaluate(&self.scenario, &timeline);
        add_verdicts(&mut timeline, &judgement, &judgement.known_bugs);
        let mut findings = evaluate(&self.scenario, &timeline);
        for (finding, strict) in findings.iter_mut().zip(strict) {
            if finding.held != strict.held {
                finding.measured.push_str(", apart from accepted bugs");
            }
        }
        if let Some(fault) = users_fault(&judgement) {
            for (finding, (_, expected)) in findings.iter_mut().zip(self.scenario.expected()) {
                let holds_under_any_fault =
                    matches!(expected.what, Expectation::Verdict | Expectation::ReplicasEqual);
                if finding.held == ExpectationResult::No && !holds_under_any_fault {
                    finding.held = ExpectationResult::Unknown;
                    finding.measured += &format!(", but your `{}` may explain that", fault.what);
                }
            }
        }
        if end == End::Interrupted {
            let lasted = short_duration(timeline.lasted);
            let planned = short_duration(self.scenario.lasts);
            let reason = format!("interrupted after {lasted} of {planned}");
            judgement.worsen(TrialVerdict::Unknown, reason);
        }
        judgement.scenario =
            Some(ScenarioSummary::of(&self.scenario, &timeline, &findings, offset));
        findings.extend(unfinished_steps(&self.scenario, &timeline));
        findings.into_iter().for_each(|finding| judgement.add_finding(finding));
        if let Some((_, why)) = &never_began {
            let is_excused =
                timeline.lasted < self.scenario.lasts || users_fault(&judgement).is_some();
            let verdict = if is_excused { TrialVerdict::Unknown } else { TrialVerdict::Violation };
            judgement.worsen(verdict, format!("a step never began: {why}"));
        }
        ScenarioResult {
            end,
            scenario: self.scenario,
            judgement,
            timeline,
            never_began,
            messages: self.messages,
        }
    }
}

/// Returns a finding for each awaited step that has begun, and has not succeeded.
fn unfinished_steps(scenario: &Scenario, timeline: &Timeline) -> Vec<Finding> {
    let steps = scenario.steps.iter().zip(&timeline.steps).enumerate();
    let begun = steps.filter(|(_, (step, (begun, _)))| step.is_awaited && begun.is_some());
    let findings = begun.filter_map(|(index, (step, _))| {
        let (held, measured) = match timeline.results.get(&index) {
            Some((_, result)) => (ExpectationResult::No, result.clone().err()?),
            None => (ExpectationResult::Unknown, "it had not finished at the end".to_owned()),
        };
        Some(Finding { text: format!("{} succeeds", step.text), line: step.line, held, measured })
    });
    findings.collect()
}

fn fault_owner(scenario: &Scenario) -> String {
    format!("scenario {}", scenario.name)
}

/// Returns a fault that the scenario's expectations do not allow for.
fn users_fault(judgement: &Judgement) -> Option<&InjectedFault> {
    judgement.record.injected_faults.iter().find(|it| it.is_users)
}

/// Adds the verdicts on the history and the replicas, without the bugs that `known` accepts.
fn add_verdicts(timeline: &mut Timeline, judgement: &Judgement, known: &BugMatches) {
    let subjects = known.counted_subjects(&judgement.result.subjects);
    let any = |is: fn(&SubjectVerdict) -> bool| subjects.iter().any(|it| is(&it.verdict));
    timeline.verdict = match any(|it| matches!(it, SubjectVerdict::Violated(_))) {
        true => Some(false),
        false if subjects.is_empty() => None,
        false => (!any(|it| matches!(it, SubjectVerdict::Unknown(_)))).then_some(true),
    };
    let checks = &judgement.record.checks;
    let equal = checks.iter().find(|check| check.name == EQUAL_REPLICAS);
    timeline.replicas_equal = equal.and_then(|check| match check.held {
        ExpectationResult::Yes => Some(true),
        // An accepted bug has made them differ only after they were found equal.
        ExpectationResult::No => Some(!known.counted_checks(checks).contains(&check)),
        ExpectationResult::Unknown => None,
    });
}

impl Faults for ScenarioFaults {
    async fn poll(&mut self) -> Result<Vec<TimedMessage>, ExperimentError> {
        let polled = self.runner.poll().await;
        match (std::mem::replace(&mut self.is_silent, polled.is_err()), polled) {
            (false, Err(error)) => {
                self.runner.say(format!("the supervisor does not answer: {error}"))
            }
            (true, Ok(())) => self.runner.say("the supervisor answers again".to_owned()),
            _ => {}
        }
        let messages = self.runner.take_messages();
        self.messages.extend_from_slice(&messages);
        Ok(messages)
    }

    fn is_over(&self) -> bool {
        self.runner.elapsed() >= self.scenario.lasts
    }

    /// Also starts the nodes that were stopped.
    async fn heal(&mut self) {
        if let Err(error) = self.runner.end().await {
            self.healing = Some(TrialCheck::new("healing", Err(Unmet::from(error))));
        }
        self.messages.extend(self.runner.take_messages());
    }

    /// A user's test that was stopped has no result.
    fn check_end(&self, end: End) -> Result<(), ExperimentError> {
        if end == End::Interrupted && self.runner.has_program() {
            return Err(ExperimentError::Cancelled);
        }
        Ok(())
    }

    async fn log(&mut self) -> FaultLog {
        FaultLog {
            allowed: vec![fault_owner(&self.scenario)],
            healing: self.healing.clone(),
            unfired: self.runner.check_fired().await,
            ..self.runner.log()
        }
    }
}

/// Results of a scenario.
pub struct ScenarioResult {
    pub scenario: Arc<Scenario>,
    pub judgement: Judgement,
    pub timeline: Timeline,
    /// Index of the step that never began, and the reason.
    pub never_began: Option<(usize, String)>,
    pub end: End,
    pub messages: Vec<TimedMessage>,
}

/// Returns the workload that a scenario describes.
pub fn workload(scenario: &Scenario) -> Workload {
    let wanted = &scenario.workload;
    let rate = wanted.clients as f64 / wanted.pause.as_secs_f64().max(1e-6);
    Workload {
        clients: wanted.clients as u32,
        kinds: with_default(scenario.workloads.clone()),
        rate: (rate as u32).max(1),
        keys: wanted.keys as u32,
        timeout_millis: (wanted.timeout.as_millis() as u64).max(1),
        // Rounding must not turn some reads into none, or most into all.
        read_percent: match wanted.reads {
            all if all <= 0.0 || all >= 1.0 => (all * 100.0) as u64,
            some => ((some * 100.0).round() as u64).clamp(1, 99),
        },
        ..Workload::default()
    }
}
