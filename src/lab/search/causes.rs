//! Causes of failures, and the runs that share one.

use crate::classification::FailureKind;
use crate::findings::Finding;

#[derive(Clone)]
pub enum Cause {
    /// The command has stopped at an injected error.
    GaveUp,
    Finding(Finding),
    /// The calls show no known pattern. `fault` has the first two words of the first step.
    Unknown {
        failure: FailureKind,
        fault: String,
    },
}

impl Cause {
    fn is_like(&self, other: &Cause) -> bool {
        match (self, other) {
            (Cause::GaveUp, Cause::GaveUp) => true,
            (Cause::Finding(own), Cause::Finding(other)) => own.kind == other.kind,
            (
                Cause::Unknown { failure, fault },
                Cause::Unknown { failure: other_failure, fault: other_fault },
            ) => failure == other_failure && fault == other_fault,
            _ => false,
        }
    }

    /// Returns true if the cause says the same as `finding`, which may be of another run.
    pub fn is(&self, finding: &Finding) -> bool {
        matches!(self, Cause::Finding(own) if own.text == finding.text)
    }
}

/// Runs with the same kind of cause. The cause and the faults are those of the first.
pub struct Group {
    pub cause: Cause,
    pub runs: u32,
    pub faults: Vec<String>,
}

#[derive(Default)]
pub struct Groups(Vec<Group>);

impl Groups {
    /// Counts a run.
    pub(crate) fn add(&mut self, cause: Cause, faults: Vec<String>) {
        match self.0.iter_mut().find(|group| group.cause.is_like(&cause)) {
            Some(group) => group.runs += 1,
            None => self.0.push(Group { cause, runs: 1, faults }),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Group> {
        self.0.iter()
    }

    pub fn runs(&self) -> u32 {
        self.0.iter().map(|group| group.runs).sum()
    }
}
