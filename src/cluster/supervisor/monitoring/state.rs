//! Persistent data about the sidecars.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use kvraft_control::AlertWindows;
use kvraft_host::process::Identity;
use kvraft_host::process::port_reservation::choose_port;

/// Program that can run beside a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Sidecar {
    Prometheus,
    Grafana,
}

impl Sidecar {
    pub const ALL: [Sidecar; 2] = [Sidecar::Prometheus, Sidecar::Grafana];

    pub fn name(self) -> &'static str {
        match self {
            Sidecar::Prometheus => "prometheus",
            Sidecar::Grafana => "grafana",
        }
    }

    /// Returns the possible names of its processes. Grafana has two: since version 13, `grafana
    /// server` replaces `grafana-server`, and the start scripts of distributions forward to it.
    pub fn programs(self) -> &'static [&'static str] {
        match self {
            Sidecar::Prometheus => &["prometheus"],
            Sidecar::Grafana => &["grafana-server", "grafana"],
        }
    }

    /// Returns the path that responds with 200 once the program serves.
    pub fn readiness(self) -> &'static str {
        match self {
            Sidecar::Prometheus => "/-/ready",
            Sidecar::Grafana => "/api/health",
        }
    }
}

/// Programs that should run beside the cluster, and their settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitoringSettings {
    pub windows: AlertWindows,
    /// Version of the settings. It grows with every request, and programs with an older version are
    /// restarted.
    pub version: u64,
    pub prometheus: SidecarRecord,
    pub grafana: Option<SidecarRecord>,
}

/// Addresses that the programs were last given. They outlast `ops down`, because users put them
/// into bookmarks and into their own Grafana.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitoringAddresses(BTreeMap<Sidecar, SocketAddr>);

impl MonitoringAddresses {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn all(&self) -> impl Iterator<Item = SocketAddr> {
        self.0.values().copied()
    }

    pub(crate) fn set(&mut self, sidecar: Sidecar, address: SocketAddr) {
        self.0.insert(sidecar, address);
    }

    /// Returns the program's address. Chooses one if it has none yet.
    pub(crate) fn get_or_choose(&mut self, sidecar: Sidecar) -> io::Result<SocketAddr> {
        self.0.get(&sidecar).copied().map_or_else(|| self.choose(sidecar), Ok)
    }

    /// Gives the program a new address.
    pub(crate) fn choose(&mut self, sidecar: Sidecar) -> io::Result<SocketAddr> {
        let address = choose_port()?;
        self.set(sidecar, address);
        Ok(address)
    }
}

/// Persistent data about one program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SidecarRecord {
    pub program: PathBuf,
    /// Address that the program listens on.
    pub at: SocketAddr,
    pub process: Option<Identity>,
    pub restarts: u32,
}

impl MonitoringSettings {
    pub fn record(&self, which: Sidecar) -> Option<&SidecarRecord> {
        match which {
            Sidecar::Prometheus => Some(&self.prometheus),
            Sidecar::Grafana => self.grafana.as_ref(),
        }
    }

    pub fn record_mut(&mut self, which: Sidecar) -> Option<&mut SidecarRecord> {
        match which {
            Sidecar::Prometheus => Some(&mut self.prometheus),
            Sidecar::Grafana => self.grafana.as_mut(),
        }
    }
}
