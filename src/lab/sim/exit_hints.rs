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
use super::coverage::CoverageEvent;
use super::properties::PropertyResult;
use super::simulation::{ScheduledEvent, Simulation};
use kvraft_chaos::link::{Class, Link, Policy};
use kvraft_replica::Event;
use kvraft_types::{Instant, Random, Term};

/// Size of the packet that closes a connection.
const HINT_BYTES: usize = 64;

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
            self.coverage.count(CoverageEvent::ExitNoticed);
            for at in self.arrivals_under(policy) {
                self.enqueue(at, ScheduledEvent::ExitHint { node: index, term });
            }
        }
    }

    /// Breaks some of the connections to the leader, which keeps running.
    pub(crate) fn reset_connections(&mut self) {
        let (leader, mut random) = (self.leader(), Random::from_seed(self.digest));
        for index in (0..self.nodes.len()).filter(|_| random.chance(0.3)) {
            let Some(term) = self.lose_connection(index, leader) else { continue };
            self.coverage.count(CoverageEvent::ConnectionReset);
            self.enqueue(self.now, ScheduledEvent::ExitHint { node: index, term });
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

    /// Returns the times at which the copies of a hint arrive over a link with this policy.
    fn arrivals_under(&mut self, policy: Policy) -> Vec<Instant> {
        // Each follower's hint meets its own delays.
        self.mix(1);
        let mut link = Link::new(Random::from_seed(self.digest));
        // An invalid policy would have been refused with the schedule.
        let _ = link.set_policy(policy, self.now);
        let at_once = link.admit((), Class::Control, HINT_BYTES, self.now);
        let mut arrivals = Vec::from_iter(at_once.map(|()| self.now));
        while let Some(at) = link.next_deadline() {
            arrivals.extend(link.due(at).map(|()| at));
        }
        arrivals
    }

    /// Tells a node that the leader of `term` seems to have exited.
    pub(crate) fn pass_hint(&mut self, index: usize, term: Term) -> PropertyResult {
        let node = &self.nodes[index];
        if !node.is_up() {
            return Ok(());
        }
        let id = node.id;
        let still = if node.paused > 0 { " (paused)" } else { "" };
        let text = || format!("{id}{still} gets a hint: the leader of term {term} has exited");
        self.story.record(self.now, text);
        self.offer(index, Event::LeaderExited { term })
    }
}
