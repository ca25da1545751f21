//! The clients of a run, and the verdicts that follow from what they have seen.
//!
//! Each request comes from a new client, unless it is a retry. A write is *seen* once its client
//! has the answer, or once a read has returned its value. A read is stale only if it misses a write
//! that was seen before it began, and a write is lost only if it was seen.

use std::collections::{BTreeMap, BTreeSet};

use kvraft_types::{LogIndex, NodeId, RequestId, Term};

use crate::stepper::frame::ClientView;
use crate::stepper::machine::{Machine, Values, Write};

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Write(String),
    /// Has the number of writes that had been seen when it began.
    Read {
        seen_before: usize,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Progress {
    /// The core has the request.
    Sent(RequestId),
    /// The answer is due when the node has applied this entry. A write also has the entry's term.
    Ordered {
        index: LogIndex,
        term: Option<Term>,
    },
    Written,
    Read(Values),
    /// The request has had no effect.
    Failed,
    /// The node has crashed, so the client cannot know whether a write has had an effect.
    NoAnswer,
}

#[derive(Clone, Debug)]
pub struct Client {
    pub node: NodeId,
    pub request: Request,
    pub progress: Progress,
}

impl Client {
    pub fn is_waiting(&self) -> bool {
        matches!(self.progress, Progress::Sent(_) | Progress::Ordered { .. })
    }
}

#[derive(Clone, Default)]
pub struct Clients {
    all: Vec<Client>,
    /// Clients that have changed since the last frame.
    changed: BTreeSet<usize>,
    /// Client of each write request, including those that it has retried since.
    tickets: BTreeMap<RequestId, usize>,
    /// Client of each write in a log. A real entry carries it, as the number of a session.
    senders: BTreeMap<(LogIndex, Term, String), usize>,
    /// Writes in the order in which clients have seen them.
    seen: Vec<Write>,
    /// First write that took effect at each index, on any node.
    history: BTreeMap<LogIndex, Write>,
}

/// Returns `A` to `Z`, and then `A2` and so on. Numbers are taken by the nodes.
pub fn name(client: usize) -> String {
    let letter = char::from(b'A' + (client % 26) as u8);
    match client / 26 {
        0 => letter.to_string(),
        round => format!("{letter}{}", round + 1),
    }
}

impl Clients {
    pub fn get(&self, client: usize) -> &Client {
        &self.all[client]
    }

    /// Returns the client with this name, or else the latest one, if it is a writer.
    pub fn writer(&self, wanted: Option<&str>) -> Option<(usize, String)> {
        self.all.iter().enumerate().rev().find_map(|(number, client)| match &client.request {
            Request::Write(text)
                if wanted.is_none_or(|it| name(number).eq_ignore_ascii_case(it)) =>
            {
                Some((number, text.clone()))
            }
            _ => None,
        })
    }

    /// Returns the latest client that has sent this write.
    pub fn author_of(&self, write: &str) -> Option<usize> {
        self.all.iter().rposition(|it| matches!(&it.request, Request::Write(text) if text == write))
    }

    pub fn new_read(&self) -> Request {
        Request::Read { seen_before: self.seen.len() }
    }

    /// Adds a client, and returns its number.
    pub fn add(&mut self, node: NodeId, request: Request, ticket: RequestId) -> usize {
        self.all.push(Client { node, request, progress: Progress::Sent(ticket) });
        self.send(self.all.len() - 1, node, ticket);
        self.all.len() - 1
    }

    /// Lets a client send its request. It no longer waits for an earlier attempt.
    pub fn send(&mut self, client: usize, node: NodeId, ticket: RequestId) {
        self.all[client].node = node;
        self.tickets.insert(ticket, client);
        self.set(client, Progress::Sent(ticket));
    }

    pub fn set(&mut self, client: usize, progress: Progress) {
        self.all[client].progress = progress;
        self.changed.insert(client);
    }

    /// Returns the client that still waits for the core's answer to `ticket`.
    pub fn waiting_for(&self, ticket: RequestId) -> Option<usize> {
        let client = *self.tickets.get(&ticket)?;
        (self.all[client].progress == Progress::Sent(ticket)).then_some(client)
    }

    pub fn waiting_at(&self, node: NodeId) -> Vec<usize> {
        let waits =
            |client: &usize| self.all[*client].node == node && self.all[*client].is_waiting();
        (0..self.all.len()).filter(waits).collect()
    }

    /// Notes that the write with this ticket has become an entry.
    pub fn accepted(&mut self, ticket: RequestId, index: LogIndex, term: Term) {
        if let Some(&client) = self.tickets.get(&ticket)
            && let Request::Write(text) = &self.all[client].request
        {
            self.senders.insert((index, term, text.clone()), client);
        }
        if let Some(client) = self.waiting_for(ticket) {
            self.set(client, Progress::Ordered { index, term: Some(term) });
        }
    }

    pub fn sender_of(&self, write: &Write) -> Option<usize> {
        self.senders.get(&(write.index, write.term, write.text.clone())).copied()
    }

    pub fn took_effect(&mut self, write: &Write) {
        self.history.entry(write.index).or_insert_with(|| write.clone());
    }

    pub fn see(&mut self, write: &Write) {
        if !self.seen.contains(write) {
            self.seen.push(write.clone());
        }
    }

    /// Returns the write at this index that a client has seen.
    pub fn seen_at(&self, index: LogIndex) -> Option<&Write> {
        self.seen.iter().find(|write| write.index == index)
    }

    /// Answers a read from `machine`. Returns the write that it misses, if it is stale.
    pub fn read(&mut self, client: usize, machine: &Machine) -> Option<Write> {
        let Request::Read { seen_before } = self.all[client].request else { return None };
        let values = machine.values();
        let seen = &self.seen[..seen_before];
        let missed = seen.iter().rfind(|write| machine.writes().all(|own| own != *write)).cloned();
        let earliest = seen.iter().map(|write| write.index).max().unwrap_or_default();
        // A read that misses a write may still be right, if that write has changed no value.
        let missed = missed.filter(|_| !self.has_had(&values, earliest));

        let mut keys = BTreeSet::new();
        machine.writes().rev().filter(|write| keys.insert(write.key())).for_each(|it| self.see(it));
        self.set(client, Progress::Read(values));
        missed
    }

    /// Returns true if the store has had these values at entry `earliest` or later.
    fn has_had(&self, wanted: &Values, earliest: LogIndex) -> bool {
        let mut values = Values::default();
        self.history.values().any(|write| {
            values.apply(write);
            write.index >= earliest && values == *wanted
        })
    }

    /// Returns the clients that have changed since the last call.
    pub fn take_views(&mut self) -> Vec<ClientView> {
        std::mem::take(&mut self.changed).into_iter().map(|client| self.view(client)).collect()
    }

    fn view(&self, number: usize) -> ClientView {
        let Client { node, request, progress } = &self.all[number];
        let (state, answer) = match progress {
            Progress::Sent(_) | Progress::Ordered { .. } => ("waiting", "waits".to_owned()),
            Progress::Written => ("done", "done".to_owned()),
            Progress::Read(values) => ("done", values.describe()),
            Progress::Failed => ("failed", "failed".to_owned()),
            Progress::NoAnswer => ("unknown", "no answer".to_owned()),
        };
        let write = match request {
            Request::Write(text) => Some(text.clone()),
            Request::Read { .. } => None,
        };
        ClientView { name: name(number), node: *node, write, state, answer }
    }
}
