//! Liveness check: once the faults end, the cluster must make progress.
//!
//! First only a random majority runs, drawn from the seed, which shows that no single node is
//! needed. Then all nodes run. In both phases, a write through every live node must be
//! acknowledged. In the end, all replicas must be equal.
//!
//! Raft guarantees progress only if messages take much less time than an election timeout (paper
//! §5.6). A bare majority needs all of its links, so a single late message deposes the leader. The
//! network's delays therefore vary less during this check.

use std::collections::BTreeSet;
use std::time::Duration;

use super::node::Node;
use super::properties::{Broken, Checked, progress};
use super::schedule::Loss;
use super::world::{Happening, World};
use crate::consensus::{Configuration, Consensus};
use crate::link::{Distribution, Policy};
use crate::types::{NodeId, Random};

/// Returns true if the nodes in `left` form a quorum.
fn has_quorum(configuration: &Configuration, left: &BTreeSet<NodeId>) -> bool {
    [&configuration.voters, &configuration.outgoing]
        .into_iter()
        .all(|voters| voters.is_empty() || voters.intersection(left).count() > voters.len() / 2)
}

/// Longest message delay after the faults end: half of the shortest election timeout.
const LONGEST_DELAY: Duration = Duration::from_millis(75);

/// Returns `network` with so little jitter that no delay exceeds 75 ms.
pub fn in_time(network: Policy) -> Policy {
    let room = LONGEST_DELAY.saturating_sub(network.delay);
    let jitters = match network.distribution {
        Distribution::Uniform => 1,
        Distribution::Normal => 6,
        Distribution::LongTail => 127,
    };
    Policy { jitter: network.jitter.min(room / jitters), ..network }
}

/// Time limit for each condition that a healed cluster must reach.
const BOUND: Duration = Duration::from_secs(60);

impl World {
    /// Ends all faults and checks that the cluster makes progress.
    pub fn heal(&mut self) -> Checked {
        self.story.tell(self.now, || "— the faults end".to_owned());
        self.clients.closing = true;
        self.make_peace()?;
        for place in 0..self.nodes.len() {
            self.start(place)?;
        }
        self.run_until("every damaged log is repaired", |world| {
            world.nodes.iter().all(|node| !node.repairing)
        })?;
        let down = self.minority();
        let ids: Vec<_> = down.iter().map(|place| self.nodes[*place].id.to_string()).collect();
        if !ids.is_empty() {
            self.story.tell(self.now, || {
                format!(
                    "— the others must continue without {}, which may stay down",
                    ids.join(", ")
                )
            });
        }
        for place in &down {
            self.nodes[*place].held_down += 1;
            self.crash(*place, Loss::Nothing);
        }
        self.settle("there is a leader and no pending membership change (a majority alone)")?;
        let up = self.live_members();
        self.probe(&up, "a majority alone")?;
        for place in &down {
            self.nodes[*place].held_down -= 1;
            self.start(*place)?;
        }
        self.settle("there is a leader and no pending membership change (all nodes)")?;
        let all = self.live_members();
        self.probe(&all, "all nodes")?;
        self.run_until("all replicas are equal", |world| world.are_equal())
    }

    /// Selects as many random nodes as the cluster can lose while keeping a quorum in every
    /// configuration that a node knows.
    fn minority(&self) -> Vec<usize> {
        let mut random = Random::from_seed(self.schedule.seed ^ 0xacce_55ed);
        let cores = self.nodes.iter().filter_map(Node::core);
        let mut known: Vec<Configuration> = cores.map(|core| core.status().configuration).collect();
        known.push(self.members.1.clone());
        let takes_part = |node: &&Node| node.core().is_some();
        let mut left: BTreeSet<NodeId> =
            self.nodes.iter().filter(takes_part).map(|node| node.id).collect();
        let mut places: Vec<usize> = (0..self.nodes.len()).collect();
        let mut down = Vec::new();
        while !places.is_empty() {
            let place = places.swap_remove(random.below(places.len() as u64) as usize);
            let id = self.nodes[place].id;
            if left.remove(&id) {
                match known.iter().all(|configuration| has_quorum(configuration, &left)) {
                    true => down.push(place),
                    false => drop(left.insert(id)),
                }
            }
        }
        down
    }

    /// Waits until there is a leader whose configuration is committed.
    fn settle(&mut self, what: &str) -> Checked {
        let mut turns = 0;
        self.run_until(what, |world| {
            turns += 1;
            let place = world.leader();
            let node = &world.nodes[place];
            let Some(core) = node.core().filter(|_| node.leads && turns % 32 == 0) else {
                return false;
            };
            let status = core.status();
            status.configuration.outgoing.is_empty() && status.configuration == world.members.1
        })
    }

    /// Returns the members that are running.
    fn live_members(&self) -> Vec<usize> {
        let members = self.members.1.members();
        let is_live = |place: &usize| {
            let node = &self.nodes[*place];
            node.is_up() && members.contains(&node.id)
        };
        (0..self.nodes.len()).filter(is_live).collect()
    }

    /// Checks that a write through each of these nodes is acknowledged.
    fn probe(&mut self, places: &[usize], who: &str) -> Checked {
        let keys = self.schedule.setting.keys;
        let probers: Vec<usize> =
            places.iter().map(|place| self.clients.add_prober(*place, keys)).collect();
        for client in &probers {
            self.arrange(self.now, Happening::Client { client: *client });
        }
        let what = format!("a write through every live node is acknowledged ({who})");
        self.run_until(&what, |world| probers.iter().all(|client| world.clients.is_done(*client)))
    }

    pub fn run_until(&mut self, what: &str, done: impl FnMut(&mut World) -> bool) -> Checked {
        let until = self.now + BOUND;
        if self.run(until, done)? {
            return Ok(());
        }
        let how = format!("not true after {BOUND:?} without faults: {what}\n{}", self.describe());
        Err(Broken { rule: &progress::RULE, how })
    }

    /// Returns true if all members have applied every committed entry and their logs hold no
    /// others.
    fn are_equal(&mut self) -> bool {
        let committed = self.properties.committed();
        let members = self.live_members();
        self.clients.are_idle()
            && members.iter().all(|place| {
                let node = &self.nodes[*place];
                let applied = node.replica.as_ref().map(|r| r.machine().applied_index());
                let held = self.properties.mirror(node.id).map(|m| m.held.tail().index);
                applied == Some(committed) && held == Some(committed)
            })
    }

    /// Describes the state of each node in one line.
    pub fn describe(&self) -> String {
        let line = |node: &Node| match node.core() {
            None if node.repairing => {
                let repair = node.replica.as_ref().and_then(|replica| replica.status().repair);
                format!("  {}", repair.map(|repair| repair.waits_for).unwrap_or_default())
            }
            None => format!("  node {} is down", node.id),
            Some(core) => {
                let c = core.status();
                format!(
                    "  node {} {} term {} leader {} last {}/{} durable {} commit {} applied {}",
                    node.id,
                    c.role,
                    c.term,
                    c.leader.map_or("none".into(), |id| id.to_string()),
                    c.last_index,
                    c.last_term,
                    c.durable_index,
                    c.commit_index,
                    c.applied_index,
                )
            }
        };
        self.nodes.iter().map(line).collect::<Vec<_>>().join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::{Class, Link};
    use crate::sim::{Plan, draw};

    #[test]
    fn during_recovery_messages_arrive_well_within_an_election_timeout() {
        for seed in 0..50 {
            let mut world = World::new(draw(seed, &Plan::default()), false).unwrap();
            world.make_peace().unwrap();
            let policy = world.links[1].policy().clone();
            let mut link = Link::new(Random::from_seed(seed));
            link.set_policy(policy.clone(), world.now).unwrap();
            for message in 0..1000 {
                link.admit(message, Class::Control, 64, world.now);
            }
            link.due(world.now + LONGEST_DELAY).for_each(drop);
            assert_eq!(link.waiting().messages, 0, "seed {seed}: {policy}");
        }
    }
}
