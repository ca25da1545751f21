//! `kvctl node`: actions on nodes, selected by ID or role.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::common::job::{Job, Needs};
use crate::common::{follower, regions};
use crate::failure::{Cause, CommandResult, Failure};
use crate::output::{self, Format, Progress, WAITING_FOR_LEADER};
use crate::{Global, cluster};
use kvraft_chaos as chaos;
use kvraft_control::{Action, ClusterStatus, ControlError, State, SupervisorClient};
use kvraft_supervisor::launch;
use kvraft_types::NodeId;

/// Subcommands of `kvctl node`.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl node kill leader                SIGKILL; the supervisor restarts it
  kvctl node stop 2,3                   they stay down until:
  kvctl node start 2,3
  kvctl node restart followers          one after the other
  kvctl node pause 3                    it stays alive but paused until:
  kvctl node resume 3

Nodes are named as for kvctl chaos: by ID or region, or leader, follower, followers, majority,
minority, all. The commands kill, pause and resume skip the nodes of a group that are down.")]
pub enum Node {
    /// Start a node that is stopped or has crashed too often
    #[command(after_help = "Examples:\n  kvctl node start 2")]
    Start(Targets),
    /// Stop a node gracefully; it stays down until `node start`
    #[command(after_help = "Examples:\n  kvctl node stop 2\n  kvctl node stop leader")]
    Stop(Targets),
    /// Kill a node (SIGKILL); the supervisor restarts it
    ///
    /// `kvctl chaos kill` keeps the node down until `kvctl heal`.
    #[command(after_help = "Examples:\n  kvctl node kill leader\n  kvctl node kill 4")]
    Kill(Targets),
    /// Pause a node (SIGSTOP); it is alive but silent until `node resume`
    #[command(after_help = "Examples:\n  kvctl node pause leader\n  kvctl node pause 3")]
    Pause(Targets),
    /// Resume a paused node (SIGCONT)
    #[command(after_help = "Examples:\n  kvctl node resume 3")]
    Resume(Targets),
    /// Stop a node and start it again
    ///
    /// Of several nodes, the leader restarts last. A node that was ready must be ready again before
    /// the next one restarts.
    #[command(after_help = "Examples:\n  kvctl node restart 1\n  kvctl node restart leader")]
    Restart(Targets),
}

/// Nodes to act on.
#[derive(Clone, Debug, clap::Args)]
pub struct Targets {
    /// IDs or roles of nodes, separated by commas or spaces; they are processed one after the other
    #[arg(required = true, value_name = "NODES",
        value_parser = |text: &str| chaos::nodes(text, &regions::of_all_clusters()).map(Nodes))]
    pub targets: Vec<Nodes>,
    /// Proceed even if a protected cluster loses its quorum
    #[arg(long)]
    pub yes: bool,
}

/// List of nodes in one argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nodes(pub Vec<chaos::NodeSelector>);

/// JSON output of the command.
#[derive(Serialize)]
struct NodeOutput {
    action: Action,
    nodes: Vec<NodeId>,
}

impl Node {
    /// Returns the action, its targets, and the word that reports it.
    pub(crate) fn parts(&self) -> (Action, &Targets, &'static str) {
        match self {
            Node::Start(targets) => (Action::Start, targets, "started"),
            Node::Stop(targets) => (Action::Stop, targets, "stopped"),
            Node::Kill(targets) => (Action::Kill, targets, "killed"),
            Node::Pause(targets) => (Action::Pause, targets, "paused"),
            Node::Resume(targets) => (Action::Resume, targets, "resumed"),
            Node::Restart(targets) => (Action::Restart, targets, "restarted"),
        }
    }
}

pub fn job(command: Node) -> Job {
    Job::new(Needs::Hosts, command, run)
}

async fn run(global: &Global, command: Node) -> CommandResult {
    let (action, targets, done) = command.parts();
    let supervisor = global.cluster().supervisor().await?;
    let mut selectors = Vec::from_iter(targets.targets.iter().flat_map(|nodes| nodes.0.clone()));
    resolve_follower(&supervisor, action, &mut selectors).await?;
    if let Some(unknown) = find_unknown_node(&supervisor, &selectors).await? {
        // An unknown ID stops the whole command before any action. The supervisor words the error,
        // because it knows which nodes were removed.
        let acted = supervisor.act(Some(unknown), action, targets.yes).await;
        acted.map_err(|error| action_failure(global, action, error))?;
    }
    if matches!(action, Action::Start | Action::Restart) {
        cluster::restart::warn_about_edits(global).await;
    }
    let mut nodes = Vec::new();
    let mut selected = resolve(&supervisor, action, &selectors).await?;
    if action == Action::Restart && selected.len() > 1 {
        let ids = distinct_ids(&supervisor, std::mem::take(&mut selected)).await?;
        nodes = cluster::restart::restart_nodes(global, &supervisor, ids, targets.yes).await?;
    }
    for node in selected {
        let was = if node.is_none() { " (the leader)" } else { "" };
        let acted = {
            let name = node.map_or_else(|| "the leader".to_owned(), |node| format!("node {node}"));
            let _progress = Progress::spinner(format!("{action}: {name}"));
            supervisor.act(node, action, targets.yes).await
        };
        let node = acted.map_err(|error| action_failure(global, action, error))?;
        nodes.push(node);
        match global.output {
            Format::Json => {}
            Format::Name => output::verbatim(node.to_string())?,
            Format::Table => output::line(format!("node {node}{was} {done}"))?,
        }
    }
    if global.output == Format::Table && action == Action::Kill {
        output::note(explain_restart(global, &nodes));
    }
    if global.output == Format::Json {
        output::json(&NodeOutput { action, nodes })?;
    }
    Ok(0)
}

/// Says that killed nodes come back, which users of `docker kill` do not expect.
fn explain_restart(global: &Global, nodes: &[NodeId]) -> String {
    let ids: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
    let them = if ids.len() == 1 { "it" } else { "them" };
    let command = global.command("chaos kill").arg(ids.join(","));
    format!("the supervisor restarts {them}; to keep {them} down until `heal`: {command}")
}

async fn resolve_follower(
    supervisor: &SupervisorClient,
    action: Action,
    selectors: &mut [chaos::NodeSelector],
) -> Result<(), Failure> {
    let preferred = match action {
        Action::Start => State::Stopped,
        Action::Resume => State::Paused,
        _ => State::Running,
    };
    for selector in selectors.iter_mut().filter(|it| **it == chaos::NodeSelector::Follower) {
        *selector = chaos::NodeSelector::Node(follower::pick(supervisor, preferred).await?);
    }
    Ok(())
}

/// Returns the first ID that belongs to no node.
async fn find_unknown_node(
    supervisor: &SupervisorClient,
    selectors: &[chaos::NodeSelector],
) -> Result<Option<NodeId>, Failure> {
    let status = supervisor.status().await?;
    Ok(selectors.iter().find_map(|selector| match selector {
        chaos::NodeSelector::Node(id) if status.node(*id).is_none() => Some(*id),
        _ => None,
    }))
}

/// Returns the selected nodes in order. `None` is the leader: the supervisor looks it up for each
/// action, because the leader may change with each one.
async fn resolve(
    supervisor: &SupervisorClient,
    action: Action,
    selectors: &[chaos::NodeSelector],
) -> Result<Vec<Option<NodeId>>, Failure> {
    use chaos::NodeSelector::{Leader, Node};
    if selectors.iter().any(|selector| selector.needs_leader() && *selector != Leader) {
        let _progress = Progress::spinner(WAITING_FOR_LEADER);
        launch::wait_for_election(supervisor).await;
    }
    let status = supervisor.status().await?;
    let (view, model) = (status.view(), status.fault_model());
    let mut nodes = Vec::new();
    for selector in selectors {
        match selector {
            Leader => nodes.push(None),
            Node(id) => nodes.push(Some(*id)),
            role => {
                let group = chaos::select_nodes(&view, &[*role], model).map_err(Failure::failed)?;
                nodes.extend(skip_down_nodes(&status, action, group).into_iter().map(Some));
            }
        }
    }
    Ok(nodes)
}

/// A node without a process refuses a signal, which would end the command before the rest of the
/// group. If the whole group is down, that refusal is the right answer.
fn skip_down_nodes(
    status: &ClusterStatus,
    action: Action,
    mut group: BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    let is_down = |id: &NodeId| status.node(*id).is_some_and(|node| node.pid.is_none());
    let is_signal = matches!(action, Action::Kill | Action::Pause | Action::Resume);
    if is_signal && !group.iter().all(is_down) {
        for id in group.extract_if(.., is_down) {
            output::note(format!("node {id} is skipped, because it is down"));
        }
    }
    group
}

/// Replaces the leader by its ID, and keeps each node once.
async fn distinct_ids(
    supervisor: &SupervisorClient,
    selected: Vec<Option<NodeId>>,
) -> Result<Vec<NodeId>, Failure> {
    if selected.contains(&None) {
        launch::wait_for_election(supervisor).await;
    }
    let leader = supervisor.status().await?.leader;
    let mut ids = Vec::new();
    for node in selected {
        let unknown = || Failure::failed("no leader is known: specify a node by its id");
        let id = node.or(leader).ok_or_else(unknown)?;
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    Ok(ids)
}

fn action_failure(global: &Global, action: Action, error: ControlError) -> Failure {
    let failure = Failure::from(error).suggest("check the nodes", global.command("cluster status"));
    match failure.cause {
        Cause::Supervisor if action == Action::Start => failure.caused_by(Cause::Unready),
        _ => failure,
    }
}
