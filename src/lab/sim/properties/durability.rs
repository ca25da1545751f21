//! Durability: a server keeps its promises across a crash (figure 2, "persistent state"; §5.1).
//!
//! Why it matters: a leader that counts an acknowledgement, or a candidate that counts a vote,
//! relies on a *disk*. If a server restarts with less than it acknowledged, what looked like a
//! majority is not one.
//!
//! There are three checks:
//!
//! 1. The log found after a crash consists of the durable log and some of the later writes, in
//!    order.
//! 2. The log contains every entry that the server has acknowledged.
//! 3. In strict runs, a server promises nothing before it is durable.

use std::collections::BTreeMap;

use super::log_model::{Chain, LogModel, Tail};
use super::{PropertyResult, PropertyViolation, Rule};
use kvraft_core_api::{Persist, TermAndVote};
use kvraft_types::{LogIndex, NodeId, Term};

/// Rule that this module checks.
pub static RULE: Rule = Rule {
    name: "durability",
    section: "paper, figure 2 (persistent state) and §5.1",
    says: "a server's promises to others are on its disk, and survive a crash",
};

/// Last entry that each node has acknowledged and was not told to remove since.
#[derive(Debug, Default)]
pub struct Promises(BTreeMap<NodeId, (LogIndex, Chain)>);

impl Promises {
    /// Records that a node acknowledged all entries up to `index` to a leader.
    pub fn promised(&mut self, id: NodeId, model: &LogModel, index: LogIndex) {
        let Some(chain) = model.held.chain(index) else { return };
        let promise = self.0.entry(id).or_insert((index, chain));
        if index > promise.0 {
            *promise = (index, chain);
        }
    }

    /// Updates a node's promise before a write. A new leader may remove entries, which revokes the
    /// promise for them.
    pub fn asked(&mut self, id: NodeId, model: &LogModel, persist: &Persist<TermAndVote>) {
        // A snapshot whose last entry conflicts with the log removes entries too (figure 13).
        let conflict = persist.snapshot.as_ref().filter(|snapshot| {
            let held = model.held.term(snapshot.index);
            persist.discard_log && held.is_some_and(|term| term != snapshot.term)
        });
        let from = conflict.map(|snapshot| snapshot.index).or(persist.truncate_from);
        let Some(from) = from else { return };
        if self.0.get(&id).is_some_and(|promise| promise.0 >= from) {
            let left = from.previous();
            match model.held.chain(left) {
                Some(chain) => drop(self.0.insert(id, (left, chain))),
                None => drop(self.0.remove(&id)),
            }
        }
    }

    /// Updates a node's promise after a repair that left a log ending with `tail`. The repair may
    /// have removed uncommitted entries, which revokes the promise for them.
    pub fn repaired(&mut self, id: NodeId, model: &mut LogModel, tail: Tail) {
        model.cut(tail);
        if self.0.get(&id).is_some_and(|promise| promise.0 > tail.index) {
            self.0.remove(&id);
        }
    }

    /// Discards a node's promise.
    pub fn forget(&mut self, id: NodeId) {
        self.0.remove(&id);
    }

    /// Checks that a restarted node still has the entries that it acknowledged.
    pub fn survived(&self, id: NodeId, model: &LogModel) -> PropertyResult {
        match self.0.get(&id) {
            Some((index, _)) if model.held.is_covered(*index) => Ok(()),
            Some((index, chain)) if model.held.chain(*index) != Some(*chain) => {
                RULE.violated(format!(
                    "node {id} acknowledged entry {index}, but after a crash its log ends with {}",
                    model.held.tail().index
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Checks the log that a node found after a crash. Returns the number of lost writes.
pub fn recovered(
    id: NodeId,
    model: &mut LogModel,
    tail: Tail,
    hard: &TermAndVote,
) -> Result<usize, PropertyViolation> {
    let durable = (model.durable.tail(), model.durable.hard.clone());
    let lost = model.recover(|log| {
        // A node's term is never lower than that of its last entry.
        let own = match log.hard.term < log.tail().term {
            true => TermAndVote { term: log.tail().term, voted_for: None },
            false => log.hard.clone(),
        };
        log.tail() == tail && own == *hard
    });
    lost.ok_or_else(|| PropertyViolation {
        rule: &RULE,
        how: format!(
            "node {id} restarted with last entry {} of term {}, in term {} with {}; its durable \
             state was entry {} of term {}, term {} and {}, and no pending write explains the \
             difference",
            tail.index,
            tail.term,
            hard.term,
            vote(hard),
            durable.0.index,
            durable.0.term,
            durable.1.term,
            vote(&durable.1),
        ),
    })
}

fn vote(hard: &TermAndVote) -> String {
    hard.voted_for.map_or("no vote".to_owned(), |id| format!("a vote for node {id}"))
}

/// Checks that a node's term and vote are on its disk before it sends the vote.
pub fn vote_is_durable(
    id: NodeId,
    model: &LogModel,
    term: Term,
    candidate: NodeId,
) -> PropertyResult {
    let hard = &model.durable.hard;
    if hard.term > term || (hard.term == term && hard.voted_for == Some(candidate)) {
        return Ok(());
    }
    RULE.violated(format!(
        "node {id} votes for node {candidate} in term {term}, but its disk has term {} and {}",
        hard.term,
        vote(hard)
    ))
}

/// Checks that a node's entries are on its disk before it acknowledges them.
pub fn entry_is_durable(id: NodeId, model: &LogModel, index: LogIndex) -> PropertyResult {
    // The acknowledgement may be an old one, for entries that another leader has replaced since.
    let durable = model.durable.tail().index;
    let replaced = model.held.tail().index < index;
    if durable >= index || replaced {
        return Ok(());
    }
    RULE.violated(format!("node {id} acknowledges entry {index}, but its disk ends with {durable}"))
}
