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
//! An entry that is too much work for one turn is [prepared](AppliedState::prepare) in several.
//! While a snapshot is being [installed](super::snapshot_install), the entries after it wait too.

use std::collections::VecDeque;
use std::time::Duration;

use super::Fatal;
use super::context::Context;
use super::latency_samples::MAX_SAMPLES;
use kvraft_core_api::{Consensus, Entry};
use kvraft_kv::AppliedState;
use kvraft_types::{Instant, LogIndex};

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
    pub(super) since: Option<Instant>,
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
    fn next(&mut self, state: &mut AppliedState) -> Option<Entry> {
        if self.bytes >= self.apply_bytes || self.time >= APPLY_TIME {
            return None;
        }
        if !state.prepare(self.entries.front()?) {
            // The step has used up this turn.
            self.bytes = self.apply_bytes;
            return None;
        }
        let entry = self.entries.pop_front()?;
        self.bytes += entry.size();
        Some(entry)
    }

    /// Resets the limits for the next turn.
    pub(super) fn end_turn(&mut self, now: Instant) {
        (self.bytes, self.time) = (0, Duration::ZERO);
        self.since = (!self.entries.is_empty()).then_some(now);
    }

    /// Passes this turn's share of the committed entries to `apply`. Returns the last index.
    pub(super) fn apply<C: Consensus>(
        &mut self,
        cx: &mut Context<C>,
        mut apply: impl FnMut(&mut Context<C>, Entry),
    ) -> Option<LogIndex> {
        let (mut last, before) = (None, self.time);
        let begun = cx.options.stopwatch.map(|time| (time, time()));
        while let Some(entry) = self.next(&mut cx.state) {
            last = Some(entry.index);
            let replaced = cx.state.is_staged().then(|| cx.state.machine().clone());
            apply(cx, entry);
            if let Some(replaced) = replaced {
                (cx.options.discard)(replaced);
            }
            if let Some(to) = cx.state.outgrown() {
                let supports = cx.options.machine.supports;
                cx.failure.get_or_insert(Fatal::Outgrown { to, supports });
                return None;
            }
            self.time = begun.map_or(before, |(time, at)| before + time().saturating_sub(at));
        }
        if last.is_some() && begun.is_some() && cx.samples.applies.len() < MAX_SAMPLES {
            cx.samples.applies.push(self.time - before);
        }
        last
    }
}
