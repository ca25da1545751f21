//! `kvctl cluster restart`: restarts all nodes, one after the other.

use std::fmt;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use super::pending;
use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::member_by_member::{self, Procedure};
use crate::common::units::parse_positive_duration;
use crate::failure::{Cause, CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_config::ClusterConfig;
use kvraft_config::applied::Pending;
use kvraft_config::settings::Change;
use kvraft_control::SupervisorClient;
use kvraft_net::tls::cluster_mode;
use kvraft_supervisor::rolling_restart::{self, Rank, RestartOptions};
use kvraft_text::advice::Advice;
use kvraft_types::NodeId;

/// Time limit for a node of `kvctl node restart` to become ready again.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Restart every node, one after the other, while the cluster continues to serve requests
///
/// The followers restart first. The leader restarts last, after it has transferred its leadership.
/// Each node must be ready again before the next one restarts. Stopped nodes stay stopped.
///
/// This applies the pending settings of `kvctl config`. If a node does not come back, the command
/// stops, and names the way back.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster restart")]
pub struct Restart {
    /// Time limit for each node to become ready again
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
    /// Proceed even if a protected cluster loses its quorum
    #[arg(long)]
    yes: bool,
}

/// JSON output of the command.
#[derive(Serialize)]
struct ClusterRestartOutput {
    restarted: Vec<NodeId>,
    seconds: f64,
}

pub fn job(command: Restart) -> Job {
    Job::new(Needs::LocalCluster, command, run)
        .instead(|global, services, hosts| services.restart_all(global, hosts))
}

async fn run(global: &Global, command: Restart) -> CommandResult {
    let began = Instant::now();
    let report = |node| match global.output {
        Format::Table => output::line(format!("node {node} restarted")),
        Format::Json | Format::Name => Ok(()),
    };
    let options = RestartOptions { timeout: command.timeout, yes: command.yes };
    let restarted = restart_all(global, options, &report).await?;
    let seconds = began.elapsed().as_secs_f64();
    match global.output {
        Format::Json => output::json(&ClusterRestartOutput { restarted, seconds })?,
        Format::Name => restarted.iter().try_for_each(|node| output::verbatim(node.to_string()))?,
        Format::Table => {}
    }
    Ok(0)
}

/// Warns about the edits that a start of a node does not apply, and returns those that it does.
pub async fn warn_about_edits(global: &Global) -> Vec<Pending> {
    let mut all = pending::ask(global).await.map(Option::unwrap_or_default);
    let is_one_step = || {
        let directory = global.cluster().directory().ok()?;
        let wanted = ClusterConfig::read(&directory.cluster_toml()).ok()?.tls.mode;
        Some(cluster_mode(&directory).towards(wanted) == wanted)
    };
    let mut applied = Vec::new();
    if let Ok(all) = &mut all {
        all.retain(|setting| setting.change != Change::SwitchTls || is_one_step() != Some(true));
        applied.extend(all.extract_if(.., |setting| setting.change == Change::RestartNodes));
    }
    pending::warn(global, &all);
    applied
}

/// Prints that a node has restarted.
type Report<'a> = &'a dyn Fn(NodeId) -> Result<(), Failure>;

/// Restarts the running nodes and returns them in that order.
pub async fn restart_all(
    global: &Global,
    options: RestartOptions,
    report: Report<'_>,
) -> Result<Vec<NodeId>, Failure> {
    let supervisor = &global.cluster().supervisor().await?;
    let edits = warn_about_edits(global).await;
    let nodes = rolling_restart::order(&supervisor.status().await?);
    let scope = Scope::Cluster { edits };
    Restarts { global, supervisor, options, scope, report, done: Vec::new() }.run(nodes).await
}

/// Restarts `nodes`, or starts those that are down, and returns them in that order.
pub async fn restart_nodes(
    global: &Global,
    supervisor: &SupervisorClient,
    nodes: Vec<NodeId>,
    yes: bool,
) -> Result<Vec<NodeId>, Failure> {
    let report = &|node: NodeId| match global.output {
        Format::Table => output::line(format!("node {node} restarted")),
        Format::Name => output::verbatim(node.to_string()),
        Format::Json => Ok(()),
    };
    let options = RestartOptions { timeout: READY_TIMEOUT, yes };
    let scope = Scope::Nodes { count: nodes.len() };
    Restarts { global, supervisor, options, scope, report, done: Vec::new() }.run(nodes).await
}

enum Scope {
    /// Every node must become ready, with the settings that were pending.
    Cluster { edits: Vec<Pending> },
    /// The user has chosen the nodes.
    Nodes { count: usize },
}

struct Restarts<'a> {
    global: &'a Global,
    supervisor: &'a SupervisorClient,
    options: RestartOptions,
    scope: Scope,
    report: Report<'a>,
    done: Vec<NodeId>,
}

struct Node(NodeId);

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}", self.0)
    }
}

impl Restarts<'_> {
    async fn run(mut self, nodes: Vec<NodeId>) -> Result<Vec<NodeId>, Failure> {
        member_by_member::run(&mut self, nodes.into_iter().map(Node).collect()).await?;
        Ok(self.done)
    }

    async fn restart(&self, node: NodeId) -> Result<(), Failure> {
        let Restarts { global, supervisor, options, .. } = *self;
        let Scope::Nodes { count } = self.scope else {
            return global.cluster().restart_node(supervisor, node, options).await;
        };
        let is_last = self.done.len() + 1 == count;
        rolling_restart::restart_chosen(supervisor, node, options, is_last).await
    }
}

impl Procedure for Restarts<'_> {
    type Member = Node;
    const ACTIVITY: &'static str = "restarting";

    async fn rank(&self, members: &[Node]) -> Result<Vec<Rank>, Failure> {
        let status = self.supervisor.status().await?;
        Ok(members.iter().map(|Node(node)| Rank::of(&status, *node)).collect())
    }

    async fn step(&mut self, &Node(node): &Node) -> Result<(), Failure> {
        self.restart(node).await.map_err(|failure| {
            // A safety check has refused, so nothing is wrong with the node.
            if matches!(failure.cause, Cause::Guard) {
                return failure;
            }
            let kvctl = self.global.kvctl();
            let failure = failure
                .suggest("check the nodes", kvctl.command("cluster status"))
                .suggest("check its log", kvctl.command("cluster logs").option("--node", node));
            match &self.scope {
                Scope::Cluster { edits } if !edits.is_empty() => {
                    let mut commands = pending::way_back(self.global, edits);
                    commands.push(kvctl.command("node restart").arg(node));
                    failure.next(Advice::new("go back to the earlier settings", commands))
                }
                _ => failure,
            }
        })?;
        self.done.push(node);
        Ok(())
    }

    fn report(&self, Node(node): &Node) -> Result<(), Failure> {
        (self.report)(*node)
    }
}
