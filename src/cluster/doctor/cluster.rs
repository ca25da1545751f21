//! The check of a cluster's [health](kvraft_health).
//!
//! A member that does not answer here may run, and the others may have a quorum with it. So the
//! advice names a recovery only if the members that answer have lost their peers too.

use super::finding::DoctorCheck;
use super::remedy::{self, Store};
use kvraft_advice::{Advice, Kvctl};
use kvraft_control::health::ClusterReport;
use kvraft_health::{Health, HealthReport, Problem, ProblemKind};

pub const NAME: &str = "cluster";

/// Checks a running cluster of this machine.
pub fn check_local(kvctl: &Kvctl, store: Store<'_>, report: &ClusterReport) -> DoctorCheck {
    let ClusterReport { status, health } = report;
    let problems = Vec::from_iter(&health.problems);
    let commands = remedy::restore_nodes(kvctl, status);
    let of_nodes = (!commands.is_empty())
        .then(|| Advice::new("end any faults, and start the nodes", commands));
    // The remedies of the store need a quorum.
    let advice = match (of_nodes, of_store(kvctl, store, health, &problems)) {
        (Some(advice), _) | (None, Some(advice)) => advice,
        (None, None) => Advice::run("check the nodes", kvctl.command("cluster status")),
    };
    finding(health.health == Health::NotReady, &problems, advice)
}

/// Checks a cluster at endpoints. With `has_store_checks`, it leaves the problems of the store to
/// those.
pub fn check_remote(
    kvctl: &Kvctl,
    store: Store<'_>,
    health: &HealthReport,
    has_store_checks: bool,
) -> DoctorCheck {
    use ProblemKind::{AlarmCorrupt, AlarmNospace, OverQuota, StatesDiffer};
    let is_of_store = |problem: &&Problem| {
        matches!(problem.kind, AlarmCorrupt | AlarmNospace | OverQuota | StatesDiffer)
    };
    let (elsewhere, problems): (Vec<_>, Vec<_>) =
        health.problems.iter().partition(|it| has_store_checks && is_of_store(it));
    let fails = !health.has_quorum() || (health.health == Health::NotReady && elsewhere.is_empty());
    let advice = of_store(kvctl, store, health, &problems).filter(|_| health.has_quorum());
    finding(fails, &problems, advice.unwrap_or_else(|| of_members(kvctl, store, health)))
}

fn finding(fails: bool, problems: &[&Problem], advice: Advice) -> DoctorCheck {
    if problems.is_empty() && !fails {
        return DoctorCheck::ok(NAME, "every known member follows the leader");
    }
    let details = Vec::from_iter(problems.iter().map(|it| it.detail.as_str())).join("; ");
    if fails {
        DoctorCheck::fail(NAME, details, advice)
    } else {
        DoctorCheck::warn(NAME, details, advice)
    }
}

fn of_store(
    kvctl: &Kvctl,
    store: Store<'_>,
    health: &HealthReport,
    problems: &[&Problem],
) -> Option<Advice> {
    problems.iter().find_map(|problem| remedy::of_problem(kvctl, store, health, problem))
}

fn of_members(kvctl: &Kvctl, store: Store<'_>, health: &HealthReport) -> Advice {
    let has_unseen = health.has(ProblemKind::Unreachable);
    if has_unseen && health.has_quorum() && !health.has(ProblemKind::NodeNotReady) {
        return Advice::by_hand(
            "the cluster has a quorum; to examine the other members, name each in --endpoints, or \
             repeat this command on their hosts",
        );
    }
    let advice = Advice::run(
        "check on their hosts that these members run, and that their links work; then look again",
        kvctl.command("cluster status"),
    );
    match store {
        _ if health.has_quorum() || has_unseen => advice,
        Store::Kvraft => advice.with_runbook("no-leader"),
        Store::LocalEtcd(_) | Store::ForeignEtcd(_) => advice.with_runbook("etcd-disasters"),
    }
}
