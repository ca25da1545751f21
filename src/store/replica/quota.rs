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
//!    to the [stored size](kvraft_kv::StateMachine::size). If the sum exceeds the quota, the leader
//!    refuses the command and proposes an alarm.
//! 2. From the entry that raises the alarm on, every replica refuses operations that need space
//!    ([`ClusterInfo::refuses`](kvraft_kv::cluster_info::ClusterInfo::refuses)). Deletions,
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
//! # The memory of one node
//! The quota may exceed what a node can hold. Such a node refuses the writes that pass through it
//! before its memory runs out. It raises no alarm, because the other nodes may have more.
//!
//! # Caveats
//! The quota ignores commands in flight, so the stored data may exceed it slightly: at most by what
//! the core accepts before it reports "busy". The leader may also refuse a retry whose first
//! attempt is already in the log. The client knows that the first attempt may have had an effect.

use std::time::Duration;

use crate::auto_compaction::will_free_room;
use crate::context::{Context, busy};
use kvraft_config::quota::Quota;
use kvraft_consensus::Consensus;
use kvraft_kv::version::CLUSTER_INFO_VERSION;
use kvraft_kv::{Alarm, AlarmKind, AlarmUpdate, Operation, Refusal};
use kvraft_protocol::{RefusalReason, Response};
use kvraft_types::Instant;

/// Time after which a proposed alarm that has not been applied counts as lost.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// State of the quota on one replica.
#[derive(Clone, Debug)]
pub struct QuotaGuard {
    bytes: Option<u64>,
    /// Stored size for which this node has memory, if that is known.
    pub(super) capacity: Option<u64>,
    /// A write was refused since the last turn.
    is_reached: bool,
    /// A write was refused that will fit once compacted versions are swept.
    pub(super) waits_for_sweep: bool,
    /// Time of the last proposal of the alarm.
    proposed: Option<Instant>,
}

impl QuotaGuard {
    pub fn of(quota: Quota) -> QuotaGuard {
        QuotaGuard {
            bytes: quota.bytes(),
            capacity: None,
            is_reached: false,
            waits_for_sweep: false,
            proposed: None,
        }
    }

    /// Maximum number of stored bytes, if there is a limit.
    pub fn bytes(&self) -> Option<u64> {
        self.bytes
    }

    /// Refuses a client's operation that would exceed this node's memory, or the quota. Only the
    /// leader checks the quota.
    pub(super) fn check(
        &mut self,
        cx: &mut Context<impl Consensus>,
        operation: &Operation,
    ) -> Result<(), Response> {
        let (cost, size) = (operation.cost(), cx.state.usage().size);
        if let Some(capacity) = self.capacity.filter(|it| cost > 0 && size + cost > *it) {
            let message = format!(
                "node {} stores {size} bytes, and its memory limit allows {capacity}: delete keys \
                 and compact, or raise the limit",
                cx.id
            );
            return Err(Response::Refused { why: RefusalReason::NoSpace, message });
        }
        let Some(quota) = self.bytes.filter(|_| cost > 0 && is_enforced(cx)) else {
            return Ok(());
        };
        if size + cost <= quota {
            return Ok(());
        }
        if will_free_room(cx) {
            self.waits_for_sweep = true;
            return Err(busy("compaction has not freed enough space yet"));
        }
        self.is_reached = true;
        let message =
            format!("{}: {size} bytes are stored, and the quota is {quota}", Refusal::NoSpace);
        Err(Response::Refused { why: RefusalReason::NoSpace, message })
    }

    /// Proposes the alarm if the quota is exceeded and no alarm is raised or proposed.
    pub(super) fn maintain_alarm(&mut self, cx: &mut Context<impl Consensus>) {
        let is_reached = std::mem::take(&mut self.is_reached);
        let Some(quota) = self.bytes.filter(|_| is_enforced(cx)) else { return };
        // An operator may clear the alarm at once, and the next refusal must raise it again.
        self.proposed.take_if(|_| cx.state.cluster_info().is_raised(AlarmKind::NoSpace));
        let is_exceeded = cx.state.usage().size > quota && !will_free_room(cx);
        if !is_reached && !is_exceeded {
            return;
        }
        let is_proposed = self.proposed.is_some_and(|when| cx.now.since(when) < PROPOSAL_TIMEOUT);
        if !is_proposed && !cx.state.cluster_info().is_raised(AlarmKind::NoSpace) {
            let alarm = Alarm { member: cx.id, kind: AlarmKind::NoSpace };
            let request = AlarmUpdate { alarm, is_on: true };
            if cx.propose(Operation::Alarm(request)).is_some() {
                self.proposed = Some(cx.now);
            }
        }
    }
}

fn is_enforced(cx: &Context<impl Consensus>) -> bool {
    cx.state.version() >= CLUSTER_INFO_VERSION && cx.proposal_target == Some(cx.id)
}
