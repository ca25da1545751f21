//! Kind of a failure. A program that stops at an injected error has not computed anything wrong.
//!
//! `--allow-giving-up` lets such a run pass, so a wrong guess would hide a bug. A failure is
//! therefore a wrong result unless all of this holds for each failed test:
//!
//! 1. A fault has caused an error for the command itself, shortly before its end.
//! 2. The test's complaint names that error, or the test has ended right at the failed call with an
//!    exception or without a word.
//! 3. It reports no failed assertion, except one about that very error.
//! 4. If the error may merely have been logged: the command has not gone on after the failed call.
//!
//! A test has also given up if one of its threads has, and another waits in vain for its writes, or
//! if it has not waited until a service could notice a silent connection.

#[cfg(test)]
mod tests;

use std::fmt;

use serde::Serialize;

use crate::complaint::{Complaint, complaints, reports_assertion};
use crate::injected_errors::{EXIT_TIME, InjectedErrors, own_calls};
use crate::kubernetes::request::has_server_failed;
use crate::kubernetes::silence::has_ended_too_soon;
use crate::record::{Change, RunRecord};
use kvraft_chaos::client::Method;
use kvraft_control::call_record::{CallRecord, range_contains};
use kvraft_trial::program_link::is_successful;

/// The more serious kinds come later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureKind {
    /// The program ended at an error that the fault has caused.
    GaveUp,
    Hang,
    WrongResult,
}

impl fmt::Display for FailureKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FailureKind::GaveUp => "gave up at the injected error",
            FailureKind::Hang => "hang",
            FailureKind::WrongResult => "wrong result",
        })
    }
}

/// Returns `None` if the command has not failed. `reference` is its run without faults.
pub fn classify(run: &RunRecord, reference: &RunRecord) -> Option<FailureKind> {
    if run.has_passed() {
        return None;
    }
    if has_ended_too_soon(run) {
        return Some(FailureKind::GaveUp);
    }
    // A second failure may have nothing to do with those writes.
    let is_one_failure = run.exit_code.is_none() || run.failed_tests().count() == 1;
    if is_one_failure && waits_for_abandoned_writes(run, reference) {
        return Some(FailureKind::GaveUp);
    }
    if run.exit_code.is_none() {
        return Some(FailureKind::Hang);
    }
    let errors = InjectedErrors::of(run, reference.lasted);
    let has_given_up = |complaint: &Complaint| is_at_injected_error(run, &errors, complaint);
    if run.has_fired() && complaints(run).iter().all(has_given_up) {
        Some(FailureKind::GaveUp)
    } else {
        Some(FailureKind::WrongResult)
    }
}

fn is_at_injected_error(run: &RunRecord, errors: &InjectedErrors, complaint: &Complaint) -> bool {
    let is_assertion = reports_assertion(&complaint.details);
    if run.kubernetes.is_some() && !is_assertion && has_ended_at_failed_request(run) {
        return true;
    }
    let has_stopped = !has_gone_on(run);
    match complaint.test {
        Some(_) if is_assertion => has_stopped && errors.are_named_in(&complaint.reason),
        Some(_) => {
            // A library may wrap the error, and a program that the test has called only prints it.
            let output = output(run);
            let is_last = has_stopped && !has_written_since(run);
            // A runner that tries a failed test again reports only that the test is flaky.
            let is_rerun =
                complaint.headline.to_lowercase().contains("flaky") && !reports_assertion(&output);
            let is_printed = (is_last || is_rerun) && errors.are_named_in(&output);
            let is_shown_elsewhere = is_printed || has_ended_at_failed_call(run);
            errors.are_named_in(&complaint.reason)
                || (has_stopped && errors.are_quoted_in(&complaint.details))
                || (complaint.is_exception && is_shown_elsewhere)
        }
        None if complaint.details.is_empty() => has_ended_at_failed_call(run),
        None => !is_assertion && has_stopped && errors.are_named_in(&complaint.reason),
    }
}

fn output(run: &RunRecord) -> String {
    let own = run.output.iter().filter(|line| line.service.is_none());
    Vec::from_iter(own.map(|line| line.text.as_str())).join("\n")
}

/// Returns true if the command has stored a value after its faults.
fn has_written_since(run: &RunRecord) -> bool {
    let since = run.undisturbed_since();
    let mut writes = own_calls(run).filter(|it| it.is_applied && it.method != Method::DeleteRange);
    writes.any(|call| call.began_micros > since && call.fault.is_none())
}

/// Returns true if a part of the test has stopped at a failed call, while another part was already
/// watching for writes that the first would have made.
fn waits_for_abandoned_writes(run: &RunRecord, reference: &RunRecord) -> bool {
    let Some(failed) = last_failed_call(run).filter(|call| call.method.is_selectable()) else {
        return false;
    };
    let lacks_writes = |watch: &CallRecord| {
        let start = watch.keys.first().map_or("", String::as_str);
        let is_watched = |change: &&Change| {
            range_contains(start.as_bytes(), watch.range_end.as_bytes(), change.key.as_bytes())
        };
        let count = |run: &RunRecord| run.changes.iter().filter(is_watched).count();
        count(run) < count(reference)
    };
    let watches = own_calls(run).filter(|call| call.method == Method::Watch);
    let mut earlier = watches.filter(|watch| watch.ended_micros < failed.began_micros);
    let has_retried =
        has_gone_on(run) || own_calls(run).filter(|it| is_failed_by_fault(it)).count() > 1;
    !has_retried && !has_written_since(run) && earlier.any(lacks_writes)
}

fn last_failed_call(run: &RunRecord) -> Option<&CallRecord> {
    own_calls(run).filter(|call| is_failed_by_fault(call)).max_by_key(|call| call.began_micros)
}

fn is_failed_by_fault(call: &CallRecord) -> bool {
    call.fault.is_some() && !is_successful(call)
}

/// Returns true if the command has exited right after a failed call, and has at most cleaned up.
fn has_ended_at_failed_call(run: &RunRecord) -> bool {
    let Some(failed) = last_failed_call(run) else { return false };
    let later = own_calls(run).filter(|call| call.began_micros > failed.began_micros);
    let mut requests = later.filter(|call| call.method.is_selectable());
    let is_cleanup = |call: &CallRecord| {
        matches!(call.method, Method::DeleteRange | Method::LeaseRevoke)
            && call.method != failed.method
    };
    requests.next().is_none_or(is_cleanup)
        && run.lasted < run.offset(failed.ended_micros) + EXIT_TIME
}

/// Returns true if a client has used the keys of its last failed call again, other than to delete
/// them.
fn has_gone_on(run: &RunRecord) -> bool {
    let Some(failed) = last_failed_call(run) else { return false };
    own_calls(run).any(|call| {
        let is_related = if failed.keys.is_empty() {
            call.method == failed.method
        } else {
            let is_cleanup = matches!(call.method, Method::DeleteRange | Method::WatchCancel);
            call.keys == failed.keys && !is_cleanup && call.method != Method::WatchEvents
        };
        call.client == failed.client
            && call.began_micros > failed.began_micros
            && is_successful(call)
            && is_related
    })
}

/// Returns true if the command has ended soon after a failed request, without repeating it.
fn has_ended_at_failed_request(run: &RunRecord) -> bool {
    let Some(failed) = own_calls(run).filter(|request| has_server_failed(request)).last() else {
        return false;
    };
    let is_repeated = own_calls(run).any(|request| {
        request.fingerprint == failed.fingerprint && request.began_micros > failed.began_micros
    });
    !is_repeated && run.offset(failed.ended_micros) + EXIT_TIME > run.lasted
}
