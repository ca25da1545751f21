//! Prometheus metrics of a running cluster's nodes and supervisor.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvraft_etcd_client::{Client, Options, pb};
use regex::Regex;

use crate::support::http::scrape;
use crate::support::{Background, Kind, TestCluster, block_on, wait_until};

/// Returns the name and metrics address of each node and of the supervisor.
fn scrape_targets(cluster: &TestCluster) -> Vec<(String, String)> {
    let status = cluster.json("cluster status");
    let nodes =
        status["nodes"].as_array().unwrap().iter().map(|node| {
            (format!("node {}", node["node"]), node["http"].as_str().unwrap().to_owned())
        });
    let supervisor = status["http_address"].as_str().unwrap().to_owned();
    nodes.chain([("the supervisor".to_owned(), supervisor)]).collect()
}

/// Returns the names of all series with their labels, except those whose labels describe a state.
fn series(text: &str) -> BTreeSet<String> {
    let samples = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    let samples = samples.filter(|line| !line.contains("_info{"));
    samples.map(|line| line.rsplit_once(' ').unwrap().0.to_owned()).collect()
}

fn value(text: &str, series: &str) -> f64 {
    let line = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("no {series} in\n{text}")).parse().unwrap()
}

/// Performs every kind of operation that a metric counts.
fn generate_activity(cluster: &TestCluster) {
    cluster.ok("put k v");
    cluster.ok("get k");
    cluster.ok("get k --stale");
    cluster.ok("lease grant 60s");
    cluster.ok("put k w");
    let revision = cluster.json("get k")["revision"].to_string();
    cluster.ok("del k");
    cluster.ok(&["compact", &revision]);
    cluster.ok("snapshot now");
    cluster.ok("leader transfer");
    cluster.ok("node kill leader");
    cluster.ok("cluster wait");
    cluster.ok("chaos pause leader");
    cluster.ok("put k v");
    cluster.ok("chaos heal");
    cluster.ok("cluster wait");
    cluster.ok("chaos delay 5ms --links 1-2");
    cluster.ok("chaos isolate 3");
    cluster.ok("put k v");
}

#[test]
fn every_series_exists_before_its_first_event() {
    let cluster = TestCluster::local(3);
    let shown = |cluster: &TestCluster| -> Vec<_> {
        scrape_targets(cluster)
            .into_iter()
            .map(|(target, at)| (target, series(&scrape(&at))))
            .collect()
    };
    let before = shown(&cluster);
    generate_activity(&cluster);
    cluster.ok("chaos heal");
    cluster.ok("cluster wait");
    for ((target, before), (_, after)) in before.iter().zip(shown(&cluster)) {
        let new: Vec<_> = after.difference(before).collect();
        assert!(new.is_empty(), "{target} exports new metrics: {new:#?}");
        let gone: Vec<_> = before.difference(&after).collect();
        assert!(gone.is_empty(), "{target} no longer exports {gone:#?}");
    }
}

#[test]
fn a_put_whose_client_gives_up_counts_as_unknown() {
    let cluster = TestCluster::local(1);
    let endpoint = cluster.ok("env -o name");
    let node = &cluster.address(1, "http");
    // The put would succeed if its client waited.
    cluster.ok("chaos disk slow 1 1s");
    wait_until("the put is not counted", || {
        block_on(async {
            let client = Client::new(endpoint.lines(), Options::default()).unwrap();
            let put = client.put(pb::PutRequest { key: "k".into(), ..Default::default() });
            let _ = tokio::time::timeout(Duration::from_millis(400), put).await;
        });
        value(&scrape(node), "kvraft_client_requests_total{kind=\"write\",outcome=\"unknown\"}")
            > 0.0
    });
}

#[test]
fn a_put_that_an_alarm_refuses_counts_as_failed() {
    let cluster = TestCluster::builder(Kind::Local, 1).quota(1 << 20).start();
    wait_until("the quota is not reached", || {
        cluster
            .run_with(&["put", &format!("big/{}", rand::random::<u32>()), "-"], &[b'x'; 400_000]);
        cluster.ok("alarm list").contains("nospace")
    });
    let node = &cluster.address(1, "http");
    let series = "kvraft_client_requests_total{kind=\"write\",outcome=\"no_space\"}";
    let before = value(&scrape(node), series);
    // This put would fit, so it reaches the state machine.
    cluster.fails(1, "put k v", "quota");
    assert_eq!(value(&scrape(node), series), before + 1.0);
}

/// Returns the row that `docs/metrics.md` must have for each metric of a scrape.
fn manual_rows(text: &str) -> BTreeSet<String> {
    #[derive(Default)]
    struct Metric<'a> {
        kind: &'a str,
        labels: BTreeSet<String>,
        help: &'a str,
    }
    let label = Regex::new(r#"(\w+)="[^"]*""#).unwrap();
    let mut metrics = BTreeMap::<&str, Metric<'_>>::new();
    let mut current = "";
    for line in text.lines() {
        match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
            ["#", "HELP", name, help] => {
                current = name;
                metrics.entry(name).or_default().help = help;
            }
            ["#", "TYPE", name, kind] => metrics.entry(name).or_default().kind = kind,
            _ => {
                let labels = label.captures_iter(line).filter(|it| &it[1] != "le");
                let labels = labels.map(|it| format!("`{}`", &it[1]));
                metrics.entry(current).or_default().labels.extend(labels);
            }
        }
    }
    let row = |(name, Metric { kind, labels, help })| {
        let labels = Vec::from_iter(labels).join(", ");
        format!("| `{name}` | {kind} | {labels} | {help} |").replace("|  |", "| |")
    };
    metrics.into_iter().map(row).collect()
}

/// Returns the rows of all tables in the section of `docs/metrics.md` with this heading.
fn documented_rows(heading: &str) -> BTreeSet<String> {
    let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/metrics.md");
    let manual = std::fs::read_to_string(manual).unwrap();
    let section = manual.split("\n## ").find(|it| it.lines().next() == Some(heading));
    let section = section.unwrap_or_else(|| panic!("no section `{heading}`"));
    section.lines().filter(|line| line.starts_with("| `")).map(String::from).collect()
}

#[test]
fn the_manual_lists_every_metric() {
    let cluster = TestCluster::local(3);
    // This mode adds the metrics of TLS, and still accepts a scrape in plain text.
    cluster.ok("cluster tls allow");
    cluster.ok("chaos delay 1ms");
    let targets = scrape_targets(&cluster);
    for ((target, address), heading) in [(&targets[0], "Nodes"), (&targets[3], "The supervisor")] {
        let exported = manual_rows(&scrape(address));
        let documented = &documented_rows(heading) | &documented_rows("Nodes and the supervisor");
        let missing: Vec<_> = exported.difference(&documented).collect();
        let outdated: Vec<_> = documented.difference(&exported).collect();
        assert!(
            missing.is_empty() && outdated.is_empty(),
            "for {target}, docs/metrics.md must add {missing:#?} and remove {outdated:#?}"
        );
    }
}

/// The rules are those of Prometheus. Equivalents of etcd's metrics have etcd's names, so that its
/// dashboards work.
#[test]
fn the_names_follow_the_conventions() {
    let prefix = "^(kvraft|process|grpc_server|etcd_(server|disk|network|mvcc|cluster|debugging))_";
    let prefix = Regex::new(prefix).unwrap();
    let not_base_unit = "_(ms|millis|micros|milliseconds|kb|mb|minutes|percent)(_total)?$";
    let not_base_unit = Regex::new(not_base_unit).unwrap();
    let sections = ["Nodes", "The supervisor", "Nodes and the supervisor"];
    for row in sections.into_iter().flat_map(documented_rows) {
        let name = row.split('`').nth(1).unwrap();
        assert!(prefix.is_match(name), "{name} must begin with kvraft_, or be one of etcd's");
        assert!(!not_base_unit.is_match(name), "{name} must use _seconds, _bytes or _ratio");
        // etcd has gauges there that end in `_total`.
        if !name.starts_with("etcd_debugging_") {
            assert_eq!(row.contains("| counter |"), name.ends_with("_total"), "{name}");
        }
    }
}

#[test]
fn the_series_of_a_removed_peer_disappear() {
    let cluster = TestCluster::local(3);
    let leader = cluster.address(cluster.leader(), "http");
    let follower = cluster.follower().to_string();
    let connected = format!("kvraft_peer_connected{{peer=\"{follower}\"}}");
    assert!(scrape(&leader).contains(&connected));
    cluster.ok(&["member", "remove", &follower]);
    wait_until("the series stays", || !scrape(&leader).contains(&connected));
}

/// Metrics that the alerts and dashboards of etcd's mixin use.
const ETCD_MIXIN_METRICS: [&str; 18] = [
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_network_peer_received_bytes_total",
    "etcd_network_peer_round_trip_time_seconds_bucket",
    "etcd_network_peer_sent_bytes_total",
    "etcd_network_peer_sent_failures_total",
    "etcd_server_has_leader",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_proposals_failed_total",
    "etcd_server_quota_backend_bytes",
    "grpc_server_handled_total",
    "grpc_server_handling_seconds_bucket",
    "grpc_server_started_total",
    "process_resident_memory_bytes",
];

#[test]
fn all_metrics_of_the_etcd_mixin_exist() {
    let cluster = TestCluster::local(3);
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.ok("put k v");
    let of_leader = cluster.address(leader, "http");
    let text = scrape(&of_leader);
    for name in ETCD_MIXIN_METRICS {
        let is_there =
            |line: &str| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(['{', ' ']));
        assert!(text.lines().any(is_there), "no {name}");
    }
    let count = |name: &str| value(&text, name);
    assert!(count("etcd_disk_backend_commit_duration_seconds_count") >= 1.0);
    let round_trips =
        format!("etcd_network_peer_round_trip_time_seconds_count{{To=\"{follower}\"}}");
    assert!(count(&round_trips) >= 1.0);
    let received = format!("etcd_network_peer_received_bytes_total{{From=\"{follower}\"}}");
    assert!(count(&received) >= 1.0);
    // Messages to a stopped node fail, and the mixin's first alert counts these failures.
    let failures = format!("etcd_network_peer_sent_failures_total{{To=\"{follower}\"}}");
    let before = count(&failures);
    cluster.ok(&["node", "stop", &follower.to_string()]);
    wait_until("nothing fails", || value(&scrape(&of_leader), &failures) > before + 3.0);
}

#[test]
#[ignore = "needs promtool"]
fn metrics_pass_promtool_lint() {
    let cluster = TestCluster::local(3);
    generate_activity(&cluster);
    for (target, at) in &scrape_targets(&cluster) {
        let mut check = Background::start(cluster.tool("promtool", "check metrics"));
        check.write_input(&scrape(at));
        check.close_input();
        let ended = check.wait_for_exit();
        assert_eq!((ended.code, ended.err.as_str()), (0, ""), "of {target}: {}", ended.out);
    }
}

/// Returns the value that etcd's alert `etcdDatabaseQuotaLowSpace` checks. It fires above 95.
fn percent_of_quota(cluster: &TestCluster) -> f64 {
    let text = scrape(&scrape_targets(cluster)[0].1);
    let stored = value(&text, "etcd_mvcc_db_total_size_in_bytes");
    assert_eq!(stored, value(&text, "etcd_mvcc_db_total_size_in_use_in_bytes"));
    stored / value(&text, "etcd_server_quota_backend_bytes") * 100.0
}

#[test]
fn the_etcd_quota_alert_fires_and_clears() {
    let cluster = TestCluster::builder(Kind::Local, 1).quota(1 << 20).start();
    let put = cluster.run_with("put large -", &vec![b'x'; 1000 << 10]);
    assert_eq!(put.code, 0, "{}", put.err);
    wait_until("the alert does not fire", || percent_of_quota(&cluster) > 95.0);
    cluster.ok("del large");
    cluster.ok("compact");
    wait_until("the alert does not clear", || percent_of_quota(&cluster) < 10.0);

    let unbounded = TestCluster::builder(Kind::Local, 1).setting("storage.quota = 'off'").start();
    unbounded.ok("put k v");
    assert!(percent_of_quota(&unbounded) < 0.0, "without a quota it never fires");
}

#[test]
#[ignore = "slow"]
fn a_trial_of_the_cluster_is_counted_by_its_verdict() {
    let cluster = TestCluster::local(3);
    let tried = cluster.run("verify --duration 2s --reads stale --seed 3");
    let verdict = match tried.code {
        0 => "valid",
        4 => "violation",
        code => panic!("{code}: {}{}", tried.out, tried.err),
    };
    let text = scrape(&scrape_targets(&cluster)[3].1);
    assert_eq!(value(&text, &format!("kvraft_verify_trials_total{{verdict=\"{verdict}\"}}")), 1.0);
    let violated: f64 = series(&text)
        .iter()
        .filter(|it| it.starts_with("kvraft_verify_violations_total"))
        .map(|it| value(&text, it))
        .sum();
    assert_eq!(violated > 0.0, verdict == "violation");
    let events = cluster.ok("cluster events");
    assert!(events.contains(&format!("trial-{verdict}")), "{events}");
}
