//! Restoring a kvraft snapshot with etcd's own programs.

use kvraft_schema::pb::etcdserverpb as pb;
use serde_json::Value;

use crate::etcd_members::client::{Client, start_with_clients};
use crate::support::cluster::hosts::Host;
use crate::support::{Kind, TestCluster};

/// Starts an etcd of one member with the data of a snapshot.
fn start_etcd_from(snapshot: &str) -> TestCluster {
    let mut cluster = TestCluster::builder(Kind::ExternalEtcd, 1).etcd("3.4").without_starting();
    let Host { name, peer, peers, data, .. } = &cluster.hosts[0];
    let restore = cluster.shell(&format!(
        "etcdctl snapshot restore {snapshot} --name {name} --initial-cluster {peers} \
         --initial-advertise-peer-urls http://{peer} --data-dir {}",
        data.display()
    ));
    assert_eq!(restore.code, 0, "{restore:?}");
    cluster.start_missing_nodes();
    cluster.wait_for_reads();
    cluster
}

#[test]
#[ignore = "needs etcdctl"]
fn etcd_starts_from_a_converted_snapshot() {
    let (cluster, clients) = start_with_clients(1);
    let lease = cluster.ok("lease grant 1h -o name");
    cluster.ok(&["put", "leased", "x", "--lease", lease.trim()]);
    // More than one page of keys, and a value that is longer than a page.
    for key in 0..300 {
        clients[0].put(&format!("key-{key:03}"), &"v".repeat(key)).unwrap();
    }
    clients[0].put("long", &"v".repeat(100_000)).unwrap();
    cluster.ok("del key-007");
    let saved = cluster.file("backup.snap");
    let converted = cluster.file("etcd.db");
    cluster.ok(&["snapshot", "save", &saved]);
    let report = cluster.json(&["snapshot", "convert", &saved, &converted]);
    assert_eq!((&report["keys"], &report["leases"]), (&301.into(), &1.into()));
    cluster.fails(2, &["snapshot", "convert", &saved, &converted], "--force");

    let status = cluster.shell(&format!("etcdctl snapshot status {converted} -w json"));
    assert_eq!(status.code, 0, "{status:?}");
    let status: Value = serde_json::from_str(&status.out).unwrap();
    assert_eq!(status["revision"], report["revision"], "although a deletion was the last change");

    let restored = start_etcd_from(&converted);
    let address = restored.endpoint(1);
    let etcd = Client::connect(&address);
    let everything = |client: &Client| {
        let all =
            pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let answer: pb::RangeResponse = client.call("/etcdserverpb.KV/Range", all).unwrap();
        (answer.header.unwrap().revision, answer.kvs)
    };
    let ours = everything(&clients[0]);
    assert_eq!(everything(&etcd), ours);
    let left = restored.shell(&format!("etcdctl --endpoints {address} lease list"));
    assert!(left.out.contains("found 1 leases"), "{left:?}");
    assert_eq!(etcd.put("next", "x").unwrap().header.unwrap().revision, ours.0 + 1);
}
