//! Clients of every port.

use std::fs;

use kvraft::testing::Transport;

use super::certificates::{as_holder, in_tls_directory, openssl, run_tool, tls_file};
use crate::support::cluster::hosts::Host;
use crate::support::library_cluster::start_cluster_with;
use crate::support::{Kind, TestCluster, programs, wait_until};

#[test]
#[ignore = "needs OpenSSL"]
fn every_port_has_a_certificate_that_openssl_verifies() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    let supervisor = cluster.json("cluster status")["http_address"].as_str().unwrap().to_owned();
    let ports = ["peer", "client", "http", "grpc"].map(|port| cluster.address(1, port));
    let connect = |address: &str, more: &str| {
        let files = "-CAfile root/ca.crt -cert root/tls.crt -key root/tls.key";
        let checks = "-verify_ip 127.0.0.1 -x509_strict -verify_return_error";
        let line = format!("s_client -connect {address} {files} {checks} {more}");
        run_tool(&cluster, "openssl", &line)
    };
    for address in ports.iter().chain([&supervisor]) {
        for version in ["-tls1_2", "-tls1_3"] {
            let (_, shown) = connect(address, version);
            assert!(shown.contains("Verification: OK") && shown.contains("Cipher is "), "{shown}");
            assert!(!shown.contains("(NONE)"), "{shown}");
        }
        for version in ["-tls1", "-tls1_1"] {
            let (code, shown) = connect(address, &format!("{version} -cipher DEFAULT@SECLEVEL=0"));
            assert!(code != 0 && shown.contains("SSL alert"), "{shown}");
        }
    }
    cluster.wait_for_log(1, &["supports neither TLS 1.2 nor TLS 1.3"]);
    let (_, shown) = connect(&ports[3], "-alpn h2");
    assert!(shown.contains("ALPN protocol: h2"), "{shown}");
    // P-384, the libraries' default for keys and their exchange, slows every handshake down.
    assert!(shown.contains("public key is 256 bit") && !shown.contains("secp384r1"), "{shown}");
}

#[test]
#[ignore = "needs OpenSSL"]
fn etcdctl_succeeds_and_fails_as_it_does_against_etcd() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    let other = TestCluster::start(Kind::Tls, 1);
    fs::rename(tls_file(&other, "root"), tls_file(&cluster, "stranger")).unwrap();
    cluster.ok("certs issue revoked");
    cluster.ok("certs revoke revoked");
    openssl(&cluster, "crl -in root/ca.crl -outform der -out etcd.crl");
    let tls = "default/tls";
    let flags = format!(
        "--cert-file {tls}/node-1/tls.crt --key-file {tls}/node-1/tls.key --client-cert-auth \
         --trusted-ca-file {tls}/root/ca.crt --client-crl-file {tls}/etcd.crl"
    );
    let mut member = Host::etcd_member(&cluster, "m1", &programs::etcd(), &flags);
    member.start();
    let etcd = member.client.clone();
    let put = |address: &str, scheme: &str, files: &str, seconds: u32| {
        let limits = format!("--command-timeout {seconds}s --dial-timeout {seconds}s");
        let line = format!("--endpoints {scheme}://{address} {files} {limits} put k v");
        run_tool(&cluster, "etcdctl", &line).0
    };
    let root = as_holder("root");
    wait_until("etcd does not start", || put(&etcd, "https", &root, 5) == 0);
    let kvraft = cluster.address(1, "grpc");
    for (scheme, files, succeeds) in [
        ("https", root.clone(), true),
        ("https", "--cacert root/ca.crt".to_owned(), false),
        ("https", as_holder("stranger"), false),
        ("https", as_holder("revoked"), false),
        ("https", root.replace("root/ca", "stranger/ca"), false),
        ("http", String::new(), false),
    ] {
        // etcdctl retries a refused connection until its time is up.
        let seconds = if succeeds { 20 } else { 1 };
        let codes = [&etcd, &kvraft].map(|address| put(address, scheme, &files, seconds));
        assert!(codes[0] == codes[1] && (codes[0] == 0) == succeeds, "{files}: {codes:?}");
    }
    // kvctl is also a client of etcd.
    in_tls_directory(&cluster).ok(&format!("lease grant 60 --endpoints https://{etcd} {root}"));
}

#[test]
fn large_values_pass_through_the_library_in_both_directions() {
    let cluster = start_cluster_with(3, |builder| builder.transport(Transport::Tcp).tls());
    assert!(cluster.etcd_endpoints().unwrap()[0].starts_with("https://"));
    let client = cluster.client().unwrap();
    let value: Vec<u8> = (0..1 << 20).map(|i: u32| (i % 251) as u8).collect();
    let keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let puts = keys.map(|key| client.put(key, value.clone()));
    cluster.block_on(futures::future::try_join_all(puts)).unwrap();
    let gets = keys.map(|key| client.get(key, kvraft_client::Consistency::Linearizable));
    for read in cluster.block_on(futures::future::try_join_all(gets)).unwrap() {
        assert!(read.item.unwrap().value == value);
    }
}
