//! Layout of a table: its title, its header, and the columns of the key and the value.
//!
//! A row with usual names, such as `key,value` or `Name,Data`, is the header, and the rows above it
//! are a title. Nothing tells `country,capital` from a record such as `colour,blue`. Such a first
//! row is loaded with a warning. If it has one usual name, or differs in kind from all rows below
//! it, the user must decide.

use std::collections::BTreeSet;

use bytes::Bytes;
use csv::ByteRecord;
use serde_json::Value;

use super::rows::{MISQUOTED, Row};
use crate::storage::import::ambiguity::Ambiguity;
use crate::storage::import::columns::{
    Choice, Column, Columns, is_key_name, is_value_name, quoted, same_name,
};
use crate::storage::import::options::{ReadingOptions, Selector};
use crate::storage::import::record::ImportRecord;

/// Maximum number of rows in a title, without the empty ones.
const MAX_TITLE_ROWS: usize = 10;

pub struct Layout {
    /// Line of the first row after the title.
    first_line: u64,
    header: Option<ByteRecord>,
    pub header_line: Option<u64>,
    choice: Choice,
    /// Number of columns that may have text. More text shows a value that lacks its quotes.
    width: usize,
    /// True if a space follows each delimiter, as in a table that was typed by hand.
    is_spaced: bool,
    pub warnings: Vec<String>,
}

/// Returns the index of the row that has the names of the options, or else usual names.
pub fn find_header(rows: &[Row], options: &ReadingOptions) -> Option<usize> {
    let names = Vec::from_iter(options.selectors().filter_map(|selector| match selector {
        Selector::Name(name) => Some(name),
        Selector::Number(_) => None,
    }));
    let is_header = |row: &Row| {
        let has =
            |is_wanted: &dyn Fn(&str) -> bool| row.filled().any(|it| is_wanted(&row.label(it)));
        match names.is_empty() {
            true => has(&is_key_name) && has(&is_value_name),
            false => has_pair(row) && names.iter().any(|name| has(&|it| same_name(it, name))),
        }
    };
    rows.iter().take(MAX_TITLE_ROWS + 1).position(is_header).filter(|_| !options.no_header)
}

impl Layout {
    /// `rows` are the first rows of the table, at least one.
    pub fn of(rows: &[Row], options: &ReadingOptions) -> Result<Layout, Ambiguity> {
        let declared = || rows.iter().position(has_pair).filter(|_| options.header);
        let header = find_header(rows, options).or_else(declared);
        let (title, body) = rows.split_at(header.unwrap_or_else(|| title_length(rows, options)));
        let first = &body[0];
        let columns = columns(if header.is_some() { &body[..1] } else { body }, header.is_some());
        let choice = columns.choose(options)?;

        let mut warnings = Vec::new();
        // Above a header, a row with one cell cannot be mistaken for a record.
        if let Some(row) = title.iter().find(|row| header.is_none() || has_pair(row)) {
            warnings.push(format!(
                "the lines before line {}, such as {}, are skipped as a title; --no-header loads \
                 every line",
                first.line,
                quoted(&row.label(row.filled().next().unwrap_or_default())),
            ));
        }
        if header.is_none() && !options.no_header {
            warnings.extend(check_first_record(body, choice)?);
        }
        let last_filled = columns.filled.last().map_or(0, |column| column.index);
        Ok(Layout {
            first_line: first.line,
            header: header.map(|_| first.cells.clone()),
            header_line: header.map(|_| first.line),
            choice,
            width: if options.value_column.is_some() { usize::MAX } else { last_filled + 1 },
            is_spaced: header.is_some() && first.cells[last_filled].starts_with(b" "),
            warnings,
        })
    }

    /// False for the title and the header, which recurs in files that were joined.
    pub fn has_record_in(&self, row: &Row) -> bool {
        row.line >= self.first_line && self.header.as_ref() != Some(&row.cells)
    }

    pub fn record(&self, row: &Row) -> Result<ImportRecord, String> {
        if row.is_misquoted {
            return Err(MISQUOTED.to_owned());
        }
        if let Some(extra) = row.filled().find(|index| *index >= self.width) {
            return Err(format!(
                "it has text in column {}, after the last column; put a value that contains the \
                 delimiter in double quotes",
                extra + 1
            ));
        }
        let cell = |index: usize| match row.cells.get(index) {
            Some(cell) => Ok(Bytes::copy_from_slice(self.content(cell))),
            None => Err(format!("it ends before column {}", index + 1)),
        };
        let value = self.choice.value.map_or_else(|| Ok(self.as_json(row).into()), cell);
        ImportRecord::without_lease(cell(self.choice.key)?, value?)
    }

    fn content<'c>(&self, cell: &'c [u8]) -> &'c [u8] {
        if self.is_spaced { cell.trim_ascii() } else { cell }
    }

    /// Returns an object, or a list if the columns have no names. Every cell is a string, because
    /// `007` may be a code.
    fn as_json(&self, row: &Row) -> String {
        let string = |cell| Value::from(String::from_utf8_lossy(self.content(cell))).to_string();
        let cells = row.cells.iter().take(self.width).map(string);
        let Some(header) = &self.header else {
            return format!("[{}]", Vec::from_iter(cells).join(","));
        };
        let members = header.iter().map(string).zip(cells).map(|(name, cell)| name + ":" + &cell);
        format!("{{{}}}", Vec::from_iter(members).join(","))
    }
}

fn has_pair(row: &Row) -> bool {
    row.filled().nth(1).is_some()
}

/// Returns the number of rows in the title of a table without a header.
fn title_length(rows: &[Row], options: &ReadingOptions) -> usize {
    // A spreadsheet pads a title with empty cells. Only its spaces tell it from a key whose value
    // is empty.
    let is_title = |row: &Row| {
        !has_pair(row)
            && (row.cells.len() == 1 || row.filled().any(|it| row.label(it).contains(' ')))
    };
    let length = rows.iter().take(MAX_TITLE_ROWS + 1).position(|row| !is_title(row));
    length.filter(|_| !options.no_header).unwrap_or(0)
}

/// Returns the columns that have text in any of `rows`, with the labels of the first.
fn columns(rows: &[Row], are_named: bool) -> Columns {
    let indices = BTreeSet::from_iter(rows.iter().flat_map(Row::filled));
    let column = |index| Column { index, label: rows[0].label(index).into_owned() };
    let count = rows.iter().map(|row| row.cells.len()).max().unwrap_or_default();
    Columns { filled: indices.into_iter().map(column).collect(), count, are_named }
}

/// Fails if the first of `rows` is probably a header, and returns a warning if it may be one.
fn check_first_record(rows: &[Row], choice: Choice) -> Result<Option<String>, Ambiguity> {
    let [first, others @ ..] = rows else { return Ok(None) };
    let key = first.label(choice.key);
    let value_column = choice.value.unwrap_or(usize::from(choice.key == 0));
    let value = first.label(value_column);
    let all_below = |column, is_so: fn(&str) -> bool| {
        others.len() > 1 && others.iter().all(|row| is_so(&row.label(column)))
    };
    let is_no_name = |label: &str| !could_be_name(label);
    let is_usual = |label: &str| is_key_name(label) || is_value_name(label);
    let are_names = could_be_name(&key) && could_be_name(&value);
    let are_words = !is_number(&key) && !is_number(&value);
    let stands_out = is_usual(&key)
        || is_usual(&value)
        || all_below(choice.key, is_no_name)
        || all_below(value_column, is_no_name);
    let subject = format!("line {} with {} and {}", first.line, quoted(&key), quoted(&value));
    if are_names && stands_out || are_words && all_below(choice.key, is_number) {
        return Err(Ambiguity {
            problem: format!("{subject} may be a header or a record"),
            remedy: "choose with --header or --no-header",
        });
    }
    let is_doubtful =
        are_names && !others.is_empty() || are_words && all_below(value_column, is_number);
    Ok(is_doubtful
        .then(|| format!("{subject} is loaded as a record; if it is a header, add --header")))
}

fn is_number(label: &str) -> bool {
    !label.is_empty() && label.chars().all(|c| c.is_ascii_digit() || "-.,".contains(c))
}

fn could_be_name(label: &str) -> bool {
    let is_usual = |character: char| character.is_alphabetic() || " _-()".contains(character);
    label.starts_with(char::is_alphabetic) && label.chars().all(is_usual)
}
