//! Steps the consensus core and carries out its effects.

use std::collections::VecDeque;

use super::byzantine::{is_byzantine, unsigned};
use super::repair_responder::ReadRecipient;
use super::start_barrier::StartBarrier;
use super::{ActiveReplica, Observation, Output, pending};
use crate::kv::auth::EntryResult;
use crate::kv::{self, version::CLUSTER_INFO_VERSION};
use crate::storage::{Disk, LogEvent};
use kvraft_consensus::known_bugs::Bug;
use kvraft_consensus::types::{Instant, LogIndex, NodeId, WriteId};
use kvraft_consensus::{Configuration, Consensus, Effect, Entry, Input, Payload, Persist};

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Handles the operations that the disk has completed.
    pub(super) fn poll_log(&mut self, now: Instant) {
        let events = match self.log.poll(now) {
            Ok(events) => events,
            Err(error) => {
                self.failure.get_or_insert(error.into());
                return;
            }
        };
        for event in events {
            self.on_log_event(now, event);
        }
    }

    fn on_log_event(&mut self, now: Instant, event: LogEvent) {
        match event {
            LogEvent::Durable(seq) => {
                self.record_observation(|| Observation::Durable(seq));
                self.step(now, Input::Persisted { seq });
                self.release(now, seq);
            }
            LogEvent::Read { from, entries } => self.log_read(now, from, entries),
            LogEvent::ReadFailed { from } => self.log_read(now, from, Vec::new()),
            LogEvent::SnapshotPartWritten => self.snapshot_part_written(),
            LogEvent::SnapshotSaved { index } => {
                self.record_observation(|| Observation::SnapshotSaved { index });
                self.snapshot_saved(now, index);
            }
            LogEvent::SnapshotFailed { index, why } => self.snapshot_failed(now, index, &why),
            LogEvent::SnapshotBytes { to, index, offset, chunk } => {
                let (lent, part) = ((to, index, offset), chunk.as_ref());
                if self.snapshot_reads.read(&self.log, lent, part, &mut self.outputs) {
                    return;
                }
                self.step(now, Input::SnapshotRead { to, index, offset, chunk });
            }
            LogEvent::SnapshotWritten { index, bytes } => {
                self.step(now, Input::SnapshotWritten { index, bytes });
            }
            LogEvent::SnapshotReceived { snapshot } => {
                self.received = Some(snapshot.clone());
                self.step(now, Input::SnapshotReceived { snapshot });
            }
            LogEvent::SnapshotRejected { index, .. } => {
                self.counters.snapshots_failed += 1;
                self.step(now, Input::SnapshotRejected { index });
            }
            LogEvent::SnapshotPart { index, at, part, next } => {
                self.on_part_read(now, index, at, part, next);
            }
        }
    }

    fn log_read(&mut self, now: Instant, from: LogIndex, entries: Vec<Entry>) {
        match self.reads.pop_front() {
            Some(ReadRecipient::Peer(asked)) => self.repair_read(asked, entries.into_iter().next()),
            Some(ReadRecipient::Core) | None => self.step(now, Input::LogRead { from, entries }),
        }
    }

    /// Sends the messages that waited for `seq` to be durable.
    fn release(&mut self, now: Instant, seq: WriteId) {
        while let Some(first) = self.held.first_entry().filter(|entry| *entry.key() <= seq) {
            for (to, message) in first.remove() {
                if let Some(signed) = self.send(now, to, message) {
                    self.step(now, signed);
                }
            }
        }
    }

    /// Steps the core and carries out its effects until no further inputs result from them.
    pub(super) fn step(&mut self, now: Instant, input: Input<C>) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            if let Some(recorder) = &mut self.recorder {
                recorder.before(&self.core, now, &input);
            }
            let before = self.core.checkpoint();
            let effects = self.core.step(now, input);
            self.core.assert_invariants(&before);
            if let Some(recorder) = &mut self.recorder {
                recorder.after(&effects);
            }
            if self.first_led.is_none() && self.core.leader() == Some(self.id) {
                self.first_led = Some(self.core.checkpoint().term);
            }
            for effect in effects {
                inputs.extend(self.execute_effect(now, effect));
            }
        }
    }

    /// Carries out one effect of the core. Returns the core's next input if it follows immediately.
    fn execute_effect(&mut self, now: Instant, effect: Effect<C>) -> Option<Input<C>> {
        match effect {
            Effect::Persist(persist) => self.persist(&persist),
            Effect::Send { to, message, after: Some(seq) } => {
                self.held.entry(seq).or_default().push((to, message));
            }
            Effect::Send { to, message, after: None } => return self.send(now, to, message),
            Effect::Apply { entries, .. } => {
                self.backlog.push(entries);
                let index = self.apply(now)?;
                return Some(Input::Applied { index });
            }
            Effect::ReadLog { from, to, max_bytes } => {
                self.record_observation(|| Observation::ReadLog { from });
                self.reads.push_back(ReadRecipient::Core);
                self.log.read(from, to, max_bytes);
            }
            Effect::Accepted { ticket, index, term } if self.admin.knows(ticket) => {
                self.admin.begun(ticket, index, term);
            }
            Effect::Accepted { ticket, index, term } => {
                self.counters.proposals_accepted += 1;
                self.lessor.accepted(ticket, index);
                self.pending.advance(ticket, pending::Stage::Proposed { index, term });
            }
            Effect::ServeRead { ticket, at } => self.read_confirmed(now, ticket, at),
            Effect::Refuse { ticket, .. } if self.barrier == StartBarrier::Requested(ticket) => {
                self.barrier = StartBarrier::Unknown;
            }
            Effect::Refuse { ticket, why } if self.admin.knows(ticket) => {
                self.admin_refused(now, ticket, why);
            }
            Effect::Refuse { ticket, why } => self.core_refused(now, ticket, why),
            Effect::ReadSnapshot { to, index, offset, max_bytes } => {
                self.log.read_snapshot(to, index, offset, max_bytes);
            }
            Effect::WriteSnapshot { index, term, offset, chunk } => {
                self.log.receive_snapshot(index, term, offset, chunk);
            }
            Effect::InstallSnapshot { index } => self.install_snapshot(index),
            Effect::Compact { to } => {
                self.record_observation(|| Observation::Compacted { to });
                self.log.compact(to);
            }
            Effect::PeerRejected { from, why } => self.reject(from, why),
        }
        None
    }

    /// Counts and reports a message that no correct member sends.
    pub(super) fn reject(&mut self, from: NodeId, why: String) {
        self.counters.peers_rejected += 1;
        self.outputs.push(Output::PeerRejected { from, why });
    }

    fn persist(&mut self, persist: &Persist<C::HardState>) {
        self.record_observation(|| Observation::Asked(persist.clone()));
        if let Some(first) = persist.truncate_from {
            self.counters.removals += 1;
            self.removed = Some((first, self.log.status().last_index));
        }
        self.log.append(persist);
        // A lying proposer can give two entries the same index and term, so no retry waits for one.
        if !is_byzantine::<C>() {
            self.pending.unapplied.log_changes(persist);
        }
        let changes = |entry: &Entry| matches!(entry.payload, Payload::Configuration(_));
        if persist.truncate_from.is_some()
            || persist.snapshot.is_some()
            || persist.entries.iter().any(changes)
        {
            let configuration = self.core.status().configuration;
            if configuration != self.configuration {
                self.configuration = configuration.clone();
                self.outputs.push(Output::Configuration(configuration));
            }
        }
    }

    /// Applies one entry and answers the requests that wait for it.
    pub(super) fn apply_one(&mut self, now: Instant, entry: Entry) {
        self.counters.entries_applied += 1;
        self.snapshots.count(entry.size());
        self.schedule_common_snapshot(entry.term, entry.size());
        if self.bugs.has(Bug::SnapshotAheadOfState) {
            self.snapshots.remember(self.machine.clone());
        }
        let Entry { index, term, payload } = entry;
        self.applied_term = term;
        let result = match &payload {
            Payload::Command(command) => {
                Some(self.machine.apply_entry(index, unsigned::<C>(command)))
            }
            Payload::Noop | Payload::Configuration(_) => {
                self.machine.skip(index);
                None
            }
        };
        let outcome = result.as_ref().and_then(EntryResult::outcome);
        self.record_observation(|| {
            let (payload, outcome) = (payload.clone(), outcome.cloned());
            Observation::Applied { index, term, payload, outcome }
        });
        if let Payload::Command(command) = &payload {
            self.lease_applied(now, (index, term), command, outcome);
        }
        track_members(&mut self.machine, &mut self.applied_configuration, &payload, outcome);
        self.entry_applied(now, index, term, result);
        match payload {
            Payload::Configuration(configuration) => {
                self.complete_membership_changes(index, term, Some(&configuration));
            }
            Payload::Command(_) | Payload::Noop => {
                self.complete_membership_changes(index, term, None)
            }
        }
        if self.divergence.is_due(index) {
            self.broadcast_state_hash(index);
        }
    }

    pub(super) fn answer_reads_up_to(&mut self, now: Instant, applied: LogIndex) {
        for ticket in self.pending.answerable(applied) {
            self.answer_read(now, ticket);
        }
    }
}

/// Updates the `applied` configuration and the machine's members after an entry.
pub(crate) fn track_members(
    machine: &mut kv::StateMachine,
    applied: &mut Configuration,
    payload: &Payload,
    outcome: Option<&kv::Outcome>,
) {
    let raised = kv::OperationResult::Raised { version: CLUSTER_INFO_VERSION };
    if let Payload::Configuration(configuration) = payload {
        applied.clone_from(configuration);
    } else if outcome.is_none_or(|outcome| outcome.effect != raised) {
        return;
    }
    machine.set_members(&applied.members(), &applied.voters);
}
