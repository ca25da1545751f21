//! The JSON gateway of a running cluster, tested over plain HTTP and compared with a real etcd.

mod against_etcd;
pub mod cases;
mod origins;
mod websocket;

use std::net::TcpStream;

use crate::support::http::{HttpClient, base64};
use crate::support::{TestCluster, wait_until};
use serde_json::json;

/// Starts a cluster, and waits until its version supports transactions.
fn start_with_clients(nodes: u32) -> (TestCluster, Vec<HttpClient>) {
    let cluster = TestCluster::local(nodes);
    let ports = Vec::from_iter(cluster.endpoints().iter().map(|it| HttpClient::at(it)));
    assert_eq!(ports.len(), nodes as usize);
    wait_until("transactions are known", || {
        ports[0].post("/v3/kv/put", r#"{"key":"cmVhZHk=","prev_kv":true}"#).status == 200
    });
    (cluster, ports)
}

#[test]
fn every_node_serves_json_beside_grpc_and_on_its_http_port() {
    let (cluster, ports) = start_with_clients(3);
    let http = [1, 2, 3].map(|node| HttpClient::at(&cluster.address(node, "http")));
    for (number, web) in ports.iter().chain(&http).enumerate() {
        let put = json!({ "key": base64("k"), "value": base64(&number.to_string()) });
        let put = web.post("/v3/kv/put", &put.to_string());
        assert_eq!(put.status, 200, "{put:?}");
        assert_eq!(put.header("content-type"), "application/json");
        assert_eq!(put.header("access-control-allow-origin"), "*");
        let header = &put.json()["header"];
        assert_eq!(header["member_id"], (number % 3 + 1).to_string());
        let range = ports[0].post("/v3/kv/range", r#"{"key":"aw=="}"#);
        assert_eq!(range.json()["kvs"][0]["value"], base64(&number.to_string()));
        assert_eq!(range.json()["header"]["revision"], header["revision"]);
        assert_eq!(
            web.get("/version").body,
            r#"{"etcdserver":"3.6.17","etcdcluster":"3.6.0","storage":"3.6.0"}"#
        );
        let figures = web.get("/metrics");
        assert!(
            figures.status == 200 && figures.body.contains("\nkvraft_ready 1\n"),
            "{figures:?}"
        );
        let unknown = web.post("/v3/maintenance/downgrade", "{}");
        assert!([501, 400].contains(&unknown.status), "{unknown:?}");
    }
    // `/health` differs between the ports: on this one it is a liveness probe.
    assert_eq!(http[0].get("/health").body, "live\n");
    assert_eq!(http[0].get("/nope").status, 404);
    let members = http[1].post("/v3/cluster/member/list", "").json();
    assert_eq!(members["members"].as_array().unwrap().len(), 3);
    assert_eq!(members["members"][1]["clientURLs"][0], format!("http://{}", ports[1].address));
    let large = "x".repeat(1 << 20);
    for number in 0..4 {
        let put = json!({ "key": base64(&format!("big/{number}")), "value": base64(&large) });
        // The leader may just have changed.
        wait_until("it is put", || ports[1].post("/v3/kv/put", &put.to_string()).status == 200);
    }
    let all = json!({ "key": base64("big/"), "range_end": base64("big0") }).to_string();
    for web in [&ports[2], &http[2]] {
        let all = web.post("/v3/kv/range", &all).json();
        assert_eq!((&all["count"], all["kvs"].as_array().unwrap().len()), (&json!("4"), 4));
        assert_eq!(all["kvs"][3]["value"], base64(&large));
    }
}

#[test]
fn health_is_lost_with_the_quorum() {
    let (cluster, ports) = start_with_clients(3);
    let healthy = |web: &HttpClient| {
        let answer = web.get("/health");
        (answer.status == 200).then(|| answer.body.clone())
    };
    wait_until("all are healthy", || {
        ports
            .iter()
            .all(|it| healthy(it).is_some_and(|it| it == r#"{"health":"true","reason":""}"#))
    });
    let passed = "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n\
                  [+]non_learner ok\nok\n";
    assert_eq!(ports[2].get("/readyz?verbose").body, passed);
    for down in ["1", "2"] {
        cluster.ok(&["node", "stop", down]);
    }
    wait_until("the one that is left is not", || healthy(&ports[2]).is_none());
    let ill = ports[2].get("/health");
    assert_eq!(
        (ill.status, ill.body.as_str()),
        (503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#)
    );
    let alive = ports[2].get("/livez");
    assert_eq!((alive.status, &alive.body[..]), (200, "ok\n"));
    let ready = ports[2].get("/readyz");
    assert_eq!(ready.status, 503);
    assert!(ready.body.contains("[-]linearizable_read failed: etcdserver: "), "{ready:?}");
    let rest = ports[2].get("/readyz?exclude=linearizable_read");
    assert_eq!((rest.status, &rest.body[..]), (200, "ok\n"));
    let web = ports[2].with_header("Grpc-Metadata-hasleader", "true");
    let refused = web.post("/v3/kv/range", r#"{"key":"aw==","serializable":true}"#);
    assert_eq!((refused.status, &refused.json()["code"]), (503, &json!(14)));
    let stale = ports[2].post("/v3/kv/range", r#"{"key":"aw==","serializable":true}"#);
    assert_eq!(stale.status, 200);
    TcpStream::connect(&ports[0].address).expect_err("it is stopped");
}
