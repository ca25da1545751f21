//! JSON documents in any layout.
//!
//! ```text
//! object   {"a": "1", "b": 2}
//! records  [{"key": "a", "value": "1"}, {"key": "b", "value": 2}]
//! pairs    [["a", "1"], ["b", 2]]
//! ```
//!
//! Lists may follow each other, and so may records, as jq prints them.

use std::io::Read;

use serde::de::{Deserialize, DeserializeSeed};
use serde_json::value::RawValue;

use super::collector::Collector;
use super::entries::{self, Entries};
use super::json::{self, Members, to_text};
use super::options::InputFormat;
use super::record::{Record, quoted};
use crate::failure::Failure;

/// True if `head` begins a list of records or pairs, and not a section of an INI file.
pub fn begins_list(head: &str) -> bool {
    let contents = head.trim_start().strip_prefix('[');
    contents.is_some_and(|contents| contents.trim_start().starts_with(['{', '[', ']']))
}

pub fn read_lists(text: impl Read, sink: &mut Collector<'_>) -> Result<String, Failure> {
    let mut entries = Entries::default();
    let add = &mut |entry: &RawValue| entries.add(sink.next_place(), entry.get(), sink);
    json::read_values(text, add, |parser, elements| elements.deserialize(parser))?;
    entries.finish(sink).map(|()| "a JSON list".to_owned())
}

/// Reads one object from key to value, or else records.
pub fn read_objects(text: impl Read, sink: &mut Collector<'_>) -> Result<String, Failure> {
    let is_chosen = sink.options.format == Some(InputFormat::Object);
    let mut entries = Entries::default();
    // Only the end of the input shows that an object is not the first of many records.
    let mut first: Option<Box<RawValue>> = None;
    let mut count = 0;
    let add = &mut |object: &RawValue| {
        count += 1;
        if count == 1 {
            first = Some(object.to_owned());
            return Ok(());
        }
        if is_chosen {
            return Err(Failure::failed("it is not one JSON object"));
        }
        let first = first.take();
        let mut records = first.as_deref().into_iter().chain([object]);
        records.try_for_each(|record| entries.add(sink.next_place(), record.get(), sink))
    };
    json::read_values(text, add, |parser, elements| {
        elements.add(&Box::<RawValue>::deserialize(parser)?)
    })?;
    if let Some(object) = first {
        let members = json::parse(object.get()).map_err(Failure::failed)?;
        if is_chosen || !(sink.options.has_columns() || entries::is_record(&members)) {
            return read_members(&members, is_chosen, sink).map(|()| "a JSON object".to_owned());
        }
        entries.add(sink.next_place(), object.get(), sink)?;
    }
    entries.finish(sink).map(|()| "JSON records".to_owned())
}

fn read_members(
    members: &Members<'_>,
    is_chosen: bool,
    sink: &mut Collector<'_>,
) -> Result<(), Failure> {
    // The user of `{"items": [RECORD, …]}` hardly wants one key with the name `items`.
    let is_from_kvctl = members.get("schema_version").is_some();
    for (name, value) in &members.0 {
        let has_records = value.get().starts_with('[')
            && json::parse::<Vec<Members<'_>>>(value.get())
                .is_ok_and(|list| list.first().map_or(is_from_kvctl, entries::is_record));
        if has_records && !is_chosen {
            return Err(Failure::usage(format!(
                "its member {} is a list of records",
                quoted(name)
            ))
            .next("to load those records, select the list with a tool such as jq")
            .next("to store the list as one value, use --format object"));
        }
        let value = to_text(value).map_err(|why| format!("key {}: {why}", quoted(name)));
        sink.add(sink.next_place(), value.map(|value| Record::new(name.clone(), value)))?;
    }
    Ok(())
}
