//! `etcdserverpb.KV`: range, put, delete, transactions, compaction.

mod range_stream;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tonic::Status;

use super::backend::Backend;
use super::call::Call;
use super::convert;
use super::header::header;
use super::query_offload::{QueryOffloader, into_result};
use super::response::{Framed, GrpcResponse, Reply};
use super::status::{self, denied};
use kvraft_access::{Access, Action};
use kvraft_kv::auth::Requirement;
use kvraft_kv::{
    Answer, Command, DeleteRangeRequest, Operation, OperationResult, Outcome, PutRequest, Query,
    RangeRequest, Refusal, RequestOp, ResponseOp, Transaction, TransactionResult, is_one_key,
};
use kvraft_protocol::Consistency;
use kvraft_protocol::etcd::{signed, unsigned};
use kvraft_schema::pb::etcdserverpb::{self as pb, request_op};
use kvraft_types::Revision;

/// KV service of one call.
pub struct Kv {
    pub backend: Rc<dyn Backend>,
    pub offloader: Rc<QueryOffloader>,
    pub access: Access,
}

impl Kv {
    pub async fn route(self: Rc<Self>, method: &str, call: Call) -> Option<GrpcResponse> {
        let kv = self;
        Some(match method {
            "Range" => call.unary(async move |message, time| kv.range(message, time).await).await,
            "Put" => call.unary(async move |message, time| kv.put(message, time).await).await,
            "Txn" => call.unary(async move |message, time| kv.txn(message, time).await).await,
            _ => return Box::pin(kv.route_rare(method, call)).await,
        })
    }

    /// Routes the methods whose futures would enlarge those of the frequent ones.
    async fn route_rare(self: Rc<Self>, method: &str, call: Call) -> Option<GrpcResponse> {
        let kv = self;
        Some(match method {
            "RangeStream" => {
                let (timeout, claim) = (call.timeout(), Arc::clone(&call.permit));
                call.server_stream(async move |message, replies| {
                    range_stream::serve(&kv, message, timeout, &claim, &replies).await
                })
                .await
            }
            "DeleteRange" => {
                call.unary(async move |message, time| kv.delete_range(message, time).await).await
            }
            "Compact" => {
                call.unary(async move |message, time| kv.compact(message, time).await).await
            }
            _ => return None,
        })
    }

    pub async fn range(
        &self,
        request: pb::RangeRequest,
        timeout: Duration,
    ) -> Result<Framed, Status> {
        if !request.serializable && self.backend.is_learner() {
            return Err(status::not_supported_for_learner());
        }
        let consistency = match request.serializable {
            true => Consistency::Stale,
            false => Consistency::Linearizable,
        };
        let query = Query::Range(convert::range(request)?);
        let small = self.query_small(&query, consistency, timeout).await?;
        // Encoding a large answer is expensive too, so it happens on the same thread as the query.
        let header = header(&*self.backend, Revision(0));
        let write = move |answer| convert::framed_range(convert::range_response(header, answer));
        match small {
            Some(answer) => write(answer),
            None => Box::pin(self.query_large(query, timeout, write)).await,
        }
    }

    pub async fn put(
        &self,
        request: pb::PutRequest,
        timeout: Duration,
    ) -> Result<pb::PutResponse, Status> {
        let put = convert::put(request)?;
        let is_plain = put.lease.0 == 0 && !put.prev_kv && !put.ignore_value && !put.ignore_lease;
        if is_plain {
            let PutRequest { key, value, .. } = put;
            let outcome = self.write(Operation::Put { key, value }, timeout).await?;
            let header = Some(header(&*self.backend, outcome.revision));
            return Ok(pb::PutResponse { header, prev_kv: None });
        }
        let lease = put.lease;
        let done = match self.transact_one(RequestOp::Put(put), timeout).await {
            // The key and the lease may both be missing. The transaction reports the missing key
            // first, but a put must report the missing lease.
            Err(status)
                if lease.0 != 0 && status.message() == status::key_not_found().message() =>
            {
                let of_lease = Query::Lease { id: lease, keys: false, after: Bytes::new() };
                Box::pin(self.query(of_lease, Consistency::Linearizable, timeout)).await?;
                Err(status)
            }
            other => other,
        };
        let (revision, response) = done?;
        let ResponseOp::Put { prev } = response else { return Err(unexpected_response()) };
        let header = Some(header(&*self.backend, revision));
        Ok(pb::PutResponse { header, prev_kv: prev.map(convert::key_value) })
    }

    pub async fn delete_range(
        &self,
        request: pb::DeleteRangeRequest,
        timeout: Duration,
    ) -> Result<Framed, Status> {
        let delete = convert::delete_range(request)?;
        // The result may be too large for an outcome, or a long key that is named twice may make
        // the request too large. In both cases nothing was deleted.
        let too_large =
            [status::from_refusal(Refusal::ResultTooLarge), status::request_too_large()];
        let is_too_large = |it: &Status| too_large.iter().any(|too| too.message() == it.message());
        match self.delete(delete.clone(), timeout).await {
            Err(status) if delete.prev_kv && is_too_large(&status) => {
                self.delete_then_read(delete, timeout).await
            }
            deleted => deleted?.framed(),
        }
    }

    pub async fn delete(
        &self,
        delete: DeleteRangeRequest,
        timeout: Duration,
    ) -> Result<pb::DeleteRangeResponse, Status> {
        let (revision, deleted, prev) = match is_one_key(&delete.start, &delete.end) {
            // A range names the key twice, which makes the command too large for a long key.
            true if !delete.prev_kv => {
                let outcome = self.write(Operation::Delete { key: delete.start }, timeout).await?;
                let OperationResult::Deleted { existed } = outcome.effect else {
                    return Err(unexpected_response());
                };
                (outcome.revision, u64::from(existed), Vec::new())
            }
            _ => match self.transact_one(RequestOp::DeleteRange(delete), timeout).await? {
                (revision, ResponseOp::DeleteRange { deleted, prev }) => (revision, deleted, prev),
                _ => return Err(unexpected_response()),
            },
        };
        Ok(pb::DeleteRangeResponse {
            header: Some(header(&*self.backend, revision)),
            deleted: signed(deleted),
            prev_kvs: prev.into_iter().map(convert::key_value).collect(),
        })
    }

    /// Deletes keys whose values are too large for the outcome of a command. Reads the values at
    /// the revision before the deletion instead.
    async fn delete_then_read(
        &self,
        delete: DeleteRangeRequest,
        timeout: Duration,
    ) -> Result<Framed, Status> {
        let (start, end) = (delete.start.clone(), delete.end.clone());
        let done = self.delete(DeleteRangeRequest { prev_kv: false, ..delete }, timeout).await?;
        if done.deleted == 0 {
            return done.framed();
        }
        // The leader has applied the deletion, but this member may not have.
        self.catch_up(timeout).await?;
        let deleted_at = done.header.as_ref().map_or(0, |header| unsigned(header.revision));
        let revision = Revision(deleted_at.saturating_sub(1));
        let range = RangeRequest { start, end, revision, ..RangeRequest::default() };
        let write = move |found: Answer| {
            let prev_kvs = found.items.into_iter().map(convert::key_value).collect();
            pb::DeleteRangeResponse { prev_kvs, ..done }.framed()
        };
        let written = self.query_large(Query::Range(range), timeout, write).await;
        written.map_err(|error| match error.message() == status::compacted().message() {
            // The original error would suggest that nothing was deleted.
            true => Status::unknown("etcdserver: keys deleted, but their values are compacted"),
            false => error,
        })
    }

    /// Executes a single operation as a transaction.
    async fn transact_one(
        &self,
        operation: RequestOp,
        timeout: Duration,
    ) -> Result<(Revision, ResponseOp), Status> {
        let transaction = Transaction { success: vec![operation], ..Transaction::default() };
        let (revision, mut result) = self.transact(transaction, timeout).await?;
        let response = result.responses.pop().ok_or_else(unexpected_response)?;
        Ok((revision, response))
    }

    pub async fn transact(
        &self,
        transaction: Transaction,
        timeout: Duration,
    ) -> Result<(Revision, TransactionResult), Status> {
        let outcome = self.write(Operation::Transaction(transaction), timeout).await?;
        match outcome.effect {
            OperationResult::Transaction(result) => {
                Ok((outcome.revision, Arc::unwrap_or_clone(result)))
            }
            _ => Err(unexpected_response()),
        }
    }

    pub async fn txn(
        &self,
        request: pb::TxnRequest,
        timeout: Duration,
    ) -> Result<pb::TxnResponse, Status> {
        let consistency = consistency(&request);
        let transaction = convert::transaction(request)?;
        let (revision, result) = match transaction.only_reads() {
            true => self.transact_read_only(transaction, consistency, timeout).await?,
            false => self.transact(transaction, timeout).await?,
        };
        let changed = convert::has_changed(&result.responses);
        let before = Revision(revision.0 - u64::from(changed));
        Ok(pb::TxnResponse {
            header: Some(header(&*self.backend, revision)),
            succeeded: result.succeeded,
            responses: convert::responses(&result, before),
        })
    }

    /// Executes a read-only transaction as a query, which needs no log entry.
    async fn transact_read_only(
        &self,
        transaction: Transaction,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<(Revision, TransactionResult), Status> {
        let query = Query::Transaction(transaction);
        let answer = self.query(query, consistency, timeout).await?;
        Ok((answer.revision, answer.transaction.ok_or_else(unexpected_response)?))
    }

    pub async fn compact(
        &self,
        request: pb::CompactionRequest,
        timeout: Duration,
    ) -> Result<pb::CompactionResponse, Status> {
        let Ok(revision) = u64::try_from(request.revision) else {
            return Err(status::compacted());
        };
        let operation = Operation::Compact { revision: Revision(revision) };
        let outcome = self.write(operation, timeout).await?;
        // The leader has applied the compaction. This member must apply it too before it answers.
        self.catch_up(timeout).await?;
        Ok(pb::CompactionResponse { header: Some(header(&*self.backend, outcome.revision)) })
    }

    /// Waits until this member has applied every write acknowledged so far.
    pub async fn catch_up(&self, timeout: Duration) -> Result<(), Status> {
        self.access.connection.catch_up(timeout).await.map_err(denied)
    }

    /// Writes through the log. Does not retry, because etcd's clients do so themselves.
    pub async fn write(&self, operation: Operation, timeout: Duration) -> Result<Outcome, Status> {
        let command = Command { session: None, operation };
        command.validate().map_err(|invalid| status::from_invalid(&invalid))?;
        let written = self.access.write(command.encode(), timeout).await.map_err(denied)?;
        let outcome = decoded(Outcome::decode(&written))?;
        match outcome.effect {
            OperationResult::Refused(refusal) => Err(status::from_refusal(refusal)),
            _ => Ok(outcome),
        }
    }

    /// Queries the local state machine, however expensive the query is.
    pub async fn query(
        &self,
        query: Query,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<Answer, Status> {
        match self.query_small(&query, consistency, timeout).await? {
            Some(answer) => Ok(answer),
            None => Box::pin(self.query_large(query, timeout, Ok)).await,
        }
    }

    /// Queries the local state machine. Returns `None` if the query is too expensive for the node's
    /// thread.
    async fn query_small(
        &self,
        query: &Query,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<Option<Answer>, Status> {
        query.validate().map_err(|invalid| status::from_invalid(&invalid))?;
        let looked = self.backend.look(query.clone(), consistency, timeout).await;
        let answer = looked.map_err(|response| status::from_response(&response))?;
        // Nothing is awaited in between, so this is the state that answered.
        self.access.check(Requirement::Query(query), Action::Query(query)).map_err(denied)?;
        answer.map(into_result).transpose()
    }

    /// Answers an expensive query on another thread, and passes the answer to `make` there.
    pub async fn query_large<T: Send + 'static>(
        &self,
        query: Query,
        timeout: Duration,
        make: impl FnOnce(Answer) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let job = self.offloader.begin(&*self.backend, timeout).await?;
        self.access
            .recheck(&job.state, Requirement::Query(&query), Action::Query(&query))
            .map_err(denied)?;
        job.answer(query, make).await
    }
}

/// Returns the consistency that a read-only transaction needs: that of its strictest range.
fn consistency(request: &pb::TxnRequest) -> Consistency {
    let mut operations = request.success.iter().chain(&request.failure).peekable();
    // Without operations, the comparisons decide the result, and they must not read stale data.
    let is_empty = operations.peek().is_none();
    let serializable = operations.all(|operation| match &operation.request {
        Some(request_op::Request::RequestRange(range)) => range.serializable,
        _ => false,
    });
    if serializable && !is_empty { Consistency::Stale } else { Consistency::Linearizable }
}

pub(super) fn decoded<T>(result: Result<T, kvraft_kv::DecodeError>) -> Result<T, Status> {
    result.map_err(|error| Status::internal(format!("etcdserver: {error}")))
}

pub fn unexpected_response() -> Status {
    Status::internal("etcdserver: the replica returned an unexpected response")
}
