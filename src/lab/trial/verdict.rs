//! Observations of a trial, and the verdict on them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::check::TrialCheck;
use super::disruptions::Disruptions;
use super::disturbances::TimedAction;
use super::exposure::Coverage;
use super::history_writer::RecordedHistory;
use super::injected_fault::InjectedFault;
use super::leader_monitor::Leadership;
use super::rare_states::RareState;
use super::watch_observations::WatchObservations;
use super::workload::Workload;
use kvraft_chaos::scenario::{ExpectationResult, Step};
use kvraft_checker::evidence::has_acknowledged_write;
use kvraft_checker::history::History;
use kvraft_checker::judge::{Subject, SubjectVerdict};
use kvraft_config::etcd::Version;
use kvraft_control::{ClusterStatus, NodeState};
use kvraft_supervisor::engine;
use kvraft_supervisor::failure::Exit;
use kvraft_types::NodeId;

/// Cluster of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ClusterDescription {
    pub name: String,
    pub nodes: usize,
    pub transport: String,
    pub durability: String,
    /// Version of the programs, or the versions of an etcd's members.
    pub build: String,
}

impl ClusterDescription {
    /// Returns the description in a supervisor's status.
    pub fn of(status: &ClusterStatus) -> ClusterDescription {
        let versions = engine::of_status(status).versions(status);
        ClusterDescription {
            name: status.name.clone(),
            nodes: status.nodes.len(),
            transport: status.transport.as_str().to_owned(),
            durability: status.durability.as_str().to_owned(),
            build: if versions.is_empty() { status.build.clone() } else { versions.join(", ") },
        }
    }

    /// Returns the versions in a build such as `etcd 3.4.23, etcd 3.5.30`. kvraft's build has none.
    pub(crate) fn etcd_versions(&self) -> Vec<Version> {
        let versions = self.build.strip_prefix("etcd ").unwrap_or_default();
        versions.split([' ', ',', '+']).filter_map(Version::parse).collect()
    }
}

/// Returns the version of each node that does not run kvraft's programs.
pub(crate) fn versions(status: &ClusterStatus) -> BTreeMap<NodeId, String> {
    let engine = engine::of_status(status);
    let version = |node: &NodeState| {
        let version = engine.version_of(node.report.as_ref()?)?;
        Some((node.node, version.to_owned()))
    };
    status.nodes.iter().filter_map(version).collect()
}

/// All observations of a trial.
#[derive(Clone, Debug)]
pub struct TrialRecording {
    pub seed: u64,
    pub workload: Workload,
    /// Allowed kinds of fault.
    pub allowed_faults: Vec<String>,
    pub cluster: ClusterDescription,
    /// Version of each member of an etcd at the start.
    pub versions: BTreeMap<NodeId, String>,
    /// Unix time in milliseconds of time 0 in the history.
    pub began_unix_millis: u64,
    /// Time from the start until the clients were stopped. Only the final reads come after that.
    pub worked: Duration,
    pub lanes: u64,
    /// Observations of the watches, if a workload has any.
    pub watches: Option<WatchObservations>,
    pub recording: RecordedHistory,
    pub injected_faults: Vec<InjectedFault>,
    /// Exits of nodes and changes of the members, whatever has caused them.
    pub(crate) actions: Vec<TimedAction>,
    /// Steps of a scenario that repeats the faults.
    pub steps: Vec<Step>,
    pub leaderships: Vec<Leadership>,
    /// Disruptions of the nodes.
    pub disruptions: Disruptions,
    pub rare_states: Vec<RareState>,
    pub checks: Vec<TrialCheck>,
    /// Time at which a check was broken before the end, in nanoseconds of the trial.
    pub first_broken_check: Option<u64>,
    pub coverage: Coverage,
}

impl TrialRecording {
    pub fn history(&self) -> &History {
        &self.recording.history
    }

    /// Returns the verdict on the subjects and checks that count.
    pub(crate) fn verdict(&self, subjects: &[Subject], checks: &[TrialCheck]) -> TrialVerdict {
        match TrialVerdict::of(subjects, checks) {
            TrialVerdict::Valid if !has_acknowledged_write(self.history()) => TrialVerdict::Unknown,
            verdict => verdict,
        }
    }
}

/// Verdict on a trial. A greater one is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum TrialVerdict {
    /// There is no evidence against the store.
    Valid,
    /// Some keys or conditions could not be checked, and there is no evidence against the store.
    Unknown,
    /// There is a contradiction, or a condition did not hold.
    Violation,
}

impl TrialVerdict {
    pub fn name(self) -> &'static str {
        match self {
            TrialVerdict::Valid => "valid",
            TrialVerdict::Violation => "violation",
            TrialVerdict::Unknown => "unknown",
        }
    }

    pub fn exit_code(self) -> u8 {
        match self {
            TrialVerdict::Valid => 0,
            TrialVerdict::Unknown => Exit::Undecided as u8,
            TrialVerdict::Violation => Exit::Violated as u8,
        }
    }

    /// Returns the verdict. One violated key or condition is enough for a violation, and a trial
    /// with anything unknown is never valid.
    pub fn of(subjects: &[Subject], expectations: &[TrialCheck]) -> TrialVerdict {
        let any = |is: fn(&SubjectVerdict) -> bool| subjects.iter().any(|it| is(&it.verdict));
        let some = |held| expectations.iter().any(|it| it.held == held);
        if any(|it| matches!(it, SubjectVerdict::Violated(_))) || some(ExpectationResult::No) {
            return TrialVerdict::Violation;
        }
        match any(|it| matches!(it, SubjectVerdict::Unknown(_))) || some(ExpectationResult::Unknown)
        {
            true => TrialVerdict::Unknown,
            false => TrialVerdict::Valid,
        }
    }
}

/// Verdicts on each subject and on the whole trial.
#[derive(Clone, Debug)]
pub struct TrialResult {
    pub subjects: Vec<Subject>,
    pub verdict: TrialVerdict,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Unmet;
    use kvraft_checker::judge::UnknownReason;

    #[test]
    fn a_failed_expectation_is_a_violation_and_an_unknown_result_is_not_valid() {
        let held = || TrialCheck::new("recovery", Ok(String::new()));
        let broken = || TrialCheck::new("recovery", Err(Unmet::Broken(String::new())));
        let unseen = || TrialCheck::new("recovery", Err(Unmet::Unseen(String::new())));
        let subject = |verdict| Subject { keys: vec![0], verdict };
        let valid = || subject(SubjectVerdict::Valid);
        let unknown = || subject(SubjectVerdict::Unknown(UnknownReason::Stopped));
        assert_eq!(TrialVerdict::of(&[valid()], &[held()]), TrialVerdict::Valid);
        assert_eq!(TrialVerdict::of(&[valid(), unknown()], &[held()]), TrialVerdict::Unknown);
        assert_eq!(TrialVerdict::of(&[unknown()], &[held(), broken()]), TrialVerdict::Violation);
        assert_eq!(TrialVerdict::of(&[valid()], &[held(), unseen()]), TrialVerdict::Unknown);
        assert_eq!(TrialVerdict::of(&[valid()], &[broken(), unseen()]), TrialVerdict::Violation);
    }
}
