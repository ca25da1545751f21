//! Dependencies point downward, between crates and between the modules of a crate.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::scan::references;
use super::{module_of, sources};

#[test]
fn a_crate_depends_only_on_those_that_the_docs_list_after_it() {
    let docs = fs::read_to_string("docs/architecture.md").unwrap();
    let row = |name: &str| docs.find(&format!("| [`{name}`](../src/{name}) |")).expect(name);
    for entry in fs::read_dir("src").unwrap().flatten() {
        let Ok(manifest) = fs::read_to_string(entry.path().join("Cargo.toml")) else { continue };
        let name = entry.file_name().into_string().unwrap();
        for line in manifest.lines().filter_map(|line| line.strip_prefix("kvraft-")) {
            assert!(row(&name) < row(line.split(['.', ' ']).next().unwrap()), "{name}: {line}");
        }
    }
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
        let targets = named.iter().filter_map(definition).filter(|to| !from.starts_with(to));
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
fn only_the_chapters_of_a_core_import_each_other() {
    let exempt = ["src/consensus/raft/", "src/simplex/", "src/exports/", "/tests", "/retries.rs"];
    let mut files = sources(&["src"]);
    files.retain(|(name, _)| !exempt.iter().any(|it| name.contains(it)));
    assert_eq!(modules_on_cycles(&files), [""; 0]);
}

#[test]
fn a_cycle_is_found_however_it_is_written() {
    for text in ["use super::{c::C, a::{self, A}};", "fn f() { crate::a::f() }", "use crate::A;"] {
        let files = [("lib", "pub use a::A;"), ("a", "use crate::b::B;"), ("b", text)];
        let files = files.map(|(name, text)| (format!("src/kv/{name}.rs"), text.to_owned()));
        assert_eq!(modules_on_cycles(&files), ["kv/a", "kv/b"], "{text}");
    }
}
