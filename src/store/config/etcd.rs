//! `etcd.toml`: marks a cluster whose members are a real etcd, and says how to run them.

mod version;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::{Deserialize, Serialize};

pub use crate::layout::{CLIENT_SOCKET, PEER_SOCKET};
use crate::quota::DEFAULT_BYTES;
use crate::{ClusterConfig, ConfigError, RequestSettings, Transport, read_toml};
use kvraft_text::advice::quote;
use kvraft_types::NodeId;
pub use version::{Version, minor_version};

/// First argument of a member's process, by which the supervisor finds it.
pub const PROCESS_NAME: &str = "kvraft-etcd";

/// Beginning of a member's name, before the number of its node.
pub const NAME_PREFIX: &str = "node";

/// Beginning of the files in a cluster's directory through which commands lend their token to the
/// sidecars. Such a file counts only while its command holds a lock on it.
pub const TOKEN_FILE_PREFIX: &str = ".etcd-token-";

/// Last flag that every member gets. The flags of [`EtcdSettings`] follow it.
pub const LAST_FIXED_FLAG: &str = "--metrics=extensive";

pub const FORCE_NEW_CLUSTER_FLAG: &str = "--force-new-cluster";

/// Beginnings of the flags that would take a member out of the supervisor's reach.
const RESERVED_FLAGS: &str = "name data-dir wal-dir listen- advertise- initial-advertise- \
    initial-cluster discovery proxy config-file force-new-cluster logger log-output log-format \
    enable-log-rotation enable-grpc-gateway auto-tls cert-file key-file client-cert- peer- version";

/// Returns the variable without which etcd 3.4 does not start on `architecture`, which is a value
/// of [`std::env::consts::ARCH`].
pub fn architecture_variable(architecture: &str) -> Option<(&'static str, &'static str)> {
    let name_in_go = match architecture {
        "aarch64" => "arm64",
        "arm" => "arm",
        "riscv64" => "riscv64",
        "s390x" => "s390x",
        "x86" => "386",
        _ => return None,
    };
    Some(("ETCD_UNSUPPORTED_ARCH", name_in_go))
}

/// The contents of `etcd.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EtcdSettings {
    pub binary: PathBuf,
    /// Additional flags of every member, each as `--NAME` or `--NAME=VALUE`.
    #[serde(default)]
    pub flags: Vec<String>,
    /// Members that differ from the others, by the number of their node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    node: BTreeMap<String, MemberSettings>,
}

/// Section `[node.N]`. Each of its settings replaces the one of the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct MemberSettings {
    binary: Option<PathBuf>,
    flags: Option<Vec<String>>,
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

/// Returns the directory of a member's write-ahead log.
pub fn log_directory(node_directory: &Path) -> PathBuf {
    data_directory(node_directory).join("member/wal")
}

pub fn database_file(node_directory: &Path) -> PathBuf {
    data_directory(node_directory).join("member/snap/db")
}

/// True if a member has a log. Otherwise it has never run, or has lost its disk.
pub fn has_log(node_directory: &Path) -> bool {
    let mut files = fs::read_dir(log_directory(node_directory)).into_iter().flatten().flatten();
    files.any(|file| file.path().extension() == Some("wal".as_ref()))
}

/// Returns the file with the command line of a member's latest start, as it would be without a
/// sidecar.
pub fn command_file(node_directory: &Path) -> PathBuf {
    node_directory.join("etcd-command")
}

/// Returns the file in which a sidecar notes the voters that its member knows, one per line.
pub fn voters_file(node_directory: &Path) -> PathBuf {
    node_directory.join("etcd-voters")
}

/// Returns the file that makes a member start with `--force-new-cluster`. Its sidecar removes it
/// once the member leads alone.
pub fn force_new_cluster_file(node_directory: &Path) -> PathBuf {
    node_directory.join("force-new-cluster")
}

/// Returns the name of a flag, without its dashes and its value.
pub fn flag_name(flag: &str) -> &str {
    flag.split('=').next().unwrap_or_default().trim_start_matches('-')
}

/// Returns a command of one of etcd's programs as a line that an operator can give to a shell.
pub fn shell_line(command: &Command) -> String {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    words.map(|word| quote(&word.to_string_lossy()).into_owned()).collect::<Vec<_>>().join(" ")
}

/// Returns the URL that a member advertises to its peers. Go would bypass the proxy for 127.0.0.1.
pub fn peer_url(port: u16) -> String {
    format!("http://0.0.0.0:{port}")
}

impl EtcdSettings {
    pub fn new(binary: PathBuf, flags: Vec<String>) -> EtcdSettings {
        EtcdSettings { binary, flags, node: BTreeMap::new() }
    }

    pub fn read(cluster_directory: &Path) -> Result<EtcdSettings, ConfigError> {
        let path = settings_file(cluster_directory);
        let settings: EtcdSettings = read_toml(&path)?;
        let wrong = |why| ConfigError::wrong(&path, why);
        settings.check_flags().map_err(wrong)?;
        for name in settings.node.keys() {
            let node = name.parse().ok().map(NodeId).filter(|node| node.to_string() == *name);
            let node = node.ok_or_else(|| wrong(format!("[node.{name}] must name a number")))?;
            settings.of_member(node).check_flags().map_err(wrong)?;
        }
        Ok(settings)
    }

    /// Returns the program and the flags of one member.
    pub fn of_member(&self, node: NodeId) -> EtcdSettings {
        let own = self.node.get(&node.to_string());
        let binary = own.and_then(|it| it.binary.as_ref()).unwrap_or(&self.binary);
        let flags = own.and_then(|it| it.flags.as_ref()).unwrap_or(&self.flags);
        EtcdSettings::new(binary.clone(), flags.clone())
    }

    /// Gives one member the program and the flags of `own`. Once all `members` have them, they
    /// become those of the cluster, so that new members get them too.
    pub fn set_member(&mut self, node: NodeId, own: &EtcdSettings, members: &[NodeId]) {
        let binary = Some(own.binary.clone()).filter(|it| *it != self.binary);
        let flags = Some(own.flags.clone()).filter(|it| *it != self.flags);
        match (&binary, &flags) {
            (None, None) => self.node.remove(&node.to_string()),
            _ => self.node.insert(node.to_string(), MemberSettings { binary, flags }),
        };
        if members.iter().all(|member| self.of_member(*member) == *own) {
            *self = own.clone();
        }
    }

    /// Returns the size of the database at which etcd refuses writes, or `None` without a quota.
    pub fn quota(&self) -> Option<u64> {
        match self.value("quota-backend-bytes") {
            Some(value) if value.starts_with('-') => None,
            _ => self.number("quota-backend-bytes").filter(|it| *it > 0).or(Some(DEFAULT_BYTES)),
        }
    }

    /// Returns the limits on requests, whose defaults are kvraft's too.
    pub fn request_limits(&self) -> RequestSettings {
        let default = RequestSettings::default();
        let limit = |flag, default| self.number(flag).map_or(default, |limit| limit as usize);
        RequestSettings {
            max_txn_ops: limit("max-txn-ops", default.max_txn_ops),
            max_request_bytes: limit("max-request-bytes", default.max_request_bytes),
        }
    }

    pub fn to_commented_toml(&self) -> Result<String, toml::ser::Error> {
        let comment = "# This cluster runs etcd. Each member reads this file when it starts.\n\
                       # A section [node.N] gives one member another `binary` or other `flags`.";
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
        self.value(name)?.parse().ok()
    }

    fn value(&self, name: &str) -> Option<&str> {
        let mut pairs = self.flags.iter().filter_map(|flag| flag.split_once('='));
        Some(pairs.rfind(|(flag, _)| flag_name(flag) == name)?.1)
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
        EtcdSettings::new("etcd".into(), flags.iter().map(|&it| it.into()).collect())
    }

    #[test]
    fn the_settings_of_all_members_become_those_of_the_cluster() {
        let members = [NodeId(1), NodeId(2)];
        let old = with(&["--pre-vote"]);
        let new = EtcdSettings::new("newer".into(), old.flags.clone());
        let mut settings = old.clone();
        settings.set_member(NodeId(2), &new, &members);
        let mut settings: EtcdSettings =
            toml::from_str(&settings.to_commented_toml().unwrap()).unwrap();
        assert_eq!(members.map(|node| settings.of_member(node)), [old.clone(), new.clone()]);
        assert_eq!(settings.of_member(NodeId(3)), old);
        settings.set_member(NodeId(1), &new, &members);
        assert_eq!(settings, new);
    }

    #[test]
    fn a_printed_command_means_the_same_to_a_shell() {
        let mut command = Command::new("printf");
        command.args(["[%s]", "--a=b,c", "", "it's $HOME"]);
        let shell = Command::new("sh").args(["-c", &shell_line(&command)]).output().unwrap();
        assert_eq!(shell.stdout, b"[--a=b,c][][it's $HOME]");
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
