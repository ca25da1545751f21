//! `kvctl member`: shows and changes the members of a running cluster.

mod retain;
mod surveyed;

use std::time::Duration;

use serde::Serialize;

use crate::cluster::standalone::refusal;
use crate::common::connection;
use crate::common::job::{Job, Needs};
use crate::common::units::{parse_positive_duration, short_duration, since};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Table};
use crate::{Global, cluster};
use kvraft_config::{Address, HostPort};
use kvraft_control::{ClusterStatus, MembershipIntent, NodeStatus, State};
use kvraft_handle::error::MemberError;
use kvraft_handle::member::{Addition, Change, MemberList, MemberName, Removal};
use kvraft_handle::{HandleError, Hosts, best_view};
use kvraft_types::{LogIndex, NodeId, Term};

/// Subcommands of `kvctl member`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl member list
  kvctl member add                      add a sixth node, with the next ID
  kvctl member remove 2                 a leader transfers its leadership first")]
pub enum Member {
    List(List),
    Add(Add),
    Promote(Promote),
    Remove(Remove),
    Retain(retain::Retain),
}

/// List the members: role, progress, address, process
///
/// The roles come from the configuration of the leader or, without a leader, of the most advanced
/// running node. The ID of a removed node is never used again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl member list
  kvctl member list -o json | jq '.members[] | select(.role == \"learner\")'
  kvctl member list -o name             the ids of the voters and learners

JSON fields: schema_version, leader, term, change_under_way, members: node, role (voter, learner,
outgoing, none, retired), standing (member, joining, leaving; null: retired), state (of the process;
null: retired), address, match_index, lag (entries behind the leader; null: unknown), progress,
retired_since_millis, purged, host (with --endpoints). For an etcd, see
`kvctl help docs real-etcd`")]
pub struct List {}

/// Add a node to the running cluster
///
/// The node gets the next ID, its own directory and its own process. It receives the log and votes
/// once it has caught up. If the command is interrupted, run it again to continue. Until then,
/// `member list` shows the node as joining.
///
/// If a voter of an etcd is down, remove it first. Only a recent etcd with more than three voters
/// adds a member meanwhile.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl member add
  kvctl member add --learner            without a vote, until `member promote`
  kvctl member add --id 6               finish adding node 6
  kvctl member add --endpoints etcd1 --learner --peer-url http://etcd4:2380

JSON fields: schema_version, action, node, role, seconds")]
pub struct Add {
    /// Add the node as a learner, which receives the log but has no vote
    #[arg(long)]
    pub learner: bool,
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
  kvctl member promote 6

JSON fields: schema_version, action, node, role, seconds")]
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
  kvctl member remove 8e9e05c52164694d --endpoints etcd1

JSON fields: schema_version, action, node, role (null), seconds")]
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
    match command {
        Member::List(_) => list(global).await,
        Member::Add(command) => add(global, command).await,
        Member::Promote(command) => promote(global, command).await,
        Member::Remove(command) => remove(global, command).await,
        Member::Retain(command) => retain::run(global, command).await,
    }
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

async fn add(global: &Global, command: Add) -> CommandResult {
    let Add { learner, id, peer_url, timeout } = command;
    let addition = Addition { node: id, is_learner: learner, peer_url, timeout };
    let change = global.cluster().members().add(addition).await.map_err(|error| match error {
        HandleError::Member(MemberError::JoinsByItself) => {
            refusal::of_addition(global, error.into())
        }
        other => other.into(),
    })?;
    print_change(global, Action::Add, Some(if learner { "learner" } else { "voter" }), change)
}

async fn promote(global: &Global, command: Promote) -> CommandResult {
    let change = global.cluster().members().promote(&command.node, command.timeout).await?;
    print_change(global, Action::Promote, Some("voter"), change)
}

async fn remove(global: &Global, command: Remove) -> CommandResult {
    let Remove { node, yes, purge, timeout } = command;
    let removal = Removal { member: node, purges: purge, is_confirmed: yes, timeout };
    let change = global.cluster().members().remove(removal).await?;
    print_change(global, Action::Remove, None, change)
}

/// `role` is the one that the node has afterwards.
fn print_change(
    global: &Global,
    action: Action,
    role: Option<&'static str>,
    change: Change,
) -> CommandResult {
    let (node, took) = match change {
        Change::Made { node, took, .. } => (node, Some(took)),
        Change::Unneeded(node) => (node, None),
    };
    match global.output {
        Format::Json => {
            let seconds = took.unwrap_or_default().as_secs_f64();
            output::json(&ChangeOutput { action, node, role, seconds })?;
        }
        Format::Name => output::verbatim(node.to_string())?,
        Format::Table => {
            let role = role.unwrap_or_default();
            output::line(match (took.map(short_duration), action) {
                (None, _) => format!("node {node} is already a {role}"),
                (Some(time), Action::Add) => format!("node {node} added as a {role} in {time}"),
                (Some(time), Action::Promote) => format!("node {node} promoted to voter in {time}"),
                (Some(time), Action::Remove) => format!("node {node} removed in {time}"),
            })?;
        }
    }
    if let Change::Made { voters: Some(voters), .. } = change {
        cluster::warn_about_size(voters.count, voters.model);
    }
    Ok(0)
}

/// JSON output for the list of members.
#[derive(Serialize)]
struct MemberOutput {
    leader: Option<NodeId>,
    term: Term,
    change_under_way: bool,
    members: Vec<MemberRow>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct MemberRow {
    node: NodeId,
    role: &'static str,
    #[serde(rename = "standing")]
    intent: Option<MembershipIntent>,
    state: Option<State>,
    address: Option<Address>,
    host: Option<HostPort>,
    match_index: Option<LogIndex>,
    lag: Option<u64>,
    progress: Option<String>,
    retired_since_millis: Option<u64>,
    purged: bool,
}

async fn list(global: &Global) -> CommandResult {
    let status = match global.cluster().members().list().await? {
        MemberList::Reported(status) => status,
        MemberList::Surveyed(survey) => return surveyed::list(global, &survey).map(|()| 0),
    };
    let view = best_view(&status);
    let mut members = rows(&status, view);
    let hosts = global.cluster().hosts().map(Hosts::of_members).unwrap_or_default();
    members.iter_mut().for_each(|row| row.host = hosts.get(&row.node).cloned());
    let in_progress = view.is_some_and(|view| !view.outgoing.is_empty());
    match global.output {
        Format::Json => output::json(&MemberOutput {
            leader: status.leader,
            term: status.term,
            change_under_way: in_progress,
            members,
        })?,
        Format::Name => {
            let is_member = |row: &&MemberRow| !matches!(row.role, "none" | "retired");
            let members = members.iter().filter(is_member);
            members.map(|row| row.node.to_string()).try_for_each(output::line)?;
        }
        Format::Table => {
            print_table(&status, &members)?;
            if in_progress {
                output::note("a membership change is in progress");
            }
            if status.leader.is_none() {
                output::warn("no leader: showing the roles last known to a running node");
            }
        }
    }
    Ok(0)
}

fn rows(status: &ClusterStatus, view: Option<&NodeStatus>) -> Vec<MemberRow> {
    let leads = view.filter(|view| Some(view.node) == status.leader);
    let has_leader = status.consensus().capabilities().stable_leader;
    let mut rows: Vec<MemberRow> = Vec::new();
    for node in &status.nodes {
        let id = node.node;
        let role = match view {
            Some(view) if view.voters.contains(&id) => "voter",
            Some(view) if view.learners.contains(&id) => "learner",
            Some(view) if view.outgoing.contains(&id) => "outgoing",
            _ => "none",
        };
        let matched = leads.and_then(|view| match view.node == id {
            _ if !has_leader => node.report.as_ref().map(|report| report.durable_index),
            true => Some(view.last_index),
            false => kvraft_control::health::known_match(view, node),
        });
        rows.push(MemberRow {
            node: id,
            role,
            intent: Some(node.intent),
            state: Some(node.state),
            address: Some(node.peer.clone()),
            host: None,
            match_index: matched,
            lag: leads.zip(matched).map(|(view, matched)| matched.distance_to(view.last_index)),
            progress: node.progress.clone(),
            retired_since_millis: None,
            purged: false,
        });
    }
    // Members that were added through etcd's API and do not run under this supervisor.
    let unmanaged = view.into_iter().flat_map(|view| {
        let voters = view.voters.iter().map(|id| (*id, "voter"));
        voters.chain(view.learners.iter().map(|id| (*id, "learner")))
    });
    let unmanaged: Vec<_> =
        unmanaged.filter(|(id, _)| !rows.iter().any(|row| row.node == *id)).collect();
    rows.extend(unmanaged.into_iter().map(|(node, role)| MemberRow {
        node,
        role,
        intent: None,
        state: None,
        address: None,
        host: None,
        match_index: None,
        lag: None,
        progress: None,
        retired_since_millis: None,
        purged: false,
    }));
    rows.extend(status.retired.iter().map(|retired| MemberRow {
        node: retired.node,
        role: "retired",
        intent: None,
        state: None,
        address: None,
        host: None,
        match_index: None,
        lag: None,
        progress: None,
        retired_since_millis: Some(retired.since_millis),
        purged: retired.purged,
    }));
    rows.sort_by_key(|row| row.node);
    rows
}

fn print_table(status: &ClusterStatus, rows: &[MemberRow]) -> Result<(), Failure> {
    let mut table = Table::new(&["id", "role", "state", "match", "lag", "address", "membership"])
        .optional(&["address", "match"]);
    let leader = status.leader.filter(|_| status.consensus().capabilities().stable_leader);
    for row in rows {
        let none = || "-".to_owned();
        let address = row.address.as_ref().map(|it| cluster::short_address(status, it));
        let leads = if Some(row.node) == leader { " (leader)" } else { "" };
        table.add_row([
            row.node.to_string(),
            format!("{}{leads}", row.role),
            row.state.map_or_else(none, |state| state.to_string()),
            row.match_index.map_or_else(none, |index| index.to_string()),
            row.lag.map_or_else(none, |lag| lag.to_string()),
            row.host.clone().map(String::from).or(address).unwrap_or_else(none),
            membership(row),
        ]);
    }
    table.print()
}

/// Describes the membership of a node unless it is an ordinary member.
fn membership(row: &MemberRow) -> String {
    let progress = row.progress.as_ref().map_or(String::new(), |text| format!(": {text}"));
    match (row.intent, row.retired_since_millis) {
        (Some(MembershipIntent::Member), _) if row.progress.is_none() => String::new(),
        (Some(intent), _) => format!("{intent}{progress}"),
        (None, Some(millis)) => {
            let data = if row.purged { "data purged" } else { "data kept" };
            format!("removed {} ago, {data}", short_duration(since(millis)))
        }
        (None, None) => "not managed by this supervisor".to_owned(),
    }
}
