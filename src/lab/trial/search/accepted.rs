//! File of known failures, which do not fail the test.
//!
//! An entry that named only a test would also hide that test's next bug. So a failure must agree
//! with an entry in its test, its faults, its kind, its cause and its message.

use std::collections::BTreeSet;

use regex::{Captures, Regex};
use serde::{Deserialize, Serialize};

use crate::search::complaint::{Complaint, complaints};
use crate::search::findings::{self, Finding, FindingKind};
use crate::search::questions::FailureKind;
use crate::search::record::RunRecord;
use crate::search::scenarios::fault_kinds;
use crate::suite::is_name_of;
use kvraft_chaos::scenario::Scenario;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcceptedFailures {
    #[serde(default, rename = "failure")]
    pub entries: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    pub test: Option<String>,
    /// Kinds of faults. A run matches if it has no other kind.
    pub faults: BTreeSet<String>,
    pub kind: EntryKind,
    /// Kind of the finding that explains the failure.
    pub cause: Option<String>,
    /// Part of the test's complaint, in which `*` stands for any text.
    pub message: Option<String>,
    pub reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EntryKind {
    GaveUp,
    Hang,
    WrongResult,
    /// A suspicious finding in a run that has passed.
    Finding,
}

#[derive(Debug, thiserror::Error)]
pub enum AcceptedError {
    #[error(transparent)]
    Syntax(#[from] toml::de::Error),
    #[error("failure {number} needs a `{key}`, {why}")]
    Incomplete { number: usize, key: &'static str, why: &'static str },
}

/// Failure or finding, in the terms of an entry.
pub struct Observed {
    test: Option<String>,
    faults: BTreeSet<String>,
    kind: EntryKind,
    cause: Option<FindingKind>,
    /// Kinds of all findings. Which of them explains a failure best depends on the length of a run.
    findings: Vec<FindingKind>,
    complaint: Option<Complaint>,
}

impl Observed {
    /// Returns one failure for each failed test.
    pub fn failures(
        scenario: &Scenario,
        run: &RunRecord,
        kind: FailureKind,
        findings: &[Finding],
    ) -> Vec<Observed> {
        let observe = |complaint: Complaint| Observed {
            test: complaint.test.clone().or(scenario.test.clone()),
            faults: fault_kinds(scenario),
            kind: match kind {
                FailureKind::GaveUp => EntryKind::GaveUp,
                FailureKind::Hang => EntryKind::Hang,
                FailureKind::WrongResult => EntryKind::WrongResult,
            },
            cause: findings::cause(findings).map(|finding| finding.kind),
            findings: findings.iter().map(|finding| finding.kind).collect(),
            complaint: (kind != FailureKind::Hang).then_some(complaint),
        };
        complaints(run).into_iter().map(observe).collect()
    }

    pub fn finding(scenario: &Scenario, finding: &Finding) -> Observed {
        Observed {
            test: scenario.test.clone(),
            faults: fault_kinds(scenario),
            kind: EntryKind::Finding,
            cause: Some(finding.kind),
            findings: vec![finding.kind],
            complaint: None,
        }
    }

    /// Returns the entry that accepts this, once the user has added a reason.
    fn to_entry(&self, repeated: &[String]) -> Entry {
        Entry {
            test: self.test.clone(),
            faults: self.faults.clone(),
            kind: self.kind,
            cause: self.cause.map(|kind| kind.to_string()),
            message: self
                .complaint
                .as_ref()
                .map(|complaint| as_pattern(&complaint.headline, repeated)),
            reason: String::new(),
        }
    }
}

impl AcceptedFailures {
    pub fn parse(text: &str) -> Result<AcceptedFailures, AcceptedError> {
        let accepted: AcceptedFailures = toml::from_str(text)?;
        for (number, entry) in (1..).zip(&accepted.entries) {
            let hides = "or else it hides other failures";
            let (key, why) = match entry.kind {
                _ if entry.reason.trim().is_empty() => ("reason", "which the report shows"),
                EntryKind::WrongResult if entry.message.is_none() => ("message", hides),
                EntryKind::Finding if entry.cause.is_none() => ("cause", hides),
                _ => continue,
            };
            return Err(AcceptedError::Incomplete { number, key, why });
        }
        Ok(accepted)
    }

    /// Returns a file with an entry for each of `observed`, which also fits the `repeated` ones.
    pub fn text_for(observed: &[Observed], repeated: &[String]) -> String {
        // With several failed tests, a repetition's complaint may be that of another.
        let repeated = if observed.len() == 1 { repeated } else { &[] };
        let entries = observed.iter().map(|failure| failure.to_entry(repeated)).collect();
        toml::to_string(&AcceptedFailures { entries }).unwrap_or_default()
    }

    /// Returns the positions of the entries that accept `observed`, unless one of these has none.
    pub(crate) fn matching(&self, observed: &[Observed]) -> Option<BTreeSet<usize>> {
        observed.iter().map(|it| self.entries.iter().position(|entry| entry.accepts(it))).collect()
    }
}

impl Entry {
    fn accepts(&self, observed: &Observed) -> bool {
        let Observed { test, faults, kind, findings, complaint, .. } = observed;
        let has_message = |pattern: &String| match complaint {
            // An empty message would be a part of every complaint.
            Some(complaint) if pattern.is_empty() => complaint.headline.is_empty(),
            Some(complaint) => {
                contains_pattern(&complaint.reason, pattern)
                    || contains_pattern(&complaint.headline, pattern)
            }
            None => false,
        };
        let is_same_test = match (&self.test, test) {
            (Some(saved), Some(test)) => is_name_of(saved, test),
            (saved, test) => saved == test,
        };
        // Versions of kvctl differ in which of these two they call the same complaint.
        let has_complaint = |kind| matches!(kind, EntryKind::GaveUp | EntryKind::WrongResult);
        let is_same_kind = self.kind == *kind
            || (has_complaint(self.kind) && has_complaint(*kind) && self.message.is_some());
        is_same_test
            && self.faults.is_superset(faults)
            && is_same_kind
            && self
                .cause
                .as_deref()
                .is_none_or(|own| findings.iter().any(|kind| kind.as_str() == own))
            && self.message.as_ref().is_none_or(has_message)
    }
}

/// Replaces the parts of a message that differ in each run: times, ports, addresses and IDs. The
/// numbers of lines change with each edit. Random names show only in the `repeated` messages.
fn as_pattern(message: &str, repeated: &[String]) -> String {
    let varying =
        r"[0-9]+\.[0-9]+[mµ]?s|[0-9:]{7,}[0-9.]*|(0x)?[0-9a-f]{12,}|0x[0-9a-f]+|\([0-9]{3,}\)";
    let lines = Regex::new(r"(\.[a-z]{2}:)[0-9]+").expect("it is valid");
    let without_lines = lines.replace_all(message, "$1*");
    let pattern = Regex::new(varying).expect("it is valid").replace_all(&without_lines, "*");
    let pattern =
        Regex::new(r"\w+").expect("it is valid").replace_all(&pattern, |word: &Captures| {
            let is_stable = repeated.iter().all(|other| other.contains(&word[0]));
            if is_stable { word[0].to_owned() } else { "*".to_owned() }
        });
    if pattern.contains(char::is_alphabetic) { pattern.into_owned() } else { message.to_owned() }
}

fn contains_pattern(text: &str, pattern: &str) -> bool {
    pattern.split('*').try_fold(text, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::record::sample;
    use kvraft_chaos::scenario::{Source, read};

    const FILE: &str = "[[failure]]\ntest = 'a'\nfaults = ['reset', 'kill']\n\
        kind = 'wrong-result'\ncause = 'applied-twice'\nmessage = 'counted * of 20'\nreason = '#7'";

    fn observe(test: &str, fault: &str, cause: FindingKind, line: &str) -> Vec<Observed> {
        let text = &format!(
            "name = ''\nteaches = ''\nlasts = '9s'\nclients = ['b']\ntest = '{test}'\n\
             step = [{{ do = '{fault}', for = '1s' }}]"
        );
        let scenario = read(Source { name: "", text }).unwrap();
        let mut run = sample("b Put k 2");
        run.add_line(None, line.to_owned());
        let finding = Finding { kind: cause, text: String::new(), suspicious: true, micros: 0 };
        Observed::failures(&scenario, &run, FailureKind::WrongResult, &[finding])
    }

    #[test]
    fn an_entry_accepts_its_own_failure_and_no_other() {
        use FindingKind::{AppliedTwice, WatchGap};
        let accepted = AcceptedFailures::parse(FILE).unwrap();
        for (test, fault, cause, line, is_accepted) in [
            ("a", "client reset b", AppliedTwice, "counted 21 of 20", true),
            ("a", "kill leader", AppliedTwice, "we counted 22 of 20 jobs", true),
            ("other", "client reset b", AppliedTwice, "counted 21 of 20", false),
            ("a", "client cut b", AppliedTwice, "counted 21 of 20", false),
            ("a", "client reset b", WatchGap, "counted 21 of 20", false),
            ("a", "client reset b", AppliedTwice, "two leaders", false),
        ] {
            let observed = observe(test, fault, cause, line);
            assert_eq!(accepted.matching(&observed).is_some(), is_accepted, "{fault}: {line}");
            let printed = AcceptedFailures::text_for(&observed, &[]);
            assert!(AcceptedFailures::parse(&printed).unwrap_err().to_string().contains("reason"));
            let filled = printed.replace("reason = \"\"", "reason = 'known'");
            assert!(AcceptedFailures::parse(&filled).unwrap().matching(&observed).is_some());
        }
    }

    #[test]
    fn a_printed_entry_allows_another_line_and_duration_but_no_other_value() {
        let pattern = as_pattern("a_test.go:7: Timed out after 1.001s. Expected 2", &[]);
        assert!(contains_pattern("a_test.go:18: Timed out after 1.020s. Expected 2", &pattern));
        assert!(!contains_pattern("a_test.go:7: Timed out after 1.001s. Expected 0", &pattern));
        assert_eq!(
            as_pattern("no job in ns-qhxw", &["no job in ns-bzrt".to_owned()]),
            "no job in ns-*"
        );
    }

    #[test]
    fn an_entry_that_would_hide_too_much_is_refused() {
        for (from, to, error) in [("message =", "# ", "`message`"), ("cause", "casue", "casue")] {
            let message = AcceptedFailures::parse(&FILE.replace(from, to)).unwrap_err().to_string();
            assert!(message.contains(error), "{message}");
        }
    }
}
