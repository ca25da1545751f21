//! Unary calls through the gateway.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{Stream, TryStreamExt};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, TE};
use http::{Method as Verb, Request, Uri};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Body as _, Frame};
use tonic::Status;
use tonic::body::Body;

use super::descriptors::{MessageIndex, Method, descriptors};
use super::json_encoder::JsonEncoder;
use super::json_stream::{check_length, max_value_bytes};
use super::{Gateway, HttpResponse, InternalCall, json_decoder, success};
use crate::admission::CallPermit;
use crate::call::API_VERSION;
use crate::request_body::PREFIX_BYTES;
use crate::response::Framed;
use crate::status;
use kvraft_config::gateway_errors::GatewayErrors;
use kvraft_net::pacer::ROUND_BYTES;

/// Bytes of JSON that are written at a time. Longer answers are sent in pieces of this size.
pub const CHUNK_BYTES: usize = 32 << 10;

/// Number of copied bytes that cost as much as a byte of the most expensive JSON.
const JSON_COST: usize = 64;

/// Answers of a service.
pub type Answers = BoxStream<'static, Result<Framed, Status>>;

impl Gateway {
    pub async fn unary(
        &self,
        method: &Method,
        request: Request<Body>,
        permit: Arc<CallPermit>,
    ) -> Result<HttpResponse, Status> {
        let (parts, body) = request.into_parts();
        // Only the framed copy may stay in memory while the call waits.
        let body = only_message(method, body, self.limit, &permit).await?;
        let answer = self.call(method, &parts.headers, body, Arc::clone(&permit)).await?;
        let mut writer = first_message(method.output, answer)?;
        let mut text = String::new();
        Ok(success(match writer.write(&mut text, CHUNK_BYTES).map_err(internal)? {
            true => Body::new(Full::from(text)),
            false => Body::new(StreamBody::new(chunks(text, writer, permit))),
        }))
    }

    /// Calls a method that has one answer.
    pub async fn call(
        &self,
        method: &Method,
        headers: &HeaderMap,
        body: Body,
        permit: Arc<CallPermit>,
    ) -> Result<Framed, Status> {
        let answer = self.open(method, headers, body, permit).await?.try_next().await?;
        answer.ok_or_else(|| internal("the call returned no response"))
    }

    /// Calls a method and returns its answers.
    pub async fn open(
        &self,
        method: &Method,
        headers: &HeaderMap,
        body: Body,
        permit: Arc<CallPermit>,
    ) -> Result<Answers, Status> {
        let mut request = Request::new(body);
        *request.method_mut() = Verb::POST;
        *request.uri_mut() = Uri::try_from(&method.path).map_err(|e| internal(&e))?;
        *request.headers_mut() = metadata(headers);
        if self.errors == GatewayErrors::Etcd36 {
            request.headers_mut().insert(&API_VERSION, HeaderValue::from_static("3.6"));
        }
        if self.is_internal {
            request.extensions_mut().insert(InternalCall);
        }
        let response = (self.calls)(request, self.limit, permit).await;
        match Status::from_header_map(response.headers()) {
            Some(status) if status.code() != tonic::Code::Ok => Err(status),
            _ => Ok(response.into_body().into_messages()),
        }
    }
}

/// Returns the encoder for the first of some messages.
pub fn first_message(
    kind: MessageIndex,
    mut messages: Framed,
) -> Result<JsonEncoder<Framed>, Status> {
    messages.advance(1);
    let length = messages.get_u32() as usize;
    JsonEncoder::reading(descriptors(), kind, messages, length).map_err(internal)
}

/// Converts the body of a request, which is a single message, to that of a gRPC call.
pub async fn only_message(
    method: &Method,
    body: Body,
    limit: Duration,
    permit: &CallPermit,
) -> Result<Body, Status> {
    let text = tokio::time::timeout(limit, read_body(body, permit)).await;
    let text = text.map_err(|_| status::timed_out())??;
    let message = decode(method.input, text.into(), permit).await?;
    Ok(Body::new(Full::new(framed(&message.map_err(Status::invalid_argument)?)?)))
}

/// Converts JSON to a message, without delaying other work. The inner error is the parser's.
pub async fn decode(
    kind: MessageIndex,
    text: Bytes,
    permit: &CallPermit,
) -> Result<Result<Vec<u8>, String>, Status> {
    let cost = text.len() * JSON_COST;
    let read = move || json_decoder::read(descriptors(), kind, &text);
    if cost > ROUND_BYTES {
        return permit.offload(read).await;
    }
    permit.pace(cost).await;
    Ok(read())
}

/// Reads a body when there is room for it. Until then the kernel holds the client back.
async fn read_body(mut body: Body, permit: &CallPermit) -> Result<Vec<u8>, Status> {
    let announced = body.size_hint().lower().min(max_value_bytes(permit.limits()) as u64) as usize;
    let mut room = permit.wait_for_request(announced, 0).await;
    let mut text = Vec::with_capacity(if room.is_ok() { announced } else { 0 });
    let mut length = 0;
    // A refused body is read too, because most clients see no response before they have sent it.
    while let Some(frame) = permit.next_part(announced.max(length), body.frame()).await? {
        let frame = frame.map_err(|_| Status::invalid_argument("unexpected EOF"))?;
        let Ok(data) = frame.into_data() else { continue };
        length += data.len();
        check_length(length, permit.limits())?;
        room = room.and_then(|()| permit.hold(length));
        if room.is_ok() {
            text.extend_from_slice(&data);
        }
    }
    room.map(|()| text)
}

/// Encodes a message for gRPC: the flag "not compressed", its length, and the message.
pub fn framed(message: &[u8]) -> Result<Bytes, Status> {
    let length = u32::try_from(message.len()).map_err(|_| status::request_too_large())?;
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
    writer: JsonEncoder<Framed>,
    permit: Arc<CallPermit>,
) -> impl Stream<Item = Result<Frame<Bytes>, Status>> {
    let start = (Some(begun), Some(writer), permit);
    futures::stream::try_unfold(start, async |(begun, mut writer, permit)| {
        let piece = match (begun, &mut writer) {
            (Some(begun), _) => begun,
            (None, None) => return Ok(None),
            (None, Some(unfinished)) => {
                let mut piece = String::new();
                if unfinished.write(&mut piece, CHUNK_BYTES).map_err(internal)? {
                    writer = None;
                }
                piece
            }
        };
        Ok(Some((Frame::data(Bytes::from(piece)), (None, writer, permit))))
    })
}

pub fn internal(error: impl std::fmt::Display) -> Status {
    Status::internal(format!("etcdserver: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_text_is_decoded_on_another_thread() {
        let method = crate::gateway::paths::method("/v3/kv/txn").unwrap();
        let permit = crate::admission::test_permit();
        let text = format!(r#"{{"success":[{}]}}"#, ["{}"; 200_000].join(","));
        let mut decoding = std::pin::pin!(decode(method.input, text.into(), &permit));
        assert!(futures::poll!(&mut decoding).is_pending());
        assert_eq!(decoding.await.unwrap().unwrap().len(), 400_000);
    }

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
