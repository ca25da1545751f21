//! Restores of etcd's snapshots. `tests/data/README.md` lists the contents of the stored ones.

use std::fs;

use serde_json::json;

use crate::support::{Background, Home, Kind, TestCluster};

const SNAPSHOT: &[u8] = include_bytes!("../../data/etcd-3.5.30.db");
const CHECKSUM_BYTES: usize = 32;
const PAGE_BYTES: usize = 4096;

/// Restores from standard input, and returns the messages.
fn restore(home: &Home, snapshot: &[u8], options: &str, code: i32) -> String {
    let output = home.run_with(&format!("snapshot restore - {options}"), snapshot);
    assert_eq!(output.code, code, "{}", output.err);
    output.err
}

/// Returns the first lines that a watch prints.
fn first_lines(watch: Background, count: usize) -> Vec<String> {
    (0..count).map(|_| watch.line()).collect()
}

#[test]
fn a_bad_snapshot_of_etcd_creates_nothing() {
    let home = Home::new();
    let bare = &SNAPSHOT[..SNAPSHOT.len() - CHECKSUM_BYTES];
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
        (SNAPSHOT[..100].to_vec(), "cut off"),
        (SNAPSHOT[..3 * PAGE_BYTES].to_vec(), "cut off"),
        (SNAPSHOT[..SNAPSHOT.len() - 1].to_vec(), "cut off"),
        (patched(SNAPSHOT, top + 100, b"damage"), "SHA-256"),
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
    home.fails(1, &["snapshot", "restore", home.path().to_str().unwrap()], "etcdctl snapshot save");
}

#[test]
#[ignore = "needs etcd"]
fn a_restored_cluster_answers_like_its_etcd() {
    let cluster = TestCluster::start(Kind::ExternalEtcd, 1);
    let home = Home::new();
    // Enough for branches, and for leaves of several pages.
    let record =
        |n: usize| format!("{}\n", json!({ "key": format!("k/{n}"), "value": "v".repeat(n * 99) }));
    assert_eq!(
        cluster
            .run_with("import - --batch 1", String::from_iter((0..70).map(record)).as_bytes())
            .code,
        0
    );
    let lease = cluster.ok("lease grant 9000s -o name");
    cluster.ok(&["put", "k/1", "leased", "--lease", lease.trim()]);
    assert_eq!(cluster.run_with("txn", b"\nput k/z 1\ndel k/2\nput k/3 1\n\n").code, 0);
    cluster.ok(&["lease", "revoke", lease.trim()]);
    cluster.ok("compact 71");
    let [file, secret] = ["backup", "secret"].map(|name| cluster.path().join(name));
    fs::write(&secret, "secret").unwrap();
    let encrypted = format!("--passphrase-file {}", secret.display());
    cluster.ok(&format!("snapshot save {} {encrypted}", file.display()));
    let snapshot = fs::read(file).unwrap();
    assert!(restore(&home, &snapshot, "-n 1", 2).contains("is encrypted"));
    assert!(
        restore(&home, &snapshot, &format!("{encrypted} --quota 64KiB"), 1).contains("--quota")
    );
    restore(&home, &snapshot, &format!("{encrypted} -n 1 --keep-revisions"), 0);
    for revision in 71..=74 {
        let line = format!("get k/ --prefix --rev {revision}");
        assert_eq!(home.ok(&line), cluster.ok(&line));
    }
    let watch = "watch k/ --prefix --rev 72 --prev-kv -o json";
    assert_eq!(first_lines(home.spawn(watch), 5), first_lines(cluster.spawn(watch), 5));
}
