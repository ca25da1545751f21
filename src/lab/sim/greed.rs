//! A greedy client, and the checks that a node at its [limits](kvraft_types::limits::Limits) still
//! serves.
//!
//! The client comes in bursts. Each asks for as much of one kind as it can get, and reads nothing.
//! When the faults have ended, it does so on all nodes at once, beside a modest client.

use std::rc::Rc;
use std::time::Duration;

use prost::Message;

use crate::SimulatedCore;
use crate::coverage::CoverageEvent;
use crate::etcd_api::client::{EtcdClient, Greed, Harmless, Hoard, Probe, Purpose};
use crate::etcd_api::server::Server;
use crate::etcd_api::stream::ClientStream;
use crate::properties::{PropertyResult, PropertyViolation, Rule};
use crate::simulation::{ScheduledEvent, Simulation};
use kvraft_grpc::direct::DirectCall;
use kvraft_kv::version::HISTORY_VERSION;
use kvraft_requests::WATCH;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;

static RULE: Rule = Rule {
    name: "limits",
    section: "docs/etcd-api.md, Limits",
    says: "a node serves a modest client beside greedy ones, holds no more than its memory, and \
           frees all of it when they leave",
};

/// Time after which a node whose budget is tight disconnects a client that does not read.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause of a client that does not read its stream.
const NEVER: Duration = Duration::from_secs(86_400);

/// Probability that the client closes its connection to a node before a burst there.
const LEAVE_CHANCE: f64 = 0.3;

/// Numbers of calls in a burst: of those that only stay open, and of those that do work.
const IDLE_CALLS: usize = 2000;
const WORKING_CALLS: usize = 24;
const STREAMS: usize = 3;

/// Time after which the modest client repeats a call, and its timeout.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
const PROBE_TIMEOUT: Duration = Duration::from_secs(7);

/// Time limit for the modest client. Its writes follow all that the nodes have accepted before, and
/// a Byzantine cluster with tiny blocks commits only a few of those in a second.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug)]
enum Burst {
    Watches,
    Working(Harmless),
    /// Calls of this method that wait for ever.
    Idle(&'static str),
}

const BURSTS: [Burst; 5] = [
    Burst::Watches,
    Burst::Working(Harmless::ReadAll),
    Burst::Working(Harmless::WriteAndReadAll),
    Burst::Idle("/v3lockpb.Lock/Lock"),
    Burst::Idle("/etcdserverpb.Lease/LeaseKeepAlive"),
];

fn violation(server: &Server, what: String) -> PropertyViolation {
    let limits = server.budget.limits;
    PropertyViolation { rule: &RULE, how: format!("node {} {what} ({limits})", server.node + 1) }
}

/// Admits the only call of a connection, which a node must never refuse.
pub(crate) fn admit_modest(
    server: &Server,
    user: Option<&str>,
    method: &'static str,
    timeout: Duration,
) -> Result<DirectCall, PropertyViolation> {
    let admitted = server.connect(user).admit(method, timeout);
    admitted.map_err(|_| violation(server, format!("refuses a modest client's {method}")))
}

impl<C: SimulatedCore> Simulation<C> {
    pub(crate) fn greedy_client_acts(&mut self, client: &mut EtcdClient) -> PropertyResult {
        let Some(mut greed) = client.greed.take() else { return Ok(()) };
        greed.hoards.values().try_for_each(check_memory)?;
        greed.hoards.retain(|node, hoard| {
            let is_unread = !hoard.streams.is_empty() || hoard.calls.iter().any(|call| call.1 > 0);
            let is_stalled = is_unread && self.now.since(hoard.since) >= STALL_TIMEOUT;
            hoard.server.runs_on(&self.nodes[*node])
                && !(is_stalled && hoard.server.budget.is_tight())
        });
        let wants_more = !self.clients.closing && greed.bursts < client.plan.operations;
        if wants_more && greed.next_burst <= self.now {
            greed.bursts += 1;
            greed.next_burst = self.now + client.random.duration(client.plan.pause.clone());
            if let Some(server) = self.connect(client) {
                if client.random.chance(LEAVE_CHANCE) {
                    greed.hoards.remove(&server.node);
                }
                let burst = BURSTS[client.random.below(BURSTS.len() as u64) as usize];
                self.burst(client, &mut greed, server, burst)?;
            }
        }
        let is_time = self.clients.closing && greed.next_burst <= self.now;
        if is_time {
            greed.next_burst = self.now + PROBE_INTERVAL;
        }
        for probe in greed.probes.extract_if(.., |_| is_time) {
            let node = &self.nodes[probe.node];
            // A learner, and a node that has left the cluster, serve nobody.
            if node.removed || node.replica.as_ref().is_some_and(|replica| replica.is_learner()) {
                continue;
            }
            let Some(server) = self.etcd.connect(node) else { continue };
            let (method, message) = probe.request.encode();
            let admitted = admit_modest(&server, None, method, PROBE_TIMEOUT)?;
            client.begin(self.now, server, admitted, message, Purpose::Probe(probe));
        }
        if wants_more {
            client.wake_by(greed.next_burst);
        } else if !client.calls.is_empty() || !greed.probes.is_empty() {
            client.wake_by(self.now + PROBE_INTERVAL);
        }
        client.greed = Some(greed);
        Ok(())
    }

    fn burst(
        &mut self,
        client: &mut EtcdClient,
        greed: &mut Greed,
        server: Rc<Server>,
        burst: Burst,
    ) -> PropertyResult {
        let node = &self.nodes[server.node];
        let timeout = client.plan.timeout;
        self.story.record(self.now, || format!("a greedy client asks {}: {burst:?}", node.id));
        let hoard = greed.hoards.entry(server.node).or_insert_with(|| Hoard {
            server: server.clone(),
            connection: server.connect(None),
            since: self.now,
            calls: Vec::new(),
            streams: Vec::new(),
        });
        let (method, count) = match burst {
            Burst::Watches => (WATCH, STREAMS),
            Burst::Working(request) => (request.encode().0, WORKING_CALLS),
            Burst::Idle(method) => (method, IDLE_CALLS),
        };
        for _ in 0..count {
            let Ok(admitted) = hoard.connection.admit(method, timeout) else {
                self.coverage.count(CoverageEvent::CallRefused);
                break;
            };
            match burst {
                Burst::Watches => {
                    let stream = ClientStream::open(server.clone(), admitted, NEVER);
                    stream.send(watch_all());
                    hoard.streams.push(stream);
                }
                Burst::Working(request) => {
                    let server = server.clone();
                    let (_, message) = request.encode();
                    client.begin(self.now, server, admitted, message, Purpose::Unread);
                }
                Burst::Idle(_) => hoard.calls.push((admitted, 0)),
            }
        }
        let unlock = hoard.connection.admit("/v3lockpb.Lock/Unlock", timeout);
        unlock.map(drop).map_err(|_| violation(&server, "refuses an unlock".to_owned()))
    }

    /// Checks that a modest client reads, writes and deletes through each of these nodes, while the
    /// greedy one takes all it can. That one then leaves.
    pub(crate) fn check_overload(&mut self, nodes: &[usize]) -> PropertyResult {
        let found = self.etcd.clients.values().find(|client| client.greed.is_some());
        let Some(index) = found.map(|client| client.index) else { return Ok(()) };
        let Some(mut client) = self.etcd.clients.remove(&index) else { return Ok(()) };
        let mut greed = client.greed.take().unwrap_or_default();
        client.plan.timeout = PROBE_TIMEOUT;
        greed.next_burst = self.now;
        for &node in nodes {
            let Some(server) = self.etcd.connect(&self.nodes[node]) else { continue };
            for burst in BURSTS {
                self.burst(&mut client, &mut greed, server.clone(), burst)?;
            }
            let requests = [Harmless::ReadAll, Harmless::WriteAndReadAll, Harmless::DeleteNothing];
            let state = self.nodes[node].replica.as_ref().and_then(|replica| replica.state());
            if state.is_some_and(|state| state.version() >= HISTORY_VERSION) {
                greed.probes.extend(requests.map(|request| Probe { node, request }));
            }
        }
        client.greed = Some(greed);
        client.due = Some(self.now);
        self.etcd.clients.insert(index, client);
        self.enqueue(self.now, ScheduledEvent::Client { client: index });
        self.run_within(
            BACKLOG_TIMEOUT,
            "a modest client is served beside a greedy one",
            |simulation| {
                let client = &simulation.etcd.clients[&index];
                let is_open =
                    client.calls.iter().any(|call| matches!(call.purpose, Purpose::Probe(_)));
                !is_open && client.greed.iter().all(|greed| greed.probes.is_empty())
            },
        )?;
        if let Some(client) = self.etcd.clients.get_mut(&index) {
            client.calls.clear();
            client.greed = Some(Greed::default());
        }
        Ok(())
    }

    /// Must be called when all clients of etcd's API have left.
    pub(crate) fn check_all_is_free(&self) -> PropertyResult {
        for server in self.etcd.servers.values() {
            let bytes = server.budget.used();
            let watches = server.own.hub.figures().watches;
            if bytes > 0 || watches > 0 {
                let what = format!("holds {bytes} bytes and {watches} watches for nobody");
                return Err(violation(server, what));
            }
        }
        Ok(())
    }
}

/// Checks a node's account against the bytes that the client knows to be there.
fn check_memory(Hoard { server, calls, .. }: &Hoard) -> PropertyResult {
    let used = server.budget.used();
    let limit = server.budget.limit();
    let unread: usize = calls.iter().map(|(_, bytes)| (*bytes).min(limit / 4)).sum();
    if unread > used || used > limit {
        let what = format!("holds {unread} unread bytes, and counts {used} of {limit}");
        return Err(violation(server, what));
    }
    Ok(())
}

fn watch_all() -> Vec<u8> {
    let key = "\0".into();
    let range_end = "\0".into();
    let create = pb::WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() };
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }.encode_to_vec()
}
