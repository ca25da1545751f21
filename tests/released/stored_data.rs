//! Stored data: a cluster directory and a backup of the released version must open without loss.

use std::process::Command;

use serde_json::Value;

use crate::kvctl_home::Home;
use crate::{fixture, fixture_path};

/// Removes the responding node from a fixture's response.
fn answer(mut json: Value) -> Value {
    if let Some(fields) = json.as_object_mut() {
        fields.remove("node");
    }
    json
}

/// Compares the keys, history and leases of the cluster `name` with the fixtures.
fn assert_released_data(home: &Home, name: &str) {
    let exported = home.ok(&["--name", name, "export"]);
    let expected = fixture("expected.jsonl");
    assert_eq!(exported.lines().count(), expected.lines().count());
    for (exported, expected) in exported.lines().zip(expected.lines()) {
        assert_eq!(exported, expected);
    }
    for (arguments, file) in [
        (&["get", "greeting"][..], "greeting.json"),
        (&["get", "greeting", "--rev", "403"], "greeting-at-403.json"),
        (&["lease", "list"], "leases.json"),
    ] {
        let got = home.json(&[&["--name", name], arguments].concat());
        let expected = answer(serde_json::from_str(&fixture(file)).unwrap());
        for (field, expected) in expected.as_object().unwrap() {
            assert_eq!(&got[field], expected, "{arguments:?}: {field}");
        }
    }
    home.ok(&["--name", name, "put", "greeting", "written by a later version"]);
    assert_eq!(home.ok(&["--name", name, "get", "greeting"]), "written by a later version\n");
}

#[test]
fn a_released_cluster_starts_with_all_its_data() {
    let home = Home::new();
    let unpacked = Command::new("tar")
        .args(["--extract", "--xz", "--file", &fixture_path("cluster.tar.xz"), "--directory"])
        .arg(home.path())
        .status();
    assert!(unpacked.is_ok_and(|status| status.success()), "tar and xz must be installed");
    home.ok(&["--name", "released", "cluster", "up"]);
    assert_released_data(&home, "released");
    let members = home.ok(&["--name", "released", "member", "list", "-o", "name"]);
    assert_eq!(members, "2\n3\n4\n");
    // The current programs must also read the files after they have written to them.
    home.ok(&["--name", "released", "cluster", "restart"]);
    assert!(home.ok(&["--name", "released", "get", "greeting"]).starts_with("written by"));
}

#[test]
fn a_released_backup_is_restored() {
    let home = Home::new();
    let file = fixture_path("saved.snap");
    home.ok(&["snapshot", "restore", &file, "--name", "copy", "-n", "3"]);
    assert_released_data(&home, "copy");
}
