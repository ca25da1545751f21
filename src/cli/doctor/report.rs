//! Findings of the checks, and their output.

use serde::{Deserialize, Serialize};

use crate::Global;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};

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
    name: String,
    pub verdict: CheckStatus,
    pub finding: String,
    advice: Option<String>,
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
            host: None,
        }
    }

    pub fn warn(name: &str, finding: impl Into<String>, advice: impl Into<String>) -> DoctorCheck {
        let advice = Some(advice.into());
        DoctorCheck { verdict: CheckStatus::Warn, advice, ..DoctorCheck::ok(name, finding) }
    }

    pub fn fail(name: &str, finding: impl Into<String>, advice: impl Into<String>) -> DoctorCheck {
        DoctorCheck { verdict: CheckStatus::Fail, ..DoctorCheck::warn(name, finding, advice) }
    }
}

/// JSON output of the command.
#[derive(Serialize, Deserialize)]
pub struct DoctorOutput {
    pub checks: Vec<DoctorCheck>,
}

/// Prints the checks. Fails if one of them has failed.
pub fn print(global: &Global, checks: Vec<DoctorCheck>) -> CommandResult {
    let failed = checks.iter().filter(|check| check.verdict == CheckStatus::Fail).count();
    match global.output {
        Format::Json => output::json(&DoctorOutput { checks })?,
        Format::Name => checks
            .iter()
            .filter(|check| check.verdict != CheckStatus::Ok)
            .try_for_each(|check| match &check.host {
                Some(host) => output::line(format!("{host}/{}", check.name)),
                None => output::line(&check.name),
            })?,
        Format::Table => {
            for of_host in checks.chunk_by(|one, other| one.host == other.host) {
                if let Some(host) = &of_host[0].host {
                    output::line(format!("\n{host}:"))?;
                }
                of_host.iter().try_for_each(print_check)?;
            }
        }
    }
    match failed {
        0 => Ok(0),
        1 => Err(Failure::failed("1 check failed")),
        _ => Err(Failure::failed(format!("{failed} checks failed"))),
    }
}

fn print_check(check: &DoctorCheck) -> Result<(), Failure> {
    use anstyle::{AnsiColor, Style};
    let (word, colour) = match check.verdict {
        CheckStatus::Ok => ("ok  ", AnsiColor::Green),
        CheckStatus::Warn => ("warn", AnsiColor::Yellow),
        CheckStatus::Fail => ("FAIL", AnsiColor::Red),
    };
    let style = Style::new().fg_color(Some(colour.into()));
    let name = output::escaped(&check.name);
    let finding = output::escaped(&check.finding);
    output::styled_line(format!("{style}{word}{style:#}  {name:<13} {finding}"))?;
    match &check.advice {
        Some(advice) => output::line(format!("                     → {advice}")),
        None => Ok(()),
    }
}
