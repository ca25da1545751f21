//! Commands that run all tests of a suite, or one.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use crate::suite::first_failure::{FirstFailure, Hook};
use crate::suite::go::{GoResults, GoTests};
use crate::suite::results_file::{ResultsError, ResultsFile};
use crate::suite::template::{RESULTS, Template, fill};
use crate::suite::test_id::{TestId, TestResult};

const PLUGIN_MODULE: &str = "_kvraft_each_test";
const PLUGIN_SOURCE: &str = include_str!("_kvraft_each_test.py");

pub struct Suite {
    /// Command that runs all tests.
    pub command: Vec<OsString>,
    pub selection: Selection,
    /// File to which the runner always writes its results.
    pub results: Option<PathBuf>,
}

/// Means of running a single test.
pub enum Selection {
    /// The tests only run together.
    None,
    Template(Template),
    /// A plugin selects the test inside of pytest, and reports its result.
    Pytest,
    /// The command has only compiled the tests, and each run starts their programs.
    Go(GoTests),
}

/// Command for one run.
pub struct Invocation {
    pub words: Vec<OsString>,
    pub variables: Vec<(&'static str, OsString)>,
    /// `None` if the exit code is the only result.
    pub results: Option<ResultsSource>,
    /// `None` if the runner has no hook for its first failure.
    pub hook: Option<Hook>,
}

pub enum ResultsSource {
    Junit(ResultsFile),
    Go(GoResults),
}

impl ResultsSource {
    /// Returns the results of a command that has ended with this output.
    pub fn read(&self, output: &str) -> Result<Vec<TestResult>, ResultsError> {
        match self {
            ResultsSource::Junit(file) => file.read(),
            ResultsSource::Go(results) => results.read(output),
        }
    }

    /// Returns what is known of the first failure of a command that has ended with this output.
    pub fn first_failure(&self, hook: Option<&Hook>, output: &str) -> FirstFailure {
        let first = hook.map(Hook::read).unwrap_or_default();
        if matches!(self, ResultsSource::Go(_)) { first.with_go_output(output) } else { first }
    }
}

/// Returns true if a command has the placeholder for a file with results.
pub fn names_results(words: &[OsString]) -> bool {
    words.iter().any(|word| word.to_str().is_some_and(|word| word.contains(RESULTS)))
}

impl Template {
    pub fn names_results(&self) -> bool {
        names_results(&self.words)
    }
}

impl Suite {
    /// Returns the command for `test`. Without one, the command's results list all tests.
    /// `directory` belongs to this run alone.
    pub fn invocation(&self, test: Option<&TestId>, directory: &Path) -> io::Result<Invocation> {
        let own_file = directory.join("results.xml");
        let (words, test_in_words) = match (&self.selection, test) {
            (Selection::Pytest, _) => return self.with_plugin(test, directory, own_file),
            (Selection::Go(tests), Some(test)) => {
                let (words, results) = tests.prepare(test, directory)?;
                let results = Some(ResultsSource::Go(results));
                let is_hooked = !tests.without_hook().contains(&test.class.as_str());
                let hook = is_hooked.then(|| Hook::in_directory(directory));
                let variables = hook.iter().map(Hook::variable).collect();
                return Ok(Invocation { words, variables, results, hook });
            }
            (Selection::Template(template), Some(_)) => (&template.words, test),
            _ => (&self.command, None),
        };
        let path = self.results.clone().unwrap_or(own_file);
        let has_results = self.results.is_some() || names_results(words);
        Ok(Invocation {
            words: fill(words, test_in_words, &path),
            variables: Vec::new(),
            hook: None,
            results: has_results.then(|| ResultsSource::Junit(ResultsFile::before_run(path, test))),
        })
    }

    /// Uses only the environment, so the command may be a script that calls pytest.
    fn with_plugin(
        &self,
        test: Option<&TestId>,
        directory: &Path,
        results: PathBuf,
    ) -> io::Result<Invocation> {
        let modules = directory.join("pytest");
        fs::create_dir_all(&modules)?;
        fs::write(modules.join(format!("{PLUGIN_MODULE}.py")), PLUGIN_SOURCE)?;
        let hook = Hook::in_directory(directory);
        let mut variables = vec![
            ("PYTHONPATH", appended("PYTHONPATH", ":", modules.into())),
            ("PYTEST_PLUGINS", appended("PYTEST_PLUGINS", ",", PLUGIN_MODULE.into())),
            ("KVRAFT_PYTEST_RESULTS", results.clone().into()),
            hook.variable(),
        ];
        if let Some(test) = test {
            variables.push(("KVRAFT_PYTEST_TEST", test.name.as_str().into()));
            variables.push(("KVRAFT_PYTEST_FILE", test.file.as_str().into()));
        }
        let results = Some(ResultsSource::Junit(ResultsFile::before_run(results, test)));
        Ok(Invocation { words: self.command.clone(), variables, results, hook: Some(hook) })
    }
}

/// Returns the list in an environment variable with one more item.
fn appended(variable: &str, separator: &str, item: OsString) -> OsString {
    let mut list = env::var_os(variable).unwrap_or_default();
    if !list.is_empty() {
        list.push(separator);
    }
    list.push(item);
    list
}
