//! Watches that outlive their connections.

use std::time::Duration;

use kvraft_etcd_client::{
    Client, Options, WatchError, WatchOptions, WatchResponse, Watcher, event_revision, is_delete,
    pb,
};
use kvraft_types::Revision;

use super::proxy::Proxy;
use crate::support::Kind::ExternalEtcd;
use crate::support::etcd_client::put;
use crate::support::{TestCluster, block_on};

fn client(endpoints: &[&str]) -> Client {
    Client::new(endpoints, Options::default()).unwrap()
}

fn everything(start: Option<Revision>) -> WatchOptions {
    let (key, range_end) = (b"\0"[..].to_vec().into(), b"\0"[..].to_vec().into());
    WatchOptions::default()
        .with_key(key)
        .with_range_end(range_end)
        .with_start(start)
        .with_prev_kv(true)
}

/// Returns the next message of the watch, which must arrive in time.
async fn next(watcher: &mut Watcher) -> Result<WatchResponse, WatchError> {
    let received = tokio::time::timeout(Duration::from_secs(20), watcher.next()).await;
    received.expect("a report")
}

async fn wait_until_established(watcher: &mut Watcher) -> Revision {
    match next(watcher).await.unwrap() {
        WatchResponse::Created { from, .. } => from,
        other => panic!("{other:?}"),
    }
}

#[test]
#[ignore = "needs etcd"]
fn reconnects_neither_skip_nor_repeat_events() {
    const WRITES: u64 = 600;
    let cluster = TestCluster::start(ExternalEtcd, 1);
    let first = Proxy::to(&cluster.endpoint(1));
    let second = Proxy::to(&cluster.endpoint(1));
    block_on(async {
        let direct = client(&[&cluster.endpoint(1)]);
        let mut watcher = client(&[&first.address, &second.address]).watch(everything(None));
        assert_eq!(wait_until_established(&mut watcher).await, Revision(2));
        let writing = tokio::task::spawn_local(async move {
            for number in 0..WRITES / 2 {
                direct.put(put(&format!("k{}", number % 7), &number.to_string())).await.unwrap();
                // Two changes at one revision.
                let op = |request| pb::RequestOp { request: Some(request) };
                let txn = pb::TxnRequest {
                    success: ["x", "y"]
                        .map(|key| op(pb::request_op::Request::RequestPut(put(key, "1"))))
                        .to_vec(),
                    ..Default::default()
                };
                direct.txn(txn).await.unwrap();
            }
        });
        let (mut received, mut breaks, mut next_revision) = (0, 0, Revision(2));
        while next_revision.0 < 2 + WRITES {
            match next(&mut watcher).await.unwrap() {
                WatchResponse::Events { events, .. } => {
                    for event in &events {
                        let revision = event_revision(event);
                        assert!(revision >= next_revision && !is_delete(event));
                        assert!(revision.0 <= next_revision.0 + 1, "{revision} was skipped to");
                        next_revision = revision;
                    }
                    received += events.len();
                    next_revision = Revision(next_revision.0 + 1);
                    assert_eq!(watcher.position(), Some(next_revision));
                    // Break the connections at about every fiftieth revision.
                    if next_revision.0 / 50 > breaks {
                        breaks = next_revision.0 / 50;
                        for proxy in [&first, &second] {
                            proxy.close();
                            proxy.open();
                        }
                    }
                }
                WatchResponse::Interrupted { .. } => {}
                WatchResponse::Created { from, .. } => assert_eq!(from, next_revision),
                WatchResponse::Progress(revision) => panic!("{revision} was not requested"),
            }
        }
        writing.await.unwrap();
        assert!(breaks >= 10, "{breaks}");
        assert_eq!(received as u64, WRITES / 2 * 3);
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_watch_fails_over_from_a_stalled_server() {
    let cluster = TestCluster::start(ExternalEtcd, 1);
    let first = Proxy::to(&cluster.endpoint(1));
    let second = Proxy::to(&cluster.endpoint(1));
    block_on(async {
        let mut watcher = client(&[&first.address, &second.address]).watch(everything(None));
        // On a busy machine, the second endpoint may answer sooner than the first.
        let WatchResponse::Created { endpoint: used, .. } = next(&mut watcher).await.unwrap()
        else {
            panic!("the watch is not established")
        };
        [&first, &second].into_iter().find(|proxy| proxy.address == used).unwrap().stall();
        client(&[&cluster.endpoint(1)]).put(put("a", "1")).await.unwrap();
        let received = next(&mut watcher).await.unwrap();
        assert!(
            matches!(&received, WatchResponse::Interrupted { endpoint, .. } if *endpoint == used),
            "{received:?}"
        );
        assert_eq!(wait_until_established(&mut watcher).await, Revision(2));
        let WatchResponse::Events { events, .. } = next(&mut watcher).await.unwrap() else {
            panic!()
        };
        assert_eq!(event_revision(&events[0]), Revision(2));
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_compaction_during_a_disconnect_is_reported() {
    let cluster = TestCluster::start(ExternalEtcd, 1);
    let proxy = Proxy::to(&cluster.endpoint(1));
    block_on(async {
        let direct = client(&[&cluster.endpoint(1)]);
        let mut watcher = client(&[&proxy.address]).watch(everything(Some(Revision(1))));
        assert_eq!(wait_until_established(&mut watcher).await, Revision(1));
        proxy.close();
        for number in 0..9 {
            direct.put(put("a", &number.to_string())).await.unwrap();
        }
        let compact = pb::CompactionRequest { revision: 8, physical: true };
        direct.compact(compact).await.unwrap();
        proxy.open();
        let error = loop {
            match next(&mut watcher).await {
                Ok(WatchResponse::Interrupted { .. } | WatchResponse::Created { .. }) => {}
                Ok(other) => panic!("{other:?}"),
                Err(error) => break error,
            }
        };
        let (wanted, compacted) = (Revision(1), Revision(8));
        assert_eq!(error, WatchError::Compacted { wanted, compacted });
        let mut empty = client(&[&cluster.endpoint(1)])
            .watch(WatchOptions::default().with_key("b".into()).with_range_end("a".into()));
        let error = loop {
            match next(&mut empty).await {
                Ok(WatchResponse::Created { .. }) => {}
                Ok(other) => panic!("{other:?}"),
                Err(error) => break error,
            }
        };
        assert!(matches!(error, WatchError::Canceled { .. }), "{error}");
    });
}
