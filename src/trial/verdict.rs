//! Observations of a trial, and the verdict on them.

use std::time::Duration;

use serde::Serialize;

use super::casualties::Casualties;
use super::nemesis::Injury;
use super::onlookers::Seen;
use super::recorder::Recording;
use super::watch::Leadership;
use super::workload::Workload;
use crate::control::{ClusterStatus, ControlError};
use crate::scenario::Held;
use crate::supervisor::launch::LaunchError;
use crate::verify::history::History;
use crate::verify::judge::{Judged, Limits, Subject, judge};

/// Condition that must hold, in addition to a consistent history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Expectation {
    pub name: &'static str,
    pub held: Held,
    /// Observation that shows it.
    pub detail: String,
}

/// Reason why a condition is not known to have held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unmet {
    /// The condition did not hold.
    Broken(String),
    /// The condition could not be checked.
    Unseen(String),
}

impl From<ControlError> for Unmet {
    /// A supervisor that has exited or does not respond proves nothing about the store.
    fn from(error: ControlError) -> Unmet {
        match error {
            ControlError::Refused(_) | ControlError::Unfinished(_) => {
                Unmet::Broken(error.to_string())
            }
            error => Unmet::Unseen(error.to_string()),
        }
    }
}

impl From<LaunchError> for Unmet {
    fn from(error: LaunchError) -> Unmet {
        match error {
            LaunchError::Control(error) => error.into(),
            error => Unmet::Broken(error.to_string()),
        }
    }
}

impl Expectation {
    pub fn new(name: &'static str, seen: Result<String, Unmet>) -> Expectation {
        let (held, detail) = match seen {
            Ok(seen) => (Held::Yes, seen),
            Err(Unmet::Broken(why)) => (Held::No, why),
            Err(Unmet::Unseen(why)) => (Held::Unknown, why),
        };
        Expectation { name, held, detail }
    }
}

/// Cluster of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct About {
    pub name: String,
    pub nodes: usize,
    pub transport: String,
    pub durability: String,
    /// Version of the programs.
    pub build: String,
}

impl About {
    /// Returns the description in a supervisor's status.
    pub fn of(status: &ClusterStatus) -> About {
        About {
            name: status.name.clone(),
            nodes: status.nodes.len(),
            transport: status.transport.as_str().to_owned(),
            durability: status.durability.as_str().to_owned(),
            build: status.build.clone(),
        }
    }
}

/// All observations of a trial.
#[derive(Clone, Debug)]
pub struct Record {
    pub seed: u64,
    pub workload: Workload,
    /// Allowed kinds of fault.
    pub faults: Vec<String>,
    pub about: About,
    /// Unix time in milliseconds of time 0 in the history.
    pub began_unix_millis: u64,
    /// Time from the start until the clients were stopped. Only the final reads come after that.
    pub worked: Duration,
    pub lanes: u64,
    /// Number of lanes of the watch clients. These lanes follow those of the clients.
    pub onlookers: u64,
    /// Observations of the watch clients.
    pub seen: Option<Seen>,
    pub recording: Recording,
    pub injuries: Vec<Injury>,
    pub leaderships: Vec<Leadership>,
    /// Disruptions of the nodes.
    pub casualties: Casualties,
    pub expectations: Vec<Expectation>,
}

impl Record {
    pub fn history(&self) -> &History {
        &self.recording.history
    }

    /// Checks the history for contradictions. This takes a while, so it must not run on an event
    /// loop.
    pub fn judge(&self, limits: Limits<'_>) -> Judgement {
        let subjects = judge(self.history(), limits);
        let verdict = match Verdict::of(&subjects, &self.expectations) {
            // A trial without operations proves nothing.
            Verdict::Valid if self.history().operations.is_empty() => Verdict::Unknown,
            verdict => verdict,
        };
        Judgement { subjects, verdict }
    }
}

/// Verdict on a trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// There is no evidence against the store.
    Valid,
    /// There is a contradiction, or a condition did not hold.
    Violation,
    /// Some keys or conditions could not be checked, and there is no evidence against the store.
    Unknown,
}

impl Verdict {
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Valid => "valid",
            Verdict::Violation => "violation",
            Verdict::Unknown => "unknown",
        }
    }

    /// Returns the verdict. One violated key or condition is enough for a violation, and a trial
    /// with anything unknown is never valid.
    pub fn of(subjects: &[Subject], expectations: &[Expectation]) -> Verdict {
        let any = |is: fn(&Judged) -> bool| subjects.iter().any(|it| is(&it.verdict));
        let some = |held| expectations.iter().any(|it| it.held == held);
        if any(|it| matches!(it, Judged::Violated(_))) || some(Held::No) {
            return Verdict::Violation;
        }
        match any(|it| matches!(it, Judged::Unknown(_))) || some(Held::Unknown) {
            true => Verdict::Unknown,
            false => Verdict::Valid,
        }
    }
}

/// Verdicts on each subject and on the whole trial.
#[derive(Clone, Debug)]
pub struct Judgement {
    pub subjects: Vec<Subject>,
    pub verdict: Verdict,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verify::judge::Why;

    #[test]
    fn a_failed_expectation_is_a_violation_and_an_unknown_result_is_not_valid() {
        let held = || Expectation::new("recovery", Ok(String::new()));
        let broken = || Expectation::new("recovery", Err(Unmet::Broken(String::new())));
        let unseen = || Expectation::new("recovery", Err(Unmet::Unseen(String::new())));
        let subject = |verdict| Subject { keys: vec![0], verdict };
        let valid = || subject(Judged::Valid);
        let unknown = || subject(Judged::Unknown(Why::Stopped));
        assert_eq!(Verdict::of(&[valid()], &[held()]), Verdict::Valid);
        assert_eq!(Verdict::of(&[valid(), unknown()], &[held()]), Verdict::Unknown);
        assert_eq!(Verdict::of(&[unknown()], &[held(), broken()]), Verdict::Violation);
        assert_eq!(Verdict::of(&[valid()], &[held(), unseen()]), Verdict::Unknown);
        assert_eq!(Verdict::of(&[valid()], &[broken(), unseen()]), Verdict::Violation);
    }
}
