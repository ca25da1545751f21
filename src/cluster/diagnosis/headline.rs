//! The first line of a diagnosis: which nodes have a problem, and what that means for writes.
//!
//! It uses only what an operator may know. A node that a drill has cut off is thus described by its
//! symptom.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use kvraft_chaos::Fault;
use kvraft_consensus::FaultModel;
use kvraft_control::{ClusterStatus, Health, State};
use kvraft_health::{HealthReport, ProblemKind};
use kvraft_types::NodeId;

#[derive(Clone, Debug, Serialize)]
pub struct Headline {
    /// For example, "nodes 1 and 2 are cut off".
    nodes: String,
    /// For example, "writes continue".
    writes: &'static str,
    /// The health, as a word of JSON.
    severity: &'static str,
    /// Nodes that are behind for a reason that the headline does not give.
    #[serde(skip)]
    vague: Vec<NodeId>,
    /// Size of the quorum and number of the voters, if no quorum is possible.
    #[serde(skip)]
    missing_quorum: Option<(usize, usize)>,
}

/// Problem of a node. The headline lists them in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    CutOff,
    CutOffFromLeader,
    Down,
    Paused,
    Silent,
    Starting,
    DiskFull,
    Stalled,
    Slow,
    StateDiffers,
    OverQuota,
    OutOfMemory,
    Overloaded,
    Failing,
    WithoutLeader,
    Behind,
}

/// The facts that decide the headline.
struct Situation {
    model: FaultModel,
    /// The leader, if the consensus core has a lasting one.
    leader: Option<NodeId>,
    voters: Vec<NodeId>,
    /// Each node, with the problem that its own state shows.
    nodes: BTreeMap<NodeId, Option<Trouble>>,
    /// Pairs of nodes between which an injected fault lets no message pass, in either direction.
    cuts: Vec<[NodeId; 2]>,
    health: Health,
    has_quorum: bool,
    /// Fate of a write that reaches a quorum, unless it succeeds.
    obstacle: Option<&'static str>,
}

const CONTINUE: &str = "writes continue";
const NO_QUORUM: &str = "writes fail without a quorum";

fn obstacle(health: &HealthReport) -> Option<&'static str> {
    let words = if health.has(ProblemKind::AlarmCorrupt) || health.has(ProblemKind::Overloaded) {
        "writes fail"
    } else if health.has(ProblemKind::AlarmNospace) || health.has(ProblemKind::OverQuota) {
        "puts fail, because the quota is full"
    } else if health.has(ProblemKind::DiskFull) {
        "writes fail for lack of disk space"
    } else if health.has(ProblemKind::OutOfMemory) {
        "puts fail for lack of memory"
    } else if health.has(ProblemKind::Stalled) {
        "writes time out, because the quorum is too slow"
    } else {
        "writes fail"
    };
    (health.health == Health::NotReady).then_some(words)
}

impl fmt::Display for Headline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.nodes, self.writes)
    }
}

impl Headline {
    pub(crate) fn of(status: &ClusterStatus, now: u64) -> Headline {
        let health = &status.health;
        let faults = &status.active_faults;
        let model = status.fault_model();
        let ids = || status.nodes.iter().map(|node| node.node);
        let mut cuts = Vec::new();
        for from in ids() {
            let table = Fault::table(0, faults, from);
            let is_cut = |to: &NodeId| {
                let policy = table.policy(*to, now);
                policy.cut || policy.stall || policy.loss >= 1.0
            };
            cuts.extend(ids().filter(is_cut).map(|to| [from, to]));
        }
        let situation = Situation {
            model,
            leader: status.leader.filter(|_| model.capabilities().stable_leader),
            voters: status.view().voters.into_iter().collect(),
            nodes: ids().map(|node| (node, own_trouble(status, model, node))).collect(),
            cuts,
            health: health.health,
            has_quorum: health.has_quorum(),
            obstacle: obstacle(health),
        };
        situation.headline()
    }

    pub(crate) fn of_health(health: &HealthReport) -> Headline {
        let affected = BTreeSet::from_iter(health.problems.iter().flat_map(|it| &it.nodes));
        let nodes = match affected.len() {
            0 => "all nodes are running".to_owned(),
            1 => "one node has a problem".to_owned(),
            count => format!("{count} nodes have problems"),
        };
        let writes =
            if health.has_quorum() { obstacle(health).unwrap_or(CONTINUE) } else { NO_QUORUM };
        let severity = health.health.as_str();
        Headline { nodes, writes, severity, vague: Vec::new(), missing_quorum: None }
    }

    pub fn accepts_writes(&self) -> bool {
        self.severity != Health::NotReady.as_str()
    }

    pub(crate) fn is_vague_about(&self, node: NodeId) -> bool {
        self.vague.contains(&node)
    }

    pub(crate) fn quorum_rule(&self) -> Option<String> {
        let (quorum, voters) = self.missing_quorum.filter(|(_, voters)| *voters > 1)?;
        Some(format!("{quorum} of {voters} voters must run and reach each other"))
    }
}

fn own_trouble(status: &ClusterStatus, model: FaultModel, id: NodeId) -> Option<Trouble> {
    let node = status.node(id)?;
    let problem = status.health.problems.iter().find(|problem| problem.nodes.contains(&id));
    let lacks_leader = model.capabilities().stable_leader
        && node.report.as_ref().is_some_and(|it| it.leader.is_none());
    Some(match node.state {
        State::Stopping | State::Stopped | State::BackingOff | State::CrashLooping => Trouble::Down,
        State::Paused => Trouble::Paused,
        State::Unresponsive => Trouble::Silent,
        State::Starting => Trouble::Starting,
        State::Running => match problem?.kind {
            ProblemKind::DiskFull => Trouble::DiskFull,
            ProblemKind::Stalled => Trouble::Stalled,
            ProblemKind::Slow => Trouble::Slow,
            ProblemKind::StatesDiffer => Trouble::StateDiffers,
            ProblemKind::OverQuota => Trouble::OverQuota,
            ProblemKind::OutOfMemory => Trouble::OutOfMemory,
            ProblemKind::Overloaded => Trouble::Overloaded,
            ProblemKind::Failing => Trouble::Failing,
            _ if lacks_leader => Trouble::WithoutLeader,
            _ => Trouble::Behind,
        },
    })
}

impl Situation {
    fn headline(&self) -> Headline {
        let mut groups: BTreeMap<Trouble, Vec<NodeId>> = BTreeMap::new();
        for node in self.nodes.keys() {
            if let Some(trouble) = self.trouble(*node) {
                groups.entry(trouble).or_default().push(*node);
            }
        }
        let mut parts =
            Vec::from_iter(groups.iter().map(|(trouble, nodes)| self.describe(*trouble, nodes)));
        if parts.is_empty() {
            parts.push(match self.nodes.len() {
                1 => "the node is running".to_owned(),
                count => format!("all {count} nodes are running"),
            });
        }
        // A leader needs an election timeout to notice that it is cut off.
        let has_lost_leader = self.leader.is_some_and(|leader| !self.reaches_quorum(leader));
        let is_possible = self.voters.iter().any(|it| self.is_up(*it) && self.reaches_quorum(*it));
        let writes = if !is_possible {
            NO_QUORUM
        } else if has_lost_leader || !self.has_quorum {
            let has_leaders = self.model.capabilities().stable_leader;
            if has_leaders { "writes wait for a leader" } else { "writes wait" }
        } else {
            self.obstacle.unwrap_or(CONTINUE)
        };
        let vague = groups.range(Trouble::WithoutLeader..).flat_map(|(_, nodes)| nodes);
        let voters = self.voters.len();
        Headline {
            nodes: parts.join(", "),
            writes,
            severity: self.health.as_str(),
            vague: vague.copied().collect(),
            missing_quorum: (!is_possible).then(|| (self.model.quorum(voters), voters)),
        }
    }

    fn are_linked(&self, a: NodeId, b: NodeId) -> bool {
        !self.cuts.contains(&[a, b]) && !self.cuts.contains(&[b, a])
    }

    /// True unless the node is known to take no part. A silent one may only be out of our reach.
    fn is_up(&self, node: NodeId) -> bool {
        match self.nodes.get(&node) {
            Some(Some(Trouble::Down | Trouble::Paused)) => false,
            Some(Some(Trouble::Silent)) => self.has_quorum,
            _ => true,
        }
    }

    fn is_quorum(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        let count = self.voters.iter().filter(|voter| counts(**voter)).count();
        self.model.is_quorum(count, self.voters.len())
    }

    fn reaches_quorum(&self, node: NodeId) -> bool {
        self.is_quorum(|voter| self.is_up(voter) && self.are_linked(node, voter))
    }

    fn trouble(&self, node: NodeId) -> Option<Trouble> {
        let own = self.nodes[&node];
        if matches!(own, Some(Trouble::Down | Trouble::Paused | Trouble::Silent)) {
            return own;
        }
        let leader = self.leader.filter(|leader| self.reaches_quorum(*leader));
        let is_in_minority = !self.is_quorum(|voter| self.are_linked(node, voter));
        match leader {
            Some(leader) if self.are_linked(node, leader) => own,
            _ if is_in_minority => Some(Trouble::CutOff),
            Some(_) => Some(Trouble::CutOffFromLeader),
            // The words about writes say that there is no leader.
            None => own.filter(|it| self.has_quorum || *it < Trouble::WithoutLeader),
        }
    }

    fn describe(&self, trouble: Trouble, nodes: &[NodeId]) -> String {
        let [one, several] = match trouble {
            Trouble::CutOff => ["is cut off", "are cut off"],
            Trouble::CutOffFromLeader => ["cannot reach the leader"; 2],
            Trouble::Down => ["is down", "are down"],
            Trouble::Paused => ["is paused", "are paused"],
            Trouble::Silent => ["does not answer", "do not answer"],
            Trouble::Starting => ["is starting", "are starting"],
            Trouble::DiskFull => ["has a full disk", "have full disks"],
            Trouble::Stalled => ["is stalled", "are stalled"],
            Trouble::Slow => ["is slow", "are slow"],
            Trouble::StateDiffers => ["has different data", "have different data"],
            Trouble::OverQuota => ["is over its quota", "are over their quota"],
            Trouble::OutOfMemory => ["is out of memory", "are out of memory"],
            Trouble::Overloaded => ["is overloaded", "are overloaded"],
            Trouble::Failing => ["fails requests", "fail requests"],
            Trouble::WithoutLeader => ["has no leader", "have no leader"],
            Trouble::Behind => ["is behind", "are behind"],
        };
        match nodes {
            [node] => format!("node {node} {one}"),
            [others @ .., last] if nodes.len() < self.nodes.len() => {
                let others = Vec::from_iter(others.iter().map(NodeId::to_string)).join(", ");
                format!("nodes {others} and {last} {several}")
            }
            _ => format!("all nodes {several}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns five healthy nodes with a leader, whose links between the `groups` are cut.
    fn split(leader: u64, groups: &[&[u64]]) -> Situation {
        let group_of = |node: &NodeId| groups.iter().position(|it| it.contains(&node.0));
        let voters = Vec::from_iter((1..=5).map(NodeId));
        let pairs = voters.iter().flat_map(|a| voters.iter().map(move |b| [*a, *b]));
        Situation {
            model: FaultModel::Crash,
            leader: Some(NodeId(leader)),
            nodes: voters.iter().map(|node| (*node, None)).collect(),
            cuts: pairs.filter(|[a, b]| group_of(a) != group_of(b)).collect(),
            voters,
            health: Health::Ready,
            has_quorum: true,
            obstacle: None,
        }
    }

    fn words(situation: &Situation) -> String {
        situation.headline().to_string()
    }

    #[test]
    fn a_partition_names_its_minority_before_any_node_has_noticed() {
        assert_eq!(words(&split(3, &[])), "all 5 nodes are running; writes continue");
        assert_eq!(words(&split(3, &[&[1, 2]])), "nodes 1 and 2 are cut off; writes continue");
        let with_leader = "nodes 1 and 2 are cut off; writes wait for a leader";
        assert_eq!(words(&split(1, &[&[1, 2]])), with_leader);
        let thirds = "all nodes are cut off; writes fail without a quorum";
        assert_eq!(words(&split(1, &[&[1, 2], &[3, 4]])), thirds);
    }

    #[test]
    fn one_direction_of_one_link_matters_only_at_the_leader() {
        let cut = |from, to| Situation { cuts: vec![[NodeId(from), NodeId(to)]], ..split(1, &[]) };
        assert_eq!(words(&cut(2, 1)), "node 2 cannot reach the leader; writes continue");
        assert_eq!(words(&cut(2, 3)), "all 5 nodes are running; writes continue");
    }

    #[test]
    fn a_node_that_is_down_counts_against_its_side() {
        let mut situation = split(3, &[&[1, 2]]);
        situation.nodes.insert(NodeId(5), Some(Trouble::Down));
        let expected = "nodes 1 and 2 are cut off, node 5 is down; writes fail without a quorum";
        assert_eq!(words(&situation), expected);
        situation.voters.drain(..2);
        assert!(words(&situation).ends_with(CONTINUE), "learners do not count");
    }

    #[test]
    fn an_alarm_stops_the_writes_of_healthy_nodes() {
        let situation = Situation { obstacle: Some("writes fail"), ..split(1, &[]) };
        assert_eq!(words(&situation), "all 5 nodes are running; writes fail");
    }
}
