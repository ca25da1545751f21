//! A crate with several parts keeps them in layers, as if each were a crate.

use super::scan::references;
use super::{module_of, sources};

/// Stands for all modules of a crate that are not listed as its parts.
const REST: &str = "the rest";

/// The parts of each crate. A part uses only those after it.
const PARTS: &[(&str, &[&str])] = &[
    ("src/commands/kvctl", &[REST, "lessons_site", "recording", "manual"]),
    ("src/learn", &[REST, "course", "stepper"]),
    ("src/lab/trial", &["search", "suite", REST]),
    ("src/cluster/handle", &[REST, "doctor", "backup_file", "backup_cipher"]),
    (
        "src/cluster/supervisor",
        &[
            "relay",
            REST,
            "failure",
            "engine",
            "console",
            "diagnosis",
            "store_client",
            "monitoring",
            "kube_apiserver",
        ],
    ),
    ("src/server/node", &[REST, "peer"]),
    ("src/server/grpc", &[REST, "etcd_snapshot", "access"]),
    ("src/server/host", &[REST, "ca", "process", "discovery", "node_files", "observe"]),
    ("src/api/control", &[REST, "evidence"]),
    ("src/api/chaos", &["scenario", REST]),
    ("src/store/replica", &["hosts", "record", REST]),
    ("src/store/storage", &[REST, "codec"]),
    ("src/store/kv", &["protocol", REST]),
    ("src/base/types", &["limits", "known_bugs", REST]),
];

/// Returns the paths in a file that lead to a part above its own.
fn upward_paths(parts: &[&str], name: &str, text: &str) -> Vec<String> {
    let position = |part: &str| parts.iter().position(|listed| *listed == part);
    let layer = |module: &str| position(module).or(position(REST));
    let module = module_of(name);
    // The root of a crate declares and exports all parts.
    let Some(own) = module.get(1) else { return Vec::new() };
    // A macro is exported from the root, wherever it is defined.
    let paths = references(&module[1..], text).into_iter().map(|reference| reference.path);
    let inside = paths.filter(|path| path[0] == "crate" && path[1..] != ["report"]);
    inside.filter(|path| layer(&path[1]) < layer(own)).map(|path| path.join("::")).collect()
}

#[test]
fn a_part_uses_only_those_below_it() {
    for (directory, parts) in PARTS {
        let files = sources(&[directory]);
        for part in parts.iter().filter(|part| **part != REST) {
            let path = format!("{directory}/{part}");
            assert!(files.iter().any(|(name, _)| name.starts_with(&path)), "{path} is gone");
        }
        for (name, text) in &files {
            assert_eq!(upward_paths(parts, name, text), [""; 0], "{name}");
        }
    }
}

#[test]
fn a_path_to_a_higher_part_is_found() {
    let upward = |name: &str, text| {
        upward_paths(&["relay", REST, "engine"], &format!("src/cluster/supervisor/{name}"), text)
    };
    assert_eq!(upward("engine/mod.rs", "use super::Supervisor;"), ["crate::Supervisor"]);
    assert_eq!(upward("run.rs", "fn f() { crate::relay::run() }"), ["crate::relay::run"]);
    assert!(upward("relay/port.rs", "use crate::{engine::Engine, run::run};").is_empty());
}
