//! Scripts and random runs in which each explanation must be true, and must suffice.

mod oracle;

use std::collections::BTreeSet;

use kvraft_simplex::{Message, Simplex};
use kvraft_types::{NodeId, Random};

use crate::stepper::group::Group;
use crate::stepper::script::{Run, Script};
use crate::stepper::setup::Setup;
use crate::stepper::tests::replay::{Examiner, course};
use oracle::Memory;

const MOVES: usize = 400;

/// Heartbeats come faster than the moves deliver them, and would delay everything else.
const MOST_IN_FLIGHT: usize = 60;

/// The only node that lies. It is the first proposer.
const LIAR: NodeId = NodeId(3);

fn random_move(group: &Group<Simplex>, random: &mut Random) -> String {
    let node = 1 + random.below(group.node_ids().len() as u64);
    let in_flight = &group.network.in_flight;
    if in_flight.len() > MOST_IN_FLIGHT {
        return "drop".to_owned();
    }
    let has_write = |it: &Message| it.blocks().iter().any(|block| !block.commands().is_empty());
    let is_proposal = |it: &Message| matches!(it, Message::Propose { .. }) && has_write(it);
    let proposal = in_flight.iter().find(|it| it.from == LIAR && is_proposal(&it.message));
    if let Some(proposal) = proposal.filter(|_| random.below(4) == 0) {
        return format!("lie {LIAR} {} x={}", proposal.to, random.below(4));
    }
    let chosen = in_flight.get(random.below(in_flight.len().clamp(1, 6) as u64) as usize);
    match (random.below(60), chosen.map(|it| format!("{} {} nth=1", it.from, it.to))) {
        (0..2, _) => format!("propose {node} x={}", random.below(3)),
        (2, _) => format!("read {node}"),
        (3, _) => format!("campaign {node}"),
        (4, _) => format!("restart {node}"),
        (5..10, Some(link)) => format!("drop {link}"),
        (10, Some(link)) => format!("duplicate {link}"),
        (12.., Some(link)) => format!("deliver {link}"),
        _ => "elapse 100".to_owned(),
    }
}

#[test]
fn every_reason_of_random_moves_is_true_and_suffices() {
    let mut decisions = BTreeSet::new();
    for seed in 0..kvraft_sweep::size(5, 100) {
        let mut random = Random::from_seed(seed);
        let setup = Setup { explains: true, ..Setup::default() };
        let mut group = Group::<Simplex>::new(4 + seed % 2, setup, &[]);
        let mut examiner = Examiner::<Memory>::default();
        for number in 0..MOVES {
            let line = random_move(&group, &mut random);
            let words = line.split(' ').map(str::to_owned).collect();
            let verdict = examiner.examine_command(&mut group, setup, &words);
            assert_eq!(verdict, Ok(()), "seed {seed}, move {number}: {line}");
            assert_eq!(group.checks.violations, [], "seed {seed}");
        }
        decisions.append(&mut examiner.decisions);
    }
    assert_eq!(decisions.len(), 14, "{decisions:#?}");
}

#[test]
fn every_reason_in_the_course_is_true_and_suffices() {
    let mut examiner = Examiner::<Memory>::default();
    for (name, script) in course() {
        assert_eq!(examiner.examine_script(&script), Ok(()), "{name}");
    }
    assert!(examiner.decisions.contains("rejects a forgery"), "{:#?}", examiner.decisions);
}

#[test]
fn the_oracle_rejects_a_wrong_sentence_and_one_that_does_not_suffice() {
    let script = "cluster 4 core=simplex\npropose 3 x=1\ndeliver";
    for (decision, old, new) in [
        ("lacks a quorum", "3 of the 4", "2 of the 4"),
        ("finalizes", ", and it has not signed Nullify(2)", ""),
    ] {
        let mut examiner = Examiner::<Memory>::default();
        assert_eq!(examiner.examine_script(script), Ok(()));
        examiner.rewording = Some((old, new));
        let complaint = examiner.examine_script(script).expect_err(old);
        assert!(complaint.contains(decision), "{complaint}");
    }
}

/// Runs the moves, and lets the cluster settle.
fn settle(moves: &str) -> Run {
    let script = format!("cluster 4 core=simplex\n{moves}\nquietly run 1000");
    Script::parse(&script).run("").unwrap()
}

fn assert_values(run: &Run, expected: &[&str]) {
    let nodes = &run.frames.last().unwrap().nodes;
    assert_eq!(Vec::from_iter(nodes.iter().map(|it| it.values.clone())), [expected; 4]);
}

#[test]
fn no_node_applies_a_write_that_the_liar_has_made_up() {
    let run = settle("propose 3 x=1\nlie 3 1 y=9\nlie 3 2 y=9\nlie 3 4 y=9");
    assert_values(&run, &["x=1"]);
}

#[test]
fn a_signed_write_that_the_liar_repeats_takes_effect_once() {
    let first = "quietly propose 3 x+=1; deliver";
    let run = settle(&format!("{first}\npropose 4 y=1\nlie 4 1 x+=1\nlie 4 2 x+=1\nlie 4 3 x+=1"));
    let mut logs = run.frames.last().unwrap().nodes.iter().map(|node| &node.log);
    assert!(logs.all(|log| log.iter().filter(|(_, write)| write == "x+=1").count() == 2));
    assert_values(&run, &["x=1", "y=1"]);
}

#[test]
fn equal_writes_of_two_clients_both_take_effect() {
    assert_values(&settle("propose 1 x+=1\npropose 2 x+=1"), &["x=2"]);
}
