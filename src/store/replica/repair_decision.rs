//! Decision on the first damaged entry of a log, from the answers of the voters.
//! [`repair`](super::repair) explains the answers.
//!
//! Below, half of an even number of voters counts as a majority. What matters is that it shares a
//! voter with every majority that can commit, and this node cannot answer for itself. A cluster of
//! two could otherwise decide nothing.
//!
//! # Removing an entry
//! An uncommitted entry can still be committed: a leader may count an acknowledgement that this
//! node sent before the damage. So the node removes the entry only if no such leader is left.
//! Either *all* other voters lack the entry, or the majority that lacks it has applied an entry of
//! a later term than any in this log.
//!
//! # Restoring an entry of an unknown term
//! A peer's entry *fits* if it follows the same entry as in this log, and if its term lies between
//! the terms around the gap. A peer whose entry does not fit lacks the damaged one. An entry that
//! fits may still be another leader's, even if a majority has it (figure 8 of the paper). The node
//! accepts it in these cases:
//!
//! - It is committed. If a different entry was here, no leader can commit that entry or the ones
//!   after it.
//! - A majority has it, and it has the term of the next known entry. One leader created both.
//! - A majority has it, no voter has another entry that fits, and a peer has the next known entry
//!   of this log, if there is one.
//! - A majority has it, no voter has another entry that fits, and all other voters lack the entry
//!   right after it in this log. That one was never committed, so the log ends with the restored
//!   entry. This does not hold for a configuration, after which other voters decide.
//! - A majority has it, and it is the founding configuration. No log can have a different first
//!   entry, and it is never removed. The voters of the first legible configuration count.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::RepairVerdict;
use kvraft_core_api::{Entry, Payload};
use kvraft_types::{LogIndex, NodeId, Term};

/// Answers of the members about each requested entry.
pub(super) type Replies = BTreeMap<LogIndex, BTreeMap<NodeId, RepairVerdict>>;

/// Action that is possible for the first damaged entry.
#[derive(Debug, PartialEq, Eq)]
pub enum RepairAction {
    Repair(Entry),
    /// Restores the entry, and removes all after it.
    RepairAsLast(Entry),
    Truncate,
    Wait,
}

/// Nodes whose answers count.
pub(super) struct Peers<'a> {
    pub(super) voters: &'a BTreeSet<NodeId>,
    /// Number of voters that must agree: so many that one of them is in every majority.
    pub(super) quorum: usize,
    /// Other nodes that may have received an acknowledgement of the entry as leaders.
    pub(super) possible_leaders: BTreeSet<NodeId>,
    /// Nodes that no longer follow any leader with an entry in this log.
    pub(super) ahead: &'a BTreeSet<NodeId>,
}

/// Facts about the first damaged entry.
pub(super) struct Gap {
    pub(super) index: LogIndex,
    /// Terms that the entry can have: from that of an earlier entry to that of a later one.
    pub(super) terms: RangeInclusive<Term>,
    pub(super) previous_term: Option<Term>,
    /// True if the previous entry is in this node's snapshot, so that it is committed.
    pub(super) follows_snapshot: bool,
    /// Index of the first entry from `index` on whose term is known. That term ends `terms`.
    pub(super) next_known: Option<LogIndex>,
    /// Term of the committed entry at `index`, if a peer has reported it.
    pub(super) committed_term: Option<Term>,
    pub(super) is_founding: bool,
}

impl Gap {
    pub(super) fn decide(
        &self,
        Peers { voters, quorum, possible_leaders, ahead }: &Peers<'_>,
        replies: &Replies,
    ) -> RepairAction {
        let mut lacking = BTreeSet::new();
        let mut holders: BTreeMap<Term, BTreeSet<NodeId>> = BTreeMap::new();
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
                        holders.entry(entry.term).or_default().insert(*voter);
                        fitting.extend(fits.and(Some(entry)));
                    }
                },
                Some(RepairVerdict::CannotTell { .. }) | None => {}
            }
        }
        let is_safe = |entry: &&Entry| {
            let holders = &holders[&entry.term];
            let has_no_rival = possible_leaders.is_subset(&(holders | &lacking));
            let is_certain = self.is_founding
                || entry.term == *self.terms.end()
                || has_no_rival && self.is_continued(holders, replies);
            self.committed_term == Some(entry.term)
                || is_certain && voters.intersection(holders).count() >= *quorum
        };
        if let Some(entry) = fitting.iter().copied().find(is_safe) {
            return RepairAction::Repair(entry.clone());
        }
        let is_last = |entry: &&Entry| {
            let holders = &holders[&entry.term];
            possible_leaders.is_subset(&(holders | &lacking))
                && voters.intersection(holders).count() >= *quorum
                && !matches!(entry.payload, Payload::Configuration(_))
                && self.all_lack_the_next(possible_leaders, replies)
        };
        if let Some(entry) = fitting.into_iter().find(is_last) {
            return RepairAction::RepairAsLast(entry.clone());
        }
        let no_leader_has_it = possible_leaders.is_subset(&lacking);
        lacking.retain(|id| voters.contains(id) && (no_leader_has_it || ahead.contains(id)));
        match lacking.len() >= *quorum && !self.is_founding {
            true => RepairAction::Truncate,
            false => RepairAction::Wait,
        }
    }

    /// True if one of `peers` has the next known entry of this log, or if there is no such entry.
    fn is_continued(&self, peers: &BTreeSet<NodeId>, replies: &Replies) -> bool {
        let Some(next) = self.next_known else { return true };
        let mut verdicts = peers.iter().filter_map(|peer| replies.get(&next)?.get(peer));
        verdicts.any(|it| matches!(it, RepairVerdict::Entry(it) if it.term == *self.terms.end()))
    }

    /// True if the entry right after the damaged one is known, and each of `peers` lacks it.
    fn all_lack_the_next(&self, peers: &BTreeSet<NodeId>, replies: &Replies) -> bool {
        let next = self.index.next();
        let lacks =
            |peer| replies.get(&next).and_then(|it| it.get(peer)) == Some(&RepairVerdict::Lacks);
        self.next_known == Some(next) && peers.iter().all(lacks)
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
    use super::RepairAction::{Repair, RepairAsLast, Truncate, Wait};
    use super::*;

    const COMPACTED: RepairVerdict = RepairVerdict::CannotTell { compacted_to: LogIndex(9) };

    /// Entry 10, between entries of terms 4 and 7.
    const GAP: Gap = Gap {
        index: LogIndex(10),
        terms: Term(4)..=Term(7),
        previous_term: Some(Term(4)),
        follows_snapshot: false,
        next_known: Some(LogIndex(11)),
        committed_term: None,
        is_founding: false,
    };

    fn entry(index: u64, term: u64) -> Entry {
        Entry { term: Term(term), index: LogIndex(index), payload: Payload::Noop }
    }

    fn committed(term: u64) -> Gap {
        Gap { committed_term: Some(Term(term)), ..GAP }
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
        let peers = Peers { voters: &ids(5), quorum: 3, possible_leaders: ids(4), ahead: &ids(4) };
        gap.decide(&peers, &replies.into())
    }

    #[test]
    fn one_peer_restores_a_committed_entry_that_continues_the_log() {
        for term in 4..=7 {
            assert_eq!(decide(&committed(term), 1, after(4), term), Repair(entry(10, term)));
        }
        assert_eq!(decide(&committed(5), 1, after(5), 5), Wait);
        assert_eq!(decide(&committed(6), 1, after(4), 5), Wait);
    }

    #[test]
    fn a_majority_restores_an_entry_of_the_next_entrys_term() {
        assert_eq!(decide(&GAP, 2, after(4), 7), Wait);
        assert_eq!(decide(&GAP, 3, after(4), 7), Repair(entry(10, 7)));
    }

    #[test]
    fn an_uncommitted_entry_does_not_replace_one_that_a_silent_leader_may_have() {
        let last = Gap { terms: Term(4)..=Term(u64::MAX), next_known: None, ..GAP };
        assert_eq!(decide(&last, 3, after(4), 5), Wait);
        assert_eq!(decide(&last, 4, after(4), 5), Repair(entry(10, 5)));
    }

    #[test]
    fn an_uncommitted_entry_must_lead_to_the_next_entry_of_this_log() {
        for (next_term, action) in [(4, Wait), (7, Repair(entry(10, 4)))] {
            let replies = [entry(10, 4), entry(11, next_term)].map(|it| {
                let verdict = |id| (id, RepairVerdict::Entry(it.clone()));
                (it.index, ids(4).into_iter().map(verdict).collect())
            });
            let peers =
                Peers { voters: &ids(5), quorum: 3, possible_leaders: ids(4), ahead: &ids(0) };
            assert_eq!(GAP.decide(&peers, &replies.into()), action);
        }
    }

    /// The peer sent both entries as the leader, and lost the second one in a crash.
    #[test]
    fn one_of_two_nodes_restores_an_entry_whose_successor_only_it_has() {
        let peers = Peers { voters: &ids(2), quorum: 1, possible_leaders: ids(1), ahead: &ids(0) };
        for (next, action) in
            [(COMPACTED, Wait), (RepairVerdict::Lacks, RepairAsLast(entry(10, 4)))]
        {
            let replies = [(10, RepairVerdict::Entry(entry(10, 4))), (11, next)]
                .map(|(index, verdict)| (LogIndex(index), [(NodeId(1), verdict)].into()));
            assert_eq!(GAP.decide(&peers, &replies.into()), action);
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
            let peers =
                Peers { voters: &ids(5), quorum: 3, possible_leaders: ids(4), ahead: &ids(ahead) };
            assert_eq!(GAP.decide(&peers, &[(GAP.index, replies)].into()), action);
        }
    }

    #[test]
    fn a_compacted_previous_entry_does_not_prove_that_the_logs_match() {
        assert_eq!(decide(&committed(5), 3, COMPACTED, 5), Wait);
        assert_eq!(decide(&committed(4), 3, COMPACTED, 4), Repair(entry(10, 4)));
        let gap = Gap { follows_snapshot: true, ..committed(5) };
        assert_eq!(decide(&gap, 3, COMPACTED, 5), Repair(entry(10, 5)));
    }
}
