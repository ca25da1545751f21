//! Standalone nodes whose options differ from host to host.

use std::fs;

use crate::support::Home;
use crate::support::node_limit;
use crate::support::standalone_node::{CLIENT_PORT, PEER_PORT, StandaloneNode, new_host};
use crate::support::wait::wait_until;

pub struct StandaloneHosts {
    nodes: Vec<Option<StandaloneNode>>,
    /// In the order of the nodes' IDs.
    pub names: Vec<String>,
    /// Options of every node.
    options: Vec<String>,
    pub home: Home,
}

impl StandaloneHosts {
    /// Starts `count` nodes with these `settings` and further `options`.
    pub fn start(count: usize, settings: &str, options: &[&str]) -> StandaloneHosts {
        node_limit::reserve(count);
        let mut names = Vec::from_iter((0..count).map(|_| new_host()));
        names.sort();
        let peers = Vec::from_iter(names.iter().map(|name| format!("{name}:{PEER_PORT}")));
        let mut options = Vec::from_iter(options.iter().map(ToString::to_string));
        options.extend(["--peers".to_owned(), peers.join(",")]);
        let nodes = (0..count).map(|_| None).collect();
        let mut hosts = StandaloneHosts { nodes, names, options, home: Home::new() };
        (1..=count).for_each(|node| hosts.restart(node, settings));
        for node in 1..=count {
            let read = ["scan", "--count-only", "--endpoints", &hosts.endpoint(node)];
            wait_until("a node does not start", || hosts.home.run(&read).code == 0);
        }
        hosts
    }

    pub fn restart(&mut self, node: usize, settings: &str) {
        self.stop(node);
        let file = self.home.path().join(format!(".settings-{node}.toml"));
        fs::write(&file, settings).unwrap();
        let mut options = Vec::from_iter(self.options.iter().map(String::as_str));
        options.extend(["--settings", file.to_str().unwrap()]);
        let started = StandaloneNode::start(&self.home, &self.names[node - 1], &options);
        self.nodes[node - 1] = Some(started);
    }

    pub fn stop(&mut self, node: usize) {
        self.nodes[node - 1] = None;
    }

    pub fn endpoint(&self, node: usize) -> String {
        format!("{}:{CLIENT_PORT}", self.names[node - 1])
    }

    /// Returns the option that names only one node.
    pub fn option(&self, node: usize) -> String {
        format!("--endpoints {}", self.endpoint(node))
    }

    /// Returns the option that reaches each host's control socket, as ssh would.
    pub fn exec_option(&self) -> String {
        format!("--exec 'kvnode control --data {}/{{host}}'", self.home.path().display())
    }
}
