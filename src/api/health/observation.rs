//! Input of the judgement: the facts that an observer has collected.

use std::time::Duration;

use crate::{Condition, DatabaseSize, Failure};
use kvraft_core_api::roster::{Absence, Roster};
use kvraft_core_api::{Configuration, FaultModel};
use kvraft_types::NodeId;

/// Known facts about a cluster at one moment.
#[derive(Clone, Debug)]
pub struct ClusterObservation {
    pub model: FaultModel,
    /// In a cluster without a stable leader: the member that proposes next.
    pub leader: Option<NodeId>,
    /// All members, including those that were not observed.
    pub configuration: Configuration,
    pub members: Vec<MemberObservation>,
    /// Nodes that are still joining. Their state is no problem of the cluster.
    pub joining: Vec<MemberObservation>,
    /// True if a linearizable read has just succeeded, which proves that a quorum follows a leader.
    pub has_served_read: bool,
}

/// Knowledge about a member that does not answer an observer on another machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silence {
    /// The members that answer do not reach it either.
    Confirmed,
    /// The cause may lie between the observer and the member.
    Unconfirmed,
}

/// State of a member that has not caught up with a leader.
#[derive(Clone, Debug)]
pub struct Outage {
    pub absence: Absence,
    /// Words that continue "node 3 is", or the member's own sentence about its repair.
    pub detail: String,
}

/// Known facts about one member.
#[derive(Clone, Debug)]
pub struct MemberObservation {
    pub node: NodeId,
    /// `None` if the member has caught up with a leader.
    pub outage: Option<Outage>,
    /// False if an operator has stopped the member.
    pub should_run: bool,
    pub is_disk_full: bool,
    /// `None` if the member does not respond.
    pub condition: Option<Condition>,
    /// `None` if the member answers, or if the observer can see its process.
    pub silence: Option<Silence>,
    /// Normal round trip to the farthest member. Zero in a cluster without regions.
    pub distance: Duration,
}

impl MemberObservation {
    /// Returns the facts about a member that answers with `condition`.
    pub fn answering(node: NodeId, condition: Condition) -> MemberObservation {
        let outage = condition.not_ready.as_ref().map(|reason| Outage::of(&condition, reason));
        MemberObservation {
            node,
            outage,
            should_run: true,
            is_disk_full: false,
            condition: Some(condition),
            silence: None,
            distance: Duration::ZERO,
        }
    }

    /// Returns the facts about a member that gives no answer.
    pub fn absent(node: NodeId, absence: Absence, detail: String) -> MemberObservation {
        let outage = Some(Outage { absence, detail });
        MemberObservation { outage, condition: None, ..Self::answering(node, Condition::default()) }
    }

    pub(crate) fn failure(&self) -> Option<&Failure> {
        self.condition.as_ref()?.failure.as_ref()
    }

    pub(crate) fn has_written(&self) -> bool {
        self.condition.as_ref().is_some_and(|condition| condition.has_written)
    }

    pub(crate) fn is_over_quota(&self) -> bool {
        self.condition.as_ref().and_then(|known| known.database).is_some_and(DatabaseSize::is_full)
    }
}

impl Outage {
    fn of(condition: &Condition, reason: &str) -> Outage {
        let reason = reason.trim_end();
        match condition.is_repairing {
            true => Outage { absence: Absence::Repairing, detail: reason.to_owned() },
            false => {
                Outage { absence: Absence::Behind, detail: format!("not caught up ({reason})") }
            }
        }
    }
}

impl ClusterObservation {
    pub(crate) fn leader(&self) -> Option<&MemberObservation> {
        self.members.iter().find(|member| Some(member.node) == self.leader)
    }

    pub(crate) fn stable_leader(&self) -> Option<&MemberObservation> {
        if self.model.capabilities().stable_leader { self.leader() } else { None }
    }

    pub(crate) fn is_quorum<'m>(
        &self,
        members: impl Iterator<Item = &'m MemberObservation>,
    ) -> bool {
        let nodes = Vec::from_iter(members.map(|member| member.node));
        let absence = |node| (!nodes.contains(&node)).then_some(Absence::Silent);
        Roster::new(self.model, &self.configuration, absence).has_quorum()
    }

    pub(crate) fn ready_members(&self) -> impl Iterator<Item = &MemberObservation> {
        self.members.iter().filter(|member| member.outage.is_none())
    }
}
