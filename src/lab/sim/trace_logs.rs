//! Node state in the event trace: the logs of all nodes, and the entries that a leader commits.
//!
//! Readers of a trace look for the moment at which the run goes wrong. That moment is rarely a
//! message. It is usually a conclusion that a node draws from one.

use super::SimulatedCore;
use super::properties::log_model::Log;
use super::script::InFlightMessage;
use super::simulation::Simulation;
use kvraft_replica::PeerMessage;
use kvraft_types::NodeId;

/// Number of log entries shown on one line.
const MAX_ENTRIES: usize = 12;

/// Start of a line that shows a log, indented below the event it belongs to.
const LOG_PREFIX: &str = "               log of ";

impl<C: SimulatedCore> Simulation<C> {
    /// Returns true if a message from `from` to `to` belongs in the trace. Of routine
    /// acknowledgements, only those that acknowledge more than the one before do.
    pub fn should_trace(&mut self, from: NodeId, to: NodeId, message: &InFlightMessage<C>) -> bool {
        let PeerMessage::Consensus(message) = message else { return false };
        match C::acknowledged(message) {
            Some(said) => self.told.insert((from, to), said).is_none_or(|before| said > before),
            None => C::is_notable(message) && !self.is_broadcast(from, message),
        }
    }

    fn is_broadcast(&self, from: NodeId, message: &C::Message) -> bool {
        C::is_broadcast(message) && !self.properties.liars.contains(&from)
    }

    /// Traces a message to all nodes when it is first sent.
    pub(crate) fn trace_broadcast(&mut self, from: NodeId, message: &C::Message) {
        if self.story.is_wanted() && self.is_broadcast(from, message) {
            let line = format!("{from} → all: {}", C::describe(message));
            if self.broadcasts.insert(line.clone()) {
                self.story.record(self.now, || line);
            }
        }
    }

    /// Traces an advance of a leader's commit index, with the nodes that have the entry on disk.
    pub fn trace_commit(&mut self, node_index: usize) {
        let node = &self.nodes[node_index];
        let Some(core) = node.core().filter(|_| self.story.is_wanted() && node.leads) else {
            return;
        };
        let (id, status) = (node.id, core.status());
        let at = status.commit_index;
        if self.commits.insert(id, at).is_none_or(|before| before >= at) {
            return;
        }
        let own = self.properties.mirror(id).map(|mirror| &mirror.held);
        let (Some(term), chain) = (own.and_then(|log| log.term(at)), own.and_then(|l| l.chain(at)))
        else {
            return;
        };
        let has = |other: &&NodeId| {
            let durable = self.properties.mirror(**other).map(|mirror| &mirror.durable);
            durable.is_some_and(|log| log.chain(at) == chain || log.is_covered(at))
        };
        let voters = &status.configuration.voters;
        let on: Vec<_> = voters.iter().filter(has).map(NodeId::to_string).collect();
        let old = match term == status.term {
            true => "",
            false => ", an entry of an EARLIER term than its own",
        };
        self.story.record(self.now, || {
            format!("{id} commits {at}/{term}: it is on the disks of {}{old}", on.join(", "))
        });
    }

    /// Traces the logs of all nodes, as `index/term` of their last entries.
    pub fn trace_logs(&mut self) {
        if !self.story.is_wanted() || self.story.ends_with(LOG_PREFIX) {
            return;
        }
        for node_index in 0..self.nodes.len() {
            let node = &self.nodes[node_index];
            let Some(mirror) = self.properties.mirror(node.id).filter(|_| node.born) else {
                continue;
            };
            let (log, down) = match node.is_up() {
                true => (&mirror.held, ""),
                false => (&mirror.durable, "  (down)"),
            };
            self.story.add(format!("{LOG_PREFIX}{}: {}{down}", node.id, entries(log)));
        }
    }
}

fn entries(log: &Log) -> String {
    let last = log.tail().index;
    let mut shown = Vec::new();
    let mut index = last;
    while let Some(term) = log.term(index).filter(|_| shown.len() < MAX_ENTRIES && index.0 > 0) {
        shown.push(format!("{index}/{term}"));
        index = index.previous();
    }
    let more = if log.term(index).is_some() && index.0 > 0 { "… " } else { "" };
    shown.reverse();
    format!("{more}{}", shown.join(" "))
}
