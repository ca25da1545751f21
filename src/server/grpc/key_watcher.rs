//! Observation of keys: delivers their changes one by one, from the node's own watches.
//!
//! # The rule
//! An observer takes the next change when its client has taken the previous one. If the next change
//! is compacted, the observer gets an error and reads the current state again.

use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use tonic::{Code, Status};

use super::backend::Backend;
use super::status;
use super::watch::{KeyRange, Subscription, WatchRefusal};
use kvraft_kv::{Change, KeyValue, Refusal};
use kvraft_types::Revision;

/// Observed keys, with changes that have arrived but are not yet delivered.
pub struct KeyWatcher {
    changes: Subscription,
    pending: VecDeque<Rc<Change>>,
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
        let changes = backend.hub().watch(range, Some(Revision(after.0 + 1)));
        let changes = changes.map_err(|why| refusal_status(&why))?;
        Ok(KeyWatcher { changes, pending: VecDeque::new() })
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
            if let Some(change) = self.pending.pop_front() {
                return match change.is_delete {
                    true => KeyEvent::Deleted,
                    false => KeyEvent::Put(change.item.clone()),
                };
            }
            match self.changes.next().await {
                Ok(changes) => self.pending.extend(changes.iter().cloned()),
                Err(_) => return KeyEvent::Compacted,
            }
        }
    }
}

fn refusal_status(why: &WatchRefusal) -> Status {
    match why {
        WatchRefusal::TooMany => Status::new(Code::ResourceExhausted, format!("kvraft: {why}")),
        WatchRefusal::Repairing => status::no_leader(),
        WatchRefusal::NoHistory => status::from_refusal(Refusal::UnknownVersion),
    }
}
