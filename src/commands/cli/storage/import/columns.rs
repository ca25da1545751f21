//! Choice of the two columns that hold the key and the value. The fields of a JSON record count as
//! columns too.
//!
//! Among more than two columns, only an option or their names decide: `value`, and `key` or the
//! only other name for a key. A wrong guess would overwrite keys.

use super::options::{ReadingOptions, Selector};
use super::record::quoted;
use crate::failure::Failure;

const KEY_NAMES: [&str; 10] =
    ["key", "keys", "name", "id", "path", "setting", "option", "parameter", "property", "variable"];

/// Maximum number of columns that a message names.
const MAX_LISTED: usize = 20;

/// Indices of the chosen columns.
#[derive(Clone, Copy)]
pub struct Choice {
    pub key: usize,
    /// `None` stores the whole row as JSON.
    pub value: Option<usize>,
}

pub fn same_name(one: &str, other: &str) -> bool {
    one.trim().to_lowercase() == other.trim().to_lowercase()
}

pub fn is_key_name(text: &str) -> bool {
    KEY_NAMES.iter().any(|name| same_name(text, name))
}

/// Names such as `data` or `content` are left out, because they are common values too.
pub fn is_value_name(text: &str) -> bool {
    same_name(text, "value") || same_name(text, "values")
}

/// Chooses among the columns that have these `labels`, which `are_names` or else the first record.
pub fn choose(
    labels: &[&str],
    are_names: bool,
    options: &ReadingOptions,
) -> Result<Choice, Failure> {
    let only = |is_wanted: &dyn Fn(&str) -> bool| {
        let mut all = (0..labels.len()).filter(|index| is_wanted(labels[*index]));
        let first = all.next()?;
        (are_names && all.next().is_none()).then_some(first)
    };
    let named = |name: &str| only(&|label| same_name(label, name));
    let select = |selector: &Selector| match selector {
        Selector::Number(number) if *number <= labels.len() => Ok(number - 1),
        Selector::Number(number) => Err(ambiguity(labels, &format!("it has no column {number}"))),
        Selector::Name(name) => {
            named(name).ok_or_else(|| ambiguity(labels, &format!("no single column is `{name}`")))
        }
    };
    let key = options.key_column.as_ref().map(select).transpose()?;
    let value = options.value_column.as_ref().map(select).transpose()?;
    // A name must not compete with an option for the same column.
    let value = value.or(only(&is_value_name).filter(|index| Some(*index) != key));
    let usual_key = named("key").or(value.and(only(&is_key_name)));
    let key = key.or(usual_key.filter(|index| Some(*index) != value));
    let mut filled = Vec::from_iter((0..labels.len()).filter(|index| !labels[*index].is_empty()));
    if filled.len() < 2 && labels.len() == 2 {
        filled = vec![0, 1];
    }
    match (key, value, &filled[..]) {
        (Some(key), Some(value), _) if key == value => {
            Err(ambiguity(labels, "the key and the value need different columns"))
        }
        (Some(key), Some(value), _) => Ok(Choice { key, value: Some(value) }),
        (_, _, &[first, second]) => {
            let is_reversed = key == Some(second) || value == Some(first);
            let (left, right) = if is_reversed { (second, first) } else { (first, second) };
            Ok(Choice { key: key.unwrap_or(left), value: value.or(Some(right)) })
        }
        (Some(key), None, _) if options.key_column.is_some() => Ok(Choice { key, value: None }),
        _ => Err(unclear(labels)),
    }
}

pub fn unclear(labels: &[&str]) -> Failure {
    ambiguity(labels, "it is unclear which columns hold the key and the value")
}

fn ambiguity(labels: &[&str], problem: &str) -> Failure {
    let describe = |(number, label)| format!("{number} {}", quoted(label));
    let mut listed = Vec::from_iter((1..).zip(labels).take(MAX_LISTED).map(describe));
    if labels.len() > MAX_LISTED {
        listed.push(format!("and {} more", labels.len() - MAX_LISTED));
    }
    Failure::usage(format!("{problem}; it has {}", listed.join(", "))).next(
        "choose with --key-column and --value-column, by name or by number; with --key-column \
         alone, each row is stored as JSON",
    )
}
