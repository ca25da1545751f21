//! Record of one run of a program. Times are Unix microseconds.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use kvraft_control::call_record::CallRecord;
use kvraft_text::units::short_duration;

#[derive(Default)]
pub struct RunRecord {
    pub began_micros: u64,
    pub lasted: Duration,
    /// `None` if the program was stopped at the time limit.
    pub exit_code: Option<i32>,
    /// Named clients that have connected.
    pub clients: Vec<String>,
    /// Calls in the order of their end.
    pub calls: Vec<CallRecord>,
    /// Changes by any client, in the order of their revisions.
    pub changes: Vec<Change>,
    /// Last lines of both output streams.
    pub output: VecDeque<(u64, String)>,
    /// Steps, ends of faults, and elections.
    pub events: Vec<(u64, String)>,
    pub faults: Vec<FaultRecord>,
    /// Descriptions of what the record lacks.
    pub omissions: Vec<String>,
}

#[derive(Default)]
pub struct Change {
    pub micros: u64,
    pub revision: i64,
    pub key: String,
    pub lease: i64,
    pub is_delete: bool,
}

#[derive(Clone, Serialize)]
pub struct FaultRecord {
    pub what: String,
    pub fired: bool,
    /// Start and end, if the fault began.
    #[serde(skip)]
    pub span: Option<(u64, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Passed,
    Failed,
    Hung,
    NeverConnected,
    /// The program succeeded, but a fault missed it.
    NotFired,
}

impl Outcome {
    pub fn is_failure(self) -> bool {
        matches!(self, Outcome::Failed | Outcome::Hung)
    }
}

impl RunRecord {
    pub fn outcome(&self) -> Outcome {
        match self.exit_code {
            None => Outcome::Hung,
            Some(0) if self.clients.is_empty() => Outcome::NeverConnected,
            Some(0) if self.faults.iter().any(|fault| !fault.fired) => Outcome::NotFired,
            Some(0) => Outcome::Passed,
            Some(_) => Outcome::Failed,
        }
    }

    /// Returns the time from the program's start until `micros`.
    pub fn offset(&self, micros: u64) -> Duration {
        Duration::from_micros(micros.saturating_sub(self.began_micros))
    }
}

/// Describes the outcome, to complete "the command …".
impl fmt::Display for RunRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = short_duration(self.lasted);
        let code = self.exit_code.unwrap_or_default();
        match self.outcome() {
            Outcome::Passed => write!(f, "passed in {time}"),
            Outcome::Failed => write!(f, "failed with exit code {code} after {time}"),
            Outcome::Hung => write!(f, "hung, and was stopped after {time}"),
            Outcome::NeverConnected => write!(f, "ended after {time} and never connected"),
            Outcome::NotFired => write!(f, "ended after {time}, but a fault never fired"),
        }
    }
}
