//! The first failure of a run, as a hook in its runner has noted it.
//!
//! A test may go on after a failed assertion, and its clean-up always does. None of that says how
//! the program has met the fault.

use std::path::Path;

use crate::results_file::read_text;

/// Variable that names the hook's file. The file has the time, `true` for a panic, and a message.
pub const VARIABLE: &str = "KVRAFT_FIRST_FAILURE";

/// Beginnings of the lines with which Go's runtime reports a crash.
const CRASHES: [&str; 2] = ["panic: ", "fatal error: "];
const TIMEOUT: &str = "panic: test timed out";
const RACE: &str = "WARNING: DATA RACE";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FirstFailure {
    /// Unix time. `None` if the program has ended without the runner's knowledge.
    pub micros: Option<u64>,
    pub message: String,
    /// The runtime's report, if the failure is a panic or a data race.
    pub crash: Option<String>,
}

impl FirstFailure {
    pub(crate) fn read(path: &Path) -> FirstFailure {
        let text = read_text(path).unwrap_or_default();
        let mut fields = text.splitn(3, ' ');
        let micros = fields.next().and_then(|it| it.parse().ok());
        let is_panic = fields.next() == Some("true");
        let message = fields.next().unwrap_or_default().to_owned();
        FirstFailure { micros, crash: is_panic.then(|| format!("panic: {message}")), message }
    }

    /// Adds what only Go's runtime reports. A crash after the first failure does not count, because
    /// a test that goes on after an error then uses the result that it has not got.
    pub(crate) fn with_go_output(mut self, output: &str) -> FirstFailure {
        let lines = || output.lines().map(str::trim_start);
        let is_crash = |line: &&str| CRASHES.iter().any(|it| line.starts_with(it));
        if output.lines().any(|line| line == RACE) {
            self.crash = Some("the race detector has found a data race".to_owned());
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
}
