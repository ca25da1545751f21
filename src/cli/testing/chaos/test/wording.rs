//! Sentences about the results of `kvctl chaos test`.

use crate::failure::Failure;
use kvraft_search::{
    Cause, Conclusion, Counts, Coverage, FailureKind, Group, Reproduced, Results, RunName, ShownRun,
};
use kvraft_text::units::short_duration;

/// Reason why a search has not finished.
#[derive(Clone, Copy)]
pub struct EarlyEnd<'f> {
    pub failure: &'f Failure,
    /// True if the API server has ended. The failure's hints are then the server's last lines.
    pub has_lost_server: bool,
}

pub fn summary(results: &Results<'_>, early_end: Option<EarlyEnd<'_>>) -> String {
    let conclusion = match results.conclusion() {
        Conclusion::NotPassedWithoutFaults => without_faults(&results.shown, results.counts),
        Conclusion::NoFaultApplies => {
            "None of the faults applies to the command's calls.".to_owned()
        }
        Conclusion::Failed { run, ending, failure: FailureKind::GaveUp } => format!(
            "In {run}, the command {ending}. It gave up at the injected error; no run had a wrong \
             result."
        ),
        Conclusion::Failed { run, ending, .. } => format!("In {run}, the command {ending}."),
        Conclusion::ForbiddenFindings => format!(
            "{} Its calls show findings, which --fail-on-findings does not allow.",
            counts(results.counts)
        ),
        Conclusion::NoFailure => counts(results.counts),
        Conclusion::Abandoned => {
            let why = early_end.map_or("", |end| &end.failure.message);
            return format!("The test stopped: {why}.");
        }
    };
    let reproduced = results.reproduced.map_or(String::new(), |Reproduced { failures, runs }| {
        format!(" The saved scenario reproduced that in {failures} of {runs} runs.")
    });
    let Some(end) = early_end else { return format!("{conclusion}{reproduced}") };
    let unfinished = format!(" The test did not finish: {}.", end.failure.message);
    if end.has_lost_server {
        format!("{conclusion}{unfinished}{reproduced}")
    } else {
        format!("{conclusion}{reproduced}{unfinished}")
    }
}

fn without_faults(ShownRun { name, run, .. }: &ShownRun, counts: Counts) -> String {
    let when = match name {
        RunName::Control => "In a second run without any fault",
        _ => "Without any fault",
    };
    let ending = run.ending();
    match run.service_exits.first() {
        Some(exit) => format!("{when}, {exit} after {}.", short_duration(run.offset(exit.micros))),
        None if counts.all > 0 => format!(
            "{when}, the command {ending}, so no fault is to blame. It is flaky, or it depends on \
             what an earlier run has left."
        ),
        None if run.clients.is_empty() => {
            let unused = match run.kubernetes {
                Some(_) => "the API server in KUBECONFIG",
                None => "the endpoints in ETCDCTL_ENDPOINTS",
            };
            format!("{when}, the command {ending}. It did not use {unused}.")
        }
        None => format!("{when}, the command {ending}."),
    }
}

fn counts(Counts { all, passed, gave_up, not_fired }: Counts) -> String {
    let mut text = format!("The command passed {passed} of {all} runs with faults.");
    if gave_up > 0 {
        text += &format!(" In {gave_up}, it gave up at the injected error.");
    }
    if not_fired > 0 {
        text += &format!(" In {not_fired}, a fault never fired.");
    }
    text
}

/// Returns the name under which the JSON groups runs with this cause.
pub fn cause_kind(cause: &Cause) -> String {
    match cause {
        Cause::GaveUp => "gave-up".to_owned(),
        Cause::Finding(finding) => finding.kind.to_string(),
        Cause::Unknown { failure, fault } => format!("{failure} after {fault}"),
    }
}

pub fn cause(cause: &Cause) -> String {
    match cause {
        Cause::GaveUp => "the command stopped at an injected error".to_owned(),
        Cause::Finding(finding) => finding.text.clone(),
        Cause::Unknown { failure, .. } => {
            format!("{failure} after the fault; the calls show no known pattern")
        }
    }
}

pub fn group(group: &Group) -> String {
    let text = cause(&group.cause);
    let faults = if group.faults.is_empty() {
        "without faults".to_owned()
    } else {
        format!("with {}", group.faults.join("; "))
    };
    match group.runs {
        1 => format!("{text}\n(in 1 run, {faults})"),
        runs => format!("{text}\n(in {runs} runs, first {faults})"),
    }
}

/// Returns the plans that were tried for each client and phase, and the kinds that were not.
pub fn coverage(coverage: &Coverage) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    for phases in coverage.phases.chunk_by(|a, b| a.client == b.client) {
        let counts = phases.iter().map(|it| {
            let resource = it.resource.as_ref().map_or(String::new(), |name| format!(" {name}"));
            format!("{}{resource} {} of {}", it.phase, it.tried, it.planned)
        });
        facts.push((
            "tried",
            format!("{}: {}", phases[0].client, Vec::from_iter(counts).join(", ")),
        ));
    }
    if !coverage.untried_kinds.is_empty() {
        facts.push(("untried", coverage.untried_kinds.join(", ")));
    }
    facts
}
