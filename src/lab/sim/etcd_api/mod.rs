//! etcd's API in a simulation: its clients, and the services of each node.
//!
//! The clients send the requests of the [`Generator`] that `kvctl verify` uses too. Each has one
//! call in flight, and one stream of watches. A node answers with the code of a real one, from the
//! decoding of a request to the choice of a watch's events.
//!
//! # Caveats
//! Locks, elections, RangeStream and large values need a real node's tasks, timers or threads. Only
//! `kvctl verify` sends them.

pub mod client;
pub mod server;

use std::collections::BTreeMap;
use std::rc::Rc;

use self::client::EtcdClient;
use self::server::Server;
use crate::SimulatedCore;
use crate::coverage::{Coverage, CoverageEvent};
use crate::node::Node;
use crate::schedule::{ClientApi, Schedule};
use kvraft_requests::{Generator, GeneratorOptions};
use kvraft_types::NodeId;

/// Average number of requests between two compactions.
const COMPACTION_INTERVAL: u64 = 40;

/// A transaction with several padded values must fit into the messages of its run.
const PADDING_DIVISOR: usize = 4;

pub struct EtcdApi {
    /// By their index among all clients.
    pub clients: BTreeMap<usize, EtcdClient>,
    pub generator: Generator,
    pub servers: BTreeMap<NodeId, Rc<Server>>,
}

impl EtcdApi {
    pub fn new(schedule: &Schedule, has_leases: bool) -> EtcdApi {
        let plans = schedule.clients.iter().enumerate();
        let plans = plans.filter(|(_, plan)| plan.api != ClientApi::Native);
        let generator = Generator::new(GeneratorOptions {
            seed: schedule.seed,
            prefix: "e/".to_owned(),
            leases: if has_leases { 1..u32::MAX.into() } else { 0..0 },
            queues: false,
            range_stream: false,
            compaction_interval: Some(COMPACTION_INTERVAL),
            padding: schedule.setting.value_bytes / PADDING_DIVISOR,
            large_bytes: 0,
        });
        let clients = plans.map(|(index, plan)| (index, EtcdClient::new(index, plan))).collect();
        EtcdApi { clients, generator, servers: BTreeMap::new() }
    }

    /// Returns the services of a node. As a real one, it has none before it has caught up after its
    /// start, and a learner has none.
    pub fn connect(&mut self, node: &Node<impl SimulatedCore>) -> Option<Rc<Server>> {
        node.replica.as_ref().filter(|it| it.has_passed_barrier() && !it.is_learner())?;
        if !self.servers.get(&node.id).is_some_and(|server| server.runs_on(node)) {
            self.servers.insert(node.id, Rc::new(Server::new(node)));
        }
        self.servers.get(&node.id).cloned()
    }

    /// Must be called after each turn of a node.
    pub fn deliver_changes(&self, node: &Node<impl SimulatedCore>, coverage: &mut Coverage) {
        let Some(server) = self.servers.get(&node.id) else { return };
        let behind = server.hub().figures().behind;
        server.deliver_changes(node);
        if server.hub().figures().behind > behind {
            coverage.count(CoverageEvent::WatchOverflowed);
        }
    }
}
