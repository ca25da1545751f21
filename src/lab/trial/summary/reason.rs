//! A violation in one sentence.

use std::cmp::Reverse;
use std::time::Duration;

use super::contradiction;
use crate::properties::FoundViolation;
use kvraft_checker::evidence::stores_value;
use kvraft_checker::history::{Call, Found, History, Operation, Outcome, TxnAction};
use kvraft_checker::judge::{Property, Violation};

/// Number of operations up to which a contradiction has been shrunk to what matters.
const MAX_OPERATIONS: usize = 5;
/// Number of operations below which a shorter story is no clearer: two writes and a read.
const SHORT_STORY: usize = 3;

/// Response that ignores a change, although that was known before its request began.
struct MissedChange {
    symptom: Symptom,
    node: Option<u64>,
    /// Time from the response that showed the change to the request.
    age: Duration,
}

/// Causes come before their effects: a lost write also makes later reads look stale.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Symptom {
    LostWrite,
    LostRevision(u64),
    ReplacedValue,
    MissingKey,
}

impl MissedChange {
    fn of(violation: &Violation, history: &History) -> Option<MissedChange> {
        let part = Vec::from_iter(violation.part.iter().map(|index| &history.operations[*index]));
        match (violation.property, &part[..]) {
            (Property::Revisions, [first, second]) => reused_revision(first, second),
            (Property::Revisions | Property::Watches, _) => None,
            (property, [earlier @ .., read]) if part.len() <= MAX_OPERATIONS => {
                outdated_read(property, earlier, read, history)
            }
            _ => None,
        }
    }

    fn between(change: &Operation, request: &Operation, symptom: Symptom) -> Option<MissedChange> {
        let age = request.called.time?.checked_sub(change.ended?.time?)?;
        Some(MissedChange { symptom, node: request.node, age: Duration::from_nanos(age) })
    }
}

/// Puts first what a reader understands fastest. Known bugs come last.
pub(super) fn sort_clearest_first(violations: &mut [FoundViolation<'_>], history: &History) {
    violations.sort_by_cached_key(|FoundViolation { violation, known_bug, .. }| {
        let missed = MissedChange::of(violation, history);
        (
            known_bug.map(|bug| bug.accepted),
            missed.is_none(),
            missed.as_ref().map(|it| (it.symptom, violation.property)),
            violation.story.lines.len().max(SHORT_STORY),
            missed.map(|it| Reverse(it.age)),
            violation.story.why.len(),
        )
    });
}

/// Returns one sentence on the violation that a reader understands fastest.
pub fn clearest_reason(
    mut violations: Vec<FoundViolation<'_>>,
    history: &History,
) -> Option<String> {
    sort_clearest_first(&mut violations, history);
    violations.first().map(|it| sentence(it.violation, history))
}

/// Returns the usual name for this kind of violation, if it has one.
pub(crate) fn common_name(violation: &Violation, history: &History) -> Option<&'static str> {
    Some(match MissedChange::of(violation, history)?.symptom {
        Symptom::LostWrite | Symptom::LostRevision(_) => "lost write",
        Symptom::ReplacedValue | Symptom::MissingKey => "stale read",
    })
}

pub(super) fn sentence(violation: &Violation, history: &History) -> String {
    let Some(MissedChange { symptom, node, age }) = MissedChange::of(violation, history) else {
        return contradiction::describe(violation, history)
            .unwrap_or_else(|| as_clause(&violation.story.why));
    };
    let node = node.map_or("a node".to_owned(), |node| format!("node {node}"));
    let what = match symptom {
        Symptom::LostWrite => "had lost a write that was acknowledged",
        Symptom::LostRevision(lost) => &format!("had lost revision {lost}, which was acknowledged"),
        Symptom::ReplacedValue => "returned a value that had been replaced",
        Symptom::MissingKey => "did not find a key that had been written",
    };
    let age = match age.as_millis() {
        0 => format!("{} µs", age.as_micros()),
        millis @ 1..1_000 => format!("{millis} ms"),
        _ => format!("{:.1} s", age.as_secs_f64()),
    };
    format!("{node} {what} {age} earlier")
}

/// Returns the first sentence of the checker's explanation, as it continues after a colon.
fn as_clause(why: &str) -> String {
    let joined = why.replace(". But ", ", but ");
    let mut first = joined.split(". ").next().unwrap_or_default().trim_end_matches('.').chars();
    first.next().into_iter().flat_map(char::to_lowercase).chain(first).collect()
}

fn reused_revision(first: &Operation, second: &Operation) -> Option<MissedChange> {
    let revision = first.outcome.rev()?;
    if !stores_value(&second.call) || second.outcome.rev()? > revision {
        return None;
    }
    MissedChange::between(first, second, Symptom::LostRevision(revision))
}

fn outdated_read(
    property: Property,
    earlier: &[&Operation],
    read: &Operation,
    history: &History,
) -> Option<MissedChange> {
    let Outcome::Ok { found: Found::Value(found), .. } = &read.outcome else { return None };
    let found = found.as_deref();
    // A key with a lease may also be missing because that has ended.
    if found.is_none() && earlier.iter().any(|it| it.lease.is_some()) {
        return None;
    }
    let mut known = earlier.iter().filter(|it| it.ended < Some(read.called));
    let change = known.rfind(|it| leaves(it, read.key, found) == Some(false))?;
    // A value that the key never had is wrong in another way.
    let mut before = history.operations.iter().take_while(|it| it.called < change.called);
    if found.is_some() && !before.any(|it| leaves(it, read.key, found) == Some(true)) {
        return None;
    }
    let symptom = match (property, found) {
        (Property::Durability, _) => Symptom::LostWrite,
        (_, Some(_)) => Symptom::ReplacedValue,
        (_, None) => Symptom::MissingKey,
    };
    MissedChange::between(change, read, symptom)
}

/// Tells whether the key had this value right after the operation, if that shows its value.
fn leaves(operation: &Operation, key: usize, value: Option<&[u8]>) -> Option<bool> {
    let Outcome::Ok { found, .. } = &operation.outcome else { return None };
    let ends_with = |piece: &[u8]| value.is_some_and(|value| value.ends_with(piece));
    match (&operation.call, found) {
        (Call::Txn(steps), _) => {
            steps.iter().rev().filter(|it| it.key == key).find_map(|step| match &step.deed {
                TxnAction::Write(written) => Some(value == Some(written)),
                TxnAction::Append(piece) => Some(ends_with(piece)),
                TxnAction::Delete => Some(value.is_none()),
                TxnAction::Read | TxnAction::Check(_) => None,
            })
        }
        _ if operation.key != key => None,
        (Call::Cas { new: left, .. }, _) | (_, Found::Value(left)) => {
            Some(value == left.as_deref())
        }
        (Call::Write(written) | Call::Acquire(written), _) => Some(value == Some(written)),
        (Call::Append(piece), _) => Some(ends_with(piece)),
        (Call::Delete | Call::Release(_), _) => Some(value.is_none()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_checker::{HistoryVerdict, check};

    /// Each step has a function, a value and a revision. They follow each other after 1.3 s.
    fn reason(steps: &[(&str, &str, u64)]) -> String {
        let mut lines = Vec::new();
        for (number, (f, value, rev)) in (1_u64..).zip(steps) {
            let time = number * 1_300_000_000;
            let common = format!(r#""process":1,"node":2,"f":"{f}","key":"k","time":{time}"#);
            lines.push(format!(r#"{{"type":"invoke",{common},"value":{value}}}"#));
            lines.push(format!(r#"{{"type":"ok",{common},"value":{value},"rev":{rev}}}"#));
        }
        let history = History::parse(&lines.join("\n")).unwrap();
        let HistoryVerdict::Violated(all) = check(&lines.join("\n")).unwrap() else {
            panic!("it is valid")
        };
        sentence(&all[0], &history)
    }

    #[test]
    fn the_next_revision_tells_a_stale_read_from_a_lost_write() {
        let with_next = |rev| {
            reason(&[("write", "1", 2), ("write", "2", 3), ("read", "1", 2), ("write", "3", rev)])
        };
        assert_eq!(with_next(4), "node 2 returned a value that had been replaced 1.3 s earlier");
        assert_eq!(
            with_next(3),
            "node 2 had lost revision 3, which was acknowledged 2.6 s earlier"
        );
        let at_the_end = reason(&[("write", "1", 2), ("write", "2", 3), ("read", "1", 2)]);
        assert_eq!(at_the_end, "node 2 had lost a write that was acknowledged 1.3 s earlier");
    }

    #[test]
    fn a_missing_key_and_an_invented_value_are_not_called_replaced() {
        let reading = |value| reason(&[("write", "1", 2), ("read", value, 1), ("write", "2", 3)]);
        assert_eq!(
            reading("null"),
            "node 2 did not find a key that had been written 1.3 s earlier"
        );
        assert_eq!(reading("7"), "no client ever wrote `7`");
    }
}
