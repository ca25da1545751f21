//! Certificates that change while the cluster runs.

use std::fs;

use super::certificates::{
    as_holder, assert_refused, in_tls_directory, pids, run_tool, serial_of, served_serial, tls_file,
};
use crate::support::{Background, Kind, TestCluster, wait_until};

#[test]
#[ignore = "needs OpenSSL"]
fn the_authority_and_all_certificates_change_under_load_without_an_error() {
    let cluster = TestCluster::start(Kind::Tls, 3);
    let first_pids = pids(&cluster);
    let grpc = cluster.address(2, "grpc");
    fs::copy(tls_file(&cluster, "root/ca.crt"), tls_file(&cluster, "old-ca.crt")).unwrap();
    let before = served_serial(&cluster, &grpc);
    let bench = cluster.spawn("bench --clients 4 --duration 6s --timeout 20s -o json");
    wait_until("the load does not begin", || cluster.ok("scan --limit 1 -o name").contains('\n'));

    cluster.ok("certs rotate --ca");
    assert_eq!(
        served_serial(&cluster, &grpc),
        before,
        "clients first need time to trust the new one"
    );
    cluster.ok("certs rotate");
    let after = served_serial(&cluster, &grpc);
    assert!(after != before && after == serial_of(&tls_file(&cluster, "node-2/tls.crt")));
    assert!(cluster.run("certs revoke --replaced").err.contains("from ca.crt"));

    let bench = bench.wait_for_exit();
    assert_eq!((bench.code, bench.err.as_str()), (0, ""));
    let result: serde_json::Value = serde_json::from_str(&bench.out).unwrap();
    assert_eq!(result["errors"], 0, "{result}");
    assert_eq!(pids(&cluster), first_pids);
    cluster.ok("put a 1");
    let old = as_holder("root").replace("root/ca", "old-ca");
    assert_refused(&cluster, &format!("get a {old} --timeout 1s"), "not from a trusted authority");
}

#[test]
#[ignore = "needs etcdctl"]
fn revocation_ends_open_watches_and_refuses_new_connections_on_every_port() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    cluster.ok("certs issue alice");
    let [native, grpc, http] = ["client", "grpc", "http"].map(|port| cluster.address(1, port));
    let caller = in_tls_directory(&cluster);
    let alice = as_holder("alice");
    let request = r#"{"create_request":{"key":"aw==","start_revision":1}}"#;
    let over_json =
        |at| caller.tool("curl", &format!("-sN {alice} https://{at}/v3/watch -d '{request}'"));
    let etcdctl = caller.tool("etcdctl", &format!("--endpoints {grpc} {alice} watch k --rev 1"));
    let mut watches = [over_json(&grpc), over_json(&http), etcdctl].map(Background::start);
    let others = cluster.spawn("watch k --rev 1");
    cluster.ok("put k before");
    for (watch, value) in watches.iter().zip(["YmVmb3Jl", "YmVmb3Jl", "before"]) {
        watch.wait_for_output(value);
    }

    cluster.ok("certs revoke alice");
    for watch in &mut watches[..2] {
        wait_until("a watch stays open", || watch.has_exited());
    }
    cluster.ok("put k after");
    others.wait_for_output("after");
    assert!(!watches[2].output().contains("after"));
    cluster.wait_for_log(1, &["closed a connection", "`alice`", "is revoked"]);

    assert_refused(
        &cluster,
        &format!("get k --endpoints tcp:{native} {alice} --timeout 1s"),
        "it is revoked",
    );
    assert_refused(
        &cluster,
        &format!("lease list --endpoints {grpc} {alice} --timeout 1s"),
        "it is revoked",
    );
    let range = format!("-sS --max-time 20 {alice} https://{http}/v3/kv/range -d {{}}");
    let (_, answer) = run_tool(&cluster, "curl", &range);
    assert!(answer.contains("revoked"), "{answer}");
    cluster.ok("certs issue alice");
    caller.ok(&format!("get k --endpoints tcp:{native} {alice}"));
}

#[test]
#[ignore = "needs etcdctl"]
fn a_connection_ends_when_its_certificate_expires() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    let grpc = cluster.address(1, "grpc");
    cluster.ok("certs issue brief --valid 5s");
    let brief = as_holder("brief");
    let line = format!("--endpoints {grpc} {brief} watch k");
    let _watch = Background::start(in_tls_directory(&cluster).tool("etcdctl", &line));
    cluster.wait_for_log(1, &["closed a connection", "`brief`", "expired at"]);
}

#[test]
fn the_authority_stays_until_a_node_can_read_its_replaced_directory() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    let certificate = tls_file(&cluster, "node-1/tls.crt");
    fs::remove_dir_all(tls_file(&cluster, "node-1")).unwrap();
    wait_until("the certificate does not come back", || fs::exists(&certificate).unwrap());
    let first = cluster.run("certs rotate --ca");
    // A kernel without Landlock needs no restart.
    if first.code != 0 {
        assert!(first.err.contains("node restart 1"), "{first:?}");
        cluster.ok("node restart 1");
        cluster.ok("certs rotate --ca");
    }
    cluster.ok("certs rotate");
    cluster.ok("certs revoke --replaced");
    cluster.ok("put a 1");
}
