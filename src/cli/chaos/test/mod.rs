//! `kvctl chaos test`: runs a user's test under faults, and reduces those that make it fail.

mod files;
mod groups;
mod options;
mod results;
mod search;
mod session;

pub use options::Test;

use super::lint::load;
use super::run::CLOCK_ERROR_MILLIS;
use crate::Global;
use crate::cluster::kubernetes::Launcher;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output;
use kvraft_scenario::action::StepAction;
use kvraft_scenario::lint::check_leaderless;
use kvraft_scenario::{Diagnostic, Scenario, Step};
use kvraft_trial::application::plan::empty_scenario;
use kvraft_trial::engine_fit::check_engine;
use results::{Results, Verdict};
use session::Session;

pub async fn run(global: &Global, mut test: Test) -> CommandResult {
    test.validate()?;
    let interrupts = Session::interrupts(&test)?;
    let mut config = test.cluster.config(global)?;
    let has_leader = config.consensus.capabilities().stable_leader;
    let scenario = match &test.scenario {
        Some(file) => {
            let scenario = load(file, |scenario| {
                let mut errors = check_engine(scenario, test.cluster.engine.engine());
                errors.extend(check_services(scenario, &test));
                if !has_leader {
                    errors.extend(check_leaderless(scenario));
                }
                errors
            })?;
            test.cluster.engine.add_flags(&scenario.etcd_flags);
            scenario
        }
        None => empty_scenario(config.nodes).map_err(|error| Failure::usage(error.to_string()))?,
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
    let mut results = Results::new(global.output, &test)?;
    let mut session = Session::new(global, &test, config, engine, launcher, interrupts);
    let searched = match search::run(&mut session, &scenario, &mut results).await {
        // The API server has ended. A failure of the command that came earlier still stands.
        Err(failure) if failure.exit == Exit::Undecided => {
            results.conclude_without_server(&failure);
            Ok(())
        }
        searched => searched,
    };
    // The runs so far are worth keeping, even if the search is interrupted.
    if searched.is_ok() || results.has_runs() {
        results.publish(searched.as_ref().err())?;
    }
    searched.map(|()| match results.verdict {
        Verdict::Passed => 0,
        Verdict::Failed => Exit::Violated as u8,
        Verdict::FailsWithoutFaults => Exit::Failed as u8,
        Verdict::NotTested => Exit::Undecided as u8,
    })
}

/// Returns an error for each step that names a service which the test does not have.
fn check_services(scenario: &Scenario, test: &Test) -> Vec<Diagnostic> {
    let check = |step: &Step| {
        let StepAction::ServiceFault(fault) = &step.action else { return None };
        let name = &fault.service;
        let error = Diagnostic::new(step.at.clone(), format!("there is no service `{name}`"));
        let is_unknown = test.services.iter().all(|it| it.name != *name);
        is_unknown.then(|| error.help(format!("start it with --service {name}=COMMAND")))
    };
    scenario.steps.iter().filter_map(check).collect()
}
