//! Threads that serve etcd's API, so that the replica's thread is left to consensus.
//!
//! Each has its own runtime, connections and watches, and runs the same services as the replica's
//! thread does when there are none. Two things pass between it and the replica's thread: batches of
//! [jobs](link) in both directions, and [copies](replica_copy) of the replica.
//!
//! The replica's thread accepts each connection, and gives it to the thread that has the fewest. A
//! connection that turns out to use the native protocol returns to the replica's thread.

mod backend;
mod link;
mod outbox;
mod replica_copy;
mod thread;

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;

use futures::future::join_all;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::coop::consume_budget;

use crate::client_metrics::ClientMetrics;
use crate::node_parts::{AbortOnDrop, NodeParts, spawn};
use kvraft_grpc::{Accepted, Server};
use kvraft_peer::WireFormat;
use kvraft_storage::Disk;
pub use link::ReplicaSide;
use link::{ClientJob, ReplicaJob};
use outbox::{Batch, Outbox};
use replica_copy::ReplicaCopy;
use thread::ThreadSetup;

/// Highest default. With more threads, the replica's thread limits the rate of requests anyway.
const MAX_DEFAULT_THREADS: usize = 8;

/// Returns the number of client threads for a node that has this many cores to itself.
pub fn default_count(cores: usize) -> usize {
    // On one core, the threads would only take turns.
    if cores < 2 { 0 } else { cores.min(MAX_DEFAULT_THREADS) }
}

/// The client threads of a node. Dropping this closes their connections.
#[derive(Default)]
pub struct ClientThreads {
    threads: Vec<ClientThread>,
}

/// A client thread, as the replica's thread sees it.
struct ClientThread {
    jobs: Rc<Outbox<ClientJob>>,
    /// Has one more reference for each open connection.
    connections: Arc<()>,
    /// The thread ends when this is dropped.
    stop: oneshot::Sender<()>,
    handle: JoinHandle<()>,
    _tasks: [AbortOnDrop; 2],
}

impl ClientThreads {
    /// Starts `count` threads, which inherit the sandbox of the calling one.
    pub fn start<C: WireFormat, D: Disk + 'static>(
        count: usize,
        node: &NodeParts<C, D>,
        server: &Server,
        metrics: &ClientMetrics,
        replica: ReplicaSide,
    ) -> io::Result<ClientThreads> {
        let mut started = ClientThreads::default();
        if count == 0 {
            return Ok(started);
        }
        let copies = publish_copies(node);
        for number in 1..=count {
            let (to_client, jobs) = outbox::channel();
            let (to_replica, from_client) = outbox::channel();
            let (stop, stopped) = oneshot::channel();
            let setup = ThreadSetup {
                create_server: Box::new(server.for_another_thread()),
                create_hub: Box::new(node.hub.for_another_thread()),
                metrics: metrics.clone(),
                identity: replica.backend.identity().clone(),
                config: node.config.clone(),
                copies: copies.clone(),
                jobs,
                to_replica,
            };
            let handle = setup.spawn(number, stopped)?;
            let jobs = Outbox::new();
            let _tasks = [
                spawn(jobs.clone().run(to_client)),
                spawn(run_jobs(from_client, replica.clone(), jobs.clone())),
            ];
            let connections = Arc::default();
            started.threads.push(ClientThread { jobs, connections, stop, handle, _tasks });
        }
        Ok(started)
    }

    pub fn is_empty(&self) -> bool {
        self.threads.is_empty()
    }

    /// Gives a connection to the thread that has the fewest.
    pub fn serve(&self, accepted: Accepted) {
        let load = |thread: &&ClientThread| Arc::strong_count(&thread.connections);
        let Some(thread) = self.threads.iter().min_by_key(load) else { return };
        let counted = Arc::clone(&thread.connections);
        thread.jobs.push(Box::new(move |client| {
            let serving = Rc::clone(&client.server).serve_accepted(accepted);
            tokio::task::spawn_local(async move {
                serving.await;
                drop(counted);
            });
        }));
    }

    /// Waits until every thread has run a job, which shows that none hangs.
    pub async fn ping(&self) {
        let pings = self.threads.iter().map(|thread| {
            let (pong, ping) = oneshot::channel::<()>();
            thread.jobs.push(Box::new(|_| drop(pong)));
            ping
        });
        join_all(pings).await;
    }
}

impl Drop for ClientThreads {
    fn drop(&mut self) {
        let stop = |ClientThread { stop, handle, .. }| {
            drop(stop);
            handle
        };
        let handles: Vec<_> = self.threads.drain(..).map(stop).collect();
        // A panic has been reported already.
        handles.into_iter().for_each(|handle| drop(handle.join()));
    }
}

/// Makes the event loop publish a copy of the replica after each turn.
fn publish_copies<C: WireFormat, D: Disk + 'static>(
    node: &NodeParts<C, D>,
) -> watch::Receiver<Arc<ReplicaCopy>> {
    let (published, copies) = watch::channel(ReplicaCopy::of(&node.view.replica.borrow(), false));
    // The replica's parts refer to the inbox, so strong references would form a cycle.
    let replica = Rc::downgrade(&node.view.replica);
    let in_flight = Rc::downgrade(&node.in_flight);
    let publish = move || {
        if let (Some(replica), Some(in_flight)) = (replica.upgrade(), in_flight.upgrade()) {
            ReplicaCopy::of(&replica.borrow(), in_flight.is_closed()).publish(&published);
        }
    };
    node.inbox.after_turn.get_or_init(|| Box::new(publish));
    copies
}

/// Runs the jobs of one client thread on the replica's thread.
async fn run_jobs(
    mut batches: mpsc::Receiver<Batch<ReplicaJob>>,
    replica: ReplicaSide,
    replies: Rc<Outbox<ClientJob>>,
) {
    while let Some(batch) = batches.recv().await {
        for job in batch.into_iter().flatten() {
            job(&replica, &replies);
            // A batch of thousands must not delay a heartbeat.
            consume_budget().await;
        }
    }
}
