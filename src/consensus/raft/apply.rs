//! Delivery of committed entries to the state machine (figure 2, `lastApplied`).
//!
//! The state machine may be slow, and after a restart it has many entries to apply. So only a
//! limited number of bytes is in flight to it, and entries that are not cached are read from disk.

use super::parts::applying::ApplyProgress;
use super::state::Raft;
use crate::{Config, Effect, Entry};
use kvraft_types::LogIndex;

impl Raft {
    pub(super) fn apply_committed(&mut self) {
        while self.applying.handed < self.commit_index
            && self.applying.bytes < self.config.max_applying_bytes
            && !self.applying.reading
        {
            let from = self.applying.handed.next();
            let max_bytes = self.config.max_applying_bytes - self.applying.bytes;
            if from < self.log.cached_from() {
                self.applying.reading = true;
                let to = self.commit_index.min(self.log.cached_from().previous());
                let max_bytes = max_bytes.min(self.config.max_message_bytes);
                self.effect(Effect::ReadLog { from, to, max_bytes });
            } else {
                let entries = self.log.slice(from, self.commit_index, max_bytes);
                self.deliver_entries(entries);
            }
        }
    }

    fn deliver_entries(&mut self, entries: Vec<Entry>) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        let bytes = entries.iter().map(Entry::size).sum();
        let ApplyProgress { handed, batches, bytes: total, .. } = &mut self.applying;
        *handed = last;
        batches.push_back((last, bytes));
        *total += bytes;
        self.effect(Effect::Apply { entries, proof: () });
    }

    /// Delivers entries that were read from disk, if the state machine needs them.
    pub(super) fn log_read_for_applying(&mut self, from: LogIndex, entries: &[Entry]) {
        if self.applying.reading && from == self.applying.handed.next() {
            self.applying.reading = false;
            let committed = entries.iter().take_while(|e| e.index <= self.commit_index);
            self.deliver_entries(committed.cloned().collect());
            self.apply_committed();
        }
    }

    /// Handles the state machine's report that it has applied all entries up to `index`.
    pub(super) fn applied(&mut self, index: LogIndex) {
        assert!(index <= self.applying.handed, "applied an entry that was never delivered");
        let applying = &mut self.applying;
        applying.applied = applying.applied.max(index);
        while let Some((_, bytes)) = applying.batches.pop_front_if(|batch| batch.0 <= index) {
            applying.bytes -= bytes;
        }
        if let Some(leader) = self.leading_mut() {
            while let Some((_, bytes)) = leader.proposed.pop_front_if(|batch| batch.0 <= index) {
                leader.proposed_bytes -= bytes;
            }
        }
        self.apply_committed();
        self.shrink_cache();
    }

    /// Shrinks the cache. Entries that are applied and durable are needed only for followers that
    /// are slightly behind.
    ///
    /// A follower may also store entries faster than it applies them, and applies none while it
    /// installs a snapshot. If it has more of them than a leader accepts, it drops the committed
    /// ones and reads them from disk later.
    pub(super) fn shrink_cache(&mut self) {
        let Config { cache_bytes, max_uncommitted_bytes, .. } = self.config;
        let durable = self.durability.index;
        self.log.shrink_cache(self.applying.applied.min(durable).next(), cache_bytes);
        let limit = cache_bytes.saturating_add(max_uncommitted_bytes);
        self.log.shrink_cache(self.commit_index.min(durable).next(), limit);
    }
}
