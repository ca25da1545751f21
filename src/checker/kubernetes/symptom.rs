//! Forms of violations that are narrow enough to point to one bug of a store.

/// Form of a violation. A rule reports its first violation of each form, and its first one of
/// none, so that a violation of a known form never hides another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Symptom {
    /// A transaction took effect, although it failed because it read a compacted revision.
    EffectOfCompactedRead,
    /// One stream delivered a change twice.
    RepeatedEvent,
    /// A watch skipped a deletion at its first revision.
    MissingFirstDeletion,
    /// A progress notification covers a change that had not arrived.
    EarlyProgress,
    /// A watch received an event or a notification from before its first revision.
    BeforeStart,
}
