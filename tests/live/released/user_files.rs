//! Scenarios, lessons and histories that users of a release keep.

use std::process::Command;

use crate::released::fixture_path;
use crate::support::Home;

#[test]
fn a_released_scenario_lesson_and_history_are_accepted() {
    let home = Home::new();
    home.ok(&["chaos", "lint", &fixture_path("5bed07a", "client-faults.toml")]);
    home.ok(&["learn", "--text", &fixture_path("5bed07a", "lesson.txt")]);
    home.ok(&["chaos", "lint", &fixture_path("504835f", "search-faults.toml")]);
    home.ok(&["learn", "--text", &fixture_path("504835f", "lesson.txt")]);
    home.ok(&["chaos", "lint", &fixture_path("271d8ce", "netem.toml")]);
    home.ok(&["learn", "--text", &fixture_path("271d8ce", "lesson.txt")]);
    for release in ["5bed07a", "271d8ce"] {
        let compressed = fixture_path(release, "history.jsonl.gz");
        let history = Command::new("gzip").args(["-dc", &compressed]).output().unwrap().stdout;
        let checked = home.run_with("check -", &history);
        assert_eq!(checked.code, 0, "{}{}", checked.out, checked.err);
    }
}

#[test]
fn a_released_list_of_known_failures_is_accepted() {
    let accept = fixture_path("271d8ce", "known-failures.toml");
    let search = ["chaos", "test", "-n", "1", "--runs", "1", "--accept", &accept, "--"];
    let ended = Home::new().run(&[&search[..], &["false"]].concat());
    assert!(ended.out.contains("the client repeats its write"), "{}{}", ended.out, ended.err);
}
