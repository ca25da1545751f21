//! A token that a fault has ended, against one that the node itself no longer accepts.

use std::net::TcpStream;

use tungstenite::Message;
use tungstenite::client::IntoClientRequest;

use super::client::{BROKEN, Caller, FORMATS, Format, without_ids};
use crate::named_clients::{app_endpoints, last_fault};
use crate::support::wait::{TIMEOUT, eventually};
use crate::support::{Kind, TestCluster, block_on};

const KEY: &str = r#"{"key":"YQ=="}"#;
const WATCH: &str = r#"{"create_request":{"key":"YQ=="}}"#;
const INVALID: &str = "invalid auth token";

fn caller<'a>(address: &'a str, format: Format, token: &'a str) -> Caller<'a> {
    Caller { token: Some(token), ..Caller::new(address, format) }
}

async fn enable_users(address: &str) {
    for (path, request) in [
        ("auth/user/add", r#"{"name":"root","password":"secret"}"#),
        ("auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("auth/enable", "{}"),
    ] {
        let answer = Caller::new(address, Format::Grpc).call(path, &[request]).await;
        assert_eq!(answer.error().await, None);
    }
}

async fn log_in(address: &str, format: Format) -> String {
    let login = r#"{"name":"root","password":"secret"}"#;
    eventually("the login fails", async || {
        let answer = Caller::new(address, format).value("auth/authenticate", login).await;
        answer["token"].as_str().map(str::to_owned)
    })
    .await
}

/// Returns the first message of a watch over a WebSocket.
fn watch_over_socket(address: &str, token: &str) -> String {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut request = format!("ws://{address}/v3/watch").into_client_request().unwrap();
    let protocols = format!("Bearer, {token}").parse().unwrap();
    request.headers_mut().insert("sec-websocket-protocol", protocols);
    let (mut socket, _) = tungstenite::client(request, stream).unwrap();
    socket.send(Message::text(WATCH)).unwrap();
    without_ids(socket.read().unwrap().to_text().unwrap())
}

/// Returns the beginning of the answer to each kind of call.
async fn answers(address: &str, token: &str) -> Vec<String> {
    let mut all = Vec::new();
    for format in FORMATS {
        for (path, request) in [
            ("kv/range", KEY),
            ("lease/revoke", r#"{"ID":7}"#),
            ("lease/keepalive", r#"{"ID":7}"#),
            ("watch", WATCH),
        ] {
            let caller = caller(address, format, token);
            let mut answer = match path {
                "watch" => caller.stream(path, &[request]).await,
                _ => caller.call(path, &[request]).await,
            };
            // A node closes the connection if its refusal has overtaken the end of the request.
            let head = answer.head().replace("connection: \"close\", ", "");
            all.push(format!("{format:?} {path}: {head} {:?}", answer.next().await));
        }
    }
    all.push(watch_over_socket(address, token));
    all
}

/// Compares the fault with `end_really`, which makes the node refuse all tokens.
fn compare(cluster: &TestCluster, end_really: impl FnOnce()) {
    let direct = &cluster.endpoint(1);
    let relayed = &app_endpoints(cluster)[0];
    block_on(async {
        enable_users(direct).await;
        let token = log_in(relayed, Format::Json).await;
        // When etcd restarts, it repeats the logins since its last write, and keeps their tokens.
        let write = caller(relayed, Format::Grpc, &token).call("kv/put", &[KEY]).await;
        assert_eq!(write.error().await, None);
        let valid = answers(relayed, &token).await;
        let mut watch = caller(relayed, Format::Grpc, &token).stream("watch", &[WATCH]).await;
        assert!(watch.next().await.unwrap().contains("created"));

        cluster.ok("chaos client expire-token app");
        cluster.ok("chaos wait 1 --ended");
        assert_eq!(watch.next().await.unwrap(), BROKEN);
        let injected = answers(relayed, &token).await;
        assert!(injected[0].contains(INVALID), "{injected:#?}");
        assert_eq!(answers(direct, &token).await, valid);
        assert_eq!(answers(relayed, &log_in(relayed, Format::Grpc).await).await, valid);

        end_really();
        log_in(direct, Format::Grpc).await;
        assert_eq!(injected, answers(direct, &token).await);
    });
}

#[test]
#[ignore = "needs etcd"]
fn an_ended_token_is_refused_as_after_a_restart_of_etcd() {
    let cluster = TestCluster::start(Kind::Etcd, 1);
    compare(&cluster, || drop(cluster.ok("node restart 1 --yes")));
}

#[test]
fn an_ended_token_is_refused_as_after_a_change_of_the_password() {
    let cluster = TestCluster::local(1);
    compare(&cluster, || {
        let change = ["user", "passwd", "root", "--user", "root:secret"];
        assert_eq!(cluster.run_with(&change, b"secret\n").code, 0);
    });
}

#[test]
fn the_fault_waits_until_the_client_uses_a_token() {
    let cluster = TestCluster::local(1);
    let relayed = &app_endpoints(&cluster)[0];
    block_on(async {
        enable_users(relayed).await;
        cluster.ok("chaos client expire-token app");
        cluster.fails(3, "chaos wait 1 --timeout 0s", "the client has no token");
        let token = log_in(relayed, Format::Grpc).await;
        assert_eq!(last_fault(&cluster)["fired"], 0);
        let read = async || {
            caller(relayed, Format::Grpc, &token).call("kv/range", &[KEY]).await.error().await
        };
        assert!(read().await.is_some());
        cluster.ok("chaos heal");
        assert!(read().await.unwrap().contains(INVALID));
    });
}
