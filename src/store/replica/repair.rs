//! Repair before voting: peers restore the damaged entries of a log (protocol-aware recovery,
//! Alagappan et al., FAST '18).
//!
//! # The problem
//! Disks decay. An entry in the middle of a node's log may become unreadable, while other nodes
//! still have it. Both simple solutions are wrong:
//!
//! - Truncating the log there, as after a torn write, discards entries that the node has
//!   acknowledged. With its vote, a node that lacks committed entries could then be elected.
//! - Refusing to start loses the cluster if every node has some damage, although together they have
//!   everything.
//!
//! # The rule
//! The log stores the index and the term of each entry twice. So it can report the damaged entries
//! by index, and usually by term. Until the log is repaired, the node creates no consensus core: it
//! does not vote, acknowledges nothing, and serves no client. It asks every member for each damaged
//! entry. Every member answers from the undamaged part of its own log, even while it repairs that
//! log:
//!
//! - *Entry*: an entry with the right index and term is the same entry (Log Matching). One answer
//!   from any member is enough.
//! - *Lacks*: the log is undamaged there, and either ends before the entry or has one of another
//!   term. If a majority of the voters lacks the entry, it was never committed, because otherwise a
//!   majority would have it. The node may then remove it and what follows it. This is decided only
//!   for the first damaged entry, because the members at that point are known for certain. During a
//!   joint change only the new members count, because they commit the last entry of the change.
//! - *Cannot tell*: the entry is damaged there as well. The answer does not count.
//! - *Compacted*: a snapshot covers the entry there, so it was committed. A member that still has
//!   the entry in its log supplies it. If there is none, the node [fetches](super::snapshot_fetch)
//!   the snapshot, which replaces the entry.
//!
//! `repair_decision.rs` has the further conditions for removing an entry,
//! and for restoring one whose term is unknown. If peers may lie,
//! [other rules](super::witnessed_repair) apply.
//!
//! A replica whose snapshot is damaged or missing waits in the same way, until it has the state
//! from its own log or from peers. `repair/lost_snapshot.rs` has those rules. `repair/lost_end.rs`
//! has those for damage that leaves the lost entries unknown.
//!
//! # Caveats
//! If too many members are damaged at the same place, no decision is possible. The node reports
//! this and waits. An operator may bring it back without its data, under a new ID.

mod lost_end;
mod lost_snapshot;
mod peers;
mod progress;
mod report;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::active::ActiveReplica;
use super::context::Context;
use super::forward::leader_restarted;
use super::repair_decision::{RepairAction, Replies};
use super::repair_responder::{EntryRequest, RepairResponder};
use super::snapshot_fetch::SnapshotFetch;
use super::snapshot_install::load;
use super::snapshot_notice::{Notices, Replacement, SnapshotNotice};
use super::{Event, Fatal, Options, Output, PeerMessage, RepairVerdict};
use kvraft_core_api::{Configuration, Consensus, Entry, Payload, SnapshotMetadata};
use kvraft_kv::protocol::{AdminResult, Response};
use kvraft_storage::{Disk, LogError, LogEvent, SegmentLog};
use kvraft_types::known_bugs::RepairBug;
use kvraft_types::{Instant, LogIndex, NodeId, Term};
use lost_end::{BEYOND_EVERY_LOG, LostEnd};
use lost_snapshot::LostSnapshot;

/// Interval between two rounds of requests to all members.
const REQUEST_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of damaged entries requested at once.
const REQUEST_BATCH: usize = 32;

/// Index of the founding entry, which no block contains and no repair removes.
pub(super) const FOUNDING: LogIndex = LogIndex(1);

/// Replica with a damaged log or snapshot, which takes no part in the cluster.
pub struct RepairingReplica<C: Consensus, D: Disk> {
    pub(super) id: NodeId,
    options: Options,
    pub(super) log: SegmentLog<D>,
    /// Mark of the snapshot at which the log begins, with the configuration active there.
    pub(super) snapshot: SnapshotMetadata,
    pub(super) configurations: Vec<(LogIndex, Configuration)>,
    pub(super) log_start: (LogIndex, Term),
    pub(super) term_runs: Vec<(LogIndex, Term)>,
    /// Terms of the entries that were repaired.
    pub(super) repaired: BTreeMap<LogIndex, Term>,
    pub(super) replies: Replies,
    /// Peers that gave all their `replies` after applying an entry of a later term than any here.
    /// If peers may lie: those that have applied `known_commit`.
    pub(super) ahead: BTreeSet<NodeId>,
    /// Entry that the hard state shows to be committed.
    pub(super) known_commit: (Term, LogIndex),
    /// Terms of the entries in `replies` that a peer has reported as committed.
    pub(super) committed: BTreeMap<LogIndex, Term>,
    /// Nodes that have sent messages of the core, although the log does not name them.
    newcomers: BTreeSet<NodeId>,
    next_request: Instant,
    responder: RepairResponder,
    pub(super) fetch: SnapshotFetch,
    /// Set while the log continues from a snapshot that is damaged or missing.
    pub(super) lost: Option<LostSnapshot>,
    /// Set if the log has lost an unknown part.
    pub(super) lost_end: Option<LostEnd>,
    pub(super) notices: Notices,
    pub(super) outputs: Vec<Output<C::Message>>,
    failure: Option<Fatal>,
}

impl<C: Consensus, D: Disk> RepairingReplica<C, D> {
    const LOG_MATCHING: bool = C::FAULT_MODEL.capabilities().log_matching;

    pub(super) fn newest_configuration(&self) -> &Configuration {
        self.configurations.last().map_or(&self.snapshot.configuration, |(_, c)| c)
    }

    /// Returns the configuration active right before `index`.
    pub(super) fn configuration_before(&self, index: LogIndex) -> &Configuration {
        let before = self.configurations.partition_point(|(at, _)| *at < index);
        self.configurations[..before].last().map_or(&self.snapshot.configuration, |(_, c)| c)
    }

    /// Returns the term of an entry that is undamaged or repaired.
    pub(super) fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.snapshot.index {
            return Some(self.snapshot.term);
        }
        if index == self.log_start.0 {
            return Some(self.log_start.1);
        }
        let known = self.repaired.get(&index).copied();
        known.or_else(|| {
            let runs = self.term_runs.partition_point(|(at, _)| *at <= index);
            Some(self.term_runs[..runs].last()?.1)
        })
    }

    /// True if the replica needs nothing more from its peers.
    pub fn is_whole(&self) -> bool {
        if self.lost_end.as_ref().is_some_and(|lost| !self.is_covered(lost)) {
            return false;
        }
        match self.gap_end() {
            Some(_) => !Self::LOG_MATCHING && self.is_backed(),
            None => self.log.damaged().is_empty(),
        }
    }

    /// Returns the last entry whose effect is lost with the snapshot, and not replaced yet.
    fn gap_end(&self) -> Option<LogIndex> {
        self.lost.as_ref()?.gap_end()
    }

    /// Finishes the repair. The returned replica takes part in the cluster.
    ///
    /// # Errors
    /// Fails if the repaired log cannot be written.
    pub fn take_part(self, now: Instant) -> Result<ActiveReplica<C, D>, Fatal> {
        Ok(self.finish(now)?)
    }

    pub(super) fn finish(mut self, now: Instant) -> Result<ActiveReplica<C, D>, LogError> {
        self.give_up_end();
        if let Some(lost) = self.lost {
            let by = if lost.needs_peers { Replacement::Peers } else { Replacement::OwnLog };
            self.notices.push(SnapshotNotice::Replaced(by));
            lost.replace_in(&mut self.log, self.snapshot);
        }
        let (mut log, recovered) = self.log.heal()?;
        let mut cx = Context { notices: self.notices, ..Context::new(now, self.options) };
        load(&mut log, &recovered.snapshot, &mut cx.state)?;
        ActiveReplica::start(cx, log, recovered)
    }

    pub fn handle(&mut self, now: Instant, event: Event<C::Message>) {
        match event {
            Event::Elapsed if self.next_request <= now => self.send_requests(now),
            Event::Elapsed | Event::Disk => self.poll_log(now),
            Event::Peer { from, message } => self.on_peer_message(from, message),
            Event::Client { ticket: request_id, .. } => {
                let response = self.refusal();
                self.outputs.push(Output::Reply { ticket: request_id, response });
            }
            Event::Order { ticket: request_id, .. } => {
                let message = self.describe();
                let result = AdminResult::Refused { leader: None, message };
                self.outputs.push(Output::OrderDone { ticket: request_id, result });
            }
            Event::Forget { .. }
            | Event::Campaign
            | Event::LeaderExited { .. }
            | Event::DiscardLog
            | Event::Stop => {}
        }
    }

    pub fn finish_turn(&mut self, now: Instant) -> Result<Vec<Output<C::Message>>, Fatal> {
        if self.next_request <= now {
            self.send_requests(now);
        }
        match self.failure.take() {
            Some(fatal) => Err(fatal),
            None => Ok(std::mem::take(&mut self.outputs)),
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        [Some(self.next_request), self.log.next_deadline()].into_iter().flatten().min()
    }

    /// Returns the entries to request, each with its term if that is certain. Peers with the right
    /// entry would answer that they lack one with a wrongly assumed term.
    fn requests(&self) -> Vec<(LogIndex, Option<Term>)> {
        let batch = self.log.damaged().into_iter().take(REQUEST_BATCH);
        let mut requests: Vec<_> = batch.map(|entry| (entry.index, entry.term)).collect();
        if let Some(&(first, None)) = requests.first() {
            requests.push((first.previous(), None));
            requests.extend(
                kvraft_storage::next_known_term(&self.log, first)
                    .map(|(at, term)| (at, Some(term))),
            );
        }
        requests
    }

    fn send_requests(&mut self, now: Instant) {
        self.next_request = now + REQUEST_INTERVAL;
        self.lost_end.iter_mut().for_each(|lost| lost.asked.clear());
        let mut requests = self.requests();
        if let Some(lost) = self.lost.as_mut().filter(|lost| lost.gap_end().is_some()) {
            requests.push((lost.anchor.0, Some(lost.anchor.1)));
            lost.change_source();
        }
        if Self::LOG_MATCHING {
            self.fetch_snapshot_if_needed();
            self.fetch_gap();
        }
        for to in self.peers() {
            for (index, term) in &requests {
                let message = PeerMessage::RepairRequest { index: *index, term: *term };
                self.outputs.push(Output::Send { to, message });
            }
        }
    }

    fn on_peer_message(&mut self, from: NodeId, message: PeerMessage<C::Message>) {
        match message {
            PeerMessage::RepairRequest { index, term } => {
                let request = EntryRequest { by: from, index, term };
                if let Some(it) = self.responder.ask(&mut self.log, request, self.snapshot.index) {
                    self.send_verdict((request, it));
                }
            }
            PeerMessage::RepairReply { index, verdict, applied_term, is_committed } => {
                self.note_applied_term(from, applied_term);
                self.on_repair_reply(from, index, verdict, is_committed)
            }
            PeerMessage::SnapshotRequest { .. } | PeerMessage::SnapshotReply { .. }
                if !Self::LOG_MATCHING => {}
            PeerMessage::SnapshotRequest { covers, snapshot, offset } => {
                let asked = (covers, snapshot, offset);
                self.responder.snapshots.asked(&mut self.log, from, asked);
            }
            PeerMessage::SnapshotReply { index, term, offset, chunk } => {
                self.on_chunk(from, (index, term), offset, chunk);
            }
            // An earlier run of this node may have accepted the write.
            PeerMessage::Forward { ticket, request, .. } => {
                let response = if request.is_write() {
                    Response::Unknown(leader_restarted(self.id))
                } else {
                    self.refusal()
                };
                let message = PeerMessage::ForwardReply { ticket, response, applied: None };
                self.outputs.push(Output::Send { to: from, message });
            }
            PeerMessage::ForwardQuestion { ticket, .. } => {
                let why = leader_restarted(self.id);
                let message = PeerMessage::ForwardUnknown { ticket, why, applied: None };
                self.outputs.push(Output::Send { to: from, message });
            }
            PeerMessage::Consensus(message) => {
                self.note_sender(from);
                self.note_running_core(from, &message);
            }
            // These messages do not concern a replica that repairs its log.
            PeerMessage::ForwardReply { .. }
            | PeerMessage::ForwardUnknown { .. }
            | PeerMessage::StateHash { .. }
            | PeerMessage::Supports { .. } => {}
        }
    }

    fn poll_log(&mut self, now: Instant) {
        match self.log.poll(now) {
            Ok(events) => events.into_iter().for_each(|event| self.on_log_event(event)),
            Err(error) => _ = self.failure.get_or_insert(error.into()),
        }
    }

    fn on_log_event(&mut self, event: LogEvent) {
        match event {
            LogEvent::Read { entries, .. } if let Some(it) = self.responder.read(&entries) => {
                self.send_verdict(it)
            }
            LogEvent::ReadFailed { .. } if let Some(it) = self.responder.read(&[]) => {
                self.send_verdict(it)
            }
            LogEvent::SnapshotBytes { to, index, offset, chunk } => {
                let (read, chunk) = ((to, index, offset), chunk.as_ref());
                self.responder.snapshots.read(&self.log, read, chunk, &mut self.outputs);
            }
            LogEvent::SnapshotWritten { index, bytes } => self.on_chunk_written(index, bytes),
            LogEvent::SnapshotReceived { snapshot } => self.adopt(snapshot),
            LogEvent::SnapshotRejected { index, why, lacked_space } => {
                self.notices.push(SnapshotNotice::Rejected { index, why, lacked_space });
                match self.options.consensus.bugs.is(RepairBug::RejectedSnapshotRefetched) {
                    true => self.fetch.over(),
                    false => self.fetch.rejected(),
                }
            }
            _ => {}
        }
    }

    fn send_verdict(&mut self, (request, verdict): (EntryRequest, RepairVerdict)) {
        let EntryRequest { by, index, .. } = request;
        // Peers rely on this replica's state if it has applied enough.
        let applied_term = if self.gap_end().is_some() { Term(0) } else { self.snapshot.term };
        let is_committed = !Self::LOG_MATCHING && index <= self.known_commit.1;
        let message = PeerMessage::RepairReply { index, verdict, applied_term, is_committed };
        self.outputs.push(Output::Send { to: by, message });
    }

    /// Handles a peer's answer about an entry.
    fn on_repair_reply(
        &mut self,
        from: NodeId,
        index: LogIndex,
        verdict: RepairVerdict,
        is_committed: bool,
    ) {
        if !self.peers().contains(&from) {
            return;
        }
        if index == BEYOND_EVERY_LOG {
            return self.note_condition(from, &verdict);
        }
        if let RepairVerdict::Entry(entry) = &verdict
            && entry.index != index
        {
            let why = format!("the peer sent entry {} instead of entry {index}", entry.index);
            self.outputs.push(Output::PeerRejected { from, why });
            return;
        }
        if let (RepairVerdict::Entry(entry), Some(lost)) = (&verdict, &mut self.lost)
            && Self::LOG_MATCHING
            && lost.offer_entry(from, entry)
        {
            self.fetch_gap();
        }
        if !self.requests().iter().any(|(asked, _)| *asked == index) {
            return;
        }
        if let RepairVerdict::Entry(entry) = &verdict
            && is_committed
        {
            self.committed.insert(index, entry.term);
        }
        let is_doubtful = matches!(verdict, RepairVerdict::Entry(_)) && !is_committed;
        if Self::LOG_MATCHING || !is_doubtful {
            self.replies.entry(index).or_default().insert(from, verdict);
        }
        if Self::LOG_MATCHING {
            self.repair_known_terms(from, index);
        }
        self.decide();
    }

    /// Repairs an entry whose term is known, for which one answer is enough.
    fn repair_known_terms(&mut self, from: NodeId, index: LogIndex) {
        let damaged = self.log.damaged();
        let Some(term) = damaged.iter().find(|d| d.index == index).and_then(|d| d.term) else {
            return;
        };
        let verdict = self.replies.get(&index).and_then(|replies| replies.get(&from));
        if let Some(RepairVerdict::Entry(entry)) = verdict
            && entry.term == term
        {
            let entry = entry.clone();
            self.repair_entry(entry);
        }
    }

    fn repair_entry(&mut self, entry: Entry) {
        let (index, term) = (entry.index, entry.term);
        match self.log.repair(entry.clone()) {
            Ok(()) => {
                self.repaired.insert(index, term);
                let Some(next) = self.log.damaged().first().map(|it| it.index) else { return };
                // The next decision needs the answers about the entry before it.
                self.replies = self.replies.split_off(&next.previous());
                self.committed = self.committed.split_off(&next);
                // These voters decide on the later entries.
                if let Payload::Configuration(configuration) = entry.payload
                    && let Err(at) = self.configurations.binary_search_by_key(&index, |it| it.0)
                {
                    self.configurations.insert(at, (index, configuration));
                    self.outputs.push(Output::Configuration(self.newest_configuration().clone()));
                }
            }
            Err(why) => {
                // The next round of requests includes this entry again.
                self.replies.remove(&index);
                self.outputs.push(Output::PeerRejected { from: self.id, why });
            }
        }
    }

    /// Repairs or removes the first damaged entry, and continues with the next one until a decision
    /// is impossible.
    fn decide(&mut self) {
        while let Some(first) = self.log.damaged().first() {
            let index = first.index;
            let (action, index) = match Self::LOG_MATCHING {
                true => (self.decision(index), index),
                false => (self.witnessed_decision(index), self.witnessed_cut(index)),
            };
            match action {
                RepairAction::Repair(entry) => self.repair_entry(entry),
                RepairAction::RepairAsLast(entry) => {
                    if self.options.consensus.bugs.is(RepairBug::UncommittedSuccessorKept) {
                        return;
                    }
                    if let Err(why) = kvraft_storage::cut_after(&mut self.log, index) {
                        self.outputs.push(Output::PeerRejected { from: self.id, why });
                        return;
                    }
                    self.configurations.retain(|(at, _)| *at < index);
                    self.repair_entry(entry);
                }
                RepairAction::Truncate => {
                    if let Err(why) = self.log.cut_from(index) {
                        self.outputs.push(Output::PeerRejected { from: self.id, why });
                        return;
                    }
                    self.replies.clear();
                    self.configurations.retain(|(at, _)| *at < index);
                }
                RepairAction::Wait => return,
            }
        }
    }
}
