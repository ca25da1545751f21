//! Clients that stop reading, or that all write at once, cannot exhaust a node's memory.

use std::time::Duration;

use futures::future::join_all;
use kvraft_kv::Query;
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};

use super::*;
use crate::node::support::client_of;
use crate::support::etcd_client::watch_stream::{key, prefix};
use crate::support::{block_on, suspended_client};

#[test]
fn suspended_watchers_share_one_copy_of_a_large_value() {
    const EACH_KIND: usize = 200;
    let small = SmallCluster::start(1);
    let address = &small.addresses[0];
    let create = format!(r#"{{"create_request":{{"key":"{}"}}}}"#, base64("config"));
    let watchers = (0..EACH_KIND).flat_map(|_| {
        let over_grpc = suspended_client::watch(address, key("config")).unwrap();
        [over_grpc, suspended_json(address, "/v3/watch", &create)]
    });
    let watchers = Vec::from_iter(watchers);
    block_on(async {
        small.wait_for(WATCHES, |count| count == 2 * EACH_KIND).await;
        let client = Client::connect(address).await;
        let mut reading = client.watch(false).await.unwrap();
        reading.create_and_wait(key("config")).await;
        let before = small.resident_bytes();
        let value = Bytes::from(vec![7; 1_400_000]);
        client.put(large_put("config", &value)).await.unwrap();
        assert!(reading.events(1).await[0].1.kv.as_ref().unwrap().value == value);
        small.wait_for("kvraft_watch_events_total", |count| count > 2 * EACH_KIND).await;
        let each = small.resident_bytes().saturating_sub(before) / watchers.len();
        assert!(each < 256 << 10, "each watcher takes {each} bytes");
        drop((watchers, reading));
        small.wait_for(USED, |bytes| bytes == 0).await;
    });
    small.assert_no_exit_or_election();
}

#[test]
fn a_large_deletion_reaches_a_watcher_whole_beside_suspended_ones() {
    const KEYS: usize = 20_000;
    const SUSPENDED: usize = 200;
    let small = SmallCluster::start(1);
    let address = &small.addresses[0];
    block_on(async {
        let client = Client::connect(address).await;
        put_many(&client, "k/", KEYS, 0).await.unwrap();
        let with_previous = pb::WatchCreateRequest { prev_kv: true, ..prefix("k/") };
        let suspend = |_| suspended_client::watch(address, with_previous.clone()).unwrap();
        let _watchers = Vec::from_iter((0..SUSPENDED).map(suspend));
        let mut reading = client.watch(false).await.unwrap();
        reading.create_and_wait(with_previous.clone()).await;
        small.wait_for(WATCHES, |count| count == SUSPENDED + 1).await;
        delete_prefix(&client, "k/").await.unwrap();
        let events = reading.next().await.unwrap().events;
        assert_eq!(events.len(), KEYS);
        assert!(events.iter().all(|event| event.prev_kv.as_ref().unwrap().value == "v"));
    });
    small.assert_no_exit_or_election();
}

#[test]
#[ignore = "slow"]
fn suspended_listers_are_disconnected_to_make_room() {
    let small = SmallCluster::start(1);
    let address = &small.addresses[0];
    block_on(async {
        let client = Client::connect(address).await;
        put_list(&client, 16).await;
        let list = etcd_client::prefix("list/");
        let over_grpc = || suspended_client::range(address, &list).unwrap();
        let over_json = || suspended_json_lister(address);
        for suspend in [&over_grpc as &dyn Fn() -> TcpStream, &over_json] {
            let _listers = [0; 4].map(|_| suspend());
            small.wait_for(USED, |bytes| bytes >= FULL_OF_LISTS).await;
            // They leave no room for another list, and keep their sockets open.
            let listed = eventually("list", async || client.range(list.clone()).await.ok()).await;
            assert_eq!(listed.kvs.len(), 16);
        }
    });
    small.assert_no_exit_or_election();
}

/// Together the values exceed the memory limit.
#[test]
#[ignore = "slow"]
fn concurrent_large_puts_are_stored_or_refused() {
    let small = SmallCluster::start(1);
    let address = &small.addresses[0];
    let value = Bytes::from(vec![7; 1_400_000]);
    block_on(async {
        let client = Client::connect(address).await;
        for round in 0.. {
            let put = async |number| {
                let key = format!("{round}/{number}");
                let result = Client::connect(address).await.put(large_put(&key, &value)).await;
                (key, result.err())
            };
            let outcomes = join_all((0..300).map(put)).await;
            for (key, error) in &outcomes {
                assert_true_outcome(&client, key, error.as_ref().map(Status::message)).await;
            }
            if outcomes.iter().flat_map(|(_, error)| error).any(|it| it.message() == NO_SPACE) {
                break;
            }
        }
        // Each put has its own key, because a compaction would free an overwritten value.
        let more = "v".repeat(100_000);
        let native_put = |number| small.cluster.run(&["put", &format!("more/{number}"), &more]);
        let refused = (0..20).map(native_put).find(|put| put.code != 0).unwrap();
        assert!(refused.err.contains("memory limit"), "{}", refused.err);
        let revision = delete_prefix(&client, "0/").await.unwrap().header.unwrap().revision;
        client.compact(revision).await.unwrap();
        eventually("put", async || client.put(large_put("again", &value)).await.ok()).await;
    });
    small.assert_no_exit_or_election();
}

#[test]
#[ignore = "slow"]
fn many_lists_of_the_keys_of_a_lease_are_answered_or_refused() {
    const KEYS: usize = 2000;
    let small = SmallCluster::start(1);
    block_on(async {
        let client = Client::connect(&small.addresses[0]).await;
        grant(&client, 7).await.unwrap();
        put_many(&client, &"k".repeat(1000), KEYS, 7).await.unwrap();
        let list = async |_| {
            let request = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
            let listed = client.call("/etcdserverpb.Lease/LeaseTimeToLive", request).await;
            match listed.map(|lease: pb::LeaseTimeToLiveResponse| lease.keys.len()) {
                Ok(keys) => assert_eq!(keys, KEYS),
                Err(error) => assert_retried(&error),
            }
        };
        join_all((0..500).map(list)).await;
    });
    small.assert_no_exit_or_election();
}

#[test]
#[ignore = "slow"]
fn an_upload_that_stops_takes_little_memory_outside_the_budget() {
    const UPLOADS: usize = 500;
    let small = SmallCluster::start(1);
    let address = &small.addresses[0];
    let request = json_request(address, "/v3/kv/put", &" ".repeat(MIB));
    let before = small.resident_bytes();
    let upload = |_| {
        let mut socket = TcpStream::connect(address).unwrap();
        socket.write_all(&request.as_bytes()[..MIB / 4]).unwrap();
        socket
    };
    let uploads = Vec::from_iter((0..UPLOADS).map(upload));
    block_on(async {
        small.wait_for(USED, |bytes| bytes > BUDGET / 2).await;
        let client = Client::connect(address).await;
        let put = large_put("large", &Bytes::from(vec![7; MIB]));
        eventually("put", async || client.put(put.clone()).await.ok()).await;
    });
    let outside = small.resident_bytes().saturating_sub(before + BUDGET) / uploads.len();
    assert!(outside < 48 << 10, "each upload takes {outside} bytes");
    small.assert_no_exit_or_election();
}

#[test]
#[ignore = "slow"]
fn many_native_reads_of_a_large_value_are_answered_or_refused() {
    let small = SmallCluster::start(1);
    block_on(async {
        let native = client_of(&small.cluster, 1).await;
        native.put_with_retries("large", &"v".repeat(1_400_000)).await;
        let query = Query::Get { key: "large".into() }.encode();
        for consistency in [Consistency::Stale, Consistency::Linearizable] {
            let request = Request::Read { query: query.clone(), consistency };
            let read = async |_| match native.execute(&request, Duration::from_secs(60)).await {
                Ok(Response::Answer(answer)) => answer.len() > 1_400_000,
                Ok(Response::Refused { why: RefusalReason::Busy { .. }, .. }) => false,
                other => panic!("{other:?}"),
            };
            assert!(join_all((0..500).map(read)).await.contains(&true));
        }
        small.wait_for(USED, |bytes| bytes == 0).await;
    });
    small.assert_no_exit_or_election();
}
