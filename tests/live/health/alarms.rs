//! Alarms and differing states, in every place that shows health.

use kvraft::etcd_client::{Client, Options, pb};
use serde_json::Value;

use super::{assert_health, endpoints_option, etcd_cluster, has_problem, ok, status, words};
use crate::console::http::Console;
use crate::kvctl_etcd::{block_on, diverge};
use crate::support::http::HttpClient;
use crate::support::terminal::Terminal;
use crate::support::wait::wait_until;
use crate::support::{Home, Kind, TestCluster};

fn page(address: &Value, path: &str) -> (u16, String) {
    let response = HttpClient::at(address.as_str().unwrap()).get(path);
    (response.status, response.text)
}

fn fill(home: &Home) {
    let value = [b'x'; 200_000];
    wait_until("the quota is not reached", || {
        home.run_with(&["put", &format!("big/{}", rand::random::<u32>()), "-"], &value);
        ok(home, "alarm list").contains("nospace")
    });
}

fn raise_corrupt(home: &Home) {
    let endpoints = ok(home, "env -o name");
    block_on(async {
        let client = Client::new(endpoints.lines(), Options::default()).unwrap();
        let member_id = client.status().await.unwrap().header.unwrap().member_id;
        let action = pb::alarm_request::AlarmAction::Activate.into();
        let request = pb::AlarmRequest { action, member_id, alarm: pb::AlarmType::Corrupt.into() };
        client.alarm(request).await.unwrap();
    });
}

/// Checks every view of a cluster that has the `alarm`.
fn assert_alarm_is_shown(home: &Home, alarm: &str) {
    let (kind, name) = (format!("alarm-{alarm}"), alarm.to_uppercase());
    let headline = format!("not ready (alarm {name})");
    for options in [String::new(), endpoints_option(home)] {
        wait_until("no alarm is named", || has_problem(&status(home, &options), &kind));
        assert_health(home, &options, "not-ready", alarm);
        assert!(ok(home, &format!("cluster status {options}")).contains(&headline));
        let waited = home.fails(3, &format!("cluster wait --timeout 3s {options}"));
        assert!(waited.contains(&name) && waited.contains("disarm"), "{waited}");
        ok(home, &format!("cluster wait --leader {options}"));
    }
    assert!(home.fails(5, "verify --duration 1s").contains(&name));
    Console::of(home).stream().until("the console names no alarm", |it| {
        it.state["health"] == headline && it.state["problems"].to_string().contains(&name)
    });
    // If the event falls into an election, it names that problem before the alarm.
    let is_event =
        |line: &str| line.contains("not ready; ") && line.contains(&format!("; the alarm {name}"));
    wait_until("no event names the alarm", || {
        ok(home, "cluster events -n 1000").lines().any(is_event)
    });

    let status = status(home, "");
    let metrics = page(&status["http_address"], "/metrics").1;
    for line in [
        "kvraft_supervisor_cluster_ready 0".to_owned(),
        "kvraft_supervisor_cluster_health{health=\"not-ready\"} 1".to_owned(),
        format!("kvraft_supervisor_cluster_problems{{kind=\"{kind}\"}} 1"),
    ] {
        assert!(metrics.contains(&line), "{line}");
    }
    for node in status["nodes"].as_array().unwrap() {
        let gauge = format!("kvraft_alarm_raised{{alarm=\"{alarm}\"}} 1");
        wait_until("a node has no alarm", || page(&node["http"], "/metrics").1.contains(&gauge));
        wait_until("a probe keeps the operator out", || page(&node["http"], "/ready").0 == 200);
    }
}

fn walk_through_alarms(home: &Home) {
    fill(home);
    assert_alarm_is_shown(home, "nospace");
    ok(home, "cluster down");
    // A full cluster must start. Its nodes count as started before they have applied the alarm.
    wait_until("the start names no alarm", || ok(home, "cluster up").contains("alarm NOSPACE"));
    // These are the steps that the warning recommends.
    ok(home, "del big/ --prefix");
    ok(home, "compact");
    ok(home, "defrag");
    ok(home, "alarm disarm");
    ok(home, "cluster wait");
    assert_health(home, "", "ready", "after the repair");

    raise_corrupt(home);
    assert_alarm_is_shown(home, "corrupt");
    ok(home, "alarm disarm");
    assert_health(home, "", "ready", "after disarming");
}

#[test]
fn of_kvraft() {
    let home = Home::new();
    home.up_with(3, &["quota = \"1MiB\""]);
    walk_through_alarms(&home);
}

#[test]
#[ignore = "needs etcd"]
fn of_etcd() {
    walk_through_alarms(&etcd_cluster("--etcd-flag=--quota-backend-bytes=1000000"));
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
fn assert_differing_states_are_named(home: &Home, key: &str) {
    let value = |node: u64| home.run(&format!("get {key} --stale --node {node}")).out;
    let is_alone = |node: &u64| (1..=3).filter(|other| value(*other) == value(*node)).count() == 1;
    for options in [endpoints_option(home), String::new()] {
        // Until the third member has reported its state, both of the others are suspects.
        wait_until("the status does not name the nodes that differ", || {
            let status = status(home, &options);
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
}

#[test]
fn a_lying_leader_makes_the_states_differ() {
    let cluster = TestCluster::builder(Kind::Local, 3).steady_leader().start();
    cluster.enforce(|| drop(ok(&cluster, "chaos liar leader --equivocate")));
    ok(&cluster, "put key value");
    assert_differing_states_are_named(&cluster, "key");
}

#[test]
#[ignore = "needs etcd"]
fn a_failed_transaction_makes_the_states_of_etcd_differ() {
    let home = etcd_cluster("");
    diverge(ok(&home, "env -o name").lines().next().unwrap(), "key");
    assert_differing_states_are_named(&home, "key");
}
