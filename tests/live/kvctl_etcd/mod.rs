//! kvctl's commands that use etcd's API, and its client.
//!
//! The tests of etcd's API run against kvraft nodes and against a real etcd, which implements all
//! of it and knows nothing of kvraft. `make test-system` fetches one.

mod choice;
mod client;
mod commands;
mod disasters;
mod doctor;
mod known_faults;
mod proxy;
mod real_etcd;
mod sidecar;
mod snapshots;
mod watching;

use crate::support::caller::Words;
use crate::support::{CommandOutput, TestCluster, decode_output, programs};

/// Runs etcdctl with time limits that suit a busy machine.
fn try_etcdctl(endpoint: &str, line: &str) -> CommandOutput {
    let mut command = programs::etcdctl(endpoint);
    command.args(["--dial-timeout=60s", "--command-timeout=60s"]).args(line.words());
    decode_output(command.output().unwrap())
}

/// Runs etcdctl at the first node. It must succeed.
#[track_caller]
fn etcdctl(cluster: &TestCluster, line: &str) -> String {
    let ended = try_etcdctl(&cluster.endpoint(1), line);
    assert_eq!(ended.code, 0, "{line}: {}", ended.err);
    ended.out
}
