//! A runner's account of a failed test.

use std::sync::LazyLock;

use regex::Regex;

/// Numbers of the lines of a message, and of the last messages of a Go test, in a summary.
const MAX_LINES: usize = 8;
const MAX_GO_MESSAGES: usize = 3;

/// Beginnings of the lines of a stack trace.
const STACK_FRAMES: [&str; 3] = ["at ", "note: run with", "stack backtrace"];

/// Beginnings of testify's lines that only name the test and the paths of its files.
const TESTIFY_PLACES: [&str; 3] = ["Error Trace:", "Test:", "/"];

/// A message of Go's `t.Error` or `t.Log` with its further lines, or the first line of a panic.
static GO_MESSAGE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?m)^(?: *(\S+\.go):[0-9]+:.*(?:\n {8}.*)*|panic: .*)").expect("it is valid")
});

/// The place at which a spec of Ginkgo has failed.
static SPEC_PLACE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"In \[.*\] at: .*?([^/]+\.go:[0-9]+)").expect("it is valid"));

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TestFailure {
    /// Class of the exception, if the runner reports it.
    pub kind: String,
    pub message: String,
    /// Usually a stack trace, which may quote the test's source.
    pub details: String,
}

impl TestFailure {
    /// Returns the text that says why the test failed, without quoted source if possible.
    pub fn reason(&self) -> &str {
        // Some runners give only the first line of the details as the message, or just "Failed".
        let is_only_a_title = self.details.starts_with(&self.message)
            || (self.kind.is_empty() && self.message.eq_ignore_ascii_case("failed"));
        if is_only_a_title && !self.details.is_empty() { &self.details } else { &self.message }
    }

    /// Returns one line that tells this failure from others of the same test.
    pub fn summary(&self) -> String {
        let reason = self.reason();
        if let Some(place) = SPEC_PLACE.captures(&self.details) {
            return format!("{}: {}", &place[1], one_line(reason.lines()));
        }
        go_summary(reason).unwrap_or_else(|| {
            let lines = reason.lines().take_while(|line| !begins_with(line, &STACK_FRAMES));
            Some(one_line(lines)).filter(|it| !it.is_empty()).unwrap_or_else(|| self.kind.clone())
        })
    }
}

/// Returns the last messages in the output of a Go test, without the logs of its libraries.
pub fn go_summary(output: &str) -> Option<String> {
    let (own, others): (Vec<_>, Vec<_>) = GO_MESSAGE
        .captures_iter(output)
        .partition(|it| it.get(1).is_none_or(|file| file.as_str().ends_with("_test.go")));
    let messages = if own.is_empty() { others } else { own };
    let last = messages.rchunks(MAX_GO_MESSAGES).next()?.iter();
    Some(Vec::from_iter(last.map(|message| go_line(&message[0]))).join(" "))
}

/// Returns a message of a Go test in one line.
pub fn go_line(message: &str) -> String {
    one_line(message.lines().filter(|line| !begins_with(line, &TESTIFY_PLACES)))
}

fn begins_with(line: &str, beginnings: &[&str]) -> bool {
    beginnings.iter().any(|it| line.trim_start().starts_with(it))
}

fn one_line<'t>(lines: impl Iterator<Item = &'t str>) -> String {
    Vec::from_iter(lines.take(MAX_LINES).flat_map(str::split_whitespace)).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_the_place_and_the_values_but_no_log() {
        let testify = "=== RUN   TestA\n{\"level\":\"warn\"}\n    a_test.go:9: \n        \
            \tError Trace:\t/src/a_test.go:9\n        \tError: \tNot equal\n    log.go:1: closed";
        let gomega = "[FAILED] Expected\nIn [It] at: /src/a_test.go:7 @ 01/02/27 10:00:00.1";
        for (message, details, summary) in [
            ("Failed", testify, "a_test.go:9: Error: Not equal"),
            ("Expected\n  2\nto equal\n  1", gomega, "a_test.go:7: Expected 2 to equal 1"),
            ("", "Error: toBe\n\nReceived: 2\n  at a.js:3", "Error: toBe Received: 2"),
        ] {
            let failure = TestFailure {
                kind: String::new(),
                message: message.into(),
                details: details.into(),
            };
            assert_eq!(failure.summary(), summary);
        }
    }
}
