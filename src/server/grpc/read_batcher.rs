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
//! There is one [`ReadBatcher`], on the replica's thread. A message to that thread costs more than
//! a read, so each thread joins its reads into *groups* ([`ReadGroups`]), and a group waits in the
//! batcher like a single read. A group never waits for an earlier one. It takes further reads until
//! the batcher sends its next request, which the threads learn from a shared counter.
//!
//! The budget of memory limits the number of waiting reads.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{LocalBoxFuture, Shared, WeakShared};
use tokio::sync::{Notify, oneshot};

use kvraft_kv::Query;
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_net::runtime::Runtime;

/// Permission to access the state, or the reason for a refusal.
type Confirmation = Result<(), Response>;

type Confirming = LocalBoxFuture<'static, Confirmation>;

/// Number of requests that a batcher has sent.
#[derive(Clone, Default)]
pub struct RequestCount(Arc<AtomicU64>);

/// Groups of reads that wait for the next request to the replica.
#[derive(Default)]
pub struct ReadBatcher {
    waiting: RefCell<Vec<WaitingGroup>>,
    notify: Notify,
    pub requests: RequestCount,
}

struct WaitingGroup {
    timeout: Duration,
    answer: oneshot::Sender<Confirmation>,
}

impl ReadBatcher {
    /// Adds a group to the next request, for which the replica gets at least `timeout`.
    pub fn enqueue(&self, timeout: Duration) -> impl Future<Output = Confirmation> + use<> {
        let (answer, confirmed) = oneshot::channel();
        self.waiting.borrow_mut().push(WaitingGroup { timeout, answer });
        self.notify.notify_one();
        let stopping =
            || refused(RefusalReason::Stopping, "this node is stopping; try another node");
        confirmed.map(move |confirmed| confirmed.unwrap_or_else(|_| stopping()))
    }

    /// Returns the groups of the batcher's own thread.
    pub fn groups(self: &Rc<Self>, runtime: &Runtime) -> ReadGroups {
        let batcher = Rc::clone(self);
        let enqueue = move |timeout| batcher.enqueue(timeout).boxed_local();
        ReadGroups::new(runtime, self.requests.clone(), enqueue)
    }

    /// Sends requests for the waiting groups through `ask`, one at a time.
    pub async fn run<F: Future<Output = Response>>(
        self: Rc<Self>,
        ask: impl Fn(Request, Duration) -> F,
    ) {
        let query = Query::Revision.encode();
        loop {
            let mut groups = self.waiting.take();
            groups.retain(|group| !group.answer.is_closed());
            let Some(timeout) = groups.iter().map(|group| group.timeout).max() else {
                self.notify.notified().await;
                continue;
            };
            // This closes the groups of all threads, and must come before the request.
            self.requests.0.fetch_add(1, Ordering::SeqCst);
            let consistency = Consistency::Linearizable;
            let read = Request::Read { query: query.clone(), consistency };
            let confirmed = match ask(read, timeout).await {
                Response::Answer(_) => Ok(()),
                refusal => Err(refusal),
            };
            for group in groups {
                let _ = group.answer.send(confirmed.clone());
            }
        }
    }
}

/// The linearizable reads of one thread.
pub struct ReadGroups {
    enqueue: Box<dyn Fn(Duration) -> Confirming>,
    requests: RequestCount,
    newest: RefCell<Option<Group>>,
    runtime: Runtime,
}

struct Group {
    /// Number of requests before the group was created. While that is current, the request that
    /// will confirm the group has not been sent.
    requests: u64,
    timeout: Duration,
    /// The group is withdrawn when its last read is dropped.
    confirming: WeakShared<Confirming>,
}

impl ReadGroups {
    /// `enqueue` must lead to [`ReadBatcher::enqueue`] of the batcher that counts `requests`.
    pub fn new(
        runtime: &Runtime,
        requests: RequestCount,
        enqueue: impl Fn(Duration) -> Confirming + 'static,
    ) -> ReadGroups {
        let enqueue = Box::new(enqueue);
        ReadGroups { enqueue, requests, newest: RefCell::default(), runtime: runtime.clone() }
    }

    /// Waits until the local state contains everything that was acknowledged before this call.
    ///
    /// # Errors
    /// Returns the replica's refusal, or a timeout after `timeout`.
    pub async fn confirm(&self, timeout: Duration) -> Result<(), Response> {
        let timed_out = || refused(RefusalReason::TimedOut, "the read was not confirmed in time");
        self.runtime.timeout(timeout, self.join(timeout)).await.unwrap_or_else(timed_out)
    }

    fn join(&self, timeout: Duration) -> Shared<Confirming> {
        let requests = self.requests.0.load(Ordering::SeqCst);
        let mut newest = self.newest.borrow_mut();
        if let Some(group) = &*newest
            && group.requests == requests
            && group.timeout >= timeout
            && let Some(confirming) = group.confirming.upgrade()
        {
            return confirming;
        }
        let shared = (self.enqueue)(timeout).shared();
        *newest = shared.downgrade().map(|confirming| Group { requests, timeout, confirming });
        shared
    }
}

fn refused(why: RefusalReason, message: &str) -> Confirmation {
    Err(Response::Refused { why, message: message.into() })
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
        batcher: Rc<ReadBatcher>,
        reads: Rc<ReadGroups>,
    }

    impl Fixture {
        fn new() -> Fixture {
            let asked = Rc::new(RefCell::new(Vec::new()));
            let requests = Rc::clone(&asked);
            let batcher = Rc::new(ReadBatcher::default());
            tokio::task::spawn_local(batcher.clone().run(move |_, _| {
                let (sender, response) = oneshot::channel();
                requests.borrow_mut().push(sender);
                response.map(Result::unwrap)
            }));
            Fixture { asked, reads: Rc::new(batcher.groups(&Runtime::Tokio)), batcher }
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
    async fn a_thread_sends_one_group_for_each_request_and_waits_for_no_earlier_one() {
        let test = async {
            let fixture = Fixture::new();
            let _first = fixture.read();
            let _unanswered = fixture.requests().await;
            for _ in 0..3 {
                fixture.read();
                assert!(fixture.requests().await.is_empty());
            }
            assert_eq!(fixture.batcher.waiting.borrow().len(), 1);
            // A patient read must not end with the timeout of the others.
            let _patient = fixture.reads.join(2 * TIMEOUT);
            assert_eq!(fixture.batcher.waiting.borrow()[1].timeout, 2 * TIMEOUT);
        };
        LocalSet::new().run_until(test).await;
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
