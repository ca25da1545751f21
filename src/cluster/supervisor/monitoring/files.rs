//! Configuration files of the sidecars.
//!
//! ```text
//!   ops/
//!     prometheus/  prometheus.yml  rules.yml  alerts.yml  targets/{nodes,supervisor}.json  data/
//!     grafana/     grafana.ini  provisioning/{datasources,dashboards}/kvraft.yaml  data/
//!     dashboards/  overview.json …
//!     grafana-container/  compose.yaml  files/
//! ```
//!
//! The cluster's directory may have any name, and each program parses paths in its own way.
//! Prometheus treats the paths of targets and rules as patterns, in which `[` and `*` have a
//! special meaning. So they are relative, and Prometheus is started in their directory. In
//! Grafana's files, paths are quoted.
//!
//! Each request rewrites everything except `data`, because a newer version of this program may
//! write other files. The files with targets always exist, because other Prometheus servers may
//! read them too. They are rewritten when the members change, and are empty while the cluster is
//! down.

use std::io;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::alert_windows::shortened;
use super::dashboards::{HOME_DASHBOARD, Variant};
use super::grafana::{self, GrafanaSettings};
use super::{MonitoringSettings, Sidecar};
use kvraft_config::etcd::settings_file;
use kvraft_config::{ClusterConfig, ClusterDirectory, replace_file};
use kvraft_control::AlertWindows;
use kvraft_host::observe::MetricsToken;
use kvraft_net::tls::cluster_mode;

/// Rules and alerts of the project, as shipped.
const RULES: &str = include_str!("assets/rules.yml");
const ALERTS: &str = include_str!("assets/alerts.yml");

/// Configuration of Prometheus. It has the same two jobs as the example in `ops/prometheus`, but
/// scrapes more often: all targets are on one machine, and injected faults may last only seconds.
const CONFIG: &str = "\
global:
  scrape_interval: 1s
  scrape_timeout: 1s
  evaluation_interval: 1s
rule_files:
  - rules.yml
  - alerts.yml
scrape_configs:
  - job_name: kvraft-node
    file_sd_configs: [{ files: [targets/nodes.json], refresh_interval: 5s }]
  - job_name: kvraft-supervisor
    file_sd_configs: [{ files: [targets/supervisor.json], refresh_interval: 5s }]
";

/// Settings that each job gets if the cluster uses TLS.
const TLS_CONFIG: &str = "    scheme: https
    tls_config: { ca_file: ../../tls/supervisor/ca.crt }
";

/// Setting that each job gets if the metrics need a token.
const TOKEN_CONFIG: &str = "    authorization: { credentials_file: token }\n";

/// Paths of all files.
#[derive(Clone, Debug)]
pub struct MonitoringPaths {
    ops: PathBuf,
    cluster: ClusterDirectory,
}

/// Scrape target in Prometheus' format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Target {
    pub targets: [String; 1],
    pub labels: Labels,
}

/// All scrape targets. Empty while the cluster is down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Targets {
    pub nodes: Vec<Target>,
    pub supervisor: Vec<Target>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Labels {
    pub cluster: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
}

impl MonitoringPaths {
    pub fn of(directory: &ClusterDirectory) -> MonitoringPaths {
        MonitoringPaths { ops: directory.path().join("ops"), cluster: directory.clone() }
    }

    /// Returns the path among the program's arguments that identifies its process.
    pub fn mark(&self, which: Sidecar) -> PathBuf {
        match which {
            Sidecar::Prometheus => self.data(which),
            Sidecar::Grafana => self.config(which),
        }
    }

    /// Returns the path of the program's configuration.
    pub fn config(&self, which: Sidecar) -> PathBuf {
        match which {
            Sidecar::Prometheus => self.ops.join("prometheus/prometheus.yml"),
            Sidecar::Grafana => self.ops.join("grafana/grafana.ini"),
        }
    }

    pub fn data(&self, which: Sidecar) -> PathBuf {
        self.ops.join(which.name()).join("data")
    }

    /// Returns the path of the program's log.
    pub fn log(&self, which: Sidecar) -> PathBuf {
        self.ops.join(format!("{}.log", which.name()))
    }

    pub fn dashboards(&self) -> PathBuf {
        self.ops.join("dashboards")
    }

    pub(crate) fn container(&self) -> PathBuf {
        self.ops.join("grafana-container")
    }

    /// Writes the files of the sidecars, except the targets.
    pub fn write(&self, ops: &MonitoringSettings) -> io::Result<()> {
        let prometheus = self.ops.join("prometheus");
        create(&prometheus.join("targets"))?;
        create(&self.dashboards())?;
        let windows = |rules: &str| match ops.windows {
            AlertWindows::Usual => rules.to_owned(),
            AlertWindows::Short => shortened(rules),
        };
        replace_file(&prometheus.join("rules.yml"), windows(RULES).as_bytes())?;
        replace_file(&prometheus.join("alerts.yml"), windows(ALERTS).as_bytes())?;
        let tls = if cluster_mode(&self.cluster).connects_with_tls() { TLS_CONFIG } else { "" };
        let token = if self.copy_token(&prometheus.join("token"))? { TOKEN_CONFIG } else { "" };
        let config = CONFIG.replace("    file_sd", &format!("{tls}{token}    file_sd"));
        replace_file(&self.config(Sidecar::Prometheus), config.as_bytes())?;
        for (name, dashboard) in self.dashboard_texts()? {
            replace_file(&self.dashboards().join(name), dashboard.as_bytes())?;
        }
        self.write_grafana(ops)
    }

    /// Returns the file name and the text of each dashboard, for the cluster's kind.
    pub(crate) fn dashboard_texts(&self) -> io::Result<Vec<(&'static str, String)>> {
        let config = ClusterConfig::read(&self.cluster.cluster_toml());
        let variant = if settings_file(self.cluster.path()).exists() {
            Variant::Etcd
        } else if config.is_ok_and(|config| !config.consensus.capabilities().stable_leader) {
            Variant::Byzantine
        } else {
            Variant::CrashTolerant
        };
        Ok(variant.dashboards()?)
    }

    /// Copies the token for the metrics, and returns false if there is none. Prometheus could not
    /// read the original if that has a byte-order mark.
    fn copy_token(&self, to: &Path) -> io::Result<bool> {
        let Ok(config) = ClusterConfig::read(&self.cluster.cluster_toml()) else {
            return Ok(false);
        };
        let token = MetricsToken::read(&config.clients).map_err(io::Error::other)?;
        token.text().map_or(Ok(false), |text| replace_file(to, text.as_bytes()).map(|()| true))
    }

    fn write_grafana(&self, ops: &MonitoringSettings) -> io::Result<()> {
        let provisioning = self.ops.join("grafana/provisioning");
        for directory in grafana::PROVISIONING_DIRECTORIES {
            create(&provisioning.join(directory))?;
        }
        for (name, text) in grafana::provisioning(ops.prometheus.at, &self.dashboards())? {
            replace_file(&provisioning.join(name), text.as_bytes())?;
        }
        let Some(grafana) = &ops.grafana else { return Ok(()) };
        // Grafana logs errors at each start while its directory for plugins is missing.
        create(&self.data(Sidecar::Grafana).join("plugins"))?;
        let settings = GrafanaSettings {
            program: Some(&grafana.program),
            address: grafana.at,
            data: &self.data(Sidecar::Grafana),
            provisioning: &provisioning,
            home_dashboard: &self.dashboards().join(HOME_DASHBOARD),
        };
        replace_file(&self.config(Sidecar::Grafana), settings.to_ini()?.as_bytes())
    }

    /// Writes the targets.
    pub fn write_targets(&self, Targets { nodes, supervisor }: &Targets) -> io::Result<()> {
        let targets_directory = self.ops.join("prometheus/targets");
        create(&targets_directory)?;
        replace_file(&targets_directory.join("nodes.json"), &serde_json::to_vec_pretty(nodes)?)?;
        replace_file(
            &targets_directory.join("supervisor.json"),
            &serde_json::to_vec_pretty(supervisor)?,
        )
    }
}

/// Returns the number of rules and alerts that Prometheus must load.
pub fn count_rules() -> usize {
    let is_rule = |line: &&str| {
        let line = line.trim_start();
        line.starts_with("- alert:") || line.starts_with("- record:")
    };
    [RULES, ALERTS].iter().map(|rules| rules.lines().filter(is_rule).count()).sum()
}

/// Creates a directory and its missing parents. Only its owner may enter them.
pub(crate) fn create(directory: &Path) -> io::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_is_counted() {
        assert!(count_rules() > 30);
        assert!(!CONFIG.contains(": /"), "absolute paths would be patterns");
    }
}
