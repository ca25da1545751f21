//! Checks the use that Kubernetes makes of a store: guarded writes, lists and raw watch streams.
//!
//! Each response names its revision, so no search is needed. The checker rebuilds the versions of
//! every key, and compares each response with the versions at its revision. It also requires one
//! order of revisions for these requests and for all operations of the history.
//!
//! # The format
//! The lines stand among those of a [history](crate::history), and older readers skip them. Each
//! has `"process":"kubernetes"`, `"type":"info"`, an `id`, and optionally `node` and `time`. A
//! response has the `id` of its request.
//!
//! | `f` | fields | meaning |
//! |---|---|---|
//! | `begin` | `prefix` | first line: no key has this prefix yet, and later lines omit it |
//! | `txn` | `writes`, optionally `flaw` | see below |
//! | `range` | `from`, `to`, `at`, `limit` | linearizable read; 0 means now, or no limit |
//! | `watch` | `from`, `to`, `start` | one stream, with previous values and without fragments |
//! | `compact` | `at` | compaction; others may compact without a line |
//! | `done` | `rev` | response to a `txn` or `compact` |
//! | `mismatch` | `rev`, `items` | a compare was false; `items` are the transaction's keys |
//! | `listed` | `rev`, `items`, `count`, `more` | response to a `range` |
//! | `events` | `events`: pairs of an item and the previous one | one message of a watch |
//! | `progress` | `rev` | progress notification |
//! | `failed`, `unknown` | `error` | the request had no effect, or may have one |
//!
//! A write is `{"key":KEY,"expect":MOD_REVISION,"delete":BOOL}`, where 0 expects an absent key. The
//! value of a put is the transaction's `id`. `flaw` describes a further step that should make the
//! transaction fail. An item is `[key, value, mod_revision, create_revision, version]`, and the
//! value of a deletion is `null`. A range excludes `to`.
//!
//! # Caveats
//! If the outcome of a delete is unknown and no watch received it, its key may be present or absent
//! until the next change. Refusals are never violations, because anybody may have compacted.

mod findings;
mod order;
mod reads;
mod symptom;
mod versions;
mod watches;

use std::collections::BTreeMap;

use self::findings::Findings;
#[doc(hidden)]
pub use self::symptom::Symptom;
use self::versions::Versions;
use crate::history::History;
pub use crate::history::log::Log;
use crate::judge::{Limits, Property, Subject, SubjectVerdict, check_history};

impl Log {
    /// Same as [`check_history`], but also checks this log, which must come from the same reader as
    /// `history`. Each rule that the log violates adds a subject with its first violation.
    pub fn check_with(&self, history: &History, limits: Limits<'_>) -> Vec<Subject> {
        check_with_symptoms(self, history, limits).0
    }
}

/// Same as [`Log::check_with`], but also returns the symptoms, by the index of their subject.
#[doc(hidden)]
pub fn check_with_symptoms(
    log: &Log,
    history: &History,
    limits: Limits<'_>,
) -> (Vec<Subject>, BTreeMap<usize, Symptom>) {
    let mut subjects = Vec::new();
    let mut symptoms = BTreeMap::new();
    if let Some([data, watched]) = log.subject_keys {
        let mut findings = Findings::default();
        let versions = Versions::of(log, &mut findings);
        order::check(history, &versions, &mut findings);
        reads::check(&versions, &mut findings);
        watches::check(log, &versions, &mut findings);
        for (violation, symptom) in findings.violations() {
            symptoms.extend(symptom.map(|symptom| (subjects.len(), symptom)));
            subjects.push(Subject {
                keys: vec![if violation.property == Property::Watches { watched } else { data }],
                verdict: SubjectVerdict::Violated(Box::new(violation)),
            });
        }
        for keys in [vec![data], vec![watched]] {
            if subjects.iter().all(|it| it.keys != keys) {
                subjects.push(Subject { keys, verdict: SubjectVerdict::Valid });
            }
        }
    }
    subjects.extend(check_history(history, limits));
    (subjects, symptoms)
}
