//! Many watches, and a watcher that does not read, on a running cluster.

use std::collections::BTreeMap;

use crate::support::etcd_client::watch_stream::{WatchStream, key, prefix};
use crate::support::etcd_client::{self, Client, addresses, cluster};
use crate::support::{Kind, TestCluster, block_on};
use futures::stream::{self, StreamExt};
use kvraft_host::observe::ProcessStats;
use kvraft_schema::pb::etcdserverpb as pb;

#[test]
#[ignore = "slow"]
fn a_stalled_watcher_receives_all_of_twenty_thousand_puts() {
    const PUTS: usize = 20_000;
    // The default history of 10,000 revisions is too short for this test.
    let cluster = TestCluster::builder(Kind::Local, 1).setting("storage.history = 'all'").start();
    let addresses = addresses(&cluster);
    block_on(async {
        let mut stalled = Client::connect(&addresses[0]).await.watch(false).await.unwrap();
        let begun = stalled.create_and_wait(prefix("k/")).await;
        let mut beside = Client::connect(&addresses[0]).await.watch(false).await.unwrap();
        beside.create_and_wait(key("signal")).await;
        let client = Client::connect(&addresses[0]).await;
        // The events exceed any HTTP/2 window, so the node has to wait for the reader.
        let put = async |number| client.set(&format!("k/{}/{number}", "x".repeat(200)), "").await;
        let made = stream::iter(0..PUTS).map(put).buffer_unordered(64).collect::<Vec<_>>().await;
        let last = begun + PUTS as i64;
        assert_eq!(made.into_iter().max(), Some(last));
        // The stalled watcher does not delay others.
        let signal = client.set("signal", "").await;
        assert_eq!(beside.revisions(1).await, [signal]);
        let received = stalled.revisions(PUTS).await;
        assert!(received.into_iter().eq(begun + 1..=last));
        let next = client.set("k/next", "").await;
        assert_eq!(stalled.revisions(1).await, [next]);
    });
}

#[test]
fn watchers_and_listers_that_stop_reading_keep_no_copies_of_values() {
    const KEYS: usize = 400;
    let (cluster, addresses) = cluster(1);
    let pid = cluster.status()["nodes"][0]["pid"].as_u64().unwrap() as u32;
    let resident_mib = || ProcessStats::of_process(pid).unwrap().resident_bytes >> 20;
    block_on(async {
        let client = Client::connect(&addresses[0]).await;
        let put = async |number| client.set(&format!("k/{number}"), &"v".repeat(10_000)).await;
        stream::iter(0..KEYS).map(put).buffer_unordered(16).count().await;
        let watch_history = async |client: &Client| {
            let watch = client.watch(false).await.unwrap();
            watch.create(pb::WatchCreateRequest { start_revision: 1, ..prefix("k/") });
            watch
        };
        let before = resident_mib();
        let stalled = Client::connect(&addresses[0]).await;
        let list = async |_| {
            let request = etcd_client::prefix("k/");
            stalled
                .stream_one::<_, pb::RangeResponse>("/etcdserverpb.KV/Range", request)
                .await
                .unwrap()
        };
        let _watches: Vec<_> =
            stream::iter(0..200).then(|_| watch_history(&stalled)).collect().await;
        let _lists: Vec<_> = stream::iter(0..30).then(list).collect().await;
        // Watches read the history in turns, so the others have got as far as they can.
        let mut reading = watch_history(&client).await;
        assert!(reading.next().await.unwrap().created);
        reading.revisions(KEYS).await;
        // One message of each watch would take 100 MiB, and so would the lists.
        let growth = resident_mib().saturating_sub(before);
        assert!(growth < 50, "the node has grown by {growth} MiB");
    });
}

/// Half of the watches share one stream; the others are spread over a hundred.
#[test]
fn ten_thousand_watches_receive_every_event() {
    const MANY: usize = 5_000;
    const STREAMS: usize = 100;
    const EACH: usize = 50;
    const PUTS: usize = 5;
    let (_cluster, addresses) = cluster(1);
    block_on(async {
        let client = Client::connect(&addresses[0]).await;
        let mut streams = vec![(client.watch(false).await.unwrap(), MANY)];
        for _ in 0..10 {
            let connection = Client::connect(&addresses[0]).await;
            for _ in 0..STREAMS / 10 {
                streams.push((connection.watch(false).await.unwrap(), EACH));
            }
        }
        for (watching, count) in &mut streams {
            create(watching, *count).await;
        }
        let mut revisions = Vec::new();
        for _ in 0..PUTS {
            revisions.push(client.set("hot/key", "v").await);
        }
        for (watching, count) in &mut streams {
            let mut received: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
            for (id, event) in watching.events(*count * PUTS).await {
                received.entry(id).or_default().push(event.kv.unwrap().mod_revision);
            }
            assert_eq!(received.len(), *count);
            assert!(
                received.values().all(|its| *its == revisions),
                "skipped, twice or in disorder"
            );
        }
    });
}

/// Creates watches on the same key, by its name and by ranges that contain it.
async fn create(watching: &mut WatchStream, count: usize) {
    for number in 0..count {
        watching.create(match number % 4 {
            0 => prefix("hot/"),
            1 => prefix(&format!("h{}", if number % 8 == 1 { "o" } else { "ot" })),
            _ => key("hot/key"),
        });
    }
    for number in 0..count {
        let created: pb::WatchResponse = watching.next().await.unwrap();
        assert_eq!((created.created, created.watch_id), (true, number as i64));
    }
}
