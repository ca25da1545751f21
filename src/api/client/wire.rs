//! Client's side of `schema/client.capnp`.

use std::time::Duration;

use crate::error::{Cause, CauseKind};
use kvraft_core_api::FaultModel;
use kvraft_kv::Refusal;
use kvraft_kv::auth::AuthError;
use kvraft_kv::protocol::{RefusalReason, Request, Response};
use kvraft_net::login::Login;
use kvraft_net::trace;
use kvraft_rpc::client_messages::{Hello, MAX_TIMEOUT, read_response, write_request};
use kvraft_schema::CodecError;
use kvraft_schema::client_capnp::{self, Denial};
use kvraft_types::Term;

/// Capability that a node offers to its clients.
pub(super) type Connection = client_capnp::client::Client;

/// Error of a call without a valid answer. The request may or may not have arrived.
#[derive(Debug)]
pub(super) struct CallError(pub(super) Cause);

impl CallError {
    fn malformed(error: CodecError) -> CallError {
        CallError(error.to_string().into())
    }
}

impl From<capnp::Error> for CallError {
    fn from(error: capnp::Error) -> CallError {
        CallError(match error.kind {
            capnp::ErrorKind::Disconnected => Cause::connection_lost(),
            capnp::ErrorKind::Failed => error.extra.into(),
            _ => error.to_string().into(),
        })
    }
}

/// Requests a node's description of itself, and of the faults that its cluster tolerates.
pub(super) async fn hello(connection: &Connection) -> Result<(Hello, FaultModel), CallError> {
    let answer = connection.hello_request().send().promise.await?;
    let hello = answer.get()?.get_hello()?;
    let model = if hello.get_is_byzantine() { FaultModel::Byzantine } else { FaultModel::Crash };
    Ok((Hello::read(hello).map_err(CallError::malformed)?, model))
}

/// Waits until the node knows the leader of a term after `term`.
pub(super) async fn next_leader(connection: &Connection, term: Term) -> Result<Hello, CallError> {
    let mut call = connection.next_leader_request();
    call.get().set_term(term.0);
    let answer = call.send().promise.await?;
    Hello::read(answer.get()?.get_hello()?).map_err(CallError::malformed)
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
    pub(super) cause: Cause,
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
            let answer = call.send().promise.await?;
            (read_response(answer.get()?.get_response()?), answer.get()?.get_denial())
        }
    };
    result_of(response, denial)
}

pub(super) fn result_of(
    response: Result<Response, CodecError>,
    denial: Result<Denial, capnp::NotInSchema>,
) -> CallResult {
    Ok(match (response.map_err(CallError::malformed)?, denial) {
        (Response::Refused { message, .. }, Ok(denial)) if denial != Denial::None => {
            let kind = AuthError::decode(&message).map_or(CauseKind::Other, CauseKind::Auth);
            Err(Denied { denial, cause: Cause::new(kind, message) })
        }
        (response, _) => Ok(response),
    })
}

/// Returns the cause of a node's refusal. A full quota and a full disk have the same reason on the
/// wire, so only the message tells them apart.
pub(super) fn cause_of(why: RefusalReason, message: String) -> Cause {
    match why {
        RefusalReason::NoSpace if message.contains(&Refusal::NoSpace.to_string()) => {
            Cause::new(CauseKind::Store(Refusal::NoSpace), message)
        }
        _ => message.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_of_a_node_get_their_kinds() {
        let no_space = |message: &str| cause_of(RefusalReason::NoSpace, message.to_owned()).kind;
        let quota = "mvcc: database space exceeded: 5 bytes are stored, and the quota is 4";
        assert_eq!(no_space(quota), CauseKind::Store(Refusal::NoSpace));
        assert_eq!(no_space("the disk of node 1 is full"), CauseKind::Other);

        let message = "permission denied".to_owned();
        let response = Response::Refused { why: RefusalReason::Invalid, message };
        let denied = result_of(Ok(response), Ok(Denial::Denied)).unwrap().unwrap_err();
        assert_eq!(denied.cause.kind, CauseKind::Auth(AuthError::PermissionDenied));
    }
}
