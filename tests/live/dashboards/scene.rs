//! Monitored cluster under load, and the comparison of its dashboards with the truth.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::clients::{Clients, Experience};
use super::grafana::{Colour, DASHBOARDS, DEFAULT_RANGE, Grafana, Screen};
use super::hosts::Hosts;
use crate::support::node_limit;
use crate::support::prometheus::Prometheus;
use crate::support::wait::{wait_for, wait_until};
use crate::support::{CommandOutput, Home, decode_output};

/// Looks in a row that must be right, so that a state that the cluster only passes through does not
/// count. They are about a second apart.
const STEADY_LOOKS: u32 = 2;

/// Time range that soon excludes an incident that is over.
const SHORT_RANGE: Duration = Duration::from_secs(5);

/// Quota of every cluster. The load alone never fills it.
pub const QUOTA_BYTES: usize = 2 << 20;

/// Upper bound of the first bucket of etcd's request durations, in seconds.
const FINEST_BUCKET_OF_ETCD: f64 = 0.005;

pub const LATENCY_ALERTS: [&str; 2] = ["SlowCommit", "SlowFsync"];

/// Alerts that claim that clients cannot write.
const OUTAGE_ALERTS: [&str; 3] = ["KvraftNoLeader", "KvraftQuorumLost", "KvraftQuotaExhausted"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Local,
    Standalone,
    Etcd,
    Byzantine,
}

/// The numbers are those of the first tile's query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Ready = 2,
    Degraded = 1,
    NotReady = 0,
}

/// Ends a check with an error unless the condition holds.
macro_rules! require {
    ($condition:expr) => {
        let holds: bool = $condition;
        if !holds {
            return Err(format!("line {}: {}", line!(), stringify!($condition)));
        }
    };
}
pub(super) use require;

/// Everything that an operator and the clients see at one moment.
pub struct Look {
    pub overview: Screen,
    pub alerts: BTreeSet<String>,
    pub status: Value,
    pub clients: Experience,
}

impl Look {
    pub fn shows(&self, title: &str, text: &str, colour: Colour) -> bool {
        let tile = self.overview.tile(title);
        tile.text == text && tile.colour == colour
    }

    pub fn fires(&self, names: &[&str]) -> bool {
        names.iter().all(|name| self.alerts.contains(&format!("Kvraft{name}")))
    }

    /// Ignores the alerts about latency, which a busy machine causes for good reason.
    pub fn fires_only(&self, names: &[&str]) -> bool {
        let expected = [names, &LATENCY_ALERTS].concat();
        let mut firing = self.alerts.iter().map(|name| name.trim_start_matches("Kvraft"));
        self.fires(names) && firing.all(|name| expected.contains(&name))
    }

    pub fn names_the_leader(&self) -> bool {
        self.overview.tile("Leader").text == format!("node {}", self.status["leader"])
    }

    pub fn colour_of_errors(&self, name: &str) -> Option<Colour> {
        Some(self.overview.current("Errors", name)?.colour)
    }

    /// Checks that the first tile, the status, the clients and the alerts all tell of `health`.
    fn agree_on(&self, health: Health) -> Result<(), String> {
        let (text, colour) = match health {
            Health::Ready => ("ready", Colour::Green),
            Health::Degraded => ("degraded", Colour::Yellow),
            Health::NotReady => ("not ready", Colour::Red),
        };
        require!(self.status["health"] == text.replace(' ', "-"));
        require!(self.overview.0[0].title == "Health" && self.shows("Health", text, colour));
        if health == Health::NotReady {
            require!(self.clients.successes == 0 && self.clients.failures > 0);
        } else {
            require!(self.clients.successes > 0);
            require!(OUTAGE_ALERTS.iter().all(|name| !self.alerts.contains(*name)));
        }
        Ok(())
    }
}

pub struct Scene {
    pub kind: Kind,
    pub prometheus: Prometheus,
    grafana: Grafana,
    clients: Option<Clients>,
    endpoints: Vec<String>,
    /// Endpoint of each node.
    nodes: BTreeMap<u64, String>,
    /// False if there is no supervisor, or if no command may start a new one.
    is_supervised: bool,
    pub hosts: Option<Hosts>,
    pub home: Home,
}

impl Scene {
    /// Starts a cluster with its clients, and waits until the overview shows that all is well.
    pub fn start(kind: Kind, nodes: u32) -> Scene {
        // Prometheus and Grafana's library need as much time as a few nodes.
        node_limit::reserve(nodes as usize + 3);
        let home = Home::new();
        let is_supervised = kind != Kind::Standalone;
        let dashboards = if is_supervised {
            home.path().join("default/ops/dashboards")
        } else {
            Path::new(env!("CARGO_MANIFEST_DIR")).join("dashboards")
        };
        let grafana = Grafana::start(&dashboards);
        let mut hosts = start_cluster(&home, kind, nodes);
        let (endpoints, prometheus) = if let Some(hosts) = &mut hosts {
            (hosts.endpoints(), hosts.start_prometheus(&home))
        } else {
            home.ok("ops up --no-grafana --windows short");
            let endpoints = home.ok("env -o name").lines().map(String::from).collect();
            (endpoints, Prometheus::of_cluster(&home))
        };
        let clients = Some(Clients::start(&endpoints));
        let nodes = BTreeMap::new();
        let mut scene = Scene {
            kind,
            prometheus,
            grafana,
            clients,
            endpoints,
            nodes,
            is_supervised,
            hosts,
            home,
        };
        scene.expect_all_well();
        for node in scene.status()["nodes"].as_array().unwrap() {
            let endpoint = node["grpc"].as_str().unwrap_or_else(|| panic!("{node}"));
            scene.nodes.insert(node["node"].as_u64().unwrap(), endpoint.to_owned());
        }
        scene
    }

    /// Runs kvctl with the options that reach this cluster.
    pub fn run(&self, line: &str) -> CommandOutput {
        let mut command = self.home.command(&line.split(' ').collect::<Vec<_>>());
        if !self.is_supervised {
            command.args(["--endpoints", &self.endpoints.join(",")]);
        }
        if self.hosts.is_some() && line.starts_with("chaos") {
            let program = env!("CARGO_BIN_EXE_kvnode");
            let home = self.home.path().display();
            command.args(["--exec", &format!("'{program}' control --data '{home}/{{host}}'")]);
        }
        decode_output(command.output().unwrap())
    }

    pub fn ok(&self, line: &str) {
        let ended = self.run(line);
        assert_eq!(ended.code, 0, "{line}: {}{}", ended.out, ended.err);
    }

    /// Returns null if no node answers.
    pub fn status(&self) -> Value {
        serde_json::from_str(&self.run("cluster status -o json").out).unwrap_or_default()
    }

    pub fn leader(&self) -> u64 {
        wait_for(|| self.status()["leader"].as_u64().ok_or("no node leads"))
    }

    pub fn nodes_except(&self, node: u64) -> Vec<u64> {
        self.nodes.keys().copied().filter(|it| *it != node).collect()
    }

    /// Returns the name of a node's series.
    pub fn series(&self, node: u64) -> String {
        let label = self.hosts.as_ref().map(|hosts| hosts.label(&self.nodes[&node]));
        format!("node {}", label.unwrap_or(node.to_string()))
    }

    /// Kills a node, which stays down until the [repair](Scene::repair).
    pub fn kill(&mut self, node: u64) {
        match &mut self.hosts {
            Some(hosts) => hosts.kill(&self.nodes[&node]),
            None => self.ok(&format!("chaos kill {node} --yes")),
        }
    }

    /// Kills the supervisor, and returns the last status that it gave.
    pub fn kill_supervisor(&mut self) -> Value {
        let status = self.status();
        kill_process(&status["supervisor_pid"]);
        self.is_supervised = false;
        status
    }

    pub fn stop_clients(&mut self) {
        self.clients = None;
    }

    /// Starts what was killed, ends all faults, and waits until no dashboard shows a trace of them.
    pub fn repair(&mut self) {
        match &mut self.hosts {
            Some(hosts) => hosts.start_missing_nodes(&self.home),
            None => self.is_supervised = true,
        }
        wait_for(|| {
            let healed = self.run("chaos heal");
            if healed.code == 0 { Ok(()) } else { Err(healed.err) }
        });
        self.expect_all_well();
        self.expect_nothing_red();
    }

    pub fn show(&mut self, dashboard: &str) -> Screen {
        self.grafana.show(&self.prometheus, dashboard, DEFAULT_RANGE)
    }

    /// Waits until `check` holds, and stays so.
    #[track_caller]
    pub fn expect(&mut self, check: impl Fn(&Look) -> Result<(), String>) -> Look {
        self.hold(|_, look| check(look))
    }

    /// Like [`Scene::expect`], and everyone must agree on the `health` too.
    #[track_caller]
    pub fn expect_health(
        &mut self,
        health: Health,
        check: impl Fn(&Look) -> Result<(), String>,
    ) -> Look {
        self.hold(|scene, look| {
            look.agree_on(health)?;
            require!(scene.health_without_supervisor() == Some(health as i8));
            check(look)
        })
    }

    #[track_caller]
    fn hold(&mut self, check: impl Fn(&Scene, &Look) -> Result<(), String>) -> Look {
        let mut right_looks = 0;
        wait_for(|| {
            self.wait_for_new_scrape();
            let look = self.look();
            if let Err(problem) = check(self, &look) {
                right_looks = 0;
                let Look { overview, alerts, status, clients } = &look;
                let said = format!("{} {}", status["health"], status["problems"]);
                return Err(format!("{problem}\n{said}\n{clients:?}\n{alerts:?}{overview}"));
            }
            right_looks += 1;
            require!(right_looks >= STEADY_LOOKS);
            Ok(look)
        })
    }

    /// A look takes so much CPU time that it should not repeat the previous one.
    fn wait_for_new_scrape(&self) {
        let second = || self.prometheus.query("floor(max(timestamp(up)))")[0]["value"][1].clone();
        let before = second();
        wait_until("Prometheus does not scrape", || second() != before);
    }

    fn look(&mut self) -> Look {
        Look {
            overview: self.show("overview"),
            alerts: self.prometheus.firing(),
            status: self.status(),
            clients: self.clients.as_ref().map(Clients::experience).unwrap_or_default(),
        }
    }

    /// Returns the number that the first tile would get if the supervisor had died just now.
    fn health_without_supervisor(&self) -> Option<i8> {
        let overview = include_str!("../../../dashboards/overview.json");
        let overview: Value = serde_json::from_str(overview).unwrap();
        let query = overview["panels"][1]["targets"][0]["expr"].as_str().unwrap();
        let query = query.replace("$cluster", "default").replace("kvraft_supervisor_", "absent_");
        self.prometheus.query(&query)[0]["value"][1].as_str()?.parse().ok()
    }

    /// Waits until every tile of the overview shows a good value, and the alerts have cleared.
    fn expect_all_well(&mut self) {
        let nodes = self.endpoints.len().to_string();
        let kind = self.kind;
        self.expect_health(Health::Ready, |look| {
            require!(look.fires_only(&[]) && look.clients.failures == 0);
            // In a Byzantine cluster, the next proposer changes with each block.
            require!(kind == Kind::Byzantine || look.names_the_leader());
            require!(look.shows("Nodes up", &nodes, Colour::Green));
            require!(look.overview.tile("Term").number > Some(0.0));
            if kind == Kind::Standalone {
                require!(look.shows("Active faults", "no supervisor", Colour::Grey));
            } else {
                require!(look.shows("Active faults", "0", Colour::Green));
            }
            let requests = look.overview.tile("Requests").number.unwrap_or_default();
            require!((0.5..2.0).contains(&(requests / look.clients.per_second())));
            let p99 = look.overview.tile("p99 commit");
            // A quantile is only as exact as its bucket, whose upper bound is twice the lower one.
            let limit = 2.0 * look.clients.slowest.as_secs_f64() + FINEST_BUCKET_OF_ETCD;
            require!(p99.colour != Colour::Red && p99.number.is_some_and(|it| it <= limit));
            require!(look.colour_of_errors("refused") == Some(Colour::Green));
            require!(look.colour_of_errors("unknown") == Some(Colour::Green));
            Ok(())
        });
    }

    pub fn expect_nothing_red(&mut self) {
        for dashboard in DASHBOARDS {
            wait_for(|| {
                let red = self.grafana.show(&self.prometheus, dashboard, SHORT_RANGE).red();
                if red.is_empty() { Ok(()) } else { Err(format!("red on {dashboard}: {red:#?}")) }
            });
        }
    }
}

pub fn kill_process(pid: &Value) {
    kill(Pid::from_raw(pid.as_i64().unwrap() as i32), Signal::SIGKILL).unwrap();
}

/// Returns the hosts if the cluster is standalone.
fn start_cluster(home: &Home, kind: Kind, nodes: u32) -> Option<Hosts> {
    let quota = format!("quota = \"{}KiB\"", QUOTA_BYTES >> 10);
    let up = ["cluster", "up", "-n", &nodes.to_string()];
    match kind {
        Kind::Standalone => return Some(Hosts::start(home, nodes, &quota)),
        Kind::Local => home.up_with(nodes, &[&quota]),
        Kind::Byzantine => drop(home.ok(&[&up[..], &["--consensus", "bft"]].concat())),
        Kind::Etcd => {
            let program = std::env::var("ETCD").unwrap_or("etcd".into());
            let quota = format!("--etcd-flag=--quota-backend-bytes={QUOTA_BYTES}");
            home.ok(&[&up[..], &["--engine", "etcd", "--binary", &program, &quota]].concat());
        }
    }
    None
}
