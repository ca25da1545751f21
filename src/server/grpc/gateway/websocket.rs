//! WebSockets: streams for browsers, which cannot send and receive at the same time otherwise.
//!
//! # The rule
//! Each message from the client is a JSON value of the request's body, and each line of the answer
//! is a message to the client. Everything else works as in a POST request. The socket closes when
//! the answer ends, and the call ends when the client goes away.
//!
//! A socket may be silent for any length of time, because a watch may be. The server therefore
//! sends pings to find out if the client is still there.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::channel::mpsc;
use futures::future::LocalBoxFuture;
use futures::{FutureExt, Sink, SinkExt, Stream, StreamExt};
use http::header::{self, HeaderMap, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, interval_at};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame as Fragment;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use tonic::Status;
use tonic::body::Body;

use super::json_stream::max_value_bytes;
use super::{Gateway, HttpResponse, TEXT, paths, reply};

/// Task that runs on a connection after its last HTTP response.
pub type UpgradeTask = Rc<Cell<Option<LocalBoxFuture<'static, ()>>>>;

/// Interval between pings. The client has the same time to answer.
const PING_INTERVAL: Duration = Duration::from_secs(60);

const BUFFER_BYTES: usize = 8 << 10;

/// True if the client asks for a WebSocket.
pub fn is_upgrade_request(request: &Request<Body>) -> bool {
    let has = |name: header::HeaderName, word: &str| {
        let values = request.headers().get_all(name).into_iter().filter_map(|it| it.to_str().ok());
        values.flat_map(|it| it.split(',')).any(|it| it.trim().eq_ignore_ascii_case(word))
    };
    request.method() == Method::GET
        && has(header::CONNECTION, "upgrade")
        && has(header::UPGRADE, "websocket")
}

impl Gateway {
    /// Accepts a WebSocket, and stores the task that serves it in `upgrade_task`.
    pub fn web_socket(&self, request: Request<Body>, upgrade_task: &UpgradeTask) -> HttpResponse {
        if paths::method(request.uri().path()).is_none() {
            return self.not_found();
        }
        let headers = request.headers();
        let is_known = headers.get(header::SEC_WEBSOCKET_VERSION).is_some_and(|it| it == "13");
        let key = headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| is_known);
        let accepted = key.map(|key| HeaderValue::try_from(derive_accept_key(key.as_bytes())));
        let Some(Ok(accepted)) = accepted else {
            return reply(
                StatusCode::BAD_REQUEST,
                TEXT,
                "Bad Request: expected a WebSocket handshake of version 13\n",
            );
        };
        let mut answer = Response::new(Body::empty());
        *answer.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let fields = answer.headers_mut();
        fields.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        fields.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
        fields.insert(header::SEC_WEBSOCKET_ACCEPT, accepted);
        // A browser has no other way to send a token.
        let token = headers.get(header::SEC_WEBSOCKET_PROTOCOL).and_then(|it| it.to_str().ok());
        let token = token.and_then(|it| it.strip_prefix("Bearer"));
        let mut metadata = HeaderMap::new();
        if let Some(token) = token {
            fields.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
            let token = format!("Bearer {}", token.trim_start_matches([',', ' ']));
            metadata.extend(HeaderValue::try_from(token).map(|it| (header::AUTHORIZATION, it)));
        }
        let (gateway, uri) = (self.clone(), request.uri().clone());
        let serve = async move {
            if let Ok(upgraded) = hyper::upgrade::on(request).await {
                let mut call = Request::new(Body::empty());
                (*call.method_mut(), *call.uri_mut()) = (Method::POST, uri);
                *call.headers_mut() = metadata;
                gateway.serve_web_socket(upgraded, call).await;
            }
        };
        upgrade_task.set(Some(serve.boxed_local()));
        answer
    }

    async fn serve_web_socket(&self, upgraded: Upgraded, call: Request<Body>) {
        let max_bytes = Some(max_value_bytes(self.admission.limits()));
        let config = WebSocketConfig::default()
            .max_message_size(max_bytes)
            .max_frame_size(max_bytes)
            .read_buffer_size(BUFFER_BYTES)
            .write_buffer_size(BUFFER_BYTES);
        let socket =
            WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, Some(config));
        let (mut outgoing, incoming) = socket.await.split();
        let (messages, body) = mpsc::channel(0);
        let last_received = Cell::new(Instant::now());
        let client_streaming =
            paths::method(call.uri().path()).is_some_and(|method| method.client_streaming);
        let answering = async {
            let body = Body::new(StreamBody::new(body.map(|it| Ok::<_, Status>(Frame::data(it)))));
            let answer = self.method(call.map(|_| body)).await;
            let sent = send(answer.into_body(), &mut outgoing, &last_received).await;
            if sent.is_ok() {
                let _ = outgoing.close().await;
            }
        };
        tokio::select! {
            () = receive(incoming, messages, client_streaming, &last_received) => {}
            () = answering => {}
        }
    }
}

/// Forwards messages until the client goes away. If the call takes only one message, its body ends
/// with the first.
async fn receive(
    mut incoming: impl Stream<Item = Result<Message, Error>> + Unpin,
    messages: mpsc::Sender<Bytes>,
    client_streaming: bool,
    last_received: &Cell<Instant>,
) {
    let mut messages = Some(messages);
    while let Some(Ok(message)) = incoming.next().await {
        last_received.set(Instant::now());
        if message.is_close() {
            return;
        }
        if !message.is_text() && !message.is_binary() {
            continue;
        }
        // Without the line break, two numbers in a row would become one.
        let line = [&message.into_data()[..], b"\n"].concat().into();
        if let Some(open) = &mut messages {
            // Fails if the answer is already complete, because nothing reads the body then.
            let _ = open.send(line).await;
        }
        if !client_streaming {
            messages = None;
        }
    }
}

/// Sends the answer, one message for each line.
async fn send(
    mut body: Body,
    outgoing: &mut (impl Sink<Message, Error = Error> + Unpin),
    last_received: &Cell<Instant>,
) -> Result<(), Error> {
    let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
    let mut is_continuation = false;
    loop {
        let frame = tokio::select! {
            frame = body.frame() => frame,
            _ = pings.tick() => {
                if last_received.get().elapsed() > 2 * PING_INTERVAL {
                    return Err(Error::ConnectionClosed);
                }
                outgoing.send(Message::Ping(Bytes::new())).await?;
                continue;
            }
        };
        let Some(Ok(frame)) = frame else { break };
        let Ok(mut data) = frame.into_data() else { continue };
        while !data.is_empty() {
            let end = data.iter().position(|byte| *byte == b'\n');
            let piece = data.split_to(end.unwrap_or(data.len()));
            data.advance(usize::from(end.is_some()));
            outgoing.send(fragment(piece, is_continuation, end.is_some())).await?;
            is_continuation = end.is_none();
        }
    }
    match is_continuation {
        true => outgoing.send(fragment(Bytes::new(), true, true)).await,
        false => Ok(()),
    }
}

/// Creates a fragment of a message. `is_continuation` is true for all but the first.
fn fragment(piece: Bytes, is_continuation: bool, is_last: bool) -> Message {
    let kind = if is_continuation { Data::Continue } else { Data::Text };
    Message::Frame(Fragment::message(piece, OpCode::Data(kind), is_last))
}
