//! Wrong certificates, files and handshakes. The node must explain each, and run on.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};

use super::certificates::{
    as_holder, assert_refused, in_tls_directory, openssl, pids, serial_of, served_serial, tls_file,
};
use crate::support::{Kind, TestCluster};

/// Signs a certificate with the cluster's authority, valid from one year to another.
fn sign(cluster: &TestCluster, holder: &str, name: &str, (from, to): (i32, i32)) {
    let ledger = fs::read(tls_file(cluster, "authority.json")).unwrap();
    let ledger: serde_json::Value = serde_json::from_slice(&ledger).unwrap();
    let ca = |field: &str| ledger["authorities"][0][field].as_str().unwrap();
    let issuer = Issuer::from_ca_cert_pem(ca("certificate"), KeyPair::from_pem(ca("key")).unwrap());
    let mut params = CertificateParams::default();
    let key = KeyPair::generate().unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(to, 1, 1));
    let certificate = params.signed_by(&key, &issuer.unwrap());
    let place = tls_file(cluster, holder);
    fs::create_dir(&place).unwrap();
    fs::write(place.join("tls.crt"), certificate.unwrap().pem()).unwrap();
    fs::write(place.join("tls.key"), key.serialize_pem()).unwrap();
}

#[test]
fn both_sides_say_why_a_certificate_is_refused() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    let other = TestCluster::start(Kind::Tls, 1);
    let first_pids = pids(&cluster);
    fs::rename(tls_file(&other, "root"), tls_file(&cluster, "stranger")).unwrap();
    sign(&cluster, "old", &format!("old\nERROR forged{}", "x".repeat(300)), (2000, 2001));
    sign(&cluster, "early", "early", (2200, 2201));
    for (holder, client, server) in [
        ("old", "has expired", ["`old\u{fffd}ERROR forged", "expired at 2001-01-01"]),
        ("early", "not valid yet", ["`early`", "is not valid before 2200-01-01"]),
        ("stranger", "does not trust the issuer", ["`root`", "may belong to another cluster"]),
    ] {
        for command in ["get a", "lease list"] {
            assert_refused(
                &cluster,
                &format!("{command} {} --timeout 1s", as_holder(holder)),
                client,
            );
        }
        cluster.wait_for_log(1, &server);
    }
    let native = cluster.address(1, "client");
    let old = as_holder("old");
    let expected = format!("cannot connect, so the request had no effect\n       tcp:{native}: ");
    assert_refused(
        &cluster,
        &format!("get a --endpoints tcp:{native} {old} --timeout 1s"),
        &expected,
    );
    let grpc = cluster.address(1, "grpc").replace("127.0.0.1", "[::ffff:127.0.0.1]");
    let root = as_holder("root");
    assert_refused(
        &cluster,
        &format!("lease list --endpoints {grpc} {root} --timeout 1s"),
        "not valid for name",
    );
    assert_eq!(pids(&cluster), first_pids);
}

#[test]
fn unfinished_handshakes_end_at_a_deadline_and_do_not_block_others() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    let mut stalled = Vec::new();
    for address in ["peer", "client", "grpc", "http"].map(|port| cluster.address(1, port)) {
        for bytes in [&b""[..], b"\x16", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"] {
            let mut stream = TcpStream::connect(&address).unwrap();
            stream.write_all(bytes).unwrap();
            stalled.push(stream);
        }
        TcpStream::connect(&address).unwrap().write_all(b"\x16\x03\x01").unwrap();
    }
    cluster.ok("put a 1");
    cluster.ok("lease list");
    for mut stream in stalled {
        stream.set_read_timeout(Some(std::time::Duration::from_secs(30))).unwrap();
        stream.read_to_end(&mut Vec::new()).unwrap();
    }
    cluster.wait_for_log(1, &["TLS handshake took longer than 5s"]);
    cluster.wait_for_log(1, &["closed the connection during the TLS handshake"]);
}

#[test]
#[ignore = "needs OpenSSL"]
fn files_are_read_as_windows_saves_them() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    cluster.ok("certs issue other");
    cluster.ok("certs revoke other");
    cluster.ok("cluster down");
    let files = ["ca.crt", "ca.crl", "tls.crt", "tls.key"]
        .map(|name| tls_file(&cluster, "root").join(name));
    let originals = files.clone().map(|path| fs::read_to_string(path).unwrap());
    let load = || {
        let files = kvraft_net::tls::TlsFiles::in_directory(&tls_file(&cluster, "root"));
        assert_eq!(kvraft_net::tls::Credentials::load(files).unwrap().verify(), Ok(()));
    };
    let forms: [fn(&str) -> Vec<u8>; 4] = [
        |text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| format!("Bag Attributes\n    friendlyName: a\n{}", text.trim_end()).into(),
        |text| text.replace('\n', "  \n  ").into(),
    ];
    for form in forms {
        files.iter().zip(&originals).for_each(|(path, text)| fs::write(path, form(text)).unwrap());
        load();
    }
    for ((path, text), kind) in files.iter().zip(&originals).zip(["x509", "crl", "x509", "pkey"]) {
        fs::write(tls_file(&cluster, "pem"), text).unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        openssl(&cluster, &format!("{kind} -in pem -outform der -out root/{name}"));
    }
    load();
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_running_node_keeps_its_certificate_if_the_new_files_are_wrong() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    let grpc = cluster.address(1, "grpc");
    let serial = serial_of(&tls_file(&cluster, "node-1/tls.crt"));
    sign(&cluster, "old", "old", (2000, 2001));
    assert_eq!(in_tls_directory(&cluster).shell("cp old/tls.crt old/tls.key node-1").code, 0);
    cluster.wait_for_log(1, &["`old`", "expired at", "earlier contents stay in use"]);
    fs::copy(tls_file(&cluster, "root/tls.key"), tls_file(&cluster, "node-1/tls.key")).unwrap();
    cluster.ok("certs issue alice");
    cluster.ok("certs revoke alice");
    assert_refused(
        &cluster,
        &format!("get a {} --timeout 1s", as_holder("alice")),
        "it is revoked",
    );
    assert_eq!(served_serial(&cluster, &grpc), serial);

    // At a start there is nothing to fall back on.
    cluster.ok("cluster down");
    cluster.fails(1, "cluster up", "node-1/tls.key: the key does not match");
    cluster.ok("certs rotate node-1");
    cluster.ok("node start 1");
    cluster.ok("put a 1");
}
