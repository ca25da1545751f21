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
//! `GrpcLimits` limits the number of waiting reads, because it limits the number of calls.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::desk::{Desk, Share, refused};
use crate::kv::Query;
use crate::replica::{Consistency, Refused, Request, Response};

/// Permission to access the state, or the reason for a refusal.
type Confirmed = Result<(), Response>;

/// Linearizable reads that wait for a confirmation.
#[derive(Debug)]
pub struct Reads {
    desk: Rc<Desk>,
    share: Rc<Share>,
    waiting: RefCell<Vec<Reader>>,
    bell: Notify,
}

#[derive(Debug)]
struct Reader {
    patience: Duration,
    answer: oneshot::Sender<Confirmed>,
}

impl Reads {
    /// Creates a queue whose requests go through `desk`. Reads are answered only while
    /// [`Reads::run`] runs.
    pub fn new(desk: Rc<Desk>) -> Reads {
        let (share, waiting, bell) = Default::default();
        Reads { desk, share, waiting, bell }
    }

    /// Waits until the local state contains everything that was acknowledged before this call.
    ///
    /// # Errors
    /// Returns the replica's refusal, or a timeout after `patience`.
    pub async fn confirm(&self, patience: Duration) -> Result<(), Response> {
        let (answer, confirmed) = oneshot::channel();
        self.waiting.borrow_mut().push(Reader { patience, answer });
        self.bell.notify_one();
        match tokio::time::timeout(patience, confirmed).await {
            Ok(Ok(confirmed)) => confirmed,
            Ok(Err(_)) => {
                Err(refused(Refused::Stopping, "this node is stopping; try another node"))
            }
            Err(_) => Err(refused(Refused::TimedOut, "the read was not confirmed in time")),
        }
    }

    /// Sends requests for the waiting reads, one at a time.
    pub async fn run(self: Rc<Reads>) {
        let query = Query::Revision.encode();
        loop {
            let mut readers = self.waiting.take();
            readers.retain(|reader| !reader.answer.is_closed());
            let Some(patience) = readers.iter().map(|reader| reader.patience).max() else {
                self.bell.notified().await;
                continue;
            };
            let consistency = Consistency::Linearizable;
            let request = Request::Read { query: query.clone(), consistency };
            let response = match self.desk.ask(&self.share, request, patience) {
                Ok(answer) => answer.await,
                Err(response) => response,
            };
            let confirmed = match response {
                Response::Answer(_) => Ok(()),
                other => Err(other),
            };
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
    use crate::node::desk::DeskLimits;
    use crate::node::inbox::Inbox;
    use crate::replica::Event;
    use crate::types::Ticket;

    const PATIENCE: Duration = Duration::from_secs(5);

    /// Request table without a replica. The test sends the responses.
    struct World {
        inbox: Rc<Inbox>,
        desk: Rc<Desk>,
        reads: Rc<Reads>,
    }

    impl World {
        fn new() -> World {
            let inbox = Rc::new(Inbox::default());
            let desk = Rc::new(Desk::new(inbox.clone(), DeskLimits::default()));
            let reads = Rc::new(Reads::new(desk.clone()));
            tokio::task::spawn_local(reads.clone().run());
            World { inbox, desk, reads }
        }

        fn read(&self) -> tokio::task::JoinHandle<Confirmed> {
            let reads = self.reads.clone();
            tokio::task::spawn_local(async move { reads.confirm(PATIENCE).await })
        }

        /// Returns the requests that have reached the replica.
        async fn questions(&self) -> Vec<Ticket> {
            // Every task that can continue does so.
            for _ in 0..10 {
                yield_now().await;
            }
            let asked = |event| match event {
                Event::Client { ticket, .. } => ticket,
                other => panic!("{other:?}"),
            };
            std::iter::from_fn(|| self.inbox.pop()).map(asked).collect()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_confirmation_covers_only_reads_that_began_before_it() {
        let within = LocalSet::new();
        let test = async {
            let world = World::new();
            let early = [world.read(), world.read(), world.read()];
            let questions = world.questions().await;
            assert_eq!(questions.len(), 1);
            // This read began after the request was sent, so the response does not cover it.
            let late = world.read();
            assert!(world.questions().await.is_empty(), "one at a time");
            world.desk.answer(questions[0], Response::Answer(Bytes::new()));
            for read in early {
                assert_eq!(read.await.unwrap(), Ok(()));
            }
            assert!(!late.is_finished());
            let questions = world.questions().await;
            let why = Response::Unknown("no".to_owned());
            world.desk.answer(questions[0], why.clone());
            assert_eq!(late.await.unwrap(), Err(why));
        };
        within.run_until(test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn reads_time_out_and_dropped_reads_send_no_request() {
        let within = LocalSet::new();
        let test = async {
            let world = World::new();
            let first = world.read();
            assert_eq!(world.questions().await.len(), 1);
            let gone = world.read();
            gone.abort();
            let refusal = first.await.unwrap().unwrap_err();
            assert!(matches!(refusal, Response::Refused { why: Refused::TimedOut, .. }));
            assert!(world.questions().await.is_empty());
        };
        within.run_until(test).await;
    }
}
