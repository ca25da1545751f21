//! Checks of a kvraft on other machines, by the status of its nodes.

use std::collections::BTreeSet;

use super::endpoints::{Endpoints, check_store, check_voters};
use super::finding::DoctorCheck;
use kvraft_config::Durability;
use kvraft_control::health::ClusterReport;
use kvraft_control::{ClusterStatus, NodeStatus};
use kvraft_health::{Health, HealthReport};

/// Examines the cluster of `report`. The checks of its store run only with `endpoints`.
pub async fn check_standalone(
    report: &ClusterReport,
    endpoints: Option<Endpoints<'_>>,
    flag: &str,
) -> Vec<DoctorCheck> {
    let nodes: Vec<_> = report.status.nodes.iter().filter_map(|it| it.report.as_ref()).collect();
    let mut checks = vec![
        check_health(flag, &report.health),
        check_voters(report.status.view().voters.len()),
        check_versions(&nodes),
        check_durability(&nodes),
        check_faults(flag, &report.status),
    ];
    if let Some(endpoints) = endpoints {
        checks.extend(check_store(endpoints).await);
    }
    checks
}

fn check_health(flag: &str, health: &HealthReport) -> DoctorCheck {
    const NAME: &str = "cluster";
    let problems: Vec<_> = health.problems.iter().map(|it| it.detail.as_str()).collect();
    let advice = format!("see kvctl{flag} cluster status");
    match health.health {
        Health::Ready if problems.is_empty() => DoctorCheck::ok(NAME, "every node is ready"),
        Health::NotReady => DoctorCheck::fail(NAME, problems.join("; "), advice),
        _ => DoctorCheck::warn(NAME, problems.join("; "), advice),
    }
}

fn check_versions(nodes: &[&NodeStatus]) -> DoctorCheck {
    const NAME: &str = "versions";
    let builds: BTreeSet<&str> = nodes.iter().map(|node| node.build.as_str()).collect();
    if builds.len() <= 1 {
        return DoctorCheck::ok(NAME, builds.first().copied().unwrap_or("unknown"));
    }
    let each: Vec<_> = nodes.iter().map(|it| format!("node {}: {}", it.node, it.build)).collect();
    DoctorCheck::warn(NAME, each.join(", "), "finish the upgrade: ops/runbooks/upgrade.md")
}

fn check_durability(nodes: &[&NodeStatus]) -> DoctorCheck {
    const NAME: &str = "durability";
    match nodes.iter().find(|node| node.durability != Durability::Fsync) {
        None => DoctorCheck::ok(NAME, "fsync"),
        Some(node) => DoctorCheck::warn(
            NAME,
            format!("node {} has the durability {}", node.node, node.durability.as_str()),
            "a power cut can lose acknowledged writes: remove `durability` from its settings",
        ),
    }
}

fn check_faults(flag: &str, status: &ClusterStatus) -> DoctorCheck {
    const NAME: &str = "faults";
    let advice = format!("see kvctl{flag} chaos status");
    match status.faults {
        0 => DoctorCheck::ok(NAME, "none is injected"),
        count => DoctorCheck::warn(NAME, format!("{count} injected"), advice),
    }
}
