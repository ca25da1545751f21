//! Statements that must stay true when another node takes the lead.

use super::{ok, status, words};
use crate::support::TestCluster;
use crate::support::http::HttpClient;
use crate::support::wait::wait_until;

#[test]
fn the_lag_and_the_fault_of_a_former_leader() {
    let cluster = TestCluster::local(3);
    let records =
        String::from_iter((0..300).map(|n| format!("{{\"key\":\"{n}\",\"value\":\"\"}}\n")));
    assert_eq!(cluster.run_with("import -", records.as_bytes()).code, 0);
    let applied = |node: &serde_json::Value| node["report"]["keys"] == 300;
    wait_until("a node lags", || {
        status(&cluster, "")["nodes"].as_array().unwrap().iter().all(applied)
    });

    let injected = cluster.json("chaos partition leader");
    let old = injected["fault"]["at_begin"]["leader"].as_u64().unwrap();
    wait_until("no other node leads", || cluster.leader() != old);
    assert!(ok(&cluster, "chaos status").contains(&format!("partition {old} | ")));
    assert!(ok(&cluster, "cluster events").contains(&format!("partition {old} | ")));

    let member = || cluster.json("member list")["members"][old as usize - 1].clone();
    wait_until("the lag is unknown", || member()["lag"].as_u64().is_some_and(|lag| lag < 20));
    let series = format!("kvraft_peer_lag_entries{{peer=\"{old}\"}} ");
    for node in status(&cluster, "")["nodes"].as_array().unwrap() {
        let metrics = HttpClient::at(node["http"].as_str().unwrap()).get("/metrics").text;
        let lag = metrics.lines().find_map(|line| line.strip_prefix(&series)).unwrap_or("0");
        assert!(lag.parse::<u64>().unwrap() < 20, "{lag}");
    }

    wait_until("the old leader stays ready", || status(&cluster, "")["ready"] == false);
    let refused = cluster.fails(3, "verify --duration 1s");
    assert!(refused.contains(&format!("`partition {old} | ")) && refused.contains("chaos heal"));
}
