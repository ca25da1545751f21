//! Faults of transactions, leases and locks, each in the middle of a history that is otherwise
//! correct.

use std::collections::BTreeMap;

use super::{check_all, read};
use crate::judge::{Property, SubjectVerdict, Violation};

/// Expands a history in shorthand, with one step per line. A step consists of the milliseconds, the
/// process, and either a request (`f key value` in JSON, with `+lease` at the end) or, after `=`,
/// the outcome: `ok`, `ok value`, `no` (mismatch) or `info`, each with `@revision` if it had one.
fn expand(text: &str) -> String {
    let mut lines = String::new();
    let mut begun: BTreeMap<&str, String> = BTreeMap::new();
    for step in text.lines().map(str::trim).filter(|step| !step.is_empty()) {
        let (millis, rest) = step.split_once(' ').unwrap();
        let (process, what) = rest.split_once(' ').unwrap();
        let nanos = millis.parse::<u64>().unwrap() * 1_000_000;
        let line = match what.strip_prefix("= ") {
            None => {
                let (what, lease) = what.split_once(" +").unwrap_or((what, ""));
                let mut words = what.splitn(3, ' ');
                let (f, key) = (words.next().unwrap(), words.next().unwrap());
                let key = if f == "txn" { String::new() } else { format!(",\"key\":\"{key}\"") };
                let value = words.next().map_or(String::new(), |it| format!(",\"value\":{it}"));
                let lease = if lease.is_empty() {
                    String::new()
                } else {
                    format!(",\"lease\":\"{lease}\"")
                };
                begun.insert(process, format!("\"f\":\"{f}\"{key}"));
                format!("\"type\":\"invoke\",{}{value}{lease}", begun[process])
            }
            Some(ended) => {
                let (ended, rev) = ended.split_once('@').unwrap_or((ended, ""));
                let rev = if rev.is_empty() { String::new() } else { format!(",\"rev\":{rev}") };
                let (kind, more) = match ended.split_once(' ').unwrap_or((ended, "")) {
                    ("no", _) => ("fail", ",\"error\":\"mismatch\"".to_owned()),
                    (kind, "") => (kind, String::new()),
                    (kind, value) => (kind, format!(",\"value\":{value}")),
                };
                format!("\"type\":\"{kind}\",{}{more}{rev}", begun[process])
            }
        };
        lines += &format!("{{\"process\":{process},\"time\":{nanos},{line}}}\n");
    }
    lines
}

fn verdict(text: &str) -> SubjectVerdict {
    let history = read(&expand(text)).unwrap_or_else(|bad| panic!("{text}: {bad}"));
    let mut judged = check_all(&history);
    let violated = judged.iter().position(|it| matches!(it, SubjectVerdict::Violated(_)));
    match violated {
        Some(at) => judged.swap_remove(at),
        None if judged.iter().all(|it| *it == SubjectVerdict::Valid) => SubjectVerdict::Valid,
        None => panic!("{text}: {judged:?}"),
    }
}

fn violation(text: &str) -> Violation {
    match verdict(text) {
        SubjectVerdict::Violated(violation) => *violation,
        other => panic!("{text}: {other:?}"),
    }
}

fn explanation(text: &str) -> String {
    let story = violation(text).story;
    format!("{}\n{}", story.lines.join("\n"), story.why)
}

/// Two keys that always change together, and a client that read one before and the other after a
/// change.
const TORN: &str = r#"
    0 1 txn - [["write","a","1"],["write","b","1"]]
    1 1 = ok [["write","a","1"],["write","b","1"]]
    2 1 txn - [["check","a","1"],["write","a","2"],["write","b","2"]]
    4 2 txn - [["read","a"],["read","b"]]
    6 1 = ok [["check","a","1"],["write","a","2"],["write","b","2"]]
    7 2 = ok [["read","a","1"],["read","b","2"]]
"#;

#[test]
fn every_kind_of_fault_is_caught() {
    use Property::{Leases, Locks, Revisions, Transactions};
    for (name, property, operations, text) in [
        ("torn", Transactions, 3, TORN),
        (
            "write skew",
            Transactions,
            2,
            r#"0 1 txn - [["check","a",null],["write","b","1"]]
               0 2 txn - [["check","b",null],["write","a","1"]]
               1 1 = ok [["check","a",null],["write","b","1"]]
               1 2 = ok [["check","b",null],["write","a","1"]]"#,
        ),
        (
            "a mismatch although all checks hold",
            Transactions,
            1,
            r#"0 1 txn - [["check","a",null],["check","b",null],["write","b","1"]]
               1 1 = no"#,
        ),
        (
            "half of a transaction",
            Transactions,
            2,
            r#"0 1 txn - [["write","a","1"],["write","b","1"]]
               1 1 = ok [["write","a","1"],["write","b","1"]]
               2 2 read b
               3 2 = ok null"#,
        ),
        (
            "its own write is not seen",
            Transactions,
            1,
            r#"0 1 txn - [["write","a","1"],["read","a"]]
               1 1 = ok [["write","a","1"],["read","a",null]]"#,
        ),
        (
            "revisions of transactions",
            Revisions,
            2,
            r#"0 1 txn - [["write","a","1"],["write","b","1"]]
               1 1 = ok [["write","a","1"],["write","b","1"]]@8
               2 2 write b "2"
               3 2 = ok@7"#,
        ),
        (
            "a lease that ends too early",
            Leases,
            4,
            r#"0 1 lease l ["grant",100]
               1 1 = ok
               2 1 write k "v" +l
               3 1 = ok
               50 1 lease l ["keep-alive"]
               51 1 = ok
               148 2 read k
               149 2 = ok null"#,
        ),
        (
            "a key that outlives its lease",
            Leases,
            4,
            r#"0 1 lease l ["grant",100]
               1 1 = ok
               2 1 write k "v" +l
               3 1 = ok
               4 1 lease l ["revoke"]
               5 1 = ok
               6 2 read k
               7 2 = ok "v""#,
        ),
        (
            "kept alive after it was revoked",
            Leases,
            3,
            r#"0 1 lease l ["grant",100]
               1 1 = ok
               4 1 lease l ["revoke"]
               5 1 = ok
               6 2 lease l ["keep-alive"]
               7 2 = ok"#,
        ),
        (
            "gone before its time",
            Leases,
            2,
            r#"0 1 lease l ["grant",100]
               1 1 = ok
               2 2 lease l ["keep-alive"]
               3 2 = no"#,
        ),
        (
            "half of what was attached is gone",
            Leases,
            5,
            r#"0 1 lease l ["grant",10]
               1 1 = ok
               2 1 write a "v" +l
               3 1 = ok
               4 1 write b "v" +l
               5 1 = ok
               30 2 read a
               31 2 = ok null
               32 2 read b
               33 2 = ok "v""#,
        ),
        (
            "two holders of a lock",
            Locks,
            2,
            r#"0 1 lock door ["acquire","a"]
               1 1 = ok@2
               2 2 lock door ["acquire","b"]
               3 2 = ok@3"#,
        ),
        (
            "taken before the lease was over",
            Locks,
            3,
            r#"0 1 lease l ["grant",100]
               1 1 = ok
               2 1 lock door ["acquire","a"] +l
               3 1 = ok@2
               50 2 lock door ["acquire","b"]
               60 2 = ok@4"#,
        ),
        (
            "a release by a client that does not hold the lock",
            Locks,
            3,
            r#"0 1 lock door ["acquire","a"]
               1 1 = ok
               2 1 lock door ["release","a"]
               3 1 = ok
               4 1 lock door ["release","a"]
               5 1 = ok"#,
        ),
        (
            "tokens that go back",
            Revisions,
            2,
            r#"0 1 lock door ["acquire","a"]
               1 1 = ok@9
               2 1 lock door ["release","a"]
               3 1 = ok@10
               4 2 lock door ["acquire","b"]
               5 2 = ok@8"#,
        ),
        (
            "a token that was given out of turn",
            Locks,
            3,
            r#"0 1 lock door ["acquire","a"]
               1 2 lock door ["acquire","b"]
               2 2 = ok@9
               3 2 lock door ["release","b"]
               4 2 = ok
               5 1 = ok@8
               6 1 lock door ["release","a"]
               7 1 = ok"#,
        ),
        (
            "a release that makes no revision",
            Revisions,
            2,
            r#"0 1 lock door ["acquire","a"]
               1 1 = ok@9
               2 1 lock door ["release","a"]
               3 1 = ok@9"#,
        ),
        (
            "a very long lease that ends at once",
            Leases,
            2,
            r#"0 1 lease l ["grant",288230376151711744]
               1 1 = ok
               2 2 lease l ["keep-alive"]
               3 2 = no"#,
        ),
        (
            "one token for two",
            Revisions,
            2,
            r#"0 1 lock door ["acquire","a"]
               1 2 lock door ["acquire","b"]
               5 1 = ok@9
               6 2 = ok@9"#,
        ),
    ] {
        let found = violation(text);
        assert_eq!(found.property, property, "{name}: {:#?}", found.story);
        assert!(found.part.len() <= operations, "{name}: {:#?}", found.story);
    }
}

#[test]
fn suspicious_but_correct_histories_are_valid() {
    for text in [
        // The lease has ended, so the lock is free.
        r#"0 1 lease l ["grant",100]
           1 1 = ok
           2 1 lock door ["acquire","a"] +l
           3 1 = ok@2
           50 2 lock door ["acquire","b"]
           102 2 = ok@4
           103 1 lock door ["release","a"]
           104 1 = no"#,
        // It is unknown whether the lease was kept alive, or even granted.
        r#"0 1 lease l ["grant",10]
           1 1 = info
           2 2 write k "v" +l
           3 2 = ok
           8 3 lease l ["keep-alive"]
           9 3 = info
           10 4 read k
           11 4 = ok null"#,
        // It is unknown whether the swap took effect, which would have detached the key from its
        // lease.
        r#"0 1 lease l ["grant",100000]
           1 1 = ok
           2 1 write k "a" +l
           3 1 = ok
           4 2 cas k ["a","b"]
           5 1 lease l ["revoke"]
           6 1 = ok
           7 3 read k
           8 3 = ok "b""#,
        // The lease has ended, but the last write detached the key from it.
        r#"0 1 lease l ["grant",10]
           1 1 = ok
           2 1 write k "v" +l
           3 1 = ok
           4 1 write k "w"
           5 1 = ok
           20 2 lease l ["keep-alive"]
           21 2 = no
           22 2 read k
           23 2 = ok "w""#,
        r#"0 1 txn - [["check","a",null],["check","b","1"],["write","b","2"]]
           1 1 = no
           2 1 txn - [["write","a","1"],["append","a","2"],["read","a"]]
           3 1 = ok [["write","a","1"],["append","a","2"],["read","a","12"]]
           4 1 txn - [["delete","a"],["read","a"]]
           5 1 = ok [["delete","a"],["read","a",null]]"#,
    ] {
        assert_eq!(verdict(text), SubjectVerdict::Valid, "{text}");
    }
}

/// The keep-alive was called before the grant, so it proves nothing about the end of the lease: two
/// clients hold the same lock.
#[test]
fn a_keep_alive_concurrent_with_the_grant_does_not_shorten_the_lease() {
    let text = r#"3 3 lock y ["acquire","a"] +l
        6 0 lease l ["keep-alive"]
        6 1 lock y ["acquire","b"]
        8 2 lease l ["grant",2]
        8 3 = ok
        9 0 = ok
        9 1 = ok
        9 2 = ok"#;
    violation(text);
}

#[test]
fn without_times_a_lease_may_end_at_once() {
    let early = r#"0 1 lease l ["grant",100]
        1 1 = ok
        2 1 write k "v" +l
        3 1 = ok
        4 2 read k
        5 2 = ok null"#;
    assert!(matches!(verdict(early), SubjectVerdict::Violated(_)));
    let timeless: String = expand(early)
        .lines()
        .map(|line| {
            let mut line: serde_json::Value = serde_json::from_str(line).unwrap();
            line.as_object_mut().unwrap().remove("time");
            format!("{line}\n")
        })
        .collect();
    assert_eq!(check_all(&read(&timeless).unwrap()), [SubjectVerdict::Valid]);
}

#[test]
fn violations_are_explained_step_by_step() {
    assert_eq!(
        explanation(TORN),
        "\
1. process 1 began a transaction (write `1` to a; write `1` to b) at 0.000 s (line 1) and received \
ok at 0.001 s (line 2)
2. after that, process 1 began a transaction (check a for `1`; write `2` to a; write `2` to b) at \
0.002 s (line 3) and received ok at 0.006 s (line 5)
3. after 1 had ended, process 2 began a transaction (read a; read b) at 0.004 s (line 4) and \
received `1`, `2` at 0.007 s (line 6)
No order of these operations, each taking effect between its call and its response, explains the \
responses."
    );
    let text = r#"0 1 lease l ["grant",100]
        1 1 = ok
        2 1 lock door ["acquire","a"] +l
        3 1 = ok@2
        50 2 lock door ["acquire","b"]
        60 2 = ok@4"#;
    assert_eq!(
        explanation(text),
        "\
1. process 1 requested lease l with a TTL of 100ms at 0.000 s (line 1) and received ok at 0.001 s \
(line 2)
2. after that, process 1 requested lock door for `a` with lease l at 0.002 s (line 3) and received \
ok (revision 2) at 0.003 s (line 4)
3. after that, process 2 requested lock door for `b` at 0.050 s (line 5) and received ok (revision \
4) at 0.060 s (line 6)
In every order of these operations, two clients hold the lock door at the same time. \
         After line 1, lease l had to live until 0.100 s, and no client had revoked it."
    );
}

#[test]
fn invalid_lines_are_refused_with_their_number() {
    for (text, why) in [
        (r#"0 1 lock k ["take","a"]"#, "line 1: a lock needs a \"value\": [\"acquire\",holder] or"),
        (r#"0 1 lease k ["grant",0]"#, "line 1: a lease needs a \"value\": [\"grant\",millisec"),
        (r#"0 1 txn - []"#, "line 1: a txn needs at least one step"),
        (r#"0 1 txn - [["read","a"],["check","a","b"]]"#, "line 1: step 2: checks must come first"),
        (r#"0 1 txn - [["write","a",[7]]]"#, "line 1: step 1: expected [\"check\",key,value], ["),
        (
            r#"0 1 watch k {"prefix":true}"#,
            "line 1: a watch needs a \"value\": {\"from\":revision}",
        ),
        (r#"0 1 delete k +l"#, "line 1: a delete cannot have a \"lease\""),
        (
            "0 1 watch k {\"from\":2}\n1 1 = ok {\"events\":[[1]]}",
            "line 2: a successful watch needs a \"value\": {\"events\":[[revision,key,value],…],",
        ),
        (
            "0 1 txn - [[\"read\",\"a\"]]\n1 1 = ok",
            "line 2: a successful txn must repeat its steps, with the result of each read",
        ),
        (
            "0 1 txn - [[\"read\",\"a\"]]\n1 1 = ok [[\"read\",\"b\",null]]",
            "line 2: the value does not match the invocation on line 1",
        ),
        (
            "0 1 txn - [[\"read\",\"a\"]]\n1 1 = no",
            "line 2: a txn without a check cannot be a mismatch",
        ),
        (
            "0 1 lease k [\"grant\",5]\n1 1 = ok\n2 1 lease k [\"grant\",5]",
            "line 3: this lease was granted on line 1 already: each lease needs its own name",
        ),
    ] {
        let error = read(&expand(text)).expect_err(text).to_string();
        assert!(error.starts_with(why), "{error}");
    }
    let error = read(r#"{"process":1,"type":"invoke","f":"lock"}"#).expect_err("no key");
    assert_eq!(error.to_string(), "line 1: a lock needs a \"key\"");
}
