//! Files of settings that a user edits while the cluster runs.

use super::file_accidents::shell;
use crate::support::kvctl_home::Home;

#[test]
fn a_typo_in_the_file_of_one_node_stops_no_command() {
    let home = Home::with(3);
    shell(&home, "echo 'quota = = 1' >> default/nodes/2/node.toml");
    home.ok(&["put", "a", "1"]);
    assert_eq!(home.ok(&["get", "a", "--node", "2"]), "1\n");
    home.ok(&["lease", "list"]);
    home.ok(&["node", "restart", "2"]);
    home.ok(&["cluster", "wait", "--ready"]);
}

#[test]
fn an_edit_that_a_restart_does_not_apply_is_named() {
    let home = Home::with(1);
    let edit = |script: &str| shell(&home, &format!("sed -i '{script}' default/cluster.toml"));
    edit("s/^keep_entries = .*/keep_entries = 7/");
    for command in [&["cluster", "restart"][..], &["node", "restart", "1"], &["cluster", "up"]] {
        let ended = home.run(command);
        let is_named = ended.err.contains("not applied: storage.keep_entries; ");
        assert!(ended.code == 0 && is_named, "{command:?}: {}", ended.err);
    }
    home.ok(&["cluster", "down"]);
    home.ok(&["cluster", "up"]);
    shell(&home, "grep -qx 'keep_entries = 7' default/nodes/1/node.toml");
    assert!(!home.run(&["cluster", "restart"]).err.contains("warning"));
    edit("s/^keep_entries/keep_entrys/");
    assert!(home.run(&["cluster", "restart"]).err.contains("keep_entrys"));
}
