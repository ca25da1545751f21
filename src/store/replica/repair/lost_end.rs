//! First step of the repair of a log that has [lost its end](kvraft_storage::lost_end).
//!
//! The replica cannot ask for single entries, because it does not know what it has lost. It keeps
//! the readable beginning of its log, and starts a core that [recovers](CoreHardState::after_loss).
//!
//! That [sets aside](kvraft_storage::set_aside) whatever lies behind the damage, which may be the
//! last copy if other nodes are damaged too. So the replica changes no file before it has heard
//! from a leader, or from so many intact peers that one of them is in every quorum.
//!
//! A core that runs is no proof of an intact log:
//!
//! 1. S1 and S2 commit entry 9. S2 loses it, and starts a core that recovers.
//! 2. An earlier segment of S1 is damaged. Entry 9 is intact behind it.
//! 3. S1 hears the cores of S2 and S3, and neither has entry 9.
//!
//! So the replica asks each running peer for an entry that no log has. A peer answers that it lacks
//! the entry only if it has lost none.

use std::collections::BTreeSet;

use super::{FOUNDING, RepairingReplica};
use crate::{Output, PeerMessage, RepairVerdict};
use kvraft_core_api::roster::Roster;
use kvraft_core_api::{Consensus, CoreHardState, CoreMessage, Entry, Payload, ToBytes};
use kvraft_storage::{Disk, LogError, lost_end, snapshot_repair};
use kvraft_types::known_bugs::RepairBug;
use kvraft_types::{LogIndex, NodeId, Term};

/// Index that no log reaches, and that a transport still carries.
pub(super) const BEYOND_EVERY_LOG: LogIndex = LogIndex(1 << 59);

pub(crate) struct LostEnd {
    pub error: LogError,
    /// Hard state with which the core starts.
    hard_state: Vec<u8>,
    /// Voters that were asked in this round of requests.
    pub asked: BTreeSet<NodeId>,
    /// Peers that have lost no entry, by their latest answer.
    intact: BTreeSet<NodeId>,
    has_heard_leader: bool,
}

impl LostEnd {
    /// Fails with `error` if the core cannot recover.
    pub fn new<C: Consensus>(error: LogError, last: &C::HardState) -> Result<LostEnd, LogError> {
        let hard_state = last.after_loss();
        let hard_state = hard_state.to_bytes();
        let (asked, intact) = Default::default();
        Ok(LostEnd { error, hard_state, asked, intact, has_heard_leader: false })
    }
}

impl<C: Consensus, D: Disk> RepairingReplica<C, D> {
    /// True if the other voters can make up for a loss.
    pub(super) fn has_enough_peers(&self) -> bool {
        let others = self.newest_configuration().voters.iter().filter(|id| **id != self.id);
        C::FAULT_MODEL.repairs_lost_end(others.count() + 1)
    }

    /// True if the peers are known to have all committed entries.
    pub(super) fn is_covered(&self, lost: &LostEnd) -> bool {
        let roster = Roster::new(C::FAULT_MODEL, self.newest_configuration(), |_| None);
        lost.has_heard_leader || !roster.is_quorum(|member| !lost.intact.contains(&member.node))
    }

    pub(super) fn note_running_core(&mut self, peer: NodeId, message: &C::Message) {
        let is_voter = self.newest_configuration().voters.contains(&peer);
        let Some(lost) = &mut self.lost_end else { return };
        lost.has_heard_leader |= message.is_from_leader();
        if !is_voter {
            return;
        }
        if self.options.consensus.bugs.is(RepairBug::RepairDeletesLastCopy) {
            lost.intact.insert(peer);
        } else if lost.asked.insert(peer) {
            let message = PeerMessage::RepairRequest { index: BEYOND_EVERY_LOG, term: None };
            self.outputs.push(Output::Send { to: peer, message });
        }
    }

    /// Handles the answer of a member about [`BEYOND_EVERY_LOG`].
    pub(super) fn note_condition(&mut self, peer: NodeId, verdict: &RepairVerdict) {
        let Some(lost) = &mut self.lost_end else { return };
        match verdict {
            RepairVerdict::Lacks => lost.intact.insert(peer),
            _ => lost.intact.remove(&peer),
        };
    }

    /// Makes the log end at the damage, with the hard state of a recovery.
    pub(super) fn give_up_end(&mut self) {
        let Some(lost) = self.lost_end.take() else { return };
        let mut end = self.log.status().last_index.next();
        if !Self::LOG_MATCHING {
            // Such a core needs the founding entry, and a log that ends with a whole block.
            if end == FOUNDING {
                let payload = Payload::Configuration(self.newest_configuration().clone());
                let founding = Entry { term: Term(1), index: FOUNDING, payload };
                snapshot_repair::reset(&mut self.log, founding);
            }
            end = self.witnessed_cut(end);
        }
        lost_end::give_up(&mut self.log, end, lost.hard_state.into());
    }
}
