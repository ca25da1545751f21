//! The members that count towards a quorum, as far as an observer can tell.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::{ClusterObservation, Failure, LongestLog, MemberObservation, Stall};
use kvraft_core_api::roster::{Absence, Member, MemberRole, Roster};
use kvraft_types::NodeId;

impl ClusterObservation {
    /// Describes the members, and the nodes that were observed beside them.
    pub(crate) fn roster(&self) -> Roster {
        let listed = self.configuration.members().into_iter();
        let mut absences = BTreeMap::from_iter(listed.map(|node| (node, Some(Absence::Silent))));
        let observed = self.members.iter().chain(&self.joining);
        absences.extend(observed.map(|member| (member.node, self.absence(member))));
        let describe =
            |(node, absence)| Member { node, role: self.configuration.role_of(node), absence };
        Roster::of(self.model, absences.into_iter().map(describe).collect())
    }

    fn absence(&self, member: &MemberObservation) -> Option<Absence> {
        let reported = member.outage.as_ref().map(|outage| outage.absence);
        match reported {
            Some(absence) if absence != Absence::Behind => reported,
            _ if member.is_disk_full => Some(Absence::DiskFull),
            Some(_) => reported,
            None if self.stall(member.node).is_some() || self.slowness(member).is_some() => {
                Some(Absence::Stalled)
            }
            None => member.failure().is_some_and(Failure::is_isolation).then_some(Absence::Behind),
        }
    }

    /// Returns the stall that the member itself reports, or else the one that the leader sees.
    pub(crate) fn stall(&self, node: NodeId) -> Option<Stall> {
        let own = self.members.iter().find(|member| member.node == node);
        let mut observers = own.into_iter().chain(self.leader());
        observers.find_map(|observer| observer.condition.as_ref()?.stalled.get(&node).copied())
    }

    /// Returns the log from which to recover, if the voters under repair block every quorum.
    pub(crate) fn longest_log(&self, roster: &Roster) -> Option<LongestLog> {
        let undamaged = roster.after_return(|absence| absence != Absence::Repairing);
        let is_voter = |node| self.configuration.role_of(node) != MemberRole::Learner;
        // One of two voters is repaired by the other, which it may elect for that.
        let is_one_of_two =
            self.configuration.voters.len() == 2 && undamaged.absent_voters().count() == 1;
        if undamaged.has_quorum() || is_one_of_two || undamaged.absent_voters().count() == 0 {
            return None;
        }
        let voters = self.members.iter().filter(|member| is_voter(member.node));
        let ends = voters.filter_map(|member| {
            let condition = member.condition.as_ref()?;
            Some((condition.log_end?, !condition.is_repairing, Reverse(member.node)))
        });
        let ((_, last_index), _, Reverse(node)) = ends.max()?;
        Some(LongestLog { node, last_index })
    }
}
