//! Messages of a watch stream.

use std::ops::Range;
use std::sync::Arc;

use prost::Message;
use tonic::Status;

use super::event::EventList;
use crate::backend::Backend;
use crate::header::header;
use crate::list_item::{ListItem, field_len};
use crate::response::{Framed, ListMessage};
use kvraft_kv::StateMachine;
use kvraft_schema::pb::etcdserverpb as pb;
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

/// Message whose events are part of a shared list.
pub struct WatchMessage {
    /// All other fields.
    head: pb::WatchResponse,
    events: Option<ListPart>,
}

struct ListPart {
    list: Arc<EventList>,
    positions: Range<usize>,
    encoded_bytes: usize,
}

impl From<pb::WatchResponse> for WatchMessage {
    fn from(head: pb::WatchResponse) -> WatchMessage {
        WatchMessage { head, events: None }
    }
}

impl WatchMessage {
    pub fn new(head: pb::WatchResponse, list: Arc<EventList>) -> WatchMessage {
        let positions = 0..list.events.len();
        let encoded_bytes = list.encoded_bytes;
        WatchMessage { head, events: Some(ListPart { list, positions, encoded_bytes }) }
    }

    /// Makes this message a fragment if it is too large, and returns the rest. A fragment has as
    /// many events as stay below `limit`, and at least one.
    pub fn split_fragment(&mut self, limit: usize) -> Option<WatchMessage> {
        let part = self.events.as_mut()?;
        if self.head.encoded_len() + part.encoded_bytes < limit {
            return None;
        }
        let marked = pb::WatchResponse { fragment: true, ..self.head.clone() };
        let room = limit.saturating_sub(marked.encoded_len());
        let mut end = part.positions.start;
        let mut bytes = 0;
        for event in &part.list.events[part.positions.clone()] {
            let with_event = bytes + field_len(event.encoded_len());
            if with_event >= room && bytes > 0 {
                break;
            }
            bytes = with_event;
            end += 1;
        }
        if end == part.positions.end {
            return None;
        }
        let rest = ListPart {
            list: Arc::clone(&part.list),
            positions: end..part.positions.end,
            encoded_bytes: part.encoded_bytes - bytes,
        };
        part.positions.end = end;
        part.encoded_bytes = bytes;
        Some(WatchMessage { head: std::mem::replace(&mut self.head, marked), events: Some(rest) })
    }

    pub fn append_to(self, messages: &mut Framed) -> Result<(), Status> {
        const EVENTS_TAG: u32 = 11;
        let Some(ListPart { list, positions, encoded_bytes }) = self.events else {
            return messages.push_whole(&self.head);
        };
        messages.push_list(ListMessage {
            envelope: None,
            head: self.head,
            tag: EVENTS_TAG,
            items: positions.map(move |at| list.events[at].clone()),
            list_bytes: encoded_bytes,
            tail: (),
        })
    }

    /// Returns the message as a client decodes it.
    #[cfg(test)]
    pub fn decoded(self) -> pb::WatchResponse {
        let mut framed = Framed::default();
        self.append_to(&mut framed).unwrap();
        bytes::Buf::advance(&mut framed, crate::request_body::PREFIX_BYTES);
        pb::WatchResponse::decode(framed).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::watch::event::{Event, EventBuffer};
    use kvraft_kv::KeyValue;
    use kvraft_kv::store::{KeyVersion, LoggedChange};
    use kvraft_net::memory_budget::MemoryBudget;
    use kvraft_types::LeaseId;
    use kvraft_types::limits::ledger::Class;

    fn message(sizes: &[usize]) -> WatchMessage {
        let mut events = EventBuffer::default();
        for (number, size) in sizes.iter().enumerate() {
            let version = KeyVersion::new(KeyValue {
                key: number.to_string().into(),
                value: vec![7; *size].into(),
                create_revision: Revision(2),
                mod_revision: Revision(2),
                version: 1,
                lease: LeaseId(0),
            });
            events.push(Event::new(&LoggedChange { at: (Revision(2), 0), stored: version }, None));
        }
        let list = events.finish(Arc::new(MemoryBudget::new(0).nothing(Class::Output)));
        WatchMessage::new(pb::WatchResponse { watch_id: 3, ..Default::default() }, list)
    }

    fn fragments(whole: WatchMessage, limit: usize) -> Vec<pb::WatchResponse> {
        let mut rest = Some(whole);
        let next = || {
            let mut message = rest.take()?;
            rest = message.split_fragment(limit);
            Some(message.decoded())
        };
        std::iter::from_fn(next).collect()
    }

    proptest! {
        #[test]
        fn fragments_keep_all_events_in_order_and_are_as_large_as_possible(
            sizes in proptest::collection::vec(0_usize..300, 0..40),
            limit in 20_usize..1000,
        ) {
            let whole = message(&sizes).decoded();
            let pieces = fragments(message(&sizes), limit);
            let events: Vec<_> = pieces.iter().flat_map(|it| it.events.clone()).collect();
            prop_assert_eq!(events, whole.events.clone());
            for (number, piece) in pieces.iter().enumerate() {
                prop_assert_eq!(piece.fragment, number + 1 < pieces.len());
                prop_assert_eq!(piece.watch_id, 3);
                if pieces.len() > 1 && piece.events.len() > 1 {
                    prop_assert!(piece.encoded_len() < limit);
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
