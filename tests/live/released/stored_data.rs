//! Stored data: the directories and backups of each release must open without loss.

use serde_json::Value;

use crate::released::{RELEASES, fixture, fixture_bytes, fixture_path};
use crate::support::http::HttpClient;
use crate::support::programs::{KVNODE, etcd_of};
use crate::support::{Background, Caller, Home, decode_output};

/// Removes the responding node from a fixture's response.
fn answer(mut json: Value) -> Value {
    if let Some(fields) = json.as_object_mut() {
        fields.remove("node");
    }
    json
}

fn assert_export(caller: &Caller, expected: &str) {
    assert_same_records(&caller.ok("export"), expected);
}

fn assert_same_records(exported: &str, expected: &str) {
    assert_eq!(exported.lines().count(), expected.lines().count());
    for (exported, expected) in exported.lines().zip(expected.lines()) {
        let mut exported: Value = serde_json::from_str(exported).unwrap();
        // The releases export only keys and values.
        let is_released = |name: &str| name.starts_with("key") || name.starts_with("value");
        exported.as_object_mut().unwrap().retain(|name, _| is_released(name));
        assert_eq!(exported, serde_json::from_str::<Value>(expected).unwrap());
    }
}

fn assert_writable(caller: &Caller, key: &str) {
    caller.ok(&["put", key, "written by a later version"]);
    assert_eq!(caller.ok(&["get", key]), "written by a later version\n");
}

/// Compares the keys, history and leases of a cluster with the fixtures.
fn assert_released_data(caller: &Caller, release: &str) {
    let answers = [
        ("get greeting", "greeting.json"),
        ("get greeting --rev 403", "greeting-at-403.json"),
        ("lease list", "leases.json"),
    ];
    let (export, answers) = match release {
        "5bed07a" => ("cluster.jsonl", &answers[..1]),
        "504835f" | "271d8ce" | "dcd5daf" | "73e5af1" => ("cluster.jsonl", &answers[..0]),
        "794f372" => ("cluster.jsonl.xz", &answers[..0]),
        _ => ("expected.jsonl", &answers[..]),
    };
    assert_export(caller, &fixture(release, export));
    for &(arguments, file) in answers {
        let got = caller.json(arguments);
        let expected = answer(serde_json::from_str(&fixture(release, file)).unwrap());
        for (field, expected) in expected.as_object().unwrap() {
            assert_eq!(&got[field], expected, "{arguments:?}: {field}");
        }
    }
    if release == "271d8ce" {
        assert_eq!(caller.ok("get greeting --rev=3103"), "hello\n");
        caller.fails(1, "get greeting --rev=3102", "compacted");
    }
    if release == "dcd5daf" {
        assert_eq!(caller.ok("get greeting --rev=502"), "hello\n");
        let usage = caller.json("du");
        let expected: Value = serde_json::from_str(&fixture(release, "du.json")).unwrap();
        for (field, expected) in expected.as_object().unwrap() {
            // The overhead of a key is not part of the promise.
            match field.as_str() {
                "stored_bytes" => assert!(usage[field].is_u64()),
                _ => assert_eq!(usage.get(field), Some(expected), "du: {field}"),
            }
        }
    }
    if release == "73e5af1" {
        assert_eq!(caller.ok("get greeting --rev=305"), "hello\n");
    }
    if release == "794f372" {
        assert_eq!(caller.ok("get greeting --rev=302"), "hello\n");
    }
    assert_writable(caller, "greeting");
}

fn unpack(release: &str, archive: &str) -> Home {
    let home = Home::new();
    let mut tar = home.in_directory(home.path()).tool("tar", "--extract --xz --file");
    let unpacked = tar.arg(fixture_path(release, archive)).status();
    assert!(unpacked.is_ok_and(|status| status.success()), "tar and xz must be installed");
    home
}

#[test]
#[ignore = "needs xz"]
fn a_released_cluster_starts_with_all_its_data() {
    for release in RELEASES {
        let home = unpack(release, "cluster.tar.xz");
        home.ok("--name released cluster up");
        assert_released_data(&home.with_options("--name released"), release);
        let members = home.ok("--name released member list -o name");
        let has_lost_a_member = ["030d7f8", "808c060"].contains(&release);
        assert_eq!(members, if has_lost_a_member { "2\n3\n4\n" } else { "1\n2\n3\n" });
        if release == "504835f" {
            assert_eq!(home.ok("--name=released get greeting --rev=102"), "hello\n");
        }
        if release == "271d8ce" {
            let up = "--name=released cluster up --timeouts=adaptive";
            home.fails(1, up, "running with fixed timeouts");
        }
        if release == "794f372" {
            let value = home.file("value");
            std::fs::write(&value, vec![b'x'; 2_500_000]).unwrap();
            let mut put = home.command("--name=released put another -");
            assert!(put.stdin(std::fs::File::open(value).unwrap()).status().unwrap().success());
        }
        // The current programs must also read the files after they have written to them.
        home.ok("--name released cluster restart");
        assert!(home.ok("--name released get greeting").starts_with("written by"));
    }
}

#[test]
#[ignore = "needs xz"]
fn a_released_cluster_keeps_its_settings() {
    ["73e5af1", "794f372"].into_iter().for_each(assert_released_settings);
}

fn assert_released_settings(release: &str) {
    let home = unpack(release, "cluster.tar.xz");
    let caller = home.with_options("--name=released");
    caller.ok("cluster up");
    let found = caller.json("config");
    let expected: Value = serde_json::from_str(&fixture(release, "config.json")).unwrap();
    for setting in expected["settings"].as_array().unwrap() {
        let mut all = found["settings"].as_array().unwrap().iter();
        let same = all.find(|it| it["key"] == setting["key"]);
        assert_eq!(same.map(|it| &it["value"]), Some(&setting["value"]), "{setting}");
    }
    let endpoints = caller.ok("env -o name");
    let gateway = HttpClient::at(endpoints.lines().next().unwrap().trim_start_matches("http://"));
    let error = gateway.send("POST", "/v3/kv/put", "{}").unwrap().body;
    assert_eq!(error.trim(), r#"{"code":3,"message":"etcdserver: key is not provided"}"#);
}

#[test]
fn a_released_table_gives_the_same_keys() {
    let home = Home::new();
    home.ok("cluster up -n 1");
    home.ok(&["import", &fixture_path("73e5af1", "settings.csv")]);
    let all = fixture("73e5af1", "cluster.jsonl");
    let expected = Vec::from_iter(all.lines().filter(|line| line.contains("\"shop/")));
    assert_export(&home, &expected.join("\n"));
}

#[test]
#[ignore = "needs xz"]
fn a_released_export_with_a_large_value_is_imported() {
    let home = Home::new();
    home.ok("cluster up -n 1 --set requests.max_request_bytes=4MiB");
    let (file, export) = (home.file("export.jsonl"), fixture("794f372", "cluster.jsonl.xz"));
    std::fs::write(&file, &export).unwrap();
    home.ok(&["import", &file]);
    assert_export(&home, &export);
}

fn assert_backup_is_restored(release: &str, name: &str) {
    let home = Home::new();
    let file = home.file("saved.snap");
    std::fs::write(&file, fixture_bytes(release, name)).unwrap();
    home.ok(&["snapshot", "restore", &file, "--keep-revisions", "--name", "copy", "-n", "3"]);
    assert_released_data(&home.with_options("--name copy"), release);
}

#[test]
fn a_released_backup_is_restored() {
    for release in RELEASES.into_iter().filter(|release| *release != "794f372") {
        assert_backup_is_restored(release, "saved.snap");
    }
}

#[test]
#[ignore = "needs xz"]
fn a_released_backup_with_a_large_value_is_restored() {
    assert_backup_is_restored("794f372", "saved.snap.xz");
}

fn as_user(home: &Home, name: &str) -> Caller {
    let caller = home.with_options("--name=users");
    caller.with_variable("KVRAFT_USER", format!("{name}:test-only-{name}"))
}

fn assert_rights_of_root_and_alice(home: &Home, expected: &str) {
    assert_export(&as_user(home, "root"), &fixture("808c060", expected));
    assert_writable(&as_user(home, "alice"), "app/greeting");
    as_user(home, "alice").fails(1, "get greeting", "permission denied");
    home.fails(1, "--name=users get greeting", "user name is empty");
    let mistaken = as_user(home, "root").with_variable("KVRAFT_USER", "root:wrong");
    mistaken.fails(1, "get greeting", "authentication failed");
}

#[test]
#[ignore = "needs xz"]
fn released_users_keep_their_passwords_and_rights() {
    let home = unpack("808c060", "users.tar.xz");
    home.ok("--name=users cluster up");
    assert_rights_of_root_and_alice(&home, "users.jsonl");
    let bob = as_user(&home, "bob");
    bob.ok("get greeting");
    bob.fails(1, "put greeting changed", "permission denied");
    bob.fails(1, "get app/greeting", "permission denied");
}

#[test]
fn a_released_encrypted_backup_is_restored_with_its_users() {
    let home = Home::new();
    let backup = fixture_path("808c060", "encrypted.snap");
    let file = home.file("secret");
    let restore = format!("snapshot restore '{backup}' --passphrase-file {file} --name=users -n 3");
    std::fs::write(&file, "wrong").unwrap();
    home.fails(1, &restore, "passphrase is wrong");
    std::fs::write(&file, "test-only-passphrase").unwrap();
    home.ok(&restore);
    assert_rights_of_root_and_alice(&home, "encrypted.jsonl");
}

#[test]
#[ignore = "needs xz"]
fn a_released_byzantine_cluster_starts_with_all_its_data() {
    let home = unpack("808c060", "byzantine.tar.xz");
    let caller = home.with_options("--name=byzantine");
    caller.ok("cluster up");
    assert_export(&caller, &fixture("808c060", "byzantine.jsonl"));
    assert_writable(&caller, "greeting");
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
    let first = endpoints.lines().next().unwrap();
    assert_writable(&home.with_options(&format!("--endpoints {first}")), "greeting");
}

/// Starts a release's etcd cluster and checks its data. Returns the command lines of its processes.
fn run_released_etcd(release: &str) -> String {
    let home = unpack(release, "etcd.tar.xz");
    // The data is that of etcd 3.5, which older versions refuse.
    let etcd = etcd_of("3.5");
    let file = home.path().join("etcd/etcd.toml");
    let settings = std::fs::read_to_string(&file).unwrap().replace("/usr/bin/etcd", &etcd);
    std::fs::write(file, settings).unwrap();
    // The data names its ports, which another test may hold outside a namespace.
    let script = r#"
        kvctl cluster up --timeout=2m >&2
        kvctl export
        kvctl put greeting later >&2
        grep -ahs kvraft-etcd /proc/[0-9]*/cmdline | tr '\0' ' ' >"$KVRAFT_HOME/.processes"
    "#;
    let exported = home.in_namespace(script).env("KVRAFT_NAME", "etcd").output().unwrap();
    let exported = decode_output(exported);
    assert_eq!(exported.code, 0, "{}", exported.err);
    assert_same_records(&exported.out, &fixture(release, "etcd.jsonl"));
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
        let data = home.file(&format!("{name}/data"));
        let run = format!("run --peers 127.0.0.1:23980 --insecure --data {data}");
        let _node = Background::start(home.tool(KVNODE, &run));
        let caller = home.with_options("--endpoints=127.0.0.1:23979");
        caller.eventually_ok("export");
        assert_export(&caller, &fixture(release, &format!("{name}.jsonl")));
        assert_writable(&caller, "greeting");
    }
}
