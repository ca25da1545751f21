//! Requests that web pages of other sites can make.

use std::io::{self, Write};
use std::net::TcpStream;

use crate::on_kinds;
use crate::support::http::HttpClient;
use crate::support::{Kind, TestCluster};

const PUT: &str = r#"{"key":"aw==","value":"dg=="}"#;

/// Returns clients of the etcd port, the node's HTTP port and the supervisor's port.
fn ports(cluster: &TestCluster, headers: &[(&str, &str)]) -> [HttpClient; 3] {
    let console = cluster.json("console");
    let (supervisor, _) = console["url"].as_str().unwrap().split_once("/console").unwrap();
    [&cluster.endpoint(1), &cluster.address(1, "http"), supervisor].map(|address| {
        let client = HttpClient::at(address);
        headers.iter().fold(client, |client, (name, value)| client.with_header(name, value))
    })
}

on_kinds!(other_sites_get_nothing_from_any_port: local, etcd = "needs etcd");
fn other_sites_get_nothing_from_any_port(kind: Kind) {
    let cluster = TestCluster::start(kind, 1);
    let origin = ("origin", "http://x.example");
    let websocket = [
        origin,
        ("connection", "upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-version", "13"),
        ("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA=="),
    ];
    for (headers, setting) in [
        (&[("host", "x.example"), origin][..], "allowed_hosts"),
        (&[origin], "allowed_origins"),
        (&[("origin", "null")], "allowed_origins"),
        (&websocket, "allowed_origins"),
    ] {
        for port in ports(&cluster, headers) {
            let pages = ["/metrics", "/health", "/version", "/v3/watch", "/console"];
            let mut responses = Vec::from(pages.map(|path| port.get(path)));
            responses.push(port.post("/v3/kv/put", PUT));
            responses.push(port.send("OPTIONS", "/v3/kv/put", "").unwrap());
            for response in responses {
                assert_eq!(response.status, 403, "{headers:?}: {response:?}");
                assert!(response.body.contains(setting), "{response:?}");
                assert_eq!(response.header("access-control-allow-origin"), "");
            }
        }
    }
    assert_eq!(cluster.ok("scan"), "");
}

/// A browser may send the requests of two pages over one connection.
#[test]
#[ignore = "needs etcd"]
fn a_real_etcd_gets_only_the_allowed_requests_of_a_connection() {
    let cluster = TestCluster::builder(Kind::Etcd, 1)
        .options("--set clients.allowed_origins=http://a.example")
        .start();
    let mut connection = TcpStream::connect(cluster.endpoint(1)).unwrap();
    for (origin, last) in [("a", "keep-alive"), ("x", "close")] {
        let head = format!("Origin: http://{origin}.example\r\nConnection: {last}");
        let length = format!("Content-Length: {}", PUT.len());
        let line = "POST /v3/kv/put HTTP/1.1\r\nHost: localhost";
        write!(connection, "{line}\r\n{head}\r\n{length}\r\n\r\n{PUT}").unwrap();
    }
    let responses = io::read_to_string(connection).unwrap();
    let statuses = responses.split("HTTP/1.1 ").skip(1).map(|response| &response[..3]);
    assert_eq!(Vec::from_iter(statuses), ["200", "403"], "{responses}");
    assert_eq!(cluster.json("get k")["revision"], 2);
}

#[test]
fn the_settings_allow_further_origins_and_hosts() {
    let cluster = TestCluster::builder(Kind::Local, 1)
        .setting("clients.allowed_origins = ['http://a.example']")
        .setting("clients.allowed_hosts = ['kv.example']")
        .start();
    let [etcd, node, supervisor] =
        ports(&cluster, &[("host", "kv.example"), ("origin", "http://a.example")]);
    assert_eq!([etcd, node].map(|port| port.post("/v3/kv/put", PUT).status), [200; 2]);
    assert_eq!(supervisor.get("/metrics").status, 200);
    assert_eq!(supervisor.get("/console").status, 403);
    for port in ports(&cluster, &[("origin", "http://x.example")]) {
        assert_eq!(port.get("/metrics").status, 403);
    }
}
