//! State of a repair, for operators and clients.

use super::RepairingReplica;
use crate::{RepairStatus, ReplicaStatus};
use kvraft_core_api::Consensus;
use kvraft_kv::protocol::{RefusalReason, Response};
use kvraft_storage::{Disk, salvage};

impl<C: Consensus, D: Disk> RepairingReplica<C, D> {
    pub fn status(&self) -> ReplicaStatus {
        let mut status = ReplicaStatus::nothing();
        let log = self.log.status();
        status.consensus.id = self.id;
        status.consensus.configuration = self.newest_configuration().clone();
        status.consensus.first_index = log.first_index;
        status.consensus.last_index = log.last_index;
        status.consensus.snapshot_index = self.snapshot.index;
        status.snapshot_index = self.snapshot.index;
        status.machine_supports = self.options.machine.supports;
        status.log = log;
        status.recoverable_end = salvage::noted_end(&self.log);
        let damaged = self.log.damaged();
        let gap = self.lost.as_ref().and_then(|lost| Some((lost.gap_start(), lost.gap_end()?)));
        let in_gap = gap.map_or(0, |(start, end)| start.distance_to(end.next()) as usize);
        let first = gap.map(|(start, _)| start).or(damaged.first().map(|first| first.index));
        let first = first.or(self.lost_end.as_ref().map(|_| status.log.last_index.next()));
        status.repair = first.map(|first| RepairStatus {
            missing: (in_gap + damaged.len()).max(1),
            first,
            waits_for: self.describe(),
        });
        status
    }

    pub(super) fn refusal(&self) -> Response {
        Response::Refused { why: RefusalReason::Repairing, message: self.describe() }
    }

    /// Describes the state of the repair for operators.
    pub(super) fn describe(&self) -> String {
        let (id, damaged) = (self.id, self.log.damaged());
        let lost = self.lost.as_ref().filter(|lost| lost.gap_end().is_some());
        let what = match (lost, damaged.first()) {
            (Some(lost), _) => format!(
                "node {id} is repairing its data before it takes part again: {}",
                lost.unusable
            ),
            (None, Some(first)) => format!(
                "node {id} is repairing its log before it takes part again: {} entries are \
                 damaged, the first at index {} ({}, offset {})",
                damaged.len(),
                first.index,
                first.file,
                first.offset
            ),
            (None, None) if let Some(lost) = &self.lost_end => {
                format!("node {id} has lost the end of its log, and does not vote: {}", lost.error)
            }
            (None, None) => return format!("node {id} has just repaired its log: try again"),
        };
        match self.fetch.progress() {
            Some((peer, of, bytes)) => format!(
                "{what}; it is fetching the snapshot of {of} from node {peer}: {bytes} bytes so far"
            ),
            None if self.peers().is_empty() => {
                format!("{what}; it has no other member to ask: restore the file or a backup")
            }
            None => format!("{what}; it is asking the other members for copies: are they up?"),
        }
    }
}
