//! The first line of a diagnosis: which nodes have a problem, and what that means for writes.
//!
//! It uses only what an operator may know. A node that a drill has cut off is thus described by its
//! symptom.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use kvraft_core_api::roster::{Absence, Member, MemberRole, Roster};
use kvraft_health::{Health, HealthReport, ProblemKind, Trouble};
use kvraft_types::NodeId;

#[derive(Clone, Debug, Serialize)]
pub struct Headline {
    /// For example, "nodes 1 and 2 are cut off".
    nodes: String,
    /// For example, "writes continue".
    writes: &'static str,
    /// The health, as a word of JSON.
    severity: &'static str,
    #[serde(skip)]
    troubles: BTreeMap<NodeId, Option<Trouble>>,
    /// Nodes that are behind or under repair for a reason that the headline does not give.
    #[serde(skip)]
    vague: Vec<NodeId>,
    /// Size of the quorum and number of the voters, if no quorum is possible.
    #[serde(skip)]
    missing_quorum: Option<(usize, usize)>,
    #[serde(skip)]
    has_repair: bool,
}

/// The facts that decide the headline.
struct Situation {
    /// The leader, if the consensus core has a lasting one.
    leader: Option<NodeId>,
    /// The members and the cut links. A member that is only slow or full counts here, because the
    /// words about writes name such an obstacle.
    roster: Roster,
    /// Each node, with the problem that its own state shows.
    nodes: BTreeMap<NodeId, Option<Trouble>>,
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
    /// `has_leader` tells whether a node knows a leader.
    pub(crate) fn of(
        health: &HealthReport,
        roster: &Roster,
        leader: Option<NodeId>,
        has_leader: impl Fn(NodeId) -> bool,
    ) -> Headline {
        let has_leaders = roster.model().capabilities().stable_leader;
        let trouble = |member: &Member| {
            (member.node, health.trouble_of(member.node, has_leaders && !has_leader(member.node)))
        };
        let takes_part = |absence| match absence {
            Absence::Down | Absence::Paused | Absence::Repairing => false,
            // The node may only be out of our reach.
            Absence::Silent => health.has_quorum(),
            _ => true,
        };
        let situation = Situation {
            leader: leader.filter(|_| has_leaders),
            roster: roster.after_return(takes_part),
            nodes: roster.members().iter().map(trouble).collect(),
            health: health.health,
            has_quorum: health.has_quorum(),
            obstacle: obstacle(health),
        };
        situation.headline()
    }

    pub fn accepts_writes(&self) -> bool {
        self.severity != Health::NotReady.as_str()
    }

    /// Returns true if no node has a problem, and writes succeed.
    pub fn is_all_well(&self) -> bool {
        self.writes == CONTINUE && self.troubles.values().all(Option::is_none)
    }

    /// Returns each node with its problem. Unlike the text, this names a node that only lacks the
    /// leader which the whole cluster lacks.
    pub fn troubles(&self) -> &BTreeMap<NodeId, Option<Trouble>> {
        &self.troubles
    }

    pub(crate) fn is_vague_about(&self, node: NodeId) -> bool {
        self.vague.contains(&node)
    }

    pub(crate) fn quorum_rule(&self) -> Option<String> {
        let (quorum, voters) = self.missing_quorum.filter(|(_, voters)| *voters > 1)?;
        let exception = if self.has_repair { ", and one under repair does not count" } else { "" };
        Some(format!("{quorum} of {voters} voters must run and reach each other{exception}"))
    }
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
        let has_lost_leader = self.leader.is_some_and(|leader| self.is_stranded(leader));
        let is_possible = self.roster.has_quorum();
        let writes = if !is_possible {
            NO_QUORUM
        } else if has_lost_leader || !self.has_quorum {
            let has_leaders = self.roster.model().capabilities().stable_leader;
            if has_leaders { "writes wait for a leader" } else { "writes wait" }
        } else {
            self.obstacle.unwrap_or(CONTINUE)
        };
        let is_vague = |trouble| trouble == Trouble::Repairing || trouble >= Trouble::WithoutLeader;
        let vague = groups.iter().filter(|group| is_vague(*group.0)).flat_map(|(_, nodes)| nodes);
        let members = self.roster.members().iter();
        let voters = members.filter(|member| member.role != MemberRole::Learner).count();
        let troubles = self.nodes.iter().map(|(node, own)| (*node, self.trouble(*node).or(*own)));
        Headline {
            troubles: troubles.collect(),
            nodes: parts.join(", "),
            writes,
            severity: self.health.as_str(),
            vague: vague.copied().collect(),
            has_repair: groups.contains_key(&Trouble::Repairing),
            missing_quorum: (!is_possible).then(|| (self.roster.model().quorum(voters), voters)),
        }
    }

    /// True if `node` is not linked to a quorum.
    fn is_stranded(&self, node: NodeId) -> bool {
        !self.roster.is_quorum(|voter| voter.counts() && self.roster.are_linked(node, voter.node))
    }

    fn trouble(&self, node: NodeId) -> Option<Trouble> {
        let own = self.nodes[&node];
        if matches!(own, Some(Trouble::Down | Trouble::Paused | Trouble::Silent)) {
            return own;
        }
        let leader = self.leader.filter(|leader| !self.is_stranded(*leader));
        let is_in_minority =
            !self.roster.is_quorum(|voter| self.roster.are_linked(node, voter.node));
        match leader {
            Some(leader) if self.roster.are_linked(node, leader) => own,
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
            Trouble::Repairing => ["is under repair", "are under repair"],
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
mod tests;
