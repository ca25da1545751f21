//! Tables as spreadsheets save them: CSV and TSV.
//!
//! The first rows show the [delimiter] and the [layout]. If either is in doubt, the import ends
//! before its first record. The rows are then read as a stream.

mod delimiter;
mod layout;
mod rows;

use std::io::{self, Read};

use super::options::ReadingOptions;
use super::record::{Item, Place, Sink};
use layout::Layout;
use rows::{Dialect, Rows};

/// True if the text that begins with `sample` has columns.
pub fn is_table(sample: &[u8], options: &ReadingOptions) -> bool {
    !matches!(delimiter::find(sample, options), Ok(None))
}

/// Passes one item for each record to `sink`. The table begins with `sample`.
pub fn read(
    sample: &[u8],
    rest: impl Read,
    options: &ReadingOptions,
    sink: Sink<'_>,
) -> io::Result<()> {
    let dialect = delimiter::find(sample, options)?.unwrap_or(Dialect::new(b','));
    let first_rows = rows::first(sample, dialect);
    let mut rows = Rows::new(sample.chain(rest), dialect)?;
    if first_rows.is_empty() {
        return match rows.read()? {
            Some(row) => Err(io::Error::other(format!("no table begins before line {}", row.line))),
            None => Ok(()),
        };
    }
    let mut layout = Layout::of(&first_rows, options)?;
    layout.warnings.drain(..).map(Item::Warning).try_for_each(&mut *sink)?;
    while let Some(row) = rows.read()? {
        if layout.has_record_in(&row) {
            sink(Item::new(Place::Line(row.line), layout.record(&row)))?;
        }
    }
    Ok(())
}
