//! Values at the end of a run that differ from those without faults.
//!
//! Times and random ids differ between any two runs. So a key counts only if two runs without
//! faults agree on it. Keys with a lease are left out, because any client may hold them in the end.

use std::collections::{BTreeMap, BTreeSet};

use super::super::record::{Change, RunRecord};
use super::Finding;

/// Hash of each key's last value, or `None` if the key was deleted.
pub struct EndState(BTreeMap<String, Option<u64>>);

impl EndState {
    pub fn of(run: &RunRecord) -> EndState {
        let mut values = BTreeMap::new();
        let mut leased = BTreeSet::new();
        for change in run.changes.iter().filter(|_| !run.lacks_changes) {
            let Change { key, value_hash, is_delete, .. } = change;
            values.insert(key.clone(), (!is_delete).then_some(*value_hash));
            leased.extend((change.lease != 0).then_some(key));
        }
        values.retain(|key, _| !leased.contains(key));
        EndState(values)
    }

    /// Forgets the keys that end differently in another run without faults.
    pub fn keep_common(&mut self, control: &RunRecord) {
        let other = EndState::of(control);
        self.0.retain(|key, value| other.0.get(key) == Some(value));
    }

    /// Returns a finding if `run` ends with other values. A key that it never wrote does not count,
    /// because a program that works for a fixed time gets less far under faults.
    pub fn compare(&self, run: &RunRecord) -> Option<Finding> {
        let actual = EndState::of(run);
        let differs = |(key, value): &(&String, &Option<u64>)| {
            actual.0.get(*key).is_some_and(|it| it != *value)
        };
        let mut different = self.0.iter().filter(differs);
        let (key, _) = different.next()?;
        let others = match different.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let text = format!("`{key}`{others} ended otherwise than in the runs without faults");
        Some(Finding {
            kind: "end-state-differs",
            text,
            suspicious: true,
            micros: run.ended_micros(),
        })
    }
}
