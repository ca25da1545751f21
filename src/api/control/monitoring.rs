//! Monitoring of a cluster: Prometheus and Grafana as sidecars, throughput, and trials' verdicts.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use kvraft_types::NodeId;

/// Time windows for rates, and for how long a condition must hold before an alert fires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
pub enum AlertWindows {
    /// Minutes, for operators on call
    #[default]
    Usual,
    /// Seconds instead of minutes, for rehearsals
    Short,
}

/// Request to the supervisor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "order", rename_all = "kebab-case", deny_unknown_fields)]
pub enum MonitoringRequest {
    /// Run both programs whenever the cluster runs.
    Up { prometheus: PathBuf, grafana: Option<PathBuf>, windows: AlertWindows },
    /// Stop both programs. Their stored data stays.
    Down,
    /// Only report the status.
    Look,
}

/// Status of the sidecars. Empty if none is configured.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitoringStatus {
    pub windows: AlertWindows,
    pub side_cars: Vec<SidecarStatus>,
    /// Directory of the dashboards, ready for import.
    pub dashboards: PathBuf,
    /// Targets and rules that the running Prometheus has not loaded or cannot evaluate.
    #[serde(default)]
    pub problems: Vec<String>,
    /// Firing alerts, by name and labels.
    #[serde(default)]
    pub alerts: Vec<FiringAlert>,
}

/// Alert that is firing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FiringAlert {
    pub name: String,
    /// Affected node, if the alert concerns a single one.
    pub node: Option<NodeId>,
    /// `page` or `ticket`.
    pub severity: Option<String>,
    pub summary: Option<String>,
    /// Page with instructions, as a path in kvraft's sources.
    pub runbook: Option<String>,
    /// Unix time since which the alert's condition has held.
    pub since_millis: Option<u64>,
}

/// Status of one sidecar.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SidecarStatus {
    /// `prometheus` or `grafana`.
    pub name: String,
    pub state: SidecarState,
    /// Address of its web page.
    pub address: SocketAddr,
    pub pid: Option<u32>,
    pub restarts: u32,
    /// Reason why it does not run.
    pub problem: Option<String>,
    pub log: PathBuf,
}

/// State of a sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SidecarState {
    /// The process runs but does not respond yet.
    Starting,
    Running,
    /// The process exited and will be restarted after a delay.
    BackingOff,
    /// The program is being stopped, alone or with the cluster.
    Stopping,
}

kvraft_text::impl_words!(SidecarState:
    Starting = "starting", Running = "running", BackingOff = "backing-off", Stopping = "stopping");

/// Sample of the cluster's throughput. Rates are per second, and `None` if no node reported.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Throughput {
    /// Unix time of the sample.
    pub at_millis: u64,
    pub reads: Option<f64>,
    pub writes: Option<f64>,
    /// Requests that were refused or whose outcome is unknown.
    pub failed: Option<f64>,
    /// Mean time from proposing a write to applying it. `None` if there were no writes.
    pub commit_millis: Option<f64>,
}

/// Result of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VerdictReport {
    /// `valid`, `violation` or `unknown`.
    pub verdict: String,
    pub seed: u64,
    pub operations: u64,
    /// Number of keys, locks and so on that violated each guarantee, by guarantee.
    #[serde(default)]
    pub violations: BTreeMap<String, u64>,
}
