//! Reasons why a node holds a read, or may answer it.

use kvraft_consensus::raft::{Message, quorum};
use kvraft_core_api::{Input, Role};
use kvraft_types::LogIndex;
use kvraft_types::known_bugs::Bug;

use super::super::reason::{Confirmation, Read};
use super::{Step, has_committed_own_entry};

/// Explains why the read that has arrived in this step must wait.
pub fn held(step: &Step) -> Option<Read> {
    let after = step.after;
    if after.pending_reads <= step.before.pending_reads {
        return None;
    }
    if after.role != Role::Leader {
        return Some(Read::AwaitsLeader { leader: after.leader? });
    }
    if !has_committed_own_entry(step) && !step.setup.bugs.is(Bug::ReadBeforeNoop) {
        return Some(Read::AwaitsOwnEntry);
    }
    Some(Read::AwaitsMajority { uses_leases: step.setup.leases })
}

/// Explains why a read may be answered at `index`.
pub fn confirmation(step: &Step, index: LogIndex) -> Confirmation {
    let own = step.after;
    let is_majority_with =
        |other| quorum::quorum(&own.configuration, |id| id == own.id || id == other);
    let is_early = step.term_at(index).map_or(index == LogIndex(0), |term| term < own.term);
    match step.input {
        Input::Receive { from, message: Message::ReadIndexReply { .. } } => {
            Confirmation::Leader(*from)
        }
        _ if is_early => Confirmation::BeforeOwnEntry,
        _ if is_majority_with(own.id) => Confirmation::OnlyVoter,
        Input::Receive { from, message: Message::ReadIndex { .. } } if is_majority_with(*from) => {
            Confirmation::Asker(*from)
        }
        Input::Read { .. } | Input::Receive { message: Message::ReadIndex { .. }, .. } => {
            if step.setup.bugs.is(Bug::UnconfirmedReads) {
                Confirmation::Nobody
            } else {
                Confirmation::Lease
            }
        }
        _ => Confirmation::Majority { is_joint: !step.before.configuration.outgoing.is_empty() },
    }
}
