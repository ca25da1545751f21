//! Dependencies point downward, between crates and between the modules of a crate.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::scan::references;
use super::{module_of, sources};

/// Number of crates whose table still fits on a screen.
const MAX_CRATES: usize = 30;

/// Returns the name and the directory of each crate, in the order of the docs.
fn documented_crates() -> Vec<(String, String)> {
    let docs = fs::read_to_string("docs/architecture.md").unwrap();
    let table = docs.split("\n## ").find(|section| section.starts_with("Crates")).unwrap();
    let row = regex::Regex::new(r"\| \[`([a-z-]+)`\]\(\.\./(src/[a-z/-]+)\) \|").unwrap();
    row.captures_iter(table).map(|found| (found[1].to_owned(), found[2].to_owned())).collect()
}

#[test]
fn a_crate_depends_only_on_those_that_the_docs_list_after_it() {
    let crates = documented_crates();
    let row = |name: &str| crates.iter().position(|(listed, _)| listed == name).expect(name);
    let workspace: toml::Table = fs::read_to_string("Cargo.toml").unwrap().parse().unwrap();
    for (package, entry) in workspace["workspace"]["dependencies"].as_table().unwrap() {
        let Some(name) = package.strip_prefix("kvraft-") else { continue };
        let directory = entry["path"].as_str().unwrap();
        if directory.starts_with("tests/") {
            continue;
        }
        assert_eq!(crates[row(name)].1, directory);
        for needed in needed_by(name, &crates) {
            assert!(row(name) < row(&needed), "{name} depends on {needed}");
        }
    }
    assert!(crates.len() <= MAX_CRATES, "add a part to a crate instead of another crate");
}

/// Returns the crates that `name` needs directly, except for its tests.
fn needed_by(name: &str, crates: &[(String, String)]) -> BTreeSet<String> {
    let (_, directory) = crates.iter().find(|(listed, _)| listed == name).expect(name);
    let manifest = fs::read_to_string(format!("{directory}/Cargo.toml")).unwrap();
    let of_product = manifest.split("[dev-dependencies]").next().unwrap();
    let direct = of_product.lines().filter_map(|line| line.strip_prefix("kvraft-"));
    direct.map(|line| line.split(['.', ' ']).next().unwrap().to_owned()).collect()
}

#[test]
fn only_the_programs_wait_for_the_node() {
    let crates = documented_crates();
    let users = crates.iter().filter(|(name, _)| needed_by(name, &crates).contains("node"));
    assert_eq!(Vec::from_iter(users.map(|(name, _)| name)), ["etcd-member"]);
}

#[test]
fn an_edit_of_raft_rebuilds_only_the_crates_that_run_it() {
    let crates = documented_crates();
    let mut rebuilt = vec!["consensus"];
    for (name, _) in crates.iter().rev() {
        if needed_by(name, &crates).iter().any(|needed| rebuilt.contains(&needed.as_str())) {
            rebuilt.push(name);
        }
    }
    assert_eq!(rebuilt, ["consensus", "node", "etcd-member", "sim", "learn", "kvctl"]);
}

/// With the order of the crates, this means that no two groups depend on each other.
#[test]
fn the_docs_list_the_crates_of_a_group_together() {
    let crates = documented_crates();
    let mut groups: Vec<_> = crates.iter().map(|(_, path)| path.split('/').nth(1)).collect();
    groups.dedup();
    assert_eq!(groups.len(), BTreeSet::from_iter(&groups).len(), "{groups:?}");
}

/// Returns the modules that are on a cycle. The use of a parent's own items does not count.
fn modules_on_cycles(files: &[(String, String)]) -> Vec<String> {
    let mut paths = BTreeMap::<_, Vec<_>>::new();
    for (name, text) in files {
        let (module, code) = (module_of(name), text.split("\nmod tests {").next().unwrap());
        let absolute = references(&module[1..], code).into_iter().map(|it| match &*it.path[0] {
            "crate" => [&module[..1], &it.path[1..]].concat(),
            _ => [&module[..], &it.path].concat(),
        });
        paths.insert(module.clone(), absolute.collect());
    }
    let file_of =
        |path: &[String]| (1..=path.len()).rev().find_map(|end| paths.get_key_value(&path[..end]));
    // Follows one re-export from a submodule.
    let definition = |path: &Vec<String>| {
        let (module, named) = file_of(path)?;
        let same = named.iter().filter(|it| it.last() == path.get(module.len()));
        let mut files = same.filter_map(|it| Some(file_of(it)?.0));
        Some(files.find(|it| *it != module && it.starts_with(module)).unwrap_or(module))
    };
    let mut edges = BTreeSet::new();
    for (from, named) in &paths {
        // A path depends on the module that re-exports an item, and on the one that defines it.
        let exporters = named.iter().filter_map(|path| Some(file_of(path)?.0));
        let definitions = named.iter().filter_map(definition);
        let targets = exporters.chain(definitions).filter(|to| !from.starts_with(to));
        edges.extend(targets.map(|to| (from, to)));
    }
    loop {
        let (from, to): (BTreeSet<_>, BTreeSet<_>) = edges.iter().copied().unzip();
        if from == to {
            return from.iter().map(|module| module.join("/")).collect();
        }
        edges.retain(|(a, b)| to.contains(a) && from.contains(b));
    }
}

#[test]
fn only_the_chapters_of_simplex_import_each_other() {
    let exempt = ["src/consensus/simplex/", "/tests", "/retries.rs"];
    let mut files = sources(&["src"]);
    files.retain(|(name, _)| !exempt.iter().any(|it| name.contains(it)));
    assert_eq!(modules_on_cycles(&files), [""; 0]);
}

#[test]
fn a_cycle_is_found_however_it_is_written() {
    for text in ["use super::{c::C, a::{self, A}};", "fn f() { crate::a::f() }", "use crate::A;"] {
        let files = [("lib", "pub use a::A;"), ("a", "use crate::b::B;"), ("b", text)];
        let files = files.map(|(name, text)| (format!("src/store/kv/{name}.rs"), text.to_owned()));
        assert_eq!(modules_on_cycles(&files), ["kv/a", "kv/b"], "{text}");
    }
}

#[test]
fn a_cycle_through_a_re_export_is_found() {
    let files =
        [("a", "use crate::b::C;"), ("b/mod", "use crate::a::A; pub use c::C;"), ("b/c", "")];
    let files = files.map(|(name, text)| (format!("src/store/kv/{name}.rs"), text.to_owned()));
    assert_eq!(modules_on_cycles(&files), ["kv/a", "kv/b"]);
}
