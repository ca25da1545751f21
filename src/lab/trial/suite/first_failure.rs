//! The first failure of a run, at which a hook in its runner holds the test.
//!
//! A test may go on after a failed assertion, and its clean-up always does. None of that says how
//! the program has met the fault.
//!
//! The hook writes a file whose first line has the time, the [`FailureSource`] and, for Go, the
//! place in the test. The message follows, and after a zero byte the errors that the test has
//! collected. The hook then waits while the file `….hold` exists.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io};

use regex::Regex;

use crate::suite::results_file::read_text;

/// Variable that names the hook's file.
const VARIABLE: &str = "KVRAFT_FIRST_FAILURE";

/// Beginnings of the lines with which Go's runtime reports a crash.
const CRASHES: [&str; 2] = ["panic: ", "fatal error: "];
const TIMEOUT: &str = "panic: test timed out";
const RACE: &str = "WARNING: DATA RACE";

/// Go's ways to check an error, in the line of a failure or at the end of the line before it.
static ERROR_CHECK: LazyLock<Regex> = LazyLock::new(|| {
    let guard = r"[eE]rr\d? != nil \{";
    let assertion = r"\n.*(NoErr|[(,] ?(nil, )?\w*[eE]rr\d?\)|HaveOccurred|Succeed\()";
    Regex::new(&format!("{guard}|{assertion}")).expect("it is valid")
});

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailureSource {
    /// The test has not found the value that it expects.
    #[default]
    Value,
    /// The test has got an error.
    Error,
    /// The program has crashed, so there is nothing to hold.
    Crash,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FirstFailure {
    /// Unix time. `None` if the program has ended without the runner's knowledge.
    pub micros: Option<u64>,
    pub source: FailureSource,
    /// File and line in a test of Go.
    pub place: Option<String>,
    pub message: String,
    /// Errors that the test's own goroutines have returned to an `errgroup` until then.
    pub collected: String,
    /// The runtime's report, if the failure is a panic or a data race.
    pub crash: Option<String>,
}

/// The files of the hook in one run.
pub struct Hook(PathBuf);

impl Hook {
    pub(crate) fn in_directory(directory: &Path) -> Hook {
        Hook(directory.join("first-failure"))
    }

    pub(crate) fn variable(&self) -> (&'static str, std::ffi::OsString) {
        (VARIABLE, self.0.clone().into())
    }

    /// Makes the test wait at its first failure.
    pub fn hold(&self) -> io::Result<()> {
        fs::write(self.0.with_extension("hold"), "")
    }

    pub fn release(&self) -> io::Result<()> {
        fs::remove_file(self.0.with_extension("hold"))
    }

    /// Returns what the hook has noted so far.
    pub fn read(&self) -> FirstFailure {
        let text = read_text(&self.0).unwrap_or_default();
        let (head, message) = text.split_once('\n').unwrap_or_default();
        let (message, collected) = message.rsplit_once('\0').unwrap_or((message, ""));
        let mut fields = head.splitn(3, ' ');
        let micros = fields.next().and_then(|micros| micros.parse().ok());
        let kind = fields.next().unwrap_or_default();
        let place = fields.next().unwrap_or_default();
        let source = match kind {
            "crash" => FailureSource::Crash,
            _ if kind == "error" || is_error_check(place) => FailureSource::Error,
            _ => FailureSource::Value,
        };
        FirstFailure {
            micros,
            source,
            place: place.rsplit_once('/').map(|(_, name)| name.to_owned()),
            message: message.to_owned(),
            collected: collected.to_owned(),
            crash: matches!(kind, "panic" | "crash").then(|| format!("panic: {message}")),
        }
    }
}

/// Returns true if the Go code at `PATH:LINE` checks an error.
fn is_error_check(place: &str) -> bool {
    let lines = || {
        let (path, line) = place.rsplit_once(':')?;
        let code = read_text(Path::new(path)).ok()?;
        let before = line.parse::<usize>().ok()?.checked_sub(2)?;
        Some(Vec::from_iter(code.lines().skip(before).take(2)).join("\n"))
    };
    lines().is_some_and(|lines| ERROR_CHECK.is_match(&lines))
}

impl FirstFailure {
    /// Adds what only Go's runtime reports. A crash after the first failure does not count, because
    /// a test that goes on after an error then uses the result that it has not got.
    pub(crate) fn with_go_output(mut self, output: &str) -> FirstFailure {
        let lines = || output.lines().map(str::trim_start);
        let is_crash = |line: &&str| CRASHES.iter().any(|it| line.starts_with(it));
        if output.lines().any(|line| line == RACE) {
            self.crash = Some("the race detector has found a data race".to_owned());
            self.source = FailureSource::Crash;
            self.message.clear();
            self.collected.clear();
        } else if self.micros.is_none() || self.crash.is_some() {
            let has_trace = lines().any(|line| line.starts_with("goroutine "));
            let reported = output.lines().rfind(is_crash).filter(|_| has_trace);
            let reported = reported.filter(|line| !line.starts_with(TIMEOUT));
            self.crash = reported.map(str::to_owned).or(self.crash);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_race_counts_after_the_first_failure() {
        let panic = "panic: boom\n\ngoroutine 7 [running]:";
        for (micros, output, is_crash) in [
            (None, panic, true),
            (Some(1), panic, false),
            (Some(1), "====\nWARNING: DATA RACE\n", true),
            (None, "panic: only a line of the test's own", false),
            (None, "panic: test timed out after 1s\n\ngoroutine 1 [running]:", false),
        ] {
            let first = FirstFailure { micros, ..FirstFailure::default() }.with_go_output(output);
            assert_eq!(first.crash.is_some(), is_crash, "{output}");
        }
    }

    #[test]
    fn the_check_of_an_error_differs_from_that_of_a_value() {
        for (lines, is_error) in [
            ("if err := put(); err != nil {\nt.Fatal(\"cannot put\")", true),
            ("err := put()\nrequire.NoError(t, err)", true),
            ("err := put()\nassert.Equal(t, nil, err)", true),
            ("\nExpect(put()).To(Succeed())", true),
            ("require.NoError(t, err)\nrequire.Equal(t, 1, count)", false),
            ("if count != 1 {\nt.Errorf(\"counted %d\", count)", false),
        ] {
            assert_eq!(ERROR_CHECK.is_match(lines), is_error, "{lines}");
        }
    }
}
