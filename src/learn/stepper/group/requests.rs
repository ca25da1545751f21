//! Requests of clients: from their arrival, through a node's state machine, to their answer.

use bytes::Bytes;
use kvraft_core_api::{Entry, FaultModel, Input, Payload, Proposal};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{LogIndex, NodeId, RequestId};

use super::Group;
use crate::stepper::clients::{Progress, Request, name};
use crate::stepper::entry_text::content;
use crate::stepper::frame::Sentence;
use crate::stepper::machine::{Applied, Write};
use crate::stepper::properties::Property;
use crate::stepper::signed_write;
use crate::stepper::stepped_core::SteppedCore;

impl<C: SteppedCore> Group<C> {
    pub fn propose(&mut self, id: NodeId, write: &str) {
        let ticket = self.next_request();
        let client = self.clients.add(id, Request::Write(write.to_owned()), ticket);
        let text = format!("Client {} asks node {id} to write “{write}”.", name(client));
        self.say(Sentence::detail(None, text));
        self.submit(id, ticket, Self::command(write, client));
    }

    /// Lets a client send its write again: the one with this name, or else the latest writer.
    pub(crate) fn retry(&mut self, id: NodeId, wanted: Option<&str>) -> Result<(), String> {
        let (client, write) = self.clients.writer(wanted).ok_or(match wanted {
            Some(_) => "no client of this name has sent a write",
            None => "no client has sent a write; `propose` one first",
        })?;
        if self.clients.get(client).progress == Progress::Written {
            let text = format!("Client {} has its answer, and does not retry.", name(client));
            self.say(Sentence::detail(None, text));
            return Ok(());
        }
        let ticket = self.next_request();
        self.clients.send(client, id, ticket);
        let text = format!("Client {} sends “{write}” again, to node {id}.", name(client));
        self.say(Sentence::notable(None, text));
        self.submit(id, ticket, Self::command(&write, client));
        Ok(())
    }

    /// Returns a client's write as the nodes get it.
    fn command(write: &str, client: usize) -> Bytes {
        match C::FAULT_MODEL {
            FaultModel::Crash => Bytes::from(write.to_owned()),
            FaultModel::Byzantine => signed_write::sign(write, client),
        }
    }

    /// Returns the command of the latest client that has sent this write.
    pub(crate) fn genuine_command(&self, write: &str) -> Option<Bytes> {
        self.clients.author_of(write).map(|client| Self::command(write, client))
    }

    fn submit(&mut self, id: NodeId, ticket: RequestId, command: Bytes) {
        self.request(id, Input::Propose(vec![Proposal { ticket, command }]));
    }

    pub fn read(&mut self, id: NodeId) {
        let ticket = self.next_request();
        self.checks.begin_read(ticket);
        let client = self.clients.add(id, self.clients.new_read(), ticket);
        self.say(Sentence::detail(None, format!("Client {} reads from node {id}.", name(client))));
        self.request(id, Input::Read { ticket });
    }

    fn request(&mut self, id: NodeId, input: Input<C>) {
        self.input(id, input);
        if self.core(id).is_none() {
            self.abandon_clients(id);
        }
    }

    /// Ends the wait of the clients of a node that is down.
    pub(super) fn abandon_clients(&mut self, id: NodeId) {
        for client in self.clients.waiting_at(id) {
            self.clients.set(client, Progress::NoAnswer);
            self.say(Sentence::notable(None, format!("Client {} gets no answer.", name(client))));
        }
    }

    pub(super) fn refuse_client(&mut self, ticket: RequestId) {
        if let Some(client) = self.clients.waiting_for(ticket) {
            self.clients.set(client, Progress::Failed);
        }
    }

    /// Notes that a read may be answered once its node has applied entry `index`.
    pub(super) fn order_read(&mut self, ticket: RequestId, index: LogIndex) {
        if let Some(client) = self.clients.waiting_for(ticket) {
            self.clients.set(client, Progress::Ordered { index, term: None });
        }
    }

    /// Applies a committed entry to the state machine of a node.
    pub(super) fn apply_entry(&mut self, id: NodeId, entry: &Entry) {
        let Entry { index, term, .. } = *entry;
        let is_write = matches!(entry.payload, Payload::Command(_))
            && !self.old_entries.contains(&(index, term));
        let write = Write { index, term, text: content(entry) };
        if let Some(lost) = self.clients.seen_at(index).filter(|seen| **seen != write) {
            let text = format!(
                "a client has seen “{}” succeed, but node {id} applies “{}” in its place",
                lost.text, write.text
            );
            self.checks.report(Property::DurableWrites, text);
        }
        self.node(id).machine.applied_index = index;
        if !is_write {
            return;
        }
        let signer = match &entry.payload {
            Payload::Command(command) => signed_write::open(command).1,
            _ => None,
        };
        let client = signer.or_else(|| self.clients.sender_of(&write));
        let earlier = client.and_then(|client| self.nodes[&id].machine.write_of(client));
        let repeated = client.map(name).zip(earlier.map(|it| it.index));
        let is_skipped = repeated.is_some() && !self.setup.bugs.is(Bug::NoSessions);
        match repeated {
            Some((client, first)) if is_skipped => {
                let why = format!("the session of client {client} shows that entry {first} was");
                let text = format!("Node {id} skips entry {index}: {why} the same request.");
                self.say(Sentence::notable("sessions", text));
            }
            Some((client, first)) => {
                let text = format!(
                    "node {id} applies the write of client {client} twice, as entries {first} and \
                     {index}"
                );
                self.checks.report(Property::AtMostOnce, text);
            }
            None => {}
        }
        if !is_skipped {
            self.clients.took_effect(&write);
        }
        self.node(id).machine.history.push(Applied { write, client, is_skipped });
    }

    /// Answers the clients of a node whose entries it has applied.
    pub(super) fn answer_clients(&mut self, id: NodeId) {
        for client in self.clients.waiting_at(id) {
            let machine = &self.nodes[&id].machine;
            let Progress::Ordered { index, term } = self.clients.get(client).progress else {
                continue;
            };
            if index > machine.applied_index {
                continue;
            }
            let answer = if let Some(term) = term {
                let mut history = machine.history.iter();
                match history.find(|it| (it.write.index, it.write.term) == (index, term)) {
                    Some(own) => {
                        self.clients.see(machine.write_of(client).unwrap_or(&own.write));
                        self.clients.set(client, Progress::Written);
                        format!("that “{}” is done", own.write.text)
                    }
                    None => {
                        self.clients.set(client, Progress::Failed);
                        format!("that its request has failed: entry {index} is now another one")
                    }
                }
            } else {
                // A real node may have applied no more than this when it answers.
                let machine = &machine.at(index);
                let values = machine.values().describe();
                if let Some(missed) = self.clients.read(client, machine) {
                    let text = format!(
                        "client {} reads {values}, although a client had seen “{}” before",
                        name(client),
                        missed.text
                    );
                    self.checks.report(Property::FreshReads, text);
                }
                format!("what it has read: {values}")
            };
            let text = format!("Node {id} tells client {} {answer}.", name(client));
            self.say(Sentence::notable(None, text));
        }
    }
}
