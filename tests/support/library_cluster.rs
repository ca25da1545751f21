//! Clusters of `kvraft::testing`, with the timings, the limit and the logs of the other tests.

use kvraft::testing::{Builder, Cluster};

use crate::support::wait::TIMEOUT;
use crate::support::{failure_logs, first_leader, node_limit, timings};

pub fn start_cluster(nodes: u32) -> Cluster {
    start_cluster_with(nodes, |builder| builder)
}

pub fn start_cluster_with(nodes: u32, change: impl FnOnce(Builder) -> Builder) -> Cluster {
    node_limit::reserve(nodes as usize);
    let builder = Cluster::builder(nodes).configure(|config| {
        config.timings.election_timeout_min_millis = timings::ELECTION_TIMEOUT_MIN_MILLIS;
        config.timings.election_timeout_max_millis = timings::ELECTION_TIMEOUT_MAX_MILLIS;
        config.timings.heartbeat_millis = timings::HEARTBEAT_MILLIS;
    });
    let cluster = change(builder).start_without_waiting().unwrap();
    failure_logs::print_on_failure(cluster.home());
    cluster.wait_ready().unwrap();
    choose_first_leader(&cluster);
    cluster
}

fn choose_first_leader(cluster: &Cluster) {
    let Some(node) = first_leader::among(cluster.nodes().len()) else { return };
    let status = cluster.status().unwrap();
    if status.fault_model().capabilities().stable_leader && status.leader != Some(node) {
        let supervisor = cluster.block_on(cluster.supervisor()).unwrap();
        cluster.block_on(supervisor.transfer(Some(node), TIMEOUT)).unwrap();
        cluster.wait_ready().unwrap();
    }
}
