//! Model of a node's log, for the checkers: the writes requested from the disk, and the durable
//! part.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};

use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use kvraft_core_api::{Payload, Persist, TermAndVote};
use kvraft_types::{LogIndex, Term, WriteId};

/// Hash of an entry and all entries before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Chain(u64);

impl Chain {
    /// Returns the chain extended by one entry.
    pub fn then(self, index: LogIndex, term: Term, payload: &Payload) -> Chain {
        let mut hash = self.0;
        for word in [index.0, term.0, digest(payload)] {
            hash = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            hash ^= hash >> 32;
        }
        Chain(hash)
    }
}

fn digest(payload: &Payload) -> u64 {
    match payload {
        Payload::Noop => 1,
        Payload::Command(bytes) => xxh3_64(bytes),
        Payload::Configuration(configuration) => {
            let mut hasher = Xxh3::new();
            configuration.hash(&mut hasher);
            hasher.finish()
        }
    }
}

/// Position of the last entry of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tail {
    pub index: LogIndex,
    pub term: Term,
}

/// Log without the contents of its entries.
#[derive(Clone, Debug, Default)]
pub struct Log {
    /// Position before the first entry.
    start: Tail,
    start_chain: Chain,
    entries: VecDeque<(Term, Chain)>,
    pub hard: TermAndVote,
}

impl Log {
    /// Returns the position of the last entry.
    pub fn tail(&self) -> Tail {
        match self.entries.back() {
            Some((term, _)) => {
                Tail { index: self.start.index + self.entries.len() as u64, term: *term }
            }
            None => self.start,
        }
    }

    /// Returns the chain up to `index`, if the log reaches that far.
    pub fn chain(&self, index: LogIndex) -> Option<Chain> {
        if index == self.start.index {
            return Some(self.start_chain);
        }
        let offset = self.offset(index)?;
        self.entries.get(offset).map(|entry| entry.1)
    }

    /// Returns the term of the entry at `index`.
    pub fn term(&self, index: LogIndex) -> Option<Term> {
        if index == self.start.index {
            return Some(self.start.term);
        }
        self.entries.get(self.offset(index)?).map(|entry| entry.0)
    }

    fn offset(&self, index: LogIndex) -> Option<usize> {
        index.0.checked_sub(self.start.index.0 + 1).map(|offset| offset as usize)
    }

    /// Returns true if `index` is before the start of the log, so that a snapshot covers it.
    pub fn is_covered(&self, index: LogIndex) -> bool {
        index < self.start.index
    }

    fn change(&mut self, change: &PendingChange) {
        if let Some((tail, chain)) = change.replaced_by {
            *self =
                Log { start: tail, start_chain: chain, hard: self.hard.clone(), ..Log::default() };
        }
        if let Some(from) = change.truncate_from {
            let keep = self.start.index.next().distance_to(from) as usize;
            self.entries.truncate(keep);
        }
        self.entries.extend(&change.entries);
        if let Some(hard) = &change.hard {
            self.hard = hard.clone();
        }
    }
}

/// One write to the log.
#[derive(Clone, Debug)]
struct PendingChange {
    seq: WriteId,
    hard: Option<TermAndVote>,
    /// Snapshot that replaces the whole log.
    replaced_by: Option<(Tail, Chain)>,
    truncate_from: Option<LogIndex>,
    /// Index before the first new entry.
    after: LogIndex,
    entries: Vec<(Term, Chain)>,
}

/// Model of a node's log, with and without the writes in progress.
#[derive(Clone, Debug, Default)]
pub struct LogModel {
    /// Log including all requested writes.
    pub held: Log,
    /// Log that certainly survives a crash.
    pub durable: Log,
    /// Requested writes that are not yet durable.
    pending: VecDeque<PendingChange>,
    /// Term that the node leads.
    pub leads: Option<Term>,
    /// Last entry that the state machine has applied since the node started.
    pub applied: LogIndex,
    /// True from the start of a core after a loss of data until the end of its recovery.
    pub(crate) is_recovering: bool,
}

impl LogModel {
    /// Creates the log of a founding member, whose entries have term 1.
    pub fn born(payloads: impl Iterator<Item = Payload>) -> LogModel {
        let mut log = Log::default();
        let mut chain = Chain::default();
        for (index, payload) in (1..).zip(payloads) {
            chain = chain.then(LogIndex(index), Term(1), &payload);
            log.entries.push_back((Term(1), chain));
        }
        LogModel { held: log.clone(), durable: log, ..LogModel::default() }
    }

    /// Records a requested write. `snapshot` is the chain up to the snapshot in it, if it has one.
    pub fn asked(&mut self, persist: &Persist<TermAndVote>, snapshot: Option<Chain>) {
        let mark = persist.snapshot.as_ref().filter(|_| persist.discard_log);
        let replaced_by = mark.map(|mark| {
            let tail = Tail { index: mark.index, term: mark.term };
            (tail, snapshot.unwrap_or_default())
        });
        let before = match (persist.entries.first(), persist.truncate_from) {
            (Some(first), _) => first.index.previous(),
            (None, Some(from)) => from.previous(),
            (None, None) => self.held.tail().index,
        };
        let mut chain = match replaced_by {
            Some((tail, chain)) if tail.index == before => chain,
            _ => self.held.chain(before).unwrap_or_default(),
        };
        let seen = persist.entries.iter().map(|entry| {
            chain = chain.then(entry.index, entry.term, &entry.payload);
            (entry.term, chain)
        });
        let change = PendingChange {
            seq: persist.seq,
            hard: persist.hard_state.clone(),
            replaced_by,
            truncate_from: persist.truncate_from,
            after: before,
            entries: seen.collect(),
        };
        self.held.change(&change);
        self.pending.push_back(change);
    }

    /// Marks the writes up to `seq` as durable.
    pub fn durable(&mut self, seq: WriteId) {
        while let Some(change) = self.pending.pop_front_if(|change| change.seq <= seq) {
            self.durable.change(&change);
        }
    }

    /// Replaces the log with a snapshot of committed entries, after a repair.
    pub fn replace(&mut self, tail: Tail, chain: Chain) {
        let hard = self.durable.hard.clone();
        self.durable = Log { start: tail, start_chain: chain, hard, ..Log::default() };
        self.held = self.durable.clone();
        // The repair keeps the term and the vote, which may come from a pending write.
        for change in &mut self.pending {
            (change.replaced_by, change.truncate_from) = (None, None);
            change.entries.clear();
        }
    }

    /// Replaces one entry after a repair, also in pending writes.
    pub(super) fn overwrite(&mut self, index: LogIndex, term: Term, chain: Chain) {
        let stored = [&mut self.durable, &mut self.held]
            .into_iter()
            .filter_map(|log| log.entries.get_mut(log.offset(index)?));
        let pending = self.pending.iter_mut().filter_map(|change| {
            change.entries.get_mut(index.0.checked_sub(change.after.0 + 1)? as usize)
        });
        stored.chain(pending).for_each(|entry| *entry = (term, chain));
    }

    /// Cuts the log to `tail`, after a repair. Pending writes are cut too, because they may have
    /// reached the disk.
    pub fn cut(&mut self, tail: Tail) {
        for log in [&mut self.durable, &mut self.held] {
            let kept = log.start.index.distance_to(tail.index) as usize;
            log.entries.truncate(kept);
        }
        for change in &mut self.pending {
            change.entries.truncate(change.after.distance_to(tail.index) as usize);
        }
    }

    /// Recovers the log after a crash. The disk holds the durable writes and perhaps some later
    /// ones, in order and each complete. Returns the number of lost writes, or `None` if `found`
    /// accepts no such log.
    pub fn recover(&mut self, found: impl Fn(&Log) -> bool) -> Option<usize> {
        self.applied = LogIndex(0);
        self.leads = None;
        let mut log = self.durable.clone();
        let mut kept = found(&log).then(|| (0, log.clone()));
        for (written, change) in self.pending.iter().enumerate() {
            log.change(change);
            if found(&log) {
                kept = Some((written + 1, log.clone()));
            }
        }
        let (written, log) = kept?;
        let lost = self.pending.len() - written;
        self.held = log.clone();
        self.durable = log;
        self.pending.clear();
        Some(lost)
    }
}
