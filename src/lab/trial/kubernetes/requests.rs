//! Transactions, lists and compactions of the workload.

use bytes::Bytes;

use super::{LAST_KEY, Member, Objects};
use crate::etcd::put_request;
use kvraft_etcd_client::{Error, pb};
use kvraft_types::LeaseId;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;
use pb::response_op::Response;

/// Put or delete on the condition that the key has the `mod_revision` `expect`.
pub struct Write {
    pub key: &'static str,
    pub expect: u64,
    pub delete: bool,
}

/// Last step of a transaction, which makes all of it fail.
#[derive(Clone, Copy)]
pub enum Flaw {
    /// Put with a lease that does not exist.
    MissingLease,
    /// Read of the compacted revision 1.
    CompactedRead,
}

impl Objects {
    pub(super) fn key(&self, name: &str) -> Bytes {
        format!("{}{name}", self.prefix).into()
    }

    /// Returns a request for a range at the revision `at`, or at the current one for 0.
    pub(super) fn range(&self, keys: [&str; 2], at: u64) -> pb::RangeRequest {
        let [key, range_end] = keys.map(|name| self.key(name));
        pb::RangeRequest { key, range_end, revision: at as i64, ..Default::default() }
    }

    /// Returns the revision of a response, and remembers the first and the newest one.
    fn observe(&self, header: Option<pb::ResponseHeader>) -> u64 {
        let rev = header.unwrap_or_default().revision.max(0) as u64;
        self.first.get_or_init(|| rev);
        self.newest.set(self.newest.get().max(rev));
        rev
    }

    /// Returns true if the node answered.
    pub(super) async fn list(&self, member: &Member, request: pb::RangeRequest) -> bool {
        self.counts.borrow_mut().ranges += 1;
        member.client.range(request).await.map(|answer| self.observe(answer.header)).is_ok()
    }

    pub(super) async fn compact(&self, member: &Member, at: u64) {
        self.counts.borrow_mut().compactions += 1;
        let request = pb::CompactionRequest { revision: at as i64, physical: true };
        if let Ok(answer) = member.client.compact(request).await {
            self.observe(answer.header);
        }
    }

    /// Returns the revision of the writes, or `None` if a compare was false.
    pub(super) async fn transact(
        &self,
        member: &Member,
        writes: &[Write],
        flaw: Option<Flaw>,
    ) -> Result<Option<u64>, Error> {
        let request = self.next_txn(writes, flaw);
        self.counts.borrow_mut().transactions += 1;
        let answer = member.client.txn(request).await?;
        let rev = self.observe(answer.header);
        let mut revisions = self.revisions.borrow_mut();
        if answer.succeeded {
            revisions.extend(writes.iter().map(|it| (it.key, if it.delete { 0 } else { rev })));
            return Ok(Some(rev));
        }
        for (write, read) in writes.iter().zip(answer.responses) {
            let Some(Response::ResponseRange(read)) = read.response else { continue };
            revisions.insert(write.key, read.kvs.first().map_or(0, |kv| kv.mod_revision as u64));
        }
        Ok(None)
    }

    /// Returns the next transaction, whose number is the value of its puts.
    pub(super) fn next_txn(&self, writes: &[Write], flaw: Option<Flaw>) -> pb::TxnRequest {
        let value = Bytes::from(self.counts.borrow().transactions.to_string());
        let get = |key, revision| {
            Request::RequestRange(pb::RangeRequest { key, revision, ..Default::default() })
        };
        let put = |key, lease| Request::RequestPut(put_request(key, value.clone(), lease));
        let compare = writes.iter().map(|write| pb::Compare {
            result: CompareResult::Equal as i32,
            target: CompareTarget::Mod as i32,
            key: self.key(write.key),
            target_union: Some(TargetUnion::ModRevision(write.expect as i64)),
            ..Default::default()
        });
        let changes = writes.iter().map(|write| match (self.key(write.key), write.delete) {
            (key, false) => put(key, LeaseId(0)),
            (key, true) => Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key,
                prev_kv: true,
                ..Default::default()
            }),
        });
        let flaw = flaw.map(|flaw| match flaw {
            Flaw::MissingLease => put(self.key(LAST_KEY), self.unused_lease),
            Flaw::CompactedRead => get(self.key(LAST_KEY), 1),
        });
        let step = |request| pb::RequestOp { request: Some(request) };
        pb::TxnRequest {
            compare: compare.collect(),
            success: changes.chain(flaw).map(step).collect(),
            failure: writes.iter().map(|write| step(get(self.key(write.key), 0))).collect(),
        }
    }
}
