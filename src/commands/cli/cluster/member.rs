//! `kvctl member`: shows and changes the members of a running cluster.

mod list;
mod retain;

use std::time::{Duration, Instant};

use serde::Serialize;

use crate::cluster::standalone::refusal;
use crate::common::connection;
use crate::common::job::{Job, Needs};
use crate::common::units::{parse_positive_duration, short_duration};
use crate::failure::CommandResult;
use crate::{Global, cluster};
use kvraft_config::Region;
use kvraft_handle::member::{Addition, Change, MemberName, Removal};
use kvraft_types::NodeId;

/// Subcommands of `kvctl member`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl member list
  kvctl member add                      add a sixth node, with the next ID
  kvctl member remove 2                 a leader transfers its leadership first")]
pub enum Member {
    List(list::List),
    Add(Add),
    Promote(Promote),
    Remove(Remove),
    Retain(retain::Retain),
}

/// Add a node to the running cluster
///
/// The node gets the next ID, its own directory and its own process. It receives the log and votes
/// once it has caught up. Until then, `member list` shows it as joining. If the command is
/// interrupted, run it again with --id to continue; the addition may also finish by itself.
///
/// If a voter of an etcd is down, remove it first. Only a recent etcd with more than three voters
/// adds a member meanwhile.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl member add
  kvctl member add --learner            without a vote, until `member promote`
  kvctl member add --id 6               finish adding node 6
  kvctl member add --endpoints etcd1 --learner --peer-url http://etcd4:2380")]
pub struct Add {
    /// Add the node as a learner, which receives the log but has no vote
    #[arg(long)]
    pub learner: bool,
    /// Region of the new node [default: the one that has lost a node, else the smallest]
    #[arg(long, value_name = "NAME", conflicts_with = "id")]
    region: Option<Region>,
    /// Node whose interrupted addition to continue [default: the one in progress, else a new node]
    #[arg(long, value_name = "ID", value_parser = connection::parse_node)]
    pub id: Option<NodeId>,
    /// For an etcd: URL at which the other members reach the new one, which you start yourself
    #[arg(long, value_name = "URL")]
    peer_url: Option<String>,
    /// Time limit for the command
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

/// Turn a learner into a voter once it has caught up
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl member promote 6")]
pub struct Promote {
    /// Learner to promote; for etcd also its name or hexadecimal ID
    #[arg(value_name = "ID")]
    pub node: MemberName,
    /// Time limit for the command
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

/// Remove a node from the running cluster and stop its process
///
/// The leader can be removed as well. The directory of the node is kept but never used again;
/// --purge removes it, even if the node was removed earlier.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl member remove 2
  kvctl member remove leader
  kvctl member remove 2 --purge         also remove its data
  kvctl member remove 6                 works even if it never finished joining
  kvctl member remove 8e9e05c52164694d --endpoints etcd1")]
pub struct Remove {
    /// Node to remove; for etcd also its name or hexadecimal ID
    #[arg(value_name = "ID|leader")]
    pub node: MemberName,
    /// For an etcd at --endpoints: do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Remove the data of the node as well
    #[arg(long)]
    pub purge: bool,
    /// Time limit for the command
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

pub fn job(command: Member) -> Job {
    let is_list = matches!(command, Member::List(_));
    let job = Job::new(Needs::SUPERVISOR, command, run).also_on_any_etcd();
    if is_list { job } else { job.changing_members().destructive(true) }
}

async fn run(global: &Global, command: Member) -> CommandResult {
    let members = global.cluster().members();
    let began = Instant::now();
    let (action, role, change) = match command {
        Member::List(_) => return list::run(global).await,
        Member::Retain(command) => return retain::run(global, command).await,
        Member::Add(Add { learner, region, id, peer_url, timeout }) => {
            let addition = Addition { node: id, is_learner: learner, region, peer_url, timeout };
            let change =
                members.add(addition).await.map_err(|failure| match global.cluster().hosts() {
                    Some(_) => refusal::of_addition(global, failure),
                    None => failure,
                })?;
            (Action::Add, Some(if learner { "learner" } else { "voter" }), change)
        }
        Member::Promote(Promote { node, timeout }) => {
            (Action::Promote, Some("voter"), members.promote(&node, timeout).await?)
        }
        Member::Remove(Remove { node, yes, purge, timeout }) => {
            let removal = Removal { member: node, purges: purge, is_confirmed: yes, timeout };
            (Action::Remove, None, members.remove(removal).await?)
        }
    };
    print_change(global, action, role, change, began.elapsed())
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Add,
    Promote,
    Remove,
}

/// JSON output for a membership change.
#[derive(Serialize)]
struct ChangeOutput {
    action: Action,
    node: NodeId,
    role: Option<&'static str>,
    seconds: f64,
}

/// `role` is the one that the node has afterwards.
fn print_change(
    global: &Global,
    action: Action,
    role: Option<&'static str>,
    change: Change,
    took: Duration,
) -> CommandResult {
    let (node, took) = match change {
        Change::Made { node, .. } => (node, Some(took)),
        Change::Unneeded(node) => (node, None),
    };
    let word = role.unwrap_or_default();
    let text = match (took.map(short_duration), action) {
        (None, _) => format!("node {node} is already a {word}"),
        (Some(time), Action::Add) => format!("node {node} added as a {word} in {time}"),
        (Some(time), Action::Promote) => format!("node {node} promoted to voter in {time}"),
        (Some(time), Action::Remove) => format!("node {node} removed in {time}"),
    };
    let seconds = took.unwrap_or_default().as_secs_f64();
    global.report(&ChangeOutput { action, node, role, seconds }, node, text)?;
    if let Change::Made { voters: Some(voters), .. } = change {
        cluster::warn_about_size(voters.count, voters.model);
    }
    Ok(0)
}
