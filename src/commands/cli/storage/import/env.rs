//! `.env` files: the part of their syntax on which the shell and the dotenv libraries agree.
//!
//! They disagree on `$NAME` and on most backslashes, so those need `--literal`. The crate
//! `dotenvy` is not used, because it always replaces `$NAME` from the importing user's environment.

use std::io::Read;

use regex::{Captures, Regex};

use super::collector::Collector;
use super::options::DELIMITERS;
use super::read_error::unreadable;
use super::record::{MAX_TEXT_BYTES, Place, Record, quoted};
use crate::failure::Failure;
use kvraft_text::limited;

/// One entry with its line break. A quoted value may have further ones.
const ENTRY: &str = r#"(?x) \A [\ \t]* (?:
      (?: export [\ \t]+ )? (?<name> [^\s=\#'"]+ ) [\ \t]* =
      (?: [\ \t]* ' (?<single> [^']* ) '
        | [\ \t]* " (?<double> (?: \\. | [^"\\] )* ) "
        | (?<bare> .*? ) )
      (?: [\ \t]+ \# .* )? [\ \t]*
    | \# .*
    | (?<other> .* )
    ) (?: \n | \z )"#;

/// True if `head` begins with an assignment, and cannot just as well be a table.
pub fn begins(head: &str) -> bool {
    let lines = head.split(['\r', '\n']).map(str::trim);
    let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).peekable();
    let Some((name, _)) = lines.peek().and_then(|line| line.split_once('=')) else { return false };
    let name = name.trim_start_matches("export ").trim();
    let is_name = name.chars().all(|letter| letter.is_alphanumeric() || "_.-".contains(letter));
    let has_delimiter = |line: &str| line.bytes().any(|byte| DELIMITERS.contains(&byte));
    let is_variable = !name.contains(char::is_lowercase);
    is_name && !name.eq_ignore_ascii_case("sep") && (is_variable || !lines.all(has_delimiter))
}

pub fn read(text: impl Read, sink: &mut Collector<'_>) -> Result<String, Failure> {
    let bytes = limited::read_to_end(text, MAX_TEXT_BYTES).map_err(unreadable)?;
    let text = String::from_utf8_lossy(&bytes).replace("\r\n", "\n").replace('\r', "\n");
    let [entry, escape, doubt] = [ENTRY, r#"\\([nrt"\\$])"#, r"\$[{(\p{L}_]|\\"]
        .map(|pattern| Regex::new(pattern).expect("the pattern is valid"));
    let mut rest = &text[..];
    let mut line = 1;
    while !rest.is_empty() {
        rest = rest.trim_start_matches('\u{feff}');
        let found = entry.captures(rest).expect("the last alternative matches any line");
        let part = |name| found.name(name).map(|part| part.as_str());
        let place = Place::Line(line);
        line += found[0].matches('\n').count() as u64;
        rest = &rest[found[0].len()..];
        let Some(name) = part("name") else {
            if let Some(other) = part("other").filter(|other| !other.is_empty()) {
                sink.add(
                    place,
                    Err(format!("{} is not NAME=VALUE; a table needs --format csv", quoted(other))),
                )?;
            }
            continue;
        };
        let bare = part("bare").unwrap_or_default().trim_matches([' ', '\t']);
        let double = part("double").unwrap_or_default();
        if bare.starts_with(['"', '\'']) {
            sink.add(place, Err(format!("the quotes in {} do not match", quoted(bare))))?;
            continue;
        }
        let is_doubtful = doubt.is_match(bare) || doubt.is_match(&escape.replace_all(double, " "));
        if is_doubtful && !sink.options.literal {
            let value = quoted([bare, double].concat());
            let why = format!("{place}: programs differ on the `$` or the backslash in {value}");
            return Err(Failure::usage(why)
                .next("to store it as it is written, add --literal")
                .next("to store what a program makes of it, write that value in single quotes"));
        }
        let double = escape.replace_all(double, unescape);
        let value = [part("single").unwrap_or_default(), &double, bare].concat();
        sink.add(place, Ok(Record::new(name.to_owned(), value)))?;
    }
    Ok("a .env file".to_owned())
}

fn unescape(escape: &Captures<'_>) -> String {
    match &escape[1] {
        "n" => "\n",
        "r" => "\r",
        "t" => "\t",
        other => other,
    }
    .to_owned()
}
