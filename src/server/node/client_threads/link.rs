//! Calls from a client thread to the replica's thread.

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::sync::oneshot;

use super::outbox::{Outbox, Ticket};
use crate::in_flight::{ConnectionShare, InFlightRequests};
use crate::read_batcher::ReadBatcher;
use kvraft_grpc::{Backend, MetricsPage, NativeServer, Server};
use kvraft_net::trace;
use kvraft_protocol::{Request, Response};
use kvraft_types::LeaseId;

/// Returns the end of each lease, in any order, if this node is the leader.
pub type LeaseEnds = Rc<dyn Fn() -> Option<Vec<(Duration, LeaseId)>>>;

/// Parts of the node that a job for the replica's thread can use.
#[derive(Clone)]
pub struct ReplicaSide {
    pub backend: Rc<dyn Backend>,
    pub in_flight: Rc<InFlightRequests>,
    pub share: Rc<ConnectionShare>,
    pub reads: Rc<ReadBatcher>,
    pub lease_ends: LeaseEnds,
    pub metrics: MetricsPage,
    pub native: NativeServer,
}

/// Parts of a client thread that a job for it can use.
pub struct ClientSide {
    pub backend: Rc<dyn Backend>,
    pub server: Rc<Server>,
}

pub type ClientJob = Box<dyn FnOnce(&ClientSide) + Send>;

/// Job for the replica's thread. It also gets the outbox for its reply.
pub type ReplicaJob = Box<dyn FnOnce(&ReplicaSide, &Rc<Outbox<ClientJob>>) + Send>;

/// A client thread's way to the replica's thread.
#[derive(Clone)]
pub struct Link(pub Rc<Outbox<ReplicaJob>>);

impl Link {
    /// Runs `begin` on the replica's thread, in the order of the calls, and then the future that it
    /// returns. Dropping the result cancels both.
    pub fn call<T, F>(
        &self,
        begin: impl FnOnce(&ReplicaSide) -> F + Send + 'static,
    ) -> LocalBoxFuture<'static, T>
    where
        T: Send + 'static,
        F: Future<Output = T> + 'static,
    {
        let (mut sender, result) = oneshot::channel();
        let trace = trace::current();
        let ticket = self.0.push(Box::new(move |replica, replies| {
            let work = trace::during(trace, || begin(replica));
            let replies = Rc::clone(replies);
            tokio::task::spawn_local(async move {
                let output = tokio::select! {
                    biased;
                    output = work => output,
                    () = sender.closed() => return,
                };
                // Sending from here would wake the client thread once for each reply.
                replies.push(Box::new(move |_| drop(sender.send(output))));
            });
        }));
        let withdrawal = Withdrawal { link: self.clone(), ticket };
        async move {
            let _withdrawal = withdrawal;
            match result.await {
                Ok(output) => output,
                // The node is exiting, and about to close this call's connection.
                Err(_) => pending().await,
            }
        }
        .boxed_local()
    }

    /// See [`ReadBatcher::confirm`].
    pub fn confirm(&self, timeout: Duration) -> LocalBoxFuture<'static, Result<(), Response>> {
        self.call(move |replica| {
            let reads = Rc::clone(&replica.reads);
            async move { reads.confirm(timeout).await }
        })
    }

    /// Submits a request that counts in no metric of clients.
    pub fn submit(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        self.call(move |replica| replica.in_flight.request(&replica.share, request, timeout))
    }
}

/// Withdraws a job when its caller is dropped.
struct Withdrawal {
    link: Link,
    ticket: Ticket,
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        self.link.0.withdraw(self.ticket);
    }
}
