//! Propagation of the commit index to followers (§5.3; figure 2, leaderCommit).
//!
//! # Problem
//! Only the leader knows when an entry is committed ([`safety`](super::safety)). Each of its
//! messages contains its commit index, and a follower applies an entry when such a message arrives.
//! In an idle group the next message is a heartbeat. Until then clients of the follower do not see
//! a write that was acknowledged long ago.
//!
//! # Rule
//! The leader sends a heartbeat to each follower that has not been sent anything since the commit
//! index advanced. If the group is idle, it does so immediately. The group is idle if the last
//! commit was at least `INTERVAL` ago, and no further entry is being replicated. Otherwise the
//! leader waits for `INTERVAL`, because the responses to clients trigger the next writes, and
//! these carry the commit index.
//!
//! A follower remembers the highest commit index that it has received. It commits up to that index,
//! but only as far as its log is known to be identical to the leader's:
//! - up to the last entry of the current request, or
//! - up to its own last entry, if that has the current term. The leader of that term created it, so
//!   everything before it is identical, too (Log Matching, figure 3).
//!
//! Other messages imply a commit index as well: the answer to a request for the read index
//! ([`ReadIndexReply`](super::Message::ReadIndexReply)), and the answer to a client request that a
//! follower forwarded ([`Input::Committed`](crate::Input::Committed)). An entry that was
//! committed in an earlier term is in the logs of all later leaders (Leader Completeness). A server
//! therefore accepts a commit index from any server whose term is not newer than its own.
//!
//! # What can go wrong
//! - The leader sends a separate message for each commit. Under load this doubles the traffic,
//!   although the next entries follow immediately and carry the same number.
//! - The network reorders messages, and the commit index arrives before the entries. A follower
//!   that forgets it applies the entries one message too late.
//! - A follower commits entries that the leader does not have:
//!   1. S2 has entry 3 of a deposed leader. S1 leads term 4, and has a different entry 3.
//!   2. S1 commits its entry 3, and sends its commit index before S2 has received the entry.
//!   3. S2 has *an* entry 3, and applies the wrong one.
//!
//! # Scripts
//! `an_idle_group_learns_of_a_commit_at_once`, `a_commit_index_may_overtake_its_entries`.
//! `museum_commit_past_match` applies the entries of a deposed leader.

use std::time::Duration;

use super::progress::State;
use super::state::{Leader, Raft, RoleState};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, LogIndex, Term};

/// Commits less than this apart are announced in one message.
pub(super) const INTERVAL: Duration = Duration::from_millis(5);

/// The leader's side.
impl Raft {
    /// Schedules messages to the followers after the commit index has advanced.
    pub(super) fn schedule_commit_notices(&mut self, now: Instant) {
        let is_busy = self.log.last_index() > self.commit_index;
        let Raft { role: RoleState::Leader(leader), adaptive, .. } = self else { return };
        // The next entries carry the commit index anyway, if they follow soon enough.
        let due = if is_busy { now + INTERVAL } else { now.max(leader.last_commit + INTERVAL) };
        leader.last_commit = now;
        let since = leader.since;
        for (id, progress) in &mut leader.progress {
            let is_alive =
                now.since(progress.last_heard.unwrap_or(since)) < adaptive.response_timeout(*id);
            // A follower has nothing to commit while it receives a snapshot.
            if is_alive && !matches!(progress.state, State::Snapshot(_)) {
                progress.commit_notice_due.get_or_insert(due);
            }
        }
    }

    /// Sends the commit index to the followers whose message is due.
    pub(super) fn send_commit_notices(&mut self, now: Instant) {
        self.send_heartbeats_to(|progress| {
            progress.commit_notice_due.is_some_and(|due| due <= now)
        });
    }
}

impl Leader {
    /// Returns the time at which the next follower must learn of a commit.
    pub(super) fn next_commit_notice(&self) -> Option<Instant> {
        self.progress.values().filter_map(|progress| progress.commit_notice_due).min()
    }
}

/// The follower's side.
impl Raft {
    /// Handles the commit index of another member, which had it in `term`.
    pub(super) fn committed_by_member(&mut self, term: Term, index: LogIndex) {
        // In a newer term, this server's entries up to `index` may differ from the committed ones.
        if term <= self.term() && self.leading().is_none() {
            self.learn_commit_index(index, LogIndex(0));
        }
    }

    /// Records that all entries up to `index` are committed, without committing any here.
    pub(super) fn note_commit_index(&mut self, index: LogIndex) {
        self.leader_commit = self.leader_commit.max(index);
    }

    /// Records that all entries up to `index` are committed, and commits those that this log is
    /// known to share with the leader's. The logs are identical at least up to `matched`.
    ///
    /// "If leaderCommit > commitIndex, set commitIndex = min(leaderCommit, index of last new
    /// entry)" (figure 2).
    pub(super) fn learn_commit_index(&mut self, index: LogIndex, matched: LogIndex) {
        self.note_commit_index(index);
        // Only the current leader creates entries of this term. A log that ends with one is
        // therefore a prefix of the leader's (Log Matching, figure 3).
        let is_prefix_of_leaders_log = self.log.last_term() == self.term();
        let mut shared = if is_prefix_of_leaders_log { self.log.last_index() } else { matched };
        if self.has_bug(Bug::CommitPastMatch) {
            shared = self.log.last_index();
        }
        self.commit_up_to(self.leader_commit.min(shared));
    }
}
