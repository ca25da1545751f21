//! Measures the checker of `kvctl verify` by mutation.
//!
//! The input is the traffic between a run and a real etcd, as a relay saw it. Each mutant changes
//! one response, before the recorder converts it. The model must then report a violation that
//! `--accept all` does not excuse, or `survivors.txt` must say why the response is legal.

mod mutants;
mod traffic;

use std::collections::BTreeSet;

use kvraft_checker::store;
use kvraft_trial::known_bugs::bug_with;
use regex::Regex;

use self::mutants::Edit;
use self::traffic::{Content, PART, Packet, Traffic};

/// Number of responses to which each mutant is applied, one at a time.
const PLACES: usize = 3;
/// A change may be legal in most responses, such as a revision that a concurrent write has made.
const MAX_PLACES: usize = 12;
/// Number of mutants that the model must catch in each of their first [`PLACES`] responses.
const LEAST_ALWAYS_CAUGHT: usize = 1_015;

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Valid,
    Caught,
    ExcusedBy(&'static str),
}

/// Most edits contradict the packets near them, and checking only those saves most of the time.
fn judge(traffic: &Traffic, edit: &Edit) -> Verdict {
    let last_edited = edit.keys().last().copied().unwrap_or_default();
    match judge_beginning(traffic, edit, (last_edited + 1).next_multiple_of(PART)) {
        Verdict::Caught => Verdict::Caught,
        _ => judge_beginning(traffic, edit, usize::MAX),
    }
}

fn judge_beginning(traffic: &Traffic, edit: &Edit, packets: usize) -> Verdict {
    let verdicts = store::check_lines(traffic.record(edit, packets)).unwrap();
    let bugs = verdicts.forms.values().map(|form| bug_with((*form)?));
    match bugs.collect::<Option<Vec<_>>>().as_deref() {
        None => Verdict::Caught,
        Some([]) => Verdict::Valid,
        Some([bug, ..]) => Verdict::ExcusedBy(bug.name),
    }
}

#[test]
fn the_traffic_of_a_real_etcd_is_valid() {
    let traffic = Traffic::load();
    for parts in 1..=traffic.packets.len().div_ceil(PART) {
        let verdict = judge_beginning(&traffic, &Edit::new(), parts * PART);
        assert_eq!(verdict, Verdict::Valid, "{parts} parts");
    }
}

#[test]
fn without_watches_and_with_lost_responses_it_stays_valid() {
    let traffic = Traffic::load();
    // The workloads build no condition on the responses of these calls.
    let losable = ["/Lock", "/Unlock", "/DeleteRange", "/LeaseRevoke", "/LeaseKeepAlive"];
    for one_in in 1..=5 {
        let is_lost = |packet: &Packet| match packet.content {
            Content::Request(_) => false,
            _ if packet.method.ends_with("/Watch") => true,
            _ => {
                packet.call.is_multiple_of(one_in)
                    && losable.iter().any(|it| packet.method.ends_with(it))
            }
        };
        let lost = traffic.packets.iter().enumerate().filter(|(_, packet)| is_lost(packet));
        let edit = lost.map(|(index, _)| (index, Vec::new())).collect();
        assert_eq!(judge(&traffic, &edit), Verdict::Valid, "one in {one_in}");
    }
}

#[test]
#[ignore = "slow"]
fn each_mutant_is_caught_or_legal() {
    let traffic = Traffic::load();
    let mutants = mutants::of(&traffic, MAX_PLACES);
    let mut survivors = BTreeSet::new();
    let mut caught = 0;
    let mut always_caught = 0;
    for (name, edits) in &mutants {
        let mut verdicts = Vec::new();
        for edit in edits {
            if verdicts.len() < PLACES || !verdicts.contains(&Verdict::Caught) {
                verdicts.push(judge(&traffic, edit));
            }
        }
        for verdict in &verdicts {
            if let Verdict::ExcusedBy(bug) = verdict {
                survivors.insert(format!("{name} is excused by {bug}"));
            }
        }
        if verdicts.iter().all(|it| *it == Verdict::Valid) {
            survivors.insert(name.clone());
        } else {
            caught += 1;
            always_caught += usize::from(!verdicts.contains(&Verdict::Valid));
        }
    }
    println!("{caught} of {} mutants were caught, {always_caught} at every place", mutants.len());

    let mut unused = Vec::new();
    let listed = include_str!("survivors.txt").lines();
    for pattern in listed.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let before = survivors.len();
        let regex = Regex::new(&format!("^{pattern}$")).unwrap();
        survivors.retain(|name| !regex.is_match(name));
        println!("{}: {pattern}", before - survivors.len());
        unused.extend((survivors.len() == before).then_some(pattern));
    }
    assert!(survivors.is_empty(), "these survivors have no reason: {survivors:#?}");
    assert!(unused.is_empty(), "no survivor matches {unused:#?}");
    assert!(always_caught >= LEAST_ALWAYS_CAUGHT, "the model misses more mutants than before");
}
