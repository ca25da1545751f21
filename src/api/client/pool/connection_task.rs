//! The task that keeps one endpoint connected, and listens to what its node says about itself.

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::{ConnectionState, Endpoint, Pool, REFRESH_INTERVAL, foreign_node};
use crate::batch::Batcher;
use crate::error::{Cause, CauseKind};
use crate::wire;
use kvraft_config::Address;
use kvraft_core_api::FaultModel;
use kvraft_net::tls::is_certificate_error;
use kvraft_rpc::client_messages::Hello;
use kvraft_rpc::{self as rpc, Limits};
use kvraft_types::Term;

/// Time limit for connecting, and for the first `hello`.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Time limit for the answer to `hello` on an open connection.
const HELLO_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Pauses between two attempts to connect.
const BACKOFF: std::ops::Range<Duration> = Duration::from_millis(20)..Duration::from_millis(500);

impl Pool {
    /// Keeps one endpoint connected. Never returns.
    pub(crate) async fn maintain(self: Rc<Pool>, endpoint: Rc<Endpoint>) {
        let mut backoff = BACKOFF.start;
        loop {
            let began = Instant::now();
            let why = self.connect_once(&endpoint).await;
            if began.elapsed() > CONNECT_TIMEOUT {
                backoff = BACKOFF.start; // it was connected for a while
            }
            *endpoint.state.borrow_mut() = ConnectionState::Down(why);
            endpoint.suspect.set(false);
            if self.leader.get().is_some() && self.leader.get() == endpoint.node() {
                self.leader.set(None);
                self.probe();
            }
            self.notify_change();
            sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF.end);
        }
    }

    /// Connects, and keeps the connection until it ends. Returns the reason for the end.
    async fn connect_once(&self, endpoint: &Endpoint) -> Cause {
        let trying = |address: &Address| drop(endpoint.address.replace(address.clone()));
        let dialled = rpc::dial(&endpoint.place, self.tls.as_ref(), trying);
        let socket = match timeout(CONNECT_TIMEOUT, dialled).await {
            Ok(Ok(socket)) => socket,
            Ok(Err(error)) if is_certificate_error(&error) => {
                return Cause::new(CauseKind::Certificate, error.to_string());
            }
            Ok(Err(error)) => return error.to_string().into(),
            Err(_) => return "the connection attempt timed out".into(),
        };
        let has_certificate_error = socket.certificate_error_flag();
        let received = endpoint.transfers.received.clone();
        let (connection, mut driver) = rpc::open_counting(socket, Limits::default(), received);
        let (batcher, batches) = Batcher::new(connection);
        let batcher = Rc::new(batcher);
        let why = tokio::select! {
            // A failed `hello` carries the server's reason, such as a refused certificate.
            biased;
            why = self.send_hellos(endpoint, &batcher) => why,
            why = driver.closed() => why.into(),
            why = self.follow_leaders(endpoint, &batcher) => why,
            () = batches => unreachable!("`batcher` keeps the queue open"),
        };
        if has_certificate_error.load(Ordering::Relaxed) {
            return Cause::new(CauseKind::Certificate, why.message);
        }
        why
    }

    /// Records each leader that a node announces. Returns if the node belongs to another cluster.
    async fn follow_leaders(&self, endpoint: &Endpoint, batcher: &Batcher) -> Cause {
        // Cannot fail: the sender lives as long as `self`.
        let _ = self.watch().wait_for(|_| endpoint.is_ready()).await;
        let mut last = endpoint.hello();
        while self.trusts_nodes()
            && let Some(Hello { term, leader, .. }) = last
        {
            let known = Term(term.0.saturating_sub(u64::from(leader.is_none())));
            last = wire::next_leader(&batcher.connection, known).await.ok();
            if let Some(Err(why)) = last.clone().map(|hello| self.record_hello(endpoint, hello)) {
                return why;
            }
            self.notify_change();
        }
        std::future::pending().await
    }

    /// Sends a `hello` at the beginning and then as often as needed. Returns when one is not
    /// answered.
    async fn send_hellos(&self, endpoint: &Endpoint, batcher: &Rc<Batcher>) -> Cause {
        let mut first = true;
        loop {
            let answer = tokio::select! {
                biased;
                answer = wire::hello(&batcher.connection) => answer,
                () = endpoint.transfers.unexplained_silence(HELLO_TIMEOUT) => {
                    return "accepts connections but does not answer (paused?)".into();
                }
            };
            let (hello, fault_model) = match answer {
                Ok(hello) => hello,
                Err(error) => return error.0,
            };
            if self.expected_cluster.is_some_and(|cluster| cluster != hello.cluster) {
                return foreign_node(&hello);
            }
            if fault_model == FaultModel::Byzantine {
                self.expect_liars();
            }
            if let Err(why) = self.record_hello(endpoint, hello) {
                return why;
            }
            if std::mem::take(&mut first) {
                *endpoint.state.borrow_mut() = ConnectionState::Ready(batcher.clone());
            }
            endpoint.suspect.set(false);
            endpoint.used.set(false);
            self.notify_change();
            loop {
                let probed = timeout(REFRESH_INTERVAL, endpoint.probe.notified()).await.is_ok();
                if probed || endpoint.used.get() {
                    break;
                }
            }
        }
    }
}
