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
use super::simulation::Simulation;
use kvraft_replica::Event;
use kvraft_types::{Random, Term};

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
            let Some(term) = self.lose_connection(index, exited) else { continue };
            self.coverage.count_further(FurtherEvent::ExitNoticed);
            self.pass_hint(index, term);
        }
    }

    /// Breaks some of the connections to the leader, which keeps running.
    pub(crate) fn reset_connections(&mut self) {
        let (leader, mut random) = (self.leader(), Random::from_seed(self.digest));
        for index in (0..self.nodes.len()).filter(|_| random.chance(0.3)) {
            let Some(term) = self.lose_connection(index, leader) else { continue };
            self.coverage.count_further(FurtherEvent::ConnectionReset);
            self.pass_hint(index, term);
        }
    }

    /// Breaks a node's connection to `peer`. Returns the node's term if `peer` is its leader.
    fn lose_connection(&mut self, index: usize, peer: usize) -> Option<Term> {
        let (id, peer) = (self.nodes[index].id, self.nodes[peer].id);
        let replica = self.nodes[index].replica.as_ref()?;
        let follows = id != peer && replica.leader() == Some(peer);
        if !follows || !C::FAULT_MODEL.capabilities().stable_leader {
            return None;
        }
        self.story.record(self.now, || format!("{id} loses its connection to {peer}"));
        Some(replica.term())
    }

    /// Tells a node that the leader of `term` seems to have exited.
    fn pass_hint(&mut self, index: usize, term: Term) {
        let node = &mut self.nodes[index];
        let (id, event) = (node.id, Event::LeaderExited { term });
        let text = || format!("{id} gets a hint: the leader of term {term} has exited");
        self.story.record(self.now, text);
        if node.paused > 0 {
            node.keep(event);
        } else if let Some(replica) = &mut node.replica {
            replica.handle(node.clock.local(self.now), event);
            self.arrange_wake(index);
        }
    }
}
