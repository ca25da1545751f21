//! Messages of a watch stream.

use std::rc::Rc;

use prost::Message;

use super::hub::Hub;
use super::watcher::Changes;
use crate::backend::Backend;
use crate::convert::key_value;
use crate::header::header;
use crate::response::ListMessage;
use kvraft_kv::{Change, StateMachine};
use kvraft_protocol::etcd::signed;
use kvraft_schema::pb::{etcdserverpb as pb, mvccpb};
use kvraft_types::Revision;

/// Size from which a message is sent in fragments, if the client supports them. Same as in etcd:
/// its limit on a request plus 512 KiB.
pub const FRAGMENT_BYTES: usize = 2 << 20;

/// Watch ID of messages that concern no watch, or all watches of the stream.
pub const NO_ID: i64 = -1;

/// Creates a message without events at the current revision.
pub fn empty(backend: &dyn Backend, id: i64) -> pb::WatchResponse {
    let revision = backend.hub().peek(StateMachine::revision).unwrap_or_default();
    at_revision(backend, id, revision)
}

/// Creates a message without events at a given revision, or zero.
pub fn at_revision(backend: &dyn Backend, id: i64, revision: Revision) -> pb::WatchResponse {
    pb::WatchResponse {
        header: Some(header(backend, revision)),
        watch_id: id,
        ..pb::WatchResponse::default()
    }
}

/// Creates the refusal of a watch, with its reason.
pub fn refused(backend: &dyn Backend, why: &str) -> pb::WatchResponse {
    pb::WatchResponse {
        created: true,
        canceled: true,
        cancel_reason: why.to_owned(),
        ..empty(backend, NO_ID)
    }
}

/// Converts changes to events, including the replaced values if the client wants them.
pub fn events(hub: &Hub, changes: Changes, prev_kv: bool) -> Vec<mvccpb::Event> {
    // Without the list, the changes of a watch that catches up have no other owner.
    let handles = changes.to_vec();
    drop(changes);
    let owned = handles.into_iter().map(Rc::unwrap_or_clone);
    hub.peek(|machine| owned.map(|it| event(machine, it, prev_kv)).collect()).unwrap_or_default()
}

fn event(machine: &StateMachine, change: Change, prev_kv: bool) -> mvccpb::Event {
    use mvccpb::event::EventType;
    // A version that was replaced exactly at the compacted revision is unreadable, even if it was
    // not deleted yet.
    let is_kept = change.item.mod_revision > machine.compacted_revision();
    // As in etcd, a put that creates its key replaces nothing, even if its transaction has deleted
    // that key before.
    let creates = !change.is_delete && change.item.create_revision == change.item.mod_revision;
    let previous = (prev_kv && is_kept && !creates).then(|| machine.previous(&change)).flatten();
    let (kind, kv) = match change.is_delete {
        false => (EventType::Put, key_value(change.item)),
        true => {
            let mod_revision = signed(change.item.mod_revision.0);
            let key = change.item.key;
            (EventType::Delete, mvccpb::KeyValue { key, mod_revision, ..Default::default() })
        }
    };
    mvccpb::Event { r#type: kind as i32, kv: Some(kv), prev_kv: previous.map(key_value) }
}

/// Separates the events of a message, so that they can be encoded in chunks.
pub fn as_list(mut head: pb::WatchResponse) -> ListMessage<pb::WatchResponse, mvccpb::Event, ()> {
    const EVENTS_TAG: u32 = 11;
    ListMessage { items: std::mem::take(&mut head.events), head, tag: EVENTS_TAG, tail: () }
}

/// Splits a message that is too large. Each piece has as many events as stay below the limit, and
/// at least one.
pub fn fragments(whole: pb::WatchResponse, limit: usize) -> Vec<pb::WatchResponse> {
    if whole.events.len() < 2 || whole.encoded_len() < limit {
        return vec![whole];
    }
    let frame = pb::WatchResponse { events: Vec::new(), fragment: true, ..whole };
    let frame_bytes = frame.encoded_len();
    let mut pieces = vec![frame.clone()];
    let mut bytes = frame_bytes;
    for event in whole.events {
        let length = event.encoded_len();
        // The field's tag takes one byte.
        let length = 1 + prost::length_delimiter_len(length) + length;
        let is_full = bytes + length >= limit;
        if let Some(last) = pieces.last_mut()
            && (last.events.is_empty() || !is_full)
        {
            last.events.push(event);
            bytes += length;
        } else {
            pieces.push(pb::WatchResponse { events: vec![event], ..frame.clone() });
            bytes = frame_bytes + length;
        }
    }
    if let Some(last) = pieces.last_mut() {
        last.fragment = false;
    }
    pieces
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    fn message(sizes: &[usize]) -> pb::WatchResponse {
        let event = |(number, size): (usize, &usize)| mvccpb::Event {
            kv: Some(mvccpb::KeyValue {
                key: Bytes::from(number.to_string()),
                value: Bytes::from(vec![7; *size]),
                ..Default::default()
            }),
            ..Default::default()
        };
        let events = sizes.iter().enumerate().map(event).collect();
        pb::WatchResponse { watch_id: 3, events, ..Default::default() }
    }

    proptest! {
        #[test]
        fn fragments_keep_all_events_in_order_and_are_as_large_as_possible(
            sizes in proptest::collection::vec(0_usize..300, 0..40),
            limit in 20_usize..1000,
        ) {
            let whole = message(&sizes);
            let pieces = fragments(whole.clone(), limit);
            let events: Vec<_> = pieces.iter().flat_map(|it| it.events.clone()).collect();
            prop_assert_eq!(events, whole.events.clone());
            for (number, piece) in pieces.iter().enumerate() {
                prop_assert_eq!(piece.fragment, number + 1 < pieces.len());
                prop_assert_eq!(piece.watch_id, 3);
                if pieces.len() > 1 && piece.events.len() > 1 {
                    let marked = pb::WatchResponse { fragment: true, ..piece.clone() };
                    prop_assert!(marked.encoded_len() < limit);
                }
                if let Some(next) = pieces.get(number + 1) {
                    let mut more = piece.clone();
                    more.events.push(next.events[0].clone());
                    prop_assert!(more.encoded_len() >= limit, "one more would have fit");
                }
            }
            if whole.encoded_len() < limit {
                prop_assert_eq!(pieces.len(), 1);
            }
        }
    }
}
