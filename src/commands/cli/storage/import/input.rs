//! Choice of the reader for an input, by its beginning.

use std::io::{BufReader, Read};

use encoding_rs::UTF_8;

use super::collector::{CheckedInput, Collector};
use super::options::{InputFormat, ReadingOptions};
use super::read_error::unreadable;
use super::{document, dump, entries, env, table};
use crate::failure::Failure;
use kvraft_text::TextReader;

/// Length of the beginning that shows the format, and the layout of a table.
const HEAD_BYTES: u64 = 1 << 20;

/// Reads `file` to its end, whatever its format.
pub fn read(file: impl Read, options: &ReadingOptions) -> Result<CheckedInput, Failure> {
    let mut rest = TextReader::with_encoding(file, options.encoding.unwrap_or(UTF_8));
    let mut start = Vec::new();
    (&mut rest).take(HEAD_BYTES).read_to_end(&mut start).map_err(unreadable)?;
    let encoding = rest.encoding().name();
    let head = String::from_utf8_lossy(&start);
    let text = BufReader::new(start.chain(rest));
    let mut collector = Collector::new(options);
    let sink = &mut collector;
    let format = match options.chosen_format() {
        _ if head.trim().is_empty() && (start.len() as u64) < HEAD_BYTES => {
            if !options.partial {
                return Err(Failure::failed("it is empty, so its writer may have failed")
                    .next("if an empty input is right, add --partial"));
            }
            String::new()
        }
        Some(InputFormat::Csv) => table::read(&head, text, sink)?,
        Some(InputFormat::Jsonl) => entries::read_lines(text, sink)?,
        Some(InputFormat::Object) => document::read_objects(text, sink)?,
        Some(InputFormat::Env) => env::read(text, sink)?,
        None if dump::begins(&head) => dump::read(text, sink)?,
        None if entries::begins(&head) => entries::read_lines(text, sink)?,
        None if document::begins_list(&head) => document::read_lists(text, sink)?,
        None if head.trim_start().starts_with('{') => document::read_objects(text, sink)?,
        None if env::begins(&head) && !options.has_columns() => env::read(text, sink)?,
        None => table::read(&head, text, sink)?,
    };
    collector.finish(format!("{encoding}, {format}"))
}
