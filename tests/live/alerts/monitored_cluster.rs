//! Cluster with Prometheus, and helpers that wait for its alerts.

use std::process::{Child, Stdio};

use crate::support::prometheus::Prometheus;
use crate::support::wait::{wait_for, wait_until};
use crate::support::{Home, TestCluster};

pub struct MonitoredCluster {
    pub home: Home,
    pub prometheus: Prometheus,
}

/// Clients that run until this value is dropped.
pub struct Load(Child);

impl Drop for Load {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl MonitoredCluster {
    pub fn cluster(home: Home, nodes: usize) -> MonitoredCluster {
        home.ok("ops up --no-grafana --windows short");
        let prometheus = Prometheus::of_cluster(&home);
        wait_until("Prometheus does not scrape every target", || {
            prometheus.healthy().len() > nodes
        });
        MonitoredCluster { home, prometheus }
    }

    pub fn of(nodes: u32) -> MonitoredCluster {
        MonitoredCluster::cluster(TestCluster::local(nodes), nodes as usize)
    }

    pub fn ok(&self, line: &str) -> String {
        self.home.ok(&line.split(' ').collect::<Vec<_>>())
    }

    pub fn leader(&self) -> u64 {
        self.home.leader()
    }

    pub fn follower(&self) -> u64 {
        let leader = self.leader();
        (1..).find(|id| *id != leader).unwrap()
    }

    /// Starts clients that put keys.
    pub fn load(&self, clients: u32) -> Load {
        let clients = clients.to_string();
        let bench = ["bench", "--clients", &clients, "--duration", "10m"];
        let arguments = [&bench[..], &["--timeout", "1s"]].concat();
        let mut command = self.home.command(&arguments);
        Load(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }

    /// Waits until all of these alerts fire.
    pub fn wait_for_alerts(&self, names: &[&str]) {
        let full = |name: &&str| format!("Kvraft{name}");
        self.wait(|firing| {
            let missing = names.iter().filter(|name| !firing.contains(&full(name)));
            let missing: Vec<_> = missing.collect();
            (!missing.is_empty()).then(|| format!("these do not fire: {missing:?}"))
        });
    }

    /// Waits until no alert fires.
    pub fn wait_until_clear(&self) {
        self.wait(|firing| (!firing.is_empty()).then(|| "these do not clear".to_owned()));
    }

    fn wait(&self, problem: impl Fn(&std::collections::BTreeSet<String>) -> Option<String>) {
        wait_for(|| {
            let firing = self.prometheus.firing();
            problem(&firing).map_or(Ok(()), |it| Err(format!("{it}; firing: {firing:?}")))
        })
    }
}
