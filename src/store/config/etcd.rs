//! `etcd.toml`: marks a cluster whose members are a real etcd, and says how to run them.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::{ClusterConfig, ConfigError, Transport, read_toml};

/// First argument of a member's process, by which the supervisor finds it.
pub const PROCESS_NAME: &str = "kvraft-etcd";

/// Beginning of a member's name, before the number of its node.
pub const NAME_PREFIX: &str = "node";

/// Beginnings of the flags that would take a member out of the supervisor's reach.
const RESERVED_FLAGS: &str = "name data-dir wal-dir listen- advertise- initial-advertise- \
    initial-cluster discovery proxy config-file force-new-cluster logger log-output log-format \
    enable-log-rotation enable-grpc-gateway auto-tls cert-file key-file client-cert- peer- version";

/// The contents of `etcd.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EtcdSettings {
    pub binary: PathBuf,
    /// Additional flags of every member, each as `--NAME` or `--NAME=VALUE`.
    #[serde(default)]
    pub flags: Vec<String>,
}

pub fn settings_file(cluster_directory: &Path) -> PathBuf {
    cluster_directory.join("etcd.toml")
}

/// Returns a member's `--data-dir`.
pub fn data_directory(node_directory: &Path) -> PathBuf {
    node_directory.join("etcd")
}

/// Returns the file in which a sidecar says why it cannot intercept etcd's syncs.
pub fn sync_filter_error_file(node_directory: &Path) -> PathBuf {
    node_directory.join("sync-filter-error")
}

/// Returns the URL that a member advertises to its peers. Go would bypass the proxy for 127.0.0.1.
pub fn peer_url(port: u16) -> String {
    format!("http://0.0.0.0:{port}")
}

impl EtcdSettings {
    pub fn read(cluster_directory: &Path) -> Result<EtcdSettings, ConfigError> {
        let path = settings_file(cluster_directory);
        let settings: EtcdSettings = read_toml(&path)?;
        settings.check_flags().map_err(|why| ConfigError::wrong(&path, why))?;
        Ok(settings)
    }

    pub fn to_commented_toml(&self) -> Result<String, toml::ser::Error> {
        let comment = "# This cluster runs etcd. Each member reads this file when it starts.";
        Ok(format!("{comment}\n{}", toml::to_string(self)?))
    }

    pub fn check_flags(&self) -> Result<(), String> {
        for flag in &self.flags {
            let name = flag.split('=').next().unwrap_or_default();
            let word = name.trim_start_matches('-');
            if word == name || word.is_empty() || word.contains(char::is_whitespace) {
                return Err(format!("`{flag}` is not a flag of etcd: write --NAME=VALUE"));
            }
            if RESERVED_FLAGS.split(' ').any(|reserved| word.starts_with(reserved)) {
                return Err(format!(
                    "etcd's flag {name} cannot be passed on: the supervisor decides the members' \
                     names, addresses, TLS, files and logs"
                ));
            }
        }
        Ok(())
    }

    /// Returns the value of the last flag `--NAME=NUMBER`.
    pub fn number(&self, name: &str) -> Option<u64> {
        let mut pairs = self.flags.iter().filter_map(|flag| flag.split_once('='));
        pairs.rfind(|(flag, _)| flag.trim_start_matches('-') == name)?.1.parse().ok()
    }

    /// Gives a new cluster etcd's transport and timings.
    pub fn apply_to(&self, config: &mut ClusterConfig) {
        let election = self.number("election-timeout").unwrap_or(1_000);
        config.transport = Transport::Tcp;
        config.timings.election_timeout_min_millis = election;
        config.timings.election_timeout_max_millis = election.saturating_mul(2);
        config.timings.heartbeat_millis = self.number("heartbeat-interval").unwrap_or(100);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(flags: &[&str]) -> EtcdSettings {
        EtcdSettings { binary: "etcd".into(), flags: flags.iter().map(|&it| it.into()).collect() }
    }

    #[test]
    fn only_whole_flags_that_leave_the_supervisor_in_charge_are_passed_on() {
        let good = ["--pre-vote", "-log-level=debug", "--initial-election-tick-advance=false"];
        assert_eq!(with(&good).check_flags(), Ok(()));
        for bad in ["100", "--", "--snapshot-count 100", "-data-dir=/x", "--listen-client-urls=x"] {
            assert!(with(&[bad]).check_flags().is_err(), "{bad}");
        }
    }

    #[test]
    fn the_timings_follow_the_flags() {
        let mut config = ClusterConfig::new(Default::default(), 3);
        with(&["--election-timeout=9", "--election-timeout=600"]).apply_to(&mut config);
        assert_eq!(config.timings.election_timeout_max_millis, 1_200);
    }
}
