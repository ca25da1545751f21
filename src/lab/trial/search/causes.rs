//! Causes of failures, and the runs that share one.

use std::mem::discriminant;

use crate::search::findings::Finding;
use crate::search::questions::{Advice, FailureKind};
use kvraft_chaos::scenario::Scenario;

#[derive(Clone)]
pub enum Cause {
    /// The command has stopped at an injected error.
    GaveUp,
    Advice(Advice),
    /// The runtime has reported a panic or a data race.
    Crash(String),
    Finding(Finding),
    /// The calls show no known pattern. `fault` has the first two words of the first step.
    Unknown {
        failure: FailureKind,
        fault: String,
        /// Description of the broken work, and of the program's reaction.
        observed: Option<String>,
    },
    /// A service has exited under a fault, and was started again.
    ServiceExit {
        service: String,
        code: i32,
        last_line: Option<String>,
    },
}

impl Cause {
    fn is_like(&self, other: &Cause) -> bool {
        match (self, other) {
            (Cause::GaveUp, Cause::GaveUp) | (Cause::Crash(_), Cause::Crash(_)) => true,
            (Cause::Advice(own), Cause::Advice(other)) => discriminant(own) == discriminant(other),
            (Cause::Finding(own), Cause::Finding(other)) => own.kind == other.kind,
            (
                Cause::Unknown { failure, fault, .. },
                Cause::Unknown { failure: other_failure, fault: other_fault, .. },
            ) => failure == other_failure && fault == other_fault,
            (
                Cause::ServiceExit { service, code, .. },
                Cause::ServiceExit { service: other_service, code: other_code, .. },
            ) => service == other_service && code == other_code,
            _ => false,
        }
    }
}

/// Runs of one test with the same kind of cause. The other fields are those of the first run.
#[derive(Clone)]
pub struct Group {
    pub cause: Cause,
    pub runs: u32,
    pub faults: Vec<String>,
    pub test: Option<String>,
    /// File of the given scenario.
    pub file: Option<String>,
    /// Line with which the test has reported its failure.
    pub message: Option<String>,
    /// The calls that explain the failure, and the last output.
    pub calls: Vec<String>,
    pub output: Vec<String>,
    /// Reason why the runs do not fail the test.
    pub remark: Option<String>,
    pub scenario: Scenario,
    /// Text that accepts the run, once it has a reason.
    pub entry: String,
}

impl Group {
    pub fn is_like(&self, other: &Group) -> bool {
        // Most tests of a suite give up, and all meet the same services through the same client.
        let spans_tests = matches!(
            self.cause,
            Cause::GaveUp
                | Cause::ServiceExit { .. }
                | Cause::Advice(Advice::MissingKeepalive | Advice::RevokedLease)
        );
        self.cause.is_like(&other.cause)
            && (spans_tests || self.test == other.test)
            && (&self.file, &self.remark) == (&other.file, &other.remark)
    }
}

#[derive(Default)]
pub struct Groups(Vec<Group>);

impl Groups {
    pub(crate) fn add(&mut self, added: Group) {
        match self.0.iter_mut().find(|group| group.is_like(&added)) {
            Some(group) => group.runs += added.runs,
            None => self.0.push(added),
        }
    }

    pub fn has_like(&self, other: &Group) -> bool {
        self.0.iter().any(|group| group.is_like(other))
    }

    pub fn iter(&self) -> impl Iterator<Item = &Group> {
        self.0.iter()
    }

    pub fn runs(&self) -> u32 {
        self.0.iter().map(|group| group.runs).sum()
    }
}
