//! Rows of a table, with their line numbers and defects.
//!
//! The `csv` crate accepts any text. It drops a misplaced quote, and a quote that is never closed
//! takes the rest of the file into one cell. Each row is therefore compared with its text.

use std::io::{self, Read};

use csv::StringRecord;

use crate::failure::Failure;
use crate::storage::import::read_error::unreadable;
use crate::storage::import::record::{MAX_TEXT_BYTES, quoted};

/// Number of rows that show the delimiter and the layout.
const FIRST_ROWS: usize = 1000;

pub const MISQUOTED: &str = "a cell begins with a quote, but does not end with one; write a quote \
                             inside a quoted cell twice";

/// Row with at least one cell that is not blank.
pub struct Row {
    /// Number of its first line.
    pub line: u64,
    pub cells: StringRecord,
    /// True for each cell that is in quotes.
    pub is_quoted: Vec<bool>,
    pub is_misquoted: bool,
}

impl Row {
    /// Returns the cells for comparisons and messages, never for a record.
    pub fn labels(&self) -> Vec<&str> {
        self.cells.iter().map(str::trim).collect()
    }

    /// Returns the indices of the cells that are not blank.
    pub fn filled(&self) -> impl Iterator<Item = usize> {
        (0..self.cells.len()).filter(|index| !self.cells[*index].trim().is_empty())
    }

    /// True if the row has text in several cells, which a title of one cell has not.
    pub fn is_wide(&self) -> bool {
        self.filled().nth(1).is_some()
    }

    pub fn has_stray_quote(&self) -> bool {
        self.cells.iter().zip(&self.is_quoted).any(|(cell, is_so)| !is_so && cell.contains('"'))
    }

    pub fn describe(&self) -> String {
        let cells = Vec::from_iter(self.filled().take(3).map(|index| quoted(&self.cells[index])));
        format!("line {} ({})", self.line, cells.join(", "))
    }
}

pub struct Rows<R> {
    parser: csv::Reader<Recorder<R>>,
    delimiter: u8,
    skipped_lines: u64,
    /// The parser counts only LF, and not at the start of a row.
    line: u64,
    is_after_return: bool,
}

impl<R: Read> Rows<R> {
    pub fn new(input: R, delimiter: u8, skipped_lines: u64) -> Rows<R> {
        let parser = csv::ReaderBuilder::new()
            .delimiter(delimiter)
            .has_headers(false)
            .flexible(true)
            .from_reader(Recorder { input, text: Vec::new(), start: 0 });
        Rows { parser, delimiter, skipped_lines, line: 1, is_after_return: false }
    }

    /// Returns the first rows. An error only ends them: the import meets it again.
    pub fn first(mut self) -> Vec<Row> {
        std::iter::from_fn(|| self.read().ok()?).take(FIRST_ROWS).collect()
    }

    /// Returns the next row that is not empty.
    pub fn read(&mut self) -> Result<Option<Row>, Failure> {
        loop {
            let start = self.parser.position().byte();
            let mut cells = StringRecord::new();
            match self.parser.read_record(&mut cells).map_err(csv::Error::into_kind) {
                Ok(true) => {}
                Ok(false) => return Ok(None),
                Err(csv::ErrorKind::Io(error)) => return Err(unreadable(error)),
                Err(_) => return Err(Failure::failed(format!("line {} is no row", self.line))),
            }
            let length = (self.parser.position().byte() - start) as usize;
            let whole = self.parser.get_mut().take_text(length);
            let text = whole.trim_start_matches(['\r', '\n']);
            self.count_lines(&whole[..whole.len() - text.len()]);
            let line = self.line;
            self.count_lines(text);
            let row = match text.strip_prefix('\u{feff}') {
                // Each of several joined files begins with a byte-order mark.
                Some(_) => {
                    let text = text.trim_start_matches('\u{feff}').as_bytes();
                    Rows::new(text, self.delimiter, 0).read()?.map(|row| Row { line, ..row })
                }
                None => Some(compare(line, cells, text)?),
            };
            let is_wanted = |row: &Row| row.filled().next().is_some() || row.is_misquoted;
            if line > self.skipped_lines && row.as_ref().is_some_and(is_wanted) {
                return Ok(row);
            }
        }
    }

    fn count_lines(&mut self, text: &str) {
        for byte in text.bytes() {
            self.line += u64::from(byte == b'\r' || byte == b'\n' && !self.is_after_return);
            self.is_after_return = byte == b'\r';
        }
    }
}

/// Checks that each cell is in `text` either as it is, or quoted as RFC 4180 demands.
fn compare(line: u64, cells: StringRecord, text: &str) -> Result<Row, Failure> {
    let mut is_quoted = Vec::new();
    let end = cells.iter().try_fold(text, |text, cell| {
        is_quoted.push(text.starts_with('"'));
        let rest = match text.strip_prefix('"') {
            Some(inner) => inner.strip_prefix(&cell.replace('"', "\"\""))?.strip_prefix('"'),
            None => text.strip_prefix(cell),
        };
        // A delimiter or a line break follows the cell.
        Some(rest?.get(1..).unwrap_or_default())
    });
    if end.is_none() && text.trim_end().contains(['\r', '\n']) {
        // The cell has taken other rows with it, so it cannot be skipped as one bad line.
        return Err(Failure::failed(format!("line {line}: {MISQUOTED}")));
    }
    is_quoted.resize(cells.len(), false);
    Ok(Row { line, cells, is_quoted, is_misquoted: end.is_none() })
}

/// Reader that keeps the text since the end of the last row, and fails if a row does not end.
struct Recorder<R> {
    input: R,
    text: Vec<u8>,
    /// Position in `text` at which the last row has ended.
    start: usize,
}

impl<R> Recorder<R> {
    fn take_text(&mut self, length: usize) -> String {
        self.start += length;
        String::from_utf8_lossy(&self.text[self.start - length..self.start]).into_owned()
    }
}

impl<R: Read> Read for Recorder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.text.drain(..std::mem::take(&mut self.start));
        if self.text.len() as u64 > MAX_TEXT_BYTES {
            let limit = MAX_TEXT_BYTES >> 20;
            return Err(io::Error::other(format!("a row is longer than {limit} MiB")));
        }
        let length = self.input.read(buffer)?;
        self.text.extend_from_slice(&buffer[..length]);
        Ok(length)
    }
}
