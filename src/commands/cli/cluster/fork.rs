//! `kvctl cluster fork`: copies a running cluster, and starts the copy.

use std::time::Duration;

use serde::Serialize;

use crate::Global;
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::common::units::parse_positive_duration;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use kvraft_config::{ClusterName, Home};
use kvraft_supervisor::engine::Feature;
use kvraft_supervisor::fork::fork;
use kvraft_supervisor::launch::{self, StartOptions};
use kvraft_text::advice::{Advice, Command, Kvctl};

/// Copy the running cluster at one moment, with its messages in flight, and start the copy
///
/// Both clusters then continue separately, so you can break each in its own way. The nodes stand
/// still while their files are copied; if that takes long, they elect a leader afterwards. The copy
/// begins as after a crash of all nodes: it has no faults and no clients, receives the messages
/// that were in flight, and elects a leader. A cluster that uses TCP cannot be forked.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster fork twin
  kvctl --name twin node kill leader    affects only the copy")]
pub struct Fork {
    /// Name of the new cluster
    #[arg(value_name = "NEW")]
    pub new: ClusterName,
    /// Create the copy without starting it; `cluster up` starts it
    #[arg(long)]
    pub no_start: bool,
    /// Time limit for all nodes of the copy to become ready
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

/// JSON output of the command.
#[derive(Serialize)]
struct ForkOutput<'a> {
    name: &'a str,
    directory: &'a std::path::Path,
    messages: u64,
    started: bool,
}

pub fn job(command: Fork) -> Job {
    let restore = Kvctl::named(&command.new).command("snapshot restore fork.snap");
    Job::new(Needs::LocalCluster, command, run)
        .with_feature(Feature::Fork, "cluster fork")
        .with_own_cluster()
        .instead(move |global, _, _| {
            let save = global.command("snapshot save fork.snap");
            vec![format!("copy the data to this machine: {save} && {restore}")]
        })
}

async fn run(global: &Global, command: Fork) -> CommandResult {
    let (supervisor, mut interrupt) = (global.cluster().supervisor().await?, Interrupt::new()?);
    let (name, copy) = (command.new.as_str(), Home::from_environment()?.cluster(&command.new));
    let progress = Progress::spinner("copying");
    let work = async {
        let messages = fork(&supervisor, &copy).await;
        let messages = messages.map_err(|error| Failure::failed(error.to_string()))?;
        if !command.no_start {
            progress.message("starting the copy");
            let supervisor = launch::start(&copy, &StartOptions::default()).await?;
            let ready = launch::wait_for(&supervisor, command.timeout, launch::has_started).await;
            let logs = Kvctl::named(name).command("cluster logs");
            let next = Advice::run("the copy exists; check its logs", logs);
            ready.map_err(|error| Failure::from(error).next(next))?;
        }
        Ok::<_, Failure>(messages)
    };
    let messages = tokio::select! {
        messages = work => messages?,
        () = interrupt.wait() => {
            let failure = Failure::new(Exit::Interrupted, "interrupted; the original continues");
            let list = Command::kvctl("cluster list");
            return Err(failure.suggest("see whether the copy exists", list));
        }
    };
    drop(progress);
    let (directory, started) = (copy.path(), !command.no_start);
    match global.output {
        Format::Json => output::json(&ForkOutput { name, directory, messages, started })?,
        Format::Name => output::verbatim(name)?,
        Format::Table => {
            let how = if started { "started" } else { "created" };
            output::line(format!("{how} the copy `{name}`; messages in flight: {messages}"))?;
            output::hint(Advice::run("look at it", Kvctl::named(name).command("cluster status")));
        }
    }
    Ok(0)
}
