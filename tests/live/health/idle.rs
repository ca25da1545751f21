//! The probes of an idle cluster write nothing.

use std::time::{Duration, Instant};

use super::assert_health;
use crate::support::{Kind, TestCluster, wait_for, wait_until};

/// Time in which each node probes twice.
const TWO_PROBES: Duration = Duration::from_secs(11);

fn last_indexes(cluster: &TestCluster) -> Vec<u64> {
    let status = cluster.status();
    let nodes = status["nodes"].as_array().unwrap().iter();
    nodes.filter_map(|node| node["report"]["last_index"].as_u64()).collect()
}

crate::on_kinds!(an_idle_cluster_writes_nothing: local = "slow", byzantine, etcd = "needs etcd");
fn an_idle_cluster_writes_nothing(kind: Kind) {
    let cluster = match kind {
        // A read here takes longer than a view may.
        Kind::Byzantine => TestCluster::builder(kind, 4).default_timings().start(),
        _ => TestCluster::builder(kind, 3).steady_leader().start(),
    };
    assert_health(&cluster, "", "ready", "at the start");
    // The writes of the start may still be under way, but a probe would spoil every attempt.
    wait_for(|| {
        let before = last_indexes(&cluster);
        cluster.ok("chaos delay 100ms");
        let began = Instant::now();
        wait_until("the time stands still", || began.elapsed() > TWO_PROBES);
        let after = last_indexes(&cluster);
        // On such links, Simplex follows any write with empty blocks until they are fast again.
        cluster.ok("chaos heal");
        let mut last = None;
        wait_until("the log still grows", || {
            let indexes = last_indexes(&cluster);
            last.replace(indexes.clone()) == Some(indexes)
        });
        (before == after && !after.is_empty()).then_some(()).ok_or(format!("{before:?} {after:?}"))
    });
}
