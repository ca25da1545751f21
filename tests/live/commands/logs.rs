//! Logs of the nodes and the supervisor, and `kvctl cluster logs`.

use serde_json::Value;

use crate::support::{Kind, TestCluster, wait_until};

/// Returns log lines as JSON.
fn lines(cluster: &TestCluster, arguments: &[&str]) -> Vec<Value> {
    let command = [&["cluster", "logs", "-n", "1000", "-o", "json"], arguments].concat();
    cluster.ok(&command).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns true if a line comes from `node` and contains `message`.
fn line_matches(line: &Value, node: impl Into<Value>, message: &str) -> bool {
    line["node"] == node.into() && line["line"].as_str().unwrap().contains(message)
}

#[test]
fn every_line_has_its_node_term_and_index() {
    let cluster = TestCluster::builder(Kind::Local, 3).options("--log-format json").start();
    let first = cluster.leader();
    cluster.ok("put k v");
    cluster.ok(&["node", "stop", &first.to_string(), "--yes"]);
    cluster.ok("cluster wait");
    let second = cluster.leader();
    cluster.ok(&["node", "start", &first.to_string()]);
    let followed = || {
        let all = lines(&cluster, &["--node", &first.to_string()]);
        let starts = all.iter().rposition(|line| line_matches(line, first, "is starting")).unwrap();
        all[starts..].iter().any(|line| line_matches(line, first, "following a leader"))
    };
    wait_until("the node does not log its leader", followed);

    let all = lines(&cluster, &[]);
    let times: Vec<&str> = all.iter().map(|line| line["time"].as_str().unwrap()).collect();
    assert!(times.is_sorted(), "{times:?}");
    for node in [first, second] {
        let leads = all.iter().find(|line| line_matches(line, node, "became leader")).unwrap();
        let stands =
            all.iter().position(|line| line_matches(line, node, "started an election")).unwrap();
        assert!(all[stands..].contains(leads), "a node campaigns before it leads");
        let fields = &leads["fields"];
        assert_eq!((&fields["node"], &leads["level"]), (&node.into(), &"INFO".into()));
        assert!(fields["term"].as_u64() >= Some(2), "{fields}");
        assert!(fields["index"].as_u64() >= Some(2), "{fields}");
        assert!(fields["target"].as_str().unwrap().starts_with("kvraft_node"), "{fields}");
    }
    let stopped = |line: &Value| line_matches(line, Value::Null, "node-stopped");
    assert!(all.iter().any(stopped), "the supervisor's output is missing");
    // The file contains only JSON objects, but the command prints text.
    let file = cluster.node_directory(second).join("node.log");
    for line in std::fs::read_to_string(file).unwrap().lines() {
        let object: Value = serde_json::from_str(line).unwrap();
        assert_eq!(object["node"], second, "{line}");
    }
    let shown = cluster.ok(&["cluster", "logs", "--node", &second.to_string()]);
    assert!(shown.contains(" INFO became leader ") && !shown.contains(r#"{""#), "{shown}");
    assert!(shown.lines().all(|line| line.starts_with(&format!("{second} │ 20"))), "{shown}");
    let severe = lines(&cluster, &["--level", "warn"]);
    assert!(severe.iter().all(|line| line["level"] == "WARN" || line["level"] == "ERROR"));
    cluster.fails(2, "cluster logs --level loud", "not one of error");
    cluster.fails(2, "cluster logs --node 7", "no node 7");
}

#[test]
fn followed_logs_stay_ordered_across_restarts_and_new_members() {
    let cluster = TestCluster::local(3);
    let first = cluster.leader();
    let following = cluster.spawn("cluster logs -f -n 1000");
    let mut seen = Vec::new();
    let mut read_until = |is_wanted: fn(&str) -> bool| loop {
        seen.push(following.line());
        if is_wanted(seen.last().unwrap()) {
            break;
        }
    };
    read_until(|line| line.contains("became leader"));
    cluster.ok(&["node", "kill", &first.to_string()]);
    // The killed node restarts at once, so it may be elected again.
    read_until(|line| !line.starts_with('s') && line.contains(" INFO became leader "));
    cluster.ok("member add");
    read_until(|line| line.starts_with("4 │") && line.contains("is starting"));
    read_until(|line| line.starts_with("4 │") && line.contains("became a voter"));
    let times: Vec<&str> = seen.iter().map(|line| line.split(' ').nth(2).unwrap()).collect();
    // The new member's file is discovered late, so its lines may be out of order.
    let known: Vec<&str> = (times.iter().zip(&seen))
        .filter(|(_, line)| !line.starts_with('4'))
        .map(|(time, _)| *time)
        .collect();
    assert!(known.is_sorted(), "{seen:#?}");
    assert!(seen.iter().any(|line| line.starts_with("s │")), "{seen:#?}");
}
