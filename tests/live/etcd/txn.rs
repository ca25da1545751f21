//! `kvctl txn` beside `etcdctl txn`: the same script must store the same values.

use kvraft_types::Random;

use super::run_with_input;
use crate::support::{Kind, TestCluster, programs};

/// Runs etcdctl on etcd. Returns its output, or `None` if it fails.
fn etcdctl(etcd: &TestCluster, arguments: &[&str], input: &str) -> Option<String> {
    let mut command = programs::etcdctl(&etcd.endpoint(1));
    command.args(arguments);
    let ended = run_with_input(command, input);
    (ended.code == 0).then_some(ended.out)
}

/// Gives both clusters the same few keys.
fn reset(etcd: &TestCluster, cluster: &TestCluster) {
    let keys = "\nput a 1\nput b 2\nput p/1 3\n\n\n";
    etcdctl(etcd, &["del", "", "--from-key"], "").unwrap();
    etcdctl(etcd, &["txn"], keys).unwrap();
    // This fails if there are no keys.
    cluster.run(&["del", "", "--from-key"]);
    assert_eq!(cluster.run_with("txn", keys.as_bytes()).code, 0);
}

/// Runs a script on both. Returns whether etcdctl accepts it, and whether kvctl does.
fn run(etcd: &TestCluster, cluster: &TestCluster, script: &str) -> (bool, bool) {
    let is_taken = etcdctl(etcd, &["txn"], script).is_some();
    let ours = cluster.run_with("txn", script.as_bytes());
    assert!(!is_taken || ours.code == 0, "etcdctl takes {script:?}: {}", ours.err);
    (is_taken, ours.code == 0)
}

/// Returns what kvctl and etcdctl find: keys and values in hexadecimal, each on its own line.
fn stored(etcd: &TestCluster, cluster: &TestCluster) -> (String, String) {
    // etcdctl writes `\x61`.
    let theirs = etcdctl(etcd, &["get", "", "--from-key", "--hex"], "").unwrap();
    let ours = cluster.json("scan");
    let items = ours["items"].as_array().unwrap().iter();
    let ours = items.map(|item| hex_line(item, "key") + &hex_line(item, "value")).collect();
    (ours, theirs.replace("\\x", ""))
}

fn hex_line(item: &serde_json::Value, name: &str) -> String {
    use base64::Engine;
    let bytes = match item[name].as_str() {
        Some(text) => text.as_bytes().to_vec(),
        None => {
            let text = item[format!("{name}_b64")].as_str().unwrap();
            base64::prelude::BASE64_STANDARD.decode(text).unwrap()
        }
    };
    let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    digits + "\n"
}

#[test]
#[ignore = "needs etcd"]
fn scripts_store_what_etcdctl_stores() {
    let etcd = TestCluster::start(Kind::ExternalEtcd, 1);
    let cluster = TestCluster::builder(Kind::Local, 1).in_memory().start();
    for script in [
        // Words and strings.
        "\nput k {\"a\":1,\"b\":\"c d\"}\n\n\n",
        "\nput k \"two words\"\nput \"the key\" v\n\n\n",
        "\nput k \"a\\tb\\\\ \\\"q\\\" \\x00\\xff \\u00e9 \\101\"\n\n\n",
        "\nput k C:\\new\\table\nput l #5\nput m it's\nput n $HOME/*\n\n\n",
        "\nput k a\\ b\nput l one two three\nput m \"x\"y\n\n\n",
        "\nput k \"\"\nput l grüße\nput m \"🦀 \"\nput n \"half\n\n\n",
        "\n\tput\tk\tv\t\n\n\n",
        "\r\nput k v\r\n\r\n\r\n",
        "\nput k v\u{a0}w\nput l v\u{b}w\n\n\n",
        // Flags.
        "\nput k v --lease=0\nput a v --prev-kv=false\nput --prev-kv b v\n\n\n",
        "\nput a --ignore-value\nput k -- -5\nput -- l --v\n\n\n",
        "\ndel p/ --prefix\nget \"\" --prefix --limit=0 --order=DESCEND --sort-by=MODIFY\n\n\n",
        "\ndel b --from-key\n\n\n",
        "\ndel b a\ndel a \"\"\nget a --consistency=s --keys-only\n\n\n",
        "\ndel \"\" --prefix=true\n\n\n",
        // Comparisons.
        "value(\"a\") = \"1\"\n\nput k yes\n\nput k no\n\n",
        "value(\"a\") != \"1\" and more\n\nput k yes\n\nput k no\n\n",
        "val( \"a\") < \"1\\x00\"\nver(`b`) > \"0\"\n\nput k yes\n\nput k no\n\n",
        "version(\"x\") > \"-1\"\nmod(\"x\") = \"+0\"\n\nput k yes\n\nput k no\n\n",
        "value(\"x\") = \"\"\n\nput k yes\n\nput k no\n\n",
        // Text after the third part is ignored.
        "\nput k v\n\n\nput l w\n",
    ] {
        reset(&etcd, &cluster);
        assert!(run(&etcd, &cluster, script).0, "etcdctl refuses {script:?}");
        let (ours, theirs) = stored(&etcd, &cluster);
        assert_eq!(ours, theirs, "kvctl (left) and etcdctl store different values: {script:?}");
    }
    reset(&etcd, &cluster);
    for wrong in [
        "\nput k \"\\q\"\n\n\n",
        "\nput k \"\\ud800\"\n\n\n",
        "\nput k\n\n\n",
        "\nput k v --lease=xyz\n\n\n",
        "\nput k v --prefix\n\n\n",
        "\nput \"\" v\n\n\n",
        "\nput k v\nput k w\n\n\n",
        "\ndel a b c\n\n\n",
        "\nget a b --prefix\n\n\n",
        "\npit k v\n\n\n",
        "value(\"a\")= \"1\"\n\nput k v\n\n\n",
        "value(\"a\" ) = \"1\"\n\nput k v\n\n\n",
        "size(\"a\") = \"1\"\n\nput k v\n\n\n",
        "version(\"a\") = \"x\"\n\nput k v\n\n\n",
    ] {
        assert_eq!(run(&etcd, &cluster, wrong), (false, false), "etcdctl or kvctl takes {wrong:?}");
    }
    // Both take a lease's id as hexadecimal.
    etcdctl(&etcd, &["lease", "grant", "600"], "").unwrap();
    let lease = cluster.ok("lease grant 600s --id 7b -o name");
    cluster.run_with("txn", b"\nput leased v --lease=7b\n\n\n");
    assert_eq!(cluster.json("get leased")["lease"], lease.trim());
}

/// Values consist of random pieces, many of which have a meaning in a shell or in Go.
#[test]
#[ignore = "needs etcd"]
fn random_values_are_stored_alike() {
    const PIECES: &[&str] = &[
        "a", "b c", "\"", "\"", "\\", "\\\\", "\\n", "\\\"", "\\x41", "\\u00fc", "\\777", "#", "{",
        "}", "$", "`", "=", "ü", "\t", " ", "|", "&", ";", "~", "%q", "\u{a0}",
    ];
    let etcd = TestCluster::start(Kind::ExternalEtcd, 1);
    let cluster = TestCluster::builder(Kind::Local, 1).in_memory().start();
    let mut random = Random::from_seed(7);
    let mut taken = 0;
    // Each value gets its own key, so that one read compares them all.
    for key in 0..150 {
        let count = 1 + random.below(7);
        let value: String =
            (0..count).map(|_| PIECES[random.below(PIECES.len() as u64) as usize]).collect();
        match run(&etcd, &cluster, &format!("\nput {key:03} {value}\n\n\n")) {
            (true, _) => taken += 1,
            // kvctl accepts more than etcdctl, so there is nothing to compare this value with.
            (false, true) => drop(cluster.ok(&["del", &format!("{key:03}")])),
            (false, false) => {}
        }
    }
    let (ours, theirs) = stored(&etcd, &cluster);
    for (ours, theirs) in ours.lines().zip(theirs.lines()) {
        assert_eq!(ours, theirs, "kvctl (left) and etcdctl store different values");
    }
    assert_eq!(ours.len(), theirs.len());
    assert!(taken > 50, "only {taken} were taken");
}
