//! Deadlines of leases, on the clock of a leader that may have been suspended.
//!
//! The [`lessor`](super::lessor) revokes the leases that have expired here.
//!
//! # The problem
//! A leader cannot trust its clock. When a process was stopped, or a machine suspended, it finds on
//! waking that seconds have passed. During that time no client could reach it to keep a lease
//! alive. A clock that jumps ahead looks the same, although no time has passed. The leader cannot
//! distinguish the two cases.
//!
//! # The rule
//! A leader counts only the time during which it was awake. It reads its clock repeatedly, at the
//! latest when its next heartbeat is due. If two readings are more than [`MAX_CLOCK_STEP`] apart,
//! it counts only that much. So all leases are extended by the time that the leader slept. They may
//! end too late, but never too early.
//!
//! # Caveats
//! A clock that runs fast is trusted, and so is a jump of less than [`MAX_CLOCK_STEP`].
//!
//! # Cost
//! Two ordered sets are kept. Renewing one of a hundred thousand leases takes a few look-ups.
//! Checking that none has expired takes one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvraft_kv::LeaseCheckpoint;
use kvraft_types::{Instant, LeaseId};

/// Maximum time that counts between two readings of the clock; ten heartbeats.
pub const MAX_CLOCK_STEP: Duration = Duration::from_millis(500);

/// Interval between checkpoints of a lease that has more time left than this. Each change of leader
/// may extend a lease by at most this time. Same value as in etcd.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);

/// Deadlines of all leases, measured in the time counted since the start.
#[derive(Clone, Debug)]
pub struct LeaseDeadlines {
    counted: Duration,
    /// Last reading of the clock.
    last_tick: Instant,
    timers: BTreeMap<LeaseId, LeaseTimer>,
    /// End times of the leases that have no revocation in flight.
    expiries: BTreeSet<(Duration, LeaseId)>,
    checkpoints: BTreeSet<(Duration, LeaseId)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct LeaseTimer {
    end: Duration,
    /// Time of the next checkpoint.
    checkpoint: Option<Duration>,
    /// A revocation is in flight, and its result is not known yet.
    is_revoking: bool,
}

impl LeaseDeadlines {
    /// Creates an empty set of deadlines at the time `now`.
    pub fn starting_at(now: Instant) -> LeaseDeadlines {
        LeaseDeadlines {
            counted: Duration::ZERO,
            last_tick: now,
            timers: BTreeMap::new(),
            expiries: BTreeSet::new(),
            checkpoints: BTreeSet::new(),
        }
    }

    /// Returns the last reading of the clock.
    pub fn seen(&self) -> Instant {
        self.last_tick
    }

    /// Counts the time up to `now`.
    pub fn pass(&mut self, now: Instant) {
        self.counted += now.since(self.last_tick).min(MAX_CLOCK_STEP);
        self.last_tick = self.last_tick.max(now);
    }

    /// Renews a lease, which then lasts for `lifetime` from now on.
    pub fn renew(&mut self, id: LeaseId, lifetime: Duration) {
        let before = self.timers.get(&id).copied();
        self.forget(id);
        let end = self.counted.saturating_add(lifetime);
        let is_revoking = before.is_some_and(|before| before.is_revoking);
        let checkpoint =
            (lifetime > CHECKPOINT_INTERVAL).then(|| self.counted + CHECKPOINT_INTERVAL);
        self.insert(id, LeaseTimer { end, checkpoint, is_revoking });
    }

    /// Removes a lease.
    pub fn forget(&mut self, id: LeaseId) {
        if let Some(lifetime) = self.timers.remove(&id) {
            self.expiries.remove(&(lifetime.end, id));
            lifetime.checkpoint.map(|checkpoint| self.checkpoints.remove(&(checkpoint, id)));
        }
    }

    fn insert(&mut self, id: LeaseId, lifetime: LeaseTimer) {
        self.timers.insert(id, lifetime);
        if !lifetime.is_revoking {
            self.expiries.insert((lifetime.end, id));
        }
        // The checkpoint of a lease that is about to end could be logged after the end, and would
        // then apply to a new lease with the same ID.
        if let Some(checkpoint) = lifetime.checkpoint.filter(|_| !lifetime.is_revoking) {
            self.checkpoints.insert((checkpoint, id));
        }
    }

    /// Sets whether a revocation of the lease is in flight. Such a lease does not count as expired
    /// until the result of the revocation is known.
    pub fn set_ending(&mut self, id: LeaseId, is_revoking: bool) {
        if let Some(lifetime) = self.timers.get(&id).copied() {
            self.forget(id);
            self.insert(id, LeaseTimer { is_revoking, ..lifetime });
        }
    }

    /// Returns the expired leases, earliest end first.
    pub fn expired(&self) -> impl Iterator<Item = LeaseId> + '_ {
        let now = (self.counted, LeaseId(u64::MAX));
        self.expiries.range(..=now).map(|(_, id)| *id)
    }

    /// True if the lease has expired.
    pub fn is_over(&self, id: LeaseId) -> bool {
        self.timers
            .get(&id)
            .is_some_and(|lifetime| !lifetime.is_revoking && lifetime.end <= self.counted)
    }

    /// Returns the time that the lease has left, if the lease is known.
    pub fn left(&self, id: LeaseId) -> Option<Duration> {
        self.timers.get(&id).map(|lifetime| lifetime.end.saturating_sub(self.counted))
    }

    /// Returns the checkpoints that are due, for at most `limit` leases. The next checkpoint
    /// replaces a lost one.
    pub fn take_checkpoints(&mut self, limit: usize) -> Vec<LeaseCheckpoint> {
        let now = (self.counted, LeaseId(u64::MAX));
        let due: Vec<_> = self.checkpoints.range(..=now).take(limit).map(|(_, id)| *id).collect();
        due.into_iter().filter_map(|id| self.checkpoint_of(id)).collect()
    }

    fn checkpoint_of(&mut self, id: LeaseId) -> Option<LeaseCheckpoint> {
        let mut lifetime = self.timers.get(&id).copied()?;
        let left = lifetime.end.saturating_sub(self.counted);
        self.forget(id);
        lifetime.checkpoint =
            (left > CHECKPOINT_INTERVAL).then(|| self.counted + CHECKPOINT_INTERVAL);
        self.insert(id, lifetime);
        // Round up to whole seconds, because zero clears a checkpoint.
        let remaining = left.as_secs() + u64::from(left.subsec_nanos() > 0);
        (remaining > 0).then_some(LeaseCheckpoint { id, remaining })
    }

    /// Returns all leases with their ends.
    pub fn ends(&self) -> Vec<(Duration, LeaseId)> {
        self.timers.iter().map(|(id, lifetime)| (lifetime.end, *id)).collect()
    }

    /// Returns all leases, earliest end first.
    pub fn in_order(&self) -> Vec<LeaseId> {
        let mut all = self.ends();
        all.sort_unstable();
        all.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns the time at which the first lease expires, if the clock continues normally.
    pub fn next_end(&self) -> Option<Instant> {
        self.expiries.first().map(|(end, _)| self.instant_at(*end))
    }

    pub fn next_checkpoint(&self) -> Option<Instant> {
        self.checkpoints.first().map(|(checkpoint, _)| self.instant_at(*checkpoint))
    }

    /// Returns the time at which `counted` will be reached. The result is never so far ahead that
    /// the time until then would not count fully.
    fn instant_at(&self, counted: Duration) -> Instant {
        self.last_tick + counted.saturating_sub(self.counted).min(MAX_CLOCK_STEP / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use proptest::prelude::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn over(deadlines: &LeaseDeadlines) -> Vec<u64> {
        deadlines.expired().map(|id| id.0).collect()
    }

    /// Lets time pass as for a leader that is awake.
    fn awake(deadlines: &mut LeaseDeadlines, time: Duration) {
        let end = deadlines.last_tick + time;
        while deadlines.last_tick < end {
            deadlines.pass((deadlines.last_tick + MAX_CLOCK_STEP / 2).min(end));
        }
    }

    #[test]
    fn time_during_a_pause_does_not_count() {
        let mut deadlines = LeaseDeadlines::starting_at(Instant::from_millis(0));
        deadlines.renew(LeaseId(1), 2 * SECOND);
        awake(&mut deadlines, SECOND);
        deadlines.pass(deadlines.last_tick + 3600 * SECOND);
        assert!(over(&deadlines).is_empty());
        assert_eq!(deadlines.left(LeaseId(1)), Some(SECOND / 2));
        awake(&mut deadlines, SECOND / 2);
        assert_eq!(over(&deadlines), [1]);
    }

    #[test]
    fn a_lease_that_is_being_revoked_does_not_expire_again() {
        let mut deadlines = LeaseDeadlines::starting_at(Instant::from_millis(0));
        for id in 1..=3 {
            deadlines.renew(LeaseId(id), (4 - id) as u32 * SECOND / 4);
        }
        awake(&mut deadlines, SECOND);
        assert_eq!(over(&deadlines), [3, 2, 1]);
        deadlines.set_ending(LeaseId(2), true);
        assert_eq!(over(&deadlines), [3, 1]);
        deadlines.renew(LeaseId(2), Duration::ZERO);
        assert_eq!(over(&deadlines), [3, 1], "a renewal does not cancel the revocation");
        deadlines.set_ending(LeaseId(2), false);
        assert_eq!(over(&deadlines), [3, 1, 2]);
        deadlines.forget(LeaseId(3));
        assert_eq!(over(&deadlines), [1, 2]);
    }

    #[test]
    fn long_leases_are_checkpointed_every_five_minutes() {
        let mut deadlines = LeaseDeadlines::starting_at(Instant::from_millis(0));
        deadlines.renew(LeaseId(1), 2 * CHECKPOINT_INTERVAL + SECOND / 2);
        deadlines.renew(LeaseId(2), CHECKPOINT_INTERVAL);
        let mut checkpoints = Vec::new();
        for _ in 0..3 * CHECKPOINT_INTERVAL.as_secs() {
            awake(&mut deadlines, SECOND);
            checkpoints.extend(deadlines.take_checkpoints(10));
        }
        let checkpoint = |remaining| LeaseCheckpoint { id: LeaseId(1), remaining };
        assert_eq!(checkpoints, [checkpoint(301), checkpoint(1)]);
    }

    #[derive(Clone, Debug)]
    enum Step {
        Pass(u64),
        Renew(u64, u64),
        Forget(u64),
        Ending(u64, bool),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            (0..800u64).prop_map(Step::Pass),
            (0..6u64, 0..3u64).prop_map(|(id, lifetime)| Step::Renew(id, lifetime)),
            (0..6u64).prop_map(Step::Forget),
            (0..6u64, any::<bool>()).prop_map(|(id, is)| Step::Ending(id, is)),
        ]
    }

    proptest! {
        /// Compares the sets with a plain list.
        #[test]
        fn the_sets_agree_with_a_list(steps in prop::collection::vec(step(), 1..80)) {
            let mut deadlines = LeaseDeadlines::starting_at(Instant::from_millis(0));
            let (mut now, mut counted) = (0, 0);
            let mut list: BTreeMap<u64, (u64, bool)> = BTreeMap::new();
            for step in steps {
                match step {
                    Step::Pass(millis) => {
                        (now, counted) = (now + millis, counted + millis.min(500));
                        deadlines.pass(Instant::from_millis(now));
                    }
                    Step::Renew(id, lifetime) => {
                        deadlines.renew(LeaseId(id), lifetime as u32 * SECOND);
                        let is_revoking = list.get(&id).is_some_and(|(_, it)| *it);
                        list.insert(id, (counted + lifetime * 1000, is_revoking));
                    }
                    Step::Forget(id) => {
                        deadlines.forget(LeaseId(id));
                        list.remove(&id);
                    }
                    Step::Ending(id, is_revoking) => {
                        deadlines.set_ending(LeaseId(id), is_revoking);
                        list.entry(id).and_modify(|(_, it)| *it = is_revoking);
                    }
                }
                let mut expected: Vec<_> = list
                    .iter()
                    .filter(|(_, (end, is_revoking))| *end <= counted && !is_revoking)
                    .map(|(id, (end, _))| (*end, *id))
                    .collect();
                expected.sort_unstable();
                let expected: Vec<_> = expected.into_iter().map(|(_, id)| id).collect();
                prop_assert_eq!(over(&deadlines), expected);
                prop_assert_eq!(deadlines.in_order().len(), list.len());
                let first = list.values().filter(|(_, it)| !it).map(|(end, _)| *end).min();
                let next = first.map(|end| now + end.saturating_sub(counted).min(250));
                prop_assert_eq!(deadlines.next_end(), next.map(Instant::from_millis));
            }
        }
    }
}
