//! Liveness check: once the faults end, the cluster must make progress.
//!
//! First only a random majority runs, drawn from the seed, which shows that no single node is
//! needed. Then all nodes run. In both phases, a write through every live node must be
//! acknowledged. In the end, all replicas must be equal. None of this is required of a cluster
//! with too much damage: see `damage_limit.rs`.
//!
//! Raft guarantees progress only if messages take much less time than an election timeout (paper
//! §5.6). A bare majority needs all of its links, so a single late message deposes the leader. The
//! network's delays therefore vary less during this check.

use std::time::Duration;

use super::SimulatedCore;
use super::node::Node;
use super::properties::{PropertyResult, PropertyViolation, progress};
use super::schedule::CrashLoss;
use super::simulation::{ScheduledEvent, Simulation};
use kvraft_chaos::link::{Distribution, Policy};
use kvraft_core_api::roster::Change;
use kvraft_types::{NodeId, Random};

/// Longest message delay after the faults end: half of the shortest election timeout.
const LONGEST_DELAY: Duration = Duration::from_millis(75);

/// Returns `network` with so little jitter that no delay exceeds 75 ms.
pub fn limit_jitter(network: Policy) -> Policy {
    let room = LONGEST_DELAY.saturating_sub(network.delay);
    let jitters = match network.distribution {
        Distribution::Uniform => 1,
        Distribution::Normal => 6,
        Distribution::LongTail => 127,
    };
    Policy { jitter: network.jitter.min(room / jitters), ..network }
}

/// Time limit for each condition that a healed cluster must reach.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Time for which clients keep trying a cluster with too much damage.
const DAMAGED_TIME: Duration = Duration::from_secs(5);

impl<C: SimulatedCore> Simulation<C> {
    /// Ends all faults and checks that the cluster makes progress.
    pub fn heal(&mut self) -> PropertyResult {
        self.story.record(self.now, || "— the faults end".to_owned());
        self.end_all_faults()?;
        for node_index in 0..self.nodes.len() {
            self.start(node_index)?;
        }
        if !self.promises_progress() {
            self.run(self.now + DAMAGED_TIME, |_| false)?;
        }
        self.clients.closing = true;
        if !self.promises_progress() {
            return Ok(());
        }
        self.await_repairs()?;
        self.await_decisions()?;
        let down = self.minority();
        let ids: Vec<_> =
            down.iter().map(|node_index| self.nodes[*node_index].id.to_string()).collect();
        if !ids.is_empty() {
            self.story.record(self.now, || {
                format!(
                    "— the others must continue without {}, which may stay down",
                    ids.join(", ")
                )
            });
        }
        for node_index in &down {
            self.nodes[*node_index].held_down += 1;
            self.crash(*node_index, CrashLoss::Nothing);
        }
        self.settle("there is a leader and no pending membership change (a majority alone)")?;
        let up = self.live_members();
        self.probe(&up, "a majority alone")?;
        for node_index in &down {
            self.nodes[*node_index].held_down -= 1;
            self.start(*node_index)?;
        }
        self.settle("there is a leader and no pending membership change (all nodes)")?;
        let all = self.live_members();
        self.probe(&all, "all nodes")?;
        self.check_partial_partition()?;
        self.check_overload(&self.live_members())?;
        self.await_end_of_leases()?;
        self.run_until("all replicas are equal", |simulation| simulation.are_equal())?;
        self.finish_watches()?;
        self.check_all_is_free()?;
        self.check_sick_minority()?;
        self.check_slowness()
    }

    /// Selects as many random nodes as the cluster can lose while keeping a quorum in every
    /// configuration that a node knows.
    fn minority(&self) -> Vec<usize> {
        let mut random = Random::from_seed(self.schedule.seed ^ 0xacce_55ed);
        let liars = &self.properties.liars;
        let mut absent = &self.ids_where(|node| node.core().is_none() || node.damaged) | liars;
        let mut indexes: Vec<usize> = (0..self.nodes.len()).collect();
        // Falling silent is a lie too, and some traps of a liar close only then.
        let falls_silent = |id: &&NodeId| (self.schedule.seed ^ id.0).is_multiple_of(2);
        let mut down: Vec<_> =
            liars.iter().filter(falls_silent).map(|id| id.0 as usize - 1).collect();
        while !indexes.is_empty() {
            let node_index = indexes.swap_remove(random.below(indexes.len() as u64) as usize);
            let id = self.nodes[node_index].id;
            if !absent.contains(&id) && self.can_spare(&(&absent | &[id].into())) {
                absent.insert(id);
                down.push(node_index);
            }
        }
        down
    }

    /// Returns the voters that are running, the leader first.
    pub(crate) fn live_voters(&self) -> Vec<usize> {
        let mut live = self.live_members();
        live.retain(|node| self.members.1.voters.contains(&self.nodes[*node].id));
        live.sort_by_key(|node| *node != self.leader());
        live
    }

    /// Returns true if the live members besides `nodes` are a quorum.
    pub(crate) fn can_lose(&self, nodes: &[usize]) -> bool {
        let roster = Self::roster(&self.members.1, &self.ids_where(|node| !node.is_up()));
        roster.survives(nodes.iter().map(|node| Change::Lose(self.nodes[*node].id)))
    }

    /// Waits until there is a leader whose configuration is committed.
    fn settle(&mut self, what: &str) -> PropertyResult {
        if !C::HAS_LEADER {
            return Ok(());
        }
        let mut turns = 0;
        self.run_until(what, |simulation| {
            turns += 1;
            let node_index = simulation.leader();
            let node = &simulation.nodes[node_index];
            let Some(core) = node.core().filter(|_| node.leads && turns % 32 == 0) else {
                return false;
            };
            let status = core.status();
            status.configuration.outgoing.is_empty() && status.configuration == simulation.members.1
        })
    }

    /// Returns the honest members that are running.
    pub(crate) fn live_members(&self) -> Vec<usize> {
        let members = self.members.1.members();
        let is_live = |node_index: &usize| {
            let node = &self.nodes[*node_index];
            node.is_up() && members.contains(&node.id) && !self.properties.liars.contains(&node.id)
        };
        (0..self.nodes.len()).filter(is_live).collect()
    }

    /// Starts a write through each of these nodes, and returns the clients. They repeat their
    /// writes after `timeout`.
    pub(crate) fn start_probers(&mut self, indexes: &[usize], timeout: Duration) -> Vec<usize> {
        let keys = self.schedule.setting.keys;
        let probers: Vec<usize> =
            indexes.iter().map(|node_index| self.clients.add_prober(*node_index, keys)).collect();
        for client in &probers {
            self.clients.clients[*client].plan.timeout = timeout;
            self.enqueue(self.now, ScheduledEvent::Client { client: *client });
        }
        probers
    }

    /// Checks that a write through each of these nodes is acknowledged.
    pub(crate) fn probe(&mut self, indexes: &[usize], who: &str) -> PropertyResult {
        let probers = self.start_probers(indexes, Duration::from_secs(1));
        let what = format!("a write through every live node is acknowledged ({who})");
        self.run_until(&what, |simulation| {
            probers.iter().all(|client| simulation.clients.is_done(*client))
        })
    }

    pub fn run_until(
        &mut self,
        what: &str,
        done: impl FnMut(&mut Simulation<C>) -> bool,
    ) -> PropertyResult {
        self.run_within(TIMEOUT, what, done)
    }

    pub(crate) fn run_within(
        &mut self,
        timeout: Duration,
        what: &str,
        done: impl FnMut(&mut Simulation<C>) -> bool,
    ) -> PropertyResult {
        if self.run(self.now + timeout, done)? {
            return Ok(());
        }
        let how = format!("not true after {timeout:?} without faults: {what}\n{}", self.describe());
        Err(PropertyViolation { rule: &progress::RULE, how })
    }

    /// Returns true if all members have applied every committed entry and their logs hold no
    /// others.
    fn are_equal(&mut self) -> bool {
        let committed = self.properties.committed();
        let members = self.live_members();
        self.clients.are_idle()
            && members.iter().all(|node_index| {
                let node = &self.nodes[*node_index];
                let applied = node.replica.as_ref().map(|r| r.machine().applied_index());
                let held = self.properties.mirror(node.id).map(|m| m.held.tail().index);
                // Without a leader, nothing replaces a block that failed while the cluster is idle.
                applied == Some(committed) && (held == Some(committed) || !C::HAS_LEADER)
            })
    }

    /// Describes the state of each node in one line.
    pub fn describe(&self) -> String {
        let line = |node: &Node<C>| match node.core() {
            _ if node.repairing || node.is_recovering() => {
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
    use crate::{SimulationOptions, draw};
    use kvraft_chaos::link::{Class, Link};
    use kvraft_consensus::raft::Raft;

    #[test]
    fn during_recovery_messages_arrive_well_within_an_election_timeout() {
        for seed in 0..50 {
            let mut simulation =
                Simulation::<Raft>::new(draw(seed, &SimulationOptions::default()), false).unwrap();
            simulation.end_all_faults().unwrap();
            // A cluster of one node has no link.
            let Some(policy) = simulation.links.get(1).map(|it| it.policy().clone()) else {
                continue;
            };
            let mut link = Link::new(Random::from_seed(seed));
            link.set_policy(policy.clone(), simulation.now).unwrap();
            for message in 0..1000 {
                link.admit(message, Class::Control, 64, simulation.now);
            }
            link.due(simulation.now + LONGEST_DELAY).for_each(drop);
            assert_eq!(link.waiting().messages, 0, "seed {seed}: {policy}");
        }
    }
}
