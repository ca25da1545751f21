//! Files of `kvctl chaos test`.

use std::fs::File;
use std::path::PathBuf;

use super::options::Test;
use crate::failure::Failure;
use crate::testing::experiment::output_files::{
    self, create_run_directory, temporary_runs_directory,
};
use kvraft_config::Home;

pub struct Files {
    pub scenario: PathBuf,
    pub report: PathBuf,
    pub junit: PathBuf,
    /// Keeps other tests from removing the default directory.
    _lock: Option<File>,
}

impl Files {
    /// Fails before the first run if a file cannot be written.
    pub fn choose(test: &Test, seed: u64) -> Result<Files, Failure> {
        let own = match (&test.save, &test.report, &test.junit) {
            (Some(_), Some(_), Some(_)) => PathBuf::new(),
            _ => create_run_directory(&temporary_runs_directory(&Home::from_environment()?), seed)?,
        };
        let _lock = File::open(&own).ok().filter(|directory| directory.try_lock_shared().is_ok());
        let or = |given: &Option<PathBuf>, name| given.clone().unwrap_or_else(|| own.join(name));
        let report = or(&test.report, "report.html");
        let junit = or(&test.junit, "junit.xml");
        output_files::create(&report).and(output_files::create(&junit))?;
        // An earlier scenario stays unless this test finds a failure.
        let scenario = or(&test.save, "scenario.toml");
        if !scenario.exists() || scenario.is_dir() {
            output_files::create(&scenario)?;
            let _ = std::fs::remove_file(&scenario);
        }
        Ok(Files { scenario, report, junit, _lock })
    }
}
