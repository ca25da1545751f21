//! Application of committed entries, a bounded number of them per turn.
//!
//! # The problem
//! Megabytes may be committed at once, and applying a megabyte of small writes takes a tenth of a
//! second. A replica that did this in one go would neither send nor receive heartbeats meanwhile:
//! 1. S1 leads, and clients import millions of keys. The disks of S2 and S3 are slow for a moment.
//! 2. Their responses arrive, and S1 applies everything that they committed.
//! 3. S2 hears nothing for an election timeout and becomes leader. It has just as much to apply,
//!    and is silent for just as long.
//!
//! # The rule
//! Committed entries wait in a queue. A turn applies the first of them until it has reached
//! [`apply_bytes`](super::Options::apply_bytes) or has taken some milliseconds, but it applies at
//! least one. It then requests another turn immediately. Between two turns the node handles
//! heartbeats, votes and clients. The core learns how far the replica has applied, and limits the
//! number of bytes that it hands over before they are applied.
//!
//! While a snapshot is being [installed](super::snapshot_install), the entries after it wait too.

use std::collections::VecDeque;
use std::time::Duration;

use super::active::MAX_SAMPLES;
use super::{ActiveReplica, Fatal, Replica};
use crate::storage::Disk;
use kvraft_consensus::types::{Instant, LogIndex};
use kvraft_consensus::{Consensus, Entry, Input};

/// Approximate maximum time for applying entries in one turn, if there is a stopwatch.
pub(super) const APPLY_TIME: Duration = Duration::from_millis(4);

/// Committed entries that are not applied yet, and the work done in this turn.
#[derive(Clone, Debug)]
pub struct Backlog {
    /// Maximum size in bytes of the entries that one turn applies.
    apply_bytes: usize,
    entries: VecDeque<Entry>,
    /// Bytes applied in this turn, and the time that took.
    bytes: usize,
    time: Duration,
    /// End of the last turn, if it left entries unapplied.
    since: Option<Instant>,
}

impl Backlog {
    /// Creates a backlog of which each turn applies at most `apply_bytes`.
    pub fn new(apply_bytes: usize) -> Backlog {
        let (entries, bytes, time) = (VecDeque::new(), 0, Duration::ZERO);
        Backlog { apply_bytes: apply_bytes.max(1), entries, bytes, time, since: None }
    }

    /// Adds newly committed entries.
    pub fn push(&mut self, entries: Vec<Entry>) {
        self.entries.extend(entries);
    }

    /// Removes all waiting entries, because a snapshot replaces them.
    pub fn clear(&mut self) {
        self.entries.clear();
    }

    /// Returns the next entry, unless this turn has reached its limit.
    fn next(&mut self) -> Option<Entry> {
        if self.bytes >= self.apply_bytes || self.time >= APPLY_TIME {
            return None;
        }
        let entry = self.entries.pop_front()?;
        self.bytes += entry.size();
        Some(entry)
    }
}

impl<C: Consensus, D: Disk> Replica<C, D> {
    /// True if committed entries wait for the next turn. The driver should start it as soon as it
    /// has handled other events.
    pub fn has_more_to_apply(&self) -> bool {
        self.running().is_some_and(|running| running.apply_deadline().is_some())
    }
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Deadline of the next turn: immediately, if the last turn left entries unapplied.
    pub(super) fn apply_deadline(&self) -> Option<Instant> {
        self.backlog.since.filter(|_| self.installing.is_none())
    }

    /// Applies entries that earlier turns left unapplied.
    pub(super) fn apply_backlog(&mut self, now: Instant) {
        if let Some(index) = self.apply(now) {
            self.step(now, Input::Applied { index });
        }
    }

    /// Resets the limits for the next turn.
    pub(super) fn reset_apply_budget(&mut self, now: Instant) {
        let backlog = &mut self.backlog;
        (backlog.bytes, backlog.time) = (0, Duration::ZERO);
        backlog.since = (!backlog.entries.is_empty()).then_some(now);
    }

    /// Applies this turn's share of the committed entries and answers the requests that wait for
    /// them. Returns the last applied index, if any.
    pub(super) fn apply(&mut self, now: Instant) -> Option<LogIndex> {
        if self.installing.is_some() {
            return None;
        }
        let (mut last, before) = (None, self.backlog.time);
        let begun = self.stopwatch.map(|time| time());
        while let Some(entry) = self.backlog.next() {
            last = Some(entry.index);
            self.apply_one(now, entry);
            if let Some(to) = self.machine.outgrown() {
                let supports = self.machine.supports();
                self.failure.get_or_insert(Fatal::Outgrown { to, supports });
                return None;
            }
            if let (Some(time), Some(begun)) = (self.stopwatch, begun) {
                self.backlog.time = before + time().saturating_sub(begun);
            }
        }
        let last = last?;
        if begun.is_some() && self.samples.applies.len() < MAX_SAMPLES {
            self.samples.applies.push(self.backlog.time - before);
        }
        self.answer_reads_up_to(now, last);
        Some(last)
    }
}
