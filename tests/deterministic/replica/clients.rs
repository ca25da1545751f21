//! Clients that write in sessions, retry every write with an uncertain result, and remember the
//! answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_kv::{
    Answer, Command, Operation, OperationResult, Outcome, Query, SessionId, SessionStamp,
};
use kvraft_types::{LogIndex, NodeId, Random, RequestId, Revision};

pub const TIMEOUT: Duration = Duration::from_millis(400);

/// Client that counts in a key of its own, with one write at a time.
struct Client {
    session: SessionId,
    key: Bytes,
    sequence: u64,
    /// Command of the write in flight, or of one that must be retried.
    write: Option<Bytes>,
    /// Request whose answer the client awaits.
    waiting: Option<RequestId>,
    /// Newest revision that was acknowledged or read. Later reads must not be older.
    seen: Revision,
}

/// Request in flight.
enum UnderWay {
    Write {
        client: usize,
    },
    /// Linearizable read, with the number of acknowledged writes and the revision when it began.
    Read {
        client: usize,
        count: u64,
        seen: Revision,
    },
}

pub struct Clients {
    clients: Vec<Client>,
    under_way: BTreeMap<RequestId, UnderWay>,
    last: u64,
}

impl Clients {
    pub fn new(count: u64) -> Clients {
        let client = |i: u64| Client {
            session: SessionId(1000 + i as u128),
            key: Bytes::from(format!("counter-{i}")),
            sequence: 0,
            write: None,
            waiting: None,
            seen: Revision(0),
        };
        Clients { clients: (0..count).map(client).collect(), under_way: BTreeMap::new(), last: 0 }
    }

    /// Returns the number of acknowledged writes of all clients.
    pub fn acknowledged(&self) -> u64 {
        self.clients.iter().map(Client::acknowledged).sum()
    }

    /// Lets a random client read, or write if it can. Returns its request.
    pub fn ask(&mut self, random: &mut Random) -> Option<(RequestId, Request)> {
        let place = random.below(self.clients.len() as u64) as usize;
        self.last += 1;
        let ticket = RequestId(self.last);
        let client = &mut self.clients[place];
        if random.chance(0.3) {
            let query = Query::Get { key: client.key.clone() }.encode();
            let (count, seen) = (client.acknowledged(), client.seen);
            self.under_way.insert(ticket, UnderWay::Read { client: place, count, seen });
            return Some((ticket, Request::Read { query, consistency: Consistency::Linearizable }));
        }
        if client.waiting.is_some() {
            return None;
        }
        let command = match &client.write {
            Some(command) => command.clone(),
            None => client.next_write(),
        };
        client.waiting = Some(ticket);
        self.under_way.insert(ticket, UnderWay::Write { client: place });
        Some((ticket, Request::Write { command }))
    }

    /// Handles an answer. An error names the guarantee that the answer breaks.
    pub fn answered(&mut self, ticket: RequestId, response: Response) -> Result<(), String> {
        match self.under_way.remove(&ticket) {
            Some(UnderWay::Write { client }) => self.clients[client].written(response),
            Some(UnderWay::Read { client, count, seen }) => {
                self.clients[client].has_read(response, count, seen)
            }
            None => Err(format!("ticket {ticket} is answered twice, or was never asked")),
        }
    }

    /// Gives up requests whose node has crashed and will not answer.
    pub fn lost(&mut self, tickets: BTreeSet<RequestId>) {
        for ticket in tickets {
            if let Some(UnderWay::Write { client }) = self.under_way.remove(&ticket) {
                self.clients[client].waiting = None;
            }
        }
    }

    pub fn keys(&self) -> Vec<Bytes> {
        self.clients.iter().map(|client| client.key.clone()).collect()
    }

    /// Checks that the version of `key` equals the number of writes that took effect, each counted
    /// once.
    pub fn check(&self, node: NodeId, key: &[u8], answer: &Answer) -> Result<(), String> {
        for client in self.clients.iter().filter(|client| client.key == key) {
            let version = answer.items.first().map_or(0, |item| item.version);
            let acknowledged = client.acknowledged();
            let maybe = acknowledged + u64::from(client.write.is_some());
            if version < acknowledged || version > maybe {
                return Err(format!(
                    "node {node}: {:?} was written {version} times; {acknowledged} to {maybe} \
                     writes were acknowledged or under way",
                    client.key
                ));
            }
        }
        Ok(())
    }
}

impl Client {
    fn acknowledged(&self) -> u64 {
        self.sequence - u64::from(self.write.is_some())
    }

    fn next_write(&mut self) -> Bytes {
        self.sequence += 1;
        let stamp = SessionStamp {
            id: self.session,
            sequence: self.sequence,
            acknowledged: self.sequence - 1,
            opened_at: LogIndex(0),
        };
        let value = Bytes::from(self.sequence.to_string());
        let operation = Operation::Put { key: self.key.clone(), value };
        let command = Command { session: Some(stamp), operation }.encode();
        self.write = Some(command.clone());
        command
    }

    fn written(&mut self, response: Response) -> Result<(), String> {
        self.waiting = None;
        match response {
            Response::Written(outcome) => {
                let outcome = Outcome::decode(&outcome).map_err(|error| error.to_string())?;
                if !matches!(outcome.effect, OperationResult::Put { .. }) {
                    return Err(format!("a put was answered by {:?}", outcome.effect));
                }
                self.write = None;
                self.seen = self.seen.max(outcome.revision);
                Ok(())
            }
            // The client retries the same command.
            Response::Unknown(_) => Ok(()),
            Response::Refused { why: RefusalReason::Invalid, message } => Err(message),
            Response::Refused { .. } => Ok(()),
            Response::Answer(_) | Response::Member(_) => {
                Err("a write was answered like something else".into())
            }
        }
    }

    fn has_read(&mut self, response: Response, count: u64, seen: Revision) -> Result<(), String> {
        let Response::Answer(answer) = response else { return Ok(()) };
        let answer = Answer::decode(&answer).map_err(|error| error.to_string())?;
        let version = answer.items.first().map_or(0, |item| item.version);
        if version < count || answer.revision < seen {
            return Err(format!(
                "a stale read: {:?} was acknowledged {count} times up to revision {seen}, and the \
                 read saw {version} at revision {}",
                self.key, answer.revision
            ));
        }
        self.seen = self.seen.max(answer.revision);
        Ok(())
    }
}

/// Returns a write without a session.
pub fn put(value: &[u8]) -> Request {
    let key = Bytes::from_static(b"key");
    let operation = Operation::Put { key, value: Bytes::copy_from_slice(value) };
    Request::Write { command: Command { session: None, operation }.encode() }
}

/// Returns a linearizable read of the key that [`put`] writes.
pub fn get() -> Request {
    let query = Query::Get { key: Bytes::from_static(b"key") }.encode();
    Request::Read { query, consistency: Consistency::Linearizable }
}
