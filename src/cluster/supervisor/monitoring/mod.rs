//! Prometheus and Grafana as sidecars of the cluster.
//!
//! Current metrics do not show earlier values. One command adds history, alerts and dashboards to a
//! local cluster, with the same programs that are used in production.
//!
//! # Design
//!
//! - Both programs must be installed. They are started like nodes: in their own session, adopted by
//!   the next supervisor, and stopped and started with the cluster (`sidecars`).
//! - Prometheus finds its targets in a file that follows the cluster's members ([`files`]) and
//!   reads it again after each change (`file_sd`).
//! - A running Prometheus may still monitor nothing. So the supervisor checks which targets and
//!   rules it has loaded (`load_check`).
//! - Rules, alerts and dashboards come from `ops/prometheus` and `dashboards`, and are embedded in
//!   this program. For rehearsals, all time windows are shortened by a factor of 60
//!   ([`alert_windows`]). A cluster gets only the panels that it can fill (`dashboards`).
//! - Alerts are added to the cluster's history (`alerts`).
//! - Both programs listen on 127.0.0.1 only, and keep their ports unless others take them.
//! - A user without Grafana can start its official image instead ([`container`]).

pub mod alert_windows;
mod alerts;
mod command;
pub mod container;
mod dashboards;
pub mod files;
mod grafana;
mod load_check;
mod probe;
mod sidecars;
mod state;

pub use grafana::find_grafana;
pub use sidecars::{MonitoredCluster, Monitoring};
pub use state::{MonitoringAddresses, MonitoringSettings, Sidecar, SidecarRecord};
