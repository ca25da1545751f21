//! Files of `kvctl chaos test`.

use std::fs::{self, File};
use std::path::PathBuf;

use super::options::Test;
use kvraft_chaos::scenario::Scenario;
use kvraft_chaos::scenario::write::steps_to_toml;
use kvraft_cli::common::output_files::{
    self, FileKind, create_run_directory, temporary_runs_directory,
};
use kvraft_cli::failure::Failure;
use kvraft_config::Home;
use kvraft_trial::search::fault_kinds;

/// Number of characters of a test's name that go into the name of a file.
const MAX_NAME_CHARS: usize = 80;

pub struct Files {
    /// File for the scenario, or a directory of scenarios.
    saved: PathBuf,
    /// Directory for the scenarios of further failures, if `saved` is a file.
    own: PathBuf,
    pub report: PathBuf,
    pub junit: PathBuf,
    /// Keeps other tests from removing the default directory.
    _lock: Option<File>,
}

impl Files {
    /// Fails before the first run if a file cannot be written.
    pub fn choose(test: &Test, seed: u64) -> Result<Files, Failure> {
        let own = match (&test.save, &test.report, &test.junit) {
            (Some(_), Some(_), Some(_)) if !test.keep_going && test.scenario.is_none() => {
                PathBuf::new()
            }
            _ => create_run_directory(&temporary_runs_directory(&Home::from_environment()?), seed)?,
        };
        let _lock = File::open(&own).ok().filter(|directory| directory.try_lock_shared().is_ok());
        let or = |given: &Option<PathBuf>, name| given.clone().unwrap_or_else(|| own.join(name));
        let report = or(&test.report, "report.html");
        let junit = or(&test.junit, "junit.xml");
        output_files::check_writable(&report, FileKind::Report)?;
        output_files::create(&junit, FileKind::Junit)?;
        // An earlier scenario stays unless this test finds a failure.
        let saved = or(&test.save, "scenario.toml");
        FileKind::Scenario.check(&saved)?;
        if saved.as_os_str().as_encoded_bytes().ends_with(b"/") {
            fs::create_dir_all(&saved).map_err(|error| {
                Failure::failed(format!("cannot create {}: {error}", saved.display()))
            })?;
        } else if !saved.exists() {
            output_files::check_writable(&saved, FileKind::Scenario)?;
        }
        Ok(Files { saved, own, report, junit, _lock })
    }

    /// Returns the file for the scenario of the report's failure.
    pub fn scenario(&self, scenario: &Scenario) -> PathBuf {
        if self.saved.is_dir() { self.further_scenario(scenario) } else { self.saved.clone() }
    }

    /// Returns a file in which `scenario` replaces no other.
    pub fn further_scenario(&self, scenario: &Scenario) -> PathBuf {
        let directory = if self.saved.is_dir() { &self.saved } else { &self.own };
        let test = scenario.test.iter().flat_map(|test| test.rsplit("::").next());
        let parts = test.map(str::to_owned).chain(fault_kinds(scenario));
        let name = Vec::from_iter(parts).join("-");
        let plain =
            name.chars().map(|c| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' });
        let stem = String::from_iter(plain.take(MAX_NAME_CHARS));
        let text = steps_to_toml(scenario);
        let mut file = directory.join(format!("{stem}.toml"));
        let mut number = 1;
        while fs::read(&file).is_ok_and(|other| other != text.as_bytes()) {
            number += 1;
            file.set_file_name(format!("{stem}-{number}.toml"));
        }
        file
    }
}
