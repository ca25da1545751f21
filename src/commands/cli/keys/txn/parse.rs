//! Parser for transactions in a file or on a terminal.
//!
//! There are two formats. In the first, the parts are named (`compare:`, `success:`, `failure:`)
//! and may have any order. Empty lines have no meaning, and lines are split into words as in a
//! shell. In the second, an empty line ends a part. This is the format of etcdctl, and each line
//! has the same meaning as there ([`etcdctl`]). A file is in the first format if any of its parts
//! is named.

use std::ffi::OsString;

use bytes::Bytes;
use clap::Parser;

use super::etcdctl;
use crate::failure::Failure;
use crate::keys::key_encoding::{Encoding, parse_lease};
use crate::keys::key_range::{KeyRangeArgs, RangeOptions};
use crate::keys::put::PutOptions;
use kvraft_kv::{Compare, CompareTarget, DeleteRangeRequest, RequestOp, Transaction, after};
use kvraft_text as text;
use kvraft_types::{LeaseId, Revision};

/// Operation with its original text.
#[derive(Clone, Debug, PartialEq)]
pub struct ParsedOperation {
    pub text: String,
    pub operation: RequestOp,
}

/// Transaction that is being read.
#[derive(Debug, Default)]
pub struct TransactionParts {
    compare: Vec<Compare>,
    pub success: Vec<ParsedOperation>,
    pub failure: Vec<ParsedOperation>,
    /// Warnings about input that is valid but may surprise the user.
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Compare,
    Success,
    Failure,
}

impl TransactionParts {
    pub fn transaction(&self) -> Transaction {
        let all = |list: &[ParsedOperation]| list.iter().map(|it| it.operation.clone()).collect();
        Transaction {
            compare: self.compare.clone(),
            success: all(&self.success),
            failure: all(&self.failure),
        }
    }

    /// Returns the length of the longest part.
    pub fn longest(&self) -> usize {
        self.compare.len().max(self.success.len()).max(self.failure.len())
    }

    /// Adds one line of a named part.
    fn add(&mut self, part: Part, line: &str, encoding: Encoding) -> Result<(), String> {
        let words = shlex::split(line).ok_or("a quote is not closed")?;
        if words.is_empty() {
            return Ok(()); // a comment
        }
        match part {
            Part::Compare => self.compare.push(comparison(&words, encoding)?),
            Part::Success => self.success.push(operation(line, &words, encoding)?),
            Part::Failure => self.failure.push(operation(line, &words, encoding)?),
        }
        Ok(())
    }

    /// Adds one line in the format of etcdctl. Comments and comparisons without quotes are allowed
    /// as well. They are not ambiguous, because etcdctl rejects both.
    pub fn add_for_etcdctl(
        &mut self,
        part: Part,
        line: &str,
        encoding: Encoding,
    ) -> Result<(), String> {
        if line.starts_with('#') {
            return Ok(());
        }
        if part == Part::Compare {
            let compare = match etcdctl::comparison(line, encoding)? {
                Some(compare) => compare,
                None => return self.add(part, line, encoding),
            };
            self.compare.push(compare);
            return Ok(());
        }
        let (operation, ignored) = etcdctl::operation(line, encoding)?;
        if let Some(word) = ignored {
            let why = "is ignored, as in etcdctl: quote a value that contains spaces";
            self.warnings.push(format!("`{word}` in `{line}` {why}"));
        }
        let written = ParsedOperation { text: line.to_owned(), operation };
        let list = if part == Part::Success { &mut self.success } else { &mut self.failure };
        list.push(written);
        Ok(())
    }
}

/// Parses a whole transaction.
pub fn parse(file: &[u8], encoding: Encoding) -> Result<TransactionParts, Failure> {
    let text = text::decode(file).map_err(|why| {
        Failure::usage(why.to_string()).next("write binary keys with --hex or --base64")
    })?;
    let mut parts = TransactionParts::default();
    let is_named = text.lines().any(|line| header(line).is_some());
    let read = if is_named { parse_named } else { parse_for_etcdctl };
    read(&mut parts, &text, encoding)
        .map_err(|(number, why)| Failure::usage(format!("line {number}: {why}")))?;
    if parts.longest() == 0 {
        return Err(Failure::usage("the transaction is empty"));
    }
    Ok(parts)
}

/// Line number and description of an error.
type LineError = (usize, String);

/// Returns the lines with their numbers, without surrounding white space.
fn numbered(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines().map(str::trim))
}

fn parse_named(
    parts: &mut TransactionParts,
    text: &str,
    encoding: Encoding,
) -> Result<(), LineError> {
    let mut part = None;
    for (number, line) in numbered(text) {
        match (header(line), part) {
            (Some(named), _) => part = Some(named),
            (None, Some(part)) => {
                parts.add(part, line, encoding).map_err(|why| (number, why))?;
            }
            (None, None) if line.is_empty() || line.starts_with('#') => {}
            (None, None) => {
                return Err((number, "expected a header such as `compare:` first".to_owned()));
            }
        }
    }
    Ok(())
}

fn parse_for_etcdctl(
    parts: &mut TransactionParts,
    text: &str,
    encoding: Encoding,
) -> Result<(), LineError> {
    let mut lines = numbered(text);
    for part in [Part::Compare, Part::Success, Part::Failure] {
        for (number, line) in lines.by_ref().take_while(|(_, line)| !line.is_empty()) {
            parts.add_for_etcdctl(part, line, encoding).map_err(|why| (number, why))?;
        }
    }
    let has_content = |(_, line): &(usize, &str)| !line.is_empty() && !line.starts_with('#');
    if let Some((number, _)) = lines.find(has_content) {
        let why = "an empty line before it ends the third part";
        parts.warnings.push(format!("line {number} is ignored, as in etcdctl: {why}"));
    }
    Ok(())
}

fn header(line: &str) -> Option<Part> {
    match line.split('#').next().unwrap_or_default().trim() {
        "compare:" => Some(Part::Compare),
        "success:" => Some(Part::Success),
        "failure:" => Some(Part::Failure),
        _ => None,
    }
}

/// Parses a comparison such as `target(KEY) = WHAT`.
fn comparison(words: &[String], encoding: Encoding) -> Result<Compare, String> {
    const FORM: &str = "write a comparison as `value(KEY) = VALUE`, with spaces around the `=`";
    let [left, relation, right] = words else { return Err(FORM.to_owned()) };
    let (target, key) = left.split_once('(').ok_or(FORM)?;
    let key = key.strip_suffix(')').ok_or(FORM)?;
    let result = etcdctl::operator(relation)?;
    let number = || right.parse::<u64>().map_err(|_| format!("`{right}` is not a number"));
    let target = match target {
        "value" | "val" => CompareTarget::Value(Bytes::copy_from_slice(right.as_bytes())),
        "version" | "ver" => CompareTarget::Version(number()?),
        "create" | "c" => CompareTarget::CreateRevision(Revision(number()?)),
        "modify" | "mod" | "m" => CompareTarget::ModRevision(Revision(number()?)),
        "lease" if right == "0" => CompareTarget::Lease(LeaseId(0)),
        "lease" => CompareTarget::Lease(parse_lease(right)?),
        other => {
            return Err(format!(
                "`{other}` cannot be compared: use value, version, create, modify or lease"
            ));
        }
    };
    let start = encoding.parse_key(&OsString::from(key)).map_err(|failure| failure.message)?;
    Ok(Compare { end: after(&start), start, result, target })
}

/// Line with an operation.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
enum OperationLine {
    Get {
        #[command(flatten)]
        selection: KeyRangeArgs,
        #[command(flatten)]
        want: RangeOptions,
    },
    Put {
        key: OsString,
        #[arg(
            allow_hyphen_values = true,
            required_unless_present = "ignore_value",
            conflicts_with = "ignore_value"
        )]
        value: Option<String>,
        #[command(flatten)]
        how: PutOptions,
    },
    Del {
        #[command(flatten)]
        selection: KeyRangeArgs,
        #[arg(long)]
        prev_kv: bool,
    },
}

fn operation(text: &str, words: &[String], encoding: Encoding) -> Result<ParsedOperation, String> {
    let line = OperationLine::try_parse_from(words).map_err(|error| {
        let text = error.to_string();
        let first = text.lines().next().unwrap_or_default();
        // The following lines name the missing arguments.
        let missing = text.lines().skip(1).map_while(|line| line.strip_prefix("  "));
        let missing = missing.map(str::trim).filter(|it| !it.is_empty()).collect::<Vec<_>>();
        format!("{} {}", first.trim_start_matches("error: "), missing.join(" ")).trim().to_owned()
    })?;
    let to_message = |failure: Failure| failure.message;
    let operation = match line {
        OperationLine::Get { selection, want } => {
            RequestOp::Range(want.request(&selection.keys(encoding).map_err(to_message)?))
        }
        OperationLine::Put { key, value, how } => {
            let key = encoding.parse_key(&key).map_err(to_message)?;
            RequestOp::Put(how.request(key, value.unwrap_or_default().into()))
        }
        OperationLine::Del { selection, prev_kv } => {
            let keys = selection.keys(encoding).map_err(to_message)?;
            let (start, end) = (keys.start, keys.end);
            RequestOp::DeleteRange(DeleteRangeRequest { start, end, prev_kv })
        }
    };
    Ok(ParsedOperation { text: text.to_owned(), operation })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_kv::{CompareResult, PutRequest, RangeRequest, SortOrder};

    fn read(text: &str) -> Result<Transaction, String> {
        let parts = parse(text.as_bytes(), Encoding::default());
        parts.map(|parts| parts.transaction()).map_err(|failure| failure.message)
    }

    const NAMED: &str = "\
# moves 30
compare:
  value(\"account/alice smith\") = \"1 00\"   # quotes

  version(b) > 0
success:
  put a -70
  put b '' --prev-kv --lease 1a
failure:
  get b c --limit 3 --keys-only
  del account/ --prefix
";

    #[test]
    fn named_parts_may_have_empty_lines_comments_and_quotes() {
        let read = read(NAMED).unwrap();
        assert_eq!(read.compare.len(), 2);
        assert_eq!(&read.compare[0].start[..], b"account/alice smith");
        assert_eq!(read.compare[0].target, CompareTarget::Value("1 00".into()));
        assert_eq!(read.compare[1].result, CompareResult::Greater);
        let put = PutRequest { key: "a".into(), value: "-70".into(), ..Default::default() };
        assert_eq!(read.success[0], RequestOp::Put(put));
        let put = PutRequest {
            key: "b".into(),
            lease: LeaseId(0x1a),
            prev_kv: true,
            ..Default::default()
        };
        assert_eq!(read.success[1], RequestOp::Put(put));
        let get = RangeRequest {
            start: "b".into(),
            end: "c".into(),
            limit: 3,
            keys_only: true,
            sort_order: SortOrder::Ascend,
            ..Default::default()
        };
        assert_eq!(read.failure[0], RequestOp::Range(get));
        let RequestOp::DeleteRange(del) = &read.failure[1] else { panic!() };
        assert_eq!((&del.start[..], &del.end[..]), (&b"account/"[..], &b"account0"[..]));
    }

    #[test]
    fn the_etcdctl_format_is_accepted() {
        let text =
            "mod(\"key1\") > \"0\"\n\nput key1 \"overwrote-key1\"\n\nput key2 \"some extra\"\n";
        let read = read(text).unwrap();
        assert_eq!(read.compare[0].target, CompareTarget::ModRevision(Revision(0)));
        assert_eq!((read.success.len(), read.failure.len()), (1, 1));
        let no_comparison = super::tests::read("\nput a 1\n\n").unwrap();
        assert_eq!((no_comparison.compare.len(), no_comparison.success.len()), (0, 1));
    }

    #[test]
    fn errors_name_their_line() {
        for (text, says) in [
            ("", "is empty"),
            ("compare:\n\n", "is empty"),
            ("compare:\n  value(a)=b\n", "line 2: write a comparison"),
            ("compare:\n  size(a) = 1\n", "line 2: `size` cannot be compared"),
            ("compare:\n  value(a) ~ 1\n", "line 2: `~` is not an operator"),
            ("compare:\n  version(a) = x\n", "line 2: `x` is not a number"),
            ("compare:\n  version() = 0\n", "line 2: a key must not be empty"),
            ("compare:\n  lease(a) = x\n", "line 2: a lease ID"),
            ("success:\n\n  put a 'b\n", "line 3: a quote is not closed"),
            ("success:\n  pit a b\n", "line 2: unrecognized subcommand 'pit'"),
            ("success:\n  put a\n", "line 2: the following required arguments"),
            ("success:\n  get a --depth 1\n", "line 2: unexpected argument '--depth'"),
            ("success:\n  get b a\n", "line 2: the range ends before it begins"),
            ("put a b\nsuccess:\n", "line 1: expected a header"),
        ] {
            let why = read(text).unwrap_err();
            assert!(why.contains(says), "{text:?}: {why}");
        }
        let not_text = parse(b"success:\n  put a \xff\n", Encoding::default()).unwrap_err();
        assert!(not_text.message.contains("line 2 is not UTF-8"), "{}", not_text.message);
    }
}
