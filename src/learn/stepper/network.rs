//! Simulated network. Messages can be delivered, duplicated, held back, lost and reordered.

use std::collections::BTreeSet;

use kvraft_types::NodeId;

#[derive(Clone)]
pub struct Envelope<M> {
    /// Consecutive number among all messages of the group.
    pub number: u64,
    pub from: NodeId,
    pub to: NodeId,
    pub message: M,
}

/// Some of the messages in flight; by default, all.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Selection {
    /// Sender and receiver.
    pub link: Option<(NodeId, NodeId)>,
    /// Position of a single message, where 1 is the oldest.
    pub nth: Option<usize>,
}

#[derive(Clone)]
pub struct Network<M> {
    pub in_flight: Vec<Envelope<M>>,
    /// Messages that the network holds back.
    pub held: Vec<Envelope<M>>,
    /// Sets of nodes that can communicate with each other; empty if all can.
    pub partition: Vec<BTreeSet<NodeId>>,
    /// Links that are cut in one direction.
    pub cuts: BTreeSet<(NodeId, NodeId)>,
    /// Messages since the last frame, including those that a cut link has lost.
    pub(crate) sent: Vec<Envelope<M>>,
    last_number: u64,
}

impl<M: Clone> Network<M> {
    pub(crate) fn new() -> Network<M> {
        let (in_flight, held, partition, cuts, sent) = Default::default();
        Network { in_flight, held, partition, cuts, sent, last_number: 0 }
    }

    pub(crate) fn post(&mut self, from: NodeId, to: NodeId, message: M) {
        let envelope = self.register(from, to, message);
        if !self.is_cut(from, to) {
            self.in_flight.push(envelope);
        }
    }

    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        let separates = |side: &BTreeSet<NodeId>| side.contains(&from) != side.contains(&to);
        self.partition.iter().any(separates) || self.cuts.contains(&(from, to))
    }

    /// Numbers a new message, and notes it for the next frame.
    pub(crate) fn register(&mut self, from: NodeId, to: NodeId, message: M) -> Envelope<M> {
        self.last_number += 1;
        let envelope = Envelope { number: self.last_number, from, to, message };
        self.sent.push(envelope.clone());
        envelope
    }

    /// Returns the positions of the selected messages.
    pub(crate) fn find(&self, Selection { link, nth }: Selection) -> Vec<usize> {
        let all = self.in_flight.iter().enumerate();
        let on_link = all.filter(|(_, it)| link.is_none_or(|link| link == (it.from, it.to)));
        let chosen = on_link.zip(1..).filter(|(_, place)| nth.is_none_or(|nth| nth == *place));
        chosen.map(|((position, _), _)| position).collect()
    }

    /// Removes the selected messages, and returns them in their order.
    pub fn take(&mut self, selection: Selection) -> Vec<Envelope<M>> {
        let positions = self.find(selection).into_iter().enumerate();
        positions.map(|(removed, position)| self.in_flight.remove(position - removed)).collect()
    }

    pub fn duplicate(&mut self, selection: Selection) {
        for position in self.find(selection) {
            let Envelope { from, to, message, .. } = self.in_flight[position].clone();
            let copy = self.register(from, to, message);
            self.in_flight.push(copy);
        }
    }

    pub fn heal(&mut self) {
        self.partition.clear();
        self.cuts.clear();
    }
}
