//! Start of a step.
//!
//! Steps begin in the order of the file. The condition of each step only considers events since the
//! start of the previous step (for the first one, since the start of the run). The effects of
//! earlier steps therefore never fulfil it.

use std::time::Duration;

use super::diagnostic::Diagnostic;
use super::spanned::{SpannedText, phrase};
pub use kvraft_text::units::parse_count;

/// Condition for which a step waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The previous step has begun.
    Next,
    /// This much time has passed since the start of the run.
    At(Duration),
    /// There is a leader, every member follows it closely, and no operator's request is in
    /// progress.
    Ready,
    /// Another node leads, or the same one in a newer term.
    LeaderChanges,
    /// This many more writes have been acknowledged.
    Writes(u64),
    /// All faults of earlier steps have ended.
    FaultsOver,
    /// The user has pressed Enter.
    Enter,
    Moment(Moment),
}

/// Event inside a node, at which a fault can be aimed. From a vote or an election on, `leader`
/// means its winner, even if the winner is down or does not lead yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// A node has voted for another one, in a later term than that of the last leader.
    Vote,
    /// A node leads such a term.
    NewLeader,
    SnapshotInstall,
}

/// Start of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trigger {
    pub condition: Condition,
    /// Delay after the condition was fulfilled.
    pub wait: Duration,
}

/// Phrases for the key `when`.
pub const PHRASES: &[(&str, Condition)] = &[
    ("ready", Condition::Ready),
    ("the leader changes", Condition::LeaderChanges),
    ("N writes", Condition::Writes(0)),
    ("the faults are over", Condition::FaultsOver),
    ("you press Enter", Condition::Enter),
];

/// Parses the value of the key `when`.
pub fn parse(text: SpannedText<'_>) -> Result<Condition, Diagnostic> {
    let (condition, arguments) = phrase(text, "condition", PHRASES)?;
    match (condition, arguments.first()) {
        (Condition::Writes(_), Some(count)) => Ok(Condition::Writes(count.parse(parse_count)?)),
        _ => Ok(condition),
    }
}

impl std::fmt::Display for Condition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Condition::Next => f.write_str("the step before it"),
            Condition::At(at) => write!(f, "{at:?} after the beginning"),
            Condition::Ready => f.write_str("a leader, with all members caught up"),
            Condition::LeaderChanges => f.write_str("another leader"),
            Condition::Writes(count) => write!(f, "{count} more writes to be acknowledged"),
            Condition::FaultsOver => f.write_str("the faults of earlier steps to be over"),
            Condition::Enter => f.write_str("Enter"),
            Condition::Moment(Moment::Vote) => f.write_str("a vote"),
            Condition::Moment(Moment::NewLeader) => f.write_str("an election"),
            Condition::Moment(Moment::SnapshotInstall) => f.write_str("an installed snapshot"),
        }
    }
}
