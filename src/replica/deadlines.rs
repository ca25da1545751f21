//! Deadlines of leases, on the clock of a leader that may have been suspended.
//!
//! # The problem
//! A leader cannot trust its clock. When a process was stopped, or a machine suspended, it finds on
//! waking that seconds have passed. During that time no client could reach it to keep a lease
//! alive. A clock that jumps ahead looks the same, although no time has passed. The leader cannot
//! distinguish the two cases.
//!
//! # The rule
//! A leader counts only the time during which it was awake. It reads its clock repeatedly, at the
//! latest when its next heartbeat is due. If two readings are more than [`LONGEST_STEP`] apart, it
//! counts only that much. So all leases are extended by the time that the leader slept. They may
//! end too late, but never too early.
//!
//! # Caveats
//! A clock that runs fast is trusted, and so is a jump of less than [`LONGEST_STEP`].
//!
//! # Cost
//! Two ordered sets are kept. Renewing one of a hundred thousand leases takes a few look-ups.
//! Checking that none has expired takes one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::kv::LeaseCheckpoint;
use crate::types::{Instant, LeaseId};

/// Maximum time that counts between two readings of the clock; ten heartbeats.
pub const LONGEST_STEP: Duration = Duration::from_millis(500);

/// Interval between checkpoints of a lease that has more time left than this. Each change of leader
/// may extend a lease by at most this time. Same value as in etcd.
pub const NOTE_EVERY: Duration = Duration::from_secs(300);

/// Deadlines of all leases, measured in the time counted since the start.
#[derive(Clone, Debug)]
pub struct Deadlines {
    counted: Duration,
    /// Last reading of the clock.
    seen: Instant,
    lives: BTreeMap<LeaseId, Life>,
    /// End times of the leases that have no revocation in flight.
    ends: BTreeSet<(Duration, LeaseId)>,
    notes: BTreeSet<(Duration, LeaseId)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Life {
    end: Duration,
    /// Time of the next checkpoint.
    note: Option<Duration>,
    /// A revocation is in flight, and its result is not known yet.
    is_ending: bool,
}

impl Deadlines {
    /// Creates an empty set of deadlines at the time `now`.
    pub fn starting_at(now: Instant) -> Deadlines {
        Deadlines {
            counted: Duration::ZERO,
            seen: now,
            lives: BTreeMap::new(),
            ends: BTreeSet::new(),
            notes: BTreeSet::new(),
        }
    }

    /// Returns the last reading of the clock.
    pub fn seen(&self) -> Instant {
        self.seen
    }

    /// Counts the time up to `now`.
    pub fn pass(&mut self, now: Instant) {
        self.counted += now.since(self.seen).min(LONGEST_STEP);
        self.seen = self.seen.max(now);
    }

    /// Renews a lease, which then lasts for `life` from now on.
    pub fn renew(&mut self, id: LeaseId, life: Duration) {
        let before = self.lives.get(&id).copied();
        self.forget(id);
        let end = self.counted.saturating_add(life);
        let is_ending = before.is_some_and(|before| before.is_ending);
        let note = (life > NOTE_EVERY).then(|| self.counted + NOTE_EVERY);
        self.keep(id, Life { end, note, is_ending });
    }

    /// Removes a lease.
    pub fn forget(&mut self, id: LeaseId) {
        if let Some(life) = self.lives.remove(&id) {
            self.ends.remove(&(life.end, id));
            life.note.map(|note| self.notes.remove(&(note, id)));
        }
    }

    fn keep(&mut self, id: LeaseId, life: Life) {
        self.lives.insert(id, life);
        if !life.is_ending {
            self.ends.insert((life.end, id));
        }
        // The checkpoint of a lease that is about to end could be logged after the end, and would
        // then apply to a new lease with the same ID.
        if let Some(note) = life.note.filter(|_| !life.is_ending) {
            self.notes.insert((note, id));
        }
    }

    /// Sets whether a revocation of the lease is in flight. Such a lease does not count as expired
    /// until the result of the revocation is known.
    pub fn set_ending(&mut self, id: LeaseId, is_ending: bool) {
        if let Some(life) = self.lives.get(&id).copied() {
            self.forget(id);
            self.keep(id, Life { is_ending, ..life });
        }
    }

    /// Returns the expired leases, earliest end first.
    pub fn over(&self) -> impl Iterator<Item = LeaseId> + '_ {
        let now = (self.counted, LeaseId(u64::MAX));
        self.ends.range(..=now).map(|(_, id)| *id)
    }

    /// True if the lease has expired.
    pub fn is_over(&self, id: LeaseId) -> bool {
        self.lives.get(&id).is_some_and(|life| !life.is_ending && life.end <= self.counted)
    }

    /// Returns the time that the lease has left, if the lease is known.
    pub fn left(&self, id: LeaseId) -> Option<Duration> {
        self.lives.get(&id).map(|life| life.end.saturating_sub(self.counted))
    }

    /// Returns the checkpoints that are due, for at most `most` leases. The next checkpoint
    /// replaces a lost one.
    pub fn take_notes(&mut self, most: usize) -> Vec<LeaseCheckpoint> {
        let now = (self.counted, LeaseId(u64::MAX));
        let due: Vec<_> = self.notes.range(..=now).take(most).map(|(_, id)| *id).collect();
        due.into_iter().filter_map(|id| self.note_of(id)).collect()
    }

    fn note_of(&mut self, id: LeaseId) -> Option<LeaseCheckpoint> {
        let mut life = self.lives.get(&id).copied()?;
        let left = life.end.saturating_sub(self.counted);
        self.forget(id);
        life.note = (left > NOTE_EVERY).then(|| self.counted + NOTE_EVERY);
        self.keep(id, life);
        // Round up to whole seconds, because zero clears a checkpoint.
        let remaining = left.as_secs() + u64::from(left.subsec_nanos() > 0);
        (remaining > 0).then_some(LeaseCheckpoint { id, remaining })
    }

    /// Returns all leases, earliest end first.
    pub fn in_order(&self) -> Vec<LeaseId> {
        let mut all: Vec<_> = self.lives.iter().map(|(id, life)| (life.end, *id)).collect();
        all.sort_unstable();
        all.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns the time at which the first lease expires, if the clock continues normally.
    pub fn next_end(&self) -> Option<Instant> {
        self.ends.first().map(|(end, _)| self.shown_at(*end))
    }

    pub fn next_note(&self) -> Option<Instant> {
        self.notes.first().map(|(note, _)| self.shown_at(*note))
    }

    /// Returns the time at which `counted` will be reached. The result is never so far ahead that
    /// the time until then would not count fully.
    fn shown_at(&self, counted: Duration) -> Instant {
        self.seen + counted.saturating_sub(self.counted).min(LONGEST_STEP / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use proptest::prelude::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn over(deadlines: &Deadlines) -> Vec<u64> {
        deadlines.over().map(|id| id.0).collect()
    }

    /// Lets time pass as for a leader that is awake.
    fn awake(deadlines: &mut Deadlines, time: Duration) {
        let end = deadlines.seen + time;
        while deadlines.seen < end {
            deadlines.pass((deadlines.seen + LONGEST_STEP / 2).min(end));
        }
    }

    #[test]
    fn time_during_a_pause_does_not_count() {
        let mut deadlines = Deadlines::starting_at(Instant::from_millis(0));
        deadlines.renew(LeaseId(1), 2 * SECOND);
        awake(&mut deadlines, SECOND);
        deadlines.pass(deadlines.seen + 3600 * SECOND);
        assert!(over(&deadlines).is_empty());
        assert_eq!(deadlines.left(LeaseId(1)), Some(SECOND / 2));
        awake(&mut deadlines, SECOND / 2);
        assert_eq!(over(&deadlines), [1]);
    }

    #[test]
    fn a_lease_that_is_being_revoked_does_not_expire_again() {
        let mut deadlines = Deadlines::starting_at(Instant::from_millis(0));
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
        let mut deadlines = Deadlines::starting_at(Instant::from_millis(0));
        deadlines.renew(LeaseId(1), 2 * NOTE_EVERY + SECOND / 2);
        deadlines.renew(LeaseId(2), NOTE_EVERY);
        let mut notes = Vec::new();
        for _ in 0..3 * NOTE_EVERY.as_secs() {
            awake(&mut deadlines, SECOND);
            notes.extend(deadlines.take_notes(10));
        }
        let note = |remaining| LeaseCheckpoint { id: LeaseId(1), remaining };
        assert_eq!(notes, [note(301), note(1)]);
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
            (0..6u64, 0..3u64).prop_map(|(id, life)| Step::Renew(id, life)),
            (0..6u64).prop_map(Step::Forget),
            (0..6u64, any::<bool>()).prop_map(|(id, is)| Step::Ending(id, is)),
        ]
    }

    proptest! {
        /// Compares the sets with a plain list.
        #[test]
        fn the_sets_agree_with_a_list(steps in prop::collection::vec(step(), 1..80)) {
            let mut deadlines = Deadlines::starting_at(Instant::from_millis(0));
            let (mut now, mut counted) = (0, 0);
            let mut list: BTreeMap<u64, (u64, bool)> = BTreeMap::new();
            for step in steps {
                match step {
                    Step::Pass(millis) => {
                        (now, counted) = (now + millis, counted + millis.min(500));
                        deadlines.pass(Instant::from_millis(now));
                    }
                    Step::Renew(id, life) => {
                        deadlines.renew(LeaseId(id), life as u32 * SECOND);
                        let is_ending = list.get(&id).is_some_and(|(_, it)| *it);
                        list.insert(id, (counted + life * 1000, is_ending));
                    }
                    Step::Forget(id) => {
                        deadlines.forget(LeaseId(id));
                        list.remove(&id);
                    }
                    Step::Ending(id, is_ending) => {
                        deadlines.set_ending(LeaseId(id), is_ending);
                        list.entry(id).and_modify(|(_, it)| *it = is_ending);
                    }
                }
                let mut expected: Vec<_> = list
                    .iter()
                    .filter(|(_, (end, is_ending))| *end <= counted && !is_ending)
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
