//! `kvctl cluster recover` for a real etcd: forces a new cluster from a survivor, and refills it.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{ClusterRecoverOutput, Recover, confirm, explain, newer_logs, print_survivors};
use crate::failure::{CommandResult, Failure};
use crate::node_addition::add_node;
use crate::output::{self, Format, Progress, format_ids};
use crate::{Global, cluster, etcd_commands};
use kvraft_config::ClusterDirectory;
use kvraft_supervisor::launch::{self, StartOptions};
use kvraft_supervisor::recover::{self, Comparison, RecoveryPlan};
use kvraft_types::NodeId;

/// JSON output of the command.
#[derive(Serialize)]
struct ForcedRecoveryOutput<'a> {
    #[serde(flatten)]
    recovery: ClusterRecoverOutput<'a>,
    #[serde(flatten)]
    refill: Refill,
}

/// Steps after the survivor was marked.
#[derive(Default, Serialize)]
struct Refill {
    added: Vec<NodeId>,
    commands: Vec<String>,
}

pub(super) async fn run(
    global: &Global,
    command: &Recover,
    directory: &ClusterDirectory,
    from: &BTreeSet<NodeId>,
) -> CommandResult {
    check_options(command)?;
    let (recovery, comparison) =
        recover::etcd::plan(directory, from).map_err(|error| explain(global, error))?;
    let plan = recovery.plan.clone();
    let is_table = global.output == Format::Table;
    if is_table {
        print_plan(&plan, &comparison)?;
    }
    newer_logs::check(global, command, &plan, &comparison)?;
    let mut backup = None;
    let mut refill = Refill::default();
    if !command.dry_run {
        // A prompt for the password must come before anything changes.
        global.login.get()?;
        confirm(global.name.as_str(), command)?;
        let done = recovery.carry_out().map_err(|error| explain(global, error))?;
        if is_table {
            output::line(format!("the survivor's data is backed up in {}", done.backup.display()))?;
        }
        backup = Some(done.backup);
        match command.no_start {
            true => output::note(remaining_steps(global, plan.voters_before.len() - 1)),
            false => refill = start_and_refill(global, command, directory, &plan).await?,
        }
    }
    match global.output {
        Format::Json => {
            let recovery = ClusterRecoverOutput { plan: &plan, done: backup.is_some(), backup };
            output::json(&ForcedRecoveryOutput { recovery, refill })?;
        }
        Format::Name => output::line(plan.chosen.to_string())?,
        Format::Table if command.dry_run || command.no_start => {}
        Format::Table => {
            let voters = [plan.voters_after, refill.added].concat();
            output::line(format!("done: the voters are {}", format_ids(&voters)))?;
        }
    }
    Ok(0)
}

fn check_options(command: &Recover) -> Result<(), Failure> {
    if command.keep_voters {
        return Err(Failure::usage("etcd's --force-new-cluster keeps only one voter")
            .next("omit --keep-voters; new members take the places of the others"));
    }
    if command.bump.amount() > 0 {
        return Err(Failure::usage("etcd's --force-new-cluster cannot bump the revision")
            .next("only a restore can: save a survivor with `kvctl snapshot save FILE --stale`")
            .next("then: kvctl snapshot restore FILE --engine etcd --bump-revision …"));
    }
    Ok(())
}

fn print_plan(plan: &RecoveryPlan, comparison: &Comparison) -> Result<(), Failure> {
    print_survivors(plan, comparison, "not known to be committed")?;
    output::line(format!(
        "LOST: all entries from {} on, because etcd keeps only what node {} knows to be committed. \
         Acknowledged writes may be among them, and their revisions will be issued again.",
        plan.index, plan.chosen
    ))?;
    output::line(format!(
        "after recovery: node {} and {} to add; retired (data kept): {}",
        plan.chosen,
        output::nodes(plan.voters_before.len() - 1),
        format_ids(&plan.retired)
    ))
}

fn remaining_steps(global: &Global, missing: usize) -> String {
    let flag = global.flag();
    format!(
        "finish the recovery: kvctl{flag} cluster up, then kvctl{flag} member add for {}",
        output::nodes(missing)
    )
}

async fn start_and_refill(
    global: &Global,
    command: &Recover,
    directory: &ClusterDirectory,
    plan: &RecoveryPlan,
) -> Result<Refill, Failure> {
    let wanted = plan.voters_before.len() - 1;
    let progress = Progress::spinner(format!("starting node {} as a new cluster", plan.chosen));
    let start = async {
        let supervisor = launch::start(directory, &StartOptions::default()).await?;
        launch::wait_for(&supervisor, command.timeout, launch::has_started).await?;
        Ok::<_, Failure>(supervisor)
    };
    let started = start.await;
    drop(progress);
    let commands = etcd_commands::print_starts(directory, [plan.chosen]);
    let supervisor = started.map_err(|failure| failure.next(remaining_steps(global, wanted)))?;
    output::note("in production, remove --force-new-cluster before this member restarts");
    let mut refill = Refill { added: Vec::new(), commands };
    while refill.added.len() < wanted {
        let added = add_node(global, &supervisor, None, false, command.timeout).await;
        let missing = wanted - refill.added.len();
        let added = added.map_err(|failure| failure.next(remaining_steps(global, missing)))?;
        refill.added.push(added.node);
        refill.commands.extend(added.commands);
    }
    // An alarm survives the recovery.
    cluster::health::warn(global, &supervisor.health().await?);
    Ok(refill)
}
