//! Simple tokens and JWTs.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::logins::{INVALID_TOKEN, change_password, files_with, get_with, log_in, watch_as_alice};
use crate::support::{Kind, TestCluster, wait_until};

/// Stops the cluster, which from then on signs tokens with the file `key.pem`.
fn issue_jwts(cluster: &TestCluster) {
    cluster.ok("cluster down");
    cluster.edit_settings(&format!("clients.tokens.jwt_key = {:?}", cluster.file("key.pem")));
}

#[track_caller]
fn openssl(cluster: &TestCluster, line: &str) {
    let ended = cluster.in_directory(cluster.path()).tool("openssl", line).output().unwrap();
    assert!(ended.status.success(), "{line}: {ended:?}");
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_token_is_worthless_in_another_cluster_even_with_the_same_key() {
    let both = [TestCluster::local(1).with_users(), TestCluster::local(1).with_users()];
    let [own, other] = &both;
    let simple = log_in(own, "root");
    openssl(own, "genpkey -algorithm ed25519 -out key.pem");
    fs::copy(own.file("key.pem"), other.file("key.pem")).unwrap();
    for cluster in &both {
        issue_jwts(cluster);
        cluster.ok("cluster up");
    }
    for token in [simple, log_in(own, "root")] {
        assert!(get_with(own, 1, &token, "k").contains("revision"));
        assert!(get_with(other, 1, &token, "k").contains(INVALID_TOKEN));
    }
    let key = fs::read_to_string(own.file("key.pem")).unwrap();
    assert_eq!(files_with(own, key.lines().nth(1).unwrap()).lines().count(), 1);
}

#[test]
#[ignore = "needs OpenSSL"]
fn openssl_verifies_a_jwt_and_an_unusable_key_is_named() {
    let cluster = TestCluster::local(1).with_users();
    issue_jwts(&cluster);
    openssl(&cluster, "genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-384 -out key.pem");
    cluster.fails(1, "cluster up", "key.pem: tokens cannot be signed with this key");
    for (options, algorithm) in [
        ("genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256", "ES256"),
        ("genrsa -traditional", "RS256"),
    ] {
        cluster.ok("cluster down");
        openssl(&cluster, &format!("{options} -out key.pem"));
        cluster.ok("cluster up");
        let token = log_in(&cluster, "alice");
        assert!(get_with(&cluster, 1, &token, "app/k").contains("revision"));
        let parts: Vec<_> =
            token.split('.').map(|it| URL_SAFE_NO_PAD.decode(it).unwrap()).collect();
        let [header, claims] =
            [0, 1].map(|at| serde_json::from_slice::<serde_json::Value>(&parts[at]).unwrap());
        assert_eq!((&header["alg"], &claims["username"]), (&algorithm.into(), &"alice".into()));
        fs::write(cluster.file("signature"), &parts[2]).unwrap();
        fs::write(cluster.file("signed"), token.rsplit_once('.').unwrap().0).unwrap();
    }
    openssl(&cluster, "dgst -sha256 -prverify key.pem -signature signature signed");
    let token = log_in(&cluster, "alice");
    cluster.add_user("bob");
    assert!(get_with(&cluster, 1, &token, "app/k").contains("revision"));
    change_password(&cluster, "alice");
    assert!(get_with(&cluster, 1, &token, "app/k").contains(INVALID_TOKEN));
}

#[test]
#[ignore = "slow"]
fn an_unused_token_expires_while_a_used_one_and_an_open_watch_last() {
    let cluster = TestCluster::builder(Kind::Local, 1)
        .setting("clients.tokens.ttl_seconds = 4")
        .start()
        .with_users();
    let watch = watch_as_alice(&cluster);
    let used = log_in(&cluster, "alice");
    let unused = log_in(&cluster, "alice");
    let expiry = std::time::Instant::now() + std::time::Duration::from_secs(8);
    wait_until("time stands still", || {
        assert!(get_with(&cluster, 1, &used, "app/k").contains("revision"));
        std::time::Instant::now() > expiry
    });
    assert!(get_with(&cluster, 1, &unused, "app/k").contains(INVALID_TOKEN));
    cluster.as_user("root").ok("put app/k later");
    watch.wait_for_output("later");
}
