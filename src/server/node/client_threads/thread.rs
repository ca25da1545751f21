//! The life of one client thread.

use std::future::ready;
use std::io;
use std::rc::Rc;
use std::thread::JoinHandle;

use nix::libc;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};

use crate::event_loop::LINGER;
use crate::outbox::{Batch, Outbox};
use crate::replica_link::{BackendSettings, ClientJob, ReplicaJob, Route};
use kvraft_grpc::read_batcher::ReadBatcher;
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
    pub jobs: mpsc::Receiver<Batch<ClientJob>>,
    pub to_replica: mpsc::Sender<Batch<ReplicaJob>>,
}

impl ThreadSetup {
    /// Starts the thread, which runs until the sender of `stop` is dropped.
    pub fn spawn(self, number: usize, stop: oneshot::Receiver<()>) -> io::Result<JoinHandle<()>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name(format!("client-{number}")).spawn(move || {
            stop_preempting();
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
        let batcher = Rc::new(ReadBatcher::through(&Runtime::Tokio, move |timeout| {
            confirming.call(async move |replica| replica.reads.confirm(timeout).await)
        }));
        spawn_local(outbox.run(self.to_replica));
        spawn_local(reader.hub.clone().run());
        spawn_local(reader.clone().follow_replica());
        spawn_local(batcher.clone().run());
        let backend = self.settings.backend(route.clone(), reader, batcher, Pacer::default());
        let server = Rc::new((self.create_server)(server_parts(backend, route)));
        spawn_local(run_jobs(self.jobs, server));
    }
}

/// Keeps this thread from taking the core of a thread that wakes it. Its share of CPU time stays.
///
/// On busy cores, Linux would interrupt the replica's thread for each batch of replies, and a local
/// client for each request. Batches would then stay tiny, which costs a fifth of the gets.
#[expect(unsafe_code, reason = "neither nix nor rustix wraps this call")]
fn stop_preempting() {
    // SAFETY: zero is valid for each field, and the kernel only reads the parameters. If it refuses
    // the policy, the thread keeps its old one.
    unsafe {
        let parameters: libc::sched_param = std::mem::zeroed();
        // musl's function of this name always fails.
        libc::syscall(libc::SYS_sched_setscheduler, 0, libc::SCHED_BATCH, &parameters);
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
