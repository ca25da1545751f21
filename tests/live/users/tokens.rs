//! Simple tokens and JWTs.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::support::wait::wait_until;
use crate::users::user_cluster::{INVALID_TOKEN, UserCluster, files_with};

const NO_KEY: &str = "# jwt_key = \"/path/to/key.pem\"";

/// Restarts the cluster with the key in the file `key.pem`.
fn issue_jwts(it: &UserCluster) {
    let key = format!("jwt_key = {:?}", it.tls().join("key.pem"));
    it.edit_settings(&[(NO_KEY, &key)]);
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_token_is_worthless_in_another_cluster_even_with_the_same_key() {
    let both = [UserCluster::of(1), UserCluster::of(1)];
    let [own, other] = &both;
    let simple = own.token("root");
    own.openssl("genpkey -algorithm ed25519 -out key.pem");
    fs::copy(own.tls().join("key.pem"), other.tls().join("key.pem")).unwrap();
    for it in &both {
        issue_jwts(it);
        it.ok("cluster up");
    }
    for token in [simple, own.token("root")] {
        assert!(own.get_with(1, &token, "k").contains("revision"));
        assert!(other.get_with(1, &token, "k").contains(INVALID_TOKEN));
    }
    let key = fs::read_to_string(own.tls().join("key.pem")).unwrap();
    assert_eq!(files_with(&own.home, key.lines().nth(1).unwrap()).lines().count(), 1);
}

#[test]
#[ignore = "needs OpenSSL"]
fn openssl_verifies_a_jwt_and_an_unusable_key_is_named() {
    let it = UserCluster::of(1);
    issue_jwts(&it);
    it.openssl("genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-384 -out key.pem");
    it.fails("cluster up", "key.pem: tokens cannot be signed with this key");
    for (options, algorithm) in [
        ("genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256", "ES256"),
        ("genrsa -traditional", "RS256"),
    ] {
        it.ok("cluster down");
        it.openssl(&format!("{options} -out key.pem"));
        it.ok("cluster up");
        let token = it.token("alice");
        assert!(it.get_with(1, &token, "app/k").contains("revision"));
        let parts: Vec<_> =
            token.split('.').map(|it| URL_SAFE_NO_PAD.decode(it).unwrap()).collect();
        let [header, claims] =
            [0, 1].map(|at| serde_json::from_slice::<serde_json::Value>(&parts[at]).unwrap());
        assert_eq!((&header["alg"], &claims["username"]), (&algorithm.into(), &"alice".into()));
        fs::write(it.tls().join("signature"), &parts[2]).unwrap();
        fs::write(it.tls().join("signed"), token.rsplit_once('.').unwrap().0).unwrap();
    }
    it.openssl("dgst -sha256 -prverify key.pem -signature signature signed");
    let token = it.token("alice");
    it.add_user("bob");
    assert!(it.get_with(1, &token, "app/k").contains("revision"));
    it.set_password("user passwd alice", "new");
    assert!(it.get_with(1, &token, "app/k").contains(INVALID_TOKEN));
}

#[test]
#[ignore = "needs curl"]
fn an_unused_token_expires_while_a_used_one_and_an_open_watch_last() {
    let it = UserCluster::with_settings(1, &[("ttl_seconds = 300", "ttl_seconds = 4")]);
    let watch = it.watch_as_alice();
    let (used, unused) = (it.token("alice"), it.token("alice"));
    let expiry = std::time::Instant::now() + std::time::Duration::from_secs(8);
    wait_until("time stands still", || {
        assert!(it.get_with(1, &used, "app/k").contains("revision"));
        std::time::Instant::now() > expiry
    });
    assert!(it.get_with(1, &unused, "app/k").contains(INVALID_TOKEN));
    it.ok_as("root", "put app/k later");
    wait_until("the watch has ended", || watch.output().contains("later"));
}
