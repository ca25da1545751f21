//! Calls with encoded messages, for a checker. Its [tap](super::tap) gets the responses.

use bytes::{Buf, BufMut};
use futures::channel::mpsc;
use futures::{Stream, StreamExt, stream};
use prost::encoding::{DecodeContext, WireType, skip_field};
use prost::{DecodeError, Message};
use tonic::{Status, Streaming};

use super::call::Method;
use super::tap::TappedCall;
use super::{Client, Error};

/// Number of requests that may wait for a stream.
const MAX_WAITING: usize = 16;

/// Message of any type.
#[derive(Clone, Debug, Default)]
struct Encoded(Vec<u8>);

impl Message for Encoded {
    fn encode_raw(&self, to: &mut impl BufMut) {
        to.put_slice(&self.0);
    }

    fn merge(&mut self, from: impl Buf) -> Result<(), DecodeError> {
        self.0.put(from);
        Ok(())
    }

    /// Only a field of another message would be decoded in this way.
    fn merge_field(
        &mut self,
        tag: u32,
        kind: WireType,
        from: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        skip_field(kind, tag, from, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

/// Calls a method with one response. Repeats the request only if it was certainly not applied.
pub async fn call(
    client: &Client,
    path: &'static str,
    needs_leader: bool,
    request: Vec<u8>,
) -> Result<(), Error> {
    let method = Method::write(path).with_leader(needs_leader);
    client.call(method, Encoded(request)).await.map(|Encoded(_)| ())
}

/// Sends one request, once, and reads all its responses. Has no time limit.
pub async fn read_stream(
    client: &Client,
    path: &'static str,
    request: Vec<u8>,
) -> Result<(), Status> {
    let mut responses = open(client, Method::wait(path), vec![request], stream::empty()).await?;
    while responses.next().await?.is_some() {}
    Ok(())
}

#[derive(Debug)]
struct Responses {
    stream: Streaming<Encoded>,
    tapped: TappedCall,
}

impl Responses {
    async fn next(&mut self) -> Result<Option<Encoded>, Status> {
        let message = self.stream.message().await;
        self.tapped.streamed(&message);
        message
    }
}

async fn open(
    client: &Client,
    method: Method,
    first: Vec<Vec<u8>>,
    later: impl Stream<Item = Encoded> + Send + 'static,
) -> Result<Responses, Status> {
    let target = client.responsive_endpoint().await;
    let tapped = TappedCall::new(client, &target, method.path);
    let first = Vec::from_iter(first.into_iter().map(Encoded));
    first.iter().for_each(|request| tapped.request(request));
    let opened = client.stream(&target, method, stream::iter(first).chain(later)).await;
    Ok(Responses { stream: opened.inspect_err(|status| tapped.failure(status))?, tapped })
}

/// Stream in both directions. It never reconnects, and stays open while its member has no leader.
#[derive(Debug)]
pub struct RawStream {
    responses: Responses,
    requests: mpsc::Sender<Encoded>,
}

impl RawStream {
    /// Makes one attempt, which sends the `first` requests together.
    pub async fn open(
        client: &Client,
        path: &'static str,
        first: Vec<Vec<u8>>,
    ) -> Result<RawStream, Status> {
        let (requests, later) = mpsc::channel(MAX_WAITING);
        Ok(RawStream { responses: open(client, Method::read(path), first, later).await?, requests })
    }

    /// Drops the request if the server has stopped reading.
    pub fn send(&mut self, request: Vec<u8>) {
        let request = Encoded(request);
        if self.requests.try_send(request.clone()).is_ok() {
            self.responses.tapped.request(&request);
        }
    }

    /// Returns `None` once the stream has ended. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Vec<u8>> {
        Some(self.responses.next().await.ok()??.0)
    }
}
