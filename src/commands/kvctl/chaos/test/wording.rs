//! Sentences about the results of `kvctl chaos test`.

use std::collections::BTreeMap;

use kvraft_cli::failure::Failure;
use kvraft_text::units::short_duration;
use kvraft_trial::search::{
    Advice, CaseResult, Cause, Conclusion, Counts, FailureKind, Group, Reproduced, Results,
    RunName, ShownRun, Skip, UnfinishedRound,
};

/// Number of tests that are named for each reason to skip them.
const NAMED_TESTS: usize = 3;

/// Length of the message that stands for a group of failures.
const MESSAGE_CHARS: usize = 160;

pub const NO_CALL_ADVICE: &str = "\
if the tests use a fixed port, add --client-port 2379
if they read a variable of their own, add --endpoint-variable NAME
if Go tests embed or start their own etcd, add --go --redirect-client";

pub const NO_RECOVERY: &str =
    "Every run gave up at its fault, so the tests have shown no recovery.";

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
        Conclusion::MostTestsFail { failing } => {
            format!("{failing} of {} tests fail without any fault.", results.cases.len())
        }
        Conclusion::NoFaultApplies => {
            "None of the faults applies to the command's calls.".to_owned()
        }
        Conclusion::Failed { run, ending, .. } => format!("In {run}, the command {ending}."),
        Conclusion::ForbiddenFindings => format!(
            "{} Its calls show findings, which --fail-on-findings does not allow.",
            counts(results.counts)
        ),
        Conclusion::NoFailure if results.counts.all == 0 => "No test has met a fault.".to_owned(),
        Conclusion::NoFailure => counts(results.counts),
        Conclusion::Abandoned => {
            let why = early_end.map_or("", |end| &end.failure.message);
            return format!("The test stopped: {why}.");
        }
    };
    let reproduced =
        results.shown.reproduced.map_or(String::new(), |Reproduced { failures, runs }| {
            format!(" So did {failures} of {runs} repetitions.")
        });
    let rest = if results.has_stopped_early { " --keep-going tries the rest." } else { "" };
    let Some(end) = early_end else { return format!("{conclusion}{reproduced}{rest}") };
    let unfinished = format!(" The test did not finish: {}.", end.failure.message);
    if end.has_lost_server {
        format!("{conclusion}{unfinished}{reproduced}")
    } else {
        format!("{conclusion}{reproduced}{unfinished}")
    }
}

/// Returns the last line of a search that has not had enough time or runs.
pub fn unfinished_round(results: &Results<'_>) -> Option<String> {
    let UnfinishedRound { tests, runs, minutes } = results.unfinished_round?;
    let options = results.options;
    match results.conclusion() {
        Conclusion::NoFailure => {}
        Conclusion::Failed { .. } if options.keep_going => {}
        _ => return None,
    }
    let all = results.cases.len();
    let whose = if all > 1 { format!(" for {tests} of {all} tests") } else { String::new() };
    let limit = options.runs.filter(|limit| *limit < runs);
    let runs = limit.map_or(String::new(), |_| format!(" --runs {runs}"));
    Some(format!(
        "The first round of faults is incomplete{whose}. It needs about --time {minutes}m{runs}."
    ))
}

fn without_faults(ShownRun { name, run, .. }: &ShownRun, counts: Counts) -> String {
    let when = match name {
        RunName::Control => "In a later run without any fault",
        RunName::Listing => "When it was to list the tests",
        _ => "Without any fault",
    };
    let ending = run.ending();
    match run.service_exits.first() {
        Some(exit) => format!("{when}, {exit} after {}.", short_duration(run.offset(exit.micros))),
        None if counts.all > 0 => format!(
            "{when}, the command {ending}, so no fault is to blame. It is flaky, or it depends on \
             what an earlier run has left."
        ),
        None if let Some(error) = run.results_error().filter(|_| run.exit_code.is_some()) => {
            format!("{when}, the command {ending}: {error}.")
        }
        None if run.clients.is_empty() && *name != RunName::Listing => {
            let unused = match run.kubernetes {
                Some(_) => "the API server in KUBECONFIG",
                None => "the endpoints in ETCDCTL_ENDPOINTS",
            };
            format!("{when}, the command {ending}. It did not use {unused}.")
        }
        None => format!("{when}, the command {ending}."),
    }
}

fn counts(counts: Counts) -> String {
    let Counts { all, passed, gave_up, advised, accepted, unconfirmed, not_fired, .. } = counts;
    let mut text = format!("The command passed {passed} of {all} runs with faults.");
    if gave_up > 0 {
        text += &format!(" In {gave_up}, it gave up at the injected error.");
    }
    if advised > 0 {
        text += &format!(" In {advised}, it failed without a bug; see the advice.");
    }
    if accepted > 0 {
        text += &format!(" In {accepted}, it had a known failure.");
    }
    if unconfirmed > 0 {
        text += &format!(" In {unconfirmed}, it had a failure that is unconfirmed.");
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
        Cause::Advice(Advice::SlowRecovery { .. }) => "slow-recovery".to_owned(),
        Cause::Advice(Advice::RevokedLease) => "revoked-lease".to_owned(),
        Cause::Advice(Advice::MissingKeepalive) => "missing-keepalive".to_owned(),
        Cause::Crash(_) => "crash".to_owned(),
        Cause::Finding(finding) => finding.kind.to_string(),
        Cause::Unknown { failure, fault, .. } => format!("{failure} after {fault}"),
        Cause::ServiceExit { .. } => "service-exit".to_owned(),
    }
}

pub fn cause(cause: &Cause) -> String {
    match cause {
        Cause::GaveUp => "the command stopped at an injected error".to_owned(),
        Cause::Crash(report) => format!("the program has crashed: {report}"),
        Cause::Finding(finding) => finding.text.clone(),
        Cause::Advice(Advice::SlowRecovery { test_waited, program_needed }) => format!(
            "the program recovered {:.1}s after the fault, but the test failed after {:.1}s; let \
             it wait for a condition",
            program_needed.as_secs_f64(),
            test_waited.as_secs_f64()
        ),
        Cause::Advice(Advice::RevokedLease) => {
            "the test failed after its lease was revoked, which \
            no client notices at once; to test an expiry, keep the lease for longer than its TTL"
                .to_owned()
        }
        Cause::Advice(Advice::MissingKeepalive) => "the client did not notice a half-open \
            connection; enable its keepalive, such as DialKeepAliveTime in Go"
            .to_owned(),
        Cause::Unknown { observed: Some(observed), .. } => observed.clone(),
        Cause::Unknown { failure: FailureKind::Hang, .. } => {
            "unknown; the command hung after the fault".to_owned()
        }
        Cause::Unknown { .. } => "unknown; the test failed after the fault".to_owned(),
        Cause::ServiceExit { service, code, last_line } => {
            let line = last_line.as_ref().map_or(String::new(), |line| format!(" after `{line}`"));
            format!("{service} exited with code {code}{line}, and was started again")
        }
    }
}

pub fn group(group: &Group) -> String {
    let mut lines = vec![cause(&group.cause)];
    lines.extend(group.message.as_deref().map(shortened));
    let place = match (&group.test, &group.file) {
        (Some(test), Some(file)) => format!("in {test} under {file} "),
        (Some(test), None) => format!("in {test} "),
        (None, Some(file)) => format!("under {file} "),
        (None, None) => String::new(),
    };
    let faults = group.faults.join("; ");
    lines.push(match group.runs {
        1 => format!("(in 1 run, {place}with {faults})"),
        runs => format!("(in {runs} runs, first {place}with {faults})"),
    });
    lines.extend(group.remark.as_ref().map(|remark| format!("reason: {remark}")));
    lines.join("\n")
}

pub fn shortened(line: &str) -> String {
    match line.char_indices().nth(MESSAGE_CHARS) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line.to_owned(),
    }
}

pub fn skip(skip: Skip) -> &'static str {
    match skip {
        Skip::NoCall => "it makes no call",
        Skip::NoFaultApplies => "no fault applies to its calls",
        Skip::NoResult => "the runner skipped it, or reported no result",
        Skip::FailsWithoutFaults => "it fails without faults",
        Skip::NotInSuite => "the suite has no such test",
        Skip::NeedsOtherTests => "it passes only with its whole parent test",
    }
}

/// Returns the number of tests that have met a fault, and the reasons for the others.
pub fn tests(cases: &[CaseResult]) -> String {
    let met = cases.iter().filter(|case| case.counts.has_met_a_fault()).count();
    let mut lines = vec![format!("{met} of {} met a fault", cases.len())];
    let mut others = BTreeMap::<&str, Vec<&str>>::new();
    for case in cases {
        let reason = match case.skip {
            Some(reason) => skip(reason),
            None if case.counts.has_met_a_fault() => continue,
            None if case.counts.all > 0 => "no run counts",
            None => "the search ended first",
        };
        others.entry(reason).or_default().extend(case.test.as_deref());
    }
    for (reason, tests) in others {
        let more = if tests.len() > NAMED_TESTS { ", …" } else { "" };
        let names = tests[..tests.len().min(NAMED_TESTS)].join(", ");
        lines.push(format!("{} did not ({reason}): {names}{more}", tests.len()));
    }
    lines.join("\n")
}
