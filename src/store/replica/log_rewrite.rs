//! The replica's part when another program has disturbed the files of its log.
//!
//! The driver checks the files, because only a real disk has such accidents. The replica supplies
//! the state from which the log is [written again](kvraft_storage::rewrite).

use super::{Replica, ReplicaPhase};
use kvraft_core_api::Consensus;
use kvraft_storage::{Disk, LogError, SegmentLog, snapshot_repair};

/// Returns the log of `replica`, unless a failed repair has dropped it.
pub fn log<C: Consensus, D: Disk>(replica: &Replica<C, D>) -> Option<&SegmentLog<D>> {
    match &replica.phase {
        ReplicaPhase::Running(running) => Some(&running.log),
        ReplicaPhase::Repairing(repairing) => Some(&repairing.log),
        ReplicaPhase::Failed => None,
    }
}

/// Verifies the whole marked snapshot now. The replica replaces it if it is damaged.
pub fn check_snapshot(replica: &mut Replica<impl Consensus, impl Disk>) {
    if let Some(running) = replica.running_mut() {
        let marked = running.log.marked();
        snapshot_repair::check_whole(&mut running.log, marked);
    }
}

/// Writes the state and the log of `replica` onto `target`, and blocks. The replica must get no
/// event afterwards. Returns the number of entries that the next start must fetch from peers, or
/// `None` if the replica has no state because it repairs its log.
pub fn rewrite(
    replica: &mut Replica<impl Consensus, impl Disk>,
    target: &mut impl Disk,
) -> Option<Result<u64, LogError>> {
    replica.running_mut().map(|running| running.rewrite_log(target))
}
