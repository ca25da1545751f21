//! Status of an active replica, for its driver.

use super::ActiveReplica;
use crate::latency_samples::Samples;
use crate::pending::PendingRequest;
use crate::status::{CorePosition, TracedRequest};
use crate::{Observation, RepairStatus, ReplicaStatus};
use kvraft_core_api::{Checkpoint, Consensus};
use kvraft_kv::StateMachine;
use kvraft_storage::{Disk, salvage};
use kvraft_types::{LeaseId, RequestId, Revision};

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    pub fn status(&self) -> ReplicaStatus {
        let machine = self.machine();
        let consensus = self.core().status();
        let repair = self.recovery_status();
        let salvaged = repair.as_ref().map(|_| salvage::noted_end(&self.log)).unwrap_or_default();
        ReplicaStatus {
            recoverable_end: salvaged.max((consensus.last_term, consensus.last_index)),
            consensus,
            log: self.log.status(),
            revision: machine.revision(),
            keys: machine.keys(),
            bytes: machine.bytes(),
            compacted_revision: machine.compacted_revision(),
            past_bytes: machine.past_bytes(),
            size: machine.size(),
            leases: machine.leases(),
            sessions: machine.sessions(),
            state_hash: machine.state_hash(),
            machine_applied: machine.applied_index(),
            machine_version: machine.version(),
            machine_supports: machine.supports(),
            last_member: machine.cluster_info().last_member(),
            snapshot_index: self.snapshots.newest(),
            snapshot_being_taken: self.snapshots.taking(),
            snapshot_being_installed: self.installer.index(),
            disagreed_at: self.cx.disagreed_at,
            repair,
            pending_requests: self.cx.pending.count(),
            counters: self.cx.counters,
        }
    }

    fn recovery_status(&self) -> Option<RepairStatus> {
        let silent = Vec::from_iter(self.core().recovering()?.iter().map(ToString::to_string));
        let step = match silent.is_empty() {
            true => "it is catching up with the other members".to_owned(),
            false => format!("it needs an answer from node {}: is it up?", silent.join(", ")),
        };
        let id = self.cx.id;
        Some(RepairStatus {
            missing: 1,
            first: self.core().checkpoint().last_index.next(),
            waits_for: format!("node {id} has lost the end of its log, and does not vote; {step}"),
        })
    }

    pub fn traced(&self) -> Vec<TracedRequest> {
        let traced = |(request_id, pending): (RequestId, &PendingRequest)| {
            let parent = pending.trace?;
            Some(TracedRequest {
                parent,
                own: parent.part_of(self.cx.id, request_id),
                is_write: pending.request.is_write(),
                stage: pending.stage,
            })
        };
        self.cx.pending.traced().filter_map(traced).collect()
    }

    pub fn position(&self) -> CorePosition {
        let Checkpoint { role, term, commit_index, last_index, .. } = self.core().checkpoint();
        CorePosition {
            role,
            term,
            leader: self.cx.leader,
            commit_index,
            last_index,
            snapshot_index: self.snapshots.newest(),
            snapshots_installed: self.cx.counters.snapshots_installed,
            removals: self.cx.counters.removals,
            removed: self.removed,
        }
    }

    pub fn is_learner(&self) -> bool {
        let known = self.cx.state.cluster_info().member(self.cx.id);
        self.cx.configuration.learners.contains(&self.cx.id)
            && !known.is_some_and(|it| it.is_enlisted)
    }

    pub fn take_samples(&mut self) -> Samples {
        Samples { writes: self.log.take_times(), ..std::mem::take(&mut self.cx.samples) }
    }

    /// Starts to record changes.
    pub fn observe(&mut self) {
        self.observations.get_or_insert_default();
    }

    /// Returns the changes recorded since the last call.
    pub fn take_observations(&mut self) -> Vec<Observation<C>> {
        self.observations.as_mut().map(std::mem::take).unwrap_or_default()
    }

    pub fn core(&self) -> &C {
        &self.driver.core
    }

    pub fn machine(&self) -> &StateMachine {
        self.cx.state.machine()
    }

    pub fn is_handing_over(&self) -> bool {
        self.router.admin.is_handing_over()
    }

    pub fn leases(&self) -> (Revision, Vec<LeaseId>) {
        let leases = match &self.router.lessor.deadlines {
            Some(deadlines) => deadlines.in_order(),
            None => self.machine().all_leases().map(|lease| lease.id).collect(),
        };
        (self.machine().revision(), leases)
    }
}
