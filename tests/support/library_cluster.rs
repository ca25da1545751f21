//! Clusters of `kvraft::testing`, with the timings, the limit and the logs of the other tests.

use kvraft::testing::{Builder, Cluster};

use crate::support::{failure_logs, node_limit, timings};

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
    cluster
}
