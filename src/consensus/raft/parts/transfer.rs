//! A leadership [`transfer`](crate::raft::transfer) in progress.

use serde::{Deserialize, Serialize};

use crate::{Proposal, Refusal};
use kvraft_types::{Instant, NodeId, RequestId};

/// Transfer in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Transfer {
    pub to: NodeId,
    pub ticket: Option<RequestId>,
    /// Time at which the leader gives up.
    pub deadline: Instant,
    /// Client commands held back during the transfer.
    held: Vec<Proposal>,
    held_bytes: usize,
}

impl Transfer {
    pub fn new(to: NodeId, ticket: Option<RequestId>, deadline: Instant) -> Transfer {
        Transfer { to, ticket, deadline, held: Vec::new(), held_bytes: 0 }
    }

    /// Returns the commands that were held back.
    pub fn into_held(self) -> Vec<Proposal> {
        self.held
    }

    /// Holds a command back until the transfer ends.
    pub fn hold(&mut self, proposal: Proposal, limit: usize) -> Result<(), Refusal> {
        let total = self.held_bytes + proposal.command.len() + std::mem::size_of::<Proposal>();
        if total > limit {
            return Err(Refusal::Busy);
        }
        self.held_bytes = total;
        self.held.push(proposal);
        Ok(())
    }
}
