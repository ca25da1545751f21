//! Server for many connections at one address.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::{JoinError, JoinSet};

use super::{Limits, Listener, LogThrottle, serve};
use crate::connection_limit::Connections;

const LOG_TARGET: &str = "kvraft::rpc::server";

/// Interval between log lines that clients can cause.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Pause after a failed `accept`, for example when the process has run out of file descriptors. It
/// prevents a busy loop.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Options of a server.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// Kind of clients, for the log: `clients`, `peers`, `operators`.
    pub whom: &'static str,
    /// Maximum number of connections. Beyond it, a new connection is closed at once, unless one
    /// that was never used [makes room](crate::connection_limit).
    pub max_connections: usize,
    /// Limits of each connection.
    pub limits: Limits,
}

/// Metrics of a server.
#[derive(Debug, Default)]
pub struct ServerCounters {
    /// Number of open connections.
    pub open: Cell<u64>,
    /// Number of accepted connections.
    pub accepted: Cell<u64>,
    /// Number of connections that were closed at once because there were too many.
    pub refused: Cell<u64>,
    /// Number of connections that ended because of invalid input.
    pub malformed: Cell<u64>,
}

fn count(cell: &Cell<u64>) {
    cell.set(cell.get() + 1);
}

/// Server for incoming connections. Dropping the future of [`Server::run`] closes them all.
#[derive(Debug)]
pub struct Server {
    listener: Listener,
    options: ServerOptions,
    counters: Rc<ServerCounters>,
    log_throttle: LogThrottle,
    slots: Rc<Connections>,
}

impl Server {
    /// Creates a server for `listener`.
    pub fn new(listener: Listener, options: ServerOptions) -> Server {
        let (counters, log_throttle) = (Rc::default(), LogThrottle::new(LOG_INTERVAL));
        // Calls are not counted here and may take long, so only connections that were never used
        // make room.
        let slots = Connections::new(options.max_connections, Duration::MAX);
        Server { listener, options, counters, log_throttle, slots }
    }

    /// Returns the server's metrics. Call it before `run`, which consumes the server.
    pub fn counters(&self) -> Rc<ServerCounters> {
        self.counters.clone()
    }

    /// Serves until it is dropped. `bootstrap` creates the capability for each connection, which is
    /// dropped when the connection ends.
    pub async fn run(self, mut bootstrap: impl FnMut() -> capnp::capability::Client) {
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                Some(ended) = connections.join_next() => {
                    self.counters.open.set(connections.len() as u64);
                    self.handle_closed(ended);
                    continue;
                }
                accepted = self.listener.accept() => accepted,
            };
            match accepted {
                Ok(stream) => {
                    let Some(slot) = self.slots.admit().map(Rc::new) else {
                        count(&self.counters.refused);
                        self.warn("closed a connection: too many are open");
                        continue;
                    };
                    count(&self.counters.accepted);
                    let limits = self.options.limits;
                    let served = serve(stream, bootstrap(), limits).with_slot(Rc::clone(&slot));
                    connections.spawn_local(async move {
                        tokio::select! {
                            ended = served => ended,
                            () = slot.evicted() => Ok(()),
                        }
                    });
                    self.counters.open.set(connections.len() as u64);
                }
                Err(error) => {
                    self.warn(&format!("cannot accept a connection: {error}"));
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    fn handle_closed(&self, result: Result<Result<(), capnp::Error>, JoinError>) {
        match result {
            Ok(Ok(())) => {}
            Ok(Err(error)) if error.kind == capnp::ErrorKind::Disconnected => {}
            Ok(Err(error)) => {
                count(&self.counters.malformed);
                self.warn(&format!("closed a connection: {error}"));
            }
            Err(error) => {
                count(&self.counters.malformed);
                self.warn(&format!("closed a connection after a protocol failure: {error}"));
            }
        }
    }

    fn warn(&self, what: &str) {
        if let Some(held_back) = self.log_throttle.allow() {
            let address = self.listener.address();
            let whom = self.options.whom;
            tracing::warn!(target: LOG_TARGET, %address, whom, held_back, "{what}");
        }
    }
}
