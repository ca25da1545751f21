//! Request to stop the node.

use std::cell::Cell;
use std::sync::Arc;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, SetOnce};

/// Request to stop, made by a signal or an operator, and handled by the event loop.
#[derive(Debug, Default)]
pub struct Shutdown {
    requested: SetOnce<()>,
    started: SetOnce<()>,
    /// True until the clients of etcd's API have been sent away.
    has_clients: Cell<bool>,
    /// Wakes the event loop.
    notify: Arc<Notify>,
}

impl Shutdown {
    /// Creates the initial state, without a request.
    pub fn new(notify: Arc<Notify>) -> Shutdown {
        Shutdown { notify, ..Shutdown::default() }
    }

    /// Asks the node to stop.
    pub fn ask(&self, who: &str) {
        if self.requested.set(()).is_ok() {
            tracing::info!("stopping: requested by {who}");
        }
        self.notify.notify_one();
    }

    /// Runs `dismiss_clients` between the request and the first refusal.
    pub(crate) async fn before_refusing(&self, dismiss_clients: impl Future<Output = ()>) {
        self.has_clients.set(true);
        self.requested.wait().await;
        dismiss_clients.await;
        self.has_clients.set(false);
        self.notify.notify_one();
    }

    pub(crate) fn may_refuse(&self) -> bool {
        self.is_asked() && !self.has_clients.get()
    }

    /// True if a stop was requested.
    pub fn is_asked(&self) -> bool {
        self.requested.initialized()
    }

    /// Records that the node refuses new requests.
    pub fn take(&self) {
        let _ = self.started.set(());
    }

    /// Waits until the node refuses new requests.
    pub async fn taken(&self) {
        self.started.wait().await;
    }
}

/// Listens for SIGTERM and SIGINT from now on. The future returns the name of the first one.
pub(crate) fn stop_signal() -> std::io::Result<impl Future<Output = &'static str>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        }
    })
}
