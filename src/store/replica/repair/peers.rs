//! The nodes that a repairing replica asks.
//!
//! Its log may name none of the current members. Their leader or candidates still send it messages,
//! so it asks those too. That is safe under Log Matching: an entry with the right index and term is
//! the same everywhere, a snapshot is committed, and only voters count for a truncation.

use std::collections::BTreeSet;

use super::RepairingReplica;
use kvraft_core_api::Consensus;
use kvraft_storage::Disk;
use kvraft_types::NodeId;

/// Maximum number of nodes that are asked although the log does not name them.
const MAX_NEWCOMERS: usize = 16;

impl<C: Consensus, D: Disk> RepairingReplica<C, D> {
    /// Returns all other nodes that were members at any time covered by the log, or since.
    pub(crate) fn peers(&self) -> BTreeSet<NodeId> {
        let logged = self.configurations.iter().flat_map(|(_, it)| it.members());
        let mut peers: BTreeSet<_> = logged.chain(self.snapshot.configuration.members()).collect();
        peers.extend(&self.newcomers);
        peers.remove(&self.id);
        peers
    }

    /// Notes that `node` takes this replica for a member.
    pub(super) fn note_sender(&mut self, node: NodeId) {
        if Self::LOG_MATCHING && !self.peers().contains(&node) {
            self.newcomers.insert(node);
        }
        if self.newcomers.len() > MAX_NEWCOMERS {
            self.newcomers.pop_first();
        }
    }
}
