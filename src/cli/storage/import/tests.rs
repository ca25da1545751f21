//! Tests of the formats that an import reads.

use std::io::{self, Read};

use super::input::read;
use super::options::{Encoding, ReadingOptions, Selector};
use super::record::{Item, MAX_RECORD_BYTES};
use crate::keys::key_encoding::printable;

const ETCD: &str = r#"{"header":{"revision":4},"kvs":[{"key":"YQ==","version":1},
{"key":"Yg==","create_revision":2,"mod_revision":2,"version":1,"value":"aGk="}],"count":2}"#;

const CONSUL: &str = r#"[
	{"key": "d/", "flags": 0, "value": ""},
	{"key": "d/e", "flags": 0, "value": "aGk="}
]"#;

/// Returns one line for each item, and one for the error.
fn outcome(file: impl Read) -> Vec<String> {
    let mut lines = outcome_with(file, &ReadingOptions::default());
    lines.retain(|line| !line.starts_with("read as"));
    lines
}

fn outcome_with(file: impl Read, options: &ReadingOptions) -> Vec<String> {
    let mut lines = Vec::new();
    let ended = read(file, options, &mut |item| {
        lines.push(match item {
            Item::Reading(text) => format!("read as {text}"),
            Item::Record(_, record) => {
                format!("{}={}", printable(&record.key), printable(&record.value))
            }
            Item::Blank(place) => format!("{place} is blank"),
            Item::Bad(place, why) | Item::NotText(place, why) => format!("{place}: {why}"),
            Item::Warning(text) => format!("warning: {text}"),
        });
        Ok(())
    });
    lines.extend(ended.err().map(|error| format!("error: {error}")));
    lines
}

/// Checks that each line of the outcome begins as expected.
#[track_caller]
fn check(file: impl Read, expected: &[&str]) {
    let lines = outcome(file);
    let begins_so = lines.iter().zip(expected).all(|(line, start)| line.starts_with(start));
    assert!(begins_so && lines.len() == expected.len(), "{lines:#?}");
}

#[test]
fn exports_are_recognised_in_any_layout_and_encoding() {
    for (text, expected) in [(ETCD, ["a=", "b=hi"]), (CONSUL, ["d/=", "d/e=hi"])] {
        let value: serde_json::Value = serde_json::from_str(text).unwrap();
        let from_windows = format!("\u{feff}\n{value:#}\n").replace('\n', "\r\n");
        let utf16: Vec<u8> = from_windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [text.as_bytes(), value.to_string().as_bytes(), from_windows.as_bytes(), &utf16]
        {
            assert_eq!(outcome(file), expected);
        }
    }
}

#[test]
fn outputs_may_follow_each_other_and_may_be_empty() {
    let file = format!("{{\"header\":{{}}}}\n{ETCD}{ETCD}\n[]\n{CONSUL}\n");
    assert_eq!(outcome(file.as_bytes()), ["a=", "b=hi", "a=", "b=hi", "d/=", "d/e=hi"]);
    check(&b"[]"[..], &[]);
}

#[test]
fn an_export_that_is_cut_off_anywhere_is_an_error() {
    for text in [ETCD, CONSUL] {
        for length in 1..text.len() {
            let lines = outcome(&text.as_bytes()[..length]);
            let last = lines.last().unwrap();
            // The first few bytes do not yet show the format.
            assert!(last.contains("cut off") || (length < 10 && lines[0].contains("line 1: ")));
        }
    }
}

#[test]
fn a_list_of_keys_erases_no_value() {
    let keys = r#"{"header":{},"kvs":[{"key":"YQ=="},{"key":"Yg=="}],"count":2}"#;
    check(keys.as_bytes(), &["error: no key has a value"]);
    assert_eq!(outcome(&br#"{"kvs":[{"key":"YQ==","value":""}]}"#[..]), ["a="]);
    check(&br#"{"header":{},"count":2}"#[..], &["error: record 1: etcdctl has counted"]);

    let entry = format!(r#"{{"key":"{}"}},"#, "YWFh".repeat(1 << 18));
    let long = outcome(format!(r#"{{"kvs":[{}"#, entry.repeat(17)).as_bytes());
    assert!(long.len() == 1 && long[0].contains("no key has a value"), "the keys pile up");
}

#[test]
fn what_an_import_cannot_keep_is_a_warning() {
    let page = r#"{"kvs":[{"key":"YQ==","value":"aGk=","lease":7587892350000000001}],"more":true}"#;
    check(page.as_bytes(), &["a=hi", "warning: etcdctl's --limit", "warning: keys that had a le"]);
    let pages = outcome(format!("{page}\n{ETCD}").as_bytes());
    assert!(!pages.concat().contains("--limit"), "the last page is complete: {pages:?}");
    check(
        &br#"[{"key":"a","flags":42,"value":null}]"#[..],
        &["a=", "warning: keys that have lost"],
    );
}

#[test]
fn a_bad_entry_can_be_skipped_but_another_format_cannot() {
    let consul = r#"[{"key":"a","flags":0,"value":"?"}, {"key":"","flags":0,"value":""},
        {"key":"b","flags":0,"value":"","namespace":"other"}, {"key":"c","flags":0,"value":""}]"#;
    let expected = ["record 1: `value` is not", "record 2: the key", "record 3: it is from", "c="];
    check(consul.as_bytes(), &expected);
    let mixed = br#"[{"key":"a","flags":0,"value":""},{"key":"b","value":"text"}]"#;
    check(&mixed[..], &["a=", "error: record 2: it has no `flags`"]);
    check(&br#"{"header":{},"members":[]}"#[..], &["error: record 1: unknown field `members`"]);
}

#[test]
fn an_endless_record_is_refused() {
    let file = br#"{"kvs":[{"key":""#.chain(io::repeat(b'A'));
    check(file, &["error: record 1: it is longer than 12582912 bytes"]);
}

#[test]
fn the_limit_applies_to_each_record_and_not_to_the_line() {
    let entry = format!(r#"{{"key":"a","flags":0,"value":"{}"}}"#, "AAAA".repeat(1 << 18));
    let file = format!("[{}]", [entry.as_str(); 13].join(","));
    assert!(file.len() as u64 > MAX_RECORD_BYTES);
    let mut records = 0;
    let mut count = |item| {
        records += u32::from(matches!(item, Item::Record(..)));
        Ok(())
    };
    read(file.as_bytes(), &ReadingOptions::default(), &mut count).unwrap();
    assert_eq!(records, 13);
}

#[test]
fn lines_are_numbered_and_a_long_one_is_skipped_whole() {
    let file = (&b"\n{\"key\":\"a\",\"value\":\"b\"}\n"[..])
        .chain(io::repeat(b'x').take(MAX_RECORD_BYTES + 100_000))
        .chain(&b"\n{\"key\":\"c\",\"value\":\"d\"}"[..]);
    check(file, &["line 1 is blank", "a=b", "line 3: the line is longer", "c=d"]);
    check(io::repeat(b' ').take(MAX_RECORD_BYTES).chain(&b"\n"[..]), &["line 1 is blank"]);
}

#[test]
fn an_endless_line_is_reported_before_it_is_skipped() {
    let mut refuse = |item| Err(io::Error::other(format!("{item:?}")));
    let error = read(io::repeat(b'x'), &ReadingOptions::default(), &mut refuse).unwrap_err();
    assert!(error.to_string().contains("the line is longer"), "{error}");
}

#[test]
fn a_table_has_the_same_records_however_it_was_saved() {
    let tables = [
        "key,value\na/1,x y\na/2,\"1,5\"\n",
        "a/1,x y\na/2,\"1,5\"",
        "\u{feff}Key;Value\r\na/1;x y\r\n;\r\n\r\na/2;1,5\r\n",
        "sep=;\nkey;value\na/1;x y\na/2;1,5\n",
        "Settings of May,,\n,,\nName,Value,\na/1,x y,\na/2,\"1,5\",\n",
        "value\tnote\tkey\rx y\t\ta/1\r1,5\told\ta/2\r",
        "key,value\na/1,x y\nkey,value\na/2,\"1,5\"\n",
        "\u{feff}key,value\na/1,x y\n\u{feff}\"key\",value\na/2,\"1,5\"\n",
        "\u{feff}a/1,x y\n\u{feff}a/2,\"1,5\"\n",
    ];
    for table in tables {
        assert_eq!(outcome(table.as_bytes()), ["a/1=x y", "a/2=1,5"], "{table:?}");
    }
    let text = "\u{feff}key\tvalue\r\na/1\t\"x\ny\"\r\n".encode_utf16();
    let utf16 = Vec::from_iter(text.flat_map(u16::to_le_bytes));
    assert_eq!(outcome(&utf16[..]), ["a/1=x\\ny"]);
}

#[test]
fn an_ambiguous_input_gives_no_record() {
    for (text, doubt) in [
        ("a/1;1,5\na/2;2,5\n", "error: its columns may be separated by commas or by semicolons"),
        ("a/1,1,2\na/2,3,4\n", "error: it is unclear which columns"),
        (
            "city,people\nOslo,7\nRome,28\n",
            "error: line 1 with `city` and `people` may be a header",
        ),
        (r#"[{"id":1,"name":"a","email":"b"}]"#, "error: it is unclear which columns"),
        (r#"{"items":[{"key":"a","value":"1"}]}"#, "error: its member `items` is a list"),
        (r#"{"schema_version":1,"items":[],"more":false}"#, "error: its member `items` is a list"),
        ("sku,price_2024\n1001,350\n1002,410\n", "error: line 1 with `sku` and `price_2024` may"),
        ("Item #,Price ($)\n1001,350\n1002,410\n", "error: line 1 with `Item #`"),
        ("PORTS=80,443\nHOSTS=a,b\n", "error: its lines look like NAME=VALUE"),
        ("a/1\tone\\ntwo\n", "error: it may come from `kvctl scan`"),
        ("a/1\t\"x\"\n", "error: it may come from `kvctl scan`"),
    ] {
        check(text.as_bytes(), &[doubt]);
    }
}

#[test]
fn a_damaged_row_is_not_loaded_as_another_value() {
    let extra = ["line 2: it has text in column 3", "b=1"];
    check(&b"key,value\na,1,5\nb,1\n"[..], &extra);
    check(&b"key,value\na,\"1\"5\nb,1\n"[..], &["line 2: a cell begins with a quote", "b=1"]);
    check(&b"key,value\na,\"1\nb,1\n"[..], &["error: line 2: a cell begins with a quote"]);
}

#[test]
fn json_values_are_stored_as_they_are_written() {
    let documents = [
        r#"{"a": "x", "b": 1.10}"#,
        r#"[["a", "x"], ["b", 1.10]]"#,
        "{\"key\":\"a\",\"value\":\"x\"}\n{\"key\":\"b\",\"value\":1.10}\n",
        r#"[{"key": "a", "value": "x"}, {"key": "b", "value": 1.10}]"#,
        r#"[{"name": "a", "data": "x"}, {"name": "b", "data": 1.10}]"#,
    ];
    for document in documents {
        assert_eq!(outcome(document.as_bytes()), ["a=x", "b=1.10"], "{document}");
    }
    check(&br#"{"a": [2, 1], "b": null}"#[..], &["a=[2,1]", "record 2: key `b`: null", "warning"]);
    check(&br#"{"a": "x", "b": "#[..], &["error: its JSON is cut off"]);
}

#[test]
fn quotes_and_backslashes_of_other_programs_are_read() {
    assert_eq!(outcome(&b"a/1\tC:\\Users\\new\n"[..]), [r"a/1=C:\\Users\\new"]);
    assert_eq!(outcome(&b"\"a/1\"\t\"x\"\n"[..]), ["a/1=x"]);
    let with_tabs = b"a/1,\"x\ty\nu\tv\"\na/2,\"p\tq\nr\ts\"\n";
    assert_eq!(outcome(&with_tabs[..]), [r"a/1=x\ty\nu\tv", r"a/2=p\tq\nr\ts"]);
}

#[test]
fn only_western_text_is_taken_for_windows_1252() {
    let excel = b"key;value\r\na;It\x92s gr\xfc\xdfe \x80\x9f\r\n";
    let expected = ["read as Windows-1252, delimiter `;`, header in line 1", "a=It’s grüße €Ÿ"];
    assert_eq!(outcome_with(&excel[..], &ReadingOptions::default()), expected);
    let utf8 = ReadingOptions { encoding: Some(Encoding::Utf8), ..ReadingOptions::default() };
    assert!(outcome_with(&excel[..], &utf8)[1].starts_with("line 2: byte 0x92 in column 5"));
    check(&b"key,value\na,\xcc\xee\xf1\xea\xe2\xe0\n"[..], &["error: it is not UTF-8"]);
    check(&b"key,value\na,\xc3\xa9\nb,\xe9\n"[..], &["a=é", "line 3: byte 0xe9"]);
}

#[test]
fn a_key_column_alone_stores_the_row_as_json() {
    let key_column = Some(Selector::Name("id".to_owned()));
    let options = ReadingOptions { key_column, ..ReadingOptions::default() };
    for (text, expected) in [
        ("id,zip,city\n7,007,Rome\n", r#"7={"id":"7","zip":"007","city":"Rome"}"#),
        (r#"[{"id": 7, "b": 1.10, "a": null}]"#, r#"7={"id":7,"b":1.10,"a":null}"#),
        ("id,city\n7,Rome\n", "7=Rome"),
        ("id,zip,value\n7,007,Rome\n", "7=Rome"),
    ] {
        assert_eq!(outcome_with(text.as_bytes(), &options)[1..], [expected]);
    }
}
