//! Wrong certificates, wrong files and wrong protocols. The node must explain each, and run on.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};

use crate::tls::tls_cluster::{TlsCluster, as_holder, serial_of};

/// Signs a certificate with the cluster's authority, valid from one year to another.
fn sign(it: &TlsCluster, holder: &str, name: &str, (from, to): (i32, i32)) {
    let ledger = fs::read(it.tls().join("authority.json")).unwrap();
    let ledger: serde_json::Value = serde_json::from_slice(&ledger).unwrap();
    let ca = |field: &str| ledger["authorities"][0][field].as_str().unwrap();
    let issuer = Issuer::from_ca_cert_pem(ca("certificate"), KeyPair::from_pem(ca("key")).unwrap());
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(to, 1, 1));
    let (certificate, place) = (params.signed_by(&key, &issuer.unwrap()), it.tls().join(holder));
    fs::create_dir(&place).unwrap();
    fs::write(place.join("tls.crt"), certificate.unwrap().pem()).unwrap();
    fs::write(place.join("tls.key"), key.serialize_pem()).unwrap();
}

#[test]
fn both_sides_say_why_a_certificate_is_refused() {
    let (it, other) = (TlsCluster::of(1), TlsCluster::of(1));
    let pids = it.pids();
    fs::rename(other.tls().join("root"), it.tls().join("stranger")).unwrap();
    sign(&it, "old", &format!("old\nERROR forged{}", "x".repeat(300)), (2000, 2001));
    sign(&it, "early", "early", (2200, 2201));
    for (holder, client, server) in [
        ("old", "has expired", ["`old\u{fffd}ERROR forged", "expired at 2001-01-01"]),
        ("early", "not valid yet", ["`early`", "is not valid before 2200-01-01"]),
        ("stranger", "does not trust the issuer", ["`root`", "may belong to another cluster"]),
    ] {
        for command in ["get a", "lease list"] {
            it.fails(&format!("{command} {} --timeout 1s", as_holder(holder)), client);
        }
        it.wait_for_log(1, &server);
    }
    let (native, old) = (it.address(1, "client"), as_holder("old"));
    let expected = format!("cannot connect, so the request had no effect\n       tcp:{native}: ");
    it.fails(&format!("get a --endpoints tcp:{native} {old} --timeout 1s"), &expected);
    let grpc = it.address(1, "grpc").replace("127.0.0.1", "[::ffff:127.0.0.1]");
    let root = as_holder("root");
    it.fails(&format!("lease list --endpoints {grpc} {root} --timeout 1s"), "not valid for name");
    assert_eq!(it.pids(), pids);
}

#[test]
#[ignore = "needs curl"]
fn plain_text_on_a_tls_port_and_the_reverse_are_explained() {
    let (it, plain) = (TlsCluster::of(1), TlsCluster::with("-n 1 --transport tcp"));
    let commands = |cluster: &TlsCluster| {
        let [native, grpc] = ["client", "grpc"].map(|port| cluster.address(1, port));
        [format!("get a --endpoints tcp:{native}"), format!("lease list --endpoints {grpc}")]
    };
    for command in commands(&it) {
        it.fails(&format!("{command} --timeout 1s"), "this port requires TLS");
    }
    for address in ["grpc", "http"].map(|port| it.address(1, port)) {
        assert!(it.curl(&format!("http://{address}/metrics")).contains("use https://"));
    }
    it.wait_for_log(1, &["it sent plain text"]);
    for command in commands(&plain) {
        let line = format!("{command} {} --timeout 1s", as_holder("root"));
        it.fails(&line, "check that TLS is enabled there");
    }
    it.fails("lease list --endpoints https://127.0.0.1:1", "--cacert");
    plain.ok("put a 1");
}

#[test]
fn unfinished_handshakes_end_at_a_deadline_and_do_not_block_others() {
    let it = TlsCluster::of(1);
    let mut stalled = Vec::new();
    for address in ["peer", "client", "grpc", "http"].map(|port| it.address(1, port)) {
        for bytes in [&b""[..], b"\x16", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"] {
            let mut stream = TcpStream::connect(&address).unwrap();
            stream.write_all(bytes).unwrap();
            stalled.push(stream);
        }
        TcpStream::connect(&address).unwrap().write_all(b"\x16\x03\x01").unwrap();
    }
    it.ok("put a 1");
    it.ok("lease list");
    for mut stream in stalled {
        stream.set_read_timeout(Some(std::time::Duration::from_secs(30))).unwrap();
        stream.read_to_end(&mut Vec::new()).unwrap();
    }
    it.wait_for_log(1, &["TLS handshake took longer than 5s"]);
    it.wait_for_log(1, &["closed the connection during the TLS handshake"]);
}

#[test]
#[ignore = "needs OpenSSL"]
fn files_are_read_as_windows_saves_them() {
    let it = TlsCluster::of(1);
    it.ok("certs issue other");
    it.ok("certs revoke other");
    it.ok("cluster down");
    let files =
        ["ca.crt", "ca.crl", "tls.crt", "tls.key"].map(|name| it.tls().join("root").join(name));
    let originals = files.clone().map(|path| fs::read_to_string(path).unwrap());
    let load = || {
        let files = kvraft::tls::TlsFiles::in_directory(&it.tls().join("root"));
        assert_eq!(kvraft::tls::Credentials::load(files).unwrap().verify(), Ok(()));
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
        fs::write(it.tls().join("pem"), text).unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        it.openssl(&format!("{kind} -in pem -outform der -out root/{name}"));
    }
    load();
}

#[test]
#[ignore = "needs OpenSSL"]
fn unusable_files_are_named_with_the_reason() {
    let it = TlsCluster::of(1);
    it.openssl("pkey -in root/tls.key -aes128 -passout pass:secret -out encrypted.key");
    it.openssl("pkcs12 -export -in root/tls.crt -inkey root/tls.key -passout pass: -out all.pfx");
    fs::write(it.tls().join("cut.crt"), &fs::read(it.tls().join("root/tls.crt")).unwrap()[..200])
        .unwrap();
    for (certificate, key, why) in [
        ("root/tls.crt", "node-1/tls.key", "node-1/tls.key: the key does not match"),
        ("root/tls.crt", "encrypted.key", "encrypted.key: the key is encrypted"),
        ("root/tls.crt", "root/tls.crt", "it contains no private key"),
        ("root/tls.key", "root/tls.key", "it contains no certificate"),
        ("all.pfx", "all.pfx", "all.pfx: it is not an X.509 certificate"),
        ("cut.crt", "root/tls.key", "cut.crt: its PEM text is damaged"),
        ("missing", "root/tls.key", "missing: cannot read the certificate"),
        ("/dev/zero", "root/tls.key", "it is larger than"),
    ] {
        it.fails(&format!("get a --cacert root/ca.crt --cert {certificate} --key {key}"), why);
    }
    it.fails("get a --cacert root/ca.crt --cert root/tls.crt", "must be given together");
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_running_node_keeps_its_certificate_if_the_new_files_are_wrong() {
    let it = TlsCluster::of(1);
    let (grpc, serial) = (it.address(1, "grpc"), serial_of(&it.tls().join("node-1/tls.crt")));
    sign(&it, "old", "old", (2000, 2001));
    it.copy_identity("old".as_ref(), "node-1");
    it.wait_for_log(1, &["`old`", "expired at", "earlier contents stay in use"]);
    fs::copy(it.tls().join("root/tls.key"), it.tls().join("node-1/tls.key")).unwrap();
    it.ok("certs issue alice");
    it.ok("certs revoke alice");
    it.fails(&format!("get a {} --timeout 1s", as_holder("alice")), "it is revoked");
    assert_eq!(it.served_serial(&grpc), serial);

    // At a start there is nothing to fall back on.
    it.ok("cluster down");
    it.fails("cluster up", "node-1/tls.key: the key does not match");
    it.ok("certs rotate node-1");
    it.ok("node start 1");
    it.ok("put a 1");
}
