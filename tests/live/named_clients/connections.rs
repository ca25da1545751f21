//! Faults of connections.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use super::Fixture;
use crate::support::etcd_client::{Client, put};

/// Returns the whole response to a request over HTTP/1.1.
fn http(address: &str, line: &str, header: &str, body: &str) -> std::io::Result<String> {
    let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
    let head = format!("{line} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{header}");
    stream.write_all(format!("{head}Content-Length: {}\r\n\r\n{body}", body.len()).as_bytes())?;
    stream.read_to_string(&mut response).map(|_| response)
}

#[test]
fn a_cut_holds_one_direction_until_it_is_healed() {
    Fixture::new(1).run(async |it, app| {
        app.set("k", "0").await;
        for (direction, seen) in [("requests", "0"), ("responses", "responses")] {
            it.ok(&format!("chaos client cut app --direction {direction}"));
            let mut call = Box::pin(app.put(put("k", direction)));
            it.unanswered(&mut call).await;
            it.wait_for_value("k", seen);
            it.ok("chaos heal");
            call.await.unwrap();
        }
    });
}

#[test]
fn a_client_is_on_one_side_of_a_partition() {
    Fixture::new(3).run(async |it, app| {
        let urls = app.members(false).await.unwrap().into_iter().flat_map(|it| it.client_ur_ls);
        assert!(urls.eq(it.endpoints.iter().map(|it| format!("http://{it}"))));

        let text = it.ok("chaos partition 1,app|2,3");
        assert_eq!(text, "fault 1: partition 1 | 2,3; client cut app --nodes 2,3, until healed");
        assert_eq!(it.home.json("cluster status")["faults"], 1);
        app.members(false).await.unwrap();
        it.unanswered(Client::connect(&it.endpoints[1]).await.members(false)).await;
        assert_eq!(it.as_app("put k native --timeout 500ms").code, 3);
        it.ok("put k direct --timeout 30s");
        it.ok("member add");
        assert!(it.ok("chaos status").contains("client cut app --nodes 2,3,4"));
        assert_eq!(it.as_app("put k native --timeout 500ms").code, 3);
        it.ok("chaos heal 1");
        assert_eq!(it.ok("chaos status -o name"), "");
        assert_eq!(it.as_app("put k native --timeout 30s").code, 0);
    });
}

#[test]
fn connections_are_reset_refused_and_slowed() {
    let it = Fixture::new(1);
    let version = || http(&it.endpoints[0], "GET /version", "", "");
    for (fault, error) in
        [("reset", ErrorKind::ConnectionReset), ("refuse", ErrorKind::ConnectionRefused)]
    {
        let mut open = TcpStream::connect(&it.endpoints[0]).unwrap();
        it.ok(&format!("chaos client {fault} app"));
        assert_eq!(open.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert_eq!(version().unwrap_err().kind(), error);
        it.ok("chaos heal");
        assert!(version().unwrap().contains("etcdserver"));
    }
    for fault in ["delay app 150ms", "rate app 1000"] {
        it.ok(&format!("chaos client {fault}"));
        let start = Instant::now();
        assert!(version().unwrap().len() > 300);
        assert!(start.elapsed() >= Duration::from_millis(300), "{fault}");
        it.ok("chaos heal");
    }
    it.ok("chaos client cut app --flap 300ms/300ms");
    version().unwrap();
}

#[test]
fn json_has_the_same_faults_and_the_nodes_protection() {
    let it = Fixture::new(1);
    let (address, body) = (&it.endpoints[0], r#"{"key": "aw==", "value": "dg=="}"#);
    assert!(http(address, "POST /v3/cluster/member/list", "", "{}").unwrap().contains(address));
    let foreign = http(address, "POST /v3/kv/put", "Origin: http://other.test\r\n", body);
    assert!(foreign.unwrap().starts_with("HTTP/1.1 403"));
    it.ok("chaos client lose-response app --key k --reset");
    http(address, "POST /v3/kv/put", "", body).unwrap_err();
    assert_eq!(it.ok("get k"), "v");
}
