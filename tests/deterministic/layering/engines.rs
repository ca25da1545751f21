//! Commands cannot tell the engines apart, because `cli` does not depend on the crates that can.
//! The compiler enforces that. This test keeps the dependencies out, and covers the two ways that
//! are public in crates which `cli` needs for other reasons.

use std::fs;

use super::scan::references;
use super::{module_of, sources};

const HIDDEN_CRATES: &[&str] = &["kvraft-engine", "kvraft-store-client"];

/// The files of a cluster of etcd, and the probe of an endpoint.
const HIDDEN_PATHS: &[[&str; 2]] = &[["kvraft_config", "etcd"], ["kvraft_etcd_client", "is_etcd"]];

#[test]
fn commands_cannot_ask_for_the_engine() {
    for directory in ["src/commands/cli", "src/commands/kvctl"] {
        let manifest = fs::read_to_string(format!("{directory}/Cargo.toml")).unwrap();
        for name in HIDDEN_CRATES {
            assert!(!manifest.contains(name), "{directory} depends on {name}");
        }
    }
    for (name, text) in sources(&["src/commands/cli", "src/commands/kvctl"]) {
        for reference in references(&module_of(&name)[1..], &text) {
            let is_hidden = |path: &[&str; 2]| reference.path.iter().take(2).eq(path);
            let line = reference.line;
            assert!(!HIDDEN_PATHS.iter().any(is_hidden), "{name}:{line}: ask the handle instead");
        }
    }
}
