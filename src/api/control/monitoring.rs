//! Prometheus and Grafana, which the supervisor can run as sidecars of a cluster.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::client::{SupervisorClient, refused};
use super::convert::ControlError;
use super::payload;
use kvraft_consensus::types::NodeId;

/// Timeout for stopping a program, starting another one and loading its configuration.
const TIMEOUT: Duration = Duration::from_secs(90);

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

impl SidecarState {
    pub fn as_str(self) -> &'static str {
        match self {
            SidecarState::Starting => "starting",
            SidecarState::Running => "running",
            SidecarState::BackingOff => "backing-off",
            SidecarState::Stopping => "stopping",
        }
    }
}

impl SupervisorClient {
    /// Carries out `order` and returns the resulting status. Programs that should run respond by
    /// then, or the status names a problem.
    pub async fn ops(&self, order: &MonitoringRequest) -> Result<MonitoringStatus, ControlError> {
        let mut request = self.supervisor().ops_request();
        payload::monitoring_request::write(order, request.get());
        let response = self.call(TIMEOUT, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("ops"))?;
        refused(answer.get_refused())?;
        Ok(payload::monitoring_status::read(answer)?)
    }
}
