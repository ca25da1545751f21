//! Requests that web pages of other sites can make.

use http::Method;

use crate::support::http::HttpClient;
use crate::support::{Home, TestCluster};

const PUT: &str = r#"{"key":"aw==","value":"dg=="}"#;

/// Returns clients of the etcd port, the node's HTTP port and the supervisor's port.
fn ports(home: &Home, headers: &[(&'static str, &'static str)]) -> [HttpClient; 3] {
    let (etcd, status) = (home.ok("env -o name"), home.json("cluster status"));
    let console = home.json("console");
    let (supervisor, _) = console["url"].as_str().unwrap().split_once("/console").unwrap();
    [etcd.trim(), status["nodes"][0]["http"].as_str().unwrap(), supervisor]
        .map(|address| HttpClient { headers: headers.to_vec(), ..HttpClient::at(address) })
}

#[test]
fn other_sites_get_nothing_from_any_port() {
    let cluster = TestCluster::local(1);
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
            responses.push(port.send(&Method::OPTIONS, "/v3/kv/put", "").unwrap());
            for response in responses {
                assert_eq!(response.status, 403, "{headers:?}: {response:?}");
                assert!(response.text.contains(setting), "{response:?}");
                assert_eq!(response.header("access-control-allow-origin"), "");
            }
        }
    }
    assert_eq!(cluster.ok("export"), "");
}

#[test]
fn the_settings_allow_further_origins_and_hosts() {
    let home = Home::new();
    home.up_with(1, &["allowed_origins = ['http://a.example']", "allowed_hosts = ['kv.example']"]);
    let [etcd, node, supervisor] =
        ports(&home, &[("host", "kv.example"), ("origin", "http://a.example")]);
    assert_eq!([etcd, node].map(|port| port.post("/v3/kv/put", PUT).status), [200; 2]);
    assert_eq!(supervisor.get("/metrics").status, 200);
    assert_eq!(supervisor.get("/console").status, 403);
    for port in ports(&home, &[("origin", "http://x.example")]) {
        assert_eq!(port.get("/metrics").status, 403);
    }
}
