//! Named clients, their faults, and `kvctl chaos test`.

mod calls;
mod chaos_test;
mod connections;
mod differential;
mod gate;
mod life_cycle;
mod watches;

use std::time::Duration;

use serde_json::Value;

use crate::support::etcd_client::{self, Client};
use crate::support::wait::eventually;
use crate::support::{TestCluster, block_on};

/// Time after which a call that must not be answered is given up.
const SILENCE: Duration = Duration::from_millis(200);

/// Returns the endpoints of the client `app`. The first call creates that client.
fn app_endpoints(cluster: &TestCluster) -> Vec<String> {
    cluster.ok("env --client app -o name").lines().map(str::to_owned).collect()
}

/// Runs `test` on a local cluster, with a connection of `app` to the first node.
fn with_app(nodes: u32, test: impl AsyncFnOnce(&TestCluster, Client)) {
    let (cluster, _) = etcd_client::cluster(nodes);
    block_on(async { test(&cluster, Client::connect(&app_endpoints(&cluster)[0]).await).await });
}

fn last_fault(cluster: &TestCluster) -> Value {
    cluster.json("chaos status")["client_faults"].as_array().unwrap().last().unwrap().clone()
}

/// Drives a call until the last fault has fired, and fails if it is answered meanwhile.
async fn unanswered<T: std::fmt::Debug>(cluster: &TestCluster, call: impl Future<Output = T>) {
    let mut call = std::pin::pin!(call);
    eventually("the fault does not fire", async || {
        let has_fired = last_fault(cluster)["fired"] != 0;
        tokio::time::timeout(SILENCE, &mut call).await.unwrap_err();
        has_fired.then_some(())
    })
    .await;
}
