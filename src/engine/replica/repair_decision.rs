//! Decision on the first damaged entry of a log, from the answers of the voters.
//! [`repair`](super::repair) explains the rule.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::RepairVerdict;
use super::repair::RepairingReplica;
use crate::storage::Disk;
use kvraft_consensus::types::{LogIndex, NodeId, Term};
use kvraft_consensus::{Consensus, Entry};

/// Action that is possible for the first damaged entry.
#[derive(Debug, PartialEq, Eq)]
pub enum RepairAction {
    Repair(Entry),
    Truncate,
    Wait,
}

impl<C: Consensus, D: Disk> RepairingReplica<C, D> {
    /// Records whether `peer` is ahead of this log. A change discards its earlier answers.
    pub(super) fn note_applied_term(&mut self, peer: NodeId, applied_term: Term) {
        let last_term = *self.log.possible_terms(self.log.status().last_index).end();
        let has_changed = match applied_term > last_term && self.peers().contains(&peer) {
            true => self.ahead.insert(peer),
            false => self.ahead.remove(&peer),
        };
        if has_changed {
            for replies in self.replies.values_mut() {
                replies.remove(&peer);
            }
        }
    }

    /// Decides on the first damaged entry, which is at `index`.
    pub(super) fn decision(&self, index: LogIndex) -> RepairAction {
        let before = &self.configuration_before(index).voters;
        let is_founding = before.is_empty();
        let founders = self.configurations.first().map(|(_, founding)| &founding.voters);
        let voters = founders.filter(|_| is_founding).unwrap_or(before);
        let gap = Gap {
            index,
            terms: self.log.possible_terms(index),
            previous_term: self.term_at(index.previous()),
            follows_snapshot: index.previous() <= self.snapshot.index,
        };
        let later = self.configurations.iter().filter(|it| it.0 > index).map(|it| &it.1);
        let possible_leaders = later
            .chain([self.configuration_before(index)])
            .flat_map(|it| &it.members() - &it.learners)
            .filter(|id| *id != self.id)
            .collect();
        let peers = Peers { voters, possible_leaders, ahead: &self.ahead };
        match gap.decide(&peers, &self.replies) {
            RepairAction::Truncate if is_founding => RepairAction::Wait,
            action => action,
        }
    }
}

/// Nodes whose answers count.
struct Peers<'a> {
    voters: &'a BTreeSet<NodeId>,
    /// Other nodes that may have received an acknowledgement of the entry as leaders.
    possible_leaders: BTreeSet<NodeId>,
    /// Nodes that no longer follow any leader with an entry in this log.
    ahead: &'a BTreeSet<NodeId>,
}

/// Facts about the first damaged entry that follow from the rest of the log.
struct Gap {
    index: LogIndex,
    /// Terms that the entry can have: from that of an earlier entry to that of a later one.
    terms: RangeInclusive<Term>,
    previous_term: Option<Term>,
    /// True if the previous entry is in this node's snapshot, so that it is committed.
    follows_snapshot: bool,
}

impl Gap {
    fn decide(
        &self,
        Peers { voters, possible_leaders, ahead }: &Peers<'_>,
        replies: &BTreeMap<LogIndex, BTreeMap<NodeId, RepairVerdict>>,
    ) -> RepairAction {
        let mut lacking = BTreeSet::new();
        let mut holders: BTreeMap<Term, usize> = BTreeMap::new();
        // Entries with the same term are equal, so one voter can show that it fits for all holders.
        let mut fitting = Vec::new();
        for voter in voters.union(possible_leaders) {
            let [previous, reply] =
                [self.index.previous(), self.index].map(|at| replies.get(&at)?.get(voter));
            match reply {
                Some(RepairVerdict::Lacks) => _ = lacking.insert(*voter),
                Some(RepairVerdict::Entry(entry)) => match self.fits(previous, entry) {
                    Some(false) => _ = lacking.insert(*voter),
                    fits => {
                        *holders.entry(entry.term).or_default() +=
                            usize::from(voters.contains(voter));
                        fitting.extend(fits.and(Some(entry)));
                    }
                },
                Some(RepairVerdict::CannotTell { .. }) | None => {}
            }
        }
        let majority = voters.len() / 2 + 1;
        let no_leader_has_it = possible_leaders.is_subset(&lacking);
        lacking.retain(|id| voters.contains(id) && (no_leader_has_it || ahead.contains(id)));
        match fitting.into_iter().find(|entry| holders[&entry.term] >= majority) {
            Some(entry) => RepairAction::Repair(entry.clone()),
            None if lacking.len() >= majority => RepairAction::Truncate,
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
            // The voter's log changed between its two answers.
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

    fn ids(count: u64) -> BTreeSet<NodeId> {
        (1..=count).map(NodeId).collect()
    }

    fn after(term: u64) -> RepairVerdict {
        RepairVerdict::Entry(entry(9, term))
    }

    /// Decides after `count` of five voters have sent `previous` and an entry 10 of `term`.
    fn decide(gap: &Gap, count: u64, previous: RepairVerdict, term: u64) -> RepairAction {
        let replies = [(9, previous), (10, RepairVerdict::Entry(entry(10, term)))]
            .map(|it| (LogIndex(it.0), (1..=count).map(|id| (NodeId(id), it.1.clone())).collect()));
        let peers = Peers { voters: &ids(5), possible_leaders: ids(4), ahead: &ids(4) };
        gap.decide(&peers, &replies.into())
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
    fn an_entry_stays_while_a_leader_may_still_commit_it() {
        for (lacking, ahead, action) in [(3, 2, Wait), (3, 3, Truncate), (4, 0, Truncate)] {
            let replies = ids(lacking).into_iter().map(|id| (id, RepairVerdict::Lacks)).collect();
            let peers = Peers { voters: &ids(5), possible_leaders: ids(4), ahead: &ids(ahead) };
            assert_eq!(GAP.decide(&peers, &[(GAP.index, replies)].into()), action);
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
