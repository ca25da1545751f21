//! Client's side of `schema/client.capnp`.

use std::time::Duration;

use kvraft_codec::CodecError;
use kvraft_net::login::Login;
use kvraft_net::trace;
use kvraft_protocol::{Request, Response};
use kvraft_rpc::client_messages::{
    BATCH_PROTOCOL, Hello, MAX_TIMEOUT, read_response, write_request,
};
use kvraft_schema::client_capnp::{self, Denial};
use kvraft_types::Term;

/// Capability that a node offers to its clients.
pub(super) type Connection = client_capnp::client::Client;

/// Error of a call without a valid answer. The request may or may not have arrived.
#[derive(Debug)]
pub(super) struct CallError(pub(super) String);

impl CallError {
    pub(super) fn disconnected() -> CallError {
        CallError(crate::error::CONNECTION_LOST.to_owned())
    }
}

impl From<capnp::Error> for CallError {
    fn from(error: capnp::Error) -> CallError {
        match error.kind {
            capnp::ErrorKind::Disconnected => CallError::disconnected(),
            capnp::ErrorKind::Failed => CallError(error.extra),
            _ => CallError(error.to_string()),
        }
    }
}

/// Claims of a node that [`Hello`] has no field for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Features {
    pub(super) is_byzantine: bool,
    /// True if the node takes batches and announces leaders.
    pub(super) has_batches: bool,
}

/// Requests a node's description of itself.
pub(super) async fn hello(connection: &Connection) -> Result<(Hello, Features), CallError> {
    let answer = connection.hello_request().send().promise.await?;
    let hello = answer.get()?.get_hello()?;
    let read = Hello::read(hello).map_err(|error| CallError(error.to_string()))?;
    let has_batches = hello.get_protocol() >= BATCH_PROTOCOL;
    Ok((read, Features { is_byzantine: hello.get_is_byzantine(), has_batches }))
}

/// Waits until the node knows the leader of a term after `term`.
pub(super) async fn next_leader(connection: &Connection, term: Term) -> Result<Hello, CallError> {
    let mut call = connection.next_leader_request();
    call.get().set_term(term.0);
    let answer = call.send().promise.await?;
    Hello::read(answer.get()?.get_hello()?).map_err(|error| CallError(error.to_string()))
}

/// Content of a call.
#[derive(Clone, Copy, Debug)]
pub(super) enum Message<'a> {
    /// Request with a token, which may be empty.
    Request(&'a Request, &'a [u8]),
    Login(&'a Login),
}

impl Message<'_> {
    /// Returns the size of the part that can be large.
    pub(super) fn payload_bytes(&self) -> usize {
        match self {
            Message::Request(Request::Write { command }, _) => command.len(),
            Message::Request(Request::Read { query, .. }, _) => query.len(),
            Message::Request(Request::Lease { .. } | Request::Member(_), _) | Message::Login(_) => {
                0
            }
        }
    }
}

/// Refusal that concerns the caller, so that no other endpoint would answer differently.
#[derive(Debug)]
pub(super) struct Denied {
    pub(super) denial: Denial,
    pub(super) message: String,
}

pub(super) type CallResult = Result<Result<Response, Denied>, CallError>;

/// Sends a message, which the node may process for `limit`.
pub(super) async fn execute(
    connection: &Connection,
    message: Message<'_>,
    limit: Duration,
) -> CallResult {
    let (response, denial) = match message {
        Message::Request(request, token) => {
            let mut call = connection.execute_request();
            write_request(request, limit, trace::current(), call.get().init_request());
            if !token.is_empty() {
                call.get().set_token(token);
            }
            let answer = call.send().promise.await?;
            (read_response(answer.get()?.get_response()?), answer.get()?.get_denial())
        }
        Message::Login(login) => {
            let mut call = connection.authenticate_request();
            call.get().set_user(login.user());
            call.get().set_password(login.password());
            call.get().set_timeout_millis(limit.min(MAX_TIMEOUT).as_millis().max(1) as u32);
            let answer = match call.send().promise.await {
                // A cluster with an older program cannot have users.
                Err(error) if error.kind == capnp::ErrorKind::Unimplemented => {
                    return Ok(Err(Denied { denial: Denial::NotEnabled, message: error.extra }));
                }
                answer => answer?,
            };
            (read_response(answer.get()?.get_response()?), answer.get()?.get_denial())
        }
    };
    result_of(response, denial)
}

pub(super) fn result_of(
    response: Result<Response, CodecError>,
    denial: Result<Denial, capnp::NotInSchema>,
) -> CallResult {
    Ok(match (response.map_err(|error| CallError(error.to_string()))?, denial) {
        (Response::Refused { message, .. }, Ok(denial)) if denial != Denial::None => {
            Err(Denied { denial, message })
        }
        (response, _) => Ok(response),
    })
}
