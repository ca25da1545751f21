//! Alerts about pending requests and too many connections.

use std::os::unix::net::UnixStream;
use std::time::Duration;

use kvraft_client::{Client, Options};
use kvraft_host::observe::ProcessStats;
use tokio::task::{spawn_blocking, spawn_local};

use super::alert;
use crate::support::prometheus::Prometheus;
use crate::support::{Kind, TestCluster, block_on};

#[test]
#[ignore = "needs Prometheus"]
fn pending_requests_fire_an_alert() {
    // A single node cannot lose its leadership, which would end the requests.
    let cluster = TestCluster::local(1);
    let prometheus = Prometheus::attach(&cluster);
    let endpoints = [cluster.address(1, "client").parse().unwrap()];
    let timeout = Duration::from_secs(60);
    let options = Options::default()
        .with_timeout(timeout)
        .with_attempt_timeout(timeout)
        .with_connect_timeout(timeout)
        .with_max_in_flight(200);
    let prometheus = block_on(async {
        let mut clients = Vec::new();
        for _ in 0..7 {
            let client = Client::connect(&endpoints, options.clone()).await.unwrap();
            client.put("opens", "the session").await.unwrap();
            clients.push(client);
        }
        // One sync outlasts the alert's window. Shorter ones empty the queue now and then, which
        // restarts the window.
        cluster.ok("chaos disk slow 1 15s");
        for client in clients.iter().cycle().take(clients.len() * options.max_in_flight) {
            let client = client.clone();
            spawn_local(async move { while client.put("key", "value").await.is_ok() {} });
        }
        let waiting = spawn_blocking(|| {
            prometheus.wait_for_alerts(&[alert::ManyRequestsPending]);
            prometheus
        });
        waiting.await.unwrap()
    });
    cluster.ok("chaos heal");
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn running_out_of_file_descriptors_fires_an_alert() {
    let cluster = TestCluster::builder(Kind::Local, 1).without_starting();
    let began = cluster.shell("ulimit -n 64; kvctl cluster up -n 1");
    assert_eq!(began.code, 0, "{}", began.err);
    let prometheus = Prometheus::attach(&cluster);
    let socket = cluster.node_directory(1).join("client.sock");
    let pid = cluster.json("cluster status")["nodes"][0]["pid"].as_u64().unwrap();
    let open = ProcessStats::of_process(pid as u32).unwrap().open_fds;
    // Two free descriptors are enough to accept a scrape, but not to read `/proc` for it.
    let connect = |_| crate::support::at_socket(&socket, UnixStream::connect).unwrap();
    let crowd: Vec<_> = (open..62).map(connect).collect();
    prometheus.wait_for_alerts(&[alert::FileDescriptors]);
    drop(crowd);
    prometheus.wait_until_clear();
}
