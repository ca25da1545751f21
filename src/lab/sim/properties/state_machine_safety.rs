//! State Machine Safety: if a server has applied a log entry at a given index to its state machine,
//! no other server will ever apply a different log entry for the same index (figure 3; §5.4.3).
//!
//! Why it matters: clients rely on this property. All other properties serve it.
//!
//! This module also keeps the entries known to be committed: those that any node has applied.

use super::log_model::{Chain, LogModel, Tail};
use super::{PropertyResult, PropertyViolation, Rule};
use kvraft_core_api::{Payload, Persist, TermAndVote};
use kvraft_types::{LogIndex, NodeId, Term};

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "State Machine Safety",
    section: "paper, figure 3 and §5.4.3",
    says: "if a server has applied an entry at a given index, no other server will ever apply a \
           different entry for the same index",
};

/// Committed entries are permanent.
pub static COMMITS_STAY: Rule = Rule {
    name: "committed entries stay",
    section: "paper, §5.3 and §5.4",
    says: "an entry that a server has applied is never removed from its log",
};

/// Entries that any node has applied, by index, starting at 1.
#[derive(Debug, Default)]
pub struct Committed {
    /// Chain of each entry, the first node that applied it, and that node's term at the time.
    entries: Vec<(Chain, NodeId, Term)>,
    /// Term and index of each entry.
    pub(crate) positions: Vec<(Term, LogIndex)>,
    /// Last index that each node has applied.
    applied: std::collections::BTreeMap<NodeId, LogIndex>,
}

impl Committed {
    /// Checks an entry that a node has applied. Returns true if the node is the first to apply it.
    pub fn applied(
        &mut self,
        id: NodeId,
        model: &mut LogModel,
        (index, term): (LogIndex, Term),
        payload: &Payload,
    ) -> Result<bool, PropertyViolation> {
        let offset = index.0.saturating_sub(1) as usize;
        let before = match offset {
            0 => Chain::default(),
            _ => self.entries.get(offset - 1).map(|entry| entry.0).unwrap_or_default(),
        };
        let chain = before.then(index, term, payload);
        model.applied = index;
        self.applied.insert(id, index);
        match self.entries.get(offset) {
            Some((first, _, _)) if *first == chain => Ok(false),
            Some((_, other, _)) => RULE
                .violated(format!(
                    "at index {index}, node {other} applied a different entry from node {id}, \
                     whose entry has term {term}"
                ))
                .map(|()| false),
            None if offset > self.entries.len() => RULE
                .violated(format!(
                    "node {id} applied entry {index} before any node applied the preceding ones"
                ))
                .map(|()| false),
            None => {
                self.entries.push((chain, id, model.held.hard.term));
                self.positions.push((term, index));
                Ok(true)
            }
        }
    }

    /// Records that a node's state machine restarts from `index`.
    pub fn starts_from(&mut self, id: NodeId, index: LogIndex) {
        self.applied.insert(id, index);
    }

    /// Checks a snapshot that a node has installed: it must cover only entries that some node has
    /// applied, and must not take the state machine back.
    pub fn installed(
        &mut self,
        id: NodeId,
        model: &mut LogModel,
        index: LogIndex,
    ) -> PropertyResult {
        let before = std::mem::replace(&mut model.applied, index);
        self.applied.insert(id, index);
        if index < before {
            return RULE.violated(format!(
                "node {id} had applied everything up to {before}, but rolls its state back to \
                 {index}"
            ));
        }
        if index > self.last() {
            return RULE.violated(format!(
                "node {id} installs a snapshot of {index}, but no node has applied more than {}",
                self.last()
            ));
        }
        Ok(())
    }

    /// Returns the chain up to an applied entry.
    pub fn chain(&self, index: LogIndex) -> Option<Chain> {
        match index.0 {
            0 => Some(Chain::default()),
            index => self.entries.get(index as usize - 1).map(|entry| entry.0),
        }
    }

    /// Checks that a write removes no entry that the node has applied.
    pub fn is_not_removed(&self, id: NodeId, persist: &Persist<TermAndVote>) -> PropertyResult {
        let applied = self.applied.get(&id).copied().unwrap_or_default();
        match persist.truncate_from {
            Some(from) if from <= applied => COMMITS_STAY.violated(format!(
                "node {id} removes its entries from {from} on, but had applied up to {applied}"
            )),
            _ => Ok(()),
        }
    }

    /// Checks that a repair removed no committed entry.
    pub fn is_not_cut(&self, id: NodeId, model: &LogModel, tail: Tail) -> PropertyResult {
        let cut = tail.index.next();
        match (self.chain(cut), model.durable.chain(cut)) {
            (Some(committed), Some(own)) if committed == own => COMMITS_STAY.violated(format!(
                "a repair cut the log of node {id} before entry {cut}, which was committed"
            )),
            _ => Ok(()),
        }
    }

    /// Returns the first node that applied an entry.
    pub fn first_to_apply(&self, index: LogIndex) -> Option<NodeId> {
        self.entries.get((index.0 as usize).checked_sub(1)?).map(|entry| entry.1)
    }

    /// Returns the last index known to be committed.
    pub fn last(&self) -> LogIndex {
        LogIndex(self.entries.len() as u64)
    }

    /// Returns the last entry known to be committed in a term before `term`, if it is among the
    /// latest 10,000 entries.
    pub fn before(&self, term: Term) -> Option<(LogIndex, Chain)> {
        let entries = self.entries.iter().enumerate().rev();
        let (offset, entry) = entries.take(10_000).find(|(_, entry)| entry.2 < term)?;
        Some((LogIndex(offset as u64 + 1), entry.0))
    }
}
