//! Debian's etcdctl, command by command, against five kvraft nodes and a real etcd.

use super::cluster_pair::{ClusterPair, NormalizedOutput};
use crate::support::etcd_client::addresses;
use crate::support::{Kind, TestCluster};

/// Starts five kvraft nodes, and an etcd with this number of members.
fn both(members: u32) -> (TestCluster, TestCluster, ClusterPair) {
    let etcd = TestCluster::builder(Kind::ExternalEtcd, members).etcd("3.6").start();
    let cluster = TestCluster::builder(Kind::Local, 5).in_memory().start();
    let both = ClusterPair::new(&etcd.endpoints(), &addresses(&cluster));
    (etcd, cluster, both)
}

#[test]
#[ignore = "needs etcd"]
fn keys() {
    let (_etcd, _cluster, both) = both(1);
    let same = |arguments: &str| both.same(arguments);
    same("put a 1");
    same("put a 2 --prev-kv");
    same("put b '' --ignore-value");
    same("put a --ignore-value");
    same("put a 3 --ignore-lease");
    same("put a 3 --lease=7b");
    same("put '' 3");
    both.same_with("put c", "from standard input");
    for (key, value) in [("p/1", "z"), ("p/2", "y"), ("p/3", "x"), ("p/3", "w"), ("q", "v")] {
        same(&format!("put {key} {value}"));
    }
    for flags in [
        "get a",
        "get nothing",
        "get a -w json",
        "get a -w fields",
        "get a --hex",
        "get a --print-value-only",
        "get a q",
        "get '' --prefix",
        "get '' --prefix --keys-only",
        "get p/ --prefix --limit=2",
        "get p/ --prefix --limit=2 -w json",
        "get p/2 --from-key",
        "get p/ --prefix --rev=9",
        "get p/ --prefix --rev=1000",
        "get p/ --prefix --consistency=s",
        "get a --consistency=l",
        "get '' --prefix --sort-by=key --order=DESCEND",
        "get '' --prefix --sort-by=create --order=DESCEND",
        "get '' --prefix --sort-by=modify --order=ASCEND",
        "get '' --prefix --sort-by=value",
        "get p/ --prefix --sort-by=version --order=DESCEND --limit=1",
    ] {
        same(flags);
    }
    same("del p/1");
    same("del p/1");
    same("del p/1 p/3 --prev-kv");
    same("del p/ --prefix");
    same("del b --from-key --prev-kv");
    same("get '' --from-key -w json");
}

#[test]
#[ignore = "needs etcd"]
fn transactions_and_compaction() {
    let (_etcd, _cluster, both) = both(1);
    both.same("put a 1");
    both.same("put b 2");
    for text in [
        "value(\"a\") = \"1\"\n\nput a 2\nget a\n\nget b\n\n",
        "value(\"a\") = \"1\"\n\nput a 2\nget a\n\nget b\n\n",
        "mod(\"a\") > \"0\"\ncreate(\"b\") < \"9\"\nversion(\"b\") = \"1\"\n\ndel a\nput c 3\n\n\n",
        "\nget a c\nget \"\" --prefix\ndel a c\n\n\n",
        "\nput a 1\nput a 2\n\n\n",
        "\n\n\n",
    ] {
        both.same_with("txn", text);
        both.same_with("txn -w json", text);
    }
    for _ in 0..3 {
        both.same("put a again");
    }
    both.same("get a --rev=5");
    both.same("compaction 5");
    both.same("compaction 5");
    both.same("compact 6 --physical");
    both.same("compaction 1000");
    both.same("get a --rev=5");
    both.same("get a --rev=6");
}

#[test]
#[ignore = "needs etcd"]
fn watches() {
    let (_etcd, _cluster, both) = both(1);
    let put = |key: &str, value: &str| drop(both.same(&format!("put {key} {value}")));
    put("a", "1");
    put("b", "2");
    put("p/1", "3");
    let one = both.follow("watch a --rev=1");
    let some = both.follow("watch p/ --prefix --prev-kv");
    let range = both.follow("watch a c --rev=2");
    let json = both.follow("watch a --rev=1 -w json");
    let from = both.follow("watch b --from-key --rev=3");
    assert_eq!(one.lines(3), ["PUT", "a", "1"]);
    range.lines(6);
    json.lines(1);
    from.lines(6);
    // Only the output of the watch shows that it has started.
    both.until_seen(&some, "p/0");
    put("p/1", "4");
    some.lines(5);
    both.same("del p/1");
    assert_eq!(some.lines(5), ["DELETE", "p/1", "4", "p/1", ""]);
    both.same_with("txn", "\nput a 5\nput b 6\nput p/2 7\n\n\n");
    one.lines(3);
    range.lines(6);
    json.lines(1);
    some.lines(3);
    both.same("del a");
    one.lines(3);
    assert_eq!(one.interrupt(), -1, "the signal ends it");
    let command = both.follow("watch b --rev=3 -- env");
    drop(command);
    let one = both.first();
    one.same("compaction 6");
    let ended = one.follow("watch a --rev=2").end();
    assert!(ended.code == 5 && ended.err[0].contains("compacted"), "{ended:?}");
}

#[test]
#[ignore = "needs etcd"]
fn leases() {
    let (_etcd, _cluster, both) = both(1);
    let granted = r"lease ([0-9a-f]+) granted";
    both.same_and_alias("<long>", granted, "lease grant 600");
    both.same_and_alias("<short>", granted, "lease grant 300");
    both.same_and_alias("<least>", granted, "lease grant 0");
    both.same("lease grant 10000000000");
    both.same("put a 1 --lease=<long>");
    both.same("put b 1 --lease=<long>");
    both.same("put c 1 --lease=<short>");
    both.same("put c 1 --lease=1234");
    both.same("lease timetolive <long>");
    both.same("lease timetolive <long> --keys");
    both.same("lease timetolive 1234");
    both.same("lease keep-alive <short> --once");
    both.same("lease keep-alive 1234 --once");
    both.same("put b 2");
    both.same("lease timetolive <long> --keys");
    both.same("lease revoke <long>");
    both.same("lease revoke <long>");
    both.same("get '' --from-key");
    // A lease outlives its time while a client renews it. Without renewals it ends, and its keys
    // are deleted at one revision.
    both.same_and_alias("<brief>", granted, "lease grant 6");
    let kept = both.follow("lease keep-alive <brief>");
    both.same("put x 1 --lease=<brief>");
    both.same("put y 1 --lease=<brief>");
    kept.lines(5);
    both.same("get x");
    let watched = both.follow("watch x z --rev=1 -w json");
    watched.lines(1);
    kept.interrupt();
    let gone = watched.lines(1);
    assert_eq!(gone[0].matches("\"type\":1").count(), 2, "{gone:?}");
    both.same("lease timetolive <brief>");
    both.same("get '' --from-key -w json");
}

#[test]
#[ignore = "needs etcd"]
fn locks_and_elections() {
    let (_etcd, _cluster, both) = both(1);
    let output = both.same("lock m -- echo within");
    assert_eq!(output.out, ["within"]);
    assert_eq!(both.same("lock m -- false").code, 1);
    let first = both.follow("lock m --ttl=5");
    both.alias("<first>", first.line_of_each());
    both.same("get m/ --prefix --keys-only");
    let second = both.follow("lock m");
    both.until("two clients are queued", |output| output.out.len() == 4, "get m/ --prefix");
    first.interrupt();
    both.alias("<second>", second.line_of_each());
    both.same("get m/ --prefix --keys-only");
    second.interrupt();
    both.until("the lock is free", |output| output.out.is_empty(), "get m/ --prefix");
    let leads = both.follow("elect e one");
    let key = leads.line_of_each();
    both.alias("<one>", key);
    assert_eq!(leads.lines(1), ["one"]);
    let listens = both.follow("elect -l e");
    assert_eq!(listens.lines(2), ["<one>", "one"]);
    let waits = both.follow("elect e two");
    both.until("two candidates campaign", |output| output.out.len() == 4, "get e/ --prefix");
    leads.interrupt();
    both.alias("<two>", waits.line_of_each());
    assert_eq!(waits.lines(1), ["two"]);
    assert_eq!(listens.lines(2), ["<two>", "two"]);
}

/// Returns the output of `member list` without ids and URLs, which differ.
fn members(both: &ClusterPair) -> Vec<String> {
    both.same_after("member list", |line| {
        let mut parts: Vec<&str> = line.split(", ").collect();
        assert_eq!(parts.len(), 6, "{line}");
        (parts[0], parts[2]) = ("<id>", if parts[2].is_empty() { "" } else { "<name>" });
        for place in [3, 4] {
            parts[place] = if parts[place].is_empty() { "" } else { "<url>" };
        }
        parts.join(", ")
    })
}

#[test]
#[ignore = "needs etcd"]
fn members_are_added_updated_and_removed() {
    let (_etcd, _cluster, both) = both(5);
    let all_started = |output: &NormalizedOutput| {
        output.out.iter().filter(|it| it.contains(", started,")).count()
    };
    both.until("all are started", |output| all_started(output) == 5, "member list");
    assert_eq!(members(&both), ["<id>, started, <name>, <url>, <url>, false"; 5]);
    let added = r"Member\s+([0-9a-f]+) added";
    let add = "member add new --peer-urls=http://127.0.0.1:1 --learner";
    // A new cluster accepts no member until each node has been connected for long enough.
    both.until_done(add, "<new>", added);
    let all = members(&both);
    assert_eq!(all.len(), 6);
    assert!(all.contains(&"<id>, unstarted, , <url>, , true".to_owned()), "{all:?}");
    let output = |arguments: &str| both.same(arguments);
    // Within the same second, etcd generates the same id and reports that instead.
    let is_taken = |output: &NormalizedOutput| {
        output.err.iter().any(|it| it.contains("Peer URLs already exists"))
    };
    both.until("the URL is taken", is_taken, add);
    let second = "member add more --peer-urls=http://127.0.0.1:2 --learner";
    assert!(output(second).err[0].contains("too many learner members"));
    output("member add bad --peer-urls=ftp://127.0.0.1:2 --learner");
    let behind = output("member promote <new>");
    assert!(behind.err[0].contains("in sync with leader"), "{behind:?}");
    both.same_after("member update <new> --peer-urls=http://127.0.0.1:3", mask_ids);
    both.same_after("member remove <new>", mask_ids);
    for wrong in [
        "member remove <new>",
        "member update abcd --peer-urls=http://127.0.0.1:3",
        "member remove abcd",
    ] {
        assert!(output(wrong).err[0].contains("member not found"), "{wrong:?}");
    }
    assert_eq!(members(&both).len(), 5);
}

/// Replaces the ids in lines such as `Member 1 removed from cluster 2`.
fn mask_ids(line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    let is_id = |word: &str| word.starts_with('<') || word.chars().all(|it| it.is_ascii_hexdigit());
    let shown = words.iter().map(|word| if is_id(word) { "<id>" } else { *word });
    shown.collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "needs etcd"]
fn maintenance() {
    let (_etcd, cluster, both) = both(5);
    for number in 0..10 {
        both.same(&format!("put k{number} v"));
    }
    // Fields: endpoint, id, version, size, is leader, is learner, term, index, applied index.
    let status = |line: &str| {
        let parts: Vec<&str> = line.split(", ").collect();
        assert!(parts[2].starts_with("3."), "{line}");
        let numbers = parts[6..9].iter().filter(|it| it.parse::<u64>().is_ok()).count();
        format!("{}, {} fields, {numbers} numbers, {}", parts[0], parts.len(), parts[5])
    };
    let endpoint = |line: &str| line.split(", ").next().unwrap().to_owned();
    assert_eq!(both.same_after("endpoint status", status).len(), 5);
    assert_eq!(both.same_after("endpoint health", str::to_owned).len(), 5);
    assert_eq!(both.same_after("endpoint hashkv", endpoint).len(), 5);
    // With the members' own URLs, which etcdctl uses as the authority of its calls.
    assert_eq!(both.same_after("endpoint status --cluster", status).len(), 5);
    assert_eq!(both.same_after("endpoint health --cluster", str::to_owned).len(), 5);
    assert_eq!(both.same_after("endpoint hashkv --cluster", endpoint).len(), 5);
    assert_eq!(both.same_after("defrag --cluster", str::to_owned).len(), 5);
    assert_eq!(both.same("alarm list").out, Vec::<String>::new());
    assert_eq!(both.same("alarm disarm").code, 0);
    assert_eq!(both.same("defrag").out.len(), 5);
    // First to a node that is not a member, then to one that is.
    assert_eq!(both.same("move-leader 1234").code, 1);
    both.alias("<next>", both.followers());
    let moved = both.same_after("move-leader <next>", mask_ids);
    assert_eq!(moved, ["Leadership transferred from <id> to <id>"]);
    // The list of users in a cluster without users.
    both.same("user list");
    both.same("role list");
    assert!(both.same("auth enable").err[0].contains("root user does not exist"));
    // The two snapshot formats differ; ours is restored into a kvraft cluster.
    both.alias("<file>", [cluster.file("theirs.db"), cluster.file("ours.db")]);
    let saved = both.first().with_names_of(&both).same("snapshot save <file>");
    assert_eq!(saved.out, ["Snapshot saved at <file>"]);
    cluster.ok(&["--name", "again", "snapshot", "restore", &cluster.file("ours.db"), "-n", "3"]);
    cluster.ok("--name again cluster up");
    assert_eq!(cluster.ok("--name again get k7").trim(), "v");
}
