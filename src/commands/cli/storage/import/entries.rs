//! Records in JSON, whether each has a line or they are the elements of a list.
//!
//! The first object shows which fields hold the key and the value.
//!
//! # The end of an export
//! The first record of an export has the field `export_records`, which counts all its records. A
//! stream that ends earlier is cut off, whatever stopped its writer. A line at the end could not do
//! that, because JSON Lines from other sources lack it too.

use std::io::{BufRead, Read};

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::collector::Collector;
use super::columns::{self, is_key_name, is_value_name};
use super::json::{self, Members, to_text};
use super::options::ReadingOptions;
use super::read_error::unreadable;
use super::record::{MAX_TEXT_BYTES, Place, Record, count, quoted};
use crate::failure::Failure;
use crate::keys::key_encoding::{from_base64, parse_lease};

const FIELDS: [&str; 7] =
    ["key", "key_b64", "value", "value_b64", "lease", "ttl_seconds", "export_records"];

/// Record as `kvctl export` writes it. Most unknown fields are misspelled, so they are errors.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `key` and `value`")]
struct StandardEntry<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    key_b64: Option<String>,
    value: Option<&'a RawValue>,
    value_b64: Option<String>,
    lease: Option<&'a RawValue>,
    ttl_seconds: Option<u64>,
    export_records: Option<u64>,
}

/// Entry of `consul kv export`, or of Consul's HTTP API.
#[derive(Deserialize)]
struct ConsulEntry {
    #[serde(alias = "Key")]
    key: String,
    /// In base64.
    #[serde(alias = "Value")]
    value: Option<String>,
    #[serde(alias = "Flags")]
    flags: u64,
}

enum Fields {
    Standard,
    Consul,
    Chosen {
        key: String,
        /// `None` stores the whole record.
        value: Option<String>,
    },
}

#[derive(Default)]
pub struct Entries {
    fields: Option<Fields>,
    /// Number of records in the current export, and of those that are still to come.
    announced: u64,
    missing: u64,
}

/// One known field is enough, because a record with a misspelled field must not load as two keys.
pub fn is_record(object: &Members<'_>) -> bool {
    FIELDS.iter().any(|field| object.get(field).is_some())
}

/// True if the first line of `head` is a record.
pub fn begins(head: &str) -> bool {
    let line = head.trim_start().lines().next().unwrap_or_default();
    json::parse(line).is_ok_and(|object| is_record(&object))
}

pub fn read_lines(mut text: impl BufRead, sink: &mut Collector<'_>) -> Result<String, Failure> {
    let mut entries = Entries::default();
    let mut line = Vec::new();
    for place in (1..).map(Place::Line) {
        line.clear();
        let mut limited = (&mut text).take(MAX_TEXT_BYTES);
        if limited.read_until(b'\n', &mut line).map_err(unreadable)? == 0 {
            break;
        }
        if limited.limit() == 0 {
            let limit = MAX_TEXT_BYTES >> 20;
            return Err(Failure::failed(format!("{place} is longer than {limit} MiB")));
        }
        let is_whole = line.ends_with(b"\n");
        // Each of several joined files may begin with a byte-order mark.
        let line = String::from_utf8_lossy(&line);
        let line = line.trim_start_matches('\u{feff}').trim();
        // Half a line at the end of an export is a missing record, which must not be skipped.
        let is_cut_off =
            !is_whole && entries.missing > 0 && json::parse::<&RawValue>(line).is_err();
        if !line.is_empty() && !is_cut_off {
            entries.add(place, line, sink)?;
        }
    }
    entries.finish(sink).map(|()| "JSON Lines".to_owned())
}

impl Entries {
    pub fn add(
        &mut self,
        place: Place,
        entry: &str,
        sink: &mut Collector<'_>,
    ) -> Result<(), Failure> {
        if self.fields.is_none()
            && let Ok(first) = json::parse(entry)
        {
            let fields = choose_fields(&first, sink.options);
            self.fields = Some(fields.map_err(|failure| failure.with_context(place))?);
        }
        let record = match &self.fields {
            _ if entry.starts_with('[') => pair(entry),
            Some(Fields::Chosen { key, value }) => {
                let members = json::parse::<Members<'_>>(entry);
                let announced = members.as_ref().ok().and_then(|all| all.get("export_records"));
                let record = members.and_then(|all| chosen(entry, &all, key, value.as_deref()));
                self.announce(announced.and_then(|count| count.get().parse().ok()), sink)?;
                record
            }
            Some(Fields::Consul) => match json::parse::<ConsulEntry>(entry) {
                Ok(entry) if entry.flags != 0 && !sink.options.drop_flags => {
                    let key = quoted(entry.key);
                    let why = format!("{place}: the key {key} has flags, which kvraft cannot keep");
                    return Err(Failure::usage(why).next("to load it anyway, add --drop-flags"));
                }
                entry => entry.and_then(|ConsulEntry { key, value, .. }| {
                    Ok(Record::new(key, decode("value", &value.unwrap_or_default())?))
                }),
            },
            Some(Fields::Standard) | None => {
                let entry = json::parse::<StandardEntry<'_>>(entry);
                let announced = entry.as_ref().ok().and_then(|entry| entry.export_records);
                self.announce(announced, sink)?;
                if announced == Some(0) {
                    return Ok(());
                }
                entry.and_then(standard)
            }
        };
        self.missing = self.missing.saturating_sub(1);
        sink.add(place, record)
    }

    /// Begins the next export, if an entry has `announced` one.
    fn announce(&mut self, announced: Option<u64>, sink: &Collector<'_>) -> Result<(), Failure> {
        if let Some(records) = announced {
            self.finish(sink)?;
            self.announced = records;
            self.missing = records;
        }
        Ok(())
    }

    /// Fails if the current export lacks records.
    pub fn finish(&self, sink: &Collector<'_>) -> Result<(), Failure> {
        if self.missing == 0 || sink.options.partial {
            return Ok(());
        }
        let present = self.announced - self.missing;
        let all = count(self.announced, "record");
        Err(Failure::failed(format!("the export is incomplete: it has {present} of its {all}"))
            .next("export again; only if you have removed records on purpose, add --partial"))
    }
}

fn choose_fields(first: &Members<'_>, options: &ReadingOptions) -> Result<Fields, Failure> {
    let names = Vec::from_iter(first.0.iter().map(|(name, _)| name.as_str()));
    let has = |wanted: &str| names.iter().any(|name| name.eq_ignore_ascii_case(wanted));
    if !options.has_columns() {
        if names.iter().all(|name| FIELDS.contains(name)) {
            return Ok(Fields::Standard);
        }
        if has("key") && has("flags") {
            return Ok(Fields::Consul);
        }
        if has("mod_revision") {
            return Err(Failure::usage("it may be in base64, as from etcdctl, or be plain text")
                .next("import the whole output of `etcdctl get -w json`, or use `kvctl export`"));
        }
        // Other fields may belong to a format whose values need more than to be copied.
        let is_obvious = |key, value| is_key_name(key) && is_value_name(value);
        if !matches!(names[..], [one, other] if is_obvious(one, other) || is_obvious(other, one)) {
            return Err(columns::unclear(&names)
                .next("if the input is one object whose names are the keys, use --format object"));
        }
    }
    let choice = columns::choose(&names, true, options)?;
    let name = |index: usize| names[index].to_owned();
    Ok(Fields::Chosen { key: name(choice.key), value: choice.value.map(name) })
}

fn standard(entry: StandardEntry<'_>) -> Result<Record, String> {
    let field =
        |name, text: Option<Result<String, String>>, base64: Option<String>| match (text, base64) {
            (Some(text), None) => Ok(Bytes::from(text?)),
            (None, Some(base64)) => decode(&format!("{name}_b64"), &base64),
            (None, None) => Err(format!("`{name}` is missing or null")),
            (Some(_), Some(_)) => Err(format!("both `{name}` and `{name}_b64` are given")),
        };
    let key = field("key", entry.key.map(key_text), entry.key_b64)?;
    let value = field("value", entry.value.map(to_text), entry.value_b64)?;
    let lease = match (entry.lease, entry.ttl_seconds) {
        (Some(id), Some(seconds)) => Some((parse_lease(&to_text(id)?)?, seconds)),
        (None, None) => None,
        _ => return Err("`lease` and `ttl_seconds` must be given together".to_owned()),
    };
    Ok(Record { lease, ..Record::new(key, value) })
}

fn chosen(
    entry: &str,
    members: &Members<'_>,
    key: &str,
    value: Option<&str>,
) -> Result<Record, String> {
    let field = |name| members.get(name).ok_or_else(|| format!("{} is missing", quoted(name)));
    let value = value.map_or_else(|| json::parse(entry), field)?;
    Ok(Record::new(key_text(field(key)?)?, to_text(value)?))
}

fn pair(entry: &str) -> Result<Record, String> {
    match json::parse::<Vec<&RawValue>>(entry)?[..] {
        [key, value] => Ok(Record::new(key_text(key)?, to_text(value)?)),
        _ => Err("it is not a pair of a key and a value".to_owned()),
    }
}

fn key_text(key: &RawValue) -> Result<String, String> {
    match key.get().starts_with(['[', '{']) {
        true => Err("the key is an object or a list".to_owned()),
        false => to_text(key),
    }
}

pub fn decode(field: &str, base64: &str) -> Result<Bytes, String> {
    let bytes = from_base64(base64).map_err(|why| format!("`{field}` is not valid base64: {why}"));
    bytes.map(Bytes::from)
}
