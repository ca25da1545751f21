//! Administration with kvctl: membership, leadership, backups, and recovery from a lost quorum.

use std::fs;

use crate::support::{Home, TestCluster};
use serde_json::Value;

/// Writes keys `k0` to `k<n>`.
fn fill(home: &Home, keys: u32) {
    let mut text = String::new();
    (0..keys).for_each(|i| text.push_str(&format!("{{\"key\":\"k{i}\",\"value\":\"v{i}\"}}\n")));
    let imported = home.run_with("import -", text.as_bytes());
    assert_eq!(imported.code, 0, "{}", imported.err);
}

#[test]
fn members_are_listed_and_invalid_admin_requests_are_refused() {
    let cluster = TestCluster::local(3);
    let listed = cluster.json("member list");
    let members = listed["members"].as_array().unwrap();
    assert_eq!(members.len(), 3);
    for member in members {
        assert_eq!((&member["role"], &member["standing"]), (&"voter".into(), &"member".into()));
        assert_eq!(
            (&member["state"], &member["retired_since_millis"]),
            (&"running".into(), &Value::Null)
        );
    }
    let leader = listed["leader"].to_string();
    assert!(cluster.ok("member list").contains("voter (leader)"));
    assert_eq!(cluster.ok("member list -o name"), "1\n2\n3\n");
    for (code, arguments, says) in [
        (2, &["member", "remove", "9"][..], "there is no node 9"),
        (2, &["member", "add", "--id", "9"], "there is no node 9"),
        (1, &["member", "add", "--id", "2", "--learner"], "has already been added"),
        (2, &["leader", "transfer", "9"], "there is no node 9"),
        (2, &["snapshot", "now", "--node", "9"], "there is no node 9"),
    ] {
        let err = cluster.fails(code, arguments);
        assert!(err.contains(says) && err.contains("next: "), "{arguments:?}: {err}");
    }
    // A member cannot be removed if the others would have no running majority.
    let down = if leader == "3" { "2" } else { "3" };
    cluster.ok(&["node", "stop", down]);
    let spared = if leader == "1" { "2" } else { "1" };
    let spared = if spared == down { "3" } else { spared };
    let err = cluster.fails(1, &["member", "remove", spared]);
    assert!(err.contains(&format!("start or remove node {down} first")), "{err}");
    for command in ["add", "promote", "remove"] {
        cluster.fails(2, &["member", command, "--timeout", "nothing"]);
    }
}

#[test]
fn membership_changes_persist_and_appear_in_the_events() {
    let cluster = TestCluster::local(3);
    fill(&cluster, 100);
    let added = cluster.json("member add");
    assert_eq!((&added["node"], &added["role"]), (&4.into(), &"voter".into()));
    assert!(cluster.ok("member add --learner").contains("node 5 added as a learner"));
    assert!(cluster.ok("member promote 5").starts_with("node 5 promoted to voter"));
    // Remove the current leader.
    let leader = cluster.json("member remove leader")["node"].to_string();
    let err = cluster.fails(2, &["node", "start", &leader]);
    assert!(err.contains(&format!("node {leader} was removed")), "{err}");
    let listed = cluster.json("member list");
    let members = listed["members"].as_array().unwrap();
    let role = |id: &str| members.iter().find(|it| it["node"].to_string().as_str() == id).unwrap();
    assert_eq!(role(&leader)["role"], "retired");
    assert_eq!(role("5")["role"], "voter");
    assert_eq!(cluster.ok("member list -o name").lines().count(), 4);
    cluster.ok(&["member", "remove", &leader, "--purge"]);
    assert!(!cluster.path().join("default/nodes").join(&leader).exists());
    // The membership survives a restart of the cluster.
    cluster.ok("cluster down");
    let err = cluster.fails(2, "cluster up -n 4");
    assert!(err.contains("exists with -n 3") && err.contains("kvctl member add"), "{err}");
    cluster.ok("cluster up");
    assert_eq!(cluster.ok("get k99 --node 5"), "v99\n");
    let leads = cluster.json("member list")["leader"].as_u64();
    let to = members
        .iter()
        .map(|it| it["node"].as_u64())
        .find(|node| *node != leads && node.is_some_and(|node| node.to_string() != leader));
    let to = to.flatten().unwrap();
    let handover = cluster.json(&["leader", "transfer", &to.to_string()]);
    assert_eq!((&handover["to"], handover["took_millis"].is_u64()), (&to.into(), true));
    let restarted = cluster.run("cluster restart");
    assert_eq!(restarted.code, 0, "{}", restarted.err);
    assert!(!restarted.err.contains("is still the leader"), "{}", restarted.err);
    let events = cluster.json("cluster events -n 200");
    let events = events["events"].as_array().unwrap();
    for kind in ["member-added", "member-promoted", "member-removed", "leadership-transferred"] {
        assert!(events.iter().any(|event| event["kind"] == kind), "{kind}: {events:?}");
    }
}

#[test]
fn a_backup_is_restored_as_a_separate_cluster() {
    let cluster = TestCluster::local(3);
    fill(&cluster, 500);
    let taken = cluster.json("snapshot now");
    assert_eq!(taken["taken"].as_array().unwrap().len(), 3);
    cluster.ok(&["put", "last", "acknowledged before the backup"]);
    let file = cluster.path().join("backup.snap");
    let file = file.to_str().unwrap();
    let saved = cluster.json(&["snapshot", "save", file]);
    assert_eq!(saved["bytes"], fs::metadata(file).unwrap().len());
    let beside = fs::read_dir(cluster.path()).unwrap().map(|it| it.unwrap().file_name());
    assert!(beside.filter(|name| name.to_string_lossy().ends_with(".tmp")).count() == 0);
    let err = cluster.fails(2, &["snapshot", "save", file]);
    assert!(err.contains("exists") && err.contains("--force"), "{err}");
    cluster.ok(&["snapshot", "save", file, "--force", "--node", "2"]);
    let inspected = cluster.json(&["snapshot", "inspect", file]);
    assert_eq!((&inspected["keys"], &inspected["revision"]), (&501.into(), &502.into()));

    let restored = cluster.json(&["snapshot", "restore", file, "--name", "new", "-n", "3"]);
    assert_eq!((&restored["started"], &restored["snapshot"]["keys"]), (&true.into(), &501.into()));
    assert_eq!(cluster.ok("--name new get last"), "acknowledged before the backup\n");
    cluster.ok("--name new put only here");
    cluster.fails(1, "get only");
    let id = |name: &str| cluster.json(&["--name", name, "cluster", "status"])["cluster"].clone();
    assert_ne!(id("new"), id("default"));
    assert!(cluster.ok("--name new member add").contains("node 4 added"));
    cluster.ok("--name new cluster down");
    cluster.ok("--name new cluster up");
    assert_eq!(cluster.ok("--name new scan --count-only"), "502\n");
    let err = cluster.fails(1, &["--name", "new", "snapshot", "restore", file]);
    assert!(err.contains("already") && err.contains("--name NEW"), "{err}");

    let mut bytes = fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(file, bytes).unwrap();
    let err = cluster.fails(1, &["--name", "third", "snapshot", "restore", file]);
    assert!(err.contains("backup.snap") && err.contains("at offset"), "{err}");
    assert!(!cluster.path().join("third").exists());
    cluster.fails(1, &["snapshot", "inspect", file]);
}

#[test]
fn a_lost_quorum_is_recovered_from_the_survivors() {
    let cluster = TestCluster::local(5);
    fill(&cluster, 200);
    let nodes = cluster.path().join("default/nodes");
    for lost in ["3", "4", "5"] {
        cluster.ok(&["node", "stop", lost]);
    }
    cluster.fails(3, "put k v --timeout 1s");
    let err = cluster.fails(1, "cluster recover --from 1,2 --dry-run");
    assert!(err.contains("take it down") && err.contains("kvctl cluster down"), "{err}");
    cluster.ok("cluster down");
    for lost in ["3", "4", "5"] {
        fs::remove_dir_all(nodes.join(lost)).unwrap();
    }
    let err = cluster.fails(2, "cluster recover --from 1,2");
    assert!(err.contains("no terminal to confirm") && err.contains("--yes"), "{err}");
    let planned = cluster.json("cluster recover --from 1,2 --dry-run");
    assert_eq!(
        (&planned["acknowledged_may_be_lost"], &planned["done"]),
        (&true.into(), &false.into())
    );
    assert_eq!(planned["missing"], Value::from(vec![3, 4, 5]));
    let output = cluster.ok("cluster recover --from 1,2 --yes");
    assert!(output.contains("LOST, if the missing nodes had them"), "{output}");
    assert!(output.contains("the changed files are backed up in"), "{output}");
    cluster.ok("cluster up");
    // The write with an unknown outcome may or may not have been applied.
    assert!(["200\n", "201\n"].contains(&&cluster.ok("scan --count-only")[..]));
    cluster.ok("put k v");
    for number in [6, 7] {
        assert_eq!(cluster.json("member add")["node"], number);
    }
    let members = cluster.ok("member list -o name");
    assert_eq!(members.lines().count(), 3, "{members}");
    cluster.ok("node kill leader");
    assert_eq!(cluster.ok("get k --timeout 20s"), "v\n");
    let events = cluster.ok("cluster events -o name -n 500");
    assert!(events.contains("cluster-recovered"), "{events}");
}

#[test]
fn a_bump_keeps_revisions_growing_across_a_recovery_and_a_restore() {
    let cluster = TestCluster::local(3);
    let run = |line: &str| cluster.run(&line.split(' ').collect::<Vec<_>>());
    let ok = |line: &str| cluster.ok(&line.split(' ').collect::<Vec<_>>());
    let (file, bump) =
        (cluster.path().join("backup.snap"), "--bump-revision 1000 --mark-compacted");
    ok("put k v");
    ok("get k --node 1");
    ok(&format!("snapshot save {}", file.display()));
    ok("cluster down");
    ok(&format!("cluster recover --from 1 --yes {bump}"));
    ok("cluster up");
    ok(&format!("snapshot restore {} --name new -n 1 {bump}", file.display()));
    for name in ["default", "new"] {
        assert_eq!(ok(&format!("get k --name {name}")), "v\n");
        assert!(cluster.json(&["put", "k", "w", "--name", name])["revision"].as_u64() > Some(1000));
        assert!(run(&format!("watch k --rev 3 --name {name}")).err.contains("compacted"));
    }
}
