//! JSON documents: an object from key to value, or a list of records or pairs.
//!
//! ```text
//! object   {"a": "1", "b": 2}
//! records  [{"key": "a", "value": "1"}, {"key": "b", "value": 2}]
//! pairs    [["a", "1"], ["b", 2]]
//! ```
//!
//! Only its end shows that an object is alone in its file, and not the first of many records. So a
//! document is read whole, and damaged JSON writes nothing.

use std::io::{self, Read};

use super::ambiguity::Ambiguity;
use super::columns::{Column, Columns, is_key_name, is_value_name, quoted};
use super::json_text::Json;
use super::lines::{self, FIELDS};
use super::options::{InputFormat, ReadingOptions};
use super::record::{ImportRecord, Item, Place, Sink};

const MAX_DOCUMENT_BYTES: u64 = 64 << 20;

const CHOOSE_OR_OBJECT: &str = "choose with --key-column and --value-column, or make each name a \
                                key with --format object";

const UNWRAP: &str = "select the list with a tool such as jq, or store it as one value with \
                      --format object";

/// Passes one item for each member or element of the document to `sink`.
pub fn read(input: impl Read, options: &ReadingOptions, sink: Sink<'_>) -> io::Result<()> {
    let text = read_whole(input)?;
    let values = Json::parse_all(&text).map_err(explain)?;
    let mut first_two = values.clone();
    let only_object = first_two.next().filter(|it| it.is_object() && first_two.next().is_none());
    let has_selectors = options.selectors().next().is_some();
    match only_object {
        Some(object) if options.format == Some(InputFormat::Object) => read_object(object, sink),
        None if options.format == Some(InputFormat::Object) => {
            Err(io::Error::other("it is not one JSON object"))
        }
        Some(object) if !has_selectors && !has_record_field(object) => {
            refuse_wrapped_records(object)?;
            read_object(object, sink)
        }
        _ => {
            // Outside a list, records may follow each other, as jq prints them.
            let entries = values.flat_map(|it| it.elements().chain((!it.is_list()).then_some(it)));
            let mut entries = entries.peekable();
            let fields = match entries.peek().filter(|first| first.is_object()) {
                Some(first) => Fields::of(*first, options).map_err(|ambiguity| Ambiguity {
                    remedy: only_object.map_or(ambiguity.remedy, |_| CHOOSE_OR_OBJECT),
                    ..ambiguity
                })?,
                None => Fields::Standard,
            };
            pass_on(entries.map(|entry| fields.record(entry)), sink)
        }
    }
}

fn read_whole(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if input.take(MAX_DOCUMENT_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_DOCUMENT_BYTES {
        return Err(io::Error::other(format!(
            "a JSON object or list may have at most {} MiB; JSON Lines and CSV may have any size",
            MAX_DOCUMENT_BYTES >> 20
        )));
    }
    Ok(kvraft_text::decode(&bytes)?)
}

fn explain(error: serde_json::Error) -> io::Error {
    match error.is_eof() {
        true => io::Error::other(format!("its JSON is cut off in line {}", error.line())),
        false => io::Error::other(format!("it is not valid JSON: {error}")),
    }
}

fn pass_on(
    records: impl Iterator<Item = Result<ImportRecord, String>>,
    sink: Sink<'_>,
) -> io::Result<()> {
    let places = (1..).map(Place::Record);
    places.zip(records).try_for_each(|(place, record)| sink(Item::new(place, record)))
}

fn read_object(object: Json<'_>, sink: Sink<'_>) -> io::Result<()> {
    pass_on(object.members().map(|(key, value)| pair(key, value)), sink)?;
    match object.members().filter(|(_, value)| value.is_nested()).count() {
        0 => Ok(()),
        nested => sink(Item::Warning(format!(
            "values that are objects or lists, and are stored as JSON text: {nested}"
        ))),
    }
}

/// The user of `{"items": [RECORD, …]}` hardly wants one key with the name `items`.
fn refuse_wrapped_records(object: Json<'_>) -> Result<(), Ambiguity> {
    let is_from_kvctl = object.members().any(|(name, _)| label(name) == "schema_version");
    let has_records = |(name, value): &(Json<'_>, Json<'_>)| match value.elements().next() {
        Some(first) => has_record_field(first),
        None => is_from_kvctl && label(*name) == "items",
    };
    let Some((name, _)) = object.members().find(has_records) else {
        return Ok(());
    };
    let problem = format!("its member {} is a list of records", quoted(&label(name)));
    Err(Ambiguity { problem, remedy: UNWRAP })
}

fn has_record_field(object: Json<'_>) -> bool {
    object.members().any(|(name, _)| FIELDS.contains(&&*label(name)))
}

fn label(name: Json<'_>) -> String {
    name.to_text().unwrap_or_default()
}

fn pair(key: Json<'_>, value: Json<'_>) -> Result<ImportRecord, String> {
    if key.is_nested() {
        return Err(lines::NESTED_KEY.to_owned());
    }
    let key = key.to_text()?;
    let value = value.to_text().map_err(|why| format!("key {}: {why}", quoted(&key)))?;
    ImportRecord::without_lease(key.into(), value.into())
}

/// Fields of the records in a list.
enum Fields {
    /// Those of JSON Lines.
    Standard,
    Chosen {
        key: String,
        /// `None` stores the whole record.
        value: Option<String>,
    },
}

impl Fields {
    /// Other fields beside the key and the value need an option. They may belong to a format whose
    /// values are in base64, such as the answers of Consul's HTTP API.
    fn of(first: Json<'_>, options: &ReadingOptions) -> Result<Fields, Ambiguity> {
        let names = Vec::from_iter(first.members().map(|(name, _)| label(name)));
        let has_selectors = options.selectors().next().is_some();
        if !has_selectors && names.iter().all(|name| FIELDS.contains(&name.as_str())) {
            return Ok(Fields::Standard);
        }
        let filled =
            names.iter().cloned().enumerate().map(|(index, label)| Column { index, label });
        let columns = Columns { filled: filled.collect(), count: names.len(), are_named: true };
        let choice = columns.choose(options)?;
        let key = names[choice.key].clone();
        let value = choice.value.map(|index| names[index].clone());
        let is_obvious =
            names.len() == 2 && is_key_name(&key) && value.as_deref().is_some_and(is_value_name);
        if has_selectors || is_obvious {
            Ok(Fields::Chosen { key, value })
        } else {
            Err(columns.unclear())
        }
    }

    fn record(&self, entry: Json<'_>) -> Result<ImportRecord, String> {
        if !entry.is_object() {
            return match Vec::from_iter(entry.elements().take(3))[..] {
                [key, value] => pair(key, value),
                _ => Err("it is neither a record nor a pair of a key and a value".to_owned()),
            };
        }
        let field = |wanted: &str| {
            let found = entry.members().find(|(name, _)| label(*name) == wanted);
            found.map(|(_, value)| value).ok_or_else(|| format!("missing field {}", quoted(wanted)))
        };
        match self {
            Fields::Chosen { key, value } => {
                pair(field(key)?, value.as_deref().map_or(Ok(entry), field)?)
            }
            Fields::Standard => lines::record(entry),
        }
    }
}
