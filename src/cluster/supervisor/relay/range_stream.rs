//! Ranges whose responses come in several messages. Each counts as one read.
//!
//! The messages pass as they arrive. Only the last one has the revision, and only the status after
//! it tells whether the read has succeeded.

use bytes::Bytes;
use http::{HeaderMap, Response};
use hyper::body::Frame;
use prost::Message;
use tonic::Status;
use tonic::body::Body;

use crate::relay::body::{Output, streaming};
use crate::relay::call_summary::decode;
use crate::relay::errors::Failure;
use crate::relay::pending_call::PendingCall;
use crate::relay::wire::{Codec, Piece, Reader, error_in};

/// Any message of the stream, with its `RangeResponse` left encoded.
#[derive(Message)]
struct Part {
    #[prost(bytes = "bytes", tag = "1")]
    range_response: Bytes,
}

/// Passes on the node's `response` to `call`.
pub fn forward(call: PendingCall, codec: Codec, response: Response<Body>) -> Response<Body> {
    if let Some(refusal) = error_in(response.headers()) {
        call.fail(&refusal);
        return response;
    }
    response.map(|body| {
        let parts = codec.responses(body);
        streaming(async move |out| forward_parts(call, codec, parts, out).await)
    })
}

async fn forward_parts(
    call: PendingCall,
    codec: Codec,
    mut parts: Reader,
    out: &Output,
) -> Result<(), Status> {
    let mut last = Bytes::new();
    let mut trailers = loop {
        let piece = match parts.next().await {
            Ok(Some(piece)) => piece,
            Ok(None) => {
                call.fail(&Status::internal("the stream has no status"));
                return Ok(());
            }
            Err(broken) => {
                call.fail(&broken);
                return Err(broken);
            }
        };
        if let Piece::Message(wire) = &piece {
            last = wire.clone();
        }
        match piece.into_frame().into_trailers() {
            Ok(trailers) => break trailers,
            Err(_) if call.loses_response() => {}
            Err(data) => drop(out.send(Ok(data)).await),
        }
    };
    if let Some(refusal) = error_in(&trailers) {
        call.fail(&refusal);
    } else {
        let last: Part = decode(&codec.decode_response(&last).unwrap_or_default());
        match call.succeed(&last.range_response).await {
            Ok(()) => {}
            Err(Failure::Broken(status)) => return Err(status),
            Err(Failure::Injected(status)) => {
                trailers = HeaderMap::new();
                status.add_header(&mut trailers)?;
            }
        }
    }
    let _ = out.send(Ok(Frame::trailers(trailers))).await;
    Ok(())
}
