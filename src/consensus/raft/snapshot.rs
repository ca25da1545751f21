//! Log compaction with snapshots (§7; dissertation chapter 5).
//!
//! # Problem
//! The log grows with every command, although the state that results may stay small. Without
//! compaction the log fills the disk, and a restart has to replay all commands.
//!
//! # Rule
//! Each server takes snapshots independently. It writes the state of its state machine, as of some
//! index, to disk, and then discards the log up to that index. It does this in order:
//!
//! 1. The snapshot covers only entries that are applied *and* durable in this server's log.
//! 2. Once the snapshot file is durable, the server writes a mark of the snapshot to the log.
//! 3. Once the mark is durable, the server may discard the covered entries.
//!
//! The server keeps some of the covered entries, because sending a few entries to a slow follower
//! is cheaper than sending the whole state. The core counts entries and does not know their size on
//! disk. Its driver does, and requests further compaction if the log becomes too large
//! ([`Input::Compact`](crate::Input::Compact)).
//!
//! The leader sends its snapshot to a follower if it has already discarded the next entry that the
//! follower needs. The snapshot is sent in chunks of limited size. Each chunk is acknowledged, so
//! an interrupted transfer resumes where it stopped. At first one chunk is in flight. Each
//! acknowledgement allows one more, so that a long round trip does not leave the link idle. After a
//! loss the leader starts with one again, as TCP does.
//!
//! ```text
//!   state machine ──(clone)──► snapshot.tmp ──sync, rename──► mark in the log ──sync──► compaction
//!
//!   leader                                   follower
//!   InstallSnapshot 100/3, first chunk ────► writes the chunk                 ┐
//!   ◄──────────────── received 65536 bytes ─                                  │ repeated
//!   InstallSnapshot 100/3, last chunk ─────► verifies and renames the file    ┘
//!                                            writes the mark, resets the log
//!   ◄──────────────────────────── installed ─
//! ```
//!
//! A follower keeps the entries after the snapshot only if its log contains the snapshot's last
//! entry, with the same index and term (figure 13, step 6). Otherwise it discards its entire log.
//!
//! # What can go wrong
//! - A delayed snapshot arrives late:
//!   1. S1 sends S2 a snapshot of entries 1–100. The network delays it.
//!   2. S2 receives these entries in another way, then applies and acknowledges entries 101–120.
//!   3. The snapshot arrives. If S2 installed it, it would lose entries 101–120 and return to an
//!      old state.
//!
//!   A snapshot that ends at or before the commit index therefore changes nothing.
//! - A follower's log is longer than the snapshot, but its entries are those of a deposed leader.
//!   If it kept the entries after the snapshot, they would not continue the snapshot.
//! - A server discards entries before the snapshot is durable, and the power fails. The log then
//!   has a gap that nothing fills.
//! - A snapshot contains an entry that the server's own log does not have on disk. After a crash
//!   the log would end before the state.
//! - A busy leader sends a slow follower one snapshot after the other:
//!   1. S1 sends S2 a snapshot of entries 1–100. Meanwhile clients write entries 101–200.
//!   2. S2 installs it. S1 takes a snapshot of entries 1–200, and discards them.
//!   3. S2 needs entry 101, which is gone, and must receive the next snapshot.
//!
//!   The leader therefore keeps the entries that a follower needs next while it is catching up,
//!   unless the log becomes too large.
//!
//! # Details
//! The leader sends a snapshot only to a follower that responds. Otherwise a dead follower would
//! keep the snapshot file, and the log after it, from being removed.
//!
//! A follower that crashes loses the chunks that it has received, reports this, and receives them
//! again. The leader cannot distinguish this report from a delayed response, so it goes back in
//! both cases. It accepts any later position as well, because otherwise a delayed response would
//! stop the transfer.
//!
//! A follower that rejects the file, for example because its disk is full, reports the same. A
//! transfer that starts over uses the newest snapshot, so that the leader can remove the old one
//! and the log after it. From the second time on, the leader first waits, and longer each time.
//!
//! In figure 13 each chunk carries the configuration. Here it is part of the snapshot.
//!
//! # Scripts
//! - Conflicting logs: `a_snapshot_replaces_a_diverged_log`; `museum_snapshot_keeps_suffix` keeps
//!   the entries of a deposed leader.
//! - Delayed snapshots: `a_late_snapshot_changes_nothing`; `museum_old_snapshot_installed`.
//! - Chunks: `a_snapshot_goes_on_after_a_break`,
//!   `a_late_snapshot_answer_does_not_stop_the_transfer`.
//! - Entries kept for slow followers: `the_log_keeps_a_tail_for_slow_followers`.
//! - Durability: the simulator covers the known bugs `compaction-gap` and
//!   `snapshot-ahead-of-state`, which need a disk and a state machine.

use super::message::{Message, SnapshotResult};
use super::parts::applying::ApplyProgress;
use super::parts::snapshots::{MAX_WINDOW, SnapshotReceive, SnapshotSend};
use super::progress::{Progress, State};
use super::state::{Raft, RoleState};
use crate::{Effect, SnapshotChunk, SnapshotMetadata, SnapshotTransfer};
use kvraft_types::known_bugs::{Bug, RepairBug};
use kvraft_types::{Instant, LogIndex, NodeId, Term, WriteId};

/// The follower's side (figure 13).
impl Raft {
    /// Handles InstallSnapshot (figure 13, InstallSnapshot RPC, receiver).
    pub(super) fn install_snapshot(&mut self, now: Instant, from: NodeId, message: Message) {
        let Message::InstallSnapshot {
            term,
            snapshot_index: index,
            snapshot_term,
            offset,
            data,
            done,
        } = message
        else {
            return;
        };
        // The sender was deposed, and learns it from the term of the response (figure 13, step 1).
        if term < self.term() {
            self.reply_received(from, index, 0);
            return;
        }
        self.become_follower(now, term, Some(from));
        // All entries that a snapshot covers are committed.
        self.note_commit_index(index);
        // A log with the snapshot's last entry has all the others too (Log Matching, figure 3).
        let has_last_entry = self.log.term(index) == Some(snapshot_term);
        if has_last_entry || self.is_outdated(index) {
            self.commit_up_to(index);
            self.reply_installed(from, index, self.durability.awaited_for(index));
            return;
        }
        self.receiving.take_if(|receiving| !receiving.transfer.is_of(from, index, snapshot_term));
        let transfer = SnapshotTransfer::new(from, index, snapshot_term);
        let receiving = self.receiving.get_or_insert(SnapshotReceive { transfer, writing: 0 });
        let chunk = SnapshotChunk { data, done };
        if receiving.writing >= MAX_WINDOW || !receiving.transfer.accept(offset, &chunk) {
            // A pending write causes a response of its own.
            if receiving.writing == 0 {
                let bytes = receiving.transfer.next;
                self.reply_received(from, index, bytes);
            }
            return;
        }
        receiving.writing += 1;
        self.effect(Effect::WriteSnapshot { index, term: snapshot_term, offset, chunk });
    }

    /// Installs a complete, verified and durable snapshot: resets the state machine, and continues
    /// the log after the snapshot (figure 13, steps 5–8).
    pub(super) fn snapshot_received(&mut self, mark: SnapshotMetadata) {
        let SnapshotMetadata { index, term, .. } = mark;
        let is_expected = |SnapshotReceive { transfer, .. }: &mut SnapshotReceive| {
            transfer.index == index && transfer.term == term
        };
        let Some(received) = self.receiving.take_if(is_expected) else { return };
        let from = received.transfer.from;
        // The entries may have arrived in another way while the chunks were written.
        if self.is_outdated(index) {
            self.reply_installed(from, index, self.durability.awaited_for(index));
            return;
        }

        // If the log has another entry at this index, then the entries after it are a deposed
        // leader's too, and do not continue the snapshot (figure 13, steps 6 and 7).
        let mut keeps_log = self.log.term(index) == Some(term);
        if self.has_bug(Bug::SnapshotKeepsSuffix) && index <= self.log.last_index() {
            keeps_log = true;
        }
        let draft = self.draft();
        draft.snapshot = Some(mark.clone());
        draft.discard_log = !keeps_log;
        let seq = draft.seq;
        if keeps_log {
            self.log.cover(index);
        } else {
            // Until the mark is durable, only the committed entries of the old log count as
            // durable.
            self.durability.truncate_from(self.commit_index.next());
            self.log.reset(mark);
        }
        self.commit_index = index;
        self.applying = ApplyProgress::starting_from(index);
        self.compactions.push_back((seq, index));
        self.effect(Effect::InstallSnapshot { index });
        self.reply_installed(from, index, Some(seq));
        self.apply_committed();
    }

    /// Returns true if a snapshot up to `index` has arrived too late. Installing it would undo
    /// entries that this server has applied and acknowledged.
    fn is_outdated(&self, index: LogIndex) -> bool {
        if self.has_bug(Bug::OldSnapshotInstalled) {
            return false;
        }
        index <= self.commit_index
    }

    /// Handles the completion of a chunk's write.
    pub(super) fn snapshot_written(&mut self, index: LogIndex, bytes: u64) {
        let Some(receiving) =
            self.receiving.as_mut().filter(|receiving| receiving.transfer.index == index)
        else {
            return;
        };
        receiving.writing = receiving.writing.saturating_sub(1);
        // The disk knows best: it may have refused a chunk.
        if receiving.writing == 0 {
            (receiving.transfer.next, receiving.transfer.is_complete) = (bytes, false);
        }
        let from = receiving.transfer.from;
        self.reply_received(from, index, bytes);
    }

    /// Handles a snapshot that is damaged or found no space: the leader must start over.
    pub(super) fn snapshot_rejected(&mut self, index: LogIndex) {
        if let Some(receiving) =
            self.receiving.take_if(|receiving| receiving.transfer.index == index)
        {
            self.reply_received(receiving.transfer.from, index, 0);
        }
    }

    fn reply_received(&mut self, to: NodeId, snapshot_index: LogIndex, bytes: u64) {
        let result = SnapshotResult::Received { bytes };
        let term = self.term();
        self.send_durably(to, Message::InstallSnapshotReply { term, snapshot_index, result }, None);
    }

    /// Reports to the leader that all entries up to the snapshot's index are present, once `write`
    /// is durable.
    fn reply_installed(&mut self, to: NodeId, snapshot_index: LogIndex, write: Option<WriteId>) {
        let result = SnapshotResult::Installed;
        let reply = Message::InstallSnapshotReply { term: self.term(), snapshot_index, result };
        self.send_durably(to, reply, write);
    }
}

/// The leader's side.
impl Raft {
    /// Begins to send the snapshot to a follower whose next entries are discarded, if the follower
    /// responds.
    pub(super) fn begin_snapshot(&mut self, now: Instant, id: NodeId) {
        let response_timeout = self.adaptive.response_timeout(id);
        let Raft { role: RoleState::Leader(leader), log, .. } = self else { return };
        let Some(progress) = leader.progress.get_mut(&id) else { return };
        let SnapshotMetadata { index, term, .. } = *log.snapshot();
        // A transfer to a dead follower would keep the snapshot and the log from being removed.
        if progress.last_heard.is_none_or(|heard| now.since(heard) > response_timeout) {
            return;
        }
        progress.state = State::Snapshot(SnapshotSend::new(now, index, term));
        self.read_chunk(id);
    }

    /// Reads the next chunk for follower `to` from disk, if the window has room.
    fn read_chunk(&mut self, to: NodeId) {
        let Raft { role: RoleState::Leader(leader), log, config, effects, .. } = self else {
            return;
        };
        let Some(progress) = leader.progress.get_mut(&to) else { return };
        if let State::Snapshot(sending) = &mut progress.state
            && let Some(offset) = sending.begin_read(config, log.snapshot())
        {
            let max_bytes = config.snapshot_chunk_bytes;
            effects.push(Effect::ReadSnapshot { to, index: sending.index, offset, max_bytes });
        }
    }

    /// Sends a chunk that was read from disk.
    pub(super) fn snapshot_read(
        &mut self,
        now: Instant,
        to: NodeId,
        (index, offset): (LogIndex, u64),
        chunk: Option<SnapshotChunk>,
    ) {
        let term = self.term();
        let Some(sending) = self.sending(to) else { return };
        if !sending.is_reading(index, offset) {
            return;
        }
        let Some(chunk) = chunk else {
            // The file is damaged, or a newer snapshot has replaced it.
            self.restart_from_probe(to);
            return;
        };
        sending.note_sent(now, &chunk);
        let SnapshotChunk { data, done } = chunk;
        let snapshot_term = sending.term;
        let snapshot_index = index;
        self.send(
            to,
            Message::InstallSnapshot { term, snapshot_index, snapshot_term, offset, data, done },
        );
        self.read_chunk(to);
    }

    /// Handles the response to InstallSnapshot (figure 13).
    pub(super) fn install_snapshot_reply(
        &mut self,
        now: Instant,
        from: NodeId,
        term: Term,
        index: LogIndex,
        result: SnapshotResult,
    ) {
        // Since an earlier term, another leader may have changed the follower's log.
        if term != self.term() {
            return;
        }
        let timeout = self.adaptive.response_timeout(from);
        let Some(leader) = self.leading_mut() else { return };
        let Some(progress) = leader.progress.get_mut(&from) else { return };
        progress.last_heard = Some(now);
        match result {
            SnapshotResult::Installed => {
                progress.matched(now, index, timeout);
                self.advance_commit(now);
                self.replicate_to(now, from);
            }
            SnapshotResult::Received { bytes } => {
                let never_starts_over = self.config.bugs.is(RepairBug::RejectedSnapshotResent);
                if let Some(sending) = self.sending(from).filter(|sending| sending.index == index) {
                    match bytes {
                        0 if !never_starts_over => sending.start_over(now),
                        _ => sending.acknowledge(now, bytes),
                    }
                    self.read_chunk(from);
                }
            }
        }
    }

    /// Resends chunks without a response, and gives up on followers that are silent. Called with
    /// each heartbeat.
    pub(super) fn maintain_snapshot_transfers(&mut self, now: Instant) {
        let Raft { role: RoleState::Leader(leader), adaptive, .. } = self else { return };
        let mut again = Vec::new();
        for (id, progress) in &mut leader.progress {
            let response_timeout = adaptive.response_timeout(*id);
            let silent =
                progress.last_heard.is_none_or(|heard| now.since(heard) > response_timeout * 4);
            let State::Snapshot(sending) = &mut progress.state else { continue };
            if silent {
                progress.probe_from(progress.match_index.next());
            } else if sending.is_due(now, response_timeout) {
                sending.retry(now);
                again.push(*id);
            }
        }
        again.into_iter().for_each(|id| self.read_chunk(id));
    }

    fn restart_from_probe(&mut self, id: NodeId) {
        let Some(leader) = self.leading_mut() else { return };
        if let Some(progress) = leader.progress.get_mut(&id) {
            progress.probe_from(progress.match_index.next());
        }
    }

    fn sending(&mut self, to: NodeId) -> Option<&mut SnapshotSend> {
        match &mut self.leading_mut()?.progress.get_mut(&to)?.state {
            State::Snapshot(sending) => Some(sending),
            State::Probe { .. } | State::Replicate(_) => None,
        }
    }
}

/// Snapshots of this server, and compaction.
impl Raft {
    /// Handles the completion of a snapshot of this server: its file is durable.
    pub(super) fn snapshot_saved(&mut self, index: LogIndex) {
        assert!(index <= self.applying.applied, "a snapshot covers unapplied entries");
        assert!(index <= self.durability.index, "a snapshot covers entries that are not durable");
        if index <= self.log.snapshot().index {
            return;
        }
        // The covered entries stay until the mark is durable, or a crash would leave a gap (§7).
        let mark = self.log.cover(index);
        let draft = self.draft();
        draft.snapshot = Some(mark);
        let seq = draft.seq;
        let keep = self.config.keep_entries;
        self.compactions.push_back((seq, LogIndex(index.0.saturating_sub(keep))));
    }

    /// Discards the entries whose compaction waited for the write `seq`, except those that a
    /// follower needs to catch up.
    pub(super) fn compact(&mut self, now: Instant, seq: WriteId) {
        while let Some((_, to)) = self.compactions.pop_front_if(|(after, _)| *after <= seq) {
            let limit = self.longest_election_timeout();
            let followers = self.leading().into_iter().flat_map(|leader| leader.progress.values());
            let needed = followers.filter(|progress| progress.is_catching_up(now, limit));
            let needed = needed.map(Progress::covered).min().unwrap_or(to);
            self.discard_up_to(to.min(needed));
        }
    }

    /// Discards the entries up to `to`, except those after a snapshot that is being sent: the
    /// follower will need them next.
    pub(super) fn discard_up_to(&mut self, to: LogIndex) {
        let sending = self.leading().into_iter().flat_map(|leader| leader.progress.values());
        let needed = sending.filter_map(Progress::snapshot).min().unwrap_or(to);
        let to = to.min(needed);
        // After a reset the log in memory has none of these entries, but its files may.
        if to > LogIndex(0) {
            self.log.compact(to);
            self.effect(Effect::Compact { to });
        }
    }
}
