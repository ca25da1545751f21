//! Events, as handles to the versions that the store keeps anyway.
//!
//! An event takes a few words, whatever the size of its value. Watches with the same options share
//! one list, and each stream encodes it at the pace of its client. A list counts against the budget
//! with the full size of its versions, because a compaction can make it their last owner.

use std::sync::Arc;

use crate::list_item::{Chunks, ListItem, StoredItem, field_len};
use kvraft_kv::Change;
use kvraft_kv::store::{KeyVersion, LoggedChange, Store};
use kvraft_net::memory_budget::Reservation;
use kvraft_schema::pb::mvccpb::event::EventType;
use kvraft_types::Revision;

/// Memory that a version takes in addition to its key and value.
const VERSION_OVERHEAD_BYTES: usize = 128;

/// Returns the memory that a version takes.
pub fn bytes_of(version: &KeyVersion) -> usize {
    version.bytes() as usize + VERSION_OVERHEAD_BYTES
}

/// Change of one key, encoded as a `mvccpb.Event`.
#[derive(Clone, Debug)]
pub struct Event {
    change: LoggedChange,
    previous: Option<StoredItem>,
}

impl Event {
    pub fn new(change: &LoggedChange, previous: Option<&KeyVersion>) -> Event {
        // A deletion would keep the deleted value in memory, which is worth a copy of the key.
        let is_long = change.stored.value().len() > VERSION_OVERHEAD_BYTES;
        let stored = if is_long { change.version() } else { change.stored.clone() };
        let change = LoggedChange { at: change.at, stored };
        Event { change, previous: previous.cloned().map(StoredItem) }
    }

    pub fn revision(&self) -> Revision {
        self.change.at.0
    }

    /// Returns the memory of the change, without the version that it has replaced.
    pub fn bytes(&self) -> usize {
        bytes_of(&self.change.stored)
    }

    pub fn to_change(&self) -> Change {
        self.change.to_change()
    }
}

/// Returns the version that a change has replaced, as etcd reports it.
pub fn replaced_by<'a>(store: &'a Store, change: &LoggedChange) -> Option<&'a KeyVersion> {
    let (revision, _) = change.at;
    // As in etcd, a put that creates its key replaces nothing, even if its transaction has deleted
    // that key before.
    if !change.is_deletion() && change.stored.create_revision() == revision {
        return None;
    }
    store.key_at(change.key(), Revision(revision.0.checked_sub(1)?))
}

impl ListItem for Event {
    fn encoded_len(&self) -> usize {
        let kind = if self.change.is_deletion() { 2 } else { 0 };
        let previous = self.previous.as_ref().map_or(0, |it| field_len(it.encoded_len()));
        kind + field_len(self.change.encoded_len()) + previous
    }

    fn encode(&self, to: &mut Chunks) {
        let kind = if self.change.is_deletion() { EventType::Delete } else { EventType::Put };
        to.put_number(1, kind as u64);
        to.put_item(2, &self.change);
        if let Some(previous) = &self.previous {
            to.put_item(3, previous);
        }
    }
}

/// Events that are being collected.
#[derive(Default)]
pub struct EventBuffer {
    events: Vec<Event>,
    encoded_bytes: usize,
}

impl EventBuffer {
    pub fn push(&mut self, event: Event) {
        self.encoded_bytes += field_len(event.encoded_len());
        self.events.push(event);
    }

    pub fn last(&self) -> Option<&Event> {
        self.events.last()
    }

    /// Completes the list. `memory` must cover it, and may cover other lists too.
    pub fn finish(self, memory: Arc<Reservation>) -> Arc<EventList> {
        let EventBuffer { events, encoded_bytes } = self;
        Arc::new(EventList { events, encoded_bytes, _memory: memory })
    }
}

/// Events of whole revisions.
pub struct EventList {
    pub events: Vec<Event>,
    /// Size of the events as a repeated field.
    pub encoded_bytes: usize,
    _memory: Arc<Reservation>,
}
