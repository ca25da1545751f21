//! One step of a core: its checks and its effects.

use kvraft_core_api::printer::Printer;
use kvraft_core_api::{Effect, Entry, Input, Payload, Role, Status};
use kvraft_types::{LogIndex, NodeId, Term};

use super::{Group, Node};
use crate::stepper::disk::Received;
use crate::stepper::frame::Sentence;
use crate::stepper::properties::Property;
use crate::stepper::stepped_core::{SteppedCore, Transition};

impl<C: SteppedCore> Group<C> {
    /// Steps a core, checks all properties, and executes its effects.
    pub(super) fn step(&mut self, id: NodeId, input: Input<C>) {
        let now = self.now;
        let Some(Node { core: Some(core), disk, notes, .. }) = self.nodes.get_mut(&id) else {
            return;
        };
        let (before, checkpoint) = (core.status(), core.checkpoint());
        let mut twin = core.clone();
        let effects = core.step(now, input.clone());
        core.assert_invariants(&checkpoint);
        let after = core.status();
        let old_log = self.setup.explains.then(|| disk.effective_log().into_owned());
        let (mut truncates, mut marks_snapshot) = (false, false);
        for effect in &effects {
            let Effect::Persist(write) = effect else { continue };
            truncates |= write.truncate_from.is_some();
            marks_snapshot |= write.snapshot.is_some();
            disk.writing.push_back(write.clone());
        }
        let reasons = old_log.map(|old_log| {
            let transition = Transition {
                now,
                setup: &self.setup,
                input: &input,
                effects: &effects,
                old_core: &twin,
                core,
                before: &before,
                after: &after,
                old_log: &old_log,
                log: &disk.effective_log(),
            };
            C::reasons(&transition, notes)
        });
        assert!(twin.step(now, input) == effects && twin == *core, "a core is deterministic");
        reasons.into_iter().flatten().for_each(|reason| self.explain(id, reason));
        if (before.role, before.term) != (after.role, after.term) {
            self.trace_line(format!("{id} is {} of term {}", after.role, after.term));
            self.check_leaders();
        } else if after.role == Role::Leader && truncates {
            self.checks.report(Property::LeaderAppendOnly, format!("node {id} removes entries"));
        }
        if truncates || marks_snapshot {
            self.check_remaining_log(&after);
        }
        let waits = |it: &Effect<C>| matches!(it, Effect::Send { after: Some(_), .. });
        if self.setup.manual_disks && effects.iter().any(waits) {
            let text = format!("Node {id} sends that only once its disk has finished writing.");
            self.say(Sentence::detail(C::RESTART_CHAPTER, text));
        }
        for effect in effects {
            self.execute(id, after.term, effect);
        }
        self.answer_clients(id);
    }

    fn check_leaders(&mut self) {
        for (id, node) in &self.nodes {
            let state = node.core.as_ref().map(C::checkpoint);
            if let Some(leader) = state.filter(|it| it.role == Role::Leader) {
                self.checks.check_leader(*id, leader.term, &node.disk.effective_log());
            }
        }
    }

    pub(super) fn check_log_matching(&mut self, id: NodeId) {
        for (other, node) in self.nodes.iter().filter(|(other, _)| **other != id) {
            self.checks.check_logs((id, &self.nodes[&id].disk.log), (*other, &node.disk.log));
        }
    }

    /// Checks a node's members and its committed entries after its log has lost entries.
    fn check_remaining_log(&mut self, status: &Status) {
        let log = self.nodes[&status.id].disk.effective_log();
        let newest = log.entries.iter().rev().find_map(|entry| match &entry.payload {
            Payload::Configuration(configuration) => Some(configuration),
            _ => None,
        });
        let logged = newest.unwrap_or(&log.snapshot.configuration);
        assert!(status.configuration == *logged, "the log determines the members (section 6)");
        let last = status.commit_index.min(self.checks.last_applied());
        // Entry 1 is the same on all nodes, and belongs to no block.
        let mut committed = log.read(log.start.0.next().max(LogIndex(2)), last);
        C::as_applied(&mut committed);
        committed.iter().for_each(|it| self.checks.check_committed(status.id, status.term, it));
    }

    /// Completes the oldest pending write of `id`. Returns false if there is none.
    pub(super) fn finish_write(&mut self, id: NodeId) -> bool {
        let node = self.node(id);
        let Some(seq) = node.disk.finish_one() else { return false };
        for (_, to, message) in node.held.extract_if(.., |it| it.0 <= seq).collect::<Vec<_>>() {
            self.send(id, to, message);
        }
        self.check_log_matching(id);
        self.step(id, Input::Persisted { seq });
        true
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: C::Message) {
        if from == to {
            self.node(from).signed.extend(C::sign(from, message));
            return;
        }
        if self.network.is_cut(from, to) {
            self.journal.blocked.entry(from).or_default().insert(to);
        }
        self.network.post(from, to, message);
    }

    fn apply(&mut self, id: NodeId, term: Term, entries: &[Entry]) {
        let words: Vec<_> = entries.iter().map(|entry| Printer::CORE.entry(entry)).collect();
        self.trace_line(format!("{id} applies {}", words.join(", ")));
        entries.iter().for_each(|entry| self.checks.check_committed(id, term, entry));
        entries.iter().for_each(|entry| self.apply_entry(id, entry));
        self.check_leaders();
        let index = entries.last().expect("a core applies at least one entry").index;
        self.step(id, Input::Applied { index });
    }

    fn execute(&mut self, id: NodeId, term: Term, effect: Effect<C>) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        match effect {
            Effect::Persist(_) => while !self.setup.manual_disks && self.finish_write(id) {},
            Effect::Send { to, message, after } => {
                let oldest = node.disk.writing.front();
                match after.filter(|after| oldest.is_some_and(|write| write.seq <= *after)) {
                    Some(seq) => node.held.push((seq, to, message)),
                    None => self.send(id, to, message),
                }
            }
            Effect::Apply { entries, .. } => self.apply(id, term, &entries),
            Effect::ReadLog { from, to, .. } => {
                // Pending writes can be read as well.
                let entries = node.disk.effective_log().read(from, to);
                self.step(id, Input::LogRead { from, entries });
            }
            Effect::Accepted { ticket, index, term } => {
                self.clients.accepted(ticket, index, term);
                self.trace_line(format!("{id} takes request {ticket} as entry {index}/{term}"));
            }
            Effect::ServeRead { ticket, at } => {
                if self.setup.checks_read_index {
                    self.checks.check_read(id, ticket, at);
                }
                self.order_read(ticket, at);
                self.trace_line(format!("{id} serves read {ticket} at {at}"));
            }
            Effect::Refuse { ticket, why } => {
                self.refuse_client(ticket);
                self.trace_line(format!("{id} refuses request {ticket}: {why:?}"));
            }
            Effect::ReadSnapshot { to, index, offset, max_bytes } => {
                let chunk = node.disk.read_snapshot(index, offset, max_bytes);
                self.step(id, Input::SnapshotRead { to, index, offset, chunk });
            }
            Effect::WriteSnapshot { index, term, offset, chunk } => {
                let mark = self.snapshots[&index].0.clone();
                assert_eq!(mark.term, term);
                let answer = match node.disk.receive(mark.clone(), offset, chunk) {
                    Received::Part { bytes } => Input::SnapshotWritten { index, bytes },
                    Received::Whole => Input::SnapshotReceived { snapshot: mark },
                    Received::Rejected => Input::SnapshotRejected { index },
                };
                self.step(id, answer);
            }
            Effect::InstallSnapshot { index } => {
                assert!(node.disk.snapshots.contains_key(&index));
                self.load_snapshot(id, index);
                self.trace_line(format!("{id} installs the snapshot of {index}"));
            }
            Effect::Compact { to } => {
                node.disk.log.compact(to);
                self.trace_line(format!("{id} forgets entries up to {to}"));
            }
            Effect::PeerRejected { from, why } => {
                self.trace_line(format!("{id} rejects a message of {from}: {why}"));
            }
        }
    }
}
