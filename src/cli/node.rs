//! `kvctl node`: actions on nodes, selected by ID or role.

use std::time::Duration;

use serde::Serialize;

use super::failure::{Failure, Outcome};
use super::output::{self, Format, Progress};
use super::{Global, cluster, reach};
use crate::chaos;
use crate::control::{Action, ControlError, SupervisorClient};
use crate::supervisor::launch::{self, Until};
use crate::types::NodeId;

/// Time allowed for an election if a role depends on the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Subcommands of `kvctl node`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl node kill leader                SIGKILL; the supervisor restarts it
  kvctl node stop 2,3                   they stay down until:
  kvctl node start 2,3
  kvctl node restart followers          one after the other
  kvctl node pause 3                    it stays alive but paused until:
  kvctl node resume 3

Nodes are named as for kvctl chaos: by id, or leader, followers, majority, minority, all.

JSON fields: schema_version, action, nodes (IDs of the affected nodes)")]
pub enum Node {
    /// Start a node that is stopped or has crashed too often
    #[command(after_help = "Examples:\n  kvctl node start 2")]
    Start(Targets),
    /// Stop a node gracefully; it stays down until `node start`
    #[command(after_help = "Examples:\n  kvctl node stop 2\n  kvctl node stop leader")]
    Stop(Targets),
    /// Kill a node (SIGKILL); the supervisor restarts it
    #[command(after_help = "Examples:\n  kvctl node kill leader\n  kvctl node kill 4")]
    Kill(Targets),
    /// Pause a node (SIGSTOP); it is alive but silent until `node resume`
    #[command(after_help = "Examples:\n  kvctl node pause leader\n  kvctl node pause 3")]
    Pause(Targets),
    /// Resume a paused node (SIGCONT)
    #[command(after_help = "Examples:\n  kvctl node resume 3")]
    Resume(Targets),
    /// Stop a node and start it again
    #[command(after_help = "Examples:\n  kvctl node restart 1\n  kvctl node restart leader")]
    Restart(Targets),
}

/// Nodes to act on.
#[derive(Clone, Debug, clap::Args)]
pub struct Targets {
    /// IDs or roles of nodes, separated by commas or spaces; they are processed one after the other
    #[arg(required = true, value_name = "NODES", value_parser = parse_nodes)]
    pub targets: Vec<Nodes>,
    /// Proceed even if a protected cluster loses its quorum
    #[arg(long)]
    pub yes: bool,
}

/// List of nodes in one argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nodes(pub Vec<chaos::Who>);

fn parse_nodes(text: &str) -> Result<Nodes, String> {
    let nodes = chaos::nodes(text).map_err(|error| error.why)?;
    Ok(Nodes(nodes.into_iter().map(|named| named.who).collect()))
}

/// Node given by its ID, or the current leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    Leader,
    Node(NodeId),
}

pub fn parse_target(text: &str) -> Result<Who, String> {
    match text {
        "leader" => Ok(Who::Leader),
        _ => reach::parse_node(text)
            .map(Who::Node)
            .map_err(|_| "expected a node ID (1 or greater) or `leader`".to_owned()),
    }
}

/// JSON output of the command.
#[derive(Serialize)]
struct Printed {
    action: Action,
    nodes: Vec<NodeId>,
}

pub async fn run(global: &Global, command: Node) -> Outcome {
    let (action, targets, done) = match command {
        Node::Start(targets) => (Action::Start, targets, "started"),
        Node::Stop(targets) => (Action::Stop, targets, "stopped"),
        Node::Kill(targets) => (Action::Kill, targets, "killed"),
        Node::Pause(targets) => (Action::Pause, targets, "paused"),
        Node::Resume(targets) => (Action::Resume, targets, "resumed"),
        Node::Restart(targets) => (Action::Restart, targets, "restarted"),
    };
    let supervisor = cluster::supervisor(global).await?;
    let whos = targets.targets.into_iter().flat_map(|Nodes(whos)| whos).collect::<Vec<_>>();
    if let Some(unknown) = unknown(&supervisor, &whos).await? {
        // An unknown ID stops the whole command before any action. The supervisor words the error,
        // because it knows which nodes were removed.
        let acted = supervisor.act(Some(unknown), action, targets.yes).await;
        acted.map_err(|error| refused(global, Some(unknown), error))?;
    }
    let mut nodes = Vec::new();
    for node in resolve(&supervisor, &whos).await? {
        let was = if node.is_none() { " (the leader)" } else { "" };
        let acted = {
            let name = node.map_or_else(|| "the leader".to_owned(), |node| format!("node {node}"));
            let _progress = Progress::spinner(format!("{action}: {name}"));
            supervisor.act(node, action, targets.yes).await
        };
        let node = acted.map_err(|error| refused(global, node, error))?;
        nodes.push(node);
        match global.output {
            Format::Json => {}
            Format::Name => output::line(node.to_string())?,
            Format::Table => output::line(format!("node {node}{was} {done}"))?,
        }
    }
    if global.output == Format::Json {
        output::json(&Printed { action, nodes })?;
    }
    Ok(0)
}

/// Returns the first ID that belongs to no node.
async fn unknown(
    supervisor: &SupervisorClient,
    whos: &[chaos::Who],
) -> Result<Option<NodeId>, Failure> {
    let status = supervisor.status().await?;
    Ok(whos.iter().find_map(|who| match who {
        chaos::Who::Node(id) if status.node(*id).is_none() => Some(*id),
        _ => None,
    }))
}

/// Returns the selected nodes in order. `None` is the leader: the supervisor looks it up for each
/// action, because the leader may change with each one.
async fn resolve(
    supervisor: &SupervisorClient,
    whos: &[chaos::Who],
) -> Result<Vec<Option<NodeId>>, Failure> {
    use chaos::Who::{All, Leader, Node};
    if whos.iter().any(|who| !matches!(who, All | Leader | Node(_))) {
        // A missing leader is reported when the roles are resolved below.
        let _ = launch::wait(supervisor, Until::Leader, LEADER_TIMEOUT, |_| {}).await;
    }
    let view = supervisor.status().await?.view();
    let mut nodes = Vec::new();
    for who in whos {
        match who {
            Leader => nodes.push(None),
            Node(id) => nodes.push(Some(*id)),
            role => nodes
                .extend(view.resolve_all(&[*role]).map_err(Failure::failed)?.into_iter().map(Some)),
        }
    }
    Ok(nodes)
}

/// Converts an unknown ID into a usage error and everything else into a failure.
fn refused(global: &Global, node: Option<NodeId>, error: ControlError) -> Failure {
    let next = format!("check the nodes: kvctl{} cluster status", global.flag());
    match (&error, node) {
        (ControlError::Refused(it), Some(_)) if it.why.contains("no node") => {
            Failure::usage(it.why.clone()).next(next)
        }
        _ => Failure::from(error).next(next),
    }
}
