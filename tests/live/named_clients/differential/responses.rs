//! The same calls on two new clusters, one of them through the relay.

use std::net::TcpStream;

use tungstenite::Message;

use super::client::{Caller, FORMATS, Format, full, without_ids};
use crate::etcd_gateway::cases::CASES;
use crate::named_clients::app_endpoints;
use crate::support::wait::{TIMEOUT, eventually};
use crate::support::{Kind, TestCluster, block_on};
use kvraft_grpc::proxy::framed;

// In base64, a is YQ==, b is Yg==, e is ZQ==, l is bA==, l/ is bC8= and l0 is bDA=.
const WATCH_A: &str = r#"{"create_request":{"key":"YQ=="}}"#;
const PUT_A: &str = r#"{"key":"YQ==","value":"Yg=="}"#;

const CALLS: &[(&str, &[&str])] = &[
    ("kv/put", &[PUT_A]),
    ("kv/put", &["{}"]),
    ("kv/range", &[r#"{"key":"YQ=="}"#]),
    ("kv/range", &[r#"{"key":"YQ==","revision":9999}"#]),
    ("kv/txn", &[r#"{"success":[{"request_put":{"key":"Yg=="}},{"request_txn":{}}]}"#]),
    ("kv/deleterange", &[r#"{"key":"Yg==","prev_kv":true}"#]),
    ("lease/grant", &[r#"{"ID":7,"TTL":3600}"#]),
    ("lease/grant", &[r#"{"ID":7,"TTL":3600}"#]),
    ("lease/keepalive", &[r#"{"ID":7}"#, r#"{"ID":9}"#, r#"{"ID":7}"#]),
    ("lease/timetolive", &[r#"{"ID":9}"#]),
    ("lease/leases", &["{}"]),
    ("lease/grant", &[r#"{"ID":8,"TTL":3600}"#]),
    ("lock/lock", &[r#"{"name":"bA==","lease":9}"#]),
    ("election/leader", &[r#"{"name":"ZQ=="}"#]),
    ("election/proclaim", &["{}"]),
    ("auth/authenticate", &["{}"]),
];

/// Everything that a client has seen, with the step that caused it.
#[derive(Default)]
struct Transcript(Vec<String>);

impl Transcript {
    fn note(&mut self, step: &str, seen: impl std::fmt::Debug) {
        self.0.push(format!("{step}: {seen:?}"));
    }

    async fn call(&mut self, caller: Caller<'_>, path: &str, requests: &[&str]) {
        self.note(path, caller.call(path, requests).await.whole().await);
    }

    async fn watches(&mut self, caller: Caller<'_>) {
        let mut watch = caller.stream("watch", &[WATCH_A]).await;
        self.note("a new watch", (watch.head(), watch.next().await));
        self.call(caller, "kv/put", &[PUT_A]).await;
        self.note("an event", watch.next().await);

        let empty = r#"{"create_request":{"key":"Yg==","range_end":"YQ=="}}"#;
        self.note("a refused watch", caller.stream("watch", &[empty]).await.next().await);
        let mut watch = caller.stream("watch", &[WATCH_A, r#"{"cancel_request":{}}"#]).await;
        self.note("a canceled watch", [watch.next().await, watch.next().await]);
    }

    async fn locks(&mut self, caller: Caller<'_>) {
        let keys = async |count: &str| {
            let request = r#"{"key":"bC8=","range_end":"bDA="}"#;
            let has_them = async || caller.value("kv/range", request).await["count"] == count;
            eventually("the waiters differ", async || has_them().await.then_some(())).await;
        };
        let waiter = || caller.call("lock/lock", &[r#"{"name":"bA==","lease":8}"#]);
        self.call(caller, "lock/lock", &[r#"{"name":"bA==","lease":7}"#]).await;
        // A waiter that leaves must lose its place.
        tokio::select! {
            _ = waiter() => panic!("two clients hold the lock"),
            () = keys("2") => {}
        }
        keys("1").await;
        let unlock = async {
            keys("2").await;
            self.call(caller, "lock/unlock", &[r#"{"key":"bC83"}"#]).await;
        };
        let (answer, ()) = tokio::join!(waiter(), unlock);
        self.note("the next holder", answer.whole().await);

        self.call(caller, "election/campaign", &[r#"{"name":"ZQ==","lease":7}"#]).await;
        let mut leaders = caller.call("election/observe", &[r#"{"name":"ZQ=="}"#]).await;
        self.note("an observer", (leaders.head(), leaders.next().await));
    }

    async fn bad_input(&mut self, address: &str) {
        let grpc = Caller::new(address, Format::Grpc);
        let empty_operations = |count| framed(&b"\x12\x00".repeat(count)).unwrap();
        for (path, body) in [
            ("/etcdserverpb.KV/Nope", framed(&[]).unwrap()),
            ("/etcdserverpb.KV/Put", framed(b"\xff").unwrap()),
            ("/etcdserverpb.KV/Txn", empty_operations(50_000)),
            ("/etcdserverpb.KV/Txn", empty_operations(1_100_000)),
        ] {
            self.note(path, grpc.send("POST", path, full(body)).await.whole().await);
        }
        let json = Caller::new(address, Format::Json);
        for (verb, path, body, _) in CASES {
            let answer = json.send(verb, path, full(body.replace('@', ""))).await;
            self.note(&format!("{verb} {path} {body}"), answer.whole().await);
        }
    }

    async fn web_socket(&mut self, address: &str) {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let (mut socket, _) =
            tungstenite::client(format!("ws://{address}/v3/watch"), stream).unwrap();
        socket.send(Message::text(WATCH_A)).unwrap();
        let mut next = || without_ids(socket.read().unwrap().to_text().unwrap());
        self.note("a watch over a WebSocket", next());
        self.call(Caller::new(address, Format::Json), "kv/put", &[PUT_A]).await;
        self.note("an event over a WebSocket", next());
    }

    async fn of(address: &str) -> Transcript {
        let mut transcript = Transcript::default();
        for format in FORMATS {
            let caller = Caller::new(address, format);
            for (path, requests) in CALLS {
                transcript.call(caller, path, requests).await;
            }
            transcript.watches(caller).await;
            transcript.locks(caller).await;
            for lease in [r#"{"ID":7}"#, r#"{"ID":8}"#] {
                transcript.call(caller, "lease/revoke", &[lease]).await;
            }
        }
        transcript.bad_input(address).await;
        transcript.web_socket(address).await;
        transcript
    }
}

crate::on_kinds!(calls_streams_and_locks_are_those_of_the_node: local, etcd = "needs etcd");
fn calls_streams_and_locks_are_those_of_the_node(kind: Kind) {
    let one = TestCluster::start(kind, 1);
    let other = TestCluster::start(kind, 1);
    let direct = block_on(Transcript::of(&one.endpoint(1)));
    let relayed = block_on(Transcript::of(&app_endpoints(&other)[0]));
    for (direct, relayed) in direct.0.iter().zip(&relayed.0) {
        assert_eq!(direct, relayed);
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_watch_falls_behind_a_compaction_as_in_etcd() {
    let cluster = TestCluster::start(Kind::Etcd, 1);
    let direct = cluster.endpoints();
    let relayed = &app_endpoints(&cluster)[0];
    block_on(async {
        for format in FORMATS {
            let mut injected = Caller::new(relayed, format).stream("watch", &[WATCH_A]).await;
            injected.next().await;
            cluster.ok("chaos client compact-watch app --yes");
            let direct = Caller::new(&direct[0], format);
            for _ in 0..2 {
                direct.value("kv/put", PUT_A).await;
            }
            let injected = injected.next().await.unwrap();

            let from_start = r#"{"create_request":{"key":"YQ==","start_revision":1}}"#;
            let mut real = direct.stream("watch", &[from_start]).await;
            real.next().await;
            // Spaces in JSON depend on the build of etcd.
            assert_eq!(injected, real.next().await.unwrap().replace(' ', ""));
        }
    });
}
