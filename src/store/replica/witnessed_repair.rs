//! Repair of a damaged log by peers that may lie.
//!
//! # The problem
//! The usual [repair](super::repair) believes one peer's entry, because an index and a term
//! identify it. A liar can send any entry, and a lying proposer makes even honest nodes hold
//! different entries for one index and term.
//!
//! # The rule
//! The node keeps its hard state, so its votes still bind it. The hard state also shows up to where
//! the log is committed.
//!
//! - A damaged entry up to there is restored if `f + 1` peers have committed the same one.
//! - If peers have compacted that entry, the node removes its whole log after its snapshot.
//! - If the damage comes later, the node removes the end that it does not know to be committed.
//! - If the snapshot is lost and the log cannot replace it, the node keeps only the founding entry.
//!
//! The core then fetches what was removed, and checks the certificates as usual. The node removes
//! nothing before `f + 1` peers have applied all that it knows to be committed, so an honest one
//! still has that.
//!
//! # Caveats
//! The node may remove a block for which it has voted. So it counts towards `f` until it has caught
//! up.

use super::RepairVerdict;
use super::repair::{FOUNDING, RepairingReplica};
use super::repair_decision::RepairAction;
use kvraft_core_api::{Consensus, Entry};
use kvraft_storage::Disk;
use kvraft_types::LogIndex;

impl<C: Consensus, D: Disk> RepairingReplica<C, D> {
    /// Decides on the first damaged entry, which is at `index`.
    pub(super) fn witnessed_decision(&self, index: LogIndex) -> RepairAction {
        let witnesses = C::FAULT_MODEL.witnesses(self.newest_configuration().voters.len());
        let replies = || self.replies.get(&index).into_iter().flatten();
        if index > self.known_commit.1 {
            return if self.is_backed() { RepairAction::Truncate } else { RepairAction::Wait };
        }
        let entries = replies().filter_map(|(_, verdict)| match verdict {
            RepairVerdict::Entry(entry) => Some(entry),
            _ => None,
        });
        let is_witnessed =
            |entry: &&Entry| entries.clone().filter(|it| it == entry).count() >= witnesses;
        if let Some(entry) = entries.clone().find(is_witnessed) {
            return RepairAction::Repair(entry.clone());
        }
        // A peer that still has the entry counts too: a silent liar may leave only one of each.
        let is_covered = |verdict: &RepairVerdict| match verdict {
            RepairVerdict::CannotTell { compacted_to } => *compacted_to >= index,
            _ => false,
        };
        let has_it = |it: &RepairVerdict| is_covered(it) || matches!(it, RepairVerdict::Entry(_));
        let backers = replies().filter(|(id, it)| self.ahead.contains(id) && has_it(it)).count();
        match backers >= witnesses && index > FOUNDING && replies().any(|(_, it)| is_covered(it)) {
            true => RepairAction::Truncate,
            false => RepairAction::Wait,
        }
    }

    /// True if an honest peer has applied all that this replica knows to be committed.
    pub(super) fn is_backed(&self) -> bool {
        self.ahead.len() >= C::FAULT_MODEL.witnesses(self.newest_configuration().voters.len())
    }

    /// Returns the first entry to remove because of damage at `index`. It begins a block.
    pub(super) fn witnessed_cut(&self, index: LogIndex) -> LogIndex {
        let committed = Some(self.known_commit.1).filter(|committed| *committed < index);
        committed.unwrap_or(FOUNDING).max(self.snapshot.index).next()
    }
}
