//! Values at the end of a run that differ from those without faults.
//!
//! Times and random ids differ between any two runs. So a key counts only if two runs without
//! faults agree on it. Keys with a lease are left out, because any client may hold them in the end.

use std::collections::{BTreeMap, BTreeSet};

use super::end_objects::EndObjects;
use super::{Finding, FindingKind};
use crate::search::record::{Change, RunRecord};

pub struct EndState(State);

enum State {
    Keys(EndKeys),
    Objects(EndObjects),
}

impl EndState {
    pub fn of(run: &RunRecord) -> EndState {
        EndState(match run.kubernetes {
            Some(_) => State::Objects(EndObjects::of(run)),
            None => State::Keys(EndKeys::of(run)),
        })
    }

    /// Forgets what ends differently in another run without faults.
    pub fn keep_common(&mut self, control: &RunRecord) {
        match &mut self.0 {
            State::Keys(keys) => keys.keep_common(control),
            State::Objects(objects) => objects.keep_common(control),
        }
    }

    /// Returns a finding if `run` ends otherwise.
    pub fn compare(&self, run: &RunRecord) -> Option<Finding> {
        let text = match &self.0 {
            State::Keys(keys) => keys.difference(run),
            State::Objects(objects) => objects.difference(run),
        }?;
        let micros = run.ended_micros();
        Some(Finding { kind: FindingKind::EndStateDiffers, text, suspicious: true, micros })
    }
}

/// Hash of each key's last value, or `None` if the key was deleted.
struct EndKeys(BTreeMap<String, Option<u64>>);

impl EndKeys {
    fn of(run: &RunRecord) -> EndKeys {
        let mut values = BTreeMap::new();
        let mut leased = BTreeSet::new();
        for change in run.changes.iter().chain(&run.late_changes).filter(|_| !run.lacks_changes) {
            let Change { key, value_hash, is_delete, .. } = change;
            values.insert(key.clone(), (!is_delete).then_some(*value_hash));
            leased.extend((change.lease != 0).then_some(key));
        }
        values.retain(|key, _| !leased.contains(key));
        EndKeys(values)
    }

    fn keep_common(&mut self, control: &RunRecord) {
        let other = EndKeys::of(control);
        self.0.retain(|key, value| other.0.get(key) == Some(value));
    }

    /// Describes the keys that end with other values in `run`. A key that it never wrote does not
    /// count, because a program that works for a fixed time gets less far under faults.
    fn difference(&self, run: &RunRecord) -> Option<String> {
        let actual = EndKeys::of(run);
        let differs = |(key, value): &(&String, &Option<u64>)| {
            actual.0.get(*key).is_some_and(|it| it != *value)
        };
        let mut different = self.0.iter().filter(differs);
        let (key, _) = different.next()?;
        let others = match different.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Some(format!("`{key}`{others} ended otherwise than in the runs without faults"))
    }
}
