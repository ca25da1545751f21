//! Every setting of the catalog, changed on a running cluster.

use std::fs;

use serde_json::Value;

use crate::support::{TestCluster, wait_until};

/// These never change, or have a test of their own because they need more than a restart.
const OTHERS: [&str; 10] = [
    "regions",
    "round_trips",
    "name",
    "id",
    "nodes",
    "consensus",
    "transport",
    "tls.mode",
    "tls.client_certificates",
    "timings.lease_clock_error_millis",
];

fn other_value(cluster: &TestCluster, key: &str, value: &Value) -> String {
    let name = key.rsplit('.').next().unwrap();
    match (name, value) {
        (_, Value::Bool(is_set)) => (!is_set).to_string(),
        (_, Value::Number(number)) => (number.as_u64().unwrap() + 1).to_string(),
        ("metrics_token_file" | "jwt_key", _) => cluster.file(name),
        ("durability", _) => "fsync-drop-unsynced".to_owned(),
        ("log_format", _) => "json".to_owned(),
        ("history" | "level", _) => "all".to_owned(),
        ("timeouts", _) => "fixed".to_owned(),
        ("lowered_limits", _) => "calls=256".to_owned(),
        ("threads", _) => "2".to_owned(),
        ("gateway_errors", _) => "3.6".to_owned(),
        ("quota", _) => "1GiB".to_owned(),
        ("allowed_origins", _) => "http://localhost:3000".to_owned(),
        ("allowed_hosts", _) => "kv.example".to_owned(),
        _ => "100000".to_owned(),
    }
}

/// Returns the settings that a node got at its start.
fn start_of(cluster: &TestCluster, node: u64) -> String {
    fs::read_to_string(cluster.node_directory(node).join("node.toml")).unwrap()
}

#[test]
#[ignore = "needs OpenSSL"]
fn every_setting_is_pending_exactly_until_the_node_has_it() {
    let cluster = TestCluster::local(1);
    fs::write(cluster.file("metrics_token_file"), "a-token-of-more-than-sixteen-bytes").unwrap();
    let key_file = cluster.file("jwt_key");
    assert_eq!(cluster.shell(&format!("openssl genpkey -algorithm ed25519 >'{key_file}'")).code, 0);
    let mut catalog = cluster.json("config")["settings"].as_array().unwrap().clone();
    catalog.retain(|setting| !OTHERS.contains(&setting["key"].as_str().unwrap()));
    assert!(catalog.len() > 30, "{catalog:?}");
    for setting in catalog {
        let key = setting["key"].as_str().unwrap();
        let before = start_of(&cluster, 1);
        let edit = format!("{key}={}", other_value(&cluster, key, &setting["value"]));
        let needs_restart = cluster.json(&["config", "set", &edit])["needs_restart"] == true;
        let pending = || cluster.status()["pending_settings"].as_array().unwrap().clone();
        assert_eq!(pending().contains(&key.into()), needs_restart, "{key}");
        cluster.ok("cluster restart --yes");
        assert_eq!(start_of(&cluster, 1) != before, needs_restart, "{key}");
        assert_eq!(pending(), [] as [Value; 0], "{key}");
    }
}

#[test]
fn a_setting_reaches_all_nodes_while_clients_write() {
    let cluster = TestCluster::local(3);
    let records = String::from_iter((0..100_000).map(|key| format!("k/{key},1\n")));
    fs::write(cluster.file("records"), records).unwrap();
    let import =
        cluster.spawn(&["import", &cluster.file("records"), "--rate", "100", "--batch", "1"]);
    let count = || cluster.eventually_ok("scan --count-only").trim().parse::<u64>().unwrap();
    wait_until("the import begins", || count() > 0);
    cluster.ok("config set quota=3GiB");
    cluster.ok("cluster restart");
    for node in 1..=3 {
        assert!(start_of(&cluster, node).contains("3GiB"));
    }
    let before = count();
    wait_until("the import continues", || count() > before);
    drop(import);
}
