//! `etcdserverpb.KV`: range, put, delete, transactions, compaction.

mod range_stream;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use prost::Message;
use tonic::Status;

use super::admission::CallPermit;
use super::applied::{Applied, UnknownOutcome};
use super::backend::Backend;
use super::call::Call;
use super::convert;
use super::header::header;
use super::list_item::StoredItem;
use super::query_offload::{Job, QueryOffloader, StoredRange, into_result};
use super::request_body::PREFIX_BYTES;
use super::response::{Framed, GrpcResponse, ListMessage, Reply, list_bytes};
use super::status::{self, denied};
use crate::access::{Access, Action};
use kvraft_kv::auth::Requirement;
use kvraft_kv::limits::RequestLimits;
use kvraft_kv::protocol::Consistency;
use kvraft_kv::protocol::etcd::{signed, unsigned};
use kvraft_kv::version::LATEST_VERSION;
use kvraft_kv::{
    Answer, Command, DeleteRangeRequest, KeyValue, Operation, OperationResult, Outcome, PutRequest,
    Query, RangeRequest, Refusal, RequestOp, ResponseOp, StateMachine, Transaction,
    TransactionResult, is_one_key,
};
use kvraft_schema::pb::etcdserverpb::{self as pb, request_op};
use kvraft_types::Revision;

/// Bytes that etcd adds to a request before it checks the size. They are 18 at most, depending on
/// the member's ID.
const PROPOSAL_BYTES: usize = 16;

/// KV service of one call.
pub struct Kv {
    pub backend: Rc<dyn Backend>,
    pub offloader: Rc<QueryOffloader>,
    pub access: Access,
    pub permit: Arc<CallPermit>,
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
                let timeout = call.permit.timeout;
                call.server_stream(async move |message, replies| {
                    range_stream::serve(&kv, message, timeout, &replies).await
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
        let read = async || {
            let small = self.query_small(&query, consistency, timeout).await?;
            let header = header(&*self.backend, Revision(0));
            match small {
                Some(answer) => convert::framed_range(convert::range_response(header, answer)),
                None => Box::pin(self.large_range(&query, header, timeout)).await,
            }
        };
        self.permit.read_with_room(Framed::remaining, read).await
    }

    async fn large_range(
        &self,
        query: &Query,
        header: pb::ResponseHeader,
        timeout: Duration,
    ) -> Result<Framed, Status> {
        let Query::Range(request) = query else { return Err(unexpected_response()) };
        let keys_only = request.keys_only;
        // Finding the size of a long list is expensive too, so it happens on the query's thread.
        let encode = move |StoredRange { summary, items }| {
            let response = convert::range_response(header, summary);
            convert::stored_range(response, items, keys_only, None)
        };
        self.begin_job(query, timeout).await?.range(request.clone(), encode).await
    }

    pub async fn put(
        &self,
        request: pb::PutRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::PutResponse>, Status> {
        let bytes = request.encoded_len();
        let put = convert::put(request)?;
        self.check_size(bytes)?;
        let is_plain = put.lease.0 == 0 && !put.prev_kv && !put.ignore_value && !put.ignore_lease;
        if is_plain {
            let PutRequest { key, value, .. } = put;
            let applied = self.write(Operation::Put { key, value }, timeout).await?;
            return Ok(applied.map(|outcome| pb::PutResponse {
                header: Some(header(&*self.backend, outcome.revision)),
                prev_kv: None,
            }));
        }
        let lease = put.lease;
        let applied = match self.transact_one(RequestOp::Put(put), timeout).await {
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
        Ok(applied?.try_map(|(revision, response)| {
            let ResponseOp::Put { prev } = response else { return Err(unexpected_response()) };
            let header = Some(header(&*self.backend, revision));
            Ok(pb::PutResponse { header, prev_kv: prev.map(convert::key_value) })
        })?)
    }

    pub async fn delete_range(
        &self,
        request: pb::DeleteRangeRequest,
        timeout: Duration,
    ) -> Result<Applied<Framed>, Status> {
        let bytes = request.encoded_len();
        let delete = convert::delete_range(request)?;
        self.check_size(bytes)?;
        // The result may be too large for an outcome, or a long key that is named twice may make
        // the request too large. In both cases nothing was deleted.
        let too_large =
            [status::from_refusal(Refusal::ResultTooLarge), status::request_too_large()];
        let is_too_large = |it: &Status| too_large.iter().any(|too| too.message() == it.message());
        match self.delete(delete.clone(), timeout).await {
            Err(status) if delete.prev_kv && is_too_large(&status) => {
                let without_values = DeleteRangeRequest { prev_kv: false, ..delete.clone() };
                let applied = self.delete(without_values, timeout).await?;
                let read = async |done| self.read_deleted(delete, done, timeout).await;
                Ok(applied.then(read).await?)
            }
            applied => Ok(applied?.try_map(Reply::framed)?),
        }
    }

    pub async fn delete(
        &self,
        delete: DeleteRangeRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::DeleteRangeResponse>, Status> {
        let response = |revision, deleted, prev: Vec<KeyValue>| pb::DeleteRangeResponse {
            header: Some(header(&*self.backend, revision)),
            deleted: signed(deleted),
            prev_kvs: prev.into_iter().map(convert::key_value).collect(),
        };
        // A range names the key twice, which makes the command too large for a long key.
        if is_one_key(&delete.start, &delete.end) && !delete.prev_kv {
            let applied = self.write(Operation::Delete { key: delete.start }, timeout).await?;
            return Ok(applied.try_map(|outcome| match outcome.effect {
                OperationResult::Deleted { existed } => {
                    Ok(response(outcome.revision, u64::from(existed), Vec::new()))
                }
                _ => Err(unexpected_response()),
            })?);
        }
        let applied = self.transact_one(RequestOp::DeleteRange(delete), timeout).await?;
        Ok(applied.try_map(|(revision, result)| match result {
            ResponseOp::DeleteRange { deleted, prev } => Ok(response(revision, deleted, prev)),
            _ => Err(unexpected_response()),
        })?)
    }

    /// Adds the values that are too large for the outcome of a command to the response of their
    /// deletion. Reads them at the revision before it.
    async fn read_deleted(
        &self,
        DeleteRangeRequest { start, end, .. }: DeleteRangeRequest,
        done: pb::DeleteRangeResponse,
        timeout: Duration,
    ) -> Result<Framed, UnknownOutcome> {
        const PREV_KVS_TAG: u32 = 3;
        if done.deleted == 0 {
            return Ok(done.framed()?);
        }
        // The leader has applied the deletion, but this member may not have.
        self.catch_up(timeout).await?;
        let deleted_at = done.header.as_ref().map_or(0, |header| unsigned(header.revision));
        let revision = Revision(deleted_at.saturating_sub(1));
        let range = RangeRequest { start, end, revision, ..RangeRequest::default() };
        let read = async || {
            let head = done.clone();
            let encode = move |found: StoredRange| {
                let items: Vec<StoredItem> = found.items.into_iter().map(StoredItem).collect();
                let mut framed = Framed::default();
                framed.push_list(ListMessage {
                    envelope: None,
                    head,
                    tag: PREV_KVS_TAG,
                    list_bytes: list_bytes(&items),
                    items: items.into_iter(),
                    tail: (),
                })?;
                Ok(framed)
            };
            let job = self.begin_job(&Query::Range(range.clone()), timeout).await?;
            job.range(range.clone(), encode).await
        };
        let response = self.permit.read_with_room(Framed::remaining, read).await;
        response.map_err(|error| match error.message() == status::compacted().message() {
            true => UnknownOutcome::explained(
                "etcdserver: keys deleted, but their values are compacted",
            ),
            false => error.into(),
        })
    }

    /// Executes a single operation as a transaction.
    async fn transact_one(
        &self,
        operation: RequestOp,
        timeout: Duration,
    ) -> Result<Applied<(Revision, ResponseOp)>, Status> {
        let transaction = Transaction { success: vec![operation], ..Transaction::default() };
        let applied = self.transact(transaction, timeout).await?;
        Ok(applied.try_map(|(revision, mut result)| {
            Ok((revision, result.responses.pop().ok_or_else(unexpected_response)?))
        })?)
    }

    pub async fn transact(
        &self,
        transaction: Transaction,
        timeout: Duration,
    ) -> Result<Applied<(Revision, TransactionResult)>, Status> {
        let applied = self.write(Operation::Transaction(transaction), timeout).await?;
        Ok(applied.try_map(|outcome| match outcome.effect {
            OperationResult::Transaction(result) => {
                Ok((outcome.revision, Arc::unwrap_or_clone(result)))
            }
            _ => Err(unexpected_response()),
        })?)
    }

    pub async fn txn(&self, request: pb::TxnRequest, timeout: Duration) -> Result<Framed, Status> {
        let consistency = consistency(&request);
        let bytes = request.encoded_len();
        let transaction = convert::transaction_within(request, self.permit.limits().max_txn_ops)?;
        if !transaction.only_reads() {
            self.check_size(bytes)?;
            let applied = self.transact(transaction, timeout).await?;
            let response = applied.map(|(revision, result)| self.txn_response(revision, &result));
            return response.into_response(&self.permit);
        }
        // A read-only transaction is a query, which needs no log entry.
        let query = Query::Transaction(transaction);
        let read = async || {
            let answer = self.query(query.clone(), consistency, timeout).await?;
            let result = answer.transaction.ok_or_else(unexpected_response)?;
            Ok(self.txn_response(answer.revision, &result))
        };
        let size = |response: &pb::TxnResponse| PREFIX_BYTES + response.copied_bytes();
        let response = Box::pin(self.permit.read_with_room(size, read)).await?;
        self.permit.pace(response.copied_bytes()).await;
        response.framed()
    }

    fn txn_response(&self, revision: Revision, result: &TransactionResult) -> pb::TxnResponse {
        let changed = convert::has_changed(&result.responses);
        let before = Revision(revision.0 - u64::from(changed));
        pb::TxnResponse {
            header: Some(header(&*self.backend, revision)),
            succeeded: result.succeeded,
            responses: convert::responses(result, before),
        }
    }

    pub async fn compact(
        &self,
        request: pb::CompactionRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::CompactionResponse>, Status> {
        let Ok(revision) = u64::try_from(request.revision) else {
            return Err(status::compacted());
        };
        let operation = Operation::Compact { revision: Revision(revision) };
        let applied = self.write(operation, timeout).await?;
        let respond = async |outcome: Outcome| {
            // The leader has applied the compaction. This member must too before it answers.
            self.catch_up(timeout).await?;
            Ok(pb::CompactionResponse { header: Some(header(&*self.backend, outcome.revision)) })
        };
        Ok(applied.then(respond).await?)
    }

    /// Waits until this member has applied every write acknowledged so far.
    pub async fn catch_up(&self, timeout: Duration) -> Result<(), Status> {
        self.access.connection.catch_up(timeout).await.map_err(denied)
    }

    /// Refuses a write whose request has this many bytes, if etcd would.
    fn check_size(&self, bytes: usize) -> Result<(), Status> {
        let fits = bytes + PROPOSAL_BYTES <= self.permit.limits().max_request_bytes;
        if fits { Ok(()) } else { Err(status::request_too_large()) }
    }

    fn request_limits(&self) -> RequestLimits {
        // A node without a state refuses the request anyway.
        let mut version = LATEST_VERSION;
        self.backend.inspect(&mut |state| version = state.version());
        RequestLimits::of_node(version, self.permit.limits())
    }

    /// Writes through the log. Does not retry, because etcd's clients do so themselves.
    pub async fn write(
        &self,
        operation: Operation,
        timeout: Duration,
    ) -> Result<Applied<Outcome>, Status> {
        let command = Command { session: None, operation };
        let limits = self.request_limits();
        command.validate_for(limits).map_err(|invalid| status::from_invalid(&invalid))?;
        let mut result_bytes = 0;
        let estimate = |state: &StateMachine| state.expected_result_bytes(&command.operation);
        if matches!(command.operation, Operation::Transaction(_)) {
            self.backend.inspect(&mut |state| result_bytes = estimate(state));
            self.permit.expect_result(result_bytes).await?;
        }
        let encoded = command.encode();
        // The budget covers one copy of a write that waits.
        drop(command);
        let written = self.access.write(encoded, timeout).await.map_err(denied)?;
        let outcome = decoded(Outcome::decode(&written)).map_err(UnknownOutcome::from)?;
        match outcome.effect {
            OperationResult::Refused(refusal) => Err(status::from_refusal(refusal)),
            _ => Ok(Applied::new(outcome)),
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
            None => {
                let job = Box::pin(self.begin_job(&query, timeout)).await?;
                Box::pin(job.answer(query)).await
            }
        }
    }

    /// Queries the local state machine. Returns `None` if the query is too expensive for the node's
    /// thread.
    pub async fn query_small(
        &self,
        query: &Query,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<Option<Answer>, Status> {
        let is_transaction = matches!(query, Query::Transaction(_));
        let limits = if is_transaction { self.request_limits() } else { RequestLimits::LARGEST };
        query.validate_for(limits).map_err(|invalid| status::from_invalid(&invalid))?;
        let looked = self.backend.look(query.clone(), consistency, timeout).await;
        let answer = looked.map_err(|response| status::from_response(&response))?;
        // Nothing is awaited in between, so this is the state that answered.
        self.access.check(Requirement::Query(query), Action::Query(query)).map_err(denied)?;
        answer.map(into_result).transpose()
    }

    /// Waits for a thread for an expensive query, and checks the rights in its copy of the state.
    pub async fn begin_job(&self, query: &Query, timeout: Duration) -> Result<Job, Status> {
        let job = self.offloader.begin(&*self.backend, timeout).await?;
        self.access
            .recheck(&job.state, Requirement::Query(query), Action::Query(query))
            .map_err(denied)?;
        Ok(job)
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
