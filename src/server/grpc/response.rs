//! Encoded responses, and the body that carries them to a client.
//!
//! A long list is encoded in small chunks, at the moment when the socket takes them. Until then it
//! shares its values with the state machine. One buffer for the whole response would cost a page
//! fault for every 4 KiB, and a client that stops reading would keep it alive.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use http::{HeaderMap, HeaderValue, header};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use prost::Message;
use prost::encoding::message as field;
use tonic::Status;
use tonic::body::Body;

use super::unary::PREFIX_BYTES;

/// Size from which a list is encoded in chunks, and no further message is appended.
const LARGE_BYTES: usize = 32 << 10;

/// Size at which a chunk is complete. It stays in the CPU's cache until it is written.
const CHUNK_BYTES: usize = 8 << 10;

/// Size of the copies that the gateway takes.
const COPY_BYTES: usize = 64 << 10;

pub type GrpcResponse = http::Response<ResponseBody>;

/// Response to a call, or one of a stream.
pub trait Reply {
    fn framed(self) -> Result<Framed, Status>;
}

impl<A: Message> Reply for A {
    fn framed(self) -> Result<Framed, Status> {
        let mut framed = Framed::default();
        framed.begin_message(&self, 0)?;
        Ok(framed)
    }
}

impl Reply for Framed {
    fn framed(self) -> Result<Framed, Status> {
        Ok(self)
    }
}

/// Messages with their prefixes. Another thread may have made them.
#[derive(Default)]
pub struct Framed {
    encoded: Vec<u8>,
    /// Number of the encoded bytes that were taken.
    taken: usize,
    rest: Option<ChunkEncoder>,
    remaining: usize,
}

/// Writes the next chunk into an empty buffer.
type ChunkEncoder = Box<dyn FnMut(&mut Vec<u8>) + Send>;

/// Message that consists of the fields of `head`, a repeated field, and the fields of `tail`.
pub struct ListMessage<H, I, T> {
    pub head: H,
    /// Number of the repeated field.
    pub tag: u32,
    pub items: Vec<I>,
    pub tail: T,
}

impl Framed {
    /// Returns true if another message may be appended.
    pub fn has_room(&self) -> bool {
        self.remaining < LARGE_BYTES
    }

    /// Appends a message.
    pub fn push<I: Message + 'static>(
        &mut self,
        ListMessage { head, tag, items, tail }: ListMessage<impl Message, I, impl Message>,
    ) -> Result<(), Status> {
        assert!(self.rest.is_none(), "a long list must be the last message");
        let list_bytes = field::encoded_len_repeated(tag, &items);
        let later_bytes = list_bytes + tail.encoded_len();
        // Small items take less memory once they are encoded, and only that size is limited.
        if list_bytes > LARGE_BYTES && list_bytes > 2 * size_of_val(&items[..]) {
            self.begin_message(&head, later_bytes)?;
            self.rest = Some(chunk_encoder(tag, items, tail.encode_to_vec()));
        } else {
            self.encoded.reserve(PREFIX_BYTES + head.encoded_len() + later_bytes);
            self.begin_message(&head, later_bytes)?;
            field::encode_repeated(tag, &items, &mut self.encoded);
            tail.encode_raw(&mut self.encoded);
        }
        Ok(())
    }

    /// Encodes the prefix and the first fields of a message, whose others have `later_bytes`.
    fn begin_message(&mut self, head: &impl Message, later_bytes: usize) -> Result<(), Status> {
        let head_bytes = head.encoded_len();
        let length = u32::try_from(head_bytes + later_bytes)
            .map_err(|_| Status::resource_exhausted("grpc: message too large to be sent"))?;
        self.remaining += PREFIX_BYTES + head_bytes + later_bytes;
        self.encoded.reserve(PREFIX_BYTES + head_bytes);
        self.encoded.put_u8(0);
        self.encoded.put_u32(length);
        head.encode_raw(&mut self.encoded);
        Ok(())
    }
}

impl Buf for Framed {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        &self.encoded[self.taken..]
    }

    fn advance(&mut self, count: usize) {
        assert!(count <= self.remaining, "advanced beyond the end of a response");
        self.remaining -= count;
        self.taken += count;
        while self.taken >= self.encoded.len().max(1)
            && let Some(encode_chunk) = &mut self.rest
        {
            self.taken -= self.encoded.len();
            self.encoded.clear();
            encode_chunk(&mut self.encoded);
        }
    }
}

fn chunk_encoder(tag: u32, items: Vec<impl Message + 'static>, mut tail: Vec<u8>) -> ChunkEncoder {
    let mut items = items.into_iter();
    Box::new(move |chunk| {
        while chunk.len() < CHUNK_BYTES {
            match items.next() {
                Some(item) => field::encode(tag, &item, chunk),
                None => return chunk.append(&mut tail),
            }
        }
    })
}

/// Creates the response to a successful unary call.
pub fn unary(message: Framed) -> GrpcResponse {
    streaming(stream::iter([Ok(message)]))
}

/// Creates a response that ends with the first error of `messages`, or else with the status OK.
pub fn streaming<A: Reply>(
    messages: impl Stream<Item = Result<A, Status>> + Send + 'static,
) -> GrpcResponse {
    let messages = messages.map(|message| message?.framed());
    let mut response = http::Response::new(ResponseBody(Some(messages.boxed())));
    let kind = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

/// Messages, and then a status. It is empty by default, and after the status.
#[derive(Default)]
pub struct ResponseBody(Option<BoxStream<'static, Result<Framed, Status>>>);

impl ResponseBody {
    /// Converts this body to one of plain bytes, which copies a long list piece by piece.
    pub fn into_copies(self) -> Body {
        let copies = |frame: Result<Frame<Framed>, Status>| {
            let mut rest = Some(frame);
            stream::iter(std::iter::from_fn(move || {
                let frame = rest.take()?;
                let copy_front = |mut data: Framed| {
                    let copy = data.copy_to_bytes(data.remaining.min(COPY_BYTES));
                    rest = data.has_remaining().then(|| Ok(Frame::data(data)));
                    copy
                };
                Some(frame.map(|frame| frame.map_data(copy_front)))
            }))
        };
        Body::new(StreamBody::new(BodyStream::new(self).flat_map(copies)))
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
            let body = unary(framed).into_body().into_copies().collect().now_or_never().unwrap();
            prop_assert!(body.unwrap().to_bytes() == expected[skipped..]);
        }
    }

    #[test]
    fn a_long_list_copies_a_value_only_when_its_chunk_is_taken() {
        let list = list(&[2_000; 200]);
        let last = list.kvs[199].value.clone();
        let mut framed = framed_range(list).unwrap();
        framed.advance(300_000);
        assert!(framed.encoded.capacity() < LARGE_BYTES && !last.is_unique());
        framed.advance(framed.remaining());
        assert!(last.is_unique());
    }

    #[test]
    fn a_response_has_its_messages_and_then_a_status() {
        let failing = [Ok(list(&[5])), Err(Status::unavailable("gone")), Ok(list(&[6]))];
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
