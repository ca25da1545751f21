//! A sentence for a violation of which the checker only says that no order explains it.
//!
//! The checker has shrunk the operations until each of them is needed. So the response that
//! arrived last is the one that the others rule out.

use kvraft_checker::evidence::stores_value;
use kvraft_checker::explanation::format_value;
use kvraft_checker::history::{Call, Found, History, Operation, Outcome};
use kvraft_checker::judge::Violation;

/// Returns `None` if the checker's own reason is specific.
pub(super) fn describe(violation: &Violation, history: &History) -> Option<String> {
    if violation.is_reason_specific {
        return None;
    }
    let part = Vec::from_iter(violation.part.iter().map(|index| &history.operations[*index]));
    let answered = part.iter().filter(|operation| operation.outcome != Outcome::Unknown);
    let last = answered.max_by_key(|operation| operation.ended)?;
    let node = last.node.map_or("a node".to_owned(), |node| format!("node {node}"));
    // The name of a lease begins with that word.
    let lease = &history.keys[last.key];
    let key = format!("`{}`", history.keys[last.key]);
    let has_ended = part.iter().any(|other| other.ended < Some(last.called) && ends_lease(other));
    let write = part.iter().rfind(|other| other.key == last.key && stores_value(&other.call));
    let has_lease = write.is_some_and(|write| write.lease.is_some());
    let is_ok = last.outcome.is_ok();
    let what = match (&last.call, value_of(last)) {
        (Call::Read, Some(Some(_))) if has_lease && has_ended => {
            return Some(format!("{node} still had {key} after its lease had ended"));
        }
        (Call::Read, Some(None)) if has_lease && !has_ended => {
            return Some(format!("{node} had lost {key} although its lease was alive"));
        }
        (Call::KeepAlive | Call::Revoke, _) if is_ok && has_ended => {
            return Some(format!("{node} still knew {lease} after it had ended"));
        }
        (_, Some(value)) => format!("returned {} for {key}", format_value(value)),
        (Call::Grant(_) | Call::KeepAlive | Call::Revoke, _) if is_ok => {
            format!("treated {lease} as alive")
        }
        (Call::Grant(_) | Call::KeepAlive | Call::Revoke, _) => {
            format!("treated {lease} as ended")
        }
        (Call::Acquire(_), _) if is_ok => format!("granted the lock {key}"),
        (Call::Acquire(_), _) => format!("treated the lock {key} as taken"),
        (Call::Release(_), _) if is_ok => format!("let a client release the lock {key}"),
        (Call::Release(_), _) => format!("refused to release the lock {key}"),
        (Call::Txn(_), _) => format!("gave a result for a transaction on {key}"),
        (call, _) if is_ok => format!("accepted a {} of {key}", call.name()),
        (call, _) => format!("refused a {} of {key}", call.name()),
    };
    Some(format!("{node} {what}, which the earlier responses rule out"))
}

/// Returns the value that a read has found.
fn value_of(operation: &Operation) -> Option<&Option<bytes::Bytes>> {
    match &operation.outcome {
        Outcome::Ok { found: Found::Value(value), .. } if operation.call == Call::Read => {
            Some(value)
        }
        _ => None,
    }
}

/// True if the response shows that a lease is gone afterwards.
fn ends_lease(operation: &Operation) -> bool {
    matches!(
        (&operation.call, &operation.outcome),
        (Call::Revoke, Outcome::Ok { .. }) | (Call::Revoke | Call::KeepAlive, Outcome::Mismatch)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::summary::reason::sentence;
    use kvraft_checker::{HistoryVerdict, check};

    const GRANT: &str = r#""f":"lease","key":"l","value":["grant",60000]"#;
    const REVOKE: &str = r#""f":"lease","key":"l","value":["revoke"]"#;
    const KEEP_ALIVE: &str = r#""f":"lease","key":"l","value":["keep-alive"]"#;
    const WRITE: &str = r#""f":"write","key":"k","value":"a","lease":"l""#;
    const ACQUIRE: &str = r#""f":"lock","key":"k","value":["acquire","a"]"#;
    const RELEASE: &str = r#""f":"lock","key":"k","value":["release","a"]"#;

    /// All steps succeed one after another. With `is_refused`, the last one gets a mismatch.
    fn last_line(steps: &[&str], is_refused: bool) -> String {
        let mut lines = Vec::new();
        for (number, step) in (1..).zip(steps) {
            let common = format!(r#""process":1,"node":2,"time":{number}000000,{step}"#);
            let is_mismatch = is_refused && number == steps.len();
            let end = if is_mismatch { r#""fail","error":"mismatch""# } else { r#""ok""# };
            lines.push(format!(r#"{{"type":"invoke",{common}}}"#));
            lines.push(format!(r#"{{"type":{end},{common}}}"#));
        }
        let history = History::parse(&lines.join("\n")).unwrap();
        let HistoryVerdict::Violated(all) = check(&lines.join("\n")).unwrap() else {
            panic!("it is valid")
        };
        sentence(&all[0], &history)
    }

    #[test]
    fn a_violation_of_a_lease_or_a_lock_says_what_went_wrong() {
        let found = r#""f":"read","key":"k","value":"a""#;
        let missing = r#""f":"read","key":"k","value":null"#;
        let lines = [
            last_line(&[GRANT, WRITE, REVOKE, found], false),
            last_line(&[GRANT, WRITE, missing], false),
            last_line(&[GRANT, REVOKE, KEEP_ALIVE], false),
            last_line(&[GRANT, KEEP_ALIVE], true),
            last_line(&[ACQUIRE, RELEASE], true),
        ];
        assert_eq!(
            lines,
            [
                "node 2 still had `k` after its lease had ended",
                "node 2 had lost `k` although its lease was alive",
                "node 2 still knew lease l after it had ended",
                "node 2 treated lease l as ended, which the earlier responses rule out",
                "node 2 refused to release the lock `k`, which the earlier responses rule out",
            ]
        );
    }
}
