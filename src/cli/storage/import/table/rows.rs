//! Rows of a table, with their line numbers and defects.
//!
//! The `csv` crate accepts any text. It drops a misplaced quote, and a quote that is never closed
//! takes the rest of the file into one cell. Each row is therefore compared with its text.

use std::borrow::Cow;
use std::io::{self, Read};

use csv::ByteRecord;

use crate::storage::import::record::MAX_RECORD_BYTES;
use kvraft_text::why_not_text;

/// Number of rows that show the delimiter and the layout.
const FIRST_ROWS: usize = 1000;

pub const MISQUOTED: &str = "a cell begins with a quote, but does not end with one; write a quote \
                             inside a quoted cell twice";

const MARK: &[u8] = "\u{feff}".as_bytes();

#[derive(Clone, Copy)]
pub struct Dialect {
    pub delimiter: u8,
    /// Length of the text that declares the delimiter, without its line break, or zero.
    pub declaration_bytes: usize,
}

impl Dialect {
    pub fn new(delimiter: u8) -> Dialect {
        Dialect { delimiter, declaration_bytes: 0 }
    }
}

/// Row with at least one cell that is not blank.
#[derive(Default)]
pub struct Row {
    /// Number of its first line.
    pub line: u64,
    pub cells: ByteRecord,
    pub is_misquoted: bool,
    /// True if a cell that is not quoted has a quote, which RFC 4180 forbids.
    pub has_bare_quote: bool,
    pub why_not_text: Option<String>,
}

impl Row {
    /// Returns the indices of the cells that are not blank.
    pub fn filled(&self) -> impl Iterator<Item = usize> {
        let cells = self.cells.iter().enumerate();
        cells.filter(|(_, cell)| !cell.trim_ascii().is_empty()).map(|(index, _)| index)
    }

    /// Returns a cell for comparisons and messages, never for a record.
    pub fn label(&self, index: usize) -> Cow<'_, str> {
        String::from_utf8_lossy(self.cells.get(index).unwrap_or_default().trim_ascii())
    }
}

/// Returns the first rows of `sample`. An error only ends them: the import meets it again.
pub fn first(sample: &[u8], dialect: Dialect) -> Vec<Row> {
    let Ok(mut rows) = Rows::new(sample, dialect) else { return Vec::new() };
    std::iter::from_fn(|| rows.read().ok()?).take(FIRST_ROWS).collect()
}

pub struct Rows<R> {
    parser: csv::Reader<Recorder<R>>,
    lines: LineCounter,
    delimiter: u8,
}

impl<R: Read> Rows<R> {
    pub fn new(mut input: R, dialect: Dialect) -> io::Result<Rows<R>> {
        let mut declaration = vec![0; dialect.declaration_bytes];
        input.read_exact(&mut declaration)?;
        let parser = csv::ReaderBuilder::new()
            .delimiter(dialect.delimiter)
            .has_headers(false)
            .flexible(true)
            .from_reader(Recorder { input, text: Vec::new() });
        let lines = LineCounter { line: 1, is_after_return: false };
        Ok(Rows { parser, lines, delimiter: dialect.delimiter })
    }

    /// Returns the next row that is not empty.
    pub fn read(&mut self) -> io::Result<Option<Row>> {
        loop {
            match self.read_any()? {
                Some(row) if row.filled().next().is_none() && !row.is_misquoted => {}
                row => return Ok(row),
            }
        }
    }

    fn read_any(&mut self) -> io::Result<Option<Row>> {
        let start = self.parser.position().byte();
        let mut cells = ByteRecord::new();
        let in_line = |error| io::Error::other(format!("line {}: {error}", self.lines.line));
        if !self.parser.read_byte_record(&mut cells).map_err(in_line)? {
            return Ok(None);
        }
        let length = (self.parser.position().byte() - start) as usize;
        let text = Vec::from_iter(self.parser.get_mut().text.drain(..length));
        let (blank_lines, text) =
            text.split_at(text.iter().take_while(|it| is_line_break(it)).count());
        self.lines.count(blank_lines);
        let line = self.lines.line;
        self.lines.count(text);
        if let Some(text) = text.strip_prefix(MARK).filter(|rest| !rest.starts_with(MARK)) {
            // Each of several joined files begins with a byte-order mark.
            let row = first(text, Dialect::new(self.delimiter)).pop().unwrap_or_default();
            return Ok(Some(Row { line, ..row }));
        }
        let is_misquoted = !is_written_as(&cells, text);
        if is_misquoted && text.trim_ascii_end().iter().any(is_line_break) {
            // The cell has taken other rows with it, so it cannot be skipped as one bad line.
            return Err(io::Error::other(format!("line {line}: {MISQUOTED}")));
        }
        let has_bare_quote = has_bare_quote(&cells, text);
        Ok(Some(Row {
            line,
            cells,
            is_misquoted,
            has_bare_quote,
            why_not_text: why_not_text(text),
        }))
    }
}

fn is_line_break(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// True if each cell is in `text` either as it is, or quoted as RFC 4180 demands.
fn is_written_as(cells: &ByteRecord, mut text: &[u8]) -> bool {
    cells.iter().all(|cell| {
        let rest = match text.strip_prefix(b"\"") {
            Some(quoted) => after_quoted(cell, quoted),
            None => text.strip_prefix(cell),
        };
        // A delimiter or a line break follows the cell.
        text = rest.and_then(|rest| rest.get(1..)).unwrap_or_default();
        rest.is_some()
    })
}

fn has_bare_quote(cells: &ByteRecord, mut text: &[u8]) -> bool {
    cells.iter().any(|cell| {
        let quoted = text.strip_prefix(b"\"").and_then(|quoted| after_quoted(cell, quoted));
        text = quoted.or(text.get(cell.len()..)).and_then(|rest| rest.get(1..)).unwrap_or_default();
        quoted.is_none() && cell.contains(&b'"')
    })
}

/// Returns the text after `cell` and its closing quote.
fn after_quoted<'t>(cell: &[u8], text: &'t [u8]) -> Option<&'t [u8]> {
    let rest = cell.split_inclusive(|byte| *byte == b'"').try_fold(text, |text, part| {
        let rest = text.strip_prefix(part)?;
        if part.ends_with(b"\"") { rest.strip_prefix(b"\"") } else { Some(rest) }
    })?;
    rest.strip_prefix(b"\"")
}

/// Counts lines that end with LF, CRLF or CR. The parser counts only LF, and not at a row's start.
struct LineCounter {
    line: u64,
    is_after_return: bool,
}

impl LineCounter {
    fn count(&mut self, text: &[u8]) {
        for &byte in text {
            self.line += u64::from(byte == b'\r' || byte == b'\n' && !self.is_after_return);
            self.is_after_return = byte == b'\r';
        }
    }
}

/// Reader that keeps the text since the end of the last row, and fails if a row does not end.
struct Recorder<R> {
    input: R,
    text: Vec<u8>,
}

impl<R: Read> Read for Recorder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.text.len() as u64 > MAX_RECORD_BYTES {
            let why = format!("the row is longer than {MAX_RECORD_BYTES} bytes");
            return Err(io::Error::other(why));
        }
        let length = self.input.read(buffer)?;
        self.text.extend_from_slice(&buffer[..length]);
        Ok(length)
    }
}
