//! Completions in a history, from the results of etcd's API.

use crate::history_writer::OperationEnd;
use kvraft_checker::history::{Found, Outcome};
use kvraft_etcd_client::Error;

pub(super) fn error_completion(error: &Error) -> OperationEnd {
    let outcome = match error.is_without_effect() {
        true => Outcome::Failed,
        false => Outcome::Unknown,
    };
    OperationEnd { outcome, error: Some(error.to_string()) }
}

pub(super) fn ok(found: Found, rev: Option<u64>) -> Outcome {
    Outcome::Ok { found, rev }
}
