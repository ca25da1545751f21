//! Checks of a kvraft on other machines, by the status of its nodes.

use std::collections::BTreeSet;

use super::cluster;
use super::endpoints::{Endpoints, check_store, check_voters};
use super::finding::DoctorCheck;
use super::remedy::Store;
use kvraft_advice::{Advice, Kvctl};
use kvraft_config::Durability;
use kvraft_control::health::ClusterReport;
use kvraft_control::{ClusterStatus, NodeStatus};

/// Examines the cluster of `report`. The checks of its store run only with `endpoints`.
/// `can_inject` is true if the user has named a way to the hosts.
pub async fn check_standalone(
    report: &ClusterReport,
    endpoints: Option<Endpoints<'_>>,
    kvctl: &Kvctl,
    can_inject: bool,
) -> Vec<DoctorCheck> {
    let nodes: Vec<_> = report.status.nodes.iter().filter_map(|it| it.report.as_ref()).collect();
    let mut checks = vec![
        cluster::check_remote(kvctl, Store::Kvraft, &report.health, endpoints.is_some()),
        check_voters(report.status.view().voters.len()),
        check_versions(&nodes),
        check_durability(&nodes),
        check_faults(kvctl, &report.status, can_inject),
    ];
    if let Some(endpoints) = endpoints {
        checks.extend(check_store(endpoints, &report.health).await);
    }
    checks
}

fn check_versions(nodes: &[&NodeStatus]) -> DoctorCheck {
    const NAME: &str = "versions";
    let builds: BTreeSet<&str> = nodes.iter().map(|node| node.build.as_str()).collect();
    if builds.len() <= 1 {
        return DoctorCheck::ok(NAME, builds.first().copied().unwrap_or("unknown"));
    }
    let each: Vec<_> = nodes.iter().map(|it| format!("node {}: {}", it.node, it.build)).collect();
    let advice = Advice::by_hand("finish the upgrade").with_runbook("upgrade");
    DoctorCheck::warn(NAME, each.join(", "), advice)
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

fn check_faults(kvctl: &Kvctl, status: &ClusterStatus, can_inject: bool) -> DoctorCheck {
    const NAME: &str = "faults";
    let advice = if can_inject {
        Advice::run("end them", kvctl.command("chaos heal"))
    } else {
        Advice::run("ending them needs --ssh or --exec; list them", kvctl.command("chaos status"))
    };
    match status.faults {
        0 => DoctorCheck::ok(NAME, "none is injected"),
        count => DoctorCheck::warn(NAME, format!("{count} injected"), advice),
    }
}
