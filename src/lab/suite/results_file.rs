//! File in which a runner is to report the results of one run.
//!
//! A runner that crashes leaves no file, half a file, or that of an earlier run. Each of these is
//! an error, because it would otherwise pass for a run without failures.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use crate::junit::{self, JunitError, TestId, TestResult};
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
}

pub struct ResultsFile {
    path: PathBuf,
    /// Name of the test that the run is for.
    expected: Option<String>,
    began: SystemTime,
    /// Time at which an earlier run has written the file.
    written_before: Option<SystemTime>,
}

impl ResultsFile {
    /// Notes the state of the file before the run.
    pub(crate) fn before_run(path: PathBuf, expected: Option<&TestId>) -> ResultsFile {
        let written_before = fs::metadata(&path).and_then(|it| it.modified()).ok();
        let expected = expected.map(|test| test.name.clone());
        ResultsFile { path, expected, began: SystemTime::now(), written_before }
    }

    /// Returns the results of the tests that have run. There is at least one.
    pub fn read(&self) -> Result<Vec<TestResult>, ResultsError> {
        let path = self.path.clone();
        let unreadable = |why: String| ResultsError::Unreadable { path: self.path.clone(), why };
        let metadata = fs::metadata(&path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => ResultsError::Missing(path.clone()),
            _ => unreadable(error.to_string()),
        })?;
        if !metadata.is_file() {
            return Err(unreadable("it is not a regular file".to_owned()));
        }
        let written = metadata.modified().map_err(|error| unreadable(error.to_string()))?;
        if Some(written) == self.written_before || written + TIME_PRECISION < self.began {
            return Err(ResultsError::Stale(path));
        }
        let bytes = limited::read_file(&path, MAX_BYTES);
        let bytes = bytes.map_err(|error| unreadable(error.to_string()))?;
        // A runner may copy a test's binary output into the file.
        let text = kvraft_text::decode(&bytes)
            .unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned());
        let results = match junit::parse(&text) {
            Ok(results) => results,
            Err(why) => return Err(ResultsError::Broken { path, why }),
        };
        match &self.expected {
            _ if results.is_empty() => Err(ResultsError::NoTest(path)),
            Some(name) if results.iter().all(|it| it.id.name != *name && it.failure.is_none()) => {
                Err(ResultsError::OtherTests { path, name: name.clone() })
            }
            _ => Ok(results),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    const PASSED: &str = "<testsuite><testcase name='a'/></testsuite>";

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
