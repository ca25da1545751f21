//! Behaviour of the server with clients that send requests and do not read the answers.

use std::net::SocketAddr;

use bytes::{BufMut, Bytes, BytesMut};
use http_body_util::Full;
use hyper::client::conn::http2::{Builder, SendRequest};
use prost::Message;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, LocalSet};

use super::*;
use crate::stub_backend;
use kvraft_kv::{Answer as Found, KeyValue, Query};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::limits::Limits;
use kvraft_types::{LeaseId, Revision};

mod frames;
mod limits;

const TIMEOUT: Duration = Duration::from_secs(20);
const RANGE: &str = "/etcdserverpb.KV/Range";

/// Initial sizes of the client's stream windows. With the first, an answer stays in its body; with
/// the others, it stays in the library's queue.
const WINDOWS: [u32; 3] = [0, 1, 65_535];

/// Returns one key. The request's key is a number: the length of the value in bytes.
fn found(query: Query) -> Found {
    let Query::Range(range) = query else { panic!("expected a range query") };
    let bytes: usize = std::str::from_utf8(&range.start).unwrap().parse().unwrap();
    let value = Bytes::from(vec![b'x'; bytes]);
    let (create_revision, mod_revision) = (Revision(1), Revision(1));
    let (key, version, lease) = (range.start, 1, LeaseId(0));
    let kv = KeyValue { key, value, create_revision, mod_revision, version, lease };
    Found { items: vec![kv], count: 1, ..Found::default() }
}

/// Running server with its address.
struct TestServer {
    server: Rc<Server>,
    address: SocketAddr,
}

impl TestServer {
    async fn start(limits: GrpcLimits) -> TestServer {
        TestServer::within(limits, Limits::DEFAULT).await
    }

    async fn within(limits: GrpcLimits, of_node: Limits) -> TestServer {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let metrics: MetricsPage = Rc::new(|| Response::new(Full::default()));
        let backend = stub_backend::with_answers(found);
        let budget = MemoryBudget::within(of_node);
        let calls = Rc::new(CallMetrics::new());
        let server = Rc::new(Server::new(limits, budget, backend, metrics, calls));
        tokio::task::spawn_local(Rc::clone(&server).serve(listener));
        TestServer { server, address }
    }

    async fn wait_until_idle(&self) {
        while self.server.admission.budget.used() > 0 {
            tokio::task::yield_now().await;
        }
    }

    async fn client(&self, window: u32) -> Client {
        let stream = std::net::TcpStream::connect(self.address).unwrap();
        stream.set_nonblocking(true).unwrap();
        let socket = stream.try_clone().unwrap();
        let stream = TcpStream::from_std(stream).unwrap();
        let mut builder = Builder::new(LocalExecutor);
        builder.initial_stream_window_size(window);
        let (requests, connection) = builder.handshake(TokioIo::new(stream)).await.unwrap();
        let connection = tokio::task::spawn_local(async move { drop(connection.await) });
        Client { requests, connection, socket }
    }
}

struct Client {
    requests: SendRequest<Full<Bytes>>,
    /// Task that ends with the connection.
    connection: JoinHandle<()>,
    socket: std::net::TcpStream,
}

impl Drop for Client {
    fn drop(&mut self) {
        // Closes the connection even if the test still holds some of its answers.
        let _ = self.socket.shutdown(std::net::Shutdown::Both);
    }
}

impl Client {
    async fn call(&self, path: &str, message: impl Message) -> Response<Incoming> {
        let mut body = BytesMut::new();
        body.put_u8(0);
        body.put_u32(message.encoded_len() as u32);
        message.encode(&mut body).unwrap();
        let request = Request::post(format!("http://x{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("grpc-timeout", "100m")
            .body(Full::new(body.freeze()))
            .unwrap();
        self.requests.clone().send_request(request).await.unwrap()
    }

    /// Requests an answer slightly larger than `bytes`. Returns when it has begun or was refused.
    async fn range(&self, bytes: usize) -> Response<Incoming> {
        let range = pb::RangeRequest { key: bytes.to_string().into(), ..Default::default() };
        self.call(RANGE, range).await
    }
}

/// Reads the whole answer and returns its length.
async fn length(answer: Response<Incoming>) -> usize {
    let all = answer.into_body().collect().await.unwrap();
    assert_eq!(all.trailers().unwrap()["grpc-status"], "0");
    all.to_bytes().len()
}

fn refusal(answer: &Response<Incoming>) -> Option<&str> {
    Some(answer.headers().get("grpc-message")?.to_str().unwrap())
}

const TOO_MANY: Option<&str> = Some("etcdserver:%20too%20many%20requests,%20retry%20later");

fn locally(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        tokio::time::timeout(3 * TIMEOUT, test).await.expect("the test timed out");
    });
}

#[test]
fn large_answers_that_nobody_reads_are_bounded_and_others_are_served() {
    const LARGE: usize = 3 << 20;
    locally(async {
        let limits = Limits { memory_bytes: (8 << 20) / 3 * 4, ..Limits::DEFAULT };
        let test_server = TestServer::within(GrpcLimits::default(), limits).await;
        let good = test_server.client(1 << 20).await;
        for window in WINDOWS {
            let bad = test_server.client(window).await;
            let unread = [bad.range(LARGE).await, bad.range(LARGE).await];
            assert!(unread.iter().all(|answer| refusal(answer).is_none()));
            for client in [&bad, &bad, &good] {
                let answer = client.range(LARGE).await;
                assert_eq!(refusal(&answer), TOO_MANY, "window {window}");
            }
            assert!(length(good.range(1000).await).await > 1000);
            assert!(length(good.range(900 << 10).await).await > 900 << 10, "there is room for it");
            // Dropping one of the two answers frees its room.
            let [first, _second] = unread;
            drop(first);
            assert!(length(good.range(LARGE).await).await > LARGE);
            drop(bad);
            // Larger than the whole budget.
            assert!(length(good.range(20 << 20).await).await > 20 << 20);
            test_server.wait_until_idle().await;
        }
    });
}

#[test]
fn a_call_holds_its_permit_until_its_response_is_read() {
    locally(async {
        let limits = Limits { calls: 3, ..Limits::DEFAULT };
        let test_server = TestServer::within(GrpcLimits::default(), limits).await;
        let good = test_server.client(1 << 20).await;
        for window in [0, 1] {
            let bad = test_server.client(window).await;
            let mut unread = Vec::new();
            for _ in 0..3 {
                unread.push(bad.range(10).await);
            }
            assert_eq!(refusal(&good.range(10).await), TOO_MANY, "window {window}");
            unread.pop();
            while refusal(&good.range(10).await).is_some() {}
            drop(bad);
            test_server.wait_until_idle().await;
            assert!(length(good.range(10).await).await > 10);
        }
    });
}

#[test]
fn a_stalled_unary_response_closes_the_connection_but_a_stalled_stream_does_not() {
    let soon = Duration::from_millis(50);
    locally(async {
        let test_server =
            TestServer::start(GrpcLimits { stall: soon, ..GrpcLimits::default() }).await;
        let patient = test_server.client(0).await;
        let nothing = pb::StatusRequest {};
        let stream = patient.call("/grpc.health.v1.Health/Watch", nothing).await;
        assert_eq!(refusal(&stream), None);
        // One after the other: a stream with the same limit would be cut before the last of them.
        for bytes in [10, 1 << 20, 10, 1 << 20] {
            for window in [0, 1] {
                let mut bad = test_server.client(window).await;
                let _unread = bad.range(bytes).await;
                let cut = tokio::time::timeout(TIMEOUT, &mut bad.connection).await;
                assert!(cut.is_ok(), "the connection stayed open");
            }
        }
        assert_eq!(
            refusal(&patient.call("/nope/X", nothing).await).unwrap(),
            "unknown%20service%20nope"
        );
        drop((stream, patient));
        test_server.wait_until_idle().await;
    });
}

#[test]
fn a_stopping_server_ends_streams_and_waits_until_its_clients_have_left() {
    locally(async {
        let test_server = TestServer::start(GrpcLimits::default()).await;
        let mut client = test_server.client(1 << 10).await;
        let stream = client.call("/grpc.health.v1.Health/Watch", pb::StatusRequest {}).await;
        let unread = client.range(100_000).await;
        let leave = async {
            let ended = stream.into_body().collect().await.unwrap();
            assert_eq!(ended.trailers().unwrap()["grpc-status"], "14");
            assert!(length(unread).await > 100_000);
            (&mut client.connection).await.unwrap();
        };
        tokio::join!(test_server.server.dismiss_clients(), leave);
        assert!(TcpStream::connect(test_server.address).await.is_err());
    });
}
