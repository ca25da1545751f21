//! Former names of methods, for programs written against the released library.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::cluster_info::ClusterInfo;
use super::store::{RevisionLog, Store};
use super::{
    AlarmUpdate, CancelCheck, Command, DecodeError, OperationResult, Refusal, StateMachine,
    Transaction, TransactionResult,
};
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
impl RevisionLog {
    #[deprecated(note = "renamed to `has_garbage`")]
    pub fn has_rubbish(&self) -> bool {
        self.has_garbage()
    }
}

#[doc(hidden)]
impl Store {
    #[deprecated(note = "renamed to `transact_read_only`")]
    pub fn look(
        &self,
        transaction: &Transaction,
        patience: CancelCheck<'_>,
    ) -> Result<TransactionResult, Refusal> {
        self.transact_read_only(transaction, patience)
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
