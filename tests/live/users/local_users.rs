//! Other users of the machine. Only root can pose as one, so these tests need root.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::thread;

use kvraft_kv::protocol::KeyValueClient;
use nix::unistd::{Uid, geteuid, setfsuid};
use tonic::Code;

use crate::on_kinds;
use crate::support::etcd_client::watch_stream::prefix;
use crate::support::etcd_client::{Client, get, put};
use crate::support::http::HttpClient;
use crate::support::wait::{TIMEOUT, block_on};
use crate::support::{Kind, TestCluster, wait_until};

const STRANGER: u32 = 4711;
const REASON: &str = "not the local user 4711; the owner can add 4711 to the setting \
                      clients.allowed_local_users";
const PUT: &str = r#"{"key":"aW50cnVkZXI=","value":"MQ=="}"#;

fn can_pose_as_another_user() -> bool {
    let is_root = geteuid().is_root();
    if !is_root {
        eprintln!("skipped: only root can open a socket as another user");
    }
    is_root
}

/// Runs `action` on a thread whose sockets belong to another user.
fn as_stranger<T: Send>(action: impl FnOnce() -> T + Send) -> T {
    let run = || {
        setfsuid(Uid::from_raw(STRANGER));
        action()
    };
    thread::scope(|scope| scope.spawn(run).join().unwrap())
}

/// Returns the ports of node 1 that serve etcd's API over gRPC and HTTP: its own and the relay's.
fn client_ports(cluster: &TestCluster) -> [String; 2] {
    let relayed = cluster.ok("env --client worker -o name");
    [cluster.endpoint(1), relayed.lines().next().unwrap().to_owned()]
}

/// Takes the addresses of all nodes, because a Byzantine client believes no single one.
fn native_put(addresses: &[String]) -> Result<(), String> {
    block_on(async {
        let endpoints = addresses.iter().map(|address| format!("tcp:{address}").parse().unwrap());
        let endpoints = Vec::from_iter(endpoints);
        let client = kvraft_client::Client::connect(&endpoints, Default::default()).await;
        let client = client.map_err(|error| error.to_string())?;
        client.put_value("intruder", "1").await.map(drop).map_err(|error| error.to_string())
    })
}

#[track_caller]
fn assert_refused_over_http(address: &str) {
    for (path, body) in
        [("/v3/kv/put", PUT), ("/v3/kv/range", PUT), ("/v3/cluster/member/list", "{}")]
    {
        let response = HttpClient::at(address).post(path, body);
        assert_eq!(response.status, 403, "{address}{path}: {response:?}");
        assert!(response.body.contains(REASON), "{response:?}");
    }
}

on_kinds!(another_user_learns_why_it_gets_nothing: local, byzantine = "slow", etcd = "needs etcd");
fn another_user_learns_why_it_gets_nothing(kind: Kind) {
    if !can_pose_as_another_user() {
        return;
    }
    let cluster = TestCluster::builder(kind, 1).options("--transport tcp").start();
    cluster.ok("put secret hunter2");
    let ports = client_ports(&cluster);
    let http = cluster.address(1, "http");
    let endpoints = cluster.endpoints();
    let nodes = 1..=endpoints.len() as u64;
    let native = Vec::from_iter(nodes.map(|node| cluster.address(node, "client")));
    as_stranger(|| {
        for address in &ports {
            assert_refused_over_http(address);
            block_on(async {
                let client = Client::connect(address).await;
                let read = client.range(get("secret")).await.map(drop);
                let written = client.put(put("intruder", "1")).await.map(drop);
                let watched = client.watch(false).await.map(drop);
                for refusal in [read, written, watched].map(Result::unwrap_err) {
                    assert_eq!(refusal.code(), Code::PermissionDenied, "{refusal}");
                    assert!(refusal.message().contains(REASON), "{refusal}");
                }
            });
        }
        assert_eq!(HttpClient::at(&http).get("/metrics").status, 200);
        if !kind.is_etcd() {
            assert_refused_over_http(&http);
            for addresses in [&native[..], &endpoints, &ports[1..]] {
                let refusal = native_put(addresses).unwrap_err();
                assert!(refusal.contains(REASON), "{addresses:?}: {refusal}");
            }
        }
    });
    assert_eq!(cluster.ok("scan -o name"), "secret\n");
    for address in &ports {
        assert_eq!(HttpClient::at(address).post("/v3/kv/put", PUT).status, 200);
    }
}

on_kinds!(the_setting_admits_a_client_but_no_peer: local, etcd = "needs etcd");
fn the_setting_admits_a_client_but_no_peer(kind: Kind) {
    if !can_pose_as_another_user() {
        return;
    }
    let cluster = TestCluster::builder(kind, 1).options("--transport tcp").start();
    let ports = client_ports(&cluster);
    cluster.ok("config set clients.allowed_local_users=4711");
    cluster.ok("cluster restart");
    for address in &ports {
        let status = || as_stranger(|| HttpClient::at(address).post("/v3/kv/put", PUT).status);
        wait_until("the user is not admitted", || status() == 200);
    }
    let peer = cluster.address(1, "peer");
    if kind.is_etcd() {
        assert_eq!(HttpClient::at(&peer).get("/members").status, 200);
        assert_eq!(as_stranger(|| HttpClient::at(&peer).get("/members").status), 403);
        return;
    }
    let mut connection = as_stranger(|| TcpStream::connect(&peer).unwrap());
    connection.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(connection.read(&mut [0]).unwrap(), 0);
    cluster.wait_for_log(1, &["it is not from the cluster's owner", "peers"]);
}

#[test]
fn a_login_admits_another_user_until_authentication_is_disabled() {
    if !can_pose_as_another_user() {
        return;
    }
    let cluster = TestCluster::local(1).with_users();
    let address = cluster.endpoint(1);
    let (logged_in, has_logged_in) = std::sync::mpsc::channel();
    let use_login = || {
        block_on(async {
            let anonymous = Client::connect(&address).await;
            let token = anonymous.authenticate("alice", "alice-password").await.unwrap();
            let alice = anonymous.with_token(Some(&token));
            alice.set("app/a", "1").await;
            let mut watch = alice.watch(false).await.unwrap();
            watch.create_and_wait(prefix("app/")).await;
            logged_in.send(()).unwrap();
            assert!(watch.next().await.unwrap().canceled);
            for client in [alice, anonymous] {
                let refusal = client.range(get("app/a")).await.unwrap_err();
                assert!(refusal.message().contains(REASON), "{refusal}");
            }
        });
    };
    thread::scope(|scope| {
        scope.spawn(move || as_stranger(use_login));
        has_logged_in.recv_timeout(TIMEOUT).unwrap();
        cluster.as_user("root").ok("auth disable");
    });
}

on_kinds!(no_data_goes_to_a_user_who_takes_a_nodes_port: local, etcd = "needs etcd");
fn no_data_goes_to_a_user_who_takes_a_nodes_port(kind: Kind) {
    if !can_pose_as_another_user() {
        return;
    }
    let cluster = TestCluster::builder(kind, 3).options("--transport tcp").start();
    let relayed = cluster.ok("env --client worker -o name");
    let ports = ["peer", "grpc"].map(|port| cluster.address(3, port));
    cluster.ok("node stop 3");
    let [peer, server] = as_stranger(|| ports.map(|port| TcpListener::bind(port).unwrap()));
    let relayed = HttpClient::at(relayed.lines().nth(2).unwrap());
    assert!(relayed.send("POST", "/v3/kv/put", PUT).is_err());
    for connection in peer.incoming().take(4).chain(server.incoming().take(1)) {
        let mut connection = connection.unwrap();
        connection.set_read_timeout(Some(TIMEOUT)).unwrap();
        assert_eq!(connection.read(&mut [0]).unwrap(), 0);
    }
}
