//! Clients of the native API. Each performs one operation at a time through any node, records the
//! response, and retries where that is safe.
//!
//! A client with a session retries a write under the same sequence number until the outcome is
//! known, so the write must take effect exactly once. A client without a session never retries a
//! write whose outcome is unknown, and the history records it as unknown. Values are unique, so a
//! history shows which write a read observed.

mod messages;
mod responses;
mod witnessed;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::properties::linearizability::history_is_linearizable;
use super::properties::{PropertyResult, store_model};
use super::schedule::{ClientApi, ClientPlan, Schedule};
use super::transcript::Transcript;
use super::users;
use kvraft_checker::history::message;
use kvraft_checker::linearizable;
use kvraft_checker::register::{Action, History, RegisterResponse};
use kvraft_kv::protocol::witnesses::ResultTally;
use kvraft_kv::protocol::{Consistency, Request};
use kvraft_kv::{
    Command, Expected, Operation, PutRequest, Query, RangeRequest, RequestOp, SessionId,
    SessionStamp, Transaction, after,
};
use kvraft_requests::messages::native;
use kvraft_types::{Instant, LogIndex, NodeId, Random, RequestId, Revision};

/// Stands for the client in the ID of a request that none of these has sent.
pub(crate) const NO_CLIENT: usize = 0xff;

/// All clients and the histories of their operations.
#[derive(Debug)]
pub struct Clients {
    pub(crate) clients: Vec<SimClient>,
    histories: BTreeMap<u64, History>,
    pub(crate) transcript: Transcript,
    /// Newest revision returned to any client.
    newest: Revision,
    requests: u64,
    pub(crate) has_users: bool,
    /// Liars that forge their responses.
    pub(crate) deceivers: BTreeSet<NodeId>,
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
pub(crate) struct SimClient {
    pub(crate) plan: ClientPlan,
    /// True for a probe client, which performs one write after the faults end.
    pub(crate) is_prober: bool,
    random: Random,
    /// Index of the node that receives the client's requests.
    pub(crate) node: usize,
    session: Option<SessionId>,
    sequence: u64,
    begun: u64,
    pub(crate) pending: Option<PendingOperation>,
    /// ID of that operation in the transcript.
    recorded: Option<u64>,
    /// Last value that the client observed for each key.
    last_seen: BTreeMap<u64, Option<Bytes>>,
}

/// Operation in progress.
#[derive(Debug)]
pub(crate) struct PendingOperation {
    key: u64,
    action: Action,
    request: Request,
    called: Instant,
    /// Newest revision returned to any client before the call.
    seen: Revision,
    /// Request in flight; `None` between two attempts.
    ticket: Option<RequestId>,
    tries: u32,
    /// Results of the current attempt, if the client has asked all nodes.
    pub(crate) tally: Option<ResultTally>,
}

impl Clients {
    /// Creates the clients of a schedule.
    pub fn new(schedule: &Schedule) -> Clients {
        let nodes = schedule.nodes;
        let client = |(index, plan): (usize, &ClientPlan)| {
            let mut random = Random::from_seed(plan.seed);
            SimClient {
                plan: plan.clone(),
                is_prober: false,
                node: random.below(nodes) as usize,
                session: plan.session.then(|| SessionId(1 + index as u128)),
                sequence: 0,
                begun: 0,
                pending: None,
                recorded: None,
                last_seen: BTreeMap::new(),
                random,
            }
        };
        Clients {
            clients: schedule.clients.iter().enumerate().map(client).collect(),
            histories: BTreeMap::new(),
            transcript: Transcript::default(),
            newest: Revision(0),
            requests: 0,
            has_users: schedule.users,
            deceivers: BTreeSet::new(),
            closing: false,
            acknowledged: 0,
            undecided: 0,
            answered: Vec::new(),
        }
    }

    /// Draws the pause before a client's next operation.
    pub fn pause(&mut self, client: usize) -> Duration {
        let SimClient { plan, random, .. } = &mut self.clients[client];
        random.duration(plan.pause.clone())
    }

    /// Returns true if no operation is in progress.
    pub fn are_idle(&self) -> bool {
        self.clients.iter().all(|client| client.pending.is_none())
    }

    /// Adds a client that performs one write through the given node and retries it until it is
    /// acknowledged. Returns the client's index.
    pub fn add_prober(&mut self, node: usize, keys: u64) -> usize {
        let index = self.clients.len();
        let plan = ClientPlan {
            seed: index as u64,
            api: ClientApi::Native,
            session: true,
            pause: Duration::from_millis(5)..Duration::from_millis(10),
            timeout: Duration::from_millis(1000),
            reads: 0.0,
            stale: 0.0,
            operations: 1,
        };
        let random = Random::from_seed(plan.seed ^ keys);
        let session = Some(SessionId(1 + index as u128));
        let saw = BTreeMap::new();
        self.clients.push(SimClient {
            plan,
            is_prober: true,
            random,
            node,
            session,
            sequence: 0,
            begun: 0,
            pending: None,
            recorded: None,
            last_seen: saw,
        });
        index
    }

    /// Lets a probe client perform a further write, unless it has one in progress.
    pub(crate) fn repeat_probe(&mut self, client: usize) {
        let client = &mut self.clients[client];
        client.plan.operations = client.begun + u64::from(client.pending.is_none());
    }

    /// Returns true if the write of a probe client was acknowledged.
    pub fn is_done(&self, client: usize) -> bool {
        let client = &self.clients[client];
        client.begun > 0 && client.pending.is_none()
    }

    pub(crate) fn next_request_id(&mut self, client: usize) -> RequestId {
        self.requests += 1;
        RequestId((self.requests << 8) | client as u64)
    }

    pub(crate) fn owner(&self, ticket: RequestId) -> Option<usize> {
        let index = (ticket.0 & 0xff) as usize;
        let client = self.clients.get(index)?;
        let waits = client.pending.as_ref().is_some_and(|pending| pending.ticket == Some(ticket));
        waits.then_some(index)
    }

    /// Starts or retries a client's operation. Returns the request id, the node's index and the
    /// request, or `None` if there is nothing to send.
    pub(crate) fn next(
        &mut self,
        index: usize,
        now: Instant,
        keys_and_size: (u64, usize),
    ) -> Option<(RequestId, usize, Request)> {
        let (newest, closing) = (self.newest, self.closing);
        let ticket = self.next_request_id(index);
        let client = &mut self.clients[index];
        if client.pending.is_none() {
            if closing && !client.is_prober || client.begun >= client.plan.operations {
                return None;
            }
            if self.has_users {
                client.begin_as_user(index, now);
            } else {
                let request = client.begin(index, now, newest, keys_and_size);
                // A stale read has no witnesses, so a liar may answer it with anything.
                let is_stale = matches!(&request, Some(message::Request::Range(it)) if it.stale);
                let request = request.filter(|_| !is_stale || self.deceivers.is_empty());
                client.recorded = request.map(|it| self.transcript.request(now, None, it));
            }
        }
        let node = client.node;
        let pending = client.pending.as_mut()?;
        if pending.ticket.is_some() {
            return None;
        }
        pending.ticket = Some(ticket);
        pending.tries += 1;
        Some((ticket, node, pending.request.clone()))
    }

    /// Checks every history for linearizability, and all responses with the model of the store.
    pub fn judge(&mut self) -> PropertyResult {
        let now = u64::MAX;
        for client in &mut self.clients {
            if let Some(pending) = client.pending.take() {
                record(&mut self.histories, &pending, None, now);
            }
        }
        for (key, history) in &self.histories {
            if !history_is_linearizable(&format!("k{key}"), history)? {
                self.undecided += 1;
            }
        }
        store_model::check(std::mem::take(&mut self.transcript))
    }
}

fn record(
    histories: &mut BTreeMap<u64, History>,
    pending: &PendingOperation,
    result: Option<(RegisterResponse, Revision)>,
    now: u64,
) {
    if result.is_none() && pending.action == Action::Get {
        return;
    }
    let witness = result.as_ref().map(|(result, revision)| {
        // Places a read right after the write that produced its revision.
        revision.0 * 2 + u64::from(matches!(result, RegisterResponse::Found(_)))
    });
    histories.entry(pending.key).or_default().push(linearizable::Operation {
        called: pending.called.0.as_nanos() as u64,
        returned: result.map(|(result, _)| (now, result)),
        action: pending.action.clone(),
        witness,
    });
}

impl SimClient {
    /// Returns the new request for the transcript.
    fn begin(
        &mut self,
        index: usize,
        now: Instant,
        seen: Revision,
        (keys, size): (u64, usize),
    ) -> Option<message::Request> {
        self.begun += 1;
        let key = self.random.below(keys);
        let name = Bytes::from(format!("k{key}"));
        let reads = self.random.chance(self.plan.reads);
        let message;
        let (action, request) = if reads {
            let stale = self.random.chance(self.plan.stale);
            let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
            message = Some(native::get(&name, stale));
            let query = Query::Get { key: name }.encode();
            (Action::Get, Request::Read { query, consistency })
        } else {
            let mut value = format!("c{index}-{}", self.begun).into_bytes();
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
            message = messages::write(&operation);
            (action, Request::Write { command: self.command(operation) })
        };
        self.pending = Some(PendingOperation {
            key,
            action,
            request,
            called: now,
            seen,
            ticket: None,
            tries: 0,
            tally: None,
        });
        message
    }

    fn begin_as_user(&mut self, index: usize, called: Instant) {
        self.begun += 1;
        let mut random = Random::from_seed(self.random.bits());
        let command = match self.is_prober {
            true => self.command(users::probe()),
            false => users::next_entry(index, self.begun, &mut random, |it| self.command(it)),
        };
        // Like an unanswered read, the operation is omitted from the history.
        let (request, action, seen) = (Request::Write { command }, Action::Get, Revision(0));
        self.pending = Some(PendingOperation {
            key: 0,
            action,
            request,
            called,
            seen,
            ticket: None,
            tries: 0,
            tally: None,
        });
    }

    fn write(&mut self, key: u64, name: Bytes, value: Bytes) -> (Action, Operation) {
        match self.random.below(10) {
            0 => (Action::Delete, Operation::Delete { key: name }),
            1..4 => {
                let expected = self.last_seen.get(&key).cloned().flatten();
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
