//! The life of one client thread.

use std::future::ready;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use nix::libc;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{LocalSet, spawn_local};

use super::backend::{CopyReads, ThreadBackend};
use super::link::{ClientJob, ClientSide, Link, ReplicaJob};
use super::outbox::{Batch, Outbox};
use super::replica_copy::{CurrentCopy, ReplicaCopy};
use crate::client_metrics::ClientMetrics;
use crate::event_loop::LINGER;
use crate::read_batcher::ReadBatcher;
use kvraft_config::NodeConfig;
use kvraft_grpc::watch::{Hub, Source};
use kvraft_grpc::{Backend, Identity, Server, ThreadParts};
use kvraft_net::pacer::Pacer;

/// Interval at which a thread without requests and watches follows the replica. An old copy keeps
/// replaced data in memory, but following every turn would wake all threads for each write.
const IDLE_REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// Everything that a new thread gets from the replica's thread.
pub struct ThreadSetup {
    pub create_server: Box<dyn FnOnce(ThreadParts) -> Server + Send>,
    pub create_hub: Box<dyn FnOnce(Rc<dyn Source>) -> Hub + Send>,
    pub metrics: ClientMetrics,
    pub identity: Identity,
    pub config: NodeConfig,
    pub copies: watch::Receiver<Arc<ReplicaCopy>>,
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
        let link = Link(Outbox::new());
        let copy = Rc::new(CurrentCopy::new(self.copies));
        let hub = Rc::new((self.create_hub)(copy.clone()));
        let confirming = link.clone();
        let batcher = Rc::new(ReadBatcher::through(move |timeout| confirming.confirm(timeout)));
        spawn_local(link.0.clone().run(self.to_replica));
        spawn_local(hub.clone().run());
        spawn_local(batcher.clone().run());
        let backend = Rc::new(ThreadBackend {
            reads: Rc::new(CopyReads { link, copy, batcher, pacer: Pacer::default() }),
            hub,
            metrics: Rc::new(self.metrics),
            identity: self.identity,
            config: self.config,
        });
        let server = Rc::new((self.create_server)(server_parts(&backend)));
        spawn_local(follow_replica(backend.clone()));
        spawn_local(run_jobs(self.jobs, ClientSide { backend, server }));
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

fn server_parts(backend: &Rc<ThreadBackend>) -> ThreadParts {
    let copy = Rc::clone(&backend.reads.copy);
    let for_metrics = backend.reads.link.clone();
    let for_native = backend.reads.link.clone();
    ThreadParts {
        backend: backend.clone(),
        may_serve: Box::new(move || copy.get().may_serve),
        metrics: Rc::new(move || for_metrics.call(|replica| ready((replica.metrics)()))),
        native: Rc::new(move |preface, mut stream| {
            for_native.call(move |replica| {
                // Without a free file descriptor, this thread goes on watching the socket.
                let _ = stream.move_to_this_thread();
                (replica.native)(preface, stream)
            })
        }),
    }
}

async fn run_jobs(mut batches: mpsc::Receiver<Batch<ClientJob>>, client: ClientSide) {
    while let Some(batch) = batches.recv().await {
        client.backend.refresh();
        batch.into_iter().flatten().for_each(|job| job(&client));
    }
}

/// Takes new copies when no request does.
async fn follow_replica(backend: Rc<ThreadBackend>) {
    let mut published = backend.reads.copy.published.clone();
    while published.changed().await.is_ok() {
        backend.refresh();
        let _ = tokio::time::timeout(IDLE_REFRESH_INTERVAL, backend.hub.until_used()).await;
    }
}
