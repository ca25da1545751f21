//! Server for many connections at one address.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures::future::OptionFuture;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::{JoinError, JoinSet};

use super::{ConnectionMemory, Limits, Listener, Socket, Stream, serve};
use kvraft_config::Address;
use kvraft_net::connection_limit::{Connection, Connections};
use kvraft_net::local_users::LocalUsers;
use kvraft_net::rate_limit::LogThrottle;
use kvraft_net::tls::{AcceptError, Acceptor, Remote, until_rejected};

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
    /// that was never used [makes room](kvraft_net::connection_limit).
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
    acceptor: Option<Rc<Acceptor>>,
    local_users: LocalUsers,
    /// Listeners that take the place of one whose file is lost.
    successors: Option<Receiver<Listener>>,
}

/// Event at which the task of a connection ends.
enum TaskEnd {
    /// The handshake is over, and the connection can be served.
    Established(Socket, Rc<Connection>),
    Closed(Result<(), capnp::Error>),
    /// TLS refused or ended the connection for this reason.
    Refused(String),
}

/// Capability of a connection, and the memory that counts its messages.
type Bootstrap = (capnp::capability::Client, Option<Rc<ConnectionMemory>>);

impl Server {
    /// Creates a server for `listener`.
    pub fn new(listener: Listener, options: ServerOptions) -> Server {
        let (counters, log_throttle) = (Rc::default(), LogThrottle::new(LOG_INTERVAL));
        // Calls are not counted here and may take long, so only connections that were never used
        // make room.
        let slots = Connections::new(options.max_connections, Duration::MAX);
        Server {
            listener,
            options,
            counters,
            log_throttle,
            slots,
            acceptor: None,
            local_users: LocalUsers::Everyone,
            successors: None,
        }
    }

    /// Passes TCP connections through `acceptor`.
    pub fn with_tls(self, acceptor: Rc<Acceptor>) -> Server {
        Server { acceptor: Some(acceptor), ..self }
    }

    /// Closes the TCP connections without TLS of all other users.
    pub fn only_for(self, local_users: LocalUsers) -> Server {
        Server { local_users, ..self }
    }

    /// Returns the server's address, and the way to give it a new listener there.
    pub(super) fn expect_successors(&mut self) -> (Address, Sender<Listener>) {
        let (sender, successors) = channel(1);
        self.successors = Some(successors);
        (self.listener.address().clone(), sender)
    }

    /// Returns the server's metrics. Call it before `run`, which consumes the server.
    pub fn counters(&self) -> Rc<ServerCounters> {
        self.counters.clone()
    }

    /// Serves until it is dropped. `bootstrap` gets the client of each connection and creates its
    /// capability, which is dropped when the connection ends.
    pub async fn run(self, mut bootstrap: impl FnMut(Remote) -> capnp::capability::Client) {
        self.run_within_budget(|remote| (bootstrap(remote), None)).await;
    }

    /// Same as [`Server::run`], for connections that count against a budget.
    pub async fn run_within_budget(mut self, mut bootstrap: impl FnMut(Remote) -> Bootstrap) {
        let mut connections = JoinSet::new();
        let mut successors = self.successors.take();
        loop {
            let successor = OptionFuture::from(successors.as_mut().map(Receiver::recv));
            let established = tokio::select! {
                Some(Some(listener)) = successor => {
                    self.listener = listener;
                    None
                }
                Some(ended) = connections.join_next() => self.handle_task_end(ended),
                accepted = self.listener.accept() => match accepted {
                    Ok(stream) => self.admit(stream, &mut connections),
                    Err(error) => {
                        self.warn(&format!("cannot accept a connection: {error}"));
                        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                        None
                    }
                },
            };
            if let Some((socket, slot)) = established {
                let client = socket.other_end();
                if client.plain.is_some_and(|ends| self.local_users.check_client(ends).is_err()) {
                    self.warn("closed a connection: it is not from the cluster's owner");
                    continue;
                }
                let remote = client.certificate.clone();
                let (capability, memory) = bootstrap(client);
                let served = serve(socket, capability, self.options.limits, memory);
                connections.spawn_local(async move {
                    tokio::select! {
                        ended = served.with_slot(Rc::clone(&slot)) => TaskEnd::Closed(ended),
                        () = slot.evicted() => TaskEnd::Closed(Ok(())),
                        why = until_rejected(remote) => {
                            TaskEnd::Refused(format!("closed a connection: {why}"))
                        }
                    }
                });
            }
            self.counters.open.set(connections.len() as u64);
        }
    }

    /// Returns a new connection if it can be served at once. Starts its handshake if it needs one.
    fn admit(
        &self,
        stream: Stream,
        connections: &mut JoinSet<TaskEnd>,
    ) -> Option<(Socket, Rc<Connection>)> {
        let Some(slot) = self.slots.admit().map(Rc::new) else {
            count(&self.counters.refused);
            self.warn("closed a connection: too many are open");
            return None;
        };
        count(&self.counters.accepted);
        let acceptor = self.acceptor.clone().filter(|it| it.credentials().is_some());
        let (stream, acceptor) = match (stream, acceptor) {
            (Stream::Tcp(stream), Some(acceptor)) => (stream, acceptor),
            (stream, _) => return Some((stream.into(), slot)),
        };
        connections.spawn_local(async move {
            let accepted = tokio::select! {
                accepted = acceptor.accept(stream) => accepted,
                () = slot.evicted() => Err(AcceptError::Silent),
            };
            match accepted {
                Ok(stream) => TaskEnd::Established(stream.into(), slot),
                Err(AcceptError::Silent) => TaskEnd::Closed(Ok(())),
                Err(AcceptError::Refused(why)) => TaskEnd::Refused(why),
            }
        });
        None
    }

    /// Returns the task's connection if it is ready to be served.
    fn handle_task_end(&self, end: Result<TaskEnd, JoinError>) -> Option<(Socket, Rc<Connection>)> {
        match end {
            Ok(TaskEnd::Established(socket, slot)) => return Some((socket, slot)),
            Ok(TaskEnd::Refused(why)) => self.warn(&why),
            Ok(TaskEnd::Closed(Ok(()))) => {}
            Ok(TaskEnd::Closed(Err(error))) if error.kind == capnp::ErrorKind::Disconnected => {}
            Ok(TaskEnd::Closed(Err(error))) => {
                count(&self.counters.malformed);
                self.warn(&format!("closed a connection: {error}"));
            }
            Err(error) => {
                count(&self.counters.malformed);
                self.warn(&format!("closed a connection after a protocol failure: {error}"));
            }
        }
        None
    }

    fn warn(&self, what: &str) {
        if let Some(held_back) = self.log_throttle.allow() {
            let address = self.listener.address();
            let whom = self.options.whom;
            tracing::warn!(%address, whom, held_back, "{what}");
        }
    }
}
