//! One correct history of the workload `kubernetes`, and a planted violation of each rule.

use crate::history::{BadLine, Reader};
use crate::judge::{Limits, SubjectVerdict};
use crate::store::{Form, Verdicts, check_history};

/// Each line is an id, a function and its fields. The outcomes of 4, 5 and 11 are unknown.
const CORRECT: &str = r#"0 begin "prefix":"p/"
1 watch "from":"a","to":"z","start":5
2 txn "writes":[{"key":"a","expect":0,PUT},{"key":"b","expect":0,PUT}]
2 done "rev":5
1 events "events":[[A5,null],[B5,null]]
1 progress "rev":5
3 txn "writes":[{"key":"a","expect":4,PUT}]
3 mismatch "rev":5,"items":[A5]
{"process":1,"type":"invoke","f":"write","key":"other","value":"x"}
{"process":1,"type":"ok","f":"write","key":"other","rev":6}
4 txn "writes":[{"key":"a","expect":5,PUT}]
4 unknown "error":"timeout"
5 txn "writes":[{"key":"b","expect":5,"delete":true}]
1 events "events":[[A7,A5],[B8,B5]]
6 range "from":"a","to":"z","at":6,"limit":1
6 listed "rev":8,"items":[A5],"count":2,"more":true
7 compact "at":8
7 done "rev":8
8 txn "writes":[{"key":"c","expect":0,PUT}]
8 done "rev":9
9 watch "from":"b","to":"z","start":8
9 progress "rev":7
9 events "events":[[B8,null],[C9,null]]
10 range "from":"a","to":"d","at":0,"limit":0
10 listed "rev":9,"items":[A7,C9],"count":2,"more":false
11 txn "writes":[{"key":"c","expect":9,"delete":true},{"key":"d","expect":0,PUT}]
12 range "from":"a","to":"d","at":0,"limit":2
12 listed "rev":10,"items":[A7],"count":1,"more":false"#;

fn read(text: &str) -> Result<Reader, BadLine> {
    let short = [
        ("PUT", r#""delete":false"#),
        ("A5", r#"["a","2",5,5,1]"#),
        ("B5", r#"["b","2",5,5,1]"#),
        ("A7", r#"["a","4",7,5,2]"#),
        ("B8", r#"["b",null,8,0,0]"#),
        ("C9", r#"["c","8",9,9,1]"#),
    ];
    let mut reader = Reader::default();
    for line in short.iter().fold(text.to_owned(), |text, it| text.replace(it.0, it.1)).lines() {
        let line = match line.split(' ').collect::<Vec<_>>()[..] {
            [id, f, rest] => {
                format!(r#"{{"process":"kubernetes","type":"info","id":{id},"f":"{f}",{rest}}}"#)
            }
            _ => line.to_owned(),
        };
        reader.line(&line)?;
    }
    Ok(reader)
}

fn violations(text: &str) -> Result<Vec<String>, BadLine> {
    let history = read(text)?.finish();
    let subjects = check_history(&history, Limits { steps: 1_000, go_on: &mut |_| true }).subjects;
    let stories = subjects.into_iter().filter_map(|subject| match subject.verdict {
        SubjectVerdict::Violated(it) => Some(it.story.lines.join("\n") + "\n" + &it.story.why),
        _ => None,
    });
    Ok(stories.collect())
}

fn planted(old: &str, new: &str) -> Result<Vec<String>, BadLine> {
    assert_eq!(CORRECT.matches(old).count(), 1, "{old}");
    violations(&CORRECT.replace(old, new))
}

#[test]
fn the_correct_history_is_valid_wherever_it_ends() {
    for end in CORRECT.match_indices('\n').map(|it| it.0).chain([CORRECT.len()]) {
        assert_eq!(violations(&CORRECT[..end]), Ok(Vec::new()));
    }
}

#[test]
fn each_planted_violation_is_explained() {
    for (old, new, why) in [
        ("4 unknown", "4 failed", "A failed transaction took effect"),
        ("[A7,C9]", r#"[["a","3",7,5,2],C9]"#, "A failed transaction took effect"),
        ("[A7,C9]", r#"[["a","8",7,5,2],C9]"#, "there was `p/a` = `4`"),
        (
            r#""rev":6"#,
            r#""rev":4"#,
            "created revision 4, although the store had reached revision 5",
        ),
        (
            r#"listed "rev":8"#,
            r#"listed "rev":7"#,
            "saw revision 7, although the store had reached revision 8",
        ),
        (r#""rev":6"#, r#""rev":9"#, "the same revision"),
        (r#""a","expect":5"#, r#""a","expect":3"#, "took effect, but at revision 7"),
        (r#""expect":4"#, r#""expect":5"#, "all its conditions held"),
        (r#"5,"items":[A5]"#, r#"5,"items":[]"#, "no `p/a`, but at revision 5"),
        (r#"8,"items":[A5]"#, r#"8,"items":[A7]"#, "at revision 6 there was `p/a` = `2`"),
        (r#"8,"items":[A5]"#, r#"8,"items":[B5]"#, "The read returned no `p/a`"),
        (r#"8,"items":[A5]"#, r#"8,"items":[A5,B5]"#, "its limit"),
        ("[A7,C9]", "[C9,A7]", "out of order"),
        ("[A7,C9]", "[A7,B5,C9]", "there was no `p/b`"),
        (r#"2,"more":true"#, r#"4,"more":true"#, "count = 4"),
        (r#""more":true"#, r#""more":false"#, "more = false"),
        ("[[A7,A5],", "[[B5,null],[A7,A5],", "revision 5 of `p/b` twice"),
        ("[A7,A5],[B8,B5]", "[B8,B5],[A7,A5]", "revision 7 after revision 8"),
        (",[B5,null]", "]\n1 events \"events\":[[B5,null]", "split over two responses"),
        (r#""start":8"#, r#""start":9"#, "did not ask for revision 8 of `p/b`"),
        ("[A7,A5]", r#"[["a","4",7,7,1],A5]"#, "version 1) instead of"),
        ("[C9,null]", r#"[["b",null,9,0,0],null]"#, "no request made that change"),
        ("[A7,A5]", "[A7,A7]", "As the previous value"),
        ("[A7,A5]", "[A7,null]", "it was not compacted"),
        ("[A7,A5],", "", "The watch skipped `p/a`"),
        (r#"progress "rev":5"#, r#"progress "rev":7"#, "covers revision 7"),
        (r#"events "events":[[B8,null],[C9,null]]"#, r#"progress "rev":9"#, "covers revision 9"),
        (r#"progress "rev":7"#, r#"progress "rev":6"#, "before the start of the watch"),
    ] {
        let found = planted(old, new).unwrap();
        assert!(found.iter().any(|it| it.contains(why)), "{why}: {found:#?}");
    }
}

#[test]
fn each_violated_rule_is_reported_with_its_lines() {
    let found = planted("7\n9 events \"events\":[[B8,null],", "6\n9 events \"events\":[").unwrap();
    assert_eq!(found.len(), 2, "{found:#?}");
    for part in ["line 14", "compaction at revision 8 began on line 17", "line 23", "deletion"] {
        assert!(found[0].contains(part), "{part}: {found:#?}");
    }
}

#[test]
fn only_a_narrow_violation_has_a_form_and_it_hides_no_other() {
    use Form::*;
    let failed = r#"4 unknown "error":"timeout""#;
    let compacted = r#"{"process":"kubernetes","type":"info","id":4,"f":"failed","error":"TEXT"}"#;
    let compacted = compacted.replace("TEXT", "the required revision has been compacted");
    let repeated = "[[B5,null],[B8,B5],[A7,A5]]";
    for (old, new, expected) in [
        (failed, compacted.as_str(), &[Some(EffectOfCompactedRead)][..]),
        ("4 unknown", "4 failed", &[None]),
        // The repeated event comes first, and the same rule is then violated in another way.
        ("[[A7,A5],[B8,B5]]", repeated, &[None, Some(RepeatedEvent)]),
        ("[[B8,null],", "[", &[Some(MissingFirstDeletion)]),
        ("[[A5,null],[B5,null]]", "[[B5,null]]", &[None]),
        (r#"progress "rev":5"#, r#"progress "rev":7"#, &[Some(EarlyProgress)]),
        (r#"progress "rev":7"#, r#"progress "rev":6"#, &[Some(BeforeStart)]),
        (r#""from":"b""#, r#""from":"c""#, &[None]),
    ] {
        let history = read(&CORRECT.replace(old, new)).unwrap().finish();
        let limits = Limits { steps: 1_000, go_on: &mut |_| true };
        let Verdicts { subjects, forms } = check_history(&history, limits);
        let violated =
            (0..subjects.len()).filter(|it| subjects[*it].verdict != SubjectVerdict::Valid);
        let found: Vec<_> = violated.map(|index| forms.get(&index).copied().flatten()).collect();
        // One wrong line may violate further rules, which have no form.
        assert!(found.starts_with(expected), "{new}: {found:?}");
        assert!(found[expected.len()..].iter().all(Option::is_none), "{new}: {found:?}");
    }
}

#[test]
fn a_malformed_line_is_named() {
    for (old, new, line) in [
        ("0 begin", "0 done", 1),
        ("2 done", "2 progress", 4),
        ("2 done", "20 done", 4),
        ("7 done", "2 done", 18),
        (r#""from":"b""#, r#""from":"zz""#, 21),
    ] {
        assert_eq!(planted(old, new).unwrap_err().line, line);
    }
}
