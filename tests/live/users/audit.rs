//! The audit log.

use serde_json::{Value, json};

use crate::support::wait::wait_until;
use crate::users::user_cluster::{DENIED, NO_USER, UserCluster, files_with};

fn records(it: &UserCluster, options: &str) -> Vec<Value> {
    let lines = it.ok(&format!("audit -n 1000 -o json {options}"));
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
#[ignore = "needs curl"]
fn the_audit_log_says_who_did_what_from_where_and_never_a_value() {
    let it = UserCluster::of(3);
    it.ok_as("alice", "put app/k Wertsache");
    it.ok_as("alice", "get app/k");
    it.fails_as("alice", "put other Wertsache", DENIED);
    assert!(it.get_with(2, &it.token("alice"), "other").contains(DENIED));
    it.fails("get app/k", NO_USER);
    it.fails("get app/k --user alice:wrong", "authentication failed");
    it.fails_as("alice", "auth disable", DENIED);
    it.ok_as("root", "user revoke-role alice app");
    it.ok("snapshot save backup.snap");
    it.ok("cluster down");

    let of_alice = records(&it, "--user alice");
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

    let denied = records(&it, "--denied");
    assert!(summaries(&denied).contains(&json!([null, "native", "Range", ["app/k"], false])));
    assert!(denied.iter().any(|it| it["action"] == "Authenticate" && it["user"] == "alice"));
    let admin = summaries(&records(&it, "--admin"));
    for record in [
        json!([null, "grpc", "RoleGrantPermission", ["app", "readwrite", "[app/, app0)"], true]),
        json!(["root", "grpc", "UserRevokeRole", ["alice", "app"], true]),
        json!([null, "control", "Snapshot", [], true]),
    ] {
        assert!(admin.contains(&record), "{record} in {admin:#?}");
    }
    assert!(it.ok("audit --denied -n 1").contains("denied: permission denied"));
    assert!(!files_with(&it.home, "Wertsache").contains("audit"));
}

#[test]
fn a_flood_of_requests_is_rotated_and_does_not_push_out_administration() {
    let edits = [("file_bytes = 16777216", "file_bytes = 65536"), ("\"writes\"", "\"all\"")];
    let it = UserCluster::with_settings(1, &edits);
    let directory = it.home.path().join("default/nodes/1/audit");
    wait_until("the first records are kept", || {
        it.ok_as("root", "bench --op get --duration 300ms --keys 10 --clients 8");
        directory.join("requests.jsonl.3").exists()
    });
    it.ok("cluster down");
    let files: Vec<_> =
        directory.read_dir().unwrap().map(|it| it.unwrap().metadata().unwrap()).collect();
    assert!(files.len() == 5 && files.iter().all(|it| it.len() <= 65536));
    assert!(it.ok("audit -o name").contains("Range"));
    assert!(it.ok("audit --admin -o name").contains("AuthEnable"));
}

#[test]
fn a_cluster_without_users_writes_no_audit_log() {
    let home = crate::support::kvctl_home::TestCluster::local(1);
    home.ok("put k v");
    home.ok("compact");
    home.ok("cluster down");
    assert!(!home.path().join("default/nodes/1/audit").exists());
    assert!(home.run("audit").err.contains("no records"));
}
