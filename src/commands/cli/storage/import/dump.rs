//! Dumps of etcd: the output of `etcdctl get -w json`, and the gateway's answer to a range.
//!
//! ```text
//! {"header":{…},"kvs":[{"key":BASE64,"value":BASE64,"lease":7,…},…],"more":true,"count":9}
//! ```
//!
//! The gateway writes its numbers as strings. Both omit fields that are empty or zero. Several
//! dumps may follow each other, as the pages of a range do.

use std::fmt;
use std::io::Read;

use regex::Regex;
use serde::Deserialize;
use serde::de::{self, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::collector::Collector;
use super::entries::decode;
use super::json::{self, Elements};
use super::record::{Record, quoted};
use crate::failure::Failure;
use kvraft_types::LeaseId;

/// jq may have sorted the fields. An object of the user may have the same names, with other values.
const BEGINNING: &str = r#"(?x) ^ \s* \{ \s* ("count" \s* : \s* "?\d+"? \s* , \s*)?
    ("header" \s* : \s* \{ \s* "(cluster_id|revision)" | "kvs" \s* : \s* \[)"#;

#[derive(Deserialize)]
struct Entry<'a> {
    key: String,
    value: Option<String>,
    #[serde(borrow)]
    lease: Option<&'a RawValue>,
    /// Without this field, the entry may be plain text that happens to be valid base64.
    #[serde(rename = "mod_revision")]
    _mod_revision: IgnoredAny,
}

pub fn begins(head: &str) -> bool {
    Regex::new(BEGINNING).expect("the pattern is valid").is_match(head)
}

pub fn read(text: impl Read, sink: &mut Collector<'_>) -> Result<String, Failure> {
    let mut has_keys = false;
    let mut has_values = false;
    let add = &mut |entry: &RawValue| {
        let place = sink.next_place();
        let record = json::parse::<Entry<'_>>(entry.get()).and_then(|entry| {
            has_values |= entry.value.is_some();
            let value = decode("value", &entry.value.unwrap_or_default())?;
            // The collector drops the lease or the record, so the ID does not matter.
            let lease = entry.lease.is_some_and(is_positive).then_some((LeaseId(1), 0));
            Ok(Record { lease, ..Record::new(decode("key", &entry.key)?, value) })
        });
        has_keys = true;
        match record {
            Ok(Record { key, lease: Some(_), .. }) if sink.options.leased.is_none() => {
                let key = quoted(key);
                Err(Failure::usage(format!("{place}: the dump has no time for the lease of {key}"))
                    .next("to copy the keys with their leases, use `kvctl export --endpoints …`")
                    .next("to leave out such keys, add --leased skip")
                    .next("to let them never expire, add --leased permanent"))
            }
            record => sink.add(place, record),
        }
    };
    let mut has_more = false;
    json::read_values(text, add, |parser, elements| {
        has_more = parser.deserialize_map(Dump(elements))?;
        Ok(())
    })?;
    // Loading a list of keys would erase every value in the cluster.
    if has_keys && !has_values {
        return Err(Failure::usage("no key has a value, as after `etcdctl get --keys-only`")
            .next("if the values really are empty, pass it through `jq '.kvs[].value //= \"\"'`"));
    }
    if has_more && !sink.options.partial {
        return Err(Failure::failed("a limit has left out keys of the range (\"more\":true)")
            .next("dump the range without a limit, or load this part with --partial"));
    }
    Ok("a dump of etcd".to_owned())
}

/// True unless a number, or a number in a string, is zero.
fn is_positive(number: &RawValue) -> bool {
    number.get().trim_matches('"') != "0"
}

/// Any other field shows that the answer is not that of a range.
#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "lowercase")]
enum Field {
    Header,
    Kvs,
    More,
    Count,
}

/// Visitor of one dump. Its result is true if the range has more keys.
struct Dump<'e, 'a>(&'e mut Elements<'a>);

impl<'de> Visitor<'de> for Dump<'_, '_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the output of `etcdctl get -w json`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<bool, A::Error> {
        let mut has_more = false;
        let mut has_count = false;
        let mut has_list = false;
        while let Some(field) = fields.next_key()? {
            match field {
                Field::Header => drop(fields.next_value::<IgnoredAny>()?),
                Field::Kvs => has_list = fields.next_value_seed(&mut *self.0).map(|()| true)?,
                Field::More => has_more = fields.next_value()?,
                Field::Count => has_count = is_positive(&fields.next_value::<Box<RawValue>>()?),
            }
        }
        if has_count && !has_list {
            return Err(de::Error::custom("the dump counts keys, but has none"));
        }
        Ok(has_more)
    }
}
