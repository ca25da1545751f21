//! Queue for locks and elections. The clients' keys have a common prefix, and the client whose key
//! was created first has its turn.
//!
//! # The problem
//! A client of etcd creates its own key under the prefix, attached to its lease, and waits until
//! all earlier keys are deleted. Some clients do so by themselves (`etcdctl lock`), so the server
//! must use the same keys. A client acts on the message that its turn has come, so the message must
//! be true.
//!
//! # The rule
//! Each waiter watches only the key of its predecessor, so the deletion of one key wakes one
//! waiter. The waiter sees the deletion in this node's own state, which may be stale. It then reads
//! from a quorum:
//!
//! 1. No earlier key exists. None can appear later, because new keys go to the end of the queue.
//! 2. The client's own key still exists.
//!
//! If a client goes away, its [`QueuedKey`] deletes its key. The put runs in a task of its own, so
//! that its outcome becomes known even if nobody waits for it.
//!
//! # Repeated calls with the same lease
//! A client that lost its connection repeats its call, usually on another node, while the first
//! call is still being cleaned up. Both calls use the same key, and neither may harm the other:
//!
//! 1. The second call finds the key and puts it again, which changes its mod revision.
//! 2. The first call's clean-up deletes only the result of its own put, so it leaves the key alone.
//! 3. If the second call is given up too, the first may already have been told that its turn has
//!    come. The second call's clean-up therefore does not delete a key that is first in the queue.
//!
//! The lease then ends such a key, as it does a key whose put had an unknown outcome.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tonic::{Code, Status};

use super::applied::Applied;
use super::backend::Backend;
use super::call::TIMEOUT;
use super::convert::lease_id;
use super::key_watcher::{KeyEvent, KeyWatcher};
use super::kv::{Kv, unexpected_response};
use super::status;
use kvraft_kv::protocol::Consistency;
use kvraft_kv::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyValue, PutRequest, Query,
    RangeRequest, RequestOp, ResponseOp, SortOrder, SortTarget, Transaction, TransactionResult,
    after,
};
use kvraft_net::trace;
use kvraft_types::Revision;

/// Delay before the next attempt to read while there is no quorum.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Maximum number of attempts to delete an abandoned key.
const MAX_CLEANUP_ATTEMPTS: u32 = 20;

/// Queue of all keys that begin with a name and a slash.
#[derive(Clone)]
pub struct WaiterQueue {
    pub kv: Rc<Kv>,
    pub start: Bytes,
    pub end: Bytes,
}

/// Result of joining the queue.
pub struct Joined {
    pub queued: QueuedKey,
    /// Revision of the store right after the put.
    pub revision: Revision,
    pub is_first: bool,
}

/// Key in the queue. Dropping it deletes the key, unless it is to be kept.
pub struct QueuedKey {
    queue: WaiterQueue,
    pub key: Bytes,
    pub created: Revision,
    /// Revision of this call's put.
    put: Revision,
    /// True if another call with the same lease created the key.
    is_shared: bool,
    is_kept: bool,
}

impl WaiterQueue {
    pub fn new(kv: &Rc<Kv>, name: &[u8]) -> WaiterQueue {
        let start: Bytes = [name, b"/"].concat().into();
        // `0` is the byte after the slash.
        let end: Bytes = [name, b"0"].concat().into();
        WaiterQueue { kv: Rc::clone(kv), start, end }
    }

    /// Returns the key that belongs to a lease.
    pub fn key(&self, lease: i64) -> Bytes {
        let sign = if lease < 0 { "-" } else { "" };
        let number = format!("{sign}{:x}", lease.unsigned_abs());
        [&self.start[..], number.as_bytes()].concat().into()
    }

    /// Creates a request for the first key, or for the last one created up to a revision.
    fn single_key_request(
        &self,
        sort_order: SortOrder,
        max_create_revision: Revision,
    ) -> RangeRequest {
        RangeRequest {
            start: self.start.clone(),
            end: self.end.clone(),
            limit: 1,
            max_create_revision,
            sort_order,
            sort_target: SortTarget::Create,
            ..RangeRequest::default()
        }
    }

    /// Returns the first key and the revision at which it was read.
    pub async fn first(&self) -> Result<(Revision, Option<KeyValue>), Status> {
        let query = Query::Range(self.single_key_request(SortOrder::Ascend, Revision(0)));
        let answer = self.kv.query(query, Consistency::Linearizable, TIMEOUT).await?;
        Ok((answer.revision, answer.items.into_iter().next()))
    }

    /// Same as `first`, but retries for as long as there is no quorum.
    pub async fn first_with_retries(&self) -> Result<(Revision, Option<KeyValue>), Status> {
        read(&self.kv, &Query::Range(self.single_key_request(SortOrder::Ascend, Revision(0)))).await
    }

    /// Puts the key of a lease, even if it exists already.
    pub async fn join(&self, lease: i64, value: Bytes) -> Result<Applied<Joined>, Status> {
        let queue = self.clone();
        let joining = async move { queue.put(lease, value).await };
        let joining = trace::within(trace::current(), joining);
        let joined = tokio::task::spawn_local(joining).await;
        joined.unwrap_or_else(|_| Err(status::timed_out()))
    }

    async fn put(self, lease: i64, value: Bytes) -> Result<Applied<Joined>, Status> {
        let key = self.key(lease);
        let put =
            PutRequest { key: key.clone(), value, lease: lease_id(lease), ..PutRequest::default() };
        let own = RangeRequest { start: key.clone(), end: after(&key), ..RangeRequest::default() };
        let first = || RequestOp::Range(self.single_key_request(SortOrder::Ascend, Revision(0)));
        let transaction = Transaction {
            compare: vec![is_created_at(&key, Revision(0))],
            success: vec![RequestOp::Put(put.clone()), first()],
            failure: vec![RequestOp::Range(own), RequestOp::Put(put), first()],
        };
        let applied = self.kv.transact(transaction, TIMEOUT).await?;
        Ok(applied.try_map(|(revision, result)| self.joined(key, revision, &result))?)
    }

    /// Interprets the result of the transaction that has put `key`.
    fn joined(
        self,
        key: Bytes,
        revision: Revision,
        result: &TransactionResult,
    ) -> Result<Joined, Status> {
        let found = match result.responses.first() {
            Some(ResponseOp::Range { items, .. }) => items.first(),
            _ => None,
        };
        let created = found.map_or(revision, |found| found.create_revision);
        let Some(ResponseOp::Range { items, .. }) = result.responses.last() else {
            return Err(unexpected_response());
        };
        let is_first = items.first().is_none_or(|first| first.create_revision == created);
        let is_shared = found.is_some();
        // Another call with the same lease was told that its turn has come, so this call keeps the
        // key.
        let is_kept = is_first && is_shared;
        let queued = QueuedKey { queue: self, key, created, put: revision, is_shared, is_kept };
        Ok(Joined { queued, revision, is_first })
    }

    /// Waits until no key is before `queued`. Continues to wait while there is no quorum.
    pub async fn wait(&self, queued: &QueuedKey) -> Result<(), Status> {
        let query =
            Query::Range(self.single_key_request(SortOrder::Descend, before(queued.created)));
        loop {
            let answer = read(&self.kv, &query).await?;
            match answer.1 {
                Some(last) => wait_for_deletion(&*self.kv.backend, &last, answer.0).await,
                None => return Ok(()),
            }
        }
    }
}

impl QueuedKey {
    /// Keeps the key for as long as its lease lasts.
    pub fn keep(&mut self) {
        self.is_kept = true;
    }

    /// Returns the revision of the read, and true if the key still exists.
    pub async fn exists(&self) -> Result<(Revision, bool), Status> {
        let query = Query::Get { key: self.key.clone() };
        let (revision, found) = read(&self.queue.kv, &query).await?;
        Ok((revision, found.is_some_and(|found| found.create_revision == self.created)))
    }

    /// Creates a transaction that deletes the key if it is unchanged since this call's put.
    fn clean_up(&self) -> Transaction {
        let mut delete = delete_created_at(&self.key, self.created);
        delete.compare.push(Compare {
            target: CompareTarget::ModRevision(self.put),
            ..is_created_at(&self.key, self.created)
        });
        if !self.is_shared {
            return delete;
        }
        let nobody_is_before = Compare {
            start: self.queue.start.clone(),
            end: self.queue.end.clone(),
            result: CompareResult::Greater,
            target: CompareTarget::CreateRevision(before(self.created)),
        };
        Transaction {
            compare: vec![nobody_is_before],
            success: Vec::new(),
            failure: vec![RequestOp::Transaction(delete)],
        }
    }
}

impl Drop for QueuedKey {
    fn drop(&mut self) {
        if self.is_kept {
            return;
        }
        let (kv, clean_up) = (Rc::clone(&self.queue.kv), self.clean_up());
        tokio::task::spawn_local(async move {
            // Safe to repeat even if an attempt took effect: it deletes only the result of this
            // put.
            for _ in 0..MAX_CLEANUP_ATTEMPTS {
                match kv.transact(clean_up.clone(), TIMEOUT).await {
                    Err(error) if is_transient(&error) => tokio::time::sleep(RETRY_DELAY).await,
                    _ => return,
                }
            }
        });
    }
}

/// Returns the previous revision.
fn before(revision: Revision) -> Revision {
    Revision(revision.0.saturating_sub(1))
}

/// Creates a comparison that holds if the key was created at the given revision. Revision 0 means
/// that the key does not exist.
pub fn is_created_at(key: &Bytes, created: Revision) -> Compare {
    Compare {
        start: key.clone(),
        end: after(key),
        result: CompareResult::Equal,
        target: CompareTarget::CreateRevision(created),
    }
}

/// Creates a transaction that deletes a key only if it was created at the given revision.
pub fn delete_created_at(key: &Bytes, created: Revision) -> Transaction {
    let (start, end) = (key.clone(), after(key));
    let delete = DeleteRangeRequest { start, end, prev_kv: false };
    Transaction {
        compare: vec![is_created_at(key, created)],
        success: vec![RequestOp::DeleteRange(delete)],
        failure: Vec::new(),
    }
}

/// Reads one key from a quorum. Retries for as long as there is none.
async fn read(kv: &Kv, query: &Query) -> Result<(Revision, Option<KeyValue>), Status> {
    loop {
        match kv.query(query.clone(), Consistency::Linearizable, TIMEOUT).await {
            Ok(answer) => return Ok((answer.revision, answer.items.into_iter().next())),
            Err(error) if is_transient(&error) => tokio::time::sleep(RETRY_DELAY).await,
            Err(error) => return Err(error),
        }
    }
}

/// Waits until the key, which existed at the revision `seen`, is deleted in this node's state, or
/// until its changes can no longer be observed.
async fn wait_for_deletion(backend: &dyn Backend, item: &KeyValue, seen: Revision) {
    let watcher = KeyWatcher::key(backend, &item.key, seen);
    let Ok(mut watcher) = watcher else { return tokio::time::sleep(RETRY_DELAY).await };
    while let KeyEvent::Put(_) = watcher.next().await {}
}

/// True for a temporary error: there is no quorum, or it is overloaded.
fn is_transient(error: &Status) -> bool {
    let is_busy = error.message() == status::too_many_requests().message();
    error.code() == Code::Unavailable || is_busy
}

/// Replaces the code of an error with `Unknown`, as etcd does for locks and elections.
pub fn with_unknown_code(error: Status) -> Status {
    Status::unknown(error.message())
}
