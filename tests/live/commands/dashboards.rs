//! Dashboards, rules and alerts. A real Prometheus evaluates each expression while it scrapes a
//! real cluster with injected faults.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::support::prometheus::Prometheus;
use crate::support::{Caller, Kind, TestCluster, decode_output, wait_for, wait_until};

/// Returns the shipped dashboards that have queries, by file name.
fn dashboards() -> BTreeMap<String, Value> {
    dashboards_in(concat!(env!("CARGO_MANIFEST_DIR"), "/dashboards").as_ref())
}

fn dashboards_in(directory: &Path) -> BTreeMap<String, Value> {
    let files = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    files
        .filter(|path| path.extension().is_some_and(|it| it == "json"))
        .filter(|path| !path.ends_with("runbooks.json"))
        .map(|path| {
            let name = path.file_name().unwrap().to_str().unwrap().to_owned();
            let text = fs::read_to_string(&path).unwrap();
            (name, serde_json::from_str(&text).unwrap())
        })
        .collect()
}

/// Returns all panels, including those in rows, but not the rows themselves.
fn panels(dashboard: &Value) -> Vec<&Value> {
    let mut all = Vec::new();
    for panel in dashboard["panels"].as_array().unwrap() {
        match panel["type"].as_str() {
            Some("row") => all.extend(panel["panels"].as_array().into_iter().flatten()),
            _ => all.push(panel),
        }
    }
    all
}

/// Substitutes the variables in an expression, as Grafana does.
fn substitute_variables(expression: &str) -> String {
    let values = [
        ("$__rate_interval", "10s"),
        ("$__interval", "1s"),
        ("$__range", "60s"),
        ("$cluster", "default"),
        ("$node", ".*"),
    ];
    let mut text = expression.to_owned();
    for (variable, value) in values {
        text = text.replace(variable, value);
    }
    // `label_replace` names its group so.
    assert!(!text.replace("$1", "").contains('$'), "unknown variable: {text}");
    text
}

fn text<'v>(value: &'v Value, what: &str) -> &'v str {
    value.as_str().unwrap_or_else(|| panic!("{what}: {value}"))
}

fn generate_activity(cluster: &TestCluster) {
    cluster.ok("bench --op mixed --clients 4 --duration 2s --warm-up 0s");
    cluster.ok("bench --op stale-get --clients 4 --duration 1s --warm-up 0s");
    cluster.ok("lease grant 60s");
    cluster.ok("snapshot now");
    cluster.ok("chaos delay 5ms --links 1-2");
    cluster.ok("chaos pause leader");
    cluster.ok("put k v");
    cluster.ok("chaos heal");
    cluster.ok("node kill leader");
    cluster.ok("cluster wait");
    cluster.ok("chaos loss 20% --links 1-3");
    cluster.ok("bench --op put --clients 4 --duration 2s --warm-up 0s");
}

/// Returns the location and text of every expression of every panel.
fn expressions(dashboards: BTreeMap<String, Value>) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for (file, dashboard) in dashboards {
        for panel in panels(&dashboard) {
            for target in panel["targets"].as_array().unwrap() {
                let expression = substitute_variables(text(&target["expr"], &file));
                // A series that tells of trouble is hidden while it is zero.
                let expression = match expression.strip_suffix(" > 0") {
                    Some(unfiltered) => format!("{unfiltered} >= 0"),
                    None => expression,
                };
                all.push((format!("{file}, {}", panel["title"]), expression));
            }
        }
    }
    all
}

fn has_data(prometheus: &Prometheus, expression: &str) -> bool {
    prometheus.query(expression).as_array().is_some_and(|it| !it.is_empty())
}

#[test]
#[ignore = "needs Prometheus"]
fn every_expression_of_every_panel_finds_its_data() {
    // Some panels have data only with TLS.
    let cluster = TestCluster::start(Kind::Tls, 3);
    let prometheus = Prometheus::attach(&cluster);
    generate_activity(&cluster);
    let mut empty = expressions(dashboards());
    assert!(empty.len() > 100, "{}", empty.len());
    empty.retain(|(_, expression)| !has_data(&prometheus, expression));
    // The remaining panels need a hidden fault or an alert.
    cluster.ok("chaos heal");
    let _drill =
        cluster.spawn("chaos drill --within 1s --patience 1m --exercise dead-follower --seed 1");
    wait_until("the drill does not begin", || {
        has_data(&prometheus, "kvraft_chaos_faults{kind=\"hidden\"} > 0")
    });
    // Targets are scraped at different times, so some report the fault later than others.
    wait_for(|| remove_those_with_data(&prometheus, &mut empty));
}

#[test]
#[ignore = "needs Prometheus and etcd"]
fn the_dashboards_of_an_etcd_have_no_empty_panel() {
    let cluster = TestCluster::start(Kind::Etcd, 2);
    cluster.ok("ops up --no-grafana");
    let prometheus = Prometheus::of_cluster(&cluster);
    let mut empty = expressions(dashboards_in(&cluster.path().join("default/ops/dashboards")));
    assert!(empty.len() > 80, "{}", empty.len());
    // This needs a drill, which the supervisor reports for either engine.
    empty.retain(|(_, expression)| !expression.contains("kind=\"hidden\""));
    wait_for(|| {
        // Rates need a request and a new fault between two scrapes.
        cluster.run("chaos heal");
        cluster.run("chaos delay 1ms --links 1-2");
        cluster.run("put k v");
        remove_those_with_data(&prometheus, &mut empty)
    });
}

/// Fails if an expression is left.
fn remove_those_with_data(
    prometheus: &Prometheus,
    empty: &mut Vec<(String, String)>,
) -> Result<(), String> {
    empty.retain(|(_, expression)| !has_data(prometheus, expression));
    if empty.is_empty() { Ok(()) } else { Err(format!("these find nothing: {empty:#?}")) }
}

#[test]
#[ignore = "needs Prometheus"]
fn every_variable_has_values_and_every_annotation_is_valid() {
    let cluster = TestCluster::start(Kind::Tls, 3);
    let prometheus = Prometheus::attach(&cluster);
    cluster.ok("put k v");
    for (file, dashboard) in dashboards() {
        let variables = dashboard["templating"]["list"].as_array().unwrap();
        for variable in variables.iter().filter(|it| it["type"] == "query") {
            let query = &variable["query"];
            let query = query["query"].as_str().or(query.as_str()).unwrap();
            let inner = query.strip_prefix("label_values(").unwrap().strip_suffix(')').unwrap();
            let (series, label) = inner.rsplit_once(',').unwrap();
            let found = || prometheus.query(&substitute_variables(series));
            let has = |it: &Value| it["metric"][label.trim()].is_string();
            wait_until(&format!("{file}: {query}"), || found().as_array().unwrap().iter().any(has));
        }
        let annotations = dashboard["annotations"]["list"].as_array().unwrap();
        let annotations = annotations.iter().filter_map(|it| it["target"]["expr"].as_str());
        assert!(annotations.clone().count() > 0, "{file} draws no faults");
        annotations.for_each(|it| drop(prometheus.query(&substitute_variables(it))));
    }
}

#[test]
#[ignore = "needs Prometheus"]
fn every_rule_and_alert_evaluates_without_an_error() {
    let cluster = TestCluster::start(Kind::Tls, 3);
    let prometheus = Prometheus::attach(&cluster);
    generate_activity(&cluster);
    // Prometheus spreads the first evaluations of the groups over their interval.
    let rules = || prometheus.get("/api/v1/rules");
    let has_run = |group: &Value| {
        group["rules"].as_array().unwrap().iter().all(|rule| rule["health"] != "unknown")
    };
    wait_until("a rule is never evaluated", || {
        rules()["groups"].as_array().unwrap().iter().all(has_run)
    });
    let rules = rules();
    let groups = rules["groups"].as_array().unwrap();
    let rules: Vec<_> = groups.iter().flat_map(|it| it["rules"].as_array().unwrap()).collect();
    assert!(rules.len() > 25, "{}", rules.len());
    for rule in rules {
        let name = text(&rule["name"], "a rule");
        assert_eq!(rule["health"], "ok", "{name}: {}", rule["lastError"]);
        if rule["type"] == "recording" {
            // A rule has no value while the scrapes of its nodes fail, as on a busy machine.
            wait_until(&format!("{name} has no data"), || has_data(&prometheus, name));
        }
    }
}

/// promtool's unit tests: each alert fires when it must, and not in the nearest harmless case.
#[test]
#[ignore = "needs promtool"]
fn alerts_fire_when_they_must_and_only_then() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/ops/prometheus");
    let tests: Vec<_> = fs::read_dir(format!("{directory}/tests"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|it| it == "yml"))
        .collect();
    assert!(!tests.is_empty());
    let mut test = Caller::default().tool("promtool", "test rules");
    test.args(&tests);
    let check = Caller::default().tool("promtool", "check rules rules.yml alerts.yml");
    for mut command in [check, test] {
        let ended = decode_output(command.current_dir(directory).output().unwrap());
        assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
    }
    // Each alert needs test cases and a runbook.
    let alerts = fs::read_to_string(format!("{directory}/alerts.yml")).unwrap();
    let cases: String = tests.iter().map(|path| fs::read_to_string(path).unwrap()).collect();
    let names = alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    for name in names {
        let count = cases.matches(&format!("alertname: {name}\n")).count();
        assert!(
            count >= 2,
            "{name} has {count} cases: one in which it fires, and one in which not"
        );
    }
    for page in alerts.lines().filter_map(|line| line.trim().strip_prefix("runbook: ")) {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/").to_owned() + page.trim_matches('"');
        assert!(fs::exists(&page).unwrap(), "there is no {page}");
    }
}
