//! Requests of etcd's API.

use super::{decode, id, text, value};
use kvraft_checker::history::message::{
    Delete, Expected, Operand, Put, Range, Relation, Request, SortField, Watch,
};
use kvraft_schema::pb::{etcdserverpb as pb, v3electionpb as election, v3lockpb};
use pb::compare::{CompareResult, TargetUnion};
use pb::range_request::{SortOrder, SortTarget};
use pb::watch_create_request::FilterType;

/// Returns `None` for a request that the model does not know. `name` is that of the method.
pub fn convert(name: &str, message: &[u8]) -> Option<Request> {
    Some(match name {
        "Range" => Request::Range(range(&decode(message)?)),
        "RangeStream" => Request::Range(Range { streamed: true, ..range(&decode(message)?) }),
        "Put" => put(&decode(message)?),
        "DeleteRange" => delete(&decode(message)?),
        "Txn" => txn(&decode(message)?)?,
        "Compact" => {
            let pb::CompactionRequest { revision, physical: _ } = decode(message)?;
            Request::Compact { at: revision }
        }
        "LeaseGrant" => {
            let pb::LeaseGrantRequest { id: lease, ttl } = decode(message)?;
            Request::Grant { lease: id(lease), ttl }
        }
        "LeaseKeepAlive" => {
            let pb::LeaseKeepAliveRequest { id: lease } = decode(message)?;
            Request::KeepAlive { lease: id(lease) }
        }
        "LeaseRevoke" => {
            let pb::LeaseRevokeRequest { id: lease } = decode(message)?;
            Request::Revoke { lease: id(lease) }
        }
        "LeaseTimeToLive" => {
            let pb::LeaseTimeToLiveRequest { id: lease, keys } = decode(message)?;
            Request::TimeToLive { lease: id(lease), keys }
        }
        "LeaseLeases" => Request::Leases,
        _ => return of_queue(name, message),
    })
}

fn of_queue(name: &str, message: &[u8]) -> Option<Request> {
    let key_in = |queue: &[u8], lease: i64| format!("{}/{lease:x}", text(queue));
    let election_name = || decode(message).map(|election::LeaderRequest { name }| text(&name));
    Some(match name {
        "Lock" => {
            let v3lockpb::LockRequest { name, lease } = decode(message)?;
            Request::Lock { key: key_in(&name, lease), lease: id(lease) }
        }
        "Unlock" => {
            let v3lockpb::UnlockRequest { key } = decode(message)?;
            Request::Unlock { key: text(&key) }
        }
        "Campaign" => {
            let election::CampaignRequest { name, lease, value: bytes } = decode(message)?;
            Request::Campaign { key: key_in(&name, lease), value: value(&bytes), lease: id(lease) }
        }
        "Proclaim" => {
            let election::ProclaimRequest { leader, value: bytes } = decode(message)?;
            let election::LeaderKey { key, lease, name: _, rev: _ } = leader?;
            Request::Proclaim { key: text(&key), value: value(&bytes), lease: id(lease) }
        }
        "Resign" => {
            let election::ResignRequest { leader } = decode(message)?;
            Request::Resign { key: text(&leader?.key) }
        }
        "Leader" => Request::Leader { name: election_name()? },
        "Observe" => Request::Observe { name: election_name()? },
        _ => return None,
    })
}

fn range(request: &pb::RangeRequest) -> Range {
    let pb::RangeRequest {
        ref key,
        ref range_end,
        limit,
        revision,
        sort_order: _,
        sort_target: _,
        serializable,
        keys_only,
        count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    } = *request;
    Range {
        key: text(key),
        end: text(range_end),
        at: revision,
        limit: limit as usize,
        stale: serializable,
        descending: request.sort_order() == SortOrder::Descend,
        keys_only,
        count_only,
        sort_by: match request.sort_target() {
            SortTarget::Key => SortField::Key,
            SortTarget::Version => SortField::Version,
            SortTarget::Create => SortField::Created,
            SortTarget::Mod => SortField::Modified,
            SortTarget::Value => SortField::Value,
        },
        modified: [min_mod_revision, max_mod_revision],
        created: [min_create_revision, max_create_revision],
        streamed: false,
    }
}

fn put(request: &pb::PutRequest) -> Request {
    let pb::PutRequest { key, value: bytes, lease, prev_kv, ignore_value, ignore_lease } = request;
    Request::Put(Put {
        key: text(key),
        value: value(bytes),
        lease: id(*lease),
        previous: *prev_kv,
        keeps_value: *ignore_value,
        keeps_lease: *ignore_lease,
    })
}

fn delete(pb::DeleteRangeRequest { key, range_end, prev_kv }: &pb::DeleteRangeRequest) -> Request {
    Request::Delete(Delete { key: text(key), end: text(range_end), previous: *prev_kv })
}

fn txn(pb::TxnRequest { compare, success, failure }: &pb::TxnRequest) -> Option<Request> {
    use pb::request_op::Request::*;
    let step = |step: &pb::RequestOp| match step.request.as_ref()? {
        RequestRange(request) => Some(Request::Range(range(request))),
        RequestPut(request) => Some(put(request)),
        RequestDeleteRange(request) => Some(delete(request)),
        RequestTxn(request) => txn(request),
    };
    Some(Request::Txn {
        compare: compare.iter().map(condition).collect::<Option<_>>()?,
        success: success.iter().map(step).collect::<Option<_>>()?,
        failure: failure.iter().map(step).collect::<Option<_>>()?,
    })
}

fn condition(compare: &pb::Compare) -> Option<(String, Expected)> {
    let pb::Compare { key, range_end, target_union, result: _, target: _ } = compare;
    let relation = match compare.result() {
        CompareResult::Equal => Relation::Equal,
        CompareResult::NotEqual => Relation::NotEqual,
        CompareResult::Less => Relation::Less,
        CompareResult::Greater => Relation::Greater,
    };
    let operand = match target_union.as_ref()? {
        TargetUnion::Version(number) => Operand::Version(*number),
        TargetUnion::CreateRevision(rev) => Operand::Created(*rev),
        TargetUnion::ModRevision(rev) => Operand::Modified(*rev),
        TargetUnion::Value(bytes) => Operand::Value(value(bytes)),
        TargetUnion::Lease(lease) => Operand::Lease(id(*lease)),
    };
    let is_plain = relation == Relation::Equal && range_end.is_empty();
    let expected = match operand {
        Operand::Created(0) | Operand::Modified(0) if is_plain => Expected::Absent,
        Operand::Modified(rev) if is_plain => Expected::Modified(rev),
        Operand::Value(value) if is_plain => Expected::Value(value),
        operand => Expected::Compared { end: text(range_end), relation, operand },
    };
    Some((text(key), expected))
}

pub fn watch(request: pb::WatchCreateRequest) -> Request {
    let pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        filters,
        prev_kv,
        watch_id,
        fragment,
        progress_notify: _,
    } = request;
    Request::Watch(Watch {
        key: text(&key),
        end: text(&range_end),
        start: start_revision,
        previous: prev_kv,
        fragments: fragment,
        slow: false,
        id: watch_id,
        omits_puts: filters.contains(&FilterType::Noput.into()),
        omits_deletes: filters.contains(&FilterType::Nodelete.into()),
    })
}
