//! The verdict as JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::Verdict;
use crate::check::render;
use kvraft_host::observe::VERSION;
use kvraft_trial::exposure::Exposure;
use kvraft_trial::known_bugs::BugMatch;
use kvraft_trial::rare_states::RareState;
use kvraft_trial::summary::Summary;
use kvraft_trial::verdict::ClusterDescription;
use kvraft_trial::{Statistics, TrialCheck, TrialVerdict, Workload};
use kvraft_types::NodeId;

/// Fields of every command. Each adds `expectations`, in the form that its manual promises.
#[derive(Serialize)]
pub struct VerdictJson<'a> {
    verdict: TrialVerdict,
    interrupted: bool,
    #[serde(flatten)]
    summary: &'a Summary,
    exposure: &'a Exposure,
    users_faults: Vec<UsersFault<'a>>,
    seed: u64,
    workload: &'a Workload,
    allowed_faults: &'a [String],
    cluster: &'a ClusterDescription,
    versions: &'a BTreeMap<NodeId, String>,
    build: &'static str,
    began_unix_millis: u64,
    #[serde(flatten)]
    statistics: &'a Statistics,
    checks: &'a [TrialCheck],
    rare_states: &'a [RareState],
    check: render::CheckJson<'a>,
    known_bugs: Vec<&'a BugMatch>,
    history: HistoryFile<'a>,
    report: String,
    check_again: String,
    saved_scenario: Option<String>,
}

#[derive(Serialize)]
struct UsersFault<'a> {
    what: &'a str,
    began_seconds: f64,
    ended_seconds: f64,
}

#[derive(Serialize)]
struct HistoryFile<'a> {
    path: String,
    lines: u64,
    xxh3: &'a str,
}

impl Verdict<'_> {
    pub fn to_json(&self) -> VerdictJson<'_> {
        let recording = &self.record.recording;
        let users_faults = self.record.injected_faults.iter().filter(|fault| fault.is_users);
        let users_faults = users_faults.map(|fault| UsersFault {
            what: &fault.what,
            began_seconds: Duration::from_nanos(fault.begun).as_secs_f64(),
            ended_seconds: Duration::from_nanos(fault.ended).as_secs_f64(),
        });
        VerdictJson {
            verdict: self.verdict,
            interrupted: self.interrupted,
            summary: self.summary,
            exposure: &self.record.coverage.exposure,
            users_faults: users_faults.collect(),
            seed: self.record.seed,
            workload: &self.record.workload,
            allowed_faults: &self.record.allowed_faults,
            cluster: &self.record.cluster,
            versions: &self.record.versions,
            build: VERSION,
            began_unix_millis: self.record.began_unix_millis,
            statistics: self.statistics,
            checks: &self.record.checks,
            rare_states: &self.record.rare_states,
            check: render::to_json(&self.checked),
            known_bugs: self.checked.known_bugs.bugs(),
            history: HistoryFile {
                path: self.output_files.history.display().to_string(),
                lines: recording.lines,
                xxh3: &recording.hash,
            },
            report: self.output_files.report.display().to_string(),
            check_again: self.check_again(),
            saved_scenario: self.saved_scenario.map(|path| path.display().to_string()),
        }
    }
}
