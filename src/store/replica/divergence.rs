//! State comparison, which detects replicas whose states differ.
//!
//! # The problem
//! Consensus makes the logs equal. But applying them may still give different states, because of a
//! bug, a flipped bit in memory, or two programs that compute differently. Every replica then
//! continues to answer, and the answers contradict each other. This may go unnoticed for months,
//! and then nobody can tell which replica was right.
//!
//! # The rule
//! The state machine maintains a hash of its whole state ([`kv::hash`](kvraft_kv::hash)). At every
//! index that is a multiple of [`hash_every`](super::Options::hash_every), each replica sends its
//! hash to all others. It then compares the hashes of the voters:
//!
//! - A majority has a different hash than this replica: this replica is wrong. It stops, and must
//!   not be restarted on this data before it has been examined.
//! - No hash can reach a majority: it is unknown which replicas are right. All of them refuse
//!   writes, to prevent further damage, and raise an alarm. An operator must decide.
//!
//! A learner compares its hash but does not count.
//!
//! # Caveats
//! Messages may be lost, and a replica that has not finished a large deletion sends no hash. A
//! difference persists, so a later index reveals it. A replica that catches up can compare only
//! with recent hashes of the others. So every replica that receives a different hash for an index
//! answers with its own, and a replica in the minority that is late learns of the difference.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use super::{Fatal, PeerMessage};
use kvraft_core_api::{Consensus, FaultModel};
use kvraft_types::{LogIndex, NodeId};

/// Number of hashes kept for each replica, including this one.
const MAX_HASHES: usize = 64;

/// State hashes that the replicas have reported.
#[derive(Clone, Debug)]
pub struct DivergenceDetector {
    interval: u64,
    own: BTreeMap<LogIndex, u128>,
    peers: BTreeMap<NodeId, BTreeMap<LogIndex, u128>>,
    /// Index at which no hash could reach a majority.
    disagreed_at: Option<LogIndex>,
}

/// Result of comparing the hashes at one index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HashComparison {
    /// This replica is not known to be wrong.
    NotDiverged,
    /// A majority of the voters has this other hash.
    Minority { majority: u128 },
    /// No hash can reach a majority.
    NoMajority,
}

impl DivergenceDetector {
    /// Creates a comparison at each multiple of `interval`. Zero disables it.
    pub fn at_every(interval: u64) -> DivergenceDetector {
        let (own, peers) = (BTreeMap::new(), BTreeMap::new());
        DivergenceDetector { interval, own, peers, disagreed_at: None }
    }

    /// True if the replicas compare their states at `index`.
    pub fn is_due(&self, index: LogIndex) -> bool {
        self.interval > 0 && index.0.is_multiple_of(self.interval)
    }

    /// Records a hash from another replica. Returns true if it is new and differs from this
    /// replica's hash.
    fn record(&mut self, from: NodeId, index: LogIndex, hash: u128) -> bool {
        let known = self.peers.entry(from).or_default().insert(index, hash);
        drop_oldest(self.peers.entry(from).or_default());
        let differs = self.own.get(&index).is_some_and(|own| *own != hash);
        differs && known != Some(hash)
    }

    fn compare(
        &self,
        index: LogIndex,
        id: NodeId,
        voters: &BTreeSet<NodeId>,
        model: FaultModel,
    ) -> HashComparison {
        let Some(own) = self.own.get(&index) else { return HashComparison::NotDiverged };
        let hashes = |voter: &NodeId| match *voter == id {
            true => Some(*own),
            false => self.peers.get(voter)?.get(&index).copied(),
        };
        if voters.iter().filter_map(hashes).all(|hash| hash == *own) {
            return HashComparison::NotDiverged;
        }
        let mut counts: BTreeMap<u128, usize> = BTreeMap::new();
        voters.iter().filter_map(hashes).for_each(|hash| *counts.entry(hash).or_default() += 1);
        let Some((most, count)) = counts.iter().max_by_key(|(_, count)| **count) else {
            return HashComparison::NotDiverged;
        };
        let quorum = model.quorum(voters.len());
        let silent = voters.len() - counts.values().sum::<usize>();
        match *count >= quorum {
            true if most == own => HashComparison::NotDiverged,
            true => HashComparison::Minority { majority: *most },
            false if count + silent < quorum => HashComparison::NoMajority,
            false => HashComparison::NotDiverged,
        }
    }

    /// Sends the hash of the state at `index` to the other replicas, and compares it.
    pub(super) fn broadcast(&mut self, cx: &mut Context<impl Consensus>, index: LogIndex) {
        // Without a hash now, a later index reveals a difference as well.
        let Some(hash) = cx.state.hash() else { return };
        self.own.insert(index, hash);
        drop_oldest(&mut self.own);
        for to in cx.others() {
            cx.send(to, PeerMessage::StateHash { index, hash });
        }
        self.check_divergence(cx, index);
    }

    /// Handles another replica's hash of the state at `index`.
    pub(super) fn on_state_hash(
        &mut self,
        cx: &mut Context<impl Consensus>,
        from: NodeId,
        index: LogIndex,
        hash: u128,
    ) {
        if !self.is_due(index) || !cx.is_member(from) {
            return;
        }
        if self.record(from, index, hash)
            && let Some(own) = self.own.get(&index)
        {
            let message = PeerMessage::StateHash { index, hash: *own };
            cx.send(from, message);
        }
        self.check_divergence(cx, index);
    }

    fn check_divergence<C: Consensus>(&mut self, cx: &mut Context<C>, index: LogIndex) {
        match self.compare(index, cx.id, &cx.configuration.voters, C::FAULT_MODEL) {
            HashComparison::NotDiverged => {}
            HashComparison::Minority { majority } => {
                let own = self.own.get(&index).copied().unwrap_or_default();
                cx.failure.get_or_insert(Fatal::Diverged { index, own, majority });
            }
            HashComparison::NoMajority => {
                cx.disagreed_at = Some(*self.disagreed_at.get_or_insert(index));
            }
        }
    }
}

fn drop_oldest(hashes: &mut BTreeMap<LogIndex, u128>) {
    while hashes.len() > MAX_HASHES {
        hashes.pop_first();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(own: u128, others: &[Option<u128>]) -> HashComparison {
        let index = LogIndex(1024);
        let mut detector = DivergenceDetector::at_every(1024);
        detector.own.insert(index, own);
        for (position, hash) in others.iter().enumerate() {
            hash.map(|hash| detector.record(NodeId(position as u64 + 2), index, hash));
        }
        let voters = (1..=others.len() as u64 + 1).map(NodeId).collect();
        detector.compare(index, NodeId(1), &voters, FaultModel::Crash)
    }

    #[test]
    fn only_a_majority_of_the_voters_proves_divergence() {
        assert_eq!(compare(1, &[]), HashComparison::NotDiverged);
        assert_eq!(compare(1, &[Some(1), Some(2)]), HashComparison::NotDiverged);
        assert_eq!(
            compare(1, &[Some(2), None]),
            HashComparison::NotDiverged,
            "the third may say either"
        );
        assert_eq!(compare(1, &[Some(2), Some(2)]), HashComparison::Minority { majority: 2 });
        assert_eq!(compare(1, &[Some(2), Some(3)]), HashComparison::NoMajority);
        assert_eq!(compare(1, &[Some(2)]), HashComparison::NoMajority, "one against one");
        assert_eq!(compare(1, &[Some(2), Some(2), None, None]), HashComparison::NotDiverged);
        assert_eq!(compare(1, &[Some(1), Some(2), Some(2), Some(3)]), HashComparison::NoMajority);
    }

    #[test]
    fn a_learner_compares_and_does_not_count() {
        let index = LogIndex(1024);
        let mut detector = DivergenceDetector::at_every(1024);
        detector.own.insert(index, 1);
        detector.record(NodeId(2), index, 2);
        let voters = [NodeId(2)].into();
        let verdict = detector.compare(index, NodeId(1), &voters, FaultModel::Crash);
        assert_eq!(verdict, HashComparison::Minority { majority: 2 });
    }

    #[test]
    fn stored_hashes_are_bounded_and_a_difference_is_answered_once() {
        let mut detector = DivergenceDetector::at_every(1);
        detector.own.insert(LogIndex(500), 7);
        for index in 0..1000 {
            let differs = detector.record(NodeId(2), LogIndex(index), 8);
            assert_eq!(differs, index == 500);
        }
        assert_eq!(detector.peers[&NodeId(2)].len(), MAX_HASHES);
        detector.own.insert(LogIndex(999), 7);
        assert!(!detector.record(NodeId(2), LogIndex(999), 8), "already known");
    }
}
