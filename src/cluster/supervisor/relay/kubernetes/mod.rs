//! Faults between a client and Kubernetes' API server.
//!
//! # The problem
//!
//! A fault beneath the server hits all its clients alike, including the test that is to judge the
//! controller. It also cannot break a connection of the controller, or make it wait.
//!
//! # The rule
//!
//! A request counts as a call whose method is its verb, and whose key is
//! `RESOURCE/NAMESPACE/NAME`. So the faults of etcd's clients, their options and the recording
//! apply as they are. The relay makes up only answers that the server gives too (`answers.rs`),
//! and passes on whatever it cannot read. It records no header, no query and no body.

mod answers;
mod encoding;
mod exchange;
mod record;
mod request;
mod tokens;
mod upgrade;
mod watch;

use std::rc::Rc;

use http::header::{AUTHORIZATION, UPGRADE};
use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;

use crate::relay::client::Connection;

/// Returns an error if the request's stream or connection has broken.
pub async fn answer(
    connection: Rc<Connection>,
    mut request: Request<Body>,
) -> Result<Response<Body>, Status> {
    connection.client.traffic.borrow_mut().calls += 1;
    let expired_by = tokens::translate(&connection.client, request.headers_mut());
    if request.headers().contains_key(UPGRADE) {
        return upgrade::forward(&connection, request).await;
    }
    let (head, body) = request.into_parts();
    if !head.headers.contains_key(AUTHORIZATION) {
        // A stranger must not use up a fault.
        return connection.upstream.send(head, body).await;
    }
    exchange::forward(connection, head, body, expired_by).await
}
