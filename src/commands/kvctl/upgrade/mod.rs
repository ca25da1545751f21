//! `kvctl cluster upgrade`: gives the members of an etcd another program or other flags.

mod under_load;

use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use self::under_load::LoadResult;
use kvraft_cli::Global;
use kvraft_cli::common::connection;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::common::output_files::OutputFileArgs;
use kvraft_cli::common::units::parse_positive_duration;
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output::{self, Format, Progress, Table, format_ids};
use kvraft_control::ClusterStatus;
use kvraft_handle::upgrade::{Precondition, Rollout, Step, UpgradeRequest};
use kvraft_types::NodeId;

/// Give the members of an etcd another program or other flags, one after the other, under load
///
/// Clients write and read meanwhile, and their history is checked. The followers restart first. The
/// leader restarts last, after it has transferred its leadership. A member that does not come back
/// gets its old program and flags again, and the upgrade stops.
///
/// Each member keeps what it got, also across restarts. Run the command again to continue. Ctrl-C
/// stops after the current member. The old program rolls back, but only until all members run a new
/// minor version. Before such a change, the command names etcd's preconditions.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("change").required(true).multiple(true),
    after_help = "\
Examples:
  kvctl cluster upgrade --binary /opt/etcd-3.5/etcd
  kvctl cluster upgrade --binary /opt/etcd-3.5/etcd --stop-after 1     leave it half done
  kvctl cluster upgrade --etcd-flag=--snapshot-count=100 --nodes 2 --no-load

Exit codes: 0 done; 1 a member did not come back; 4 the clients saw a violation; 5 their history
could not be checked."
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
    #[arg(long, conflicts_with_all = ["history", "report", "junit"])]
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
    preconditions: Vec<PreconditionJson>,
}

#[derive(Serialize)]
struct PreconditionJson {
    text: String,
    violated: bool,
}

#[derive(Serialize)]
struct NodeVersion<'a> {
    node: NodeId,
    version: Option<&'a str>,
}

pub fn job(command: Upgrade) -> Job {
    Job::new(Needs::LocalCluster, command, run).destructive(true)
}

async fn run(global: &Global, command: Upgrade) -> CommandResult {
    let global = &global.without_endpoints();
    let request = UpgradeRequest {
        binary: command.binary,
        flags: command.etcd_flag,
        dropped_flags: command.drop_etcd_flag,
        nodes: command.nodes,
        stop_after: command.stop_after.map(usize::from),
        timeout: command.timeout,
        may_lose_quorum: command.yes,
    };
    let mut rollout = global.cluster().plan_upgrade(&request).await?;
    let preconditions = rollout.preconditions();
    preconditions.iter().for_each(announce);
    let mut interrupt = Interrupt::new()?;
    let mut load = None;
    if command.no_load || rollout.is_over() {
        run_without_load(global, &mut rollout, &mut interrupt).await?;
    } else {
        load = Some(under_load::run(global, &mut rollout, &command.files, &mut interrupt).await?);
    }
    let was_interrupted = !rollout.is_over();
    let status = global.cluster().status().await?;
    print(global, &rollout, &preconditions, &status, load.as_ref())?;
    match rollout.failure {
        Some(failure) => Err(failure),
        None if was_interrupted => Err(Failure::new(Exit::Interrupted, "interrupted")
            .next("run the command again to continue")),
        None => Ok(load.map_or(0, |load| load.impact.verdict.exit_code())),
    }
}

fn announce(precondition: &Precondition) {
    if precondition.is_violated() {
        output::warn(precondition.to_string());
    } else {
        output::note(precondition.to_string());
    }
}

fn summarize(rollout: &Rollout<'_>) -> String {
    format!("upgrading: {} of {} members done", rollout.done.len(), rollout.steps())
}

fn describe(Step { node, from, to, .. }: &Step) -> String {
    if from == to {
        format!("node {node} restarted with etcd {to}")
    } else {
        format!("node {node} went from etcd {from} to {to}")
    }
}

async fn run_without_load(
    global: &Global,
    rollout: &mut Rollout<'_>,
    interrupt: &mut Interrupt,
) -> Result<(), Failure> {
    while !rollout.is_over() {
        let progress = Progress::spinner(summarize(rollout));
        let step = rollout.advance().await.map(describe);
        drop(progress);
        if let Some(line) = step.filter(|_| global.output == Format::Table) {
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
    preconditions: &[Precondition],
    status: &ClusterStatus,
    load: Option<&LoadResult>,
) -> Result<(), Failure> {
    let upgraded = &rollout.done[..];
    upgraded.iter().flat_map(|step| &step.command).for_each(|line| output::command(line));
    let engine = global.cluster().engine();
    let versions = status.nodes.iter().map(|state| NodeVersion {
        node: state.node,
        version: state.report.as_ref().and_then(|report| engine.version_of(report)),
    });
    let versions = versions.collect();
    let preconditions = preconditions
        .iter()
        .map(|it| PreconditionJson { text: it.to_string(), violated: it.is_violated() })
        .collect();
    let remaining = rollout.remaining();
    let result = UpgradeOutput { upgraded, remaining, versions, load, preconditions };
    match global.output {
        Format::Json => output::json(&result),
        Format::Name => {
            upgraded.iter().try_for_each(|step| output::verbatim(step.node.to_string()))
        }
        Format::Table => print_table(&result),
    }
}

fn print_table(result: &UpgradeOutput<'_>) -> Result<(), Failure> {
    let mut table = Table::new(&["node", "version"]);
    for NodeVersion { node, version } in &result.versions {
        table.add_row([&node.to_string(), version.unwrap_or("-")]);
    }
    table.print()?;
    if !result.remaining.is_empty() {
        output::line(format!("not upgraded: node {}", format_ids(&result.remaining)))?;
    } else if result.upgraded.is_empty() {
        output::note("the members already have this program and these flags");
    }
    result.load.map_or(Ok(()), LoadResult::print)
}
