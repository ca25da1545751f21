//! `kvctl chaos test`: runs a user's test under faults, and reduces those that make it fail.

mod clusters;
mod files;
mod given;
mod options;
mod results;
mod run_log;
mod session;
mod wording;

pub use options::Test;

use std::convert::Infallible;
use std::io::{IsTerminal, stderr};
use std::time::Duration;

use clusters::Clusters;
use files::Files;
use kvraft_cli::Global;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output;
use kvraft_trial::search::{Results, Verdict, search};
use results::Publication;
use run_log::RunLog;
use session::Session;
use wording::EarlyEnd;

pub fn job(command: Test) -> Job {
    Job::new(Needs::NoCluster, command, run).with_own_cluster()
}

async fn run(global: &Global, test: Test) -> CommandResult {
    test.validate()?;
    let mut interrupts = Session::interrupts(&test)?;
    let mut options = test.search_options()?;
    let (given, engines) = given::load_all(global, &test, &options.services).await?;
    let mut program = test.program();
    if test.go {
        tokio::select! {
            compiled = program.compile_go(warn_without_hook) => {
                options.packages = compiled?;
            }
            never = report_compilation() => match never {},
            () = interrupts[0].wait() => return Err(Failure::new(Exit::Interrupted, "interrupted")),
        }
    }
    let users = program.users();
    let api_clients = test.cluster.kubernetes.then_some(&users[..]);
    let clusters = Clusters::new(api_clients, !program.fixed_ports.is_empty())?;
    let files = Files::choose(&test, options.seed)?;
    let mut log = RunLog::start(global.output, &options)?;
    let interrupts = interrupts.into();
    let session = Session { global, program, given: &given, engines, clusters, interrupts };
    let mut results = Results::new(&options);
    let searched = search(&session, &given, &mut results, &mut |run| log.add(run)).await;
    if let Err(failure) = session.clusters.stop().await {
        // The runs have ended, so their results stand.
        output::warn(failure.message);
    }
    let early_end = match &searched {
        Ok(()) => None,
        Err(failure) if failure.exit == Exit::Undecided => {
            results.abandon();
            Some(EarlyEnd { failure, has_lost_server: true })
        }
        Err(failure) => Some(EarlyEnd { failure, has_lost_server: false }),
    };
    let has_verdict = early_end.is_none_or(|end| end.has_lost_server);
    // The runs so far are worth keeping, even if the search is interrupted.
    if has_verdict || log.has_runs() {
        Publication { test: &test, files: &files, log: &log, results: &results, early_end }
            .publish(global.output)?;
    }
    if !has_verdict {
        searched?;
    }
    Ok(match results.verdict() {
        Verdict::Passed => 0,
        Verdict::Failed => Exit::Violated as u8,
        Verdict::FailsWithoutFaults => Exit::Failed as u8,
        Verdict::NotTested => Exit::Undecided as u8,
    })
}

/// Shows a spinner, or else a line now and then for the log of a CI.
async fn report_compilation() -> Infallible {
    const INTERVAL: Duration = Duration::from_secs(15);
    let _progress = output::Progress::spinner("compiling the tests");
    let mut elapsed = Duration::ZERO;
    loop {
        tokio::time::sleep(INTERVAL).await;
        elapsed += INTERVAL;
        if !stderr().is_terminal() {
            output::note(format!("still compiling the tests after {}s", elapsed.as_secs()));
        }
    }
}

fn warn_without_hook(packages: &[&str]) {
    let Some(first) = packages.first() else { return };
    output::warn(format!(
        "kvctl cannot see the first failure in {} package(s), such as {first}, so only their calls \
         decide whether a test has given up",
        packages.len()
    ));
    output::note("call the `go` on the PATH, without -toolexec or -gcflags=all=…, or update kvctl");
}
