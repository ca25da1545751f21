//! Former names of methods, for programs written against the released library.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::cluster_info::ClusterInfo;
use super::{AlarmUpdate, Command, DecodeError, OperationResult, Refusal, StateMachine};
use kvraft_types::NodeId;

#[doc(hidden)]
impl ClusterInfo {
    #[deprecated(note = "renamed to `update_alarm`")]
    pub fn order(&mut self, order: AlarmUpdate) -> Result<OperationResult, Refusal> {
        self.update_alarm(order)
    }

    #[deprecated(note = "renamed to `set_members`")]
    pub fn know(&mut self, members: &BTreeSet<NodeId>, voters: &BTreeSet<NodeId>) {
        self.set_members(members, voters)
    }
}

#[doc(hidden)]
impl StateMachine {
    #[deprecated(note = "renamed to `set_members`")]
    pub fn know_members(&mut self, members: &BTreeSet<NodeId>, voters: &BTreeSet<NodeId>) {
        self.set_members(members, voters)
    }

    #[deprecated(note = "renamed to `has_garbage`")]
    pub fn has_rubbish(&self) -> bool {
        self.has_garbage()
    }

    #[deprecated(note = "renamed to `cluster_info`")]
    pub fn roster(&self) -> &ClusterInfo {
        self.cluster_info()
    }
}

#[doc(hidden)]
impl Command {
    #[deprecated(note = "renamed to `decode_shared`")]
    pub fn glimpse(bytes: &Bytes) -> Result<Command, DecodeError> {
        Self::decode_shared(bytes)
    }
}
