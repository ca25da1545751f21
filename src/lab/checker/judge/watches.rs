//! Checks watches: a watch receives every change, once and in order, and nothing that never
//! happened.
//!
//! A watch received a list of changes between its first and its last revision. This list is checked
//! by the revisions, without a search for an order:
//!
//! - *order*: revisions do not decrease, no revision occurs twice for one key, and all changes are
//!   in the requested range;
//! - *completeness*: the list contains every change in this range that an acknowledged write made
//!   or that another watch received;
//! - *truth*: each change is the one that its revision made, and a client requested it before the
//!   watch received it;
//! - *agreement*: a client that read or deleted a key at a known revision saw what the last change
//!   up to that revision had left.
//!
//! # Caveats
//! Some changes may be missing from the list unnoticed: an acknowledged write whose response had no
//! revision, a delete that may have found nothing, and one half of an unknown transaction whose
//! other half was received. For appends, only the end of the value is compared. Agreement is
//! checked from the first change of a key that the watch received, in this line or in an earlier
//! one that it continues. A deletion by the end of a lease belongs to no operation.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::attachments::Attachments;
use super::{Property, SubjectVerdict, UnknownReason, Violation};
use crate::explanation::{self, format_value};
use crate::history::{Call, Change, Found, History, KeyKind, Operation, Outcome, TxnAction};

/// Value that a change left under its key.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ResultingValue {
    Is(Option<Bytes>),
    EndsWith(Bytes),
}

/// Value of a key that an operation saw, with the index of the operation.
type ObservedValue = (Option<Bytes>, usize);

/// Everything that a history shows about changes.
pub struct ChangeIndex {
    /// Changes made by acknowledged writes, by revision and key, with the index of the write.
    made: BTreeMap<(u64, usize), (ResultingValue, usize)>,
    /// Changes received by watches, by revision and key, with the index of the first watch.
    seen: BTreeMap<(u64, usize), (Option<Bytes>, usize)>,
    /// Values seen by reads and deletes, by revision and key.
    observed: BTreeMap<(u64, usize), Vec<ObservedValue>>,
    /// Revisions at which watches received a value, by key and value, except those that an
    /// acknowledged write claims.
    unclaimed: BTreeMap<(usize, Bytes), BTreeSet<u64>>,
    /// Operations that may have written a value, by key and value. The value of a delete is `None`.
    writers: BTreeMap<(usize, Option<Bytes>), Vec<usize>>,
    /// Appended values by key, with the operations that appended them.
    appended: BTreeMap<usize, Vec<(Bytes, usize)>>,
    attachments: Attachments,
}

impl ChangeIndex {
    pub fn of(history: &History, attachments: Attachments) -> ChangeIndex {
        let mut known = ChangeIndex {
            made: BTreeMap::new(),
            seen: BTreeMap::new(),
            observed: BTreeMap::new(),
            unclaimed: BTreeMap::new(),
            writers: BTreeMap::new(),
            appended: BTreeMap::new(),
            attachments,
        };
        let is_watch = |it: &Operation| matches!(it.call, Call::Watch { .. });
        if !history.operations.iter().any(is_watch) {
            return known;
        }
        for (index, operation) in history.operations.iter().enumerate() {
            if let Outcome::Ok { found: Found::Changes { changes, .. }, .. } = &operation.outcome {
                for Change { revision, key, value } in changes {
                    let first = (value.clone(), index);
                    known.seen.entry((*revision, *key)).or_insert(first);
                }
            } else if !matches!(operation.outcome, Outcome::Failed | Outcome::Mismatch) {
                known.record_writes(index, operation);
                known.record_reads(index, operation);
            }
        }
        for ((revision, key), (value, _)) in &known.seen {
            if let Some(value) = value
                && !known.made.contains_key(&(*revision, *key))
            {
                let at = (*key, value.clone());
                known.unclaimed.entry(at).or_default().insert(*revision);
            }
        }
        known
    }

    /// Records the changes that an operation made, or may have made.
    fn record_writes(&mut self, index: usize, operation: &Operation) {
        for (key, left, is_sure) in changes(&operation.call, operation.key) {
            match &left {
                ResultingValue::Is(value) => {
                    self.writers.entry((key, value.clone())).or_default().push(index);
                }
                ResultingValue::EndsWith(more) => {
                    self.appended.entry(key).or_default().push((more.clone(), index));
                }
            }
            // The last step of a transaction on a key determines the result.
            if let Some(rev) = operation.outcome.rev() {
                if is_sure {
                    self.made.insert((rev, key), (left, index));
                } else if self.made.get(&(rev, key)).is_some_and(|(_, by)| *by == index) {
                    self.made.remove(&(rev, key));
                }
            }
        }
    }

    /// Records the values that an operation saw.
    fn record_reads(&mut self, index: usize, operation: &Operation) {
        let Outcome::Ok { found, rev: Some(rev) } = &operation.outcome else { return };
        let mut note = |key, value: &Option<Bytes>| {
            let was = self.observed.entry((*rev, key)).or_default();
            if was.iter().all(|(other, _)| other != value) {
                was.push((value.clone(), index));
            }
        };
        match (&operation.call, found) {
            (Call::Read, Found::Value(value)) => note(operation.key, value),
            (Call::Delete, _) => note(operation.key, &None),
            // A transaction that changes something has the revision of its changes, which come
            // after its reads.
            (Call::Txn(steps), Found::Values(values)) if operation.call.only_looks() => {
                let reads = steps.iter().filter(|step| step.deed == TxnAction::Read);
                reads.zip(values).for_each(|(step, value)| note(step.key, value));
            }
            _ => {}
        }
    }

    /// Returns the operations that may have made a change.
    fn may_have_made(&self, change: &Change) -> impl Iterator<Item = usize> {
        let writers = self.writers.get(&(change.key, change.value.clone())).into_iter().flatten();
        let value = change.value.clone().unwrap_or_default();
        let appended = self.appended.get(&change.key).into_iter().flatten();
        let appended = appended.filter(move |(more, _)| value.ends_with(more));
        writers.copied().chain(appended.map(|(_, index)| *index))
    }
}

/// Returns the keys that a call changes, the value it leaves under each, and whether the change is
/// certain.
fn changes(call: &Call, key: usize) -> Vec<(usize, ResultingValue, bool)> {
    let is = |value: &Bytes| ResultingValue::Is(Some(value.clone()));
    match call {
        Call::Write(value) | Call::Acquire(value) | Call::Cas { new: Some(value), .. } => {
            vec![(key, is(value), true)]
        }
        Call::Append(more) => vec![(key, ResultingValue::EndsWith(more.clone()), true)],
        Call::Delete => vec![(key, ResultingValue::Is(None), false)],
        Call::Release(_) => vec![(key, ResultingValue::Is(None), true)],
        Call::Cas { old, new: None } => vec![(key, ResultingValue::Is(None), old.is_some())],
        Call::Txn(steps) => {
            let change = |step: &crate::history::Step| match &step.deed {
                TxnAction::Write(value) => Some((step.key, is(value), true)),
                TxnAction::Append(more) => {
                    Some((step.key, ResultingValue::EndsWith(more.clone()), true))
                }
                TxnAction::Delete => Some((step.key, ResultingValue::Is(None), false)),
                TxnAction::Check(_) | TxnAction::Read => None,
            };
            steps.iter().filter_map(change).collect()
        }
        Call::Read | Call::Grant(_) | Call::KeepAlive | Call::Revoke | Call::Watch { .. } => {
            Vec::new()
        }
    }
}

/// Describes the action behind a change. The name of the key follows.
fn describe_change(change: &Change) -> String {
    match &change.value {
        Some(_) => format!("wrote {} to", format_value(&change.value)),
        None => "deleted".to_owned(),
    }
}

/// Checks the watches of one range.
pub fn check_watches(
    history: &History,
    known: &ChangeIndex,
    indexes: &[usize],
    go_on: &mut dyn FnMut(u64) -> bool,
) -> SubjectVerdict {
    // The last revision of each process, and its last change of each key up to there.
    let mut positions: BTreeMap<u64, (u64, LastChanges<'_>)> = BTreeMap::new();
    for &index in indexes {
        if !go_on(0) {
            return SubjectVerdict::Unknown(UnknownReason::Stopped);
        }
        let operation = &history.operations[index];
        let Outcome::Ok { found: Found::Changes { changes, upto }, .. } = &operation.outcome else {
            continue;
        };
        let Call::Watch { from } = operation.call else { continue };
        let watch = WatchCheck { history, known, index, operation, changes, from, upto: *upto };
        let (reached, last_changes) = positions.entry(operation.process).or_default();
        if std::mem::replace(reached, *upto).checked_add(1) != Some(from) {
            last_changes.clear();
        }
        if let Some((other, why)) = watch.contradiction(last_changes) {
            let mut part: Vec<usize> = other.into_iter().chain([index]).collect();
            part.sort_unstable();
            part.dedup();
            let lines: Vec<_> = part
                .iter()
                .map(|index| explanation::ExplainedOperation::whole(history, *index))
                .collect();
            let story = explanation::explain(history, &[], &lines, true, why);
            let property = Property::Watches;
            return SubjectVerdict::Violated(Box::new(Violation {
                property,
                part,
                story,
                is_reason_specific: true,
            }));
        }
    }
    SubjectVerdict::Valid
}

/// Watch with the changes that it received.
struct WatchCheck<'a> {
    history: &'a History,
    known: &'a ChangeIndex,
    index: usize,
    operation: &'a Operation,
    changes: &'a [Change],
    from: u64,
    upto: u64,
}

/// Other operation in a contradiction, if there is one, and the reason.
type Contradiction = (Option<usize>, String);

type LastChanges<'a> = BTreeMap<usize, &'a Change>;

impl<'a> WatchCheck<'a> {
    fn contradiction(&self, last_changes: &mut LastChanges<'a>) -> Option<Contradiction> {
        self.find_out_of_order()
            .map(|why| (None, why))
            .or_else(|| self.changes.iter().find_map(|change| self.find_false_event(change)))
            .or_else(|| self.find_gap())
            .or_else(|| self.find_disagreement(last_changes))
    }

    fn name(&self, key: usize) -> &str {
        &self.history.keys[key].name
    }

    /// Returns true if the key is in the watched range.
    fn is_watched(&self, key: usize) -> bool {
        let watched = &self.history.keys[self.operation.key];
        match watched.kind {
            KeyKind::Watched { prefix: true } => self.name(key).starts_with(&watched.name),
            _ => self.name(key) == watched.name,
        }
    }

    fn find_out_of_order(&self) -> Option<String> {
        let mut known = BTreeSet::new();
        let mut last = 0;
        for Change { revision, key, .. } in self.changes {
            let name = self.name(*key);
            let asked = (self.from..=self.upto).contains(revision) && self.is_watched(*key);
            if !asked {
                return Some(format!(
                    "The watch received revision {revision} of `{name}`, which is outside its \
                     range of keys or revisions."
                ));
            }
            if *revision < last {
                return Some(format!("The watch received revision {revision} after {last}."));
            }
            if !known.insert((revision, key)) {
                return Some(format!(
                    "The watch received a duplicate of revision {revision} of `{name}`."
                ));
            }
            last = *revision;
        }
        None
    }

    /// Finds a reason why a received change cannot have happened.
    fn find_false_event(&self, change: &Change) -> Option<Contradiction> {
        let Change { revision, key, value } = change;
        let (name, shown) = (self.name(*key), format_value(value));
        let other = |left: &str| {
            format!(
                "Revision {revision} left {left} under `{name}`, but the watch received {shown}."
            )
        };
        if let Some((left, by)) = self.known.made.get(&(*revision, *key)) {
            match left {
                ResultingValue::Is(is) if is != value => {
                    return Some((Some(*by), other(&format_value(is))));
                }
                ResultingValue::EndsWith(more)
                    if !value.as_ref().is_some_and(|it| it.ends_with(more)) =>
                {
                    return Some((Some(*by), other("something else")));
                }
                _ if self.history.operations[*by].called.line > self.ended() => {
                    return Some((Some(*by), self.too_early(change)));
                }
                ResultingValue::Is(_) => return None,
                // Two watches may have received values that begin differently.
                ResultingValue::EndsWith(_) => {}
            }
        }
        if let Some((seen, by)) = self.known.seen.get(&(*revision, *key))
            && seen != value
        {
            return Some((Some(*by), other(&format_value(seen))));
        }
        if self.known.made.contains_key(&(*revision, *key)) {
            return None;
        }
        let all = self.known.made.range((*revision, 0)..=(*revision, usize::MAX));
        let other_writer = all.map(|(_, (_, by))| *by).find(|by| {
            let operation = &self.history.operations[*by];
            !changes(&operation.call, operation.key).iter().any(|(it, ..)| it == key)
        });
        if let Some(by) = other_writer {
            let why = format!("Revision {revision} changed a key other than `{name}`.");
            return Some((Some(by), why));
        }
        let mut early = None;
        let mut could = 0;
        for by in self.known.may_have_made(change) {
            let operation = &self.history.operations[by];
            if operation.outcome.rev().is_some_and(|rev| rev != *revision) {
                continue;
            }
            if operation.called.line > self.ended() {
                early = Some(by);
            } else if operation.outcome.rev().is_some() {
                return None;
            } else {
                could += 1;
            }
        }
        if could > 0 {
            return self.too_often(change, could);
        }
        // The end of a lease deletes keys without an operation.
        if value.is_none()
            && let Some(attachment) = self.known.attachments.before(*key, *revision)
        {
            let why = format!(
                "No client deleted `{name}` at revision {revision} or revoked its lease, and that \
                 lease still had time left."
            );
            return (self.ended() < attachment.earliest_end)
                .then_some((Some(attachment.write), why));
        }
        let why = match early {
            Some(_) => self.too_early(change),
            None => {
                format!("No client {} `{name}` at revision {revision}.", describe_change(change))
            }
        };
        Some((early, why))
    }

    /// Returns the line of the watch's response.
    fn ended(&self) -> u64 {
        self.operation.ended.map_or(u64::MAX, |ended| ended.line)
    }

    fn too_early(&self, change: &Change) -> String {
        format!(
            "The watch received the change before any client {} `{}`.",
            describe_change(change),
            self.name(change.key)
        )
    }

    /// Finds more changes to a value than there are operations that may have made them.
    fn too_often(&self, change: &Change, could: usize) -> Option<Contradiction> {
        let value = change.value.clone()?;
        let seen = self.known.unclaimed.get(&(change.key, value))?.len();
        if seen <= could || self.known.appended.contains_key(&change.key) {
            return None;
        }
        let name = self.name(change.key);
        let why = format!(
            "Watches reported that {seen} revisions left {} under `{name}`, but only {could} of \
             the operations could have written that value.",
            format_value(&change.value)
        );
        Some((None, why))
    }

    /// Finds a change that the watch did not receive.
    fn find_gap(&self) -> Option<Contradiction> {
        if self.from > self.upto {
            return None;
        }
        let range = (self.from, 0)..=(self.upto, usize::MAX);
        let made = self.known.made.range(range.clone()).map(|(at, (_, by))| (*at, *by));
        let seen = self.known.seen.range(range).map(|(at, (_, by))| (*at, *by));
        let has = |revision: u64, key: usize| {
            let first = self.changes.partition_point(|change| change.revision < revision);
            let same = self.changes[first..].iter().take_while(|it| it.revision == revision);
            same.into_iter().any(|change| change.key == key)
        };
        let mut missing =
            made.chain(seen).filter(|((_, key), by)| *by != self.index && self.is_watched(*key));
        let ((revision, key), by) = missing.find(|((revision, key), _)| !has(*revision, *key))?;
        let why = format!(
            "Revision {revision} changed `{}`, but the watch, which covered revisions {} to {}, \
             missed it.",
            self.name(key),
            self.from,
            self.upto
        );
        Some((Some(by), why))
    }

    /// Finds an operation that saw another value of a key than the watch reported.
    fn find_disagreement(&self, last_changes: &mut LastChanges<'a>) -> Option<Contradiction> {
        let mut changes = self.changes.iter().peekable();
        let observed = self.known.observed.range((self.from, 0)..);
        for ((revision, key), values) in observed.take_while(|((at, _), _)| *at <= self.upto) {
            while let Some(change) = changes.next_if(|change| change.revision <= *revision) {
                last_changes.insert(change.key, change);
            }
            let Some(last) = last_changes.get(key) else { continue };
            if let Some((was, by)) = values.iter().find(|(was, _)| *was != last.value) {
                let why = format!(
                    "At revision {revision} `{}` was {}, but the last change that the watch \
                     received up to then, at revision {}, had left {}.",
                    self.name(*key),
                    format_value(was),
                    last.revision,
                    format_value(&last.value),
                );
                return Some((Some(*by), why));
            }
        }
        last_changes.extend(changes.map(|change| (change.key, change)));
        None
    }
}
