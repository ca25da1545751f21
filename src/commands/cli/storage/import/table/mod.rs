//! Tables as spreadsheets save them: CSV and TSV.
//!
//! The first rows show the delimiter and the [layout]. A spreadsheet uses a semicolon where the
//! comma is the decimal mark, and then leaves commas unquoted. So `a;1,5` has two readings, and
//! only a header or a row that one of them cannot read decides.

mod layout;
mod rows;

use std::io::Read;

use regex::Regex;

use super::collector::Collector;
use super::options::{DELIMITERS, InputFormat, ReadingOptions};
use super::record::{Place, quoted};
use crate::failure::Failure;
use layout::{Layout, find_header};
use rows::{Row, Rows};

/// Excel's declaration of the delimiter. If it was saved as a row, empty cells follow it.
const DECLARATION: &str = r#"(?i)^"?sep=([\t -~])"?[,;\t]*[\r\n]"#;

/// Beginning of a line of YAML, TOML, a `.env` file, XML, JSON or SQL.
const OTHER_FORMAT: &str = r#"^([\w.-]+\s*=|"?[\w./ -]+"?:\s|export |[<\[{]|- |(?i:insert into) )"#;

/// Line below the header of a table that Markdown or a database has drawn.
const RULE: &str = r"^[-+|:= ]*---[-+|:= ]*$";

const FORMATS: &str = "import reads CSV, TSV, JSON, JSON Lines, .env files, and the output of \
                       `etcdctl get -w json` and `consul kv export`; convert other formats to JSON";

/// Reads the table in `text`, which begins with `head`.
pub fn read(head: &str, text: impl Read, sink: &mut Collector<'_>) -> Result<String, Failure> {
    let options = sink.options;
    let declared = regex(DECLARATION).captures(head).map(|found| found[1].as_bytes()[0]);
    let skipped = options.skip_lines.unwrap_or_default().max(declared.is_some().into());
    let delimiter = match options.delimiter.or(declared) {
        Some(delimiter) => delimiter,
        None => find_delimiter(head, skipped, options)?,
    };
    let first_rows = Rows::new(head.as_bytes(), delimiter, skipped).first();
    if options.format != Some(InputFormat::Csv) {
        refuse_other_formats(head, delimiter, &first_rows, options)?;
    }
    let mut rows = Rows::new(text, delimiter, skipped);
    let Some(layout) = Layout::of(&first_rows, delimiter, options)? else {
        let why = rows.read()?.map_or("it has no rows", |_| "no table begins in its first MiB");
        return Err(Failure::failed(why));
    };
    while let Some(row) = rows.read()? {
        if layout.has_record_in(&row) {
            layout.check_spaces(&row)?;
            sink.add(Place::Line(row.line), layout.record(&row))?;
        }
    }
    Ok(format!("delimiter {}, {}", quoted([delimiter]), layout.describe_header()))
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

fn find_delimiter(head: &str, skipped: u64, options: &ReadingOptions) -> Result<u8, Failure> {
    let merits = DELIMITERS.map(|delimiter| {
        let rows = Rows::new(head.as_bytes(), delimiter, skipped).first();
        let split = || rows.iter().filter(|row| row.cells.len() > 1 && !row.is_misquoted);
        // A quoted cell may have any delimiter in it. Split there, it has stray quotes.
        let clean = split().filter(|row| !row.has_stray_quote()).count();
        let merit = (find_header(&rows, options).is_some(), split().count(), clean);
        (merit, delimiter)
    });
    let (best, _) = merits.into_iter().max().unwrap_or_default();
    let equals = Vec::from_iter(merits.iter().filter(|(merit, _)| *merit == best));
    let line = head.lines().skip(skipped as usize).find(|line| !line.trim().is_empty());
    let line = quoted(line.unwrap_or_default());
    match equals[..] {
        _ if best == (false, 0, 0) => {
            Err(Failure::usage(format!("its format is not recognised; it begins with {line}"))
                .next(FORMATS)
                .next("if it is a table with another separator, name that with --delimiter"))
        }
        [(_, delimiter)] => Ok(*delimiter),
        _ => {
            let hints = equals.iter().map(|(_, delimiter)| {
                let rows = Rows::new(head.as_bytes(), *delimiter, skipped).first();
                let row = rows.iter().find(|row| row.cells.len() > 1).map(Row::describe);
                let option = match delimiter {
                    b'\t' => "tab".to_owned(),
                    other => format!("'{}'", char::from(*other)),
                };
                format!("for {}, use --delimiter {option}", row.unwrap_or_default())
            });
            Err(hints.fold(Failure::usage("it can be split in several ways"), Failure::next))
        }
    }
}

/// Fails for a text that can be split like a table, but would give wrong records.
fn refuse_other_formats(
    head: &str,
    delimiter: u8,
    rows: &[Row],
    options: &ReadingOptions,
) -> Result<(), Failure> {
    let is_known = options.delimiter.is_some() || find_header(rows, options).is_some();
    let [rule, other_format] = [RULE, OTHER_FORMAT].map(regex);
    let is_foreign = |row: &&Row| {
        rule.is_match(&row.labels().concat())
            || !is_known && row.cells.len() > 1 && other_format.is_match(row.cells[0].trim_start())
    };
    if let Some(row) = rows.iter().find(is_foreign) {
        return Err(Failure::usage(format!("{} looks like another format", row.describe()))
            .next(FORMATS)
            .next("if it has lines of NAME=VALUE, use --format env")
            .next("if these are the cells of a table, use --format csv"));
    }
    if !is_known && delimiter == b'\t' && is_changed_scan(head) {
        return Err(Failure::usage("its escapes or quotes may come from `kvctl scan`")
            .next("to copy keys, use `kvctl export`")
            .next("if it is a table, use --format csv"));
    }
    Ok(())
}

/// True if `kvctl scan` could have printed `text`, and a table would give other records.
fn is_changed_scan(text: &str) -> bool {
    // Programs that write tables quote both cells, or only one that has a quote in it.
    let has_own_quotes =
        |line: &str| line.starts_with('"') != line.contains("\t\"") && !line.contains("\"\"");
    let has_other_backslash = regex(r"\\[\\ntrx]").replace_all(text, "").contains('\\');
    !has_other_backslash && (text.contains('\\') || text.lines().any(has_own_quotes))
}
