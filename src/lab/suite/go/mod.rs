//! Tests of Go.
//!
//! `go test` links a package's tests anew for each run, which takes seconds. So the user's command
//! runs only once, with an option in `GOFLAGS` that keeps each program instead of running it. Go
//! thus interprets its own flags, and the command may be a script or `make`.

mod output;
mod package;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use tempfile::TempDir;

use crate::results_file::{ResultsError, lacks, read_text};
use crate::test_id::{TestId, TestResult};
use kvraft_advice::quote;
use package::{ENDPOINTS_PLACEHOLDER, Package};

const KEEP_SCRIPT: &str = "keep.sh";
const PACKAGES: &str = "packages";

pub struct GoTests {
    directory: TempDir,
    /// Additional environment in which the user's command compiles the tests.
    pub variables: Vec<(&'static str, OsString)>,
    packages: Vec<Package>,
}

impl GoTests {
    /// Prepares the compilation.
    pub fn new() -> io::Result<GoTests> {
        let directory = TempDir::with_prefix("kvraft-go-")?;
        let script = directory.path().join(KEEP_SCRIPT);
        fs::write(&script, include_str!("keep.sh"))?;
        fs::create_dir(directory.path().join(PACKAGES))?;
        let flags = format!("{} '-exec=sh \"{}\"'", configured_flags().trim(), script.display());
        // No cluster exists yet, and a script must not reach one of the user's own instead.
        let variables = vec![
            ("GOFLAGS", flags.into()),
            ("ETCDCTL_ENDPOINTS", ENDPOINTS_PLACEHOLDER.into()),
            ("KVRAFT_ENDPOINTS", ENDPOINTS_PLACEHOLDER.into()),
            ("KVRAFT_HOME", directory.path().into()),
            ("KUBECONFIG", directory.path().join("no-cluster").into()),
        ];
        Ok(GoTests { directory, variables, packages: Vec::new() })
    }

    /// Finds the packages that the command has compiled, and returns their number. They keep
    /// the variables that a script has set, except those with the names in `ignored`.
    pub fn collect<'n>(&mut self, ignored: impl Iterator<Item = &'n str>) -> io::Result<usize> {
        let ignored = Vec::from_iter(ignored.chain(self.variables.iter().map(|(name, _)| *name)));
        for entry in self.directory.path().join(PACKAGES).read_dir()? {
            self.packages.push(Package::read(&entry?.path(), &ignored)?);
        }
        self.packages.sort_by(|a, b| a.name.cmp(&b.name));
        // A script may test a package twice, with other flags.
        for same in self.packages.chunk_by_mut(|a, b| a.name == b.name) {
            same.sort_by(|a, b| a.arguments.cmp(&b.arguments));
            (2..).zip(&mut same[1..]).for_each(|(number, it)| it.name += &format!("#{number}"));
        }
        Ok(self.packages.len())
    }

    /// Returns the command that runs `test`, or else lists all tests, and the place of its results.
    pub(crate) fn prepare(
        &self,
        test: Option<&TestId>,
        directory: &Path,
    ) -> io::Result<(Vec<OsString>, GoResults)> {
        let mut script = String::new();
        let mut files = Vec::new();
        for package in self.packages.iter().filter(|it| test.is_none_or(|id| id.class == it.name)) {
            let specs = directory.join(format!("go-{}.xml", files.len()));
            let output = specs.with_extension("out");
            let command = package.command(test, &specs);
            script += &match test {
                Some(_) => command,
                // Packages run one after the other, because they share the cluster.
                None => format!(
                    "{{ ({command}) 2>&1 || echo {}; }} | tee {}\n",
                    output::ERROR_EXIT,
                    quote(&output.to_string_lossy())
                ),
            };
            files.push(PackageFiles { package: package.name.clone(), output, specs });
        }
        // The variables may hold secrets, which other users could read in a command line.
        let path = directory.join("go.sh");
        fs::write(&path, script)?;
        Ok((vec!["sh".into(), path.into()], GoResults { test: test.cloned(), files }))
    }
}

/// Returns the user's own flags. The variable would replace those of `go env -w`.
fn configured_flags() -> String {
    env::var("GOFLAGS").unwrap_or_else(|_| {
        let printed = Command::new("go").args(["env", "GOFLAGS"]).output().map(|it| it.stdout);
        String::from_utf8_lossy(&printed.unwrap_or_default()).into_owned()
    })
}

pub struct GoResults {
    /// `None` for the run that lists all tests.
    test: Option<TestId>,
    files: Vec<PackageFiles>,
}

struct PackageFiles {
    package: String,
    /// Whole output of the listing, of which a run's record keeps only the end.
    output: PathBuf,
    /// Ginkgo's report.
    specs: PathBuf,
}

impl GoResults {
    pub(crate) fn read(&self, last_output: &str) -> Result<Vec<TestResult>, ResultsError> {
        let mut results = Vec::new();
        for PackageFiles { package, output, specs } in &self.files {
            let text = if self.test.is_some() { last_output } else { &read_text(output)? };
            if output::is_unfinished(text) {
                return Err(ResultsError::Unfinished(package.clone()));
            }
            results.extend(output::results(package, text, specs)?);
        }
        match &self.test {
            Some(test) if lacks(&results, &test.name) => {
                Err(ResultsError::NotRun(test.name.clone()))
            }
            None if results.is_empty() => Err(ResultsError::NotRun("all tests".to_owned())),
            _ => Ok(results),
        }
    }
}
