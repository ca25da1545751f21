//! Persistent data about the sidecars.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::control::Windows;
use crate::supervisor::process::Identity;

/// Program that can run beside a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SideCar {
    Prometheus,
    Grafana,
}

impl SideCar {
    pub const ALL: [SideCar; 2] = [SideCar::Prometheus, SideCar::Grafana];

    pub fn name(self) -> &'static str {
        match self {
            SideCar::Prometheus => "prometheus",
            SideCar::Grafana => "grafana",
        }
    }

    /// Returns the possible names of its processes. Grafana has two: since version 13, `grafana
    /// server` replaces `grafana-server`, and the start scripts of distributions forward to it.
    pub fn programs(self) -> &'static [&'static str] {
        match self {
            SideCar::Prometheus => &["prometheus"],
            SideCar::Grafana => &["grafana-server", "grafana"],
        }
    }

    /// Returns the path that responds with 200 once the program serves.
    pub fn readiness(self) -> &'static str {
        match self {
            SideCar::Prometheus => "/-/ready",
            SideCar::Grafana => "/api/health",
        }
    }
}

/// Programs that should run beside the cluster, and their settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ops {
    pub windows: Windows,
    /// Version of the settings. It grows with every request, and programs with an older version are
    /// restarted.
    pub version: u64,
    pub prometheus: Record,
    pub grafana: Option<Record>,
}

/// Persistent data about one program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub program: PathBuf,
    /// Address that the program listens on.
    pub at: SocketAddr,
    pub process: Option<Identity>,
    pub restarts: u32,
}

impl Ops {
    pub fn record(&self, which: SideCar) -> Option<&Record> {
        match which {
            SideCar::Prometheus => Some(&self.prometheus),
            SideCar::Grafana => self.grafana.as_ref(),
        }
    }

    pub fn record_mut(&mut self, which: SideCar) -> Option<&mut Record> {
        match which {
            SideCar::Prometheus => Some(&mut self.prometheus),
            SideCar::Grafana => self.grafana.as_mut(),
        }
    }
}
