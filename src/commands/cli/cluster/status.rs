//! `kvctl cluster status`: shows the state, leader and progress of the nodes.

use std::collections::BTreeMap;

use anstyle::{AnsiColor, Style};
use serde::Serialize;

use super::{disk, ports, surveyed};
use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::{self, short_duration};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Table};
use kvraft_config::{
    Address, ClusterDirectory, Durability, HostPort, Region, SlowMotion, TlsMode, Transport,
};
use kvraft_control::evidence::evidence_file;
use kvraft_control::{ClusterStatus, NodeState, Role, State};
use kvraft_core_api::roster::Member;
use kvraft_core_api::{Algorithm, Capabilities};
use kvraft_handle::StatusView;
use kvraft_health::{ElectionTimeout, Problem};
use kvraft_net::tls::cluster_mode;
use kvraft_supervisor::diagnosis::{Diagnosis, unlisted_faults};
use kvraft_supervisor::engine;
use kvraft_supervisor::remote::Attachment;
use kvraft_text::advice::Command;
use kvraft_types::NodeId;

/// Show the nodes: state, role, progress, endpoints
///
/// Starts a new supervisor if the old one died. This does not interrupt the nodes.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster status
  kvctl cluster status -o json | jq '.nodes[] | {node, state}'
  kvctl cluster status -o name          the ids of the nodes
  kvctl cluster status --endpoints h1   one node names the others")]
pub struct Status {}

pub fn job(command: Status) -> Job {
    Job::new(Needs::SUPERVISOR, command, run).also_on_any_etcd()
}

async fn run(global: &Global, _: Status) -> CommandResult {
    print_view(global, &global.cluster().observe().await?)?;
    Ok(0)
}

pub fn print_view(global: &Global, view: &StatusView) -> Result<(), Failure> {
    match view {
        StatusView::Reported(status) => print(global, status),
        StatusView::Surveyed(survey, health) => surveyed::print(global, survey, health),
    }
}

/// Prints the status in the selected output format.
pub fn print(global: &Global, status: &ClusterStatus) -> Result<(), Failure> {
    let health = &status.health;
    let remote = global.cluster().hosts();
    match global.output {
        Format::Json => {
            let pending = super::pending::of(global, status);
            let engine = engine::of_status(status).name();
            let diagnosis = Diagnosis::of(status);
            let remedy = global.cluster().remedy(&diagnosis);
            output::json(&ClusterStatusOutput {
                diagnosis: diagnosis.all_lines(),
                remedy: remedy.iter().flat_map(|it| &it.commands).map(Command::to_string).collect(),
                status,
                engine,
                health: health.health.as_str(),
                problems: &health.problems,
                members: &health.members,
                grown_timeouts: &health.grown_timeouts,
                tls: tls_mode(global, status)?,
                consensus: status.consensus(),
                convicted: status.convicted(),
                hosts: remote.map(Attachment::member_hosts),
                pending_settings: pending.iter().flatten().map(|setting| &*setting.key).collect(),
            })
        }
        Format::Name => status.nodes.iter().try_for_each(|n| output::verbatim(n.node.to_string())),
        Format::Table => print_table(global, status, Addresses::Listed),
    }
}

#[derive(Serialize)]
struct ClusterStatusOutput<'a> {
    #[serde(flatten)]
    status: &'a ClusterStatus,
    engine: &'static str,
    health: &'static str,
    problems: &'a [Problem],
    members: &'a [Member],
    diagnosis: Vec<String>,
    remedy: Vec<String>,
    grown_timeouts: &'a [ElectionTimeout],
    tls: TlsMode,
    consensus: Algorithm,
    convicted: Vec<NodeId>,
    hosts: Option<BTreeMap<NodeId, HostPort>>,
    pending_settings: Vec<&'a str>,
}

fn tls_mode(global: &Global, status: &ClusterStatus) -> Result<TlsMode, Failure> {
    Ok(match global.cluster().hosts().map(Attachment::has_tls) {
        Some(true) => TlsMode::Require,
        _ => cluster_mode(&ClusterDirectory::at(&status.directory)?),
    })
}

/// Whether the ports and the directory of a local cluster follow the table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Addresses {
    Listed,
    Omitted,
}

pub fn print_table(
    global: &Global,
    status: &ClusterStatus,
    addresses: Addresses,
) -> Result<(), Failure> {
    let tls = tls_mode(global, status)?;
    let health = &status.health;
    super::pending::warn(global, &super::pending::of(global, status));
    let running = status.nodes.iter().filter(|node| node.state == State::Running).count();
    let Capabilities { stable_leader, term_name: term, .. } = status.consensus().capabilities();
    let leader = match status.leader {
        _ if !stable_leader => format!("Byzantine fault tolerant, view {}", status.term),
        Some(leader) => format!("node {leader} leads in term {}", status.term),
        None => "no leader".to_owned(),
    };
    let remote = global.cluster().hosts();
    output::line(format!(
        "cluster {}: {running} of {} nodes {}, {leader}, {}{}{}{}{}{}",
        remote.map_or_else(|| status.name.clone(), |_| status.cluster.0.to_string()),
        status.nodes.len(),
        crate::common::health::word_for_running(health),
        health,
        transport(status.transport),
        if tls == TlsMode::Off { String::new() } else { format!(", TLS {tls}") },
        durability(status.durability),
        slow(status.slow),
        foreign_engine(status),
    ))?;

    let head = [
        "node", "state", "role", term, "commit", "applied", "keys", "pid", "up", "restarts",
        "endpoint",
    ];
    // Only a host's own service manager counts restarts.
    let is_shown = |column: &usize| remote.is_none() || head[*column] != "restarts";
    let columns = || (0..head.len()).filter(is_shown);
    let engine = engine::of_status(status);
    let has_versions = !engine.versions(status).is_empty();
    let has_regions = !status.network.is_unused();
    let titles = columns().map(|at| head[at]).chain(has_regions.then_some("region"));
    let titles = titles.chain(has_versions.then_some("version"));
    // Users name a node by its number. Only on other machines does its endpoint tell them more.
    let optional: &[&str] = match remote {
        Some(_) => &["applied", "pid", "keys", "up", "endpoint"],
        None => &["endpoint", "applied", "pid", "restarts", "up", "keys"],
    };
    let mut table = Table::new(&titles.collect::<Vec<_>>()).optional(optional);
    for node in &status.nodes {
        let client = match remote {
            Some(remote) => remote.endpoint(node.node).map_or("-".to_owned(), |it| it.to_string()),
            None => endpoint(status, &node.client),
        };
        let cells = row(status, node, output::escaped(client));
        let version = node.report.as_ref().and_then(|report| engine.version_of(report));
        let version = has_versions.then(|| output::escaped(version.unwrap_or("-")));
        let region = status.network.nodes.get(&node.node).map_or("-".to_owned(), Region::to_string);
        let added = has_regions.then(|| output::escaped(region)).into_iter().chain(version);
        table.add_styled_row(columns().map(|at| cells[at].clone()).chain(added).collect());
    }
    table.print()?;
    if let Some(remote) = remote {
        remote.stray_endpoints().into_iter().for_each(output::warn);
        unlisted_faults(status).into_iter().for_each(output::warn);
    } else if addresses == Addresses::Listed {
        output::line(format!(
            "supervisor: pid {}, {}://{}/metrics   directory: {}",
            status.supervisor_pid,
            tls.scheme(),
            status.http_address,
            status.directory.display()
        ))?;
        output::line(ports::line(status))?;
    }
    if remote.is_none() {
        disk::warn_if_full(status);
    }
    match health.grown_timeouts.first() {
        Some(longest) if longest.is_at_limit() => output::warn(longest.to_string()),
        Some(longest) => output::note(longest.to_string()),
        None => {}
    }
    for node in status.convicted() {
        let check = Command::kvctl("check --evidence").path(evidence_file(&status.directory, node));
        output::warn(format!("node {node} has lied: {check}"));
    }
    crate::common::health::warn(global, &Diagnosis::of(status));
    Ok(())
}

/// A terminal gets the transport only if it is not the default, so that the line fits.
fn transport(transport: Transport) -> String {
    if transport == Transport::default() && output::terminal_size().is_some() {
        return String::new();
    }
    format!(", transport {}", transport.as_str())
}

/// Names the durability only if it is not the default.
fn durability(durability: Durability) -> String {
    match durability {
        Durability::Fsync => String::new(),
        other => format!(", DURABILITY {}", other.as_str()),
    }
}

fn foreign_engine(status: &ClusterStatus) -> String {
    let label = engine::of_status(status).foreign_label(status);
    label.map_or_else(String::new, |label| format!(", {label}"))
}

fn slow(slow: SlowMotion) -> String {
    match slow.is_real_time() {
        true => String::new(),
        false => format!(", in slow motion ({slow})"),
    }
}

fn row(status: &ClusterStatus, node: &NodeState, client: String) -> Vec<String> {
    let none = || "-".to_owned();
    let report = node.report.as_ref().filter(|_| node.state == State::Running);
    let cell = |pick: fn(&kvraft_control::NodeStatus) -> u64| {
        report.map_or_else(none, |report| pick(report).to_string())
    };
    let since = units::since(node.since_millis);
    let has_leader = status.consensus().capabilities().stable_leader;
    let role_colour = (has_leader && node.role() == Some(Role::Leader)).then_some(AnsiColor::Green);
    vec![
        node.node.to_string(),
        paint(state_colour(node.state), node.state.as_str()),
        report.and(status.describe_role(node)).map_or_else(none, |role| paint(role_colour, role)),
        cell(|report| report.term.0),
        cell(|report| report.commit_index.0),
        cell(|report| report.applied_index.0),
        cell(|report| report.keys),
        node.pid.map_or_else(none, |pid| pid.to_string()),
        match report {
            Some(report) => {
                short_duration(std::time::Duration::from_secs(report.uptime_millis / 1_000))
            }
            None => format!("({})", short_duration(since)),
        },
        node.restarts.to_string(),
        client,
    ]
}

/// Formats an address and abbreviates the cluster's own directory.
pub fn endpoint(status: &ClusterStatus, address: &Address) -> String {
    match address {
        Address::Unix(path) => match path.strip_prefix(&status.directory) {
            Ok(inside) => format!("unix:…/{}", inside.display()),
            Err(_) => address.to_string(),
        },
        Address::Tcp(_) => address.to_string(),
    }
}

fn state_colour(state: State) -> Option<AnsiColor> {
    match state {
        State::Running => None,
        State::Starting | State::Stopping | State::Paused => Some(AnsiColor::Yellow),
        State::Unresponsive | State::BackingOff | State::CrashLooping => Some(AnsiColor::Red),
        State::Stopped => Some(AnsiColor::BrightBlack),
    }
}

fn paint(colour: Option<AnsiColor>, text: &str) -> String {
    match colour {
        None => text.to_owned(),
        Some(colour) => {
            let style = Style::new().fg_color(Some(colour.into()));
            format!("{style}{text}{style:#}")
        }
    }
}
