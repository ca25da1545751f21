//! Responses of etcd's API.

use prost::Message;

use super::{decode, id, text};
use kvraft_checker::history::MAX_LINE;
use kvraft_checker::history::message::{
    EventKind, Header, Id, Item, Refusal, Response, WatchEvent, WatchMessage,
};
use kvraft_etcd_client::{Event, KeyValue, Reason, event_revision, pb};
use kvraft_schema::pb::mvccpb::event::EventType;
use kvraft_schema::pb::{v3electionpb as election, v3lockpb};

/// Encoded size of the events after which a message continues on another line.
const MAX_EVENT_BYTES: usize = MAX_LINE / 8;

/// Response with the header that it came with.
type Reply = (Option<pb::ResponseHeader>, Response);

/// `name` is that of the method.
pub fn convert(name: &str, message: &[u8]) -> Option<(Header, Response)> {
    unary_response(name, message).map(with_header)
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
        "RangeStream" => {
            let pb::RangeStreamResponse { range_response: joined } = decode(message)?;
            range_response(joined.unwrap_or_default())
        }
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
        _ => return queue_response(name, message),
    })
}

fn queue_response(name: &str, message: &[u8]) -> Option<Reply> {
    Some(match name {
        "Lock" => {
            let v3lockpb::LockResponse { header, key } = decode(message)?;
            (header, Response::Lock { key: text(&key) })
        }
        "Unlock" => {
            let v3lockpb::UnlockResponse { header } = decode(message)?;
            (header, Response::Done)
        }
        "Campaign" => {
            let election::CampaignResponse { header, leader } = decode(message)?;
            let election::LeaderKey { name, key, rev, lease } = leader.unwrap_or_default();
            let [name, key] = [text(&name), text(&key)];
            (header, Response::Elected { name, key, created: rev, lease: id(lease) })
        }
        "Proclaim" => {
            let election::ProclaimResponse { header } = decode(message)?;
            (header, Response::Put { previous: None, existed: None })
        }
        "Resign" => {
            let election::ResignResponse { header } = decode(message)?;
            (header, Response::Done)
        }
        "Leader" | "Observe" => {
            let election::LeaderResponse { header, kv } = decode(message)?;
            (header, Response::Leader(Box::new(item(&kv.unwrap_or_default()))))
        }
        _ => return None,
    })
}

fn item(KeyValue { key, create_revision, mod_revision, version, value, lease }: &KeyValue) -> Item {
    Item {
        key: text(key),
        value: super::value(value),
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

/// Returns the contents of the lines for one message. Only many events need more than one.
/// `requested` is true if the client has asked to cancel the watch.
pub fn of_watch(response: pb::WatchResponse, requested: bool) -> Vec<(Header, Response)> {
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
            requested,
        };
        with_header((header, Response::Watch(message)))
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
        Some(Reason::NotElected) => Some(Refusal::NotLeader),
        Some(Reason::NoCandidate) => Some(Refusal::NoLeader),
        Some(Reason::NoRangeStream) => Some(Refusal::UnknownMethod),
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
        let message = pb::WatchResponse { events, ..Default::default() };
        let revisions = of_watch(message, false).into_iter().map(|(_, line)| match line {
            Response::Watch(line) => Vec::from_iter(line.events.iter().map(|it| it.item.modified)),
            other => panic!("{other:?}"),
        });
        assert_eq!(Vec::from_iter(revisions), [vec![2, 3, 3, 3], vec![4, 5], vec![6]]);
    }
}
