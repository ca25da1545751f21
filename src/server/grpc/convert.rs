//! Conversion between etcd's messages and the types of the state machine.
//!
//! In etcd, a range without an end is a single key, and an end of one zero byte means "up to the
//! last key". The state machine uses half-open ranges, in which an empty end means "up to the last
//! key". Numbers in etcd's messages are signed. Negative numbers count as zero, except where they
//! are compared.

use bytes::Bytes;
use tonic::Status;

use super::list_item::{ListItem, StoredItem};
use super::response::{Framed, ListMessage, Reply, list_bytes};
use super::status;
pub use kvraft_kv::protocol::etcd::key_value;
use kvraft_kv::protocol::etcd::{revision, signed, unsigned};
use kvraft_kv::store::KeyVersion;
use kvraft_kv::{
    Answer, Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyValue, PutRequest,
    RangeRequest, RequestOp, ResponseOp, SortOrder, SortTarget, Transaction, TransactionResult,
    after,
};
use kvraft_schema::pb::etcdserverpb::compare::{CompareResult as Result_, CompareTarget as Target};
use kvraft_schema::pb::etcdserverpb::{self as pb, request_op, response_op};
use kvraft_types::{LeaseId, Revision};

/// Converts the upper bound of a revision; zero means no bound. A negative bound excludes all keys,
/// and so does revision 1, which is the revision of the empty store.
fn max_revision(number: i64) -> Revision {
    if number < 0 { Revision(1) } else { revision(number) }
}

/// Returns the half-open range that a request denotes.
fn range_of(key: Bytes, range_end: &Bytes) -> Result<(Bytes, Bytes), Status> {
    if key.is_empty() {
        return Err(status::empty_key());
    }
    let end = match &range_end[..] {
        [] => after(&key),
        [0] => Bytes::new(),
        _ if *range_end <= key => {
            // An empty range ends where it begins.
            return Ok((key.clone(), key));
        }
        _ => range_end.clone(),
    };
    Ok((key, end))
}

pub fn range(request: pb::RangeRequest) -> Result<RangeRequest, Status> {
    use pb::range_request::{SortOrder as Order, SortTarget as By};
    let (start, end) = range_of(request.key, &request.range_end)?;
    let sort_order = match Order::try_from(request.sort_order) {
        Ok(Order::None) => SortOrder::None,
        Ok(Order::Ascend) => SortOrder::Ascend,
        Ok(Order::Descend) => SortOrder::Descend,
        Err(_) => return Err(status::invalid_sort_option()),
    };
    let sort_target = match By::try_from(request.sort_target) {
        Ok(By::Key) => SortTarget::Key,
        Ok(By::Version) => SortTarget::Version,
        Ok(By::Create) => SortTarget::Create,
        Ok(By::Mod) => SortTarget::Mod,
        Ok(By::Value) => SortTarget::Value,
        Err(_) => return Err(status::invalid_sort_option()),
    };
    Ok(RangeRequest {
        start,
        end,
        limit: unsigned(request.limit),
        keys_only: request.keys_only,
        count_only: request.count_only,
        revision: revision(request.revision),
        min_mod_revision: revision(request.min_mod_revision),
        max_mod_revision: max_revision(request.max_mod_revision),
        min_create_revision: revision(request.min_create_revision),
        max_create_revision: max_revision(request.max_create_revision),
        sort_order,
        sort_target,
        skip: 0,
    })
}

pub fn put(request: pb::PutRequest) -> Result<PutRequest, Status> {
    if request.key.is_empty() {
        return Err(status::empty_key());
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(status::value_provided());
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(status::lease_provided());
    }
    Ok(PutRequest {
        key: request.key,
        value: request.value,
        lease: lease_id(request.lease),
        prev_kv: request.prev_kv,
        ignore_value: request.ignore_value,
        ignore_lease: request.ignore_lease,
    })
}

/// Converts a lease ID. All 64-bit values are valid.
pub fn lease_id(id: i64) -> LeaseId {
    LeaseId(id as u64)
}

pub fn delete_range(request: pb::DeleteRangeRequest) -> Result<DeleteRangeRequest, Status> {
    let (start, end) = range_of(request.key, &request.range_end)?;
    Ok(DeleteRangeRequest { start, end, prev_kv: request.prev_kv })
}

/// Converts a transaction and checks it in etcd's order: the number of operations, the keys of the
/// comparisons, then each operation. [`Transaction::validate`] finds overlaps.
pub fn transaction_within(request: pb::TxnRequest, room: usize) -> Result<Transaction, Status> {
    let pb::TxnRequest { compare: compares, success, failure } = request;
    let most = compares.len().max(success.len()).max(failure.len());
    let left = room.checked_sub(most).ok_or_else(status::too_many_operations)?;
    let all = |list: Vec<pb::RequestOp>| -> Result<Vec<RequestOp>, Status> {
        list.into_iter().map(|operation| request_op(operation, left)).collect()
    };
    let compare = compares.into_iter().map(compare).collect::<Result<_, _>>()?;
    Ok(Transaction { compare, success: all(success)?, failure: all(failure)? })
}

fn request_op(operation: pb::RequestOp, left: usize) -> Result<RequestOp, Status> {
    Ok(match operation.request.ok_or_else(status::key_not_found)? {
        request_op::Request::RequestRange(request) => RequestOp::Range(range(request)?),
        request_op::Request::RequestPut(request) => RequestOp::Put(put(request)?),
        request_op::Request::RequestDeleteRange(request) => {
            RequestOp::DeleteRange(delete_range(request)?)
        }
        request_op::Request::RequestTxn(request) => {
            RequestOp::Transaction(transaction_within(request, left)?)
        }
    })
}

fn compare(request: pb::Compare) -> Result<Compare, Status> {
    use pb::compare::TargetUnion as Union;
    let (start, end) = range_of(request.key, &request.range_end)?;
    let result = match Result_::try_from(request.result) {
        Ok(Result_::Equal) => CompareResult::Equal,
        Ok(Result_::Greater) => CompareResult::Greater,
        Ok(Result_::Less) => CompareResult::Less,
        Ok(Result_::NotEqual) => CompareResult::NotEqual,
        Err(_) => return Ok(constant_compare(start, end, true)),
    };
    let union = request.target_union;
    let number = match (Target::try_from(request.target), &union) {
        (Ok(Target::Version), Some(Union::Version(number)))
        | (Ok(Target::Create), Some(Union::CreateRevision(number)))
        | (Ok(Target::Mod), Some(Union::ModRevision(number))) => *number,
        _ => 0,
    };
    if number < 0 {
        // All existing values are greater.
        let holds = matches!(result, CompareResult::Greater | CompareResult::NotEqual);
        return Ok(constant_compare(start, end, holds));
    }
    let target = match Target::try_from(request.target) {
        Ok(Target::Version) => CompareTarget::Version(unsigned(number)),
        Ok(Target::Create) => CompareTarget::CreateRevision(revision(number)),
        Ok(Target::Mod) => CompareTarget::ModRevision(revision(number)),
        Ok(Target::Value) => CompareTarget::Value(match union {
            Some(Union::Value(value)) => value,
            _ => Bytes::new(),
        }),
        Ok(Target::Lease) => CompareTarget::Lease(match union {
            Some(Union::Lease(id)) => lease_id(id),
            _ => LeaseId(0),
        }),
        // etcd treats the values as equal.
        Err(_) => return Ok(constant_compare(start, end, result == CompareResult::Equal)),
    };
    Ok(Compare { start, end, result, target })
}

/// Creates a comparison that always holds, or never does: no key has so many versions.
fn constant_compare(start: Bytes, end: Bytes, holds: bool) -> Compare {
    let result = if holds { CompareResult::NotEqual } else { CompareResult::Equal };
    Compare { start, end, result, target: CompareTarget::Version(u64::MAX) }
}

/// Converts the answer to a range query. The header gets the answer's revision.
pub fn range_response(header: pb::ResponseHeader, answer: Answer) -> pb::RangeResponse {
    pb::RangeResponse {
        header: Some(pb::ResponseHeader { revision: signed(answer.revision.0), ..header }),
        kvs: answer.items.into_iter().map(key_value).collect(),
        more: answer.more,
        count: signed(answer.count),
    }
}

/// Encodes a response whose keys or values may be large.
pub fn framed_range(mut response: pb::RangeResponse) -> Result<Framed, Status> {
    let payload: usize = response.kvs.iter().map(|item| item.key.len() + item.value.len()).sum();
    // Small items take less memory once they are encoded, and only that size is reserved.
    if payload <= 2 * size_of_val(&response.kvs[..]) {
        return response.framed();
    }
    let items = std::mem::take(&mut response.kvs);
    range_with_items(response, items, None)
}

/// Same as [`range_with_items`], for versions of the store.
pub fn stored_range(
    response: pb::RangeResponse,
    items: Vec<KeyVersion>,
    keys_only: bool,
    envelope: Option<u32>,
) -> Result<Framed, Status> {
    let items = items.into_iter();
    match keys_only {
        true => range_with_items(response, items.map(StoredItem::<false>).collect(), envelope),
        false => range_with_items(response, items.map(StoredItem::<true>).collect(), envelope),
    }
}

/// Encodes a response without keys as if it had `items`. See [`ListMessage`] for `envelope`.
pub fn range_with_items(
    mut response: pb::RangeResponse,
    items: Vec<impl ListItem>,
    envelope: Option<u32>,
) -> Result<Framed, Status> {
    const KVS_TAG: u32 = 2;
    let mut framed = Framed::default();
    framed.push_list(ListMessage {
        envelope,
        head: pb::RangeResponse { header: response.header.take(), ..Default::default() },
        tag: KVS_TAG,
        list_bytes: list_bytes(&items),
        items: items.into_iter(),
        tail: response,
    })?;
    Ok(framed)
}

/// Converts the responses to a transaction's operations. Each gets the revision of the store after
/// that operation. `before` is the revision before the transaction.
pub fn responses(result: &TransactionResult, before: Revision) -> Vec<pb::ResponseOp> {
    let mut changed = false;
    convert_responses(&result.responses, before, &mut changed)
}

fn convert_responses(
    responses: &[ResponseOp],
    before: Revision,
    changed: &mut bool,
) -> Vec<pb::ResponseOp> {
    responses.iter().map(|response| convert_response(response, before, changed)).collect()
}

fn convert_response(response: &ResponseOp, before: Revision, changed: &mut bool) -> pb::ResponseOp {
    *changed |= match response {
        ResponseOp::Put { .. } => true,
        ResponseOp::DeleteRange { deleted, .. } => *deleted > 0,
        ResponseOp::Range { .. } | ResponseOp::Transaction(_) => false,
    };
    let header = Some(pb::ResponseHeader {
        revision: signed(before.0 + u64::from(*changed)),
        ..pb::ResponseHeader::default()
    });
    let shown = |items: &[KeyValue]| items.iter().cloned().map(key_value).collect();
    let response = match response {
        ResponseOp::Range { items, more, count } => {
            response_op::Response::ResponseRange(pb::RangeResponse {
                header,
                kvs: shown(items),
                more: *more,
                count: signed(*count),
            })
        }
        ResponseOp::Put { prev } => response_op::Response::ResponsePut(pb::PutResponse {
            header,
            prev_kv: prev.clone().map(key_value),
        }),
        ResponseOp::DeleteRange { deleted, prev } => {
            response_op::Response::ResponseDeleteRange(pb::DeleteRangeResponse {
                header,
                deleted: signed(*deleted),
                prev_kvs: shown(prev),
            })
        }
        ResponseOp::Transaction(inner) => response_op::Response::ResponseTxn(pb::TxnResponse {
            // etcd sends an empty header here.
            header: Some(pb::ResponseHeader::default()),
            succeeded: inner.succeeded,
            responses: convert_responses(&inner.responses, before, changed),
        }),
    };
    pb::ResponseOp { response: Some(response) }
}

/// True if the operations of a transaction changed anything.
pub fn has_changed(responses: &[ResponseOp]) -> bool {
    responses.iter().any(|response| match response {
        ResponseOp::Put { .. } => true,
        ResponseOp::DeleteRange { deleted, .. } => *deleted > 0,
        ResponseOp::Range { .. } => false,
        ResponseOp::Transaction(inner) => has_changed(&inner.responses),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_kv::{Command, Operation, Query, StateMachine};
    use kvraft_types::LogIndex;

    /// As in etcd, no key was changed or created at a negative revision; all keys are newer.
    #[test]
    fn negative_revision_bounds_are_applied() {
        let mut machine = StateMachine::new();
        let operation = Operation::Put { key: "k".into(), value: "v".into() };
        machine.apply(LogIndex(1), &Command { session: None, operation }.encode());
        let whole = pb::RangeRequest { key: "k".into(), ..Default::default() };
        let found = |request| {
            let answer = machine.query(&Query::Range(range(request).unwrap()));
            (answer.items.len(), answer.count)
        };
        assert_eq!(found(whole.clone()), (1, 1));
        assert_eq!(found(pb::RangeRequest { max_mod_revision: -1, ..whole.clone() }), (0, 1));
        assert_eq!(found(pb::RangeRequest { max_create_revision: -9, ..whole.clone() }), (0, 1));
        assert_eq!(found(pb::RangeRequest { min_mod_revision: -1, ..whole.clone() }), (1, 1));
        assert_eq!(found(pb::RangeRequest { min_create_revision: -1, ..whole }), (1, 1));
    }
}
