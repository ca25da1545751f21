//! Rules for the source that the compiler does not check.
//!
//! - Crates depend on each other in the documented order, and so do the parts of a crate.
//! - Modules form no cycles, and few crates depend on Raft.
//! - Deterministic code uses no clock, thread, socket, file, global randomness or hash order.
//! - Outside its crate, only a few adapter files name Raft.
//! - Commands do not get the means to tell the engines apart.
//! - Only the simulator, scripts, and nodes built with the feature `museum`, enable a known bug.
//! - Lines have at most 100 columns. A file of more than 500 lines gives its reason in the first
//!   ten, after `Why this file is long:`.
//!
//! The test does not see what dependencies do, or what their macros expand to.

mod cores;
mod dependencies;
mod engines;
mod parts;
mod scan;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

use scan::{Reference, references};

/// Directories of `src` that contain several crates.
const GROUPS: &[&str] =
    &["api", "base", "cluster", "commands", "consensus", "lab", "server", "store"];

/// Code in which the same input always gives the same output.
const DETERMINISTIC: &[&str] = &[
    "src/api/chaos/",
    "src/api/health/",
    "src/base/text/units",
    "src/base/types/",
    "src/consensus/",
    "src/lab/checker/",
    "src/lab/requests/",
    "src/lab/sim/",
    "src/learn/",
    "src/store/config/disk_fault",
    "src/store/config/user_name",
    "src/store/kv/",
    "src/store/replica/",
    "src/store/storage/",
];

/// Exceptions to [`DETERMINISTIC`], besides build scripts.
const USES_THE_SYSTEM: &[&str] = &[
    "src/store/storage/file_disk",
    "src/learn/stepper/tests/replay.rs",
    "src/consensus/simplex/tests/",
];

/// Deterministic code that polls futures in an order that its seed decides. It may use these parts
/// of `futures`, which have no executor and no random choice.
const POLLS_FUTURES: (&str, [&str; 3]) =
    ("src/lab/sim/etcd_api/", ["FutureExt", "channel", "future"]);

/// Paths that deterministic code must not name, each with the reason. Importing a whole module that
/// contains one of them counts too.
const FORBIDDEN: &[(&str, &str)] = &[
    ("tokio", "an event loop"),
    ("tokio_util", "an event loop"),
    ("futures", "an event loop"),
    ("capnp_rpc", "an event loop"),
    ("hyper", "sockets"),
    ("nix", "the operating system"),
    ("rustix", "the operating system"),
    ("libc", "the operating system"),
    ("fs2", "files"),
    ("tempfile", "files"),
    ("rand", "randomness that no seed of ours decides"),
    ("std::time::Instant", "a clock"),
    ("std::time::SystemTime", "a clock"),
    ("std::time::UNIX_EPOCH", "a clock"),
    ("chrono::Local", "a clock"),
    ("Utc::now", "a clock"),
    ("std::thread", "threads"),
    ("std::sync::mpsc", "channels between threads"),
    ("std::fs", "files"),
    ("std::net", "sockets"),
    ("std::os", "the operating system"),
    ("std::process", "processes"),
    ("std::env", "the environment"),
    ("std::io::stdin", "the terminal"),
    ("std::io::stdout", "the terminal"),
    ("std::io::stderr", "the terminal"),
    ("io::stdin", "the terminal"),
    ("io::stdout", "the terminal"),
    ("io::stderr", "the terminal"),
    ("std::collections::HashMap", "an order that differs from run to run"),
    ("std::collections::HashSet", "an order that differs from run to run"),
    ("std::collections::hash_map", "an order that differs from run to run"),
    ("std::collections::hash_set", "an order that differs from run to run"),
    ("std::hash::RandomState", "an order that differs from run to run"),
    ("imbl::HashMap", "an order that differs from run to run"),
    ("imbl::HashSet", "an order that differs from run to run"),
];

const COLUMNS: usize = 100;
const LINES: usize = 500;
const WHY_LONG: &str = "Why this file is long:";

#[test]
fn the_core_is_deterministic() {
    let files = sources(&["src", "bin"]);
    assert!(files.len() > 10, "the test must find the sources, found {files:?}");
    let broken: Vec<String> =
        files.iter().flat_map(|(name, text)| violations(name, text)).collect();
    assert!(broken.is_empty(), "the layering is broken:\n{}", broken.join("\n"));
}

/// Code that may enable a known bug.
const ENABLES_BUGS: &[&str] = &[
    "src/base/types/known_bugs",
    "src/lab/sim/",
    "src/commands/kvctl/sim/",
    "src/learn/stepper/",
    ONLY_WITH_MUSEUM,
];

/// The only file that enables a bug in a real node. It needs the feature `museum`.
const ONLY_WITH_MUSEUM: &str = "src/server/node/known_bug.rs";

/// Code that may test whether a bug is enabled.
const HONOUR_BUGS: &[&str] = &[
    "src/server/grpc/watch/",
    "src/consensus/",
    "src/store/storage/",
    "src/store/replica/",
    "src/store/kv/",
];

#[test]
fn no_node_can_be_given_a_bug() {
    let files = sources(&["src", "bin"]);
    let broken: Vec<String> = files.iter().flat_map(|(name, text)| bugs(name, text)).collect();
    assert!(broken.is_empty(), "bugs where none may be:\n{}", broken.join("\n"));
    let honoured = |(name, text): &(String, String)| {
        HONOUR_BUGS.iter().any(|module| name.starts_with(module)) && text.contains("is(Bug::")
    };
    assert!(files.iter().any(honoured), "the test must find the lines that honour bugs");
    let of = |wanted: &str| files.iter().find(|(name, _)| name == wanted).unwrap().1.as_str();
    let guarded = "#[cfg(feature = \"museum\")]\nmod known_bug;";
    assert!(of("src/server/node/lib.rs").contains(guarded) && !of(ONLY_WITH_MUSEUM).is_empty());
    for manifest in ["Cargo.toml", "src/server/node/Cargo.toml"] {
        let manifest: toml::Table = fs::read_to_string(manifest).unwrap().parse().unwrap();
        for (name, enables) in manifest["features"].as_table().unwrap() {
            assert!(name == "museum" || !enables.to_string().contains("museum"), "{name}");
        }
    }
}

/// Places that name a bug and must not.
fn bugs(name: &str, text: &str) -> Vec<String> {
    let is_test = name.contains("/tests/") || name.ends_with("/tests.rs");
    if is_test || ENABLES_BUGS.iter().any(|module| name.starts_with(module)) {
        return Vec::new();
    }
    let honours = HONOUR_BUGS.iter().any(|module| name.starts_with(module));
    static QUESTION: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?-u)\b(is|has_bug)\(\w*Bug::").unwrap());
    let is_wrong = |line: &&str| {
        let code = line.split("//").next().unwrap_or_default();
        let asked = if honours { QUESTION.find_iter(code).count() } else { 0 };
        let named = code.matches("Bug::").count() - code.matches("EnabledBug::").count();
        code.contains("EnabledBug::with") || named > asked
    };
    let lines =
        text.lines().enumerate().filter(|(_, line)| line.contains("Bug::") && is_wrong(line));
    lines.map(|(at, line)| format!("{name}:{}: {}", at + 1, line.trim())).collect()
}

#[test]
fn files_and_lines_keep_their_size() {
    let files = sources(&["src", "bin", "tests", "benches", "build.rs"]);
    let broken: Vec<String> = files.iter().flat_map(|(name, text)| sizes(name, text)).collect();
    assert!(broken.is_empty(), "too long:\n{}", broken.join("\n"));
}

/// Every Rust file under `roots` except generated ones, as its path in the package and its text.
fn sources(roots: &[&str]) -> Vec<(String, String)> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut waiting: Vec<PathBuf> = roots.iter().map(|root| package.join(root)).collect();
    let mut files = Vec::new();
    while let Some(path) = waiting.pop() {
        if path.ends_with("schema/compiled") {
            continue;
        }
        if path.is_dir() {
            let entries = fs::read_dir(&path).unwrap_or_else(|e| panic!("{path:?}: {e}"));
            waiting.extend(entries.map(|entry| entry.expect("a directory's entry").path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{path:?}: {e}"));
            let name = path.strip_prefix(package).expect("it was found below");
            files.push((name.to_str().expect("our names are UTF-8").to_owned(), text));
        }
    }
    files.sort();
    files
}

/// Returns the crate and module path of a file: `src/store/kv/auth/mod.rs` is `[kv, auth]`.
fn module_of(name: &str) -> Vec<String> {
    let inside = name.strip_prefix("src/").unwrap_or(name).trim_end_matches(".rs");
    let parts = inside.trim_end_matches("/mod").trim_end_matches("/lib").split('/');
    // Raft's directory is both the crate `consensus` and its module `raft`.
    let is_group = |part: &str| GROUPS.contains(&part) && !inside.starts_with("consensus/raft");
    let parts = parts.enumerate().filter(|(at, part)| *at > 0 || !is_group(part));
    parts.map(|(_, part)| part.to_owned()).collect()
}

/// Returns the paths that a file must not use.
fn violations(name: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let is_in = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    if is_in(DETERMINISTIC) && !is_in(USES_THE_SYSTEM) && !name.ends_with("/build.rs") {
        let references = references(&module_of(name)[1..], text);
        found.extend(references.iter().filter_map(|Reference { line, path }| {
            let (directory, parts) = POLLS_FUTURES;
            let is_part = |part: &&str| path.starts_with(&["futures", part].map(String::from));
            if name.starts_with(directory) && parts.iter().any(is_part) {
                return None;
            }
            let why = forbidden(path)?;
            Some(format!("{name}:{line}: deterministic code uses {why}: `{}`", path.join("::")))
        }));
    }
    found
}

fn forbidden(path: &[String]) -> Option<&'static str> {
    FORBIDDEN.iter().find_map(|(rule, why)| {
        let rule: Vec<&str> = rule.split("::").collect();
        let named = path.iter().zip(&rule).all(|(a, b)| a == b) && path.len() >= rule.len();
        // `use std::time;` and `use std::time::*` bring in the clock under another name. `std::io`
        // alone is mostly its error type, so what else it holds is listed by its short name too.
        if *path == ["std", "io"] {
            return None;
        }
        let whole = path.strip_suffix(&["*".to_owned()]).unwrap_or(path);
        let contains = whole.len() < rule.len() && whole.iter().zip(&rule).all(|(a, b)| a == b);
        (named || contains).then_some(*why)
    })
}

/// Lines and files that are too long.
fn sizes(name: &str, text: &str) -> Vec<String> {
    let mut broken: Vec<String> = text
        .lines()
        .enumerate()
        .filter(|(_, line)| line.chars().count() > COLUMNS)
        .map(|(number, _)| format!("{name}:{}: longer than {COLUMNS} columns", number + 1))
        .collect();
    let lines = text.lines().count();
    if lines > LINES && !text.lines().take(10).any(|line| line.contains(WHY_LONG)) {
        broken.push(format!("{name}: {lines} lines and no reason (`{WHY_LONG} …`)"));
    }
    broken
}

/// Shows that the checks above can fail.
mod the_test_itself {
    use super::*;

    fn is_refused(name: &str, text: &str) -> bool {
        !violations(name, text).is_empty()
    }

    #[test]
    fn comments_and_strings_are_allowed() {
        for text in [
            "// use std::fs;\n/* std::net */",
            r####"const A: &str = "std::fs"; const B: &str = r#""std::net"#;"####,
            "let c = '\"'; let d = b'\\''; fn f<'a>(x: &'a str) {} // \" std::fs",
            "use std::time::Duration; let t = x.tokio; let rand = rand + 1;",
            "use std::collections::{BTreeMap, VecDeque}; use std::io;",
        ] {
            assert_eq!(violations("src/store/kv/command.rs", text), Vec::<String>::new(), "{text}");
        }
        assert!(!is_refused("bin/kvctl.rs", "fn main() { kvraft_kvctl::main() }"));
        assert!(!is_refused("src/lib.rs", "pub mod node;"));
    }

    #[test]
    fn deterministic_code_cannot_use_the_system() {
        for text in [
            "use tokio::sync::mpsc;",
            "use std::{fmt, time::{Duration, Instant}};",
            "let now = std::time::SystemTime::now();",
            "use std::time; let now = time::Instant::now();",
            "use std::time::*;",
            "use std::*;",
            "use std::time::{self, Duration};",
            "use std::collections::HashMap;",
            "use std::collections::*;",
            "use std::collections as c;",
            "fn f(m: &std::collections::HashSet<u8>) {}",
            "::std::thread::spawn(f);",
            "use std::{thread as t, fmt};",
            "let x: u64 = rand::random();",
            "use std::os::unix::net::UnixStream;",
            "use std::io; fn f() { io::stdout().flush() }",
        ] {
            for module in ["consensus/raft", "lab/checker", "lab/sim", "store/kv", "store/storage"]
            {
                assert!(is_refused(&format!("src/{module}/mod.rs"), text), "{module}: {text}");
            }
            assert!(!is_refused("src/server/node/lib.rs", text), "the shell may: {text}");
            assert!(
                !is_refused(&format!("{}.rs", USES_THE_SYSTEM[0]), text),
                "the real disk may: {text}"
            );
        }
    }

    #[test]
    fn bugs_are_chosen_in_few_places_and_honoured_in_few_more() {
        let honest = "if self.is(Bug::CommitOldTerm) {}\n// EnabledBug::with(Bug::NoSessions)";
        let chosen = "let bugs = EnabledBug::with(bug);";
        assert!(bugs("src/consensus/raft/safety.rs", honest).is_empty());
        assert_eq!(bugs("src/consensus/raft/safety.rs", "let b = Bug::NoSessions;").len(), 1);
        assert_eq!(bugs("src/store/replica/mod.rs", chosen).len(), 1);
        assert_eq!(bugs("src/server/node/run.rs", honest).len(), 1, "a node honours none");
        assert_eq!(bugs("bin/kvnode.rs", chosen).len(), 1);
        assert!(bugs("src/lab/sim/steering.rs", chosen).is_empty());
        assert!(bugs("src/store/kv/tests/version.rs", chosen).is_empty());
    }

    #[test]
    fn the_place_of_a_violation_is_named() {
        let broken =
            violations("src/api/chaos/link/mod.rs", "//! Prose.\n\nuse std::fmt;\nuse std::fs;\n");
        assert_eq!(
            broken,
            ["src/api/chaos/link/mod.rs:4: deterministic code uses files: `std::fs`"]
        );
    }

    #[test]
    fn long_lines_and_long_files_are_seen() {
        assert!(sizes("a.rs", &"ä".repeat(100)).is_empty(), "columns, not bytes");
        assert!(!sizes("a.rs", &"x".repeat(101)).is_empty());
        let long = "x\n".repeat(501);
        assert!(!sizes("a.rs", &long).is_empty());
        assert!(sizes("a.rs", &format!("//! {WHY_LONG} one table.\n{long}")).is_empty());
        assert!(!sizes("a.rs", &format!("{long}// {WHY_LONG} said too late\n")).is_empty());
    }
}
