//! `kvctl verify` on a cluster that somebody else runs: no faults, and only keys of its own.

use super::faults::SETS;
use super::{Verify, progress};
use crate::experiment::no_room;
use crate::experiment::{Terminal, Wording};
use kvraft_cli::Global;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::output_files::temporary_runs_directory;
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output;
use kvraft_config::Home;
use kvraft_core_api::Algorithm;
use kvraft_etcd_client::Options;
use kvraft_etcd_client::survey::Survey;
use kvraft_handle::KeyAccess;
use kvraft_trial::check::Unmet;
use kvraft_trial::credentials::ClientCredentials;
use kvraft_trial::experiment::Experiment;
use kvraft_trial::foreign_etcd::{ForeignEtcd, NoFaults, OwnKeys, danger, numbered_voters};
use kvraft_trial::{Trial, TrialCheck, TrialOptions, Workload};

pub async fn run(
    global: &Global,
    access: &KeyAccess<'_>,
    command: Verify,
    seed: u64,
) -> CommandResult {
    if let Some(name) = command.faults.iter().find(|name| !SETS.contains(&name.as_str())) {
        global.cluster().require_supervisor(&format!("the fault `{name}`"))?;
    }
    if command.users {
        global.cluster().require_supervisor("--users")?;
    }
    let mut interrupt = Interrupt::new()?;
    let unchecked = || Failure::new(Exit::Interrupted, "interrupted; nothing was checked");
    let survey = tokio::select! {
        survey = access.survey() => survey?,
        () = interrupt.signalled() => return Err(unchecked()),
    };
    let workload = safe_workload(&command, &survey)?;
    let login = global.login.get()?;
    let credentials = ClientCredentials { tls: access.tls().cloned(), login, ..Default::default() };
    let voters = survey.voters().map(|it| it.client.endpoint());
    let client = credentials.etcd_client(voters, Options::default()).map_err(Failure::usage)?;
    let keys = OwnKeys::new(client);
    let cluster = ForeignEtcd::new(&survey, keys.clone(), credentials);
    let quota = cluster.guard_quota(workload.rate).await.map_err(no_room)?;
    let runs = temporary_runs_directory(&Home::from_environment()?);
    let (files, history) = command.create_files(&runs, seed)?;
    let unusable = |error| Failure::from(error).with_context(format!("the keys {}…", keys.prefix));
    keys.test().await.map_err(unusable)?;
    announce(&survey, &keys);

    let options = TrialOptions {
        covers_every_node: true,
        quota,
        ..TrialOptions::new(seed, workload, Some(history))
    };
    let trial = Trial::start_on_foreign(cluster, options);
    let wording = Wording {
        ending: Some("reading every key through every node"),
        ..progress::wording(trial.history_handle(), command.duration)
    };
    let terminal = Terminal::new(global, wording, Some(&files)).accepting(command.accept.bugs());
    let faults = NoFaults { duration: command.duration, clock: trial.history_handle().clone() };
    let experiment = Experiment { load: trial, faults, watchdog: None };
    let observed = terminal.run(experiment, &mut interrupt).await;
    let cleaned = clean_up(global, &keys).await;
    let observed = observed?;
    let mut record = observed.observations;
    record.checks.push(TrialCheck::new("clean-up", cleaned));
    let judgement = terminal.judge(record, command.check_timeout, &mut interrupt).await?;
    command.show(global, &judgement, &files, observed.end, None).await?;
    Ok(judgement.result.verdict.exit_code())
}

/// Leaves out the workloads that can damage a member. Fails if the user has named one of them.
fn safe_workload(command: &Verify, survey: &Survey) -> Result<Workload, Failure> {
    let mut workload = command.workload(Algorithm::default())?;
    for kind in std::mem::take(&mut workload.kinds) {
        match survey.versions().into_iter().find_map(|version| danger(kind, version)) {
            None => workload.kinds.push(kind),
            Some(why) if command.workloads == ["all"] => {
                output::warn(format!("the workload {kind} is left out: {why}"));
            }
            Some(why) => return Err(Failure::usage(format!("cannot run {kind}: {why}"))),
        }
    }
    Ok(workload)
}

fn announce(survey: &Survey, keys: &OwnKeys) {
    output::note(format!("this is an etcd: no faults, and only the keys {}…", keys.prefix));
    for (node, it) in numbered_voters(survey) {
        output::note(format!("node {node} is member {} at {}", it.node(), it.client.endpoint()));
    }
    for member in &survey.members {
        if let Err(why) = &member.contact {
            output::warn(format!("member {} is not checked: {why}", member.listed.id));
        }
    }
}

async fn clean_up(global: &Global, keys: &OwnKeys) -> Result<String, Unmet> {
    let prefix = &keys.prefix;
    match keys.delete().await {
        Ok(count) => Ok(format!("the {count} keys {prefix}… were deleted")),
        Err(error) => {
            let delete = global.command("del --prefix").arg(prefix);
            output::warn(format!("keys may remain; delete them: {delete}"));
            Err(Unmet::Unseen(error.to_string()))
        }
    }
}
