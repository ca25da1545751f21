//! Check that Prometheus has loaded its targets and rules.
//!
//! Prometheus reports that it is ready even if it monitors nothing: the files with targets and
//! rules are given as patterns, and a pattern without a match is not an error. So the supervisor
//! requests the loaded rules and targets and reports each missing one. A target that does not
//! respond still counts as loaded, because alerts cover that case.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::files::{self, Targets};
use super::probe;

/// Maximum number of rules with evaluation errors that are reported.
const MAX_RULES: usize = 5;

#[derive(Deserialize)]
struct ApiResponse<T> {
    data: T,
}

/// Data of `/api/v1/rules`.
#[derive(Deserialize)]
struct Rules {
    groups: Vec<RuleGroup>,
}

#[derive(Deserialize)]
struct RuleGroup {
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
struct Rule {
    name: String,
    #[serde(default, rename = "lastError")]
    last_error: String,
}

/// Data of `/api/v1/targets`.
#[derive(Deserialize)]
struct ActiveTargets {
    #[serde(rename = "activeTargets")]
    targets: Vec<ActiveTarget>,
}

#[derive(Deserialize)]
struct ActiveTarget {
    #[serde(rename = "discoveredLabels")]
    labels: Discovered,
}

#[derive(Deserialize)]
struct Discovered {
    #[serde(rename = "__address__")]
    address: String,
}

/// Describes the rules and `targets` that the Prometheus at `at` has not loaded or cannot evaluate.
pub async fn problems(at: SocketAddr, targets: &Targets) -> Vec<String> {
    let (rules, active) = futures::join!(
        query::<Rules>(at, "/api/v1/rules"),
        query::<ActiveTargets>(at, "/api/v1/targets?state=active")
    );
    match (rules, active) {
        (Some(rules), Some(active)) => {
            let mut problems = missing_rules(&rules, files::count_rules());
            problems.extend(missing_targets(&active, targets));
            problems
        }
        _ => vec!["does not report its targets and rules".to_owned()],
    }
}

async fn query<T: DeserializeOwned>(at: SocketAddr, path: &str) -> Option<T> {
    let response = probe::get(at, path).await?;
    serde_json::from_slice::<ApiResponse<T>>(&response).ok().map(|response| response.data)
}

fn missing_rules(rules: &Rules, expected: usize) -> Vec<String> {
    let all = || rules.groups.iter().flat_map(|group| &group.rules);
    let has = all().count();
    let missing =
        (has < expected).then(|| format!("has loaded {has} of {expected} rules and alerts"));
    let failing = all().filter(|rule| !rule.last_error.is_empty());
    let failing = failing
        .map(|Rule { name, last_error }| format!("cannot evaluate the rule {name}: {last_error}"));
    missing.into_iter().chain(failing.take(MAX_RULES)).collect()
}

fn missing_targets(active: &ActiveTargets, targets: &Targets) -> Vec<String> {
    let has: BTreeSet<&str> =
        active.targets.iter().map(|target| target.labels.address.as_str()).collect();
    let missing = |(of, target): (&str, &files::Target)| {
        let [address] = &target.targets;
        let node = target.labels.node.as_ref().map(|node| format!("node {node}"));
        let whom = node.unwrap_or_else(|| of.to_owned());
        (!has.contains(address.as_str())).then(|| format!("does not monitor {whom} at {address}"))
    };
    let nodes = targets.nodes.iter().map(|target| ("a node", target));
    let supervisor = targets.supervisor.iter().map(|target| ("the supervisor", target));
    nodes.chain(supervisor).filter_map(missing).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::files::{Labels, Target};

    #[test]
    fn missing_rules_and_targets_are_reported() {
        let rules = r#"{"groups": [{"name": "a", "rules": [
            {"name": "Down", "type": "alerting", "health": "ok"},
            {"name": "Slow", "type": "alerting", "health": "err", "lastError": "no"}]}]}"#;
        let rules: Rules = serde_json::from_str(rules).unwrap();
        assert_eq!(missing_rules(&rules, 2), ["cannot evaluate the rule Slow: no"]);
        let said = missing_rules(&Rules { groups: Vec::new() }, 2);
        assert_eq!(said, ["has loaded 0 of 2 rules and alerts"]);

        let target = |address: &str, node: Option<&str>| Target {
            targets: [address.to_owned()],
            labels: Labels { cluster: "c".to_owned(), node: node.map(str::to_owned) },
        };
        let targets = Targets {
            nodes: vec![target("127.0.0.1:1", Some("1")), target("127.0.0.1:2", Some("2"))],
            supervisor: vec![target("127.0.0.1:3", None)],
        };
        let active = r#"{"activeTargets": [{"discoveredLabels": {"__address__": "127.0.0.1:1",
            "job": "kvraft-node"}, "health": "down"}], "droppedTargets": []}"#;
        let active: ActiveTargets = serde_json::from_str(active).unwrap();
        assert_eq!(
            missing_targets(&active, &targets),
            [
                "does not monitor node 2 at 127.0.0.1:2",
                "does not monitor the supervisor at 127.0.0.1:3"
            ]
        );
    }
}
