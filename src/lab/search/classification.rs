//! Kind of a failure. A program that stops at an injected error has not computed anything wrong.
//!
//! `--allow-giving-up` lets such a run pass, so a wrong guess would hide a bug. A failure is
//! therefore a wrong result unless all of this holds for each failed test:
//!
//! 1. A fault has caused an error for the command itself, shortly before its end.
//! 2. The test's complaint names that error, and no failed assertion.
//! 3. If the complaint is only the command's output, which may be a log: the command has not gone
//!    on with the keys of the failed call.

#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::complaint::{Complaint, complaints, reports_assertion};
use crate::injected_errors::{EXIT_TIME, InjectedErrors, own_calls};
use crate::kubernetes::record::KubernetesRecord;
use crate::record::RunRecord;
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;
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

/// Returns `None` if the command has not failed. `usual` is its time without faults.
pub fn classify(run: &RunRecord, usual: Duration) -> Option<FailureKind> {
    if run.has_passed() {
        return None;
    }
    if run.exit_code.is_none() {
        return Some(FailureKind::Hang);
    }
    let errors = InjectedErrors::of(run, usual);
    let has_given_up = |complaint: &Complaint| {
        !reports_assertion(&complaint.details) && is_at_injected_error(run, &errors, complaint)
    };
    if run.has_fired() && complaints(run).iter().all(has_given_up) {
        Some(FailureKind::GaveUp)
    } else {
        Some(FailureKind::WrongResult)
    }
}

fn is_at_injected_error(run: &RunRecord, errors: &InjectedErrors, complaint: &Complaint) -> bool {
    if let Some(kubernetes) = &run.kubernetes {
        has_ended_at_failed_request(run, kubernetes)
    } else if complaint.test.is_some() {
        errors.are_named_in(complaint)
    } else if complaint.details.is_empty() {
        has_ended_at_failed_call(run)
    } else {
        errors.are_named_in(complaint) && !has_gone_on(run)
    }
}

fn is_failed_by_fault(call: &CallRecord) -> bool {
    call.fault.is_some() && !is_successful(call)
}

/// Returns true if a command without output has exited right after a fault failed its last call.
fn has_ended_at_failed_call(run: &RunRecord) -> bool {
    let last = own_calls(run).max_by_key(|call| call.began_micros);
    last.is_some_and(|call| {
        is_failed_by_fault(call) && run.lasted < run.offset(call.ended_micros) + EXIT_TIME
    })
}

/// Returns true if a client has used the keys of its last failed call again, other than to delete
/// them.
fn has_gone_on(run: &RunRecord) -> bool {
    let failed = own_calls(run).filter(|call| is_failed_by_fault(call));
    let Some(failed) = failed.max_by_key(|call| call.began_micros) else { return false };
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
fn has_ended_at_failed_request(run: &RunRecord, kubernetes: &KubernetesRecord) -> bool {
    let mut own = kubernetes.requests.iter().filter(|it| it.user == kubernetes.command_user);
    let Some(failed) = own.clone().rfind(|request| request.has_server_failed()) else {
        return false;
    };
    let is_repeated = own.any(|request| {
        (&request.verb, &request.target) == (&failed.verb, &failed.target)
            && request.began_micros > failed.began_micros
    });
    !is_repeated && run.offset(failed.ended_micros) + EXIT_TIME > run.lasted
}
