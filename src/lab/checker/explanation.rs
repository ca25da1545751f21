//! Explains a contradiction to readers: a numbered list of operations, in the order of their calls.

use bytes::Bytes;

use super::history::{
    Call, Change, Found, History, HistoryPosition, KeyKind, Operation, Outcome, Step, TxnAction,
};
use super::judge::leases::Expiry;
use super::multi_key::ALIVE;
use super::property::Property;
use super::register::{self, Action};
use super::shrink::IndexedOperation;

/// Explanation of a contradiction: one operation per line, and the reason why they contradict each
/// other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The operations, in words.
    pub lines: Vec<String>,
    /// Reason why no store could have answered them like this.
    pub why: String,
    /// Time and client of each line that describes a request, for a timeline.
    #[doc(hidden)]
    pub cited: Vec<CitedStep>,
}

/// Request that a numbered line of an explanation describes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CitedStep {
    pub number: usize,
    /// `None` for a whole message, which names no process.
    pub process: Option<u64>,
    pub called: HistoryPosition,
    pub ended: Option<HistoryPosition>,
}

impl CitedStep {
    pub(crate) fn of(number: usize, operation: &Operation) -> CitedStep {
        let Operation { process, called, ended, .. } = *operation;
        CitedStep { number, process: Some(process), called, ended }
    }
}

/// Maximum number of operations shown. Only the last ones are shown if a contradiction could not be
/// shrunk.
const MAX_LISTED: usize = 20;
/// Maximum number of characters shown of a value.
const MAX_SHOWN: usize = 40;

/// Operation as part of a contradiction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExplainedOperation {
    /// Index in the history. An index after the last operation stands for the end of a lease.
    pub place: usize,
    pub called: u64,
    /// `None` if the response does not matter or came after all the others.
    pub ended: Option<u64>,
}

impl ExplainedOperation {
    /// Returns the operation with its times in the history.
    pub fn whole(history: &History, index: usize) -> ExplainedOperation {
        let operation = &history.operations[index];
        let ended = operation.ended.filter(|_| operation.outcome != Outcome::Unknown);
        ExplainedOperation {
            place: index,
            called: operation.called.line,
            ended: ended.map(|ended| ended.line),
        }
    }
}

/// Explains a contradiction. With `names`, each operation is shown with its key.
pub fn explain(
    history: &History,
    expiries: &[Expiry],
    part: &[ExplainedOperation],
    names: bool,
    why: String,
) -> Explanation {
    let skipped = part.len().saturating_sub(MAX_LISTED);
    let mut lines = Vec::new();
    if skipped > 0 {
        lines.push(format!("({skipped} operations before these are not shown)"));
    }
    let described = &part[skipped..];
    let mut cited = Vec::new();
    for (at, one) in described.iter().enumerate() {
        let number = skipped + at + 1;
        let when = relation(skipped, &described[..at], one);
        let operation = history.operations.get(one.place);
        cited.extend(operation.map(|operation| CitedStep::of(number, operation)));
        let what = match operation {
            Some(operation) => describe_operation(history, operation, one.ended.is_some(), names),
            None => expiries
                .get(one.place - history.operations.len())
                .map_or_else(String::new, |expiry| end_of_lease(history, expiry)),
        };
        lines.push(format!("{number}. {when}{what}"));
    }
    Explanation { lines, why, cited }
}

/// Describes the time of a call relative to the operations shown before it.
fn relation(skipped: usize, before: &[ExplainedOperation], one: &ExplainedOperation) -> String {
    let has_ended = |other: &ExplainedOperation| other.ended.is_some_and(|at| at < one.called);
    let ended: Vec<usize> = (skipped + 1..)
        .zip(before)
        .filter(|(_, other)| has_ended(other))
        .map(|(number, _)| number)
        .collect();
    match (before.len(), ended.len()) {
        (0, _) => String::new(),
        (all, ended) if all == ended => "after that, ".to_owned(),
        (_, 0) => "meanwhile, ".to_owned(),
        _ => format!("after {} had ended, ", ranges(&ended)),
    }
}

/// Formats ascending numbers, with three or more successive ones as a range: `1, 2, 4–7`.
fn ranges(numbers: &[usize]) -> String {
    let runs = numbers.chunk_by(|a, b| a + 1 == *b);
    let shown = runs.map(|run| match run {
        [first, _, .., last] => format!("{first}–{last}"),
        few => few.iter().map(usize::to_string).collect::<Vec<_>>().join(", "),
    });
    shown.collect::<Vec<_>>().join(", ")
}

pub(crate) fn describe_operation(
    history: &History,
    operation: &Operation,
    answered: bool,
    names: bool,
) -> String {
    let who = match operation.node {
        Some(node) => format!("process {} (at node {node})", operation.process),
        None => format!("process {}", operation.process),
    };
    let what = describe_request(history, operation, names);
    let called = describe_position(operation.called);
    let ended = operation.ended.map_or_else(String::new, describe_position);
    let rev = operation.outcome.rev().map_or_else(String::new, |rev| format!(" (revision {rev})"));
    let described = match &operation.outcome {
        Outcome::Unknown => "and never learned the outcome".to_owned(),
        _ if !answered => "and had no response yet".to_owned(),
        Outcome::Mismatch => match operation.call {
            Call::KeepAlive | Call::Revoke => {
                format!("and learned {ended} that the lease was gone")
            }
            _ => format!("and learned {ended} that the value did not match"),
        },
        Outcome::Failed => format!("and learned {ended} that it had failed"),
        Outcome::Ok { found, .. } => match found {
            Found::Value(found) => format!("and received {}{rev} {ended}", format_value(found)),
            Found::Values(found) if !found.is_empty() => {
                let described = listed(found.iter().map(format_value), ", ");
                format!("and received {described}{rev} {ended}")
            }
            Found::Changes { changes, upto } => {
                format!(
                    "and received {} up to revision {upto} {ended}",
                    describe_changes(history, changes)
                )
            }
            _ => format!("and received ok{rev} {ended}"),
        },
    };
    format!("{who} {what} {called} {described}")
}

/// Describes the request of an operation.
fn describe_request(history: &History, operation: &Operation, names: bool) -> String {
    let key = history.keys[operation.key].to_string();
    let of = |what: &str| if names { format!("{what} {key}") } else { what.to_owned() };
    let to = if names { format!(" to {key}") } else { String::new() };
    let attached =
        operation.lease.map_or_else(String::new, |lease| format!(" with {}", history.keys[lease]));
    match &operation.call {
        Call::Read => of("read"),
        Call::Write(value) => format!("wrote {}{to}{attached}", quote(value)),
        Call::Append(more) => format!("appended {}{to}{attached}", quote(more)),
        Call::Delete => format!("deleted {}", if names { &key } else { "the key" }),
        Call::Cas { old, new } => {
            let verb = if operation.outcome.is_ok() { "changed" } else { "tried to change" };
            let what = if names { format!(" {key} from") } else { String::new() };
            format!("{verb}{what} {} to {} (cas){attached}", format_value(old), format_value(new))
        }
        Call::Txn(steps) => {
            let step = |step: &Step| {
                let key = &history.keys[step.key];
                match &step.deed {
                    TxnAction::Check(expected) => {
                        format!("check {key} for {}", format_value(expected))
                    }
                    TxnAction::Read => format!("read {key}"),
                    TxnAction::Write(value) => format!("write {} to {key}", quote(value)),
                    TxnAction::Append(more) => format!("append {} to {key}", quote(more)),
                    TxnAction::Delete => format!("delete {key}"),
                }
            };
            format!("began a transaction ({})", listed(steps.iter().map(step), "; "))
        }
        Call::Grant(ttl) => format!("requested {key} with a TTL of {ttl:?}"),
        Call::KeepAlive => format!("asked to keep {key} alive"),
        Call::Revoke => format!("asked to revoke {key}"),
        Call::Acquire(holder) => format!("requested lock {key} for {}{attached}", quote(holder)),
        Call::Release(holder) => format!("asked to release lock {key} of {}", quote(holder)),
        Call::Watch { from } => format!("began a {key} from revision {from}"),
    }
}

/// Lists the first items and the number of the others.
fn listed(all: impl Iterator<Item = String>, between: &str) -> String {
    let mut all = all;
    let shown: Vec<String> = all.by_ref().take(MAX_LISTED).collect();
    let more = all.count();
    let rest = if more > 0 { format!("{between}and {more} more") } else { String::new() };
    shown.join(between) + &rest
}

fn describe_changes(history: &History, changes: &[Change]) -> String {
    /// Maximum number of changes shown. Only the last ones are shown if there are more.
    const MAX_SEEN: usize = 6;
    let skipped = changes.len().saturating_sub(MAX_SEEN);
    let change = |it: &Change| {
        format!("{} {} = {}", it.revision, history.keys[it.key], format_value(&it.value))
    };
    let shown: Vec<String> = changes[skipped..].iter().map(change).collect();
    match (changes.is_empty(), skipped) {
        (true, _) => "nothing".to_owned(),
        (_, 0) => format!("[{}]", shown.join("; ")),
        _ => format!("[{skipped} more; {}]", shown.join("; ")),
    }
}

fn end_of_lease(history: &History, expiry: &Expiry) -> String {
    let Expiry { lease, from, life: ttl } = expiry;
    if from.time.is_none() {
        return format!(
            "{} may have ended at any time from line {} on, because timestamps are missing",
            history.keys[*lease], from.line
        );
    }
    let is_last_renewal = |it: &Operation| {
        let end = it.called.time.map(|time| u128::from(time) + ttl.as_nanos());
        it.key == *lease && end == from.time.map(u128::from)
    };
    let cause = if history.operations.iter().any(is_last_renewal) {
        format!("{ttl:?} after it was last kept alive")
    } else {
        "because a clock was wrong".to_owned()
    };
    format!(
        "{} may have ended from {} on, {cause}",
        history.keys[*lease],
        describe_position(*from).trim_start_matches("at ")
    )
}

pub(crate) fn describe_position(position: HistoryPosition) -> String {
    let line = position.line;
    match position.time {
        Some(time) => format!("at {} (line {line})", format_time(time)),
        None => format!("on line {line}"),
    }
}

/// Milliseconds are enough, because the numbers of the lines give the exact order.
pub(crate) fn format_time(nanos: u64) -> String {
    format!("{}.{:03} s", nanos / 1_000_000_000, nanos / 1_000_000 % 1_000)
}

pub(crate) fn quote(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    let count = text.chars().count();
    if count <= MAX_SHOWN {
        return format!("`{}`", text.escape_debug());
    }
    // Long values usually differ at their end, because of appends.
    let head: String = text.chars().take(MAX_SHOWN / 2).collect();
    let tail: String = text.chars().skip(count - MAX_SHOWN / 2).collect();
    format!("`{}…{}` ({count} characters)", head.escape_debug(), tail.escape_debug())
}

/// Formats a value for readers.
pub fn format_value(value: &Option<Bytes>) -> String {
    value.as_ref().map_or_else(|| "nothing".to_owned(), |it| quote(it))
}

/// Reason of a contradiction that has no more specific one.
pub const NO_ORDER: &str = "No order of these operations, each taking effect between its call and \
                            its response, explains the responses.";

/// Returns the reason why the operations on one key contradict each other, if there is a
/// more specific one than [`NO_ORDER`].
pub fn violation_reason(
    history: &History,
    key: usize,
    property: Property,
    part: &[IndexedOperation],
) -> Option<String> {
    match (property, part) {
        (Property::Durability, _) => Some(
            "An acknowledged write is missing from a later read and never appears again: it is \
             lost."
                .to_owned(),
        ),
        (Property::Locks, [_, _, ..]) if are_two_holders(history, part) => Some(format!(
            "In every order of these operations, two clients hold the lock {} at the same time.",
            history.keys[key]
        )),
        (_, [only]) => Some(single_operation_reason(history, key, only)),
        _ => None,
    }
}

/// Returns true if at least two clients were told that they hold the lock.
fn are_two_holders(history: &History, part: &[IndexedOperation]) -> bool {
    let operations = part.iter().filter_map(|item| history.operations.get(item.place));
    let holds = |it: &&Operation| matches!(it.call, Call::Acquire(_)) && it.outcome.is_ok();
    // A stale read of the lock's key also needs two holders, but one after the other.
    operations.clone().all(|it| it.call != Call::Read) && operations.filter(holds).count() >= 2
}

/// Returns the reason why a single operation is a contradiction.
fn single_operation_reason(history: &History, key: usize, item: &IndexedOperation) -> String {
    let needed = match (&item.operation.action, &item.operation.returned) {
        (_, Some((_, register::RegisterResponse::Found(value)))) => value,
        (
            Action::CompareAndSwap { expected, .. },
            Some((_, register::RegisterResponse::Swapped)),
        ) => expected,
        _ => return "No value of the key explains this response.".to_owned(),
    };
    let shown = format_value(needed);
    let mut writers = history.operations.iter().filter(|it| writes(it, key, needed));
    match writers.next() {
        _ if history.keys[key].kind == KeyKind::Lease => "The lease was never granted.".to_owned(),
        None => format!("No client ever wrote {shown}."),
        Some(writer) if matches!(writer.outcome, Outcome::Failed | Outcome::Mismatch) => format!(
            "{shown} comes from a {} of process {} (line {}), which was reported as failed.",
            writer.call.name(),
            writer.process,
            writer.called.line,
        ),
        Some(writer) => format!(
            "{shown} comes from a {} of process {} that began on line {}, after this operation \
             had ended.",
            writer.call.name(),
            writer.process,
            writer.called.line,
        ),
    }
}

/// Returns true if the operation tried to give the key this value.
fn writes(operation: &Operation, key: usize, needed: &Option<Bytes>) -> bool {
    let written = match &operation.call {
        Call::Txn(steps) => {
            return steps.iter().any(|step| match &step.deed {
                TxnAction::Write(value) | TxnAction::Append(value) => {
                    step.key == key && Some(value) == needed.as_ref()
                }
                _ => false,
            });
        }
        Call::Write(value) | Call::Append(value) | Call::Acquire(value) => Some(value),
        Call::Cas { new, .. } => new.as_ref(),
        Call::Grant(_) => Some(&ALIVE),
        _ => None,
    };
    operation.key == key && written.is_some() && written == needed.as_ref()
}

#[cfg(test)]
mod tests {
    use super::ranges;

    #[test]
    fn runs_of_numbers_are_written_as_ranges() {
        assert_eq!(ranges(&[]), "");
        assert_eq!(ranges(&[3]), "3");
        assert_eq!(ranges(&[1, 2, 4, 5, 6, 7, 9]), "1, 2, 4–7, 9");
        assert_eq!(ranges(&(2..=14).collect::<Vec<_>>()), "2–14");
    }
}
