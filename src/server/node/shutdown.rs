//! Request to stop the node.

use std::cell::Cell;
use std::sync::Arc;

use tokio::sync::Notify;

/// Request to stop, made by a signal or an operator, and handled by the event loop.
#[derive(Debug)]
pub struct Shutdown {
    requested: Cell<bool>,
    started: Cell<bool>,
    /// True until the clients of etcd's API have been sent away.
    has_clients: Cell<bool>,
    on_request: Notify,
    on_start: Notify,
    /// Wakes the event loop.
    notify: Arc<Notify>,
}

impl Shutdown {
    /// Creates the initial state, without a request.
    pub fn new(notify: Arc<Notify>) -> Shutdown {
        Shutdown {
            requested: Cell::new(false),
            started: Cell::new(false),
            has_clients: Cell::new(false),
            on_request: Notify::new(),
            on_start: Notify::new(),
            notify,
        }
    }

    /// Asks the node to stop.
    pub fn ask(&self, who: &str) {
        if !self.requested.replace(true) {
            tracing::info!("stopping: requested by {who}");
        }
        self.on_request.notify_one();
        self.notify.notify_one();
    }

    /// Runs `dismiss_clients` between the request and the first refusal.
    pub(crate) async fn before_refusing(&self, dismiss_clients: impl Future<Output = ()>) {
        self.has_clients.set(true);
        self.on_request.notified().await;
        dismiss_clients.await;
        self.has_clients.set(false);
        self.notify.notify_one();
    }

    pub(crate) fn may_refuse(&self) -> bool {
        self.is_asked() && !self.has_clients.get()
    }

    /// True if a stop was requested.
    pub fn is_asked(&self) -> bool {
        self.requested.get()
    }

    /// Records that the node refuses new requests.
    pub fn take(&self) {
        self.started.set(true);
        self.on_start.notify_waiters();
    }

    /// Waits until the node refuses new requests.
    pub async fn taken(&self) {
        while !self.started.get() {
            self.on_start.notified().await;
        }
    }
}
