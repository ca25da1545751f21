//! `kvctl check` on generated histories, and on text in other encodings.

use std::io::read_to_string;

use crate::support::Home;
use flate2::read::GzDecoder;
use kvraft_checker::generate::{GeneratorOptions, generate};
use kvraft_checker::{HistoryVerdict, check};
use regex::Regex;
use serde_json::Value;

/// Process 2 reads a value that was already overwritten.
const STALE: &str = r#"{"process":1,"type":"invoke","f":"write","key":"k","value":"a"}
{"process":1,"type":"ok","f":"write","key":"k"}
{"process":1,"type":"invoke","f":"write","key":"k","value":"b"}
{"process":1,"type":"ok","f":"write","key":"k"}
{"process":2,"type":"invoke","f":"read","key":"k"}
{"process":2,"type":"ok","f":"read","key":"k","value":"a"}
"#;

fn valid() -> String {
    generate(&GeneratorOptions { keys: 3, ..GeneratorOptions::default() })
        .iter()
        .map(|event| event.to_line())
        .collect()
}

#[test]
fn a_valid_history_exits_with_0() {
    let home = Home::new();
    let checked = home.run_with("check -", valid().as_bytes());
    assert_eq!(checked.code, 0, "{}{}", checked.out, checked.err);
    assert!(checked.out.starts_with("OPERATION  OK"), "{}", checked.out);
    assert!(checked.out.contains("\nvalid: 1000 operations on 3 keys in "), "{}", checked.out);
    assert_eq!(checked.err, "");
}

#[test]
fn the_library_gives_the_verdict_of_the_command() {
    let recorded = include_bytes!("../../released/dcd5daf/history.jsonl.gz");
    let sound = read_to_string(GzDecoder::new(&recorded[..])).unwrap();
    // Only the whole messages have versions. An item lists it after its two revisions.
    let version = Regex::new(r#"("items":\[\["[^"]+","[^"]+",\d+,\d+,)1,"#).unwrap();
    let wrong_version = version.replace(&sound, "${1}71,");
    let all_failed = "{:process 0, :type :invoke, :f :read}\n{:process 0, :type :fail, :f :read}";
    let exit_code = |verdict| match verdict {
        HistoryVerdict::Valid => 0,
        HistoryVerdict::Violated(_) => 4,
        _ => 5,
    };
    let home = Home::new();
    for (text, code) in [(&*sound, 0), (&wrong_version, 4), (STALE, 4), (all_failed, 5), ("", 5)] {
        assert_eq!(home.run_with("check -", text.as_bytes()).code, code);
        assert_eq!(exit_code(check(text).unwrap()), code);
    }
}

/// Editors may add a byte-order mark, use UTF-16 or CRLF, and omit the final newline.
#[test]
fn a_history_is_read_in_any_common_text_encoding() {
    let home = Home::new();
    let text = STALE.replace('\n', "\r\n");
    let marked = format!("\u{feff}{}", text.trim_end());
    let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [text.as_bytes(), marked.as_bytes(), &utf16] {
        let checked = home.run_with("check -", file);
        assert_eq!(checked.code, 4, "{}{}", checked.out, checked.err);
    }
}

#[test]
fn transactions_leases_locks_and_watches_are_checked() {
    let home = Home::new();
    let plan = GeneratorOptions {
        operations: 400,
        unknown_percent: 2,
        keys: 3,
        revisions: true,
        everything: true,
        ..GeneratorOptions::default()
    };
    let lines: String = generate(&plan).iter().map(|event| event.to_line()).collect();
    let checked = home.run_with("check -", lines.as_bytes());
    assert_eq!(checked.code, 0, "{}{}", checked.out, checked.err);
    for f in ["txn", "lease", "lock", "watch"] {
        assert!(checked.out.contains(&format!("\n{f} ")), "{}", checked.out);
    }
}

#[test]
fn an_undecided_history_exits_with_5() {
    let home = Home::new();
    let checked = home.run_with("check - --max-steps 5", valid().as_bytes());
    assert_eq!(checked.code, 5, "{}{}", checked.out, checked.err);
    let verdict = "\nunknown: 3 of 3 keys could not be decided\n";
    assert!(checked.out.ends_with(verdict), "{}", checked.out);
    assert!(checked.err.contains("3 keys have too many possible orders"), "{}", checked.err);
    let json = home.run_with("check - -o json --max-steps 5", valid().as_bytes());
    let json: Value = serde_json::from_str(&json.out).unwrap();
    assert_eq!((&json["verdict"], &json["keys_unknown"]), (&"unknown".into(), &3.into()));
    assert_eq!(json["unknown"][0]["why"], "steps");

    let late = home.run_with("check - --timeout 1us", valid().as_bytes());
    assert_eq!(late.code, 5, "{}{}", late.out, late.err);
    let is_explained = late.out.contains("unknown: reading the history took longer")
        || late.err.contains("3 keys were not checked in time");
    assert!(is_explained, "{}{}", late.out, late.err);
}

#[test]
fn one_violated_key_outweighs_undecided_keys() {
    let home = Home::new();
    // Another key, which takes more steps.
    let plan = GeneratorOptions { operations: 100, ..GeneratorOptions::default() };
    let others = generate(&plan).into_iter().map(|mut event| {
        event.process += 100;
        event.time = None;
        event.to_line()
    });
    let both = STALE.to_owned() + &others.collect::<String>();
    let checked = home.run_with("check - -o json --max-steps 20", both.as_bytes());
    let json: Value = serde_json::from_str(&checked.out).unwrap();
    assert_eq!(checked.code, 4, "{json}");
    assert_eq!((&json["verdict"], &json["keys_unknown"]), (&"violation".into(), &1.into()));
}
