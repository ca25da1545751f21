//! `kvctl cluster recover`: recovers from the loss of a quorum with the remaining data.

mod newer_logs;
mod refill;

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::join_all;
use serde::Serialize;

use crate::Global;
use crate::cluster::host_data::{FORCE_HINT, HostData, Replacement};
use crate::common::confirmation::read_answer;
use crate::common::connection;
use crate::common::job::{Job, Needs};
use crate::common::units::parse_positive_duration;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Table, format_ids};
use crate::storage::revision_bump::RevisionBump;
use kvraft_config::{HostPort, PEER_PORT, PeerUrls, in_use};
use kvraft_handle::recovery::{Kept, PlannedRecovery, Proposal, RecoveryRequest, recovery_failure};
use kvraft_host::discovery::peer_connector::{PeerConnector, Reach};
use kvraft_supervisor::recover::{
    self, Comparison, HostChanges, Neighbours, RecoveryPlan, RecoveryResult, Survivor,
    UnusedEntries,
};
use kvraft_types::{ClusterId, NodeId};

/// Recover from the loss of a quorum with the data of the survivors; data may be lost
///
/// Use this command if a majority of the voters is lost for good. It shows the data of each
/// survivor and the possible loss, and asks for confirmation. The most advanced survivor then
/// becomes the only voter. All other nodes are retired: their data is kept, but their IDs are never
/// used again. Add new nodes with `member add`. Everything that the command changes is backed up
/// first. The cluster must be down.
///
/// The revision jumps ahead and the history is compacted, so that no fencing token is issued twice.
/// Data that was copied while it was in use, or that has gone back to an older copy, also starts
/// through this command.
///
/// A survivor's log may be damaged. The command uses the intact entries of all survivors, also
/// those behind damage, up to the first one that is lost everywhere. It names the files with later
/// entries, and keeps them.
///
/// The command also reads the logs of the other nodes. It refuses if one of them has writes that
/// may have been acknowledged and would be lost, unless you pass --force.
///
/// A cluster of etcd is then started: the survivor with --force-new-cluster, and a new member for
/// each other voter. The command prints etcd's command lines.
///
/// With --data, the survivor is one standalone node on this machine, which may keep running. The
/// cluster gets a new ID. The other hosts set their logs aside, and join it by themselves. The
/// command asks them first, and so does the node when it starts: neither replaces a majority that
/// still has its data, unless you pass --force. Nor does the command replace a newer log.
#[derive(Debug, clap::Args)]
#[command(mut_arg("force", |force| force.requires(clap::builder::Resettable::Reset).help(
    "Give up the data of other nodes even if it is newer or they serve; their newer writes are lost"
)))]
#[command(after_help = "\
Examples:
  kvctl cluster recover --from 1,2 --dry-run     only show the plan
  kvctl cluster recover --from 1,2
  kvctl cluster recover --from 1,2 --keep-voters --yes
  kvctl cluster up                      afterwards; then `kvctl member add` for each replacement
  kvctl cluster recover --data /var/lib/kvraft/data")]
pub struct Recover {
    /// Survivors: nodes that still have data, even if it is damaged
    #[arg(long, required_unless_present = "data", value_delimiter = ',', value_name = "IDS",
          conflicts_with = "peers",
          value_parser = connection::parse_node)]
    pub from: Vec<NodeId>,
    /// Directory of the surviving standalone node
    #[arg(long, value_name = "DIR", conflicts_with_all = ["from", "keep_voters"])]
    pub data: Option<PathBuf>,
    /// That node's new entry in its --peers, if its address has changed
    #[arg(long, value_name = "HOST", requires = "data", conflicts_with = "from",
          value_parser = |text: &str| HostPort::parse(text, PEER_PORT))]
    host: Option<HostPort>,
    #[command(flatten)]
    replacement: Replacement,
    #[command(flatten)]
    bump: RevisionBump,
    /// Make every survivor a voter, not only the most advanced one
    #[arg(long)]
    pub keep_voters: bool,
    /// Show the plan without changing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Leave a cluster of etcd down; `cluster up` then starts the survivor alone
    #[arg(long, conflicts_with = "data")]
    no_start: bool,
    /// Time limit for each member of etcd to become ready
    #[arg(long, default_value = "60s", value_name = "TIME", conflicts_with = "data",
          value_parser = parse_positive_duration)]
    timeout: Duration,
}

/// JSON output of the command.
#[derive(Serialize)]
struct ClusterRecoverOutput<'a> {
    #[serde(flatten)]
    plan: &'a RecoveryPlan,
    done: bool,
    backup: Option<PathBuf>,
}

pub fn job(command: Recover) -> Job {
    if command.data.is_some() {
        return Job::new(Needs::NoCluster, command, run);
    }
    let options: &[&str] = if command.dry_run { &["--dry-run"] } else { &[] };
    Job::new(Needs::LocalCluster, command, run).destructive(true).instead(move |_, services, _| {
        let recover = ["cluster", "recover", "--data", services.data()];
        services.run_kvctl("a survivor", &[&recover, options].concat())
    })
}

async fn run(global: &Global, command: Recover) -> CommandResult {
    let command = &command;
    if let Some(path) = &command.data {
        return recover_host(global, command, path).await;
    }
    let global = &global.without_endpoints();
    let request = RecoveryRequest {
        survivors: command.from.iter().copied().collect(),
        keeps_voters: command.keep_voters,
        jump: command.bump.jump(),
    };
    let PlannedRecovery { proposal, change, refill } = global.cluster().plan_recovery(&request)?;
    review(global, command, &proposal)?;
    let mut done = None;
    if !command.dry_run {
        change.prepare()?;
        confirm(global.name.as_str(), command).await?;
        done = Some(change.carry_out().await?);
    }
    if let Some(refill) = refill {
        return refill::run(global, command, &proposal.plan, &refill, done).await;
    }
    let up = global.command("cluster up");
    let add = global.command("member add").comment("for each replacement node");
    let next = format!("next: {up}\nnext: {add}");
    finish(global, &proposal.plan, done.as_ref(), &next)
}

async fn recover_host(global: &Global, command: &Recover, path: &Path) -> CommandResult {
    let data = HostData::take(path, &command.replacement).await?;
    let identity = data.directory.identity()?.ok_or_else(|| {
        Failure::failed(format!("{} has no log", path.display())).next("run this on a survivor")
    })?;
    let (host, is_forced) = (command.host.as_ref(), command.replacement.force);
    let changes = HostChanges { host, jump: command.bump.jump(), is_forced };
    let recovery = recover::plan_host(&data.directory.log(), identity, changes);
    let explain = |error| recovery_failure(&error, "quorum-loss", &global.kvctl());
    let mut recovery = recovery.map_err(explain)?;
    match recover::neighbours(&recovery) {
        Neighbours::Hosts { own, others } => {
            let answers = command.replacement.ask(global, &data, &own, &others).await?;
            recover::check_hosts(&mut recovery, &answers)?;
            command.replacement.report(&own, &answers);
        }
        Neighbours::Voters(voters) => check_voters(&mut recovery.plan, &voters, is_forced).await?,
    }
    let comparison = recover::compare_with_cluster(&mut recovery);
    let proposal = Proposal::of_whole_log(recovery.plan.clone(), comparison);
    review(global, command, &proposal)?;
    let mut done = None;
    if !command.dry_run {
        confirm(&identity.cluster.0.to_string(), command).await?;
        done = Some(recovery.carry_out().map_err(explain)?);
        in_use::clear(path);
    }
    let next = "next: start this node unless it runs; the other hosts join it by themselves";
    finish(global, &proposal.plan, done.as_ref(), next)
}

/// Refuses if the survivor is a majority with the other `voters` that accept connections.
async fn check_voters(
    plan: &mut RecoveryPlan,
    voters: &[(NodeId, PeerUrls)],
    is_forced: bool,
) -> Result<(), Failure> {
    let runs = async |(node, urls): &(NodeId, PeerUrls)| {
        let mut connector = PeerConnector::new(urls, Reach::Anywhere);
        connector.connect_as_peer(ClusterId(0), None).await.is_ok().then_some(*node)
    };
    let running: Vec<_> = join_all(voters.iter().map(runs)).await.into_iter().flatten().collect();
    plan.missing.retain(|node| !running.contains(node));
    if running.is_empty() || !plan.is_quorum(|node| !plan.missing.contains(node)) || is_forced {
        return Ok(());
    }
    let why = format!("the quorum is not lost; running nodes: {}", format_ids(&running));
    Err(Failure::failed(format!("nothing was changed: {why}"))
        .next("start this node, and they elect a leader")
        .next(FORCE_HINT))
}

/// Shows the plan, and refuses one that gives up a newer log.
fn review(global: &Global, command: &Recover, proposal: &Proposal) -> Result<(), Failure> {
    let Proposal { plan, comparison, .. } = proposal;
    if global.output == Format::Table {
        match proposal.kept {
            Kept::WholeLog => print_whole_log_plan(plan, comparison)?,
            Kept::CommittedEntries => print_committed_plan(plan, comparison)?,
        }
    }
    newer_logs::check(global, command, proposal)?;
    if command.dry_run || command.yes || io::stdin().is_terminal() {
        command.bump.explain();
    }
    Ok(())
}

/// Prints the survivors and the voters. `loss` describes the entries that a survivor loses.
fn print_survivors(
    plan: &RecoveryPlan,
    comparison: &Comparison,
    loss: &str,
) -> Result<(), Failure> {
    let mut table = Table::new(&["node", "term", "last entry", "its term", "committed", "verdict"]);
    for survivor in &plan.survivors {
        table.add_row(row(plan, comparison, survivor, loss));
    }
    table.print()?;
    let (all, gone) = (plan.voters_before.len(), plan.missing.len());
    output::line(format!(
        "voters: {}; missing: {} ({gone} of {all})",
        format_ids(&plan.voters_before),
        format_ids(&plan.missing)
    ))
}

fn print_whole_log_plan(plan: &RecoveryPlan, comparison: &Comparison) -> Result<(), Failure> {
    print_survivors(plan, comparison, "no acknowledged writes")?;
    let index = plan.index;
    let is_given_up = |node: &NodeId| {
        !plan.missing.contains(node) && plan.survivors.iter().all(|it| it.node != *node)
    };
    output::line(match plan.acknowledged_may_be_lost {
        true if !comparison.newer.is_empty() => format!(
            "LOST: all entries from {index} on, which the newer logs have. Acknowledged writes may \
             be among them."
        ),
        true if plan.voters_before.iter().any(is_given_up) => format!(
            "LOST, if the other nodes have them: all entries from {index} on. Acknowledged writes \
             may be among them, also on the nodes that still answer."
        ),
        true if !plan.is_quorum(|node| plan.missing.contains(node)) => format!(
            "LOST, if the missing nodes had them: all entries from {index} on. Acknowledged writes \
             may be among them, because the members have changed since, or the data is a copy."
        ),
        true => format!(
            "LOST, if the missing nodes had them: all entries from {index} on. Acknowledged writes \
             may be among them, because the missing nodes form a majority."
        ),
        false => "No acknowledged write is lost: every majority includes a survivor.".to_owned(),
    })?;
    let is_damaged = |node: &Survivor| node.problem.is_some() && node.last_index.is_some();
    let kept = match plan.survivors.iter().any(is_damaged) {
        true => format!("the entries before {index}, in the log of node {}", plan.chosen),
        false => format!("everything that node {} holds", plan.chosen),
    };
    output::line(format!(
        "KEPT: {kept}. Its last entries may never have been acknowledged; they now count as \
         committed."
    ))?;
    for UnusedEntries { file, first, last } in &plan.unused {
        output::line(format!(
            "NOT USED: the intact entries {first} to {last} in {}, because an earlier one is lost. \
             The file is kept, in the backup if it belongs to the chosen node.",
            file.display()
        ))?;
    }
    output::line(format!(
        "after recovery: voters {}; retired (data kept): {}",
        format_ids(&plan.voters_after),
        format_ids(&plan.retired)
    ))
}

fn print_committed_plan(plan: &RecoveryPlan, comparison: &Comparison) -> Result<(), Failure> {
    print_survivors(plan, comparison, "not known to be committed")?;
    output::line(format!(
        "LOST: all entries from {} on, because etcd keeps only what node {} knows to be committed. \
         Acknowledged writes may be among them.",
        plan.index, plan.chosen
    ))?;
    output::line(format!(
        "after recovery: node {} and {} to add; retired (data kept): {}",
        plan.chosen,
        output::nodes(plan.voters_before.len() - 1),
        format_ids(&plan.retired)
    ))
}

fn row(
    plan: &RecoveryPlan,
    comparison: &Comparison,
    survivor: &Survivor,
    loss: &str,
) -> Vec<String> {
    fn figure<T: ToString>(value: Option<T>) -> String {
        value.map_or_else(|| "-".to_owned(), |value| value.to_string())
    }
    let is_newer = comparison.newer.iter().any(|log| log.node == survivor.node);
    let end = |it: &Survivor| (it.last_term, it.last_index);
    let is_best = plan.survivors.iter().all(|other| end(other) <= end(survivor));
    let verdict = match (&survivor.problem, survivor.goes) {
        (Some(problem), _) => problem.clone(),
        (None, _) if is_newer => format!("intact, and NEWER than node {}", plan.chosen),
        (None, Some((first, last))) => format!("loses entries {first} to {last} ({loss})"),
        (None, None) if survivor.node != plan.chosen => "has no extra entries".to_owned(),
        (None, None) if is_best && comparison.newer.is_empty() => {
            "most advanced: chosen".to_owned()
        }
        (None, None) => "chosen".to_owned(),
    };
    vec![
        survivor.node.to_string(),
        figure(survivor.term),
        figure(survivor.last_index),
        figure(survivor.last_term),
        survivor.committed.map_or_else(|| "-".to_owned(), |index| format!("≥ {index}")),
        verdict,
    ]
}

/// Asks for confirmation, so that running this command by mistake loses nothing.
async fn confirm(name: &str, command: &Recover) -> Result<(), Failure> {
    if command.yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(Failure::usage("this may lose data, and there is no terminal to confirm it")
            .next("review the plan with --dry-run, then pass --yes"));
    }
    output::note(format!("Type the name of the cluster ({name}) to continue:"));
    read_answer(|answer| answer == name).await
}

fn finish(
    global: &Global,
    plan: &RecoveryPlan,
    done: Option<&RecoveryResult>,
    next: &str,
) -> CommandResult {
    match global.output {
        Format::Json => output::json(&ClusterRecoverOutput {
            plan,
            done: done.is_some(),
            backup: done.map(|done| done.backup.clone()),
        })?,
        Format::Name => output::verbatim(plan.chosen.to_string())?,
        Format::Table => {
            if let Some(RecoveryResult { backup, index }) = done {
                output::line(format!("done: recorded in entry {index}, term {}", plan.term))?;
                output::line(format!("the changed files are backed up in {}", backup.display()))?;
                output::note(next);
            }
        }
    }
    Ok(0)
}
