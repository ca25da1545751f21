//! Simulated operators, who change the membership, transfer leadership and take snapshots while
//! faults occur. This module also manages the nodes that join and leave.

use std::time::Duration;

use super::coverage::Seen;
use super::node::Node;
use super::properties::Checked;
use super::schedule::{Errand, Loss, Target};
use super::world::{Happening, World, unsound};
use crate::consensus::raft::Raft;
use crate::consensus::{Change, Configuration, Consensus, Payload};
use crate::museum::Bug;
use crate::replica::{Event, Observation, Order, OrderResult};
use crate::types::{LogIndex, NodeId, Ticket};

/// Timeout of an operator's request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Longest time in milliseconds that a removed node keeps running. In practice, an operator stops
/// its process some time after the removal.
const LINGERS: u64 = 2_000;

impl World {
    /// Sends an operator's request to the leader, or to the first node if no node leads. A snapshot
    /// request goes to its target.
    pub fn run_errand(&mut self, errand: Errand) -> Checked {
        let leader = self.leader();
        let (place, order) = match errand {
            Errand::Snapshot { target } => (self.find(target), Some(Order::TakeSnapshot)),
            Errand::Transfer { to } => {
                let to = to.map(|to| self.nodes[self.find(to)].id);
                (leader, Some(Order::Transfer { to }))
            }
            _ => {
                let changes = self.changes(errand, leader)?;
                (leader, changes.map(|changes| Order::ChangeMembership { changes }))
            }
        };
        let node = &self.nodes[place];
        let (Some(order), true) = (order, node.is_up() && node.paused == 0) else { return Ok(()) };
        // Clients' request ids count up from zero, operators' ids down from the maximum.
        let ticket = Ticket(u64::MAX - self.steps);
        self.turn(place, Event::Order { ticket, order, timeout: TIMEOUT })
    }

    /// Translates a request into membership changes, based on the leader's configuration.
    fn changes(
        &mut self,
        errand: Errand,
        leader: usize,
    ) -> Result<Option<Vec<Change>>, super::Broken> {
        let Some(core) = self.nodes[leader].core() else { return Ok(None) };
        let current = core.status().configuration;
        let learner = |nth: u64| {
            let count = current.learners.len().max(1) as u64;
            current.learners.iter().nth((nth % count) as usize).copied()
        };
        let promote = |nth| learner(nth).map(|node| Change::Promote { node });
        // At least two voters must remain, and most of them must have an intact disk. A crashed
        // node comes back, but a damaged one may not.
        let voter = |target: Target| {
            let id = self.nodes[self.find(target)].id;
            let rest = current.voters.iter().filter(|other| **other != id);
            let sound = rest.clone().filter(|id| self.has_a_disk(**id)).count();
            let enough = current.voters.len() > 2 && sound * 2 > rest.count();
            (current.voters.contains(&id) && enough).then_some(id)
        };
        Ok(match errand {
            Errand::AddLearner => {
                let joining = self.newcomer(&current)?;
                joining
                    .map(|node| vec![Change::AddLearner { node, address: format!("sim:{node}") }])
            }
            Errand::Promote { nth } => promote(nth).map(|change| vec![change]),
            Errand::Demote { target } => voter(target).map(|node| vec![Change::Demote { node }]),
            Errand::Remove { target: Target::Node(node) } if current.learners.contains(&node) => {
                Some(vec![Change::Remove { node }])
            }
            Errand::Remove { target } => voter(target).map(|node| vec![Change::Remove { node }]),
            Errand::Replace { target } => match (promote(0), voter(target)) {
                (Some(change), Some(node)) => Some(vec![change, Change::Remove { node }]),
                _ => None,
            },
            Errand::Transfer { .. } | Errand::Snapshot { .. } => None,
        })
    }

    fn has_a_disk(&self, id: NodeId) -> bool {
        self.nodes.iter().any(|node| node.id == id && !node.damaged)
    }

    /// Returns true if the cluster keeps a majority without `id`, in every configuration that a
    /// node knows.
    fn can_spare(&self, id: NodeId) -> bool {
        let cores = self.nodes.iter().filter_map(Node::core);
        let known = cores.map(|core| core.status().configuration);
        let is_left = |other: &&NodeId| **other != id && self.has_a_disk(**other);
        known.chain([self.members.1.clone()]).all(|configuration| {
            [&configuration.voters, &configuration.outgoing].iter().all(|voters| {
                voters.is_empty() || voters.iter().filter(is_left).count() * 2 > voters.len()
            })
        })
    }

    /// Returns a running node that is not a member and never was. Creates its empty log if needed.
    fn newcomer(&mut self, current: &Configuration) -> Result<Option<NodeId>, super::Broken> {
        let members = current.members();
        let fresh = |place: &usize| {
            let node = &self.nodes[*place];
            !node.retired && !node.removed && !members.contains(&node.id)
        };
        let first = self.schedule.nodes as usize;
        let Some(place) = (first..self.nodes.len()).find(fresh) else { return Ok(None) };
        if !self.nodes[place].born && self.disk_is_at_fault(place) {
            return Ok(None);
        }
        let node = &mut self.nodes[place];
        let id = node.id;
        if !node.born {
            node.bear(None)
                .map_err(|error| unsound(format!("node {id} cannot be created: {error}")))?;
            self.properties.created_empty(id);
            self.coverage.count(Seen::Joined);
            self.start(place)?;
        }
        Ok(Some(id))
    }

    /// Records the response to an operator's request.
    pub fn order_done(&mut self, ticket: Ticket, result: &OrderResult) {
        let now = self.now;
        let errand = u64::MAX - ticket.0;
        self.coverage.count(match result {
            OrderResult::Done(_) => Seen::OrderDone,
            OrderResult::Refused { .. } => Seen::OrderRefused,
            OrderResult::Unknown(_) => Seen::OrderUnknown,
        });
        self.story.tell(now, || match result {
            OrderResult::Done(says) => format!("operator {errand} receives: {says}"),
            OrderResult::Refused { message, .. } => {
                format!("operator {errand} is refused: {message}")
            }
            OrderResult::Unknown(why) => format!("operator {errand} gets no result: {why}"),
        });
    }

    /// Stops the process of a removed node permanently.
    pub fn retire(&mut self, place: usize) {
        self.crash(place, Loss::Nothing);
        self.nodes[place].retired = true;
    }

    /// Crashes a node and corrupts or empties its disk. If its peers cannot repair it, the cluster
    /// loses it permanently, so only one node may be damaged at a time.
    pub fn damage(&mut self, place: usize, rots_at: Option<f64>) {
        let bug = self.schedule.setting.bugs.has(Bug::WipedNodeReturns);
        let once = self.nodes.iter().all(|node| !node.damaged) || bug;
        if !once || !self.nodes[place].born || !self.can_spare(self.nodes[place].id) {
            return;
        }
        self.crash(place, Loss::Nothing);
        let node = &mut self.nodes[place];
        match rots_at {
            Some(share) => node.damaged = node.rot(share),
            None => {
                node.wipe();
                node.damaged = true;
                self.coverage.count(Seen::Wiped);
                if bug && self.nodes[place].bear(None).is_ok() {
                    self.nodes[place].damaged = false;
                    self.properties.wiped(self.nodes[place].id);
                }
            }
        }
    }

    /// Counts what an observation shows. Returns true if the state machine applied something.
    pub fn count_observation(&mut self, place: usize, observation: &Observation<Raft>) -> bool {
        match observation {
            Observation::Asked(persist) => {
                self.coverage.add(Seen::Truncation, u64::from(persist.truncate_from.is_some()));
                self.coverage.add(Seen::LogDiscarded, u64::from(persist.discard_log));
                let leads = self.nodes[place].leads;
                for entry in &persist.entries {
                    if let Payload::Configuration(configuration) = &entry.payload
                        && leads
                        && !configuration.outgoing.is_empty()
                    {
                        self.coverage.count(Seen::JointChange);
                    }
                }
                false
            }
            Observation::ReadLog { .. } => {
                self.coverage.count(Seen::LogRead);
                false
            }
            Observation::SnapshotSaved { .. } => {
                self.coverage.count(Seen::SnapshotTaken);
                false
            }
            Observation::Compacted { .. } => {
                self.coverage.count(Seen::Compacted);
                false
            }
            Observation::Durable(_) => false,
            Observation::Installed { .. } => {
                self.coverage.count(Seen::SnapshotInstalled);
                true
            }
            Observation::Applied { index, payload, .. } => {
                if let Payload::Configuration(configuration) = payload {
                    self.membership_applied(*index, configuration);
                }
                true
            }
        }
    }

    /// Handles a committed configuration: counts the changes and schedules the shutdown of removed
    /// nodes.
    fn membership_applied(&mut self, index: LogIndex, now: &Configuration) {
        if index <= self.members.0 {
            return;
        }
        let (_, before) = std::mem::replace(&mut self.members, (index, now.clone()));
        if !now.outgoing.is_empty() || index == LogIndex(1) {
            return;
        }
        self.coverage.count(Seen::ChangeDone);
        let leader = self.nodes[self.leader()].id;
        let was: Vec<NodeId> = before.members().into_iter().collect();
        for id in was {
            let voted = before.voters.contains(&id) || before.outgoing.contains(&id);
            let (votes, learns) = (now.voters.contains(&id), now.learners.contains(&id));
            let kind = match (voted, votes, learns) {
                (true, false, true) => Seen::Demoted,
                (_, false, false) => Seen::Removed,
                _ if before.learners.contains(&id) && votes => Seen::Promoted,
                _ if votes && !before.outgoing.is_empty() && !before.outgoing.contains(&id) => {
                    Seen::Promoted
                }
                _ => continue,
            };
            self.coverage.count(kind);
            if !votes && voted && id == leader {
                self.coverage.count(Seen::LeaderRemoved);
            }
            if kind == Seen::Removed {
                let node = (id.0 - 1) as usize;
                self.nodes[node].removed = true;
                let lingers = Duration::from_millis(self.digest % LINGERS);
                self.arrange(self.now + lingers, Happening::Retire { node });
            }
        }
    }
}
