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
use super::generator::{Generator, KeyPool, KeyPrefixes, lease_id_range};
use super::history_handle::HistoryHandle;
use super::history_writer::{Invocation, OperationEnd};
use super::kubernetes::{Compaction, GENERATED, Member, Objects};
use super::node_endpoints::NodeEndpoints;
use super::probes::Probes;
use super::reader::Reader;
use super::watchers::{Aim, Watchers};
use super::workload::{Workload, WorkloadKind};
use kvraft_checker::history::{Found, Outcome};
use kvraft_etcd_client::Options;
use kvraft_requests::GeneratorOptions;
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
/// Share of the clients' turns for the workload `kubernetes`.
const KUBERNETES_SHARE: f64 = 0.2;
/// Average number of its requests between two compactions. They leave watches a past to start from.
const COMPACTION_INTERVAL: u64 = 1_000;

/// Total size of its large values: this part of the room in the quota, up to a maximum.
const LARGE_VALUES_DIVISOR: u64 = 32;
const MAX_LARGE_BYTES: u64 = 6 << 20;

/// Length up to which it pads some of its other values.
const PADDING: usize = 1_000;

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
    remainder: StoppedLoad,
    pub(super) connector: Connector,
    pub(super) prefixes: KeyPrefixes,
    /// Workload `kubernetes`, if it runs.
    pub(super) objects: Option<Rc<Objects>>,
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

/// Remains of the load after the clients have ended.
pub struct StoppedLoad {
    /// Prefix of all keys.
    pub prefix: String,
    /// True if the clients may have left leases.
    pub has_leases: bool,
    /// First unused lane of the history.
    pub lane: u64,
    pub watchers: Option<Watchers>,
}

impl LoadGenerator {
    /// Starts the clients. They use the lanes of `history_handle` from 0 on, and the watch clients
    /// use the next ones. Must run on a `LocalSet`.
    pub fn start(options: LoadOptions<'_>, history_handle: &HistoryHandle) -> LoadGenerator {
        let mut side_tasks = JoinSet::new();
        let objects = start_kubernetes(&options, history_handle, &mut side_tasks);
        let LoadOptions { workload, seed, prefixes, nodes, connector, has_readers, .. } = options;
        let probes =
            Probes::start(workload, &prefixes, nodes, &connector, history_handle, &mut side_tasks);
        let prefix = &prefixes.keys;
        let (stop, stopped) = watch::channel(false);
        let leases = lease_id_range(history_handle.began_unix_millis());
        let keys = Rc::new(RefCell::new(KeyPool::below(prefixes.clone(), leases, workload)));
        let watchers = workload.is_watched().then(|| {
            let keys = keys.clone();
            let aim: Aim = Rc::new(move |random| keys.borrow().aim(random));
            let lane = u64::from(workload.clients);
            Watchers::start(seed, prefix, &aim, nodes, lane, history_handle, &connector)
        });
        let shared_nodes = Rc::new(RefCell::new(nodes.to_vec()));
        let interval = |clients: f64, share: f64| {
            Duration::from_secs_f64(clients / (f64::from(workload.rate) * share))
        };
        let workers_share = if has_readers { 1.0 - READERS_SHARE } else { 1.0 };
        let worker = |number: u32| Worker {
            lane: number.into(),
            process: history_handle.process(number.into()),
            generator: Generator::new(seed, number, workload),
            // A separate source, so that switching nodes does not change the operations.
            random: Random::from_seed(seed ^ u64::from(number + 1).wrapping_mul(0x9e37_79b9)),
            keys: keys.clone(),
            objects: objects.clone(),
            nodes: shared_nodes.clone(),
            interval: interval(workload.clients.into(), workers_share),
            connector: connector.clone(),
            workload: workload.clone(),
            history_handle: history_handle.clone(),
            stopped: stopped.clone(),
        };
        let clients = (0..workload.clients).map(worker);
        let mut clients = Vec::from_iter(clients.map(|worker| spawn_local(worker.run())));
        let (clients_lanes, watcher_lanes) = LoadGenerator::lanes(workload, nodes);
        let left = StoppedLoad {
            prefix: prefix.to_owned(),
            has_leases: workload.has_leases(),
            lane: clients_lanes + watcher_lanes,
            watchers,
        };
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
        let readers = Vec::from_iter((left.lane..).zip(nodes).filter(|_| has_readers).map(reader));
        let last_reader = readers.last().cloned();
        clients.extend(readers.into_iter().map(|reader| spawn_local(reader.run())));
        LoadGenerator {
            stop,
            nodes: shared_nodes,
            last_reader,
            reader_lanes: nodes.iter().map(|it| it.node).zip(left.lane..).collect(),
            clients: Tasks(clients),
            remainder: left,
            connector,
            prefixes,
            objects,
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

    /// Returns the number of lanes for the clients and for the watch clients.
    pub fn lanes(workload: &Workload, nodes: &[NodeEndpoints]) -> (u64, u64) {
        let watchers = if workload.is_watched() { Watchers::lanes(nodes) } else { 0 };
        (workload.clients.into(), watchers)
    }

    /// Stops the clients, and returns when their operations have ended. Most end within the timeout
    /// of a request. An append takes several requests, and more if other clients are faster. The
    /// watch clients continue.
    pub async fn stop(self) -> StoppedLoad {
        self.stop.send_replace(true);
        self.clients.join().await;
        self.remainder
    }
}

/// Starts the workload `kubernetes`, if it is wanted, on the nodes that serve etcd's API.
fn start_kubernetes(
    options: &LoadOptions<'_>,
    history_handle: &HistoryHandle,
    watches: &mut JoinSet<()>,
) -> Option<Rc<Objects>> {
    let LoadOptions { workload, seed, prefixes, nodes, connector, compaction, .. } = options;
    if !workload.kinds.contains(&WorkloadKind::Kubernetes) {
        return None;
    }
    let timeout = workload.timeout() / 2;
    let member = |it: &NodeEndpoints| {
        let client = connector.etcd_client(
            [it],
            Options::default().with_timeout(timeout).with_attempt_timeout(timeout),
        );
        Some(Member::new(it.node, client.ok()?))
    };
    let members: Vec<_> = nodes.iter().filter_map(member).collect();
    // The watches of the other workloads must not cover these keys.
    let prefix = format!("{}-objects/", prefixes.keys.trim_end_matches('/'));
    let recorder = connector.recorder.as_ref().filter(|_| !members.is_empty())?;
    let generated = generator_options(options, format!("{prefix}{GENERATED}"), history_handle);
    let generator = Rc::new(RefCell::new(kvraft_requests::Generator::new(generated)));
    let generator = recorder.generator.get_or_init(|| generator).clone();
    Some(Objects::start(prefix, members, *compaction, *seed, generator, watches))
}

fn generator_options(
    options: &LoadOptions<'_>,
    prefix: String,
    history_handle: &HistoryHandle,
) -> GeneratorOptions {
    // The other workloads take their leases from the start of the range, the probes from its end.
    let ids = lease_id_range(history_handle.began_unix_millis());
    let middle = ids.start.midpoint(ids.end);
    let workload = options.workload;
    GeneratorOptions {
        seed: options.seed,
        prefix,
        leases: if workload.has_leases() { middle..middle.midpoint(ids.end) } else { 0..0 },
        queues: workload.kinds.contains(&WorkloadKind::LockService),
        range_stream: true,
        compaction_interval: (options.compaction == Compaction::Allowed)
            .then_some(COMPACTION_INTERVAL),
        padding: PADDING,
        max_txn_ops: None,
        large_bytes: MAX_LARGE_BYTES.min(options.room.unwrap_or(u64::MAX) / LARGE_VALUES_DIVISOR),
    }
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
    generator: Generator,
    random: Random,
    keys: Rc<RefCell<KeyPool>>,
    objects: Option<Rc<Objects>>,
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
                let outcome = match self.run_kubernetes_request(node_clients.node).await {
                    Some(outcome) => outcome,
                    None => self.run_operation(&node_clients).await.outcome,
                };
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

    /// Gives this turn to the workload `kubernetes`, or returns `None`.
    async fn run_kubernetes_request(&mut self, node: NodeId) -> Option<Outcome> {
        let objects = self.objects.as_ref().filter(|_| self.random.chance(KUBERNETES_SHARE))?;
        Some(match objects.perform(node).await {
            true => Outcome::Ok { found: Found::Nothing, rev: None },
            false => Outcome::Failed,
        })
    }

    /// Performs one operation, and records its start and its end.
    async fn run_operation(&mut self, node_clients: &NodeClients) -> OperationEnd {
        let planned = self.generator.next(&mut self.keys.borrow_mut());
        let invocation =
            Invocation { process: self.process, node: node_clients.node.0, operation: planned };
        self.history_handle.invoke(&invocation);
        let ended = node_clients.perform(&invocation.operation, self.workload.reads).await;
        self.history_handle.complete(&invocation, &ended);
        self.generator.ended(&mut self.keys.borrow_mut(), &invocation.operation, &ended);
        ended
    }
}
