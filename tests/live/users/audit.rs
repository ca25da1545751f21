//! The audit log.

use serde_json::{Value, json};

use super::logins::{DENIED, NO_USER, files_with, get_with, log_in};
use crate::support::TestCluster;

fn records(cluster: &TestCluster, options: &str) -> Vec<Value> {
    let lines = cluster.ok(&format!("audit -n 1000 -o json {options}"));
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns the user, protocol, action, targets and decision of each record but the logins.
fn summaries(records: &[Value]) -> Vec<Value> {
    let others = records.iter().filter(|it| it["action"] != "Authenticate");
    others
        .map(|it| json!([it["user"], it["api"], it["action"], it["targets"], it["allowed"]]))
        .collect()
}

#[test]
#[ignore = "slow"]
fn the_audit_log_says_who_did_what_from_where_and_never_a_value() {
    let cluster = TestCluster::local(3).with_users();
    cluster.as_user("alice").ok("put app/k Wertsache");
    cluster.as_user("alice").ok("get app/k");
    cluster.as_user("alice").fails(1, "put other Wertsache", DENIED);
    assert!(get_with(&cluster, 2, &log_in(&cluster, "alice"), "other").contains(DENIED));
    cluster.fails(1, "get app/k", NO_USER);
    let mistaken = cluster.with_variable("KVRAFT_USER", "alice:wrong");
    mistaken.fails(1, "get app/k", "authentication failed");
    cluster.as_user("alice").fails(1, "auth disable", DENIED);
    cluster.as_user("root").ok("user revoke-role alice app");
    cluster.in_directory(cluster.path()).ok("snapshot save backup.snap");
    cluster.ok("cluster down");

    let of_alice = records(&cluster, "--user alice");
    let expected = [
        json!(["alice", "native", "Put", ["app/k"], true]),
        json!(["alice", "native", "Put", ["other"], false]),
        json!(["alice", "json", "Range", ["other"], false]),
        json!(["alice", "grpc", "AuthDisable", [], false]),
    ];
    assert_eq!(summaries(&of_alice), expected);
    let puts: Vec<_> = of_alice.iter().filter(|it| it["action"] == "Put").collect();
    assert!(puts[0]["index"].as_u64().unwrap() < puts[1]["index"].as_u64().unwrap());
    assert!(puts[0]["from"].as_str().unwrap().starts_with("uid "));
    assert!(of_alice.last().unwrap()["from"].as_str().unwrap().starts_with("127.0.0.1:"));

    let denied = records(&cluster, "--denied");
    assert!(summaries(&denied).contains(&json!([null, "native", "Range", ["app/k"], false])));
    assert!(denied.iter().any(|it| it["action"] == "Authenticate" && it["user"] == "alice"));
    let admin = summaries(&records(&cluster, "--admin"));
    for record in [
        json!([null, "grpc", "RoleGrantPermission", ["app", "readwrite", "[app/, app0)"], true]),
        json!(["root", "grpc", "UserRevokeRole", ["alice", "app"], true]),
        json!([null, "control", "Snapshot", [], true]),
    ] {
        assert!(admin.contains(&record), "{record} in {admin:#?}");
    }
    assert!(cluster.ok("audit --denied -n 1").contains("denied: permission denied"));
    assert!(!files_with(&cluster, "Wertsache").contains("audit"));
}
