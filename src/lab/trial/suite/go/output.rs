//! Reader of the verbose output of a package's tests.

use std::collections::BTreeMap;
use std::path::Path;

use crate::suite::failure::TestFailure;
use crate::suite::results_file::{ResultsError, read_junit};
use crate::suite::test_id::{TestId, TestResult, clear_inherited_failures, is_go_name};

/// Beginning of Ginkgo's output.
const SUITE_BEGINS: &str = "Running Suite: ";

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    /// A test ends in this state if another goroutine panics.
    #[default]
    Running,
    /// A parallel test waits for its turn.
    Paused,
    Passed,
    Failed,
    Skipped,
}

/// Beginnings of the lines that name a test. The following lines are that test's output.
const MARKS: [(&str, State); 7] = [
    ("=== RUN   ", State::Running),
    ("=== CONT  ", State::Running),
    ("=== NAME  ", State::Running),
    ("=== PAUSE ", State::Paused),
    ("--- PASS: ", State::Passed),
    ("--- FAIL: ", State::Failed),
    ("--- SKIP: ", State::Skipped),
];

#[derive(Default)]
struct Test {
    state: State,
    output: String,
}

/// Returns the results of the run of `test`. A listing also has the tests that have not run. Each
/// spec in Ginkgo's report `specs` counts as a subtest of the test that has run the suite.
pub fn results(test: &TestId, output: &str, specs: &Path) -> Result<Vec<TestResult>, ResultsError> {
    let id = |name: String| TestId { name, ..test.clone() };
    let listed = output.lines().filter(|line| test.is_package() && is_go_name(line));
    let mut results =
        Vec::from_iter(listed.map(|name| TestResult { id: id(name.to_owned()), failure: None }));
    for (name, Test { state, output }) in tests(output) {
        let has_specs = output.contains(SUITE_BEGINS) && specs.exists();
        let mut failure = match state {
            State::Paused | State::Skipped if !test.is_package() => continue,
            State::Paused | State::Skipped | State::Passed => None,
            _ => Some(TestFailure { details: output, ..TestFailure::default() }),
        };
        for step in if has_specs { read_junit(specs)? } else { Vec::new() } {
            match step.id.spec() {
                Some(spec) => results.push(TestResult { id: id(format!("{name}/{spec}")), ..step }),
                None => failure = step.failure.or(failure),
            }
        }
        results.push(TestResult { id: id(name.to_owned()), failure });
    }
    clear_inherited_failures(&mut results);
    Ok(results)
}

fn tests(output: &str) -> BTreeMap<&str, Test> {
    let mut tests = BTreeMap::<&str, Test>::new();
    let mut current = "";
    for line in output.lines() {
        if let Some((name, state)) = mark_in(line) {
            let test = tests.entry(name).or_default();
            // With `-cpu 1,2`, a test runs again, and may pass then.
            if test.state != State::Failed {
                test.state = state;
            }
            current = name;
        } else if let Some(test) = tests.get_mut(current) {
            test.output.extend([line, "\n"]);
        }
    }
    tests
}

/// A mark may follow output without a line break. One in a test's own message is only quoted.
fn mark_in(line: &str) -> Option<(&str, State)> {
    MARKS.into_iter().find_map(|(mark, state)| {
        let (before, rest) = line.split_once(mark)?;
        let name = rest.split(' ').next()?;
        (is_go_name(name) && !before.contains(".go:")).then_some((name, state))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parallel_tests_keep_their_own_messages_and_a_crash_fails_the_running_one() {
        let output = "\
=== RUN   TestA
=== RUN   TestA/x
=== PAUSE TestA/x
=== RUN   TestA/y
=== CONT  TestA/x
    a_test.go:1: --- FAIL: TestQuoted (0.00s)
=== NAME  TestA/y
    a_test.go:2: got 2
no line break--- FAIL: TestA (0.00s)
    --- SKIP: TestA/x (0.00s)
    --- FAIL: TestA/y (0.00s)
=== RUN   TestB
panic: closed channel
";
        let test = TestId { name: "TestA".to_owned(), ..TestId::of_package("a") };
        let results = results(&test, output, Path::new("")).unwrap().into_iter();
        let lines =
            results.map(|it| format!("{} {}", it.id, it.failure.unwrap_or_default().summary()));
        assert_eq!(
            Vec::from_iter(lines),
            ["a::TestA ", "a::TestA/y a_test.go:2: got 2", "a::TestB panic: closed channel"]
        );
    }
}
