//! Watches through etcd's API, on a running cluster.

use crate::support::etcd_client::watch_stream::{key, prefix};
use crate::support::etcd_client::{Client, addresses, cluster, put, runtime};
use crate::support::{Kind, TestCluster, block_on};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;
use tonic::Code;

/// A delete without an end is the only one that may overlap a put of its transaction.
#[test]
fn a_key_that_is_deleted_and_put_at_one_revision_is_created_without_a_previous_value() {
    use pb::request_op::Request::{RequestDeleteRange, RequestPut};
    let (_cluster, addresses) = cluster(1);
    block_on(async {
        let client = Client::connect(&addresses[0]).await;
        client.set("k", "old").await;
        let mut watching = client.watch(false).await.unwrap();
        watching.create_and_wait(pb::WatchCreateRequest { prev_kv: true, ..key("k") }).await;
        let delete =
            pb::DeleteRangeRequest { key: "a".into(), range_end: "\0".into(), prev_kv: false };
        let requests = [RequestDeleteRange(delete), RequestPut(put("k", "new"))];
        let success = requests.map(|it| pb::RequestOp { request: Some(it) }).into();
        client.txn(pb::TxnRequest { success, ..Default::default() }).await.unwrap();
        let events = watching.events(2).await;
        assert_eq!(Vec::from_iter(events.iter().map(|it| it.1.prev_kv.is_some())), [true, false]);
    });
}

#[test]
fn every_node_sends_the_same_events_in_the_same_order() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let mut clients = Vec::new();
        let mut watches = Vec::new();
        for address in &addresses {
            let client = Client::connect(address).await;
            let mut watching = client.watch(false).await.unwrap();
            watching.create_and_wait(prefix("k/")).await;
            watches.push(watching);
            clients.push(client);
        }
        // Write through every node, so that followers relay requests.
        let mut revisions = Vec::new();
        for number in 0..30 {
            let client = &mut clients[number % 3];
            revisions.push(client.set(&format!("k/{}", number % 7), "v").await);
            client.set("elsewhere", "v").await;
        }
        revisions.push(clients[1].delete("k/3").await);
        for (number, watching) in watches.iter_mut().enumerate() {
            let mut received = Vec::new();
            while received.len() < revisions.len() {
                let message = watching.next().await.unwrap();
                let header = message.header.unwrap();
                assert_eq!(header.member_id, number as u64 + 1);
                assert!(header.revision >= message.events[0].kv.as_ref().unwrap().mod_revision);
                received.extend(message.events.into_iter().map(|it| (it.r#type, it.kv.unwrap())));
            }
            assert!(received.iter().map(|(_, kv)| kv.mod_revision).eq(revisions.iter().copied()));
            let (kind, last) = received.last().unwrap();
            assert_eq!((*kind, &last.key[..], last.version), (1, &b"k/3"[..], 0));
        }
        // All nodes also have the same history.
        for watching in &mut watches {
            watching
                .create_and_wait(pb::WatchCreateRequest { start_revision: 1, ..prefix("k/") })
                .await;
            assert_eq!(watching.revisions(revisions.len()).await, revisions);
        }
    });
}

#[test]
fn a_half_closed_stream_still_receives_events() {
    let (_cluster, addresses) = cluster(1);
    block_on(async {
        let client = Client::connect(&addresses[0]).await;
        let mut watching = client.watch(false).await.unwrap();
        watching.create_and_wait(key("k")).await;
        watching.requests = None;
        for _ in 0..3 {
            let revision = client.set("k", "v").await;
            assert_eq!(watching.revisions(1).await, [revision]);
        }
    });
}

#[test]
fn an_idle_watch_gets_progress_at_the_configured_interval() {
    let cluster =
        TestCluster::builder(Kind::Local, 1).setting("clients.watch_progress_millis = 100").start();
    let addresses = addresses(&cluster);
    block_on(async {
        let client = Client::connect(&addresses[0]).await;
        let mut watching = client.watch(false).await.unwrap();
        let create = pb::WatchCreateRequest { progress_notify: true, ..key("k") };
        let revision = watching.create_and_wait(create).await;
        for _ in 0..3 {
            let message = watching.next().await.unwrap();
            assert_eq!((message.watch_id, message.events.len()), (0, 0));
            assert!(message.header.unwrap().revision >= revision);
        }
    });
}

#[test]
fn a_synced_watch_loses_no_event_to_compaction() {
    let (_cluster, addresses) = cluster(1);
    block_on(async {
        let client = Client::connect(&addresses[0]).await;
        let mut watching = client.watch(false).await.unwrap();
        watching.create_and_wait(prefix("k/")).await;
        let mut first = 0;
        for _ in 0..50 {
            let last = client.set("k/a", "v").await;
            client.compact(last).await.unwrap();
            assert_eq!(watching.revisions(1).await, [last]);
            first = last;
        }
        // A watch that starts before the compacted revision is cancelled.
        watching
            .create_and_wait(pb::WatchCreateRequest { start_revision: first - 1, ..key("k") })
            .await;
        let late = watching.next().await.unwrap();
        assert!(late.canceled && late.cancel_reason.is_empty() && late.events.is_empty());
        assert_eq!((late.watch_id, late.compact_revision), (1, first));
        assert_eq!(late.header.unwrap().revision, 0);
    });
}

#[test]
fn a_progress_notification_follows_all_events_that_it_covers() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let writer = Client::connect(&addresses[0]).await;
        let mut watching = Client::connect(&addresses[2]).await.watch(false).await.unwrap();
        watching.create_and_wait(prefix("k/")).await;
        for _ in 0..20 {
            let last = writer.set("k/a", "v").await;
            // A follower may lag briefly, so the client repeats its request.
            let mut received = Vec::new();
            loop {
                watching.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
                let progress = loop {
                    let message = watching.next().await.unwrap();
                    if message.events.is_empty() {
                        break message;
                    }
                    received
                        .extend(message.events.into_iter().map(|it| it.kv.unwrap().mod_revision));
                };
                assert_eq!(progress.watch_id, -1);
                if progress.header.unwrap().revision >= last {
                    break;
                }
            }
            assert_eq!(received, [last], "promised events had not been delivered");
        }
    });
}

#[test]
fn without_a_leader_only_watches_that_require_one_fail() {
    let (cluster, addresses) = cluster(3);
    let runtime = runtime();
    let (mut patient, mut demanding) = runtime.block_on(async {
        let client = Client::connect(&addresses[0]).await;
        let mut patient = client.watch(false).await.unwrap();
        let mut demanding = client.watch(true).await.unwrap();
        patient.create_and_wait(key("k")).await;
        demanding.create_and_wait(key("k")).await;
        (patient, demanding)
    });
    cluster.ok("node stop 2");
    cluster.ok("node stop 3");
    runtime.block_on(async {
        let ended = demanding.next().await.unwrap_err();
        assert_eq!((ended.code(), ended.message()), (Code::Unavailable, "etcdserver: no leader"));
        let client = Client::connect(&addresses[0]).await;
        let refused = client.watch(true).await.err().unwrap();
        assert_eq!(refused.message(), "etcdserver: no leader");
        // A watch that does not require a leader can still be created.
        client.watch(false).await.unwrap().create_and_wait(key("k")).await;
    });
    cluster.ok("node start 2");
    cluster.ok("node start 3");
    cluster.eventually_ok("put other v");
    runtime.block_on(async {
        let revision = Client::connect(&addresses[0]).await.set("k", "v").await;
        assert_eq!(patient.revisions(1).await, [revision]);
    });
}

#[test]
fn a_watch_resumes_after_its_node_restarts() {
    let (cluster, addresses) = cluster(3);
    let runtime = runtime();
    let (mut watching, mut revisions) = runtime.block_on(async {
        let client = Client::connect(&addresses[2]).await;
        let mut watching = client.watch(false).await.unwrap();
        watching.create_and_wait(prefix("k/")).await;
        let mut revisions = Vec::new();
        for number in 0..10 {
            revisions.push(client.set(&format!("k/{number}"), "v").await);
        }
        assert_eq!(watching.revisions(10).await, revisions);
        (watching, revisions)
    });
    cluster.ok("node stop 3");
    runtime.block_on(async {
        assert!(watching.next().await.is_err(), "its node is gone");
        let client = Client::connect(&addresses[0]).await;
        for number in 0..10 {
            revisions.push(client.set(&format!("k/{number}"), "w").await);
        }
    });
    cluster.ok("node start 3");
    runtime.block_on(async {
        // The node serves as soon as it listens, and sends events as it catches up.
        let mut watching = loop {
            let connected = tokio::net::TcpStream::connect(&addresses[2]).await;
            if connected.is_ok() {
                break Client::connect(&addresses[2]).await.watch(false).await.unwrap();
            }
            tokio::task::yield_now().await;
        };
        let from = revisions[9] + 1;
        watching
            .create_and_wait(pb::WatchCreateRequest { start_revision: from, ..prefix("k/") })
            .await;
        assert_eq!(watching.revisions(10).await, revisions[10..]);
    });
}
