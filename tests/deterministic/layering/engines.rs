//! Few files know which engine a cluster runs. The others ask its `Engine`.

use super::scan::words;
use super::sources;

/// Files that may name an engine, each with its reason.
const CHOOSERS: &[(&str, &str)] = &[
    ("src/cli/cluster/engine_options.rs", "reads --engine"),
    ("src/cli/connection.rs", "connects to whichever store answers"),
    ("src/cli/manager.rs", "manages whichever store answers"),
    ("src/cluster/console/node_client.rs", "connects to one node of either"),
    ("src/cluster/relay/errors.rs", "imitates the errors of either"),
    ("src/cluster/store-client/lib.rs", "sends requests to either"),
    ("src/cluster/store-client/probe.rs", "finds out which store answers"),
    ("src/cluster/supervisor/engine/choice.rs", "finds the engine of a directory"),
    ("src/lab/trial/foreign_etcd.rs", "tests an etcd without a supervisor"),
];

/// Files that define the engines, or use the same words for the format of a backup.
const OTHERS: &[&str] = &[
    "src/cli/snapshot/",
    "src/cluster/supervisor/engine/etcd.rs",
    "src/cluster/supervisor/engine/kvraft.rs",
    "src/cluster/supervisor/engine/mod.rs",
];

fn names_an_engine(text: &str) -> bool {
    let code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let may_match = code.contains("Etcd") || code.contains("Kvraft");
    may_match && words(code).iter().any(|(word, _)| word == "Etcd" || word == "Kvraft")
}

#[test]
fn only_a_few_files_name_an_engine() {
    let mut files = sources(&["src"]);
    files.retain(|(name, _)| !OTHERS.iter().any(|other| name.starts_with(other)));
    files.retain(|(name, text)| !name.contains("/tests") && names_an_engine(text));
    let found: Vec<_> = files.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(found, Vec::from_iter(CHOOSERS.iter().map(|(name, _)| *name)));
}
