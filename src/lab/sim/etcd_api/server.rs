//! The services of etcd's API on one simulated node, from its start to its crash.
//!
//! Each thread has the backend of a real one, with its own copy of the replica, its hub and its
//! batcher of reads. The simulation owns the replica, so the threads leave their requests for the
//! simulation to pass on.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{LocalBoxFuture, ready};

use super::executor::Executor;
use crate::SimulatedCore;
use crate::node::{CLUSTER, Node};
use crate::server_settings::ServerSettings;
use kvraft_grpc::copy_backend::{CopyBackend, CountedRead, ReplicaLink};
use kvraft_grpc::direct::{DirectConnection, DirectServer};
use kvraft_grpc::read_batcher::ReadBatcher;
use kvraft_grpc::replica_copy::{CopyPublisher, CopyReader, ReplicaCopy};
use kvraft_grpc::watch::{Hub, HubOptions, with_budget};
use kvraft_grpc::{Identity, SnapshotBytes};
use kvraft_kv::Answer;
use kvraft_kv::protocol::{AdminRequest, AdminResult, Consistency, Request, Response};
use kvraft_net::memory_budget::MemoryBudget;
use kvraft_net::pacer::Pacer;
use kvraft_replica::ReplicaStatus;
use kvraft_types::{Instant, LeaseId, Random, RequestId};

/// Probability that the replica's thread goes on before the next step of a task.
const PREEMPTION_CHANCE: f64 = 0.1;

/// Longest times until a woken client thread runs: usually, and on a busy machine.
const THREAD_DELAYS: [Duration; 2] = [Duration::from_micros(200), Duration::from_millis(10)];
const BUSY_CHANCE: f64 = 0.1;

/// Request of a service to its replica.
pub struct ReplicaRequest {
    pub request: Request,
    pub timeout: Duration,
    pub response: oneshot::Sender<Response>,
}

pub struct Server {
    /// Index of the node.
    pub node: usize,
    life: u64,
    pub budget: Arc<MemoryBudget>,
    pub executor: Executor,
    publisher: CopyPublisher,
    /// True if the replica has had a turn since its last copy.
    is_outdated: Cell<bool>,
    /// Copy of the replica's thread.
    pub own: CopyReader,
    /// The replica's thread, and then the client threads.
    threads: Vec<DirectServer>,
    link: SimLink,
    /// Requests that the replica has not answered yet.
    pub awaited: RefCell<BTreeMap<RequestId, oneshot::Sender<Response>>>,
    /// Indexes of the clients whose calls have ended.
    pub answered_clients: Rc<RefCell<Vec<usize>>>,
    /// Time at which the threads run next. Events for other times are obsolete.
    pub due: Cell<Option<Instant>>,
    random: RefCell<Random>,
}

impl Server {
    pub fn new(node: &Node<impl SimulatedCore>, settings: &ServerSettings, seed: u64) -> Server {
        let executor = Executor::default();
        let runtime = &executor.runtime();
        let budget = MemoryBudget::on(runtime.clone(), node.limits);
        let publisher = CopyPublisher::new(ReplicaCopy::default());
        let options =
            HubOptions { watches: node.limits.watches, progress: settings.watch_progress };
        let create_hub = |copy| with_budget(Hub::new(copy, options), Arc::clone(&budget));
        let own = CopyReader::new(publisher.subscribe(), create_hub);
        let link = SimLink::default();
        let asking = link.clone();
        let batcher = Rc::new(ReadBatcher::default());
        executor.spawn(batcher.clone().run(move |read, time| asking.ask(read, time)));
        let start_thread = |reader: CopyReader| {
            executor.spawn(reader.hub.clone().run());
            DirectServer::new(Rc::new(CopyBackend {
                link: link.clone(),
                reader,
                reads: Rc::new(batcher.groups(runtime)),
                pacer: Pacer::on(runtime),
                identity: Identity { cluster: CLUSTER, node: node.id, url: String::new() },
                quota: Default::default(),
            }))
        };
        let mut threads = vec![start_thread(own.clone())];
        for _ in 0..settings.threads {
            let reader = CopyReader::new(publisher.subscribe(), own.hub.for_another_thread());
            executor.spawn(reader.clone().follow_replica());
            threads.push(start_thread(reader));
        }
        Server {
            node: node.id.0 as usize - 1,
            life: node.life,
            budget,
            executor,
            publisher,
            is_outdated: Cell::new(true),
            own,
            threads,
            link,
            awaited: RefCell::default(),
            answered_clients: Rc::default(),
            due: Cell::default(),
            random: RefCell::new(Random::from_seed(seed ^ node.id.0 << 32 ^ node.life)),
        }
    }

    /// Opens a connection to one of the threads, with a certificate if there is a `user`.
    pub fn connect(&self, user: Option<&str>) -> DirectConnection {
        let thread = self.random.borrow_mut().below(self.threads.len() as u64);
        self.threads[thread as usize].connect(user.map(str::to_owned))
    }

    /// Returns a call's task, which sets `has_written` if the replica applies a write of it.
    pub fn note_writes<F: Future + 'static>(
        &self,
        call: F,
        has_written: Rc<Cell<bool>>,
    ) -> impl Future<Output = F::Output> + use<F> {
        let current = Rc::clone(&self.link.has_written);
        let mut call = Box::pin(call);
        poll_fn(move |context| {
            current.set(Rc::clone(&has_written));
            call.poll_unpin(context)
        })
    }

    /// False once the node has crashed.
    pub fn runs_on(&self, node: &Node<impl SimulatedCore>) -> bool {
        self.life == node.life
    }

    /// Must be called after each turn of the node. Without a stream, no thread would notice the
    /// copy before it runs anyway, and most copies are never made.
    pub fn after_turn(&self, node: &Node<impl SimulatedCore>) {
        self.is_outdated.set(true);
        if self.own.hub.figures().feeds > 0 {
            self.publish(node);
        }
    }

    fn publish(&self, node: &Node<impl SimulatedCore>) {
        if let Some(replica) = &node.replica
            && self.is_outdated.replace(false)
        {
            self.publisher.publish(ReplicaCopy::of(replica, false));
            self.own.refresh();
        }
    }

    /// Runs the threads for a while. Returns their requests to the replica.
    pub fn run(&self, node: &Node<impl SimulatedCore>, now: Instant) -> Vec<ReplicaRequest> {
        self.publish(node);
        let random = &mut *self.random.borrow_mut();
        while self.executor.step(now, random) && !random.chance(PREEMPTION_CHANCE) {}
        self.link.requests.take()
    }

    /// Returns the time at which the threads have something to do.
    pub fn next_run(&self, now: Instant) -> Option<Instant> {
        if !self.executor.has_woken_tasks() {
            return self.executor.next_timer();
        }
        if self.threads.len() == 1 {
            return Some(now);
        }
        let mut random = self.random.borrow_mut();
        let longest = THREAD_DELAYS[usize::from(random.chance(BUSY_CHANCE))];
        Some(now + random.duration(Duration::ZERO..longest))
    }
}

#[derive(Clone, Default)]
struct SimLink {
    requests: Rc<RefCell<Vec<ReplicaRequest>>>,
    /// Flag of the call whose task is being polled.
    has_written: Rc<Cell<Rc<Cell<bool>>>>,
}

impl ReplicaLink for SimLink {
    type Read = Uncounted;

    fn ask(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        let (response, received) = oneshot::channel();
        self.requests.borrow_mut().push(ReplicaRequest { request, timeout, response });
        let has_written = self.has_written.take();
        let answered = received.map(move |response| {
            let response = response.expect("only a crash loses a request");
            has_written.update(|before| before || matches!(response, Response::Written(_)));
            response
        });
        answered.boxed_local()
    }

    /// The model does not check the order of a list of leases.
    fn lease_ends(&self) -> LocalBoxFuture<'static, Option<Vec<(Duration, LeaseId)>>> {
        ready(None).boxed_local()
    }

    fn begin_read(&self, _: Consistency) -> Uncounted {
        Uncounted
    }

    fn count_refusal_without_leader(&self, _: bool) {}

    // Only the services for members and maintenance use the remaining methods.

    fn status(&self) -> LocalBoxFuture<'static, ReplicaStatus> {
        pending().boxed_local()
    }

    fn order(&self, _: AdminRequest, _: Duration) -> LocalBoxFuture<'static, AdminResult> {
        pending().boxed_local()
    }

    fn open_snapshot(&self) -> Result<SnapshotBytes, String> {
        Err("a simulated snapshot has no file".to_owned())
    }
}

struct Uncounted;

impl CountedRead for Uncounted {
    fn confirmed(&mut self) {}

    fn ended(self, _: &Result<Option<Answer>, Response>) {}
}
