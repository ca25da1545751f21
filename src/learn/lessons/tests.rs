//! Every lesson is a test. `UPDATE_GOLDENFILES=1 make test CRATE=learn` rewrites the transcripts:
//! check then that each note still describes its steps.

use std::collections::BTreeSet;
use std::{env, fs};

use kvraft_stepper::{Frame, Run};

use crate::source::run_script;
use crate::{Source, catalog, export, page, transcript};

fn runs(kinds: &[&str]) -> Vec<(&'static str, Run)> {
    let items = catalog::items().into_iter().filter(|item| kinds.contains(&item.kind));
    let run = |name: &str| Source::BuiltIn(name.into()).run().expect(name);
    items.map(|item| (item.name, run(item.name))).collect()
}

#[test]
fn lessons_and_challenges_match_their_transcripts() {
    for (name, run) in runs(&["lesson", "challenge"]) {
        let path = format!("{}/transcripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        if env::var_os("UPDATE_GOLDENFILES").is_some() {
            fs::write(&path, transcript(&run)).unwrap();
        }
        assert_eq!(transcript(&run), fs::read_to_string(&path).unwrap(), "{path}");
        assert!(run.frames[0].note[0].ends_with('?'), "{name} must begin with a question");
    }
}

#[test]
fn each_challenge_has_a_solution_that_does_no_damage_with_the_rule_on() {
    let challenges = runs(&["challenge"]);
    assert_eq!(challenges.len(), 5);
    for (name, Run { frames, comparison, .. }) in challenges {
        let comparison = comparison.expect(name);
        assert_eq!(comparison.frames.len(), frames.len(), "{name}");
        assert!(comparison.frames.iter().all(|frame| frame.violations.is_empty()), "{name}");
        let start = frames.iter().position(|frame| frame.goal.is_some()).unwrap();
        assert!(comparison.helps_at > start, "{name}: the rule must help after the set-up");
    }
}

#[test]
fn every_step_of_every_script_is_explained_and_can_be_repeated() {
    let mut chapters = BTreeSet::new();
    for (name, run) in runs(&["lesson", "challenge", "script"]) {
        assert_eq!(run.unexpected_violation, None, "{name}");
        let steps: Vec<_> = run.frames.iter().map(|frame| &frame.command[..]).collect();
        let again = run_script(name, steps.join("\n").as_bytes()).unwrap().frames;
        assert_eq!(again.len(), steps.len(), "{name}");
        for (frame, again) in run.frames.into_iter().zip(again) {
            let named: Vec<_> = frame.sentences.iter().filter_map(|it| it.chapter).collect();
            assert!(frame.delivered.is_empty() || !named.is_empty(), "{name}: {frame:?}");
            chapters.extend(named);
            assert_eq!(Frame { note: Vec::new(), ..frame }, again, "{name}");
        }
    }
    for chapter in chapters {
        assert!(page::file(&format!("chapters/{chapter}")).is_some(), "{chapter}");
    }
}

#[test]
fn a_long_run_can_be_exported() {
    let script =
        "cluster 5\ncampaign 1\ndeliver\n".to_owned() + &"propose 1 x\nrun 50\n".repeat(56);
    let run = run_script("long", script.as_bytes()).unwrap();
    assert!(run.frames.len() > 1000, "{}", run.frames.len());
    assert!(export(&run).unwrap().len() < 300_000);
}
