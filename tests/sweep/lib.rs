//! Sizes and seeds of sweeps: the tests that try many seeds, cases or faults.
//!
//! `make test` runs a sample of each sweep. With `SWEEPS=full`, it runs all of it. Only tests
//! depend on this crate.

use std::ops::Range;
use std::{env, fs};

const SEEDS_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/seeds.txt");

/// True if sweeps run in full. Only then can a test demand that rare events have occurred.
pub fn is_full() -> bool {
    match env::var("SWEEPS").unwrap_or_default().as_str() {
        "full" => true,
        "sample" | "" => false,
        other => panic!("SWEEPS must be `sample` or `full`, not `{other}`"),
    }
}

/// Returns the size of a sweep in this run.
pub fn size<T>(sample: T, full: T) -> T {
    if is_full() { full } else { sample }
}

/// Returns the seeds of a sweep in this run. `SWEEP_SEEDS=100..200` names others.
pub fn seeds(sample: u64, full: u64) -> Range<u64> {
    let Ok(text) = env::var("SWEEP_SEEDS") else { return 0..size(sample, full) };
    let range = text.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?));
    range.unwrap_or_else(|| panic!("SWEEP_SEEDS must be a range such as 0..100, not `{text}`"))
}

/// Returns one of `seeds` that `catches` a known bug, or fails the test.
///
/// It first tries the seed that `seeds.txt` has for `name`. A change of the code can make that seed
/// miss. This function then searches, and prints the line that makes the test quick again.
#[track_caller]
pub fn catching_seed(name: &str, seeds: Range<u64>, catches: impl FnMut(u64) -> bool) -> u64 {
    let recorded = recorded_seed(name);
    let Some(seed) = search(recorded, seeds.clone(), catches) else {
        panic!("{name}: none of the seeds {seeds:?} catches it");
    };
    if Some(seed) != recorded {
        eprintln!("update {SEEDS_FILE}: {name} {seed}");
    }
    seed
}

fn recorded_seed(name: &str) -> Option<u64> {
    let text = fs::read_to_string(SEEDS_FILE).expect(SEEDS_FILE);
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

fn search(
    recorded: Option<u64>,
    seeds: Range<u64>,
    mut catches: impl FnMut(u64) -> bool,
) -> Option<u64> {
    let first = recorded.filter(|seed| seeds.contains(seed));
    first.into_iter().chain(seeds).find(|seed| catches(*seed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_seed_counts_only_if_it_catches_within_the_limit() {
        assert_eq!(search(Some(7), 0..10, |seed| seed >= 3), Some(7));
        assert_eq!(search(Some(1), 0..10, |seed| seed >= 3), Some(3));
        assert_eq!(search(Some(12), 0..10, |seed| seed == 12), None);
    }
}
