//! Layout of a table: its title, its header, and the columns of the key and the value.
//!
//! Nothing tells the header `country,capital` from the record `colour,blue`, or either from the
//! title `Report,May`. So only three things need no option:
//!
//! - A header with usual names, such as `key,value`, or with those that the options name.
//! - A title of single cells above that header.
//! - A first record whose key has the form of the next one, as `app/a` and `app/b` have.

use serde_json::Value;

use super::rows::{MISQUOTED, Row};
use crate::failure::Failure;
use crate::storage::import::columns::{self, Choice, is_key_name, is_value_name, same_name};
use crate::storage::import::options::{DELIMITERS, ReadingOptions, Selector};
use crate::storage::import::record::{Record, quoted};

pub struct Layout<'a> {
    header: Option<&'a Row>,
    choice: Choice,
    /// Number of columns that may have text. More text shows a value that lacks its quotes.
    width: usize,
    /// True if empty cells may follow, as a spreadsheet adds them.
    may_be_padded: bool,
    /// Whether to remove the spaces around a cell. `None` if nothing decides that.
    trims: Option<bool>,
}

/// Returns the index of the row that has the names of the options, or else usual names.
pub fn find_header(rows: &[Row], options: &ReadingOptions) -> Option<usize> {
    let selectors = options.key_column.iter().chain(&options.value_column);
    let names = Vec::from_iter(selectors.filter_map(|selector| match selector {
        Selector::Name(name) => Some(name),
        Selector::Number(_) => None,
    }));
    let is_header = |row: &Row| match names.is_empty() {
        true => row.cells.iter().any(is_key_name) && row.cells.iter().any(is_value_name),
        false => names.iter().any(|name| row.cells.iter().any(|cell| same_name(cell, name))),
    };
    if options.no_header {
        None
    } else {
        rows.iter().position(|row| row.is_wide() && is_header(row))
    }
}

impl<'a> Layout<'a> {
    /// Returns the layout that the first `rows` of a table show, or `None` if there are none.
    pub fn of(
        rows: &'a [Row],
        delimiter: u8,
        options: &ReadingOptions,
    ) -> Result<Option<Layout<'a>>, Failure> {
        let Some(first) = rows.first() else { return Ok(None) };
        let first_wide = rows.iter().find(|row| row.is_wide()).unwrap_or(first);
        let header = choose_header(rows, first_wide, options)?;
        let model = header.unwrap_or(first_wide);
        let choice = columns::choose(&model.labels(), header.is_some(), options)
            .map_err(|failure| failure.with_context(format!("line {}", model.line)))?;
        if header.is_none() && !options.no_header && !begins_with_record(rows, choice.key) {
            return Err(unclear_row(first, first_wide));
        }
        let used = model.filled().chain([choice.key]).chain(choice.value).max().unwrap_or_default();
        // A space after each delimiter of the header shows a table that was typed by hand.
        let is_spaced = header.is_some_and(|header| header.cells[used].starts_with(' '));
        Ok(Some(Layout {
            header,
            choice,
            width: if options.value_column.is_some() { model.cells.len() } else { used + 1 },
            may_be_padded: DELIMITERS.contains(&delimiter),
            trims: (options.literal || options.trim || is_spaced).then_some(!options.literal),
        }))
    }

    pub fn describe_header(&self) -> String {
        self.header.map_or("no header".to_owned(), |row| format!("header in line {}", row.line))
    }

    /// False for the title and the header, which recurs in files that were joined.
    pub fn has_record_in(&self, row: &Row) -> bool {
        self.header.is_none_or(|header| {
            let is_same = |(cell, name): (&str, &str)| cell.eq_ignore_ascii_case(name);
            let is_repeated = row.is_wide() && row.cells.iter().zip(&header.cells).all(is_same);
            row.line > header.line && !is_repeated
        })
    }

    /// Fails for spaces that may be a part of the data, or of the layout.
    pub fn check_spaces(&self, row: &Row) -> Result<(), Failure> {
        let Choice { key, value } = self.choice;
        let is_stored = |index: usize| index == key || value.is_none_or(|value| index == value);
        let mut cells = row.cells.iter().enumerate().take(self.width);
        let spaced = cells.find(|&(index, cell)| {
            is_stored(index) && !row.is_quoted[index] && cell.trim_ascii() != cell
        });
        let (Some((_, cell)), None) = (spaced, self.trims) else { return Ok(()) };
        Err(Failure::usage(format!("line {}: {} has spaces around it", row.line, quoted(cell)))
            .next("to remove the spaces around all cells without quotes, add --trim")
            .next("to store the spaces, add --literal"))
    }

    pub fn record(&self, row: &Row) -> Result<Record, String> {
        if row.is_misquoted {
            return Err(MISQUOTED.to_owned());
        }
        let has_more_cells = row.cells.len() > self.width && !self.may_be_padded;
        if has_more_cells || row.filled().any(|index| index >= self.width) {
            return Err(format!(
                "it has more than {} columns; put a value that contains the delimiter in quotes",
                self.width
            ));
        }
        let value = match self.choice.value {
            Some(index) => self.cell(row, index)?.to_owned(),
            None => self.as_json(row)?,
        };
        Ok(Record::new(self.cell(row, self.choice.key)?.to_owned(), value))
    }

    fn cell<'r>(&self, row: &'r Row, index: usize) -> Result<&'r str, String> {
        let missing = || format!("{} has no column {}", quoted(row.labels().join(" ")), index + 1);
        let cell = row.cells.get(index).ok_or_else(missing)?;
        if self.trims != Some(true) || row.is_quoted[index] {
            return Ok(cell);
        }
        match cell.trim_ascii() {
            cell if cell.starts_with('"') => {
                Err("a quote must directly follow the delimiter".into())
            }
            cell => Ok(cell),
        }
    }

    /// Returns an object, or a list if the columns have no names. Every cell is a string, because
    /// `007` may be a code.
    fn as_json(&self, row: &Row) -> Result<String, String> {
        let part = |index| {
            let cell = Value::from(self.cell(row, index)?);
            Ok(match self.header {
                Some(header) => format!("{}:{cell}", Value::from(header.cells[index].trim())),
                None => cell.to_string(),
            })
        };
        let parts: Result<Vec<_>, String> =
            (0..self.width.min(row.cells.len())).map(part).collect();
        let parts = parts?.join(",");
        Ok(if self.header.is_some() { format!("{{{parts}}}") } else { format!("[{parts}]") })
    }
}

/// Returns the header, and fails if a row above it could be something else than a title.
fn choose_header<'a>(
    rows: &'a [Row],
    first_wide: &'a Row,
    options: &ReadingOptions,
) -> Result<Option<&'a Row>, Failure> {
    if options.header && options.skip_lines.is_some() {
        return Ok(rows.first());
    }
    let named = find_header(rows, options).map(|index| &rows[index]);
    let Some(header) = named.or(options.header.then_some(first_wide)) else { return Ok(None) };
    // A header such as `,capital` has only one cell too, but not in the table's first column.
    let is_title = |row: &Row| {
        !row.is_wide() && (named.is_some() || row.filled().next() == header.filled().next())
    };
    match rows.iter().take_while(|row| row.line < header.line).find(|row| !is_title(row)) {
        Some(row) => Err(unclear_row(row, header)),
        None => Ok(Some(header)),
    }
}

/// True if the first two keys are paths, or differ only in their digits.
fn begins_with_record(rows: &[Row], column: usize) -> bool {
    let keys = Vec::from_iter(rows.iter().take(2).map(|row| row.cells.get(column).unwrap_or("")));
    let letters = |key: &str| key.replace(|letter: char| letter.is_ascii_digit(), "");
    let is_path = |key: &&str| key.contains('/') && !key.trim().contains(' ');
    let is_numbered = |key: &&str| letters(key) != *key;
    let is_series = matches!(keys[..], [one, other] if letters(one) == letters(other));
    let are_paths = keys.iter().all(is_path) && !rows[0].cells.iter().any(is_value_name);
    rows[0].cells.len() > 1 && (are_paths || is_series && keys.iter().all(is_numbered))
}

/// Asks what `row` is. `candidate`, which may be the same row, is the most likely header.
fn unclear_row(row: &Row, candidate: &Row) -> Failure {
    let as_header = |row: &Row| {
        format!("if {} is the header, use --skip-lines {} --header", row.describe(), row.line - 1)
    };
    let failure =
        Failure::usage(format!("{} may be a title, a header or a record", row.describe()));
    let failure = match row.line {
        1 if candidate.line == 1 => failure.next("if it is the header, use --header"),
        _ if row.line == candidate.line || row.cells.len() == 1 => {
            failure.next(as_header(candidate))
        }
        _ => failure.next(as_header(candidate)).next(as_header(row)),
    };
    let title = row.line.max(candidate.line - 1);
    failure
        .next("if every row is a record, use --no-header")
        .next(format!("if the table begins after line {title}, use --skip-lines {title}"))
}
