//! Requests that go through the log: commands, and the nonces of some [reads](crate::reads).
//!
//! # Problem
//! There is no leader to send a request to, and a lying proposer may leave it out.
//!
//! # Rule
//! Any node accepts a request, and forwards it to all others. Each node keeps it until it is
//! committed, so the next honest proposer includes it. A proposer takes requests from each source
//! in turn, and each source has its own limit, so a liar's flood displaces nobody else's requests.
//!
//! While an earlier request of the node is waiting, the group is at work anyway. The forward then
//! travels with the node's next vote, commit or heartbeat, which saves a transmission to each peer.
//!
//! A request is identified by its digest, because the block that contains it may be skipped and
//! another proposer may include it at another index. The node reports the index
//! ([`Effect::Accepted`]) only when it is committed.
//!
//! Unlike with Raft, commands may be reordered, equal commands in flight become one, and a liar can
//! commit a command again. So the state machine must recognize repeats, as it does with sessions.
//!
//! # Scripts
//! `a_forward_travels_with_the_next_vote`, `a_notarized_block_can_be_abandoned`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kvraft_core_api::{Effect, Entry, Proposal, Refusal};
use kvraft_types::{Instant, LogIndex, NodeId, RequestId};
use serde::{Deserialize, Serialize};

use crate::proposal::MAX_BLOCK_BYTES;
use crate::{Block, Digest, Message, Simplex};

/// Number of committed requests that are remembered, so that a late forward is not committed again.
const REMEMBERED: usize = 8192;

/// Maximum size of the requests of one source that a heartbeat repeats, unless one is larger.
const REPEAT_BYTES: usize = 64 << 10;

/// Limit of the delay between two repeats of a request, in timeouts.
const MAX_REPEAT_DELAY: u32 = 16;

/// Rate that the timeout of a view first assumes for the links. Each failed view halves it.
const BYTES_PER_SECOND: usize = 1 << 20;

/// Factor by which a link may be slower than that before a repeat follows its first copy.
const REPEAT_MARGIN: u32 = 16;

/// Returns the time that a request of this size needs at the assumed rate, in whole milliseconds.
pub(crate) fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis((bytes * 1000 / BYTES_PER_SECOND) as u64)
}

/// Something that a client wants ordered.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Request {
    /// Command for the state machine.
    Command(Bytes),
    /// Nonce of a round of reads.
    Read(Digest),
}

impl Request {
    pub(crate) fn command_id(command: &[u8]) -> Digest {
        Digest::of("command", [command])
    }

    pub(crate) fn read_id(nonce: &Digest) -> Digest {
        Digest::of("read", [&nonce.0[..]])
    }

    pub(crate) fn command(&self) -> Option<&Bytes> {
        if let Request::Command(command) = self { Some(command) } else { None }
    }

    /// Returns the size that counts towards limits.
    pub fn size(&self) -> usize {
        Entry::OVERHEAD + self.command().map_or(0, Bytes::len)
    }
}

/// Requests that are not committed yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Pool {
    waiting: BTreeMap<Digest, Waiting>,
    /// Digest of each waiting command. A command arrives from its client, from every peer and in a
    /// block, and comparing it is much faster than hashing it.
    command_ids: BTreeMap<Bytes, Digest>,
    /// Waiting requests by the node from which they first came.
    sources: BTreeMap<NodeId, Source>,
    /// Commands of local clients that wait for their forward. Each has a ticket, which limits them.
    unsent: Vec<Digest>,
    /// Number of requests added since the start.
    added: u64,
    /// Number of waiting tickets of local clients.
    tickets: usize,
    /// Index of each recently committed request, and the requests in the order of their commits.
    committed: BTreeMap<Digest, LogIndex>,
    commit_order: VecDeque<Digest>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Source {
    /// Requests by their number of arrival.
    queue: BTreeMap<u64, Digest>,
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Waiting {
    request: Request,
    /// Source and number of arrival.
    place: (NodeId, u64),
    /// Local clients that wait for the request.
    tickets: Vec<RequestId>,
    /// Time of its arrival or of its last repeat, and the number of timeouts until the next.
    sent: Instant,
    delay: u32,
}

impl Pool {
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns true if the command waits here or was committed recently. It has then been checked.
    pub fn knows(&self, command: &[u8]) -> bool {
        self.command_ids.contains_key(command)
            || self.committed.contains_key(&Request::command_id(command))
    }

    fn id_of(&self, request: &Request) -> Digest {
        match request {
            Request::Command(command) => {
                let known = self.command_ids.get(command).copied();
                known.unwrap_or_else(|| Request::command_id(command))
            }
            Request::Read(nonce) => Request::read_id(nonce),
        }
    }

    pub fn bytes_from(&self, source: NodeId) -> usize {
        self.sources.get(&source).map_or(0, |source| source.bytes)
    }

    /// Returns the size of the largest request that may come first in the next block. Unlike the
    /// others, that one stays in a block that has been made smaller.
    pub fn largest_next(&self) -> usize {
        let oldest = self.sources.values().filter_map(|source| source.queue.values().next());
        oldest.map(|id| self.waiting[id].request.size()).max().unwrap_or_default()
    }

    fn add(&mut self, now: Instant, source: NodeId, id: Digest, request: Request) -> &mut Waiting {
        self.waiting.entry(id).or_insert_with(|| {
            self.added += 1;
            self.command_ids.extend(request.command().map(|command| (command.clone(), id)));
            let of_source = self.sources.entry(source).or_default();
            of_source.queue.insert(self.added, id);
            of_source.bytes += request.size();
            Waiting { request, place: (source, self.added), tickets: vec![], sent: now, delay: 1 }
        })
    }

    fn commit(&mut self, id: Digest, index: LogIndex) -> Option<Waiting> {
        if self.committed.insert(id, index).is_none() {
            self.commit_order.push_back(id);
        }
        if self.commit_order.len() > REMEMBERED {
            self.commit_order.pop_front().map(|oldest| self.committed.remove(&oldest));
        }
        let waiting = self.waiting.remove(&id)?;
        if let Request::Command(command) = &waiting.request {
            self.command_ids.remove(command);
        }
        let source = self.sources.get_mut(&waiting.place.0).expect("a request has a source");
        source.queue.remove(&waiting.place.1);
        source.bytes -= waiting.request.size();
        self.tickets -= waiting.tickets.len();
        Some(waiting)
    }

    /// Returns requests of up to `limit` bytes, or a single larger one, that are not `included`
    /// yet. The sources take turns, beginning with the one that has waited longest.
    pub fn choose(&self, included: &BTreeSet<Digest>, limit: usize) -> Vec<Request> {
        let queues = self
            .sources
            .values()
            .map(|source| source.queue.iter().filter(|(_, id)| !included.contains(id)).peekable());
        let mut queues: VecDeque<_> = queues.collect();
        let oldest = queues.iter_mut().enumerate().filter_map(|(at, it)| Some((*it.peek()?.0, at)));
        let first = oldest.min().map_or(0, |(_, at)| at);
        queues.rotate_left(first);
        let (mut chosen, mut bytes) = (Vec::new(), 0);
        while let Some(mut queue) = queues.pop_front() {
            let Some((_, id)) = queue.next() else { continue };
            let request = &self.waiting[id].request;
            if chosen.is_empty() || bytes + request.size() <= limit {
                bytes += request.size();
                chosen.push(request.clone());
                queues.push_back(queue);
            }
        }
        chosen
    }

    /// Returns the oldest requests of each source that have waited too long.
    fn overdue(&mut self, now: Instant, timeout: Duration) -> Vec<Request> {
        let mut overdue = Vec::new();
        for source in self.sources.values() {
            let mut bytes = 0;
            for id in source.queue.values() {
                let waiting = self.waiting.get_mut(id).expect("a queued request is waiting");
                // A needless copy of a large request would hold up the block that contains it.
                let transfer = transfer_time(waiting.request.size()) * REPEAT_MARGIN;
                if now >= waiting.sent + (timeout + transfer) * waiting.delay {
                    (waiting.sent, waiting.delay) =
                        (now, (2 * waiting.delay).min(MAX_REPEAT_DELAY));
                    overdue.push(waiting.request.clone());
                }
                bytes += waiting.request.size();
                if bytes >= REPEAT_BYTES {
                    break;
                }
            }
        }
        overdue
    }
}

impl Simplex {
    pub(crate) fn submit_commands(&mut self, now: Instant, proposals: Vec<Proposal>) {
        let own = self.id();
        let is_first = self.pool.bytes_from(own) == 0;
        for Proposal { ticket, command } in proposals {
            let request = Request::Command(command);
            if request.size() > MAX_BLOCK_BYTES {
                self.refuse_invalid(ticket, "the command is larger than a block");
            } else if let Some(waiting) = self.submit(now, ticket, request.clone()) {
                // A client may ask all nodes, and one forward is enough. If that peer has told only
                // this node, the repeat after a timeout reaches the others.
                let is_forwarded = waiting.place.0 != own && waiting.tickets.len() == 1;
                if !is_forwarded {
                    self.pool.unsent.push(self.pool.id_of(&request));
                }
            }
        }
        if is_first {
            self.forward_unsent();
        }
    }

    /// Forwards the commands that were held back, except those that are committed by now.
    pub(crate) fn forward_unsent(&mut self) {
        let unsent = std::mem::take(&mut self.pool.unsent);
        let waiting = unsent.iter().filter_map(|id| self.pool.waiting.get(id));
        self.forward(waiting.map(|it| it.request.clone()).collect());
    }

    /// Adds the nonce of a round of reads. There is only one at a time, so it needs no room.
    pub(crate) fn submit_nonce(&mut self, now: Instant, nonce: Digest) {
        self.pool.add(now, self.config.id, Request::read_id(&nonce), Request::Read(nonce));
        self.forward(vec![Request::Read(nonce)]);
    }

    /// Adds the request of a local client. Returns `None` if it is refused.
    fn submit(&mut self, now: Instant, ticket: RequestId, request: Request) -> Option<&Waiting> {
        // A retry adds only a ticket, so the tickets need their own limit.
        let has_room = self.has_room(self.id(), &request)
            && self.pool.tickets < self.config.max_uncommitted_bytes / Entry::OVERHEAD;
        if !has_room {
            self.effect(Effect::Refuse { ticket, why: Refusal::Busy });
            return None;
        }
        self.pool.tickets += 1;
        let waiting = self.pool.add(now, self.config.id, self.pool.id_of(&request), request);
        waiting.tickets.push(ticket);
        Some(waiting)
    }

    fn has_room(&self, source: NodeId, request: &Request) -> bool {
        let bytes = self.pool.bytes_from(source);
        bytes == 0 || bytes + request.size() <= self.config.max_uncommitted_bytes
    }

    fn forward(&mut self, mut requests: Vec<Request>) {
        while !requests.is_empty() {
            let mut bytes = 0;
            let fitting = requests.iter().take_while(|request| {
                bytes += request.size();
                bytes <= self.config.max_message_bytes
            });
            let rest = requests.split_off(fitting.count().max(1));
            self.broadcast(&Message::Requests { committed: self.chain.committed_index, requests });
            requests = rest;
        }
    }

    pub(crate) fn receive_requests(
        &mut self,
        now: Instant,
        from: NodeId,
        committed: LogIndex,
        requests: Vec<Request>,
    ) {
        for request in requests {
            let id = self.pool.id_of(&request);
            // The sender finds such a request in the log when it gets there. One that it has passed
            // is a client's retry, which waits for a new commit.
            let is_answered = self.pool.committed.get(&id).is_some_and(|index| *index > committed);
            if !is_answered && self.has_room(from, &request) {
                self.pool.add(now, from, id, request);
            }
        }
    }

    /// Forwards old requests again, including those of other nodes. Their source may have crashed,
    /// or told only this node, and the other nodes stay idle until they know a request too.
    pub(crate) fn repeat_requests(&mut self, now: Instant) {
        self.forward_unsent();
        let overdue = self.pool.overdue(now, self.config.election_timeout.start);
        self.forward(overdue);
    }

    /// Removes the requests of a committed block, and answers the local clients that wait for them.
    pub(crate) fn answer_requests(&mut self, block: &Block) {
        for (id, index) in block.requests() {
            let Some(Waiting { tickets, .. }) = self.pool.commit(id, index) else { continue };
            for ticket in tickets {
                self.effect(Effect::Accepted { ticket, index, term: block.view() });
            }
        }
    }
}
