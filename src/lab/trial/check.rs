//! Failures of a trial: an error that prevents it, or a check that is not met.

use serde::Serialize;

use kvraft_chaos::scenario::ExpectationResult;
use kvraft_control::ControlError;
use kvraft_supervisor::launch::LaunchError;

/// Condition that must hold, in addition to a consistent history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TrialCheck {
    pub name: &'static str,
    pub held: ExpectationResult,
    /// Observation that shows it.
    pub detail: String,
    /// True if the condition held until the trial's last request, a transaction that fails.
    #[serde(skip)]
    pub follows_failed_transaction: bool,
}

impl TrialCheck {
    pub fn new(name: &'static str, seen: Result<String, Unmet>) -> TrialCheck {
        let (held, detail) = match seen {
            Ok(seen) => (ExpectationResult::Yes, seen),
            Err(Unmet::Broken(why)) => (ExpectationResult::No, why),
            Err(Unmet::Unseen(why)) => (ExpectationResult::Unknown, why),
        };
        TrialCheck { name, held, detail, follows_failed_transaction: false }
    }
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
