//! Recognition of the character between the columns.
//!
//! A spreadsheet uses a semicolon where the comma is the decimal mark, and then leaves commas
//! unquoted. So `a;1,5` has two readings, and only a header or the other rows can decide.

use super::layout::find_header;
use super::rows::{self, Dialect, Row};
use crate::storage::import::ambiguity::Ambiguity;
use crate::storage::import::options::ReadingOptions;

/// Candidates. A tab comes first, because cells rarely contain one.
const DELIMITERS: [u8; 3] = *b"\t;,";

/// Returns the dialect of the table that begins with `sample`, or `None` if it has no columns.
pub fn find(sample: &[u8], options: &ReadingOptions) -> Result<Option<Dialect>, Ambiguity> {
    let declared = declared(sample);
    if let Some(delimiter) = options.delimiter {
        return Ok(Some(Dialect { delimiter, ..declared.unwrap_or(Dialect::new(delimiter)) }));
    }
    if declared.is_some() {
        return Ok(declared);
    }
    let readings = DELIMITERS.map(|delimiter| rows::first(sample, Dialect::new(delimiter)));
    let with_header = DELIMITERS
        .into_iter()
        .zip(&readings)
        .filter_map(|(delimiter, rows)| Some((rows[find_header(rows, options)?].line, delimiter)));
    if let Some((_, delimiter)) = with_header.min() {
        return Ok(Some(Dialect::new(delimiter)));
    }
    // Quoted cells may have any delimiter in them. Split at that one, they break RFC 4180.
    let is_strict = |rows: &Vec<Row>| {
        support(rows) > 0 && !rows.iter().any(|row| row.has_bare_quote || row.is_misquoted)
    };
    let has_strict = readings.iter().any(is_strict);
    let votes = |rows: &Vec<Row>| if has_strict && !is_strict(rows) { 0 } else { support(rows) };
    let [tabs, semicolons, commas] = readings.each_ref().map(votes);
    let delimiter = match tabs.max(semicolons).max(commas) {
        0 => return Ok(None),
        most if most == tabs => b'\t',
        _ if semicolons > commas => b';',
        _ if commas > semicolons => b',',
        _ => {
            return Err(Ambiguity {
                problem: "its columns may be separated by commas or by semicolons".to_owned(),
                remedy: "choose with --delimiter , or --delimiter ';'",
            });
        }
    };
    Ok(Some(Dialect::new(delimiter)))
}

/// Reads Excel's declaration in the first line, such as `sep=;`.
fn declared(sample: &[u8]) -> Option<Dialect> {
    let line = sample.split(|byte| b"\r\n".contains(byte)).next()?;
    let unquoted = line.strip_prefix(b"\"").and_then(|it| it.strip_suffix(b"\"")).unwrap_or(line);
    let (name, delimiters) = unquoted.split_at_checked("sep=".len())?;
    // A spreadsheet that has saved the line as a row has added empty cells.
    let delimiter = *delimiters.first().filter(|it| delimiters.iter().all(|other| other == *it))?;
    name.eq_ignore_ascii_case(b"sep=")
        .then_some(Dialect { delimiter, declaration_bytes: line.len() })
}

/// Returns the number of rows with several cells, or zero if they are not the majority.
fn support(rows: &[Row]) -> usize {
    let split = rows.iter().filter(|row| row.cells.len() > 1 && !row.is_misquoted).count();
    if 2 * split > rows.len() { split } else { 0 }
}
