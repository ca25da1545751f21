//! The native client's calls, performed on an etcd.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;

use super::Servers;
use super::messages::{self, key_value, revision};
use kvraft_client::{CasResponse, Cause, CauseKind, ClientError, DeleteResponse, FailureDetails};
use kvraft_etcd_client::defragmentation::finish_compaction;
use kvraft_etcd_client::known_bugs::{FAILED_TRANSACTION, Version};
use kvraft_etcd_client::survey::Survey;
use kvraft_etcd_client::{Client, Error, Kind, Reason, is_etcd, pb};
use kvraft_kv::protocol::etcd::{signed, unsigned};
use kvraft_kv::protocol::{Consistency, KeyValueClient};
use kvraft_kv::{
    Answer, Compare, CompareResult, CompareTarget, Expected, LeaseStatus, Operation,
    OperationResult, Outcome, PutRequest, Query, RangeRequest, Refusal, RequestOp, ResponseOp,
    Transaction, TransactionResult, after,
};
use kvraft_net::tls::Credentials;
use kvraft_types::{LeaseId, NodeId, Revision};

/// Size that a page should have. etcd limits only the number of keys, so each page's limit follows
/// from the size of the previous page.
const PAGE_BYTES: usize = 4 << 20;
const FIRST_PAGE_KEYS: usize = 64;
const MAX_PAGE_KEYS: usize = 4096;

#[derive(Clone)]
pub struct EtcdStore {
    client: Client,
    page_keys: Cell<usize>,
}

impl EtcdStore {
    pub fn new(client: Client) -> EtcdStore {
        EtcdStore { client, page_keys: Cell::new(FIRST_PAGE_KEYS) }
    }

    pub(crate) async fn servers(&self, tls: Option<&Credentials>) -> Servers {
        let transport = Some("tcp");
        match Survey::take(&self.client, tls).await {
            Ok(survey) => Servers {
                nodes: survey.members.len(),
                running: survey.contacts().count(),
                build: Some(format!("etcd {}", survey.versions().join("+"))),
                transport,
            },
            // Some versions give their status only to root. Then only the endpoints can be counted.
            Err(_) => {
                let answers = join_all(self.client.each().iter().map(is_etcd)).await;
                let running = answers.iter().filter(|is_etcd| **is_etcd).count();
                Servers { nodes: answers.len(), running, build: Some("etcd".to_owned()), transport }
            }
        }
    }

    pub async fn write(&self, operation: Operation) -> Result<Outcome, ClientError> {
        let (revision, effect) = match operation {
            Operation::Put { key, value } => {
                let request = pb::PutRequest { key, value, prev_kv: true, ..Default::default() };
                let put = self.client.put(request).await.map_err(write_error)?;
                (revision(put.header), OperationResult::Put { existed: put.prev_kv.is_some() })
            }
            Operation::Transaction(transaction) => {
                let (revision, result) = self.transaction(transaction).await?;
                (revision, OperationResult::Transaction(result.into()))
            }
            Operation::Compact { revision: at } => {
                let request = pb::CompactionRequest { revision: signed(at.0), physical: false };
                let done = self.client.compact(request).await.map_err(write_error)?;
                (revision(done.header), OperationResult::Compacted)
            }
            _ => return Err(unsupported()),
        };
        Ok(Outcome { revision, effect })
    }

    pub async fn finish_compaction(&self, limit: Duration) -> bool {
        let members = self.client.each();
        let finished = join_all(members.iter().map(|it| finish_compaction(it, limit))).await;
        !finished.contains(&false)
    }

    pub async fn put(&self, key: Bytes, value: Bytes) -> Result<(), ClientError> {
        self.client.put_value(key, value).await.map(drop).map_err(write_error)
    }

    pub async fn delete(&self, key: Bytes) -> Result<DeleteResponse, ClientError> {
        let request = pb::DeleteRangeRequest { key, ..Default::default() };
        let done = self.client.delete_range(request).await.map_err(write_error)?;
        Ok(DeleteResponse { revision: revision(done.header), existed: done.deleted > 0 })
    }

    pub async fn compare_and_swap(
        &self,
        key: Bytes,
        expected: Expected,
        value: Bytes,
    ) -> Result<CasResponse, ClientError> {
        let target = match expected {
            Expected::Absent => CompareTarget::Version(0),
            Expected::Value(value) => CompareTarget::Value(value),
            // No key was changed at revision 0, but in etcd an absent key would match it.
            Expected::ModRevision(Revision(0)) => CompareTarget::Version(u64::MAX),
            Expected::ModRevision(revision) => CompareTarget::ModRevision(revision),
        };
        let start = key.clone();
        let end = after(&key);
        let transaction = Transaction {
            compare: vec![Compare { start, end, result: CompareResult::Equal, target }],
            failure: vec![RequestOp::Range(single(&key))],
            success: vec![RequestOp::Put(PutRequest { key, value, ..Default::default() })],
        };
        let (revision, mut result) = self.transaction(transaction).await?;
        let found = match result.responses.pop() {
            Some(ResponseOp::Range { mut items, .. }) => items.pop(),
            _ => None,
        };
        Ok(match result.succeeded {
            true => CasResponse::Swapped { revision },
            false => CasResponse::Unchanged { revision, found },
        })
    }

    async fn transaction(
        &self,
        transaction: Transaction,
    ) -> Result<(Revision, TransactionResult), ClientError> {
        let writes = |it: &_| matches!(it, RequestOp::Put(_) | RequestOp::DeleteRange(_));
        let reads_past = |it: &_| matches!(it, RequestOp::Range(range) if range.revision.0 != 0);
        let branches = [&transaction.success, &transaction.failure];
        let is_risky = branches.iter().any(|it| contains(it, writes) && contains(it, reads_past));
        if is_risky && !self.client.status().await.is_ok_and(|it| all_members_read_alike(&it)) {
            return Err(ClientError::Invalid(
                "the transaction was not sent, because it writes and reads a given revision. If \
                 that read fails, the members of an etcd before 3.7 can diverge \
                 (etcd-io/etcd#18667): read with `kvctl get --rev` instead"
                    .to_owned(),
            ));
        }
        let done =
            self.client.txn(messages::transaction(transaction)).await.map_err(write_error)?;
        Ok((revision(done.header), messages::transaction_result(done)))
    }

    pub async fn query(
        &self,
        query: &Query,
        consistency: Consistency,
    ) -> Result<(Answer, Option<NodeId>), ClientError> {
        let mut request = messages::range(match query {
            Query::Get { key } => single(key),
            Query::Range(range) => range.clone(),
            Query::Revision => RangeRequest { count_only: true, ..single(&"\0".into()) },
            _ => return Err(unsupported()),
        });
        request.serializable = consistency == Consistency::Stale;
        // etcd cannot skip keys, so a range in any other order must arrive in one answer.
        let page = self.page_keys.get() as i64;
        if request.sort_order == 0 && !(1..page).contains(&request.limit) {
            request.limit = page;
        }
        let found = self.client.range(request).await.map_err(|it| client_error(it, false))?;
        let bytes: usize = found.kvs.iter().map(|it| it.key.len() + it.value.len()).sum();
        if let Some(fitting) = (PAGE_BYTES * found.kvs.len()).checked_div(bytes) {
            self.page_keys.set(fitting.clamp(1, MAX_PAGE_KEYS.min(4 * self.page_keys.get())));
        }
        let answer = Answer {
            revision: revision(found.header),
            items: found.kvs.into_iter().map(key_value).collect(),
            more: found.more,
            count: unsigned(found.count),
            ..Answer::default()
        };
        Ok((answer, found.header.map(|header| NodeId(header.member_id))))
    }

    pub async fn grant_lease(&self, id: LeaseId, ttl: u64) -> Result<(), ClientError> {
        self.client.lease_grant(Duration::from_secs(ttl), id).await.map(drop).map_err(write_error)
    }

    pub async fn lease(&self, id: LeaseId) -> Result<Option<LeaseStatus>, ClientError> {
        let found = self.client.lease_ttl(id, false).await.map_err(|it| client_error(it, false))?;
        Ok(found.map(|it| LeaseStatus {
            id,
            granted: it.granted.as_secs(),
            remaining: it.ttl.as_secs(),
            keys: it.keys,
        }))
    }
}

fn single(key: &Bytes) -> RangeRequest {
    RangeRequest { start: key.clone(), end: after(key), ..Default::default() }
}

fn contains(operations: &[RequestOp], is: fn(&RequestOp) -> bool) -> bool {
    operations.iter().any(|operation| match operation {
        RequestOp::Transaction(it) => contains(&it.success, is) || contains(&it.failure, is),
        other => is(other),
    })
}

fn unsupported() -> ClientError {
    ClientError::Invalid("kvctl cannot send this request to an etcd".to_owned())
}

fn write_error(error: Error) -> ClientError {
    client_error(error, true)
}

/// Refusals that concern the request itself. Their code does not identify them, because a failed
/// login has the same one.
const INVALID_REQUEST: [&str; 5] = [
    "request is too large",
    "grpc: received message larger than max",
    "key is not provided",
    "duplicate key given",
    "too many operations",
];

fn client_error(error: Error, is_write: bool) -> ClientError {
    let reason = Reason::of(&error);
    let why = error.text.trim_start_matches("etcdserver: ").to_owned();
    let kind = match reason {
        Some(Reason::Compacted) => CauseKind::Store(Refusal::Compacted),
        Some(Reason::FutureRevision) => CauseKind::Store(Refusal::FutureRevision),
        Some(Reason::LeaseNotFound) => CauseKind::Store(Refusal::LeaseNotFound),
        Some(Reason::NoSpace) => CauseKind::Store(Refusal::NoSpace),
        Some(Reason::Auth(error)) => CauseKind::Auth(error),
        _ => CauseKind::Other,
    };
    let last = Cause::new(kind, format!("etcd at {}: {why}", error.endpoint));
    let details = Box::new(FailureDetails::new(is_write, error.waited, last));
    match error.kind {
        Kind::Refused if INVALID_REQUEST.iter().any(|it| why.starts_with(it)) => {
            ClientError::Invalid(details.last.message)
        }
        // If etcd notices the full quota after the commit, it still applies the write.
        Kind::Refused if reason == Some(Reason::NoSpace) => ClientError::Unknown(details),
        Kind::Refused => ClientError::Refused(Cause::new(kind, why)),
        Kind::Unavailable if reason == Some(Reason::NoLeader) => ClientError::NoQuorum(details),
        Kind::Unavailable => ClientError::NotProposed(details),
        Kind::Unknown => ClientError::Unknown(details),
    }
}

/// True if a read that fails in a transaction fails on every member. The member that sent `status`
/// may be the first that was upgraded, but its storage version follows the oldest member.
fn all_members_read_alike(status: &pb::StatusResponse) -> bool {
    let versions = [&status.version, &status.storage_version].map(|it| Version::parse(it));
    versions.iter().all(|it| it.is_some_and(|version| !FAILED_TRANSACTION.affects(version)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_with_a_past_read_is_safe_once_all_members_run_3_7() {
        let is_safe = |version: &str, storage: &str| {
            let (version, storage_version) = (version.to_owned(), storage.to_owned());
            all_members_read_alike(&pb::StatusResponse {
                version,
                storage_version,
                ..Default::default()
            })
        };
        assert!(is_safe("3.7.1", "3.7.0"));
        assert!(!is_safe("3.7.1", "3.6.0") && !is_safe("3.6.9", "3.6.0") && !is_safe("3.5.30", ""));
    }
}
