//! Parser for lines of a transaction in the format of etcdctl.
//!
//! A comparison is `TARGET("KEY") OPERATOR "VALUE"`. Key and value are Go strings, either between
//! `"` with escapes or between backquotes without them. Text after the value is ignored.
//!
//! An operation consists of words separated by white space. A word that begins with `"` is a Go
//! string. A word that begins with `'` extends to the next `'`. In all other words, quotes,
//! backslashes, braces and `#` are ordinary characters: `put k {"a":1}` stores `{"a":1}`. Flags are
//! those of the commands, in Go's forms (`--prefix`, `--prefix=true`, `--limit 3`, `--limit=3`).
//!
//! Releases of etcdctl before 2026 cut off the end of a word in `'`. This parser follows the later
//! releases.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;

use crate::failure::Failure;
use crate::keys::key_encoding::{Encoding, parse_lease};
use crate::keys::key_range::{RangeEnd, RangeOptions, SelectedKeys, SortBy, SortDirection};
use crate::keys::put::PutOptions;
use kvraft_kv::{Compare, CompareResult, CompareTarget, DeleteRangeRequest, RequestOp, after};
use kvraft_types::{LeaseId, Revision};

fn message(failure: Failure) -> String {
    failure.message
}

/// Parses the Go string at the beginning of `text`, and returns it with the rest of the text.
/// Returns `None` if the text does not begin with a Go string.
fn go_string(text: &str) -> Result<Option<(Vec<u8>, &str)>, String> {
    if let Some(raw) = text.strip_prefix('`') {
        let (raw, rest) = raw.split_once('`').ok_or("a backquote is not closed")?;
        return Ok(Some((raw.replace('\r', "").into_bytes(), rest)));
    }
    let Some(quoted) = text.strip_prefix('"') else { return Ok(None) };
    let mut bytes = Vec::with_capacity(quoted.len());
    let mut rest = quoted.chars();
    loop {
        match rest.next().ok_or("a quote is not closed")? {
            '"' => return Ok(Some((bytes, rest.as_str()))),
            '\\' => escape(&mut rest, &mut bytes)?,
            plain => bytes.extend_from_slice(plain.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
}

/// Parses the escape sequence after a backslash.
fn escape(rest: &mut std::str::Chars<'_>, bytes: &mut Vec<u8>) -> Result<(), String> {
    let text = rest.as_str();
    let kind = rest.next().unwrap_or_default();
    let number = |length: usize, radix: u32| {
        let digits = text.get(text.len().min(usize::from(radix == 16))..)?.get(..length)?;
        let is_number = digits.chars().all(|digit| digit.is_digit(radix));
        u32::from_str_radix(digits, radix).ok().filter(|_| is_number)
    };
    let character = |length| char::from_u32(number(length, 16)?).map(String::from);
    let (read, length) = match kind {
        'a' => (Some(vec![7]), 1),
        'b' => (Some(vec![8]), 1),
        'f' => (Some(vec![12]), 1),
        'n' => (Some(vec![b'\n']), 1),
        'r' => (Some(vec![b'\r']), 1),
        't' => (Some(vec![b'\t']), 1),
        'v' => (Some(vec![11]), 1),
        '\\' | '"' => (Some(vec![kind as u8]), 1),
        'x' => (number(2, 16).map(|byte| vec![byte as u8]), 3),
        'u' => (character(4).map(String::into_bytes), 5),
        'U' => (character(8).map(String::into_bytes), 9),
        '0'..='7' => (number(3, 8).and_then(|it| u8::try_from(it).ok()).map(|it| vec![it]), 3),
        _ => (None, 0),
    };
    let read = read.ok_or_else(|| {
        let shown: String = text.chars().take(1).collect();
        format!("`\\{shown}` starts an invalid Go escape sequence: write a backslash as `\\\\`")
    })?;
    bytes.extend(read);
    *rest = text[length..].chars();
    Ok(())
}

/// Parses a comparison. Returns `None` if its key or its value is not quoted.
pub fn comparison(line: &str, encoding: Encoding) -> Result<Option<Compare>, String> {
    const FORM: &str = "write a comparison as `value(\"KEY\") = \"VALUE\"`, with spaces around `=`";
    let (target, rest) = line.split_once('(').ok_or(FORM)?;
    let Some((key, rest)) = go_string(rest.trim_start())? else { return Ok(None) };
    let rest = rest.strip_prefix(')').filter(|rest| rest.starts_with(char::is_whitespace));
    let rest = rest.ok_or(FORM)?.trim_start();
    let (relation, rest) = rest.split_once(char::is_whitespace).ok_or(FORM)?;
    let Some((value, _)) = go_string(rest.trim_start())? else { return Ok(None) };
    let result = operator(relation)?;
    let start = encoding.parse_key(OsStr::from_bytes(&key)).map_err(message)?;
    let text = String::from_utf8_lossy(&value);
    let number = || text.parse::<i64>().map_err(|_| format!("`{text}` is not a number"));
    let of_number = |target: fn(u64) -> CompareTarget| match u64::try_from(number()?) {
        Ok(number) => Ok((result, target(number))),
        // Every version is greater than a negative number, and none reaches the maximum.
        Err(_) => {
            let holds = matches!(result, CompareResult::Greater | CompareResult::NotEqual);
            let result = if holds { CompareResult::NotEqual } else { CompareResult::Equal };
            Ok::<_, String>((result, CompareTarget::Version(u64::MAX)))
        }
    };
    let (result, target) = match target {
        "value" | "val" => (result, CompareTarget::Value(Bytes::copy_from_slice(&value))),
        "version" | "ver" => of_number(CompareTarget::Version)?,
        "create" | "c" => of_number(|number| CompareTarget::CreateRevision(Revision(number)))?,
        "modify" | "mod" | "m" => of_number(|number| CompareTarget::ModRevision(Revision(number)))?,
        "lease" => (result, CompareTarget::Lease(lease(&text)?)),
        other => {
            return Err(format!(
                "`{other}` cannot be compared: use value, version, create, mod or lease"
            ));
        }
    };
    Ok(Some(Compare { end: after(&start), start, result, target }))
}

pub fn operator(word: &str) -> Result<CompareResult, String> {
    match word {
        "=" | "==" => Ok(CompareResult::Equal),
        "!=" => Ok(CompareResult::NotEqual),
        "<" => Ok(CompareResult::Less),
        ">" => Ok(CompareResult::Greater),
        other => Err(format!("`{other}` is not an operator: use =, !=, < or >")),
    }
}

/// Parses a lease ID. Zero means no lease.
fn lease(text: &str) -> Result<LeaseId, String> {
    match i64::from_str_radix(text, 16) {
        Ok(id) => Ok(LeaseId(id as u64)),
        Err(_) => parse_lease(text),
    }
}

/// Splits an operation into words.
fn split_words(line: &str) -> Result<Vec<Bytes>, String> {
    let is_space = |c: char| matches!(c, ' ' | '\t' | '\n' | '\r' | '\x0c');
    let mut words = Vec::new();
    let mut rest = line.trim_start_matches(is_space);
    while let Some(first) = rest.chars().next() {
        // A quote that is not closed separates words, too.
        let after_quote = &rest[first.len_utf8()..];
        let (word, after) = match first {
            '"' if has_closing_quote(after_quote) => match go_string(rest)? {
                Some((word, after)) => (Some(word), after),
                None => (None, after_quote),
            },
            '\'' => match after_quote.split_once('\'') {
                Some((word, after)) => (Some(word.as_bytes().to_vec()), after),
                None => (None, after_quote),
            },
            '"' => (None, after_quote),
            _ => {
                let (word, after) = rest.split_at(rest.find(is_space).unwrap_or(rest.len()));
                (Some(word.as_bytes().to_vec()), after)
            }
        };
        words.extend(word.map(Bytes::from));
        rest = after.trim_start_matches(is_space);
    }
    Ok(words)
}

/// Returns true if `text` contains a `"` that is not escaped.
fn has_closing_quote(text: &str) -> bool {
    let mut characters = text.chars();
    loop {
        match characters.next() {
            Some('"') => return true,
            Some('\\') => drop(characters.next()),
            Some(_) => {}
            None => return false,
        }
    }
}

/// Flags without a value.
const SWITCHES: &[&str] = &[
    "count-only",
    "from-key",
    "ignore-lease",
    "ignore-value",
    "keys-only",
    "prefix",
    "prev-kv",
    "print-value-only",
];

/// Arguments and flags of one command.
struct OperationArguments {
    positional: Vec<Bytes>,
    flags: BTreeMap<String, String>,
}

impl OperationArguments {
    fn parse(words: &[Bytes], known: &[&str]) -> Result<OperationArguments, String> {
        let (mut plain, mut flags) = (Vec::new(), BTreeMap::new());
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let text = String::from_utf8_lossy(word);
            let Some(flag) = text.strip_prefix("--") else {
                plain.push(word.clone());
                continue;
            };
            if flag.is_empty() {
                plain.extend(words.by_ref().cloned());
                break;
            }
            let (name, value) = match flag.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (flag, None),
            };
            if !known.contains(&name) {
                let known = known.join(", --");
                return Err(format!("unknown flag `--{name}`; expected one of --{known}"));
            }
            let value = match value {
                Some(value) => value,
                None if SWITCHES.contains(&name) => "true".to_owned(),
                None => {
                    let value =
                        words.next().ok_or_else(|| format!("`--{name}` requires a value"))?;
                    String::from_utf8_lossy(value).into_owned()
                }
            };
            flags.insert(name.to_owned(), value);
        }
        Ok(OperationArguments { positional: plain, flags })
    }

    fn is_set(&self, name: &str) -> Result<bool, String> {
        match self.flags.get(name).map_or("false", String::as_str) {
            "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
            "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
            other => Err(format!("`--{name}={other}`: expected true or false")),
        }
    }

    /// Returns the number given for a flag. Zero counts as none.
    fn number(&self, name: &str) -> Result<Option<u64>, String> {
        let Some(text) = self.flags.get(name) else { return Ok(None) };
        let number: u64 =
            text.parse().map_err(|_| format!("`--{name} {text}`: expected a number"))?;
        Ok(Some(number).filter(|number| *number > 0))
    }

    /// Returns the choice given for a flag, in upper or lower case. An empty value counts as none.
    fn choice<T: Copy>(&self, name: &str, all: &[(&str, T)]) -> Result<Option<T>, String> {
        let Some(text) = self.flags.get(name).filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        let found = all.iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
        found.map(|(_, what)| Some(*what)).ok_or_else(|| {
            let words: Vec<_> = all.iter().map(|(word, _)| *word).collect();
            format!("`--{name} {text}`: expected one of {}", words.join(", "))
        })
    }

    /// Returns the selected range of keys.
    fn keys(&self, encoding: Encoding) -> Result<SelectedKeys, String> {
        let range_end =
            RangeEnd { prefix: self.is_set("prefix")?, from_key: self.is_set("from-key")? };
        let key = self.positional.first().ok_or("the key is missing")?;
        let key = OsStr::from_bytes(key).to_owned();
        if range_end.prefix && range_end.from_key {
            return Err("choose one of --prefix and --from-key".to_owned());
        }
        let Some(end) = self.positional.get(1) else {
            return range_end.keys(encoding, &key, None).map_err(message);
        };
        if range_end.prefix || range_end.from_key {
            return Err("--prefix and --from-key take one key and no end".to_owned());
        }
        let start = encoding.parse_key(&key).map_err(message)?;
        let end = encoding.parse("end", OsStr::from_bytes(end)).map_err(message)?;
        Ok(match &end[..] {
            [] => SelectedKeys { end: after(&start), start, is_single_key: true },
            // The range extends to the last key.
            [0] => SelectedKeys { start, end: Bytes::new(), is_single_key: false },
            // A range that ends before it begins is empty.
            _ => SelectedKeys { end: end.max(start.clone()), start, is_single_key: false },
        })
    }
}

/// Parses an operation. The second value is a word that etcdctl reads and ignores.
pub fn operation(line: &str, encoding: Encoding) -> Result<(RequestOp, Option<String>), String> {
    let words = split_words(line)?;
    let verb = words.first().map(|word| String::from_utf8_lossy(word)).unwrap_or_default();
    let rest = words.get(1..).unwrap_or_default();
    let ignored = |arguments: &OperationArguments| {
        let word = arguments.positional.get(2);
        word.map(|word| String::from_utf8_lossy(word).into_owned())
    };
    match &*verb {
        "put" => {
            let known = ["lease", "prev-kv", "ignore-value", "ignore-lease"];
            let arguments = OperationArguments::parse(rest, &known)?;
            Ok((put(&arguments, encoding)?, ignored(&arguments)))
        }
        "get" => {
            let known = [
                "prefix",
                "from-key",
                "limit",
                "rev",
                "order",
                "sort-by",
                "keys-only",
                "count-only",
                "consistency",
                "print-value-only",
            ];
            let arguments = OperationArguments::parse(rest, &known)?;
            let request = range_options(&arguments)?.request(&arguments.keys(encoding)?);
            Ok((RequestOp::Range(request), ignored(&arguments)))
        }
        "del" => {
            let arguments = OperationArguments::parse(rest, &["prefix", "from-key", "prev-kv"])?;
            if let Some(word) = ignored(&arguments) {
                return Err(format!("unexpected `{word}`: del takes a key and an optional end"));
            }
            let SelectedKeys { start, end, .. } = arguments.keys(encoding)?;
            let prev_kv = arguments.is_set("prev-kv")?;
            Ok((RequestOp::DeleteRange(DeleteRangeRequest { start, end, prev_kv }), None))
        }
        other => Err(format!("`{other}` is not an operation: use get, put or del")),
    }
}

fn put(arguments: &OperationArguments, encoding: Encoding) -> Result<RequestOp, String> {
    let [key, value @ ..] = &arguments.positional[..] else {
        return Err("the key is missing".to_owned());
    };
    let lease = arguments.flags.get("lease").map(|text| lease(text)).transpose()?;
    let options = PutOptions {
        lease: lease.filter(|lease| lease.0 != 0),
        prev_kv: arguments.is_set("prev-kv")?,
        ignore_value: arguments.is_set("ignore-value")?,
        ignore_lease: arguments.is_set("ignore-lease")?,
    };
    let value = match (value.first(), options.ignore_value) {
        (Some(value), false) => value.clone(),
        (None, true) => Bytes::new(),
        (None, false) => return Err("the value is missing; an empty one is `\"\"`".to_owned()),
        (Some(_), true) => return Err("--ignore-value does not allow a value".to_owned()),
    };
    let key = encoding.parse_key(OsStr::from_bytes(key)).map_err(message)?;
    Ok(RequestOp::Put(options.request(key, value)))
}

fn range_options(arguments: &OperationArguments) -> Result<RangeOptions, String> {
    let sort_by = [
        ("create", SortBy::Create),
        ("key", SortBy::Key),
        ("modify", SortBy::Modify),
        ("value", SortBy::Value),
        ("version", SortBy::Version),
    ];
    // Reads in a transaction are always consistent.
    arguments.choice("consistency", &[("l", ()), ("s", ())])?;
    let options = RangeOptions {
        rev: arguments.number("rev")?,
        sort_by: arguments.choice("sort-by", &sort_by)?,
        order: arguments.choice(
            "order",
            &[("ascend", SortDirection::Ascend), ("descend", SortDirection::Descend)],
        )?,
        limit: arguments.number("limit")?,
        keys_only: arguments.is_set("keys-only")?,
        count_only: arguments.is_set("count-only")?,
    };
    match options.keys_only && options.count_only {
        true => Err("choose one of --keys-only and --count-only".to_owned()),
        false => Ok(options),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(line: &str) -> Result<(Bytes, Bytes), String> {
        match operation(line, Encoding::default())?.0 {
            RequestOp::Put(put) => Ok((put.key, put.value)),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_value_is_stored_as_etcdctl_stores_it() {
        for (line, value) in [
            (r#"put k {"a":1,"b":"c"}"#, &br#"{"a":1,"b":"c"}"#[..]),
            (r#"put k "two words""#, b"two words"),
            (r#"put k "a\tb\n\\\"\x00\u00e9\101""#, b"a\tb\n\\\"\0\xc3\xa9A"),
            (r"put k 'it \n stays'", br"it \n stays"),
            (r"put k C:\new\table", br"C:\new\table"),
            ("put k #1", b"#1"),
            ("put k it's", b"it's"),
            ("put k $HOME*~", b"$HOME*~"),
            (r#"put k """#, b""),
            (r#"put "k" --lease=0 "v""#, b"v"),
            ("put k -- -5", b"-5"),
            ("put k -5", b"-5"),
            ("put k \"half", b"half"),
        ] {
            let (key, stored) = put(line).unwrap_or_else(|why| panic!("{line}: {why}"));
            assert_eq!((&key[..], &stored[..]), (&b"k"[..], value), "{line}");
        }
    }

    #[test]
    fn input_that_etcdctl_refuses_is_refused_with_a_reason() {
        for (line, says) in [
            (r#"put k "C:\new \q""#, r"`\q` starts an invalid Go escape"),
            (r#"put k "\xg1""#, r"`\x` starts an invalid Go escape"),
            (r#"put k "\400""#, r"`\4` starts an invalid Go escape"),
            (r#"put k "\ud800""#, r"`\u` starts an invalid Go escape"),
            (r#"put k "\é""#, r"`\é` starts an invalid Go escape"),
            ("put k", "the value is missing"),
            ("put k --ignore-value v", "does not allow a value"),
            ("put k v --lease=xyz", "a lease ID"),
            ("put k v --prefix", "unknown flag `--prefix`"),
            ("get a b --prefix", "one key and no end"),
            ("get a --limit x", "expected a number"),
            ("get a --limit", "requires a value"),
            ("get a --sort-by size", "expected one of create, key"),
            ("del a b c", "unexpected `c`"),
            ("pit a b", "`pit` is not an operation"),
        ] {
            let why = operation(line, Encoding::default()).unwrap_err();
            assert!(why.contains(says), "{line}: {why}");
        }
    }

    #[test]
    fn comparisons_use_go_strings() {
        let read = |line| comparison(line, Encoding::default());
        let compare = read(r#"val("a\"b") != "1 2" and more"#).unwrap().unwrap();
        assert_eq!((&compare.start[..], compare.result), (&b"a\"b"[..], CompareResult::NotEqual));
        assert_eq!(compare.target, CompareTarget::Value("1 2".into()));
        let always = read(r#"version(`k`) > "-1""#).unwrap().unwrap();
        assert_eq!(always.result, CompareResult::NotEqual);
        assert_eq!(read("version(k) = 0"), Ok(None));
        for wrong in [r#"value("a")="b""#, r#"value("a" ) = "b""#, r#"size("a") = "1""#, "a = b"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
