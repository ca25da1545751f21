//! `kvctl chaos test`: runs a user's test under faults, and reduces those that make it fail.

mod files;
mod options;
mod results;
mod run_log;
mod session;
mod wording;

pub use options::Test;

use super::lint::load;
use super::run::CLOCK_ERROR_MILLIS;
use crate::Global;
use crate::cluster::kubernetes::Launcher;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output;
use files::Files;
use kvraft_scenario::lint::check_leaderless;
use kvraft_search::{Results, Verdict, check_services, empty_scenario, search};
use kvraft_trial::engine_fit::check_engine;
use results::Publication;
use run_log::RunLog;
use session::{Session, Setup};
use wording::EarlyEnd;

pub async fn run(global: &Global, mut test: Test) -> CommandResult {
    test.validate()?;
    let interrupts = Session::interrupts(&test)?;
    let options = test.search_options();
    let mut config = test.cluster.config(global)?;
    let has_leader = config.consensus.capabilities().stable_leader;
    let scenario = match &test.scenario {
        Some(file) => {
            let scenario = load(file, |scenario| {
                let mut errors = check_engine(scenario, test.cluster.engine.engine());
                errors.extend(check_services(scenario, &options.services));
                if !has_leader {
                    errors.extend(check_leaderless(scenario));
                }
                errors
            })?;
            test.cluster.engine.add_flags(&scenario.etcd_flags);
            scenario
        }
        None => empty_scenario(config.nodes),
    };
    if scenario.expected().next().is_some() {
        output::note("the scenario's expectations are ignored: the command's exit code decides");
    }
    config.nodes = scenario.nodes as u32;
    if scenario.lease {
        config.timings.lease_clock_error_millis.get_or_insert(CLOCK_ERROR_MILLIS);
    }
    config.validate().map_err(Failure::usage)?;

    let engine = test.cluster.engine.resolve(&mut config).await?;
    let launcher = test.cluster.kubernetes.then(Launcher::with_audit).transpose()?;
    let files = Files::choose(&test, options.seed)?;
    let mut log = RunLog::start(global.output, &options)?;
    let setup = Setup { global, program: test.program(), config: &config, engine, launcher };
    let mut session = Session { setup, interrupts };
    let mut results = Results::new(&options);
    let searched =
        search(&mut session, &config, &scenario, &mut results, &mut |run| log.add(run)).await;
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
