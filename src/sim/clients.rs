//! Simulated clients. Each client performs one operation at a time through any node, records the
//! response, and retries where that is safe.
//!
//! A client with a session retries a write under the same sequence number until the outcome is
//! known, so the write must take effect exactly once. A client without a session never retries a
//! write whose outcome is unknown, and the history records it as unknown. Values are unique, so a
//! history shows which write a read observed.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::coverage::{Coverage, Seen};
use super::meaning::{Meaning, meaning};
use super::properties::linearizability::{answer_is_fresh, history_is_linearizable};
use super::properties::{Broken, Checked};
use super::schedule::{ClientPlan, Schedule};
use super::story::Story;
use super::words;
use super::world::{Happening, World};
use crate::kv::{
    Command, Expected, Operation, PutRequest, Query, RangeRequest, RequestOp, SessionId,
    SessionStamp, Transaction, after,
};
use crate::replica::{Consistency, Refused, Request, Response};
use crate::types::{Instant, LogIndex, Random, Revision, Ticket};
use crate::verify::linearizable;
use crate::verify::register::{Action, History, Told};

/// All clients and the histories of their operations.
#[derive(Debug)]
pub struct Clients {
    clients: Vec<Client>,
    histories: BTreeMap<u64, History>,
    /// Newest revision returned to any client.
    newest: Revision,
    tickets: u64,
    /// Prevents clients other than probe clients from starting new operations.
    pub closing: bool,
    pub acknowledged: u64,
    /// Number of histories that the checker could not decide within its budget.
    pub undecided: u64,
    /// Call time, response time and whether it was a write, for each completed operation except
    /// stale reads.
    pub answered: Vec<(Instant, Instant, bool)>,
}

#[derive(Debug)]
struct Client {
    plan: ClientPlan,
    /// True for a probe client, which performs one write after the faults end.
    is_prober: bool,
    random: Random,
    /// Index of the node that receives the client's requests.
    node: usize,
    session: Option<SessionId>,
    sequence: u64,
    begun: u64,
    doing: Option<Doing>,
    /// Last value that the client observed for each key.
    saw: BTreeMap<u64, Option<Bytes>>,
}

/// Operation in progress.
#[derive(Debug)]
struct Doing {
    key: u64,
    action: Action,
    request: Request,
    called: Instant,
    /// Newest revision returned to any client before the call.
    seen: Revision,
    /// Request in flight; `None` between two attempts.
    ticket: Option<Ticket>,
    tries: u32,
}

impl Clients {
    /// Creates the clients of a schedule.
    pub fn new(schedule: &Schedule) -> Clients {
        let nodes = schedule.nodes;
        let client = |(place, plan): (usize, &ClientPlan)| {
            let mut random = Random::from_seed(plan.seed);
            Client {
                plan: plan.clone(),
                is_prober: false,
                node: random.below(nodes) as usize,
                session: plan.session.then(|| SessionId(1 + place as u128)),
                sequence: 0,
                begun: 0,
                doing: None,
                saw: BTreeMap::new(),
                random,
            }
        };
        Clients {
            clients: schedule.clients.iter().enumerate().map(client).collect(),
            histories: BTreeMap::new(),
            newest: Revision(0),
            tickets: 0,
            closing: false,
            acknowledged: 0,
            undecided: 0,
            answered: Vec::new(),
        }
    }

    /// Draws the pause before a client's next operation.
    pub fn pause(&mut self, client: usize) -> Duration {
        let Client { plan, random, .. } = &mut self.clients[client];
        random.duration(plan.pause.clone())
    }

    /// Returns true if no operation is in progress.
    pub fn are_idle(&self) -> bool {
        self.clients.iter().all(|client| client.doing.is_none())
    }

    /// Adds a client that performs one write through the given node and retries it until it is
    /// acknowledged. Returns the client's index.
    pub fn add_prober(&mut self, node: usize, keys: u64) -> usize {
        let place = self.clients.len();
        let plan = ClientPlan {
            seed: place as u64,
            session: true,
            pause: Duration::from_millis(5)..Duration::from_millis(10),
            timeout: Duration::from_millis(1000),
            reads: 0.0,
            stale: 0.0,
            operations: 1,
        };
        let random = Random::from_seed(plan.seed ^ keys);
        let session = Some(SessionId(1 + place as u128));
        let saw = BTreeMap::new();
        self.clients.push(Client {
            plan,
            is_prober: true,
            random,
            node,
            session,
            sequence: 0,
            begun: 0,
            doing: None,
            saw,
        });
        place
    }

    /// Returns true if the write of a probe client was acknowledged.
    pub fn is_done(&self, client: usize) -> bool {
        let client = &self.clients[client];
        client.begun > 0 && client.doing.is_none()
    }

    fn ticket(&mut self, client: usize) -> Ticket {
        self.tickets += 1;
        Ticket((self.tickets << 8) | client as u64)
    }

    fn owner(&self, ticket: Ticket) -> Option<usize> {
        let place = (ticket.0 & 0xff) as usize;
        let client = self.clients.get(place)?;
        let waits = client.doing.as_ref().is_some_and(|doing| doing.ticket == Some(ticket));
        waits.then_some(place)
    }

    /// Starts or retries a client's operation. Returns the request id, the node's index and the
    /// request, or `None` if there is nothing to send.
    fn next(
        &mut self,
        place: usize,
        now: Instant,
        keys_and_size: (u64, usize),
    ) -> Option<(Ticket, usize, Request)> {
        let (newest, closing) = (self.newest, self.closing);
        let ticket = self.ticket(place);
        let client = &mut self.clients[place];
        if client.doing.is_none() {
            if closing && !client.is_prober || client.begun >= client.plan.operations {
                return None;
            }
            client.begin(place, now, newest, keys_and_size);
        }
        let node = client.node;
        let doing = client.doing.as_mut()?;
        if doing.ticket.is_some() {
            return None;
        }
        doing.ticket = Some(ticket);
        doing.tries += 1;
        Some((ticket, node, doing.request.clone()))
    }

    /// Checks every history for linearizability.
    pub fn judge(&mut self) -> Checked {
        let now = u64::MAX;
        for client in &mut self.clients {
            if let Some(doing) = client.doing.take() {
                record(&mut self.histories, &doing, None, now);
            }
        }
        for (key, history) in &self.histories {
            if !history_is_linearizable(&format!("k{key}"), history)? {
                self.undecided += 1;
            }
        }
        Ok(())
    }
}

fn record(
    histories: &mut BTreeMap<u64, History>,
    doing: &Doing,
    told: Option<(Told, Revision)>,
    now: u64,
) {
    if told.is_none() && doing.action == Action::Get {
        return;
    }
    let witness = told.as_ref().map(|(told, revision)| {
        // Places a read right after the write that produced its revision.
        revision.0 * 2 + u64::from(matches!(told, Told::Found(_)))
    });
    histories.entry(doing.key).or_default().push(linearizable::Operation {
        called: doing.called.0.as_nanos() as u64,
        returned: told.map(|(told, _)| (now, told)),
        action: doing.action.clone(),
        witness,
    });
}

impl Client {
    fn begin(&mut self, place: usize, now: Instant, seen: Revision, (keys, size): (u64, usize)) {
        self.begun += 1;
        let key = self.random.below(keys);
        let name = Bytes::from(format!("k{key}"));
        let reads = self.random.chance(self.plan.reads);
        let (action, request) = if reads {
            let stale = self.random.chance(self.plan.stale);
            let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
            let query = Query::Get { key: name }.encode();
            (Action::Get, Request::Read { query, consistency })
        } else {
            let mut value = format!("c{place}-{}", self.begun).into_bytes();
            let pad = self.random.below(size as u64 + 1) as usize;
            value.resize(value.len() + pad, b'.');
            let value = Bytes::from(value);
            let (action, operation) = self.write(key, name, value);
            // A compaction changes no key. It is treated like an unanswered read, which the history
            // omits.
            let (action, operation) = match self.begun % 16 {
                15 => (Action::Get, Operation::Compact { revision: seen }),
                _ => (action, operation),
            };
            (action, Request::Write { command: self.command(operation) })
        };
        self.doing =
            Some(Doing { key, action, request, called: now, seen, ticket: None, tries: 0 });
    }

    fn write(&mut self, key: u64, name: Bytes, value: Bytes) -> (Action, Operation) {
        match self.random.below(10) {
            0 => (Action::Delete, Operation::Delete { key: name }),
            1..4 => {
                let expected = self.saw.get(&key).cloned().flatten();
                let swap = Operation::CompareAndSwap {
                    key: name,
                    expected: expected.clone().map_or(Expected::Absent, Expected::Value),
                    value: value.clone(),
                };
                (Action::CompareAndSwap { expected, value: Some(value) }, swap)
            }
            _ if self.begun.is_multiple_of(4) => {
                let besides = if self.begun.is_multiple_of(8) { 3 } else { 0 };
                (Action::Put(value.clone()), put_in_a_transaction(name, value, besides))
            }
            _ => (Action::Put(value.clone()), Operation::Put { key: name, value }),
        }
    }

    fn command(&mut self, operation: Operation) -> Bytes {
        let session = self.session.map(|id| {
            self.sequence += 1;
            SessionStamp {
                id,
                sequence: self.sequence,
                acknowledged: self.sequence - 1,
                opened_at: LogIndex(0),
            }
        });
        Command { session, operation }.encode()
    }
}

/// Wraps a put in a transaction with the same meaning: the previous value in the response shows
/// whether the key existed. `besides` is the number of further puts, to keys that no client reads,
/// so that some revisions contain several changes.
fn put_in_a_transaction(key: Bytes, value: Bytes, besides: u32) -> Operation {
    let others = (0..besides).map(|number| {
        let (key, value) = (format!("besides-{number}").into(), value.clone());
        RequestOp::Put(PutRequest { key, value, ..PutRequest::default() })
    });
    let others: Vec<_> = others.collect();
    let read = RangeRequest { start: key.clone(), end: after(&key), ..RangeRequest::default() };
    let put = PutRequest { key, value, prev_kv: true, ..PutRequest::default() };
    let mut success = vec![RequestOp::Put(put), RequestOp::Range(read)];
    success.extend(others);
    Operation::Transaction(Transaction { success, ..Transaction::default() })
}

/// Client events of the simulation.
impl World {
    /// Sends a client's next request, if it has one.
    pub fn client_acts(&mut self, client: usize) -> Checked {
        let (now, setting) = (self.now, &self.schedule.setting);
        let values = (setting.keys, setting.value_bytes);
        let Some((ticket, node, request)) = self.clients.next(client, now, values) else {
            return Ok(());
        };
        let timeout = self.clients.clients[client].plan.timeout;
        self.story.tell(now, || {
            format!("client {client} asks {}: {}", node + 1, words::request(&request))
        });
        let asked = self.ask(node, ticket, request, timeout)?;
        if !asked {
            return self.client_hears(ticket, nobody());
        }
        let patience = timeout + PATIENCE;
        self.arrange(self.now + patience, Happening::Patience { client, ticket });
        Ok(())
    }

    /// Times out a client's request, unless it was answered.
    pub fn client_gives_up(&mut self, client: usize, ticket: Ticket) -> Checked {
        match self.clients.owner(ticket) {
            Some(owner) if owner == client => {
                self.client_hears(ticket, Response::Unknown("no answer".into()))
            }
            _ => Ok(()),
        }
    }

    /// Reports a broken connection to a client whose node is gone.
    pub fn client_loses(&mut self, ticket: Ticket) {
        // A broken connection does not show whether the request took effect.
        let _ = self.client_hears(ticket, Response::Unknown("the connection broke".into()));
    }

    /// Delivers a response to a client.
    pub fn client_hears(&mut self, ticket: Ticket, response: Response) -> Checked {
        let Some(place) = self.clients.owner(ticket) else { return Ok(()) };
        let now = self.now;
        let nodes = self.nodes.len() as u64;
        let World { clients, coverage, story, .. } = self;
        let next = clients.hears(place, now, &response, nodes, coverage, story)?;
        self.arrange(now + next, Happening::Client { client: place });
        Ok(())
    }
}

fn nobody() -> Response {
    let why = Refused::NoLeader { leader: None };
    Response::Refused { why, message: "the node is down".into() }
}

/// Time that a client waits beyond the timeout it gives the node.
const PATIENCE: Duration = Duration::from_millis(100);

impl Clients {
    /// Processes a response. Returns the delay before the client's next action.
    fn hears(
        &mut self,
        place: usize,
        now: Instant,
        response: &Response,
        nodes: u64,
        coverage: &mut Coverage,
        story: &mut Story,
    ) -> Result<Duration, Broken> {
        let client = &mut self.clients[place];
        let Some(mut doing) = client.doing.take() else { return Ok(Duration::ZERO) };
        doing.ticket = None;
        let prober = client.is_prober;
        let session = client.session.is_some() && doing.request.is_write();
        story.tell(now, || format!("client {place} receives: {}", words::response(response)));
        let wait = client.random.duration(client.plan.pause.clone());
        match meaning(&doing.request, response)? {
            Meaning::Done(told, revision, changes) => {
                count(coverage, &doing, &told);
                // A retried write may have taken effect at any attempt, so `seen` is the newest
                // revision known before the first one.
                answer_is_fresh(
                    format_args!("client {place}'s {:?} of k{}", doing.action, doing.key),
                    doing.seen,
                    revision,
                    changes,
                )?;
                client.learn(&doing, &told);
                self.newest = self.newest.max(revision);
                self.acknowledged += u64::from(doing.request.is_write());
                self.answered.push((doing.called, now, doing.request.is_write()));
                let end = now.0.as_nanos() as u64;
                record(&mut self.histories, &doing, Some((told, revision)), end);
                return Ok(wait);
            }
            Meaning::Stale => {
                coverage.count(Seen::StaleRead);
                return Ok(wait);
            }
            Meaning::Compacted => return Ok(wait),
            Meaning::Unsupported => {
                record(&mut self.histories, &doing, None, u64::MAX);
                return Ok(wait);
            }
            Meaning::Nothing => {
                coverage.count(Seen::Refused);
                let full = matches!(response, Response::Refused { why: Refused::NoSpace, .. });
                coverage.add(Seen::NoSpace, u64::from(full));
                // A refusal says nothing about earlier attempts, so a write with a session is
                // retried.
                if session {
                    client.doing = Some(doing);
                } else if prober {
                    client.begun = 0;
                }
            }
            Meaning::Unknown => {
                coverage.count(Seen::Unknown);
                if session {
                    coverage.count(Seen::Retry);
                    client.doing = Some(doing);
                } else {
                    record(&mut self.histories, &doing, None, u64::MAX);
                }
            }
        }
        if !prober {
            client.node = client.random.below(nodes) as usize;
        }
        Ok(wait.max(RETRY))
    }
}

/// Minimum delay before a retry.
const RETRY: Duration = Duration::from_millis(10);

impl Client {
    fn learn(&mut self, doing: &Doing, told: &Told) {
        let value = match (&doing.action, told) {
            (_, Told::Found(value)) => value.clone(),
            (Action::Put(value), _) => Some(value.clone()),
            (Action::CompareAndSwap { value, .. }, _) => value.clone(),
            (Action::Delete | Action::Append(_) | Action::Get, _) => None,
        };
        self.saw.insert(doing.key, value);
    }
}

fn count(coverage: &mut Coverage, doing: &Doing, told: &Told) {
    coverage.count(match (&doing.action, told) {
        (Action::Get, _) => Seen::Read,
        (Action::CompareAndSwap { .. }, Told::Swapped) => Seen::Swap,
        (Action::CompareAndSwap { .. }, _) => Seen::NoSwap,
        _ => Seen::Write,
    });
}
