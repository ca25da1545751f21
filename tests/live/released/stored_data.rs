//! Stored data: the directories and backups of each release must open without loss.

use std::process::{Command, Stdio};

use serde_json::Value;

use crate::released::{RELEASES, fixture, fixture_path};
use crate::support::wait::wait_until;
use crate::support::{Home, decode_output};

/// Removes the responding node from a fixture's response.
fn answer(mut json: Value) -> Value {
    if let Some(fields) = json.as_object_mut() {
        fields.remove("node");
    }
    json
}

fn assert_export(home: &Home, options: &[&str], expected: &str) {
    let exported = home.ok(&[options, &["export"]].concat());
    assert_eq!(exported.lines().count(), expected.lines().count());
    for (exported, expected) in exported.lines().zip(expected.lines()) {
        assert_eq!(exported, expected);
    }
}

fn assert_writable(home: &Home, options: &[&str], key: &str) {
    home.ok(&[options, &["put", key, "written by a later version"]].concat());
    assert_eq!(home.ok(&[options, &["get", key]].concat()), "written by a later version\n");
}

/// Compares the keys, history and leases of the cluster `name` with the fixtures.
fn assert_released_data(home: &Home, release: &str, name: &str) {
    let answers = [
        (&["get", "greeting"][..], "greeting.json"),
        (&["get", "greeting", "--rev", "403"], "greeting-at-403.json"),
        (&["lease", "list"], "leases.json"),
    ];
    let (export, answers) = match release {
        "5bed07a" => ("cluster.jsonl", &answers[..1]),
        "504835f" | "271d8ce" => ("cluster.jsonl", &answers[..0]),
        _ => ("expected.jsonl", &answers[..]),
    };
    assert_export(home, &["--name", name], &fixture(release, export));
    for &(arguments, file) in answers {
        let got = home.json(&[&["--name", name], arguments].concat());
        let expected = answer(serde_json::from_str(&fixture(release, file)).unwrap());
        for (field, expected) in expected.as_object().unwrap() {
            assert_eq!(&got[field], expected, "{arguments:?}: {field}");
        }
    }
    if release == "271d8ce" {
        assert_eq!(home.ok(&["--name", name, "get", "greeting", "--rev=3103"]), "hello\n");
        let error = home.fails(1, &["--name", name, "get", "greeting", "--rev=3102"]);
        assert!(error.contains("compacted"), "{error}");
    }
    assert_writable(home, &["--name", name], "greeting");
}

fn unpack(release: &str, archive: &str) -> Home {
    let home = Home::new();
    let unpacked = Command::new("tar")
        .args(["--extract", "--xz", "--file", &fixture_path(release, archive), "--directory"])
        .arg(home.path())
        .status();
    assert!(unpacked.is_ok_and(|status| status.success()), "tar and xz must be installed");
    home
}

#[test]
#[ignore = "needs xz"]
fn a_released_cluster_starts_with_all_its_data() {
    for release in RELEASES {
        let home = unpack(release, "cluster.tar.xz");
        home.ok("--name released cluster up");
        assert_released_data(&home, release, "released");
        let members = home.ok("--name released member list -o name");
        let has_lost_a_member = ["030d7f8", "808c060"].contains(&release);
        assert_eq!(members, if has_lost_a_member { "2\n3\n4\n" } else { "1\n2\n3\n" });
        if release == "504835f" {
            assert_eq!(home.ok("--name=released get greeting --rev=102"), "hello\n");
        }
        if release == "271d8ce" {
            let error = home.fails(1, "--name=released cluster up --timeouts=adaptive");
            assert!(error.contains("running with fixed timeouts"), "{error}");
        }
        // The current programs must also read the files after they have written to them.
        home.ok("--name released cluster restart");
        assert!(home.ok("--name released get greeting").starts_with("written by"));
    }
}

#[test]
fn a_released_backup_is_restored() {
    for release in RELEASES {
        let home = Home::new();
        let file = fixture_path(release, "saved.snap");
        home.ok(&["snapshot", "restore", &file, "--name", "copy", "-n", "3"]);
        assert_released_data(&home, release, "copy");
    }
}

const ROOT: &str = "--user=root:test-only-root";
const ALICE: &str = "--user=alice:test-only-alice";
const BOB: &str = "--user=bob:test-only-bob";

fn assert_refused(home: &Home, arguments: &[&str], reason: &str) {
    let ended = home.run(&[&["--name=users"], arguments].concat());
    assert!(ended.code != 0 && ended.err.contains(reason), "{arguments:?}: {}", ended.err);
}

fn assert_rights_of_root_and_alice(home: &Home, expected: &str) {
    assert_export(home, &["--name=users", ROOT], &fixture("808c060", expected));
    assert_writable(home, &["--name=users", ALICE], "app/greeting");
    assert_refused(home, &[ALICE, "get", "greeting"], "permission denied");
    assert_refused(home, &["get", "greeting"], "user name is empty");
    assert_refused(home, &["--user=root:wrong", "get", "greeting"], "authentication failed");
}

#[test]
#[ignore = "needs xz"]
fn released_users_keep_their_passwords_and_rights() {
    let home = unpack("808c060", "users.tar.xz");
    home.ok("--name=users cluster up");
    assert_rights_of_root_and_alice(&home, "users.jsonl");
    home.ok(&["--name=users", BOB, "get", "greeting"]);
    assert_refused(&home, &[BOB, "put", "greeting", "changed"], "permission denied");
    assert_refused(&home, &[BOB, "get", "app/greeting"], "permission denied");
}

#[test]
fn a_released_encrypted_backup_is_restored_with_its_users() {
    let home = Home::new();
    let (backup, file) = (fixture_path("808c060", "encrypted.snap"), home.path().join("secret"));
    let restore = ["snapshot", "restore", &backup, "--passphrase-file", file.to_str().unwrap()];
    std::fs::write(&file, "wrong").unwrap();
    assert_refused(&home, &restore, "passphrase is wrong");
    std::fs::write(&file, "test-only-passphrase").unwrap();
    home.ok(&[&restore[..], &["--name=users", "-n", "3"]].concat());
    assert_rights_of_root_and_alice(&home, "encrypted.jsonl");
}

#[test]
#[ignore = "needs xz"]
fn a_released_byzantine_cluster_starts_with_all_its_data() {
    let home = unpack("808c060", "byzantine.tar.xz");
    home.ok("--name=byzantine cluster up");
    assert_export(&home, &["--name=byzantine"], &fixture("808c060", "byzantine.jsonl"));
    assert_writable(&home, &["--name=byzantine"], "greeting");
}

#[test]
#[ignore = "needs xz"]
fn a_released_named_client_keeps_its_ports() {
    let home = unpack("5bed07a", "cluster.tar.xz");
    home.ok("--name=released cluster up");
    let endpoints = home.ok("--name=released env --client=worker-a -o name");
    let events = home.ok("--name=released cluster events");
    for released in fixture("5bed07a", "worker-a.txt").lines() {
        // The system may have given the port to another test.
        let is_taken = events.contains(&format!("{released} is taken"));
        assert!(endpoints.lines().any(|it| it == released) || is_taken, "{endpoints}");
    }
    assert_writable(&home, &["--endpoints", endpoints.lines().next().unwrap()], "greeting");
}

/// Starts a release's etcd cluster and checks its data. Returns the command lines of its processes.
fn run_released_etcd(release: &str) -> String {
    let home = unpack(release, "etcd.tar.xz");
    // The data is that of etcd 3.5, which older versions refuse.
    let etcd = std::env::var("NEWEST_ETCD").unwrap_or("etcd".into());
    let file = home.path().join("etcd/etcd.toml");
    let settings = std::fs::read_to_string(&file).unwrap().replace("/usr/bin/etcd", &etcd);
    std::fs::write(file, settings).unwrap();
    // The data names its ports, which another test may hold outside a namespace.
    let script = r#"
        "$1" cluster up --timeout=2m >&2
        "$1" export
        "$1" put greeting later >&2
        grep -ahs kvraft-etcd /proc/[0-9]*/cmdline | tr '\0' ' ' >"$KVRAFT_HOME/.processes"
    "#;
    let exported = in_namespace(&home, script, &[]).env("KVRAFT_NAME", "etcd").output().unwrap();
    let exported = decode_output(exported);
    assert_eq!(exported.code, 0, "{}", exported.err);
    assert_eq!(exported.out, fixture(release, "etcd.jsonl"));
    std::fs::read_to_string(home.path().join(".processes")).unwrap()
}

#[test]
#[ignore = "needs xz, namespaces and etcd 3.5"]
fn a_released_etcd_cluster_starts_with_all_its_data() {
    run_released_etcd("5bed07a");
}

#[test]
#[ignore = "needs xz, namespaces and etcd 3.5"]
fn a_released_member_of_etcd_keeps_its_own_flag() {
    let processes = run_released_etcd("504835f");
    let flagged: Vec<_> =
        processes.lines().filter(|line| line.contains("--snapshot-count=100")).collect();
    assert!(matches!(flagged[..], [line] if line.contains("--name=node2")), "{processes}");
}

#[test]
#[ignore = "needs xz"]
fn a_released_standalone_node_starts_with_all_its_data() {
    // The data of both names the same address, so they run one after the other.
    for (release, name) in [("808c060", "standalone"), ("5bed07a", "restored")] {
        let home = unpack(release, &format!("{name}.tar.xz"));
        let mut node = Command::new(env!("CARGO_BIN_EXE_kvnode"))
            .args(["run", "--peers", "127.0.0.1:23980", "--insecure", "--data"])
            .arg(home.path().join(name).join("data"))
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let endpoint = "--endpoints=127.0.0.1:23979";
        wait_until("the node does not serve", || home.run(&[endpoint, "export"]).code == 0);
        assert_export(&home, &[endpoint], &fixture(release, &format!("{name}.jsonl")));
        assert_writable(&home, &[endpoint], "greeting");
        node.kill().unwrap();
        node.wait().unwrap();
    }
}
