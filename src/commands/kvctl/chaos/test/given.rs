//! Scenarios that the user has given, and the cluster that each of them needs.

use std::fs;
use std::path::{Path, PathBuf};

use super::options::Test;
use crate::chaos::lint::load;
use crate::chaos::run::CLOCK_ERROR_MILLIS;
use kvraft_chaos::scenario::lint::check_leaderless;
use kvraft_chaos::scenario::trigger::Condition;
use kvraft_chaos::scenario::{Diagnostic, Scenario, Step};
use kvraft_cli::Global;
use kvraft_cli::failure::Failure;
use kvraft_cli::output;
use kvraft_config::ClusterConfig;
use kvraft_supervisor::engine::EngineSettings;
use kvraft_trial::engine_fit::check_engine;
use kvraft_trial::search::{Given, check_services, empty_scenario};

/// Returns each given scenario with its cluster and engine, or else one without steps.
pub async fn load_all(
    global: &Global,
    test: &Test,
    services: &[String],
) -> Result<(Vec<Given>, Vec<EngineSettings>), Failure> {
    let config = test.cluster.config(global)?;
    let scenarios = match &test.scenario {
        Some(path) => {
            let files = scenario_files(path)?;
            let loaded = files.iter().map(|file| load_one(file, test, &config, services));
            loaded.collect::<Result<_, _>>()?
        }
        None => vec![empty_scenario(config.nodes)],
    };
    if scenarios.iter().any(|scenario| scenario.expected().next().is_some()) {
        output::note("a scenario's expectations are ignored: the command's result decides");
    }
    if !test.runs_single_tests() && scenarios.iter().any(|scenario| scenario.test.is_some()) {
        output::note("a scenario's `test` is ignored without --pytest, --go or --each-test");
    }
    let mut all = Vec::new();
    let mut engines = Vec::new();
    for scenario in scenarios {
        let mut config = config.clone();
        config.nodes = scenario.nodes as u32;
        if scenario.lease {
            config.timings.lease_clock_error_millis.get_or_insert(CLOCK_ERROR_MILLIS);
        }
        config.validate().map_err(Failure::usage)?;
        let mut engine = test.cluster.engine.clone();
        engine.add_flags(&scenario.etcd_flags);
        engines.push(engine.resolve(&mut config, &test.cluster.settings).await?);
        all.push(Given { scenario, config });
    }
    Ok((all, engines))
}

/// Returns `path`, or the TOML files in it if it is a directory.
fn scenario_files(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let entries = fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries
        .map_err(|error| Failure::usage(format!("cannot read {}: {error}", path.display())))?;
    // Editors and macOS leave hidden files with the same ending.
    let visible = entries.iter().filter(|it| !it.file_name().as_encoded_bytes().starts_with(b"."));
    let mut files = Vec::from_iter(visible.map(fs::DirEntry::path));
    files.retain(|file| file.extension().is_some_and(|it| it.eq_ignore_ascii_case("toml")));
    files.sort();
    if files.is_empty() {
        return Err(Failure::usage(format!("{} contains no scenario", path.display()))
            .next("add one with the option --save of a search"));
    }
    Ok(files)
}

fn load_one(
    file: &Path,
    test: &Test,
    config: &ClusterConfig,
    services: &[String],
) -> Result<Scenario, Failure> {
    load(file, |scenario| {
        let mut errors = check_engine(scenario, test.cluster.engine.engine());
        errors.extend(check_services(scenario, services));
        let is_for_operator =
            |step: &&Step| step.runs_command() || step.trigger.condition == Condition::Enter;
        let of_operator = scenario.steps.iter().filter(is_for_operator).map(|step| step.at.clone());
        let of_regions = scenario.regions.is_some().then(|| scenario.nodes_at.clone());
        let refusal = |at| Diagnostic::new(at, "only `kvctl chaos run` supports this");
        errors.extend(of_regions.into_iter().chain(of_operator).map(refusal));
        if !config.consensus.capabilities().stable_leader {
            errors.extend(check_leaderless(scenario));
        }
        errors
    })
}
