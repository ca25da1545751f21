//! The fixture of the live tests and the scripts: a running cluster of any [`Kind`].
//!
//! A cluster is also its [`Home`] and that home's [`Caller`], so `cluster.ok("put k v")` reaches it
//! whatever its kind. Nodes are numbered from 1. Only in an external etcd are those numbers not the
//! nodes' IDs.

mod builder;
pub mod hosts;
mod kind;

use std::fs;
use std::ops::Deref;
use std::path::PathBuf;

pub use builder::Builder;
use hosts::Host;
pub use kind::Kind;

use super::caller::Caller;
use super::home::Home;
use super::wait::wait_until;

pub struct TestCluster {
    pub kind: Kind,
    /// Empty if a supervisor runs the nodes.
    pub hosts: Vec<Host>,
    home: Home,
}

impl Deref for TestCluster {
    type Target = Home;

    fn deref(&self) -> &Home {
        &self.home
    }
}

/// Returns the password that [`TestCluster::add_user`] gives to a user.
pub fn password(user: &str) -> String {
    format!("{user}-password")
}

impl TestCluster {
    /// A Byzantine cluster gets at least four nodes.
    pub fn builder(kind: Kind, nodes: u32) -> Builder {
        Builder::new(kind, nodes)
    }

    pub fn start(kind: Kind, nodes: u32) -> TestCluster {
        Builder::new(kind, nodes).start()
    }

    pub fn local(nodes: u32) -> TestCluster {
        TestCluster::start(Kind::Local, nodes)
    }

    /// Returns the nodes' addresses for clients of etcd's API.
    pub fn endpoints(&self) -> Vec<String> {
        if self.kind.is_supervised() {
            return self.ok("env -o name").lines().map(str::to_owned).collect();
        }
        self.hosts.iter().map(|host| host.client.clone()).collect()
    }

    pub fn endpoint(&self, node: u64) -> String {
        self.endpoints().swap_remove(node as usize - 1)
    }

    /// Returns the address `peer`, `client`, `grpc` or `http` of a supervised node.
    #[track_caller]
    pub fn address(&self, node: u64, port: &str) -> String {
        let status = self.json("cluster status");
        let node = status["nodes"].as_array().unwrap().iter().find(|it| it["node"] == node);
        node.unwrap()[port].as_str().unwrap().trim_start_matches("tcp:").to_owned()
    }

    /// Returns a caller whose option `--endpoints` names only one node.
    pub fn at(&self, node: u64) -> Caller {
        let option = format!("--endpoints {}", self.endpoint(node));
        self.without_variable("KVRAFT_ENDPOINTS").with_options(&option)
    }

    /// Returns the option with which `kvctl chaos` reaches standalone nodes, or nothing.
    pub fn ssh_option(&self) -> String {
        match self.kind {
            Kind::Standalone => format!("--ssh {}", self.endpoints().join(",")),
            _ => String::new(),
        }
    }

    /// Returns the ID of the first node that does not lead.
    pub fn follower(&self) -> u64 {
        let leader = self.leader();
        let status = self.status();
        let nodes = status["nodes"].as_array().unwrap().iter();
        nodes.filter_map(|it| it["node"].as_u64()).find(|node| *node != leader).unwrap()
    }

    pub fn host(&mut self, node: u64) -> &mut Host {
        &mut self.hosts[node as usize - 1]
    }

    pub fn node_directory(&self, node: u64) -> PathBuf {
        match self.hosts.get(node as usize - 1) {
            Some(host) => host.data.clone(),
            None => self.path().join(format!("default/nodes/{node}")),
        }
    }

    /// Waits until one line of a node's log contains all `texts`.
    #[track_caller]
    pub fn wait_for_log(&self, node: u64, texts: &[&str]) {
        let host = self.hosts.get(node as usize - 1);
        let path = host.map_or_else(|| self.node_directory(node).join("node.log"), Host::log);
        wait_until(&format!("node {node} does not log {texts:?}"), || {
            let log = fs::read_to_string(&path).unwrap_or_default();
            log.lines().any(|line| texts.iter().all(|text| line.contains(text)))
        });
    }

    /// Starts the node of each host that has none.
    pub fn start_missing_nodes(&mut self) {
        self.hosts.iter_mut().filter(|host| host.process.is_none()).for_each(Host::start);
    }

    /// Waits until each host has answered a linearizable read, and the cluster is ready.
    pub fn wait_for_reads(&self) {
        for node in 1..=self.hosts.len() {
            self.at(node as u64).eventually_ok("scan --count-only");
        }
        self.eventually_ok("cluster wait");
    }

    /// Merges lines such as `clients.tokens.ttl_seconds = 2` into `cluster.toml`.
    pub fn edit_settings(&self, lines: &str) {
        let file = self.path().join("default/cluster.toml");
        let mut settings = fs::read_to_string(&file).unwrap().parse().unwrap();
        merge(&mut settings, lines.parse().unwrap());
        fs::write(file, settings.to_string()).unwrap();
    }

    /// Enables authentication with the users root and alice, who may read and write `app/`.
    pub fn with_users(self) -> TestCluster {
        self.add_user("root");
        self.add_user("alice");
        self.ok("role add app");
        self.ok("role grant-permission app readwrite app/ --prefix");
        self.ok("user grant-role alice app");
        self.ok("auth enable");
        self
    }

    pub fn add_user(&self, name: &str) {
        let ended =
            self.as_user("root").run_with(&["user", "add", name], password(name).as_bytes());
        assert_eq!(ended.code, 0, "{name}: {}", ended.err);
    }

    pub fn as_user(&self, name: &str) -> Caller {
        self.with_variable("KVRAFT_USER", format!("{name}:{}", password(name)))
    }

    /// Adds a learner as the last node. The cluster's own commands do not get its endpoint.
    pub fn with_learner(mut self) -> TestCluster {
        if self.kind != Kind::ExternalEtcd {
            self.ok("member add --learner");
            return self;
        }
        let founder = &self.hosts[0];
        let flags = format!("{} --initial-cluster-state existing", founder.options);
        let mut learner = Host::etcd_member(&self, "learner", &founder.program, &flags);
        learner.peers = format!("{},{}", founder.peers, learner.peers);
        // etcd refuses a new member until the others have been connected for five seconds.
        self.eventually_ok(&format!("member add --learner --peer-url http://{}", learner.peer));
        learner.start();
        self.hosts.push(learner);
        self.ok("cluster wait --timeout 100s");
        self
    }

    /// Runs `inject`, and waits until every node enforces the new fault. The supervisor waits only
    /// a second for that, and the console shows a fault even earlier.
    pub fn enforce(&self, inject: impl FnOnce()) {
        let versions = || {
            let status = self.json("cluster status");
            let nodes = status["nodes"].as_array().unwrap().iter();
            Vec::from_iter(nodes.map(|node| node["report"]["faults_version"].as_u64()))
        };
        let before = versions().into_iter().max().flatten();
        inject();
        wait_until("a node lacks the fault", || versions().iter().all(|it| *it > before));
    }

    /// Makes `node` contradict its votes, and writes until the cluster has the evidence.
    pub fn convict(&self, node: u64) {
        self.ok(&format!("chaos liar {node} --yes --equivocate --forget-votes"));
        wait_until("the liar is not convicted", || {
            self.ok("put convict it");
            self.status()["convicted"] == serde_json::json!([node])
        });
    }
}

fn merge(settings: &mut toml::Table, changes: toml::Table) {
    for (name, change) in changes {
        match (settings.get_mut(&name), change) {
            (Some(toml::Value::Table(section)), toml::Value::Table(inner)) => merge(section, inner),
            (_, value) => drop(settings.insert(name, value)),
        }
    }
}
