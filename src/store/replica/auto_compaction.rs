//! Automatic compaction of the history of keys.
//!
//! # The problem
//! Every change stays readable until a client compacts it, which most clients never do. The history
//! would grow until memory is full.
//!
//! # The rule
//! A leader with more history than is to be [kept](Retention) proposes a compaction, like a client:
//!
//! - With a number of revisions, it does so whenever the excess is more than an eighth of that
//!   number and more than 64 revisions.
//! - With a time, it does so sixteen times within that time. Each replica records the current
//!   revision at these intervals.
//! - With both, the earlier revision counts.
//!
//! None of this limits the size of the history. So if the retention includes a number of revisions,
//! the leader also checks the size after everything from the last compaction has been swept. If the
//! history is still larger than [`max_history_bytes`], the leader compacts half of its revisions,
//! then half of the rest, and so on.
//!
//! The same happens while a write lacks room, or the history takes over half of the memory that the
//! current keys leave. Only a node itself knows its memory, so a follower asks for that too.
//!
//! A compaction only marks versions. The entries that follow it sweep them: see `sweeper.rs`.
//!
//! # Caveats
//! Replicas need not agree on the retention. Two leaders with different settings compact
//! differently, and the log determines the result. A proposal may be lost with its leader; the next
//! leader makes its own. For a retention by time, a new leader knows only the revisions that it has
//! recorded since its start. So the history is longer for a while after a restart of all nodes.

use std::collections::VecDeque;
use std::time::Duration;

use crate::context::Context;
use crate::pending::{Origin, PendingRequest};
use crate::sweeper::Sweeper;
use kvraft_config::retention::{Retention, max_history_bytes};
use kvraft_core_api::Consensus;
use kvraft_kv::protocol::Request;
use kvraft_kv::version::HISTORY_VERSION;
use kvraft_kv::{Operation, Usage};
use kvraft_types::{Instant, Revision};

/// Number of revisions recorded within the time of a retention by time.
const SAMPLES: u32 = 16;

/// Number of revisions that a compaction must exceed, because every replica writes an entry for it.
const MIN_REVISIONS: u64 = 64;

/// Time after which a proposal that has not been applied counts as lost.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Reasons to compact that only this replica knows.
#[derive(Clone, Debug, Default)]
pub(super) struct Pressure {
    /// Stored size for which this node has memory, if that is known.
    pub capacity: Option<u64>,
    /// A write has found no room in this turn, but would fit without the history.
    pub write_waits: bool,
}

/// State of the automatic compaction on one replica.
#[derive(Clone, Debug)]
pub struct AutoCompactor {
    keep: Retention,
    /// Revisions and the times when they were current, oldest first. Used for a retention by time.
    samples: VecDeque<(Instant, Revision)>,
    /// Time of the next record in `samples`.
    next: Instant,
    /// Revision and time of the last proposed compaction.
    proposed: Option<(Revision, Instant)>,
    sweeper: Sweeper,
}

impl AutoCompactor {
    /// Creates the state of a replica that starts at `now`.
    pub fn starting_at(now: Instant, keep: Retention) -> AutoCompactor {
        AutoCompactor {
            keep,
            samples: VecDeque::new(),
            next: now,
            proposed: None,
            sweeper: Sweeper::default(),
        }
    }

    fn sample(&mut self, now: Instant, time: Duration, revision: Revision) {
        if self.next > now {
            return;
        }
        self.next = now + time / SAMPLES;
        self.samples.push_back((now, revision));
        // The newest record that is old enough determines the compaction.
        while self.samples.get(1).is_some_and(|(when, _)| now.since(*when) >= time) {
            self.samples.pop_front();
        }
    }

    /// Returns the revision up to which the history may be compacted.
    fn target(&self, now: Instant, history: HistoryExtent) -> Option<Revision> {
        let HistoryExtent { revision, compacted, .. } = history;
        match self.keep {
            Retention::All => None,
            Retention::Revisions(_) | Retention::RevisionsAndTime(..) if history.must_shrink() => {
                let kept = revision.0.saturating_sub(compacted.0);
                Some(Revision(revision.0 - kept / 2))
            }
            Retention::Revisions(keep) => history.before_the_last(keep),
            Retention::Time(time) => self.older_than(now, time, compacted),
            Retention::RevisionsAndTime(keep, time) => {
                Some(history.before_the_last(keep)?.min(self.older_than(now, time, compacted)?))
            }
        }
    }

    /// Returns the newest recorded revision that is at least `time` old.
    fn older_than(&self, now: Instant, time: Duration, compacted: Revision) -> Option<Revision> {
        let (when, goal) = self.samples.front()?;
        (now.since(*when) >= time && *goal > compacted).then_some(*goal)
    }

    /// Time of the next record or sweep, if any.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let AutoCompactor { keep, next, sweeper, .. } = self;
        let note = keep.time().map(|_| *next);
        [note, sweeper.next_deadline()].into_iter().flatten().min()
    }

    /// Records the current revision, and proposes a compaction if one is due. A follower returns it
    /// as a request for its leader.
    pub(super) fn maintain(
        &mut self,
        cx: &mut Context<impl Consensus>,
        pressure: &mut Pressure,
    ) -> Option<PendingRequest> {
        let usage = cx.state.usage();
        if let Some(time) = self.keep.time() {
            self.sample(cx.now, time, usage.revision);
        }
        let room = pressure.capacity.map(|capacity| capacity.saturating_sub(usage.present_size));
        let is_pressed =
            pressure.write_waits || room.is_some_and(|room| usage.past_size > room / 2);
        self.sweeper.maintain(cx, &mut pressure.write_waits);
        let history = HistoryExtent::of(cx, usage, is_pressed);
        let asks_leader = is_pressed && history.must_shrink() && cx.capabilities().stable_leader;
        if cx.state.version() < HISTORY_VERSION || !cx.leads() && !asks_leader {
            self.proposed = None;
            return None;
        }
        let in_flight = |(goal, when): (Revision, Instant)| {
            goal > history.compacted && cx.now.since(when) < PROPOSAL_TIMEOUT
        };
        if self.proposed.is_some_and(in_flight) {
            return None;
        }
        let revision = self.target(cx.now, history)?;
        let compaction = Operation::Compact { revision };
        if cx.leads() {
            self.proposed = cx.propose(compaction).map(|_| (revision, cx.now));
            return None;
        }
        self.proposed = Some((revision, cx.now));
        let request = Request::Write { command: cx.state.encode_write(compaction) };
        Some(PendingRequest::new(cx.now, Origin::Itself, request, PROPOSAL_TIMEOUT, None))
    }
}

/// Extent of the history.
#[derive(Clone, Copy)]
struct HistoryExtent {
    /// Current revision.
    revision: Revision,
    compacted: Revision,
    /// The history is too large although all compacted versions have been swept.
    too_large: bool,
}

impl HistoryExtent {
    fn of(cx: &Context<impl Consensus>, usage: Usage, is_pressed: bool) -> HistoryExtent {
        let bytes = match cx.options.retention {
            Retention::RevisionsAndTime(..) => usage.past_size,
            Retention::All | Retention::Revisions(_) | Retention::Time(_) => usage.past_bytes,
        };
        let limit = max_history_bytes(cx.options.quota.bytes()).min(cx.limits.history_bytes as u64);
        let too_large = is_counted(cx) && (is_pressed || bytes > limit) && !usage.has_garbage;
        HistoryExtent { revision: usage.revision, compacted: usage.compacted_revision, too_large }
    }

    /// True if the history is too large and can be compacted further.
    fn must_shrink(self) -> bool {
        self.too_large && self.revision > self.compacted
    }

    /// Returns the revision before the last `keep` revisions, if enough revisions precede it.
    fn before_the_last(self, keep: u64) -> Option<Revision> {
        let goal = self.revision.0.checked_sub(keep)?;
        let threshold = MIN_REVISIONS.max(keep / 8);
        (goal.checked_sub(self.compacted.0)? > threshold).then_some(Revision(goal))
    }
}

/// True if the retention includes a number of revisions. Any other is the user's explicit wish.
fn is_counted(cx: &Context<impl Consensus>) -> bool {
    matches!(cx.options.retention, Retention::Revisions(_) | Retention::RevisionsAndTime(..))
}

/// True if some history can go without a request by a client.
pub(super) fn can_free_history(cx: &Context<impl Consensus>, usage: Usage) -> bool {
    let can_compact = usage.past_size > 0 && usage.revision > usage.compacted_revision;
    usage.has_garbage || is_counted(cx) && can_compact
}

#[cfg(test)]
mod tests {
    use super::*;

    fn goal(keep: Retention, revision: u64, compacted: u64, too_large: bool) -> Option<u64> {
        let history = HistoryExtent {
            revision: Revision(revision),
            compacted: Revision(compacted),
            too_large,
        };
        let now = Instant(Duration::ZERO);
        AutoCompactor::starting_at(now, keep).target(now, history).map(|goal| goal.0)
    }

    /// The revision was 11,000 five minutes before it is 20,000.
    #[test]
    fn retention_by_count_and_time_keeps_the_longer_history() {
        let (start, time) = (Instant(Duration::ZERO), Duration::from_secs(300));
        let goal = |keep, now| {
            let mut compactor = AutoCompactor::starting_at(start, keep);
            for step in 0..10 {
                let when = start + Duration::from_secs(30 * step);
                compactor.sample(when, time, Revision(11_000 + 1_000 * step));
            }
            let (revision, compacted) = (Revision(20_000), Revision(1));
            let history = HistoryExtent { revision, compacted, too_large: false };
            compactor.target(start + Duration::from_secs(now), history).map(|goal| goal.0)
        };
        let both = |revisions| Retention::RevisionsAndTime(revisions, time);
        assert_eq!(goal(both(10), 299), None);
        assert_eq!(goal(both(10), 300), Some(11_000));
        assert_eq!(goal(both(10_000), 300), Some(10_000));
        assert_eq!(goal(both(19_000), 300), None, "so few are not worth an entry");
    }

    #[test]
    fn compaction_starts_when_the_count_is_exceeded_by_an_eighth() {
        let keep = Retention::Revisions;
        assert_eq!(goal(keep(8_000), 10_000, 1_000, false), None);
        assert_eq!(goal(keep(8_000), 10_001, 1_000, false), Some(2_001));
        assert_eq!(goal(keep(1), 165, 100, false), None, "too few to be worth an entry");
        assert_eq!(goal(keep(1), 166, 100, false), Some(165));
        assert_eq!(goal(keep(8_000), 10, 0, false), None);
        assert_eq!(goal(Retention::All, 10_000, 0, true), None);
    }

    /// Half of the history goes, then half of the rest, until only the current revision is left.
    #[test]
    fn an_oversized_history_is_halved_repeatedly() {
        for keep in [Retention::Revisions(10_000), Retention::default()] {
            let (mut compacted, mut steps) = (1_000, 0);
            while let Some(goal) = goal(keep, 2_000, compacted, true) {
                assert!(goal > compacted && 2_000 - goal == (2_000 - compacted) / 2);
                (compacted, steps) = (goal, steps + 1);
            }
            assert_eq!((compacted, steps), (2_000, 10));
        }
    }
}
