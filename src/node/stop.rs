//! Request to stop the node.

use std::cell::Cell;
use std::sync::Arc;

use tokio::sync::Notify;

/// Request to stop, made by a signal or an operator, and handled by the event loop.
#[derive(Debug)]
pub struct Stop {
    asked: Cell<bool>,
    taken: Cell<bool>,
    took: Notify,
    /// Wakes the event loop.
    bell: Arc<Notify>,
}

impl Stop {
    /// Creates the initial state, without a request.
    pub fn new(bell: Arc<Notify>) -> Stop {
        Stop { asked: Cell::new(false), taken: Cell::new(false), took: Notify::new(), bell }
    }

    /// Asks the node to stop.
    pub fn ask(&self, who: &str) {
        if !self.asked.replace(true) {
            tracing::info!("stopping: requested by {who}");
        }
        self.bell.notify_one();
    }

    /// True if a stop was requested.
    pub fn is_asked(&self) -> bool {
        self.asked.get()
    }

    /// Records that the node refuses new requests.
    pub fn take(&self) {
        self.taken.set(true);
        self.took.notify_waiters();
    }

    /// Waits until the node refuses new requests.
    pub async fn taken(&self) {
        while !self.taken.get() {
            self.took.notified().await;
        }
    }
}
