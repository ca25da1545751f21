//! Makes the replicas of a real etcd differ.

use kvraft_etcd_client::{Client, Options};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::request_op::Request::{RequestPut, RequestRange};

use super::put;
use crate::support::block_on;

/// Newest series of etcd with the bug that [`diverge`] uses.
pub const CAN_DIVERGE: &str = "3.6";

/// Makes all members of an etcd except the one at `endpoint` store `key`, with a transaction that
/// fails there (etcd-io/etcd#18667).
pub fn diverge(endpoint: &str, key: &str) {
    block_on(async {
        let client = Client::new([endpoint], Options::default()).unwrap();
        client.put(put("other", "1")).await.unwrap();
        let revision = client.put(put("other", "2")).await.unwrap().header.unwrap().revision;
        client.compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
        let read = pb::RangeRequest { key: "other".into(), revision: 1, ..Default::default() };
        let steps = [RequestPut(put(key, "value")), RequestRange(read)];
        let success = steps.map(|step| pb::RequestOp { request: Some(step) }).into();
        client.txn(pb::TxnRequest { success, ..Default::default() }).await.unwrap_err();
    });
}
