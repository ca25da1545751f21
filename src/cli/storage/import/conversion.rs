//! Conversion of other tools' entries to records, and what it cannot keep.
//!
//! etcdctl omits an empty value, so an entry of `get --keys-only` looks like a key whose value is
//! empty. Loading such a list would erase every value in the cluster. Entries without a value
//! therefore wait until one entry has shown that the output has values.

use std::io;

use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::record::{ImportRecord, Item, Place, Sink};
use crate::keys::key_encoding::from_base64;

/// Maximum memory for the entries that wait for the first value.
const MAX_WAITING_BYTES: usize = 16 << 20;

/// Entry of `etcdctl get -w json`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EtcdEntry {
    key: String,
    value: Option<String>,
    /// jq may have turned this ID into a floating-point number.
    #[serde(default)]
    lease: f64,
    #[serde(default, rename = "create_revision")]
    _create_revision: IgnoredAny,
    #[serde(default, rename = "mod_revision")]
    _mod_revision: IgnoredAny,
    #[serde(default, rename = "version")]
    _version: IgnoredAny,
}

/// Entry of `consul kv export`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsulEntry {
    key: String,
    value: Option<String>,
    flags: Option<u64>,
    #[serde(default)]
    partition: String,
    #[serde(default)]
    namespace: String,
}

pub struct Conversion<'a> {
    sink: Sink<'a>,
    records: u64,
    /// Items since the start of the file. `None` once an entry has had a value.
    waiting: Option<Vec<Item>>,
    waiting_bytes: usize,
    /// Consul's partition and namespace of the first entry.
    scope: Option<[String; 2]>,
    with_lease: u64,
    with_flags: u64,
    /// True if etcdctl's last output says that its range has more keys.
    pub is_partial: bool,
}

impl<'a> Conversion<'a> {
    pub fn new(sink: Sink<'a>) -> Conversion<'a> {
        Conversion {
            sink,
            records: 0,
            waiting: Some(Vec::new()),
            waiting_bytes: 0,
            scope: None,
            with_lease: 0,
            with_flags: 0,
            is_partial: false,
        }
    }

    /// Returns the number of entries so far.
    pub fn records(&self) -> u64 {
        self.records
    }

    pub fn add_from_etcd(&mut self, entry: EtcdEntry) -> io::Result<()> {
        self.with_lease += u64::from(entry.lease != 0.0);
        let key = decode("key", &entry.key);
        let item = self.item(key.and_then(|key| record(key, entry.value.as_deref())));
        let Some(waiting) = self.waiting.as_mut().filter(|_| entry.value.is_none()) else {
            return self.pass_on(item);
        };
        waiting.push(item);
        self.waiting_bytes += size_of::<Item>() + entry.key.len();
        if self.waiting_bytes > MAX_WAITING_BYTES { Err(only_keys()) } else { Ok(()) }
    }

    pub fn add_from_consul(&mut self, entry: ConsulEntry) -> io::Result<()> {
        // Other lists of keys and values have plain text, which may happen to be valid base64.
        let Some(flags) = entry.flags else {
            return Err(io::Error::other(
                "it has no `flags`, so it is not from `consul kv export`",
            ));
        };
        self.with_flags += u64::from(flags != 0);
        let scope = [entry.partition, entry.namespace];
        let converted = if *self.scope.get_or_insert_with(|| scope.clone()) == scope {
            record(entry.key.into(), entry.value.as_deref())
        } else {
            Err("it is from another partition or namespace than the first record, so their keys \
                 may collide: import each with its own --prefix"
                .to_owned())
        };
        let item = self.item(converted);
        self.pass_on(item)
    }

    /// Ends the input, and warns about what the records do not contain.
    pub fn finish(self) -> io::Result<()> {
        if self.waiting.is_some_and(|waiting| !waiting.is_empty()) {
            return Err(only_keys());
        }
        let mut warnings = Vec::new();
        if self.is_partial {
            let text = "etcdctl's --limit has left out some keys of the range (\"more\":true)";
            warnings.push(text.to_owned());
        }
        if self.with_lease > 0 {
            warnings.push(format!(
                "keys that had a lease, and now never expire: {}; etcdctl does not print the time \
                 that is left, but `kvctl export --leases` does",
                self.with_lease
            ));
        }
        if self.with_flags > 0 {
            warnings
                .push(format!("keys that have lost their flags of Consul: {}", self.with_flags));
        }
        warnings.into_iter().map(Item::Warning).try_for_each(self.sink)
    }

    fn item(&mut self, converted: Result<ImportRecord, String>) -> Item {
        self.records += 1;
        Item::new(Place::Record(self.records), converted)
    }

    fn pass_on(&mut self, item: Item) -> io::Result<()> {
        self.waiting.take().into_iter().flatten().chain([item]).try_for_each(&mut *self.sink)
    }
}

fn record(key: Bytes, base64_value: Option<&str>) -> Result<ImportRecord, String> {
    ImportRecord::without_lease(key, decode("value", base64_value.unwrap_or_default())?)
}

fn decode(field: &str, base64: &str) -> Result<Bytes, String> {
    from_base64(base64)
        .map(Bytes::from)
        .map_err(|why| format!("`{field}` is not valid base64: {why}"))
}

fn only_keys() -> io::Error {
    io::Error::other(
        "no key has a value, as after `etcdctl get --keys-only`; if the values really are empty, \
         pass the file through `jq '.kvs[].value //= \"\"'`",
    )
}
