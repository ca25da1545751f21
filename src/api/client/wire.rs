//! Client's side of `schema/client.capnp`.

use std::time::Duration;

use crate::observe::trace;
use crate::rpc::client_messages::{Hello, read_response, write_request};
use crate::rpc::{self, Limits, Socket};
use crate::tls::Credentials;
use kvraft_engine::config::Address;
use kvraft_engine::replica::{Request, Response};
use kvraft_schema::client_capnp;

/// Capability that a node offers to its clients.
pub(super) type Connection = client_capnp::client::Client;

/// Error of a call without a valid answer. The request may or may not have arrived.
#[derive(Debug)]
pub(super) struct CallError(pub(super) String);

impl From<capnp::Error> for CallError {
    fn from(error: capnp::Error) -> CallError {
        CallError(match error.kind {
            capnp::ErrorKind::Disconnected => "the connection was lost".to_owned(),
            capnp::ErrorKind::Failed => error.extra,
            _ => error.to_string(),
        })
    }
}

/// Connects to a node.
pub(super) async fn dial(
    address: &Address,
    tls: Option<&Credentials>,
) -> Result<(Connection, rpc::Connection), String> {
    let stream = rpc::connect(address).await.map_err(|error| match error.nobody_listens() {
        true => "no process is listening".to_owned(),
        false => error.source.to_string(),
    })?;
    let socket = Socket::client(stream, tls, None).await.map_err(|error| error.to_string())?;
    Ok(rpc::Connection::open(socket, Limits::default()))
}

/// Requests a node's description of itself.
pub(super) async fn hello(connection: &Connection) -> Result<Hello, CallError> {
    let answer = connection.hello_request().send().promise.await?;
    Hello::read(answer.get()?.get_hello()?).map_err(|error| CallError(error.to_string()))
}

/// Sends a request, which the node may process for `limit`.
pub(super) async fn execute(
    connection: &Connection,
    request: &Request,
    limit: Duration,
) -> Result<Response, CallError> {
    let mut call = connection.execute_request();
    write_request(request, limit, trace::current(), call.get().init_request());
    let answer = call.send().promise.await?;
    read_response(answer.get()?.get_response()?).map_err(|error| CallError(error.to_string()))
}
