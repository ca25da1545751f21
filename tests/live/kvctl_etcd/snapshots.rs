//! Restores of etcd's snapshots. `tests/data/README.md` lists the contents of the stored ones.

use std::fs;

use serde_json::{Value, json};

use super::engine::engine;
use super::process::BackgroundCommand;
use super::real_etcd::words;
use super::server::TestServer;
use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};

const OLD: &[u8] = include_bytes!("../../data/etcd-3.4.23.db");
const NEW: &[u8] = include_bytes!("../../data/etcd-3.5.30.db");
const PAGE_BYTES: usize = 4096;

fn without_checksum(snapshot: &[u8]) -> &[u8] {
    &snapshot[..snapshot.len() - 32]
}

/// Restores from standard input, and returns the messages.
fn restore(home: &Home, snapshot: &[u8], options: &str, code: i32) -> String {
    let output = home.run_with(&format!("snapshot restore - {options}"), snapshot);
    assert_eq!(output.code, code, "{}", output.err);
    output.err
}

/// Returns the first lines that a watch prints.
fn first_lines(watch: BackgroundCommand, count: usize) -> Vec<String> {
    (0..count).map(|_| watch.line()).collect()
}

#[test]
fn a_snapshot_of_etcd_keeps_its_history_leases_and_users() {
    for (snapshot, is_bare) in [(without_checksum(OLD), true), (NEW, false)] {
        let home = Home::new();
        let inspected = home.run_with("snapshot inspect - -o json", snapshot).out;
        let facts: Value = serde_json::from_str(&inspected).unwrap();
        let counts = ["revision", "compacted_revision", "keys", "leases", "users", "roles"];
        assert_eq!(counts.map(|name| facts[name].as_u64().unwrap()), [9, 5, 5, 1, 1, 2]);
        assert_eq!(restore(&home, snapshot, "-n 1", 0).contains("no checksum"), is_bare);
        // Both etcds were in term 2.
        assert!(home.json("cluster status")["term"].as_u64() > Some(2));
        let as_root = |line: &str| home.ok(&format!("{line} --user root:secret"));
        assert_eq!(as_root("get a --rev 5").trim(), "2");
        assert!(home.run("get a --rev 4 --user root:secret").err.contains("compacted"));
        assert!(home.run("get a --user root:wrong").err.contains("password"));
        as_root(&format!("lease revoke {}", as_root("lease list -o name").trim()));
        assert_eq!(as_root("scan --count-only").trim(), "4");
    }
}

#[test]
fn a_bad_snapshot_of_etcd_creates_nothing() {
    let (home, bare) = (Home::new(), without_checksum(NEW));
    let patched =
        |file: &[u8], at: usize, new: &[u8]| [&file[..at], new, &file[at + new.len()..]].concat();
    let root = bare[32];
    // The top page becomes a branch with one child.
    let with_child = |child: u8| {
        let branch =
            [[1, 0, 1, 0, 0, 0, 0, 0], [16, 0, 0, 0, 1, 0, 0, 0], [child, 0, 0, 0, 0, 0, 0, 0]];
        patched(bare, usize::from(root) * PAGE_BYTES + 8, branch.as_flattened())
    };
    let top = usize::from(root) * PAGE_BYTES;
    let hash = top + bare[top..].windows(7).position(|it| it == b"$2a$04$").unwrap();
    let standalone = format!("--data {}/data --host h1", home.path().display());
    for (snapshot, reason) in [
        (NEW[..100].to_vec(), "cut off"),
        (NEW[..3 * PAGE_BYTES].to_vec(), "cut off"),
        (NEW[..NEW.len() - 1].to_vec(), "cut off"),
        (patched(NEW, top + 100, b"damage"), "SHA-256"),
        (patched(bare, 40, b"damage"), "the header at byte 0"),
        (patched(bare, top + 10, &[2]), "is damaged"),
        (with_child(root), "twice"),
        (with_child(200), "outside its data"),
        (patched(bare, hash, b"$2a$31$"), "the user `root`: the password has the bcrypt cost 31"),
    ] {
        for options in ["-n 1", &standalone] {
            let message = restore(&home, &snapshot, options, 1);
            assert!(message.contains(reason), "{reason}: {message}");
            assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0);
        }
    }
    fs::create_dir_all(home.path().join("member/snap")).unwrap();
    let message = home.fails(1, &["snapshot", "restore", home.path().to_str().unwrap()]);
    assert!(message.contains("etcdctl snapshot save"), "{message}");
}

#[test]
#[ignore = "needs etcd"]
fn a_restored_cluster_answers_like_its_etcd() {
    let (etcd, home) = (TestServer::of_etcd(), Home::new());
    // Enough for branches, and for leaves of several pages.
    let record =
        |n: usize| format!("{}\n", json!({ "key": format!("k/{n}"), "value": "v".repeat(n * 99) }));
    assert_eq!(etcd.run_with("import -", &String::from_iter((0..70).map(record))).code, 0);
    let lease = etcd.ok("lease grant 9000s -o name");
    etcd.ok(&["put", "k/1", "leased", "--lease", lease.trim()]);
    assert_eq!(etcd.run_with("txn", "\nput k/z 1\ndel k/2\nput k/3 1\n\n").code, 0);
    etcd.ok(&["lease", "revoke", lease.trim()]);
    etcd.ok("compact 71");
    let [file, secret] = ["backup", "secret"].map(|name| etcd.home.path().join(name));
    fs::write(&secret, "secret").unwrap();
    let encrypted = format!("--passphrase-file {}", secret.display());
    etcd.ok(&words(&format!("snapshot save {} {encrypted}", file.display())));
    let snapshot = fs::read(file).unwrap();
    assert!(restore(&home, &snapshot, "-n 1", 2).contains("is encrypted"));
    assert!(
        restore(&home, &snapshot, &format!("{encrypted} --quota 64KiB"), 1).contains("--quota")
    );
    restore(&home, &snapshot, &format!("{encrypted} -n 1"), 0);
    for revision in 71..=74 {
        let line = format!("get k/ --prefix --rev {revision}");
        assert_eq!(home.ok(&words(&line)), etcd.ok(&words(&line)));
    }
    let watch = words("watch k/ --prefix --rev 72 --prev-kv -o json");
    let ours = BackgroundCommand::start(home.command(&watch));
    assert_eq!(first_lines(ours, 5), first_lines(etcd.start(&watch), 5));
}

#[test]
#[ignore = "needs etcd"]
fn a_restored_etcd_has_the_history_and_the_users() {
    let (home, options) = (Home::new(), format!("-n 1 {}", engine()));
    for (more, code, reason) in
        [("--tls", 2, "does not support --tls"), ("--quota 1GiB", 2, "does not support --quota")]
    {
        assert!(restore(&home, NEW, &format!("{options} {more}"), code).contains(reason), "{more}");
    }
    restore(&home, without_checksum(NEW), &options, 0);
    assert_eq!(home.ok("get a --rev 5 --user root:secret").trim(), "2");
    home.fails(1, "get a");
}

#[test]
#[ignore = "needs etcd"]
fn a_member_that_joins_a_restored_etcd_receives_the_keys() {
    let (old, home) = (TestCluster::local(1), Home::new());
    old.ok("put a 1");
    let backup = old.command("snapshot save -").output().unwrap().stdout;
    restore(&home, &backup, &format!("-n 1 {} --bump-revision 100 --mark-compacted", engine()), 0);
    home.ok("member add --learner");
    let read = || home.run("get a --node 2 --stale --rev 102").out;
    wait_until("the new member lacks the key", || read().trim() == "1");
}
