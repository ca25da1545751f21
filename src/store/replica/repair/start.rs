//! Start of a repair, and the damage for which it refuses to start.

use std::collections::{BTreeMap, BTreeSet};

use super::{FOUNDING, LostEnd, LostSnapshot, RepairingReplica};
use crate::repair_responder::RepairResponder;
use crate::snapshot_fetch::SnapshotFetch;
use crate::snapshot_notice::{Notices, SnapshotNotice};
use crate::{Options, Output};
use kvraft_core_api::{Consensus, CoreHardState, ToBytes};
use kvraft_storage::{Disk, LogError, Recovered, SegmentLog, salvage};
use kvraft_types::Instant;
use kvraft_types::known_bugs::RepairBug;

impl<C: Consensus, D: Disk> RepairingReplica<C, D> {
    /// Starts to repair `log`.
    ///
    /// # Errors
    /// Fails if no members are known, because then there is no peer to ask. Fails too if the
    /// snapshot is lost, and neither the log nor another member can replace it.
    pub fn begin(
        now: Instant,
        options: Options,
        log: SegmentLog<D>,
        recovered: Recovered,
    ) -> Result<Self, LogError> {
        Self::begin_with(now, options, log, recovered, None)
    }

    /// Also fails with `lost_end` if there are too few peers to make up for it.
    pub(crate) fn begin_with(
        now: Instant,
        options: Options,
        mut log: SegmentLog<D>,
        recovered: Recovered,
        lost_end: Option<LogError>,
    ) -> Result<Self, LogError> {
        let bugs = options.consensus.bugs;
        let lost = LostSnapshot::find(&mut log, &recovered, bugs)?;
        salvage::note_end(&mut log);
        let Recovered { snapshot, configurations, log_start, term_runs, hard_state, .. } =
            recovered;
        let hard_state = C::HardState::from_bytes(&hard_state).unwrap_or_default();
        let (term, index) = hard_state.committed();
        let lost_end = lost_end.map(|error| LostEnd::new::<C>(error, &hard_state)).transpose()?;
        let mut responder = RepairResponder::new(&options.consensus);
        responder.has_lost_entries = lost_end.is_some() || hard_state.after_loss() == hard_state;
        let mut repairing = RepairingReplica {
            id: options.consensus.id,
            responder,
            options,
            log,
            snapshot,
            configurations,
            log_start,
            term_runs,
            repaired: BTreeMap::new(),
            replies: BTreeMap::new(),
            ahead: BTreeSet::new(),
            known_commit: (term, index.max(FOUNDING)),
            committed: BTreeMap::new(),
            newcomers: BTreeSet::new(),
            next_request: now,
            fetch: SnapshotFetch::default(),
            lost,
            lost_end,
            notices: Notices::default(),
            outputs: Vec::new(),
            failure: None,
        };
        if let Some(lost) = &repairing.lost_end
            && !repairing.has_enough_peers()
        {
            return Err(lost.error.clone());
        }
        if let Some(lost) = &repairing.lost {
            let can_ask = !repairing.peers().is_empty() && !bugs.is(RepairBug::SnapshotNotFetched);
            if lost.needs_peers && !can_ask {
                return Err(lost.unusable.clone().into());
            }
            repairing.notices.push(SnapshotNotice::Damaged(lost.unusable.clone()));
        }
        if repairing.newest_configuration().voters.is_empty() && !repairing.is_whole() {
            // `heal` reports the missing entries and changes nothing.
            return match repairing.log.heal() {
                Err(error) => Err(error),
                Ok((log, recovered)) => {
                    RepairingReplica::begin(now, repairing.options, log, recovered)
                }
            };
        }
        let configuration = repairing.newest_configuration().clone();
        repairing.outputs.push(Output::Configuration(configuration));
        Ok(repairing)
    }
}
