//! Requests with a user's password or token.

use serde_json::json;

use crate::support::etcd_client::Client;
use crate::support::http::{HttpClient, base64};
use crate::support::{Background, TestCluster, block_on, wait_until};

pub const DENIED: &str = "permission denied";
pub const NO_USER: &str = "user name is empty";
pub const INVALID_TOKEN: &str = "invalid auth token";

/// Returns a new token.
pub fn log_in(cluster: &TestCluster, user: &str) -> String {
    cluster.as_user(user).ok("auth token").trim().to_owned()
}

pub fn change_password(cluster: &TestCluster, user: &str) {
    let ended = cluster.as_user("root").run_with(&["user", "passwd", user], b"new");
    assert_eq!(ended.code, 0, "{user}: {}", ended.err);
}

/// Reads a key through a node's JSON gateway, and returns the response.
pub fn get_with(cluster: &TestCluster, node: u64, token: &str, key: &str) -> String {
    let gateway = HttpClient::at(&cluster.endpoint(node)).with_header("authorization", token);
    gateway.post("/v3/kv/range", &json!({ "key": base64(key) }).to_string()).body
}

/// Starts alice's watch of `app/`, and returns when it delivers events.
pub fn watch_as_alice(cluster: &TestCluster) -> Background {
    let watch = cluster.as_user("alice").spawn("watch app/ --prefix");
    wait_until("the watch delivers nothing", || {
        cluster.as_user("root").ok("put app/first seen");
        watch.output().contains("seen")
    });
    watch
}

/// Runs a test with a gRPC client of node 1.
pub fn over_grpc(cluster: &TestCluster, test: impl AsyncFnOnce(Client)) {
    block_on(async { test(Client::connect(&cluster.endpoint(1)).await).await });
}

/// Returns the files under the cluster's home that contain `text`.
pub fn files_with(cluster: &TestCluster, text: &str) -> String {
    cluster.shell(&format!("grep -rlaF -D skip -e '{text}' $KVRAFT_HOME")).out
}
