//! Voters, quorums and proposers.
//!
//! # Problem
//! In Raft, two majorities share a server, and that server keeps its promise. A liar does not. If
//! two quorums shared only liars, each could decide something different.
//!
//! # Rule
//! Of `n` voters, at most `f = ⌊(n − 1) / 3⌋` may lie or fail. A *quorum* is `q = n − f` voters, so
//! the honest voters alone can form one. Two quorums share at least `2q − n ≥ f + 1` voters, so at
//! least one honest voter is in both.
//!
//! | voters | liars tolerated | quorum |
//! |---|---|---|
//! | 4 | 1 | 3 |
//! | 5 | 1 | 4 |
//! | 7 | 2 | 5 |
//! | 10 | 3 | 7 |
//!
//! There is no election. Time is divided into *views*, and the voters take turns as the *proposer*
//! of a view.
//!
//! # What can go wrong
//! The familiar `2f + 1` is right only if `n = 3f + 1`. With five voters it gives 3:
//! 1. S5 lies. S1, S2 and S5 vote for block a.
//! 2. S3, S4 and S5 vote for block b.
//! 3. Both blocks have a quorum, and no honest voter has contradicted itself.

use std::collections::BTreeSet;

use kvraft_core_api::FaultModel;
use kvraft_types::NodeId;
use serde::{Deserialize, Serialize};

use crate::View;

/// Voters of a group, which never change.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Voters(Vec<NodeId>);

impl Voters {
    /// # Panics
    /// Panics if `voters` is empty.
    pub fn new(voters: &BTreeSet<NodeId>) -> Voters {
        assert!(!voters.is_empty(), "a group needs a voter");
        Voters(voters.iter().copied().collect())
    }

    /// Returns `n`.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns `f`, the number of liars that the group tolerates.
    pub fn tolerated(&self) -> usize {
        FaultModel::Byzantine.tolerated(self.count())
    }

    /// Returns `q`, the number of signatures in a certificate.
    pub fn quorum(&self) -> usize {
        FaultModel::Byzantine.quorum(self.count())
    }

    /// Returns the voter that proposes in `view`.
    pub fn proposer(&self, view: View) -> NodeId {
        self.0[(view.0 % self.count() as u64) as usize]
    }

    pub fn contains(&self, id: NodeId) -> bool {
        self.0.binary_search(&id).is_ok()
    }

    /// Returns the voters in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = NodeId> + Clone + '_ {
        self.0.iter().copied()
    }
}
