//! Security bugs that other systems had. Each has a test here, unless the list names another file.
//! `kvctl sim --bug NAME` reintroduces those with a name.
//!
//! 1. The gateway's own certificate became the caller's identity.
//! 2. A nested transaction skipped all checks (`nested-txn-unchecked`).
//! 3. A put in a transaction showed `prev_kv` and attached foreign leases (`prev-kv-unchecked`).
//! 4. Members, alarms, leases and compaction needed no login.
//! 5. The right to read one key allowed a watch of all later keys.
//! 6. A full quota removed the check (`quota-skips-check`).
//! 7. LeaseTimeToLive showed forbidden keys.
//! 8. One port ignored the revocation list (`tests/live/tls/rotation.rs`).
//! 9. A change of any user invalidated every token (`change-ends-all-tokens`).
//! 10. A watch with an expired token reported "permission denied".
//! 11. Rights were not rebuilt after a restart (`rights-lost-in-restore`).
//! 12. A new member did not know the tokens.
//! 13. A watch never resumed after its user was deleted and added again.
//! 14. Logs or files contained passwords or tokens.
//! 15. A TLS handshake had no deadline (`tests/live/tls/bad_input.rs`).
//! 16. Web pages reached the JSON gateway (`tests/live/etcd_gateway/origins.rs`).
//! 17. The permissions of an existing directory were not checked
//!     (`src/store/config/layout/private.rs`).
//! 18. A follower lost the caller when it relayed a request (`relay-loses-caller`).

use kvraft::grpc::pb::etcdserverpb::{self as pb, request_op::Request};
use tonic::Code;

use crate::support::etcd_client::{assert_error, get, put, watch_stream};
use crate::support::wait::wait_until;
use crate::tls::tls_cluster::{PUT, TlsCluster, as_holder};
use crate::users::user_cluster::{
    DENIED, INVALID_TOKEN, NO_USER, UserCluster, files_with, password,
};

const DENIED_BY_ETCD: &str = "etcdserver: permission denied";

fn transaction(request: Request) -> pb::TxnRequest {
    pb::TxnRequest { failure: vec![pb::RequestOp { request: Some(request) }], ..Default::default() }
}

#[test]
#[ignore = "needs curl"]
fn bug_1_a_certificate_names_its_own_user_on_every_port() {
    let it = UserCluster::new(TlsCluster::of(1));
    it.ok("certs issue backup");
    it.ok("certs issue stranger");
    it.ok("user add backup --no-password");
    it.ok("role grant-permission app write k");
    it.ok("user grant-role backup app");
    let [native, grpc, http] = ["client", "grpc", "http"].map(|port| it.address(1, port));
    for (holder, expected) in [("backup", "revision"), ("stranger", DENIED)] {
        let files = as_holder(holder);
        for address in [&grpc, &http] {
            let answer = it.curl(&format!("{files} https://{address}/v3/kv/put -d {PUT}"));
            assert!(answer.contains(expected), "{holder}: {answer}");
        }
        let ended = it.run(&format!("put k v -o json --endpoints tcp:{native} {files}"));
        assert!((ended.out + &ended.err).contains(expected), "{holder}");
        let ended =
            it.tool("etcdctl", &format!("--endpoints https://{grpc} {files} put k v -w json"));
        assert!(ended.out.contains(expected), "{holder}: {}", ended.out);
    }
    // A token takes precedence over kvctl's certificate, which names root.
    it.ok("put secret v");
    it.fails_as("alice", "get secret", DENIED);
    it.fails_as("alice", "user list", DENIED);
    it.fails("get k --user backup:", "authentication failed");
    // The node's own calls for a health check lend their rights to nothing else.
    assert_eq!(it.curl(&format!("--cacert root/ca.crt https://{http}/readyz")).trim(), "ok");
    let health = it.curl(&format!("{} https://{grpc}/health", as_holder("stranger")));
    assert!(health.contains(r#""health":"true""#), "{health}");
}

#[test]
fn bugs_2_3_4_5_7_no_form_of_request_escapes_the_check() {
    let it = UserCluster::of(1);
    it.ok_as("root", "role grant-permission app write inbox");
    it.ok_as("root", "role grant-permission app read one");
    let (root, alice) = (it.token("root"), it.token("alice"));
    it.over_grpc(async |anonymous| {
        let [root, alice] = [root, alice].map(|token| anonymous.with_token(Some(&token)));
        let grant = pb::LeaseGrantRequest { id: 7, ttl: 600 };
        let granted = root.call("/etcdserverpb.Lease/LeaseGrant", grant).await;
        let pb::LeaseGrantResponse { id: lease, .. } = granted.unwrap();
        root.put(pb::PutRequest { lease, ..put("secret", "v") }).await.unwrap();

        for request in [
            Request::RequestTxn(transaction(Request::RequestRange(get("secret")))),
            Request::RequestTxn(transaction(Request::RequestPut(put("secret", "mine")))),
            Request::RequestPut(pb::PutRequest { prev_kv: true, ..put("inbox", "v") }),
            Request::RequestPut(pb::PutRequest { lease, ..put("inbox", "v") }),
        ] {
            assert_error(
                alice.txn(transaction(request)).await,
                Code::PermissionDenied,
                DENIED_BY_ETCD,
            );
        }
        for path in [
            "/etcdserverpb.Cluster/MemberList",
            "/etcdserverpb.Maintenance/Alarm",
            "/etcdserverpb.Lease/LeaseGrant",
            "/etcdserverpb.Lease/LeaseTimeToLive",
            "/etcdserverpb.Lease/LeaseLeases",
            "/etcdserverpb.KV/Compact",
        ] {
            let answer = anonymous.call::<_, ()>(path, ()).await;
            assert_error(answer, Code::InvalidArgument, "etcdserver: user name is empty");
        }
        let mut stream = alice.watch(false).await.unwrap();
        stream
            .create(pb::WatchCreateRequest { range_end: "\0".into(), ..watch_stream::key("one") });
        let refusal = stream.next().await.unwrap();
        let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
        assert_eq!((refusal.created, refusal.canceled, refusal.watch_id), (true, true, -1));
        assert_eq!(refusal.cancel_reason, reason);
        let with_keys = pb::LeaseTimeToLiveRequest { id: lease, keys: true };
        let answer = alice.call::<_, ()>("/etcdserverpb.Lease/LeaseTimeToLive", with_keys).await;
        assert_error(answer, Code::PermissionDenied, DENIED_BY_ETCD);
    });
}

#[test]
fn bug_6_a_full_quota_does_not_remove_the_check() {
    let it = UserCluster::with_settings(1, &[("quota = \"2GiB\"", "quota = \"1MiB\"")]);
    let (user, value) = (format!("--user=alice:{}", password("alice")), vec![b'v'; 1200 << 10]);
    // A write that is denied must not raise the alarm either.
    assert!(it.home.run_with(&["put", "other", "-", &user], &value).err.contains(DENIED));
    it.ok_as("alice", "put app/small v");
    assert!(it.home.run_with(&["put", "app/k", "-", &user], &value).err.contains("space exceeded"));
    wait_until("no alarm", || it.ok_as("alice", "alarm list").contains("nospace"));
    for line in ["auth disable", "alarm disarm", "user grant-role alice root", "del other"] {
        it.fails_as("alice", line, DENIED);
    }
    it.ok_as("root", "alarm disarm");
}

#[test]
#[ignore = "needs curl"]
fn bug_9_a_token_survives_changes_of_other_users() {
    let it = UserCluster::of(1);
    let token = it.token("alice");
    it.add_user("bob");
    it.set_password("user passwd bob", "new");
    it.ok_as("root", "user delete bob");
    assert!(it.get_with(1, &token, "app/k").contains("revision"));
    it.set_password("user passwd alice", "new");
    assert!(it.get_with(1, &token, "app/k").contains(INVALID_TOKEN));
}

#[test]
fn bugs_10_13_a_watch_tells_its_client_to_log_in_again() {
    let it = UserCluster::of(1);
    let reason = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
    it.over_grpc(async |client| {
        let watch = async |token: &str| {
            let mut stream = client.with_token(Some(token)).watch(false).await.unwrap();
            stream.create(watch_stream::key("app/k"));
            (stream.next().await.unwrap().cancel_reason, stream)
        };
        let old = it.token("alice");
        let (_, mut stream) = watch(&old).await;
        it.ok_as("root", "user delete alice");
        assert_eq!(stream.next().await.unwrap().cancel_reason, reason);
        it.add_user("alice");
        it.ok_as("root", "user grant-role alice app");
        assert_eq!(watch(&old).await.0, reason);
        let (_, mut stream) = watch(&it.token("alice")).await;
        it.ok_as("root", "put app/k v");
        assert_eq!(stream.events(1).await.len(), 1);
    });
}

#[test]
#[ignore = "needs curl"]
fn bug_11_rights_survive_a_kill_of_all_nodes_and_a_restore() {
    let it = UserCluster::of(3);
    it.ok("snapshot now");
    it.ok_as("root", "role grant-permission app read later");
    it.ok_as("root", "put later v");
    let token = it.token("alice");
    it.ok("snapshot save backup.snap");
    for action in ["kill", "start"] {
        (1..=3).for_each(|node| drop(it.ok(&format!("node {action} {node}"))));
    }
    it.ok("snapshot restore backup.snap --name copy -n 1");
    for name in ["default", "copy"] {
        it.ok(&format!("cluster wait --name {name}"));
        it.ok_as("alice", &format!("put app/k v --name {name}"));
        assert_eq!(it.ok_as("alice", &format!("get later --name {name}")), "v\n");
        it.fails_as("alice", &format!("put later w --name {name}"), DENIED);
        it.fails(&format!("get later --name {name}"), NO_USER);
    }
    assert!(it.get_with(1, &token, "later").contains("revision"));
    let copy = it.ok("env -o name --name copy");
    let list = format!("-H authorization:{token} {}/v3/cluster/member/list -d {{}}", copy.trim());
    assert!(it.curl(&list).contains(INVALID_TOKEN));
    assert!(it.run("snapshot convert backup.snap etcd.db").err.contains("roles are not converted"));
}

#[test]
#[ignore = "needs curl"]
fn bugs_12_18_a_token_works_through_every_node_even_a_new_one() {
    let it = UserCluster::of(2);
    let token = it.token("alice");
    it.ok("snapshot now");
    it.ok("member add");
    for node in 1..=3 {
        assert!(it.get_with(node, &token, "app/k").contains("revision"));
        assert!(it.get_with(node, &token, "other").contains(DENIED));
        let (grpc, native) = (it.address(node, "grpc"), it.address(node, "client"));
        it.ok_as("alice", &format!("put app/k v --endpoints {native}"));
        it.fails_as("alice", &format!("put other v --endpoints {native}"), DENIED);
        it.ok_as("alice", &format!("lease grant 60 --endpoints {grpc}"));
        it.fails_as("alice", &format!("role add mine --endpoints {grpc}"), DENIED);
    }
}

#[test]
#[ignore = "needs curl"]
fn bug_14_no_file_contains_a_password_or_a_token() {
    let it = UserCluster::of(1);
    it.edit_settings(&[
        ("record = false", "record = true"),
        ("level = \"writes\"", "level = \"all\""),
    ]);
    assert!(it.kvctl("cluster up").env("KVRAFT_LOG", "trace").output().unwrap().status.success());
    it.add_user("bob");
    it.set_password("user passwd bob", &password("changed"));
    let token = it.token("alice");
    assert!(it.get_with(1, &token, "app/k").contains("revision"));
    it.ok_as("alice", "put app/k v");
    // A password in the place of the name.
    it.fails(&format!("get k --user {}:x", password("root")), "authentication failed");
    it.ok("snapshot save backup.snap");
    it.ok("cluster down");
    assert!(files_with(&it.home, "alice").contains("backup.snap"));
    assert_eq!(files_with(&it.home, "Geheimnis") + &files_with(&it.home, &token), "");
}
