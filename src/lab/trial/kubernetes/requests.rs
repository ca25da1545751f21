//! Transactions, lists and compactions of the workload, each with its lines in the history.

use bytes::Bytes;
use serde::Serialize;
use serde_json::{Value, json};

use super::{LAST_KEY, Member, Objects};
use crate::generator::lease_id_range;
use crate::workload::WorkloadKind;
use kvraft_etcd_client::{Code, Error, KeyValue, pb};
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;
use pb::response_op::Response;

/// Put or delete on the condition that the key has the `mod_revision` `expect`.
#[derive(Serialize)]
pub struct Write {
    pub key: &'static str,
    pub expect: u64,
    pub delete: bool,
}

/// Last step of a transaction, which makes all of it fail.
#[derive(Clone, Copy, Serialize)]
pub enum Flaw {
    #[serde(rename = "put a key with a lease that does not exist")]
    MissingLease,
    #[serde(rename = "read the compacted revision 1")]
    CompactedRead,
}

impl Objects {
    pub(super) fn record(&self, id: u64, f: &'static str, mut line: Value) {
        *self.counts.borrow_mut().entry(f).or_default() += 1;
        (line["process"], line["type"]) = (WorkloadKind::Kubernetes.name().into(), "info".into());
        (line["id"], line["f"]) = (id.into(), f.into());
        self.history_handle.note_json(line);
    }

    /// Records a request that is about to be sent, and returns its id.
    pub(super) fn begin(&self, member: &Member, f: &'static str, mut line: Value) -> u64 {
        self.last_id.set(self.last_id.get() + 1);
        line["node"] = member.node.0.into();
        self.record(self.last_id.get(), f, line);
        self.last_id.get()
    }

    fn record_error(&self, id: u64, error: &Error) {
        // etcd may apply a write that it refuses for lack of space.
        let is_certain = error.is_without_effect() && error.code != Code::ResourceExhausted;
        let f = if is_certain { "failed" } else { "unknown" };
        self.record(id, f, json!({ "error": error.text }));
    }

    pub(super) fn key(&self, name: &str) -> Bytes {
        format!("{}{name}", self.prefix).into()
    }

    pub(super) fn item(&self, kv: &KeyValue, is_deleted: bool) -> Value {
        let key = kv.key.strip_prefix(self.prefix.as_bytes()).unwrap_or(&kv.key);
        let value = (!is_deleted).then(|| String::from_utf8_lossy(&kv.value));
        json!([
            String::from_utf8_lossy(key),
            value,
            kv.mod_revision,
            kv.create_revision,
            kv.version
        ])
    }

    /// Returns the revision of a response, and remembers the newest one.
    fn observe(&self, header: Option<pb::ResponseHeader>) -> u64 {
        let rev = header.unwrap_or_default().revision as u64;
        self.newest.set(self.newest.get().max(rev));
        rev
    }

    /// Returns true if the node answered.
    pub(super) async fn list(&self, member: &Member, keys: [&str; 2], at: u64, limit: u64) -> bool {
        let line = json!({ "from": keys[0], "to": keys[1], "at": at, "limit": limit });
        let id = self.begin(member, "range", line);
        let [key, range_end] = keys.map(|name| self.key(name));
        let revision = at as i64;
        let limit = limit as i64;
        let request = pb::RangeRequest { key, range_end, revision, limit, ..Default::default() };
        let answer = member.client.range(request).await.inspect_err(|it| self.record_error(id, it));
        let Ok(pb::RangeResponse { header, kvs, more, count }) = answer else { return false };
        let items: Value = kvs.iter().map(|kv| self.item(kv, false)).collect();
        let rev = self.observe(header);
        let line = json!({ "rev": rev, "items": items, "count": count, "more": more });
        self.record(id, "listed", line);
        true
    }

    pub(super) async fn compact(&self, member: &Member, at: u64) {
        let id = self.begin(member, "compact", json!({ "at": at }));
        let request = pb::CompactionRequest { revision: at as i64, physical: true };
        match member.client.compact(request).await {
            Ok(answer) => self.record(id, "done", json!({ "rev": self.observe(answer.header) })),
            Err(error) => self.record_error(id, &error),
        }
    }

    /// Returns the revision of the writes, or `None` if a compare was false.
    pub(super) async fn transact(
        &self,
        member: &Member,
        writes: &[Write],
        flaw: Option<Flaw>,
    ) -> Result<Option<u64>, Error> {
        let id = self.begin(member, "txn", json!({ "writes": writes, "flaw": flaw }));
        let answer = member.client.txn(self.txn_request(id, writes, flaw)).await;
        let answer = answer.inspect_err(|error| self.record_error(id, error))?;
        let rev = self.observe(answer.header);
        let mut revisions = self.revisions.borrow_mut();
        if answer.succeeded {
            revisions.extend(writes.iter().map(|it| (it.key, if it.delete { 0 } else { rev })));
            self.record(id, "done", json!({ "rev": rev }));
            return Ok(Some(rev));
        }
        let mut items = Vec::new();
        for (write, read) in writes.iter().zip(answer.responses) {
            let Some(Response::ResponseRange(read)) = read.response else { continue };
            revisions.insert(write.key, read.kvs.first().map_or(0, |kv| kv.mod_revision as u64));
            items.extend(read.kvs.iter().map(|kv| self.item(kv, false)));
        }
        self.record(id, "mismatch", json!({ "rev": rev, "items": items }));
        Ok(None)
    }

    pub(super) fn txn_request(
        &self,
        id: u64,
        writes: &[Write],
        flaw: Option<Flaw>,
    ) -> pb::TxnRequest {
        let get = |key, revision| {
            Request::RequestRange(pb::RangeRequest { key, revision, ..Default::default() })
        };
        let put = |key, lease| {
            let value = id.to_string().into();
            Request::RequestPut(pb::PutRequest { key, value, lease, ..Default::default() })
        };
        let compare = writes.iter().map(|write| pb::Compare {
            result: CompareResult::Equal as i32,
            target: CompareTarget::Mod as i32,
            key: self.key(write.key),
            target_union: Some(TargetUnion::ModRevision(write.expect as i64)),
            ..Default::default()
        });
        let changes = writes.iter().map(|write| match (self.key(write.key), write.delete) {
            (key, false) => put(key, 0),
            (key, true) => {
                Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() })
            }
        });
        let unused_lease = lease_id_range(self.history_handle.began_unix_millis()).start - 1;
        let flaw = flaw.map(|flaw| match flaw {
            Flaw::MissingLease => put(self.key(LAST_KEY), unused_lease as i64),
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
