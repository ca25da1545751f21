//! Alarms, and what the members publish about themselves: from the machine's version 4 on.
//!
//! # The problem
//! Any member may be asked for the names and client URLs of all others, and must answer without
//! contacting them. And when the quota is exhausted, *all* replicas must refuse the same commands,
//! although each has its own disk and memory.
//!
//! # The rule
//! Both are replicated state, and each change is a log entry.
//!
//! - A member [announces](crate::Operation::Announce) its name and client URLs. The set of
//!   members itself comes from the log's configuration, which the replica
//!   [passes](super::StateMachine::set_members) to the machine. The machine forgets members that
//!   are no longer in it, but keeps the highest number that any member ever had, because numbers
//!   are never reused.
//! - A member added as a voter starts as a learner until it has caught up. The cluster info records
//!   that it [is to vote](crate::Operation::Enlist), so that any later leader can make it a
//!   voter.
//! - A raised alarm makes the machine refuse the commands that [`ClusterInfo::refuses`] names. It
//!   stays on until a client clears it.
//!
//! # Caveats
//! An announcement that was in flight when its member was removed may be applied afterwards. It
//! stays until the next change of members but has no effect, because a member list starts from the
//! configuration. The cluster info does not know numbers that were used and freed before version 4.

use std::collections::BTreeSet;

use imbl::{OrdMap, OrdSet};

use super::hash::{self, Digest};
use super::limits::{MAX_ALARMS, MAX_ANNOUNCED};
use super::{
    Alarm, AlarmKind, AlarmUpdate, Announcement, Member, Operation, OperationResult, Refusal,
};
use kvraft_types::NodeId;

/// All alarms and published members. A clone costs O(1).
#[derive(Clone, Debug, Default)]
pub struct ClusterInfo {
    members: OrdMap<NodeId, Member>,
    alarms: OrdSet<Alarm>,
    /// Highest number that any member ever had.
    last_member: NodeId,
    /// Sum of the hashes of all items.
    digest: Digest,
}

impl ClusterInfo {
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.get(&id)
    }

    /// Returns the members with an announcement or a pending promotion, by number.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.members.iter().map(|(id, member)| (*id, member))
    }

    /// Returns the raised alarms by member and kind.
    pub fn alarms(&self) -> impl Iterator<Item = Alarm> {
        self.alarms.iter().copied()
    }

    /// True if an alarm of this kind is raised for any member.
    pub fn is_raised(&self, kind: AlarmKind) -> bool {
        self.alarms.iter().any(|alarm| alarm.kind == kind)
    }

    pub fn last_member(&self) -> NodeId {
        self.last_member
    }

    /// Returns the numbers of alarms and of members.
    pub fn counts(&self) -> (u64, u64) {
        (self.alarms.len() as u64, self.members.len() as u64)
    }

    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Computes the digest from scratch.
    pub fn recompute_digest(&self) -> Digest {
        let mut digest = Digest::default();
        digest.add(hash::of_last_member(self.last_member));
        self.alarms.iter().for_each(|alarm| digest.add(hash::of_alarm(*alarm)));
        self.members.iter().for_each(|(id, member)| digest.add(hash::of_member(*id, member)));
        digest
    }

    /// Returns the reason why a raised alarm forbids an operation, if one does. As in etcd,
    /// operations that free space are allowed when space is exhausted, but a transaction with a put
    /// in either branch is not.
    pub fn refuses(&self, operation: &Operation) -> Option<Refusal> {
        if self.alarms.is_empty() {
            return None;
        }
        let changes = matches!(
            operation,
            Operation::Put { .. }
                | Operation::Delete { .. }
                | Operation::CompareAndSwap { .. }
                | Operation::Transaction(_)
                | Operation::Compact { .. }
                | Operation::LeaseGrant { .. }
                | Operation::LeaseRevoke { .. }
        );
        if changes && self.is_raised(AlarmKind::Corrupt) {
            return Some(Refusal::Corrupt);
        }
        let needs_room = operation.cost() > 0;
        (needs_room && self.is_raised(AlarmKind::NoSpace)).then_some(Refusal::NoSpace)
    }

    /// Raises or clears an alarm. Returns the alarm if it is raised now or was before.
    pub fn update_alarm(&mut self, update: AlarmUpdate) -> Result<OperationResult, Refusal> {
        let AlarmUpdate { alarm, is_on } = update;
        let was_on = self.alarms.contains(&alarm);
        if is_on && !was_on {
            if self.alarms.len() >= MAX_ALARMS {
                return Err(Refusal::TooMany);
            }
            self.raise(alarm);
        } else if was_on && !is_on {
            self.alarms.remove(&alarm);
            self.digest.remove(hash::of_alarm(alarm));
        }
        Ok(OperationResult::Alarm { alarm: (is_on || was_on).then_some(alarm) })
    }

    fn raise(&mut self, alarm: Alarm) {
        self.alarms.insert(alarm);
        self.digest.add(hash::of_alarm(alarm));
    }

    pub fn announce(&mut self, announcement: Announcement) -> Result<OperationResult, Refusal> {
        let Announcement { node, name, client_urls } = announcement;
        let is_enlisted = self.member(node).is_some_and(|member| member.is_enlisted);
        self.put(node, Member { name, client_urls, is_enlisted })?;
        Ok(OperationResult::Announced)
    }

    pub fn enlist(&mut self, node: NodeId) -> Result<OperationResult, Refusal> {
        let member = self.member(node).cloned().unwrap_or_default();
        self.put(node, Member { is_enlisted: true, ..member })?;
        Ok(OperationResult::Enlisted)
    }

    fn put(&mut self, id: NodeId, member: Member) -> Result<(), Refusal> {
        if self.members.len() >= MAX_ANNOUNCED && !self.members.contains_key(&id) {
            return Err(Refusal::TooMany);
        }
        self.digest.add(hash::of_member(id, &member));
        if let Some(before) = self.members.insert(id, member) {
            self.digest.remove(hash::of_member(id, &before));
        }
        Ok(())
    }

    /// Sets the members, and the voters among them, as of this entry.
    pub fn set_members(&mut self, members: &BTreeSet<NodeId>, voters: &BTreeSet<NodeId>) {
        let last = members.last().copied().unwrap_or_default().max(self.last_member);
        self.set_last_member(last);
        let changed: Vec<_> = self
            .members()
            .filter(|(id, member)| {
                !members.contains(id) || (member.is_enlisted && voters.contains(id))
            })
            .map(|(id, member)| (id, member.clone()))
            .collect();
        for (id, before) in changed {
            self.digest.remove(hash::of_member(id, &before));
            self.members.remove(&id);
            let member = Member { is_enlisted: false, ..before };
            if members.contains(&id) && !member.name.is_empty() {
                self.digest.add(hash::of_member(id, &member));
                self.members.insert(id, member);
            }
        }
    }

    fn set_last_member(&mut self, last: NodeId) {
        self.digest.remove(hash::of_last_member(self.last_member));
        self.digest.add(hash::of_last_member(last));
        self.last_member = last;
    }

    /// Returns cluster info with only the highest member number, to be filled from a snapshot.
    pub fn restoring(last_member: NodeId) -> ClusterInfo {
        let mut info = ClusterInfo::default();
        info.set_last_member(last_member);
        info
    }

    /// Restores an alarm. Alarms must come in ascending order.
    pub fn restore_alarm(&mut self, alarm: Alarm) -> Result<(), &'static str> {
        if self.alarms.get_max().is_some_and(|last| *last >= alarm) {
            return Err("the alarms are out of order");
        }
        self.raise(alarm);
        Ok(())
    }

    /// Restores a member. Members must come in ascending order.
    pub fn restore_member(&mut self, id: NodeId, member: Member) -> Result<(), &'static str> {
        if id.0 == 0 || self.members.get_max().is_some_and(|(last, _)| *last >= id) {
            return Err("the members are out of order");
        }
        self.put(id, member).map_err(|_| "there are too many members")
    }
}
