//! The leader's view of each follower's log (figure 2: `nextIndex` and `matchIndex`).
//!
//! # Problem
//! A new leader does not know up to which entry each follower's log is identical to its own. It
//! could send one request at a time and wait for the response, but that is slow. Sending many
//! requests ahead is fast, but wasted if the logs differ or the follower is down.
//!
//! # Rule
//! For each follower the leader keeps the index of the next entry to send (`next_index`), the
//! highest index known to be replicated (`match_index`), and one of three states, as in etcd's
//! library:
//!
//! - **probe**: the last common entry is unknown, or the follower does not respond. The leader
//!   sends one request and waits for the response. Heartbeats repeat the question without entries,
//!   so a dead follower costs almost nothing.
//! - **replicate**: the last common entry is known. The leader sends requests without waiting for
//!   responses, and advances `next_index` with each. A bounded window limits the requests in
//!   flight.
//! - **snapshot**: the leader has discarded the next entry. It sends its snapshot in bounded
//!   chunks, and no entries meanwhile ([`snapshot`](super::snapshot)).
//!
//! ```text
//!             matched                        conflict, or response overdue
//!   probe ──────────────► replicate          replicate ────────────────────► probe
//!
//!                       next entry discarded, and follower responds
//!   probe or replicate ─────────────────────────────────────────────► snapshot
//! ```
//!
//! After a snapshot is installed, the leader replicates again. In every state a follower costs the
//! leader no more than a bounded window, so a slow or dead follower never slows the others
//! (dissertation §10.2.1, §3.3).
//!
//! `match_index` never decreases within a term: acknowledged entries are on the follower's disk,
//! and only a newer leader could make it remove them. The exception is a follower whose disk has
//! [lost them](super::recovery).
//!
//! **New members.** A new member gets a vote only after it has caught up. Otherwise the group might
//! be unable to commit entries until then (dissertation §4.2.1). Its replication is divided into
//! *passes* (the dissertation says rounds): in each, the leader sends all entries that its log
//! contained when the pass began. The member has caught up once a pass takes no longer than an
//! election timeout. It loses that status if the current pass takes longer.
//!
//! **Slow links.** A missing response may be lost, or still on its way over a slow link. In the
//! second case an immediate retry makes the link even slower, and the same entries are sent again
//! and again. So the leader doubles the timeout with each missing response, up to a limit, and
//! halves it with each response that arrives in time (as TCP does, RFC 6298).
//!
//! # What can go wrong
//! - A dead or slow follower uses the leader's memory and bandwidth without limit.
//! - A follower loses one request, and the leader sends everything after it in vain.
//! - A delayed response to an outdated request misleads the leader.
//! - A member caught up once, then died, and still counts as up to date.
//!
//! # Details
//! A heartbeat in the replicate state names an entry that the follower certainly has. So it does
//! not reveal the loss of a request with entries. Only the missing response does, after at least
//! one election timeout. A leader that measures its links asks after a few round trips (`loss.rs`).
//!
//! # Scripts
//! `a_slow_follower_holds_up_nobody`, `lost_messages_are_sent_again`,
//! `a_slow_link_does_not_carry_the_same_entries_again_and_again`,
//! `a_learner_is_promoted_when_it_has_caught_up`,
//! `a_learner_that_died_after_catching_up_gets_no_vote`.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::message::AppendResult;
use super::parts::snapshots::SnapshotSend;
use crate::Config;
use crate::PeerStatus;
use kvraft_types::{Instant, LogIndex};

/// The leader's view of one follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Progress {
    /// Highest index up to which the follower's log is durable and identical to the leader's.
    pub match_index: LogIndex,
    /// Present while the follower [recovers](super::recovery): the index that counts for commits
    /// in place of `match_index`.
    pub(super) counted_index: Option<LogIndex>,
    /// Time since which the follower recovers although it has the leader's committed entries.
    #[serde(default)]
    pub(super) waiting_since: Option<Instant>,
    /// Index of the next entry to send; always greater than `match_index`.
    pub next_index: LogIndex,
    pub state: State,
    /// Newest round of heartbeats that it has confirmed: see [`super::read_index`].
    pub acknowledged_round: u64,
    /// Time of its last response.
    pub last_heard: Option<Instant>,
    /// Time by which it must learn of new commits; `None` if it has been sent the commit index.
    pub commit_notice_due: Option<Instant>,
    /// First index of the entries that are being read from disk for it.
    pub reading_from: Option<LogIndex>,
    /// Response timeout, in election timeouts.
    pub(super) timeout_factor: u32,
    pub catching_up: CatchUpPass,
}

/// Size from which a request gains nothing from being combined with others.
const LARGE_REQUEST_BYTES: usize = 96 << 10;

/// Longest response timeout, in election timeouts.
const MAX_TIMEOUT_FACTOR: u32 = 8;

/// Current pass of replication, which shows whether the member keeps up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct CatchUpPass {
    /// The leader's last index when the pass began.
    target: LogIndex,
    pub(super) since: Instant,
    /// True if the previous pass was short enough.
    done: bool,
}

/// Replication state of a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum State {
    /// One request at a time. `sent` is true while it is in flight.
    Probe { sent: bool },
    /// Many requests at a time.
    Replicate(InFlight),
    /// A snapshot instead of entries.
    Snapshot(SnapshotSend),
}

/// Requests with entries that have no response yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct InFlight {
    /// Last index and size in bytes of each request, oldest first.
    messages: VecDeque<(LogIndex, usize)>,
    bytes: usize,
    /// Start of the timeout for the oldest request: the time at which it became the oldest.
    pub(super) since: Instant,
}

impl InFlight {
    /// Records a request that was sent.
    pub fn push(&mut self, now: Instant, last_index: LogIndex, bytes: usize) {
        if self.messages.is_empty() {
            self.since = now;
        }
        self.messages.push_back((last_index, bytes));
        self.bytes += bytes;
    }

    /// Removes the requests that `match_index` acknowledges.
    pub fn acknowledge(&mut self, now: Instant, match_index: LogIndex) {
        while let Some((_, bytes)) = self.messages.pop_front_if(|message| message.0 <= match_index)
        {
            self.bytes -= bytes;
            self.since = now;
        }
    }

    /// Returns true if no further request may be sent. Large requests count only with their bytes:
    /// the limit on messages exists to make them large, and would leave a long link idle.
    pub fn is_full(&self, max_messages: usize, max_bytes: usize) -> bool {
        let small = self.messages.iter().filter(|(_, bytes)| *bytes < LARGE_REQUEST_BYTES);
        small.count() >= max_messages || self.bytes >= max_bytes
    }

    /// Returns the time that the oldest request has waited for its response; zero if there is none.
    pub fn overdue(&self, now: Instant) -> Duration {
        if self.messages.is_empty() { Default::default() } else { now.since(self.since) }
    }
}

impl Progress {
    /// Returns the initial progress of a follower. nextIndex is "initialized to leader last log
    /// index + 1", and matchIndex to 0 (figure 2). The first probe tests that guess.
    pub fn new(now: Instant, next_index: LogIndex) -> Progress {
        Progress {
            match_index: LogIndex(0),
            counted_index: None,
            waiting_since: None,
            next_index,
            state: State::Probe { sent: false },
            acknowledged_round: 0,
            last_heard: None,
            commit_notice_due: None,
            reading_from: None,
            timeout_factor: 1,
            catching_up: CatchUpPass { target: next_index.previous(), since: now, done: false },
        }
    }

    /// Ends the current pass if it is complete, and begins the next. `last` is the leader's last
    /// index, `limit` the longest time that a pass may take.
    pub(crate) fn count_passes(&mut self, now: Instant, last: LogIndex, limit: Duration) {
        let CatchUpPass { target, since, .. } = self.catching_up;
        if self.match_index >= target {
            let done = now.since(since) <= limit;
            self.catching_up = CatchUpPass { target: last, since: now, done };
        }
    }

    /// Returns true if the previous pass took no longer than `limit`, and the current one has not
    /// exceeded it either: the member may have died since.
    pub fn has_caught_up(&self, now: Instant, limit: Duration) -> bool {
        self.catching_up.done && now.since(self.catching_up.since) <= limit
    }

    /// Returns true if the follower responds, but has not caught up yet.
    pub fn is_catching_up(&self, now: Instant, limit: Duration) -> bool {
        self.last_heard.is_some_and(|heard| now.since(heard) <= limit)
            && !self.has_caught_up(now, limit)
    }

    /// Returns the status to report. `last` is the leader's last index.
    ///
    /// `behind_since` is the beginning of the current pass, because the pass covers only entries
    /// that existed then. A response to a heartbeat also begins a pass. So for a follower that had
    /// all entries, the value is too early by at most one heartbeat interval.
    pub fn status(&self, last: LogIndex) -> PeerStatus {
        let in_flight = match &self.state {
            State::Replicate(in_flight) => (in_flight.messages.len(), in_flight.bytes),
            State::Probe { .. } | State::Snapshot(_) => (0, 0),
        };
        PeerStatus {
            match_index: self.match_index,
            next_index: self.next_index,
            state: self.state_name(),
            last_heard: self.last_heard,
            in_flight,
            is_recovering: self.counted_index.is_some(),
            behind_since: (self.match_index < last).then_some(self.catching_up.since),
        }
    }

    /// Returns the index of the snapshot that is being sent.
    pub fn snapshot(&self) -> Option<LogIndex> {
        if let State::Snapshot(sending) = &self.state { Some(sending.index) } else { None }
    }

    /// Returns the last entry that the follower has, or will have once it has installed the current
    /// snapshot.
    pub fn covered(&self) -> LogIndex {
        self.snapshot().unwrap_or_default().max(self.match_index)
    }

    /// Gives up on requests whose response is overdue. `timeout` is the longest election timeout.
    pub fn give_up_overdue(&mut self, now: Instant, timeout: Duration) {
        let State::Replicate(in_flight) = &self.state else { return };
        if in_flight.overdue(now) > timeout * self.timeout_factor {
            self.timeout_factor = (self.timeout_factor * 2).min(MAX_TIMEOUT_FACTOR);
            self.probe_from(self.match_index.next());
        }
    }

    /// Records that the follower has all entries up to `index` on disk. `timeout` is the longest
    /// election timeout.
    pub fn matched(&mut self, now: Instant, index: LogIndex, timeout: Duration) {
        // A response in time shows that the link is fast again.
        if let State::Replicate(in_flight) = &self.state
            && index > self.match_index
            && in_flight.overdue(now) <= timeout
        {
            self.timeout_factor = (self.timeout_factor / 2).max(1);
        }
        // Responses arrive in any order, but matchIndex "increases monotonically" (figure 2).
        self.match_index = self.match_index.max(index);
        match &mut self.state {
            // The search for the last common entry is over.
            State::Probe { .. } => {
                self.next_index = self.match_index.next();
                self.state = State::Replicate(InFlight::default());
            }
            State::Replicate(in_flight) => {
                in_flight.acknowledge(now, self.match_index);
                self.next_index = self.next_index.max(self.match_index.next());
            }
            // The follower may also have received the entries from another leader, or read them
            // from its disk.
            State::Snapshot(sending) if self.match_index >= sending.index => {
                self.next_index = self.match_index.next();
                self.state = State::Replicate(InFlight::default());
            }
            State::Snapshot(_) => self.next_index = self.next_index.max(self.match_index.next()),
        }
    }

    /// Notes a response of a recovering follower. It must be sent the entries that it has lost.
    pub(super) fn note_uncounted(&mut self, result: AppendResult) {
        self.counted_index.get_or_insert(self.match_index);
        if matches!(result, AppendResult::Conflict { rejected, .. } if rejected <= self.match_index)
        {
            self.match_index = LogIndex(0);
        }
    }

    /// Notes whether the follower still recovers although it has all entries up to `needed`.
    pub(super) fn note_waiting(&mut self, now: Instant, needed: LogIndex) {
        let waits = self.counted_index.is_some() && self.match_index >= needed;
        self.waiting_since = waits.then(|| self.waiting_since.unwrap_or(now));
    }

    /// Notes any other response. It may be an old one from before the follower's loss.
    pub(super) fn note_counted(&mut self, round: u64, result: AppendResult) {
        self.acknowledged_round = self.acknowledged_round.max(round);
        if matches!(result, AppendResult::Matched(index) if index >= self.match_index) {
            self.counted_index = None;
        }
    }

    /// Searches for the last common entry from `next_index - 1` on, one request at a time.
    pub fn probe_from(&mut self, next_index: LogIndex) {
        // The logs are known to be identical up to `match_index`, so the search ends there.
        self.next_index = next_index.max(self.match_index.next());
        self.state = State::Probe { sent: false };
    }

    /// Returns the name of the state, for display.
    pub fn state_name(&self) -> &'static str {
        match self.state {
            State::Probe { .. } => "probe",
            State::Replicate(_) => "replicate",
            State::Snapshot(_) => "snapshot",
        }
    }
}

/// Returns true if the follower's window is full. `parts` is the number of messages that make up a
/// full one.
pub(super) fn window_is_full(config: &Config, progress: &Progress, parts: usize) -> bool {
    let Config { max_in_flight_messages, max_in_flight_bytes, .. } = config;
    match &progress.state {
        State::Probe { sent } => *sent,
        State::Replicate(in_flight) => {
            in_flight.is_full(max_in_flight_messages * parts, *max_in_flight_bytes)
        }
        State::Snapshot(_) => true,
    }
}
