//! State reduction for the model checker.
//!
//! # Problem
//! An exhaustive exploration ends only if it reaches the same states again. Two cores that will
//! always behave alike must therefore be equal. They must not differ because one was stepped a
//! millisecond later, has drawn one more random number, or has made one more disk write.
//!
//! # Rule
//! [`canonical`](Raft::canonical) removes all differences that do not affect behavior:
//!
//! - **Time.** The core only *compares* times. If it is made canonical after each step, an explorer
//!   needs only three times, which decide all comparisons:
//!
//!   | time | deadlines that have passed |
//!   |---|---|
//!   | [`NOW`] | heartbeats and retries of requests |
//!   | [`LATE`] | in addition, responses to requests, and leadership transfers |
//!   | [`FAR`] | in addition, election timeouts, and the leader's timeout for a quorum |
//!
//!   No server is ever loyal to a leader, so every vote that some clock would allow is allowed.
//!   Each outcome is possible with some clocks, and safety does not depend on clocks. Leases are
//!   the exception, and an explorer must not use them.
//! - **Commit notices.** These are heartbeats to some of the followers. A heartbeat to all of them
//!   is due whenever time passes, so notices are removed.
//! - **The commit index received from others** matters only until this server has committed up to
//!   it.
//! - **Randomness** determines deadlines only, and is removed with them.
//! - **Numbers of disk writes** are only compared with each other. They are counted from the last
//!   completed write.
//! - **Statistics** (numbers of elections) have no effect.
//!
//! # What can go wrong
//! If two states are equal here but behave differently, the explorer visits only the first, and
//! misses bugs of the second.
//!
//! # Details
//! An explorer must renumber its own copies of the pending writes, and of the messages that wait
//! for them.

use std::time::Duration;

use super::adaptive::Adaptive;
use super::progress::State;
use super::state::{Leader, Raft, RoleState};
use kvraft_types::{Instant, LogIndex, Random, WriteId};

/// Normal time of all events.
pub const NOW: Instant = Instant::from_millis(1_000_000);
/// Time at which missing responses are overdue.
pub const LATE: Instant = Instant::from_millis(2_000_000);
/// Time at which all timeouts have passed.
pub const FAR: Instant = Instant::from_millis(3_000_000);

impl Raft {
    /// Returns the core without the differences that do not affect its behavior, and the number
    /// that was subtracted from the numbers of its writes.
    ///
    /// # Panics
    /// If leases are enabled or the timeouts adapt, because both depend on the removed times.
    pub fn canonical(mut self) -> (Raft, WriteId) {
        assert!(self.config.lease.is_none(), "leases depend on clocks");
        assert!(!self.adaptive.is_enabled, "measurements depend on clocks");
        *self.adaptive = Adaptive::new(NOW, &self.config, false);
        self.random = Random::from_seed(0);
        self.drawn_timeout = Duration::ZERO;
        self.elections_started = 0;
        self.elections_won = 0;
        self.loyal_until = Instant::default();
        if self.leader_commit <= self.commit_index {
            self.leader_commit = LogIndex(0);
        }
        match &mut self.role {
            RoleState::Follower { deadline, .. } => *deadline = FAR,
            RoleState::PreCandidate { retry, deadline, .. }
            | RoleState::Candidate { retry, deadline, .. } => (*retry, *deadline) = (NOW, FAR),
            RoleState::Leader(leader) => leader.normalize_times(),
        }
        self.forwarded_reads.postpone(NOW);
        let done = self.durability.done;
        let count = |seq: &mut WriteId| *seq = WriteId(seq.0.saturating_sub(done.0));
        let durability = &mut self.durability;
        count(&mut durability.asked);
        count(&mut durability.done);
        count(&mut durability.hard_state);
        durability.pending.iter_mut().for_each(|write| count(&mut write.0));
        self.compactions.iter_mut().for_each(|wait| count(&mut wait.0));
        (self, done)
    }
}

impl Leader {
    fn normalize_times(&mut self) {
        self.since = LATE;
        self.heartbeat_due = NOW;
        self.last_commit = NOW;
        if let Some(transfer) = &mut self.transfer {
            transfer.deadline = LATE;
        }
        for progress in self.progress.values_mut() {
            progress.last_heard = progress.last_heard.map(|_| LATE);
            progress.waiting_since = progress.waiting_since.map(|_| LATE);
            progress.catching_up.since = NOW;
            progress.commit_notice_due = None;
            progress.timeout_factor = 1;
            match &mut progress.state {
                State::Probe { .. } => {}
                State::Replicate(in_flight) => in_flight.since = NOW,
                State::Snapshot(sending) => {
                    sending.since = NOW;
                    // Further restarts only lengthen a pause.
                    sending.restarts = sending.restarts.min(1);
                }
            }
        }
    }
}
