//! Every lesson is a test. `UPDATE_GOLDENFILES=1 make test CRATE=learn` rewrites the transcripts:
//! check then that each note still describes its steps.

mod exercises;
mod student;

use std::collections::BTreeSet;
use std::{env, fs};

use kvraft_learn::CHAPTERS;
use kvraft_learn::course::run_script;
use kvraft_learn::stepper::{Frame, Interpreter, Part, Run};
use kvraft_supervisor::console::chapter;
use kvraft_types::Random;

use crate::lessons_site::{Source, catalog, export, page, transcript};

fn runs(kinds: &[&str]) -> Vec<(&'static str, Run)> {
    let items = catalog::items().into_iter().filter(|item| kinds.contains(&item.kind));
    let run = |name: &str| Source::BuiltIn(name.into()).run().expect(name);
    items.map(|item| (item.name, run(item.name))).collect()
}

#[test]
fn lessons_and_challenges_match_their_transcripts() {
    for (name, run) in runs(&["lesson", "challenge"]) {
        let path = format!("{}/lessons_site/transcripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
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
        let again = run_script(name, &steps.join("\n")).unwrap().frames;
        assert_eq!(again.len(), steps.len(), "{name}");
        for (frame, again) in run.frames.into_iter().zip(again) {
            let named: Vec<_> = frame.sentences.iter().filter_map(|it| it.chapter).collect();
            assert!(frame.delivered.is_empty() || !named.is_empty(), "{name}: {frame:?}");
            chapters.extend(named);
            assert_eq!(Frame { note: Vec::new(), hidden: None, ..frame }, again, "{name}");
        }
    }
    for chapter in chapters {
        assert!(page::file(&format!("chapters/{chapter}")).is_some(), "{chapter}");
    }
}

fn random_move(random: &mut Random, nodes: u64) -> String {
    let [a, b] = [(); 2].map(|()| 1 + random.below(nodes));
    match random.below(16) {
        0..5 => format!("deliver {a} {b}"),
        5 | 6 => format!("campaign {a}"),
        7 | 8 => format!("propose {a} x+=1"),
        9 => format!("read {a}"),
        10 => format!("retry {a}"),
        11 => format!("timeout {a}"),
        12 => format!("restart {a}"),
        13 => format!("drop {a} {b}"),
        14 => "heal".to_owned(),
        _ => "deliver".to_owned(),
    }
}

/// Returns the first of the random moves from this state that breaks a property.
fn break_from(start: &Interpreter, random: &mut Random, nodes: u64) -> Option<String> {
    let mut interpreter = start.clone();
    (0..25).find_map(|_| {
        let line = format!("quietly {}", random_move(random, nodes));
        let outcome = interpreter.execute(&line).ok()?;
        outcome.has_unexpected_violation.then_some(outcome.trace)
    })
}

#[test]
fn no_moves_from_any_step_break_a_property_while_all_rules_are_on() {
    let mut random = Random::from_seed(1);
    for (name, run) in runs(&["lesson"]) {
        let mut interpreter = Interpreter::default();
        let (mut is_correct, mut nodes) = (true, 0);
        for (step, frame) in run.frames.iter().enumerate() {
            interpreter.execute(&frame.command).unwrap();
            if let Some(cluster) = &frame.cluster {
                (is_correct, nodes) = (cluster.rule_off.is_none(), frame.nodes.len() as u64);
            }
            is_correct &= !frame.command.contains("lie ");
            // Only a given start can be a state that Raft does not reach.
            let attempts = if frame.command.contains("logs=") { 200 } else { 1 };
            for _ in (0..attempts).filter(|_| is_correct) {
                let broken = break_from(&interpreter, &mut random, nodes);
                assert_eq!(broken, None, "{name}, step {step}");
            }
        }
    }
}

#[test]
fn a_challenge_that_asks_for_a_lost_write_is_not_solved_without_one() {
    let opening = catalog::text("two-majorities").unwrap().split("\n# Find").next().unwrap();
    let moves = "partition 1,2\nmember 3 promote 4 promote 5\nquietly deliver; campaign 1\n\
                 quietly deliver\nquietly deliver\nquietly run 100";
    let run = run_script("", &format!("{opening}\n{moves}")).unwrap();
    assert!(run.unexpected_violation.is_some() && run.comparison.is_none());
}

#[test]
fn each_lesson_introduces_the_properties_that_it_is_the_first_to_show() {
    let mut known = BTreeSet::new();
    for (name, run) in runs(&["lesson"]) {
        let notes = run.frames.iter().flat_map(|frame| &frame.note).chain(&run.conclusion);
        let text = String::from_iter(notes.cloned());
        let clusters = run.frames.iter().filter_map(|frame| frame.cluster.as_ref());
        for (property, _) in clusters.flat_map(|cluster| &cluster.properties) {
            let is_new = known.insert(property.name());
            assert!(!is_new || text.contains(property.name()), "{name}: {}", property.name());
        }
        let mut sentences = run.frames.iter().flat_map(|frame| &frame.sentences);
        assert_eq!(sentences.any(|it| it.text.contains("would vote")), name == "pre-vote");
    }
}

/// Words that a newcomer does not know, each with the part of the page that uses it.
const NEW_WORDS: [(&str, Part); 9] = [
    ("leader", Part::Roles),
    ("timer", Part::Timers),
    ("vote", Part::Votes),
    ("log", Part::Logs),
    ("commit", Part::Commits),
    ("term", Part::Terms),
    ("index", Part::Indexes),
    ("no-op", Part::NoOps),
    ("match", Part::Progress),
];

#[test]
fn the_first_lesson_uses_no_word_before_the_note_that_reveals_it() {
    let (_, run) = runs(&["lesson"]).remove(0);
    assert_eq!(run.frames[0].hidden, Some(Part::all().collect()));
    for (word, part) in NEW_WORDS {
        let reveals = |it: &Frame| it.hidden.as_ref().is_some_and(|hidden| !hidden.contains(&part));
        let step = run.frames.iter().position(reveals).expect(word);
        assert!(run.frames[step].note.concat().contains(word), "{word}");
        let before = transcript(&Run { frames: run.frames[..step].to_vec(), ..Run::default() });
        assert!(!before.contains(word), "{word}: {before}");
    }
}

#[test]
fn a_long_run_can_be_exported() {
    let script =
        "cluster 5\ncampaign 1\ndeliver\n".to_owned() + &"propose 1 x\nrun 50\n".repeat(56);
    let run = run_script("long", &script).unwrap();
    assert!(run.frames.len() > 1000, "{}", run.frames.len());
    assert!(export(&run).unwrap().len() < 330_000);
}

#[test]
fn a_chapter_has_its_prose_and_its_code() {
    for (name, _) in CHAPTERS {
        let page = chapter::page(CHAPTERS, name).unwrap();
        assert!(!page.contains("//!"), "the prose of {name} is shown as code");
        assert!(page.contains(".</h1>"), "the title of {name} takes more than one line");
    }
    let page = chapter::page(CHAPTERS, "state").unwrap();
    for part in ["<h1>Raft basics", "<h2>Rule</h2>", "<table>", "Option&lt;NodeId&gt;"] {
        assert!(page.contains(part), "{part}");
    }
    assert!(!page.contains("<a ") && !page.contains("[<code>"));
}
