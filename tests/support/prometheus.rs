//! The Prometheus of a cluster.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use kvraft_supervisor::monitoring::alert_windows::shortened;
use serde_json::{Value, json};

use super::cluster::hosts::{Host, free_address};
use super::http::HttpClient;
use super::programs::{in_own_session, tool};
use super::{Background, Home, TestCluster, wait_for, wait_until};

/// Running Prometheus server.
pub struct Prometheus {
    pub address: String,
    /// `None` if a supervisor runs it.
    pub process: Option<Background>,
}

impl Prometheus {
    /// Starts Prometheus with short windows for alerts. Under a supervisor, it also waits until
    /// each target is up.
    pub fn attach(cluster: &TestCluster) -> Prometheus {
        if !cluster.kind.is_supervised() {
            return Prometheus::for_hosts(cluster);
        }
        cluster.ok("ops up --no-grafana --windows short");
        let prometheus = Prometheus::of_cluster(cluster);
        let nodes = cluster.endpoints().len();
        wait_until("Prometheus lacks a target", || prometheus.healthy().len() > nodes);
        prometheus
    }

    /// Returns the server that `kvctl ops up` has started.
    pub fn of_cluster(home: &Home) -> Prometheus {
        let status = home.json("ops status");
        let all = status["side_cars"].as_array().unwrap();
        let it = all.iter().find(|it| it["name"] == "prometheus").unwrap();
        Prometheus { address: it["address"].as_str().unwrap().to_owned(), process: None }
    }

    /// Starts Prometheus as an operator would, with the data of its earlier runs. Unlike that of
    /// `kvctl ops up`, it finds values of the last five minutes.
    fn for_hosts(cluster: &TestCluster) -> Prometheus {
        let directory = cluster.path().join(".prometheus");
        write_configuration(&directory, &cluster.hosts);
        let address = free_address();
        let mut command = in_own_session(tool("prometheus"));
        command.current_dir(&directory).arg(format!("--web.listen-address={address}"));
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
        let process = Background::start_logging(command, &directory.join("prometheus.log"));
        wait_until("Prometheus does not start", || {
            HttpClient::at(&address).send("GET", "/-/ready", "").is_ok_and(|it| it.status == 200)
        });
        Prometheus { address, process: Some(process) }
    }

    /// Sends a GET request, and returns the field `data` of the response.
    pub fn get(&self, path: &str) -> Value {
        let body = HttpClient::at(&self.address).get(path).json();
        assert_eq!(body["status"], "success", "{path}: {body}");
        body["data"].clone()
    }

    /// Runs an instant query, and returns its `result`.
    pub fn query(&self, expression: &str) -> Value {
        let escaped: String = expression.bytes().map(|byte| format!("%{byte:02X}")).collect();
        self.get(&format!("/api/v1/query?query={escaped}"))["result"].clone()
    }

    /// Returns the targets that are up: node ids, and `supervisor`.
    pub fn healthy(&self) -> BTreeSet<String> {
        let targets = self.get("/api/v1/targets?state=active");
        let active = targets["activeTargets"].as_array().unwrap().iter();
        let up = active.filter(|target| target["health"] == "up");
        up.map(|it| it["labels"]["node"].as_str().unwrap_or("supervisor").to_owned()).collect()
    }

    /// Returns the names of the firing alerts.
    pub fn firing(&self) -> BTreeSet<String> {
        self.firing_with(|_| true)
    }

    /// Returns the names of the firing alerts that wake someone up.
    pub fn pages(&self) -> BTreeSet<String> {
        self.firing_with(|labels| labels["severity"] == "page")
    }

    fn firing_with(&self, is_wanted: impl Fn(&Value) -> bool) -> BTreeSet<String> {
        let alerts = self.get("/api/v1/alerts");
        let all = alerts["alerts"].as_array().unwrap().iter();
        let firing = all.filter(|alert| alert["state"] == "firing" && is_wanted(&alert["labels"]));
        firing.map(|alert| alert["labels"]["alertname"].as_str().unwrap().to_owned()).collect()
    }

    /// Waits until all of these alerts fire. The names lack the prefix `Kvraft`.
    #[track_caller]
    pub fn wait_for_alerts(&self, names: &[&str]) {
        wait_for(|| match self.firing() {
            firing if names.iter().all(|name| firing.contains(&format!("Kvraft{name}"))) => Ok(()),
            firing => Err(format!("{names:?} must fire, but these do: {firing:?}")),
        });
    }

    /// Waits until no alert fires.
    #[track_caller]
    pub fn wait_until_clear(&self) {
        wait_for(|| match self.firing() {
            firing if firing.is_empty() => Ok(()),
            firing => Err(format!("these do not clear: {firing:?}")),
        });
    }
}

/// Returns the label `node` of a host. Operators name targets after hosts, and not after IDs.
pub fn host_label(node: u64) -> String {
    format!("host-{}", char::from(b'a' + node as u8 - 1))
}

fn write_configuration(directory: &Path, hosts: &[Host]) {
    fs::create_dir_all(directory).unwrap();
    let rule_files = ["rules.yml", "alerts.yml"];
    for name in rule_files {
        let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("ops/prometheus").join(name);
        fs::write(directory.join(name), shortened(&fs::read_to_string(shipped).unwrap())).unwrap();
    }
    let targets = (1..).zip(hosts).map(|(node, host)| {
        let labels = json!({ "cluster": "default", "node": host_label(node) });
        json!({ "targets": [host.http], "labels": labels })
    });
    let job = json!({ "job_name": "kvraft-node", "static_configs": Vec::from_iter(targets) });
    let config = json!({
        "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
        "rule_files": rule_files,
        "scrape_configs": [job],
    });
    fs::write(directory.join("prometheus.yml"), config.to_string()).unwrap();
}
