//! Limit on the open connections of a listener.
//!
//! # Problem
//! Each connection needs a file descriptor, and a process may have only a limited number. Clients
//! that hang, or that keep unused connections, must not lock out new clients. And a client that
//! cannot be served must learn this immediately: if its connection is not accepted, the server only
//! seems slow.
//!
//! # Rule
//! A listener accepts every connection. If the limit is reached, it closes the open connection that
//! is needed least:
//!
//! 1. the oldest connection without any request so far, if it is older than [`FIRST_REQUEST_GRACE`]
//!    (before that, its client may be about to send one);
//! 2. otherwise the connection that has been [idle](Connections::new) for the longest time, if that
//!    is long enough.
//!
//! If there is none, the new connection is closed. A connection that must close is notified, so
//! that it can shut down in an orderly way. Up to [`MAX_CLOSING`] such connections may exist in
//! addition to the limit.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

/// Time that a new connection has for its first request before it may be closed.
pub const FIRST_REQUEST_GRACE: Duration = Duration::from_secs(5);

/// Maximum number of connections that are shutting down at the same time.
pub const MAX_CLOSING: usize = 64;

/// Open connections of a listener. See the [module](self).
#[derive(Debug)]
pub struct Connections {
    limit: Cell<usize>,
    idle: Duration,
    /// Open connections in the order in which they were accepted.
    open: RefCell<BTreeMap<u64, Rc<LimitState>>>,
    next_number: Cell<u64>,
}

#[derive(Debug)]
struct LimitState {
    /// Start of the current idle time. Only valid while `requests` is zero.
    idle_since: Cell<Instant>,
    was_used: Cell<bool>,
    /// Number of requests in progress.
    requests: Cell<usize>,
    is_closing: Cell<bool>,
    eviction: Notify,
}

/// Open connection. Dropping it frees its slot.
#[derive(Debug)]
pub struct Connection {
    number: u64,
    state: Rc<LimitState>,
    connections: Rc<Connections>,
}

/// Request in progress, which ends when this is dropped. Meanwhile the connection is not idle.
#[derive(Debug)]
pub struct RequestGuard(Rc<LimitState>);

impl Connections {
    /// Creates a limit of `limit` connections. A connection may be closed once it has had no
    /// request for `idle`.
    pub fn new(limit: usize, idle: Duration) -> Rc<Connections> {
        let (open, begun) = (RefCell::default(), Cell::new(0));
        Rc::new(Connections { limit: Cell::new(limit), idle, open, next_number: begun })
    }

    /// Registers a new connection; returns `None` if there is no room for it and none can be made.
    pub fn admit(self: &Rc<Self>) -> Option<Connection> {
        if self.is_full() && !self.make_room() {
            return None;
        }
        let state = Rc::new(LimitState {
            idle_since: Cell::new(Instant::now()),
            was_used: Cell::new(false),
            requests: Cell::new(0),
            is_closing: Cell::new(false),
            eviction: Notify::new(),
        });
        let number = self.next_number.get();
        self.next_number.set(number + 1);
        self.open.borrow_mut().insert(number, Rc::clone(&state));
        Some(Connection { number, state, connections: Rc::clone(self) })
    }

    /// Asks the connection that is needed least to close. Returns false if all are needed.
    pub fn make_room(&self) -> bool {
        let least_needed = self.eviction_candidate().filter(|_| self.closing_count() < MAX_CLOSING);
        if let Some(connection) = &least_needed {
            connection.is_closing.set(true);
            connection.eviction.notify_one();
        }
        least_needed.is_some()
    }

    /// Asks all connections to close.
    #[doc(hidden)]
    pub fn close_all(&self) {
        self.open.borrow().values().for_each(|connection| connection.eviction.notify_one());
    }

    pub fn limit(&self) -> usize {
        self.limit.get()
    }

    /// Changes the limit for new connections.
    #[doc(hidden)]
    pub fn set_limit(&self, limit: usize) {
        self.limit.set(limit);
    }

    /// True if a new connection would be turned away.
    #[doc(hidden)]
    pub fn is_refusing(&self) -> bool {
        self.is_full() && self.eviction_candidate().is_none()
    }

    fn is_full(&self) -> bool {
        // Counting visits every connection.
        self.len() >= self.limit() && self.len() - self.closing_count() >= self.limit()
    }

    fn closing_count(&self) -> usize {
        self.open.borrow().values().filter(|it| it.is_closing.get()).count()
    }

    /// Returns the number of open connections.
    pub fn len(&self) -> usize {
        self.open.borrow().len()
    }

    pub fn is_empty(&self) -> bool {
        self.open.borrow().is_empty()
    }

    fn eviction_candidate(&self) -> Option<Rc<LimitState>> {
        let open = self.open.borrow();
        let quiet = open.values().filter(|it| {
            let least = if it.was_used.get() { self.idle } else { FIRST_REQUEST_GRACE };
            let is_idle = it.requests.get() == 0 && it.idle_since.get().elapsed() >= least;
            is_idle && !it.is_closing.get()
        });
        quiet.min_by_key(|it| (it.was_used.get(), it.idle_since.get())).cloned()
    }
}

impl Connection {
    /// Begins a request, which lasts until the returned value is dropped.
    pub fn request(&self) -> RequestGuard {
        self.state.was_used.set(true);
        self.state.requests.set(self.state.requests.get() + 1);
        RequestGuard(Rc::clone(&self.state))
    }

    /// Records activity of the client on a connection whose requests are not counted.
    pub fn record_activity(&self) {
        self.state.was_used.set(true);
        self.state.idle_since.set(Instant::now());
    }

    /// Completes when this connection must close to make room for another.
    pub async fn evicted(&self) {
        self.state.eviction.notified().await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.connections.open.borrow_mut().remove(&self.number);
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.requests.set(self.0.requests.get() - 1);
        self.0.idle_since.set(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const IDLE: Duration = Duration::from_secs(60);

    fn is_evicted(connection: &Connection) -> bool {
        connection.evicted().now_or_never().is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn unused_connections_are_evicted_first_then_the_longest_idle() {
        let connections = Connections::new(4, IDLE);
        let admit = || connections.admit();
        let open: Vec<Connection> = (0..4).map_while(|_| admit()).collect();
        let [silent, idle, longer_idle, busy] = &open[..] else {
            panic!("expected four connections")
        };
        drop(longer_idle.request());
        let _watch = busy.request();
        tokio::time::advance(Duration::from_secs(1)).await;
        drop(idle.request());
        assert!(admit().is_none(), "no connection has been idle long enough");
        tokio::time::advance(FIRST_REQUEST_GRACE).await;
        let next = admit().unwrap();
        assert!(is_evicted(silent) && !is_evicted(idle) && !is_evicted(longer_idle));
        assert!(admit().is_none());
        drop(next.request());
        tokio::time::advance(IDLE).await;
        let _another = admit().unwrap();
        assert!(is_evicted(longer_idle) && !is_evicted(idle) && !is_evicted(busy));
        assert_eq!(connections.len(), 6, "two evicted connections are still open");
        drop(open);
        assert_eq!(connections.len(), 2);
    }
}
