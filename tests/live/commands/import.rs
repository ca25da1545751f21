//! Data goes through `export` and `import` unchanged, or the import says what it has written.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvraft_schema::pb::etcdserverpb as pb;
use nix::sys::signal::Signal;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use crate::support::etcd_client::{Client, prefix, runtime};
use crate::support::{Kind, TestCluster, wait_until};

/// Parts of keys and values that mean something in one of the formats.
const PIECES: [&[u8]; 16] = [
    b"\n",
    b"\r\n",
    b"\0",
    b"\"",
    b"\\",
    b",",
    b" ",
    b"\xff",
    b"\xef\xbb\xbf",
    b"\xef\xbf\xbd",
    b"\xe2\x80\xa8",
    "Łódź 🦀".as_bytes(),
    b"{\"export_records\":0}",
    b"null",
    b"1.10",
    b"a",
];

fn arbitrary_bytes(random: &mut StdRng) -> Vec<u8> {
    let pieces = random.random_range(0..6);
    match random.random_bool(0.2) {
        true => (0..pieces * 40).map(|_| random.random()).collect(),
        false => (0..pieces).flat_map(|_| PIECES.choose(random).unwrap().to_vec()).collect(),
    }
}

/// Puts arbitrary keys below `root`, some of them with leases.
async fn fill(client: &Client, root: &str, random: &mut StdRng) {
    let mut leases = vec![0; 3];
    for _ in 0..random.random_range(0..4) {
        let request = pb::LeaseGrantRequest { ttl: random.random_range(900..9000), id: 0 };
        let granted: pb::LeaseGrantResponse =
            client.call("/etcdserverpb.Lease/LeaseGrant", request).await.unwrap();
        leases.push(granted.id);
    }
    for _ in 0..*[0, 1, 2, 30, 400].choose(random).unwrap() {
        let request = pb::PutRequest {
            key: [root.as_bytes(), &arbitrary_bytes(random)].concat().into(),
            value: arbitrary_bytes(random).into(),
            lease: *leases.choose(random).unwrap(),
            ..pb::PutRequest::default()
        };
        client.put(request).await.unwrap();
    }
}

#[derive(Debug, Default, PartialEq)]
struct Contents {
    values: BTreeMap<Bytes, Bytes>,
    /// Granted time and keys of each lease.
    leases: BTreeSet<(i64, Vec<Bytes>)>,
}

/// Reads the keys below `root` through etcd's API, which shares no code with an export.
async fn contents(client: &Client, root: &str) -> Contents {
    let mut contents = Contents::default();
    let mut leases = BTreeMap::<i64, Vec<Bytes>>::new();
    for item in client.range(prefix(root)).await.unwrap().kvs {
        let key = item.key.slice(root.len()..);
        leases.entry(item.lease).or_default().push(key.clone());
        contents.values.insert(key, item.value);
    }
    leases.remove(&0);
    for (id, keys) in leases {
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        let lease: pb::LeaseTimeToLiveResponse =
            client.call("/etcdserverpb.Lease/LeaseTimeToLive", request).await.unwrap();
        contents.leases.insert((lease.granted_ttl, keys));
    }
    contents
}

crate::on_kinds!(an_export_arrives_whole_or_not_at_all: local, etcd = "needs etcd");
fn an_export_arrives_whole_or_not_at_all(kind: Kind) {
    let cluster = TestCluster::start(kind, 1);
    let runtime = runtime();
    let client = runtime.block_on(Client::connect(&cluster.endpoint(1)));
    for seed in kvraft_sweep::seeds(6, 60) {
        println!("replay: SWEEP_SEEDS={seed}..{}", seed + 1);
        let random = &mut StdRng::seed_from_u64(seed);
        let root = format!("{seed}/");
        let copy = format!("copy/{root}");
        runtime.block_on(fill(&client, &root, random));
        let export = cluster.ok(&["export", "--prefix", &root]);
        let import = |bytes: &[u8]| cluster.run_with("import - --prefix copy/", bytes);

        // Without its last line break, an export still has all its records.
        let end = export.len() - 1;
        let line_ends = Vec::from_iter(export[..end].match_indices('\n').map(|(at, _)| at));
        let mut cuts = vec![0, end - 1, random.random_range(0..end), random.random_range(0..end)];
        cuts.extend(line_ends.choose(random).into_iter().flat_map(|at| [*at, at + 1]));
        for cut in cuts {
            assert_ne!(import(&export.as_bytes()[..cut]).code, 0, "cut at {cut} of {export}");
        }
        assert_eq!(runtime.block_on(contents(&client, &copy)), Contents::default());

        let whole = import(export.as_bytes());
        assert!(whole.code == 0 && !whole.err.contains("warning"), "{}", whole.err);
        let original = runtime.block_on(contents(&client, &root));
        assert_eq!(runtime.block_on(contents(&client, &copy)), original);
    }
}

/// Returns the lines that a failed import names after `verb`.
fn lines_named(error: &str, verb: &str) -> BTreeSet<u64> {
    let spans = error.lines().filter_map(|line| line.trim().strip_prefix(verb));
    let lines = |span: &str| {
        let numbers = Vec::from_iter(span.split(' ').filter_map(|word| word.parse::<u64>().ok()));
        numbers[1]..=numbers[2]
    };
    spans.flat_map(lines).collect()
}

fn stored_lines(cluster: &TestCluster) -> BTreeSet<u64> {
    cluster.eventually_ok("scan -o name").lines().map(|key| key.parse().unwrap()).collect()
}

/// Writes a table whose keys are the numbers of their lines.
fn numbered_table(cluster: &TestCluster, value: impl Fn(u64) -> usize) -> String {
    let rows = (1..=5000).map(|line| format!("{line},{}\n", "v".repeat(value(line))));
    let file = cluster.file("table.csv");
    std::fs::write(&file, String::from_iter(rows)).unwrap();
    file
}

#[test]
fn an_import_that_fills_the_quota_names_exactly_the_lines_that_it_has_written() {
    let cluster = TestCluster::builder(Kind::Local, 1).quota(2 << 20).start();
    let file = numbered_table(&cluster, |line| if line % 512 < 128 { 2000 } else { 100 });
    let import = cluster.run(&["import", &file, "-o", "json"]);
    assert_eq!(import.code, 1, "{}", import.err);
    let stored = stored_lines(&cluster);
    assert!(stored.len() > 500 && stored.len() < 5000, "{}", import.err);
    assert_eq!(lines_named(&import.err, "loaded: "), stored, "{}", import.err);
    let summary = serde_json::Deserializer::from_str(&import.out).into_iter::<Value>().next();
    assert_eq!(summary.unwrap().unwrap()["loaded"], stored.len());
}

#[test]
fn an_interrupted_import_names_exactly_the_lines_that_it_has_written() {
    let cluster = TestCluster::local(1);
    let file = numbered_table(&cluster, |_| 1);
    let import = cluster.spawn(&["import", &file, "--rate", "40"]);
    wait_until("nothing is loaded", || !stored_lines(&cluster).is_empty());
    import.signal(Signal::SIGINT);
    let import = import.wait_for_exit();
    assert_eq!(import.code, 130, "{}", import.err);
    assert_eq!(lines_named(&import.err, "loaded: "), stored_lines(&cluster), "{}", import.err);
}

#[test]
fn an_interrupted_export_leaves_no_file() {
    let cluster = TestCluster::local(3);
    cluster.ok("chaos pause majority");
    let directory = tempfile::tempdir().unwrap();
    let files = || std::fs::read_dir(directory.path()).unwrap().count();
    let file = directory.path().join("all.jsonl");
    let export = cluster.spawn(&["export", "--file", file.to_str().unwrap(), "--timeout", "100s"]);
    wait_until("the export has no temporary file", || files() == 1);
    export.signal(Signal::SIGINT);
    let export = export.wait_for_exit();
    assert_eq!((export.code, files()), (130, 0), "{}", export.err);
}

#[test]
fn an_import_that_loses_its_quorum_names_the_lines_in_doubt() {
    let cluster = TestCluster::local(3);
    let file = numbered_table(&cluster, |_| 1);
    let import = cluster.spawn(&["import", &file, "--rate", "100", "--timeout", "5s"]);
    wait_until("nothing is loaded", || !stored_lines(&cluster).is_empty());
    cluster.ok("chaos pause followers");
    let import = import.wait_for_exit();
    assert_eq!(import.code, 3, "{}", import.err);
    cluster.ok("chaos heal");
    let loaded = lines_named(&import.err, "loaded: ");
    let doubtful = lines_named(&import.err, "perhaps loaded: ");
    let stored = stored_lines(&cluster);
    assert!(!loaded.is_empty(), "{}", import.err);
    assert!(loaded.is_subset(&stored) && stored.is_subset(&(&loaded | &doubtful)), "{stored:?}");
}
