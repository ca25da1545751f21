//! Encoded responses, and the body that carries them to a client.
//!
//! A long list is encoded in small chunks, at the moment when the socket takes them. Until then it
//! shares its keys and values with the state machine. One buffer for the whole response would cost
//! a page fault for every 4 KiB, and each client that stops reading would keep its own copy.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use http::{HeaderMap, HeaderValue, header};
use hyper::body::Frame;
use prost::Message;
use tokio::sync::oneshot;
use tonic::Status;

use super::admission::CallPermit;
use super::list_item::{Chunks, ListItem, field_len};
use super::request_body::PREFIX_BYTES;
use kvraft_net::memory_budget::Reservation;

/// Size from which no further message is appended.
const FULL_BYTES: usize = 32 << 10;

/// Size at which a chunk is complete. It stays in the CPU's cache until it is written.
const CHUNK_BYTES: usize = 8 << 10;

pub type GrpcResponse = http::Response<ResponseBody>;

/// Response to a call, or one of a stream.
pub trait Reply: Sized {
    fn framed(self) -> Result<Framed, Status>;

    /// Returns the memory that [`Reply::framed`] is going to allocate.
    fn copied_bytes(&self) -> usize;

    /// Encodes the response to a unary call, and reserves room for it.
    fn into_response(self, permit: &CallPermit) -> Result<Framed, Status> {
        let response = self.framed()?;
        permit.hold(response.remaining())?;
        Ok(response)
    }
}

impl<A: Message> Reply for A {
    fn framed(self) -> Result<Framed, Status> {
        let mut framed = Framed::default();
        framed.push_whole(&self)?;
        Ok(framed)
    }

    fn copied_bytes(&self) -> usize {
        self.encoded_len()
    }
}

impl Reply for Framed {
    fn framed(self) -> Result<Framed, Status> {
        Ok(self)
    }

    fn copied_bytes(&self) -> usize {
        0
    }
}

/// Messages with their prefixes. Another thread may have made them.
#[derive(Default)]
pub struct Framed {
    encoded: Chunks,
    rest: Option<ChunkEncoder>,
    remaining: usize,
    /// Memory of the encoded bytes, unless the call holds it.
    pub memory: Option<Reservation>,
    /// Dropped with the messages, which tells their stream that they are sent.
    pub unsent: Option<oneshot::Sender<()>>,
}

/// Writes the next chunks into an empty buffer.
type ChunkEncoder = Box<dyn FnMut(&mut Chunks) + Send>;

/// Message that consists of the fields of `head`, a repeated field, and the fields of `tail`.
pub struct ListMessage<H, L, T> {
    /// Number of the field that holds this message in an otherwise empty one, if there is one.
    pub envelope: Option<u32>,
    pub head: H,
    /// Number of the repeated field.
    pub tag: u32,
    pub items: L,
    /// Size of the repeated field.
    pub list_bytes: usize,
    pub tail: T,
}

/// Returns the size of `items` as a repeated field.
pub fn list_bytes(items: &[impl ListItem]) -> usize {
    items.iter().map(|item| field_len(item.encoded_len())).sum()
}

impl Framed {
    /// Returns true if another message may be appended.
    pub fn has_room(&self) -> bool {
        self.rest.is_none() && self.remaining < FULL_BYTES
    }

    /// Returns the memory that only these messages use.
    pub fn own_bytes(&self) -> usize {
        self.encoded.last.capacity() + if self.rest.is_some() { 2 * CHUNK_BYTES } else { 0 }
    }

    pub fn push_whole(&mut self, message: &impl Message) -> Result<(), Status> {
        let length = message.encoded_len();
        self.begin_message(length, length)?;
        message.encode_raw(&mut self.encoded.last);
        Ok(())
    }

    pub fn push_list<L>(
        &mut self,
        message: ListMessage<impl Message, L, impl Message>,
    ) -> Result<(), Status>
    where
        L: Iterator<Item: ListItem> + Send + 'static,
    {
        let ListMessage { envelope, head, tag, items, list_bytes, tail } = message;
        let length = head.encoded_len() + list_bytes + tail.encoded_len();
        let outer_length = if envelope.is_some() { field_len(length) } else { length };
        let is_long = list_bytes > CHUNK_BYTES;
        self.begin_message(outer_length, outer_length - if is_long { list_bytes } else { 0 })?;
        if let Some(envelope) = envelope {
            self.encoded.begin_field(envelope, length);
        }
        head.encode_raw(&mut self.encoded.last);
        if is_long {
            self.rest = Some(chunk_encoder(tag, items, tail.encode_to_vec()));
        } else {
            items.for_each(|item| self.encoded.put_item(tag, &item));
            tail.encode_raw(&mut self.encoded.last);
        }
        Ok(())
    }

    /// Encodes the prefix of a message, of whose bytes `encoded_now` follow at once.
    fn begin_message(&mut self, length: usize, encoded_now: usize) -> Result<(), Status> {
        assert!(self.rest.is_none(), "a long list must be the last message");
        let announced = u32::try_from(length)
            .map_err(|_| Status::resource_exhausted("grpc: message too large to be sent"))?;
        self.remaining += PREFIX_BYTES + length;
        let encoded = &mut self.encoded.last;
        encoded.reserve(PREFIX_BYTES + encoded_now);
        encoded.put_u8(0);
        encoded.put_u32(announced);
        Ok(())
    }
}

impl Buf for Framed {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        self.encoded.front()
    }

    fn advance(&mut self, mut count: usize) {
        assert!(count <= self.remaining, "advanced beyond the end of a response");
        self.remaining -= count;
        while count > 0 {
            let step = count.min(self.encoded.front().len());
            assert!(step > 0, "a list is shorter than its announced size");
            self.encoded.advance(step);
            count -= step;
            if self.encoded.front().is_empty()
                && let Some(encode_chunks) = &mut self.rest
            {
                encode_chunks(&mut self.encoded);
            }
        }
    }
}

fn chunk_encoder(
    tag: u32,
    mut items: impl Iterator<Item: ListItem> + Send + 'static,
    mut tail: Vec<u8>,
) -> ChunkEncoder {
    Box::new(move |chunks| {
        while chunks.last.len() < CHUNK_BYTES && !chunks.has_shared() {
            match items.next() {
                Some(item) => chunks.put_item(tag, &item),
                None => return chunks.last.append(&mut tail),
            }
        }
    })
}

/// Creates the response to a successful unary call.
pub fn unary(message: Framed) -> GrpcResponse {
    streaming(stream::iter([Ok(message)]))
}

/// Creates a response that ends with the first error of `messages`, or else with the status OK.
pub fn streaming(
    messages: impl Stream<Item = Result<Framed, Status>> + Send + 'static,
) -> GrpcResponse {
    let mut response = http::Response::new(ResponseBody(Some(messages.boxed())));
    let kind = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

/// Messages, and then a status. It is empty by default, and after the status.
#[derive(Default)]
pub struct ResponseBody(Option<BoxStream<'static, Result<Framed, Status>>>);

impl ResponseBody {
    pub fn into_messages(self) -> BoxStream<'static, Result<Framed, Status>> {
        self.0.unwrap_or_else(|| stream::empty().boxed())
    }
}

impl hyper::body::Body for ResponseBody {
    type Data = Framed;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Framed>, Status>>> {
        let Some(messages) = &mut self.0 else { return Poll::Ready(None) };
        let frame = match ready!(messages.poll_next_unpin(cx)) {
            Some(Ok(message)) => Frame::data(message),
            end => {
                self.0 = None;
                Frame::trailers(trailers(end.and_then(Result::err)))
            }
        };
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_none()
    }
}

fn trailers(error: Option<Status>) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    match error {
        None => drop(trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"))),
        // Only a text can be invalid, and the code is written before it.
        Some(status) => drop(status.add_header(&mut trailers)),
    }
    trailers
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use http_body_util::BodyExt;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::convert::framed_range;
    use kvraft_schema::pb::etcdserverpb::{RangeResponse, ResponseHeader};
    use kvraft_schema::pb::mvccpb::KeyValue;

    fn list(sizes: &[usize]) -> RangeResponse {
        let item = |(at, size): (usize, &usize)| KeyValue {
            key: at.to_string().into(),
            value: vec![at as u8; *size].into(),
            ..KeyValue::default()
        };
        let header = Some(ResponseHeader { revision: 7, ..ResponseHeader::default() });
        let kvs = sizes.iter().enumerate().map(item).collect();
        RangeResponse { header, kvs, more: true, count: 9_000 }
    }

    fn with_prefix(message: &impl Message) -> Vec<u8> {
        let length = (message.encoded_len() as u32).to_be_bytes();
        [&[0][..], &length, &message.encode_to_vec()].concat()
    }

    proptest! {
        #[test]
        fn the_chunks_are_the_bytes_of_the_whole_message(
            sizes in vec(prop_oneof![9 => 0..9_000_usize, 1 => Just(70_000)], 0..30),
            skipped in 0..100_000_usize,
        ) {
            let mut framed = framed_range(list(&sizes)).unwrap();
            let expected = with_prefix(&list(&sizes));
            prop_assert_eq!(framed.remaining(), expected.len());
            let skipped = skipped.min(expected.len());
            framed.advance(skipped);
            let body = unary(framed).into_body().collect().now_or_never().unwrap();
            prop_assert!(body.unwrap().to_bytes() == expected[skipped..]);
        }
    }

    #[test]
    fn a_long_list_copies_a_value_only_when_its_chunk_is_taken() {
        let list = list(&[2_000; 200]);
        let last = list.kvs[199].value.clone();
        let mut framed = framed_range(list).unwrap();
        framed.advance(300_000);
        assert!(framed.own_bytes() < 2 * FULL_BYTES && !last.is_unique());
        framed.advance(framed.remaining());
        assert!(last.is_unique());
    }

    #[test]
    fn a_response_has_its_messages_and_then_a_status() {
        let failing = [Ok(list(&[5])), Err(Status::unavailable("gone")), Ok(list(&[6]))];
        let failing = failing.map(|message| message?.framed());
        let responses =
            [(unary(list(&[5]).framed().unwrap()), "0"), (streaming(stream::iter(failing)), "14")];
        for (response, code) in responses {
            assert_eq!(response.headers()["content-type"], "application/grpc");
            let body = response.collect().now_or_never().unwrap().unwrap();
            assert_eq!(body.trailers().unwrap()["grpc-status"], code);
            assert_eq!(body.to_bytes(), with_prefix(&list(&[5])));
        }
    }
}
