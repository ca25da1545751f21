//! Linearizable reads that share one confirmation by the replica.
//!
//! # The problem
//!
//! A linearizable read needs confirmation that this replica is up to date. That takes a round of
//! messages, which the core already shares among all reads. But if each read were a separate
//! request to the replica, it would also need a request ID, two deadlines and entries in five maps.
//! Its query and answer would be encoded and decoded, although neither leaves the node.
//!
//! # The rule
//!
//! Reads gather here. The node sends the replica a single request for all of them, which reads the
//! store's revision. After the response, each read accesses the state directly. Reads that arrive
//! while a request is in flight wait for the next one, as in the core.
//!
//! This is linearizable: each read began before its request was sent, and accesses the state after
//! the response. The state is then at least as new as the one that the response describes.
//!
//! Each client thread gathers its own reads, and each of its batches waits here like a single read.
//!
//! The budget of memory limits the number of waiting reads.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::sync::{Notify, oneshot};

use kvraft_kv::Query;
use kvraft_net::runtime::Runtime;
use kvraft_protocol::{Consistency, RefusalReason, Request, Response};

/// Permission to access the state, or the reason for a refusal.
type Confirmation = Result<(), Response>;

/// Linearizable reads that wait for a confirmation.
pub struct ReadBatcher {
    /// Obtains one confirmation within a timeout.
    request: Box<dyn Fn(Duration) -> LocalBoxFuture<'static, Confirmation>>,
    waiting: RefCell<Vec<WaitingRead>>,
    notify: Notify,
    runtime: Runtime,
}

struct WaitingRead {
    timeout: Duration,
    answer: oneshot::Sender<Confirmation>,
}

impl ReadBatcher {
    /// Creates the queue of the replica's thread, which submits its requests through `ask`. Reads
    /// are answered only while [`ReadBatcher::run`] runs.
    pub fn new<F: Future<Output = Response> + 'static>(
        runtime: &Runtime,
        ask: impl Fn(Request, Duration) -> F + 'static,
    ) -> ReadBatcher {
        let query = Query::Revision.encode();
        ReadBatcher::through(runtime, move |timeout| {
            let consistency = Consistency::Linearizable;
            let read = Request::Read { query: query.clone(), consistency };
            let confirmation = |response| match response {
                Response::Answer(_) => Ok(()),
                refusal => Err(refusal),
            };
            ask(read, timeout).map(confirmation).boxed_local()
        })
    }

    /// Creates the queue of a client thread, whose `request` waits in that of the replica's thread.
    pub fn through(
        runtime: &Runtime,
        request: impl Fn(Duration) -> LocalBoxFuture<'static, Confirmation> + 'static,
    ) -> ReadBatcher {
        ReadBatcher {
            request: Box::new(request),
            waiting: RefCell::default(),
            notify: Notify::new(),
            runtime: runtime.clone(),
        }
    }

    /// Waits until the local state contains everything that was acknowledged before this call.
    ///
    /// # Errors
    /// Returns the replica's refusal, or a timeout after `timeout`.
    pub async fn confirm(&self, timeout: Duration) -> Result<(), Response> {
        let (answer, confirmed) = oneshot::channel();
        self.waiting.borrow_mut().push(WaitingRead { timeout, answer });
        self.notify.notify_one();
        let refused = |why, message: &str| Err(Response::Refused { why, message: message.into() });
        match self.runtime.timeout(timeout, confirmed).await {
            Some(Ok(confirmed)) => confirmed,
            Some(Err(_)) => {
                refused(RefusalReason::Stopping, "this node is stopping; try another node")
            }
            None => refused(RefusalReason::TimedOut, "the read was not confirmed in time"),
        }
    }

    /// Sends requests for the waiting reads, one at a time.
    pub async fn run(self: Rc<ReadBatcher>) {
        loop {
            let mut readers = self.waiting.take();
            readers.retain(|reader| !reader.answer.is_closed());
            let Some(timeout) = readers.iter().map(|reader| reader.timeout).max() else {
                self.notify.notified().await;
                continue;
            };
            let confirmed = (self.request)(timeout).await;
            for reader in readers {
                let _ = reader.answer.send(confirmed.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::task::{LocalSet, yield_now};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    /// Batcher without a replica. The test sends the responses.
    struct Fixture {
        asked: Rc<RefCell<Vec<oneshot::Sender<Response>>>>,
        reads: Rc<ReadBatcher>,
    }

    impl Fixture {
        fn new() -> Fixture {
            let asked = Rc::new(RefCell::new(Vec::new()));
            let requests = Rc::clone(&asked);
            let reads = Rc::new(ReadBatcher::new(&Runtime::Tokio, move |_, _| {
                let (sender, response) = oneshot::channel();
                requests.borrow_mut().push(sender);
                response.map(Result::unwrap)
            }));
            tokio::task::spawn_local(reads.clone().run());
            Fixture { asked, reads }
        }

        fn read(&self) -> tokio::task::JoinHandle<Confirmation> {
            let reads = self.reads.clone();
            tokio::task::spawn_local(async move { reads.confirm(TIMEOUT).await })
        }

        /// Returns the requests that have reached the replica.
        async fn requests(&self) -> Vec<oneshot::Sender<Response>> {
            // Every task that can continue does so.
            for _ in 0..10 {
                yield_now().await;
            }
            self.asked.take()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_confirmation_covers_only_reads_that_began_before_it() {
        let within = LocalSet::new();
        let test = async {
            let fixture = Fixture::new();
            let early = [fixture.read(), fixture.read(), fixture.read()];
            let mut requests = fixture.requests().await;
            assert_eq!(requests.len(), 1);
            // This read began after the request was sent, so the response does not cover it.
            let late = fixture.read();
            assert!(fixture.requests().await.is_empty(), "one at a time");
            requests.remove(0).send(Response::Answer(Bytes::new())).unwrap();
            for read in early {
                assert_eq!(read.await.unwrap(), Ok(()));
            }
            assert!(!late.is_finished());
            let mut requests = fixture.requests().await;
            let why = Response::Unknown("no".to_owned());
            requests.remove(0).send(why.clone()).unwrap();
            assert_eq!(late.await.unwrap(), Err(why));
        };
        within.run_until(test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn reads_time_out_and_dropped_reads_send_no_request() {
        let within = LocalSet::new();
        let test = async {
            let fixture = Fixture::new();
            let first = fixture.read();
            let mut requests = fixture.requests().await;
            assert_eq!(requests.len(), 1);
            let gone = fixture.read();
            gone.abort();
            let refusal = first.await.unwrap().unwrap_err();
            assert!(matches!(refusal, Response::Refused { why: RefusalReason::TimedOut, .. }));
            requests.remove(0).send(refusal).unwrap();
            assert!(fixture.requests().await.is_empty());
        };
        within.run_until(test).await;
    }
}
