//! Files of settings that a user edits while the cluster runs.

use super::file_accidents::shell;
use crate::support::TestCluster;

#[test]
fn a_typo_in_the_file_of_one_node_stops_no_command() {
    let cluster = TestCluster::local(3);
    shell(&cluster, "echo 'quota = = 1' >> default/nodes/2/node.toml");
    cluster.ok("put a 1");
    assert_eq!(cluster.ok("get a --node 2"), "1\n");
    cluster.ok("lease list");
    cluster.ok("node restart 2");
    cluster.ok("cluster wait --ready");
}

#[test]
fn an_edit_that_a_restart_does_not_apply_is_named() {
    let cluster = TestCluster::local(1);
    let edit = |script: &str| shell(&cluster, &format!("sed -i '{script}' default/cluster.toml"));
    edit("s/^keep_entries = .*/keep_entries = 7/");
    for command in [&["cluster", "restart"][..], &["node", "restart", "1"], &["cluster", "up"]] {
        let ended = cluster.run(command);
        let is_named = ended.err.contains("not applied: storage.keep_entries; ");
        assert!(ended.code == 0 && is_named, "{command:?}: {}", ended.err);
    }
    cluster.ok("cluster down");
    cluster.ok("cluster up");
    shell(&cluster, "grep -qx 'keep_entries = 7' default/nodes/1/node.toml");
    assert!(!cluster.run("cluster restart").err.contains("warning"));
    edit("s/^keep_entries/keep_entrys/");
    assert!(cluster.run("cluster restart").err.contains("keep_entrys"));
}
