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
//! A write that would fit without the history is not refused for good if that history may be
//! [compacted](super::auto_compaction), or only waits for its sweep. It is refused as "busy" until
//! the room is free, and raises no alarm.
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

use crate::auto_compaction::{Pressure, can_free_history};
use crate::context::{Context, busy};
use kvraft_config::quota::Quota;
use kvraft_core_api::Consensus;
use kvraft_kv::protocol::{RefusalReason, Response};
use kvraft_kv::version::CLUSTER_INFO_VERSION;
use kvraft_kv::{Alarm, AlarmKind, AlarmUpdate, Operation, Refusal, Usage};
use kvraft_types::Instant;

/// Time after which a proposed alarm that has not been applied counts as lost.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Puts that a replica refuses for lack of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryShortage {
    /// The last refused write would still not fit.
    LargePuts,
    AllPuts,
}

/// State of the quota on one replica.
#[derive(Clone, Debug)]
pub struct QuotaGuard {
    bytes: Option<u64>,
    pub(super) pressure: Pressure,
    /// A write was refused since the last turn.
    is_reached: bool,
    /// Cost of the last write that was refused for lack of memory.
    refused_cost: u64,
    /// Time of the last proposal of the alarm.
    proposed: Option<Instant>,
}

impl QuotaGuard {
    pub fn of(quota: Quota) -> QuotaGuard {
        QuotaGuard {
            bytes: quota.bytes(),
            pressure: Pressure::default(),
            is_reached: false,
            refused_cost: 0,
            proposed: None,
        }
    }

    /// Refuses a client's operation that would exceed this node's memory, or the quota. Only the
    /// leader checks the quota.
    pub(super) fn check(
        &mut self,
        cx: &mut Context<impl Consensus>,
        operation: &Operation,
    ) -> Result<(), Response> {
        let cost = operation.cost();
        if cost == 0 {
            return Ok(());
        }
        let usage = cx.state.usage();
        let Usage { size, present_size, past_size, .. } = usage;
        // The deletions at the compacted revision take memory too, but only a write lets them go.
        let in_memory = if can_free_history(cx, usage) { present_size + past_size } else { size };
        let capacity = self.pressure.capacity.filter(|capacity| in_memory + cost > *capacity);
        let quota = self.bytes.filter(|quota| size + cost > *quota && is_enforced(cx));
        let Some(limit) = capacity.into_iter().chain(quota).min() else { return Ok(()) };
        if present_size + cost <= limit && can_free_history(cx, usage) {
            self.pressure.write_waits = true;
            return Err(busy("compaction has not freed enough space yet"));
        }
        self.is_reached |= capacity.is_none();
        self.refused_cost = if capacity.is_some() { cost } else { 0 };
        let message = match capacity {
            Some(capacity) => format!(
                "node {} stores {size} bytes, and its memory limit allows {capacity}: delete keys \
                 and compact, or raise the limit",
                cx.id
            ),
            None => {
                format!("{}: {size} bytes are stored, and the quota is {limit}", Refusal::NoSpace)
            }
        };
        Err(Response::Refused { why: RefusalReason::NoSpace, message })
    }

    pub(super) fn memory_shortage(&self, cx: &Context<impl Consensus>) -> Option<MemoryShortage> {
        let usage = cx.state.usage();
        let needed = if can_free_history(cx, usage) { usage.present_size } else { usage.size };
        match self.pressure.capacity?.checked_sub(needed) {
            None => Some(MemoryShortage::AllPuts),
            Some(room) => (room < self.refused_cost).then_some(MemoryShortage::LargePuts),
        }
    }

    /// Proposes the alarm if the quota is exceeded and no alarm is raised or proposed.
    pub(super) fn maintain_alarm(&mut self, cx: &mut Context<impl Consensus>) {
        let is_reached = std::mem::take(&mut self.is_reached);
        let Some(quota) = self.bytes.filter(|_| is_enforced(cx)) else { return };
        // An operator may clear the alarm at once, and the next refusal must raise it again.
        self.proposed.take_if(|_| cx.state.cluster_info().is_raised(AlarmKind::NoSpace));
        let usage = cx.state.usage();
        let will_fit = usage.present_size <= quota && can_free_history(cx, usage);
        let is_exceeded = usage.size > quota && !will_fit;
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
