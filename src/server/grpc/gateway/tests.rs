//! The gateway with services made up by the tests, and its socket with misbehaving clients.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::{FutureExt, StreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::admission::AdmissionControl;
use crate::call::{Call, CallHead, Replies, reply as send};
use crate::call_metrics::{CallMetrics, CallTracker};
use crate::request_body::RequestBody;
use crate::server::{GrpcLimits, Server};
use crate::stub_backend;
use kvraft_net::memory_budget::MemoryBudget;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::limits::Limits;

const BUDGET: usize = 16 << 20;

/// Creates a gateway to a single service, which answers all calls.
fn gateway<F>(limit: Duration, answer: impl Fn(Call) -> F + 'static) -> Gateway
where
    F: Future<Output = GrpcResponse> + 'static,
{
    Gateway {
        calls: Rc::new(move |request: Request<Body>, limit, permit| {
            let (backend, tracker) = (stub_backend::node(None), CallTracker::untracked());
            let (head, body) = request.into_parts();
            let body = RequestBody::new(&head.headers, body, Arc::clone(&permit)).unwrap();
            let head = CallHead(head);
            answer(Call { head, body, backend, tracker, limit, permit, meter: None }).boxed_local()
        }),
        admission: AdmissionControl::new(MemoryBudget::new(BUDGET)).for_connection(),
        limit,
        errors: GatewayErrors::default(),
        is_internal: false,
        metrics: Rc::new(|| async { Response::new(Full::from("figures\n")) }.boxed_local()),
    }
}

const TIMEOUT: Duration = Duration::from_secs(20);

/// Creates a service that numbers its watches. It fails when the client's messages end.
fn watches() -> Gateway {
    async fn serve(
        mut asked: RequestBody,
        replies: Replies<pb::WatchResponse>,
    ) -> Result<(), Status> {
        for watch_id in 1.. {
            if asked.message::<pb::WatchRequest>().await?.is_none() {
                break;
            }
            let created = pb::WatchResponse { watch_id, created: true, ..Default::default() };
            if send(&replies, created).await.is_err() {
                return Ok(());
            }
        }
        Err(Status::unavailable("etcdserver: server stopped"))
    }
    gateway(TIMEOUT, |call| call.stream(serve))
}

fn locally(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, async {
        tokio::time::timeout(3 * TIMEOUT, test).await.expect("the test timed out")
    });
}

fn post(path: &str, body: Body) -> Request<Body> {
    Request::post(path).body(body).unwrap()
}

fn text(text: &str) -> Body {
    Body::new(Full::from(text.to_owned()))
}

/// Creates a body that the test writes step by step.
fn open_body() -> (mpsc::UnboundedSender<&'static str>, Body) {
    let (sender, receiver) = mpsc::unbounded();
    let frames = receiver.map(|text: &str| Ok::<_, Status>(Frame::data(Bytes::from(text))));
    (sender, Body::new(StreamBody::new(frames)))
}

async fn read_all(answer: HttpResponse) -> (u16, String) {
    let status = answer.status().as_u16();
    let body = answer.into_body().collect().await.unwrap().to_bytes();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

/// Returns the next piece of an answer.
async fn next(answer: &mut HttpResponse) -> String {
    let data = answer.body_mut().frame().await.unwrap().unwrap().into_data().unwrap();
    String::from_utf8(data.to_vec()).unwrap()
}

const STOPPED: &str = concat!(
    r#"{"error":{"grpc_code":14,"http_code":503,"message":"etcdserver: server stopped","#,
    r#""http_status":"Service Unavailable"}}"#
);

#[test]
fn a_stream_answers_each_message_at_once_and_reports_its_final_status() {
    locally(async {
        let gateway = watches();
        let (client, body) = open_body();
        client.unbounded_send(r#"{"create_request":{"key":"Zm9"#).unwrap();
        client.unbounded_send(r#"v"}}{"create_request":"#).unwrap();
        let mut answer = gateway.answer(post("/v3/watch", body)).await;
        assert_eq!(answer.status(), StatusCode::OK);
        assert_eq!(answer.headers()["content-type"], "application/json");
        let line = |id: u32| format!("{{\"result\":{{\"watch_id\":\"{id}\",\"created\":true}}}}\n");
        assert_eq!(next(&mut answer).await, line(1));
        client.unbounded_send("{}} ").unwrap();
        assert_eq!(next(&mut answer).await, line(2));
        assert_eq!(gateway.admission.usage().0, 1, "an open stream holds a permit");
        drop(client);
        assert_eq!(next(&mut answer).await, STOPPED);
        assert!(answer.body_mut().frame().await.is_none());
    });
}

#[test]
fn an_invalid_first_message_is_refused_and_a_later_one_ends_the_input() {
    locally(async {
        let gateway = watches();
        let first = gateway.answer(post("/v3/watch", text(r#"{"create_request":7}{}"#))).await;
        let why = "json: cannot unmarshal number into Go value of type map[string]json.RawMessage";
        let flat = format!(r#"{{"error":"{why}","message":"{why}","code":2}}"#);
        assert_eq!(read_all(first).await, (500, flat));
        let later = gateway.answer(post("/v3/watch", text("{} nonsense {}"))).await;
        let line = "{\"result\":{\"watch_id\":\"1\",\"created\":true}}\n";
        assert_eq!(read_all(later).await, (200, format!("{line}{STOPPED}")));
        let none = gateway.answer(post("/v3/watch", text(""))).await;
        assert_eq!(read_all(none).await, (503, STOPPED.to_owned()), "the first is an error");
    });
}

#[test]
fn when_the_client_goes_away_its_stream_ends() {
    locally(async {
        let gateway = watches();
        let (client, body) = open_body();
        client.unbounded_send("{}").unwrap();
        let mut answer = gateway.answer(post("/v3/watch", body)).await;
        next(&mut answer).await;
        drop(answer);
        while gateway.admission.usage().0 > 0 {
            tokio::task::yield_now().await;
        }
        assert!(client.is_closed(), "the call and its body are gone");
    });
}

#[test]
fn a_stream_beyond_the_limit_may_be_retried_and_a_put_is_refused_as_in_etcd() {
    locally(async {
        let budget = MemoryBudget::within(Limits { calls: 3, ..Limits::DEFAULT });
        let admission = AdmissionControl::new(budget).for_connection();
        let gateway = Gateway { admission, ..watches() };
        let mut open = Vec::new();
        for _ in 0..3 {
            let (client, body) = open_body();
            client.unbounded_send("{}").unwrap();
            open.push((client, gateway.answer(post("/v3/watch", body)).await));
        }
        for (path, expected) in [("/v3/kv/put", 500), ("/v3/watch", 503)] {
            let (status, why) = read_all(gateway.answer(post(path, text("{}"))).await).await;
            assert_eq!(status, expected);
            assert!(why.contains("etcdserver: too many requests"), "{why}");
        }
    });
}

#[test]
fn a_large_response_arrives_complete_in_chunks() {
    fn range() -> pb::RangeResponse {
        let kv = |number: i64| kvraft_schema::pb::mvccpb::KeyValue {
            key: format!("key {number}").into(),
            value: vec![b'x'; 1000].into(),
            mod_revision: number,
            ..Default::default()
        };
        pb::RangeResponse { kvs: (1..=2000).map(kv).collect(), count: 2000, ..Default::default() }
    }
    locally(async {
        let gateway =
            gateway(TIMEOUT, |call| call.unary(async |_: pb::RangeRequest, _| Ok(range())));
        let mut answer = gateway.answer(post("/v3/kv/range", text("{}"))).await;
        let (mut all, mut pieces) = (String::new(), 0);
        while let Some(frame) = answer.body_mut().frame().await {
            let piece = frame.unwrap().into_data().unwrap();
            assert!(piece.len() < 40 << 10, "{}", piece.len());
            let (permits, bytes) = gateway.admission.usage();
            assert!(permits == 1 && bytes > 2_000_000, "{bytes}");
            all.push_str(std::str::from_utf8(&piece).unwrap());
            pieces += 1;
        }
        assert!(pieces > 5, "{pieces}");
        drop(answer);
        assert_eq!(gateway.admission.usage(), (0, 0));
        let all: serde_json::Value = serde_json::from_str(&all).unwrap();
        assert_eq!(all["count"], "2000");
        let kvs = all["kvs"].as_array().unwrap();
        assert_eq!(kvs.len(), 2000);
        let right = |(kv, number): (&serde_json::Value, u32)| {
            kv["mod_revision"].as_str() == Some(&*number.to_string())
                && kv["value"].as_str().unwrap().len() == 1336
        };
        assert!(kvs.iter().zip(1..).all(right));
    });
}

#[test]
fn a_service_sees_an_ordinary_grpc_call() {
    locally(async {
        let seen = Rc::new(Cell::new(None));
        let sees = Rc::clone(&seen);
        let gateway = gateway(TIMEOUT, move |call: Call| {
            let header = |name| call.head.0.headers.get(name).cloned();
            sees.set(Some((
                call.head.0.uri.path().to_owned(),
                call.head.wants_leader(),
                call.permit.timeout,
                header("token"),
            )));
            call.unary(async |put: pb::PutRequest, _| {
                assert_eq!(&put.key[..], b"foo");
                Err::<pb::PutResponse, _>(Status::not_found(
                    "etcdserver: requested lease not found",
                ))
            })
        });
        let mut request = post("/v3/kv/put", text(r#"{"key":"Zm9v"}"#));
        for (name, value) in [
            ("grpc-metadata-hasleader", "true"),
            ("authorization", "secret"),
            ("grpc-timeout", "2S"),
        ] {
            request.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        let why = "etcdserver: requested lease not found";
        let flat = format!(r#"{{"error":"{why}","message":"{why}","code":5}}"#);
        assert_eq!(read_all(gateway.answer(request).await).await, (404, flat));
        let (path, wants_leader, timeout, token) = seen.take().unwrap();
        assert_eq!((path.as_str(), wants_leader), ("/etcdserverpb.KV/Put", true));
        assert_eq!((timeout, token.unwrap()), (Duration::from_secs(2), "secret".parse().unwrap()));
    });
}

#[test]
fn an_incomplete_request_times_out() {
    locally(async {
        let soon = Duration::from_millis(50);
        let gateway = gateway(soon, |call| {
            call.unary(async |_: pb::PutRequest, _| Ok(pb::PutResponse::default()))
        });
        for path in ["/v3/kv/put", "/v3/watch"] {
            let (client, body) = open_body();
            client.unbounded_send(r#"{"key":"#).unwrap();
            let (status, why) = read_all(gateway.answer(post(path, body)).await).await;
            assert!(status == 503 && why.contains("request timed out"), "{path}: {why}");
            assert_eq!(gateway.admission.usage().0, 0);
        }
        let large = Body::new(Full::from(vec![b' '; 5 << 20]));
        assert_eq!(gateway.answer(post("/v3/kv/put", large)).await.status(), 429);
    });
}

#[test]
fn http_endpoints_and_errors_match_etcd() {
    locally(async {
        let gateway = watches();
        let ask = async |method: &str, path: &str| {
            let request = Request::builder().method(method).uri(path).body(text("{}")).unwrap();
            let answer = gateway.answer(request).await;
            for (name, value) in CORS_HEADERS {
                assert_eq!(answer.headers()[name], value, "{method} {path}");
            }
            read_all(answer).await
        };
        let is = |status: u16, text: &str| (status, text.to_owned());
        assert_eq!(ask("GET", "/v3/kv/put").await, is(405, "Method Not Allowed\n"));
        assert_eq!(ask("PUT", "/v3/kv/put").await, is(405, "Method Not Allowed\n"));
        assert_eq!(ask("POST", "/v3/kv/put/").await, is(404, "Not Found\n"));
        assert_eq!(ask("POST", "/v3/nope").await, is(404, "Not Found\n"));
        assert_eq!(ask("GET", "/v3beta/kv/put").await, is(405, "Method Not Allowed\n"));
        assert_eq!(ask("GET", "/nope").await, is(404, "404 page not found\n"));
        assert_eq!(ask("OPTIONS", "/v3/kv/put").await, is(200, ""));
        assert_eq!(ask("POST", "/health").await, is(405, "Method Not Allowed\n"));
        assert_eq!(ask("POST", "/readyz").await, is(405, "Method Not Allowed\n"));
        assert_eq!(ask("GET", "/metrics").await, is(200, "figures\n"));
        let version = r#"{"etcdserver":"3.6.17","etcdcluster":"3.6.0","storage":"3.6.0"}"#;
        assert_eq!(ask("GET", "/version").await, is(200, version));
    });
}

#[test]
fn health_checks_alarms_the_leader_and_a_read() {
    // Status that the member reports, and true if it has a quorum.
    let (reported, has_quorum) = (Rc::new(RefCell::default()), Rc::new(Cell::new(false)));
    let set_status = |leader, alarms: &[&str]| {
        let errors = alarms.iter().map(|it| format!("memberID:33 alarm:{it} ")).collect();
        *reported.borrow_mut() = pb::StatusResponse { leader, errors, ..Default::default() };
    };
    let (status, reads) = (Rc::clone(&reported), Rc::clone(&has_quorum));
    let gateway = gateway(TIMEOUT, move |call| {
        let (status, reads): (pb::StatusResponse, _) = (status.borrow().clone(), reads.get());
        async move {
            if call.head.0.uri.path().ends_with("/Status") {
                return call.unary(async |_: pb::StatusRequest, _| Ok(status)).await;
            }
            call.unary(async move |asked: pb::RangeRequest, _| match asked.serializable || reads {
                true => Ok(pb::RangeResponse::default()),
                false => Err(Status::unavailable("etcdserver: request timed out")),
            })
            .await
        }
    });
    let ask = async |query: &str| {
        let path = format!("/health{query}");
        read_all(gateway.answer(Request::get(path).body(Body::empty()).unwrap()).await).await
    };
    let healthy = (200, r#"{"health":"true","reason":""}"#.to_owned());
    let unhealthy = |reason: &str| (503, format!(r#"{{"health":"false","reason":"{reason}"}}"#));
    locally(async {
        set_status(0, &[]);
        assert_eq!(ask("").await, unhealthy("RAFT NO LEADER"));
        assert_eq!(ask("?serializable=true").await, healthy, "the member itself is healthy");
        set_status(2, &[]);
        assert_eq!(ask("").await, unhealthy("RANGE ERROR:etcdserver: request timed out"));
        assert_eq!(ask("?serializable=false").await.0, 503);
        has_quorum.set(true);
        assert_eq!(ask("").await, healthy);
        set_status(2, &["NOSPACE", "CORRUPT"]);
        assert_eq!(ask("").await, unhealthy("ALARM NOSPACE"));
        assert_eq!(ask("?exclude=NOSPACE&serializable=true").await, unhealthy("ALARM CORRUPT"));
        assert_eq!(ask("?exclude=NOSPACE&exclude=CORRUPT").await, healthy);
        set_status(2, &["NOSPACE"]);
        assert_eq!(ask("?serializable=true&exclude=NOSPACE").await, healthy);
        assert_eq!(ask("?exclude=").await, unhealthy("ALARM NOSPACE"));
    });
}

#[test]
fn livez_and_readyz_list_the_failed_checks() {
    locally(async {
        let gateway = gateway(TIMEOUT, |call| async {
            if call.head.0.uri.path().ends_with("/Status") {
                let errors = vec!["memberID:1 alarm:CORRUPT ".to_owned()];
                let status = pb::StatusResponse { is_learner: true, errors, ..Default::default() };
                return call.unary(async |_: pb::StatusRequest, _| Ok(status)).await;
            }
            call.unary(async |asked: pb::RangeRequest, _| match asked.serializable {
                true => Ok(pb::RangeResponse::default()),
                false => Err(Status::unavailable("etcdserver: no leader")),
            })
            .await
        });
        let get = async |path: &str| {
            let request = Request::get(path).body(Body::empty()).unwrap();
            read_all(gateway.answer(request).await).await
        };
        let is = |status: u16, text: &str| (status, text.to_owned());
        assert_eq!(get("/livez").await, is(200, "ok\n"));
        assert_eq!(get("/livez?verbose").await, is(200, "[+]serializable_read ok\nok\n"));
        assert_eq!(get("/readyz/serializable_read").await, is(200, "ok\n"));
        let all = "[-]data_corruption failed: alarm activated: CORRUPT\n\
                   [+]serializable_read ok\n\
                   [-]linearizable_read failed: etcdserver: no leader\n\
                   [-]non_learner failed: not supported for learner\n\n";
        assert_eq!(get("/readyz").await, is(503, all));
        let one = "/readyz?exclude=data_corruption&exclude=linearizable_read&exclude=unknown";
        let learner = "[+]serializable_read ok\n\
                       [-]non_learner failed: not supported for learner\n\n";
        assert_eq!(get(one).await, is(503, learner));
        let healthy = format!("{one}&exclude=non_learner");
        assert_eq!(get(&healthy).await, is(200, "ok\n"));
        for nothing in ["/livez/", "/livez/linearizable_read", "/livezz", "/readyz/nope"] {
            assert_eq!(get(nothing).await, is(404, "404 page not found\n"), "{nothing}");
        }
    });
}

/// Starts a server whose metrics exceed any socket's buffer.
async fn listen(limits: GrpcLimits) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let figures = Bytes::from(vec![b'x'; 64 << 20]);
    let metrics: MetricsPage = Rc::new(move || Response::new(Full::new(figures.clone())));
    let server = Server::new(
        limits,
        kvraft_net::memory_budget::MemoryBudget::new(1 << 30),
        stub_backend::node(None),
        metrics,
        Rc::new(CallMetrics::new()),
    );
    tokio::task::spawn_local(Rc::new(server).serve(listener));
    address
}

#[test]
fn one_connection_takes_many_requests() {
    locally(async {
        let mut stream = TcpStream::connect(listen(GrpcLimits::default()).await).await.unwrap();
        let mut answers = String::new();
        let request = "POST /v3/lease/leases HTTP/1.1\r\nHost: [::1]\r\nContent-Length: 0\r\n\r\n";
        // Begins like HTTP/2, byte by byte.
        for piece in ["P", "R", "I /version HTTP/1.1\r\nHost: [::1]\r\n\r\n", request, request] {
            stream.write_all(piece.as_bytes()).await.unwrap();
            tokio::task::yield_now().await;
        }
        while answers.matches("HTTP/1.1 200 OK").count() < 2 {
            let mut buffer = [0; 4096];
            let read = stream.read(&mut buffer).await.unwrap();
            assert_ne!(read, 0, "{answers}");
            answers.push_str(std::str::from_utf8(&buffer[..read]).unwrap());
        }
        assert!(answers.starts_with("HTTP/1.1 405 "), "{answers}");
    });
}

#[test]
fn silent_and_stalled_clients_are_disconnected() {
    locally(async {
        let soon = Duration::from_millis(100);
        let limits = GrpcLimits { head: soon, stall: soon, ..GrpcLimits::default() };
        let address = listen(limits).await;
        for begun in ["", "P", "PRI * HTTP", "GET /version HTTP/1.1\r\nHost:"] {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(begun.as_bytes()).await.unwrap();
            let mut rest = Vec::new();
            let ended = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut rest)).await;
            assert!(ended.is_ok(), "the connection stayed open after {begun:?}");
        }
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: [::1]\r\n\r\n").await.unwrap();
        // After the connection is cut, the next byte from the client is answered with a reset.
        let cut = async {
            while stream.write_all(b" ").await.is_ok() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        assert!(tokio::time::timeout(TIMEOUT, cut).await.is_ok(), "the connection stayed open");
    });
}
