//! WebSockets of the gateway.
//!
//! The node answers the handshake. After that, a socket is one call in JSON with a message for each
//! line, so it gets the same faults as any other.

use std::rc::Rc;

use futures::StreamExt;
use http::header::{AUTHORIZATION, HOST, SEC_WEBSOCKET_EXTENSIONS, SEC_WEBSOCKET_PROTOCOL};
use http::request::Parts as Head;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use hyper::upgrade::{self, OnUpgrade};
use tokio::task::spawn_local;
use tokio_tungstenite::tungstenite::protocol::Role;
use tonic::Status;
use tonic::body::Body;

use crate::relay::body::channel;
use crate::relay::client::Connection;
use crate::relay::dispatch;
use crate::relay::socket_lines::{open, receive, send};
use crate::relay::tokens::{self, Presented};
use crate::relay::upstream::{Upstream, token};
use crate::relay::wire::Format;
use kvraft_grpc::proxy::max_value_bytes;

/// Forwards a handshake, and serves the socket if the node accepts it.
pub async fn upgrade(
    connection: &Rc<Connection>,
    mut request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let client_side = upgrade::on(&mut request);
    let (mut head, body) = request.into_parts();
    tokens::examine(connection, &mut head);
    // The relay could not read compressed messages.
    head.headers.remove(SEC_WEBSOCKET_EXTENSIONS);
    // An upgrade ends the HTTP connection, which must not look like the node's shutdown.
    let upstream = connection.upstream.target.connect(Format::Json).await?;
    let mut response = upstream.send(head.clone(), body).await?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        spawn_local(serve(connection.clone(), head, client_side, upgrade::on(&mut response)));
    }
    Ok(response)
}

async fn serve(
    outer: Rc<Connection>,
    head: Head,
    client_side: OnUpgrade,
    node_side: OnUpgrade,
) -> Option<()> {
    let limits = outer.client.shared.config.borrow().limits;
    let client = open(client_side, Role::Server, Some(max_value_bytes(&limits.into()))).await?;
    let node = open(node_side, Role::Client, None).await?;
    let upstream = Upstream::of_web_socket(outer.upstream.target.clone(), node);
    let connection =
        Connection::new(outer.client.clone(), outer.node, upstream, outer.control.clone());
    drop(outer);

    let (to_client, from_client) = client.split();
    let (requests, body) = channel();
    let answer = async {
        let response = dispatch::answer(connection, Request::from_parts(as_post(head), body)).await;
        if let Ok(response) = response {
            let _ = send(response.into_body(), to_client).await;
        }
    };
    tokio::select! {
        () = receive(from_client, &requests) => {}
        () = answer => {}
    }
    Some(())
}

/// Returns the head of the ordinary request that a handshake stands for.
fn as_post(handshake: Head) -> Head {
    let mut head = Request::new(()).into_parts().0;
    let mut presented = Presented::of(&handshake);
    head.method = Method::POST;
    head.uri = handshake.uri;
    for (name, value) in &handshake.headers {
        if name == SEC_WEBSOCKET_PROTOCOL {
            // A browser has no other way to send a token.
            let token = value.to_str().ok().and_then(|it| it.strip_prefix("Bearer"));
            let token = token.map(|it| it.trim_start_matches([',', ' ']));
            let token = token.and_then(|it| HeaderValue::try_from(it).ok());
            head.headers.extend(token.map(|token| (AUTHORIZATION, token)));
        } else if name == HOST || name == AUTHORIZATION {
            head.headers.insert(name, value.clone());
        }
    }
    // The token may have come as a protocol, which the relay's own calls could not send.
    if presented.ended_by.is_none() {
        presented.token = token(&head.headers);
    }
    head.extensions.insert(presented);
    head
}
