//! Native client: exactly-once writes by means of sessions, over several endpoints.
//!
//! # The problem
//!
//! A cluster survives the loss of nodes, but a program that uses a single node does not. It must
//! find another node, find the current leader, and above all learn the outcome of the request in
//! flight. A wrong guess loses or duplicates data.
//!
//! # The rule
//!
//! - A [`Client`] knows several endpoints, keeps a connection to each, and prefers the leader
//!   (`pool`).
//! - Every write carries a stamp (session, sequence). The client repeats it with the same stamp
//!   until a result arrives, and the replicas apply it once (`session`).
//! - Every call has a deadline for all its attempts. It ends with a result or with a
//!   [`ClientError`], which states whether the request may have taken effect (`call`).
//! - [`Options::max_in_flight`] limits the calls in flight. Further calls wait.
//! - Concurrent calls to one node travel together (`batch`).
//!
//! # Nodes that lie
//!
//! In a Byzantine-fault-tolerant cluster, the client signs its writes, asks all endpoints, and
//! accepts only an answer that an honest node has given (`witnessed`). It tolerates a liar only if
//! it has at least four endpoints. A [stale](Consistency::Stale) read is one node's word.
//!
//! # Caveats
//!
//! "Exactly once" applies to the attempts of *one call*. A program that calls `put` again after
//! [`ClientError::Unknown`] requests a second write, and may get it.
//!
//! A client is not `Send`: it lives on one thread, inside a tokio `LocalSet`, because Cap'n Proto's
//! connections do. It can be cloned, and many tasks on that thread can use it at the same time.
//!
//! The front page of the crate `kvraft` has an example.

#![warn(missing_docs)]

mod batch;
mod call;
mod connect;
mod counter;
mod error;
mod options;
mod pool;
mod session;
mod transfer;
mod wire;
mod witnessed;

#[doc(hidden)]
pub mod load_generator;

#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use call::Attempts;
use kvraft_kv::limits::{RequestLimits, ValidationError};
use kvraft_kv::protocol::{Request, Response};
use kvraft_kv::{Command, SessionId, SessionStamp};
use pool::{EndpointChoice, Pool};
use session::Session;

pub use bytes::Bytes;
pub use error::{Cause, CauseKind, ClientError, EndpointState, EndpointStatus, FailureDetails};
pub use kvraft_config::{Address, PeerEndpoint};
pub use kvraft_kv::Refusal;
pub use kvraft_kv::auth::AuthError;
pub use kvraft_kv::protocol::{Consistency, KeyValueClient};
pub use kvraft_net::login::Login;
pub use kvraft_net::tls::Credentials;
pub use kvraft_types::{NodeId, Revision};
pub use options::Options;

#[doc(hidden)]
pub use kvraft_kv::{
    Answer, Expected, KeyValue, Operation, OperationResult, Outcome, Query, RangeRequest,
    prefix_end,
};
#[doc(hidden)]
pub use kvraft_rpc::client_messages::Hello;

/// Client of a cluster. See the [module](self).
#[derive(Clone)]
pub struct Client {
    inner: Rc<ClientState>,
}

struct ClientState {
    options: Options,
    pool: Rc<Pool>,
    in_flight: Semaphore,
    session: RefCell<Option<Session>>,
    /// Start of the last signed write.
    last_signed: Cell<Instant>,
    /// Notifies waiting writes when the session's window may have room again.
    window_available: Notify,
    login: RefCell<Option<Login>>,
    /// Tasks of the connections, which end when this is dropped.
    _tasks: JoinSet<()>,
}

/// Result of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PutResponse {
    /// Revision of the store right after the put.
    pub revision: Revision,
    /// True if the key existed before.
    pub existed: bool,
}

/// Result of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct DeleteResponse {
    /// Revision of the store right after the deletion.
    pub revision: Revision,
    /// True if the key existed before.
    pub existed: bool,
}

/// Result of a compare-and-swap.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum CasResponse {
    /// The key was as expected, and the value was written.
    Swapped { revision: Revision },
    /// The key was not as expected, but `found`. Nothing was changed.
    Unchanged { revision: Revision, found: Option<KeyValue> },
}

/// Result of a get.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct GetResponse {
    /// Revision of the store at the time of the read.
    pub revision: Revision,
    /// Node that got the request (for a linearizable read, it may have asked the leader); `None`
    /// if several nodes have answered.
    pub node: Option<NodeId>,
    pub item: Option<KeyValue>,
}

fn invalid(error: ValidationError) -> ClientError {
    ClientError::Invalid(error.to_string())
}

impl Client {
    /// Sets `key` to `value`.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<PutResponse, ClientError> {
        let operation = Operation::Put { key: key.into(), value: value.into() };
        let outcome = self.write(operation).await?;
        let existed = matches!(outcome.effect, OperationResult::Put { existed: true });
        Ok(PutResponse { revision: outcome.revision, existed })
    }

    /// Deletes `key`.
    #[doc(hidden)]
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<DeleteResponse, ClientError> {
        let outcome = self.write(Operation::Delete { key: key.into() }).await?;
        let existed = matches!(outcome.effect, OperationResult::Deleted { existed: true });
        Ok(DeleteResponse { revision: outcome.revision, existed })
    }

    /// Sets `key` to `value` if it is as `expected`.
    #[doc(hidden)]
    pub async fn compare_and_swap(
        &self,
        key: impl Into<Bytes>,
        expected: Expected,
        value: impl Into<Bytes>,
    ) -> Result<CasResponse, ClientError> {
        let (key, value) = (key.into(), value.into());
        let outcome = self.write(Operation::CompareAndSwap { key, expected, value }).await?;
        let revision = outcome.revision;
        Ok(match outcome.effect {
            OperationResult::Unchanged { found } => CasResponse::Unchanged { revision, found },
            _ => CasResponse::Swapped { revision },
        })
    }

    /// Reads `key`.
    #[doc(hidden)]
    pub async fn get(
        &self,
        key: impl Into<Bytes>,
        consistency: Consistency,
    ) -> Result<GetResponse, ClientError> {
        let (answer, node) = self.query(&Query::Get { key: key.into() }, consistency).await?;
        let item = answer.items.into_iter().next();
        Ok(GetResponse { revision: answer.revision, node, item })
    }

    /// Returns the last description that each endpoint sent of itself. Omits endpoints that never
    /// answered.
    #[doc(hidden)]
    pub fn hellos(&self) -> Vec<Hello> {
        self.inner.pool.endpoints.iter().filter_map(|endpoint| endpoint.hello()).collect()
    }

    /// Returns the state of each endpoint.
    #[doc(hidden)]
    pub fn endpoints(&self) -> Vec<EndpointStatus> {
        self.inner.pool.statuses()
    }

    /// Returns the leader, if the client knows one.
    #[doc(hidden)]
    pub fn leader(&self) -> Option<NodeId> {
        self.inner.pool.leader()
    }

    /// Queries the state machine, and also returns the node that answered. If the result does not
    /// fit into one answer, the answer's `more` is set and the rest is left for the next query.
    #[doc(hidden)]
    pub async fn query(
        &self,
        query: &Query,
        consistency: Consistency,
    ) -> Result<(Answer, Option<NodeId>), ClientError> {
        query.validate_for(self.limits()).map_err(invalid)?;
        if !self.inner.pool.trusts_nodes() && consistency == Consistency::Linearizable {
            return Ok((Box::pin(self.read_witnessed(query)).await?, None));
        }
        let mut attempts = Attempts::new(false);
        let _permit = self.acquire_permit(&attempts).await?;
        let choice = match consistency {
            Consistency::Linearizable => EndpointChoice::Leader,
            Consistency::Stale => EndpointChoice::Any,
        };
        let request = Request::Read { query: query.encode(), consistency };
        let reply = self.execute(&request, choice, &mut attempts).await?;
        Ok((read_answer(reply.response)?, reply.node))
    }

    /// Returns the limits that no node exceeds. Only a node knows its settings.
    fn limits(&self) -> RequestLimits {
        if self.inner.pool.trusts_nodes() { RequestLimits::LARGEST } else { RequestLimits::FIXED }
    }

    /// Executes any write that a client may make, once. The outcome's effect always belongs to
    /// `operation`.
    #[doc(hidden)]
    pub async fn write(&self, operation: Operation) -> Result<Outcome, ClientError> {
        let mut command = Command { session: None, operation };
        command.validate_for(self.limits()).map_err(invalid)?;
        let mut attempts = Attempts::new(true);
        let _permit = self.acquire_permit(&attempts).await?;
        if !self.inner.pool.trusts_nodes() {
            return Box::pin(self.write_witnessed(command, attempts)).await;
        }
        loop {
            let stamp = self.stamp(&attempts).await?;
            command.session = Some(stamp.stamp.clone());
            let request = Request::Write { command: command.encode() };
            let reply = self.execute(&request, EndpointChoice::Leader, &mut attempts).await?;
            let outcome = match reply.response {
                Response::Written(bytes) => Outcome::decode(&bytes).map_err(|e| e.to_string()),
                _ => Err("expected the result of a write".to_owned()),
            };
            let in_doubt = |why| attempts.in_doubt(&self.inner.pool, why);
            let outcome = outcome.map_err(|why| {
                in_doubt(format!("the node's response is malformed: {why}").into())
            })?;
            match (&outcome.effect, &command.operation) {
                (OperationResult::Refused(Refusal::SessionExpired), _) if !attempts.ambiguous => {
                    self.renew_session(stamp.stamp.id, &attempts).await?;
                }
                (OperationResult::Refused(why), _) if attempts.ambiguous => {
                    return Err(in_doubt((*why).into()));
                }
                (OperationResult::Refused(why), _) => {
                    return Err(ClientError::Refused((*why).into()));
                }
                (effect, operation) if matches_operation(effect, operation) => return Ok(outcome),
                _ => return Err(in_doubt("the response is for another operation".into())),
            }
        }
    }

    /// Waits until another call may start.
    async fn acquire_permit(
        &self,
        attempts: &Attempts,
    ) -> Result<tokio::sync::SemaphorePermit<'_>, ClientError> {
        let end = attempts.started_at() + self.inner.options.timeout;
        match timeout_at(end, self.inner.in_flight.acquire()).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => Err(attempts.give_up(&self.inner.pool)),
        }
    }

    /// Numbers a write. Opens a session if there is none, and waits if its window is full.
    async fn stamp(&self, attempts: &Attempts) -> Result<StampGuard, ClientError> {
        let inner = &self.inner;
        let end = attempts.started_at() + inner.options.timeout;
        loop {
            let room = inner.window_available.notified();
            {
                let mut session = inner.session.borrow_mut();
                let session =
                    session.get_or_insert_with(|| Session::open(inner.pool.applied_index()));
                if session.has_room() {
                    return Ok(StampGuard { stamp: session.begin(), inner: inner.clone() });
                }
            }
            if timeout_at(end, room).await.is_err() {
                return Err(attempts.give_up(&inner.pool));
            }
        }
    }

    /// Handles the loss of session `id` on the replicas: the next write opens another session, at
    /// an applied index that an endpoint reports now.
    async fn renew_session(&self, id: SessionId, attempts: &Attempts) -> Result<(), ClientError> {
        let end = attempts.started_at() + self.inner.options.timeout;
        if timeout_at(end, self.inner.pool.refresh()).await.is_err() {
            return Err(attempts.give_up(&self.inner.pool));
        }
        let mut session = self.inner.session.borrow_mut();
        if session.as_ref().is_some_and(|session| session.id() == id) {
            *session = None;
        }
        Ok(())
    }
}

/// Decodes the response to a read. A refusal by the state machine is an error.
fn read_answer(response: Response) -> Result<Answer, ClientError> {
    let Response::Answer(bytes) = response else {
        return Err(ClientError::Refused("the node sent an unexpected response to a read".into()));
    };
    match Answer::decode(&bytes) {
        Ok(Answer { refused: Some(why), .. }) => Err(ClientError::Refused(why.into())),
        Ok(answer) => Ok(answer),
        Err(error) => Err(ClientError::Refused(format!("malformed response: {error}").into())),
    }
}

/// True if the operation can have this effect.
fn matches_operation(effect: &OperationResult, operation: &Operation) -> bool {
    match operation {
        Operation::Put { .. } => matches!(effect, OperationResult::Put { .. }),
        Operation::Delete { .. } => matches!(effect, OperationResult::Deleted { .. }),
        Operation::CompareAndSwap { .. } => {
            matches!(effect, OperationResult::Swapped | OperationResult::Unchanged { .. })
        }
        Operation::RaiseVersion { .. } => matches!(effect, OperationResult::Raised { .. }),
        Operation::Transaction(_) => matches!(effect, OperationResult::Transaction(_)),
        Operation::Compact { .. } => *effect == OperationResult::Compacted,
        Operation::LeaseGrant { .. } => *effect == OperationResult::LeaseGranted,
        Operation::LeaseRevoke { .. } => matches!(effect, OperationResult::LeaseRevoked { .. }),
        Operation::LeaseCheckpoint(_) => *effect == OperationResult::LeasesCheckpointed,
        Operation::Alarm(_) => matches!(effect, OperationResult::Alarm { .. }),
        Operation::Announce(_) => *effect == OperationResult::Announced,
        Operation::Enlist { .. } => *effect == OperationResult::Enlisted,
    }
}

/// Stamp of a write. Dropping it means that the write will not be sent again.
struct StampGuard {
    stamp: SessionStamp,
    inner: Rc<ClientState>,
}

impl Drop for StampGuard {
    fn drop(&mut self) {
        if let Some(session) = &mut *self.inner.session.borrow_mut() {
            session.finish(self.stamp.id, self.stamp.sequence);
        }
        self.inner.window_available.notify_waiters();
    }
}

impl KeyValueClient for Client {
    type Error = ClientError;

    async fn get_value(
        &self,
        key: impl Into<Bytes>,
        consistency: Consistency,
    ) -> Result<Option<Bytes>, Self::Error> {
        Ok(self.get(key, consistency).await?.item.map(|item| item.value))
    }

    async fn put_value(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Revision, Self::Error> {
        Ok(self.put(key, value).await?.revision)
    }

    async fn delete_key(&self, key: impl Into<Bytes>) -> Result<bool, Self::Error> {
        Ok(self.delete(key).await?.existed)
    }
}
