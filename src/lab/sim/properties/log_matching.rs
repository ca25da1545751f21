//! Log Matching: if two logs contain an entry with the same index and term, then the logs are
//! identical in all entries up through the given index (figure 3; §5.3).
//!
//! Why it matters: a follower needs to check only the index and term of the previous entry to know
//! that everything before it agrees.
//!
//! Checked when entries are appended: the first node that has an entry of some index and term
//! determines the chain of all entries up to it. Every other node must have the same chain.

use std::collections::BTreeMap;

use super::log_model::{Chain, LogModel};
use super::{PropertyResult, Rule};
use kvraft_core_api::{Persist, TermAndVote};
use kvraft_types::{LogIndex, NodeId, Term};

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "Log Matching",
    section: "paper, figure 3 and §5.3",
    says: "if two logs contain an entry with the same index and term, they are identical in all \
           entries up through that index",
};

/// Checks a node that keeps the rest of its log after a snapshot: the log must contain the
/// snapshot's last entry (figure 13, rule 6). `chain` is the chain of the committed log up to that
/// entry.
pub fn follows_snapshot(
    id: NodeId,
    model: &LogModel,
    persist: &Persist<TermAndVote>,
    chain: Option<Chain>,
) -> PropertyResult {
    let Some(mark) = persist.snapshot.as_ref().filter(|_| !persist.discard_log) else {
        return Ok(());
    };
    if model.held.is_covered(mark.index) || model.held.chain(mark.index) == chain {
        return Ok(());
    }
    RULE.violated(format!(
        "node {id} keeps its log after a snapshot of entry {} of term {}, but does not have that \
         entry",
        mark.index, mark.term
    ))
}

/// Chain at each index and term, with the first node that had it.
#[derive(Debug, Default)]
pub struct LogMatching(BTreeMap<(LogIndex, Term), (Chain, NodeId)>);

impl LogMatching {
    /// Returns the chain of an entry that some node has appended.
    pub(super) fn chain(&self, index: LogIndex, term: Term) -> Option<Chain> {
        self.0.get(&(index, term)).map(|(chain, _)| *chain)
    }

    /// Checks the entries that a node has appended.
    pub fn appended(
        &mut self,
        id: NodeId,
        model: &LogModel,
        persist: &Persist<TermAndVote>,
    ) -> PropertyResult {
        for entry in &persist.entries {
            let Some(chain) = model.held.chain(entry.index) else { continue };
            let first = self.0.entry((entry.index, entry.term)).or_insert((chain, id));
            if first.0 != chain {
                return RULE.violated(format!(
                    "nodes {} and {id} both have an entry {} of term {}, but differ there or \
                     before it",
                    first.1, entry.index, entry.term
                ));
            }
        }
        Ok(())
    }
}
