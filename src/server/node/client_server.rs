//! Server side of `client.capnp`.
//!
//! The server decodes a request, identifies its caller, passes it to the [`InFlightRequests`], and
//! returns the replica's response. An invalid request also gets a normal response ("refused:
//! invalid"). A client can act on that, but not on a protocol error.

mod batch;
pub(crate) mod local_replica;
mod state_reader;

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::client_metrics::{ClientMetrics, RequestKind};
use super::control_server::{ACCESS_TIMEOUT, ControlServer, ControlServices, Operator, denied};
use super::faults::Faults;
use super::in_flight::{ConnectionShare, InFlightRequests, is_freeing, refused};
use kvraft_control::STATUS_PROVES_NOTHING;
use kvraft_core_api::Lie;
use kvraft_grpc::access::{Access, AccessControl, AccessError, Action, ConnectionAccess};
use kvraft_grpc::replica_copy::CurrentCopy;
use kvraft_kv::auth::{AuthError, Requirement};
use kvraft_kv::limits::RequestLimits;
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_kv::version::LATEST_VERSION;
use kvraft_kv::{Query, StateMachine};
use kvraft_net::memory_budget::Reservation;
use kvraft_net::tls::Remote;
use kvraft_net::trace::within;
use kvraft_replica::deception;
use kvraft_rpc::ConnectionMemory;
use kvraft_rpc::client_messages::{self, BATCH_PROTOCOL, Hello, ReceivedRequest};
use kvraft_schema::CodecError;
use kvraft_schema::client_capnp::{Denial, client as schema, hello, request, response};
use local_replica::NodeReplica;

pub use state_reader::StateReader;

/// Function that returns the node's greeting.
pub type HelloSource = Rc<dyn Fn() -> Hello>;

/// Parts of the node that all connections share.
pub struct ClientServices {
    pub in_flight: Rc<InFlightRequests>,
    pub state_reader: StateReader,
    pub copy: Rc<CurrentCopy>,
    pub access: Arc<AccessControl>,
    pub greeting: HelloSource,
    pub metrics: Rc<ClientMetrics>,
    /// True if nodes of this cluster may lie.
    pub is_byzantine: bool,
    /// Injected faults, which may make this node lie to its clients.
    pub faults: Rc<Faults>,
    /// Without it, the port offers no admin requests.
    pub(crate) control: Option<Rc<ControlServices>>,
}

impl ClientServices {
    /// Returns the access control of a connection whose requests count against `share`.
    pub(crate) fn access_of(
        &self,
        api: &'static str,
        remote: Remote,
        share: Rc<ConnectionShare>,
    ) -> Rc<ConnectionAccess> {
        let in_flight = Rc::clone(&self.in_flight);
        let copy = Rc::clone(&self.copy);
        ConnectionAccess::new(
            Arc::clone(&self.access),
            NodeReplica { in_flight, share, copy },
            api,
            remote,
        )
    }
}

/// Server for one connection.
pub struct ClientServer {
    services: Rc<ClientServices>,
    share: Rc<ConnectionShare>,
    access: Rc<ConnectionAccess>,
    /// Permit for the one call of `nextLeader` that may wait.
    leader_wait: Semaphore,
    /// Holds the memory of answers until they are sent.
    memory: Rc<ConnectionMemory>,
}

/// Response that is about to be returned.
struct Reply {
    response: Response,
    denial: Denial,
    memory: Option<Reservation>,
}

/// Request with its token, or the reason why it cannot be read.
type Call = Result<(ReceivedRequest, Vec<u8>), CodecError>;

fn read_call(request: capnp::Result<request::Reader<'_>>, token: capnp::Result<&[u8]>) -> Call {
    Ok((client_messages::read_request(request?)?, token?.to_vec()))
}

impl ClientServer {
    /// Returns the capability for one connection, and the memory that counts its messages.
    pub(crate) fn within_budget(
        services: Rc<ClientServices>,
        remote: Remote,
    ) -> (capnp::capability::Client, Option<Rc<ConnectionMemory>>) {
        let InFlightRequests { budget, pacer, .. } = &*services.in_flight;
        let memory = ConnectionMemory::new(budget.clone(), pacer.clone());
        let share = Rc::default();
        let access = services.access_of("native", remote, Rc::clone(&share));
        let leader_wait = Semaphore::new(1);
        let server = ClientServer { services, share, access, leader_wait, memory: memory.clone() };
        (capnp_rpc::new_client::<schema::Client, _>(server).client, Some(memory))
    }

    fn write_hello(&self, hello: &Hello, mut to: hello::Builder<'_>) {
        to.set_is_byzantine(self.services.is_byzantine);
        to.set_protocol(BATCH_PROTOCOL);
        hello.write(to);
    }

    /// Writes a response into a return, and passes its memory to the connection.
    fn write_reply(&self, reply: Reply, to: response::Builder<'_>) {
        client_messages::write_response(&reply.response, to);
        if let Some(memory) = reply.memory {
            self.memory.hold_until_sent(memory);
        }
    }

    /// Returns the response to a call, and counts it.
    async fn answer(&self, call: Call) -> Reply {
        let began = Instant::now();
        let (kind, result) = match call {
            Ok((ReceivedRequest { request, timeout, trace }, token)) => (
                RequestKind::of(&request),
                within(trace, pin!(self.admit(request, token, timeout))).await,
            ),
            Err(error) => {
                let message = format!("the request cannot be read: {error}");
                (RequestKind::Invalid, Ok(refused(RefusalReason::Invalid, &message)))
            }
        };
        let (mut response, denial) = with_denial(result);
        if self.services.faults.tells(Lie::DeceiveClients) {
            response = deception::forge(response);
        }
        let (response, memory) = self.services.in_flight.reserve_response(response);
        self.services.metrics.answered(kind, &response, began.elapsed());
        Reply { response, denial, memory }
    }

    /// Identifies the caller of a request, and serves it within the caller's limits.
    async fn admit(
        &self,
        request: Request,
        token: Vec<u8>,
        timeout: Duration,
    ) -> Result<Response, AccessError> {
        let access = match token.is_empty() && self.access.may_serve() {
            true => self.access.without_token(),
            false => {
                // The request may have to wait for the replica, or for an unknown token.
                let size = client_messages::request_size(&request) + token.len();
                let reserved =
                    self.services.in_flight.reserve(&self.share, size, || is_freeing(&request));
                let _reserved = reserved.map_err(AccessError::Replica)?;
                self.access.wait_to_serve(timeout).await?;
                self.access.identify(&token, timeout).await?
            }
        };
        access.admit(Action::Call(if request.is_write() { "Write" } else { "Read" }))?;
        access.count_bytes(|| client_messages::request_size(&request));
        let response = self.serve(&access, request, timeout).await?;
        access.count_bytes(|| client_messages::response_size(&response));
        Ok(response)
    }

    async fn serve(
        &self,
        access: &Access,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, AccessError> {
        match request {
            Request::Write { command } => {
                // An anonymous write may wait for a refusal, outside the replica.
                let reserve =
                    || self.services.in_flight.reserve(&self.share, command.len(), || false);
                let reserved = access.is_denied(Requirement::Login).then(reserve).transpose();
                let _reserved = reserved.map_err(AccessError::Replica)?;
                access.write(command, timeout).await.map(Response::Written)
            }
            Request::Read { query, consistency } => {
                self.read(access, query, consistency, timeout).await
            }
            // Boxed, so that these futures do not enlarge that of every read and write.
            Request::Lease { id, ask } => Box::pin(access.ask_about_lease(id, ask, timeout)).await,
            Request::Member(change) => Box::pin(access.change_members(change, timeout)).await,
        }
    }

    /// Answers a read from the state. The replica finds the error of an invalid one.
    async fn read(
        &self,
        access: &Access,
        query: Bytes,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<Response, AccessError> {
        let version = self.access.inspect(StateMachine::version).unwrap_or(LATEST_VERSION);
        let limits = RequestLimits::of_node(version, &self.services.in_flight.budget.limits);
        let valid = Query::decode(&query).ok().filter(|query| query.validate_for(limits).is_ok());
        let Some(valid) = valid else {
            let request = Request::Read { query, consistency };
            let asked = self.services.in_flight.submit(&self.share, request, timeout);
            return Ok(asked.map_err(AccessError::Replica)?.await);
        };
        self.services.state_reader.answer(access, &self.share, (valid, consistency), timeout).await
    }
}

/// Converts an error to the response for a client.
fn with_denial(result: Result<Response, AccessError>) -> (Response, Denial) {
    let error = match result {
        Ok(response) | Err(AccessError::Replica(response)) => return (response, Denial::None),
        Err(error) => error,
    };
    let (why, denial) = match &error {
        AccessError::Limit(exceeded) => {
            let millis = exceeded.retry_after.as_millis().try_into().unwrap_or(u32::MAX);
            (RefusalReason::Busy { retry_after_millis: millis }, Denial::None)
        }
        AccessError::Denied(AuthError::NotEnabled) => (RefusalReason::Invalid, Denial::NotEnabled),
        AccessError::Denied(why) if why.needs_login() => {
            (RefusalReason::Invalid, Denial::NeedsLogin)
        }
        _ => (RefusalReason::Invalid, Denial::Denied),
    };
    (refused(why, &error.to_string()), denial)
}

impl schema::Server for ClientServer {
    async fn hello(
        self: Rc<Self>,
        _: schema::HelloParams,
        mut results: schema::HelloResults,
    ) -> Result<(), capnp::Error> {
        self.write_hello(&(self.services.greeting)(), results.get().init_hello());
        Ok(())
    }

    async fn next_leader(
        self: Rc<Self>,
        params: schema::NextLeaderParams,
        mut results: schema::NextLeaderResults,
    ) -> Result<(), capnp::Error> {
        let is_taken = |_| capnp::Error::overloaded("a call already waits for a leader".to_owned());
        let _permit = self.leader_wait.try_acquire().map_err(is_taken)?;
        let after = params.get()?.get_term();
        let mut terms = self.services.in_flight.leader_term.subscribe();
        // Cannot fail: the sender lives as long as `self`.
        let _ = terms.wait_for(|term| term.is_some_and(|term| term.0 > after)).await;
        self.write_hello(&(self.services.greeting)(), results.get().init_hello());
        Ok(())
    }

    async fn execute(
        self: Rc<Self>,
        params: schema::ExecuteParams,
        mut results: schema::ExecuteResults,
    ) -> Result<(), capnp::Error> {
        let call = params.get().map(|it| read_call(it.get_request(), it.get_token()))?;
        // The message is as large as the request, and the response may take long.
        drop(params);
        let reply = self.answer(call).await;
        results.get().set_denial(reply.denial);
        self.write_reply(reply, results.get().init_response());
        Ok(())
    }

    async fn execute_all(
        self: Rc<Self>,
        params: schema::ExecuteAllParams,
        mut results: schema::ExecuteAllResults,
    ) -> Result<(), capnp::Error> {
        let batch = batch::Batch::begin(&self, params.get()?.get_calls()?)?;
        drop(params);
        batch.advance(results.get().init_progress()).await;
        Ok(())
    }

    async fn admin(
        self: Rc<Self>,
        params: schema::AdminParams,
        mut results: schema::AdminResults,
    ) -> Result<(), capnp::Error> {
        let Some(services) = self.services.control.clone() else {
            return Err(capnp::Error::failed(STATUS_PROVES_NOTHING.to_owned()));
        };
        let token = params.get()?.get_token()?;
        // The request may have to wait for an unknown token.
        let reserved = self.services.in_flight.reserve(&self.share, token.len(), || true);
        let _reserved = reserved.map_err(|busy| denied(AccessError::Replica(busy)))?;
        let access = self.access.identify(token, ACCESS_TIMEOUT).await.map_err(denied)?;
        let operator = Operator::Client(access);
        operator.require_login().await?;
        results.get().set_node(capnp_rpc::new_client(ControlServer { services, operator }));
        Ok(())
    }

    async fn authenticate(
        self: Rc<Self>,
        params: schema::AuthenticateParams,
        mut results: schema::AuthenticateResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let (user, password) =
            (params.get_user()?.to_string()?, params.get_password()?.to_string()?);
        let timeout = client_messages::timeout_of(params.get_timeout_millis());
        // Counts as a request in flight, so that waiting logins are limited in number and bytes.
        let size = user.len() + password.len();
        let token = match self.services.in_flight.reserve(&self.share, size, || false) {
            Ok(_reserved) => self.access.log_in(user, password, timeout).await,
            Err(response) => Err(AccessError::Replica(response)),
        };
        let (response, denial) = with_denial(token.map(|token| Response::Answer(token.into())));
        results.get().set_denial(denial);
        client_messages::write_response(&response, results.get().init_response());
        Ok(())
    }
}
