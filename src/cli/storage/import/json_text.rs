//! Parts of a JSON text, as they are written.
//!
//! `serde_json::Value` would round a long number, turn `1.10` into `1.1`, and sort the members of
//! an object. A stored value must not differ from the file, so serde only finds where values end.

use serde::de::IgnoredAny;
use serde_json::Deserializer;

/// Text of one valid JSON value.
#[derive(Clone, Copy)]
pub struct Json<'t>(&'t str);

impl<'t> Json<'t> {
    /// Checks all of `text`, and returns the values that follow each other in it.
    pub fn parse_all(text: &'t str) -> serde_json::Result<impl Iterator<Item = Json<'t>> + Clone> {
        Deserializer::from_str(text).into_iter::<IgnoredAny>().try_for_each(|it| it.map(drop))?;
        Ok(Values(text))
    }

    /// Checks that `text` is one value.
    pub fn parse(text: &'t str) -> serde_json::Result<Json<'t>> {
        serde_json::from_str::<IgnoredAny>(text).map(|_| Json(text.trim_ascii()))
    }

    pub fn non_null(self) -> Option<Json<'t>> {
        (self.0 != "null").then_some(self)
    }

    pub fn is_nested(self) -> bool {
        self.is_list() || self.is_object()
    }

    pub fn as_str(self) -> &'t str {
        self.0
    }

    pub fn is_list(self) -> bool {
        self.0.starts_with('[')
    }

    pub fn is_object(self) -> bool {
        self.0.starts_with('{')
    }

    /// Returns the elements of a list. Any other value has none.
    pub fn elements(self) -> impl Iterator<Item = Json<'t>> {
        Values(self.0.strip_prefix('[').unwrap_or_default())
    }

    /// Returns the names and values of an object. Any other value has none.
    pub fn members(self) -> impl Iterator<Item = (Json<'t>, Json<'t>)> {
        let mut values = Values(self.0.strip_prefix('{').unwrap_or_default());
        std::iter::from_fn(move || values.next().zip(values.next()))
    }

    /// Returns the text to store: the contents of a string, or else the JSON without its layout.
    pub fn to_text(self) -> Result<String, String> {
        match self.0 {
            "null" => Err("null cannot be stored: write \"\" for an empty value".to_owned()),
            string if string.starts_with('"') => serde_json::from_str(string)
                .map_err(|_| "a `\\u` escape is only half of a character".to_owned()),
            other => Ok(without_layout(other)),
        }
    }
}

/// Values in valid JSON, up to the bracket that closes their list or object.
#[derive(Clone)]
struct Values<'t>(&'t str);

impl<'t> Iterator for Values<'t> {
    type Item = Json<'t>;

    fn next(&mut self) -> Option<Json<'t>> {
        let text = self.0.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        if text.starts_with([']', '}']) {
            return None;
        }
        let mut stream = Deserializer::from_str(text).into_iter::<IgnoredAny>();
        stream.next()?.ok()?;
        let (value, rest) = text.split_at(stream.byte_offset());
        self.0 = rest;
        Some(Json(value))
    }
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
