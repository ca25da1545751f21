//! Streams of renewals. Each renewal counts as a call of its own, so that a fault can select it.
//!
//! A node ends the stream at the first renewal that fails. When a fault fails one, the relay ends
//! its requests there. The node answers the earlier ones, and the error replaces the node's end.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::request::Parts as Head;
use http::{HeaderMap, Response};
use hyper::body::{Body as _, Frame};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tonic::Status;
use tonic::body::Body;

use crate::relay::body::streaming;
use crate::relay::client::Connection;
use crate::relay::errors::{Failure, json_response};
use crate::relay::pending_call::PendingCall;
use crate::relay::tokens::Presented;
use crate::relay::upstream::Target;
use crate::relay::wire::{Codec, Format, Piece, Reader, error_in};
use kvraft_chaos::client::Method;

/// Number of renewals in JSON that may wait for their responses.
const MAX_PENDING: usize = 4096;

struct Renewal {
    /// An error if a fault has kept the request from the node.
    call: Result<PendingCall, Failure>,
    _turn: OwnedSemaphorePermit,
}

pub async fn forward(
    connection: &Rc<Connection>,
    codec: Codec,
    mut head: Head,
    body: Body,
) -> Result<Response<Body>, Failure> {
    head.headers.remove(CONTENT_LENGTH);
    let presented = Presented::of(&head);
    let (begun, pending) = mpsc::channel(MAX_PENDING);
    let requests = forward_requests(connection.clone(), codec, head.clone(), body, begun);
    let (head, body) = connection.upstream.send(head, requests).await?.into_parts();
    let is_empty = body.is_end_stream();
    let mut responses = Responses {
        connection: connection.clone(),
        presented: Some(presented),
        codec,
        reader: codec.responses(body),
        pending,
    };
    if is_empty {
        responses.end(error_in(&head.headers))?;
        return Ok(Response::from_parts(head, Body::empty()));
    }
    // The gateway's HTTP status tells whether the first renewal has failed.
    let first = if codec.format == Format::Json { responses.next().await? } else { None };
    let target = connection.upstream.target.clone();
    let body = streaming(async move |out| {
        if let Some(first) = first {
            let _ = out.send(Ok(first)).await;
        }
        loop {
            match responses.next().await {
                Ok(Some(frame)) => drop(out.send(Ok(frame)).await),
                Ok(None) => return Ok(()),
                Err(Failure::Broken(status)) => return Err(status),
                Err(Failure::Injected(status)) => {
                    let _ = out.send(last_frame(&target, codec, &status).await).await;
                    return Ok(());
                }
            }
        }
    });
    Ok(Response::from_parts(head, body))
}

fn forward_requests(
    connection: Rc<Connection>,
    codec: Codec,
    head: Head,
    body: Body,
    begun: mpsc::Sender<Renewal>,
) -> Body {
    let mut requests = codec.requests(body);
    // etcd handles one renewal at a time, so one that hangs holds up the rest. But its gateway
    // responds only when it has the whole body.
    let turns =
        Arc::new(Semaphore::new(if codec.format == Format::Json { MAX_PENDING } else { 1 }));
    streaming(async move |out| {
        while let Some(piece) = requests.next().await? {
            if let Some(wire) = piece.message()
                && let Some(message) = codec.decode_request(wire)
            {
                let turn = turns.clone().acquire_owned().await.ok();
                let Some(_turn) = turn.filter(|_| !begun.is_closed()) else { break };
                let call =
                    PendingCall::begin(&connection, codec, &head, wire.clone(), message).await;
                let has_failed = call.is_err();
                if begun.send(Renewal { call, _turn }).await.is_err() || has_failed {
                    break;
                }
            }
            let _ = out.send(Ok(piece.into_frame())).await;
        }
        Ok(())
    })
}

struct Responses {
    connection: Rc<Connection>,
    /// `None` once the stream has ended.
    presented: Option<Presented>,
    codec: Codec,
    reader: Reader,
    /// The node answers renewals in the order of their requests.
    pending: mpsc::Receiver<Renewal>,
}

impl Responses {
    async fn next(&mut self) -> Result<Option<Frame<Bytes>>, Failure> {
        let piece = match self.reader.next().await {
            Ok(piece) => piece,
            Err(broken) => {
                self.end(Some(broken.clone()))?;
                return Err(Failure::Broken(broken));
            }
        };
        match &piece {
            Some(Piece::Message(wire)) => match self.codec.decode_response(wire) {
                Ok(response) => {
                    if let Ok(renewal) = self.pending.try_recv() {
                        let answered = renewal.call?.succeed(&response).await;
                        answered.inspect_err(|_| self.pending.close())?;
                    }
                }
                Err(refusal) => self.end(Some(refusal))?,
            },
            Some(Piece::Other(frame)) => self.end(frame.trailers_ref().and_then(error_in))?,
            None => self.end(None)?,
        }
        Ok(piece.map(Piece::into_frame))
    }

    /// Ends the pending renewals. The node's own error takes precedence over an injected one.
    fn end(&mut self, error: Option<Status>) -> Result<(), Failure> {
        // A node may refuse the stream before the client has sent a renewal.
        if let (Some(presented), Some(error)) = (self.presented.take(), &error)
            && self.pending.is_empty()
            && let Some(record) =
                presented.refusal(&self.connection, &Method::LeaseKeepAlive, error.message())
        {
            self.connection.client.shared.recorder.write(record);
        }
        while let Ok(renewal) = self.pending.try_recv() {
            match (renewal.call, &error) {
                (Ok(call), Some(error)) => call.fail(error),
                (Err(failure), None) => return Err(failure),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns the frame with which the node would report `status` after a message.
async fn last_frame(
    target: &Target,
    codec: Codec,
    status: &Status,
) -> Result<Frame<Bytes>, Status> {
    if codec.format == Format::Json {
        return Ok(Frame::data(json_response(target, codec, status).await?.into_body().into()));
    }
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}
