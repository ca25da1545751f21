//! The short way from the text of a history to one verdict.

use std::fmt;

use crate::evidence::why_without_evidence;
use crate::history::{BadLine, History};
use crate::judge::{Limits, Subject, SubjectVerdict, UnknownReason, Violation};
use crate::store::check_history;

/// Default limit on the search steps for each key: about 640 MB of memory.
pub const DEFAULT_MAX_STEPS: u64 = 10_000_000;

/// Verdict on a whole history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[non_exhaustive]
pub enum HistoryVerdict {
    /// A single copy of the data could have given every response.
    Valid,
    /// Some responses contradict each other.
    Violated(Vec<Violation>),
    /// The search found no violation, but did not finish for some key.
    Unknown(UnknownReason),
    /// The history proves nothing: no operation has succeeded, or all its writes have failed.
    Empty,
}

/// Returns the verdict of `kvctl check` on a history in one of the [supported
/// formats](crate::history). It covers the operations, and the whole requests and responses.
pub fn check(text: &str) -> Result<HistoryVerdict, BadLine> {
    let history = History::parse(text)?;
    let limits = Limits { steps: DEFAULT_MAX_STEPS, go_on: &mut |_| true };
    Ok(combine(&history, check_history(&history, limits).subjects))
}

fn combine(history: &History, subjects: Vec<Subject>) -> HistoryVerdict {
    let mut violations = Vec::new();
    let mut unknown = None;
    for subject in subjects {
        match subject.verdict {
            SubjectVerdict::Valid => {}
            SubjectVerdict::Violated(violation) => violations.push(*violation),
            SubjectVerdict::Unknown(reason) => unknown = Some(reason),
        }
    }
    match unknown {
        _ if !violations.is_empty() => HistoryVerdict::Violated(violations),
        Some(reason) => HistoryVerdict::Unknown(reason),
        None if why_without_evidence(history).is_some() => HistoryVerdict::Empty,
        None => HistoryVerdict::Valid,
    }
}

impl fmt::Display for HistoryVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HistoryVerdict::Valid => f.write_str("valid"),
            HistoryVerdict::Empty => {
                f.write_str("unknown: the history has no operations that prove anything")
            }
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
        let reading = |value| WRITE_THEN_READ.replace("READ", value);
        assert_eq!(check(&reading("a")).unwrap(), HistoryVerdict::Valid);
        assert!(
            matches!(check(&reading("b")).unwrap(), HistoryVerdict::Violated(all) if all.len() == 1)
        );
        let history = History::parse(&reading("a")).unwrap();
        let stopped = check_history(&history, Limits { steps: 100, go_on: &mut |_| false });
        assert_eq!(
            combine(&history, stopped.subjects),
            HistoryVerdict::Unknown(UnknownReason::Stopped)
        );
        assert_eq!(check("").unwrap(), HistoryVerdict::Empty);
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
        let verdict = check(&lines.concat().join("\n")).unwrap();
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
        let verdict = check(&lines.concat().join("\n")).unwrap().to_string();
        assert!(verdict.contains("lease l had to live until 3.000 s"), "{verdict}");
    }

    #[test]
    fn a_history_in_which_everything_failed_proves_nothing() {
        let text = "{:process 0, :type :invoke, :f :read}\n{:process 0, :type :fail, :f :read}";
        assert_eq!(check(text), Ok(HistoryVerdict::Empty));
    }

    #[test]
    fn a_watch_sees_the_end_of_a_lease_only_after_its_time_or_a_revocation() {
        let is_valid = |other: &str, seconds: u64| {
            let calls = [
                r#""lease","key":"l","value":["grant",60000]"#,
                r#""write","key":"k","value":"a","lease":"l","rev":2"#,
                other,
                r#""watch","key":"k","value":{"from":4,"events":[[4,"k",null]],"upto":4}"#,
            ];
            let lines =
                calls.iter().zip([0, 0, 0, seconds * 1_000_000_000]).flat_map(|(call, time)| {
                    ["invoke", "ok"].map(|it| {
                        format!(r#"{{"process":1,"type":"{it}","time":{time},"f":{call}}}"#)
                    })
                });
            check(&Vec::from_iter(lines).join("\n")) == Ok(HistoryVerdict::Valid)
        };
        let renew = r#""lease","key":"l","value":["keep-alive"]"#;
        assert!(!is_valid(renew, 59));
        assert!(is_valid(renew, 60));
        assert!(is_valid(r#""lease","key":"l","value":["revoke"]"#, 1));
        assert!(!is_valid(r#""write","key":"k","value":"detached","rev":3"#, 60));
    }

    #[test]
    fn windows_text_is_parsed_and_a_bad_line_is_named() {
        let windows = format!("\u{feff}{}", WRITE_THEN_READ.trim().replace('\n', "\r\n"));
        assert_eq!(History::parse(&windows).unwrap().operations.len(), 2);
        assert_eq!(History::parse(&format!("{windows}\r\n{{")).unwrap_err().line, 5);
    }
}
