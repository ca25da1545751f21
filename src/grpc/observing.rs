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
use super::turns::Turns;
use super::watch::{KeyRange, NoWatch, Subscription};
use crate::kv::{Change, KeyValue, Refusal};
use crate::types::Revision;

/// Observed keys, with changes that have arrived but are not yet delivered.
pub struct Watched {
    changes: Subscription,
    waiting: VecDeque<Rc<Change>>,
}

/// Change of an observed key.
pub enum Observed {
    Put(KeyValue),
    Deleted,
    /// The next change is lost through compaction.
    Compacted,
}

impl Watched {
    /// Watches one key for changes after a revision.
    pub fn key(backend: &dyn Backend, key: &Bytes, after: Revision) -> Result<Watched, Status> {
        Watched::of(backend, KeyRange::of(key, b""), after)
    }

    /// Watches all keys of `turns` for changes after a revision.
    pub fn all(backend: &dyn Backend, turns: &Turns, after: Revision) -> Result<Watched, Status> {
        Watched::of(backend, KeyRange::of(&turns.start, &turns.end), after)
    }

    fn of(
        backend: &dyn Backend,
        range: Option<KeyRange>,
        after: Revision,
    ) -> Result<Watched, Status> {
        let range = range.ok_or_else(|| Status::internal("etcdserver: the key range is empty"))?;
        let changes = backend.hub().watch(range, Some(Revision(after.0 + 1)));
        let changes = changes.map_err(|why| no_watch(&why))?;
        Ok(Watched { changes, waiting: VecDeque::new() })
    }

    /// Returns the next put, or `None` if it is compacted.
    pub async fn next_put(&mut self) -> Option<KeyValue> {
        loop {
            match self.next().await {
                Observed::Put(item) => return Some(item),
                Observed::Deleted => {}
                Observed::Compacted => return None,
            }
        }
    }

    /// Waits for the next change.
    pub async fn next(&mut self) -> Observed {
        loop {
            if let Some(change) = self.waiting.pop_front() {
                return match change.is_delete {
                    true => Observed::Deleted,
                    false => Observed::Put(change.item.clone()),
                };
            }
            match self.changes.next().await {
                Ok(changes) => self.waiting.extend(changes.iter().cloned()),
                Err(_) => return Observed::Compacted,
            }
        }
    }
}

fn no_watch(why: &NoWatch) -> Status {
    match why {
        NoWatch::TooMany => Status::new(Code::ResourceExhausted, format!("kvraft: {why}")),
        NoWatch::Repairing => status::no_leader(),
        NoWatch::NoHistory => status::of_refusal(Refusal::UnknownVersion),
    }
}
