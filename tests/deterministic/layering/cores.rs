//! The code above the cores does not know which core it drives.

use super::scan::words;
use super::sources;

/// Code that may name Raft, each file or directory with its reason.
const ADAPTERS: &[(&str, &str)] = &[
    ("src/server/node/peer/raft_messages.rs", "encodes its messages"),
    ("src/server/node/peer/packed_messages.rs", "encodes its messages"),
    ("src/consensus/core-api/algorithm.rs", "lists the cores for the settings"),
    ("src/lab/sim/raft/", "checks its properties"),
    ("src/learn/stepper/", "explains its steps, and checks its properties"),
    ("src/base/types/known_bugs/", "lists its known bugs"),
    ("src/lab/sim/known_bug_search.rs", "lists its known bugs"),
    ("src/commands/kvctl/recording/core_choice.rs", "chooses the core"),
    ("src/server/node/core_choice.rs", "chooses the core"),
    ("src/server/node/core_choice/raft_liar.rs", "alters its messages"),
    ("src/lab/sim/core_choice.rs", "chooses the core"),
    ("src/server/etcd-member/status.rs", "reads the state of etcd's Raft"),
];

/// Files of tests that their names do not show to be tests.
const OTHER_TESTS: &[&str] = &["src/store/replica/pending/unapplied/retries.rs"];

/// Returns the lines that name a type of Raft or a path through `raft`, outside of tests.
fn lines_naming_raft(name: &str, text: &str) -> Vec<usize> {
    if name.contains("/tests/") || name.ends_with("/tests.rs") || OTHER_TESTS.contains(&name) {
        return Vec::new();
    }
    // Clippy allows no items after the module of tests.
    let code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let words = if code.replace("kvraft", "").contains("aft") { words(code) } else { Vec::new() };
    let is_declared = |at: usize| at > 0 && words[at - 1].0 == "mod";
    let found = words
        .iter()
        .enumerate()
        .filter(|(at, (word, _))| word.starts_with("Raft") || word == "raft" && !is_declared(*at));
    found.map(|(_, (_, line))| *line).collect()
}

#[test]
fn only_adapters_name_raft() {
    let mut places = Vec::new();
    for (name, text) in sources(&["src", "bin"]) {
        let lines = lines_naming_raft(&name, &text);
        places.extend(lines.into_iter().map(|line| format!("{name}:{line}")));
    }
    places.retain(|place| !place.starts_with("src/consensus/raft/"));
    for (adapter, reason) in ADAPTERS {
        let before = places.len();
        places.retain(|place| !place.starts_with(adapter));
        assert!(places.len() < before, "{adapter} ({reason}) does not name Raft: unlist it");
    }
    assert!(places.is_empty(), "be generic over the core here:\n{}", places.join("\n"));
}

#[test]
fn raft_is_found_in_code_but_not_in_comments_strings_or_tests() {
    let names = |text: &str| !lines_naming_raft("src/server/node/run.rs", text).is_empty();
    assert!(names("use kvraft_core_api::{raft as core, Role};"));
    assert!(names("fn f(_: kvraft_consensus::raft::Message) {}"));
    assert!(names("let replica = Replica::<Raft, _>::open();"));
    assert!(!names("pub mod raft; // Raft\nconst A: &str = \"raft::Raft\"; use kvraft_rpc::B;"));
    assert!(!names("fn f() {}\n#[cfg(test)]\nmod tests {\n    use raft::Raft;\n}"));
}
