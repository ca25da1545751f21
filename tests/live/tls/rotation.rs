//! Certificates that change while the cluster runs.

use std::fs;

use crate::support::wait::wait_until;
use crate::tls::tls_cluster::{TlsCluster, as_holder, serial_of};

#[test]
#[ignore = "needs OpenSSL"]
fn the_authority_and_all_certificates_change_under_load_without_an_error() {
    let it = TlsCluster::of(3);
    let (pids, grpc) = (it.pids(), it.address(2, "grpc"));
    fs::copy(it.tls().join("root/ca.crt"), it.tls().join("old-ca.crt")).unwrap();
    let before = it.served_serial(&grpc);
    let mut bench = it.spawn(it.kvctl("bench --clients 4 --duration 6s --timeout 20s -o json"));
    wait_until("the load does not begin", || it.ok("scan --limit 1 -o name").contains('\n'));

    it.ok("certs rotate --ca");
    assert_eq!(it.served_serial(&grpc), before, "clients first need time to trust the new one");
    it.ok("certs rotate");
    let after = it.served_serial(&grpc);
    assert!(after != before && after == serial_of(&it.tls().join("node-2/tls.crt")));
    assert!(it.run("certs revoke --replaced").err.contains("is no longer trusted"));

    assert!(bench.child.wait().unwrap().success(), "{}", bench.output());
    let result: serde_json::Value = serde_json::from_str(&bench.output()).unwrap();
    assert_eq!(result["errors"], 0, "{result}");
    assert_eq!(it.pids(), pids);
    it.ok("put a 1");
    let old = as_holder("root").replace("root/ca", "old-ca");
    it.fails(&format!("get a {old} --timeout 1s"), "not from a trusted authority");
}

#[test]
#[ignore = "needs etcdctl"]
fn revocation_ends_open_watches_and_refuses_new_connections_on_every_port() {
    let it = TlsCluster::of(1);
    it.ok("certs issue alice");
    let [native, grpc, http] = ["client", "grpc", "http"].map(|port| it.address(1, port));
    let alice = as_holder("alice");
    let request = r#"{"create_request":{"key":"aw==","start_revision":1}}"#;
    let over_json =
        |at| it.command("curl", &format!("-sN {alice} https://{at}/v3/watch -d {request}"));
    let etcdctl = it.command("etcdctl", &format!("--endpoints {grpc} {alice} watch k --rev 1"));
    let mut watches =
        [over_json(&grpc), over_json(&http), etcdctl].map(|command| it.spawn(command));
    let others = it.spawn(it.kvctl("watch k --rev 1"));
    it.ok("put k before");
    for (watch, value) in watches.iter().zip(["YmVmb3Jl", "YmVmb3Jl", "before"]) {
        wait_until("a watch misses the first value", || watch.output().contains(value));
    }

    it.ok("certs revoke alice");
    for watch in &mut watches[..2] {
        let child = std::cell::RefCell::new(&mut watch.child);
        wait_until("a watch stays open", || child.borrow_mut().try_wait().unwrap().is_some());
    }
    it.ok("put k after");
    wait_until("another client's watch has ended", || others.output().contains("after"));
    assert!(!watches[2].output().contains("after"));
    it.wait_for_log(1, &["closed a connection", "`alice`", "is revoked"]);

    it.fails(&format!("get k --endpoints tcp:{native} {alice} --timeout 1s"), "it is revoked");
    it.fails(&format!("lease list --endpoints {grpc} {alice} --timeout 1s"), "it is revoked");
    let answer = it.curl(&format!("{alice} https://{http}/v3/kv/range -d {{}}"));
    assert!(answer.contains("revoked"), "{answer}");
    it.ok("certs issue alice");
    it.ok(&format!("get k --endpoints tcp:{native} {alice}"));
}

#[test]
#[ignore = "needs etcdctl"]
fn a_connection_ends_when_its_certificate_expires() {
    let it = TlsCluster::of(1);
    let grpc = it.address(1, "grpc");
    it.ok("certs issue brief --valid 5s");
    let brief = as_holder("brief");
    let _watch = it.spawn(it.command("etcdctl", &format!("--endpoints {grpc} {brief} watch k")));
    it.wait_for_log(1, &["closed a connection", "`brief`", "expired at"]);
}

#[test]
fn a_start_renews_expired_certificates_but_not_revoked_ones() {
    let it = TlsCluster::of(1);
    it.ok("cluster down");
    it.ok("certs revoke root");
    it.ok("certs rotate node-1 --valid 2s");
    wait_until("it does not expire", || it.run("certs list").err.contains("node-1: it expired"));
    assert!(it.run("doctor").out.contains("node-1: it expired"));
    let serials = || ["node-1", "root"].map(|name| serial_of(&it.tls().join(name).join("tls.crt")));
    let before = serials();
    it.ok("cluster up");
    assert!(serials()[0] != before[0] && serials()[1] == before[1]);
}

#[test]
fn an_interrupted_rotation_leaves_a_usable_pair() {
    let it = TlsCluster::of(1);
    let file = |name: &str| it.tls().join("node-1").join(name);
    let [certificate, key] = ["tls.crt", "tls.key"].map(|it| fs::read_to_string(file(it)).unwrap());
    it.ok("certs rotate node-1");
    fs::write(file("tls.key"), key + &fs::read_to_string(file("tls.key")).unwrap()).unwrap();
    it.ok("node restart 1");
    it.ok("put a 1");
    fs::write(file("tls.crt"), certificate).unwrap();
    it.ok("certs revoke --replaced");
    it.ok("node restart 1");
    it.ok("put a 2");
}
