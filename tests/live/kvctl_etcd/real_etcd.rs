//! Commands that use the native protocol with kvraft, and etcd's API with a real etcd.

use serde_json::{Value, json};

use super::etcdctl;
use crate::support::{Kind, TestCluster, wait_until};

#[test]
#[ignore = "needs etcd"]
fn data_commands_print_the_same_for_etcd_and_kvraft() {
    let cluster = TestCluster::builder(Kind::ExternalEtcd, 1).etcd("3.6").start();
    let kvraft = TestCluster::local(1);
    // More records than the first page holds.
    let record = |n| format!("{}\n", json!({ "key": format!("k/{n:03}"), "value": "v" }));
    let records = String::from_iter((0..70).map(record));
    assert_eq!(cluster.run_with("import - --batch 1", records.as_bytes()).code, 0);
    assert_eq!(kvraft.run_with("import - --batch 1", records.as_bytes()).code, 0);
    assert_eq!(cluster.ok("export").lines().count(), 70);
    let txn = "value(\"a\") = \"3\"\nmod(\"a\") > \"1\"\n\nput c 1\ndel b\nget a\n\nget c\n";
    for (code, line) in [
        (0, "put a 1"),
        (0, "put a 2 --prev-kv"),
        (0, "get a --rev 72"),
        (1, "put a 2 --lease 7"),
        (4, "cas a 3 --expect 1"),
        (0, "cas a 3 --expect-revision 73"),
        (4, "cas b 1 --expect-revision 0"),
        (0, "cas b 1 --expect-absent"),
        (0, "txn -o json"),
        (1, "get b"),
        (0, "get k/ --prefix --limit 66"),
        (0, "get b --from-key --order descend --keys-only"),
        (0, "get a d --sort-by value"),
        (0, "scan --hex --end 00"),
        (0, "scan k/ --count-only"),
        (0, "del k/01 --prefix"),
        (0, "del c nothing"),
        (0, "compact"),
        (0, "compact"),
        (1, "get a --rev 72"),
        (0, "export"),
    ] {
        let theirs = cluster.at(1).run_with(line, txn.as_bytes());
        let ours = kvraft.run_with(line, txn.as_bytes());
        // A suggested command repeats the endpoints.
        let notes = theirs.err.replace(&format!(" --endpoints {}", cluster.endpoint(1)), "");
        assert_eq!((theirs.out, notes), (ours.out, ours.err), "{line}");
        assert_eq!((theirs.code, ours.code), (code, code), "{line}");
    }
    let diverging = cluster.run_with("txn", b"\nput d 1\nget a --rev 72\n\n");
    assert!(diverging.code == 2 && diverging.err.contains("not sent"), "{}", diverging.err);
}

#[test]
#[ignore = "needs etcd"]
fn verify_needs_only_its_prefix_and_leaves_no_keys() {
    let cluster = TestCluster::start(Kind::ExternalEtcd, 1);
    for line in [
        "put verify/other kept",
        "user add root:secret",
        "user add tester:secret",
        "role add tester",
        "role grant-permission tester readwrite verify/ --prefix",
        "user grant-role tester tester",
        "auth enable",
    ] {
        etcdctl(&cluster, line);
    }
    let keys = || etcdctl(&cluster, "--user root:secret get a --from-key --keys-only");
    // No watches: on a busy machine, etcd 3.4 really does report their progress too early.
    let kinds = "register,cas,multi-key,txn,lease,lock,lock-service";
    // Newer versions of etcd give their status only to root.
    let status = cluster.run("cluster status --user tester:secret");
    let user = if status.err.contains("the role root") { "root" } else { "tester" };
    let line = format!("verify --user {user}:secret --duration 5m --workloads {kinds} -o json");
    let verify = cluster.spawn(&line);
    wait_until("no client appends", || keys().contains("/keys/multi-key"));
    let ended = verify.interrupt();
    assert_eq!(ended.code, 0, "{ended:?}");
    let result: Value = serde_json::from_str(&ended.out).unwrap();
    let history = std::fs::read_to_string(result["history"]["path"].as_str().unwrap()).unwrap();
    assert!(!history.contains("permission denied"));
    assert_eq!(keys().trim(), "verify/other");
}
