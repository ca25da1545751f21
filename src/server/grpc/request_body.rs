//! Request messages of a call.
//!
//! The library copies incoming data into a buffer of 8 KiB and boxes each layer of body and codec.
//! But most calls are one small message in a single frame. This module decodes such a message in
//! place. A larger one needs [room](crate::admission) as soon as its length is known.
//!
//! Requests may be compressed with gzip; responses are not compressed. Invalid messages are
//! rejected as by the library, with its error texts. Only a message that is too large gets etcd's
//! text.

use std::any::TypeId;
use std::io::Read;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use flate2::read::GzDecoder;
use http::{HeaderMap, HeaderName};
use http_body_util::BodyExt;
use tonic::body::Body;
use tonic::{Code, Status};

use super::admission::CallPermit;
use super::{status, txn_size};
use kvraft_schema::pb::etcdserverpb::TxnRequest;
use kvraft_types::limits::Limits;

/// Returns the maximum size of a request message: as in etcd, that of a request plus 512 KiB.
pub const fn max_message_bytes(limits: &Limits) -> usize {
    limits.max_request_bytes + (512 << 10)
}

/// Bytes of requests that a stream may send before its call reads them. A call that waits for room
/// holds this much.
pub const STREAM_WINDOW: u32 = 256 << 10;

/// Length of the prefix of a message: a compression flag and the message's length.
pub const PREFIX_BYTES: usize = 5;

/// Returns true if the client may compress the requests of a call.
fn may_be_compressed(headers: &HeaderMap) -> Result<bool, Status> {
    static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
    match headers.get(&ENCODING).map(|it| it.as_bytes()) {
        None | Some(b"identity") => Ok(false),
        Some(b"gzip") => Ok(true),
        Some(name) => Err(Status::unimplemented(format!(
            "Content is compressed with `{}` which isn't supported",
            String::from_utf8_lossy(name)
        ))),
    }
}

/// Reader of a call's messages. A method that is cancelled loses no message.
pub struct RequestBody {
    /// `None` after its end.
    body: Option<Body>,
    arrived: ReceiveBuffer,
    may_be_compressed: bool,
    permit: Arc<CallPermit>,
}

impl RequestBody {
    pub fn new(headers: &HeaderMap, body: Body, permit: Arc<CallPermit>) -> Result<Self, Status> {
        let may_be_compressed = may_be_compressed(headers)?;
        let arrived = ReceiveBuffer::Empty;
        Ok(RequestBody { body: Some(body), arrived, may_be_compressed, permit })
    }

    /// Returns the next message of a stream, or `None` at its end.
    pub async fn message<M: prost::Message + Default + 'static>(
        &mut self,
    ) -> Result<Option<M>, Status> {
        let Some(prefix) = self.receive().await? else { return Ok(None) };
        self.permit.pace(prefix.length).await;
        let message = self.decode(prefix);
        self.permit.keep_only(0);
        message.map(Some)
    }

    /// Returns the single message of a call. Its room stays reserved.
    pub async fn only_message<M: prost::Message + Default + 'static>(
        &mut self,
    ) -> Result<M, Status> {
        let missing = || Status::internal("Missing request message.");
        let prefix = self.receive().await?.ok_or_else(missing)?;
        while self.arrived.bytes().len() == PREFIX_BYTES + prefix.length {
            if !self.read_frame(prefix.length).await? {
                self.permit.pace(prefix.length).await;
                return self.decode(prefix);
            }
        }
        Err(Status::internal("received more than one message in a unary call"))
    }

    /// Reserves room for the next message, and waits until it has arrived. Returns `None` at the
    /// end of the body.
    pub async fn receive(&mut self) -> Result<Option<Prefix>, Status> {
        loop {
            let prefix = Prefix::of(self.arrived.bytes(), self.may_be_compressed)?;
            if let Some(prefix) = prefix {
                check_length(prefix.length, max_message_bytes(self.permit.limits()))?;
                self.permit.wait_for_request(prefix.length, STREAM_WINDOW as usize).await?;
                if self.arrived.bytes().len() >= PREFIX_BYTES + prefix.length {
                    return Ok(Some(prefix));
                }
            }
            if !self.read_frame(prefix.map_or(0, |it| it.length)).await? {
                return match self.arrived.bytes() {
                    [] => Ok(None),
                    _ => Err(Status::internal("Unexpected EOF decoding stream.")),
                };
            }
        }
    }

    /// Reads more of a message of this length. Returns false at the end of the body.
    async fn read_frame(&mut self, length: usize) -> Result<bool, Status> {
        let Some(body) = &mut self.body else { return Ok(false) };
        let Some(frame) = self.permit.next_part(length, body.frame()).await? else {
            self.body = None;
            return Ok(false);
        };
        // Unless the gateway had no room for a message, the client has reset the stream or left.
        let frame = frame.map_err(|error| match error.code() {
            Code::Unavailable => error,
            _ => Status::cancelled(error.message()),
        })?;
        if let Ok(data) = frame.into_data()
            && !data.is_empty()
        {
            self.arrived = std::mem::take(&mut self.arrived).append(data);
        }
        Ok(true)
    }

    fn decode<M: prost::Message + Default + 'static>(
        &mut self,
        prefix: Prefix,
    ) -> Result<M, Status> {
        let mut message = self.arrived.take(PREFIX_BYTES + prefix.length);
        message.advance(PREFIX_BYTES);
        if prefix.is_compressed {
            message = decompress(&message, max_message_bytes(self.permit.limits()))?;
            self.permit.hold(message.len())?;
        }
        if TypeId::of::<M>() == TypeId::of::<TxnRequest>() {
            txn_size::check(&message, self.permit.limits().max_txn_ops)?;
        }
        M::decode(message).map_err(|error| {
            Status::internal(format!("grpc: error unmarshalling request: {error}"))
        })
    }
}

/// Part of a body that has arrived.
#[derive(Default)]
enum ReceiveBuffer {
    #[default]
    Empty,
    /// Single frame, which is not copied.
    Frame(Bytes),
    Frames(Vec<u8>),
}

impl ReceiveBuffer {
    fn append(self, data: Bytes) -> ReceiveBuffer {
        match self {
            ReceiveBuffer::Empty => ReceiveBuffer::Frame(data),
            ReceiveBuffer::Frame(first) => ReceiveBuffer::Frames(first.to_vec()).append(data),
            ReceiveBuffer::Frames(mut all) => {
                // Doubling stops at the announced length, or a message could take twice its size.
                if all.len() + data.len() > all.capacity()
                    && let Ok(Some(prefix)) = Prefix::of(&all, true)
                {
                    let left = (PREFIX_BYTES + prefix.length).saturating_sub(all.len());
                    all.reserve_exact(left.min(all.len()).max(data.len()));
                }
                all.extend_from_slice(&data);
                ReceiveBuffer::Frames(all)
            }
        }
    }

    /// Removes and returns the first `count` bytes.
    fn take(&mut self, count: usize) -> Bytes {
        let mut bytes = match std::mem::take(self) {
            ReceiveBuffer::Empty => Bytes::new(),
            ReceiveBuffer::Frame(bytes) => bytes,
            ReceiveBuffer::Frames(bytes) => bytes.into(),
        };
        if count < bytes.len() {
            *self = ReceiveBuffer::Frame(bytes.split_off(count));
        }
        bytes
    }

    fn bytes(&self) -> &[u8] {
        match self {
            ReceiveBuffer::Empty => &[],
            ReceiveBuffer::Frame(bytes) => bytes,
            ReceiveBuffer::Frames(bytes) => bytes,
        }
    }
}

#[derive(Clone, Copy)]
pub struct Prefix {
    is_compressed: bool,
    /// Length of the message as sent, before decompression.
    length: usize,
}

impl Prefix {
    /// Parses the prefix. Returns `None` until it has arrived completely.
    fn of(bytes: &[u8], may_be_compressed: bool) -> Result<Option<Prefix>, Status> {
        let Some(mut prefix) = bytes.get(..PREFIX_BYTES) else { return Ok(None) };
        let is_compressed = match prefix.get_u8() {
            0 => false,
            1 if may_be_compressed => true,
            1 => {
                return Err(Status::internal(
                    "protocol error: received message with compressed-flag but no grpc-encoding \
                     was specified",
                ));
            }
            flag => {
                return Err(Status::internal(format!(
                    "protocol error: received message with invalid compression flag: {flag} \
                     (valid flags are 0 and 1), while sending request"
                )));
            }
        };
        Ok(Some(Prefix { is_compressed, length: prefix.get_u32() as usize }))
    }
}

fn check_length(length: usize, limit: usize) -> Result<(), Status> {
    if length > limit { Err(status::message_too_large(length, limit)) } else { Ok(()) }
}

/// Decompresses a gzip message. Stops if the result exceeds the size limit.
pub fn decompress(bytes: &[u8], limit: usize) -> Result<Bytes, Status> {
    let mut message = Vec::new();
    let read = GzDecoder::new(bytes).take(limit as u64 + 1).read_to_end(&mut message);
    read.map_err(|error| {
        Status::internal(format!("grpc: failed to decompress the received message: {error}"))
    })?;
    check_length(message.len(), limit).map(|()| message.into())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::write::GzEncoder;
    use futures::FutureExt;
    use http::HeaderValue;
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use prost::Message;

    use super::*;
    use crate::gateway::framed;
    use kvraft_schema::pb::etcdserverpb::PutRequest;

    fn put() -> PutRequest {
        PutRequest { key: "k".into(), value: vec![7; 1000].into(), ..PutRequest::default() }
    }

    fn received(frames: Vec<Bytes>) -> Result<PutRequest, Status> {
        received_with(&HeaderMap::new(), frames)
    }

    fn received_with(headers: &HeaderMap, frames: Vec<Bytes>) -> Result<PutRequest, Status> {
        body_of(headers, frames)?.only_message().now_or_never().unwrap()
    }

    fn body_of(headers: &HeaderMap, frames: Vec<Bytes>) -> Result<RequestBody, Status> {
        let frames = frames.into_iter().map(|it| Ok::<_, Status>(Frame::data(it)));
        let body = Body::new(StreamBody::new(futures::stream::iter(frames)));
        RequestBody::new(headers, body, crate::admission::test_permit())
    }

    #[test]
    fn the_messages_of_a_stream_may_share_frames() {
        let three = framed(&put().encode_to_vec()).unwrap().repeat(3);
        for size in [1, 7, 1010, 1500, 4000] {
            let frames = three.chunks(size).map(Bytes::copy_from_slice).collect();
            let mut body = body_of(&HeaderMap::new(), frames).unwrap();
            let next = || body.message::<PutRequest>().now_or_never().unwrap().unwrap();
            assert_eq!(Vec::from_iter(std::iter::from_fn(next)), [put(), put(), put()]);
        }
    }

    fn compressed(message: &[u8]) -> Bytes {
        let mut writer = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        writer.write_all(message).unwrap();
        let message = writer.finish().unwrap();
        let length = (message.len() as u32).to_be_bytes();
        [&[1][..], &length, &message].concat().into()
    }

    #[test]
    fn a_message_may_be_compressed() {
        let mut headers = HeaderMap::new();
        headers.insert("grpc-encoding", HeaderValue::from_static("gzip"));
        let message = compressed(&put().encode_to_vec());
        let (first, rest) = (message.slice(..7), message.slice(7..));
        assert_eq!(received_with(&headers, vec![first, rest]).unwrap(), put());
        // A client that announces compression may still send uncompressed messages.
        assert_eq!(
            received_with(&headers, vec![framed(&put().encode_to_vec()).unwrap()]).unwrap(),
            put()
        );
        let bomb = compressed(&vec![0; max_message_bytes(&Limits::DEFAULT) + 1]);
        let refused = received_with(&headers, vec![bomb]).unwrap_err();
        assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
        let torn = [&[1, 0, 0, 0, 9][..], &message[5..14]].concat();
        let refused = received_with(&headers, vec![torn.into()]).unwrap_err();
        assert_eq!(refused.code(), Code::Internal, "{refused}");
        headers.insert("grpc-encoding", HeaderValue::from_static("snappy"));
        let refused = received_with(&headers, vec![message]).unwrap_err();
        assert_eq!(refused.code(), Code::Unimplemented, "{refused}");
    }

    #[test]
    fn a_message_may_span_any_number_of_frames() {
        let whole = framed(&put().encode_to_vec()).unwrap();
        for size in [1, 3, 5, 6, 500, 2000] {
            let frames = whole.chunks(size).map(Bytes::copy_from_slice).collect();
            assert_eq!(received(frames).unwrap(), put(), "frames of {size} bytes");
        }
    }

    #[test]
    fn malformed_messages_are_refused() {
        let whole = framed(&put().encode_to_vec()).unwrap();
        let large =
            [&[0][..], &(max_message_bytes(&Limits::DEFAULT) as u32 + 1).to_be_bytes()].concat();
        let twice = [&whole[..], &whole[..]].concat();
        let compressed = [&[1][..], &whole[1..]].concat();
        for (bytes, code, text) in [
            (vec![], Code::Internal, "Missing request message."),
            (whole[..700].to_vec(), Code::Internal, "Unexpected EOF"),
            (whole[..3].to_vec(), Code::Internal, "Unexpected EOF"),
            (twice, Code::Internal, "more than one message"),
            (compressed, Code::Internal, "compressed-flag"),
            (vec![9; 20], Code::Internal, "invalid compression flag: 9"),
            (large, Code::ResourceExhausted, "larger than max (2097153 vs. 2097152)"),
            (vec![0, 0, 0, 0, 1, 0xff], Code::Internal, "error unmarshalling request"),
        ] {
            let refused = received(vec![bytes.into()]).unwrap_err();
            assert_eq!(refused.code(), code, "{refused}");
            assert!(refused.message().contains(text), "{refused}");
        }
    }
}
