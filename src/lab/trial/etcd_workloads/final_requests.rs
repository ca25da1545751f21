//! Requests of the final checks.

use bytes::Bytes;

use crate::etcd::put_request;
use kvraft_client::prefix_end;
use kvraft_etcd_client::{Client, pb};
use pb::compare::{CompareTarget, TargetUnion};
use pb::request_op::Request;

/// Lists a prefix at this revision, or at the current one for 0. Returns true if the node answered.
pub(super) async fn list(client: &Client, prefix: &str, revision: i64) -> bool {
    let key = Bytes::from(prefix.to_owned());
    let range_end = prefix_end(&key);
    client.range(pb::RangeRequest { key, range_end, revision, ..Default::default() }).await.is_ok()
}

/// Returns a transaction that puts a key if it is absent.
pub(super) fn creation(key: &str) -> pb::TxnRequest {
    let key = Bytes::from(key.to_owned());
    let is_absent = pb::Compare {
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(0)),
        ..Default::default()
    };
    let put = Request::RequestPut(put_request(key, "last".into()));
    let success = vec![pb::RequestOp { request: Some(put) }];
    pb::TxnRequest { compare: vec![is_absent], success, failure: Vec::new() }
}

/// Returns the same with a read of revision 1, which makes all of it fail after a compaction.
pub(super) fn creation_with_compacted_read(key: &str) -> pb::TxnRequest {
    let mut txn = creation(key);
    let read = pb::RangeRequest { key: key.to_owned().into(), revision: 1, ..Default::default() };
    txn.success.push(pb::RequestOp { request: Some(Request::RequestRange(read)) });
    txn
}
