//! File, or directory of files, in which a runner is to report the results of one run.
//!
//! A runner that crashes leaves no file, half a file, or that of an earlier run. Each of these is
//! an error, because it would otherwise pass for a run without failures.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::suite::junit::{self, JunitError};
use crate::suite::test_id::{TestId, TestResult, clear_inherited_failures};
use kvraft_text::limited;

const MAX_BYTES: u64 = 64 << 20;

/// Largest error of the times that common file systems store.
const TIME_PRECISION: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResultsError {
    #[error("the command did not write {}", .0.display())]
    Missing(PathBuf),
    #[error("{} is from before this run", .0.display())]
    Stale(PathBuf),
    #[error("cannot read {}: {why}", path.display())]
    Unreadable { path: PathBuf, why: String },
    #[error("{} is not JUnit XML: {why}", path.display())]
    Broken { path: PathBuf, why: JunitError },
    #[error("{} lists no test that has run", .0.display())]
    NoTest(PathBuf),
    #[error("{} lists other tests, but not `{name}`", path.display())]
    OtherTests { path: PathBuf, name: String },
    #[error("Go has skipped or not found {0}")]
    NotRun(String),
}

pub struct ResultsFile {
    path: PathBuf,
    /// Name of the test that the run is for.
    expected: Option<String>,
    began: SystemTime,
    /// Times at which an earlier run has written the files.
    written_before: BTreeMap<PathBuf, SystemTime>,
}

impl ResultsFile {
    /// Notes the state of the files before the run.
    pub(crate) fn before_run(path: PathBuf, expected: Option<&TestId>) -> ResultsFile {
        let written_before = files_at(&path).unwrap_or_default();
        let expected = expected.map(|test| test.name.clone());
        ResultsFile { path, expected, began: SystemTime::now(), written_before }
    }

    /// Returns the results of the tests that have run. There is at least one.
    pub fn read(&self) -> Result<Vec<TestResult>, ResultsError> {
        let path = self.path.clone();
        let mut files = files_at(&path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => ResultsError::Missing(path.clone()),
            _ => unreadable(&path, error),
        })?;
        if files.is_empty() {
            return Err(ResultsError::Missing(path.join("*.xml")));
        }
        files.retain(|file, written| {
            self.written_before.get(file) != Some(written)
                && *written + TIME_PRECISION >= self.began
        });
        if files.is_empty() {
            return Err(ResultsError::Stale(path));
        }
        let mut results = Vec::new();
        for file in files.keys() {
            match read_junit(file) {
                // Runners put summaries in formats of their own beside the reports.
                Err(ResultsError::Broken { why: JunitError::OtherFormat, .. }) if *file != path => {
                }
                read => results.extend(read?),
            }
        }
        clear_inherited_failures(&mut results);
        match &self.expected {
            _ if results.is_empty() => Err(ResultsError::NoTest(path)),
            Some(name) if lacks(&results, name) => {
                Err(ResultsError::OtherTests { path, name: name.clone() })
            }
            _ => Ok(results),
        }
    }
}

/// Returns true if the test has not run, and no failure explains that.
pub(crate) fn lacks(results: &[TestResult], name: &str) -> bool {
    results.iter().all(|it| it.id.name != name && it.failure.is_none())
}

/// Returns the file, or the XML files in the directory, with the times of their last changes.
fn files_at(path: &Path) -> std::io::Result<BTreeMap<PathBuf, SystemTime>> {
    let mut files = vec![path.to_owned()];
    if path.is_dir() {
        files =
            path.read_dir()?.map(|entry| entry.map(|it| it.path())).collect::<Result<_, _>>()?;
        files.retain(|file| file.extension().is_some_and(|it| it.eq_ignore_ascii_case("xml")));
    }
    files.into_iter().map(|file| fs::metadata(&file)?.modified().map(|time| (file, time))).collect()
}

pub(crate) fn read_junit(path: &Path) -> Result<Vec<TestResult>, ResultsError> {
    junit::parse(&read_text(path)?).map_err(|why| ResultsError::Broken { path: path.into(), why })
}

pub(crate) fn read_text(path: &Path) -> Result<String, ResultsError> {
    if !path.is_file() {
        return Err(unreadable(path, "it is not a regular file"));
    }
    let bytes = limited::read_file(path, MAX_BYTES).map_err(|error| unreadable(path, error))?;
    // A runner may copy a test's binary output into the file.
    Ok(kvraft_text::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned()))
}

fn unreadable(path: &Path, why: impl ToString) -> ResultsError {
    ResultsError::Unreadable { path: path.to_owned(), why: why.to_string() }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    const PASSED: &str = "<testsuite><testcase name='a'/></testsuite>";

    #[test]
    fn a_directory_has_the_results_of_its_new_reports() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
        write("old.xml", PASSED);
        let reports = ResultsFile::before_run(directory.path().to_owned(), None);
        assert!(matches!(reports.read(), Err(ResultsError::Stale(_))));
        ["a.xml", "b.xml", "a.txt"].into_iter().for_each(|name| write(name, PASSED));
        write("summary.xml", "<failsafe-summary/>");
        assert_eq!(reports.read().unwrap().len(), 2);
        write("b.xml", &PASSED[..30]);
        assert!(matches!(reports.read(), Err(ResultsError::Broken { .. })));
    }

    #[test]
    fn only_a_new_and_whole_file_with_the_expected_test_has_results() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("results.xml");
        let test = TestId { name: "a".to_owned(), ..TestId::default() };
        let file = ResultsFile::before_run(path.clone(), Some(&test));
        assert_eq!(file.read(), Err(ResultsError::Missing(path.clone())));
        for (text, error) in [
            ("", "is not JUnit XML"),
            (&PASSED[..30], "is not JUnit XML"),
            ("<testsuite><testcase name='a'><skipped/></testcase></testsuite>", "lists no test"),
            ("<testsuite><testcase name='b'/></testsuite>", "but not `a`"),
        ] {
            fs::write(&path, text).unwrap();
            let message = file.read().unwrap_err().to_string();
            assert!(message.contains(error) && message.contains("results.xml"), "{message}");
        }
        fs::write(&path, format!("\u{feff}{PASSED}")).unwrap();
        assert_eq!(file.read().unwrap()[0].id, test);

        let stale = Err(ResultsError::Stale(path.clone()));
        assert_eq!(ResultsFile::before_run(path.clone(), None).read(), stale);
        File::open(&path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(file.read(), stale);
    }
}
