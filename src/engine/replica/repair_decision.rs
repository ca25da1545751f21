//! Decision on the first damaged entry of a log, from the answers of the voters.
//! [`repair`](super::repair) explains the rule.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::RepairVerdict;
use kvraft_consensus::Entry;
use kvraft_consensus::types::{LogIndex, NodeId, Term};

/// Action that is possible for the first damaged entry.
#[derive(Debug, PartialEq, Eq)]
pub enum RepairAction {
    Repair(Entry),
    Truncate,
    Wait,
}

/// Facts about the first damaged entry that follow from the rest of the log.
pub struct Gap {
    pub index: LogIndex,
    /// Terms that the entry can have: from that of an earlier entry to that of a later one.
    pub terms: RangeInclusive<Term>,
    pub previous_term: Option<Term>,
    /// True if the previous entry is in this node's snapshot, so that it is committed.
    pub follows_snapshot: bool,
}

impl Gap {
    pub fn decide(
        &self,
        voters: &BTreeSet<NodeId>,
        replies: &BTreeMap<LogIndex, BTreeMap<NodeId, RepairVerdict>>,
    ) -> RepairAction {
        let mut lacking = 0;
        let mut offered: BTreeMap<Term, (usize, &Entry)> = BTreeMap::new();
        for voter in voters {
            let [previous, reply] =
                [self.index.previous(), self.index].map(|at| replies.get(&at)?.get(voter));
            match reply {
                Some(RepairVerdict::Lacks) => lacking += 1,
                Some(RepairVerdict::Entry(entry)) => match self.fits(previous, entry) {
                    Some(true) => offered.entry(entry.term).or_insert((0, entry)).0 += 1,
                    Some(false) => lacking += 1,
                    None => {}
                },
                Some(RepairVerdict::CannotTell { .. }) | None => {}
            }
        }
        let majority = voters.len() / 2 + 1;
        match offered.into_values().find(|(count, _)| *count >= majority) {
            Some((_, entry)) => RepairAction::Repair(entry.clone()),
            None if lacking >= majority => RepairAction::Truncate,
            None => RepairAction::Wait,
        }
    }

    /// Returns whether a voter's `entry` continues this log, given that voter's answer about the
    /// `previous` entry. Returns `None` if the answers do not show it.
    fn fits(&self, previous: Option<&RepairVerdict>, entry: &Entry) -> Option<bool> {
        if !self.terms.contains(&entry.term) {
            return Some(false);
        }
        // One leader created this entry and a neighbour in this log (Log Matching).
        if Some(entry.term) == self.previous_term || entry.term == *self.terms.end() {
            return Some(true);
        }
        match previous? {
            RepairVerdict::Entry(previous) => Some(previous.term == self.previous_term?),
            // The voter's previous entry is committed, but the one in this log need not be.
            RepairVerdict::CannotTell { compacted_to } => {
                (self.follows_snapshot && *compacted_to >= self.index.previous()).then_some(true)
            }
            // This answer is from another time than `entry`.
            RepairVerdict::Lacks => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use kvraft_consensus::Payload;

    use super::RepairAction::{Repair, Truncate, Wait};
    use super::*;

    const COMPACTED: RepairVerdict = RepairVerdict::CannotTell { compacted_to: LogIndex(9) };

    /// Entry 10, between entries of terms 4 and 7.
    const GAP: Gap = Gap {
        index: LogIndex(10),
        terms: Term(4)..=Term(7),
        previous_term: Some(Term(4)),
        follows_snapshot: false,
    };

    fn entry(index: u64, term: u64) -> Entry {
        Entry { term: Term(term), index: LogIndex(index), payload: Payload::Noop }
    }

    fn after(term: u64) -> RepairVerdict {
        RepairVerdict::Entry(entry(9, term))
    }

    /// Decides after `count` of five voters have sent `previous` and an entry 10 of `term`.
    fn decide(gap: &Gap, count: u64, previous: RepairVerdict, term: u64) -> RepairAction {
        let replies = [(9, previous), (10, RepairVerdict::Entry(entry(10, term)))]
            .map(|it| (LogIndex(it.0), (1..=count).map(|id| (NodeId(id), it.1.clone())).collect()));
        gap.decide(&(1..=5).map(NodeId).collect(), &replies.into())
    }

    #[test]
    fn a_majority_restores_an_entry_that_continues_the_log() {
        for term in 4..=7 {
            assert_eq!(decide(&GAP, 2, after(4), term), Wait);
            assert_eq!(decide(&GAP, 3, after(4), term), Repair(entry(10, term)));
        }
    }

    #[test]
    fn a_majority_with_a_different_log_lacks_the_entry() {
        for (previous, term) in [(4, 8), (3, 3), (5, 5)] {
            assert_eq!(decide(&GAP, 2, after(previous), term), Wait);
            assert_eq!(decide(&GAP, 3, after(previous), term), Truncate);
        }
    }

    #[test]
    fn a_compacted_previous_entry_does_not_prove_that_the_logs_match() {
        assert_eq!(decide(&GAP, 3, COMPACTED, 5), Wait);
        assert_eq!(decide(&GAP, 3, COMPACTED, 4), Repair(entry(10, 4)));
        let committed = Gap { follows_snapshot: true, ..GAP };
        assert_eq!(decide(&committed, 3, COMPACTED, 5), Repair(entry(10, 5)));
    }
}
