//! Broken connections, from which a node concludes that its leader has exited.
//!
//! # The problem
//! Such a hint starts an election within milliseconds. If every crash of a process caused one, no
//! run would test what happens when the followers of a crashed leader wait for their timeouts. An
//! up-to-date follower would also always win before a node that returns with an old log, which
//! hides figure 8 of the paper. And no run would have a hint that is late or wrong.
//!
//! # The rule
//! A hint travels like a message from the node that exited: it can be cut off, lost, repeated or
//! delayed. After half of the crashes there is none. A fault of the network also causes wrong ones.

use super::SimulatedCore;
use super::coverage::FurtherEvent;
use super::simulation::{ScheduledEvent, Simulation};
use kvraft_replica::PeerMessage;
use kvraft_types::Random;

impl<C: SimulatedCore> Simulation<C> {
    /// Lets the other nodes notice that a process has exited. A machine that loses power closes no
    /// connections.
    pub(crate) fn close_connections(&mut self, exited: usize) {
        // A scenario's expectations are those of a live cluster, on which a kill is noticed.
        if self.stage.is_none() && Random::from_seed(self.digest).chance(0.5) {
            return;
        }
        let size = self.nodes.len();
        for index in (0..size).filter(|index| *index != exited) {
            let policy = self.links[exited * size + index].policy().clone();
            if policy.cut {
                continue;
            }
            let Some(hint) = self.lose_connection(index, exited) else { continue };
            self.coverage.count_further(FurtherEvent::ExitNoticed);
            // A hint is a message of a node to itself, and nothing else uses that link.
            self.set_policy(index, index, policy);
            self.transmit(index, index, hint);
        }
    }

    /// Breaks some of the connections to the leader, which keeps running.
    pub(crate) fn reset_connections(&mut self) {
        let (leader, mut random) = (self.leader(), Random::from_seed(self.digest));
        for index in (0..self.nodes.len()).filter(|_| random.chance(0.3)) {
            let Some(hint) = self.lose_connection(index, leader) else { continue };
            self.coverage.count_further(FurtherEvent::ConnectionReset);
            self.at_once.push_back((index, index, hint));
            self.enqueue(self.now, ScheduledEvent::AtOnce);
        }
    }

    /// Returns the hint that a node gets when it loses its connection to `peer`, if that matters.
    fn lose_connection(&mut self, index: usize, peer: usize) -> Option<PeerMessage<C::Message>> {
        let (id, peer) = (self.nodes[index].id, self.nodes[peer].id);
        let hint = self.nodes[index].core()?.exit_hint(peer)?;
        self.story.record(self.now, || format!("{id} loses its connection to {peer}"));
        Some(PeerMessage::Consensus(hint))
    }
}
