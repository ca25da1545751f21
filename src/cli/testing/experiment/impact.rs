//! Effects of an experiment on its clients.

use std::time::Duration;

use serde::Serialize;

use crate::common::units::short_duration;
use kvraft_checker::judge::SubjectVerdict;
use kvraft_scenario::ExpectationResult;
use kvraft_trial::experiment::judgement::Judgement;
use kvraft_trial::statistics::Gap;
use kvraft_trial::{TrialRecording, TrialVerdict};

#[derive(Serialize)]
pub struct ClientImpact {
    acknowledged_writes: u64,
    refused_writes: u64,
    unknown_writes: u64,
    longest_gap: Gap,
    pub verdict: TrialVerdict,
    /// Number of keys with contradictory histories: an acknowledged write is gone, or worse.
    violated_keys: usize,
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
        let broken = record.checks.iter().find(|it| it.held == ExpectationResult::No);
        match (self.verdict, self.violated_keys, broken) {
            (TrialVerdict::Valid, ..) => "no acknowledged writes".to_owned(),
            (_, 0, Some(check)) => format!("{}: {}", check.name, check.detail),
            (_, 0, None) => "could not be checked".to_owned(),
            (_, keys, _) => format!("{keys} keys contradict the responses that clients received"),
        }
    }
}
