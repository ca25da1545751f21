//! Inputs, and the records or the question that each gives.

use std::io::{self, Read};

use clap::Parser;

use super::input::read;
use super::options::ReadingOptions;
use super::record::{MAX_TEXT_BYTES, Record};
use super::spool::Spool;
use crate::failure::Failure;
use crate::keys::key_encoding::printable;

const ETCD: &str = r#"{"header":{"revision":4},"kvs":[{"key":"YQ==","mod_revision":1},
{"key":"Yg==","create_revision":2,"mod_revision":2,"version":1,"value":"aGk="}],"count":2}"#;

const CONSUL: &str = r#"[
	{"key": "d/", "flags": 0, "value": ""},
	{"key": "d/e", "flags": 0, "value": "aGk="}
]"#;

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    options: ReadingOptions,
}

/// Returns the records as `key=value`, with a space between them.
fn import(file: impl Read, options: &str) -> Result<String, Failure> {
    let words = shlex::split(&format!("import {options}")).unwrap();
    let mut input = read(file, &CommandLine::try_parse_from(words).unwrap().options)?;
    let show = |record: Record| {
        let lease = record.lease.map(|(_, seconds)| format!("@{seconds}s")).unwrap_or_default();
        format!("{}={}{lease}", printable(&record.key), printable(&record.value))
    };
    Ok(Vec::from_iter(input.records()?.map(Result::unwrap).map(show)).join(" "))
}

#[track_caller]
fn loads(file: impl AsRef<[u8]>, options: &str, expected: &str) {
    let file = file.as_ref();
    let records = import(file, options).map_err(|failure| failure.message);
    assert_eq!(records.as_deref(), Ok(expected), "{}", printable(file));
}

#[track_caller]
fn fails(file: impl AsRef<[u8]>, options: &str, says: &str) -> Failure {
    let file = file.as_ref();
    let failure = import(file, options).expect_err(&printable(file));
    assert!(failure.message.contains(says), "{}: {}", printable(file), failure.message);
    failure
}

/// Checks that `file` is refused, that a hint ends with each of the options, and where they lead.
#[track_caller]
fn asks(file: impl AsRef<[u8]>, says: &str, readings: &[(&str, &str)]) {
    let hints = Vec::from_iter(fails(&file, "", says).hints.iter().map(ToString::to_string));
    for (options, expected) in readings {
        assert!(hints.iter().any(|hint| hint.contains(options)), "{options}: {hints:#?}");
        loads(&file, options, expected);
    }
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn other_code_pages_need_their_name() {
    let polish = b"key,value\r\ncity,\xa3\xf3d\x9f\r\n";
    asks(polish, "line 2 is not UTF-8", &[("--encoding windows-1250", "city=Łódź")]);
    let hints = Vec::from_iter(fails(polish, "", "").hints.iter().map(ToString::to_string));
    assert!(hints[0].contains("`£ódŸ`") && hints[1].contains("`Łódź`"), "{hints:?}");
    let russian = b"key,value\na,\xcc\xee\xf1\xea\xe2\xe0\n";
    asks(russian, "line 2", &[("--encoding windows-1251", "a=Москва")]);
    asks(b"a/1,\x93\x8c\x8b\x9e\n", "line 1", &[("--encoding shift_jis", "a/1=東京")]);
    asks(utf16("a/1,é\n"), "zero byte", &[("--encoding utf-16le", "a/1=é")]);
    loads(b"a/1,It\x92s gr\xfc\xdfe", "--encoding Latin1", "a/1=It’s grüße");
    fails(b"a/1,x\na/2,\xe9\n", "--on-error skip", "line 2 is not UTF-8");
}

#[test]
fn a_byte_order_mark_overrides_the_option() {
    loads("\u{feff}a/1,Müller", "--encoding windows-1252", "a/1=Müller");
    let damaged = fails(b"\xef\xbb\xbfa/1,\xc3\na/2,M\xc3\xbcller", "", "line 1 is not UTF-8");
    assert!(damaged.hints.is_empty(), "no option helps");
    loads(utf16("\u{feff}key\tvalue\r\na\t\"x\ny\"\r\n"), "", r"a=x\ny");
}

#[test]
fn a_table_has_the_same_records_however_it_was_saved() {
    for table in [
        "key,value\na/1,x y\na/2,\"1,5\"\n",
        "a/1,x y\na/2,\"1,5\"",
        "\u{feff}Key;Value\r\na/1;x y\r\n;\r\n\r\na/2;1,5\r\n",
        "sep=;\nkey;value\na/1;x y\na/2;1,5\n",
        "\"sep=|\"\r\na/1|x y\r\na/2|1,5\r\n",
        "a/1;x y\na/2;1,5\n",
        "Settings of May,,\n,,\nName,Value,\na/1,x y,\na/2,\"1,5\",\n",
        "Settings, May\n# by Ann\nKEY ;VALUE \na/1;x y\n  \na/2;1,5\n",
        "value\tnote\tkey\rx y\t\ta/1\r1,5\told\ta/2\r",
        ",key,value\n,a/1,x y\n,a/2,\"1,5\"\n",
        "key, value\na/1, x y\na/2,\"1,5\"\n",
        "Setting,Value,Note\na/1,x y,\na/2,\"1,5\",old\n",
        "key,value\na/1,x y\nKey,Value\na/2,\"1,5\"\n",
        "\u{feff}key,value\na/1,x y\n\u{feff}\"key\",value\na/2,\"1,5\"\n",
        "\u{feff}a/1,x y\n\u{feff}a/2,\"1,5\"\n",
    ] {
        loads(table, "", "a/1=x y a/2=1,5");
    }
    loads("k1,\nk2,b\n", "", "k1= k2=b");
    loads("key,value\n", "", "");
    loads("a/1\tC:\\Users\\new\n", "", r"a/1=C:\\Users\\new");
    loads("a/1,\"x\ty\"\na/2,\"p\tq\"\n", "", r"a/1=x\ty a/2=p\tq");
}

#[test]
fn a_row_that_may_be_a_title_a_header_or_a_record_is_a_question() {
    let unclear = "may be a title, a header or a record";
    asks(
        "country,capital\nPeru,Lima\n",
        "line 1 (`country`, `capital`) may be",
        &[("--header", "Peru=Lima"), ("--no-header", "country=capital Peru=Lima")],
    );
    asks("path,data\nuser,app\n", unclear, &[("--no-header", "path=data user=app")]);
    asks("Country/Region,2024\nPeru,7\n", unclear, &[("--header", "Peru=7")]);
    asks("Key/Path,Value\na/1,7\n", unclear, &[("--header", "a/1=7")]);
    asks("sku,price_2024\n1001,350\n", unclear, &[("--header", "1001=350")]);
    asks(
        "host,db\npath,data\nuser,app\n",
        unclear,
        &[("--no-header", "host=db path=data user=app")],
    );
    asks(
        "a/1,x\nkey,value\nz/1,y\n",
        "line 1",
        &[("--skip-lines 1 --header", "z/1=y"), ("--no-header", "a/1=x key=value z/1=y")],
    );
    asks("Report,May\na/1,x\na/2,y\n", unclear, &[("--skip-lines 1", "a/1=x a/2=y")]);
    asks("Report\n\na/1,x\na/2,y\n", unclear, &[("--skip-lines 2", "a/1=x a/2=y")]);
    asks("Report,\ncity,size\nOslo,7\n", unclear, &[("--skip-lines 1 --header", "Oslo=7")]);
    asks(",capital\nPeru,Lima\n", unclear, &[("--skip-lines 0 --header", "Peru=Lima")]);
    loads("Report,\n,\ncity,size\nOslo,7\n", "--header", "Oslo=7");
    fails(",capital\nPeru,Lima\n", "--header", unclear);
    fails("Report,May\nkey,value\na,1\n", "--header", unclear);
}

#[test]
fn delimiters_columns_and_spaces_are_not_guessed() {
    let readings = [("--delimiter ';'", "a/1=1,5 a/2=2,5"), ("--delimiter ','", "a/1;1=5 a/2;2=5")];
    asks("a/1;1,5\na/2;2,5\n", "several ways", &readings);
    asks(
        "a/1, x\na/2,y \n",
        "` x` has spaces",
        &[("--trim", "a/1=x a/2=y"), ("--literal", "a/1= x a/2=y ")],
    );
    loads("a/1,\" x\"\n", "--trim", "a/1= x");
    fails("key, value\na, \"x\"\n", "", "line 2: a quote must");
    fails("a/1,1,2\na/2,3,4\n", "", "it has 1 `a/1`, 2 `1`, 3 `2`");
    loads("a/1,1,2\na/2,3,4\n", "--key-column 1 --value-column 3", "a/1=2 a/2=4");
    fails("id,name,value\n1,a,b\n", "", "it is unclear which columns");
    fails("id,mail\n1,x\n", "--key-column name", "no single column is `name`");
}

#[test]
fn a_damaged_row_is_not_loaded_as_another_value() {
    for (table, options, says) in [
        ("key,value\na,1,5\nb,1\n", "", "line 2: it has more than 2 columns"),
        ("k,v\na,1,5\nb,1\n", "--key-column k --value-column v", "line 2: it has more than 2"),
        ("k:v\na:1::\nb:1\n", "--delimiter : --header", "line 2: it has more than 2"),
        ("key,value\na,\"1\"5\nb,1\n", "", "line 2: a cell begins with a quote"),
        ("key,value\r\ra\rb,1\r", "", "line 3: `a` has no column 2"),
    ] {
        fails(table, options, says);
        loads(table, &format!("{options} --on-error skip"), "b=1");
    }
    fails("key,value\na,\"1\nb,1\n", "--on-error skip", "line 2: a cell begins with a quote");
}

#[test]
fn near_formats_are_never_read_as_a_table() {
    for text in [
        "hosts: a,b\nports: 1,2\n",
        "[db]\nhosts = a,b\n",
        "hosts=a,b\nports=1,2\n",
        "| key | value |\n|---|---|\n| a | 1 |\n",
        " key | value\n-----+------\n a   | 1\n",
        "<a b='1,2'/>\n",
        "INSERT INTO t VALUES ('a/1','x');\n",
        "damaged\n{\"key\":\"a/1\",\"value\":\"x\"}\n",
        "port: 80\n",
        "a/1\tone\\ntwo\n",
        "a/1\t\"x\"\n",
    ] {
        for options in ["", "--no-header", "--on-error skip"] {
            let failure = import(text.as_bytes(), options).expect_err(text);
            assert!(!failure.message.contains("a header"), "{text}: {}", failure.message);
        }
    }
    asks("hosts=a,b\n", "another format", &[("--format env", "hosts=a,b")]);
    asks("a/1\t\"x\"\n", "`kvctl scan`", &[("--format csv", "a/1=x")]);
}

#[test]
fn a_key_column_alone_stores_the_row_as_json() {
    for (text, expected) in [
        ("id,zip,city\n7,007,Rome\n", r#"7={"id":"7","zip":"007","city":"Rome"}"#),
        (r#"[{"id": 7, "b": 1.10, "a": null}]"#, r#"7={"id":7,"b":1.10,"a":null}"#),
        ("id,city\n7,Rome\n", "7=Rome"),
        ("id,zip,value\n7,007,Rome\n", "7=Rome"),
    ] {
        loads(text, "--key-column id", expected);
    }
}

#[test]
fn two_values_for_a_key_need_a_choice() {
    asks(
        "key,value\na,1\nb,2\na,1\nb,3\na,4\n",
        "the key `b` has two values: `2` in line 3, and `3` in line 5",
        &[("--duplicates first", "a=1 b=2"), ("--duplicates last", "b=3 a=4")],
    );
    loads("key,value\na,1\nb,2\na,1\n", "", "a=1 b=2");
    fails(r#"{"a": 1, "a": 2}"#, "", "two values");
    fails("A=1\nA=2\n", "", "two values");
}

#[test]
fn repeated_keys_are_found_beyond_the_memory() {
    let rows = String::from_iter((0..100_000).map(|number| format!("{number},{number}\n")));
    fails(format!("{rows}7,8\n"), "", "`7` in line 8, and `8` in line 100001");
    let records = import(format!("{rows}7,8\n").as_bytes(), "--duplicates last").unwrap();
    assert!(records.contains(" 6=6 8=8 ") && records.ends_with(" 99999=99999 7=8"));
}

#[test]
fn env_files_keep_their_values() {
    let file = "# settings\r\nexport A=1\r\n\r\nSALT=c2FsdA==\nB = two words  # note\nC=#fff\nD=\n\
                E='$x \\n #'\nF=\"l1\\n\\\"l2\\\"\n\\$l3\" # note\nG=a,b;c\nH=5$";
    let expected =
        r#"A=1 SALT=c2FsdA== B=two words C=#fff D= E=$x \\n # F=l1\n"l2"\n$l3 G=a,b;c H=5$"#;
    for options in ["", "--delimiter =", "--format env"] {
        loads(file, options, expected);
    }
    fails("name=value\nSALT=c2FsdA==\n", "--delimiter = --header", "more than 2 columns");
    loads("PORTS=80,443\nHOSTS=a,b\n", "", "PORTS=80,443 HOSTS=a,b");
    asks("A=1\nURL=${HOST}/x\n", "line 2", &[("--literal", "A=1 URL=${HOST}/x")]);
    asks("P=\"pa$word\"\n", "line 1", &[("--literal", "P=pa$word")]);
    asks("P=C:\\temp\n", "backslash", &[("--literal", r"P=C:\\temp")]);
    fails("A=\"1\nB=\"2\"\n", "", "line 1: the quotes");
    fails("A='1\n2'\n[section]\n", "", "line 3: `[section]` is not NAME=VALUE");
}

#[test]
fn json_values_are_stored_as_they_are_written() {
    for document in [
        r#"{"a": "x", "b": 1.10}"#,
        r#"[["a", "x"], ["b", 1.10]]"#,
        "\n{\"key\":\"a\",\"value\":\"x\"}\r\n\n\u{feff}{\"value\":1.10,\"key_b64\":\"Yg==\"}",
        "{\n \"key\": \"a\",\n \"value\": \"x\"\n}\n{\n \"key\": \"b\",\n \"value\": 1.10\n}\n",
        r#"[{"key": "a", "value": "x"}] [{"key": "b", "value": 1.10}]"#,
        r#"[{"Value": "x", "Name": "a"}, {"Name": "b", "Value": 1.10}]"#,
    ] {
        loads(document, "", "a=x b=1.10");
    }
    loads(r#"{"a": {"z": [2, 1], "y": " "}}"#, "", r#"a={"z":[2,1],"y":" "}"#);
    fails(r#"{"a": "x", "b": null}"#, "", "record 2: key `b`: null");
    fails("{\"a\": \"x\",\n \"b\": ", "", "cut off in line 2");
    asks(r#"{"key": "x", "host": "y"}"#, "unclear", &[("--format object", "key=x host=y")]);
    let wrapped = r#"{"items":[{"key":"a"}]}"#;
    asks(wrapped, "`items` is a list", &[("--format object", r#"items=[{"key":"a"}]"#)]);
    fails(r#"{"schema_version":1,"items":[]}"#, "", "`items` is a list");
    fails(r#"[{"id":1,"name":"a","email":"b"}]"#, "", "it is unclear which columns");
}

#[test]
fn a_bad_line_says_what_is_wrong() {
    for (line, says) in [
        (r#"{"key":"a""#, "EOF while parsing"),
        (r#"{"key":"a","valeu":"b"}"#, "unknown field `valeu`"),
        (r#"{"key":"a","key":"c","value":"b"}"#, "duplicate field `key`"),
        (r#"{"key":"a","value":null}"#, "`value` is missing or null"),
        (r#"{"key":"","value":"b"}"#, "the key is empty"),
        (r#"{"key":{},"value":"b"}"#, "the key is an object"),
        (r#"{"key":"a","key_b64":"YQ==","value":"b"}"#, "both `key` and `key_b64`"),
        (r#"{"key_b64":"?","value":"b"}"#, "`key_b64` is not valid base64"),
        (r#"{"key":"a","value":"b","lease":"1a"}"#, "`lease` and `ttl_seconds` must"),
        ("[]", "it is not a pair"),
        (r#"{"key":"a","value":"b"} x"#, "trailing characters"),
    ] {
        let file = format!("{{\"key\":\"k\",\"value\":1}}\n\n{line}\n");
        let failure = fails(&file, "", &format!("line 3: {says}"));
        assert!(!failure.message.contains(" at line "), "{}", failure.message);
        loads(&file, "--on-error skip", "k=1");
    }
}

#[test]
fn an_export_is_complete_or_unusable() {
    let export = "{\"key\":\"a\",\"value\":\"1\",\"export_records\":2}\n\
                  {\"key\":\"b\",\"value\":\"é\",\"lease\":\"1a\",\"ttl_seconds\":7}";
    loads(export, "", "a=1 b=é@7s");
    loads(export, "--leased skip", "a=1");
    loads(export, "--leased permanent", "a=1 b=é");
    for length in 0..export.len() {
        for options in ["", "--on-error skip", "--key-column key --value-column value"] {
            fails(&export.as_bytes()[..length], options, "");
        }
    }
    let first = export.lines().next().unwrap();
    asks(first, "it has 1 of its 2 records", &[("--partial", "a=1")]);
    asks("", "it is empty", &[("--partial", "")]);
    fails(format!("{first}\n{export}"), "", "it has 1 of its 2 records");
    loads(format!("{export}\n{{\"export_records\":0}}\n{export}\n"), "", "a=1 b=é@7s");
    loads("{\"export_records\":0}\n", "", "");
}

#[test]
fn dumps_are_read_in_any_layout_but_not_in_part() {
    for (text, expected) in [(ETCD, "a= b=hi"), (CONSUL, "d/= d/e=hi")] {
        let sorted: serde_json::Value = serde_json::from_str(text).unwrap();
        loads(text, "", expected);
        loads(format!("{sorted}{sorted}"), "", expected);
        loads(utf16(&format!("\u{feff}\n{sorted:#}\n").replace('\n', "\r\n")), "", expected);
        (0..text.len()).for_each(|length| drop(fails(&text[..length], "", "")));
    }
    loads(r#"{"header":{"cluster_id":"7"}}"#, "", "");
    loads("[]", "", "");
    loads(r#"[{"LockIndex":0,"Key":"a","Flags":0,"Value":"aGk="}]"#, "", "a=hi");
}

#[test]
fn what_an_import_cannot_keep_needs_an_option() {
    let gateway = r#"{"header":{"revision":"2"},"kvs":[{"key":"YQ==","mod_revision":"2",
        "value":"aGk=","lease":"77"},{"key":"Yg==","mod_revision":"2","lease":"0"}],"count":"2"}"#;
    let readings = [("--leased skip", "b="), ("--leased permanent", "a=hi b=")];
    asks(gateway, "the lease of `a`", &readings);
    asks(gateway.replace("\"77\"", "7.587892350000001e+18"), "the lease of `a`", &readings);
    let page = r#"{"kvs":[{"key":"Yw==","mod_revision":2,"value":"aGk="}],"more":true}"#;
    asks(page, "a limit", &[("--partial", "c=hi")]);
    loads(format!("{page}{ETCD}"), "", "c=hi a= b=hi");
    asks(r#"[{"key":"a","flags":42,"value":null}]"#, "has flags", &[("--drop-flags", "a=")]);
    let namespaces = r#"[{"key":"a","flags":0,"value":"","namespace":"one"},
        {"key":"a","flags":0,"value":"aGk=","namespace":"two"}]"#;
    fails(namespaces, "", "two values");
}

#[test]
fn an_answer_without_plain_records_is_no_dump() {
    fails(r#"{"kvs":[{"key":"YQ==","mod_revision":2}]}"#, "", "no key has a value");
    loads(r#"{"kvs":[{"key":"YQ==","mod_revision":2,"value":""}]}"#, "", "a=");
    fails(r#"{"header":{"revision":2},"count":2}"#, "", "counts keys, but has none");
    fails(r#"{"header":{"revision":2},"members":[]}"#, "", "unknown field `members`");
    fails(r#"{"kvs":[{"key":"abcd","value":"text"}]}"#, "", "missing field `mod_revision`");
    fails(r#"[{"key":"YQ==","value":"aGk=","mod_revision":2}]"#, "", "may be in base64");
    fails(r#"[{"key":"a","flags":0},{"key":"b","value":"text"}]"#, "", "missing field `flags`");
}

#[test]
#[ignore = "slow"]
fn an_endless_record_is_refused() {
    let record = "{\"key\":\"a\",\"value\":1}\n";
    for start in [r#"{"kvs":[{"key":""#, r#"{"a":""#, record, "key,value\na,1\nb,", "A=1\nB="] {
        let failure = import(start.as_bytes().chain(io::repeat(b'A')), "").unwrap_err();
        assert!(failure.message.contains("64"), "{start}: {}", failure.message);
    }
}

#[test]
#[ignore = "slow"]
fn a_list_may_be_longer_than_a_record() {
    let entry = format!(r#"["a","{}"]"#, "v".repeat(1 << 20));
    let file = format!("[{}]", [entry.as_str(); 65].join(","));
    assert!(file.len() as u64 > MAX_TEXT_BYTES);
    assert_eq!(import(file.as_bytes(), "").unwrap().len(), 2 + (1 << 20));
}

#[test]
fn the_records_may_not_fill_the_disk() {
    let mut spool = Spool::with_limit(100);
    spool.push(&Record::new("a", "1")).unwrap();
    spool.push(&Record::new("b", "2")).unwrap();
    assert!(spool.push(&Record::new("c", "3")).unwrap_err().message.contains("half of its space"));
}
