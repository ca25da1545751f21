//! Alerts about pending requests and too many connections.

use std::os::unix::net::UnixStream;
use std::time::Duration;

use kvraft::client::{Client, Options};
use tokio::task::{LocalSet, spawn_blocking, spawn_local};

use crate::alerts::monitored_cluster::MonitoredCluster;
use crate::support::{Home, decode_output};

#[test]
#[ignore = "needs Prometheus"]
fn pending_requests_fire_an_alert() {
    // A single node cannot lose its leadership, which would end the requests.
    let it = MonitoredCluster::of(1);
    let status = it.home.json("cluster status");
    let endpoints = [status["nodes"][0]["client"].as_str().unwrap().parse().unwrap()];
    let timeout = Duration::from_secs(60);
    let options =
        Options { timeout, attempt_timeout: timeout, connect_timeout: timeout, max_in_flight: 200 };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let it = LocalSet::new().block_on(&runtime, async {
        let mut clients = Vec::new();
        for _ in 0..7 {
            let client = Client::connect(&endpoints, options.clone()).await.unwrap();
            client.put("opens", "the session").await.unwrap();
            clients.push(client);
        }
        // One sync outlasts the alert's window. Shorter ones empty the queue now and then, which
        // restarts the window.
        it.ok("chaos disk slow 1 15s");
        for client in clients.iter().cycle().take(clients.len() * options.max_in_flight) {
            let client = client.clone();
            spawn_local(async move { while client.put("key", "value").await.is_ok() {} });
        }
        let waiting = spawn_blocking(|| {
            it.wait_for_alerts(&["ManyRequestsPending"]);
            it
        });
        waiting.await.unwrap()
    });
    it.ok("chaos heal");
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn running_out_of_file_descriptors_fires_an_alert() {
    let home = Home::new();
    let up = home.command("cluster up -n 1");
    let mut limited = std::process::Command::new("sh");
    limited.args(["-c", "ulimit -n 64; exec \"$@\"", "sh"]).arg(up.get_program());
    limited.args(up.get_args()).env("KVRAFT_HOME", home.path());
    let began = decode_output(limited.output().unwrap());
    assert_eq!(began.code, 0, "{}", began.err);
    let it = MonitoredCluster::cluster(home, 1);
    let socket = it.home.path().join("default/nodes/1/client.sock");
    let crowd: Vec<_> = (0..32).map(|_| UnixStream::connect(&socket).unwrap()).collect();
    it.wait_for_alerts(&["FileDescriptors"]);
    drop(crowd);
    it.wait_until_clear();
}
