//! Recovery of a node whose log has lost its end.
//!
//! # Problem
//! The node may have signed statements that it no longer knows, in views that it no longer knows.
//! If it contradicted one, it would be a liar.
//!
//! # Rule
//! The node records the loss, and signs nothing. It submits a nonce as a
//! [request](crate::requests), and a second nonce once the first is committed. When the second is
//! committed too, the node signs again. Until then it counts towards `f`, so the other nodes must
//! be a quorum.
//!
//! # Why it is safe
//! Suppose that the node had reached view `v`. So a quorum had signed in view `v - 1`, and one of
//! its honest nodes also notarizes the block with the first nonce. That block therefore has at
//! least view `v - 1`, and the second block at least view `v`. A node signs only in views after its
//! last commit. No claim of a peer is needed, and an idle group moves on too.
//!
//! # Details
//! A disk that has gone back to an older copy of all its files looks intact. The node notices that
//! loss if it finds its own signature in a certificate for a view that it has not reached.

use kvraft_types::Instant;
use serde::{Deserialize, Serialize};

use crate::{Block, Certificate, Digest, Simplex};

/// Number of nonces that must be committed, one after the other.
const NONCES: u64 = 2;

/// State of a recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct LostVotes {
    submitted: u64,
    /// Nonce that waits for a block.
    pending: Option<Digest>,
}

impl LostVotes {
    pub fn block_committed(&mut self, block: &Block) {
        self.pending.take_if(|nonce| block.header().reads.contains(nonce));
    }
}

impl Simplex {
    /// Submits the next nonce, or ends the recovery.
    pub(crate) fn recover_votes(&mut self, now: Instant) {
        let Some(lost) = self.lost_votes.as_mut().filter(|lost| lost.pending.is_none()) else {
            return;
        };
        if lost.submitted == NONCES {
            self.lost_votes = None;
            self.draft();
            return;
        }
        lost.submitted += 1;
        let numbers = [self.config.seed, self.config.id.0, self.view.0, lost.submitted];
        let nonce = Digest::of("recovery", [numbers.map(u64::to_le_bytes).as_flattened()]);
        lost.pending = Some(nonce);
        self.submit_nonce(now, nonce);
    }

    /// Begins to recover if `certificate` has a vote of this node that it has forgotten.
    pub(crate) fn look_for_lost_vote(&mut self, certificate: &Certificate) {
        if certificate.view() > self.view && certificate.signatures.contains_key(&self.id()) {
            self.lost_votes.get_or_insert_default();
            self.draft();
        }
    }
}
