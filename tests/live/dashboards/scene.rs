//! Load on a monitored cluster, and the comparison of its dashboards with the truth.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use super::grafana::{Colour, DASHBOARDS, DEFAULT_RANGE, Grafana, Screen, panel_of};
use crate::support::background::kill_process;
use crate::support::prometheus::{Prometheus, host_label};
use crate::support::steady_clients::{Clients, Experience};
use crate::support::{Caller, Kind, TestCluster, node_limit, wait_for, wait_until};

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
const OUTAGE_ALERTS: [&str; 4] =
    ["KvraftNotReady", "KvraftNoLeader", "KvraftQuorumLost", "KvraftQuotaExhausted"];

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

    /// `count` has the form `3 of 5`.
    pub fn counts_healthy(&self, count: &str) -> bool {
        self.overview.tile("Healthy nodes").name == count
    }

    /// True if the tile and the timeline both have this word for the series of a node.
    pub fn calls(&self, series: &str, state: &str) -> bool {
        let says = |title| self.overview.current(title, series).is_some_and(|it| it.text == state);
        says("Nodes") && says("Node states")
    }

    pub fn diagnoses(&self, row: &str) -> bool {
        self.overview.rows("Diagnosis").iter().any(|shown| shown.starts_with(row))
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
            require!(self.fires(&["NotReady"]));
        } else {
            require!(self.clients.successes > 0);
            require!(OUTAGE_ALERTS.iter().all(|name| !self.alerts.contains(*name)));
        }
        let alerts = self.overview.rows("Alerts");
        require!(self.alerts.iter().all(|name| alerts.contains(&format!("{name} firing"))));
        Ok(())
    }

    /// Checks that the overview repeats the status of a supervisor.
    fn agree_on_diagnosis(&self) -> Result<(), String> {
        let list = |name: &str| self.status[name].as_array().unwrap().iter();
        let rows = self.overview.rows("Diagnosis").join("\n");
        // The dashboard cannot know which cluster the reader's shell has selected.
        let rows = rows.replace(" --name default", "");
        let parts = list("diagnosis").take(1).chain(list("remedy"));
        require!(parts.map(|part| part.as_str().unwrap()).all(|part| rows.contains(part)));
        let of_problems = list("problems").flat_map(|problem| problem["nodes"].as_array().unwrap());
        let affected = Vec::from_iter(of_problems.chain(list("convicted")));
        for node in list("nodes").map(|state| &state["node"]) {
            require!(self.calls(&format!("node {node}"), "healthy") != affected.contains(&node));
        }
        Ok(())
    }
}

/// Starts a cluster that a [`Scene`] can watch.
pub fn start_cluster(kind: Kind, nodes: u32) -> TestCluster {
    node_limit::reserve_monitored_cluster(kind, nodes);
    TestCluster::builder(kind, nodes).quota(QUOTA_BYTES).start()
}

pub fn inject(cluster: &TestCluster, fault: &str) {
    cluster.ok(&format!("chaos {fault} --yes {}", cluster.ssh_option()));
}

/// Kills a node, which stays down until the [repair](Scene::repair).
pub fn kill(cluster: &mut TestCluster, node: u64) {
    if cluster.kind.is_supervised() {
        inject(cluster, &format!("kill {node}"));
    } else {
        cluster.host(node).kill();
    }
}

/// Everyone who watches a cluster.
pub struct Scene {
    pub prometheus: Prometheus,
    grafana: Grafana,
    clients: Option<Clients>,
    /// Asks for the status.
    operator: Caller,
    kind: Kind,
    has_supervisor: bool,
    endpoints: Vec<String>,
}

impl Scene {
    /// Starts Prometheus and the clients, and waits until the overview shows that all is well.
    pub fn attach(cluster: &TestCluster) -> Scene {
        let dashboards = if cluster.kind.is_supervised() {
            cluster.path().join("default/ops/dashboards")
        } else {
            Path::new(env!("CARGO_MANIFEST_DIR")).join("dashboards")
        };
        let endpoints = cluster.endpoints();
        let mut scene = Scene {
            grafana: Grafana::start(&dashboards),
            prometheus: Prometheus::attach(cluster),
            clients: Some(Clients::start(cluster.kind, &endpoints)),
            operator: Caller::clone(cluster),
            kind: cluster.kind,
            has_supervisor: cluster.kind.is_supervised(),
            endpoints,
        };
        scene.expect_all_well();
        scene
    }

    pub fn nodes_except(&self, node: u64) -> Vec<u64> {
        (1..=self.endpoints.len() as u64).filter(|it| *it != node).collect()
    }

    /// Returns the name of a node's series.
    pub fn series(&self, node: u64) -> String {
        let label = if self.kind.is_supervised() { node.to_string() } else { host_label(node) };
        format!("node {label}")
    }

    /// Kills the supervisor, and returns the last status that it gave.
    pub fn kill_supervisor(&mut self) -> Value {
        let status = self.operator.status();
        kill_process(&status["supervisor_pid"]);
        self.has_supervisor = false;
        // Without endpoints, the next look would start a new supervisor.
        self.operator = self.operator.with_variable("KVRAFT_ENDPOINTS", self.endpoints.join(","));
        status
    }

    pub fn stop_clients(&mut self) {
        self.clients = None;
    }

    /// Starts what was killed, ends all faults, and waits until no dashboard shows a trace of them.
    pub fn repair(&mut self, cluster: &mut TestCluster) {
        self.operator = Caller::clone(cluster);
        self.has_supervisor = self.kind.is_supervised();
        cluster.start_missing_nodes();
        cluster.eventually_ok(&format!("chaos heal {}", cluster.ssh_option()));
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
            if scene.has_supervisor {
                look.agree_on_diagnosis()?;
            } else {
                require!(look.overview.rows("Diagnosis").is_empty());
            }
            require!(scene.health_without_supervisor() == Some(health as i8));
            check(look)
        })
    }

    #[track_caller]
    fn hold(&mut self, check: impl Fn(&Scene, &Look) -> Result<(), String>) -> Look {
        let mut right_looks = 0;
        let mut last_problem = String::new();
        wait_for(|| {
            self.wait_for_new_scrape();
            let look = self.look();
            if let Err(problem) = check(self, &look) {
                right_looks = 0;
                let Look { overview, alerts, status, clients } = &look;
                let said = format!("{} {}", status["health"], status["problems"]);
                last_problem = format!("{problem}\n{said}\n{clients:?}\n{alerts:?}{overview}");
                return Err(last_problem.clone());
            }
            right_looks += 1;
            if right_looks < STEADY_LOOKS {
                return Err(format!("the state does not last; it was:\n{last_problem}"));
            }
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
            status: self.operator.status(),
            clients: self.clients.as_ref().map(Clients::experience).unwrap_or_default(),
        }
    }

    /// Returns the number that the first tile would get if the supervisor had died just now.
    fn health_without_supervisor(&self) -> Option<i8> {
        let tile = panel_of("overview", "stat", "Health");
        let query = tile["targets"][0]["expr"].as_str().unwrap();
        let query = query.replace("$cluster", "default").replace("kvraft_supervisor_", "absent_");
        self.prometheus.query(&query)[0]["value"][1].as_str()?.parse().ok()
    }

    /// Waits until every tile of the overview shows a good value, and the alerts have cleared.
    fn expect_all_well(&mut self) {
        let all = format!("{0} of {0}", self.endpoints.len());
        let kind = self.kind;
        self.expect_health(Health::Ready, |look| {
            require!(look.fires_only(&[]) && look.clients.failures == 0);
            // A Byzantine cluster has no such tile, because its nodes propose in turn.
            require!(kind == Kind::Byzantine || look.names_the_leader());
            require!(look.counts_healthy(&all));
            require!(look.overview.panel("Nodes").iter().all(|node| node.colour == Colour::Green));
            require!(!look.diagnoses("fault") && !look.diagnoses("next"));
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
