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

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::sync::lock;

/// Time that a new connection has for its first request before it may be closed.
pub const FIRST_REQUEST_GRACE: Duration = Duration::from_secs(5);

/// Maximum number of connections that are shutting down at the same time.
pub const MAX_CLOSING: usize = 64;

/// Open connections of a listener. See the [module](self). Clones share them.
#[derive(Clone, Debug)]
pub struct Connections(Arc<Mutex<Table>>);

#[derive(Debug)]
struct Table {
    limit: usize,
    idle: Duration,
    /// Open connections in the order in which they were accepted.
    open: BTreeMap<u64, Arc<Slot>>,
    /// Connections among them that have been asked to close.
    closing: BTreeSet<u64>,
    next_number: u64,
}

#[derive(Debug)]
struct Slot {
    usage: Mutex<Usage>,
    eviction: Notify,
}

#[derive(Clone, Copy, Debug)]
struct Usage {
    /// Start of the current idle time. Only valid while `requests` is zero.
    idle_since: Instant,
    was_used: bool,
    /// Number of requests in progress.
    requests: usize,
}

/// Open connection, which any thread may serve. Dropping it frees its slot.
#[derive(Debug)]
pub struct Connection {
    number: u64,
    slot: Arc<Slot>,
    connections: Connections,
}

/// Request in progress, which ends when this is dropped. Meanwhile the connection is not idle.
#[derive(Debug)]
pub struct RequestGuard(Arc<Slot>);

impl Connections {
    /// Creates a limit of `limit` connections. A connection may be closed once it has had no
    /// request for `idle`.
    pub fn new(limit: usize, idle: Duration) -> Rc<Connections> {
        let table =
            Table { limit, idle, open: BTreeMap::new(), closing: BTreeSet::new(), next_number: 0 };
        Rc::new(Connections(Arc::new(Mutex::new(table))))
    }

    /// Registers a new connection; returns `None` if there is no room for it and none can be made.
    pub fn admit(self: &Rc<Self>) -> Option<Connection> {
        let mut table = lock(&self.0);
        if table.is_full() && !table.make_room() {
            return None;
        }
        let usage = Usage { idle_since: Instant::now(), was_used: false, requests: 0 };
        let slot = Arc::new(Slot { usage: Mutex::new(usage), eviction: Notify::new() });
        let number = table.next_number;
        table.next_number += 1;
        table.open.insert(number, Arc::clone(&slot));
        Some(Connection { number, slot, connections: Connections::clone(self) })
    }

    /// Asks the connection that is needed least to close. Returns false if all are needed.
    pub fn make_room(&self) -> bool {
        lock(&self.0).make_room()
    }

    /// Asks all connections to close.
    pub fn close_all(&self) {
        lock(&self.0).open.values().for_each(|slot| slot.eviction.notify_one());
    }

    pub fn limit(&self) -> usize {
        lock(&self.0).limit
    }

    /// Changes the limit for new connections.
    pub fn set_limit(&self, limit: usize) {
        lock(&self.0).limit = limit;
    }

    /// True if a new connection would be turned away.
    pub fn is_refusing(&self) -> bool {
        let table = lock(&self.0);
        table.is_full() && table.eviction_candidate().is_none()
    }

    /// Returns the number of open connections.
    pub fn len(&self) -> usize {
        lock(&self.0).open.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Table {
    fn is_full(&self) -> bool {
        self.open.len() - self.closing.len() >= self.limit
    }

    fn make_room(&mut self) -> bool {
        if self.closing.len() >= MAX_CLOSING {
            return false;
        }
        let Some(number) = self.eviction_candidate() else { return false };
        self.closing.insert(number);
        self.open[&number].eviction.notify_one();
        true
    }

    fn eviction_candidate(&self) -> Option<u64> {
        let usages = self.open.iter().map(|(number, slot)| (*number, *lock(&slot.usage)));
        let quiet = usages.filter(|(number, usage)| {
            let least = if usage.was_used { self.idle } else { FIRST_REQUEST_GRACE };
            let is_idle = usage.requests == 0 && usage.idle_since.elapsed() >= least;
            is_idle && !self.closing.contains(number)
        });
        quiet.min_by_key(|(_, usage)| (usage.was_used, usage.idle_since)).map(|(number, _)| number)
    }
}

impl Connection {
    /// Begins a request, which lasts until the returned value is dropped.
    pub fn request(&self) -> RequestGuard {
        let mut usage = lock(&self.slot.usage);
        usage.was_used = true;
        usage.requests += 1;
        RequestGuard(Arc::clone(&self.slot))
    }

    /// Records activity of the client on a connection whose requests are not counted.
    pub fn record_activity(&self) {
        drop(self.request());
    }

    /// Completes when this connection must close to make room for another.
    pub async fn evicted(&self) {
        self.slot.eviction.notified().await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut table = lock(&self.connections.0);
        table.open.remove(&self.number);
        table.closing.remove(&self.number);
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        let mut usage = lock(&self.0.usage);
        usage.requests -= 1;
        usage.idle_since = Instant::now();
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
