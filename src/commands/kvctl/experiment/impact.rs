//! Effects of an experiment on its clients.

use std::time::Duration;

use serde::Serialize;

use kvraft_chaos::scenario::ExpectationResult;
use kvraft_checker::judge::SubjectVerdict;
use kvraft_cli::common::units::short_duration;
use kvraft_trial::experiment::judgement::Judgement;
use kvraft_trial::statistics::Gap;
use kvraft_trial::{NO_CRASH, TrialCheck, TrialRecording, TrialVerdict};

#[derive(Serialize)]
pub struct ClientImpact {
    acknowledged_writes: u64,
    refused_writes: u64,
    unknown_writes: u64,
    longest_gap: Gap,
    pub verdict: TrialVerdict,
    /// Number of keys with contradictory histories: an acknowledged write is gone, or worse.
    violated_keys: usize,
    #[serde(skip)]
    are_keys_valid: bool,
}

impl ClientImpact {
    pub fn of(Judgement { result, statistics, .. }: &Judgement) -> ClientImpact {
        let writes = || statistics.operations.iter().filter(|count| count.f != "read");
        let violated = result.subjects.iter();
        let violated = violated.filter(|it| matches!(it.verdict, SubjectVerdict::Violated(_)));
        ClientImpact {
            acknowledged_writes: writes().map(|count| count.ok).sum(),
            refused_writes: writes().map(|count| count.fail).sum(),
            unknown_writes: writes().map(|count| count.info).sum(),
            longest_gap: statistics.longest_gap,
            verdict: result.verdict,
            violated_keys: violated.count(),
            are_keys_valid: result.subjects.iter().all(|it| it.verdict == SubjectVerdict::Valid),
        }
    }

    pub fn describe_writes(&self) -> String {
        format!(
            "{} acknowledged, {} refused, {} in doubt; longest silence {}",
            self.acknowledged_writes,
            self.refused_writes,
            self.unknown_writes,
            short_duration(Duration::from_secs_f64(self.longest_gap.seconds))
        )
    }

    /// Says what was lost, in words that continue "lost:".
    pub fn describe_loss(&self, record: &TrialRecording) -> String {
        let mut checks = record.checks.iter().filter(|it| concerns_data(it));
        let unmet = checks.find(|it| it.held != ExpectationResult::Yes);
        match (self.violated_keys, unmet) {
            (0, None) if self.are_keys_valid && self.acknowledged_writes > 0 => {
                "no acknowledged writes".to_owned()
            }
            (0, Some(check)) if check.held == ExpectationResult::No => {
                format!("{}: {}", check.name, check.detail)
            }
            (0, _) => "could not be checked".to_owned(),
            (keys, _) => format!("{keys} keys contradict the responses that clients received"),
        }
    }
}

/// True unless the data can be complete although the check has failed.
fn concerns_data(check: &TrialCheck) -> bool {
    check.name != NO_CRASH
}

/// Describes the violated checks that say nothing about the data.
pub fn other_violations(record: &TrialRecording) -> Vec<String> {
    let violated = record.checks.iter().filter(|it| it.held == ExpectationResult::No);
    let others = violated.filter(|it| !concerns_data(it));
    others.map(|it| format!("{}: {}", it.name, it.detail)).collect()
}
