//! The generator's keys, and what the responses have shown of them.

use std::ops::Range;

use bytes::Bytes;

use super::pick;
use kvraft_checker::history::message::{EventKind, Item, Response};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::Random;

/// Names in ascending order. Some begin with another one, as the end of a range may. The last one
/// is never written.
const NAMES: [&str; KEYS + 1] = ["a", "b", "b/1", "b/2", "c", "cc", "d", "e", "f"];
pub const KEYS: usize = 8;

#[derive(Debug)]
pub struct KeySpace {
    pub prefix: String,
    /// Number and path of the directory that has the current keys.
    pub generation: u64,
    directory: String,
    padding: usize,
    values: u64,
    /// Newest version of each key that a response has shown with its value, or its deletion.
    seen: [Item; KEYS],
    pub newest: i64,
    pub newest_deletion: Option<i64>,
}

/// The paths sort as their numbers do.
fn directory(prefix: &str, generation: u64) -> String {
    format!("{prefix}{generation:06}/")
}

impl KeySpace {
    pub fn new(prefix: String, padding: usize) -> KeySpace {
        KeySpace {
            directory: directory(&prefix, 0),
            prefix,
            generation: 0,
            padding,
            values: 0,
            seen: Default::default(),
            newest: 0,
            newest_deletion: None,
        }
    }

    /// Returns the deletion of the old keys. It repeats the previous one, which may have failed.
    pub fn replace_directory(&mut self) -> pb::DeleteRangeRequest {
        let key = directory(&self.prefix, self.generation.saturating_sub(1)).into();
        self.generation += 1;
        self.directory = directory(&self.prefix, self.generation);
        self.seen = Default::default();
        pb::DeleteRangeRequest { key, range_end: self.directory.clone().into(), prev_kv: false }
    }

    pub fn learn(&mut self, revision: i64, response: &Response) {
        self.newest = self.newest.max(revision);
        match response {
            Response::Range { items, .. } => {
                items.iter().filter(|it| !it.value.is_empty()).for_each(|it| self.see(it));
            }
            Response::Txn { responses, .. } => {
                responses.iter().for_each(|(_, step)| self.learn(revision, step));
            }
            Response::Watch(message) => {
                for event in &message.events {
                    self.see(&event.item);
                    if event.kind == EventKind::Delete && event.item.key.starts_with(&self.prefix) {
                        self.newest_deletion = self.newest_deletion.max(Some(event.item.modified));
                    }
                }
            }
            _ => {}
        }
    }

    fn see(&mut self, item: &Item) {
        if let Some(name) = item.key.strip_prefix(&self.directory)
            && let Ok(index) = NAMES[..KEYS].binary_search(&name)
            && self.seen[index].modified < item.modified
        {
            self.seen[index].clone_from(item);
        }
    }

    /// Returns the last known version of a key, unless it was absent.
    pub fn known(&self, index: usize) -> Option<&Item> {
        Some(&self.seen[index]).filter(|it| it.version > 0)
    }

    pub fn key(&self, index: usize) -> Bytes {
        [&self.directory, NAMES[index]].concat().into()
    }

    /// Returns the `key` and the `range_end` of a request.
    pub fn any_range(&self, random: &mut Random) -> [Bytes; 2] {
        let first = random.below(KEYS as u64) as usize;
        match random.below(4) {
            0 => [self.key(first), Bytes::new()],
            1 => [self.key(first), self.key(KEYS.min(first + 1 + random.below(5) as usize))],
            _ => [self.key(0), self.key(KEYS)],
        }
    }

    /// Returns a revision near the newest one, mostly before it.
    pub fn any_revision(&self, random: &mut Random) -> i64 {
        let limit = pick(random, &[3, 20, 200]);
        let distance = random.below(limit).cast_signed();
        match random.chance(0.15) {
            true => self.newest.saturating_add(distance + 1),
            false => (self.newest - distance).max(1),
        }
    }

    /// Returns a new value. Its beginning decides its order, which is not that of the revisions.
    pub fn value_of_length(&mut self, bytes: usize) -> Bytes {
        self.values += 1;
        let mut value = format!("{}-{}.", self.values * 7 % 10, self.values).into_bytes();
        value.resize(bytes.max(value.len()), b'.');
        value.into()
    }

    pub fn put(&mut self, random: &mut Random, index: usize, lease: i64) -> pb::PutRequest {
        let length = if random.chance(0.05) { random.below(self.padding as u64 + 1) } else { 0 };
        pb::PutRequest {
            key: self.key(index),
            value: self.value_of_length(length as usize),
            lease,
            prev_kv: random.chance(0.4),
            ..Default::default()
        }
    }

    /// Returns a put that keeps the key's value, its lease or both.
    pub fn partial_put(&mut self, random: &mut Random, index: usize, lease: i64) -> pb::PutRequest {
        let mut put = self.put(random, index, lease);
        put.ignore_value = random.chance(0.6);
        put.ignore_lease = !put.ignore_value || random.chance(0.3);
        if put.ignore_value {
            put.value.clear();
        }
        if put.ignore_lease {
            put.lease = 0;
        }
        put
    }

    /// Returns a put that the store must refuse.
    pub fn put_on_absent_key(&mut self, random: &mut Random) -> pb::PutRequest {
        self.partial_put(random, KEYS, 0)
    }

    pub fn delete(&self, random: &mut Random, indexes: Range<usize>) -> pb::DeleteRangeRequest {
        pb::DeleteRangeRequest {
            key: self.key(indexes.start),
            range_end: if indexes.len() == 1 { Bytes::new() } else { self.key(indexes.end) },
            prev_kv: random.chance(0.5),
        }
    }
}
