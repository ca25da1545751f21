//! Standalone cluster, and a Prometheus as its operator would run it.
//!
//! Unlike that of `kvctl ops up`, this one finds values of the last five minutes, and its targets
//! are named after their hosts and not after the nodes' IDs.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Child;

use kvraft::supervisor::monitoring::alert_windows::shortened;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use super::session::in_own_session;
use crate::support::Home;
use crate::support::prometheus::Prometheus;
use crate::support::standalone_node::{
    CLIENT_PORT, HTTP_PORT, PEER_PORT, StandaloneNode, new_host,
};
use crate::support::wait::wait_until;

const PROMETHEUS_PORT: u16 = HTTP_PORT + 1;

pub struct Hosts {
    names: Vec<String>,
    running: BTreeMap<String, StandaloneNode>,
    prometheus: Option<Child>,
}

impl Hosts {
    /// `settings` is the text of the nodes' file of settings.
    pub fn start(home: &Home, count: u32, settings: &str) -> Hosts {
        fs::write(home.path().join("settings.toml"), settings).unwrap();
        let names = (0..count).map(|_| new_host()).collect();
        let mut hosts = Hosts { names, running: BTreeMap::new(), prometheus: None };
        hosts.start_missing_nodes(home);
        hosts
    }

    fn addresses(&self, port: u16) -> Vec<String> {
        self.names.iter().map(|name| format!("{name}:{port}")).collect()
    }

    pub fn endpoints(&self) -> Vec<String> {
        self.addresses(CLIENT_PORT)
    }

    /// Returns the label `node` of the host with this endpoint.
    pub fn label(&self, endpoint: &str) -> String {
        let position = self.endpoints().iter().position(|it| it == endpoint).unwrap();
        format!("host-{}", char::from(b'a' + position as u8))
    }

    pub fn start_missing_nodes(&mut self, home: &Home) {
        let peers = self.addresses(PEER_PORT).join(",");
        let settings = home.path().join("settings.toml");
        let arguments = ["--peers", &peers, "--settings", settings.to_str().unwrap()];
        for name in &self.names {
            let start = || {
                let kvnode = in_own_session(env!("CARGO_BIN_EXE_kvnode"));
                StandaloneNode::start_as(kvnode, home, name, &arguments)
            };
            self.running.entry(name.clone()).or_insert_with(start);
        }
    }

    pub fn kill(&mut self, endpoint: &str) {
        let (name, _) = endpoint.split_once(':').unwrap();
        self.running.remove(name).unwrap();
    }

    /// Starts Prometheus, with the data of its earlier runs.
    pub fn start_prometheus(&mut self, home: &Home) -> Prometheus {
        let directory = home.path().join(".prometheus");
        self.write_configuration(&directory);
        let address = format!("{}:{PROMETHEUS_PORT}", self.names[0]);
        let mut command =
            in_own_session(std::env::var("PROMETHEUS").unwrap_or("prometheus".into()));
        command.current_dir(directory).arg(format!("--web.listen-address={address}"));
        command.args(["--config.file=config.yml", "--storage.tsdb.path=data", "--log.level=error"]);
        self.prometheus = Some(command.spawn().unwrap());
        wait_until("Prometheus does not start", || is_ready(&address).unwrap_or(false));
        Prometheus { address }
    }

    pub fn stop_prometheus(&mut self) {
        let Some(mut prometheus) = self.prometheus.take() else { return };
        let _ = kill(Pid::from_raw(prometheus.id() as i32), Signal::SIGTERM);
        let _ = prometheus.wait();
    }

    fn write_configuration(&self, directory: &Path) {
        fs::create_dir_all(directory).unwrap();
        let rule_files = ["rules.yml", "alerts.yml"];
        for name in rule_files {
            let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("ops/prometheus").join(name);
            let rules = shortened(&fs::read_to_string(shipped).unwrap());
            fs::write(directory.join(name), rules).unwrap();
        }
        let target = |(metrics, endpoint): (String, String)| {
            let labels = json!({ "cluster": "default", "node": self.label(&endpoint) });
            json!({ "targets": [metrics], "labels": labels })
        };
        let targets = self.addresses(HTTP_PORT).into_iter().zip(self.endpoints()).map(target);
        let config = json!({
            "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
            "rule_files": rule_files,
            "scrape_configs": [{
                "job_name": "kvraft-node",
                "static_configs": Vec::from_iter(targets),
            }],
        });
        fs::write(directory.join("config.yml"), config.to_string()).unwrap();
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        self.stop_prometheus();
    }
}

fn is_ready(address: &str) -> std::io::Result<bool> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(b"GET /-/ready HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.starts_with("HTTP/1.0 200"))
}
