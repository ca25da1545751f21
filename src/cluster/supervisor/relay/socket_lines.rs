//! A WebSocket as a body with one line for each message.

use std::future::pending;

use futures::stream::{SplitSink, SplitStream};
use futures::{FutureExt, SinkExt, StreamExt};
use http_body_util::BodyExt;
use hyper::body::Frame;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use tonic::body::Body;

use crate::relay::body::{Output, streaming};

const BUFFER_BYTES: usize = 8 << 10;

pub type WebSocket = WebSocketStream<TokioIo<Upgraded>>;

pub async fn open(side: OnUpgrade, role: Role, limit: Option<usize>) -> Option<WebSocket> {
    let config = WebSocketConfig::default()
        .max_message_size(limit)
        .max_frame_size(limit)
        .read_buffer_size(BUFFER_BYTES)
        .write_buffer_size(BUFFER_BYTES);
    Some(WebSocketStream::from_raw_socket(TokioIo::new(side.await.ok()?), role, Some(config)).await)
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
pub async fn receive(mut socket: SplitStream<WebSocket>, out: &Output) {
    while let Some(Ok(message)) = socket.next().await {
        if message.is_text() || message.is_binary() {
            let line = [&message.into_data()[..], b"\n"].concat();
            let _ = out.send(Ok(Frame::data(line.into()))).await;
        }
    }
}

/// Sends a message for each frame of `body`, and then closes the socket.
pub async fn send(mut body: Body, mut socket: SplitSink<WebSocket, Message>) -> Result<(), Error> {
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
