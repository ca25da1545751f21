// Why this file is long: it is one chapter, which a student reads from top to bottom.

//! Log replication (§5.3).
//!
//! # Problem
//! The entries of all logs must be identical and in the same order, although messages are lost,
//! duplicated, delayed and reordered, and although some logs contain entries of deposed leaders
//! that no other server has.
//!
//! # Rule
//! The leader appends each command to its log as a new entry, and sends AppendEntries requests to
//! all other servers in parallel. It writes to its own disk at the same time (dissertation
//! §10.2.1). It retries until all followers have stored all entries.
//!
//! Each request contains the index and term of the entry immediately preceding the new ones. A
//! follower without that entry refuses the request (*consistency check*). Otherwise it removes
//! existing entries that conflict with new ones, appends the entries that it lacks, and responds
//! with the index up to which its log is identical *and durable*.
//!
//! The leader never overwrites or deletes entries in its own log (Leader Append-Only, figure 3). By
//! induction over the consistency check, two logs that share an entry are identical up to that
//! entry (Log Matching, figure 3).
//!
//! ```text
//!   index   1   2   3   4   5   6
//!   S1      1   1   4   4   6   6    new leader of term 7
//!   S2      1   1   4   4            follower that lacks entries
//!   S3      1   1   2   2   2   3    follower with entries of deposed leaders
//!
//!   S1 asks S2 for 6/6 (index/term)   log ends before 5
//!              for 4/4                matched: S1 sends entries 5 and 6
//!   S1 asks S3 for 6/6                term 3 there, from 6 on
//!              for 5/6                term 2 there, from 3 on
//!              for 2/1                matched: S1 replaces entries 3 to 6
//! ```
//!
//! # What can go wrong
//! - A delayed request shortens a log:
//!   1. The leader sends entries 4–5, then 4–7. The network swaps the requests.
//!   2. The follower appends 4–7 and responds. Entry 7 is committed.
//!   3. The request with 4–5 arrives. If the follower cut its log after entry 5, it would lose 6–7.
//!
//!   A follower therefore removes only a conflicting entry (same index, different term) and
//!   everything after it.
//! - The search for the last common entry takes too long if it goes back one entry at a time. The
//!   follower therefore reports the term of its conflicting entry and the first index of that term,
//!   and the leader skips the whole term.
//! - A follower commits entries that the leader does not have. The leader's commit index may lie
//!   beyond the last entry that is known to be identical, so the follower commits only up to that
//!   entry ([`commit_index`](super::commit_index)).
//! - A follower acknowledges entries that are not on its disk, and loses them in a crash. Its
//!   response therefore waits for the disk write.
//!
//! # Details
//! **Heartbeats do not wait for the disk.** Otherwise the leader would seem to lose its followers
//! whenever their disks are busy. A follower answers a heartbeat immediately, with the index that
//! is durable at that time. The heartbeat names the entry at `match_index`, which the follower
//! certainly has. It can therefore overtake entries in flight without being refused.
//!
//! **The response to a stale leader contains only the newer term.** With the round, it could be
//! mistaken for a confirmation:
//! 1. S1 leads term 4. Its heartbeat of round 7 to S2 is delayed.
//! 2. S1 is deposed, and wins term 5 with S2's vote. Its rounds start again at zero.
//! 3. The heartbeat of term 4 arrives. S2 refuses it, in term 5. If the response repeated round 7,
//!    S1 would count it for round 7 of term 5, and serve stale reads for a long time
//!    ([`read_index`](super::read_index)).
//!
//! **Discarded entries match.** Entries that were discarded after a snapshot were committed, so
//! they are identical on all servers. A follower accepts a previous entry that precedes its log. A
//! leader that has discarded the previous entry sends a heartbeat after "entry 0", and then its
//! snapshot ([`snapshot`](super::snapshot)).
//!
//! # Scripts
//! - Consistency check: `a_diverged_follower_is_repaired` (figure 7).
//! - Only conflicts are removed: `a_late_short_append_removes_nothing`;
//!   `museum_short_append_truncates` loses a committed entry.
//! - Commits up to the last matching entry: `museum_commit_past_match` applies an uncommitted
//!   entry.
//! - Durability: `an_acknowledgement_waits_for_the_disk`, `a_heartbeat_does_not_wait_for_the_disk`.
//!   The simulator covers the known bug `ack-before-disk`.
//! - Retries: `lost_messages_are_sent_again`.

use std::collections::{BTreeMap, VecDeque};

use super::log::Log;
use super::message::{AppendResult, Message, UNCOUNTED};
use super::parts::pending_reads::PendingReads;
use super::progress::{Progress, State, window_is_full};
use super::state::{Leader, Raft, RoleState};
use crate::{Consensus, Effect, Entry, Payload, Proposal, Refusal};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term, WriteId};

/// The follower's side (figure 2, AppendEntries RPC).
impl Raft {
    /// Handles AppendEntries (figure 2, AppendEntries RPC, receiver).
    pub(super) fn append_entries(&mut self, now: Instant, from: NodeId, message: Message) {
        let Message::AppendEntries {
            term,
            prev_log_index,
            prev_log_term,
            entries,
            leader_commit,
            round,
            ..
        } = message
        else {
            return;
        };
        assert!(term <= self.term(), "a newer term is adopted before a message is handled");

        // 1. "Reply false if term < currentTerm". The sender was deposed, and learns it from the
        // term of the response (§5.1). Its round must not return, as the details above explain.
        if term < self.term() {
            return self.reply_to_append(from, 0, AppendResult::Stale, None);
        }

        // The sender leads this term, so a candidate has lost: "If AppendEntries RPC received from
        // new leader: convert to follower". This also restarts the election timeout (§5.2).
        self.become_follower(now, term, Some(from));
        self.ask_for_recovery(from, true);

        // 2. "Reply false if log doesn't contain an entry at prevLogIndex whose term matches
        // prevLogTerm". If it does, the two logs are identical up to there (Log Matching, §5.3).
        let has_previous_entry = self.log.term(prev_log_index) == Some(prev_log_term);
        // A discarded entry was committed, so every leader has the same one (§5.4.3).
        let has_discarded_it = prev_log_index < self.log.first_index().previous();
        if !has_previous_entry && !has_discarded_it {
            // The commit index shows how much this server lacks.
            self.note_commit_index(leader_commit);
            return self.reply_to_append(from, round, self.conflict_at(prev_log_index), None);
        }

        // 3. and 4.
        let last_new = prev_log_index + entries.len() as u64;
        let is_heartbeat = entries.is_empty();
        self.merge_entries(last_new, entries);
        assert!(self.log.last_index() >= last_new, "a follower has the entries that it accepts");

        // 5. Entries after the last new one may be a deposed leader's, and must not be committed.
        self.learn_commit_index(leader_commit, last_new);
        self.finish_recovery(from);

        // The leader counts an acknowledgement as a durable copy. So a response either names only
        // what is durable already, or waits for the disk.
        let matched = if is_heartbeat { last_new.min(self.durability.index) } else { last_new };
        let write = self.durability.awaited_for(matched);
        self.reply_to_append(from, round, AppendResult::Matched(matched), write);
    }

    /// Stores `entries`, which end at `last_new` and follow an entry that this log has.
    fn merge_entries(&mut self, last_new: LogIndex, entries: Vec<Entry>) {
        let is_known = |entry: &&Entry| {
            entry.index < self.log.first_index() || self.log.term(entry.index) == Some(entry.term)
        };
        let known = entries.iter().take_while(is_known).count();

        // A delayed request brings nothing new. The entries after it must stay, because this server
        // may have acknowledged them.
        let Some(first_new) = entries.get(known) else {
            if self.has_bug(Bug::ShortAppendTruncates) && !entries.is_empty() {
                let after = last_new.max(self.commit_index).next();
                if after <= self.log.last_index() {
                    self.truncate_from(after);
                }
            }
            return;
        };

        // 3. "If an existing entry conflicts with a new one (same index but different terms),
        // delete the existing entry and all that follow it". The leader lacks them, so they were
        // never committed (Leader Completeness, §5.4).
        let has_conflict = first_new.index <= self.log.last_index();
        if has_conflict {
            self.truncate_from(first_new.index);
        }

        // 4. "Append any new entries not already in the log".
        for entry in entries.into_iter().skip(known) {
            self.append(entry);
        }
    }

    /// Returns the response to a request whose previous entry this server lacks (end of §5.3).
    fn conflict_at(&self, rejected: LogIndex) -> AppendResult {
        match self.log.term(rejected) {
            Some(term) => {
                let index = self.log.first_index_of_term_at(rejected);
                AppendResult::Conflict { rejected, term, index }
            }
            None => {
                let index = self.log.last_index().next();
                AppendResult::Conflict { rejected, term: Term(0), index }
            }
        }
    }

    /// Responds to AppendEntries, once `write` is durable.
    fn reply_to_append(
        &mut self,
        to: NodeId,
        round: u64,
        result: AppendResult,
        write: Option<WriteId>,
    ) {
        // A server that has lost a part of its log may count for no commit and no read.
        let is_uncounted = self.recovery.is_some() && result != AppendResult::Stale;
        let round = if is_uncounted { UNCOUNTED } else { round };
        self.send_durably(
            to,
            Message::AppendEntriesReply { term: self.term(), round, result },
            write,
        );
    }
}

/// The leader's side (figure 2, rules for leaders).
impl Raft {
    /// Becomes the leader: appends a no-op entry (§8) and replicates it.
    pub(super) fn become_leader(&mut self, now: Instant) {
        assert_eq!(self.hard_state.voted_for, Some(self.id()), "a leader has voted for itself");
        let first_of_term = self.log.last_index().next();
        // nextIndex and matchIndex are "reinitialized after election" (figure 2): other leaders may
        // have changed the followers' logs since this server last led.
        let progress: BTreeMap<NodeId, Progress> =
            self.others().into_iter().map(|id| (id, Progress::new(now, first_of_term))).collect();
        self.elections_won += 1;
        let view = self.view(now, self.log.configuration());
        self.adaptive.handover.note_election(&view, &self.adaptive.meter);
        // A leader accepts no snapshots.
        self.receiving = None;
        self.role = RoleState::Leader(Box::new(Leader {
            since: now,
            last_commit: Instant::default(),
            progress,
            first_of_term,
            heartbeat_due: now + self.config.heartbeat_interval,
            reads: PendingReads::default(),
            proposed: VecDeque::new(),
            proposed_bytes: 0,
            transfer: None,
        }));
        // "Upon election: send initial empty AppendEntries RPCs (heartbeat) to each server" (figure
        // 2). Ours carry a no-op, because only an entry of this term commits the earlier ones.
        self.append(Entry { term: self.term(), index: first_of_term, payload: Payload::Noop });
        self.replicate(now);
    }

    /// Sends the heartbeats that "repeat during idle periods to prevent election timeouts" (figure
    /// 2), and gives up on requests without a response.
    pub(super) fn heartbeat(&mut self, now: Instant) {
        let due = now + self.config.heartbeat_interval;
        self.check_quorum(now);
        self.maintain_transfer(now);
        self.maintain_snapshot_transfers(now);
        let Raft { role: RoleState::Leader(leader), adaptive, .. } = self else { return };
        leader.heartbeat_due = due;
        for (id, progress) in &mut leader.progress {
            progress.give_up_overdue(now, adaptive.response_timeout(*id));
        }
        self.begin_lease_round(now);
        self.send_heartbeats();
    }

    /// "If command received from client: append entry to local log, respond after entry applied to
    /// state machine" (figure 2). The driver responds, when it applies the entry.
    pub(super) fn propose(&mut self, now: Instant, proposals: Vec<Proposal>) {
        let before = self.log.last_index();
        let mut batch_bytes = 0;
        for proposal in proposals {
            let (ticket, size) = (proposal.ticket, proposal.command.len());
            match self.accept_proposal(proposal) {
                Ok(true) => batch_bytes += size,
                Ok(false) => {}
                Err(why) => self.refuse(ticket, why),
            }
        }
        let last = self.log.last_index();
        if last > before
            && let Some(leader) = self.leading_mut()
        {
            leader.proposed.push_back((last, batch_bytes));
            self.replicate(now);
        }
    }

    /// Handles the response to AppendEntries (figure 2, rules for leaders).
    pub(super) fn append_entries_reply(
        &mut self,
        now: Instant,
        from: NodeId,
        term: Term,
        round: u64,
        result: AppendResult,
    ) {
        // Since an earlier term, another leader may have replaced the acknowledged entries.
        if term < self.term() {
            return;
        }
        let timeout = self.adaptive.response_timeout(from);
        let limit = self.longest_election_timeout();
        let Raft { role: RoleState::Leader(leader), log, .. } = self else { return };
        let Some(progress) = leader.progress.get_mut(&from) else { return };
        progress.last_heard = Some(now);
        match round {
            UNCOUNTED => progress.note_uncounted(result),
            _ => progress.note_counted(round, result),
        }
        match result {
            // "If successful: update nextIndex and matchIndex for follower" (figure 2).
            AppendResult::Matched(index) => {
                progress.matched(now, index, timeout);
                progress.count_passes(now, log.last_index(), limit);
            }
            AppendResult::Stale => {}
            // "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry".
            AppendResult::Conflict { rejected, term, index } => {
                // A delayed response must not send the search back to where it has already been.
                let is_current = match progress.state {
                    State::Probe { .. } => rejected == progress.next_index.previous(),
                    State::Replicate(_) => rejected > progress.match_index,
                    State::Snapshot(_) => false,
                };
                if is_current {
                    progress.probe_from(next_index_after_conflict(log, rejected, term, index));
                }
                self.remind(from, rejected);
            }
        }
        self.advance_commit(now);
        self.confirm_reads(now);
        self.replicate_to(now, from);
        self.maybe_send_timeout_now(from);
    }

    /// Sends `id` one message with entries, or reads them from disk. Returns true if more can be
    /// sent.
    ///
    /// "If last log index ≥ nextIndex for a follower: send AppendEntries RPC with log entries
    /// starting at nextIndex" (figure 2).
    fn send_next(&mut self, now: Instant, id: NodeId) -> bool {
        let header = AppendHeader::of(self);
        let Raft { role: RoleState::Leader(leader), log, effects, config, .. } = self else {
            return false;
        };
        let Some(progress) = leader.progress.get_mut(&id) else { return false };
        let next = progress.next_index;
        let last = log.last_index();
        assert!(progress.match_index < next, "acknowledged entries are not sent again");

        // Until the response arrives, the leader does not know which entries the follower needs.
        if matches!(progress.state, State::Snapshot(_) | State::Probe { sent: true }) {
            return false;
        }
        // Only the snapshot still has the entries that a compaction has discarded (§7).
        if next < log.first_index() {
            self.begin_snapshot(now, id);
            return false;
        }
        // A probe goes out even without entries, because it asks for the last common one.
        if matches!(progress.state, State::Replicate(_)) {
            let has_all_entries = next > last;
            let is_only_on_disk = next < log.cached_from();
            let parts = if is_only_on_disk { CATCH_UP_PARTS } else { 1 };
            // A slow follower may cost the leader no more than its window (dissertation §10.2.2).
            if has_all_entries || window_is_full(config, progress, parts) {
                return false;
            }
            if is_only_on_disk {
                // `log_read` sends the entries when they arrive.
                if progress.reading_from.is_none() {
                    progress.reading_from = Some(next);
                    let to = log.cached_from().previous();
                    let max_bytes = config.max_message_bytes / CATCH_UP_PARTS;
                    effects.push(Effect::ReadLog { from: next, to, max_bytes });
                }
                return false;
            }
        }
        let entries = log.slice(next, last, config.max_message_bytes);
        send_entries(now, log, effects, (id, progress), header, entries)
    }
}

/// Messages to a follower that is far behind are smaller by this factor, and as many more may be in
/// flight. While one is read from the leader's disk, the next is on the network, a third is written
/// and a fourth applied. Small messages also keep the leader responsive to its clients.
const CATCH_UP_PARTS: usize = 4;

/// The leader's helpers: limits, heartbeats, and entries that are only on disk.
impl Raft {
    /// Accepts one command. Returns false if it is held back during a leadership transfer.
    fn accept_proposal(&mut self, Proposal { ticket, command }: Proposal) -> Result<bool, Refusal> {
        let limit = self.config.max_uncommitted_bytes;
        let size = command.len();
        let ignores_transfer = self.has_bug(Bug::TransferToLagging);
        let known_leader = self.leader();
        // Entries flow only from the leader to the followers (§5).
        let Some(leader) = self.leading_mut() else {
            return Err(Refusal::NotLeader { leader: known_leader });
        };
        // A successor could never catch up with a log that keeps growing (dissertation §3.10).
        if let Some(transfer) = &mut leader.transfer
            && !ignores_transfer
        {
            transfer.hold(Proposal { ticket, command }, limit)?;
            return Ok(false);
        }
        // Without a quorum nothing is applied, and the entries would fill the memory.
        if leader.proposed_bytes + size > limit {
            return Err(Refusal::Busy);
        }
        leader.proposed_bytes += size;
        self.append_next(ticket, Payload::Command(command));
        Ok(true)
    }

    /// Appends an entry to the leader's log, and reports its index and term.
    pub(super) fn append_next(&mut self, ticket: RequestId, payload: Payload) {
        assert!(self.leading().is_some(), "only a leader creates entries (Log Matching, figure 3)");
        let term = self.term();
        let index = self.log.last_index().next();
        self.append(Entry { term, index, payload });
        self.effect(Effect::Accepted { ticket, index, term });
    }

    /// Sends all followers the entries that they lack, within their windows.
    pub(super) fn replicate(&mut self, now: Instant) {
        for id in self.others() {
            self.replicate_to(now, id);
        }
    }

    /// Sends `id` the entries that it lacks, within its window.
    pub(super) fn replicate_to(&mut self, now: Instant, id: NodeId) {
        while self.send_next(now, id) {}
    }

    /// Sends a heartbeat with the newest round of reads to all followers.
    pub(super) fn send_heartbeats(&mut self) {
        self.send_heartbeats_to(|_| true);
    }

    /// Sends a heartbeat to the followers for which `is_wanted` is true.
    pub(super) fn send_heartbeats_to(&mut self, is_wanted: impl Fn(&Progress) -> bool) {
        let header = AppendHeader::of(self);
        let Raft { role: RoleState::Leader(leader), log, effects, .. } = self else { return };
        for (id, progress) in leader.progress.iter_mut().filter(|(_, progress)| is_wanted(progress))
        {
            progress.commit_notice_due = None;
            let previous = match progress.state {
                State::Probe { .. } => progress.next_index.previous(),
                // The follower has this entry, even if the heartbeat overtakes later ones.
                State::Replicate(_) | State::Snapshot(_) => progress.match_index,
            };
            let message = header.append_entries(log, previous, Vec::new());
            effects.push(Effect::Send { to: *id, message, after: None });
        }
    }

    /// Handles entries that were read from disk, for a follower or for the state machine.
    pub(super) fn log_read(&mut self, now: Instant, from: LogIndex, mut entries: Vec<Entry>) {
        // Entries may have been removed while they were read. The log still knows the term of the
        // entry right before its first one, so the index is checked as well.
        let is_in_log = |entry: &&Entry| {
            entry.index >= self.log.first_index() && self.log.term(entry.index) == Some(entry.term)
        };
        entries.truncate(entries.iter().take_while(is_in_log).count());
        self.log_read_for_applying(from, &entries);
        for id in self.others() {
            let header = AppendHeader::of(self);
            let Raft { role: RoleState::Leader(leader), log, effects, config, .. } = self else {
                return;
            };
            let Some(progress) = leader.progress.get_mut(&id) else { continue };
            if progress.reading_from != Some(from) {
                continue;
            }
            progress.reading_from = None;
            // A response may have changed the follower's progress during the read.
            let is_replicating = matches!(progress.state, State::Replicate(_));
            let are_next = is_replicating && progress.next_index == from && !entries.is_empty();
            if are_next && !window_is_full(config, progress, CATCH_UP_PARTS) {
                send_entries(now, log, effects, (id, progress), header, entries.clone());
            }
            self.replicate_to(now, id);
        }
    }
}

/// Fields that all AppendEntries requests of a leader share.
#[derive(Clone, Copy)]
pub(super) struct AppendHeader {
    term: Term,
    leader_commit: LogIndex,
    round: u64,
}

impl AppendHeader {
    pub fn of(raft: &Raft) -> AppendHeader {
        let round = raft.leading().map_or(0, |leader| leader.reads.newest_round());
        AppendHeader { term: raft.term(), leader_commit: raft.commit_index, round }
    }

    pub fn append_entries(self, log: &Log, previous: LogIndex, entries: Vec<Entry>) -> Message {
        let AppendHeader { term, leader_commit, round } = self;
        // All servers have the discarded entries.
        let (prev_log_index, prev_log_term) =
            log.term(previous).map_or_else(Default::default, |term| (previous, term));
        Message::AppendEntries {
            term,
            prev_log_index,
            prev_log_term,
            entries,
            leader_commit,
            round,
        }
    }
}

/// Sends `entries`, which begin at the follower's next index, and updates its progress. Returns
/// true if more can be sent.
fn send_entries(
    now: Instant,
    log: &Log,
    effects: &mut Vec<Effect<Raft>>,
    (id, progress): (NodeId, &mut Progress),
    header: AppendHeader,
    entries: Vec<Entry>,
) -> bool {
    let previous = progress.next_index.previous();
    let bytes = entries.iter().map(Entry::size).sum();
    let last = entries.last().map(|entry| entry.index);
    let message = header.append_entries(log, previous, entries);
    effects.push(Effect::Send { to: id, message, after: None });
    progress.commit_notice_due = None;
    match (&mut progress.state, last) {
        (State::Probe { sent }, _) => {
            *sent = true;
            false
        }
        // The leader expects success, and sends further entries without waiting for it.
        (State::Replicate(in_flight), Some(last)) => {
            in_flight.push(now, last, bytes);
            progress.next_index = last.next();
            true
        }
        (State::Replicate(_), None) | (State::Snapshot(_), _) => false,
    }
}

/// Returns the next index to try in the search for the last common entry (end of §5.3).
///
/// The follower has `term` at `rejected`, from `index` on, or its log ends before `index`. If the
/// leader has entries of that term, the logs may be identical up to the last of them. Otherwise the
/// follower's entries of that term must all be replaced.
fn next_index_after_conflict(
    log: &Log,
    rejected: LogIndex,
    term: Term,
    index: LogIndex,
) -> LogIndex {
    let next = match log.last_index_of_term(term) {
        Some(last) if term > Term(0) => last.next(),
        _ => index,
    };
    // The index never increases, so the search ends. Before the beginning of the log, the follower
    // needs a snapshot.
    next.min(rejected).max(LogIndex(1))
}
