//! Cases of the model that one wrong field cannot show: time, and writes that nobody saw.
//! `tests/deterministic/mutation` changes the fields.

use crate::history::Reader;
use crate::judge::{Limits, SubjectVerdict};
use crate::store::{self, Form};

const GRANT: &str = r#"0 1 {"grant":{"lease":"7","ttl":2}} {"lease":{"lease":"7","ttl":2}}"#;
const ATTACH: &str = r#"10 2 {"put":{"key":"k","value":"a","lease":"7"}} {"put":{}}"#;
const PRESENT: &str =
    r#"{"range":{"key":"k"}} {"range":{"items":[["k","a",2,2,1,"7"]],"count":1}}"#;
const ABSENT: &str = r#"{"range":{"key":"k"}} {"range":{"items":[],"count":0}}"#;
const UNKNOWN: &str = r#"{"unknown":{"error":""}}"#;
const CALM: &str = r#"0 {"calm":{"from":0,"to":99000000000}}"#;

/// Each step has its time in milliseconds, and then a note, or a revision, a request and its
/// responses. A number instead of the request continues that step.
fn violations(steps: &[&str]) -> Vec<(String, Option<Form>)> {
    let mut reader = Reader::default();
    let begin = r#"0 {"begin":{"prefix":"","members":[]}}"#;
    for (id, step) in [begin].iter().chain(steps).enumerate() {
        let words = Vec::from_iter(step.split(' '));
        let time = words[0].parse::<u64>().unwrap() * 1_000_000;
        let mut line = |id: usize, fields: String| {
            let text =
                format!(r#"{{"process":"store","type":"info","id":{id},"time":{time},{fields}}}"#);
            reader.line(&text).unwrap();
        };
        let [_, rev, request, ref responses @ ..] = words[..] else {
            line(0, format!(r#""note":{}"#, words[1]));
            continue;
        };
        let id = request.parse().unwrap_or_else(|_| {
            line(id, format!(r#""request":{request}"#));
            id
        });
        responses.iter().for_each(|it| line(id, format!(r#""header":[{rev}],"response":{it}"#)));
    }
    let history = reader.finish();
    let verdicts = store::check_history(&history, Limits { steps: 1, go_on: &mut |_| true });
    let found = verdicts.forms.iter().map(|(index, form)| {
        let subject = &verdicts.subjects[*index];
        let SubjectVerdict::Violated(violation) = &subject.verdict else { unreachable!() };
        (format!("{}: {}", subject.name(&history), violation.story.why), *form)
    });
    found.collect()
}

/// Returns the form of the only violation, whose name and reason must contain `text`.
#[track_caller]
fn only_violation(steps: &[&str], text: &str) -> Option<Form> {
    let found = violations(steps);
    assert!(found.len() == 1 && found[0].0.contains(text), "{found:#?}");
    found[0].1
}

#[test]
fn a_lease_ends_early_only_by_a_revocation_or_a_wrong_clock() {
    let early = &format!("1999 3 {ABSENT}");
    only_violation(&[GRANT, ATTACH, early], "lease 7: Line 7 shows that lease 7 had ended");
    assert_eq!(violations(&[GRANT, ATTACH, &format!("2000 3 {ABSENT}")]), []);
    for cause in [r#"20 {"wrong-clock":true}"#, r#"20 0 {"revoke":{"lease":"7"}}"#] {
        assert_eq!(violations(&[GRANT, ATTACH, cause, early]), []);
    }
    let noticed_late =
        |from| format!(r#"3000 {{"clock-fault":{{"from":{from},"to":2500000000}}}}"#);
    assert_eq!(violations(&[GRANT, ATTACH, early, &noticed_late(1_900_000_000)]), []);
    only_violation(&[GRANT, ATTACH, early, &noticed_late(2_000_000_000)], "had ended");
}

#[test]
fn only_a_read_without_values_may_omit_a_lease() {
    let read = |keys_only, value, lease| {
        let request = format!(r#"{{"range":{{"key":"k","keys_only":{keys_only}}}}}"#);
        let item = format!(r#"["k","{value}",2,2,1,"{lease}"]"#);
        format!(r#"20 2 {request} {{"range":{{"items":[{item}],"count":1}}}}"#)
    };
    assert_eq!(violations(&[GRANT, ATTACH, &read(true, "", 0)]), []);
    assert_eq!(violations(&[GRANT, ATTACH, &read(true, "", 7)]), []);
    assert!(violations(&[GRANT, ATTACH, &read(true, "", 8)])[0].0.contains("lease 8), but"));
    only_violation(&[GRANT, ATTACH, &read(false, "a", 0)], "lease 7");
}

#[test]
fn a_lease_is_late_only_in_a_calm_store_that_keeps_writing() {
    let write =
        |n| format!(r#"{} {n} {{"put":{{"key":"x","value":"{n}"}}}} {{"put":{{}}}}"#, n * 300);
    let writes = Vec::from_iter((3..=20).map(write));
    let writes = Vec::from_iter(writes.iter().map(String::as_str));
    let read = &format!("6000 20 {PRESENT}");
    let all = [&[GRANT, ATTACH], &writes[..], &[read, CALM]].concat();
    only_violation(&all, "alive long after its end at 2.000 s");
    assert_eq!(violations(&all[..all.len() - 1]), []);
    assert_eq!(violations(&[GRANT, ATTACH, read, CALM]), []);
}

#[test]
fn the_keys_of_a_lease_end_together() {
    let second = r#"20 3 {"put":{"key":"j","value":"b","lease":"7"}} {"put":{}}"#;
    let gone = &format!("3000 4 {}", ABSENT.replace("\"k\"", "\"j\""));
    let stays = &format!("3000 4 {PRESENT}");
    only_violation(&[GRANT, ATTACH, second, gone, stays], "k: The read returned `k` = `a`");
    only_violation(&[GRANT, ATTACH, second, stays, gone], "k: The key `k` still existed");
}

#[test]
fn a_notification_excuses_an_event_only_for_a_moment() {
    let watch = r#"20 2 {"watch":{"key":"k"}} {"watch":{"created":true}}"#;
    let progress = |time| format!(r#"{time} 3 3 {{"watch":{{"watch_id":-1}}}}"#);
    let past = &format!("3000 3 {}", PRESENT.replacen('}', r#","at":2}"#, 1));
    let gone = &format!("3000 3 {ABSENT}");
    let steps = [GRANT, ATTACH, watch, gone, &progress(3000), past, &progress(6000)];
    assert_eq!(violations(&steps[..4]), []);
    assert_eq!(only_violation(&steps[..6], "covers revision 3"), Some(Form::EarlyProgress));
    assert_eq!(only_violation(&steps, "watch of k: The key `k` changed"), None);
}

#[test]
fn only_an_open_write_in_a_gap_explains_a_skipped_version() {
    let put = |rev, value, response| {
        format!(r#"0 {rev} {{"put":{{"key":"k","value":"{value}"}}}} {response}"#)
    };
    let steps = |second, rev| {
        let done = r#"{"put":{}}"#;
        let read = PRESENT.replace(r#""a",2,2,1,"7""#, &format!(r#""c",{rev},2,3,"0""#));
        [put(2, "a", done), put(0, "b", second), put(rev, "c", done), format!("0 {rev} {read}")]
    };
    assert_eq!(violations(&steps(UNKNOWN, 4).each_ref().map(String::as_str)), []);
    for wrong in [steps(UNKNOWN, 3), steps(r#"{"refused":{"error":""}}"#, 4)] {
        only_violation(&wrong.each_ref().map(String::as_str), "created at 2, version 2)");
    }
}

#[test]
fn a_notification_before_the_creation_of_a_watch_promises_nothing() {
    let created = r#"{"watch":{"created":true}}"#;
    let progress = r#"{"watch":{"watch_id":-1}}"#;
    let watch = |first, second| {
        let event = r#"{"watch":{"events":[["put",["k","a",2,2,1,"7"],null]]}}"#;
        format!(r#"20 2 {{"watch":{{"key":"k","start":2}}}} {first} {second} {event}"#)
    };
    assert_eq!(violations(&[GRANT, ATTACH, &watch(progress, created)]), []);
    only_violation(&[GRANT, ATTACH, &watch(created, progress)], "covers revision 2");
}

#[test]
fn a_waiter_whose_lease_has_expired_does_not_get_the_lock() {
    let wait = r#"10 0 {"lock":{"key":"l/7","lease":"7"}}"#;
    let of_waiter = |read: &str| read.replace("\"k\"", "\"l/7\"").replace("\"a\"", "\"\"");
    let waits = &format!("20 2 {}", of_waiter(PRESENT));
    let gone = &format!("3000 3 {}", of_waiter(ABSENT));
    let granted = r#"3100 4 2 {"lock":{"key":"l/7"}}"#;
    assert_eq!(violations(&[GRANT, wait, waits, granted]), []);
    let form =
        only_violation(&[GRANT, wait, waits, gone, granted], "l: The client received the lock");
    assert_eq!(form, Some(Form::LockAfterExpiry));
}

#[test]
fn a_watch_refutes_a_compaction_that_its_node_has_claimed() {
    let refused =
        r#"20 0 {"range":{"key":"k","at":2}} {"refused":{"reason":"compacted","error":""}}"#;
    let watch = concat!(
        r#"1500 3 {"watch":{"key":"k","start":2}} {"watch":{"created":true}} "#,
        r#"{"watch":{"events":[["put",["k","a",2,2,1,"7"],null]]}}"#
    );
    assert_eq!(violations(&[GRANT, ATTACH, refused, watch]), []);
    only_violation(&[GRANT, ATTACH, refused, watch, CALM], "all revisions before 3 compacted");
}

#[test]
fn a_watch_from_now_on_begins_between_its_request_and_its_creation() {
    let created = r#"{"watch":{"created":true}}"#;
    let event = r#"{"watch":{"events":[["put",["k","a",2,2,1,"7"],null]]}}"#;
    let request = r#"5 0 {"watch":{"key":"k"}}"#;
    assert_eq!(violations(&[GRANT, request, ATTACH, &format!("20 2 2 {created} {event}")]), []);
    let later = format!(r#"20 2 {{"watch":{{"key":"k"}}}} {created} {event}"#);
    only_violation(&[GRANT, ATTACH, &later], "did not ask for revision 2");
}

#[test]
fn a_watch_can_begin_where_a_client_has_compacted() {
    let compact = r#"20 2 {"compact":{"at":2}} "done""#;
    let watch = concat!(
        r#"30 2 {"watch":{"key":"k","start":2}} {"watch":{"created":true}} "#,
        r#"{"watch":{"canceled":true,"compacted":3}}"#
    );
    let read = format!("40 2 {PRESENT}");
    assert_eq!(violations(&[GRANT, ATTACH, watch, &read]), []);
    only_violation(&[GRANT, ATTACH, compact, watch, &read], "all revisions before 3 compacted");
}

#[test]
fn a_member_or_a_cluster_is_replaced_only_outside_calm_periods() {
    let first = &format!(r#"0 1,2,"5","9" {ABSENT}"#);
    for (ids, what) in [(r#""6","9""#, "members: 5 and 6"), (r#""5","8""#, "clusters: 9 and 8")] {
        let second = &format!("10 1,2,{ids} {ABSENT}");
        assert_eq!(violations(&[first, second]), []);
        only_violation(&[first, second, CALM], what);
    }
}
