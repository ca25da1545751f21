//! The rule for committing entries (§5.4).
//!
//! # Problem
//! The leader decides when it is safe to apply a log entry to the state machines. Such an entry is
//! called *committed*. All future leaders must have it, because clients are told that it is
//! permanent.
//!
//! # Rule
//! A leader commits an entry *of its current term* once it is on the disks of a majority of
//! servers. This also commits all preceding entries in the leader's log, including entries of
//! previous leaders (Log Matching). A leader never commits an entry of a previous term by counting
//! servers.
//!
//! Each new leader therefore begins its term with a no-op entry. Once that is committed, all
//! entries of earlier leaders are committed, too, without waiting for a client.
//!
//! # What can go wrong
//! Figure 8 shows why "stored on a majority" is not enough for an entry of a previous term. There
//! are five servers. Each row is a log, given as the terms of its entries; `L` is the leader, and
//! `X` is down:
//!
//! ```text
//!          (a)         (b)         (c)             (d)       or else  (e)
//!   S1   1 2   L     1 2   X     1 2 4   L       1 2 4 X            1 2 4  L
//!   S2   1 2         1 2         1 2             1 3                1 2 4
//!   S3   1           1           1 2             1 3                1 2 4
//!   S4   1           1           1               1 3                1
//!   S5   1           1 3   L     1 3   X         1 3   L            1 3
//! ```
//!
//! 1. (a) S1 is the leader of term 2. It replicates entry 2 only to S2, and crashes.
//! 2. (b) S5 is elected in term 3 with the votes of S3, S4 and itself. It appends a different
//!    entry 2, and crashes.
//! 3. (c) S1 restarts and is elected in term 4. It appends an entry of that term, and replicates
//!    its old entry 2 to S3. The old entry is now on a majority: S1, S2 and S3. Suppose that S1
//!    commits it, and responds to its client.
//! 4. (d) S1 crashes. S5 can be elected in term 5: its last entry has term 3, which is later than
//!    the last terms of S2, S3 and S4 (2, 2 and 1). It overwrites entry 2 on all of them, and later
//!    on S1. The committed entry is lost.
//!
//! The reason is that voters compare the *terms* of the last entries. However many servers store an
//! entry of an old term, a server with an entry of a later term can still win. The leader cannot
//! know whether such a server exists.
//!
//! In (e), S1 replicates its entry of term 4 to a majority before it commits. From then on no
//! server without that entry can be elected (§5.4.3):
//!
//! - A candidate needs votes from a majority, and one of these voters has the entry. It votes only
//!   for a log whose last entry has term 4 or later.
//! - If the last term is 4, the candidate's log is at least as long as the voter's. Both received
//!   these entries from the only leader of term 4, so the candidate has the entry.
//! - If the last term is later, a leader of a later term created that last entry. The first leader
//!   after term 4 had the entry of term 4, by the previous point. Every server that stored its
//!   entries stored that entry first. The same holds for each later leader, by induction.
//!
//! This gives **Leader Completeness** (figure 3): a committed entry is in the logs of all later
//! leaders. It implies **State Machine Safety**: no two servers apply different entries at the same
//! index.
//!
//! # Details
//! The leader's own copy counts once it is on the leader's disk. The leader may commit an entry
//! that its own disk lacks, if a majority of the other servers has it. Elections and commits must
//! count the same majorities ([`membership`](super::membership)).
//!
//! # Scripts
//! `figure_8` shows the rule step by step. `museum_figure_8` removes the rule, and ends with
//! `BROKEN: Leader Completeness`. To see the simulator find the same failure in a whole cluster,
//! reduce it and explain it: `kvctl sim --bug figure-8`.

use super::quorum;
use super::state::Raft;
use crate::{Checkpoint, Role};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, LogIndex, NodeId};

/// Commits.
impl Raft {
    /// "If there exists an N such that N > commitIndex, a majority of matchIndex\[i\] ≥ N, and
    /// log\[N\].term == currentTerm: set commitIndex = N" (figure 2).
    pub(super) fn advance_commit(&mut self, now: Instant) {
        let Some(leader) = self.leading() else { return };
        let durable_on = |id: NodeId| match leader.progress.get(&id) {
            Some(progress) => progress.counted_index.unwrap_or(progress.match_index),
            // The leader's own copy counts only once a crash cannot remove it.
            None if id == self.id() => self.durability.index,
            None => LogIndex(0),
        };
        // This is N: every later leader needs the vote of a server that has this entry.
        let on_a_majority = quorum::reached(self.log.configuration(), durable_on);
        if on_a_majority <= self.commit_index {
            return;
        }

        // A later leader can still overwrite an entry of an earlier term, even if a majority has it
        // (§5.4.2, figure 8). Terms never decrease along a log, so no smaller N would do either.
        let is_of_this_term = self.log.term(on_a_majority) == Some(self.term());
        if !is_of_this_term && !self.has_bug(Bug::CommitOldTerm) {
            return;
        }

        self.commit_up_to(on_a_majority);
        self.schedule_commit_notices(now);
        // Reads and membership changes wait for the first commit of a term.
        self.start_round(now);
        self.advance_membership_change(now);
    }

    /// Commits all entries up to `index`.
    pub(super) fn commit_up_to(&mut self, index: LogIndex) {
        // A commit is final, so a delayed message with an older index changes nothing.
        if index > self.commit_index {
            assert!(index <= self.log.last_index(), "committed entries are in the log");
            self.commit_index = index;
            self.apply_committed();
        }
    }
}

/// Checks the invariants of a state. They are cheap enough for production.
pub(super) fn assert_state(raft: &Raft) {
    let last = raft.log.last_index();
    assert!(raft.commit_index <= last, "committed entries are in the log");
    assert!(raft.applying.applied <= raft.applying.handed);
    assert!(raft.applying.handed <= raft.commit_index, "only committed entries are applied");
    assert!(raft.durability.index <= last, "durable entries are in the log");
    let snapshot = raft.log.snapshot().index;
    assert!(snapshot <= raft.applying.applied, "a snapshot holds only applied entries");
    assert!(raft.log.first_index() <= snapshot.next(), "a snapshot covers all discarded entries");
    assert!(raft.log.last_term() <= raft.term(), "no entry has a future term");
    assert!(raft.draft.is_none() && raft.effects.is_empty(), "a step hands out all its effects");
    if let Some(leader) = raft.leading() {
        let id = raft.id();
        assert_eq!(raft.hard_state.voted_for, Some(id), "a leader voted for itself");
        for progress in leader.progress.values() {
            assert!(progress.match_index < progress.next_index);
            assert!(progress.next_index <= last.next());
            assert!(
                progress.match_index <= last,
                "a follower's log is no longer than its leader's"
            );
        }
    }
}

/// Checks the invariants of a step.
pub(super) fn assert_step(before: &Checkpoint, raft: &Raft) {
    let term = raft.term();
    let vote = raft.hard_state.voted_for;
    assert!(term >= before.term, "terms never go back");
    assert!(raft.commit_index >= before.commit_index, "the commit index never decreases");
    assert!(raft.applying.applied >= before.applied_index);
    if term == before.term && before.voted_for.is_some() && raft.recovery.is_none() {
        assert_eq!(vote, before.voted_for, "one vote per term (Election Safety, figure 3)");
    }
    if term == before.term && before.role != Role::Leader {
        assert!(
            raft.role() != Role::Leader || before.role == Role::Candidate,
            "a term's leader was its candidate"
        );
    }
    if term == before.term && before.role == Role::Leader {
        assert!(
            raft.log.last_index() >= before.last_index,
            "a leader never removes an entry (Leader Append-Only, figure 3)"
        );
    }
}
