//! Checks one subject: a key, or several keys that change together.
//!
//! Several keys are checked in two stages. First, each key is checked alone, by the search that
//! knows most about single keys ([`register`](crate::register)). This stage leaves out the
//! effects on other keys, and assumes only that the end of a lease may have removed the key. If the
//! whole subject can be explained, so can each key. A contradiction found here is therefore one of
//! the whole subject, and a short one. Only subjects that pass are checked by the search that
//! handles all keys at once ([`multi_key`](crate::multi_key)).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::durability::is_lost;
use super::leases::Expiry;
use super::steps::{multi_key_operation, project_to_key};
use super::{Property, SubjectVerdict, UnknownReason, Violation, fencing_tokens, revisions};
use crate::explanation::{self, ExplainedOperation};
use crate::history::{Call, History, KeyKind, Outcome, TxnAction};
use crate::linearizable::{self, Budget, SearchVerdict};
use crate::multi_key::{self, CellStep};
use crate::register::{Action, RegisterResponse};
use crate::shrink::{IndexedOperation, Shrinkable, shrink};

/// Returns the subjects of a history: the keys of each, and the operations on them.
pub fn subjects(history: &History) -> Vec<(Vec<usize>, Vec<usize>)> {
    let mut parents: Vec<usize> = (0..history.keys.len()).collect();
    for operation in &history.operations {
        for key in touched(operation) {
            let (a, b) = (root(&mut parents, operation.key), root(&mut parents, key));
            // The smaller index becomes the root, so that subjects are in the order of their first
            // keys.
            parents[a.max(b)] = a.min(b);
        }
    }
    let mut subjects: Vec<(Vec<usize>, Vec<usize>)> = vec![Default::default(); parents.len()];
    for key in 0..parents.len() {
        subjects[root(&mut parents, key)].0.push(key);
    }
    for (index, operation) in history.operations.iter().enumerate() {
        subjects[root(&mut parents, operation.key)].1.push(index);
    }
    // A key that occurs only in the changes of a watch has no operations. It is checked with the
    // watch.
    subjects.retain(|(keys, indexes)| !keys.is_empty() && !indexes.is_empty());
    subjects
}

/// Returns the other keys that an operation concerns.
fn touched(operation: &crate::history::Operation) -> impl Iterator<Item = usize> {
    // A failed operation did nothing, and one that ended in a mismatch only compared values.
    let (counts, compared_only) = match operation.outcome {
        Outcome::Failed => (false, false),
        Outcome::Mismatch => (true, true),
        _ => (true, false),
    };
    let steps = match &operation.call {
        Call::Txn(steps) if counts => steps.iter(),
        _ => [].iter(),
    };
    let is_meant = move |step: &&crate::history::Step| {
        !compared_only || matches!(step.deed, TxnAction::Check(_))
    };
    let lease = operation.lease.filter(|_| counts && !compared_only);
    steps.filter(is_meant).map(|step| step.key).chain(lease)
}

fn root(parents: &mut [usize], mut key: usize) -> usize {
    while parents[key] != key {
        parents[key] = parents[parents[key]];
        key = parents[key];
    }
    key
}

/// Values with which each key was attached to each lease, by key and lease. `None` if the values
/// are unknown because of an append.
type Attached = BTreeMap<(usize, usize), Option<BTreeSet<Bytes>>>;

fn attached(items: &[IndexedOperation<Vec<CellStep>>]) -> Attached {
    let mut attached = Attached::new();
    for step in items.iter().flat_map(|item| &item.operation.action) {
        match step {
            CellStep::Set { cell, value: Some(value), lease: Some(lease) } => {
                let values = attached.entry((*cell, *lease)).or_insert_with(|| Some([].into()));
                values.iter_mut().for_each(|values| {
                    values.insert(value.clone());
                });
            }
            CellStep::Append { cell, lease: Some(lease), .. } => {
                attached.insert((*cell, *lease), None);
            }
            _ => {}
        }
    }
    attached
}

/// Groups the operations by the keys that they may have read or changed.
fn by_key<'i>(
    items: &'i [IndexedOperation<Vec<CellStep>>],
    attached: &Attached,
) -> BTreeMap<usize, Vec<&'i IndexedOperation<Vec<CellStep>>>> {
    let mut ends: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    attached.keys().for_each(|(key, lease)| ends.entry(*lease).or_default().push(*key));
    let mut by_key: BTreeMap<usize, Vec<&IndexedOperation<Vec<CellStep>>>> = BTreeMap::new();
    for item in items {
        let mut keys = BTreeSet::new();
        for step in &item.operation.action {
            match step {
                CellStep::Look { cell, .. }
                | CellStep::Set { cell, .. }
                | CellStep::Append { cell, .. } => {
                    keys.insert(*cell);
                }
                CellStep::End { lease } => {
                    keys.insert(*lease);
                    keys.extend(ends.get(lease).into_iter().flatten());
                }
            }
        }
        keys.into_iter().for_each(|key| by_key.entry(key).or_default().push(item));
    }
    by_key
}

/// Returns the operations on one key, or `None` if they cannot be described without the other keys.
fn single_key_items(
    key: usize,
    items: &[&IndexedOperation<Vec<CellStep>>],
    attached: &Attached,
) -> Option<Vec<IndexedOperation>> {
    let mut of_one = Vec::new();
    for item in items {
        if let Some(operation) = project_to_key(key, &item.operation).ok()? {
            of_one.push(IndexedOperation { place: item.place, operation });
        }
        for step in &item.operation.action {
            let CellStep::End { lease } = step else { continue };
            let Some(values) = attached.get(&(key, *lease)) else { continue };
            // The end of the lease may have removed any value attached to it, and no client learns
            // of that.
            let called = item.operation.called;
            of_one.extend(values.as_ref()?.iter().map(|value| {
                let expected = Some(value.clone());
                let action = Action::CompareAndSwap { expected, value: None };
                let (returned, witness) = (None, None);
                let operation = linearizable::Operation { called, returned, action, witness };
                IndexedOperation { place: item.place, operation }
            }));
        }
    }
    Some(of_one)
}

/// Maximum number of search steps for one key of several. A key that is hard to check alone may be
/// easy together with the others.
const MAX_SINGLE_KEY_STEPS: u64 = 200_000;

/// Input for the check of a subject.
pub struct SubjectChecker<'a> {
    pub history: &'a History,
    pub keys: &'a [usize],
    pub indexes: &'a [usize],
    pub expiries: &'a [Expiry],
    /// True if a contradiction is to be shrunk.
    pub should_shrink: bool,
}

impl SubjectChecker<'_> {
    pub fn run(&self, steps: u64, go_on: &mut dyn FnMut(u64) -> bool) -> SubjectVerdict {
        let about = self.operations_by_key();
        let data =
            || about.iter().filter(|(key, _)| self.history.keys[**key].kind == KeyKind::Data);
        let whole = |part: Vec<usize>| -> Vec<ExplainedOperation> {
            part.into_iter().map(|it| ExplainedOperation::whole(self.history, it)).collect()
        };
        for (key, indexes) in data() {
            if let Some((part, why)) = revisions::contradiction(self.history, *key, indexes) {
                return self.violated(Property::Revisions, &whole(part), Some(why.to_owned()));
            }
        }
        let verdict = self.search(steps, go_on);
        if matches!(verdict, SubjectVerdict::Violated(_)) {
            return verdict;
        }
        // Tokens are checked last, because two simultaneous holders of a lock are a clearer
        // violation.
        let mut tokens = data().filter_map(|(key, indexes)| {
            fencing_tokens::contradiction(self.history, *key, indexes)
        });
        match tokens.next() {
            Some((part, why)) => self.violated(Property::Locks, &whole(part), Some(why)),
            None => verdict,
        }
    }

    fn search(&self, steps: u64, go_on: &mut dyn FnMut(u64) -> bool) -> SubjectVerdict {
        let items = self.items();
        let attached = attached(&items);
        let mut undecided = false;
        let mut entangled = self.keys.len() > 1 || items.iter().any(is_multi_key_mismatch);
        // If all keys are checked together in the end, checking each alone is only a shortcut.
        let steps_alone = if entangled { steps.min(MAX_SINGLE_KEY_STEPS) } else { steps };
        for (key, items) in by_key(&items, &attached) {
            if !go_on(0) {
                return SubjectVerdict::Unknown(UnknownReason::Stopped);
            }
            let Some(items) = single_key_items(key, &items, &attached) else {
                entangled = true;
                continue;
            };
            match check(&items, steps_alone, go_on) {
                SearchVerdict::Linearizable => {}
                SearchVerdict::Undecided => undecided = true,
                SearchVerdict::Violated { .. } => {
                    return self.single_key_violation(key, items, go_on);
                }
            }
        }
        if !entangled {
            return if undecided {
                SubjectVerdict::Unknown(UnknownReason::Steps)
            } else {
                SubjectVerdict::Valid
            };
        }
        match check(&items, steps, go_on) {
            SearchVerdict::Linearizable => SubjectVerdict::Valid,
            SearchVerdict::Undecided => SubjectVerdict::Unknown(UnknownReason::Steps),
            SearchVerdict::Violated { .. } => {
                let part = if self.should_shrink { shrink(items, go_on) } else { items };
                self.violated(self.property(&part), &explained_operations(&part), None)
            }
        }
    }

    /// Returns the operations on each key.
    fn operations_by_key(&self) -> BTreeMap<usize, Vec<usize>> {
        let mut about: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for index in self.indexes {
            let operation = &self.history.operations[*index];
            let mut keys: Vec<usize> = touched(operation).chain([operation.key]).collect();
            keys.sort_unstable();
            keys.dedup();
            keys.into_iter().for_each(|key| about.entry(key).or_default().push(*index));
        }
        about
    }

    /// Returns all operations and the ends of the leases, whose indexes follow those of the
    /// history.
    fn items(&self) -> Vec<IndexedOperation<Vec<CellStep>>> {
        let operation = |index: usize| Some((index, multi_key_operation(self.history, index)?));
        let done = self.indexes.iter().filter_map(|index| operation(*index));
        let after = self.history.operations.len();
        let ends = self.expiries.iter().enumerate();
        let ends = ends.filter(|(_, expiry)| self.keys.binary_search(&expiry.lease).is_ok());
        let ends = ends.map(|(number, expiry)| (after + number, expiry.operation()));
        let mut items: Vec<IndexedOperation<_>> = done
            .chain(ends)
            .map(|(index, operation)| IndexedOperation { place: index, operation })
            .collect();
        items.sort_by_key(|item| item.operation.called);
        items
    }

    fn single_key_violation(
        &self,
        key: usize,
        items: Vec<IndexedOperation>,
        go_on: &mut dyn FnMut(u64) -> bool,
    ) -> SubjectVerdict {
        let mut part =
            if self.should_shrink { shrink(items.clone(), go_on) } else { items.clone() };
        part.extend(self.vanished_write(&items, &part).cloned());
        part.sort_by_key(|item| item.operation.called);
        let mut property = self.property(&part);
        if property == Property::Linearizability && is_lost(self.history, key, self.indexes, &part)
        {
            property = Property::Durability;
        }
        let why = explanation::violation_reason(self.history, key, property, &part);
        self.violated(property, &explained_operations(&part), why)
    }

    /// Returns the last write before the final operation of `part`, if that found no key and the
    /// write had a lease. Shrinking may keep an older write instead, which hides that lease.
    fn vanished_write<'i>(
        &self,
        items: &'i [IndexedOperation],
        part: &[IndexedOperation],
    ) -> Option<&'i IndexedOperation> {
        let last = &part.last()?.operation;
        let found_nothing = matches!(
            (&last.action, &last.returned.as_ref()?.1),
            (_, RegisterResponse::Found(None))
                | (Action::CompareAndSwap { expected: None, .. }, RegisterResponse::Swapped)
        );
        let write = items.iter().rfind(|item| match item.operation.returned {
            Some((at, RegisterResponse::Done | RegisterResponse::Swapped)) => at < last.called,
            _ => false,
        })?;
        let has_lease = self.history.operations[write.place].lease.is_some();
        (found_nothing && has_lease && part.iter().all(|it| it.place != write.place))
            .then_some(write)
    }

    /// Returns the property that a contradiction violates.
    fn property<A: Shrinkable>(&self, part: &[IndexedOperation<A>]) -> Property {
        let mut property = Property::Linearizability;
        for item in part {
            let operation = self.history.operations.get(item.place);
            let about = match operation.map(|it| (&it.call, it.lease)) {
                Some((Call::Acquire(_) | Call::Release(_), _)) => Property::Locks,
                None
                | Some((Call::Grant(_) | Call::KeepAlive | Call::Revoke, _) | (_, Some(_))) => {
                    Property::Leases
                }
                Some((Call::Txn(_), _)) => Property::Transactions,
                Some(_) => Property::Linearizability,
            };
            property = property.max(about);
        }
        property
    }

    /// Adds the grant and the last renewal of each lease in `part`. The search does not need them,
    /// because it knows when the lease may end. A reader does.
    fn with_lease_lifetimes(
        &self,
        property: Property,
        part: &[ExplainedOperation],
    ) -> Vec<ExplainedOperation> {
        let (operations, mut all) = (&self.history.operations, part.to_vec());
        if property == Property::Revisions {
            return all;
        }
        let shown = part.iter().filter_map(|it| operations.get(it.place));
        let keys: BTreeSet<usize> =
            shown.flat_map(|it| it.lease.into_iter().chain([it.key])).collect();
        let end = part.iter().map(|it| it.ended.unwrap_or(it.called)).max().unwrap_or(0);
        let end_time = part.iter().filter_map(|it| operations.get(it.place)?.ended?.time).max();
        for expiry in self.expiries.iter().filter(|it| keys.contains(&it.lease)) {
            let extensions = self.indexes.iter().copied().filter(|at| {
                let operation = &operations[*at];
                let extends = matches!(operation.call, Call::Grant(_) | Call::KeepAlive);
                extends && operation.key == expiry.lease && operation.outcome.is_ok()
            });
            let (before, after): (Vec<_>, Vec<_>) =
                extensions.partition(|at| operations[*at].called.line <= end);
            // If the last renewal does not reach far enough, a later one proves that it lived on.
            let life = u64::try_from(expiry.life.as_nanos()).unwrap_or(u64::MAX);
            let until = before.last().and_then(|at| operations[*at].called.time);
            let is_short = until.map(|time| time.saturating_add(life)) <= end_time;
            for at in [before.first(), before.last(), after.first().filter(|_| is_short)] {
                let missing = at.filter(|at| all.iter().all(|it| it.place != **at));
                all.extend(missing.map(|at| ExplainedOperation::whole(self.history, *at)));
            }
        }
        if all.len() > part.len() {
            all.sort_by_key(|it| it.called);
        }
        all
    }

    /// Returns and describes the first lease in `part` whose renewal there covers all of `part`.
    fn lease_promise(&self, part: &[ExplainedOperation]) -> Option<(usize, String)> {
        let operations = &self.history.operations;
        let shown = || part.iter().filter_map(|it| operations.get(it.place));
        let end = shown().filter_map(|it| it.ended).max()?;
        self.expiries.iter().find_map(|Expiry { lease, life, .. }| {
            let renewed = shown().rfind(|it| it.key == *lease && it.outcome.is_ok())?.called;
            let until = Duration::from_nanos(renewed.time?).saturating_add(*life);
            let is_revoked = self.indexes.iter().map(|at| &operations[*at]).any(|it| {
                let may_revoke = it.call == Call::Revoke
                    && !matches!(it.outcome, Outcome::Failed | Outcome::Mismatch);
                may_revoke && it.key == *lease && it.called < end
            });
            (!is_revoked && until > Duration::from_nanos(end.time?)).then(|| {
                let promise = format!(
                    " After line {}, {} had to live until {:.3} s, and no client had revoked it.",
                    renewed.line,
                    self.history.keys[*lease],
                    until.as_secs_f64()
                );
                (*lease, promise)
            })
        })
    }

    /// Returns `part` from the grant of `lease` on, without the steps of other leases. Shrinking
    /// keeps many earlier leases of a key, which bury the one that ended early.
    fn during(&self, lease: usize, part: &[ExplainedOperation]) -> Vec<ExplainedOperation> {
        let all = part.iter().filter_map(|it| Some((*it, self.history.operations.get(it.place)?)));
        let is_of_lease =
            |call: &Call| matches!(call, Call::Grant(_) | Call::KeepAlive | Call::Revoke);
        let later = all.skip_while(|(_, it)| it.key != lease);
        later.filter(|(_, it)| it.key == lease || !is_of_lease(&it.call)).map(|it| it.0).collect()
    }

    fn violated(
        &self,
        property: Property,
        part: &[ExplainedOperation],
        why: Option<String>,
    ) -> SubjectVerdict {
        let is_reason_specific = why.is_some();
        let why = why.unwrap_or_else(|| explanation::NO_ORDER.to_owned());
        let names = self.keys.len() > 1;
        let part = &self.with_lease_lifetimes(property, part);
        let (lease, promise) = self.lease_promise(part).unzip();
        let why = why + &promise.unwrap_or_default();
        let is_long = matches!(property, Property::Leases | Property::Locks) && part.len() > 10;
        let shown = lease.filter(|_| is_long).map_or(part.clone(), |it| self.during(it, part));
        let mut story = explanation::explain(self.history, self.expiries, &shown, names, why);
        if let more @ 1.. = part.len() - shown.len() {
            story.lines.insert(
                0,
                format!("({more} steps before this lease, or of others, are not shown)"),
            );
        }
        let count = self.history.operations.len();
        let mut part: Vec<usize> = part.iter().map(|explained| explained.place).collect();
        part.retain(|index| *index < count);
        part.dedup();
        SubjectVerdict::Violated(Box::new(Violation { property, part, story, is_reason_specific }))
    }
}

/// Returns true if an operation expected several values and one of them was not present. For each
/// key alone, such a response proves nothing.
fn is_multi_key_mismatch(item: &IndexedOperation<Vec<CellStep>>) -> bool {
    let is_mismatch =
        matches!(item.operation.returned, Some((_, multi_key::MultiKeyResponse::Mismatch)));
    is_mismatch && item.operation.action.len() > 1
}

/// Converts a contradiction for the explanation.
fn explained_operations<A: Shrinkable>(part: &[IndexedOperation<A>]) -> Vec<ExplainedOperation> {
    let explained = |item: &IndexedOperation<A>| {
        let ended = item.operation.returned.as_ref().map(|(at, _)| *at);
        ExplainedOperation { place: item.place, called: item.operation.called, ended }
    };
    let mut explained: Vec<ExplainedOperation> = part.iter().map(explained).collect();
    // The end of a lease is shown once, however many keys it may have removed.
    explained.dedup_by_key(|explained| explained.place);
    explained
}

fn check<A: Shrinkable>(
    items: &[IndexedOperation<A>],
    steps: u64,
    go_on: &mut dyn FnMut(u64) -> bool,
) -> SearchVerdict {
    if !go_on(steps) {
        return SearchVerdict::Undecided;
    }
    let operations: Vec<_> = items.iter().map(|item| item.operation.clone()).collect();
    A::check(&operations, &mut Budget { steps, go_on })
}
