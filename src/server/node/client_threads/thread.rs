//! The life of one client thread.

use std::future::ready;
use std::io;
use std::rc::Rc;
use std::thread::JoinHandle;

use tokio::sync::{mpsc, oneshot};
use tokio::task::LocalSet;

use crate::event_loop::LINGER;
use crate::node_parts::spawn_detached;
use crate::outbox::{Batch, Outbox};
use crate::replica_link::{BackendSettings, ClientJob, ReplicaJob, Route};
use kvraft_grpc::read_batcher::{ReadGroups, RequestCount};
use kvraft_grpc::replica_copy::{Copies, CopyReader};
use kvraft_grpc::watch::{Hub, Source};
use kvraft_grpc::{Backend, Server, ThreadParts};
use kvraft_net::pacer::Pacer;
use kvraft_net::runtime::Runtime;

/// Everything that a new thread gets from the replica's thread.
pub struct ThreadSetup {
    pub create_server: Box<dyn FnOnce(ThreadParts) -> Server + Send>,
    pub create_hub: Box<dyn FnOnce(Rc<dyn Source>) -> Hub + Send>,
    pub settings: BackendSettings,
    pub copies: Copies,
    pub read_requests: RequestCount,
    pub jobs: mpsc::Receiver<Batch<ClientJob>>,
    pub to_replica: mpsc::Sender<Batch<ReplicaJob>>,
}

impl ThreadSetup {
    /// Starts the thread, which runs until the sender of `stop` is dropped.
    pub fn spawn(self, number: usize, stop: oneshot::Receiver<()>) -> io::Result<JoinHandle<()>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name(format!("client-{number}")).spawn(move || {
            LocalSet::new().block_on(&runtime, async {
                self.start_tasks();
                let _ = stop.await;
                tokio::time::sleep(LINGER).await;
            });
            // Nobody needs the result of a large query that is still running.
            runtime.shutdown_background();
        })
    }

    fn start_tasks(self) {
        let outbox = Outbox::new();
        let route = Route::OtherThread(outbox.clone());
        let reader = CopyReader::new(self.copies, self.create_hub);
        let confirming = route.clone();
        let reads = ReadGroups::new(&Runtime::Tokio, self.read_requests, move |timeout| {
            confirming.call(move |replica| replica.reads.enqueue(timeout))
        });
        spawn_detached(outbox.run(self.to_replica));
        spawn_detached(reader.hub.clone().run());
        spawn_detached(reader.clone().follow_replica());
        let backend = self.settings.backend(route.clone(), reader, reads, Pacer::default());
        let server = Rc::new((self.create_server)(server_parts(backend, route)));
        spawn_detached(run_jobs(self.jobs, server));
    }
}

fn server_parts(backend: Rc<dyn Backend>, route: Route) -> ThreadParts {
    let for_metrics = route.clone();
    ThreadParts {
        backend,
        metrics: Rc::new(move || for_metrics.call(|replica| ready((replica.metrics_page)()))),
        native: Rc::new(move |preface, mut stream| {
            route.call(move |replica| {
                // Without a free file descriptor, this thread goes on watching the socket.
                let _ = stream.move_to_this_thread();
                (replica.native)(preface, stream)
            })
        }),
    }
}

async fn run_jobs(mut batches: mpsc::Receiver<Batch<ClientJob>>, server: Rc<Server>) {
    while let Some(batch) = batches.recv().await {
        batch.into_iter().flatten().for_each(|job| job(&server));
    }
}
