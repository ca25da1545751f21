//! Messages as they travel, in gRPC's frames or as JSON.
//!
//! The relay forwards the bytes that it has received, and decodes only a copy. It does not judge a
//! request: one that is malformed or too large passes unread, so the node refuses it in its own
//! words and the relay pays no more for it than the node.

use bytes::{Buf, Bytes, BytesMut};
use futures::{StreamExt, stream};
use http::request::Parts as Head;
use http::{HeaderMap, Method as Verb};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Body as _, Frame};
use prost::Message;
use serde_json::Value;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::relay::body::frames_of;
use kvraft_chaos::client::Method;
use kvraft_config::RequestSettings;
use kvraft_grpc::proxy::{
    ApiMethod, BoundaryScanner, PREFIX_BYTES, check_transaction_size, decompress, descriptors,
    framed, from_json, max_message_bytes, max_value_bytes, method_at, to_json,
};

/// Beginning of each line of a stream in JSON, unless the line reports an error.
const RESULT: &str = "{\"result\":";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Grpc,
    Json,
}

/// Encoding of the messages of one call.
#[derive(Clone, Copy)]
pub struct Codec {
    pub format: Format,
    pub method: &'static ApiMethod,
    limits: RequestSettings,
}

impl Codec {
    /// Returns `None` unless the request calls a method of etcd's API.
    pub fn of(format: Format, head: &Head, limits: RequestSettings) -> Option<Codec> {
        let method = match format {
            Format::Grpc => descriptors().method(head.uri.path())?,
            Format::Json => method_at(head.uri.path())?,
        };
        let is_call = head.method == Verb::POST && !method.path.starts_with("/grpc.");
        is_call.then_some(Codec { format, method, limits })
    }

    /// Returns the method at the end of the call's path.
    pub fn called_method(self) -> Method {
        Method::named(self.method.path.rsplit('/').next().unwrap_or_default())
    }

    pub fn requests(self, body: Body) -> Reader {
        let value_limit = max_value_bytes(&self.limits.into());
        let is_long = body.size_hint().lower() > value_limit as u64;
        match self.format {
            Format::Grpc => Reader::new(body, Boundary::Prefix, PREFIX_BYTES + self.max_bytes()),
            Format::Json if !self.method.client_streaming && is_long => {
                Reader::new(body, Boundary::None, value_limit)
            }
            Format::Json => Reader::new(body, Boundary::Value(Default::default()), value_limit),
        }
    }

    fn max_bytes(self) -> usize {
        max_message_bytes(&self.limits.into())
    }

    pub fn responses(self, body: Body) -> Reader {
        match self.format {
            Format::Grpc => Reader::new(body, Boundary::Prefix, usize::MAX),
            Format::Json => Reader::new(body, Boundary::Line { examined: 0 }, usize::MAX),
        }
    }

    /// Returns a request as protobuf, or `None` if it exceeds the cluster's limits.
    pub fn decode_request(self, wire: &Bytes) -> Option<Bytes> {
        let message = match self.format {
            Format::Grpc => unframed(wire, self.max_bytes())?,
            Format::Json => from_json(self.method.input, wire)?,
        };
        let is_too_large = message.len() > self.max_bytes()
            || (self.called_method() == Method::Txn
                && check_transaction_size(&message, self.limits.max_txn_ops).is_err());
        (!is_too_large).then_some(message)
    }

    /// Returns a response as protobuf, or the error that the gateway has sent in its place.
    pub fn decode_response(self, wire: &Bytes) -> Result<Bytes, Status> {
        let message = match self.format {
            Format::Grpc => unframed(wire, self.max_bytes()),
            Format::Json if let Some(status) = error_in_json(wire) => return Err(status),
            Format::Json if self.method.server_streaming => {
                let result = wire.strip_prefix(RESULT.as_bytes());
                result.and_then(|text| from_json(self.method.output, text))
            }
            Format::Json if wire.is_empty() => None,
            Format::Json => from_json(self.method.output, wire),
        };
        message.ok_or_else(|| Status::unknown("the node's response is not a message"))
    }

    pub fn encode_response(self, message: &impl Message) -> Result<Bytes, Status> {
        let message = Bytes::from(message.encode_to_vec());
        if self.format == Format::Grpc {
            return framed(&message);
        }
        let text = to_json(self.method.output, message)?;
        Ok(if self.method.server_streaming { format!("{RESULT}{text}}}\n") } else { text }.into())
    }
}

fn unframed(wire: &Bytes, max_bytes: usize) -> Option<Bytes> {
    let message = wire.slice_ref(wire.get(PREFIX_BYTES..)?);
    match wire[0] {
        0 => Some(message),
        1 => decompress(&message, max_bytes).ok(),
        _ => None,
    }
}

/// Reads the error of a call or a stream, as either version of the gateway writes it.
fn error_in_json(text: &[u8]) -> Option<Status> {
    if !text.starts_with(b"{\"error\"") && !text.starts_with(b"{\"code\"") {
        return None;
    }
    let whole: Value = serde_json::from_slice(text).ok()?;
    let error = whole.get("error").filter(|it| it.is_object()).unwrap_or(&whole);
    let code = error.get("code").or(error.get("grpc_code"))?.as_i64()?;
    Some(Status::new(Code::from(code as i32), error["message"].as_str()?))
}

/// Returns the error in the headers or trailers of a gRPC response.
pub fn error_in(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok)
}

/// Part of a body. All parts together are exactly the body.
pub enum Piece {
    Message(Bytes),
    /// Trailers, or bytes that the relay does not read.
    Other(Frame<Bytes>),
}

impl Piece {
    pub fn message(&self) -> Option<&Bytes> {
        match self {
            Piece::Message(wire) => Some(wire),
            Piece::Other(_) => None,
        }
    }

    pub fn into_frame(self) -> Frame<Bytes> {
        match self {
            Piece::Message(wire) => Frame::data(wire),
            Piece::Other(frame) => frame,
        }
    }
}

/// Rule by which a message ends.
enum Boundary {
    Prefix,
    Value(BoundaryScanner),
    Line {
        examined: usize,
    },
    /// The rest of the body passes unread.
    None,
}

impl Boundary {
    /// Returns the length of the first message, which may not have arrived completely.
    fn find(&mut self, bytes: &[u8]) -> Option<usize> {
        match self {
            Boundary::Prefix => Some(PREFIX_BYTES + bytes.get(1..PREFIX_BYTES)?.get_u32() as usize),
            Boundary::Value(scanner) => {
                let end = scanner.find(bytes)?;
                *scanner = BoundaryScanner::default();
                Some(end)
            }
            Boundary::Line { examined } => {
                let found = bytes[*examined..].iter().position(|byte| *byte == b'\n');
                let end = found.map(|offset| *examined + offset + 1);
                *examined = if end.is_some() { 0 } else { bytes.len() };
                end
            }
            Boundary::None => None,
        }
    }
}

/// Splits a body into its messages.
pub struct Reader {
    body: Body,
    buffer: BytesMut,
    boundary: Boundary,
    /// Size in bytes beyond which a message is not collected.
    limit: usize,
}

impl Reader {
    fn new(body: Body, boundary: Boundary, limit: usize) -> Reader {
        Reader { body, buffer: BytesMut::new(), boundary, limit }
    }

    /// Returns `None` at the end of the body. Loses nothing if it is canceled.
    pub async fn next(&mut self) -> Result<Option<Piece>, Status> {
        loop {
            let end = self.boundary.find(&self.buffer);
            if end.unwrap_or(self.buffer.len()) > self.limit {
                self.boundary = Boundary::None;
            } else if let Some(end) = end.filter(|end| *end <= self.buffer.len()) {
                return Ok(Some(Piece::Message(self.buffer.split_to(end).freeze())));
            }
            if matches!(self.boundary, Boundary::None) && !self.buffer.is_empty() {
                return Ok(Some(Piece::Other(Frame::data(self.buffer.split().freeze()))));
            }
            match self.body.frame().await.transpose()?.map(Frame::into_data) {
                Some(Ok(data)) => self.buffer.extend_from_slice(&data),
                Some(Err(trailers)) => return Ok(Some(Piece::Other(trailers))),
                None => return Ok(self.finish()),
            }
        }
    }

    /// Returns what remains at the end of the body. The gateway's last line may lack its break.
    fn finish(&mut self) -> Option<Piece> {
        let is_line = matches!(self.boundary, Boundary::Line { .. });
        self.body = Body::empty();
        self.boundary = Boundary::None;
        match self.buffer.split().freeze() {
            rest if rest.is_empty() => None,
            rest if is_line => Some(Piece::Message(rest)),
            rest => Some(Piece::Other(Frame::data(rest))),
        }
    }

    /// Returns the whole body again. `first` is the only piece that has been read.
    pub fn restore(self, first: Option<Piece>) -> Body {
        let buffered = (!self.buffer.is_empty()).then(|| Frame::data(self.buffer.freeze()));
        match first {
            None => Body::empty(),
            Some(Piece::Message(wire)) if buffered.is_none() && self.body.is_end_stream() => {
                Body::new(Full::new(wire))
            }
            Some(first) => {
                let read = [first.into_frame()].into_iter().chain(buffered).map(Ok);
                Body::new(StreamBody::new(stream::iter(read).chain(frames_of(self.body))))
            }
        }
    }
}

/// Complete response to a call with one message.
pub struct Reply {
    pub head: http::response::Parts,
    pub data: Bytes,
    trailers: Option<HeaderMap>,
}

impl Reply {
    pub async fn collect(response: http::Response<Body>) -> Result<Reply, Status> {
        let (head, body) = response.into_parts();
        let body = body.collect().await?;
        let trailers = body.trailers().cloned();
        Ok(Reply { head, data: body.to_bytes(), trailers })
    }

    /// Returns the message as protobuf, or the node's error.
    pub fn decode(&self, codec: Codec) -> Result<Bytes, Status> {
        match error_in(self.trailers.as_ref().unwrap_or(&self.head.headers)) {
            Some(status) => Err(status),
            None => codec.decode_response(&self.data),
        }
    }

    pub fn into_response(self) -> http::Response<Body> {
        let body = match self.trailers {
            None => Body::new(Full::new(self.data)),
            Some(trailers) => {
                let data = (!self.data.is_empty()).then(|| Frame::data(self.data));
                let frames = data.into_iter().chain([Frame::trailers(trailers)]);
                Body::new(StreamBody::new(stream::iter(frames.map(Ok::<_, Status>))))
            }
        };
        http::Response::from_parts(self.head, body)
    }
}
