//! Large histories that are correct by construction.

use super::{check_all, read, verdicts};
use crate::check_history;
use crate::generate::{GeneratorOptions, generate};
use crate::history::History;
use crate::judge::{Limits, SubjectVerdict};

fn history(plan: &GeneratorOptions) -> History {
    let lines: String = generate(plan).iter().map(|event| event.to_line()).collect();
    read(&lines).unwrap()
}

#[test]
fn histories_of_the_reference_store_are_valid() {
    for seed in 0..40 {
        let plan = GeneratorOptions {
            seed,
            operations: 400,
            clients: 2 + seed % 15,
            keys: 1 + seed % 3,
            append_percent: seed % 4 * 5,
            revisions: seed % 2 == 0,
            ..GeneratorOptions::default()
        };
        for verdict in check_all(&history(&plan)) {
            assert_eq!(verdict, SubjectVerdict::Valid, "{plan:?}");
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_history() {
    let plan = GeneratorOptions::default();
    assert_eq!(generate(&plan), generate(&plan));
    assert_ne!(generate(&plan), generate(&GeneratorOptions { seed: 1, ..plan }));
}

#[test]
fn a_check_reports_whether_it_was_stopped_or_ran_out_of_steps() {
    use crate::judge::UnknownReason;
    let history = history(&GeneratorOptions { keys: 2, ..GeneratorOptions::default() });
    let stopped =
        check_history(&history, Limits { steps: 1_000_000, go_on: &mut |keys| keys == 0 }).subjects;
    // The smaller subject is checked first.
    let stopped = verdicts(stopped);
    assert!(stopped.contains(&SubjectVerdict::Valid), "{stopped:?}");
    assert!(stopped.contains(&SubjectVerdict::Unknown(UnknownReason::Stopped)), "{stopped:?}");
    let few = check_history(&history, Limits { steps: 10, go_on: &mut |_| true }).subjects;
    assert_eq!(
        verdicts(few),
        [
            SubjectVerdict::Unknown(UnknownReason::Steps),
            SubjectVerdict::Unknown(UnknownReason::Steps)
        ]
    );
}
