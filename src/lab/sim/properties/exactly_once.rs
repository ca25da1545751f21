//! Exactly once: a write that a client retries takes effect once (dissertation §6.3).
//!
//! Why it matters: a client that receives no response must retry, and then the log contains its
//! command twice. Without sessions, the command would take effect twice.
//!
//! Checked when entries are applied: two commands with the same session and sequence number must
//! have the same outcome, including the revision. A second effect would have another revision.

use std::collections::BTreeMap;

use super::{PropertyResult, Rule};
use kvraft_core_api::SignedCommand;
use kvraft_kv::auth::Envelope;
use kvraft_kv::{Command, OperationResult, Outcome, SessionId};
use kvraft_types::LogIndex;

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "exactly once",
    section: "dissertation, §6.3",
    says: "a command of a session takes effect once, however often it appears in the log",
};

/// Outcomes of the commands, by session and sequence number.
#[derive(Debug, Default)]
pub struct ExactlyOnce {
    outcomes: BTreeMap<(SessionId, u64), (LogIndex, Outcome)>,
    /// Number of repeated commands that were answered from their session.
    pub repeated: u64,
}

impl ExactlyOnce {
    /// Checks a command when the first node applies it.
    pub fn applied(
        &mut self,
        index: LogIndex,
        command: &[u8],
        outcome: &Outcome,
    ) -> PropertyResult {
        let Ok(Command { session: Some(stamp), .. }) =
            Command::decode(Envelope::open(SignedCommand::strip(command)).command)
        else {
            return Ok(());
        };
        if matches!(outcome.effect, OperationResult::Refused(_)) {
            return Ok(());
        }
        let key = (stamp.id, stamp.sequence);
        let Some((first, before)) = self.outcomes.get(&key) else {
            self.outcomes.insert(key, (index, outcome.clone()));
            return Ok(());
        };
        self.repeated += 1;
        // A user's retry lacks the keys that the user may no longer read.
        if before == outcome
            || (Envelope::is_present(command) && before.revision == outcome.revision)
        {
            return Ok(());
        }
        RULE.violated(format!(
            "command {} of session {:x} took effect at index {first} (revision {}), and again at \
             index {index} (revision {})",
            stamp.sequence, stamp.id.0, before.revision, outcome.revision
        ))
    }
}
