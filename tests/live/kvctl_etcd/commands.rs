//! kvctl's commands that use etcd's API.

use kvraft_etcd_client::pb::alarm_request::AlarmAction;
use kvraft_etcd_client::{Client, Options, pb};
use nix::sys::signal::Signal;
use serde_json::Value;

use super::etcdctl;
use super::proxy::Proxy;
use crate::support::etcd_client::put;
use crate::support::{Kind, TestCluster, block_on, wait_until};

/// An etcd has one member, and kvraft has three nodes.
fn start(kind: Kind) -> TestCluster {
    TestCluster::start(kind, if kind.is_etcd() { 1 } else { 3 })
}

/// Returns the number of keys with a prefix. The first node has then applied all acknowledged
/// writes.
fn count(cluster: &TestCluster, prefix: &str) -> usize {
    etcdctl(cluster, &format!("get {prefix} --prefix --keys-only")).split_whitespace().count()
}

/// A server lists leases from its own state, so a linearizable read first brings that up to date.
fn leases(cluster: &TestCluster) -> String {
    count(cluster, "x");
    cluster.ok("lease list")
}

crate::on_kinds!(a_watch_prints_one_line_per_event_until_ctrl_c:
    local = "needs etcdctl", external_etcd = "needs etcd");
fn a_watch_prints_one_line_per_event_until_ctrl_c(kind: Kind) {
    let cluster = start(kind);
    etcdctl(&cluster, "put k/1 a");
    let watch = cluster.spawn("watch k/ --prefix --rev 2 --prev-kv");
    assert_eq!(watch.line(), "2\tput\tk/1\ta");
    etcdctl(&cluster, "put k/1 'b\nc'");
    assert_eq!(watch.line(), "3\tput\tk/1\tb\\nc\t(before: a)");
    etcdctl(&cluster, "put other x");
    etcdctl(&cluster, "del k/1");
    assert_eq!(watch.line(), "5\tdelete\tk/1\t(before: b\\nc)");
    let ended = watch.interrupt();
    assert_eq!((ended.code, &ended.err[..], ended.out.len()), (0, "", 0));

    let watch = cluster.spawn("watch k/1 --rev 3 --prev-kv -o json");
    let line = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    let put = line(&watch.line());
    assert_eq!((&put["type"], &put["revision"]), (&"put".into(), &3.into()));
    assert_eq!((&put["value"], &put["prev"]["value"]), (&"b\nc".into(), &"a".into()));
    let delete = line(&watch.line());
    assert_eq!((&delete["type"], &delete["key"]), (&"delete".into(), &"k/1".into()));
    assert_eq!((&delete["schema_version"], delete.get("value")), (&1.into(), None));
    watch.interrupt();

    etcdctl(&cluster, "compact 4");
    // The node that answers this has applied the compaction, too.
    count(&cluster, "k/");
    let compacted = cluster.fails(1, "watch k/1 --rev 2", "revision 2 is compacted");
    assert!(compacted.contains("next: or watch the remaining history: retry with --rev 4"));
    cluster.fails(2, "watch k/1 --rev 0", "invalid value '0' for '--rev");
    cluster.fails(2, "watch b a", "the range ends before it begins");
}

crate::on_kinds!(a_watch_fails_over_with_a_warning:
    local = "needs etcdctl", external_etcd = "needs etcd");
fn a_watch_fails_over_with_a_warning(kind: Kind) {
    let cluster = start(kind);
    let first = Proxy::to(&cluster.endpoint(1));
    let second = Proxy::to(&cluster.endpoint(1));
    let endpoints = format!("{},{}", first.address, second.address);
    etcdctl(&cluster, "put k 1");
    // Otherwise the watch would begin there if the first endpoint is slow.
    second.close();
    let watch = cluster.spawn(&format!("watch k --rev 2 --endpoints {endpoints}"));
    assert_eq!(watch.line(), "2\tput\tk\t1");
    second.open();
    first.close();
    etcdctl(&cluster, "put k 2");
    assert_eq!(watch.line(), "3\tput\tk\t2");
    let ended = watch.interrupt();
    assert_eq!(ended.code, 0);
    let says = format!("warning: lost the connection to {}: ", first.address);
    assert!(ended.err.starts_with(&says), "{}", ended.err);
    let says = format!("resumed at {} from revision 3", second.address);
    assert!(ended.err.contains(&says), "{}", ended.err);
}

crate::on_kinds!(a_lease_is_renewed_until_ctrl_c_or_its_loss:
    local = "needs etcdctl", external_etcd = "needs etcd");
fn a_lease_is_renewed_until_ctrl_c_or_its_loss(kind: Kind) {
    let cluster = start(kind);
    let id = cluster.ok("lease grant 60 -o name").trim().to_owned();
    // etcdctl reads an ID as kvctl writes it.
    etcdctl(&cluster, &format!("put n/1 up --lease={id}"));
    let kept = cluster.spawn(&["lease", "keep-alive", &id]);
    assert_eq!(kept.line(), format!("lease {id} renewed for 60 s"));
    let ended = kept.interrupt();
    assert_eq!((ended.code, &ended.err[..]), (0, ""));

    cluster.ok("lease grant 9s --id 1a");
    let kept = cluster.spawn("lease keep-alive 1a");
    kept.line();
    assert_eq!(cluster.json("lease revoke 1a")["id"], "000000000000001a");
    let ended = kept.wait_for_exit();
    assert_eq!(ended.code, 1);
    assert!(ended.err.contains("lease 000000000000001a was lost: its lease has expired"));
}

crate::on_kinds!(the_next_waiter_gets_the_lock_with_a_higher_token:
    local = "needs etcdctl", external_etcd = "needs etcd");
fn the_next_waiter_gets_the_lock_with_a_higher_token(kind: Kind) {
    let cluster = start(kind);
    let script = "echo $KVRAFT_FENCING_TOKEN $KVRAFT_LOCK_KEY; cat; exit 7";
    let mut first = cluster.spawn(&["lock", "m", "--", "sh", "-c", script]);
    let line = first.line();
    let (first_token, key) = line.split_once(' ').unwrap();
    assert!(key.starts_with("m/") && etcdctl(&cluster, &format!("get {key}")).starts_with(key));
    let mut second = cluster.spawn(&["lock", "m", "--", "sh", "-c", script]);
    wait_until("both have a key", || count(&cluster, "m/") == 2);
    first.write_input("worked\n");
    assert_eq!(first.line(), "worked");
    assert!(!second.has_exited() && !first.has_exited());
    first.close_input();
    assert_eq!(first.wait_for_exit().code, 7, "the command's own code");
    let line = second.line();
    let token = |text: &str| text.parse::<u64>().unwrap();
    assert!(token(line.split(' ').next().unwrap()) > token(first_token), "{line} {first_token}");
    second.close_input();
    assert_eq!(second.wait_for_exit().code, 7);
    assert_eq!(count(&cluster, "m/"), 0, "the lock is released at once");
    assert_eq!(leases(&cluster), "");

    let held = cluster.spawn("lock m -o json");
    let output: Value = serde_json::from_str(&held.line()).unwrap();
    assert!(output["fencing_token"].as_u64().unwrap() > token(first_token), "{output}");
    let waiting = cluster.spawn("lock m");
    wait_until("both have a key", || count(&cluster, "m/") == 2);
    let ended = waiting.interrupt();
    assert_eq!(ended.code, 130, "{}", ended.err);
    wait_until("it waits no more", || count(&cluster, "m/") == 1);
    assert_eq!(held.interrupt().code, 0);
    assert_eq!(count(&cluster, "m/"), 0);
    cluster.fails(2, "lock m -- /no/such/program", "cannot run `/no/such/program`");
    assert_eq!(count(&cluster, "m/"), 0, "nor is it held after that");
    cluster.fails(2, "lock m --ttl 0 -- true", "must be greater than zero");
}

crate::on_kinds!(a_command_is_terminated_when_its_lock_is_lost:
    local = "needs etcdctl", external_etcd = "needs etcd");
fn a_command_is_terminated_when_its_lock_is_lost(kind: Kind) {
    let cluster = start(kind);
    let lease = || leases(&cluster).trim().to_owned();
    let polite = "trap 'echo asked; exit 3' TERM; echo up; while :; do sleep 0.05; done";
    let locked = cluster.spawn(&["lock", "m", "--ttl", "3", "--", "sh", "-c", polite]);
    assert_eq!(locked.line(), "up");
    assert_eq!(cluster.json(&["lease", "ttl", &lease()])["granted_seconds"], 3);
    cluster.ok(&["lease", "revoke", &lease()]);
    assert_eq!(locked.line(), "asked");
    let ended = locked.wait_for_exit();
    assert_eq!(ended.code, 1);
    assert!(
        ended.err.contains("the lock `m` was lost, and the command was terminated"),
        "{ended:?}"
    );

    let deaf = "trap '' TERM; echo up; while :; do sleep 0.05; done";
    let locked = cluster.spawn(&["lock", "m", "--ttl", "3", "--", "sh", "-c", deaf]);
    assert_eq!(locked.line(), "up");
    cluster.ok(&["lease", "revoke", &lease()]);
    assert_eq!(locked.wait_for_exit().code, 1);

    // kvctl passes SIGTERM to the command, and releases the lock when that exits.
    let locked = cluster.spawn(&["lock", "m", "--", "sh", "-c", polite]);
    assert_eq!(locked.line(), "up");
    locked.signal(Signal::SIGTERM);
    assert_eq!(locked.line(), "asked");
    assert_eq!(locked.wait_for_exit().code, 3);
    assert_eq!(count(&cluster, "m/"), 0);
}

crate::on_kinds!(listeners_see_each_elected_leader:
    local = "needs etcdctl", external_etcd = "needs etcd");
fn listeners_see_each_elected_leader(kind: Kind) {
    let cluster = start(kind);
    let listening = cluster.spawn("elect e --listen");
    let first = cluster.spawn("elect e one");
    let line = first.line();
    assert!(line.starts_with("elected as e/") && line.contains(", fencing token "), "{line}");
    assert!(listening.line().ends_with("\tone"));
    let second = cluster.spawn("elect e two -o json");
    wait_until("both are candidates", || count(&cluster, "e/") == 2);
    let ended = first.interrupt();
    assert_eq!((ended.code, &ended.err[..]), (0, ""));
    let output: Value = serde_json::from_str(&second.line()).unwrap();
    assert!(output["key"].as_str().unwrap().starts_with("e/"), "{output}");
    assert!(listening.line().ends_with("\ttwo"));
    cluster.ok(&["lease", "revoke", output["lease"].as_str().unwrap()]);
    let ended = second.wait_for_exit();
    assert_eq!(ended.code, 1);
    assert!(ended.err.contains("lost the leadership of `e`"), "{}", ended.err);
    assert_eq!(listening.interrupt().code, 0);
    cluster.fails(2, "elect e", "<VALUE>");
}

crate::on_kinds!(defrag_and_alarm_commands_work:
    local = "needs etcdctl", external_etcd = "needs etcd");
fn defrag_and_alarm_commands_work(kind: Kind) {
    let cluster = start(kind);
    let done = cluster.ok("defrag");
    assert_eq!(done.lines().count(), cluster.endpoints().len());
    for address in cluster.endpoints() {
        assert!(done.contains(&format!("{address} done in ")), "{done}");
    }
    let done = cluster.json("defrag");
    assert_eq!(done["endpoints"].as_array().unwrap().len(), cluster.endpoints().len());
    assert_eq!(done["endpoints"][0]["error"], Value::Null);
    let some = format!("{},127.0.0.1:1", cluster.endpoint(1));
    let err = cluster.run(&["defrag", "--endpoints", &some, "--timeout", "1s"]);
    assert_eq!((err.code, err.out.lines().count()), (1, 1), "{}", err.err);
    assert!(err.err.contains("error: 1 of 2 nodes were not defragmented"), "{}", err.err);
    assert_eq!(cluster.json("alarm list")["alarms"], Value::Array(Vec::new()));
    // etcd raises this alarm on request.
    let raised = block_on(async {
        let client = Client::new([cluster.endpoint(1)], Options::default()).unwrap();
        let member_id = client.status().await.unwrap().header.unwrap().member_id;
        let (action, alarm) = (AlarmAction::Activate as i32, pb::AlarmType::Nospace as i32);
        client.alarm(pb::AlarmRequest { action, member_id, alarm }).await
    });
    raised.unwrap();
    assert!(cluster.ok("alarm list").ends_with(": nospace\n"));
    assert_eq!(cluster.json("alarm list")["alarms"][0]["alarm"], "nospace");
    assert!(cluster.ok("alarm disarm").ends_with(": nospace cleared\n"));
    assert_eq!(cluster.ok("alarm list"), "");
}

/// kvctl finds its own cluster without being given an endpoint.
#[test]
fn the_local_cluster_is_found_and_reported_when_down() {
    let cluster = TestCluster::local(3);
    block_on(async {
        let client = Client::new(cluster.endpoints(), Options::default()).unwrap();
        let mut revisions = Vec::new();
        for node in client.each() {
            let done = node.put(put("k", "v")).await.unwrap();
            revisions.push(done.header.unwrap().revision);
        }
        assert_eq!(revisions, [2, 3, 4]);
        assert_eq!(client.member_list(false).await.unwrap().len(), 3);
        let refused = client.put(put("", "v")).await.unwrap_err();
        assert_eq!(refused.text, "etcdserver: key is not provided");
    });
    cluster.ok("cluster down");
    let err = cluster.fails(1, "lease list --timeout 1s", "is not running");
    assert!(err.contains("kvctl cluster up"), "{err}");
}
