//! Server side of `client.capnp`.
//!
//! The server decodes a request, identifies its caller, passes it to the [`InFlightRequests`], and
//! returns the replica's response. An invalid request also gets a normal response ("refused:
//! invalid"). A client can act on that, but not on a protocol error.

pub(crate) mod local_replica;
mod state_reader;

use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::audited_control::ControlServices;
use super::client_metrics::{ClientMetrics, RequestKind};
use super::faults::Faults;
use super::in_flight::{ConnectionShare, InFlightRequests, refused};
use super::remote_control::{ACCESS_TIMEOUT, RemoteControl, denied};
use kvraft_access::{Access, AccessControl, AccessError, Action, ConnectionAccess};
use kvraft_consensus::Lie;
use kvraft_grpc::watch::Source;
use kvraft_kv::Query;
use kvraft_kv::auth::{AuthError, Requirement};
use kvraft_net::tls::Remote;
use kvraft_net::trace::within;
use kvraft_protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_replica::deception;
use kvraft_rpc::client_messages::{self, Hello, ReceivedRequest};
use kvraft_schema::client_capnp::{Denial, client as schema};
use local_replica::NodeReplica;

pub use state_reader::StateReader;

/// Function that returns the node's greeting.
pub type HelloSource = Rc<dyn Fn() -> Hello>;

/// Parts of the node that all connections share.
pub struct ClientServices {
    pub in_flight: Rc<InFlightRequests>,
    /// Without it, all reads run on the node's thread, and only anonymous ones are possible.
    pub state_reader: Option<StateReader>,
    pub state: Rc<dyn Source>,
    pub access: Rc<AccessControl>,
    pub greeting: HelloSource,
    pub metrics: Rc<ClientMetrics>,
    /// True if nodes of this cluster may lie.
    pub is_byzantine: bool,
    /// Injected faults, which may make this node lie to its clients.
    pub faults: Option<Rc<Faults>>,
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
        let (in_flight, state) = (Rc::clone(&self.in_flight), Rc::clone(&self.state));
        ConnectionAccess::new(
            Rc::clone(&self.access),
            NodeReplica { in_flight, share, state },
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
}

impl ClientServer {
    /// Returns the capability for one connection.
    pub fn for_connection(
        services: Rc<ClientServices>,
        remote: Remote,
    ) -> capnp::capability::Client {
        let share = Rc::default();
        let access = services.access_of("native", remote, Rc::clone(&share));
        capnp_rpc::new_client::<schema::Client, _>(ClientServer { services, share, access }).client
    }

    /// Returns the kind of the request in `params`, and the response to it.
    async fn answer(
        &self,
        params: schema::ExecuteParams,
    ) -> Result<(RequestKind, Result<Response, AccessError>), capnp::Error> {
        let read = client_messages::read_request(params.get()?.get_request()?);
        let ReceivedRequest { request, timeout, trace } = match read {
            Ok(read) => read,
            Err(error) => {
                let message = format!("the request cannot be read: {error}");
                return Ok((RequestKind::Invalid, Ok(refused(RefusalReason::Invalid, &message))));
            }
        };
        let token = params.get()?.get_token()?.to_vec();
        // The message is as large as the request, and the response may take long.
        drop(params);
        let kind = RequestKind::of(&request);
        let served = async {
            let access = match token.is_empty() && self.access.may_serve() {
                true => self.access.without_token(),
                false => {
                    // The request may have to wait for the replica, or for an unknown token.
                    let size = client_messages::request_size(&request) + token.len();
                    let reserved = self.services.in_flight.reserve(&self.share, size);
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
        };
        Ok((kind, within(trace, served).await))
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
                let reserve = || self.services.in_flight.reserve(&self.share, command.len());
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

    /// Answers a read from the state. While authentication is disabled, the replica answers cheap
    /// reads itself, except gets that can share a confirmation.
    async fn read(
        &self,
        access: &Access,
        query: Bytes,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<Response, AccessError> {
        let valid = Query::decode(&query).ok().filter(|query| query.validate().is_ok());
        let ask_replica = async || {
            let request = Request::Read { query, consistency };
            Ok(self
                .services
                .in_flight
                .submit(&self.share, request, timeout)
                .map_err(AccessError::Replica)?
                .await)
        };
        let (Some(valid), Some(state_reader)) = (valid, &self.services.state_reader) else {
            return ask_replica().await;
        };
        let is_batched = matches!(valid, Query::Get { .. }) && StateReader::is_batched(consistency);
        if !is_batched && !valid.may_take_long() && !self.access.is_enabled() {
            match ask_replica().await? {
                // Authentication was enabled in the meantime.
                Response::Refused { why: RefusalReason::Invalid, .. } => {}
                response => return Ok(response),
            }
        }
        state_reader.answer(access, &self.share, (valid, consistency), timeout).await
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
        let mut hello = results.get().init_hello();
        hello.set_is_byzantine(self.services.is_byzantine);
        (self.services.greeting)().write(hello);
        Ok(())
    }

    async fn execute(
        self: Rc<Self>,
        params: schema::ExecuteParams,
        mut results: schema::ExecuteResults,
    ) -> Result<(), capnp::Error> {
        let began = Instant::now();
        let (kind, result) = self.answer(params).await?;
        let (mut response, denial) = with_denial(result);
        if self.services.faults.as_ref().is_some_and(|faults| faults.tells(Lie::DeceiveClients)) {
            response = deception::forge(response);
        }
        results.get().set_denial(denial);
        client_messages::write_response(&response, results.get().init_response());
        self.services.metrics.answered(kind, &response, began.elapsed());
        Ok(())
    }

    async fn admin(
        self: Rc<Self>,
        params: schema::AdminParams,
        mut results: schema::AdminResults,
    ) -> Result<(), capnp::Error> {
        let Some(services) = self.services.control.clone() else {
            let why = "the status of a node that may lie proves nothing: use its supervisor";
            return Err(capnp::Error::failed(why.to_owned()));
        };
        let token = params.get()?.get_token()?;
        // The request may have to wait for an unknown token.
        let reserved = self.services.in_flight.reserve(&self.share, token.len());
        let _reserved = reserved.map_err(|busy| denied(AccessError::Replica(busy)))?;
        let access = self.access.identify(token, ACCESS_TIMEOUT).await.map_err(denied)?;
        let control = RemoteControl { services, access };
        control.require_login().await?;
        results.get().set_node(capnp_rpc::new_client(control));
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
        let token = match self.services.in_flight.reserve(&self.share, user.len() + password.len())
        {
            Ok(_reserved) => self.access.log_in(user, password, timeout).await,
            Err(response) => Err(AccessError::Replica(response)),
        };
        let (response, denial) = with_denial(token.map(|token| Response::Answer(token.into())));
        results.get().set_denial(denial);
        client_messages::write_response(&response, results.get().init_response());
        Ok(())
    }
}
