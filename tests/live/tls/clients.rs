//! Clients of every port.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use kvraft::testing::Transport;
use kvraft_process::port_reservation::choose_port;

use crate::support::Home;
use crate::support::library_cluster::start_cluster_with;
use crate::tls::tls_cluster::{PUT, TlsCluster, as_holder};

#[test]
#[ignore = "needs OpenSSL"]
fn every_port_has_a_certificate_that_openssl_verifies() {
    let it = TlsCluster::of(1);
    let supervisor = it.json("cluster status")["http_address"].as_str().unwrap().to_owned();
    let ports = ["peer", "client", "http", "grpc"].map(|port| it.address(1, port));
    let connect = |address: &str, more: &str| {
        let files = "-CAfile root/ca.crt -cert root/tls.crt -key root/tls.key";
        let checks = "-verify_ip 127.0.0.1 -x509_strict -verify_return_error";
        it.tool("openssl", &format!("s_client -connect {address} {files} {checks} {more}"))
    };
    for address in ports.iter().chain([&supervisor]) {
        for version in ["-tls1_2", "-tls1_3"] {
            let shown = connect(address, version).out;
            assert!(shown.contains("Verification: OK") && shown.contains("Cipher is "), "{shown}");
            assert!(!shown.contains("(NONE)"), "{shown}");
        }
        for version in ["-tls1", "-tls1_1"] {
            let refused = connect(address, &format!("{version} -cipher DEFAULT@SECLEVEL=0"));
            assert!(refused.code != 0 && refused.out.contains("SSL alert"), "{}", refused.out);
        }
    }
    it.wait_for_log(1, &["supports neither TLS 1.2 nor TLS 1.3"]);
    let shown = connect(&ports[3], "-alpn h2").out;
    assert!(shown.contains("ALPN protocol: h2"), "{shown}");
    // P-384, the libraries' default for keys and their exchange, slows every handshake down.
    assert!(shown.contains("public key is 256 bit") && !shown.contains("secp384r1"), "{shown}");
}

#[test]
#[ignore = "needs curl"]
fn the_store_needs_a_client_certificate_on_every_port_and_metrics_do_not() {
    let it = TlsCluster::of(1);
    let [native, grpc, http] = ["client", "grpc", "http"].map(|port| it.address(1, port));
    let anonymous = "--cacert root/ca.crt --timeout 1s";
    let why = "requires a client certificate";
    it.fails(&format!("put k v --endpoints tcp:{native} {anonymous}"), why);
    it.fails(&format!("lease grant 60 --endpoints {grpc} {anonymous}"), why);
    it.fails(&format!("lease grant 60 --endpoints {grpc} {anonymous}"), "had no effect");
    for address in [&grpc, &http] {
        let answer = it.curl(&format!("--cacert root/ca.crt https://{address}/v3/kv/put -d {PUT}"));
        assert!(answer.contains("certificate"), "{answer}");
    }
    assert_eq!(it.ok("export"), "");
    let metrics = it.curl(&format!("--cacert root/ca.crt https://{http}/metrics"));
    assert!(metrics.contains("kvraft_tls_refused_connections_total{socket=\"grpc\"}"), "{metrics}");
    assert_eq!(it.curl(&format!("--cacert root/ca.crt https://{http}/livez")).trim(), "ok");

    it.ok("certs issue alice");
    let alice = as_holder("alice");
    it.ok(&format!("put a 1 --endpoints tcp:{native} {alice}"));
    it.ok(&format!("lease grant 60 --endpoints https://{grpc} {alice}"));
    for address in [&grpc, &http] {
        let put = format!("{alice} https://{address}/v3/kv/put -d {PUT}");
        assert!(it.curl(&put).contains("revision"));
        assert!(it.curl(&format!("{put} -H origin:https://{address}")).contains("revision"));
        for header in [&format!("origin:http://{address}"), "host:x.example"] {
            assert!(it.curl(&format!("{put} -H {header}")).contains("cluster.toml"), "{header}");
        }
    }
}

#[test]
#[ignore = "needs curl"]
fn client_certificates_can_be_turned_off() {
    let it = TlsCluster { home: Home::new() };
    it.home.up_with(1, &["mode = 'require'", "client_certificates = false"]);
    for address in ["grpc", "http"].map(|port| it.address(1, port)) {
        let answer = it.curl(&format!("--cacert root/ca.crt https://{address}/v3/kv/put -d {PUT}"));
        assert!(answer.contains("revision"), "{answer}");
    }
}

#[test]
#[ignore = "needs etcdctl"]
fn etcdctl_and_kvctl_work_with_the_environment_of_a_cluster() {
    let home = Home::within(tempfile::Builder::new().prefix("a b'").tempdir().unwrap());
    let script = r#"set -e; etcdctl=${ETCDCTL:-etcdctl}; "$0" put a 1; "$etcdctl" get a
        unset ETCDCTL_ENDPOINTS ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY
        eval "$("$0" env)"; "$etcdctl" member list; "$0" lock l -- true"#;
    let run = ["cluster", "run", "-n", "1", "--tls", "--transport", "tcp", "--", "sh", "-c"];
    let mut command = home.command(&[&run[..], &[script, env!("CARGO_BIN_EXE_kvctl")]].concat());
    let ended = crate::support::kvctl_home::decode_output(
        command.env("TMPDIR", home.path()).output().unwrap(),
    );
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
    assert!(ended.out.contains("a\n1\n") && ended.out.contains("https://"), "{}", ended.out);
}

#[test]
#[ignore = "needs OpenSSL"]
fn etcdctl_succeeds_and_fails_as_it_does_against_etcd() {
    let (it, other) = (TlsCluster::with("-n 1 --tls"), TlsCluster::with("-n 1 --tls"));
    fs::rename(other.tls().join("root"), it.tls().join("stranger")).unwrap();
    it.ok("certs issue revoked");
    it.ok("certs revoke revoked");
    it.openssl("crl -in root/ca.crl -outform der -out etcd.crl");
    let [etcd, peer] = [(); 2].map(|()| choose_port().unwrap().to_string());
    let options = format!(
        "--data-dir ../../etcd --listen-peer-urls http://{peer} --listen-client-urls \
         https://{etcd} --advertise-client-urls https://{etcd} --cert-file node-1/tls.crt \
         --key-file node-1/tls.key --trusted-ca-file root/ca.crt --client-cert-auth \
         --client-crl-file etcd.crl"
    );
    let _etcd = it.spawn(it.command("etcd", &options));
    let put = |address: &str, scheme: &str, files: &str, seconds: u32| {
        let limits = format!("--command-timeout {seconds}s --dial-timeout {seconds}s");
        it.tool("etcdctl", &format!("--endpoints {scheme}://{address} {files} {limits} put k v"))
            .code
    };
    let root = as_holder("root");
    crate::support::wait::wait_until("etcd does not start", || put(&etcd, "https", &root, 5) == 0);
    let kvraft = it.address(1, "grpc");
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
    it.ok(&format!("lease grant 60 --endpoints https://{etcd} {root}"));
}

#[test]
#[ignore = "needs curl"]
fn the_console_is_served_over_tls_and_checks_its_origin() {
    let it = TlsCluster::with("-n 1 --tls");
    let console = it.json("console");
    let (url, token) = console["url"].as_str().unwrap().split_once("#token=").unwrap();
    let origin = url.strip_suffix("/console").unwrap();
    assert!(origin.starts_with("https://"), "{origin}");
    assert!(it.curl(&format!("--cacert root/ca.crt {url}")).contains("<html"));
    let state = |origin: &str| {
        let options = format!("--cacert root/ca.crt -H origin:{origin} --oauth2-bearer {token}");
        it.curl(&format!("{options} -o /dev/null -w %{{http_code}} {url}/throughput"))
    };
    assert_eq!([state(origin), state(&origin.replace("https", "http"))], ["200", "403"]);
}

#[test]
#[ignore = "slow"]
fn a_trial_with_faults_is_valid_and_keys_stay_private() {
    let it = TlsCluster::of(3);
    it.ok("verify --duration 5s --faults kill,partition --seed 1");
    let doctor = it.run("doctor").out;
    let has_landlock = doctor.contains("Landlock restricts");
    it.wait_for_log(1, &[if has_landlock { "sandbox: Landlock" } else { "sandbox: none" }]);
    for file in ["authority.json", "root/tls.key", "node-1/tls.key"] {
        let mode = fs::metadata(it.tls().join(file)).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{file}");
    }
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
    let gets = keys.map(|key| client.get(key, kvraft::client::Consistency::Linearizable));
    for read in cluster.block_on(futures::future::try_join_all(gets)).unwrap() {
        assert!(read.item.unwrap().value == value);
    }
}
