//! Recognition of an input's encoding and format by its first lines.
//!
//! One line that is a JSON record shows that the input is JSON Lines, even after damaged lines. The
//! sample ends there, because a program that writes JSON Lines may pause after each line.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::ambiguity::Ambiguity;
use super::lines::FIELDS;
use super::options::{Encoding, InputFormat, ReadingOptions};
use super::record::MAX_RECORD_BYTES;
use super::table;

/// Length from which a sample takes no further line. It has room for the largest value.
const SAMPLE_BYTES: usize = 2 << 20;

/// Length of the beginning that is compared with signatures.
const SIGNATURE_BYTES: usize = 64;

/// Number of adjacent bytes beyond ASCII that shows another script than Latin.
const FOREIGN_RUN: usize = 4;

/// Reader for an input.
pub enum Reader {
    Lines,
    Exports,
    Document,
    Table,
}

/// First lines of an input.
pub struct Sample {
    pub text: Vec<u8>,
    has_record_line: bool,
}

impl Sample {
    pub fn read(input: &mut impl BufRead, options: &ReadingOptions) -> io::Result<Sample> {
        let mut sample = Sample { text: Vec::new(), has_record_line: false };
        let mut is_first_line = true;
        while options.format != Some(InputFormat::Jsonl)
            && !sample.has_record_line
            && sample.text.len() < SAMPLE_BYTES
        {
            let start = sample.text.len();
            if input.take(MAX_RECORD_BYTES + 1).read_until(b'\n', &mut sample.text)? == 0 {
                break;
            }
            let line = sample.text[start..].trim_ascii();
            sample.has_record_line = is_first_line && begins_as_record(line) || is_record(line);
            is_first_line &= line.is_empty();
        }
        Ok(sample)
    }

    /// True for the encoding that Excel uses in western countries. A UTF-8 file with a damaged byte
    /// is not converted, because its first line beyond ASCII decides.
    pub fn is_windows_1252(&self, options: &ReadingOptions) -> Result<bool, Ambiguity> {
        if let Some(encoding) = options.encoding {
            return Ok(encoding == Encoding::Windows1252);
        }
        let first = self.text.split(|byte| *byte == b'\n').find(|line| !line.is_ascii());
        if first.is_none_or(|line| str::from_utf8(line).is_ok()) || self.text.contains(&0) {
            return Ok(false);
        }
        if self.text.split(u8::is_ascii).any(|run| run.len() >= FOREIGN_RUN) {
            return Err(Ambiguity {
                problem: "it is not UTF-8, and probably not Windows-1252 either".to_owned(),
                remedy: "convert it, as with `iconv -f windows-1251 -t utf-8`, or choose with \
                         --encoding",
            });
        }
        Ok(true)
    }

    /// Returns `None` if the sample has no known format.
    pub fn reader(&self, options: &ReadingOptions) -> Option<Reader> {
        match options.format {
            Some(InputFormat::Csv) => Some(Reader::Table),
            Some(InputFormat::Jsonl) => Some(Reader::Lines),
            Some(InputFormat::Object) => Some(Reader::Document),
            None if options.describe_table() => Some(Reader::Table),
            None => self.recognise(options),
        }
    }

    fn recognise(&self, options: &ReadingOptions) -> Option<Reader> {
        let signature = signature(&self.text);
        let has_selectors = options.selectors().next().is_some();
        Some(match signature[..] {
            _ if is_from_etcdctl(&signature) => Reader::Exports,
            [b'[', b']', ..] => Reader::Exports,
            [b'[', b'{', ..] if self.may_be_from_consul() => Reader::Exports,
            [b'[', b'{' | b'[', ..] => Reader::Document,
            _ if self.has_record_line && !has_selectors => Reader::Lines,
            [b'[' | b'{', ..] => Reader::Document,
            _ if has_selectors || table::is_table(&self.text, options) => Reader::Table,
            _ => return None,
        })
    }

    /// Only `flags` tells Consul's values, which are in base64, from the text of any other list.
    fn may_be_from_consul(&self) -> bool {
        let entries = &self.text.trim_ascii_start()[1..];
        let first = Names::deserialize(&mut serde_json::Deserializer::from_slice(entries));
        first.map_or_else(|error| error.is_eof(), |names| names.contains_key("flags"))
    }
}

type Names = BTreeMap<String, IgnoredAny>;

/// Returns the beginning of `text` without white space.
fn signature(text: &[u8]) -> Vec<u8> {
    text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).take(SIGNATURE_BYTES).collect()
}

/// jq may have sorted the fields. An object of the user may have the same names, with other values.
fn is_from_etcdctl(signature: &[u8]) -> bool {
    let begins_so = |text: &[u8], starts: &[&[u8]]| starts.iter().any(|it| text.starts_with(it));
    let Some(count) = signature.strip_prefix(br#"{"count":"#) else {
        return begins_so(signature, &[br#"{"header":{"#, br#"{"kvs":"#]);
    };
    let digits = count.iter().take_while(|byte| byte.is_ascii_digit()).count();
    begins_so(&count[digits..], &[b"}", br#","header":{"#, br#","kvs":"#, br#","more":"#])
}

fn begins_as_record(line: &[u8]) -> bool {
    let signature = signature(line);
    FIELDS.iter().any(|field| signature.starts_with(format!("{{\"{field}\"").as_bytes()))
}

/// One known field is enough. A record with a misspelled field must not load as two keys.
fn is_record(line: &[u8]) -> bool {
    let has_field = |names: Names| FIELDS.iter().any(|field| names.contains_key(*field));
    line.starts_with(b"{") && serde_json::from_slice(line).is_ok_and(has_field)
}
