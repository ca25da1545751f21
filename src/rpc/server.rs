//! Server for many connections at one address.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::{JoinError, JoinSet};

use super::{Limits, Listener, Seldom, serve};
use crate::connections::Connections;

/// Interval between log lines that clients can cause.
const SELDOM: Duration = Duration::from_secs(5);

/// Pause after a failed `accept`, for example when the process has run out of file descriptors. It
/// prevents a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Options of a server.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// Kind of clients, for the log: `clients`, `peers`, `operators`.
    pub whom: &'static str,
    /// Maximum number of connections. Beyond it, a new connection is closed at once, unless one
    /// that was never used [makes room](crate::connections).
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
    complaint: Seldom,
    places: Rc<Connections>,
}

impl Server {
    /// Creates a server for `listener`.
    pub fn new(listener: Listener, options: ServerOptions) -> Server {
        let (counters, complaint) = (Rc::default(), Seldom::new(SELDOM));
        // Calls are not counted here and may take long, so only connections that were never used
        // make room.
        let places = Connections::new(options.max_connections, Duration::MAX);
        Server { listener, options, counters, complaint, places }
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
                    self.ended(ended);
                    continue;
                }
                accepted = self.listener.accept() => accepted,
            };
            match accepted {
                Ok(stream) => {
                    let Some(place) = self.places.admit().map(Rc::new) else {
                        count(&self.counters.refused);
                        self.complain("closed a connection: too many are open");
                        continue;
                    };
                    count(&self.counters.accepted);
                    let limits = self.options.limits;
                    let served = serve(stream, bootstrap(), limits).with_place(Rc::clone(&place));
                    connections.spawn_local(async move {
                        tokio::select! {
                            ended = served => ended,
                            () = place.must_leave() => Ok(()),
                        }
                    });
                    self.counters.open.set(connections.len() as u64);
                }
                Err(error) => {
                    self.complain(&format!("cannot accept a connection: {error}"));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn ended(&self, how: Result<Result<(), capnp::Error>, JoinError>) {
        match how {
            Ok(Ok(())) => {}
            Ok(Err(error)) if error.kind == capnp::ErrorKind::Disconnected => {}
            Ok(Err(error)) => {
                count(&self.counters.malformed);
                self.complain(&format!("closed a connection: {error}"));
            }
            Err(error) => {
                count(&self.counters.malformed);
                self.complain(&format!("closed a connection after a protocol failure: {error}"));
            }
        }
    }

    fn complain(&self, what: &str) {
        if let Some(held_back) = self.complaint.speak() {
            let address = self.listener.address();
            let whom = self.options.whom;
            tracing::warn!(%address, whom, held_back, "{what}");
        }
    }
}
