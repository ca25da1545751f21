//! Nodes that must, or must not, accept each other.

use std::path::Path;

use crate::support::wait::wait_until;
use crate::tls::tls_cluster::TlsCluster;

/// Restarts node 3 with another identity, and checks that it receives nothing.
fn assert_never_joins(it: &TlsCluster, identity: &Path, logged: &[&[&str]]) {
    it.ok("node stop 3");
    it.ok("put secret 1");
    it.copy_identity(identity, "node-3");
    it.ok("node start 3");
    logged.iter().for_each(|texts| it.wait_for_log(3, texts));
    it.ok("put secret 2");
    let status = it.json("cluster status");
    let report = &status["nodes"][2]["report"];
    assert!(report["keys"] == 0 && report["leader"].is_null(), "{report}");
}

#[test]
fn a_node_with_the_certificate_of_another_never_joins_and_the_log_names_both() {
    let it = TlsCluster::of(3);
    let claim = ["claims to be node 3", "`node-2`"];
    assert_never_joins(&it, Path::new("node-2"), &[&claim]);
    it.wait_for_log(1, &claim);
    it.ok("certs rotate node-3");
    it.ok("cluster wait");
    wait_until("node 3 does not catch up", || it.run("get secret --stale --node 3").out == "2\n");
}

#[test]
fn a_client_certificate_does_not_make_a_node() {
    let it = TlsCluster::of(3);
    assert_never_joins(&it, Path::new("root"), &[&["`root`", "is not for a node"]]);
}

#[test]
fn a_node_with_a_certificate_from_another_cluster_never_joins() {
    let (it, other) = (TlsCluster::of(3), TlsCluster::of(1));
    let own = ["our certificate `node-1`", "may belong to another cluster"];
    assert_never_joins(&it, &other.tls().join("node-1"), &[&own, &["does not trust the issuer"]]);
}

#[test]
fn a_revoked_node_is_cut_off_until_it_has_a_new_certificate() {
    let it = TlsCluster::of(3);
    let pids = it.pids();
    assert!(it.run("certs revoke node-3").err.contains("kvctl certs rotate node-3"));
    for node in [1, 2] {
        wait_until("a link to node 3 stays open", || {
            let status = it.json("cluster status");
            let links = status["nodes"][node - 1]["report"]["links"].as_array().unwrap().clone();
            links.iter().any(|link| link["peer"] == 3 && link["connected"] == false)
        });
    }
    it.ok("put secret 1");
    assert_eq!(it.json("cluster status")["nodes"][2]["report"]["keys"], 0);
    it.ok("certs rotate node-3");
    wait_until("node 3 does not catch up", || it.run("get secret --stale --node 3").out == "1\n");
    assert_eq!(it.pids(), pids);
}

#[test]
fn members_get_and_lose_their_certificates_by_themselves() {
    let it = TlsCluster::of(3);
    it.ok("member add");
    it.ok("member remove 1");
    it.ok("put a 1");
    let list = it.json("certs list");
    let rows = list["certificates"].as_array().unwrap();
    let status = |name| &rows.iter().find(|row| row["name"] == name).unwrap()["status"];
    assert_eq!([status("node-1"), status("node-4")], ["revoked", "valid"]);
}

#[test]
fn a_node_that_was_down_follows_a_leader_that_it_does_not_know() {
    let it = TlsCluster::of(3);
    it.ok("node stop 3");
    it.ok("member add");
    wait_until("node 4 does not lead", || it.run("leader transfer 4").code == 0);
    it.ok("put a 1");
    it.ok("node start 3");
    wait_until("node 3 does not catch up", || it.run("get a --stale --node 3").out == "1\n");
}
