//! Authorities that users bring, and names that they choose.

use std::fs;

use crate::tls::tls_cluster::{TlsCluster, as_holder};

/// Creates `NAME.crt` and `NAME.key` with OpenSSL.
fn generate(it: &TlsCluster, name: &str, more: &str) {
    let files = format!("-keyout {name}.key -out {name}.crt");
    let subject = name.replace('/', "-");
    it.openssl(&format!("req -x509 -newkey rsa:2048 -nodes -subj /CN={subject} {files} {more}"));
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_cluster_runs_on_certificates_that_openssl_issued() {
    let it = TlsCluster::with("-n 3 --transport tcp");
    generate(&it, "team", "");
    let cluster = it.json("cluster status")["cluster"].clone();
    for holder in ["supervisor", "root", "node-1", "node-2", "node-3"] {
        fs::create_dir(it.tls().join(holder)).unwrap();
        fs::copy(it.tls().join("team.crt"), it.tls().join(holder).join("ca.crt")).unwrap();
        let node = holder.strip_prefix("node-").map(|id| it.address(id.parse().unwrap(), "peer"));
        let uri = node.map_or(String::new(), |peer| format!(",URI:kvraft://{cluster}/{peer}"));
        let more = format!(
            "-CA team.crt -CAkey team.key -addext basicConstraints=CA:FALSE \
             -addext subjectAltName=IP:127.0.0.1{uri}"
        );
        if holder == "node-3" {
            it.fails("cluster tls require", "node-3/tls.crt");
        }
        generate(&it, &format!("{holder}/tls"), &more);
    }
    it.ok("cluster tls require");
    it.ok("put a 1");
    assert_eq!(it.ok("certs list").matches("valid").count(), 5);
    it.fails("certs rotate", "has no certificate authority");
    it.fails("certs init", "already contains certificates");
}

#[test]
#[ignore = "needs OpenSSL"]
fn an_intermediate_authority_of_the_user_signs_and_revokes() {
    let it = TlsCluster::with("-n 1");
    generate(&it, "company", "");
    generate(&it, "team", "-CA company.crt -CAkey company.key");
    it.fails("certs init --signing-cert team.crt --signing-key company.key", "matches the key");
    generate(&it, "limited", "-addext keyUsage=keyCertSign");
    it.fails("certs init --signing-cert limited.crt --signing-key limited.key", "cRLSign");
    it.ok("certs init --signing-cert team.crt --signing-key team.key");
    it.ok("cluster tls require");
    let http = it.address(1, "http");
    assert_eq!(it.curl(&format!("--cacert company.crt https://{http}/health")), "live\n");
    it.ok("certs issue alice");
    let lease = format!("lease list --timeout 1s {}", as_holder("alice"));
    it.ok(&lease);
    it.ok("certs revoke alice");
    it.fails(&lease, "it is revoked");
}

#[test]
#[ignore = "needs OpenSSL"]
fn names_are_checked_and_any_script_works() {
    let it = TlsCluster::with("-n 1 --tls");
    let long = "x".repeat(300);
    for name in ["../up", "a/b", "a\nb", "a\u{1b}[2J", ".hidden", "", "authority.json", &long] {
        assert!(it.home.fails(2, &["certs", "issue", name]).contains("64 bytes"), "{name}");
    }
    for name in ["root", "supervisor", "node-9"] {
        it.fails(&format!("certs issue {name}"), "reserved");
    }
    it.ok("certs issue Zoë.山田");
    it.ok(&format!("lease list {}", as_holder("Zoë.山田")));
    it.fails("certs issue Zoë.山田", "already has a certificate");
    it.fails("certs rotate bob", "no certificate named `bob`");
    it.fails("certs revoke Zoë.山田 bob", "\"bob\"");
    assert!(!it.ok("certs list").contains("revoked"), "a refused command changes nothing");
    let serial = it.openssl("x509 -in Zoë.山田/tls.crt -noout -serial");
    let revoked = it.ok(&format!("certs revoke {} -o name", serial.trim_start_matches("serial=")));
    assert_eq!(revoked, "Zoë.山田\n");
    let issued = it.json("certs issue extra --peer [::1]:7001");
    let uri = issued["certificates"][0]["peer_names"][0].as_str().unwrap();
    assert!(uri.ends_with("/[::1]:7001"), "{uri}");
}
