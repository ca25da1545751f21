//! Unary calls through the gateway.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::{Stream, TryStreamExt};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, TE};
use http::{Method as Verb, Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited, StreamBody};
use hyper::body::Frame;
use tonic::body::Body;
use tonic::codec::{DecodeBuf, Decoder};
use tonic::{Status, Streaming};

use super::descriptors::{Method, descriptors};
use super::json_encoder::JsonEncoder;
use super::json_stream::{MAX_VALUE_BYTES, too_large};
use super::{Gateway, HttpResponse, InternalCall, json_decoder, success};
use crate::admission::CallPermit;
use crate::status;
use crate::unary::PREFIX_BYTES;

/// Bytes of JSON that are written at a time. Longer answers are sent in pieces of this size, and
/// other tasks run in between.
pub const CHUNK_BYTES: usize = 256 << 10;

impl Gateway {
    pub async fn unary(
        &self,
        method: &Method,
        request: Request<Body>,
        permit: Arc<CallPermit>,
    ) -> Result<HttpResponse, Status> {
        let (parts, body) = request.into_parts();
        // Only the framed copy may stay in memory while the call waits.
        let body = Body::new(Full::new(framed(&message(method, body, self.limit).await?)?));
        let answer = self.call(method, &parts.headers, body, Arc::clone(&permit)).await?;
        let (output, is_long) = (method.output, answer.len() > CHUNK_BYTES);
        let open = move || JsonEncoder::new(descriptors(), output, answer);
        // Opening scans the whole message, so a long one is opened on another thread.
        let writer = match is_long {
            true => tokio::task::spawn_blocking(open).await.map_err(internal)?,
            false => open(),
        };
        let mut writer = writer.map_err(internal)?;
        let mut text = String::new();
        Ok(success(match writer.write(&mut text, CHUNK_BYTES).map_err(internal)? {
            true => Body::new(Full::from(text)),
            false => Body::new(StreamBody::new(chunks(text, writer, permit))),
        }))
    }

    /// Calls a method that has one answer. Returns the message.
    pub async fn call(
        &self,
        method: &Method,
        headers: &HeaderMap,
        body: Body,
        permit: Arc<CallPermit>,
    ) -> Result<Bytes, Status> {
        let answer = join_chunks(self.respond(method, headers, body, permit).await?).await?;
        match answer.len() < PREFIX_BYTES {
            true => Err(internal("the call returned no response")),
            false => Ok(answer.slice(PREFIX_BYTES..)),
        }
    }

    /// Calls a method and returns its answers as a stream.
    pub async fn open(
        &self,
        method: &Method,
        headers: &HeaderMap,
        body: Body,
        permit: Arc<CallPermit>,
    ) -> Result<Streaming<Bytes>, Status> {
        let body = self.respond(method, headers, body, permit).await?;
        Ok(Streaming::new_response(RawDecoder, body, StatusCode::OK, None, Some(usize::MAX)))
    }

    async fn respond(
        &self,
        method: &Method,
        headers: &HeaderMap,
        body: Body,
        permit: Arc<CallPermit>,
    ) -> Result<Body, Status> {
        let mut request = Request::new(body);
        *request.method_mut() = Verb::POST;
        *request.uri_mut() = Uri::try_from(&method.path).map_err(|e| internal(&e))?;
        *request.headers_mut() = metadata(headers);
        if self.is_internal {
            request.extensions_mut().insert(InternalCall);
        }
        let response = (self.calls)(request, self.limit, permit).await;
        match Status::from_header_map(response.headers()) {
            Some(status) if status.code() != tonic::Code::Ok => Err(status),
            _ => Ok(response.into_body().into_copies()),
        }
    }
}

/// Returns the one message of a response, with its prefix. Other tasks run between its chunks.
async fn join_chunks(body: Body) -> Result<Bytes, Status> {
    let mut chunks = body.into_data_stream();
    let mut message = BytesMut::from(chunks.try_next().await?.unwrap_or_default());
    let length = message.get(1..PREFIX_BYTES).map_or(0, |mut it| it.get_u32() as usize);
    message.reserve((PREFIX_BYTES + length).saturating_sub(message.len()));
    while let Some(chunk) = chunks.try_next().await? {
        message.extend_from_slice(&chunk);
        tokio::task::yield_now().await;
    }
    Ok(message.freeze())
}

/// Reads a request's body, which is a single message.
pub async fn message(method: &Method, body: Body, limit: Duration) -> Result<Vec<u8>, Status> {
    let whole = tokio::time::timeout(limit, Limited::new(body, MAX_VALUE_BYTES).collect()).await;
    let whole = whole.map_err(|_| status::timed_out())?.map_err(|error| {
        match error.is::<LengthLimitError>() {
            true => too_large(),
            // The client went away.
            false => Status::invalid_argument("unexpected EOF"),
        }
    })?;
    let whole = whole.to_bytes();
    json_decoder::read(descriptors(), method.input, &whole).map_err(Status::invalid_argument)
}

/// Encodes a message for gRPC: the flag "not compressed", its length, and the message.
pub fn framed(message: &[u8]) -> Result<Bytes, Status> {
    let length = u32::try_from(message.len()).map_err(|_| too_large())?;
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + message.len());
    frame.put_u8(0);
    frame.put_u32(length);
    frame.put_slice(message);
    Ok(frame.freeze())
}

/// Returns the HTTP headers that a service receives.
fn metadata(headers: &HeaderMap) -> HeaderMap {
    const PREFIX: &str = "grpc-metadata-";
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let Some(name) = name.as_str().strip_prefix(PREFIX) else { continue };
        // These headers belong to the gateway and to the protocol.
        let is_ours = name == "content-type" || name == "te" || name.starts_with("grpc-");
        if let Ok(name) = HeaderName::try_from(name)
            && !is_ours
        {
            metadata.append(name, value.clone());
        }
    }
    if let Some(token) = headers.get(AUTHORIZATION) {
        metadata.insert(HeaderName::from_static("token"), token.clone());
    }
    // HTTP and gRPC use the same headers for the timeout and the trace.
    for name in ["grpc-timeout", "traceparent"] {
        if let Some(value) = headers.get(name) {
            metadata.insert(HeaderName::from_static(name), value.clone());
        }
    }
    metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    metadata.insert(TE, HeaderValue::from_static("trailers"));
    metadata
}

/// Returns the rest of an answer that has begun. Holds the permit until the last piece is
/// requested.
fn chunks(
    begun: String,
    writer: JsonEncoder,
    permit: Arc<CallPermit>,
) -> impl Stream<Item = Result<Frame<Bytes>, Status>> {
    futures::stream::try_unfold((begun, Some(writer), permit), async |(piece, writer, permit)| {
        if piece.is_empty() {
            return Ok(None);
        }
        let (mut next, mut is_done) = (String::new(), true);
        let mut writer = writer;
        if let Some(writer) = &mut writer {
            tokio::task::yield_now().await;
            is_done = writer.write(&mut next, CHUNK_BYTES).map_err(internal)?;
        }
        let writer = writer.filter(|_| !is_done);
        Ok(Some((Frame::data(Bytes::from(piece)), (next, writer, permit))))
    })
}

pub fn internal(error: impl std::fmt::Display) -> Status {
    Status::internal(format!("etcdserver: {error}"))
}

/// Decoder that leaves messages as they are.
pub struct RawDecoder;

impl Decoder for RawDecoder {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_comes_from_headers_and_cannot_pass_for_the_gateways_own() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("grpc-metadata-hasleader", "true"),
            ("grpc-metadata-content-type", "application/evil"),
            ("grpc-metadata-grpc-encoding", "gzip"),
            ("grpc-timeout", "3S"),
            ("authorization", "secret"),
            ("traceparent", "00-1-2-01"),
            ("cookie", "x"),
        ] {
            headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        let metadata = metadata(&headers);
        let value = |name: &str| metadata.get(name).map(|it| it.to_str().unwrap());
        assert_eq!(value("hasleader"), Some("true"));
        assert_eq!(value("content-type"), Some("application/grpc"));
        assert_eq!((value("grpc-encoding"), value("cookie")), (None, None));
        assert_eq!((value("grpc-timeout"), value("token")), (Some("3S"), Some("secret")));
        assert_eq!(value("traceparent"), Some("00-1-2-01"));
    }
}
