//! kvctl's commands that use etcd's API.

use kvraft::etcd_client::pb::alarm_request::AlarmAction;
use kvraft::etcd_client::{Client, Options, pb};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::kvctl_etcd::process::BackgroundCommand;
use crate::kvctl_etcd::proxy::Proxy;
use crate::kvctl_etcd::server::{TestServer, at_each};
use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};

at_each! {
    a_watch_prints_one_line_per_event_until_ctrl_c,
    a_watch_fails_over_with_a_warning,
    leases_are_granted_renewed_and_revoked,
    the_next_waiter_gets_the_lock_with_a_higher_token,
    a_command_is_terminated_when_its_lock_is_lost,
    listeners_see_each_elected_leader,
    defrag_and_alarm_commands_work,
}

fn a_watch_prints_one_line_per_event_until_ctrl_c(server: &TestServer) {
    server.etcdctl(&["put", "k/1", "a"]);
    let watch = server.start(&["watch", "k/", "--prefix", "--rev", "2", "--prev-kv"]);
    assert_eq!(watch.line(), "2\tput\tk/1\ta");
    server.etcdctl(&["put", "k/1", "b\nc"]);
    assert_eq!(watch.line(), "3\tput\tk/1\tb\\nc\t(before: a)");
    server.etcdctl(&["put", "other", "x"]);
    server.etcdctl(&["del", "k/1"]);
    assert_eq!(watch.line(), "5\tdelete\tk/1\t(before: b\\nc)");
    let ended = watch.interrupt();
    assert_eq!((ended.code, &ended.err[..], ended.rest.len()), (Some(0), "", 0));

    let watch = server.start(&["watch", "k/1", "--rev", "3", "--prev-kv", "-o", "json"]);
    let line = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    let put = line(&watch.line());
    assert_eq!((&put["type"], &put["revision"]), (&"put".into(), &3.into()));
    assert_eq!((&put["value"], &put["prev"]["value"]), (&"b\nc".into(), &"a".into()));
    let delete = line(&watch.line());
    assert_eq!((&delete["type"], &delete["key"]), (&"delete".into(), &"k/1".into()));
    assert_eq!((&delete["schema_version"], delete.get("value")), (&1.into(), None));
    watch.interrupt();

    server.etcdctl(&["compact", "4"]);
    // The node that answers this has applied the compaction, too.
    server.count("k/");
    let compacted = server.fails(1, "watch k/1 --rev 2");
    assert!(compacted.contains("revision 2 is compacted"), "{compacted}");
    assert!(compacted.contains("next: or watch the remaining history: retry with --rev 4"));
    server.fails(2, "watch k/1 --rev 0");
    server.fails(2, "watch b a");
}

fn a_watch_fails_over_with_a_warning(server: &TestServer) {
    let (first, second) = (Proxy::to(server.address()), Proxy::to(server.address()));
    let endpoints = format!("{},{}", first.address, second.address);
    server.etcdctl(&["put", "k", "1"]);
    let arguments = ["watch", "k", "--rev", "2", "--endpoints", &endpoints];
    let watch = BackgroundCommand::start(server.home.command(&arguments));
    assert_eq!(watch.line(), "2\tput\tk\t1");
    first.close();
    server.etcdctl(&["put", "k", "2"]);
    assert_eq!(watch.line(), "3\tput\tk\t2");
    let ended = watch.interrupt();
    assert_eq!(ended.code, Some(0));
    let says = format!("warning: lost the connection to {}: ", first.address);
    assert!(ended.err.starts_with(&says), "{}", ended.err);
    let says = format!("resumed at {} from revision 3", second.address);
    assert!(ended.err.contains(&says), "{}", ended.err);
}

fn leases_are_granted_renewed_and_revoked(server: &TestServer) {
    let granted = server.json("lease grant 60");
    let id = granted["id"].as_str().unwrap().to_owned();
    assert_eq!(granted["ttl_seconds"], 60);
    server.etcdctl(&["put", "n/1", "up", &format!("--lease={id}")]);
    let ttl = server.json(&["lease", "ttl", &id, "--keys"]);
    assert_eq!((&ttl["granted_seconds"], &ttl["keys"][0]["key"]), (&60.into(), &"n/1".into()));
    assert!(ttl["ttl_seconds"].as_u64().unwrap() >= 50, "{ttl}");
    let text = server.ok(&["lease", "ttl", &id, "--keys"]);
    assert!(text.starts_with(&format!("lease {id}: ")), "{text}");
    assert!(text.ends_with(" s of 60 s left\nn/1\n"), "{text}");
    assert_eq!(server.leases(), format!("{id}\n"));
    assert_eq!(server.json("lease list")["leases"], json!([id]));
    let renewed = server.json(&["lease", "keep-alive", &id, "--once"]);
    assert_eq!((&renewed["id"], &renewed["ttl_seconds"]), (&id.as_str().into(), &60.into()));
    let kept = server.start(&["lease", "keep-alive", &id]);
    assert_eq!(kept.line(), format!("lease {id} renewed for 60 s"));
    let ended = kept.interrupt();
    assert_eq!((ended.code, &ended.err[..]), (Some(0), ""));
    assert_eq!(server.ok(&["lease", "revoke", &id]), format!("lease {id} revoked\n"));
    assert_eq!(server.count("n/"), 0);
    for gone in [&["lease", "ttl", &id][..], &["lease", "keep-alive", &id]] {
        let err = server.fails(1, gone);
        assert!(err.contains(&format!("there is no lease {id}")), "{err}");
    }
    let err = server.fails(1, &["lease", "revoke", &id]);
    assert!(err.contains("etcdserver: requested lease not found"), "{err}");
    server.fails(2, "lease grant 0");
    server.fails(2, &["lease", "ttl", "no lease"]);

    let short = server.ok("lease grant 9s --id 1a -o name");
    assert_eq!(short, "000000000000001a\n");
    let err = server.fails(1, "lease grant 9s --id 1a");
    assert!(err.contains("etcdserver: lease already exists"), "{err}");
    let kept = server.start(&["lease", "keep-alive", "1a"]);
    kept.line();
    assert_eq!(server.json("lease revoke 1a")["id"], "000000000000001a");
    let ended = kept.wait_for_exit();
    assert_eq!(ended.code, Some(1));
    assert!(ended.err.contains("lease 000000000000001a was lost: its lease has expired"));
}

fn the_next_waiter_gets_the_lock_with_a_higher_token(server: &TestServer) {
    let script = "echo $KVRAFT_FENCING_TOKEN $KVRAFT_LOCK_KEY; cat; exit 7";
    let mut first = server.start(&["lock", "m", "--", "sh", "-c", script]);
    let line = first.line();
    let (first_token, key) = line.split_once(' ').unwrap();
    assert!(key.starts_with("m/") && server.etcdctl(&["get", key]).starts_with(key));
    let mut second = server.start(&["lock", "m", "--", "sh", "-c", script]);
    wait_until("both have a key", || server.count("m/") == 2);
    first.write_input("worked\n");
    assert_eq!(first.line(), "worked");
    assert!(!second.has_exited() && !first.has_exited());
    first.close_input();
    assert_eq!(first.wait_for_exit().code, Some(7), "the command's own code");
    let line = second.line();
    let token = |text: &str| text.parse::<u64>().unwrap();
    assert!(token(line.split(' ').next().unwrap()) > token(first_token), "{line} {first_token}");
    second.close_input();
    assert_eq!(second.wait_for_exit().code, Some(7));
    assert_eq!(server.count("m/"), 0, "the lock is released at once");
    assert_eq!(server.leases(), "");

    let held = server.start(&["lock", "m", "-o", "json"]);
    let output: Value = serde_json::from_str(&held.line()).unwrap();
    assert!(output["fencing_token"].as_u64().unwrap() > token(first_token), "{output}");
    let waiting = server.start(&["lock", "m"]);
    wait_until("both have a key", || server.count("m/") == 2);
    let ended = waiting.interrupt();
    assert_eq!(ended.code, Some(130), "{}", ended.err);
    wait_until("it waits no more", || server.count("m/") == 1);
    assert_eq!(held.interrupt().code, Some(0));
    assert_eq!(server.count("m/"), 0);
    let err = server.fails(2, "lock m -- /no/such/program");
    assert!(err.contains("cannot run `/no/such/program`"), "{err}");
    assert_eq!(server.count("m/"), 0, "nor is it held after that");
    server.fails(2, "lock m --ttl 0 -- true");
}

fn a_command_is_terminated_when_its_lock_is_lost(server: &TestServer) {
    let lease = || server.leases().trim().to_owned();
    let polite = "trap 'echo asked; exit 3' TERM; echo up; while :; do sleep 0.05; done";
    let locked = server.start(&["lock", "m", "--ttl", "3", "--", "sh", "-c", polite]);
    assert_eq!(locked.line(), "up");
    assert_eq!(server.json(&["lease", "ttl", &lease()])["granted_seconds"], 3);
    server.ok(&["lease", "revoke", &lease()]);
    assert_eq!(locked.line(), "asked");
    let ended = locked.wait_for_exit();
    assert_eq!(ended.code, Some(1));
    assert!(
        ended.err.contains("the lock `m` was lost, and the command was terminated"),
        "{ended:?}"
    );

    let deaf = "trap '' TERM; echo up; while :; do sleep 0.05; done";
    let locked = server.start(&["lock", "m", "--ttl", "3", "--", "sh", "-c", deaf]);
    assert_eq!(locked.line(), "up");
    server.ok(&["lease", "revoke", &lease()]);
    assert_eq!(locked.wait_for_exit().code, Some(1));

    // kvctl passes SIGTERM to the command, and releases the lock when that exits.
    let locked = server.start(&["lock", "m", "--", "sh", "-c", polite]);
    assert_eq!(locked.line(), "up");
    locked.signal(Signal::TERM);
    assert_eq!(locked.line(), "asked");
    assert_eq!(locked.wait_for_exit().code, Some(3));
    assert_eq!(server.count("m/"), 0);
}

fn listeners_see_each_elected_leader(server: &TestServer) {
    let listening = server.start(&["elect", "e", "--listen"]);
    let first = server.start(&["elect", "e", "one"]);
    let line = first.line();
    assert!(line.starts_with("elected as e/") && line.contains(", fencing token "), "{line}");
    assert!(listening.line().ends_with("\tone"));
    let second = server.start(&["elect", "e", "two", "-o", "json"]);
    wait_until("both are candidates", || server.count("e/") == 2);
    let ended = first.interrupt();
    assert_eq!((ended.code, &ended.err[..]), (Some(0), ""));
    let output: Value = serde_json::from_str(&second.line()).unwrap();
    assert!(output["key"].as_str().unwrap().starts_with("e/"), "{output}");
    assert!(listening.line().ends_with("\ttwo"));
    server.ok(&["lease", "revoke", output["lease"].as_str().unwrap()]);
    let ended = second.wait_for_exit();
    assert_eq!(ended.code, Some(1));
    assert!(ended.err.contains("lost the leadership of `e`"), "{}", ended.err);
    assert_eq!(listening.interrupt().code, Some(0));
    server.fails(2, "elect e");
}

fn defrag_and_alarm_commands_work(server: &TestServer) {
    let done = server.ok("defrag");
    assert_eq!(done.lines().count(), server.addresses.len());
    for address in &server.addresses {
        assert!(done.contains(&format!("{address} done in ")), "{done}");
    }
    let done = server.json("defrag");
    assert_eq!(done["endpoints"].as_array().unwrap().len(), server.addresses.len());
    assert_eq!(done["endpoints"][0]["error"], Value::Null);
    let some = format!("{},127.0.0.1:1", server.address());
    let err = server.home.run(&["defrag", "--endpoints", &some, "--timeout", "1s"]);
    assert_eq!((err.code, err.out.lines().count()), (1, 1), "{}", err.err);
    assert!(err.err.contains("error: 1 of 2 nodes were not defragmented"), "{}", err.err);
    assert_eq!(server.json("alarm list")["alarms"], Value::Array(Vec::new()));
    // etcd raises this alarm on request.
    let raised = crate::kvctl_etcd::block_on(async {
        let client = Client::new([server.address()], Options::default()).unwrap();
        let member_id = client.status().await.unwrap().header.unwrap().member_id;
        let (action, alarm) = (AlarmAction::Activate as i32, pb::AlarmType::Nospace as i32);
        client.alarm(pb::AlarmRequest { action, member_id, alarm }).await
    });
    raised.unwrap();
    assert!(server.ok("alarm list").ends_with(": nospace\n"));
    assert_eq!(server.json("alarm list")["alarms"][0]["alarm"], "nospace");
    assert!(server.ok("alarm disarm").ends_with(": nospace cleared\n"));
    assert_eq!(server.ok("alarm list"), "");
}

#[test]
fn errors_name_unreachable_and_invalid_endpoints() {
    let home = Home::new();
    let err = home.fails(1, "watch k");
    assert!(err.contains("there is no cluster `default`"), "{err}");
    let nobody = ["lease", "list", "--endpoints", "127.0.0.1:1", "--timeout", "200ms"];
    let err = home.fails(3, &nobody);
    assert!(err.contains("127.0.0.1:1: cannot connect"), "{err}");
    let err = home.fails(2, "lock m --endpoints unix:/x");
    assert!(err.contains("unix:/x does not serve etcd's API"), "{err}");
}

/// kvctl finds its own cluster without being given an endpoint.
#[test]
fn the_local_cluster_is_found_and_reported_when_down() {
    let cluster = TestCluster::local(3);
    let served = cluster.ok("env -o name");
    crate::kvctl_etcd::block_on(async {
        let client = Client::new(served.lines(), Options::default()).unwrap();
        let mut revisions = Vec::new();
        for node in client.each() {
            let done = node.put(crate::kvctl_etcd::client::put("k", "v")).await.unwrap();
            revisions.push(done.header.unwrap().revision);
        }
        assert_eq!(revisions, [2, 3, 4]);
        assert_eq!(client.member_list(false).await.unwrap().len(), 3);
        let refused = client.put(crate::kvctl_etcd::client::put("", "v")).await.unwrap_err();
        assert_eq!(refused.text, "etcdserver: key is not provided");
    });
    cluster.ok("cluster down");
    let err = cluster.fails(1, "lease list --timeout 1s");
    assert!(err.contains("is not running") && err.contains("kvctl cluster up"), "{err}");
}
