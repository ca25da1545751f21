//! WebSockets of the gateway.
//!
//! The node answers the handshake. After that, a socket is one call in JSON with a message for each
//! line, so it gets the same faults as any other.

use std::future::pending;
use std::rc::Rc;

use futures::stream::{SplitSink, SplitStream};
use futures::{FutureExt, SinkExt, StreamExt};
use http::header::{AUTHORIZATION, HOST, SEC_WEBSOCKET_EXTENSIONS, SEC_WEBSOCKET_PROTOCOL};
use http::request::Parts as Head;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Frame;
use hyper::upgrade::{self, OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::task::spawn_local;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use tonic::Status;
use tonic::body::Body;

use crate::calls::{self, Output, streaming};
use crate::client::Connection;
use crate::upstream::Upstream;
use crate::wire::Format;
use kvraft_grpc::proxy::MAX_VALUE_BYTES;

const BUFFER_BYTES: usize = 8 << 10;

pub type WebSocket = WebSocketStream<TokioIo<Upgraded>>;

/// Forwards a handshake, and serves the socket if the node accepts it.
pub async fn upgrade(
    connection: &Rc<Connection>,
    mut request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let client_side = upgrade::on(&mut request);
    let (mut head, body) = request.into_parts();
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

async fn open(side: OnUpgrade, role: Role, limit: Option<usize>) -> Option<WebSocket> {
    let config = WebSocketConfig::default()
        .max_message_size(limit)
        .max_frame_size(limit)
        .read_buffer_size(BUFFER_BYTES)
        .write_buffer_size(BUFFER_BYTES);
    Some(WebSocketStream::from_raw_socket(TokioIo::new(side.await.ok()?), role, Some(config)).await)
}

async fn serve(
    outer: Rc<Connection>,
    head: Head,
    client_side: OnUpgrade,
    node_side: OnUpgrade,
) -> Option<()> {
    let client = open(client_side, Role::Server, Some(MAX_VALUE_BYTES)).await?;
    let node = open(node_side, Role::Client, None).await?;
    let upstream = Upstream::of_web_socket(outer.upstream.target.clone(), node);
    let connection =
        Connection::new(outer.client.clone(), outer.node, upstream, outer.control.clone());
    drop(outer);

    let (to_client, from_client) = client.split();
    let (requests, body) = calls::channel();
    let answer = async {
        let response = calls::answer(connection, Request::from_parts(as_post(head), body)).await;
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
    head
}

/// Sends `requests` to the node, and returns its responses.
pub fn exchange(node: WebSocket, requests: Body) -> Body {
    let (to_node, from_node) = node.split();
    streaming(async move |out| {
        tokio::select! {
            () = receive(from_node, out) => Ok(()),
            never = send(requests, to_node).then(|_| pending()) => never,
        }
    })
}

/// Passes on a line for each message, until the socket closes.
async fn receive(mut socket: SplitStream<WebSocket>, out: &Output) {
    while let Some(Ok(message)) = socket.next().await {
        if message.is_text() || message.is_binary() {
            let line = [&message.into_data()[..], b"\n"].concat();
            let _ = out.send(Ok(Frame::data(line.into()))).await;
        }
    }
}

/// Sends a message for each frame of `body`, and then closes the socket.
async fn send(mut body: Body, mut socket: SplitSink<WebSocket, Message>) -> Result<(), Error> {
    while let Some(Ok(frame)) = body.frame().await {
        let Ok(data) = frame.into_data() else { continue };
        let line = data.slice_ref(data.trim_ascii());
        if !line.is_empty() {
            let text = line.clone().try_into().map(Message::Text);
            socket.send(text.unwrap_or(Message::Binary(line))).await?;
        }
    }
    socket.close().await
}
