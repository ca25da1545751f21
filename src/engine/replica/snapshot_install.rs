//! Installation of a snapshot that the leader sent.
//!
//! # The problem
//! When the core requests the installation, the snapshot is complete, verified and durable, and the
//! core counts its entries as applied. But building a state machine of a gigabyte takes seconds.
//! Meanwhile the node must continue to answer heartbeats, and the core hands over the entries that
//! follow.
//!
//! # The rule
//! The replica reads the parts one by one, each in its own turn, into a *second* state machine.
//! Until that one is complete, the first one stays in use. It answers stale reads. Linearizable
//! reads wait, because it has not applied the entries that they need. Entries that the core hands
//! over [wait](super::apply) too. Then the second machine replaces the first, and the waiting
//! entries are applied.
//!
//! The snapshot also covers writes that were proposed here at or before its index. Their outcomes
//! are part of the state but cannot be determined from it, so their clients get "unknown".
//!
//! # Caveats
//! If the snapshot turns out to be damaged during the installation, although it was verified a
//! moment before, the disk or the memory is unreliable. The log may no longer contain anything
//! before the snapshot. So the node stops and reports the problem. After a crash during the
//! installation, the next start loads the same snapshot, because its mark is in the log.

use bytes::Bytes;

use super::{ActiveReplica, Fatal, Observation, Response};
use crate::kv::{Restore, SnapshotError, StateMachine};
use crate::storage::Disk;
use kvraft_consensus::types::{Instant, LogIndex};
use kvraft_consensus::{Consensus, SnapshotMetadata};

/// Installation of a snapshot in progress.
#[derive(Clone, Debug)]
pub struct SnapshotInstall {
    mark: SnapshotMetadata,
    restore: Restore,
    /// Offset of the part that is being read.
    at: u64,
}

impl SnapshotInstall {
    /// Returns the last entry that the snapshot covers.
    pub fn index(&self) -> LogIndex {
        self.mark.index
    }
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Starts to install the received snapshot of `index`.
    pub(super) fn install_snapshot(&mut self, index: LogIndex) {
        self.abandon_snapshot();
        self.restart_common_snapshots();
        let Some(mark) = self.received.take().filter(|mark| mark.index == index) else {
            let why = "it was never received".to_owned();
            self.failure.get_or_insert(Fatal::Snapshot { index, why });
            return;
        };
        // The snapshot covers all entries that wait to be applied.
        self.backlog.clear();
        let (restore, at) = (self.machine.restore(), 0);
        self.installing = Some(SnapshotInstall { mark, restore, at });
        self.log.read_part(index, at);
    }

    /// Handles a part of a snapshot that the log has read.
    pub(super) fn on_part_read(
        &mut self,
        now: Instant,
        index: LogIndex,
        at: u64,
        part: Option<Bytes>,
        next: Option<u64>,
    ) {
        let Some(installing) = &mut self.installing else { return };
        if (installing.index(), installing.at) != (index, at) {
            return;
        }
        let Some(part) = part else {
            let why = "a part of it is unreadable, although it was verified on arrival";
            self.failure.get_or_insert(Fatal::Snapshot { index, why: why.into() });
            return;
        };
        let taken = installing.restore.take(&part);
        match (taken, next) {
            (Err(error), _) => self.install_failed(index, &error),
            (Ok(()), Some(next)) => {
                installing.at = next;
                self.log.read_part(index, next);
            }
            (Ok(()), None) => {
                if let Some(SnapshotInstall { mark, restore, .. }) = self.installing.take() {
                    match restore.finish() {
                        Ok(machine) => self.replace_state_machine(now, mark, machine),
                        Err(error) => self.install_failed(index, &error),
                    }
                }
            }
        }
    }

    fn install_failed(&mut self, index: LogIndex, error: &SnapshotError) {
        self.failure.get_or_insert(Fatal::Snapshot { index, why: error.to_string() });
    }

    /// Replaces the state machine with the one from the snapshot.
    fn replace_state_machine(
        &mut self,
        now: Instant,
        mark: SnapshotMetadata,
        machine: StateMachine,
    ) {
        let index = mark.index;
        if machine.applied_index() != index {
            let why = format!("it holds the state as of {}", machine.applied_index());
            self.failure.get_or_insert(Fatal::Snapshot { index, why });
            return;
        }
        (self.discard)(std::mem::replace(&mut self.machine, machine));
        self.applied_term = mark.term;
        self.applied_configuration = mark.configuration;
        self.snapshots.installed(index);
        self.record_observation(|| Observation::Installed { index });
        self.counters.snapshots_installed += 1;
        self.pending.unapplied.applied(index);
        for ticket in self.pending.proposed_up_to(index) {
            let why = "this node received a snapshot that may or may not contain the write";
            self.finish(ticket, Response::Unknown(why.into()));
        }
        self.finish_admin_after_install(index);
        self.answer_reads_up_to(now, index);
        self.apply_backlog(now);
    }
}
