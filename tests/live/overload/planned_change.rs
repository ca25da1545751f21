//! A planned restart of a node is invisible to the clients of the others.

use std::cell::Cell;

use futures::future::join_all;

use crate::support::etcd_client::{self, Client};
use crate::support::wait::eventually;
use crate::support::{Kind, TestCluster, block_on, node_limit};

const WRITERS: usize = 64;

/// Restarts each node in turn while it leads.
fn restart_all_under_load(cluster: &TestCluster) {
    let addresses = etcd_client::addresses(cluster);
    for node in 1..=addresses.len() {
        if cluster.leader() != node as u64 {
            cluster.ok(&format!("leader transfer {node}"));
        }
        let mut others = addresses.clone();
        others.remove(node - 1);
        let written = Cell::new(0);
        let is_restarted = Cell::new(false);
        let write = async |number: usize| {
            let client = Client::connect(&others[number % others.len()]).await;
            let key = format!("{node}/{number}");
            let mut puts = 0;
            while !is_restarted.get() {
                client.set(&key, "v").await;
                puts += 1;
                written.update(|count| count + 1);
                let found = client.range(etcd_client::get(&key)).await.unwrap();
                assert_eq!(found.kvs[0].version, puts, "a put was lost or applied twice");
            }
        };
        let restart = async {
            eventually("write", async || (written.get() >= WRITERS).then_some(())).await;
            let caller = cluster.with_options("");
            let restart = move || caller.ok(&format!("node restart {node}"));
            tokio::task::spawn_blocking(restart).await.unwrap();
            is_restarted.set(true);
        };
        block_on(async { tokio::join!(join_all((0..WRITERS).map(write)), restart) });
        cluster.ok("cluster wait");
    }
}

#[test]
#[ignore = "slow"]
fn a_rolling_restart_fails_no_request_at_another_node() {
    node_limit::reserve_a_core();
    let cluster = TestCluster::builder(Kind::Local, 3).steady_leader().start();
    cluster.ok("chaos delay 5ms --for 1h");
    restart_all_under_load(&cluster);
}

#[test]
#[ignore = "slow"]
fn the_same_holds_for_five_nodes_with_fixed_timeouts() {
    node_limit::reserve_a_core();
    let builder = TestCluster::builder(Kind::Local, 5).steady_leader();
    restart_all_under_load(&builder.options("--timeouts fixed").start());
}
