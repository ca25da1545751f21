//! Security bugs that other systems had. Each has a test here, unless the list names another file.
//! `kvctl sim --bug NAME` reintroduces those with a name.
//!
//! 1. The gateway's own certificate became the caller's identity
//!    (`tests/scripts/security/users_certificates.txt`).
//! 2. A nested transaction skipped all checks (`nested-txn-unchecked`).
//! 3. A put in a transaction showed `prev_kv` and attached foreign leases (`prev-kv-unchecked`).
//! 4. Members, alarms, leases and compaction needed no login.
//! 5. The right to read one key allowed a watch of all later keys.
//! 6. A full quota removed the check (`quota-skips-check`,
//!    `tests/scripts/security/users_housekeeping.txt`).
//! 7. LeaseTimeToLive showed forbidden keys.
//! 8. One port ignored the revocation list (`tests/live/tls/rotation.rs`).
//! 9. A change of any user invalidated every token (`change-ends-all-tokens`).
//! 10. A watch with an expired token reported "permission denied".
//! 11. Rights were not rebuilt after a restart (`rights-lost-in-restore`).
//! 12. A new member did not know the tokens.
//! 13. A watch never resumed after its user was deleted and added again.
//! 14. Logs or files contained passwords or tokens
//!     (`tests/scripts/security/users_no_secrets_in_files.txt`).
//! 15. A TLS handshake had no deadline (`tests/live/tls/bad_input.rs`).
//! 16. Web pages reached the JSON gateway (`tests/live/etcd_gateway/origins.rs`).
//! 17. The permissions of an existing directory were not checked
//!     (`src/store/config/layout/private.rs`).
//! 18. A follower lost the caller when it relayed a request (`relay-loses-caller`).

use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::request_op::Request;
use tonic::Code;

use super::logins::{DENIED, INVALID_TOKEN, NO_USER, change_password, get_with, log_in, over_grpc};
use crate::support::TestCluster;
use crate::support::etcd_client::{assert_error, get, put, watch_stream};
use crate::support::http::HttpClient;

const DENIED_BY_ETCD: &str = "etcdserver: permission denied";

fn transaction(request: Request) -> pb::TxnRequest {
    pb::TxnRequest { failure: vec![pb::RequestOp { request: Some(request) }], ..Default::default() }
}

#[test]
fn bugs_2_3_4_5_7_no_form_of_request_escapes_the_check() {
    let cluster = TestCluster::local(1).with_users();
    cluster.as_user("root").ok("role grant-permission app write inbox");
    cluster.as_user("root").ok("role grant-permission app read one");
    let root = log_in(&cluster, "root");
    let alice = log_in(&cluster, "alice");
    over_grpc(&cluster, async |anonymous| {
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
#[ignore = "slow"]
fn bug_9_a_token_survives_changes_of_other_users() {
    let cluster = TestCluster::local(1).with_users();
    let token = log_in(&cluster, "alice");
    cluster.add_user("bob");
    change_password(&cluster, "bob");
    cluster.as_user("root").ok("user delete bob");
    assert!(get_with(&cluster, 1, &token, "app/k").contains("revision"));
    change_password(&cluster, "alice");
    assert!(get_with(&cluster, 1, &token, "app/k").contains(INVALID_TOKEN));
}

#[test]
fn bugs_10_13_a_watch_tells_its_client_to_log_in_again() {
    let cluster = TestCluster::local(1).with_users();
    let reason = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
    over_grpc(&cluster, async |client| {
        let watch = async |token: &str| {
            let mut stream = client.with_token(Some(token)).watch(false).await.unwrap();
            stream.create(watch_stream::key("app/k"));
            (stream.next().await.unwrap().cancel_reason, stream)
        };
        let old = log_in(&cluster, "alice");
        let (_, mut stream) = watch(&old).await;
        cluster.as_user("root").ok("user delete alice");
        assert_eq!(stream.next().await.unwrap().cancel_reason, reason);
        cluster.add_user("alice");
        cluster.as_user("root").ok("user grant-role alice app");
        assert_eq!(watch(&old).await.0, reason);
        let (_, mut stream) = watch(&log_in(&cluster, "alice")).await;
        cluster.as_user("root").ok("put app/k v");
        assert_eq!(stream.events(1).await.len(), 1);
    });
}

#[test]
#[ignore = "slow"]
fn bug_11_rights_survive_a_kill_of_all_nodes_and_a_restore() {
    let cluster = TestCluster::local(3).with_users();
    cluster.ok("snapshot now");
    cluster.as_user("root").ok("role grant-permission app read later");
    cluster.as_user("root").ok("put later v");
    let token = log_in(&cluster, "alice");
    let owner = cluster.in_directory(cluster.path());
    owner.ok("snapshot save backup.snap");
    for action in ["kill", "start"] {
        (1..=3).for_each(|node| drop(cluster.ok(&format!("node {action} {node}"))));
    }
    owner.ok("snapshot restore backup.snap --name copy -n 1");
    let alice = cluster.as_user("alice");
    for name in ["default", "copy"] {
        cluster.ok(&format!("cluster wait --name {name}"));
        alice.ok(&format!("put app/k v --name {name}"));
        assert_eq!(alice.ok(&format!("get later --name {name}")), "v\n");
        alice.fails(1, &format!("put later w --name {name}"), DENIED);
        cluster.fails(1, &format!("get later --name {name}"), NO_USER);
    }
    assert!(get_with(&cluster, 1, &token, "later").contains("revision"));
    let copy = cluster.ok("env -o name --name copy");
    let copy = HttpClient::at(copy.trim()).with_header("authorization", &token);
    assert!(copy.post("/v3/cluster/member/list", "{}").body.contains(INVALID_TOKEN));
    let said = owner.run("snapshot convert backup.snap etcd.db").err;
    assert!(said.contains("its users cannot be converted"), "{said}");
}

#[test]
#[ignore = "slow"]
fn bugs_12_18_a_token_works_through_every_node_even_a_new_one() {
    let cluster = TestCluster::local(2).with_users();
    let token = log_in(&cluster, "alice");
    cluster.ok("snapshot now");
    cluster.ok("member add");
    let alice = cluster.as_user("alice");
    for node in 1..=3 {
        assert!(get_with(&cluster, node, &token, "app/k").contains("revision"));
        assert!(get_with(&cluster, node, &token, "other").contains(DENIED));
        let grpc = cluster.address(node, "grpc");
        let native = cluster.address(node, "client");
        alice.ok(&format!("put app/k v --endpoints {native}"));
        alice.fails(1, &format!("put other v --endpoints {native}"), DENIED);
        alice.ok(&format!("lease grant 60 --endpoints {grpc}"));
        alice.fails(1, &format!("role add mine --endpoints {grpc}"), DENIED);
    }
}
