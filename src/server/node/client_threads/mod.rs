//! Threads that serve etcd's API, so that the replica's thread is left to consensus.
//!
//! Each has its own runtime, connections and watches, and runs the same services as the replica's
//! thread does when there are none. Two things pass between it and the replica's thread: batches of
//! [jobs](crate::replica_link) in both directions, and [copies](kvraft_grpc::replica_copy) of the
//! replica.
//!
//! The replica's thread accepts each connection, and gives it to the thread that has the fewest. A
//! connection that turns out to use the native protocol returns to the replica's thread.

mod thread;

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;

use futures::future::join_all;
use tokio::sync::{mpsc, oneshot};
use tokio::task::coop::consume_budget;

use crate::node_parts::{AbortOnDrop, NodeParts, spawn, spawn_detached};
use crate::outbox::{self, Batch, Outbox};
use crate::peer::WireFormat;
use crate::replica_link::{BackendSettings, ClientJob, ReplicaJob, ReplicaSide};
use kvraft_grpc::{Accepted, Server};
use kvraft_storage::Disk;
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
        settings: &BackendSettings,
        replica: &Rc<ReplicaSide>,
    ) -> io::Result<ClientThreads> {
        let mut started = ClientThreads::default();
        for number in 1..=count {
            let (to_client, jobs) = outbox::channel();
            let (to_replica, from_client) = outbox::channel();
            let (stop, stopped) = oneshot::channel();
            let setup = ThreadSetup {
                create_server: Box::new(server.for_another_thread()),
                create_hub: Box::new(node.reader.hub.for_another_thread()),
                settings: settings.clone(),
                copies: node.publisher.subscribe(),
                read_requests: replica.reads.requests.clone(),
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
        // The publisher withdraws its copy during a turn unless it knows of every other reader.
        assert!(node.publisher.readers() > count, "each thread has subscribed to the copies");
        Ok(started)
    }

    pub fn is_empty(&self) -> bool {
        self.threads.is_empty()
    }

    /// Gives a connection to the thread that has the fewest.
    pub fn serve(&self, accepted: Accepted) {
        let load = |thread: &&ClientThread| Arc::strong_count(&thread.connections);
        let thread = self.threads.iter().min_by_key(load).expect("the node has client threads");
        let counted = Arc::clone(&thread.connections);
        thread.jobs.push(Box::new(move |server| {
            let serving = Rc::clone(server).serve_accepted(accepted);
            spawn_detached(async move {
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

/// Runs the jobs of one client thread on the replica's thread.
async fn run_jobs(
    mut batches: mpsc::Receiver<Batch<ReplicaJob>>,
    replica: Rc<ReplicaSide>,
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
