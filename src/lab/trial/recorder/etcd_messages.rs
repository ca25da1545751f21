//! Converts the messages of etcd's API for the history.
//!
//! Each response is taken apart without `..`, so a new field of the schema cannot be forgotten.

use prost::Message;

use kvraft_checker::history::MAX_LINE;
use kvraft_checker::history::message::{
    EventKind, Expected, Header, Id, Item, Range, Refusal, Request, Response, Watch, WatchEvent,
    WatchMessage,
};
use kvraft_etcd_client::{Event, KeyValue, Reason, event_revision, pb};
use kvraft_schema::pb::mvccpb::event::EventType;
use kvraft_schema::pb::v3lockpb;
use pb::compare::{CompareResult, TargetUnion};
use pb::range_request::SortOrder;
use pb::watch_request::RequestUnion;

/// Encoded size of the events after which a message continues on another line.
const MAX_EVENT_BYTES: usize = MAX_LINE / 8;

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn id(number: i64) -> Id {
    Id(number.cast_unsigned())
}

fn decode<M: Message + Default>(message: &[u8]) -> Option<M> {
    M::decode(message).ok()
}

fn name(method: &str) -> &str {
    method.rsplit_once('/').map_or(method, |(_, name)| name)
}

/// Returns `None` for a request that the model does not know.
pub fn request(method: &str, message: &[u8]) -> Option<Request> {
    Some(match name(method) {
        "Range" => range_request(&decode(message)?),
        "Put" => put_request(&decode(message)?),
        "DeleteRange" => delete_request(&decode(message)?)?,
        "Txn" => txn_request(&decode(message)?)?,
        "Compact" => Request::Compact { at: decode::<pb::CompactionRequest>(message)?.revision },
        "Watch" => watch_request(decode(message)?)?,
        "LeaseGrant" => {
            let request: pb::LeaseGrantRequest = decode(message)?;
            Request::Grant { lease: id(request.id), ttl: request.ttl }
        }
        "LeaseKeepAlive" => {
            Request::KeepAlive { lease: id(decode::<pb::LeaseKeepAliveRequest>(message)?.id) }
        }
        "LeaseRevoke" => {
            Request::Revoke { lease: id(decode::<pb::LeaseRevokeRequest>(message)?.id) }
        }
        "LeaseTimeToLive" => {
            let request: pb::LeaseTimeToLiveRequest = decode(message)?;
            Request::TimeToLive { lease: id(request.id), keys: request.keys }
        }
        "LeaseLeases" => Request::Leases,
        "Lock" => {
            let v3lockpb::LockRequest { name, lease } = decode(message)?;
            Request::Lock { key: format!("{}/{lease:x}", text(&name)), lease: id(lease) }
        }
        "Unlock" => Request::Unlock { key: text(&decode::<v3lockpb::UnlockRequest>(message)?.key) },
        _ => return None,
    })
}

fn range_request(request: &pb::RangeRequest) -> Request {
    Request::Range(Range {
        key: text(&request.key),
        end: text(&request.range_end),
        at: request.revision,
        limit: request.limit as usize,
        stale: request.serializable,
        descending: request.sort_order() == SortOrder::Descend,
        keys_only: request.keys_only,
        count_only: request.count_only,
    })
}

fn put_request(request: &pb::PutRequest) -> Request {
    let pb::PutRequest { key, value, lease, prev_kv, .. } = request;
    Request::Put { key: text(key), value: text(value), lease: id(*lease), previous: *prev_kv }
}

fn delete_request(request: &pb::DeleteRangeRequest) -> Option<Request> {
    let pb::DeleteRangeRequest { key, range_end, prev_kv } = request;
    range_end.is_empty().then(|| Request::Delete { key: text(key), previous: *prev_kv })
}

fn txn_request(request: &pb::TxnRequest) -> Option<Request> {
    use pb::request_op::Request::*;
    let condition = |compare: &pb::Compare| {
        let expected = match compare.target_union.as_ref()? {
            TargetUnion::CreateRevision(0) | TargetUnion::ModRevision(0) => Expected::Absent,
            TargetUnion::ModRevision(rev) => Expected::Modified(*rev),
            TargetUnion::Value(value) => Expected::Value(text(value)),
            _ => return None,
        };
        (compare.result() == CompareResult::Equal).then(|| (text(&compare.key), expected))
    };
    let step = |step: &pb::RequestOp| match step.request.as_ref()? {
        RequestRange(range) => Some(range_request(range)),
        RequestPut(put) => Some(put_request(put)),
        RequestDeleteRange(delete) => delete_request(delete),
        RequestTxn(_) => None,
    };
    Some(Request::Txn {
        compare: request.compare.iter().map(condition).collect::<Option<_>>()?,
        success: request.success.iter().map(step).collect::<Option<_>>()?,
        failure: request.failure.iter().map(step).collect::<Option<_>>()?,
    })
}

fn watch_request(request: pb::WatchRequest) -> Option<Request> {
    let RequestUnion::CreateRequest(create) = request.request_union? else { return None };
    Some(Request::Watch(Watch {
        key: text(&create.key),
        end: text(&create.range_end),
        start: create.start_revision,
        previous: create.prev_kv,
        fragments: create.fragment,
        slow: false,
    }))
}

/// Response with the header that it came with.
type Reply = (Option<pb::ResponseHeader>, Response);

/// Returns the contents of the lines for one response. Only many events need more than one.
pub fn responses(method: &str, message: &[u8]) -> Vec<(Header, Response)> {
    let replies = match name(method) {
        "Watch" => decode(message).map(watch_responses).unwrap_or_default(),
        unary => Vec::from_iter(unary_response(unary, message)),
    };
    replies.into_iter().map(with_header).collect()
}

fn with_header((header, response): Reply) -> (Header, Response) {
    let pb::ResponseHeader { cluster_id, member_id, revision, raft_term } =
        header.unwrap_or_default();
    let header =
        Header { rev: revision, term: raft_term, member: Id(member_id), cluster: Id(cluster_id) };
    (header, response)
}

fn unary_response(name: &str, message: &[u8]) -> Option<Reply> {
    Some(match name {
        "Range" => range_response(decode(message)?),
        "Put" => put_response(decode(message)?),
        "DeleteRange" => delete_response(decode(message)?),
        "Txn" => txn_response(decode(message)?),
        "Compact" => {
            let pb::CompactionResponse { header } = decode(message)?;
            (header, Response::Done)
        }
        "LeaseGrant" => {
            let pb::LeaseGrantResponse { header, id: lease, ttl, error } = decode(message)?;
            (header, Response::Lease { lease: id(lease), ttl, error })
        }
        "LeaseKeepAlive" => {
            let pb::LeaseKeepAliveResponse { header, id: lease, ttl } = decode(message)?;
            (header, Response::Lease { lease: id(lease), ttl, error: String::new() })
        }
        "LeaseRevoke" => {
            let pb::LeaseRevokeResponse { header } = decode(message)?;
            (header, Response::Done)
        }
        "LeaseTimeToLive" => {
            let pb::LeaseTimeToLiveResponse { header, id: lease, ttl, granted_ttl, keys } =
                decode(message)?;
            let keys = keys.iter().map(|key| text(key)).collect();
            (header, Response::TimeToLive { lease: id(lease), ttl, granted: granted_ttl, keys })
        }
        "LeaseLeases" => {
            let pb::LeaseLeasesResponse { header, leases } = decode(message)?;
            let leases = leases.into_iter().map(|pb::LeaseStatus { id: lease }| id(lease));
            (header, Response::Leases(leases.collect()))
        }
        "Lock" => {
            let v3lockpb::LockResponse { header, key } = decode(message)?;
            (header, Response::Lock { key: text(&key) })
        }
        "Unlock" => {
            let v3lockpb::UnlockResponse { header } = decode(message)?;
            (header, Response::Done)
        }
        _ => return None,
    })
}

fn item(KeyValue { key, create_revision, mod_revision, version, value, lease }: &KeyValue) -> Item {
    Item {
        key: text(key),
        value: text(value),
        modified: *mod_revision,
        created: *create_revision,
        version: *version,
        lease: id(*lease),
    }
}

fn range_response(pb::RangeResponse { header, kvs, more, count }: pb::RangeResponse) -> Reply {
    (header, Response::Range { items: kvs.iter().map(item).collect(), count, more })
}

fn put_response(pb::PutResponse { header, prev_kv }: pb::PutResponse) -> Reply {
    (header, Response::Put { previous: prev_kv.map(|it| Box::new(item(&it))), existed: None })
}

fn delete_response(response: pb::DeleteRangeResponse) -> Reply {
    let pb::DeleteRangeResponse { header, deleted, prev_kvs } = response;
    (header, Response::Delete { deleted, previous: prev_kvs.iter().map(item).collect() })
}

fn txn_response(pb::TxnResponse { header, succeeded, responses }: pb::TxnResponse) -> Reply {
    use pb::response_op::Response::*;
    let responses = responses.into_iter().map(|pb::ResponseOp { response }| match response {
        Some(ResponseRange(range)) => range_response(range),
        Some(ResponsePut(put)) => put_response(put),
        Some(ResponseDeleteRange(delete)) => delete_response(delete),
        Some(ResponseTxn(txn)) => txn_response(txn),
        None => (None, Response::Done),
    });
    (header, Response::Txn { succeeded, responses: responses.map(with_header).collect() })
}

fn event(Event { r#type, kv, prev_kv }: &Event) -> WatchEvent {
    WatchEvent {
        kind: match EventType::try_from(*r#type) {
            Ok(EventType::Put) => EventKind::Put,
            Ok(EventType::Delete) => EventKind::Delete,
            Err(_) => EventKind::Invalid,
        },
        item: kv.as_ref().map(item).unwrap_or_default(),
        previous: prev_kv.as_ref().map(|it| Box::new(item(it))),
    }
}

fn watch_responses(response: pb::WatchResponse) -> Vec<Reply> {
    let pb::WatchResponse {
        header,
        watch_id,
        created,
        canceled,
        compact_revision,
        cancel_reason,
        fragment,
        events,
    } = response;
    let reply = |events: &[Event]| {
        let message = WatchMessage {
            events: events.iter().map(event).collect(),
            watch_id,
            created,
            canceled,
            fragment,
            compacted: compact_revision,
            reason: cancel_reason.clone(),
        };
        (header, Response::Watch(message))
    };
    if events.is_empty() {
        return vec![reply(&[])];
    }
    let mut bytes = 0;
    let lines = events.chunk_by(|last, next| {
        bytes += last.encoded_len();
        let is_full = bytes > MAX_EVENT_BYTES && event_revision(last) != event_revision(next);
        if is_full {
            bytes = 0;
        }
        !is_full
    });
    lines.map(reply).collect()
}

pub fn failure(error: String, may_take_effect: bool) -> Response {
    let reason = match Reason::of_text(&error) {
        _ if may_take_effect => return Response::Unknown { error },
        // etcd may apply a write that it refuses for lack of space.
        Some(Reason::NoSpace) => return Response::Unknown { error },
        Some(Reason::Compacted) => Some(Refusal::Compacted),
        Some(Reason::FutureRevision) => Some(Refusal::FutureRevision),
        Some(Reason::LeaseNotFound) => Some(Refusal::LeaseNotFound),
        Some(Reason::LeaseExists) => Some(Refusal::LeaseExists),
        Some(Reason::KeyNotFound) => Some(Refusal::KeyNotFound),
        Some(Reason::SessionExpired) => Some(Refusal::SessionExpired),
        _ => None,
    };
    Response::Refused { reason, error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_events_take_several_lines_of_whole_revisions() {
        let event = |mod_revision| {
            let value = vec![b'x'; MAX_EVENT_BYTES / 2].into();
            Event {
                kv: Some(KeyValue { mod_revision, value, ..Default::default() }),
                ..Event::default()
            }
        };
        let events = [2, 3, 3, 3, 4, 5, 6].map(event).to_vec();
        let message = pb::WatchResponse { events, ..Default::default() }.encode_to_vec();
        let revisions = responses("Watch", &message).into_iter().map(|(_, line)| match line {
            Response::Watch(line) => Vec::from_iter(line.events.iter().map(|it| it.item.modified)),
            other => panic!("{other:?}"),
        });
        assert_eq!(Vec::from_iter(revisions), [vec![2, 3, 3, 3], vec![4, 5], vec![6]]);
    }
}
