//! Rights on nodes that lag, on open streams, and in the library's clients.

use kvraft_client::{Address, Consistency};
use kvraft_etcd_client::WatchOptions;
use kvraft_kv::auth::Caller;
use kvraft_kv::{Command, Operation};
use kvraft_rpc::Limits;
use kvraft_schema::client_capnp;

use super::logins::{DENIED, NO_USER, watch_as_alice};
use crate::support::cluster::password;
use crate::support::http::scrape;
use crate::support::{Background, Kind, TestCluster, block_on, wait_until};

#[test]
fn a_watch_delivers_nothing_after_its_role_is_revoked() {
    let cluster = TestCluster::local(3).with_users();
    let watch = watch_as_alice(&cluster);
    cluster.as_user("root").ok("user revoke-role alice app");
    cluster.as_user("root").ok("put app/k secret");
    let ended = watch.wait_for_exit();
    assert_eq!(ended.code, 1);
    let output = ended.out + &ended.err;
    assert!(output.contains(DENIED) && !output.contains("secret"), "{output}");
}

#[test]
fn enabling_authentication_ends_anonymous_watches_and_observers() {
    let cluster = TestCluster::local(1).with_users();
    cluster.as_user("root").ok("auth disable");
    let _leader = cluster.spawn("elect e first");
    let observer = cluster.spawn("elect e --listen");
    let watch = cluster.spawn("watch e/ --prefix --rev 1");
    observer.wait_for_output("first");
    watch.wait_for_output("first");
    let key = cluster.ok("scan e/ -o name");
    cluster.ok("auth enable");
    let ended = watch.wait_for_exit();
    assert!(ended.code == 1 && ended.err.contains(NO_USER), "{ended:?}");
    cluster.as_user("root").ok(&format!("put {key} secret"));
    observer.wait_for_output(NO_USER);
    assert!(!observer.output().contains("secret"));
}

#[test]
fn a_watch_with_a_password_resumes_after_authentication_is_enabled() {
    let cluster = TestCluster::local(1).with_users();
    cluster.as_user("root").ok("auth disable");
    let watch = watch_as_alice(&cluster);
    cluster.ok("auth enable");
    cluster.as_user("root").ok("put app/k afterwards");
    watch.wait_for_output("afterwards");
}

/// The requests reach the node before the entries that it has missed.
#[test]
#[ignore = "needs curl"]
fn a_node_that_lags_neither_leaks_nor_refuses_wrongly() {
    let cluster = TestCluster::local(3).with_users();
    cluster.as_user("root").ok("auth disable");
    let follower = cluster.follower();
    let grpc = cluster.address(follower, "grpc");
    let native = cluster.address(follower, "client");
    let leader = cluster.address(cluster.leader(), "grpc");
    cluster.ok(&format!("chaos isolate {follower}"));
    cluster.ok(&format!("auth enable --endpoints {leader}"));
    cluster.as_user("root").ok("put app/k secret");
    let token = cluster.as_user("alice").ok(&format!("auth token --endpoints {leader}"));
    let metrics = || scrape(&cluster.address(follower, "http"));
    // A write that the node relays into the cut would be lost.
    wait_until("the node keeps its leader", || {
        metrics().lines().any(|it| it.starts_with("etcd_server_has_leader") && it.ends_with(" 0"))
    });
    let curl = |header: &str, path: &str, body: &str| {
        let line = format!("-sS {header} {grpc}/v3/{path} -d '{body}'");
        Background::start(cluster.tool("curl", &line))
    };
    let key = r#"{"key":"YXBwL2s="}"#;
    let as_alice = format!("-H authorization:{token}");
    let requests = [
        (curl("", "kv/range", key), NO_USER),
        (curl("", "kv/put", key), NO_USER),
        (curl("", "cluster/member/remove", r#"{"ID":1}"#), NO_USER),
        (curl(&as_alice, "kv/range", key), "c2VjcmV0"),
        (cluster.spawn(&format!("get app/k --timeout 20s --endpoints {native}")), NO_USER),
    ];
    wait_until("the requests do not arrive", || {
        metrics().lines().any(|it| {
            it.starts_with("grpc_server_started_total")
                && it.contains("\"Range\"")
                && it.ends_with(" 2")
        })
    });
    cluster.ok("chaos heal");
    for (request, expected) in requests {
        let ended = request.wait_for_exit();
        let output = ended.out + &ended.err;
        assert!(output.contains(expected), "{expected}: {output}");
    }
}

#[test]
fn a_native_client_cannot_name_its_own_caller() {
    let cluster = TestCluster::local(1).with_users();
    let address: Address = cluster.address(1, "client").parse().unwrap();
    let operation = Operation::Put { key: "k".into(), value: "forged".into() };
    let forged = Caller::System.wrap(&Command { session: None, operation }.encode());
    block_on(async {
        let stream = kvraft_rpc::connect(&address).await.unwrap();
        let (node, _connection): (client_capnp::client::Client, _) =
            kvraft_rpc::Connection::open(stream, Limits::default());
        let mut call = node.execute_request();
        call.get().init_request().set_write(&forged);
        let answer = call.send().promise.await.unwrap();
        let response = kvraft_rpc::client_messages::read_response(
            answer.get().unwrap().get_response().unwrap(),
        );
        assert!(
            format!("{response:?}").contains("only a node may name the caller"),
            "{response:?}"
        );
    });
    assert_eq!(cluster.as_user("root").ok("scan"), "");
}

#[test]
fn clients_log_in_again_and_never_fall_back_to_their_certificate() {
    let cluster = TestCluster::start(Kind::Tls, 1).with_users();
    cluster.ok("auth disable");
    let native = format!("tcp:{}", cluster.address(1, "client"));
    let grpc = cluster.address(1, "grpc");
    let files = kvraft_net::tls::TlsFiles::in_directory(&cluster.path().join("default/tls/root"));
    block_on(async {
        let tls = kvraft_net::tls::Credentials::load(files).unwrap();
        let login = || Some(kvraft_net::login::Login::new("alice", password("alice")));
        let etcd = kvraft_etcd_client::Client::with_tls([grpc], Default::default(), Some(&tls));
        let etcd = etcd.unwrap().with_login(login());
        let native = [native.parse().unwrap()];
        let native =
            kvraft_client::Client::connect_with_tls(&native, Default::default(), Some(tls));
        let native = native.await.unwrap();
        native.set_login(login());
        native.put("secret", "v").await.unwrap();
        etcd.user_list().await.unwrap();

        for change in ["auth enable", "user delete alice"] {
            cluster.ok(change);
            if change != "auth enable" {
                cluster.add_user("alice");
                cluster.ok("user grant-role alice app");
            }
            let read = native.get("secret", Consistency::Linearizable).await;
            assert!(read.unwrap_err().to_string().contains(DENIED));
            native.put("app/k", "v").await.unwrap();
            let key = WatchOptions::default().with_key("app/k".into());
            let mut watch = etcd.watch(key);
            watch.next().await.unwrap();
            assert!(etcd.user_list().await.unwrap_err().text.contains(DENIED));
        }
    });
}
