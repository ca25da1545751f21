//! Short run of every fuzz target: no input from outside may cause a panic.
//!
//! # The problem
//! A node reads bytes that others wrote: peers, clients, and the node itself, years ago. One index
//! out of range or one `unwrap` too many lets anyone stop a node. The same message, sent to all
//! nodes, stops the cluster.
//!
//! # How
//! [`targets`] defines what is fuzzed. Each target runs on its corpus (`fuzz/corpus`, found by
//! libFuzzer and kept with the source), on its own well-formed samples, and on thousands of inputs
//! that a seeded generator derives from both. They are always the same, so a failure can be
//! reproduced everywhere. `make soak` runs the same targets for any length of time under libFuzzer,
//! which sees the branches that an input takes (`ops/make/test/fuzz.sh`).
//!
//! A failing input is printed as an array of bytes. Add it to the corpus as a new file, and this
//! test repeats it in every run.

mod regressions;
mod targets;

use std::path::Path;

use kvraft_types::Random;
use targets::{ALL, Target};

/// Number of generated inputs for each target.
const GENERATED: u64 = 3000;
/// Maximum length of a generated input in bytes.
const MAX_INPUT_BYTES: usize = 3072;

#[test]
fn no_target_panics_on_its_corpus_or_on_generated_inputs() {
    for target in ALL {
        let mut known = (target.samples)();
        assert!(!known.is_empty());
        known.extend(corpus(target.name));
        known.iter().for_each(|input| run_target(target, input));
        let mut random = Random::from_seed(7);
        for _ in 0..kvraft_sweep::size(GENERATED / 5, GENERATED) {
            run_target(target, &mutate(&mut random, &known));
        }
    }
}

/// A target that reaches nothing would never fail. The corpus of this one must lead a node through
/// everything that a node does.
#[test]
fn the_raft_step_corpus_reaches_every_milestone() {
    let runs: Vec<_> =
        corpus("raft_step").iter().map(|case| targets::step::run_script(case)).collect();
    let any_run = |does: fn(&targets::step::Milestones) -> bool| runs.iter().any(does);
    assert!(any_run(|case| case.led), "win an election");
    assert!(any_run(|case| case.committed_as_leader), "commit");
    assert!(any_run(|case| case.members_changed), "begin to change the members");
    assert!(any_run(|case| case.served), "serve a read");
    assert!(any_run(|case| case.followed), "take entries");
    assert!(any_run(|case| case.truncated), "remove entries");
    assert!(any_run(|case| case.installed), "install a snapshot");
    assert!(any_run(|case| case.compacted), "forget entries");
}

/// A corpus directory with a misspelt name would never be used.
#[test]
fn corpus_directories_belong_to_targets() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus");
    let directories = std::fs::read_dir(&root).expect("the corpus is kept");
    for directory in directories {
        let name = directory.expect("a directory").file_name();
        assert!(ALL.iter().any(|target| name == target.name), "{name:?} feeds no target");
    }
}

fn run_target(target: &Target, input: &[u8]) {
    if std::panic::catch_unwind(|| (target.run)(input)).is_err() {
        panic!("the target {} does not survive {input:?}", target.name);
    }
}

fn corpus(name: &str) -> Vec<Vec<u8>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(name);
    let Ok(files) = std::fs::read_dir(directory) else { return Vec::new() };
    let mut paths: Vec<_> = files.filter_map(|file| Some(file.ok()?.path())).collect();
    paths.sort();
    paths.iter().map(|path| std::fs::read(path).expect("a file of the corpus")).collect()
}

/// Returns a known input with a few changes, or one made from nothing.
fn mutate(random: &mut Random, known: &[Vec<u8>]) -> Vec<u8> {
    let pick = |random: &mut Random| known[random.below(known.len() as u64) as usize].clone();
    let mut input = if random.chance(0.1) { Vec::new() } else { pick(random) };
    for _ in 0..1 + random.below(6) {
        let at = random.below(input.len() as u64 + 1) as usize;
        match random.below(7) {
            0 if at < input.len() => input[at] ^= 1 << random.below(8),
            1 if at < input.len() => input[at] = random.bits() as u8,
            2 => input.truncate(at),
            3 => {
                let more = (0..random.below(24)).map(|_| random.bits() as u8);
                input.splice(at..at, more.collect::<Vec<_>>());
            }
            4 => {
                let other = pick(random);
                let from = random.below(other.len() as u64 + 1) as usize;
                input.truncate(at);
                input.extend_from_slice(&other[from..]);
            }
            5 => {
                let edges = [0, 1, u64::MAX, 1 << 60, 1 << 62, 1 << 63];
                let edge = edges[random.below(6) as usize].to_le_bytes();
                let end = (at + 8).min(input.len());
                input.splice(at..end, edge);
            }
            _ => {
                let repeated = input[at..].to_vec();
                input.extend_from_slice(&repeated);
            }
        }
        input.truncate(MAX_INPUT_BYTES);
    }
    input
}
