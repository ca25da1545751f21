//! Explains a contradiction to readers: a numbered list of operations, in the order of their calls.

use bytes::Bytes;

use super::cells::ALIVE;
use super::history::{Call, Change, Deed, Found, History, Kind, Moment, Operation, Outcome, Step};
use super::judge::{Expiry, Property};
use super::register::{self, Action};
use super::shrink::Item;

/// Explanation of a contradiction: one operation per line, and the reason why they contradict each
/// other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Story {
    pub lines: Vec<String>,
    pub why: String,
}

/// Maximum number of operations shown. Only the last ones are shown if a contradiction could not be
/// shrunk.
const MAX_TOLD: usize = 20;
/// Maximum number of characters shown of a value.
const MAX_SHOWN: usize = 40;

/// Operation as part of a contradiction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Told {
    /// Index in the history. An index after the last operation stands for the end of a lease.
    pub place: usize,
    pub called: u64,
    /// `None` if the response does not matter or came after all the others.
    pub ended: Option<u64>,
}

impl Told {
    /// Returns the operation with its times in the history.
    pub fn whole(history: &History, place: usize) -> Told {
        let operation = &history.operations[place];
        let ended = operation.ended.filter(|_| operation.outcome != Outcome::Unknown);
        Told { place, called: operation.called.line, ended: ended.map(|ended| ended.line) }
    }
}

/// Explains a contradiction. With `names`, each operation is shown with its key.
pub fn tell(
    history: &History,
    expiries: &[Expiry],
    part: &[Told],
    names: bool,
    why: String,
) -> Story {
    let skipped = part.len().saturating_sub(MAX_TOLD);
    let mut lines = Vec::new();
    if skipped > 0 {
        lines.push(format!("({skipped} operations before these are not shown)"));
    }
    let told = &part[skipped..];
    for (at, one) in told.iter().enumerate() {
        let number = skipped + at + 1;
        let when = relation(skipped, &told[..at], one);
        let what = match history.operations.get(one.place) {
            Some(operation) => sentence(history, operation, one.ended.is_some(), names),
            None => expiries
                .get(one.place - history.operations.len())
                .map_or_else(String::new, |expiry| end_of_lease(history, expiry)),
        };
        lines.push(format!("{number}. {when}{what}"));
    }
    Story { lines, why }
}

/// Describes the time of a call relative to the operations shown before it.
fn relation(skipped: usize, before: &[Told], one: &Told) -> String {
    let has_ended = |other: &Told| other.ended.is_some_and(|at| at < one.called);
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

fn sentence(history: &History, operation: &Operation, answered: bool, names: bool) -> String {
    let who = match operation.node {
        Some(node) => format!("process {} (at node {node})", operation.process),
        None => format!("process {}", operation.process),
    };
    let what = deed(history, operation, names);
    let called = moment(operation.called);
    let ended = operation.ended.map_or_else(String::new, moment);
    let rev = operation.outcome.rev().map_or_else(String::new, |rev| format!(" (revision {rev})"));
    let told = match &operation.outcome {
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
            Found::Value(found) => format!("and received {}{rev} {ended}", shown_value(found)),
            Found::Values(found) if !found.is_empty() => {
                let told = listed(found.iter().map(shown_value), ", ");
                format!("and received {told}{rev} {ended}")
            }
            Found::Changes { changes, upto } => {
                format!("and received {} up to revision {upto} {ended}", seen(history, changes))
            }
            _ => format!("and received ok{rev} {ended}"),
        },
    };
    format!("{who} {what} {called} {told}")
}

/// Describes the request of an operation.
fn deed(history: &History, operation: &Operation, names: bool) -> String {
    let key = history.keys[operation.key].to_string();
    let of = |what: &str| if names { format!("{what} {key}") } else { what.to_owned() };
    let to = if names { format!(" to {key}") } else { String::new() };
    let attached =
        operation.lease.map_or_else(String::new, |lease| format!(" with {}", history.keys[lease]));
    match &operation.call {
        Call::Read => of("read"),
        Call::Write(value) => format!("wrote {}{to}{attached}", text(value)),
        Call::Append(more) => format!("appended {}{to}{attached}", text(more)),
        Call::Delete => format!("deleted {}", if names { &key } else { "the key" }),
        Call::Cas { old, new } => {
            let verb = if operation.outcome.is_ok() { "changed" } else { "tried to change" };
            let what = if names { format!(" {key} from") } else { String::new() };
            format!("{verb}{what} {} to {} (cas){attached}", shown_value(old), shown_value(new))
        }
        Call::Txn(steps) => {
            let step = |step: &Step| {
                let key = &history.keys[step.key];
                match &step.deed {
                    Deed::Check(expected) => format!("check {key} for {}", shown_value(expected)),
                    Deed::Read => format!("read {key}"),
                    Deed::Write(value) => format!("write {} to {key}", text(value)),
                    Deed::Append(more) => format!("append {} to {key}", text(more)),
                    Deed::Delete => format!("delete {key}"),
                }
            };
            format!("began a transaction ({})", listed(steps.iter().map(step), "; "))
        }
        Call::Grant(life) => format!("requested {key} with a TTL of {life:?}"),
        Call::KeepAlive => format!("asked to keep {key} alive"),
        Call::Revoke => format!("asked to revoke {key}"),
        Call::Acquire(holder) => format!("requested lock {key} for {}{attached}", text(holder)),
        Call::Release(holder) => format!("asked to release lock {key} of {}", text(holder)),
        Call::Watch { from } => format!("began a {key} from revision {from}"),
    }
}

/// Lists the first items and the number of the others.
fn listed(all: impl Iterator<Item = String>, between: &str) -> String {
    let mut all = all;
    let shown: Vec<String> = all.by_ref().take(MAX_TOLD).collect();
    let more = all.count();
    let rest = if more > 0 { format!("{between}and {more} more") } else { String::new() };
    shown.join(between) + &rest
}

fn seen(history: &History, changes: &[Change]) -> String {
    /// Maximum number of changes shown. Only the last ones are shown if there are more.
    const MAX_SEEN: usize = 6;
    let skipped = changes.len().saturating_sub(MAX_SEEN);
    let change = |it: &Change| {
        format!("{} {} = {}", it.revision, history.keys[it.key], shown_value(&it.value))
    };
    let shown: Vec<String> = changes[skipped..].iter().map(change).collect();
    match (changes.is_empty(), skipped) {
        (true, _) => "nothing".to_owned(),
        (_, 0) => format!("[{}]", shown.join("; ")),
        _ => format!("[{skipped} more; {}]", shown.join("; ")),
    }
}

fn end_of_lease(history: &History, expiry: &Expiry) -> String {
    let Expiry { lease, from, life } = expiry;
    if from.time.is_none() {
        return format!(
            "{} may have ended at any time from line {} on, because timestamps are missing",
            history.keys[*lease], from.line
        );
    }
    format!(
        "{} may have ended from {} on, {life:?} after it was last kept alive",
        history.keys[*lease],
        moment(*from).trim_start_matches("at ")
    )
}

fn moment(moment: Moment) -> String {
    let line = moment.line;
    match moment.time {
        // Readers compare these times, so they have three to nine decimals, without trailing zeros.
        Some(time) => {
            let seconds = format!("{}.{:09}", time / 1_000_000_000, time % 1_000_000_000);
            let keep = seconds.trim_end_matches('0').len().max(seconds.len() - 6);
            format!("at {} s (line {line})", &seconds[..keep])
        }
        None => format!("on line {line}"),
    }
}

fn text(value: &Bytes) -> String {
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
pub fn shown_value(value: &Option<Bytes>) -> String {
    value.as_ref().map_or_else(|| "nothing".to_owned(), text)
}

/// Returns the reason why the operations on one key contradict each other.
pub fn why_not(history: &History, key: usize, property: Property, part: &[Item]) -> String {
    match (property, part) {
        (Property::Durability, _) => {
            "An acknowledged write is missing from a later read and never \
                                      appears again: it is lost."
                .to_owned()
        }
        (Property::Locks, [_, _, ..]) if are_two_holders(history, part) => format!(
            "In every order of these operations, two clients hold the lock {} at the same time.",
            history.keys[key]
        ),
        (_, [only]) => alone(history, key, only),
        _ => "No order of these operations, each taking effect between its call and its response, \
              explains the responses."
            .to_owned(),
    }
}

/// Returns true if at least two clients were told that they hold the lock.
fn are_two_holders(history: &History, part: &[Item]) -> bool {
    let operations = part.iter().filter_map(|item| history.operations.get(item.place));
    let holds = |it: &&Operation| matches!(it.call, Call::Acquire(_)) && it.outcome.is_ok();
    operations.filter(holds).count() >= 2
}

/// Returns the reason why a single operation is a contradiction.
fn alone(history: &History, key: usize, item: &Item) -> String {
    let needed = match (&item.operation.action, &item.operation.returned) {
        (_, Some((_, register::Told::Found(value)))) => value,
        (Action::CompareAndSwap { expected, .. }, Some((_, register::Told::Swapped))) => expected,
        _ => return "No value of the key explains this response.".to_owned(),
    };
    let shown = shown_value(needed);
    let mut writers = history.operations.iter().filter(|it| writes(it, key, needed));
    match writers.next() {
        _ if history.keys[key].kind == Kind::Lease => "The lease was never granted.".to_owned(),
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
                Deed::Write(value) | Deed::Append(value) => {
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
