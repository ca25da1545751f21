//! Names of tests, and the runners' conventions in them.

use std::collections::BTreeSet;
use std::fmt;

use regex::escape;

use crate::suite::failure::TestFailure;

const GO_PREFIXES: [&str; 3] = ["Test", "Example", "Fuzz"];

/// A test's attributes. Those that the runner omits are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TestId {
    pub class: String,
    pub name: String,
    pub file: String,
}

/// Result of a test that has run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestResult {
    pub id: TestId,
    pub failure: Option<TestFailure>,
}

impl fmt::Display for TestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_package() {
            return f.write_str(&self.class);
        }
        if !self.class.is_empty() {
            write!(f, "{}::", self.class)?;
        }
        f.write_str(&self.name)
    }
}

impl TestId {
    /// Returns the ID that stands for all tests of a Go package.
    pub fn of_package(name: &str) -> TestId {
        TestId { class: name.to_owned(), ..TestId::default() }
    }

    pub fn is_package(&self) -> bool {
        self.name.is_empty()
    }

    /// Returns the Go tests that this one may be a subtest of, the nearest first.
    pub fn parents(&self) -> impl Iterator<Item = TestId> {
        let names = self.name.rmatch_indices('/').map(|(at, _)| &self.name[..at]);
        names.filter(|it| is_go_name(it)).map(|it| TestId { name: it.to_owned(), ..self.clone() })
    }

    /// Returns the regular expression with which its runner selects only this test.
    pub(crate) fn pattern(&self) -> String {
        if let Some(spec) = self.spec() {
            spec_pattern(&spec)
        } else if is_go_name(&self.name) {
            go_pattern(&self.name)
        } else if let Some(name) = self.name.strip_prefix(' ') {
            // jest-junit adds this space to a test outside `describe`.
            format!("^ ?{}$", escape(name))
        } else {
            format!("^{}$", escape(&self.name))
        }
    }

    /// Returns the full text and the labels, if this is a spec in Ginkgo's XML.
    pub(crate) fn spec(&self) -> Option<String> {
        Some(format!("{} {}", self.class, self.name.strip_prefix("[It] ")?))
    }

    /// Ginkgo lists steps such as `[BeforeSuite]` and `[DeferCleanup (Suite)]` among its specs.
    fn is_hook(&self) -> bool {
        let kind = self.name.strip_prefix('[').and_then(|rest| rest.split_once(']'));
        let ends = ["BeforeSuite", "AfterSuite", "(Suite)"];
        kind.is_some_and(|(kind, _)| ends.iter().any(|end| kind.ends_with(end)))
    }
}

/// Returns true if the name in a `saved` file means `test`. Version 0.1.3 has named a package of Go
/// by its directory or its program, which is the end of its import path.
pub fn is_name_of(saved: &str, test: &str) -> bool {
    let Some((path, name)) = test.split_once("::") else { return saved == test };
    let Some(directory) = saved.strip_suffix(name).and_then(|it| it.strip_suffix("::")) else {
        return false;
    };
    let is_version =
        |last: &str| last.strip_prefix('v').is_some_and(|it| it.parse::<u32>().is_ok());
    let unversioned = path.rsplit_once('/').filter(|it| is_version(it.1)).map_or(path, |it| it.0);
    let is_go = name.split('/').next().is_some_and(is_go_name);
    let ends_so = |path: &str| format!("/{path}").ends_with(&format!("/{directory}"));
    directory == path || (is_go && (ends_so(path) || ends_so(unversioned)))
}

/// Go replaces the spaces in a subtest's name.
pub(crate) fn is_go_name(name: &str) -> bool {
    GO_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) && !name.contains(' ')
}

/// Go matches each level of a name by itself.
pub(crate) fn go_pattern(name: &str) -> String {
    Vec::from_iter(name.split('/').map(|level| format!("^{}$", escape(level)))).join("/")
}

/// Ginkgo matches a spec without its labels, but brackets at the end may also be its own text.
pub(crate) fn spec_pattern(spec: &str) -> String {
    match spec.rfind(" [").filter(|_| spec.ends_with(']')) {
        Some(at) => format!("^{}({})?$", escape(&spec[..at]), escape(&spec[at..])),
        None => format!("^{}$", escape(spec)),
    }
}

/// Returns the results of the tests that contain no others.
pub fn single_tests(results: &[TestResult]) -> impl Iterator<Item = &TestResult> {
    let parents = BTreeSet::from_iter(results.iter().flat_map(|it| it.id.parents()));
    results.iter().filter(move |it| !parents.contains(&it.id) && !it.id.is_hook())
}

/// Go fails a test along with its subtest, which is no second failure.
pub(crate) fn clear_inherited_failures(results: &mut [TestResult]) {
    let failed = results.iter().filter(|it| it.failure.is_some());
    let parents = BTreeSet::from_iter(failed.flat_map(|it| it.id.parents()));
    results.iter_mut().filter(|it| parents.contains(&it.id)).for_each(|it| it.failure = None);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> TestId {
        TestId { class: "Shop".to_owned(), name: name.to_owned(), file: String::new() }
    }

    #[test]
    fn a_pattern_has_the_form_that_its_runner_matches() {
        for (name, pattern) in [
            ("reads a/b", "^reads a/b$"),
            (" reads", "^ ?reads$"),
            ("TestPut/key_(1)", r"^TestPut$/^key_\(1\)$"),
            ("[It] reads [slow]", r"^Shop reads( \[slow\])?$"),
        ] {
            assert_eq!(id(name).pattern(), pattern);
        }
    }

    #[test]
    fn a_saved_file_may_name_a_package_by_its_directory() {
        for (saved, test, is_same) in [
            ("store::TestA/x", "example.com/shop/store::TestA/x", true),
            ("shop::TestA", "example.com/shop/v2::TestA", true),
            ("ore::TestA", "example.com/shop/store::TestA", false),
            ("a.py::test_a", "b/a.py::test_a", false),
        ] {
            assert_eq!(is_name_of(saved, test), is_same, "{saved}");
        }
    }

    #[test]
    fn parents_and_hooks_are_no_single_tests() {
        let names = ["TestA", "TestA/b/c", "TestAB", "[DeferCleanup (Suite)]", "gets", "gets/sets"];
        let results = names.map(|name| TestResult { id: id(name), failure: None });
        let single = single_tests(&results).map(|it| &it.id.name);
        assert!(single.eq(["TestA/b/c", "TestAB", "gets", "gets/sets"]));
    }
}
