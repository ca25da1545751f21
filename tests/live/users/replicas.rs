//! Rights on nodes that lag, on open streams, and for the cluster's own entries.

use crate::support::wait::wait_until;
use crate::tls::tls_cluster::TlsCluster;
use crate::users::user_cluster::{DENIED, NO_USER, UserCluster, password};
use kvraft::client::{self, Address, Consistency};
use kvraft::etcd_client::WatchOptions;
use kvraft::kv::{Command, Operation};
use kvraft::rpc::{self, Limits};
use kvraft::schema::client_capnp;
use kvraft_kv::auth::Caller;

#[test]
fn a_watch_delivers_nothing_after_its_role_is_revoked() {
    let it = UserCluster::of(3);
    let mut watch = it.watch_as_alice();
    it.ok_as("root", "user revoke-role alice app");
    it.ok_as("root", "put app/k secret");
    assert_eq!(watch.child.wait().unwrap().code(), Some(1));
    let output = watch.output();
    assert!(output.contains(DENIED) && !output.contains("secret"), "{output}");
}

#[test]
fn enabling_authentication_ends_anonymous_watches_and_observers() {
    let it = UserCluster::of(1);
    it.ok_as("root", "auth disable");
    let _leader = it.spawn(it.kvctl("elect e first"));
    let observer = it.spawn(it.kvctl("elect e --listen"));
    let mut watch = it.spawn(it.kvctl("watch e/ --prefix --rev 1"));
    wait_until("nothing is delivered", || {
        [&observer, &watch].iter().all(|it| it.output().contains("first"))
    });
    let key = it.ok("scan e/ -o name");
    it.ok("auth enable");
    assert_eq!(watch.child.wait().unwrap().code(), Some(1));
    it.ok_as("root", &format!("put {key} secret"));
    wait_until("the observer continues", || observer.output().contains(NO_USER));
    assert!(watch.output().contains(NO_USER) && !observer.output().contains("secret"));
}

#[test]
fn a_watch_with_a_password_resumes_after_authentication_is_enabled() {
    let it = UserCluster::of(1);
    it.ok_as("root", "auth disable");
    let watch = it.watch_as_alice();
    it.ok("auth enable");
    it.ok_as("root", "put app/k afterwards");
    wait_until("the watch has ended", || watch.output().contains("afterwards"));
}

#[test]
#[ignore = "needs curl"]
fn a_restart_without_a_leader_does_not_bring_old_rights_back() {
    let it = UserCluster::of(3);
    it.ok_as("root", "auth disable");
    it.ok("put app/k secret");
    it.ok("snapshot now");
    it.ok("auth enable");
    it.fails("get app/k --node 1", NO_USER);
    let (grpc, native) = (it.address(1, "grpc"), it.address(1, "client"));
    it.ok("node stop all");
    it.ok("node start 1");

    it.fails(&format!("get app/k --stale --timeout 1s --endpoints {native}"), "no quorum");
    for (path, body) in [
        ("kv/range", r#"{"key":"YXBwL2s=","serializable":true}"#),
        ("watch", r#"{"create_request":{"key":"YXBwL2s=","start_revision":1}}"#),
    ] {
        let response = it.curl(&format!("-m 20 -H grpc-timeout:1S {grpc}/v3/{path} -d {body}"));
        assert!(response.contains("error") && !response.contains("c2VjcmV0"), "{response}");
    }
    let status = it.curl(&format!("{grpc}/v3/maintenance/status -d {{}}"));
    assert!(status.contains("version"), "{status}");

    it.ok("node start 2");
    it.fails("get app/k --stale --node 1 --timeout 20s", NO_USER);
    assert_eq!(it.ok_as("root", "get app/k --stale --node 1"), "secret\n");
}

/// The requests reach the node before the entries that it has missed.
#[test]
#[ignore = "needs curl"]
fn a_node_that_lags_neither_leaks_nor_refuses_wrongly() {
    let it = UserCluster::of(3);
    it.ok_as("root", "auth disable");
    let follower = it.home.leader() as usize % 3 + 1;
    let (grpc, native) = (it.address(follower, "grpc"), it.address(follower, "client"));
    let leader = it.address(it.home.leader() as usize, "grpc");
    it.ok(&format!("chaos isolate {follower}"));
    it.ok(&format!("auth enable --endpoints {leader}"));
    it.ok_as("root", "put app/k secret");
    let token = it.ok_as("alice", &format!("auth token --endpoints {leader}"));
    let metrics = || it.curl(&format!("{}/metrics", it.address(follower, "http")));
    // A write that the node relays into the cut would be lost.
    wait_until("the node keeps its leader", || {
        metrics().lines().any(|it| it.starts_with("etcd_server_has_leader") && it.ends_with(" 0"))
    });
    let curl = |header: &str, path: &str, body: &str| {
        it.spawn(it.command("curl", &format!("-sS {header} {grpc}/v3/{path} -d {body}")))
    };
    let (key, as_alice) = (r#"{"key":"YXBwL2s="}"#, format!("-H authorization:{token}"));
    let requests = [
        (curl("", "kv/range", key), NO_USER),
        (curl("", "kv/put", key), NO_USER),
        (curl("", "cluster/member/remove", r#"{"ID":1}"#), NO_USER),
        (curl(&as_alice, "kv/range", key), "c2VjcmV0"),
        (it.spawn(it.kvctl(&format!("get app/k --timeout 20s --endpoints {native}"))), NO_USER),
    ];
    wait_until("the requests do not arrive", || {
        metrics().lines().any(|it| {
            it.starts_with("grpc_server_started_total")
                && it.contains("\"Range\"")
                && it.ends_with(" 2")
        })
    });
    it.ok("chaos heal");
    for (mut request, expected) in requests {
        request.child.wait().unwrap();
        assert!(request.output().contains(expected), "{expected}: {}", request.output());
    }
}

#[test]
fn leases_still_expire_and_history_is_still_compacted() {
    let it = UserCluster::with_settings(1, &[("history = \"10000+5m\"", "history = \"2\"")]);
    let lease = it.ok_as("alice", "lease grant 2 -o name");
    it.ok_as("alice", &format!("put app/k v --lease {lease}"));
    wait_until("the lease does not expire", || it.ok_as("alice", "scan app/ -o name").is_empty());
    // A compaction needs more than 64 old revisions.
    let records = it.home.path().join("records.jsonl");
    let record = |number| format!("{{\"key\":\"app/{number}\",\"value\":\"v\"}}\n");
    std::fs::write(&records, String::from_iter((0..70).map(record))).unwrap();
    it.ok_as("alice", &format!("import {}", records.display()));
    wait_until("nothing is compacted", || {
        it.run_as("alice", "get app/k --rev 2").err.contains("compacted")
    });
}

fn locally(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, test);
}

#[test]
fn a_native_client_cannot_name_its_own_caller() {
    let it = UserCluster::of(1);
    let address: Address = it.address(1, "client").parse().unwrap();
    let operation = Operation::Put { key: "k".into(), value: "forged".into() };
    let forged = Caller::System.wrap(&Command { session: None, operation }.encode());
    locally(async {
        let stream = rpc::connect(&address).await.unwrap();
        let (node, _connection): (client_capnp::client::Client, _) =
            rpc::Connection::open(stream, Limits::default());
        let mut call = node.execute_request();
        call.get().init_request().set_write(&forged);
        let answer = call.send().promise.await.unwrap();
        let response =
            rpc::client_messages::read_response(answer.get().unwrap().get_response().unwrap());
        assert!(
            format!("{response:?}").contains("only a node may name the caller"),
            "{response:?}"
        );
    });
    assert_eq!(it.ok_as("root", "export"), "");
}

#[test]
fn clients_log_in_again_and_never_fall_back_to_their_certificate() {
    let it = UserCluster::new(TlsCluster::of(1));
    it.ok("auth disable");
    let (native, grpc) = (format!("tcp:{}", it.address(1, "client")), it.address(1, "grpc"));
    let files = kvraft::tls::TlsFiles::in_directory(&it.tls().join("root"));
    locally(async {
        let tls = kvraft::tls::Credentials::load(files).unwrap();
        let login = || Some(kvraft::Login::new("alice", password("alice")));
        let etcd = kvraft::etcd_client::Client::with_tls([grpc], Default::default(), Some(&tls));
        let etcd = etcd.unwrap().with_login(login());
        let native = [native.parse().unwrap()];
        let native = client::Client::connect_with_tls(&native, Default::default(), Some(tls));
        let native = native.await.unwrap();
        native.set_login(login());
        native.put("secret", "v").await.unwrap();
        etcd.user_list().await.unwrap();

        for change in ["auth enable", "user delete alice"] {
            it.ok(change);
            if change != "auth enable" {
                it.add_user("alice");
                it.ok("user grant-role alice app");
            }
            let read = native.get("secret", Consistency::Linearizable).await;
            assert!(read.unwrap_err().to_string().contains(DENIED));
            native.put("app/k", "v").await.unwrap();
            let key = WatchOptions { key: "app/k".into(), ..Default::default() };
            let mut watch = etcd.watch(key);
            watch.next().await.unwrap();
            assert!(etcd.user_list().await.unwrap_err().text.contains(DENIED));
        }
    });
}
