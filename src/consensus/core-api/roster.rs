//! The members that count towards a quorum, and whether a quorum survives a change.
//!
//! # Problem
//! A member that runs does not always count. A learner has no vote, a full disk stores no entry,
//! and a voter that recovers answers its leader but promises nothing. Code
//! that counts the members that run therefore sees quorums that do not exist:
//!
//! 1. Of five voters, S5 is dead, and S2 recovers. S1, S3 and S4 commit.
//! 2. An operator removes S4. Three of the four others run, so the removal seems safe.
//! 3. The change needs three of S1, S2, S3 and S5, and only two of them count. Nothing is ever
//!    committed again.
//!
//! # Rule
//! Observers differ in their evidence: a leader has responses, and a supervisor has processes and
//! injected faults. Each observer turns its evidence into an [`Absence`] for each member. The
//! conclusion is drawn only here, by [`Roster::survives`].

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{Configuration, FaultModel};
use kvraft_types::NodeId;

/// Part that a member has in the decisions of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberRole {
    /// A member with a vote.
    Voter,
    /// A voter of the new configuration only, during a joint change.
    Incoming,
    /// A voter of the old configuration only, during a joint change.
    Outgoing,
    /// A member without a vote.
    Learner,
}

/// Reason why a quorum cannot count on a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Absence {
    /// No process runs.
    Down,
    /// The process is suspended.
    Paused,
    /// The member does not answer.
    Silent,
    /// The process has not answered yet.
    Starting,
    /// The member's log is damaged, and it does not vote until it has the entries again.
    Repairing,
    /// The member's disk stores no entry.
    DiskFull,
    /// The member answers, but acknowledges no entry in time.
    Stalled,
    /// The member is out of touch with the others, or has not caught up with them.
    Behind,
    /// The member is known to lie.
    Lying,
    /// A reason that only a newer version knows.
    #[serde(other)]
    Other,
}

impl Absence {
    /// Returns words that continue "node 3".
    pub fn describe(self) -> &'static str {
        match self {
            Absence::Down => "is down",
            Absence::Paused => "is paused",
            Absence::Silent => "does not answer",
            Absence::Starting => "is starting",
            Absence::Repairing => "is under repair",
            Absence::DiskFull => "has a full disk",
            Absence::Stalled => "is stalled",
            Absence::Behind => "is behind",
            Absence::Lying => "lies",
            Absence::Other => "does not count",
        }
    }

    /// Returns true if the member runs with intact data, and may count again at any moment.
    pub fn is_passing(self) -> bool {
        matches!(self, Absence::Behind | Absence::Stalled)
    }
}

/// Description of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Identifier of the member.
    pub node: NodeId,
    /// Its part in decisions.
    pub role: MemberRole,
    /// `None` if the member can store and acknowledge an entry.
    pub absence: Option<Absence>,
}

impl Member {
    /// Returns true if the member counts towards a quorum.
    pub fn counts(&self) -> bool {
        self.role != MemberRole::Learner && self.absence.is_none()
    }
}

/// Event whose effect on the quorum is in question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// A member stops counting, for example during its restart.
    Lose(NodeId),
    /// No message passes between two members.
    Cut(NodeId, NodeId),
    /// A member is removed, or loses its vote. Both the old and the new voters must commit that.
    Remove(NodeId),
    /// A learner gets a vote. Both the old and the new voters must commit that.
    Promote(NodeId),
}

/// All members of a group, as one observer sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    model: FaultModel,
    members: Vec<Member>,
    /// Pairs of members between which no message passes, the lower identifier first.
    cuts: BTreeSet<(NodeId, NodeId)>,
}

impl Roster {
    /// Describes the members of `configuration`, and asks `absence` about each.
    pub fn new(
        model: FaultModel,
        configuration: &Configuration,
        absence: impl Fn(NodeId) -> Option<Absence>,
    ) -> Roster {
        let describe =
            |node| Member { node, role: configuration.role_of(node), absence: absence(node) };
        Roster::of(model, configuration.members().into_iter().map(describe).collect())
    }

    /// Returns the roster of members that are described already.
    pub fn of(model: FaultModel, members: Vec<Member>) -> Roster {
        Roster { model, members, cuts: BTreeSet::new() }
    }

    /// Returns the faults that the group tolerates.
    pub fn model(&self) -> FaultModel {
        self.model
    }

    /// Returns all members, including learners.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the description of `node`, if it is a member.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.node == node)
    }

    /// Returns the members that have a vote, but do not count.
    pub fn absent_voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.role != MemberRole::Learner && !member.counts())
    }

    /// Returns true if the group can commit an entry as it is.
    pub fn has_quorum(&self) -> bool {
        self.members.iter().any(|member| self.reaches_quorum(member.node))
    }

    /// Returns true if the group can commit an entry during and after all `changes`.
    pub fn survives(&self, changes: impl IntoIterator<Item = Change>) -> bool {
        self.after(changes).has_quorum()
    }

    /// Returns the roster while `changes` are in effect.
    #[must_use]
    pub fn after(&self, changes: impl IntoIterator<Item = Change>) -> Roster {
        let mut roster = self.clone();
        changes.into_iter().for_each(|change| roster.apply(change));
        roster
    }

    /// Returns the roster after the return of each member with an absence that `ends`.
    #[must_use]
    pub fn after_return(&self, ends: impl Fn(Absence) -> bool) -> Roster {
        let mut roster = self.clone();
        for member in &mut roster.members {
            member.absence.take_if(|absence| ends(*absence));
        }
        roster
    }

    /// Returns true if `node` counts, and is linked to a quorum, so that it could lead.
    pub fn reaches_quorum(&self, node: NodeId) -> bool {
        self.member(node).is_some_and(Member::counts)
            && self.is_quorum(|member| member.counts() && self.are_linked(node, member.node))
    }

    /// Returns true if messages pass between two members.
    pub fn are_linked(&self, one: NodeId, other: NodeId) -> bool {
        !self.cuts.contains(&(one.min(other), one.max(other)))
    }

    /// Returns true if the `selected` members are a quorum of the old voters and of the new ones.
    pub fn is_quorum(&self, selected: impl Fn(&Member) -> bool) -> bool {
        [MemberRole::Outgoing, MemberRole::Incoming].into_iter().all(|side| {
            let votes = |member: &&Member| member.role == MemberRole::Voter || member.role == side;
            let voters = || self.members.iter().filter(votes);
            let count = voters().filter(|member| selected(member)).count();
            self.model.is_quorum(count, voters().count())
        })
    }

    fn apply(&mut self, change: Change) {
        let node = match change {
            Change::Lose(node) | Change::Remove(node) | Change::Promote(node) => node,
            Change::Cut(one, other) => {
                self.cuts.insert((one.min(other), one.max(other)));
                return;
            }
        };
        let Some(member) = self.members.iter_mut().find(|member| member.node == node) else {
            return;
        };
        match (change, member.role) {
            (Change::Lose(_), _) => member.absence = member.absence.or(Some(Absence::Down)),
            (Change::Remove(_), MemberRole::Voter) => member.role = MemberRole::Outgoing,
            (Change::Remove(_), MemberRole::Incoming) => member.role = MemberRole::Learner,
            (Change::Promote(_), MemberRole::Learner) => member.role = MemberRole::Incoming,
            _ => {}
        }
    }
}

impl Configuration {
    /// Returns the role of `node`. A node that is no member has no vote, like a learner.
    pub fn role_of(&self, node: NodeId) -> MemberRole {
        let is_new = self.voters.contains(&node);
        let is_old = self.outgoing.contains(&node) || (is_new && self.outgoing.is_empty());
        match (is_old, is_new) {
            (true, true) => MemberRole::Voter,
            (true, false) => MemberRole::Outgoing,
            (false, true) => MemberRole::Incoming,
            (false, false) => MemberRole::Learner,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(bits: u64) -> BTreeSet<NodeId> {
        (1..=5).filter(|id| bits & (1 << (id - 1)) != 0).map(NodeId).collect()
    }

    /// Returns five voters, of which `absent` recover.
    fn five(absent: &[u64]) -> Roster {
        let configuration = Configuration { voters: ids(0b11111), ..Configuration::default() };
        let absence = |node: NodeId| absent.contains(&node.0).then_some(Absence::Repairing);
        Roster::new(FaultModel::Crash, &configuration, absence)
    }

    #[test]
    fn with_two_of_five_absent_only_an_absent_voter_can_be_removed() {
        let roster = five(&[2, 5]);
        assert!(roster.has_quorum());
        assert!(!roster.survives([Change::Remove(NodeId(4))]));
        assert!(!roster.survives([Change::Lose(NodeId(4))]));
        assert!(roster.survives([Change::Remove(NodeId(5))]));
        assert!(roster.survives([Change::Lose(NodeId(2))]));
    }

    #[test]
    fn a_quorum_needs_one_member_that_reaches_the_rest_of_it() {
        let cut = |one, other| Change::Cut(NodeId(one), NodeId(other));
        assert!(five(&[4, 5]).survives([cut(3, 1)]));
        assert!(!five(&[4, 5]).survives([cut(3, 1), cut(2, 3)]));
    }
}
