//! Descriptions of a group: frames for lessons, and a trace for golden scripts.

use std::mem;

use bytes::Bytes;
use kvraft_core_api::{CoreHardState, Payload, Role, TermAndVote};
use kvraft_types::{Instant, LogIndex, NodeId};

use super::{Group, Journal, Node};
use crate::stepper::frame::{Frame, MessageView, NodeView, Sentence, node_list};
use crate::stepper::network::Envelope;
use crate::stepper::shorthand::Situation;
use crate::stepper::stepped_core::SteppedCore;

impl<C: SteppedCore> Group<C> {
    /// Describes the changes since the last call.
    pub(crate) fn take_frame(&mut self, command: String) -> Frame {
        let next = Journal { old_violations: self.checks.violations.len(), ..Journal::default() };
        let mut journal = mem::replace(&mut self.journal, next);
        self.reasons.clear();
        for (from, receivers) in journal.blocked {
            let receivers = node_list(receivers);
            let text =
                format!("Node {from} is cut off from {receivers}, so what it sends there is lost.");
            journal.sentences.push(Sentence::routine(None, text));
        }
        let numbers = |all: &[Envelope<_>]| all.iter().map(|it| it.number).collect();
        Frame {
            command,
            millis: millis(self.now),
            sentences: journal.sentences,
            nodes: journal.nodes.iter().map(|id| node_view(*id, &self.nodes[id])).collect(),
            clients: self.clients.take_views(),
            sent: self.network.sent.drain(..).map(message_view::<C>).collect(),
            delivered: journal.delivered,
            in_flight: numbers(&self.network.in_flight),
            held: numbers(&self.network.held),
            partition: self.network.partition.clone(),
            cuts: self.network.cuts.clone(),
            violations: self.checks.violations[journal.old_violations..].to_vec(),
            ..Frame::default()
        }
    }

    /// Returns the reasons since the last frame, each with its node.
    #[cfg(test)]
    pub(crate) fn reasons(&self) -> &[(NodeId, C::Reason)] {
        &self.reasons
    }

    /// Returns a node's log, including what is not on its disk yet.
    #[cfg(test)]
    pub(crate) fn log(&self, id: NodeId) -> crate::stepper::log::Log {
        self.nodes[&id].disk.effective_log().into_owned()
    }

    /// Returns the messages that wait for a node's disk, each with its receiver.
    #[cfg(test)]
    pub(crate) fn held(&self, id: NodeId) -> impl Iterator<Item = (NodeId, &C::Message)> {
        self.nodes[&id].held.iter().map(|(_, to, message)| (*to, message))
    }

    #[cfg(test)]
    pub(crate) fn trace(&self) -> &str {
        &self.trace
    }

    #[cfg(test)]
    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    #[cfg(test)]
    pub(crate) fn restarts(&self, id: NodeId) -> u64 {
        self.nodes[&id].restarts
    }

    /// Returns what the words of a command can refer to at this moment.
    pub(crate) fn situation(&self) -> Situation {
        let up =
            Vec::from_iter(self.nodes.values().filter_map(|it| it.core.as_ref()).map(C::status));
        let leaders = up.iter().filter(|status| status.leader == Some(status.id));
        let latest = leaders.max_by_key(|status| status.term);
        let leader = latest.map(|status| status.id);
        let follower = up.iter().find(|it| it.role == Role::Follower && Some(it.id) != leader);
        let all = self.node_ids();
        let voters = latest.map(|it| it.configuration.voters.iter().copied().collect());
        Situation {
            leader,
            follower: follower.map(|status| status.id),
            voters: voters.unwrap_or_else(|| all.clone()),
            down: all.iter().copied().filter(|id| self.core(*id).is_none()).collect(),
            all,
            has_network_fault: !self.network.partition.is_empty() || !self.network.cuts.is_empty(),
        }
    }

    /// Describes what a node would have after a restart.
    pub(crate) fn saved_state(&self, id: NodeId) -> String {
        let disk = &self.nodes[&id].disk;
        let TermAndVote { term, voted_for } = disk.hard_state.term_and_vote();
        let vote = voted_for.map(|it| format!("its vote for node {it} in {} {term}", C::TERM_NAME));
        // Without a lasting leader, a node votes on blocks, and not for a node.
        let has_leaders = C::FAULT_MODEL.capabilities().stable_leader;
        let vote = vote.as_deref().unwrap_or(if has_leaders { "no vote" } else { "its votes" });
        format!("its log up to entry {}, and {vote}", disk.log.last_index())
    }

    /// Returns one line for each event since the last call.
    pub fn take_trace(&mut self) -> String {
        mem::take(&mut self.trace)
    }

    pub(super) fn trace_line(&mut self, line: String) {
        self.trace.push_str(&line);
        self.trace.push('\n');
    }

    pub(crate) fn trace_status(&mut self) {
        self.trace.extend(self.nodes.iter().map(|(id, node)| status(*id, node) + "\n"));
    }

    pub(crate) fn trace_messages(&mut self) {
        for Envelope { from, to, message, .. } in &self.network.in_flight {
            self.trace += &format!("{from} → {to}: {}\n", C::trace(message));
        }
    }
}

fn millis(time: Instant) -> u64 {
    time.0.as_millis() as u64
}

fn message_view<C: SteppedCore>(envelope: Envelope<C::Message>) -> MessageView {
    let Envelope { number, from, to, message } = envelope;
    let has_write = C::with_write(&message, &Bytes::new()).is_some();
    MessageView { number, from, to, label: C::label(&message), text: C::text(&message), has_write }
}

fn node_view<C: SteppedCore>(id: NodeId, Node { core, disk, machine, .. }: &Node<C>) -> NodeView {
    let log = disk.effective_log();
    let TermAndVote { term, voted_for } = disk.hard_state.term_and_vote();
    let without_write = log.entries.iter().filter(|it| !matches!(it.payload, Payload::Command(_)));
    let on_disk = NodeView {
        id,
        role: "down".to_owned(),
        term: term.max(log.entries.last().map_or(log.start.1, |entry| entry.term)),
        vote: voted_for,
        discarded: log.start.0,
        log: log.entries.iter().map(|entry| entry.term).zip(C::contents(&log.entries)).collect(),
        without_write: without_write.map(|entry| entry.index).collect(),
        durable: log.last_index(),
        ..NodeView::default()
    };
    let Some(core) = core else { return on_disk };
    let status = core.status();
    let peers = status.peers.iter().filter(|_| C::HAS_LEADER);
    NodeView {
        role: C::role_name(&status),
        term: status.term,
        vote: status.voted_for,
        timer: core.timer().map(|(name, deadline)| (name, millis(deadline))),
        commit: status.commit_index,
        values: machine.values().texts(),
        durable: status.durable_index,
        is_writing: !disk.writing.is_empty(),
        members: kvraft_core_api::printer::configuration(&status.configuration),
        progress: peers.map(|(id, peer)| (*id, (peer.match_index, peer.next_index))).collect(),
        ..on_disk
    }
}

fn status<C: SteppedCore>(id: NodeId, node: &Node<C>) -> String {
    let entries = &node.disk.log.entries;
    let mut terms: Vec<_> = entries.iter().map(|entry| entry.term.to_string()).collect();
    let (start, term) = node.disk.log.start;
    if start > LogIndex(0) {
        terms.insert(0, format!("…{start}/{term}"));
    }
    let log = terms.join(" ");
    let Some(core) = &node.core else { return format!("{id} crashed    disk [{log}]") };
    let status = core.status();
    let vote = status.voted_for.map_or("-".to_owned(), |id| id.to_string());
    let role = status.role.to_string();
    format!(
        "{id} {role:9}  term {} vote {vote}  last {} commit {}  disk [{log}]",
        status.term, status.last_index, status.commit_index
    )
}
