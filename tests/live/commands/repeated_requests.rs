//! A request for a state that already holds succeeds, so that a script can repeat it.

use crate::support::{Home, Kind, TestCluster};

/// `through` selects the way to the cluster, whose leader and term must not change.
fn repeat_requests(home: &Home, through: &[&str]) {
    let ok = |arguments: &[&str]| home.ok(&[arguments, through].concat());
    let json = |arguments: &[&str]| home.json(&[arguments, through].concat());
    let before = json(&["member", "list"]);
    let leader = before["leader"].to_string();
    assert!(ok(&["leader", "transfer", &leader]).contains("is already the leader"));
    let transfer = json(&["leader", "transfer", &leader]);
    assert_eq!([&transfer["from"], &transfer["to"]], [&before["leader"]; 2]);
    assert_eq!(transfer["term"], before["term"]);
    assert!(ok(&["member", "promote", &leader]).contains("is already a voter"));
    assert_eq!(json(&["member", "promote", &leader])["role"], "voter");
}

fn repeat_requests_everywhere(home: &Home) {
    repeat_requests(home, &[]);
    assert!(home.ok("member add --id 1").contains("is already a voter"));
    let status = home.json("cluster status");
    repeat_requests(home, &["--endpoints", status["nodes"][0]["grpc"].as_str().unwrap()]);
}

#[test]
fn a_request_for_the_current_state_succeeds() {
    repeat_requests_everywhere(&TestCluster::local(1));
}

#[test]
#[ignore = "needs etcd"]
fn a_request_for_the_current_state_of_an_etcd_succeeds() {
    repeat_requests_everywhere(&TestCluster::start(Kind::Etcd, 1));
}
