//! Rehearsals of the disasters that etcd's operators have, on the newest etcd.

mod drills;
mod external;
mod members;
mod restore;
mod upgrade;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use super::real_etcd::words;
use crate::support::Home;

fn newest_etcd() -> String {
    std::env::var("NEWEST_ETCD").expect("NEWEST_ETCD, which `make test-system` sets")
}

fn oldest_etcd() -> String {
    std::env::var("ETCD").expect("ETCD, which `make test-system` sets")
}

/// Starts three members of `etcd`, with one more flag.
fn three_members(etcd: &str, flag: &str) -> Home {
    let home = Home::new();
    home.ok(&format!("cluster up -n 3 --engine etcd --binary {etcd} --etcd-flag={flag}"));
    home
}

/// Returns a command of etcdctl whose time limits suit a busy machine.
fn etcdctl(endpoint: &str) -> Command {
    let mut command = crate::etcd::reference::etcdctl(endpoint);
    command.args(["--dial-timeout=60s", "--command-timeout=60s"]);
    command
}

fn nodes(home: &Home) -> Vec<Value> {
    home.json("cluster status")["nodes"].as_array().unwrap().clone()
}

fn node_directory(home: &Home, node: u64) -> PathBuf {
    home.path().join(format!("default/nodes/{node}"))
}

/// Process of etcd that a test runs without a supervisor. Dropping it kills it.
struct PlainEtcd(Child);

impl PlainEtcd {
    fn start(command: &mut Command, log: &Path) -> PlainEtcd {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(fs::File::create(log).unwrap());
        PlainEtcd(command.spawn().unwrap())
    }
}

impl Drop for PlainEtcd {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
