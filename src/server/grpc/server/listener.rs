//! The beginning and the end of a server's connections.
//!
//! etcd's clients never repeat a write that a server has answered with UNAVAILABLE, or not at all.
//! So a server that stops first [sends its clients away](Server::dismiss_clients):
//!
//! 1. It closes its port, and sends GOAWAY on each connection (RFC 9113, section 6.8).
//! 2. The clients use their other endpoints. The calls that are on their way are still served.
//! 3. Streams end, because their clients would keep them for ever.

use std::rc::Rc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::{Accepted, Server};
use kvraft_net::connection_limit::Connection;
use kvraft_net::tls::{AcceptError, until_rejected};

/// Time for a connection to close in an orderly way.
const GRACEFUL_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

impl Server {
    /// True if a new client would be turned away.
    pub fn refuses_connections(&self) -> bool {
        self.connections.is_refusing()
    }

    /// Serves all incoming connections until it is dropped. Must run on a `LocalSet`.
    pub async fn serve(self: Rc<Self>, listener: TcpListener) {
        let mut open = JoinSet::new();
        self.serve_by(listener, |Accepted { socket, connection }| {
            while open.try_join_next().is_some() {}
            open.spawn_local(Rc::clone(&self).handle_connection(socket, Rc::new(connection)));
        })
        .await;
        while open.join_next().await.is_some() {}
    }

    /// Passes all incoming connections to `serve`, until the server stops.
    pub async fn serve_by(&self, listener: TcpListener, mut serve: impl FnMut(Accepted)) {
        let max = self.limits.connections;
        let connections = &self.connections;
        let mut is_stopping = self.admission.is_stopping.subscribe();
        loop {
            let accepted = tokio::select! {
                _ = is_stopping.wait_for(|is_stopping| *is_stopping) => break,
                accepted = listener.accept() => accepted,
            };
            connections.set_limit(max.min(self.admission.max_connections()));
            match accepted {
                Ok((socket, _)) => match connections.admit() {
                    Some(connection) => serve(Accepted { socket, connection }),
                    // The client takes this for an error and waits before it retries.
                    None => {
                        drop(socket);
                        tracing::warn!(
                            "closed a client's connection: all {} allowed connections are in use; \
                             raise `max_connections` in cluster.toml or the node's memory to allow \
                             more",
                            connections.limit()
                        );
                    }
                },
                Err(error) => {
                    // Usually the process has run out of file descriptors, so an idle connection
                    // must end.
                    tracing::warn!(%error, "cannot accept a gRPC connection");
                    connections.set_limit(connections.len());
                    connections.make_room();
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
        drop(listener);
        connections.close_all();
    }

    /// Serves one connection. An error (the client left, or broke the protocol) affects no other
    /// one.
    pub(super) async fn handle_connection(
        self: Rc<Self>,
        stream: TcpStream,
        connection: Rc<Connection>,
    ) {
        let _ = stream.set_nodelay(true);
        let stream = tokio::select! {
            accepted = self.acceptor.accept(stream) => match accepted {
                Ok(stream) => stream,
                Err(AcceptError::Refused(why)) => {
                    return tracing::warn!("{why}");
                }
                Err(AcceptError::Silent) => return,
            },
            () = connection.evicted() => return,
        };
        tokio::select! {
            biased;
            why = until_rejected(stream.remote()) => {
                tracing::warn!("closed a connection: {why}");
            }
            () = self.serve_stream(stream, connection) => {}
        }
    }

    /// Asks all clients to leave, and waits until they have, or for a second.
    pub async fn dismiss_clients(&self) {
        self.admission.is_stopping.send_replace(true);
        let _ = tokio::time::timeout(GRACEFUL_CLOSE_TIMEOUT, self.clients.closed()).await;
    }

    /// Returns the time for the last calls of a connection. A node that stops has its own limit.
    pub(super) fn close_timeout(&self) -> Duration {
        if *self.admission.is_stopping.borrow() { Duration::MAX } else { GRACEFUL_CLOSE_TIMEOUT }
    }
}
