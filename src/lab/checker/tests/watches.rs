//! Correct watches, and the same watches after one of their changes was falsified.

use serde_json::{Value, json};

use super::{check_all, read};
use crate::generate::{GeneratorOptions, generate};
use crate::history::{Event, Type};
use crate::judge::{Property, SubjectVerdict};
use kvraft_types::Random;

/// Generates a history with watches, in which all responses contain their revisions.
fn valid_history(seed: u64) -> Vec<Event> {
    generate(&GeneratorOptions {
        seed,
        operations: 200,
        clients: 4,
        keys: 2,
        unknown_percent: 0,
        revisions: true,
        everything: true,
        ..GeneratorOptions::default()
    })
}

/// Returns the watches that received changes.
fn watches(events: &[Event]) -> Vec<usize> {
    let text = |event: &Event| {
        let changes = event.value.as_ref().and_then(|value| value["events"].as_array());
        event.f == "watch"
            && event.kind == Type::Ok
            && changes.is_some_and(|changes| !changes.is_empty())
    };
    (0..events.len()).filter(|at| text(&events[*at])).collect()
}

fn changes(event: &mut Event) -> &mut Vec<Value> {
    event.value.as_mut().unwrap()["events"].as_array_mut().unwrap()
}

fn check_events(events: &[Event]) -> Vec<SubjectVerdict> {
    let lines: String = events.iter().map(Event::to_line).collect();
    check_all(&read(&lines).unwrap_or_else(|bad| panic!("{bad}")))
}

/// Returns true if a watch is violated. No other property may be.
fn is_violated(events: &[Event]) -> bool {
    let mut is_violated = false;
    for judged in check_events(events) {
        match judged {
            SubjectVerdict::Violated(violation) => {
                assert_eq!(violation.property, Property::Watches, "{:#?}", violation.story);
                is_violated = true;
            }
            judged => assert_eq!(judged, SubjectVerdict::Valid),
        }
    }
    is_violated
}

type Falsification = (&'static str, fn(&mut Vec<Value>, usize));

/// Ways to falsify one change in a list of changes.
const FALSIFICATIONS: [Falsification; 8] = [
    ("a change is missing", |changes, at| drop(changes.remove(at))),
    ("a change is repeated", |changes, at| changes.insert(at, changes[at].clone())),
    ("two changes are swapped", |changes, at| {
        match at.checked_sub(1).filter(|before| changes[*before][0] != changes[at][0]) {
            Some(before) => changes.swap(before, at),
            None => drop(changes.remove(at)),
        }
    }),
    ("another value", |changes, at| changes[at][2] = json!("never written")),
    ("a deletion that never happened", |changes, at| {
        let is = &changes[at][2];
        changes[at][2] = if is.is_null() { json!("never written") } else { Value::Null };
    }),
    ("another key", |changes, at| {
        changes[at][1] = json!(if changes[at][1] == "k0" { "k1" } else { "k0" });
    }),
    ("a revision too far", |changes, at| changes[at][0] = json!(1_000_000)),
    ("a key that is not watched", |changes, at| changes[at][1] = json!("somewhere/else")),
];

#[test]
#[ignore = "slow"]
fn every_falsified_watch_event_is_caught() {
    let mut random = Random::from_seed(1);
    for seed in 0..4 {
        let events = valid_history(seed);
        assert!(!is_violated(&events));
        let watches = watches(&events);
        assert!(watches.len() > 3, "{}", watches.len());
        for (name, falsify) in FALSIFICATIONS {
            for _ in 0..10 {
                let mut events = events.clone();
                let watch = watches[random.below(watches.len() as u64) as usize];
                let changes = changes(&mut events[watch]);
                // If the end of a lease deleted the key, no other operation may have noticed it.
                let all = (0..changes.len()).filter(|at| !changes[*at][2].is_null());
                let all: Vec<usize> = all.collect();
                let Some(at) = all.get(random.below(all.len().max(1) as u64) as usize) else {
                    continue;
                };
                let at = *at;
                let before = changes.clone();
                falsify(changes, at);
                assert_ne!(*changes, before, "{name}");
                assert!(is_violated(&events), "{name}: {}", events[watch].to_line());
            }
        }
    }
}

fn explanation(lines: &str) -> String {
    let judged = check_all(&read(lines).unwrap());
    let story = judged.into_iter().find_map(|judged| match judged {
        SubjectVerdict::Violated(violation) => Some(violation.story),
        _ => None,
    });
    let story = story.expect(lines);
    format!("{}\n{}", story.lines.join("\n"), story.why)
}

const WRITE: &str = r#"{"process":1,"type":"invoke","f":"write","key":"a/x","value":"1"}
{"process":1,"type":"ok","f":"write","key":"a/x","rev":8}
{"process":1,"type":"invoke","f":"write","key":"a/y","value":"2"}
{"process":1,"type":"info","f":"write","key":"a/y"}
"#;

/// Returns a watch of all keys that begin with `a/`, which received these events up to a revision.
fn watch(process: u64, events: &str, upto: u64) -> String {
    format!(
        "{{\"process\":{process},\"type\":\"invoke\",\"f\":\"watch\",\"key\":\"a/\",\
         \"value\":{{\"from\":7,\"prefix\":true}}}}\n\
         {{\"process\":{process},\"type\":\"ok\",\"f\":\"watch\",\"key\":\"a/\",\
         \"value\":{{\"events\":{events},\"upto\":{upto}}}}}\n"
    )
}

#[test]
fn contradictions_are_explained() {
    assert_eq!(
        explanation(&format!("{WRITE}{}", watch(2, "[]", 9))),
        "\
1. process 1 wrote `1` to a/x on line 1 and received ok (revision 8) on line 2
2. after that, process 2 began a watch of a/* from revision 7 on line 5 and received nothing up to \
revision 9 on line 6
Revision 8 changed `a/x`, but the watch, which covered revisions 7 to 9, missed it."
    );
    let both = [watch(2, r#"[[8,"a/x","1"],[9,"a/y","2"]]"#, 9), watch(3, r#"[[8,"a/x","1"]]"#, 9)];
    assert!(explanation(&format!("{WRITE}{}", both.concat())).ends_with(
        "Revision 9 changed `a/y`, but the watch, which covered revisions 7 to 9, missed it."
    ));
    for (events, why) in [
        (r#"[[8,"a/x","2"]]"#, "Revision 8 left `1` under `a/x`, but the watch received `2`."),
        (r#"[[8,"a/z","1"]]"#, "Revision 8 changed a key other than `a/z`."),
        (r#"[[8,"a/x","1"],[9,"a/z","3"]]"#, "No client wrote `3` to `a/z` at revision 9."),
        (r#"[[8,"a/x","1"],[9,"a/x",null]]"#, "No client deleted `a/x` at revision 9."),
        (
            r#"[[8,"a/x","1"],[8,"a/x","1"]]"#,
            "The watch received a duplicate of revision 8 of `a/x`.",
        ),
        (r#"[[9,"a/y","2"],[8,"a/x","1"]]"#, "The watch received revision 8 after 9."),
    ] {
        let text = explanation(&format!("{WRITE}{}", watch(2, events, 9)));
        assert!(text.ends_with(why), "{text}");
    }
    let (twice, no) = (r#"[[8,"a/x","1"],[9,"a/y","2"],[10,"a/y","2"]]"#, "2 revisions left `2`");
    assert!(explanation(&format!("{WRITE}{}", watch(2, twice, 10))).contains(no));
    let early = format!("{}{WRITE}", watch(2, r#"[[8,"a/x","1"]]"#, 8));
    assert!(
        explanation(&early)
            .ends_with("The watch received the change before any client wrote `1` to `a/x`.")
    );
    let early = format!("{}{WRITE}", watch(2, r#"[[7,"a/y","2"]]"#, 7));
    assert!(
        explanation(&early)
            .ends_with("The watch received the change before any client wrote `2` to `a/y`.")
    );
}

#[test]
fn an_operation_that_saw_another_value_contradicts_the_watch() {
    let other = r#"{"process":5,"type":"invoke","f":"delete","key":"a/x"}
{"process":5,"type":"ok","f":"delete","key":"a/x","rev":9}
"#;
    let events = r#"[[8,"a/x","1"]]"#;
    assert!(explanation(&format!("{WRITE}{other}{}", watch(2, events, 9))).ends_with(
        "At revision 9 `a/x` was nothing, but the last change that the watch received up to then, \
         at revision 8, had left `1`."
    ));
    let right = format!("{WRITE}{other}{}", watch(2, r#"[[8,"a/x","1"],[9,"a/x",null]]"#, 9));
    assert_eq!(check_all(&read(&right).unwrap()), [const { SubjectVerdict::Valid }; 3]);
}

#[test]
fn a_watch_need_not_receive_a_write_with_an_unknown_outcome() {
    for events in [r#"[[8,"a/x","1"]]"#, r#"[[8,"a/x","1"],[11,"a/y","2"]]"#] {
        let lines = format!("{WRITE}{}", watch(2, events, 12));
        assert_eq!(
            check_all(&read(&lines).unwrap()),
            [const { SubjectVerdict::Valid }; 3],
            "{lines}"
        );
    }
}

#[test]
fn the_event_of_an_expiry_is_missed_although_its_put_is_in_an_earlier_line() {
    let lines = r#"{"process":0,"type":"invoke","f":"lease","key":"L","value":["grant",2000]}
{"process":0,"type":"ok","f":"lease","key":"L"}
{"process":1,"type":"invoke","f":"watch","key":"k","value":{"from":2}}
{"process":0,"type":"invoke","f":"write","key":"k","value":"a","lease":"L"}
{"process":0,"type":"ok","f":"write","key":"k","rev":2}
{"process":1,"type":"ok","f":"watch","key":"k","value":{"events":[[2,"k","a"]],"upto":2}}
{"process":1,"type":"invoke","f":"watch","key":"k","value":{"from":FROM}}
{"process":0,"type":"invoke","f":"read","key":"k"}
{"process":0,"type":"ok","f":"read","key":"k","value":null,"rev":4}
{"process":1,"type":"ok","f":"watch","key":"k","value":{"events":[],"upto":4}}"#;
    let continuing_from = |from| {
        let event = |line: &str| serde_json::from_str(&line.replace("FROM", from)).unwrap();
        Vec::from_iter(lines.lines().map(event))
    };
    assert!(is_violated(&continuing_from("3")));
    assert!(!is_violated(&continuing_from("4")));
}
