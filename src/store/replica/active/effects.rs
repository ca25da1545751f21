//! Effects of the core, and their results from the log.

use super::ActiveReplica;
use crate::repair_responder::ReadRecipient;
use crate::snapshot_notice::SnapshotNotice;
use crate::start_barrier::StartBarrier;
use crate::{Fatal, Observation, Output};
use kvraft_core_api::{Consensus, Effect, Entry, Input, Payload, Persist};
use kvraft_kv::auth::EntryResult;
use kvraft_storage::{Disk, LogEvent};

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    pub(super) fn step(&mut self, input: Input<C>) {
        self.cx.inputs.push_back(input);
        self.run_core();
    }

    /// Steps the core and carries out its effects until no input is left.
    pub(super) fn run_core(&mut self) {
        while let Some(input) = self.cx.inputs.pop_front() {
            if let Input::ChangeMembership { ticket, changes } = &input
                && let Err(objection) =
                    self.router.guard.check(&self.cx, &self.driver.core, *ticket, changes)
            {
                self.router.change_refused(&mut self.cx, *ticket, objection);
                continue;
            }
            let effects = self.driver.step(&mut self.cx, input);
            if self.cx.leads() {
                self.router.forwards.first_led.get_or_insert(self.cx.term);
            }
            effects.into_iter().for_each(|effect| self.execute(effect));
        }
    }

    fn execute(&mut self, effect: Effect<C>) {
        let Self { cx, router, log, driver, .. } = self;
        match effect {
            Effect::Persist(persist) => self.persist(persist),
            // A vote or an acknowledgement is a promise that must survive a crash (figure 2).
            Effect::Send { to, message, after: Some(seq) } => driver.hold(seq, to, message),
            Effect::Send { to, message, after: None } => driver.send(cx, to, message),
            Effect::Apply { entries, .. } => {
                self.backlog.push(entries);
                self.apply();
            }
            Effect::ReadLog { from, to, max_bytes } => {
                self.responder.reads.push_back(ReadRecipient::Core);
                log.read(from, to, max_bytes);
                self.note(Observation::ReadLog { from });
            }
            Effect::Accepted { ticket: request_id, index, term } => {
                router.accepted(cx, request_id, index, term)
            }
            Effect::ServeRead { ticket: request_id, at } => {
                router.read_confirmed(cx, request_id, at)
            }
            Effect::Refuse { ticket: request_id, why } => router.refused(cx, request_id, why),
            Effect::ReadSnapshot { to, index, offset, max_bytes } => {
                log.read_snapshot(to, index, offset, max_bytes)
            }
            Effect::WriteSnapshot { index, term, offset, chunk } => {
                log.receive_snapshot(index, term, offset, chunk)
            }
            Effect::InstallSnapshot { index } => {
                self.snapshots.abandon(cx, log);
                self.backlog.clear();
                if !router.barrier.is_passed(cx) {
                    (cx.options.discard)(cx.state.clear());
                }
                self.installer.begin(cx, log, index);
            }
            Effect::Compact { to } => {
                log.compact(to);
                self.note(Observation::Compacted { to });
            }
            Effect::PeerRejected { from, why } => cx.reject(from, why),
        }
    }

    fn persist(&mut self, persist: Persist<C::HardState>) {
        let Self { cx, log, .. } = self;
        if let Some(first) = persist.truncate_from {
            cx.counters.removals += 1;
            self.removed = Some((first, log.status().last_index));
        }
        log.append(&persist);
        cx.room = log.room();
        // A retry can wait for an entry only if its index and term identify it.
        if cx.capabilities().log_matching {
            cx.pending.unapplied.log_changes(&persist);
        }
        // A configuration holds from its append until its removal, committed or not (paper §6).
        let is_configuration = |entry: &Entry| matches!(entry.payload, Payload::Configuration(_));
        let may_remove_one = persist.truncate_from.is_some() || persist.snapshot.is_some();
        if may_remove_one || persist.entries.iter().any(is_configuration) {
            let configuration = self.driver.core.status().configuration;
            if configuration != cx.configuration {
                cx.configuration = configuration.clone();
                cx.outputs.push(Output::Configuration(configuration));
            }
        }
        self.note(Observation::Asked(persist));
    }

    /// Applies this turn's share of the committed entries, and answers the requests that wait.
    pub(super) fn apply(&mut self) {
        // The entries continue the snapshot that is being installed, and not the current state.
        if self.installer.index().is_some() {
            return;
        }
        let last = self.backlog.apply(&mut self.cx, |cx, entry| {
            let Entry { index, term, .. } = entry;
            cx.counters.entries_applied += 1;
            self.snapshots.before_apply(cx, &entry);
            let result = cx.state.apply(&entry);
            if let Some(observations) = &mut self.observations {
                let outcome = result.as_ref().and_then(EntryResult::outcome).cloned();
                let payload = entry.payload.clone();
                observations.push(Observation::Applied { index, term, payload, outcome });
            }
            self.router.applied(cx, &entry, result);
            if self.divergence.is_due(index) {
                self.divergence.broadcast(cx, index);
            }
        });
        if let Some(index) = last {
            self.router.answer_applied(&mut self.cx);
            self.cx.inputs.push_back(Input::Applied { index });
        }
        if self.log.has_set_aside() && self.has_caught_up() {
            self.log.delete_set_aside();
        }
    }

    /// True if the replica takes part, and has stored all that was committed before its start.
    fn has_caught_up(&self) -> bool {
        let stored = || self.cx.state.index().min(self.core().status().durable_index);
        self.core().recovering().is_none()
            && matches!(self.router.barrier, StartBarrier::At(at) if at <= stored())
    }

    /// Handles the operations that the disk has completed.
    pub(super) fn poll_log(&mut self) {
        let events = self.log.poll(self.cx.now);
        self.cx.room = self.log.room();
        match events {
            Ok(events) => events.into_iter().for_each(|event| self.on_log_event(event)),
            Err(error) => _ = self.cx.failure.get_or_insert(error.into()),
        }
    }

    fn on_log_event(&mut self, event: LogEvent) {
        let Self { cx, router, log, snapshots, .. } = self;
        match event {
            LogEvent::Durable(seq) => {
                self.note(Observation::Durable(seq));
                self.step(Input::Persisted { seq });
                // The disk writes in order, so the messages of all earlier writes may leave too.
                while let Some(messages) = self.driver.release(seq) {
                    for (to, message) in messages {
                        self.driver.send(&mut self.cx, to, message);
                        self.run_core();
                    }
                }
            }
            LogEvent::Read { from, entries } => match self.responder.read(&entries) {
                Some((request, verdict)) => self.send_verdict(request, verdict),
                None => self.step(Input::LogRead { from, entries }),
            },
            LogEvent::ReadFailed { from } => {
                self.on_log_event(LogEvent::Read { from, entries: Vec::new() })
            }
            LogEvent::SnapshotPartWritten => snapshots.write_next_part(cx, log),
            LogEvent::SnapshotSaved { index } => {
                snapshots.saved(cx, index);
                router.admin.snapshot_ended(cx, index, None);
                self.note(Observation::SnapshotSaved { index });
            }
            LogEvent::SnapshotFailed { index, why } => {
                if snapshots.failed(cx, index) {
                    router.admin.snapshot_ended(cx, index, Some(&why));
                }
            }
            LogEvent::SnapshotBytes { to, index, offset, chunk } => {
                let read = (to, index, offset);
                if !self.responder.snapshots.read(log, read, chunk.as_ref(), &mut cx.outputs) {
                    self.step(Input::SnapshotRead { to, index, offset, chunk });
                }
            }
            LogEvent::SnapshotWritten { index, bytes } => {
                self.step(Input::SnapshotWritten { index, bytes })
            }
            LogEvent::SnapshotReceived { snapshot } => {
                self.installer.received = Some(snapshot.clone());
                self.step(Input::SnapshotReceived { snapshot });
            }
            LogEvent::SnapshotRejected { index, why, lacked_space } => {
                cx.counters.snapshots_failed += 1;
                cx.notices.push(SnapshotNotice::Rejected { index, why, lacked_space });
                self.step(Input::SnapshotRejected { index });
            }
            LogEvent::SnapshotPart { index, at, part, next } => {
                match self.installer.take_part(cx, log, (index, at), (part, next)) {
                    Ok(false) => {}
                    Ok(true) => {
                        snapshots.installed(index);
                        snapshots.restored(cx);
                        router.installed(cx);
                        self.note(Observation::Installed { index });
                        self.apply();
                    }
                    Err(why) => _ = cx.failure.get_or_insert(Fatal::Snapshot { index, why }),
                }
            }
        }
        self.run_core();
    }

    fn note(&mut self, observation: Observation<C>) {
        if let Some(observations) = &mut self.observations {
            observations.push(observation);
        }
    }
}
