//! JSON values as they are written, and lists of any length.
//!
//! `serde_json::Value` would round a long number, turn `1.10` into `1.1`, and sort the members of
//! an object. A stored value must not differ from the file, so the readers use raw values.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufReader, Read};

use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::de::IoRead;
use serde_json::value::RawValue;

use super::read_error::unreadable;
use super::record::MAX_TEXT_BYTES;
use crate::failure::Failure;

/// Returns the text to store: the contents of a string, or else the JSON without its layout.
pub fn to_text(json: &RawValue) -> Result<String, String> {
    match json.get() {
        "null" => Err("null cannot be stored: write \"\" for an empty value".to_owned()),
        string if string.starts_with('"') => parse(string),
        other => Ok(without_layout(other)),
    }
}

/// Parses a part of the input. The error omits the position, which would not be that in the file.
pub fn parse<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| {
        let position = format!(" at line {} column {}", error.line(), error.column());
        error.to_string().replace(&position, "")
    })
}

fn without_layout(json: &str) -> String {
    let mut is_in_string = false;
    let mut is_escaped = false;
    let is_kept = |character: &char| {
        is_in_string ^= *character == '"' && !is_escaped;
        is_escaped = *character == '\\' && !is_escaped;
        is_in_string || !character.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

/// Members of an object in their order, also those with a repeated name.
#[derive(Default)]
pub struct Members<'a>(pub Vec<(String, &'a RawValue)>);

impl<'a> Members<'a> {
    pub fn get(&self, wanted: &str) -> Option<&'a RawValue> {
        self.0.iter().find(|(name, _)| name == wanted).map(|(_, value)| *value)
    }
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(Members::default())
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Members<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Self, A::Error> {
        while let Some(member) = members.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

pub type Parser<'a> = serde_json::Deserializer<IoRead<BufReader<&'a mut dyn Read>>>;

/// Receiver of the elements of a list, one at a time.
pub struct Elements<'a> {
    add: &'a mut dyn FnMut(&RawValue) -> Result<(), Failure>,
    /// Bytes that were read since the end of the last element.
    pending_bytes: &'a Cell<u64>,
    /// Failure of `add`, which serde's errors cannot carry.
    failure: Option<Failure>,
}

/// Calls `read_value` for each of the values that follow each other in `text`. It passes the
/// elements in them to `add`.
pub fn read_values(
    text: impl Read,
    add: &mut dyn FnMut(&RawValue) -> Result<(), Failure>,
    mut read_value: impl FnMut(&mut Parser<'_>, &mut Elements<'_>) -> serde_json::Result<()>,
) -> Result<(), Failure> {
    let pending_bytes = &Cell::new(0);
    let mut text = LimitedReader { text, pending_bytes };
    let mut parser = serde_json::Deserializer::from_reader(BufReader::new(&mut text as _));
    let mut elements = Elements { add, pending_bytes, failure: None };
    let error = loop {
        match parser.end() {
            Ok(()) => return Ok(()),
            Err(error) if error.is_io() => break error,
            Err(_) => {}
        }
        if let Err(error) = read_value(&mut parser, &mut elements) {
            break error;
        }
    };
    Err(match elements.failure {
        Some(failure) => failure,
        None if error.is_io() => unreadable(error.into()),
        None if error.is_eof() => {
            Failure::failed(format!("its JSON is cut off in line {}", error.line()))
        }
        None if error.is_data() => Failure::failed(error.to_string()),
        None => Failure::failed(format!("it is not valid JSON: {error}")),
    })
}

impl Elements<'_> {
    pub fn add<E: de::Error>(&mut self, element: &RawValue) -> Result<(), E> {
        self.pending_bytes.set(0);
        self.failure = (self.add)(element).err();
        if self.failure.is_some() { Err(E::custom("the element is refused")) } else { Ok(()) }
    }
}

impl<'de> DeserializeSeed<'de> for &mut Elements<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for &mut Elements<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(element) = list.next_element::<Box<RawValue>>()? {
            self.add(&element)?;
        }
        Ok(())
    }
}

/// Reader that fails if an element does not end, which the parser would keep in memory.
struct LimitedReader<'a, R> {
    text: R,
    pending_bytes: &'a Cell<u64>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.pending_bytes.get() > MAX_TEXT_BYTES {
            let limit = MAX_TEXT_BYTES >> 20;
            let why = format!("a JSON object may have {limit} MiB; lists may have any size");
            return Err(io::Error::other(why));
        }
        let length = self.text.read(buffer)?;
        self.pending_bytes.update(|bytes| bytes + length as u64);
        Ok(length)
    }
}
