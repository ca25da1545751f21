//! Commands cannot tell the engines apart: they may ask only what an engine supports.

use super::scan::references;
use super::{module_of, sources};

/// The items of `engine` that commands may name.
const OPEN_ITEMS: &[&str] =
    &["Engine", "EngineSettings", "Feature", "Unsupported", "of", "of_status"];

/// The client of either engine, the files of a cluster of etcd, and the probe of an endpoint.
const HIDDEN_PATHS: &[[&str; 2]] = &[
    ["kvraft_supervisor", "store_client"],
    ["kvraft_config", "etcd"],
    ["kvraft_etcd_client", "is_etcd"],
];

/// Returns the lines of a command's file that name something hidden.
fn lines_that_ask(name: &str, text: &str) -> Vec<usize> {
    let is_hidden = |path: &[String]| {
        let mut inside = path.iter().skip_while(|segment| *segment == "kvraft_supervisor");
        let is_in_engine = inside.next().is_some_and(|module| module == "engine");
        is_in_engine && inside.next().is_some_and(|item| !OPEN_ITEMS.contains(&item.as_str()))
            || HIDDEN_PATHS.iter().any(|hidden| path.iter().take(2).eq(hidden))
    };
    let references = references(&module_of(name)[1..], text).into_iter();
    references.filter(|found| is_hidden(&found.path)).map(|found| found.line).collect()
}

#[test]
fn commands_cannot_ask_for_the_engine() {
    for (name, text) in sources(&["src/commands"]) {
        assert_eq!(lines_that_ask(&name, &text), [0; 0], "{name}: ask the handle instead");
    }
}

#[test]
fn a_question_for_the_engine_is_found() {
    let asks = |text| !lines_that_ask("src/commands/cli/bench.rs", text).is_empty();
    assert!(asks("use kvraft_supervisor::engine::{Feature, Driver};"));
    assert!(asks("let driver = engine::driver_of(path);"));
    assert!(asks("use kvraft_supervisor::store_client::StoreClient;"));
    assert!(!asks("use kvraft_supervisor::engine::{self, Feature};"));
}
