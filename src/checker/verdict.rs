//! The short way from the text of a history to one verdict.

use std::fmt;

use crate::history::{BadLine, History, Reader};
use crate::judge::{Limits, SubjectVerdict, UnknownReason, Violation, check_history};

/// Default limit on the search steps for each key: about 640 MB of memory.
pub const DEFAULT_MAX_STEPS: u64 = 10_000_000;

/// Verdict on a whole history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum HistoryVerdict {
    /// A single copy of the data could have given every response.
    Valid,
    /// Some responses contradict each other.
    Violated(Vec<Violation>),
    /// The search found no violation, but did not finish for some key.
    Unknown(UnknownReason),
    /// The history has no operations, so it proves nothing.
    Empty,
}

impl History {
    /// Parses a history in one of the [supported formats](crate::history), one event per line.
    /// It omits whole requests and responses: see [`Reader::finish_with_log`].
    pub fn parse(text: &str) -> Result<History, BadLine> {
        let mut reader = Reader::default();
        for line in text.trim_start_matches('\u{feff}').lines() {
            reader.line(line.as_bytes())?;
        }
        Ok(reader.finish())
    }

    /// Checks the history with [`DEFAULT_MAX_STEPS`].
    pub fn check(&self) -> HistoryVerdict {
        self.check_within(Limits { steps: DEFAULT_MAX_STEPS, go_on: &mut |_| true })
    }

    /// Checks the history within `limits`. [`check_history`] returns a verdict for each key.
    pub fn check_within(&self, limits: Limits<'_>) -> HistoryVerdict {
        if self.operations.is_empty() {
            return HistoryVerdict::Empty;
        }
        let (mut violations, mut unknown) = (Vec::new(), None);
        for subject in check_history(self, limits) {
            match subject.verdict {
                SubjectVerdict::Valid => {}
                SubjectVerdict::Violated(violation) => violations.push(*violation),
                SubjectVerdict::Unknown(reason) => unknown = Some(reason),
            }
        }
        match violations.is_empty() {
            true => unknown.map_or(HistoryVerdict::Valid, HistoryVerdict::Unknown),
            false => HistoryVerdict::Violated(violations),
        }
    }
}

impl fmt::Display for HistoryVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HistoryVerdict::Valid => f.write_str("valid"),
            HistoryVerdict::Empty => f.write_str("unknown: the history has no operations"),
            HistoryVerdict::Unknown(_) => f.write_str("unknown: the search did not finish"),
            HistoryVerdict::Violated(violations) => {
                f.write_str("violated")?;
                violations.iter().try_for_each(|Violation { property, story, .. }| {
                    write!(f, "\n{}: {}", property.name(), story.why)?;
                    story.lines.iter().try_for_each(|line| write!(f, "\n  {line}"))
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE_THEN_READ: &str = r#"
{"process":1,"type":"invoke","f":"write","key":"k","value":"a"}
{"process":1,"type":"ok","f":"write","key":"k"}
{"process":2,"type":"invoke","f":"read","key":"k"}
{"process":2,"type":"ok","f":"read","key":"k","value":"READ"}"#;

    #[test]
    fn only_a_finished_check_without_contradictions_is_valid() {
        let reading = |value| History::parse(&WRITE_THEN_READ.replace("READ", value)).unwrap();
        assert_eq!(reading("a").check(), HistoryVerdict::Valid);
        assert!(matches!(reading("b").check(), HistoryVerdict::Violated(all) if all.len() == 1));
        let stopped = reading("a").check_within(Limits { steps: 100, go_on: &mut |_| false });
        assert_eq!(stopped, HistoryVerdict::Unknown(UnknownReason::Stopped));
        assert_eq!(History::parse("").unwrap().check(), HistoryVerdict::Empty);
    }

    #[test]
    fn a_lease_that_ends_early_is_explained_with_its_last_renewal() {
        let call = |millis, value, end| {
            let rest = format!(r#""f":"lease","key":"l","value":[{value}],"time":{millis}000000"#);
            [r#""invoke""#, end].map(|it| format!(r#"{{"process":1,"type":{it},{rest}}}"#))
        };
        let (renew, ok) = (r#""keep-alive""#, r#""ok""#);
        let lines = [
            call(1000, r#""grant",3000"#, ok),
            call(3000, renew, ok),
            call(5000, renew, ok),
            call(5300, renew, r#""fail","error":"mismatch""#),
        ];
        let verdict = History::parse(&lines.concat().join("\n")).unwrap().check();
        assert!(matches!(&verdict, HistoryVerdict::Violated(all) if all[0].part == [0, 2, 3]));
        assert!(verdict.to_string().contains("After line 5, lease l had to live until 8.000 s"));
    }

    #[test]
    fn a_key_that_vanishes_is_explained_with_the_lease_of_its_last_write() {
        let calls = [
            r#""write","key":"k","value":"a""#,
            r#""lease","key":"l","value":["grant",3000]"#,
            r#""write","key":"k","value":"b","lease":"l""#,
            r#""read","key":"k","value":null"#,
        ];
        let lines = calls.map(|call| {
            ["invoke", "ok"]
                .map(|it| format!(r#"{{"process":1,"type":"{it}","time":0,"f":{call}}}"#))
        });
        let verdict = History::parse(&lines.concat().join("\n")).unwrap().check().to_string();
        assert!(verdict.contains("lease l had to live until 3.000 s"), "{verdict}");
    }

    #[test]
    fn windows_text_is_parsed_and_a_bad_line_is_named() {
        let windows = format!("\u{feff}{}", WRITE_THEN_READ.trim().replace('\n', "\r\n"));
        assert_eq!(History::parse(&windows).unwrap().operations.len(), 2);
        assert_eq!(History::parse(&format!("{windows}\r\n{{")).unwrap_err().line, 5);
    }
}
