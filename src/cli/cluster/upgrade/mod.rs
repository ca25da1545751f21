//! `kvctl cluster upgrade`: gives the members of an etcd another program or other flags.

mod rollout;
mod under_load;

use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use self::rollout::{Rollout, Step, Target};
use self::under_load::LoadResult;
use super::engine_options::{check_program, find_program};
use crate::experiment::exit_code;
use crate::experiment::output_files::OutputFileArgs;
use crate::failure::{CommandResult, Exit, Failure};
use crate::interrupt::Interrupt;
use crate::output::{self, Format, Progress, format_ids};
use crate::units::parse_positive_duration;
use crate::{Global, connection, etcd_commands};
use kvraft_config::ClusterConfig;
use kvraft_config::etcd::{EtcdSettings, flag_name, minor_version};
use kvraft_control::{ClusterStatus, State};
use kvraft_supervisor::engine::{self, Feature};
use kvraft_supervisor::launch;
use kvraft_types::NodeId;

/// Give the members of an etcd another program or other flags, one after the other, under load
///
/// Clients write and read meanwhile, and their history is checked. The followers restart first. The
/// leader restarts last, after it has transferred its leadership. A member that does not come back
/// gets its old program and flags again, and the upgrade stops.
///
/// Each member keeps what it got, also across restarts. Run the command again to continue, or with
/// the old program to roll back. Ctrl-C stops after the current member.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("change").required(true).multiple(true),
    after_help = "\
Examples:
  kvctl cluster upgrade --binary /opt/etcd-3.5/etcd
  kvctl cluster upgrade --binary /opt/etcd-3.5/etcd --stop-after 1     leave it half done
  kvctl cluster upgrade --etcd-flag=--snapshot-count=100 --nodes 2 --no-load

Exit codes: 0 done; 1 a member did not come back; 4 the clients saw a violation; 5 their history
could not be checked.

JSON fields: schema_version, upgraded: node, from, to, seconds, command; remaining (nodes),
versions: node, version; load (null: none ran): acknowledged_writes, refused_writes, unknown_writes,
longest_gap, verdict, violated_keys, history, report"
)]
pub struct Upgrade {
    /// New program
    #[arg(long, value_name = "FILE", group = "change")]
    binary: Option<PathBuf>,
    /// Flag to add or replace, such as --snapshot-count=100; can be repeated
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true, group = "change")]
    etcd_flag: Vec<String>,
    /// Flag to stop passing, such as --enable-v2; can be repeated
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true, group = "change")]
    drop_etcd_flag: Vec<String>,
    /// Nodes to change [default: all]
    #[arg(long, value_delimiter = ',', value_name = "IDS", value_parser = connection::parse_node)]
    nodes: Vec<NodeId>,
    /// Number of members after which to stop
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    stop_after: Option<u16>,
    /// Run no clients, which would write below verify/
    #[arg(long, conflicts_with_all = ["history", "report"])]
    no_load: bool,
    /// Time limit for each member to become ready again
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse_positive_duration)]
    timeout: Duration,
    /// Proceed even if a protected cluster loses its quorum
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    files: OutputFileArgs,
}

/// JSON output of the command.
#[derive(Serialize)]
struct UpgradeOutput<'a> {
    upgraded: &'a [Step],
    remaining: Vec<NodeId>,
    versions: Vec<NodeVersion<'a>>,
    load: Option<&'a LoadResult>,
}

#[derive(Serialize)]
struct NodeVersion<'a> {
    node: NodeId,
    version: Option<&'a str>,
}

pub async fn run(global: &Global, command: Upgrade) -> CommandResult {
    let global = &super::without_endpoints(global);
    let supervisor = super::supervisor(global).await?;
    let supported = connection::engine(global).require(Feature::ProgramPerNode, "this command");
    supported.map_err(|refusal| {
        Failure::usage(refusal.to_string()).next("to upgrade kvraft, see ops/runbooks/upgrade.md")
    })?;
    check_members(global, &command, &supervisor.status().await?)?;
    let status = launch::wait_for(&supervisor, command.timeout, launch::has_started).await?.status;
    let targets = targets(&command, &status).await?;
    let limit = command.stop_after.map_or(usize::MAX, usize::from);
    let mut rollout = Rollout::new(global, targets, limit, command.timeout);
    let mut interrupt = Interrupt::new()?;
    let mut load = None;
    if command.no_load || rollout.is_over() {
        run_without_load(&mut rollout, &mut interrupt).await?;
    } else {
        load = Some(under_load::run(global, &mut rollout, &command.files, &mut interrupt).await?);
    }
    let was_interrupted = !rollout.is_over();
    print(global, &rollout, &super::status(global).await?, load.as_ref())?;
    match rollout.failure {
        Some(failure) => Err(failure),
        None if was_interrupted => Err(Failure::new(Exit::Interrupted, "interrupted")
            .next("run the command again to continue")),
        None => Ok(load.map_or(0, |load| exit_code(&[load.impact.verdict]))),
    }
}

/// Refuses unknown nodes, and a cluster that might lose its quorum with one more member.
fn check_members(
    global: &Global,
    command: &Upgrade,
    status: &ClusterStatus,
) -> Result<(), Failure> {
    if let Some(unknown) = command.nodes.iter().find(|node| status.node(**node).is_none()) {
        return Err(Failure::usage(format!("there is no node {unknown}")));
    }
    check_all_run(global, status, "nothing was changed")?;
    let config = ClusterConfig::read(&connection::directory(global)?.cluster_toml())?;
    let voters = status.view().voters.len();
    let has_spare = config.fault_model().is_quorum(voters.saturating_sub(1), voters);
    if config.protected && !has_spare && !command.yes {
        let why = "nothing was changed: each restart costs this protected cluster its quorum";
        return Err(Failure::failed(why).next("pass --yes to proceed"));
    }
    Ok(())
}

/// Fails if a member is down. `outcome` begins the message.
fn check_all_run(global: &Global, status: &ClusterStatus, outcome: &str) -> Result<(), Failure> {
    let is_down = |state: State| !matches!(state, State::Running | State::Starting);
    let Some(node) = status.nodes.iter().find(|node| is_down(node.state)) else { return Ok(()) };
    let what = format!("{outcome}: node {} is {}", node.node, node.state);
    Err(Failure::failed(what)
        .next(format!("an upgrade needs every member: kvctl{} cluster status", global.flag()))
        .next("start or remove that node first"))
}

/// Returns the members that do not run the requested program with the requested flags yet.
async fn targets(command: &Upgrade, status: &ClusterStatus) -> Result<Vec<Target>, Failure> {
    let binary = command.binary.as_deref().map(|given| find_program(Some(given))).transpose()?;
    let current = EtcdSettings::read(&status.directory)?;
    let replaced = command.etcd_flag.iter().chain(&command.drop_etcd_flag);
    let replaced: Vec<_> = replaced.map(|flag| flag_name(flag)).collect();
    let mut targets = Vec::new();
    for state in &status.nodes {
        let node = state.node;
        if !command.nodes.is_empty() && !command.nodes.contains(&node) {
            continue;
        }
        let old = current.of_member(node);
        let mut flags = old.flags.clone();
        flags.retain(|it| command.etcd_flag.contains(it) || !replaced.contains(&flag_name(it)));
        flags.extend(command.etcd_flag.iter().filter(|it| !old.flags.contains(it)).cloned());
        let new = EtcdSettings::new(binary.clone().unwrap_or(old.binary.clone()), flags);
        new.check_flags().map_err(Failure::usage)?;
        let to = check_program(&new).await?;
        let build = state.report.as_ref().map_or("", |report| &report.build);
        let from = build.rsplit(' ').next().unwrap_or_default().to_owned();
        // A package manager replaces the program under its old name.
        if new != old || from != to {
            targets.push(Target { node, old, new, from, to });
        }
    }
    let skips = |it: &&Target| minor_version(&it.to) > minor_version(&it.from).map(|it| it + 1);
    if let Some(Target { from, to, .. }) = targets.iter().find(skips) {
        output::warn(format!(
            "etcd supports no upgrade that skips a minor version: {from} to {to}"
        ));
    }
    Ok(targets)
}

async fn run_without_load(
    rollout: &mut Rollout<'_>,
    interrupt: &mut Interrupt,
) -> Result<(), Failure> {
    while !rollout.is_over() {
        let progress = Progress::spinner(rollout.summary());
        let step = rollout.advance().await.map(Step::describe);
        drop(progress);
        if let Some(line) = step.filter(|_| rollout.global.output == Format::Table) {
            output::line(line)?;
        }
        if tokio::time::timeout(Duration::ZERO, interrupt.signalled()).await.is_ok() {
            break;
        }
    }
    Ok(())
}

fn print(
    global: &Global,
    rollout: &Rollout<'_>,
    status: &ClusterStatus,
    load: Option<&LoadResult>,
) -> Result<(), Failure> {
    let upgraded = &rollout.done[..];
    upgraded.iter().flat_map(|step| &step.command).for_each(|line| etcd_commands::print(line));
    let engine = engine::of_status(status);
    let versions = status.nodes.iter().map(|state| NodeVersion {
        node: state.node,
        version: state.report.as_ref().and_then(|report| engine.version_of(report)),
    });
    let versions = versions.collect();
    let result = UpgradeOutput { upgraded, remaining: rollout.remaining(), versions, load };
    match global.output {
        Format::Json => output::json(&result),
        Format::Name => upgraded.iter().try_for_each(|step| output::line(step.node.to_string())),
        Format::Table => print_table(&result),
    }
}

fn print_table(result: &UpgradeOutput<'_>) -> Result<(), Failure> {
    let mut table = output::table(&["node", "version"]);
    for NodeVersion { node, version } in &result.versions {
        table.add_row([node.to_string(), output::escaped(version.unwrap_or("-"))]);
    }
    output::print_table(&mut table)?;
    if !result.remaining.is_empty() {
        output::line(format!("not upgraded: node {}", format_ids(&result.remaining)))?;
    } else if result.upgraded.is_empty() {
        output::note("the members already have this program and these flags");
    }
    result.load.map_or(Ok(()), LoadResult::print)
}
