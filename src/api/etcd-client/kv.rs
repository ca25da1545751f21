//! Keys: ranges, puts, deletions, transactions, compaction.

use bytes::Bytes;

use super::call::Method;
use super::{Client, Error, pb};
use kvraft_kv::protocol::etcd::revision;
use kvraft_kv::protocol::{Consistency, KeyValueClient};
use kvraft_types::Revision;
use pb::request_op::Request;

const RANGE: Method = Method::read("/etcdserverpb.KV/Range");
const PUT: Method = Method::write("/etcdserverpb.KV/Put");
const DELETE_RANGE: Method = Method::write("/etcdserverpb.KV/DeleteRange");
const TXN: Method = Method::write("/etcdserverpb.KV/Txn");
const TXN_READ: Method = Method::read("/etcdserverpb.KV/Txn").with_leader(true);
const COMPACT: Method = Method::write("/etcdserverpb.KV/Compact");

impl Client {
    /// Reads keys. A single answer contains all that the request selects.
    pub async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Error> {
        let method = RANGE.with_leader(!request.serializable);
        self.call(method, request).await
    }

    /// Sets a key, which may be attached to a lease.
    pub async fn put(&self, request: pb::PutRequest) -> Result<pb::PutResponse, Error> {
        self.call(PUT, request).await
    }

    /// Deletes a key or a range of keys.
    pub async fn delete_range(
        &self,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Error> {
        self.call(DELETE_RANGE, request).await
    }

    /// Executes several operations at one revision. A read-only transaction is repeated like a
    /// read.
    pub async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse, Error> {
        let method = if only_reads(&request) { TXN_READ } else { TXN };
        self.call(method, request).await
    }

    /// Discards the history before a revision.
    #[doc(hidden)]
    pub async fn compact(
        &self,
        request: pb::CompactionRequest,
    ) -> Result<pb::CompactionResponse, Error> {
        self.call(COMPACT, request).await
    }
}

fn only_reads(request: &pb::TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).all(|operation| match &operation.request {
        Some(Request::RequestRange(_)) => true,
        Some(Request::RequestTxn(inner)) => only_reads(inner),
        _ => false,
    })
}

impl KeyValueClient for Client {
    type Error = Error;

    async fn get_value(
        &self,
        key: impl Into<Bytes>,
        consistency: Consistency,
    ) -> Result<Option<Bytes>, Self::Error> {
        let serializable = consistency == Consistency::Stale;
        let request = pb::RangeRequest { key: key.into(), serializable, ..Default::default() };
        Ok(self.range(request).await?.kvs.pop().map(|item| item.value))
    }

    async fn put_value(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Revision, Self::Error> {
        let request = pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() };
        let header = self.put(request).await?.header.unwrap_or_default();
        Ok(revision(header.revision))
    }

    async fn delete_key(&self, key: impl Into<Bytes>) -> Result<bool, Self::Error> {
        let request = pb::DeleteRangeRequest { key: key.into(), ..Default::default() };
        Ok(self.delete_range(request).await?.deleted > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_with_a_write_in_any_branch_is_a_write() {
        let op = |request| pb::RequestOp { request: Some(request) };
        let read = || op(Request::RequestRange(pb::RangeRequest::default()));
        let write = || op(Request::RequestPut(pb::PutRequest::default()));
        let reads = pb::TxnRequest { success: vec![read()], ..Default::default() };
        assert!(only_reads(&reads));
        let nested = |inner| pb::TxnRequest {
            failure: vec![read(), op(Request::RequestTxn(inner))],
            ..Default::default()
        };
        assert!(only_reads(&nested(reads.clone())));
        let writes = pb::TxnRequest { failure: vec![write()], ..reads };
        assert!(!only_reads(&nested(writes)));
    }
}
