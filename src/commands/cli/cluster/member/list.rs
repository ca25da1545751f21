//! `kvctl member list`: the members as a supervisor reports them, or as they answer a survey.

use serde::Serialize;
use serde_json::json;

use crate::Global;
use crate::cluster::short_address;
use crate::common::units::{short_duration, since};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Table};
use kvraft_config::{Address, HostPort};
use kvraft_control::health::known_match;
use kvraft_control::{ClusterStatus, MembershipIntent, State};
use kvraft_etcd_client::survey::{Survey, SurveyedMember};
use kvraft_supervisor::remote::Attachment;
use kvraft_types::{LogIndex, NodeId, Term};

/// List the members: role, progress, address, process
///
/// The roles come from the configuration of the leader or, without a leader, of the most advanced
/// running node. The ID of a removed node is never used again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl member list
  kvctl member list -o json | jq '.members[] | select(.role == \"learner\")'
  kvctl member list -o name             the ids of the voters and learners")]
pub struct List {}

/// JSON output for a cluster that has a supervisor.
#[derive(Serialize)]
struct ListOutput<'a> {
    leader: Option<NodeId>,
    term: Term,
    change_under_way: bool,
    members: &'a [Row],
}

#[derive(Default, Serialize)]
struct Row {
    node: NodeId,
    role: &'static str,
    standing: Option<MembershipIntent>,
    state: Option<State>,
    address: Option<Address>,
    host: Option<HostPort>,
    match_index: Option<LogIndex>,
    lag: Option<u64>,
    progress: Option<String>,
    retired_since_millis: Option<u64>,
    purged: bool,
    #[serde(skip)]
    name: String,
    /// Host or address, as the table shows it.
    #[serde(skip)]
    place: Option<String>,
}

pub async fn run(global: &Global) -> CommandResult {
    match global.cluster().members().survey().await? {
        Some(survey) => print_surveyed(global, &survey)?,
        None => print_reported(global, &global.cluster().status().await?)?,
    }
    Ok(0)
}

fn print_reported(global: &Global, status: &ClusterStatus) -> Result<(), Failure> {
    let rows = reported_rows(global, status);
    let is_changing = !status.configuration().outgoing.is_empty();
    let ClusterStatus { leader, term, .. } = *status;
    let json = ListOutput { leader, term, change_under_way: is_changing, members: &rows };
    let leader = status.leader.filter(|_| status.consensus().capabilities().stable_leader);
    let columns = ["id", "role", "state", "match", "lag", "address", "membership"];
    print(global, &rows, leader, (&columns, &["address", "match"]), &json)?;
    if global.output == Format::Table && is_changing {
        output::note("a membership change is in progress");
    }
    if global.output == Format::Table && status.leader.is_none() {
        output::warn("no leader: showing the roles last known to a running node");
    }
    Ok(())
}

/// Describes the supervisor's nodes, the members that others run, and the retired nodes.
fn reported_rows(global: &Global, status: &ClusterStatus) -> Vec<Row> {
    let configuration = status.configuration();
    let leader = status.leader.and_then(|leader| status.node(leader)?.report.as_ref());
    let has_stable_leader = status.consensus().capabilities().stable_leader;
    let hosts = global.cluster().hosts().map(Attachment::member_hosts).unwrap_or_default();
    let mut ids = configuration.members();
    ids.extend(status.nodes.iter().map(|state| state.node));
    ids.extend(status.retired.iter().map(|retired| retired.node));
    let row = |node: NodeId| {
        let state = status.node(node);
        let retired = status.retired.iter().find(|retired| retired.node == node);
        let role = match node {
            _ if retired.is_some() => "retired",
            _ if configuration.voters.contains(&node) => "voter",
            _ if configuration.learners.contains(&node) => "learner",
            _ if configuration.outgoing.contains(&node) => "outgoing",
            _ => "none",
        };
        let match_index = leader.zip(state).and_then(|(leader, state)| match leader.node == node {
            _ if !has_stable_leader => state.report.as_ref().map(|report| report.durable_index),
            true => Some(leader.last_index),
            false => known_match(leader, state),
        });
        let host = hosts.get(&node).cloned();
        let address = state.map(|state| short_address(status, &state.peer));
        Row {
            node,
            role,
            standing: state.map(|state| state.intent),
            state: state.map(|state| state.state),
            address: state.map(|state| state.peer.clone()),
            place: host.clone().map(String::from).or(address),
            host,
            match_index,
            lag: leader
                .zip(match_index)
                .map(|(leader, index)| index.distance_to(leader.last_index)),
            progress: state.and_then(|state| state.progress.clone()),
            retired_since_millis: retired.map(|retired| retired.since_millis),
            purged: retired.is_some_and(|retired| retired.purged),
            name: String::new(),
        }
    };
    ids.into_iter().map(row).collect()
}

fn print_surveyed(global: &Global, survey: &Survey) -> Result<(), Failure> {
    let row = |SurveyedMember { listed, contact }: &SurveyedMember| Row {
        node: NodeId(listed.id),
        role: if listed.is_learner { "learner" } else { "voter" },
        state: Some(if contact.is_ok() { State::Running } else { State::Unresponsive }),
        name: listed.name.clone(),
        place: Some(listed.peer_ur_ls.join(",")),
        ..Row::default()
    };
    let rows = Vec::from_iter(survey.members.iter().map(row));
    let members = rows.iter().zip(&survey.members).map(|(row, member)| {
        json!({
            "node": row.node,
            "name": row.name,
            "role": row.role,
            "state": row.state,
            "peer_urls": member.listed.peer_ur_ls,
            "client_urls": member.listed.client_ur_ls,
        })
    });
    let members = Vec::from_iter(members);
    let (leader, term) = survey.leadership();
    let json = json!({ "engine": "etcd", "leader": leader, "term": term, "members": members });
    let columns = ["id", "hex", "name", "role", "state", "address"];
    print(global, &rows, leader, (&columns, &["id"]), &json)
}

/// Prints `json`, the IDs, or a table of `columns`, which may lose the `optional` ones.
fn print(
    global: &Global,
    rows: &[Row],
    leader: Option<NodeId>,
    (columns, optional): (&[&str], &[&str]),
    json: &impl Serialize,
) -> Result<(), Failure> {
    match global.output {
        Format::Json => output::json(json),
        Format::Name => {
            let mut members = rows.iter().filter(|row| !matches!(row.role, "none" | "retired"));
            members.try_for_each(|row| output::verbatim(row.node.to_string()))
        }
        Format::Table => {
            let mut table = Table::new(columns).optional(optional);
            for row in rows {
                let cells = columns.iter().map(|column| row.cell(column, leader));
                table.add_row(cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())));
            }
            table.print()
        }
    }
}

impl Row {
    fn cell(&self, column: &str, leader: Option<NodeId>) -> Option<String> {
        Some(match column {
            "id" => self.node.to_string(),
            "hex" => format!("{:x}", self.node.0),
            "name" => self.name.clone(),
            "role" if leader == Some(self.node) => format!("{} (leader)", self.role),
            "role" => self.role.to_owned(),
            "state" => self.state?.to_string(),
            "match" => self.match_index?.to_string(),
            "lag" => self.lag?.to_string(),
            "address" => self.place.clone()?,
            _ => self.membership(),
        })
    }

    /// Describes the membership of a node unless it is an ordinary member.
    fn membership(&self) -> String {
        match (self.standing, &self.progress, self.retired_since_millis) {
            (Some(MembershipIntent::Member), None, _) => String::new(),
            (Some(standing), None, _) => standing.to_string(),
            (Some(standing), Some(progress), _) => format!("{standing}: {progress}"),
            (None, _, Some(millis)) => {
                let data = if self.purged { "data purged" } else { "data kept" };
                format!("removed {} ago, {data}", short_duration(since(millis)))
            }
            (None, _, None) => "not managed by this supervisor".to_owned(),
        }
    }
}
