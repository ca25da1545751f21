//! Clients that create the load of a trial.
//!
//! Each client has one operation in flight, and starts the next one no sooner than its share of the
//! rate allows. A store that did not respond for a while is therefore not overloaded afterwards. A
//! client uses one node for some dozens of operations and then switches to another, so that leaders
//! and followers both receive requests. If the outcome of an operation is unknown, a new process
//! with a new connection and a new session replaces the client. Clients have different timeouts,
//! and the short ones produce unknown outcomes for the checker.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet, spawn_local};
use tokio::time::{Instant, sleep, sleep_until};

use super::connector::{Connector, NodeClients};
use super::etcd_workloads::groups::{Compaction, GroupOptions, Groups};
use super::etcd_workloads::{EtcdWorkloads, Member};
use super::history_handle::HistoryHandle;
use super::history_writer::Invocation;
use super::node_endpoints::NodeEndpoints;
use super::prefixes::{KeyPrefixes, lease_id_range};
use super::probes::Probes;
use super::reader::Reader;
use super::registers::{KeyPool, RegisterOperations};
use super::workload::Workload;
use kvraft_checker::history::Outcome;
use kvraft_etcd_client::Options;
use kvraft_types::{NodeId, Random};

/// Number of operations that a client performs on one node before it switches to another.
const OPERATIONS_PER_NODE: std::ops::Range<u64> = 20..100;
/// Number of successive refusals after which a client switches nodes, too. Clients that stay with a
/// minority do not show what the majority does.
const MAX_REFUSALS: u32 = 3;
/// Delay before a client that could not connect tries another node.
const RECONNECT_DELAY: Duration = Duration::from_millis(20);
/// Timeout for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// Share of the rate for the readers of all nodes.
const READERS_SHARE: f64 = 0.25;

/// Running clients. If this value is dropped, they are aborted.
pub struct LoadGenerator {
    stop: watch::Sender<bool>,
    clients: Tasks,
    /// Nodes among which the clients choose.
    nodes: Rc<RefCell<Vec<NodeEndpoints>>>,
    /// Reader of the newest node, if the nodes have readers.
    last_reader: Option<Reader>,
    /// Lane of each node's reader and final reads. Nodes that join share the last lane.
    pub(super) reader_lanes: BTreeMap<NodeId, u64>,
    /// True if the clients may leave leases.
    pub(super) has_leases: bool,
    pub(super) connector: Connector,
    pub(super) prefixes: KeyPrefixes,
    pub(super) etcd_workloads: Option<Rc<EtcdWorkloads>>,
    pub(super) probes: Rc<Probes>,
    /// Probes and short watches, which end with the clients.
    _side_tasks: JoinSet<()>,
}

/// Settings of the clients.
pub struct LoadOptions<'a> {
    pub workload: &'a Workload,
    pub seed: u64,
    /// No other trial may use keys that begin with these.
    pub prefixes: KeyPrefixes,
    pub nodes: &'a [NodeEndpoints],
    pub connector: Connector,
    /// Whether the workload `kubernetes` may compact.
    pub compaction: Compaction,
    /// True to give each node a reader, on the lane of its final reads.
    pub has_readers: bool,
    /// Free bytes of the fullest node, if it has a quota.
    pub room: Option<u64>,
}

impl LoadGenerator {
    /// Starts the clients. They use the lanes of `history_handle` from 0 on, and the readers use
    /// the next ones. Must run on a `LocalSet`.
    pub fn start(options: LoadOptions<'_>, history_handle: &HistoryHandle) -> LoadGenerator {
        let mut side_tasks = JoinSet::new();
        let etcd_workloads = start_etcd_workloads(&options, history_handle, &mut side_tasks);
        let LoadOptions { workload, seed, prefixes, nodes, connector, has_readers, .. } = options;
        let probes =
            Probes::start(workload, &prefixes, nodes, &connector, history_handle, &mut side_tasks);
        let (stop, stopped) = watch::channel(false);
        let keys = Rc::new(RefCell::new(KeyPool::below(&prefixes.keys, workload)));
        let shared_nodes = Rc::new(RefCell::new(nodes.to_vec()));
        let interval = |clients: f64, share: f64| {
            Duration::from_secs_f64(clients / (f64::from(workload.rate) * share))
        };
        let workers_share = if has_readers { 1.0 - READERS_SHARE } else { 1.0 };
        let worker = |number: u32| Worker {
            lane: number.into(),
            process: history_handle.process(number.into()),
            operations: RegisterOperations::new(seed, number, workload),
            // A separate source, so that switching nodes does not change the operations.
            random: Random::from_seed(seed ^ u64::from(number + 1).wrapping_mul(0x9e37_79b9)),
            keys: keys.clone(),
            etcd_workloads: etcd_workloads.clone(),
            nodes: shared_nodes.clone(),
            interval: interval(workload.clients.into(), workers_share),
            connector: connector.clone(),
            workload: workload.clone(),
            history_handle: history_handle.clone(),
            stopped: stopped.clone(),
        };
        let clients = (0..workload.clients).map(worker);
        let mut clients = Vec::from_iter(clients.map(|worker| spawn_local(worker.run())));
        let first_reader = u64::from(workload.clients);
        let reader = |(lane, node): (u64, &NodeEndpoints)| Reader {
            node: node.clone(),
            lane,
            interval: interval(nodes.len() as f64, READERS_SHARE),
            keys: keys.clone(),
            connector: connector.clone(),
            workload: workload.clone(),
            history_handle: history_handle.clone(),
            stopped: stopped.clone(),
        };
        let read_nodes = if has_readers { nodes } else { &[] };
        let readers = Vec::from_iter((first_reader..).zip(read_nodes).map(reader));
        let last_reader = readers.last().cloned();
        clients.extend(readers.into_iter().map(|reader| spawn_local(reader.run())));
        LoadGenerator {
            stop,
            nodes: shared_nodes,
            last_reader,
            reader_lanes: nodes
                .iter()
                .map(|endpoints| endpoints.node)
                .zip(first_reader..)
                .collect(),
            clients: Tasks(clients),
            has_leases: workload.has_leases(),
            connector,
            prefixes,
            etcd_workloads,
            probes,
            _side_tasks: side_tasks,
        }
    }

    /// Lets the clients follow the members: a node that has joined gets a reader too.
    pub(crate) fn follow(&mut self, members: &[NodeEndpoints]) {
        for node in members {
            if let Some(reader) = &mut self.last_reader
                && !self.reader_lanes.contains_key(&node.node)
            {
                reader.node = node.clone();
                reader.lane = reader.history_handle.lanes() - 1;
                self.reader_lanes.insert(node.node, reader.lane);
                self.clients.0.push(spawn_local(reader.clone().run()));
            }
        }
        self.use_only(members);
    }

    /// Sends the clients to these nodes when they next connect, unless there are none.
    pub(crate) fn use_only(&self, nodes: &[NodeEndpoints]) {
        if !nodes.is_empty() {
            self.nodes.replace(nodes.to_vec());
        }
    }

    /// Returns a function that stops the clients early.
    pub(crate) fn stopper(&self) -> impl FnOnce() + use<> {
        let stop = self.stop.clone();
        move || {
            stop.send_replace(true);
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        *self.stop.borrow()
    }

    /// Stops the clients, and returns when their operations have ended. Most end within the timeout
    /// of a request. An append takes several requests, and more if other clients are faster. The
    /// watches on each node continue.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        self.clients.join().await;
    }
}

/// Starts the workloads of etcd's API, if there are any, on the nodes that serve it.
fn start_etcd_workloads(
    options: &LoadOptions<'_>,
    history_handle: &HistoryHandle,
    watches: &mut JoinSet<()>,
) -> Option<Rc<EtcdWorkloads>> {
    let &LoadOptions { workload, seed, ref prefixes, ref connector, compaction, room, .. } =
        options;
    let leases = lease_id_range(history_handle.began_unix_millis());
    let group_options = GroupOptions { workload, seed, prefixes, leases, compaction, room };
    let groups = Rc::new(Groups::new(&group_options)?);
    let timeout = workload.timeout() / 2;
    let member = |node: &NodeEndpoints| {
        let limits = Options::default().with_timeout(timeout).with_attempt_timeout(timeout);
        Some(Member { node: node.node, client: connector.etcd_client([node], limits).ok()? })
    };
    let members = Vec::from_iter(options.nodes.iter().filter_map(member));
    if members.is_empty() {
        return None;
    }
    connector.recorder.as_ref()?.groups.get_or_init(|| groups.clone());
    Some(Rc::new(EtcdWorkloads::start(&group_options, groups, members, history_handle, watches)))
}

/// Tasks that are aborted when this value is dropped.
struct Tasks(Vec<JoinHandle<()>>);

impl Tasks {
    async fn join(mut self) {
        join_all(&mut self.0).await;
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

/// One client, and the processes that replace it.
struct Worker {
    lane: u64,
    process: u64,
    operations: RegisterOperations,
    random: Random,
    keys: Rc<RefCell<KeyPool>>,
    etcd_workloads: Option<Rc<EtcdWorkloads>>,
    nodes: Rc<RefCell<Vec<NodeEndpoints>>>,
    /// Average time from one operation to the next.
    interval: Duration,
    connector: Connector,
    workload: Workload,
    history_handle: HistoryHandle,
    stopped: watch::Receiver<bool>,
}

impl Worker {
    async fn run(mut self) {
        let interval = self.interval;
        let mut turn = Instant::now() + self.random.duration(Duration::ZERO..interval);
        while let Some(node_clients) = self.connect_to_any().await {
            let stay = OPERATIONS_PER_NODE.start
                + self.random.below(OPERATIONS_PER_NODE.end - OPERATIONS_PER_NODE.start);
            let mut refusals = 0;
            for _ in 0..stay {
                if self.unless_stopped(sleep_until(turn)).await.is_none() {
                    return;
                }
                let outcome = self.take_turn(&node_clients).await;
                let pace = self.random.duration(interval / 2..interval * 3 / 2);
                turn = (turn + pace).max(Instant::now());
                match outcome {
                    Outcome::Unknown => {
                        self.process = self.history_handle.process(self.lane);
                        break;
                    }
                    Outcome::Failed => refusals += 1,
                    Outcome::Ok { .. } | Outcome::Mismatch => refusals = 0,
                }
                if refusals == MAX_REFUSALS {
                    break;
                }
            }
        }
    }

    /// Connects to a random node. Returns `None` when it is time to stop.
    async fn connect_to_any(&mut self) -> Option<NodeClients> {
        loop {
            let index = self.random.below(self.nodes.borrow().len() as u64) as usize;
            let node = self.nodes.borrow()[index].clone();
            let connector = self.connector.clone();
            let most = self.workload.timeout();
            let timeout = self.random.duration(most / 4..most);
            match self.unless_stopped(connector.connect(&node, timeout, CONNECT_TIMEOUT)).await? {
                Some(node_clients) => return Some(node_clients),
                None => self.unless_stopped(sleep(RECONNECT_DELAY)).await?,
            }
        }
    }

    async fn unless_stopped<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.stopped.wait_for(|stopped| *stopped) => None,
            done = work => Some(done),
        }
    }

    /// Sends one request of etcd's API, or performs one operation on a register and records its
    /// start and its end.
    async fn take_turn(&mut self, node_clients: &NodeClients) -> Outcome {
        if let Some((workloads, client)) =
            self.etcd_workloads.as_ref().zip(node_clients.etcd.as_ref())
            && let Some(outcome) = workloads.take_turn(client, &mut self.random).await
        {
            return outcome;
        }
        let planned = self.operations.next(&mut self.keys.borrow_mut());
        let invocation =
            Invocation { process: self.process, node: node_clients.node.0, operation: planned };
        self.history_handle.invoke(&invocation);
        let ended = node_clients.perform(&invocation.operation, self.workload.reads).await;
        self.history_handle.complete(&invocation, &ended);
        self.keys.borrow_mut().ended(&invocation.operation, &ended);
        ended.outcome
    }
}
