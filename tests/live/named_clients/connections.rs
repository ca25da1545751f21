//! Faults of connections.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use super::{app_endpoints, unanswered, with_app};
use crate::support::etcd_client::{Client, put};
use crate::support::http::HttpClient;
use crate::support::{TestCluster, wait_until};

/// Returns all bytes of the response to `GET /version`, or the socket's own error.
fn raw_version(address: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    let request = format!("GET /version HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response).map(|_| response)
}

#[test]
fn a_cut_holds_one_direction_until_it_is_healed() {
    with_app(1, async |cluster, app| {
        app.set("k", "0").await;
        for (direction, seen) in [("requests", "0"), ("responses", "responses")] {
            cluster.ok(&format!("chaos client cut app --direction {direction}"));
            let mut call = Box::pin(app.put(put("k", direction)));
            unanswered(cluster, &mut call).await;
            wait_until("the write does not commit", || cluster.run("get k").out.trim() == seen);
            cluster.ok("chaos heal");
            call.await.unwrap();
        }
    });
}

#[test]
fn a_client_is_on_one_side_of_a_partition() {
    with_app(3, async |cluster, app| {
        let endpoints = app_endpoints(cluster);
        let as_app = |line| cluster.shell(&format!(r#"eval "$(kvctl env --client app)"; {line}"#));
        let urls = app.members(false).await.unwrap().into_iter().flat_map(|it| it.client_ur_ls);
        assert!(urls.eq(endpoints.iter().map(|it| format!("http://{it}"))));

        let text = cluster.ok("chaos partition 1,app|2,3");
        assert_eq!(text, "fault 1: partition 1 | 2,3; client cut app --nodes 2,3, until healed\n");
        assert_eq!(cluster.json("cluster status")["faults"], 1);
        app.members(false).await.unwrap();
        unanswered(cluster, Client::connect(&endpoints[1]).await.members(false)).await;
        assert_eq!(as_app("kvctl put k native --timeout 500ms").code, 3);
        cluster.ok("put k direct --timeout 30s");
        cluster.ok("member add");
        assert!(cluster.ok("chaos status").contains("client cut app --nodes 2,3,4"));
        assert_eq!(as_app("kvctl put k native --timeout 500ms").code, 3);
        cluster.ok("chaos heal 1");
        assert_eq!(cluster.ok("chaos status -o name"), "");
        assert_eq!(as_app("kvctl put k native --timeout 30s").code, 0);
    });
}

#[test]
fn connections_are_reset_refused_and_slowed() {
    let cluster = TestCluster::local(1);
    let address = &app_endpoints(&cluster)[0];
    let version = || raw_version(address);
    for (fault, error) in
        [("reset", ErrorKind::ConnectionReset), ("refuse", ErrorKind::ConnectionRefused)]
    {
        let mut open = TcpStream::connect(address).unwrap();
        cluster.ok(&format!("chaos client {fault} app"));
        assert_eq!(open.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert_eq!(version().unwrap_err().kind(), error);
        cluster.ok("chaos heal");
        assert!(version().unwrap().contains("etcdserver"));
    }
    for fault in ["delay app 150ms", "rate app 1000"] {
        cluster.ok(&format!("chaos client {fault}"));
        let start = Instant::now();
        assert!(version().unwrap().len() > 300);
        assert!(start.elapsed() >= Duration::from_millis(300), "{fault}");
        cluster.ok("chaos heal");
    }
    cluster.ok("chaos client cut app --flap 300ms/300ms");
    version().unwrap();
}

#[test]
fn json_has_the_same_faults_and_the_nodes_protection() {
    let cluster = TestCluster::local(1);
    let app = HttpClient::at(&app_endpoints(&cluster)[0]);
    let body = r#"{"key": "aw==", "value": "dg=="}"#;
    assert!(app.post("/v3/cluster/member/list", "{}").body.contains(&app.address));
    assert_eq!(app.with_header("origin", "http://other.test").post("/v3/kv/put", body).status, 403);
    cluster.ok("chaos client lose-response app --key k --reset");
    let error = app.send("POST", "/v3/kv/put", body).unwrap_err();
    assert!(format!("{error:?}").contains("ConnectionReset"), "{error:?}");
    assert_eq!(cluster.ok("get k"), "v\n");
}
