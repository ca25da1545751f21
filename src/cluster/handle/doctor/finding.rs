//! Findings of the checks.

use serde::{Deserialize, Serialize};

use kvraft_text::advice::Advice;

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckStatus {
    Ok,
    Warn,
    Fail,
}

/// Finding of a check.
#[derive(Debug, Serialize, Deserialize)]
pub struct DoctorCheck {
    pub name: String,
    pub verdict: CheckStatus,
    pub finding: String,
    /// The remedy as it is printed, with its commands.
    pub advice: Option<String>,
    /// Commands of the remedy, each as a line for a shell.
    #[serde(default)]
    pub commands: Vec<String>,
    /// Host on which the check ran, unless that is this machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

impl DoctorCheck {
    pub fn ok(name: &str, finding: impl Into<String>) -> DoctorCheck {
        DoctorCheck {
            name: name.to_owned(),
            verdict: CheckStatus::Ok,
            finding: finding.into(),
            advice: None,
            commands: Vec::new(),
            host: None,
        }
    }

    pub fn warn(name: &str, finding: impl Into<String>, advice: impl Into<Advice>) -> DoctorCheck {
        let advice: Advice = advice.into();
        DoctorCheck {
            verdict: CheckStatus::Warn,
            commands: advice.commands.iter().map(ToString::to_string).collect(),
            advice: Some(advice.to_string()),
            ..DoctorCheck::ok(name, finding)
        }
    }

    pub fn fail(name: &str, finding: impl Into<String>, advice: impl Into<Advice>) -> DoctorCheck {
        DoctorCheck { verdict: CheckStatus::Fail, ..DoctorCheck::warn(name, finding, advice) }
    }
}
