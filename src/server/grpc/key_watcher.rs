//! Observation of keys: delivers their changes one by one, from the node's own watches.
//!
//! # The rule
//! An observer takes the next change when its client has taken the previous one. If the next change
//! is compacted, the observer gets an error and reads the current state again.

use std::sync::Arc;

use bytes::Bytes;
use tonic::Status;

use super::backend::Backend;
use super::watch::{EventList, KeyRange, Subscription};
use kvraft_kv::KeyValue;
use kvraft_types::Revision;

/// Observed keys, with changes that have arrived but are not yet delivered.
pub struct KeyWatcher {
    changes: Subscription,
    /// Events that have arrived, and the number of those that are delivered.
    pending: Option<(Arc<EventList>, usize)>,
}

/// Change of an observed key.
pub enum KeyEvent {
    Put(KeyValue),
    Deleted,
    /// The next change is lost through compaction.
    Compacted,
}

impl KeyWatcher {
    /// Watches one key for changes after a revision.
    pub fn key(backend: &dyn Backend, key: &Bytes, after: Revision) -> Result<KeyWatcher, Status> {
        KeyWatcher::of(backend, KeyRange::of(key, b""), after)
    }

    pub(crate) fn of(
        backend: &dyn Backend,
        range: Option<KeyRange>,
        after: Revision,
    ) -> Result<KeyWatcher, Status> {
        let range = range.ok_or_else(|| Status::internal("etcdserver: the key range is empty"))?;
        let changes = backend.hub().watch(range, Some(Revision(after.0 + 1)))?;
        Ok(KeyWatcher { changes, pending: None })
    }

    /// Returns the next put, or `None` if it is compacted.
    pub async fn next_put(&mut self) -> Option<KeyValue> {
        loop {
            match self.next().await {
                KeyEvent::Put(item) => return Some(item),
                KeyEvent::Deleted => {}
                KeyEvent::Compacted => return None,
            }
        }
    }

    /// Waits for the next change.
    pub async fn next(&mut self) -> KeyEvent {
        loop {
            if let Some((list, delivered)) = self.pending.take()
                && let Some(change) = list.events.get(delivered).map(|event| event.to_change())
            {
                let has_more = delivered + 1 < list.events.len();
                self.pending = has_more.then_some((list, delivered + 1));
                return match change.is_delete {
                    true => KeyEvent::Deleted,
                    false => KeyEvent::Put(change.item),
                };
            }
            match self.changes.next().await {
                Ok(list) => self.pending = Some((list, 0)),
                Err(_) => return KeyEvent::Compacted,
            }
        }
    }
}
