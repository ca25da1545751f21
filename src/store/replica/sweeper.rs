//! Entries that a leader proposes only to sweep compacted versions.
//!
//! # The problem
//! The entries that follow a compaction sweep the compacted versions. A client's write sweeps few
//! of them, so that it stays fast, and an idle cluster has no entries at all. But the versions take
//! memory and count against the quota until they are swept.
//!
//! # The rule
//! A leader with unswept versions proposes entries that do nothing but sweep: compactions to the
//! current compaction revision, which are refused. It does so every [`INTERVAL`], once the previous
//! ones are applied:
//!
//! - While clients write, it proposes one, which delays them by a fraction of a millisecond.
//! - If no client has written for [`IDLE_AFTER`], or if writes need the space, it proposes twice as
//!   many as the last time, up to [`MAX_ENTRIES`].
//!
//! # Caveats
//! Before [`PACED_SWEEP_VERSION`], every entry sweeps a large share. The leader then proposes none
//! while clients write.

use std::time::Duration;

use crate::context::Context;
use kvraft_core_api::Consensus;
use kvraft_kv::version::PACED_SWEEP_VERSION;
use kvraft_kv::{AlarmKind, Operation};
use kvraft_types::{Instant, LogIndex};

/// Interval between two proposals.
const INTERVAL: Duration = Duration::from_millis(10);

/// Time without other entries after which the cluster counts as idle.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// Time after which the leader tries again if a proposal was refused or lost.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Maximum number of entries per proposal.
const MAX_ENTRIES: u64 = 32;

/// Schedule of the entries that only sweep.
#[derive(Clone, Debug, Default)]
pub struct Sweeper {
    /// Exists while this replica leads and has unswept versions.
    round: Option<Round>,
}

/// Last proposal, and the wait after it.
#[derive(Clone, Copy, Debug)]
struct Round {
    began: Instant,
    /// Last applied entry when the round began.
    applied: LogIndex,
    /// Number of entries proposed then.
    proposed: u64,
    /// Last time at which other entries were noticed.
    last_write: Instant,
    next_check: Instant,
}

impl Sweeper {
    pub fn next_deadline(&self) -> Option<Instant> {
        self.round.map(|round| round.next_check)
    }

    /// Proposes the next entries if they are due. `write_waits` is set when a write waits for the
    /// sweep, and cleared here.
    pub fn maintain(&mut self, cx: &mut Context<impl Consensus>, write_waits: &mut bool) {
        let usage = cx.state.usage();
        let Some(revision) = usage.last_compaction.filter(|_| usage.has_garbage && cx.leads())
        else {
            self.round = None;
            *write_waits = false;
            return;
        };
        let now = cx.now;
        let applied = cx.state.index();
        let next_check = now + INTERVAL;
        let next = Round { began: now, applied, proposed: 0, last_write: now, next_check };
        let round = self.round.get_or_insert(next);
        if round.next_check > now {
            return;
        }
        let expected = round.applied + round.proposed;
        if applied < expected && now.since(round.began) < RETRY_AFTER {
            round.next_check = next_check;
            return;
        }
        let last_write = if applied > expected { now } else { round.last_write };
        let needs_space =
            std::mem::take(write_waits) || cx.state.cluster_info().is_raised(AlarmKind::NoSpace);
        let wanted = if applied < expected {
            1
        } else if needs_space || now.since(last_write) >= IDLE_AFTER {
            (round.proposed * 2).clamp(1, MAX_ENTRIES)
        } else {
            u64::from(cx.state.version() >= PACED_SWEEP_VERSION)
        };
        let propose = |_: &u64| cx.propose(Operation::Compact { revision }).is_some();
        let proposed = (0..wanted).take_while(propose).count() as u64;
        let next_check = if proposed < wanted { now + RETRY_AFTER } else { next_check };
        *round = Round { proposed, last_write, next_check, ..next };
    }
}
