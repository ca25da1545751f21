//! Tables as spreadsheets save them: CSV and TSV.
//!
//! The first rows show the [delimiter] and the [layout]. If either is in doubt, the import ends
//! before its first record. The rows are then read as a stream.

mod delimiter;
mod layout;
mod lookalikes;
mod rows;

use std::io::{self, Read};

use super::columns::quoted;
use super::options::ReadingOptions;
use super::record::{Item, Place, Sink};
use layout::Layout;
use rows::{Dialect, Rows};

/// True if the text that begins with `sample` has columns.
pub fn is_table(sample: &[u8], options: &ReadingOptions) -> bool {
    !matches!(delimiter::find(sample, options), Ok(None))
}

/// Passes one item for each record to `sink`. `text` begins with `sample`.
pub fn read(
    sample: &[u8],
    text: impl Read,
    encoding: &str,
    options: &ReadingOptions,
    sink: Sink<'_>,
) -> io::Result<()> {
    let dialect = delimiter::find(sample, options)?.unwrap_or(Dialect::new(b','));
    let first_rows = rows::first(sample, dialect);
    let mut rows = Rows::new(text, dialect)?;
    if first_rows.is_empty() {
        return match rows.read()? {
            Some(row) => Err(io::Error::other(format!("no table begins before line {}", row.line))),
            None => Ok(()),
        };
    }
    let mut layout = Layout::of(&first_rows, options)?;
    let header = layout.header_line.map(|line| format!("header in line {line}"));
    if header.is_none() && options.delimiter.is_none() && options.format.is_none() {
        lookalikes::refuse(sample, dialect, &first_rows)?;
    }
    let header = header.as_deref().unwrap_or("no header");
    let delimiter = quoted(&char::from(dialect.delimiter).to_string());
    sink(Item::Reading(format!("{encoding}, delimiter {delimiter}, {header}")))?;
    layout.warnings.drain(..).map(Item::Warning).try_for_each(&mut *sink)?;
    while let Some(row) = rows.read()? {
        if layout.has_record_in(&row) {
            let place = Place::Line(row.line);
            sink(match &row.why_not_text {
                Some(why) => Item::NotText(place, why.clone()),
                None => Item::new(place, layout.record(&row)),
            })?;
        }
    }
    Ok(())
}
