//! A node at one of its limits still does what leads away from that limit.

use futures::future::join_all;
use kvraft_schema::pb::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

use super::*;
use crate::support::etcd_client::watch_stream::{WatchStream, key, prefix};
use crate::support::{block_on, suspended_client};

const SMALL_BUDGET: Limits = Limits { memory_bytes: 16 * MIB, ..Limits::DEFAULT };

#[test]
#[ignore = "slow"]
fn a_full_store_survives_the_deletion_of_all_keys() {
    let small = SmallCluster::within(3, 192 * MIB, Limits::DEFAULT);
    block_on(async {
        let client = Client::connect(&small.addresses[0]).await;
        let index = format!("index/{}", "k".repeat(54));
        let refusal = put_many(&client, &index, 1_000_000, 0).await.unwrap_err();
        assert_eq!(refusal.message(), NO_SPACE);
        assert!(delete_prefix(&client, "index/").await.unwrap().deleted > 100_000);
        for client in etcd_client::connect(&small.addresses).await {
            let put = large_put("again", &Bytes::from(vec![7; MIB]));
            eventually("put", async || client.put(put.clone()).await.ok()).await;
        }
    });
    small.assert_no_exit_or_election();
}

/// Together the values exceed the memory limit.
#[test]
#[ignore = "slow"]
fn history_is_compacted_before_a_write_is_refused() {
    let small = SmallCluster::within(3, 256 * MIB, Limits::DEFAULT);
    let put = large_put("report", &Bytes::from(vec![7; 200_000]));
    block_on(async {
        let clients = etcd_client::connect(&small.addresses).await;
        for client in clients.iter().cycle().take(1500) {
            client.put(put.clone()).await.unwrap();
        }
    });
    small.assert_no_exit_or_election();
}

/// Together the results are four times the leader's queue to that follower.
#[test]
#[ignore = "slow"]
fn a_follower_gets_every_large_result() {
    const JOBS: usize = 32;
    let limits = Limits { peer_queue_bytes: 8 * MIB, saved_responses: 1, ..Limits::DEFAULT };
    let small = SmallCluster::within(3, 2 * MEMORY_LIMIT, limits);
    let follower = small.cluster.endpoint(small.cluster.follower());
    block_on(async {
        let client = Client::connect(&follower).await;
        put_list(&client, JOBS).await;
        small.cluster.ok("chaos delay 5ms --for 1h");
        let take = async |number| {
            let key = format!("list/{number}").into();
            let request = pb::DeleteRangeRequest { key, prev_kv: true, ..Default::default() };
            let taken: pb::DeleteRangeResponse =
                client.call("/etcdserverpb.KV/DeleteRange", request).await.unwrap();
            assert_eq!(taken.prev_kvs[0].value.len(), MIB);
        };
        join_all((0..JOBS).map(take)).await;
    });
}

async fn lock(client: &Client, lease: i64) -> Result<LockResponse, Status> {
    client.call("/v3lockpb.Lock/Lock", LockRequest { name: "job".into(), lease }).await
}

#[test]
fn waiters_keep_out_neither_the_unlock_nor_other_clients() {
    const WAITERS: i64 = 1500;
    let small = SmallCluster::within(1, MEMORY_LIMIT, SMALL_BUDGET);
    block_on(async {
        let client = Client::connect(&small.addresses[0]).await;
        for lease in 1..=WAITERS + 1 {
            grant(&client, lease).await.unwrap();
        }
        let key = lock(&client, WAITERS + 1).await.unwrap().key;
        let (ended, mut results) = tokio::sync::mpsc::unbounded_channel();
        for lease in 1..=WAITERS {
            let client = client.clone();
            let ended = ended.clone();
            tokio::task::spawn_local(async move { ended.send(lock(&client, lease).await) });
        }
        assert_retried(&results.recv().await.unwrap().unwrap_err());

        let other = Client::connect(&small.addresses[0]).await;
        other.set("key", "v").await;
        other.range(etcd_client::get("key")).await.unwrap();
        // These calls share the waiters' connection.
        let status = client.call("/etcdserverpb.Maintenance/Status", pb::StatusRequest {});
        let _: pb::StatusResponse = status.await.unwrap();
        let renewal = pb::LeaseKeepAliveRequest { id: 1 };
        let renewed = client.stream_one("/etcdserverpb.Lease/LeaseKeepAlive", renewal).await;
        let renewed: pb::LeaseKeepAliveResponse =
            renewed.unwrap().message().await.unwrap().unwrap();
        assert_eq!(renewed.ttl, 3600);
        let _: UnlockResponse =
            client.call("/v3lockpb.Lock/Unlock", UnlockRequest { key }).await.unwrap();
        while let Err(error) = results.recv().await.unwrap() {
            assert_retried(&error);
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_watcher_that_stops_reading_holds_up_nobody() {
    const VALUES: usize = 40;
    let small = SmallCluster::start(1);
    let address = &small.addresses[0];
    let value = Bytes::from(vec![7; 70_000]);
    block_on(async {
        let client = Client::connect(address).await;
        put_list(&client, VALUES).await;
        let with_previous = pb::WatchCreateRequest { prev_kv: true, ..prefix("list/") };
        let _stalled = suspended_client::watch(address, with_previous.clone()).unwrap();
        small.wait_for(WATCHES, |count| count == 1).await;
        let start_revision =
            delete_prefix(&client, "list/").await.unwrap().header.unwrap().revision;
        let mut resumed = client.watch(false).await.unwrap();
        resumed.create_and_wait(pb::WatchCreateRequest { start_revision, ..with_previous }).await;
        client.put(large_put("config", &value)).await.unwrap();
        assert!(client.range(etcd_client::get("config")).await.unwrap().kvs[0].value == value);
        resumed.events(VALUES).await;
    });
}

async fn open_watch(client: &Client) -> Result<WatchStream, Status> {
    let mut stream = client.watch(false).await?;
    stream.create(key("idle"));
    let created = stream.next().await?;
    assert!(created.created && !created.canceled, "{created:?}");
    Ok(stream)
}

#[test]
#[ignore = "slow"]
fn a_full_node_refuses_a_watch_with_the_code_that_clients_retry() {
    let few_watches = Limits { watches: 256, ..Limits::DEFAULT };
    for limits in [SMALL_BUDGET, Limits { calls: 256, ..Limits::DEFAULT }, few_watches] {
        let small = SmallCluster::within(1, MEMORY_LIMIT, limits);
        block_on(async {
            let client = Client::connect(&small.addresses[0]).await;
            let mut streams = Vec::new();
            let refusal = loop {
                match open_watch(&client).await {
                    Ok(stream) => streams.push(stream),
                    Err(refusal) => break refusal,
                }
            };
            assert_retried(&refusal);
            drop(streams);
            small.wait_for(USED, |bytes| bytes == 0).await;
            open_watch(&client).await.unwrap();
        });
    }
}

#[test]
#[ignore = "slow"]
fn one_connection_serves_a_put_beside_thousands_of_streams() {
    let (_cluster, addresses) = etcd_client::cluster(1);
    block_on(async {
        let client = Client::connect(&addresses[0]).await;
        let opened = join_all((0..4200).map(|_| open_watch(&client)));
        let streams = tokio::time::timeout(crate::support::wait::TIMEOUT, opened).await.unwrap();
        assert!(streams.iter().all(Result::is_ok));
        client.set("key", "v").await;
    });
}
