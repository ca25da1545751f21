use super::*;
use crate::hosts::description::Generation;

const OLD: ClusterId = ClusterId(7);
const NEW: ClusterId = ClusterId(8);
const EMPTY: Option<HostState> = Some(HostState::Empty { disk: 1, obstacle: None, backup: None });
const SILENT: Option<HostState> = None;

fn host(number: usize) -> HostPort {
    HostPort::parse(&format!("h{number}"), 1).unwrap()
}

fn member(cluster: ClusterId, is_leader: bool, generation: Generation) -> Option<HostState> {
    Some(HostState::Member(MemberState { cluster, is_leader, generation, ..Default::default() }))
}

fn old(is_leader: bool) -> Option<HostState> {
    member(OLD, is_leader, Generation::default())
}

/// Returns the answers that h1 gets from itself, and from h2, h3 and so on.
fn answers(others: &[Option<HostState>]) -> Vec<Answer> {
    let peers: Vec<HostPort> = (1..=others.len() + 1).map(host).collect();
    let answer = |(number, mut state): (usize, Option<HostState>)| {
        if let Some(HostState::Member(member)) = &mut state {
            member.node = NodeId(number as u64);
        }
        let describe = |state| Description {
            host: host(number),
            peers: peers.clone(),
            unix_millis: 0,
            max_version: 8,
            state,
        };
        (host(number), state.map(describe).ok_or("no route".to_owned()))
    };
    (1..).zip([EMPTY].into_iter().chain(others.iter().cloned())).map(answer).collect()
}

fn recovered() -> GenerationRecord {
    GenerationRecord::default().recovered(OLD, None)
}

fn restored() -> GenerationRecord {
    GenerationRecord::restored(OLD, 42)
}

/// Decides for h1 after the time for silent hosts.
fn step(record: &mut GenerationRecord, others: &[Option<HostState>]) -> Step {
    let own = Candidate { host: &host(1), cluster: Some(ClusterId(9)), remembered: Some(OLD) };
    decide(own, record, GRACE, &answers(others))
}

#[test]
fn a_recovery_replaces_only_a_minority_without_a_leader() {
    let joins = step(&mut recovered(), &[old(true), SILENT]);
    assert!(matches!(joins, Step::Join { cluster: OLD, .. }));
    assert!(matches!(step(&mut recovered(), &[old(false), old(false)]), Step::Wait(_)));
    let mut record = recovered();
    assert_eq!(step(&mut record, &[old(false), EMPTY]), Step::Start);
    assert!(!record.is_waiting() && record.generation.ancestors == [OLD]);
}

#[test]
fn a_recovery_starts_at_once_only_if_all_other_hosts_are_empty() {
    let first_step = |others: &[Option<HostState>]| {
        let own = Candidate { host: &host(1), cluster: None, remembered: None };
        decide(own, &mut recovered(), Duration::ZERO, &answers(others))
    };
    assert_eq!(first_step(&[EMPTY, EMPTY]), Step::Start);
    assert!(matches!(first_step(&[EMPTY, SILENT]), Step::Retry(_)));
    assert!(matches!(first_step(&[EMPTY, old(false)]), Step::Retry(_)));
}

#[test]
fn a_generation_that_has_served_stays_ahead_of_its_ancestors() {
    let mut record = recovered();
    assert_eq!(step(&mut record, &[SILENT, SILENT]), Step::Start);
    assert_eq!(step(&mut record.recovered(NEW, None), &[old(true), old(false)]), Step::Start);
}

#[test]
fn a_second_command_skips_no_check_of_the_first() {
    let serving = [old(true), old(false)];
    assert!(matches!(step(&mut recovered().recovered(NEW, None), &serving), Step::Join { .. }));
    assert!(matches!(step(&mut restored().recovered(NEW, None), &serving), Step::Wait(_)));
}

#[test]
fn a_host_that_has_objected_counts_until_it_answers_without_data() {
    for mut record in [recovered(), restored()] {
        assert!(matches!(step(&mut record, &[old(false), old(false)]), Step::Wait(_)));
        assert!(matches!(step(&mut record, &[SILENT, SILENT]), Step::Wait(_)));
        assert!(matches!(step(&mut record, &[EMPTY, SILENT]), Step::Wait(_)));
        assert_eq!(step(&mut record, &[SILENT, EMPTY]), Step::Start);
    }
}

#[test]
fn a_forced_log_succeeds_every_cluster_that_answers() {
    for record in [recovered(), restored()] {
        let mut record = GenerationRecord { is_forced: true, ..record };
        let others = [old(true), member(NEW, true, Generation::default())];
        assert_eq!(step(&mut record, &others), Step::Start);
        assert_eq!(record.generation.ancestors, [OLD, NEW]);
    }
}

#[test]
fn the_same_restore_is_joined_only_by_a_host_that_is_new_to_it() {
    let running = answers(&[member(NEW, true, restored().generation), EMPTY]);
    let step = |remembered, record: &mut GenerationRecord| {
        let own = Candidate { host: &host(1), cluster: None, remembered: Some(remembered) };
        decide(own, record, GRACE, &running)
    };
    assert!(matches!(step(OLD, &mut restored()), Step::Join { cluster: NEW, .. }));
    assert!(matches!(step(NEW, &mut restored()), Step::Wait(_)));
    let refusal = check_command(&host(1), &mut restored(), &running);
    assert!(matches!(refusal, Err(Refusal::Discarded(_))));
    let mut forced = GenerationRecord { is_forced: true, ..restored() };
    assert_eq!(check_command(&host(1), &mut forced, &running), Ok(()));
    assert_eq!(step(OLD, &mut forced), Step::Start);
}

#[test]
fn a_log_that_an_older_program_has_started_does_not_wait_again() {
    let follower = member(ClusterId(9), false, recovered().generation);
    assert_eq!(step(&mut recovered(), &[follower, old(true)]), Step::Start);
}

#[test]
fn a_recovery_is_needless_if_the_node_completes_a_majority() {
    let check = |others: &[Option<HostState>]| {
        let voters = (1..=others.len() as u64 + 1).map(NodeId).collect();
        check_quorum_is_lost(&host(1), (OLD, NodeId(1)), &voters, &answers(others))
    };
    assert_eq!(check(&[old(false), SILENT]), Err(Refusal::Needless(vec![host(2)])));
    assert_eq!(check(&[old(false), SILENT, SILENT, EMPTY]), Ok(()));
    assert_eq!(check(&[]), Ok(()));
}

#[test]
fn damaged_hosts_are_no_majority() {
    let damaged = MemberState { cluster: OLD, is_damaged: true, ..Default::default() };
    let others = answers(&[damaged.clone(), damaged].map(|state| Some(HostState::Member(state))));
    let voters = (1..=3).map(NodeId).collect();
    assert_eq!(check_quorum_is_lost(&host(1), (OLD, NodeId(1)), &voters, &others), Ok(()));
    assert_eq!(check_command(&host(1), &mut recovered(), &others), Ok(()));
    assert!(
        check_command(&host(1), &mut recovered(), &answers(&[old(false), old(false)])).is_err()
    );
}

#[test]
fn only_the_most_advanced_log_among_the_hosts_that_answer_is_recovered() {
    let ending = |node, term, index| {
        let acknowledged = [(NodeId(node), (Term(term), LogIndex(index)))].into();
        Some(HostState::Member(MemberState { cluster: OLD, acknowledged, ..Default::default() }))
    };
    let check = |others: &[Option<HostState>]| {
        check_log_is_newest(&host(1), OLD, (Term(2), LogIndex(10)), &answers(others))
    };
    assert_eq!(check(&[ending(2, 2, 10), ending(3, 1, 99), old(false), SILENT]), Ok(()));
    assert_eq!(check(&[ending(2, 3, 9), ending(3, 2, 11)]), Err(Refusal::Outdated(host(2))));
}
