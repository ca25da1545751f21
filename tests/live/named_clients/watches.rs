//! Faults of watches.

use kvraft_schema::pb::etcdserverpb as pb;
use pb::watch_request::RequestUnion;
use tonic::Code;

use super::{app_endpoints, unanswered, with_app};
use crate::support::etcd_client::watch_stream::key;
use crate::support::etcd_client::{Client, assert_error, get};
use crate::support::{TestCluster, block_on};

#[test]
fn a_stalled_watch_keeps_its_order_and_stops_no_other() {
    with_app(1, async |cluster, app| {
        let mut stream = app.watch(false).await.unwrap();
        stream.create_and_wait(key("a")).await;
        stream.create_and_wait(key("b")).await;
        cluster.ok("chaos client stall-watch app --key a");
        let held = [app.set("a", "1").await, app.set("a", "2").await];
        stream.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
        let passed = app.set("b", "1").await;
        assert_eq!(
            stream.next().await.unwrap().events[0].kv.as_ref().unwrap().mod_revision,
            passed
        );
        cluster.ok("chaos heal");
        assert_eq!(stream.revisions(2).await, held);
    });
}

#[test]
fn a_lagging_event_holds_back_those_after_it() {
    with_app(1, async |cluster, app| {
        cluster.ok("chaos client lag-watch app 1h --deletions");
        let mut stream = app.watch(false).await.unwrap();
        stream.create_and_wait(key("a")).await;
        let passed = app.set("a", "1").await;
        assert_eq!(stream.revisions(1).await, [passed]);
        cluster.ok("del a");
        let last = app.set("a", "2").await;
        unanswered(cluster, stream.next()).await;
        cluster.ok("chaos heal");
        assert_eq!(stream.revisions(2).await, [last - 1, last]);
    });
}

#[test]
#[ignore = "slow"]
fn the_lags_of_events_do_not_add_up() {
    with_app(1, async |cluster, app| {
        cluster.ok("chaos client lag-watch app 2s --count all");
        let mut stream = app.watch(false).await.unwrap();
        stream.create_and_wait(key("a")).await;
        let began = std::time::Instant::now();
        // One after the other, these would take longer than a test may run.
        let mut written = Vec::new();
        for _ in 0..500 {
            written.push(app.set("a", "").await);
        }
        assert_eq!(stream.revisions(written.len()).await, written);
        assert!(began.elapsed().as_secs() >= 2);
    });
}

#[test]
fn a_delayed_watch_begins_after_the_writes_of_the_meantime() {
    with_app(1, async |cluster, app| {
        cluster.ok("chaos client delay-watch app 1h --key a");
        let mut stream = app.watch(false).await.unwrap();
        stream.create_and_wait(key("b")).await;
        stream.create(key("a"));
        unanswered(cluster, stream.next()).await;
        app.set("a", "missed").await;
        cluster.ok("chaos heal");
        assert!(stream.next().await.unwrap().created);
        let seen = app.set("a", "seen").await;
        assert_eq!(stream.revisions(1).await, [seen]);
    });
}

#[test]
#[cfg(target_os = "linux")]
fn tcp_keepalives_notice_a_half_open_connection() {
    use std::io::{ErrorKind, Read, Write};
    use std::time::Duration;

    use socket2::{SockRef, TcpKeepalive};

    let cluster = TestCluster::local(1);
    let host = &app_endpoints(&cluster)[0];
    let mut stream = std::net::TcpStream::connect(host).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let second = Duration::from_secs(1);
    let keepalive = TcpKeepalive::new().with_time(second).with_interval(second).with_retries(2);
    SockRef::from(&stream).set_tcp_keepalive(&keepalive).unwrap();
    let body = r#"{"create_request":{"key":"YQ==","start_revision":1}}"#;
    cluster.ok("chaos client half-open app");
    let length = body.len();
    let head = format!("POST /v3/watch HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}");
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    cluster.ok("put a 1");
    let mut response = String::new();
    let end = stream.read_to_string(&mut response).map_err(|error| error.kind());
    assert_eq!(end, Err(ErrorKind::TimedOut), "{response}");
}

#[test]
fn only_the_connection_of_a_watch_is_half_open() {
    with_app(1, async |cluster, app| {
        let mut stream = app.watch(false).await.unwrap();
        stream.create_and_wait(key("a")).await;
        let other = Client::connect(&app_endpoints(cluster)[0]).await;
        cluster.ok("chaos client half-open app");
        let held = other.set("a", "1").await;
        cluster.ok("chaos wait 1");
        unanswered(cluster, app.range(get("a"))).await;
        assert_eq!(other.range(get("a")).await.unwrap().kvs[0].mod_revision, held);
        cluster.ok("chaos heal");
        assert_eq!(stream.revisions(1).await, [held]);
    });
}

#[test]
fn a_watch_falls_behind_a_real_compaction_with_the_operators_rights() {
    let cluster = TestCluster::local(1);
    let endpoint = &app_endpoints(&cluster)[0];
    for user in ["root", "reader"] {
        assert_eq!(cluster.run_with(&["user", "add", user], b"secret\n").code, 0);
        cluster.ok(&format!("role add {user}"));
        cluster.ok(&format!("user grant-role {user} {user}"));
    }
    cluster.ok("role grant-permission reader readwrite a");
    cluster.ok("auth enable");
    block_on(async {
        let app = Client::connect(endpoint).await;
        app.range(get("a")).await.unwrap_err();
        let app = app.with_token(Some(&app.authenticate("reader", "secret").await.unwrap()));
        let mut stream = app.watch(false).await.unwrap();
        stream.create_and_wait(key("a")).await;
        cluster.ok("chaos client compact-watch app --yes");
        let delivered = [app.set("a", "1").await, app.set("a", "2").await];
        assert_eq!(stream.revisions(2).await, delivered);
        cluster.fails(4, "chaos wait 1", "never fired: cannot compact");

        cluster.ok("chaos client compact-watch app --yes --user root:secret");
        let (revision, last) = (app.set("a", "3").await, app.set("a", "4").await);
        let end = stream.next().await.unwrap();
        assert_eq!((end.canceled, end.compact_revision, end.events.len()), (true, last, 0));
        let past = app.range(pb::RangeRequest { revision, ..get("a") }).await;
        assert_error(
            past,
            Code::OutOfRange,
            "etcdserver: mvcc: required revision has been compacted",
        );
        // The canceled watch stays silent, and the relay has written nothing.
        assert_eq!(app.set("a", "5").await, last + 1);
        stream.create_and_wait(key("a")).await;
    });
}
