//! Each finding, and the nearest behaviour of a correct program.

use super::*;
use crate::search::record::{FaultRecord, sample};
use kvraft_chaos::FaultId;
use kvraft_chaos::client::{ClientFaultKind, ClientFaultSpec, Method};

/// Makes a run last for longer than a recovery may take.
const IDLE: &str = "; x Range - 0; x Range - 0; x Range - 0; x Range - 0; x Range - 0; x Range - 0";

fn kinds(run: &str) -> Vec<&'static str> {
    find(&sample(run), &RunRecord::default()).iter().map(|it| it.kind.as_str()).collect()
}

fn suspicious(run: &str, reference: &str) -> Vec<&'static str> {
    let findings = find(&sample(run), &sample(reference));
    findings.iter().filter(|it| it.suspicious).map(|it| it.kind.as_str()).collect()
}

const NONE: [&str; 0] = [];

#[test]
fn only_a_write_after_a_lost_response_is_a_repetition() {
    assert_eq!(suspicious("a Put! k 2; a Put k 3", "a Put k 2"), ["applied-twice"]);
    assert!(suspicious("a Put! k 2; a Put k 3", "a Put k 2; a Put k 3").is_empty());
    assert_eq!(kinds("a Put k 2; a Put! k 3; b Put k 4; a Put other 5"), NONE);
    assert_eq!(suspicious("a Put k 2; a Put! k 3; a Put k 4", "a Put k 2"), NONE);
    let mut withdrawn = sample("a Txn! k 2; a Txn k 3");
    withdrawn.calls[1].is_deletion = true;
    assert!(find(&withdrawn, &sample("a Txn k 2")).is_empty());
}

#[test]
fn a_lease_is_lost_unless_its_owner_gives_it_up() {
    let after = |rest| kinds(&format!("a LeaseGrant - 1 7; a Txn lock 2 7; {rest}"));
    assert_eq!(
        after("store Delete lock 3; b LeaseGrant - 3 8; b Txn lock 4 8; a Put k 5"),
        ["lease-lost", "takeover", "write-after-lost-lease"]
    );
    let regained = "store Delete lock 3; a LeaseGrant - 3 8; a Txn lock 4 8; a Put k 5";
    assert_eq!(after(regained), ["lease-lost"]);
    assert_eq!(after("a LeaseRevoke - 3 7; store Delete lock 3; a Put k 4"), NONE);
    assert_eq!(after("a DeleteRange lock 3; a Put k 4"), NONE);
}

#[test]
fn only_the_waiter_behind_the_holder_takes_a_lock_over() {
    let queue = "a LeaseGrant - 1 7; a Txn l/a 2 7; b LeaseGrant - 2 8; b Txn l/b 3 8; \
        c LeaseGrant - 3 9; c Txn l/c 4 9";
    let after = |rest| kinds(&format!("{queue}; {rest}"));
    assert_eq!(after("store Delete l/a 5; b WatchEvents l/a 5"), ["lease-lost", "takeover"]);
    assert_eq!(after("store Delete l/a 5; c WatchEvents l/a 5"), ["lease-lost"]);
    assert_eq!(after("store Delete l/b 5; c WatchEvents l/b 5"), ["lease-lost"]);
}

#[test]
fn two_holders_write_what_only_one_writes_without_faults() {
    let held = "a LeaseGrant - 1 7; a Txn lock 2 7; a Put k 3";
    let taken = format!("{held}; store Delete lock 4; b LeaseGrant - 4 8; b Txn lock 5 8");
    let both = format!("{taken}; b Put k 6; a Put k 7");
    assert_eq!(suspicious(&both, held), ["two-holders"]);
    assert_eq!(suspicious(&both, &format!("{held}; b Put k 4")), NONE);
    assert_eq!(suspicious(&format!("{taken}; b Put k 6; a Put log 7"), held), NONE);
}

#[test]
fn a_lost_key_must_come_back_if_there_is_time() {
    let held = "a LeaseGrant - 1 7; a Txn node 2 7";
    let lost = format!("{held}; store Delete node 3");
    assert_eq!(suspicious(&format!("{lost}{IDLE}"), held), ["key-never-returned"]);
    assert_eq!(suspicious(&lost, held), NONE);
    let mut ending = sample(&format!("{held}{IDLE}; store Delete node 3{IDLE}"));
    ending.faults.push(FaultRecord { span: Some((0, 1)), ..Default::default() });
    assert!(find(&ending, &sample(held)).iter().all(|it| !it.suspicious));
    let mut revoked = sample(&format!("{lost}{IDLE}"));
    revoked.calls[0].ttl = 60;
    assert!(find(&revoked, &sample(held)).iter().all(|it| !it.suspicious));
    assert_eq!(
        suspicious(&format!("{lost}; a LeaseGrant - 3 8; a Txn node 4 8{IDLE}"), held),
        NONE
    );
    assert_eq!(
        suspicious(&format!("{lost}{IDLE}"), &format!("{held}; a DeleteRange node 3")),
        NONE
    );
}

#[test]
fn a_held_key_is_overwritten_only_by_another_client() {
    let held = "a LeaseGrant - 1 7; a Txn leader 2 7; a LeaseGrant - 2 9; b LeaseGrant - 2 8";
    let after = |rest| suspicious(&format!("{held}; {rest}"), held);
    assert_eq!(after("b Put leader 3 8"), ["held-key-overwritten"]);
    assert_eq!(after("a Put leader 3 9"), NONE);
    assert_eq!(after("a DeleteRange leader 3; b Txn leader 4 8"), NONE);
}

#[test]
fn a_watch_has_a_gap_unless_the_client_has_seen_the_change() {
    let after = |rest| kinds(&format!("a Watch k 1; store Put k 2; store Put x 3; {rest}"));
    assert_eq!(after("a Watch k 3"), ["watch-gap"]);
    for rest in [
        "a Watch k 1",
        "a Range k 2; a Watch k 3",
        "a Watch k 3; a Range k 3",
        "a RangeStream k 2; a Watch k 3",
        "a WatchEvents k 2; a Watch k 3",
        "a WatchCancel k 0; a Watch k 3",
        "b Watch k 3",
    ] {
        assert_eq!(after(rest), NONE, "{rest}");
    }
}

#[test]
fn a_delayed_watch_has_a_gap_unless_it_starts_at_the_revision_of_the_read() {
    let delayed = |calls: &str| {
        let mut run = sample(calls);
        let watch = run.calls.iter_mut().find(|call| call.method == Method::Watch).unwrap();
        watch.fault = Some(FaultId(1));
        Vec::from_iter(find(&run, &RunRecord::default()).iter().map(|it| it.kind.as_str()))
    };
    let late = "a Range k 1; store Put k 2; a Watch k 2";
    assert_eq!(delayed(late), ["watch-gap"]);
    assert_eq!(kinds(late), NONE);
    assert_eq!(delayed("a Range k 1; store Put k 2; a Watch k 1"), NONE);
    assert_eq!(delayed("store Put k 2; a Watch k 2"), NONE);
    assert_eq!(delayed(&format!("{late}; a Range k 2")), NONE);
}

#[test]
fn a_watch_must_resume_unless_the_client_reads_or_cancels() {
    let reference = "a Watch k 1; store Put k 2; a WatchEvents k 2";
    let after = |rest| suspicious(&format!("a Watch k 1; store Put k 2{rest}{IDLE}"), reference);
    assert_eq!(after(""), ["watch-never-resumed"]);
    for (idle, expected) in [(IDLE.repeat(2), 1), (IDLE.to_owned(), 0)] {
        let mut silenced = sample(&format!("a Watch k 1; store Put k 2; a WatchEvents! k 2{idle}"));
        let of_client = Some(ClientFaultSpec::new("a", ClientFaultKind::HalfOpen));
        let span = Some((0, u64::MAX));
        silenced.faults.push(FaultRecord { span, of_client, ..Default::default() });
        assert_eq!(find(&silenced, &sample(reference)).len(), expected);
    }
    let read_first = format!("store Put k 2; a Range k 2; a Watch k 1{IDLE}");
    assert_eq!(suspicious(&read_first, reference), NONE);
    for rest in
        ["; a WatchEvents k 2", "; a WatchEvents! k 2", "; a Range k 2", "; a WatchCancel k 0"]
    {
        assert_eq!(after(rest), NONE, "{rest}");
    }
    assert_eq!(suspicious("a Watch k 1; store Put k 2", reference), NONE);
}

#[test]
fn the_end_state_counts_only_where_runs_without_faults_agree() {
    // The hash of a sample's value is its revision.
    let mut expected = EndState::of(&sample("a Put count 2; a Put time 3; a Put more 4"));
    let run = sample("a Put count 2; a Put time 5");
    assert!(expected.compare(&run).is_some());
    expected.keep_common(&sample("a Put count 2; a Put time 6; a Put more 4"));
    assert!(expected.compare(&run).is_none());
    assert!(expected.compare(&sample("a Put count 3")).unwrap().text.starts_with("`count` ended"));
}
