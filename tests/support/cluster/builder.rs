//! Describes and starts a [`TestCluster`].

use super::hosts::{self, Host};
use super::{Kind, TestCluster};
use crate::support::home::Home;
use crate::support::{first_leader, node_limit, programs, timings};

/// The fewest nodes of which one may lie.
const MIN_BYZANTINE_NODES: u32 = 4;

pub struct Builder {
    kind: Kind,
    nodes: u32,
    is_in_memory: bool,
    has_default_timings: bool,
    options: String,
    settings: Vec<String>,
    variables: Vec<(&'static str, String)>,
    etcd: String,
    etcd_flags: String,
}

impl Builder {
    pub(super) fn new(kind: Kind, nodes: u32) -> Builder {
        Builder {
            kind,
            nodes: if kind == Kind::Byzantine { nodes.max(MIN_BYZANTINE_NODES) } else { nodes },
            is_in_memory: kind == Kind::ExternalEtcd,
            has_default_timings: false,
            options: String::new(),
            settings: Vec::new(),
            variables: Vec::new(),
            etcd: programs::etcd(),
            etcd_flags: String::new(),
        }
    }

    /// Keeps the data in memory. An external etcd always does.
    pub fn in_memory(self) -> Builder {
        Builder { is_in_memory: true, ..self }
    }

    /// Uses the product's short timeouts, with which the leader may change at any moment.
    pub fn default_timings(self) -> Builder {
        Builder { has_default_timings: true, ..self }
    }

    /// Lets the leader outlast slow links or a paused node. An election takes five seconds.
    pub fn steady_leader(self) -> Builder {
        self.setting("timings.election_timeout_min_millis=5000")
            .setting("timings.election_timeout_max_millis=7000")
    }

    /// Adds options of `kvctl cluster up`, or of `kvnode run` for standalone nodes.
    pub fn options(self, options: &str) -> Builder {
        Builder { options: format!("{} {options}", self.options), ..self }
    }

    /// Adds a line of `cluster.toml`, such as `storage.keep_entries = 10`. An etcd ignores it.
    pub fn setting(mut self, line: &str) -> Builder {
        self.settings.push(line.to_owned());
        self
    }

    /// Lowers limits of the nodes, such as `calls=256`.
    pub fn limits(self, limits: impl ToString) -> Builder {
        self.variable("KVRAFT_LIMITS", limits)
    }

    /// Sets a variable for all commands, and so for the nodes.
    pub fn variable(mut self, name: &'static str, value: impl ToString) -> Builder {
        self.variables.push((name, value.to_string()));
        self
    }

    pub fn quota(self, bytes: usize) -> Builder {
        self.setting(&format!("storage.quota = '{}KiB'", bytes >> 10))
            .etcd_flags(&format!("--quota-backend-bytes={bytes}"))
    }

    /// Chooses a series of etcd, such as `3.4`. Kinds other than etcd ignore it.
    pub fn etcd(self, series: &str) -> Builder {
        Builder { etcd: programs::etcd_of(series), ..self }
    }

    /// Adds flags of the form `--name=value`. Kinds other than etcd ignore them.
    pub fn etcd_flags(self, flags: &str) -> Builder {
        Builder { etcd_flags: format!("{} {flags}", self.etcd_flags), ..self }
    }

    /// Starts all nodes, and waits until each serves clients.
    pub fn start(self) -> TestCluster {
        let mut cluster = self.without_starting();
        if self.kind.is_supervised() {
            self.start_supervisor(&cluster);
        } else {
            cluster.start_missing_nodes();
            cluster.wait_for_reads();
        }
        // A Byzantine cluster has no leader to choose, and short timeouts would not keep one.
        if !matches!(self.kind, Kind::Byzantine | Kind::ExternalEtcd)
            && !self.has_default_timings
            && let Some(node) = first_leader::among(self.nodes as usize)
            && cluster.leader() != node.0
        {
            cluster.ok(&format!("leader transfer {node}"));
            cluster.ok("cluster wait");
        }
        cluster
    }

    /// Creates only the home and the hosts, so that a test can change them before the first start.
    pub fn without_starting(&self) -> TestCluster {
        node_limit::reserve_cluster(self.kind, self.nodes);
        let mut home = if self.is_in_memory { Home::in_memory() } else { Home::new() };
        if self.has_default_timings {
            home.caller = home.without_variable("KVRAFT_DEFAULTS");
        }
        for (name, value) in &self.variables {
            home.caller = home.with_variable(name, value);
        }
        let hosts = match self.kind {
            Kind::Standalone => {
                home.add_tool("ssh", hosts::SSH);
                Host::standalone(&home, self.nodes, &self.options, &self.node_settings())
            }
            Kind::ExternalEtcd => Host::of_etcd(&home, self.nodes, &self.etcd, &self.etcd_flags),
            _ => Vec::new(),
        };
        let mut cluster = TestCluster { kind: self.kind, hosts, home };
        if !self.kind.is_supervised() {
            let endpoints = cluster.endpoints().join(",");
            cluster.home.caller = cluster.with_variable("KVRAFT_ENDPOINTS", endpoints);
        }
        cluster
    }

    /// Returns the settings for `node.toml`, which lacks two sections of `cluster.toml`.
    fn node_settings(&self) -> String {
        let lines = self.settings.iter();
        let lines =
            lines.map(|it| it.trim_start_matches("timings.").trim_start_matches("storage."));
        Vec::from_iter(lines).join("\n")
    }

    fn start_supervisor(&self, cluster: &TestCluster) {
        let of_kind = match self.kind {
            Kind::Tls => "--transport tcp --tls".to_owned(),
            Kind::Byzantine => "--consensus bft".to_owned(),
            Kind::Etcd => {
                let flags =
                    self.etcd_flags.split_whitespace().map(|it| format!(" --etcd-flag={it}"));
                format!("--engine etcd --binary '{}'{}", self.etcd, String::from_iter(flags))
            }
            _ => String::new(),
        };
        // Only these sections can be set before the first start.
        let is_early =
            |line: &&str| line.starts_with("timings.") || line.starts_with("supervisor.");
        let (early, late): (Vec<_>, Vec<_>) =
            self.settings.iter().map(String::as_str).partition(is_early);
        let mut defaults =
            if self.has_default_timings { String::new() } else { timings::as_defaults() };
        defaults.extend(early.iter().map(|line| line.replace(' ', "") + " "));

        let up = format!("cluster up --timeout 100s -n {} {of_kind} {}", self.nodes, self.options);
        cluster.with_variable("KVRAFT_DEFAULTS", defaults).ok(&up);
        if !late.is_empty() && !self.kind.is_etcd() {
            cluster.ok("cluster down");
            cluster.edit_settings(&late.join("\n"));
            cluster.ok("cluster up --timeout 100s");
        }
    }
}
