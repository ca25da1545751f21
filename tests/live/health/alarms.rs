//! Alarms and differing states, in every place that shows health.

use kvraft_etcd_client::{Client, Options, pb};
use serde_json::Value;

use super::{assert_health, endpoints_option, has_problem, status};
use crate::console::http::Console;
use crate::support::etcd_client::divergence::{CAN_DIVERGE, diverge};
use crate::support::http::{HttpClient, scrape};
use crate::support::terminal::Terminal;
use crate::support::{Kind, TestCluster, block_on, wait_until};

pub(super) fn fill(cluster: &TestCluster) {
    let value = [b'x'; 200_000];
    wait_until("the quota is not reached", || {
        cluster.run_with(&["put", &format!("big/{}", rand::random::<u32>()), "-"], &value);
        cluster.ok("alarm list").contains("nospace")
    });
}

pub(super) fn raise_corrupt(cluster: &TestCluster) {
    block_on(async {
        let client = Client::new(cluster.endpoints(), Options::default()).unwrap();
        let member_id = client.status().await.unwrap().header.unwrap().member_id;
        let action = pb::alarm_request::AlarmAction::Activate.into();
        let request = pb::AlarmRequest { action, member_id, alarm: pb::AlarmType::Corrupt.into() };
        client.alarm(request).await.unwrap();
    });
}

/// Checks every view of a cluster that has the `alarm`.
fn assert_alarm_is_shown(cluster: &TestCluster, alarm: &str) {
    let kind = format!("alarm-{alarm}");
    let name = alarm.to_uppercase();
    let headline = format!("not ready (alarm {name})");
    for options in [String::new(), endpoints_option(cluster)] {
        wait_until("no alarm is named", || has_problem(&status(cluster, &options), &kind));
        assert_health(cluster, &options, "not-ready", alarm);
        assert!(cluster.ok(&format!("cluster status {options}")).contains(&headline));
        let waited = cluster.fails(3, &format!("cluster wait --timeout 3s {options}"), &name);
        assert!(waited.contains("disarm"), "{waited}");
        cluster.ok(&format!("cluster wait --leader {options}"));
    }
    cluster.fails(5, "verify --duration 1s", &name);
    Console::of(cluster).stream().until("the console names no alarm", |it| {
        it.state["headline"]["severity"] == "not-ready"
            && it.state["problems"].to_string().contains(&name)
    });
    // If the event falls into an election, it names that problem before the alarm.
    let is_event =
        |line: &str| line.contains("not ready; ") && line.contains(&format!("; the alarm {name}"));
    wait_until("no event names the alarm", || {
        cluster.ok("cluster events -n 1000").lines().any(is_event)
    });

    let status = status(cluster, "");
    let metrics = scrape(status["http_address"].as_str().unwrap());
    for line in [
        "kvraft_supervisor_cluster_ready 0".to_owned(),
        "kvraft_supervisor_cluster_health{health=\"not-ready\"} 1".to_owned(),
        format!("kvraft_supervisor_cluster_problems{{kind=\"{kind}\"}} 1"),
    ] {
        assert!(metrics.contains(&line), "{line}");
    }
    for node in status["nodes"].as_array().unwrap() {
        let address = node["http"].as_str().unwrap();
        let gauge = format!("kvraft_alarm_raised{{alarm=\"{alarm}\"}} 1");
        wait_until("a node has no alarm", || scrape(address).contains(&gauge));
        wait_until("a probe keeps the operator out", || {
            HttpClient::at(address).get("/ready").status == 200
        });
    }
}

crate::on_kinds!(every_view_shows_an_alarm: local, etcd = "needs etcd");
fn every_view_shows_an_alarm(kind: Kind) {
    let cluster = &TestCluster::builder(kind, 3).quota(1 << 20).start();
    fill(cluster);
    assert_alarm_is_shown(cluster, "nospace");
    cluster.ok("cluster down");
    // A full cluster must start. Its nodes count as started before they have applied the alarm.
    wait_until("the start names no alarm", || cluster.ok("cluster up").contains("alarm NOSPACE"));
    // These are the steps that the warning recommends.
    cluster.ok("del big/ --prefix");
    cluster.ok("compact");
    cluster.ok("defrag");
    cluster.ok("alarm disarm");
    cluster.ok("cluster wait");
    assert_health(cluster, "", "ready", "after the repair");

    raise_corrupt(cluster);
    assert_alarm_is_shown(cluster, "corrupt");
    cluster.ok("alarm disarm");
    assert_health(cluster, "", "ready", "after disarming");
}

#[test]
#[ignore = "needs tmux"]
fn top_names_an_alarm() {
    let cluster = TestCluster::local(1);
    raise_corrupt(&cluster);
    Terminal::run(&cluster, "top", "").until("no alarm is named", |screen| {
        screen.contains("NOT READY") && screen.contains("the alarm CORRUPT is raised")
    });
}

/// Checks that the status names exactly the nodes whose value of `key` no majority shares.
fn assert_differing_states_are_named(cluster: &TestCluster, key: &str) {
    let value = |node: u64| cluster.run(&format!("get {key} --stale --node {node}")).out;
    let is_alone = |node: &u64| (1..=3).filter(|other| value(*other) == value(*node)).count() == 1;
    for options in [endpoints_option(cluster), String::new()] {
        // Until the third member has reported its state, both of the others are suspects.
        wait_until("the status does not name the nodes that differ", || {
            let status = status(cluster, &options);
            let mut problems = status["problems"].as_array().unwrap().iter();
            let Some(problem) = problems.find(|it| it["kind"] == "states-differ") else {
                return false;
            };
            assert!(status["ready"] == false && status["health"] != "ready", "{status:#}");
            let named = problem["nodes"].as_array().unwrap();
            let alone = Vec::from_iter((1..=3).filter(is_alone).map(Value::from));
            // Only the supervisor knows the numbers that `--node` takes.
            if options.is_empty() { *named == alone } else { named.len() == alone.len() }
        });
    }
    let doctor = cluster.run("doctor -o json");
    let report: Value = serde_json::from_str(&doctor.out).unwrap();
    let check = report["checks"].as_array().unwrap().iter().find(|it| it["name"] == "cluster");
    assert_eq!((doctor.code, &check.unwrap()["verdict"]), (1, &Value::from("fail")), "{report:#}");
}

#[test]
fn a_lying_leader_makes_the_states_differ() {
    let cluster = TestCluster::builder(Kind::Local, 3).steady_leader().start();
    cluster.enforce(|| drop(cluster.ok("chaos liar leader --yes --equivocate")));
    cluster.ok("put key value");
    assert_differing_states_are_named(&cluster, "key");
}

#[test]
#[ignore = "needs etcd"]
fn a_failed_transaction_makes_the_states_of_etcd_differ() {
    let cluster = TestCluster::builder(Kind::Etcd, 3).etcd(CAN_DIVERGE).start();
    diverge(&cluster.endpoint(1), "key");
    assert_differing_states_are_named(&cluster, "key");
}
