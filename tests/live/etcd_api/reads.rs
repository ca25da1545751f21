//! Reads through etcd's API on a running cluster. They must be as fresh as requested, and need a
//! quorum only if they are linearizable.

use std::time::Duration;

use crate::support::block_on;
use crate::support::etcd_client::watch_stream::key;
use crate::support::etcd_client::{Client, cluster, connect, get};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::{request_op, response_op};
use tonic::Status;

impl Client {
    async fn read(&self, serializable: bool) -> Result<pb::RangeResponse, Status> {
        self.range(pb::RangeRequest { serializable, ..get("k") }).await
    }

    async fn read_in_txn(&self, serializable: bool) -> Result<pb::TxnResponse, Status> {
        let range = pb::RangeRequest { serializable, ..get("k") };
        let range = request_op::Request::RequestRange(range);
        let success = vec![pb::RequestOp { request: Some(range) }; 2];
        self.txn(pb::TxnRequest { success, ..Default::default() }).await
    }
}

fn value(range: &pb::RangeResponse) -> &[u8] {
    range.kvs.first().map_or(b"", |kv| &kv.value)
}

/// Returns the value and revision that each operation of a transaction read.
fn found(response: &pb::TxnResponse) -> Vec<(Vec<u8>, i64)> {
    let range = |it: &pb::ResponseOp| match it.response.as_ref() {
        Some(response_op::Response::ResponseRange(range)) => {
            (value(range).to_vec(), range.header.unwrap().revision)
        }
        other => panic!("a range answers {other:?}"),
    };
    response.responses.iter().map(range).collect()
}

#[test]
fn every_node_reads_what_another_one_has_acknowledged() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let clients = connect(&addresses).await;
        for number in 0..60 {
            let new = number.to_string();
            let written = clients[number % 3].set("k", &new).await;
            let read = clients[(number + 1) % 3].read(false).await.unwrap();
            assert_eq!((value(&read), read.header.unwrap().revision), (new.as_bytes(), written));
            let read = clients[(number + 2) % 3].read_in_txn(false).await.unwrap();
            let header = read.header.unwrap();
            assert!(read.succeeded && header.cluster_id != 0 && header.revision == written);
            assert_eq!(found(&read), vec![(new.into_bytes(), written); 2]);
        }
    });
}

/// A client that writes through a follower also reads and watches there. A read must see its write,
/// and a later watch must not report that write as a new event.
#[test]
fn every_node_has_applied_what_it_acknowledges() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        for client in connect(&addresses).await {
            for number in 0..50 {
                let new = number.to_string();
                let written = client.set("k", &new).await;
                let read = client.read(true).await.unwrap();
                assert_eq!(
                    (value(&read), read.header.unwrap().revision),
                    (new.as_bytes(), written)
                );
                let mut watching = client.watch(false).await.unwrap();
                assert_eq!(watching.create_and_wait(key("k")).await, written);
            }
        }
    });
}

/// A read-only transaction would wait for a majority if it went through the log.
#[test]
fn without_a_majority_only_serializable_reads_succeed() {
    let (cluster, addresses) = cluster(3);
    block_on(async {
        let client = Client::connect(&addresses[0]).await.with_timeout(Duration::from_secs(2));
        client.set("k", "v").await;
        // After a linearizable read, this node has applied all acknowledged writes.
        assert_eq!(value(&client.read(false).await.unwrap()), b"v");
        cluster.ok("node pause 2");
        cluster.ok("node pause 3");
        assert_eq!(value(&client.read(true).await.unwrap()), b"v");
        let read = client.read_in_txn(true).await.unwrap();
        assert_eq!(found(&read)[0].0, b"v");
        client.read(false).await.unwrap_err();
        client.read_in_txn(false).await.unwrap_err();
        cluster.ok("node resume 2");
        cluster.ok("node resume 3");
        cluster.ok("cluster wait --ready");
        assert_eq!(value(&client.read(false).await.unwrap()), b"v");
        assert_eq!(found(&client.read_in_txn(false).await.unwrap())[1].0, b"v");
    });
}
