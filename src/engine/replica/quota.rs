//! Storage quota: refuses writes once too much data is stored.
//!
//! # The problem
//! A store that grows without limit exhausts the whole machine. But a replica must not refuse an
//! entry on its own while the others apply it: the replicas' memories differ, and their states must
//! not.
//!
//! # The rule
//! As in etcd, there are two steps:
//!
//! 1. Before the leader proposes a client's command, it adds the command's [cost](Operation::cost)
//!    to the [stored size](crate::kv::StateMachine::size). If the sum exceeds the quota, the leader
//!    refuses the command and proposes an alarm.
//! 2. From the entry that raises the alarm on, every replica refuses operations that need space
//!    ([`ClusterInfo::refuses`](crate::kv::cluster_info::ClusterInfo::refuses)). Deletions,
//!    compactions and lease expiries continue. This lasts until a client clears the alarm.
//!
//! A leader also raises the alarm if the stored size alone exceeds the quota, for example after a
//! restart with a smaller quota.
//!
//! Compacted versions count until they are [swept](super::auto_compaction). A history that is too
//! large and will be compacted also counts. Meanwhile the leader refuses writes as "busy" and
//! raises no alarm. Otherwise an operator who compacts and clears the alarm at once would get it
//! back.
//!
//! # Caveats
//! The quota ignores commands in flight, so the stored data may exceed it slightly: at most by what
//! the core accepts before it reports "busy". The leader may also refuse a retry whose first
//! attempt is already in the log. The client knows that the first attempt may have had an effect.

use std::time::Duration;

use super::{ActiveReplica, RefusalReason, Response};
use crate::kv::version::CLUSTER_INFO_VERSION;
use crate::kv::{Alarm, AlarmKind, AlarmUpdate, Operation, Refusal};
use crate::quota::Quota;
use crate::storage::Disk;
use kvraft_consensus::Consensus;
use kvraft_consensus::types::Instant;

/// Retry delay returned while room is being freed.
const RETRY_AFTER_MILLIS: u32 = 25;

/// Time after which a proposed alarm that has not been applied counts as lost.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// State of the quota on one replica.
#[derive(Clone, Debug)]
pub struct QuotaGuard {
    bytes: Option<u64>,
    /// A write was refused since the last turn.
    is_reached: bool,
    /// A write was refused that will fit once compacted versions are swept.
    waits_for_sweep: bool,
    /// Time of the last proposal of the alarm.
    proposed: Option<Instant>,
}

impl QuotaGuard {
    pub fn of(quota: Quota) -> QuotaGuard {
        QuotaGuard {
            bytes: quota.bytes(),
            is_reached: false,
            waits_for_sweep: false,
            proposed: None,
        }
    }

    /// Maximum number of stored bytes, if there is a limit.
    pub fn bytes(&self) -> Option<u64> {
        self.bytes
    }
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Refuses a client's operation that would exceed the quota. Only the leader checks this.
    pub(super) fn check_quota(&mut self, operation: &Operation) -> Result<(), Response> {
        let (cost, size) = (operation.cost(), self.machine.size());
        let Some(quota) = self.quota.bytes.filter(|_| cost > 0 && self.enforces_quota()) else {
            return Ok(());
        };
        if size + cost <= quota {
            return Ok(());
        }
        if self.will_free_room() {
            self.quota.waits_for_sweep = true;
            let why = RefusalReason::Busy { retry_after_millis: RETRY_AFTER_MILLIS };
            let message = "compaction has not freed enough space yet".into();
            return Err(Response::Refused { why, message });
        }
        self.quota.is_reached = true;
        let message =
            format!("{}: {size} bytes are stored, and the quota is {quota}", Refusal::NoSpace);
        Err(Response::Refused { why: RefusalReason::NoSpace, message })
    }

    fn enforces_quota(&self) -> bool {
        self.machine.version() >= CLUSTER_INFO_VERSION
            && self.core.proposal_target() == Some(self.id)
    }

    /// True if writes wait for space that compaction frees.
    pub(super) fn is_room_needed(&mut self) -> bool {
        std::mem::take(&mut self.quota.waits_for_sweep)
            || self.machine.cluster_info().is_raised(AlarmKind::NoSpace)
    }

    /// Proposes the alarm if the quota is exceeded and no alarm is raised or proposed.
    pub(super) fn maintain_quota_alarm(&mut self, now: Instant) {
        let is_reached = std::mem::take(&mut self.quota.is_reached);
        let Some(quota) = self.quota.bytes.filter(|_| self.enforces_quota()) else { return };
        let is_exceeded = self.machine.size() > quota && !self.will_free_room();
        if !is_reached && !is_exceeded {
            return;
        }
        let is_proposed =
            self.quota.proposed.is_some_and(|when| now.since(when) < PROPOSAL_TIMEOUT);
        if self.machine.cluster_info().is_raised(AlarmKind::NoSpace) {
            self.quota.proposed = None;
        } else if !is_proposed {
            let alarm = Alarm { member: self.id, kind: AlarmKind::NoSpace };
            let request = AlarmUpdate { alarm, is_on: true };
            if self.propose_internal(Operation::Alarm(request)).is_some() {
                self.quota.proposed = Some(now);
            }
        }
    }
}
