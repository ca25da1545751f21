//! Reads of the native API, which the node answers from the state. Linearizable ones
//! [share](ReadBatcher) their confirmation.
//!
//! # The problem
//! The size of an answer is limited, but not the work of finding it. For the newest ten of a
//! million keys, the node must read and sort all of them. While the node's thread did this, it
//! would send no heartbeats. Thousands of cheap reads that are confirmed together take as long, and
//! the replica would make all their answers before any is sent.
//!
//! # The rule
//! The replica only confirms a read, as if the client had asked for the revision. If the read
//! turns out to be [little work](kvraft_kv::StateMachine::query_small), it is then answered
//! from the state in its turn. Otherwise a separate thread answers it from a copy. Only a few such
//! reads run at the same time. The others wait, but no longer than their clients do. A waiting read
//! counts as a request in flight, and these are limited.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::in_flight::{ConnectionShare, InFlightRequests, refused};
use kvraft_grpc::access::{Access, AccessError, Action};
use kvraft_grpc::copy_backend::pace;
use kvraft_grpc::read_batcher::{ReadBatcher, ReadGroups};
use kvraft_kv::auth::Requirement;
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_kv::{Query, StateMachine};
use kvraft_net::memory_budget::SMALL_BYTES;
use kvraft_net::trace;

/// Maximum number of answers that are computed at the same time.
const MAX_CONCURRENT: usize = 2;

/// Answers reads from the state, and expensive ones outside the node's thread.
pub struct StateReader {
    in_flight: Rc<InFlightRequests>,
    reads: ReadGroups,
    permits: Arc<Semaphore>,
}

impl StateReader {
    /// Creates a reader whose requests go through `in_flight` or `batcher`.
    pub fn new(in_flight: Rc<InFlightRequests>, batcher: &Rc<ReadBatcher>) -> StateReader {
        let reads = batcher.groups(&in_flight.budget.runtime);
        StateReader { in_flight, reads, permits: Arc::new(Semaphore::new(MAX_CONCURRENT)) }
    }

    /// True if a read of the current task shares its confirmation with others. A traced read has
    /// its own, because the replica exports the spans.
    pub fn is_batched(consistency: Consistency) -> bool {
        consistency == Consistency::Linearizable && trace::current().is_none()
    }

    /// Answers a valid query.
    pub async fn answer(
        &self,
        access: &Access,
        share: &Rc<ConnectionShare>,
        (query, consistency): (Query, Consistency),
        timeout: Duration,
    ) -> Result<Response, AccessError> {
        let deadline = Instant::now() + timeout;
        // Kept until the end, so that the read counts as a request in flight.
        let _reserved = self
            .in_flight
            .reserve(share, query.encoded_bytes(), || false)
            .map_err(AccessError::Replica)?;
        if StateReader::is_batched(consistency) {
            self.reads.confirm(timeout).await.map_err(AccessError::Replica)?;
        } else {
            let request = Request::Read { query: Query::Revision.encode(), consistency };
            let asked = self.in_flight.submit(share, request, timeout);
            match asked.map_err(AccessError::Replica)?.await {
                Response::Answer(_) => {}
                other => return Ok(other),
            }
        }
        pace(&self.in_flight.pacer, &query).await;
        access.check(Requirement::Query(&query), Action::Query(&query))?;
        match access.connection.inspect(|state| state.query_small(&query))? {
            Some(answer) => {
                // The answer shares its values with the state until it is encoded.
                let bytes = answer.items.iter().map(|item| item.value.len()).sum();
                if bytes > SMALL_BYTES {
                    self.in_flight.pacer.turn(bytes).await;
                }
                Ok(Response::Answer(answer.encode()))
            }
            // Boxed, because every request contains this future and few run it.
            None => Box::pin(self.answer_on_thread(access, query, deadline)).await,
        }
    }

    async fn answer_on_thread(
        &self,
        access: &Access,
        query: Query,
        deadline: Instant,
    ) -> Result<Response, AccessError> {
        let timed_out = |message| Ok(refused(RefusalReason::TimedOut, message));
        let permit = match timeout_at(deadline, Arc::clone(&self.permits).acquire_owned()).await {
            Ok(Ok(permit)) => permit,
            Ok(Err(_)) | Err(_) => {
                return timed_out("the read timed out behind other expensive reads");
            }
        };
        let state = access.connection.inspect(StateMachine::clone)?;
        access.recheck(&state, Requirement::Query(&query), Action::Query(&query))?;
        let task = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            state.query(&query).encode()
        });
        match timeout_at(deadline, task).await {
            Ok(Ok(answer)) => Ok(Response::Answer(answer)),
            Ok(Err(_)) => {
                Ok(refused(RefusalReason::Stopping, "this node is stopping; try another"))
            }
            Err(_) => timed_out("the read is expensive and timed out"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::client_server::local_replica::NodeReplica;
    use crate::inbox::Inbox;
    use kvraft_consensus::raft::Raft;
    use kvraft_grpc::access::ConnectionAccess;
    use kvraft_grpc::replica_copy::{CopyPublisher, CurrentCopy, ReplicaCopy};
    use kvraft_kv::{Command, Operation, RangeRequest, SortTarget};
    use kvraft_net::memory_budget::MemoryBudget;
    use kvraft_net::tls::Remote;
    use kvraft_replica::Event;

    const TIMEOUT: Duration = Duration::from_secs(60);

    fn machine(keys: usize) -> StateMachine {
        let mut machine = StateMachine::new();
        for number in 0..keys {
            let (key, value) = (format!("{number:05}").into(), format!("{}", keys - number).into());
            let command = Command { session: None, operation: Operation::Put { key, value } };
            machine.apply(machine.applied_index().next(), &command.encode());
        }
        machine
    }

    /// Returns a query for the key with the lowest value, for which all keys must be read.
    fn query() -> Query {
        let sort_target = SortTarget::Value;
        Query::Range(RangeRequest { sort_target, limit: 1, ..RangeRequest::default() })
    }

    /// Runs a test with only one thread for blocking work. That thread is busy until the sender is
    /// dropped.
    fn with_a_busy_thread(test: impl AsyncFnOnce(mpsc::Sender<()>)) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().max_blocking_threads(1).build().unwrap();
        tokio::task::LocalSet::new().block_on(&runtime, async {
            let (busy, opened) = mpsc::channel();
            tokio::task::spawn_blocking(move || opened.recv());
            tokio::time::timeout(TIMEOUT, test(busy)).await.expect("the test hangs");
        });
    }

    /// Sends a read to a node with that many keys, and confirms it.
    async fn ask(keys: usize) -> tokio::task::JoinHandle<Response> {
        let inbox = Rc::new(Inbox::<Raft>::default());
        let in_flight = Rc::new(InFlightRequests::new(inbox.clone(), MemoryBudget::new(1 << 30)));
        let copy = ReplicaCopy { state: Some(machine(keys)), ..ReplicaCopy::default() };
        let copy = Rc::new(CurrentCopy::new(CopyPublisher::new(copy).subscribe()));
        let replica = NodeReplica { in_flight: in_flight.clone(), share: Rc::default(), copy };
        let connection =
            ConnectionAccess::new(Arc::default(), replica, "native", Remote::default());
        let batcher = Rc::new(ReadBatcher::default());
        tokio::task::spawn_local(in_flight.clone().confirm_reads(batcher.clone()));
        let reads = StateReader::new(in_flight.clone(), &batcher);
        let asking = tokio::task::spawn_local(async move {
            let (access, read) = (connection.without_token(), (query(), Consistency::Linearizable));
            reads.answer(&access, &Rc::default(), read, TIMEOUT).await.unwrap()
        });
        let ticket = loop {
            match inbox.pop() {
                Some(Event::Client { ticket, .. }) => break ticket,
                Some(other) => panic!("{other:?}"),
                None => tokio::task::yield_now().await,
            }
        };
        assert!(!asking.is_finished(), "the read is not confirmed yet");
        in_flight.answer(ticket, Response::Answer(machine_revision()));
        asking
    }

    fn machine_revision() -> bytes::Bytes {
        machine(0).query(&Query::Revision).encode()
    }

    #[test]
    fn expensive_reads_run_on_another_thread() {
        with_a_busy_thread(async |busy| {
            let asking = ask(5000).await;
            for _ in 0..100 {
                tokio::task::yield_now().await;
            }
            assert!(!asking.is_finished(), "the read ran on the node's thread");
            drop(busy);
            let answer = machine(5000).query(&query()).encode();
            assert_eq!(asking.await.unwrap(), Response::Answer(answer));
        });
    }

    #[test]
    fn cheap_reads_are_answered_at_once() {
        with_a_busy_thread(async |_busy| {
            let answer = machine(100).query(&query()).encode();
            assert_eq!(ask(100).await.await.unwrap(), Response::Answer(answer));
        });
    }
}
