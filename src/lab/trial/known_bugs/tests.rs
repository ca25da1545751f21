//! Histories with a known bug, and their nearest neighbours that must not match.

use super::*;
use crate::check::Unmet;
use crate::final_checks::EQUAL_REPLICAS;
use crate::{InjectedFault, Leadership};
use kvraft_chaos::FaultKind;
use kvraft_checker::history::Reader;
use kvraft_checker::judge::Limits;

const SECOND: u64 = 1_000_000_000;

/// A write that gives a history something to judge.
const WRITE: &str = r#""f":"write","key":"other","value":"a","time":100"#;

/// A lease of ten seconds whose key is gone after four.
const EARLY_END: [&str; 7] = [
    r#""note":{"begin":{"prefix":"p/","members":[]}}"#,
    r#""id":1,"time":1000000000,"request":{"grant":{"lease":"5","ttl":10}}"#,
    r#""id":1,"time":1000000001,"header":[1],"response":{"lease":{"lease":"5","ttl":10}}"#,
    r#""id":2,"time":2000000000,"request":{"put":{"key":"p/k","value":"a","lease":"5"}}"#,
    r#""id":2,"time":2000000001,"header":[2],"response":{"put":{}}"#,
    r#""id":3,"time":5000000000,"request":{"range":{"key":"p/k"}}"#,
    r#""id":3,"time":5000000001,"header":[3],"response":{"range":{"items":[],"count":0}}"#,
];
/// The key of that lease returns.
const RETURN: [&str; 2] = [
    r#""id":4,"time":6000000000,"request":{"range":{"key":"p/k"}}"#,
    r#""id":4,"time":6000000001,"header":[3],
       "response":{"range":{"items":[["p/k","a",2,2,1,"5"]],"count":1}}"#,
];

/// A transaction that fails on a compacted revision, and a list that shows its key.
const FAILED: [&str; 5] = [
    r#""id":0,"f":"begin","prefix":"p/""#,
    r#""id":1,"f":"txn","writes":[{"key":"x","expect":0,"delete":false}]"#,
    r#""id":1,"f":"failed","error":"required revision has been compacted""#,
    r#""id":2,"f":"range","from":"x","to":"z","at":0,"limit":0"#,
    r#""id":2,"f":"listed","rev":9,"items":[["x","1",9,9,1]],"count":1,"more":false"#,
];

/// `log` has lines of this process.
fn record(build: &str, process: &str, log: &[&str]) -> TrialRecording {
    let mut reader = Reader::default();
    for kind in ["invoke", "ok"] {
        reader.line(&format!(r#"{{"process":1,"type":"{kind}",{WRITE}}}"#)).unwrap();
    }
    for fields in log {
        let line = format!(r#"{{"process":"{process}","type":"info","native":true,{fields}}}"#);
        reader.line(&line.replace('\n', "")).unwrap();
    }
    let mut record = crate::tests::record(&[]);
    record.recording.history = reader.finish();
    record.cluster.build = build.to_owned();
    record.checks.clear();
    record
}

/// Returns the verdict, and the names of the bugs that match.
fn outcome(record: &TrialRecording, accepted: &[&'static str]) -> (TrialVerdict, String) {
    let limits = Limits { steps: 10_000, go_on: &mut |_| true };
    let verdicts = kvraft_checker::check_history(record.history(), limits);
    let (verdict, matches) = judge(record, &verdicts, &accepted.iter().copied().collect());
    (verdict, Vec::from_iter(matches.bugs().iter().map(|it| it.name)).join(" "))
}

#[test]
fn a_lease_matches_only_after_its_fault_and_only_if_nothing_else_is_wrong() {
    let of = |build, log: &[&str], kind: FaultKind, begun: u64, new_leader: u64| {
        let mut record = record(build, "store", log);
        record.injected_faults = vec![InjectedFault {
            kind: kind.to_string(),
            kinds: vec![kind],
            what: String::new(),
            id: None,
            begun: begun * SECOND,
            ended: (begun + 2) * SECOND,
            refused: None,
            is_users: false,
        }];
        let leadership = |term| Leadership { since: term * SECOND, leader: None, term };
        record.leaderships = vec![leadership(0), leadership(new_leader)];
        outcome(&record, &["stalled-lessor", "paused-lessor"])
    };
    let accepted = |name: &str| (TrialVerdict::Valid, name.to_owned());
    assert_eq!(
        of("etcd 3.4.23", &EARLY_END, FaultKind::DiskSlow, 3, 4),
        accepted("stalled-lessor")
    );
    assert_eq!(of("etcd 3.5.30", &EARLY_END, FaultKind::Pause, 3, 4), accepted("paused-lessor"));

    let unnamed = (TrialVerdict::Violation, String::new());
    assert_eq!(
        of("etcd 3.5.30", &EARLY_END, FaultKind::DiskSlow, 3, 4),
        unnamed,
        "this version has the fix"
    );
    assert_eq!(of("3.4.23", &EARLY_END, FaultKind::Pause, 3, 4), unnamed, "this is no etcd");
    assert_eq!(of("etcd 3.4.23", &EARLY_END, FaultKind::Kill, 3, 4), unnamed, "another fault");
    assert_eq!(
        of("etcd 3.4.23", &EARLY_END, FaultKind::Pause, 3, 30),
        unnamed,
        "the leader stayed"
    );
    assert_eq!(of("etcd 3.4.23", &EARLY_END, FaultKind::Pause, 20, 21), unnamed, "a later fault");
    let twice_wrong = [&EARLY_END[..], &RETURN].concat();
    assert_eq!(of("etcd 3.4.23", &twice_wrong, FaultKind::Pause, 3, 4).0, TrialVerdict::Violation);
}

#[test]
fn a_failed_transaction_excuses_only_the_difference_that_it_has_caused() {
    let of = |build, follows_failed_transaction, accepted: &[&'static str]| {
        let mut record = record(build, "kubernetes", &FAILED);
        let check = TrialCheck::new(EQUAL_REPLICAS, Err(Unmet::Broken("they differ".to_owned())));
        record.checks.push(TrialCheck { follows_failed_transaction, ..check });
        outcome(&record, accepted)
    };
    let name = "failed-transaction";
    let named = |verdict| (verdict, name.to_owned());
    let (before, after) = (false, true);
    assert_eq!(of("etcd 3.5.30", after, &[name]), named(TrialVerdict::Valid));
    assert_eq!(of("etcd 3.6.9, etcd 3.7.0", after, &[name]), named(TrialVerdict::Valid));
    assert_eq!(of("etcd 3.5.30", after, &["early-progress"]), named(TrialVerdict::Violation));
    assert_eq!(of("etcd 3.5.30", before, &[name]), named(TrialVerdict::Violation));
    assert_eq!(of("etcd 3.7.0", after, &[name]), (TrialVerdict::Violation, String::new()));
}
