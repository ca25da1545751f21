//! Conversion of the state machine's requests into etcd's messages, and of etcd's answers back.

use bytes::Bytes;

use kvraft_etcd_client::pb::{self, request_op::Request, response_op::Response};
use kvraft_kv::protocol::etcd::{signed, unsigned};
use kvraft_kv::{
    Compare, CompareResult, CompareTarget, KeyValue, PutRequest, RangeRequest, RequestOp,
    ResponseOp, SortOrder, SortTarget, Transaction, TransactionResult, after,
};
use kvraft_types::{LeaseId, Revision};

/// Returns a half-open range in etcd's notation, where the end `\0` means "to the last key".
fn bounds(start: Bytes, end: Bytes) -> (Bytes, Bytes) {
    let key = if start.is_empty() { "\0".into() } else { start };
    match &end[..] {
        [] => (key, "\0".into()),
        // No key precedes `\0`, so any empty range will do.
        [0] => (after(&key), after(&key)),
        _ if end == after(&key) => (key, Bytes::new()),
        _ => (key, end),
    }
}

pub fn range(request: RangeRequest) -> pb::RangeRequest {
    use pb::range_request::{SortOrder as Order, SortTarget as By};
    let (key, range_end) = bounds(request.start, request.end);
    let order = match (request.sort_order, request.sort_target) {
        (SortOrder::Descend, _) => Order::Descend,
        // If an order is named, etcd loads the whole range before it applies the limit.
        (_, SortTarget::Key) => Order::None,
        _ => Order::Ascend,
    };
    let by = match request.sort_target {
        SortTarget::Key => By::Key,
        SortTarget::Version => By::Version,
        SortTarget::Create => By::Create,
        SortTarget::Mod => By::Mod,
        SortTarget::Value => By::Value,
    };
    pb::RangeRequest {
        key,
        range_end,
        limit: signed(request.limit),
        revision: signed(request.revision.0),
        sort_order: order.into(),
        sort_target: by.into(),
        serializable: false,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: signed(request.min_mod_revision.0),
        max_mod_revision: signed(request.max_mod_revision.0),
        min_create_revision: signed(request.min_create_revision.0),
        max_create_revision: signed(request.max_create_revision.0),
    }
}

pub fn transaction(transaction: Transaction) -> pb::TxnRequest {
    pb::TxnRequest {
        compare: transaction.compare.into_iter().map(compare).collect(),
        success: transaction.success.into_iter().map(operation).collect(),
        failure: transaction.failure.into_iter().map(operation).collect(),
    }
}

fn compare(compare: Compare) -> pb::Compare {
    use pb::compare::{CompareResult as Is, CompareTarget as Target, TargetUnion as Union};
    let (key, range_end) = bounds(compare.start, compare.end);
    let result = match compare.result {
        CompareResult::Equal => Is::Equal,
        CompareResult::Greater => Is::Greater,
        CompareResult::Less => Is::Less,
        CompareResult::NotEqual => Is::NotEqual,
    };
    let (target, union) = match compare.target {
        CompareTarget::Version(it) => (Target::Version, Union::Version(signed(it))),
        CompareTarget::CreateRevision(it) => (Target::Create, Union::CreateRevision(signed(it.0))),
        CompareTarget::ModRevision(it) => (Target::Mod, Union::ModRevision(signed(it.0))),
        CompareTarget::Value(it) => (Target::Value, Union::Value(it)),
        CompareTarget::Lease(it) => (Target::Lease, Union::Lease(it.0 as i64)),
    };
    let result = result.into();
    let target = target.into();
    pb::Compare { result, target, key, range_end, target_union: Some(union) }
}

fn operation(operation: RequestOp) -> pb::RequestOp {
    let request = match operation {
        RequestOp::Range(it) => Request::RequestRange(range(it)),
        RequestOp::Put(PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease }) => {
            let lease = lease.0 as i64;
            let put = pb::PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease };
            Request::RequestPut(put)
        }
        RequestOp::DeleteRange(it) => {
            let ((key, range_end), prev_kv) = (bounds(it.start, it.end), it.prev_kv);
            Request::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, prev_kv })
        }
        RequestOp::Transaction(it) => Request::RequestTxn(transaction(it)),
    };
    pb::RequestOp { request: Some(request) }
}

pub fn transaction_result(answer: pb::TxnResponse) -> TransactionResult {
    let all = |items: Vec<_>| items.into_iter().map(key_value).collect();
    let convert = |response| match response {
        Response::ResponseRange(it) => {
            ResponseOp::Range { items: all(it.kvs), more: it.more, count: unsigned(it.count) }
        }
        Response::ResponsePut(it) => ResponseOp::Put { prev: it.prev_kv.map(key_value) },
        Response::ResponseDeleteRange(it) => {
            ResponseOp::DeleteRange { deleted: unsigned(it.deleted), prev: all(it.prev_kvs) }
        }
        Response::ResponseTxn(it) => ResponseOp::Transaction(transaction_result(it)),
    };
    let responses = answer.responses.into_iter().filter_map(|it| it.response).map(convert);
    TransactionResult { succeeded: answer.succeeded, responses: responses.collect() }
}

pub fn key_value(item: kvraft_etcd_client::KeyValue) -> KeyValue {
    KeyValue {
        key: item.key,
        value: item.value,
        create_revision: Revision(unsigned(item.create_revision)),
        mod_revision: Revision(unsigned(item.mod_revision)),
        version: unsigned(item.version),
        lease: LeaseId(item.lease as u64),
    }
}

pub fn revision(header: Option<pb::ResponseHeader>) -> Revision {
    Revision(unsigned(header.unwrap_or_default().revision))
}
