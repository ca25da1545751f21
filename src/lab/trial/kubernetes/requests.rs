//! Requests of the workload's final checks.

use bytes::Bytes;

use super::{Member, Objects};
use crate::etcd::put_request;
use kvraft_etcd_client::pb;
use kvraft_types::LeaseId;
use pb::compare::{CompareTarget, TargetUnion};
use pb::request_op::Request;

impl Objects {
    pub(super) fn key(&self, name: &str) -> Bytes {
        format!("{}{name}", self.prefix).into()
    }

    /// Returns a request for a range at this revision, or at the current one for 0.
    pub(super) fn range(&self, keys: [&str; 2], revision: i64) -> pb::RangeRequest {
        let [key, range_end] = keys.map(|name| self.key(name));
        pb::RangeRequest { key, range_end, revision, ..Default::default() }
    }

    /// Returns true if the node answered.
    pub(super) async fn list(&self, member: &Member, request: pb::RangeRequest) -> bool {
        member.client.range(request).await.is_ok()
    }

    /// Returns a transaction that puts a key if it is absent.
    pub(super) fn creation(&self, name: &str) -> pb::TxnRequest {
        let is_absent = pb::Compare {
            target: CompareTarget::Mod.into(),
            key: self.key(name),
            target_union: Some(TargetUnion::ModRevision(0)),
            ..Default::default()
        };
        let put = Request::RequestPut(put_request(self.key(name), "last".into(), LeaseId(0)));
        let success = vec![pb::RequestOp { request: Some(put) }];
        pb::TxnRequest { compare: vec![is_absent], success, failure: Vec::new() }
    }

    /// Returns the same with a read of revision 1, which makes all of it fail after a compaction.
    pub(super) fn creation_with_compacted_read(&self, name: &str) -> pb::TxnRequest {
        let read = pb::RangeRequest { key: self.key(name), revision: 1, ..Default::default() };
        let mut txn = self.creation(name);
        txn.success.push(pb::RequestOp { request: Some(Request::RequestRange(read)) });
        txn
    }
}
