//! Checks of a kvraft on other machines, by the status of its nodes.

use std::collections::BTreeSet;

use super::cluster;
use super::endpoints::{Endpoints, check_store, check_voters};
use super::finding::DoctorCheck;
use kvraft_config::Durability;
use kvraft_control::{ClusterStatus, NodeStatus, State};
use kvraft_supervisor::diagnosis::remedy::{self, Store};
use kvraft_supervisor::diagnosis::{Access, Diagnosis, unlisted_faults};
use kvraft_text::advice::{Advice, Kvctl};

/// Examines the cluster of `report`. The checks of its store run only with `endpoints`.
pub async fn check_standalone(
    status: &ClusterStatus,
    endpoints: Option<Endpoints<'_>>,
    kvctl: &Kvctl,
    access: Access,
) -> Vec<DoctorCheck> {
    let nodes: Vec<_> = status.nodes.iter().filter_map(|it| it.report.as_ref()).collect();
    let diagnosis = Diagnosis::of(status);
    let of_cluster = match endpoints {
        Some(_) => {
            let check = cluster::check(&diagnosis.without_room(), kvctl, Store::Kvraft, access);
            cluster::beside_store_checks(check, &status.health)
        }
        None => cluster::check(&diagnosis, kvctl, Store::Kvraft, access),
    };
    let mut checks = vec![
        of_cluster,
        check_voters(status.view().voters.len()),
        check_versions(&nodes),
        check_durability(&nodes),
        check_faults(kvctl, status, access),
    ];
    if let Some(endpoints) = endpoints {
        checks.extend(check_store(endpoints, &status.health).await);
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

fn check_faults(kvctl: &Kvctl, status: &ClusterStatus, access: Access) -> DoctorCheck {
    const NAME: &str = "faults";
    if let Some(finding) = unlisted_faults(status) {
        return DoctorCheck::warn(
            NAME,
            finding,
            "run the doctor on their machine, without --endpoints",
        );
    }
    let all_answer = status.nodes.iter().all(|node| node.state == State::Running);
    let advice = if access == Access::Hosts {
        Advice::run("end them", kvctl.command("chaos heal"))
    } else {
        remedy::list_faults(kvctl)
    };
    match status.faults {
        0 if all_answer => DoctorCheck::ok(NAME, "none is injected"),
        0 => DoctorCheck::ok(
            NAME,
            "the nodes that answer have none; those of the others are unknown",
        ),
        count => DoctorCheck::warn(NAME, format!("{count} injected"), advice),
    }
}
