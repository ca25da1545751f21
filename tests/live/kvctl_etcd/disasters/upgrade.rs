//! A rolling upgrade from the oldest etcd to the newest.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::{newest_etcd, nodes, oldest_etcd, three_members, words};
use crate::support::Home;
use crate::support::http::HttpClient;
use crate::support::wait::wait_until;

/// Returns the number of members that the table of the status shows with etcd 3.5.
fn upgraded(home: &Home) -> usize {
    let status = home.ok("cluster status");
    let rows = status.lines().filter(|line| line.starts_with(char::is_numeric));
    rows.filter(|row| row.contains("etcd 3.5.")).count()
}

/// Returns the number of logins that the members have completed, according to their metrics.
fn logins(members: &[HttpClient]) -> u64 {
    let series = r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Authenticate""#;
    let count = |member: &HttpClient| {
        let metrics = member.get("/metrics").text;
        let line = metrics.lines().find(|line| line.starts_with(series)).unwrap();
        line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()
    };
    members.iter().map(count).sum()
}

#[test]
#[ignore = "needs etcd"]
fn members_that_refuse_each_others_tokens_do_not_disturb_verify() {
    let home = three_members(&oldest_etcd(), "--bcrypt-cost=4");
    // Members of 3.4 can refuse a password that is set during the upgrade.
    assert_eq!(home.run_with("user add root --timeout 60s", b"secret\n").code, 0);
    let upgrade = format!("cluster upgrade --binary {} --stop-after 1 --no-load", newest_etcd());
    home.ok(&words(&upgrade));
    let members: Vec<_> =
        nodes(&home).iter().map(|node| HttpClient::at(node["grpc"].as_str().unwrap())).collect();
    home.ok("auth enable --timeout 60s");

    let before = logins(&members);
    // etcd 3.4 has bugs in its watches that need no fault.
    let verify = "verify --duration 2s --faults none --workloads register,cas --user root:secret";
    let run = home.run(&words(verify));
    // On a busy machine, no write may be acknowledged in that time.
    assert!(matches!(run.code, 0 | 5), "{}{}", run.out, run.err);
    let logins = logins(&members) - before;
    // Each member needs one login, and a busy machine may make the client repeat it.
    assert!((2..=9).contains(&logins), "{logins} logins");
}

#[test]
#[ignore = "needs etcd"]
fn an_upgrade_stays_half_done_until_it_is_finished_and_then_has_no_way_back() {
    let home = three_members(&oldest_etcd(), "--pre-vote");
    let upgrade = format!("cluster upgrade --binary {}", newest_etcd());
    let half = home.json(&format!("{upgrade} --stop-after 1"));
    assert_eq!(half["load"]["verdict"], "valid", "{half:#}");
    assert_eq!(half["remaining"].as_array().unwrap().len(), 2, "{half:#}");
    let node = &half["upgraded"][0]["node"];
    let report = fs::read_to_string(half["load"]["report"].as_str().unwrap()).unwrap();
    assert!(report.contains(&format!("node {node} went from etcd 3.4.")));
    assert!(home.ok("cluster events").contains(", after etcd 3.4."));
    home.ok("cluster down");
    home.ok("cluster up --timeout 60s");
    assert_eq!(upgraded(&home), 1);
    let mixed = home.run("verify --duration 1s --faults none --workloads register");
    assert!(mixed.out.contains(&format!("node {node} etcd 3.5.")), "{}{}", mixed.out, mixed.err);

    let rest = home.json(&format!("{upgrade} --no-load"));
    assert_eq!(rest["upgraded"].as_array().unwrap().len(), 2, "{rest:#}");
    assert_eq!(upgraded(&home), 3);
    let first = HttpClient::at(nodes(&home)[0]["grpc"].as_str().unwrap());
    wait_until("the cluster's version stays", || first.get("/version").text.contains("\"3.5.0\""));
    let back = format!("cluster upgrade --binary {} --nodes 1 --no-load", oldest_etcd());
    let refused = home.run(&words(&back));
    assert_eq!(refused.code, 1, "{}", refused.err);
    assert!(refused.err.contains("node 1 runs again"), "{}", refused.err);
    assert_eq!(upgraded(&home), 3);

    let flags = "--drop-etcd-flag --pre-vote --etcd-flag --snapshot-count=77 --nodes 2 --no-load";
    let changed = home.json(&format!("cluster upgrade {flags}"));
    let command = changed["upgraded"][0]["command"].as_str().unwrap();
    assert!(
        command.ends_with("--snapshot-count=77") && !command.contains("--pre-vote"),
        "{command}"
    );
}

#[test]
#[ignore = "needs etcd"]
fn an_upgrade_compares_with_what_runs_and_names_the_preconditions() {
    let home = Home::new();
    let etcd = newest_etcd();
    let up = format!("cluster up -n 1 --engine etcd --binary {etcd} --etcd-flag=--max-txn-ops=8");
    home.ok(&words(&up));
    let settings = home.path().join("default/etcd.toml");
    fs::write(&settings, fs::read_to_string(&settings).unwrap().replace("ops=8", "ops=9")).unwrap();
    let change = words("cluster upgrade --no-load --etcd-flag=--max-txn-ops=9");
    let first = home.json(&change);
    assert!(first["upgraded"][0]["command"].as_str().unwrap().ends_with("ops=9"), "{first:#}");
    let second = home.json(&change);
    assert!(second["upgraded"][0].is_null() && second["preconditions"][0].is_null(), "{second:#}");

    // No etcd 3.6 is at hand, so the same program claims that version.
    let program = home.path().join(".etcd-3.6");
    let claim = "[ \"$1\" != --version ] || exec echo etcd Version: 3.6.17";
    fs::write(&program, format!("#!/bin/sh\n{claim}\nexec {etcd} \"$@\"\n")).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let upgrade = format!("cluster upgrade --no-load --binary {}", program.display());
    let ended = home.run(&words(&upgrade));
    for part in
        ["warning: etcd supports an upgrade to 3.6 only from 3.5.32", "downgrade enable 3.5"]
    {
        assert!(ended.code == 0 && ended.err.contains(part), "{}", ended.err);
    }
}
