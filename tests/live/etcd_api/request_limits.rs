//! The two limits on one request, by default and as settings.

use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::request_op::Request::{RequestPut, RequestRange};
use tonic::{Code, Status};

use crate::support::cluster::Builder;
use crate::support::etcd_client::watch_stream::key;
use crate::support::etcd_client::{self, Client, assert_error};
use crate::support::wait::eventually;
use crate::support::{Kind, TestCluster, block_on};

const DEFAULT_BYTES: usize = 1536 << 10;
const RAISED_BYTES: usize = 10 << 20;

const TOO_MANY_OPERATIONS: &str = "etcdserver: too many operations in txn request";

fn raised(kind: Kind, nodes: u32) -> Builder {
    let flags = format!("--max-txn-ops=1000 --max-request-bytes={RAISED_BYTES}");
    let builder = TestCluster::builder(kind, nodes).in_memory().steady_leader();
    match kind {
        Kind::Local => builder.options("--set max_txn_ops=1000 --set max_request_bytes=10MiB"),
        Kind::Standalone => builder.options(&flags),
        _ => builder.etcd_flags(&flags),
    }
}

fn put_of(bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: "large".into(), value: vec![7; bytes].into(), ..Default::default() }
}

async fn run_all(
    client: &Client,
    requests: impl Iterator<Item = pb::request_op::Request>,
) -> Result<pb::TxnResponse, Status> {
    let success = requests.map(|request| pb::RequestOp { request: Some(request) }).collect();
    client.txn(pb::TxnRequest { success, ..Default::default() }).await
}

async fn put_keys(client: &Client, first: usize, count: usize) -> Result<pb::TxnResponse, Status> {
    let put = |number| RequestPut(etcd_client::put(&format!("k/{number:06}"), "v"));
    run_all(client, (first..first + count).map(put)).await
}

/// Returns the size of the largest value that the cluster accepts, which is just below `limit`.
fn largest_value(cluster: &TestCluster, limit: usize) -> usize {
    block_on(async {
        let client = Client::connect(&cluster.endpoint(1)).await;
        for bytes in (limit - 64..=limit).rev() {
            match client.put(put_of(bytes)).await {
                Ok(_) => return bytes,
                Err(error) => assert_eq!(error.message(), "etcdserver: request is too large"),
            }
        }
        panic!("the cluster accepts no value near {limit} bytes");
    })
}

#[test]
#[ignore = "needs etcd"]
fn the_largest_value_is_no_smaller_than_in_etcd() {
    let [ours, etcds] = [Kind::Local, Kind::ExternalEtcd].map(|kind| {
        let by_default = largest_value(&TestCluster::start(kind, 1), DEFAULT_BYTES);
        [by_default, largest_value(&raised(kind, 1).start(), RAISED_BYTES)]
    });
    for (ours, etcds) in ours.into_iter().zip(etcds) {
        assert!((etcds..etcds + 16).contains(&ours), "{ours} bytes, and {etcds} in etcd");
    }
}

#[test]
#[ignore = "slow"]
fn large_requests_pass_a_follower_a_watch_a_snapshot_and_a_restart() {
    let limits = "segment_bytes=4194304,snapshot_log_bytes=65536,peer_queue_bytes=8388608";
    let cluster = raised(Kind::Local, 3).limits(limits).start();
    etcd_client::addresses(&cluster);
    let follower = cluster.follower();
    let absent = 6 - follower - cluster.leader();
    cluster.ok(&format!("node stop {absent}"));
    let put = pb::PutRequest { prev_kv: true, ..put_of(RAISED_BYTES - 100) };
    block_on(async {
        let client = Client::connect(&cluster.endpoint(follower)).await;
        let mut watch = client.watch(false).await.unwrap();
        watch.create_and_wait(pb::WatchCreateRequest { prev_kv: true, ..key("large") }).await;
        client.put(put.clone()).await.unwrap();
        assert!(client.put(put.clone()).await.unwrap().prev_kv.unwrap().value == put.value);
        assert!(watch.events(2).await[1].1.prev_kv.as_ref().unwrap().value == put.value);
        put_keys(&client, 0, 1000).await.unwrap();
        assert_error(put_keys(&client, 0, 1001).await, Code::InvalidArgument, TOO_MANY_OPERATIONS);
    });

    // What is stored does not depend on the settings.
    cluster.ok("snapshot now");
    cluster.ok("config unset max_txn_ops");
    cluster.ok("config unset max_request_bytes");
    cluster.ok("cluster down");
    cluster.ok("cluster up --timeout 100s");
    block_on(async {
        for client in etcd_client::connect(&cluster.endpoints()).await {
            let get = async || client.range(etcd_client::get("large")).await.ok();
            assert!(eventually("get", get).await.kvs[0].value == put.value);
            assert_eq!(client.range(etcd_client::prefix("k/")).await.unwrap().count, 1000);
            assert_error(
                put_keys(&client, 0, 129).await,
                Code::InvalidArgument,
                TOO_MANY_OPERATIONS,
            );
        }
    });
}

#[test]
fn the_old_limits_hold_while_an_older_node_is_a_member() {
    let mut cluster = raised(Kind::Standalone, 3).without_starting();
    let options = cluster.host(3).options.clone();
    cluster.host(3).options += " --max-version 7";
    cluster.start_missing_nodes();
    cluster.wait_for_reads();
    let runtime = etcd_client::runtime();
    let client = runtime.block_on(Client::connect(&cluster.endpoint(1)));
    runtime.block_on(async {
        eventually("put", async || put_keys(&client, 0, 128).await.ok()).await;
        assert_error(put_keys(&client, 0, 129).await, Code::InvalidArgument, TOO_MANY_OPERATIONS);
        let refused = client.put(put_of(DEFAULT_BYTES)).await;
        assert_error(refused, Code::InvalidArgument, "etcdserver: request is too large");
    });
    cluster.host(3).process = None;
    cluster.host(3).options = options;
    cluster.start_missing_nodes();
    runtime.block_on(async {
        eventually("put", async || put_keys(&client, 0, 129).await.ok()).await;
        client.put(put_of(DEFAULT_BYTES)).await.unwrap();
    });
}

#[test]
#[ignore = "slow"]
fn a_transaction_reads_the_first_keys_of_128_large_ranges() {
    const KEYS: usize = 100_000;
    let cluster = raised(Kind::Local, 1).start();
    block_on(async {
        let client = Client::connect(&cluster.endpoint(1)).await;
        for first in (0..KEYS).step_by(1000) {
            eventually("put", async || put_keys(&client, first, 1000).await.ok()).await;
        }
        let first = RequestRange(pb::RangeRequest { limit: 1, ..etcd_client::prefix("k/") });
        let answer = run_all(&client, std::iter::repeat_n(first, 128)).await.unwrap();
        let last = answer.responses[127].response.clone();
        let Some(pb::response_op::Response::ResponseRange(last)) = last else { panic!("{last:?}") };
        assert_eq!((last.kvs.len(), last.count), (1, KEYS as i64));
    });
}
