//! `kvctl cluster wait`: waits for a leader, until all nodes are ready, or until one can stop.

use std::time::Duration;

use super::{status, surveyed};
use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::parse_positive_duration;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use kvraft_config::{HostPort, PEER_PORT};
use kvraft_control::{ClusterStatus, SupervisorClient};
use kvraft_core_api::roster::Change;
use kvraft_handle::StatusView;
use kvraft_supervisor::launch::Until;
use kvraft_types::NodeId;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Wait until the cluster has a leader, or until every node is ready
///
/// A cluster that refuses writes is not ready. On timeout, the command names the problems and exits
/// with 3.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster wait                    until every node that should run is ready
  kvctl cluster wait --leader --timeout 2s
  kvctl cluster wait --can-stop h2 --endpoints h1,h2,h3")]
pub struct Wait {
    /// Wait until writes are accepted and every node that should run is ready (this is the default)
    #[arg(long)]
    pub ready: bool,
    /// Wait only for a leader
    #[arg(long, conflicts_with = "ready")]
    pub leader: bool,
    /// Wait only while the quorum depends on this host, because other voters are not ready
    /// [default: $KVRAFT_HOST]
    #[arg(long, value_name = "HOST", conflicts_with_all = ["ready", "leader"])]
    pub(super) can_stop: Option<Option<String>>,
    /// Then wait this much longer, so that a load balancer can drop the host
    #[arg(long, value_name = "TIME", requires = "can_stop", value_parser = parse_positive_duration)]
    drain: Option<Duration>,
    /// Time limit for the command
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

pub fn job(command: Wait) -> Job {
    Job::new(Needs::Supervisor(command.timeout), command, run).also_on_any_etcd()
}

async fn run(global: &Global, command: Wait) -> CommandResult {
    let cluster = global.cluster();
    if let Some(host) = command.can_stop {
        cluster.require_supervisor("--can-stop")?;
        let supervisor = cluster.supervisor().await?;
        let host = host.or_else(|| std::env::var("KVRAFT_HOST").ok());
        let host = host.ok_or_else(|| Failure::usage("--can-stop needs a host"))?;
        let host = &HostPort::parse(&host, PEER_PORT).map_err(Failure::usage)?;
        let status = wait_until_spare(global, &supervisor, host, command.timeout).await?;
        tokio::time::sleep(command.drain.unwrap_or_default()).await;
        match global.output {
            Format::Table => output::line(format!("{host} can stop"))?,
            Format::Json | Format::Name => status::print(global, &status)?,
        }
        return Ok(0);
    }
    let until = if command.leader { Until::Leader } else { Until::Ready };
    let view = cluster.wait(until, command.timeout).await?;
    match global.output {
        Format::Table => output::line(describe_leader(&view))?,
        Format::Json | Format::Name => status::print_view(global, &view)?,
    }
    Ok(0)
}

fn describe_leader(view: &StatusView) -> String {
    match view {
        StatusView::Reported(status) => match status.leader {
            Some(leader) => format!("node {leader} leads in term {}", status.term),
            None => "ready".to_owned(),
        },
        StatusView::Surveyed(survey, _) => surveyed::describe_leader(survey),
    }
}

async fn wait_until_spare(
    global: &Global,
    supervisor: &SupervisorClient,
    host: &HostPort,
    timeout: Duration,
) -> Result<ClusterStatus, Failure> {
    let hosts = global.cluster().hosts();
    let hosts = hosts.ok_or_else(|| Failure::usage("--can-stop needs --endpoints"))?.member_hosts();
    let Some((&node, _)) = hosts.iter().find(|(_, it)| *it == host) else {
        return Err(Failure::usage(format!("{host} is not a member"))
            .suggest("check the hosts", global.command("member list")));
    };
    let _progress = Progress::spinner("waiting for the other voters");
    let deadline = tokio::time::Instant::now() + timeout;
    loop {
        let status = supervisor.status().await?;
        if !is_needed(&status, node) {
            return Ok(status);
        }
        if tokio::time::Instant::now() >= deadline {
            return Err(Failure::new(Exit::NoQuorum, format!("the quorum depends on {host}"))
                .suggest("check the nodes", global.command("cluster status")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// True if stopping `node` would end a quorum, and waiting for the other members could prevent it.
fn is_needed(status: &ClusterStatus, node: NodeId) -> bool {
    let roster = status.roster();
    let has_absent_member = roster.members().iter().any(|member| member.absence.is_some());
    let is_serving = status.health.has_quorum() && roster.has_quorum();
    is_serving && has_absent_member && !roster.survives([Change::Lose(node)])
}
