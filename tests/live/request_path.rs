//! Request traces, as an OpenTelemetry collector receives them: `make otel`.

#[allow(dead_code, unused_imports, reason = "these tests use only a part of it")]
#[path = "../support/mod.rs"]
mod support;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use serde_json::Value;
use support::http::HttpClient;
use support::{Home, block_on, wait_until};

/// Relevant fields of `opentelemetry.proto.collector.trace.v1.ExportTraceServiceRequest`.
#[derive(Clone, PartialEq, Message)]
struct Export {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceSpans>,
}

#[derive(Clone, PartialEq, Message)]
struct ResourceSpans {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeSpans>,
}

#[derive(Clone, PartialEq, Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<Attribute>,
}

#[derive(Clone, PartialEq, Message)]
struct ScopeSpans {
    #[prost(message, repeated, tag = "2")]
    spans: Vec<Span>,
}

#[derive(Clone, PartialEq, Message)]
struct Span {
    #[prost(bytes = "vec", tag = "1")]
    trace: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    id: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    parent: Vec<u8>,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(int32, tag = "6")]
    kind: i32,
    #[prost(fixed64, tag = "7")]
    from: u64,
    #[prost(fixed64, tag = "8")]
    to: u64,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<Attribute>,
}

#[derive(Clone, PartialEq, Message)]
struct Attribute {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct AnyValue {
    #[prost(string, optional, tag = "1")]
    text: Option<String>,
    #[prost(int64, optional, tag = "3")]
    number: Option<i64>,
}

impl Span {
    fn number(&self, key: &str) -> Option<i64> {
        self.attributes.iter().find(|it| it.key == key)?.value.as_ref()?.number
    }
}

/// Collected spans, each with the name of its service.
type CollectedSpans = Arc<Mutex<Vec<(String, Span)>>>;

/// Starts a collector that runs until the test's process exits.
fn collector() -> (SocketAddr, CollectedSpans) {
    let collected = CollectedSpans::default();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    listener.set_nonblocking(true).unwrap();
    let heard = Arc::clone(&collected);
    std::thread::spawn(move || {
        block_on(async move {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let heard = Arc::clone(&heard);
                let service = hyper::service::service_fn(move |request| {
                    handle_export(Arc::clone(&heard), request)
                });
                let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                tokio::spawn(server.serve_connection(TokioIo::new(stream), service));
            }
        });
    });
    (address, collected)
}

type ResponseBody =
    StreamBody<futures::stream::Iter<std::vec::IntoIter<Result<Frame<Bytes>, Infallible>>>>;

async fn handle_export(
    collected: CollectedSpans,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    let path = request.uri().path().to_owned();
    assert_eq!(path, "/opentelemetry.proto.collector.trace.v1.TraceService/Export");
    let body = request.into_body().collect().await.unwrap().to_bytes();
    let export = Export::decode(&body[5..]).unwrap();
    for resource in export.resources {
        let attributes = resource.resource.unwrap().attributes;
        let service = attributes.iter().find(|it| it.key == "service.name").unwrap();
        let service = service.value.clone().unwrap().text.unwrap();
        let spans = resource.scopes.into_iter().flat_map(|scope| scope.spans);
        collected.lock().unwrap().extend(spans.map(|span| (service.clone(), span)));
    }
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", "0".parse().unwrap());
    let empty = Frame::data(Bytes::from_static(&[0; 5]));
    let frames = vec![Ok(empty), Ok(Frame::trailers(trailers))];
    let response = Response::builder().header("content-type", "application/grpc");
    Ok(response.body(StreamBody::new(futures::stream::iter(frames))).unwrap())
}

const CLIENT_SPAN_ID: &str = "00f067aa0ba902b7";

/// Returns a trace id.
fn trace(digit: u8) -> String {
    format!("{digit}bf92f3577b34da6a3ce929d0e0e4736")
}

/// Returns a client's `traceparent` header for a trace.
fn trace_parent(digit: u8, flags: &str) -> String {
    format!("00-{}-{CLIENT_SPAN_ID}-{flags}", trace(digit))
}

/// Returns all collected spans of a trace.
fn of_trace(collected: &CollectedSpans, digit: u8) -> Vec<(String, Span)> {
    let collected = collected.lock().unwrap();
    collected.iter().filter(|(_, span)| hex::encode(&span.trace) == trace(digit)).cloned().collect()
}

fn named<'s>(spans: &'s [(String, Span)], name: &str) -> Vec<&'s Span> {
    spans.iter().map(|(_, span)| span).filter(|span| span.name == name).collect()
}

/// Sends a request to a node's JSON gateway.
fn post(node: &Value, path: &str, trace_parent: &str, body: &str) {
    let client = HttpClient::at(node["grpc"].as_str().unwrap());
    let response = client.with_header("traceparent", trace_parent).post(path, body);
    assert_eq!(response.status, 200, "{response:?}");
}

#[test]
fn a_request_is_traced_from_its_client_to_the_disks_and_back() {
    let (address, collected) = collector();
    let home = Home::new();
    let traced = home
        .with_variable("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{address}"))
        .with_variable("OTEL_BSP_SCHEDULE_DELAY", "100");
    traced.with_variable("TRACEPARENT", "").ok("cluster up -n 3");
    let leader = home.leader();
    let status = home.json("cluster status");
    let node = |id: u64| &status["nodes"][id as usize - 1];
    let other = if leader == 1 { 2 } else { 1 };

    // A write from kvctl, which contacts the leader directly.
    traced.with_variable("TRACEPARENT", trace_parent(4, "01")).ok("put k v");
    wait_until("kvctl and the leader say nothing", || {
        let spans = of_trace(&collected, 4);
        !named(&spans, "kvctl").is_empty() && !named(&spans, "kvraft.write").is_empty()
    });
    let spans = of_trace(&collected, 4);
    let client = named(&spans, "kvctl")[0];
    assert_eq!(hex::encode(&client.parent), CLIENT_SPAN_ID);
    let services: Vec<&str> = spans.iter().map(|(service, _)| &service[..]).collect();
    assert!(services.contains(&"kvctl") && services.contains(&"kvnode"), "{services:?}");

    // A write through a follower, which relays it.
    let put = r#"{"key": "aw==", "value": "dg=="}"#;
    post(node(other), "/v3/kv/put", &trace_parent(5, "01"), put);
    wait_until("a report from one of the two nodes is missing", || {
        named(&of_trace(&collected, 5), "kvraft.write").len() == 2
    });
    let spans = of_trace(&collected, 5);
    let writes = named(&spans, "kvraft.write");
    let by: BTreeMap<i64, &Span> =
        writes.iter().map(|span| (span.number("kvraft.node").unwrap(), *span)).collect();
    let (first, second) = (by[&(other as i64)], by[&(leader as i64)]);
    assert_eq!(hex::encode(&first.parent), CLIENT_SPAN_ID);
    assert_eq!(second.parent, first.id);
    let relay = named(&spans, "kvraft.relay")[0];
    assert_eq!((&relay.parent, relay.number("kvraft.node")), (&first.id, Some(leader as i64)));
    assert!(second.number("kvraft.index") > Some(1) && second.number("kvraft.term") > Some(1));
    for name in ["append", "disk", "replicate", "commit", "apply"] {
        let parts = named(&spans, &format!("kvraft.{name}"));
        assert!(!parts.is_empty(), "no span is named {name}: {spans:#?}");
        for part in parts {
            assert_eq!(part.parent, second.id, "{name}");
            assert!(second.from <= part.from && part.from <= part.to && part.to <= second.to);
        }
    }
    // A commit needs a majority: the leader and one follower, or both followers.
    let commit = named(&spans, "kvraft.commit")[0];
    let disks = [named(&spans, "kvraft.disk"), named(&spans, "kvraft.replicate")].concat();
    assert!(disks.iter().filter(|disk| disk.to <= commit.to).count() >= 2, "{spans:#?}");
    let servers = [first, second].map(|span| span.kind);
    assert_eq!((servers, relay.kind, commit.kind), ([2, 2], 3, 1), "server, client, internal");

    // A read, for which a majority confirms the leader.
    post(node(other), "/v3/kv/range", &trace_parent(6, "01"), r#"{"key": "aw=="}"#);
    wait_until("the read is not reported", || {
        !named(&of_trace(&collected, 6), "kvraft.read").is_empty()
    });
    let spans = of_trace(&collected, 6);
    assert_eq!(named(&spans, "kvraft.confirm")[0].parent, named(&spans, "kvraft.read")[0].id);

    // The first request is not sampled. Its spans would have arrived by the time of the second's.
    post(node(leader), "/v3/kv/put", &trace_parent(7, "00"), put);
    post(node(leader), "/v3/kv/put", &trace_parent(8, "01"), put);
    wait_until("nothing is reported", || {
        !named(&of_trace(&collected, 8), "kvraft.write").is_empty()
    });
    assert!(of_trace(&collected, 7).is_empty());
}

#[test]
fn an_unresponsive_collector_does_not_block_exit() {
    let home = Home::new();
    // The kernel accepts connections to this listener, but nothing answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let nobody = silent.local_addr().unwrap();
    let traced = home.with_variable("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{nobody}"));
    traced.ok("cluster up -n 1");
    traced.ok("put k v");
    traced.ok("get k");
    let stopped = home.ok("cluster down");
    assert!(stopped.contains("node 1 stopped\n"), "{stopped}");
}
