//! Logs of the nodes and the supervisor, `kvctl cluster logs`, and slow motion.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::sync::mpsc;

use crate::support::wait::{TIMEOUT, wait_until};
use crate::support::{Home, TestCluster};
use serde_json::Value;

/// Returns log lines as JSON.
fn lines(home: &Home, arguments: &[&str]) -> Vec<Value> {
    let command = [&["cluster", "logs", "-n", "1000", "-o", "json"], arguments].concat();
    home.ok(&command).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns true if a line comes from `node` and contains `message`.
fn line_matches(line: &Value, node: impl Into<Value>, message: &str) -> bool {
    line["node"] == node.into() && line["line"].as_str().unwrap().contains(message)
}

#[test]
fn every_line_has_its_node_term_and_index() {
    let home = Home::new();
    home.ok("cluster up -n 3 --log-format json");
    let first = home.leader();
    home.ok("put k v");
    home.ok(&["node", "stop", &first.to_string(), "--yes"]);
    home.ok("cluster wait");
    let second = home.leader();
    home.ok(&["node", "start", &first.to_string()]);
    let followed = |home: &Home| {
        let all = lines(home, &["--node", &first.to_string()]);
        let starts = all.iter().rposition(|line| line_matches(line, first, "is starting")).unwrap();
        all[starts..].iter().any(|line| line_matches(line, first, "following a leader"))
    };
    wait_until("the node does not log its leader", || followed(&home));

    let all = lines(&home, &[]);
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
        assert!(fields["target"].as_str().unwrap().starts_with("kvraft::node"), "{fields}");
    }
    let stopped = |line: &Value| line_matches(line, Value::Null, "node-stopped");
    assert!(all.iter().any(stopped), "the supervisor's output is missing");
    // The file contains only JSON objects, but the command prints text.
    let file = home.path().join(format!("default/nodes/{second}/node.log"));
    for line in std::fs::read_to_string(file).unwrap().lines() {
        let object: Value = serde_json::from_str(line).unwrap();
        assert_eq!(object["node"], second, "{line}");
    }
    let shown = home.ok(&["cluster", "logs", "--node", &second.to_string()]);
    assert!(shown.contains(" INFO became leader ") && !shown.contains(r#"{""#), "{shown}");
    assert!(shown.lines().all(|line| line.starts_with(&format!("{second} │ 20"))), "{shown}");
    let severe = lines(&home, &["--level", "warn"]);
    assert!(severe.iter().all(|line| line["level"] == "WARN" || line["level"] == "ERROR"));
    assert!(home.fails(2, "cluster logs --level loud").contains("not one of error"));
    assert!(home.fails(2, "cluster logs --node 7").contains("no node 7"));
}

/// Running `cluster logs -f`, which is killed when dropped.
struct LogFollower {
    child: Child,
    lines: mpsc::Receiver<String>,
}

impl LogFollower {
    fn start(home: &Home) -> LogFollower {
        let mut command = home.command("cluster logs -f -n 1000");
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let (sender, lines) = mpsc::channel();
        let out = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            out.lines().map_while(Result::ok).for_each(|line| drop(sender.send(line)));
        });
        LogFollower { child, lines }
    }

    /// Returns all lines up to the first that `wanted` accepts.
    fn until(&self, wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let mut seen = Vec::new();
        loop {
            let line = self.lines.recv_timeout(TIMEOUT);
            let line = line.unwrap_or_else(|_| panic!("it does not come: {seen:#?}"));
            seen.push(line);
            if wanted(&seen[seen.len() - 1]) {
                return seen;
            }
        }
    }
}

impl Drop for LogFollower {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn followed_logs_stay_ordered_across_restarts_and_new_members() {
    let cluster = TestCluster::local(3);
    let first = cluster.leader();
    let following = LogFollower::start(&cluster);
    let mut seen = following.until(|line| line.contains("became leader"));
    cluster.ok(&["node", "kill", &first.to_string()]);
    // The killed node restarts at once, so it may be elected again.
    seen.extend(
        following.until(|line| !line.starts_with('s') && line.contains(" INFO became leader ")),
    );
    cluster.ok("member add");
    seen.extend(following.until(|line| line.starts_with("4 │") && line.contains("is starting")));
    seen.extend(following.until(|line| line.starts_with("4 │") && line.contains("became a voter")));
    let times: Vec<&str> = seen.iter().map(|line| line.split(' ').nth(2).unwrap()).collect();
    // The new member's file is discovered late, so its lines may be out of order.
    let known: Vec<&str> = (times.iter().zip(&seen))
        .filter(|(_, line)| !line.starts_with('4'))
        .map(|(time, _)| *time)
        .collect();
    assert!(known.is_sorted(), "{seen:#?}");
    assert!(seen.iter().any(|line| line.starts_with("s │")), "{seen:#?}");
}

/// Uses slow motion, so that the isolated leader keeps its role for a while.
#[test]
fn truncation_of_conflicting_entries_is_logged() {
    let home = Home::with_default_timings();
    home.ok("cluster up -n 3 --slow 10x");
    let old = home.leader();
    let status = home.json("cluster status");
    let address = status["nodes"][old as usize - 1]["client"].as_str().unwrap().to_owned();
    home.ok("chaos isolate leader");
    let put = home.run(&["put", "k", "lost", "--endpoints", &address, "--timeout", "1s"]);
    assert_ne!(put.code, 0, "{}", put.out);
    wait_until("no other node leads", || home.leader() != old);
    home.ok("put k kept --timeout 20s");
    home.ok("chaos heal");
    wait_until("the message does not name the cause", || {
        let all = lines(&home, &["--node", &old.to_string(), "--level", "warn"]);
        all.iter().any(|line| line_matches(line, old, "removed uncommitted entries"))
    });
    assert_eq!(home.ok("get k --timeout 20s"), "kept\n");
}

#[test]
fn slow_motion_delays_elections_and_messages() {
    let home = Home::with_default_timings();
    let stderr_text = home.fails(2, "cluster up --slow 1000x");
    assert!(stderr_text.contains("from 1 to 50"), "{stderr_text}");
    home.ok("cluster up -n 3 --slow 5x");
    let status = home.json("cluster status");
    assert_eq!(status["slow"], 5);
    assert!(home.ok("cluster status").contains("in slow motion (5x)"));
    let file = home.path().join("default/nodes/2/node.toml");
    let file = std::fs::read_to_string(file).unwrap();
    for line in [
        "election_timeout_min_millis = 750",
        "election_timeout_max_millis = 1500",
        "heartbeat_millis = 250",
        "link_delay_millis = 50",
    ] {
        assert!(file.lines().any(|it| it == line), "no {line}:\n{file}");
    }
    // Each message must take at least 50 ms. Use the nodes' own measurements: timing the round trip
    // here would make the test depend on timing.
    home.ok("put k v");
    let took = |home: &Home| {
        let status = home.json("cluster status");
        let leader = status["leader"].as_u64().unwrap() as usize;
        let links = status["nodes"][leader - 1]["report"]["links"].as_array().unwrap().clone();
        let of = |name: &str| links.iter().map(|it| it[name].as_u64().unwrap()).sum::<u64>();
        (of("deliveries"), of("delivery_micros"))
    };
    wait_until("nothing is delivered", || took(&home).0 > 0);
    let (deliveries, micros) = took(&home);
    assert!(micros / deliveries >= 50_000, "{micros} µs for {deliveries} deliveries");
    // Slow motion is not a fault, so it is not listed and healing does not affect it.
    assert_eq!(home.json("chaos status")["faults"].as_array().unwrap().len(), 0);
    home.ok("chaos partition 1|2,3");
    home.ok("chaos heal");
    home.ok("cluster wait --ready");
    home.ok("put k w");
    let stderr_text = home.fails(2, "cluster up --slow 7x");
    assert!(
        stderr_text.contains("--slow 5x, but you asked for 7x: set `slow = 7`"),
        "{stderr_text}"
    );
}
