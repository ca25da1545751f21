//! A node with several client threads behaves like one with a single thread.

use std::fs;

use kvraft_schema::pb::etcdserverpb as pb;
use tonic::Code;

use crate::support::etcd_client::{self, Client, watch_stream};
use crate::support::http::metric;
use crate::support::wait::eventually;
use crate::support::{Kind, TestCluster, block_on};

const THREADS: usize = 3;

fn start(nodes: u32, limits: &str) -> TestCluster {
    let builder = TestCluster::builder(Kind::Local, nodes).in_memory().limits(limits);
    builder.variable("KVRAFT_CLIENT_THREADS", THREADS).start()
}

/// Returns one client for each thread, because a connection goes to the thread with the fewest.
async fn connect_to_each_thread(cluster: &TestCluster, node: u64) -> Vec<Client> {
    etcd_client::connect(&vec![cluster.endpoint(node); THREADS]).await
}

fn count_client_threads(cluster: &TestCluster) -> usize {
    let pid = &cluster.status()["nodes"][0]["pid"];
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    let names = threads.filter_map(|task| fs::read_to_string(task.ok()?.path().join("comm")).ok());
    names.filter(|name| name.starts_with("client-")).count()
}

#[test]
fn every_thread_sees_a_write_as_soon_as_any_thread_has_reported_it() {
    let cluster = start(3, "watches=256");
    assert_eq!(count_client_threads(&cluster), THREADS);
    block_on(async {
        for node in [cluster.leader(), cluster.follower()] {
            let clients = connect_to_each_thread(&cluster, node).await;
            let mut watch = clients[0].watch(false).await.unwrap();
            watch.create_and_wait(watch_stream::key("k")).await;
            let assert_seen_by_all = async |revision| {
                for client in &clients {
                    let get = pb::RangeRequest { serializable: true, ..etcd_client::get("k") };
                    assert_eq!(client.range(get).await.unwrap().kvs[0].mod_revision, revision);
                }
            };
            for writer in clients.iter().cycle().take(150) {
                let write = async { assert_seen_by_all(writer.set("k", "v").await).await };
                let event = async { assert_seen_by_all(watch.revisions(1).await[0]).await };
                futures::join!(write, event);
            }
        }
    });
}

#[test]
fn the_threads_share_the_limits_and_metrics_of_their_node() {
    const LIMIT: usize = 256;
    let cluster = start(1, &format!("watches={LIMIT}"));
    let http = cluster.address(1, "http");
    block_on(async {
        let mut streams = Vec::new();
        for client in connect_to_each_thread(&cluster, 1).await {
            streams.push(client.watch(false).await.unwrap());
        }
        for number in 0..LIMIT {
            streams[number % THREADS].create_and_wait(watch_stream::key("k")).await;
        }
        assert_eq!(metric(&http, "kvraft_watch_watches"), LIMIT as f64);
        streams[0].create(watch_stream::key("k"));
        assert_eq!(streams[0].next().await.unwrap_err().code(), Code::Unavailable);
        drop(streams);
        let are_closed = async || (metric(&http, "kvraft_watch_watches") == 0.0).then_some(());
        eventually("closed watches still count", are_closed).await;
    });
}

#[test]
fn the_members_of_a_local_cluster_share_the_cores_by_default() {
    let cores = std::thread::available_parallelism().unwrap().get();
    for nodes in [1, 3] {
        let cluster = TestCluster::builder(Kind::Local, nodes).in_memory().without_starting();
        cluster.without_variable("KVRAFT_CLIENT_THREADS").ok(&format!("cluster up -n {nodes}"));
        let share = cores / nodes as usize;
        let expected = if share < 2 { 0 } else { share.min(8) };
        assert_eq!(count_client_threads(&cluster), expected, "{nodes} nodes on {cores} cores");
    }
}
