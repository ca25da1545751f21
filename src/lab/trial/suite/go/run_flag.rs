//! The user's own `-run`, which `-list` ignores and a single test's `-run` replaces.

use regex::Regex;

use crate::suite::test_id::go_pattern;

/// Alternatives, each with a pattern for the test and the rest for its subtests.
pub struct RunFlag<'a>(Vec<(&'a str, &'a str)>);

impl<'a> RunFlag<'a> {
    pub fn new(value: &'a str) -> RunFlag<'a> {
        let levels = |alternative: &'a str| alternative.split_at(split(alternative, '/')[0].len());
        RunFlag(split(value, '|').into_iter().map(levels).collect())
    }

    /// Returns the pattern for `-list`, which must not be empty.
    pub fn of_top_level(&self) -> String {
        Vec::from_iter(self.0.iter().map(|(test, _)| format!("({test})"))).join("|")
    }

    /// Returns the pattern for one test and its selected subtests, or for one subtest.
    pub fn pattern_for(&self, name: &str) -> String {
        let selects = |test: &str| {
            !name.contains('/') && Regex::new(test).is_ok_and(|test| test.is_match(name))
        };
        let alternatives = self.0.iter().filter(|(test, _)| selects(test));
        let patterns =
            Vec::from_iter(alternatives.map(|(_, subtests)| go_pattern(name) + subtests));
        if patterns.is_empty() { go_pattern(name) } else { patterns.join("|") }
    }
}

/// Splits a pattern as Go does: outside of brackets, and not after a backslash.
fn split(pattern: &str, separator: char) -> Vec<&str> {
    let mut depth = 0;
    let mut is_escaped = false;
    let is_separator = |character| {
        match character {
            _ if std::mem::take(&mut is_escaped) => return false,
            '\\' => is_escaped = true,
            '(' | '[' => depth += 1,
            ')' | ']' => depth -= 1,
            _ => {}
        }
        character == separator && depth == 0
    };
    pattern.split(is_separator).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_keeps_only_its_own_selection_of_subtests() {
        let flag = RunFlag::new(r"A/x/y|(B|C)|A/\|z");
        assert_eq!(flag.of_top_level(), "(A)|((B|C))|(A)");
        assert_eq!(flag.pattern_for("TestA"), r"^TestA$/x/y|^TestA$/\|z");
        assert_eq!(flag.pattern_for("TestB"), "^TestB$");
        assert_eq!(flag.pattern_for("TestA/x/y"), "^TestA$/^x$/^y$");
        assert_eq!(RunFlag::new("").of_top_level(), "()");
    }
}
