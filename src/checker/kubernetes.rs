//! Released lines of the process `kubernetes`: guarded writes, lists and raw watch streams.
//!
//! `kvctl verify` records whole messages instead, as the process `store`. One model checks both: it
//! replays the writes in the order of their revisions, and compares every response and event.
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

use std::collections::BTreeMap;

use crate::history::History;
pub use crate::history::log::Log;
use crate::judge::{Limits, Subject};
use crate::store::{self, Form, Verdicts};

impl Log {
    /// Same as [`check_history`](crate::judge::check_history), but also checks this log, which must
    /// come from the same reader as `history`. Each rule that the log violates adds a subject with
    /// its first violation.
    pub fn check_with(&self, history: &History, limits: Limits<'_>) -> Vec<Subject> {
        store::check(self, history, limits).subjects
    }
}

/// Released part of [`Form`].
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Symptom {
    EffectOfCompactedRead,
    RepeatedEvent,
    MissingFirstDeletion,
    EarlyProgress,
    BeforeStart,
}

fn symptom(form: Form) -> Option<Symptom> {
    match form {
        Form::EffectOfCompactedRead => Some(Symptom::EffectOfCompactedRead),
        Form::RepeatedEvent => Some(Symptom::RepeatedEvent),
        Form::MissingFirstDeletion => Some(Symptom::MissingFirstDeletion),
        Form::EarlyProgress => Some(Symptom::EarlyProgress),
        Form::BeforeStart => Some(Symptom::BeforeStart),
        _ => None,
    }
}

/// Same as [`Log::check_with`], but also returns the symptoms, by the index of their subject.
#[doc(hidden)]
pub fn check_with_symptoms(
    log: &Log,
    history: &History,
    limits: Limits<'_>,
) -> (Vec<Subject>, BTreeMap<usize, Symptom>) {
    let Verdicts { subjects, details } = store::check(log, history, limits);
    let symptoms = details.iter().filter_map(|(index, it)| Some((*index, symptom(it.form?)?)));
    (subjects, symptoms.collect())
}
