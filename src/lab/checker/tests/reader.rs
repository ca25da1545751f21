//! Valid and invalid lines.

use super::read;
use crate::HistoryVerdict;
use crate::generate::{GeneratorOptions, generate};
use crate::history::{Event, Found, History, MAX_LINE, Outcome, Reader};

const BEGIN: &str = r#"{"process":1,"type":"invoke","f":"write","key":"k","value":"a","time":5}"#;

#[test]
fn events_round_trip_through_json() {
    for event in generate(&GeneratorOptions { revisions: true, ..GeneratorOptions::default() }) {
        let line = event.to_line();
        let again: Event = serde_json::from_str(&line).unwrap();
        assert_eq!(again, event, "{line}");
    }
}

#[test]
fn unknown_fields_are_ignored_and_most_fields_are_optional() {
    let history = read(
        r#"{"process":1,"type":"invoke","f":"read","key":"k","value":null,"index":7}
           {"process":1,"type":"ok","f":"read","key":"k","value":null,"extra":{"a":[1]}}

           {"process":1,"type":"invoke","f":"cas","key":"k","value":[null,"a"]}
           {"process":1,"type":"fail","f":"cas","key":"k","error":"mismatch"}
           {"process":1,"type":"invoke","f":"delete","key":"k"}"#,
    )
    .unwrap();
    let outcomes: Vec<_> = history.operations.iter().map(|o| o.outcome.clone()).collect();
    let found = Outcome::Ok { found: Found::Value(None), rev: None };
    assert_eq!(outcomes, [found, Outcome::Mismatch, Outcome::Unknown]);
    assert_eq!(history.operations[2].called.line, 6);
    assert_eq!(history.operations[2].ended, None);
}

/// Histories in our format and in Jepsen's: the same operations on one register as JSON and as EDN,
/// and operations on several registers.
#[test]
fn histories_of_other_tools_are_read() {
    let ours = read(
        r#"{"process":0,"type":"invoke","f":"write","key":"register","value":"3"}
           {"process":1,"type":"invoke","f":"read","key":"register"}
           {"process":0,"type":"ok","f":"write","key":"register"}

           {"process":1,"type":"ok","f":"read","key":"register","value":"3"}
           {"process":0,"type":"invoke","f":"cas","key":"register","value":["3","4"]}
           {"process":0,"type":"info","f":"cas","key":"register"}"#,
    );
    let json = read(
        r#"{"process":0,"type":"invoke","f":"write","value":3,"index":0}
           {"process":1,"type":"invoke","f":"read","value":null,"index":1}
           {"process":0,"type":"ok","f":"write","value":3,"index":2}
           {"process":"nemesis","type":"info","f":"start","value":["n1","n2"],"index":3}
           {"process":1,"type":"ok","f":"read","value":3,"index":4}
           {"process":0,"type":"invoke","f":"cas","value":[3,4],"index":5}
           {"process":0,"type":"info","f":"cas","value":[3,4],"error":["timeout"],"index":6}"#,
    );
    let ours = ours.unwrap();
    let is_ours = |it: History| it.keys == ours.keys && it.operations == ours.operations;
    assert!(is_ours(json.unwrap()));
    let edn = read(
        r#"[{:process 0, :type :invoke, :f :write, :value 3, :index 0}
            {:process 1, :type :invoke, :f :read, :value nil, :index 1}
            {:process 0, :type :ok, :f :write, :value 3, :index 2}
            {:process :nemesis, :type :info, :f :start, :value #{"n1"}, :index 3}
            {:process 1, :type :ok, :f :read, :value 3, :index 4}
            #jepsen.history.Op{:process 0, :type :invoke, :f :cas, :value [3 4]}
            #jepsen.history.Op{:process 0, :type :info, :f :cas, :value [3 4], :error :timeout}]"#,
    );
    assert!(is_ours(edn.unwrap()));
    let several = read(
        r#"{:process 0, :type :invoke, :f :write, :value [7 3]}
           {:process 1, :type :invoke, :f :cas, :value [8 [3 4]]}
           {:process 0, :type :ok, :f :write, :value [7 3]}
           {:process 1, :type :fail, :f :cas, :value [8 [3 4]]}
           {:process 0, :type :invoke, :f :txn, :value [[:r 7 nil] [:w 8 1]]}
           {:process 0, :type :ok, :f :txn, :value [[:r 7 3] [:w 8 1]]}"#,
    );
    let several = several.unwrap();
    let keys: Vec<_> = several.keys.iter().map(|key| key.name.as_str()).collect();
    assert_eq!(keys, ["7", "8"]);
    let found = Found::Values(vec![Some("3".into())]);
    assert_eq!(several.operations[2].outcome, Outcome::Ok { found, rev: None });
}

#[test]
fn invalid_lines_are_refused_with_their_number() {
    for (second, why) in [
        ("{", "line 2: invalid JSON: EOF while parsing an object"),
        ("{:process 1 :f}", "line 2: invalid EDN, or an event without :process, :type and :f"),
        ("7", "line 2: invalid type: integer `7`, expected struct Event (column 1)"),
        (r#"{"process":1}"#, "line 2: missing field `type` (column 13)"),
        (
            r#"{"process":2,"type":"invoke","f":"seek","key":"k"}"#,
            "line 2: `seek` is not a known function; expected one of read, write, cas, append, \
             delete, txn, lease, lock, watch",
        ),
        (
            r#"{"process":2,"type":"ok","f":"read","key":"k","value":null}"#,
            "line 2: process 2 ends a read that it never began",
        ),
        (
            r#"{"process":1,"type":"invoke","f":"read","key":"k"}"#,
            "line 2: process 1 begins a read, but its write on line 1 has not ended",
        ),
        (
            r#"{"process":2,"type":"invoke","f":"read","key":"k","time":4}"#,
            "line 2: time goes backwards, from 5 to 4",
        ),
        (
            r#"{"process":1,"type":"ok","f":"write","key":"j"}"#,
            "line 2: process 1 ends a write of `j`, but its invocation on line 1 is a write of `k`",
        ),
        (
            r#"{"process":1,"type":"ok","f":"write","key":"k","value":"b"}"#,
            "line 2: the value does not match the invocation on line 1",
        ),
        (
            r#"{"process":2,"type":"invoke","f":"write","key":"k","value":[7]}"#,
            "line 2: a write needs a \"value\": a string",
        ),
        (
            r#"{"process":2,"type":"invoke","f":"cas","key":"k","value":["a"]}"#,
            "line 2: a cas needs a \"value\": [old, new]",
        ),
        (
            r#"{"process":2,"type":"invoke","f":"cas","key":"k","value":["a",{}]}"#,
            "line 2: the old and new values of a cas must be strings or null",
        ),
    ] {
        let error = read(&format!("{BEGIN}\n{second}\n")).expect_err(second);
        assert_eq!(error.to_string(), why);
    }
    let info = r#"{"process":1,"type":"info","f":"write","key":"k"}"#;
    let error = read(&format!("{BEGIN}\n{info}\n{}", BEGIN)).expect_err("reused process");
    assert_eq!(
        error.to_string(),
        "line 3: process 1 continues, but its operation ended in `info` on line 2: use a new \
         process number after an `info`"
    );
    let read_without = r#"{"process":1,"type":"invoke","f":"read","key":"k"}
{"process":1,"type":"ok","f":"read","key":"k"}"#;
    let error = read(read_without).expect_err("no value");
    assert!(
        error.to_string().starts_with("line 2: a successful read needs a \"value\""),
        "{error}"
    );
    let error = read(&format!(r#"{{"key":"{}"}}"#, "k".repeat(MAX_LINE))).expect_err("too long");
    assert_eq!(error.to_string(), "line 1: the event is longer than 1048576 bytes");
}

#[test]
fn the_layout_of_a_history_does_not_matter() {
    let plain = "{:process 0, :type :invoke, :f :write, :value 7}
        {:process 0, :type :ok, :f :write, :value 7}
        {:process 1, :type :invoke, :f :read, :value nil}
        {:process 1, :type :ok, :f :read, :value nil}";
    let json = r#"[{"process":0,"type":"invoke","f":"write","value":7},
        {"process":0,"type":"ok","f":"write","value":7},
        {"process":1,"type":"invoke","f":"read"}, {"process":1,"type":"ok","f":"read","value":null}
    ]"#;
    for text in [
        plain.to_owned(),
        format!("({plain})"),
        format!("; {{ a comment\n{}", plain.replace("}\n", "} ; another ]\n")),
        plain.replace(", :f", ", ; }\n :f"),
        format!("[{}]", plain.replace('\n', "")),
        json.replace('\n', ""),
        json.replace(',', ",\r\n"),
    ] {
        let verdict = crate::check(&text).unwrap();
        assert!(matches!(verdict, HistoryVerdict::Violated(_)), "{text}: {verdict}");
        let fresh = crate::check(&text.replace("nil", "7").replace("null", "7")).unwrap();
        assert!(matches!(fresh, HistoryVerdict::Valid), "{text}: {fresh}");
    }
}

#[test]
fn a_list_in_one_line_may_be_longer_than_an_event() {
    let pair = "{:process 0 :type :invoke :f :write :value 7}{:process 0 :type :ok :f :write}";
    let count = 2 * MAX_LINE / pair.len();
    let text = format!("[{}]", pair.repeat(count));
    let mut reader = Reader::default();
    let length = reader.read(&text[..MAX_LINE + 1000], false).unwrap();
    reader.read(&text[length..], true).unwrap();
    assert_eq!(reader.finish().operations.len(), count);
}
