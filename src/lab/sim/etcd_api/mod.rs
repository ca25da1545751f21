//! etcd's API in a simulation: its clients, and the services of each node.
//!
//! The clients send the requests of the [`Generator`] that `kvctl verify` uses too. Each has one
//! call in flight, and one stream of watches. A node answers with the code of a real one, from the
//! admission of a call to the choice of a watch's events, on up to four simulated threads.
//!
//! # Caveats
//! Locks, elections, RangeStream and large values need a real node's sockets or memory. Only
//! `kvctl verify` sends them.

pub mod client;
mod executor;
pub mod server;
pub mod stream;

use std::collections::BTreeMap;
use std::rc::Rc;

use self::client::EtcdClient;
use self::server::Server;
use crate::SimulatedCore;
use crate::node::Node;
use crate::schedule::{ClientApi, Schedule};
use crate::server_settings::ServerSettings;
use kvraft_kv::{SessionId, SessionStamp};
use kvraft_requests::{Generator, GeneratorOptions, weights};
use kvraft_types::limits::Limits;
use kvraft_types::{LogIndex, RequestId};

/// Average number of requests between two compactions.
const COMPACTION_INTERVAL: u64 = 40;

/// A transaction with several padded values must fit into the messages of its run.
const PADDING_DIVISOR: usize = 4;

pub struct EtcdApi {
    /// By their index among all clients.
    pub clients: BTreeMap<usize, EtcdClient>,
    pub generator: Generator,
    /// By the index of their node.
    pub servers: BTreeMap<usize, Rc<Server>>,
    settings: ServerSettings,
    seed: u64,
    /// Latest write in each session that the nodes of a Byzantine cluster keep for these clients.
    idle_sessions: Vec<SessionStamp>,
    busy_sessions: BTreeMap<RequestId, SessionStamp>,
}

impl EtcdApi {
    pub fn new(schedule: &Schedule, has_leases: bool) -> EtcdApi {
        let plans = schedule.clients.iter().enumerate();
        let plans = plans.filter(|(_, plan)| plan.api != ClientApi::Native);
        let max_txn_ops = schedule.setting.server.max_txn_ops;
        let generator = Generator::new(GeneratorOptions {
            seed: schedule.seed,
            prefix: "e/".to_owned(),
            weights: weights::ALL,
            leases: if has_leases { 1..u32::MAX.into() } else { 0..0 },
            queues: false,
            range_stream: false,
            compaction_interval: Some(COMPACTION_INTERVAL),
            padding: schedule.setting.value_bytes / PADDING_DIVISOR,
            large_bytes: 0,
            max_txn_ops: (max_txn_ops != Limits::DEFAULT.max_txn_ops).then_some(max_txn_ops),
        });
        let clients = plans.map(|(index, plan)| (index, EtcdClient::new(index, plan))).collect();
        EtcdApi {
            clients,
            generator,
            servers: BTreeMap::new(),
            settings: schedule.setting.server.clone(),
            seed: schedule.seed,
            idle_sessions: Vec::new(),
            busy_sessions: BTreeMap::new(),
        }
    }

    /// Returns the services of a node that is up.
    pub fn connect(&mut self, node: &Node<impl SimulatedCore>) -> Option<Rc<Server>> {
        node.replica.as_ref()?;
        let start = || Rc::new(Server::new(node, &self.settings, self.seed));
        Some(self.servers.entry(node.id.0 as usize - 1).or_insert_with(start).clone())
    }

    /// Returns the stamp of a write. As on a real node, a session has one write at a time.
    pub fn begin_write(&mut self, ticket: RequestId) -> SessionStamp {
        let id = SessionId(u128::from(ticket.0) << 64);
        let new = SessionStamp { id, sequence: 0, acknowledged: 0, opened_at: LogIndex(0) };
        let last = self.idle_sessions.pop().unwrap_or(new);
        let stamp =
            SessionStamp { sequence: last.sequence + 1, acknowledged: last.sequence, ..last };
        self.busy_sessions.insert(ticket, stamp.clone());
        stamp
    }

    pub fn end_write(&mut self, ticket: RequestId) {
        self.idle_sessions.extend(self.busy_sessions.remove(&ticket));
    }
}
