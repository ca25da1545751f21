//! Choice of the two columns that hold the key and the value. The fields of a JSON record count as
//! columns too.
//!
//! Among more than two columns, only an option or the names `key` and `value` decide. A wrong guess
//! would overwrite keys.

use super::ambiguity::Ambiguity;
use super::options::{ReadingOptions, Selector};
use crate::keys::key_encoding::printable;

const KEY_NAMES: [&str; 10] =
    ["key", "keys", "name", "id", "path", "setting", "option", "parameter", "property", "variable"];

const VALUE_NAMES: [&str; 5] = ["value", "values", "val", "data", "content"];

/// Maximum number of columns that a message names.
const MAX_LISTED: usize = 20;

/// Maximum number of characters that a message quotes from the input.
const MAX_QUOTED: usize = 40;

pub const CHOOSE: &str = "choose with --key-column and --value-column, by name or by number; \
                          with --key-column alone, each row is stored as JSON";

pub struct Column {
    /// Position, counted from 0.
    pub index: usize,
    /// Text of its first cell.
    pub label: String,
}

/// Indices of the chosen columns.
#[derive(Clone, Copy)]
pub struct Choice {
    pub key: usize,
    /// `None` stores the whole row as JSON.
    pub value: Option<usize>,
}

pub fn same_name(a: &str, b: &str) -> bool {
    a.trim().to_lowercase() == b.trim().to_lowercase()
}

pub fn is_key_name(text: &str) -> bool {
    KEY_NAMES.iter().any(|name| text.trim().eq_ignore_ascii_case(name))
}

pub fn is_value_name(text: &str) -> bool {
    VALUE_NAMES.iter().any(|name| text.trim().eq_ignore_ascii_case(name))
}

/// Columns of an input.
pub struct Columns {
    /// The columns that are not empty.
    pub filled: Vec<Column>,
    /// Number of all columns.
    pub count: usize,
    /// True if the labels are names, and not the first record.
    pub are_named: bool,
}

impl Columns {
    pub fn choose(&self, options: &ReadingOptions) -> Result<Choice, Ambiguity> {
        let key = self.select(options.key_column.as_ref())?;
        let value = self.select(options.value_column.as_ref())?;
        // A name must not compete with an option for the same column.
        let key = key.or(self.only_one_named("key").filter(|it| Some(*it) != value));
        let value = value.or(self.only_one_named("value").filter(|it| Some(*it) != key));
        match (key, value, &self.filled[..]) {
            (Some(key), Some(value), _) if key == value => {
                Err(self.ambiguity("the key and the value need different columns"))
            }
            (Some(key), Some(value), _) => Ok(Choice { key, value: Some(value) }),
            (_, _, [first, second]) => {
                let is_reversed = match (key, value) {
                    (None, None) => self.are_named && is_value_name(&first.label),
                    _ => key == Some(second.index) || value == Some(first.index),
                };
                let (left, right) = if is_reversed { (second, first) } else { (first, second) };
                Ok(Choice { key: key.unwrap_or(left.index), value: value.or(Some(right.index)) })
            }
            (_, _, [] | [_]) => Err(self.ambiguity("a key and a value need two columns")),
            (Some(key), None, _) if options.key_column.is_some() => Ok(Choice { key, value: None }),
            _ => Err(self.unclear()),
        }
    }

    pub fn unclear(&self) -> Ambiguity {
        self.ambiguity("it is unclear which columns hold the key and the value")
    }

    fn select(&self, selector: Option<&Selector>) -> Result<Option<usize>, Ambiguity> {
        let Some(selector) = selector else { return Ok(None) };
        let index = match selector {
            Selector::Number(number) => Some(number - 1).filter(|index| *index < self.count),
            Selector::Name(name) => self.only_one_named(name),
        };
        let missing = || self.ambiguity(&format!("no single column is {selector}"));
        index.map(Some).ok_or_else(missing)
    }

    fn only_one_named(&self, name: &str) -> Option<usize> {
        let mut named =
            self.filled.iter().filter(|it| self.are_named && same_name(&it.label, name));
        named.next().filter(|_| named.next().is_none()).map(|column| column.index)
    }

    fn ambiguity(&self, problem: &str) -> Ambiguity {
        let describe = |it: &Column| format!("{} {}", it.index + 1, quoted(&it.label));
        let mut listed = Vec::from_iter(self.filled.iter().take(MAX_LISTED).map(describe));
        if self.filled.len() > MAX_LISTED {
            listed.push(format!("and {} more", self.filled.len() - MAX_LISTED));
        }
        Ambiguity { problem: format!("{problem}; it has {}", listed.join(", ")), remedy: CHOOSE }
    }
}

/// Returns the beginning of a text of the input, for a message.
pub fn quoted(text: &str) -> String {
    let end = text.char_indices().nth(MAX_QUOTED).map_or(text.len(), |(end, _)| end);
    let omission = if end < text.len() { "…" } else { "" };
    format!("`{}{omission}`", printable(&text.as_bytes()[..end]))
}
