//! `kvctl doctor`: checks the cluster through its API, and runs `kvctl doctor` on each host.

use std::collections::BTreeSet;

use futures::future::join_all;

use super::hosts::{Host, Hosts};
use super::refusal::with_shell;
use super::shell::{MissingShell, Shell};
use crate::connection::etcd_api;
use crate::doctor::DATA_VARIABLE;
use crate::doctor::endpoints::{check_store, check_voters};
use crate::doctor::report::{self, DoctorCheck, DoctorOutput};
use crate::etcd_cluster::EtcdCluster;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::Progress;
use crate::{Global, cluster};
use kvraft_config::Durability;
use kvraft_control::health::cluster_report;
use kvraft_control::{ClusterStatus, NodeStatus};
use kvraft_etcd_client::Options;
use kvraft_health::{Health, HealthReport};
use kvraft_node::standalone::DataDirectory;

pub async fn run(global: &Global, hosts: &Hosts, unreachable: Option<Failure>) -> CommandResult {
    let shell = Shell::of(global)?;
    let progress = Progress::spinner("running checks");
    let mut checks = match unreachable {
        Some(failure) => {
            let advice = "check the endpoints, and --cacert if they use TLS; a host of kvraft that \
                          waits for the others says why in its log, and at :2381/ready";
            vec![DoctorCheck::fail("cluster", failure.message, advice)]
        }
        None => check_cluster(global).await?,
    };
    match shell {
        Ok(shell) => {
            let of_hosts = hosts.all().iter().map(|host| check_host(&shell, host));
            checks.extend(join_all(of_hosts).await.into_iter().flatten());
        }
        Err(missing) => {
            let advice = match missing {
                MissingShell::NotGiven => with_shell(global, "doctor").join("; "),
                MissingShell::Opaque => "on each host, as root: kvctl doctor".to_owned(),
            };
            checks.push(DoctorCheck::warn("hosts", "disks and limits were not checked", advice));
        }
    }
    drop(progress);
    report::print(global, checks)
}

async fn check_cluster(global: &Global) -> Result<Vec<DoctorCheck>, Failure> {
    let report = cluster_report(&cluster::supervisor(global).await?).await?;
    let nodes: Vec<_> = report.status.nodes.iter().filter_map(|it| it.report.as_ref()).collect();
    let mut checks = vec![
        check_health(global, &report.health),
        check_voters(report.status.view().voters.len()),
        check_versions(&nodes),
        check_durability(&nodes),
        check_faults(global, &report.status),
    ];
    // The sockets of the native protocol do not serve etcd's API, which the other checks need.
    if let Ok((client, _)) = etcd_api::client(global, Options::default().timeout) {
        checks.extend(check_store(&EtcdCluster::new(global, &client)?).await);
    }
    Ok(checks)
}

fn check_health(global: &Global, health: &HealthReport) -> DoctorCheck {
    const NAME: &str = "cluster";
    let problems: Vec<_> = health.problems.iter().map(|it| it.detail.as_str()).collect();
    let advice = format!("see kvctl{} cluster status", global.flag());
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

fn check_faults(global: &Global, status: &ClusterStatus) -> DoctorCheck {
    const NAME: &str = "faults";
    let advice = format!("see kvctl{} chaos status", global.flag());
    match status.faults {
        0 => DoctorCheck::ok(NAME, "none is injected"),
        count => DoctorCheck::warn(NAME, format!("{count} injected"), advice),
    }
}

async fn check_host(shell: &Shell, host: &Host) -> Vec<DoctorCheck> {
    let mut checks = ask_host(shell, host).await.unwrap_or_else(|failure| {
        let advice = "check that the command reaches the host, and that kvctl is installed there";
        vec![DoctorCheck::fail("host", failure.message, advice)]
    });
    for check in &mut checks {
        check.host = Some(host.name().to_owned());
    }
    checks
}

async fn ask_host(shell: &Shell, host: &Host) -> Result<Vec<DoctorCheck>, Failure> {
    let mut words = Vec::new();
    // The container image has no `env`, and uses the default.
    if shell.data != DataDirectory::DEFAULT {
        words.extend(["env".to_owned(), format!("{DATA_VARIABLE}={}", shell.data)]);
    }
    words.extend([shell.kvctl(), "doctor".to_owned(), "--output=json".to_owned()]);
    let command = shell.command(host, &words);
    let ended = command.output_in_time(&[0, Exit::Failed as u8]).await?;
    match serde_json::from_str::<DoctorOutput>(&ended.output) {
        Ok(output) => Ok(output.checks),
        Err(_) if !ended.errors.is_empty() => Err(command.failure(ended.errors)),
        Err(error) => Err(command.failure(format!("its output is not that of kvctl: {error}"))),
    }
}
