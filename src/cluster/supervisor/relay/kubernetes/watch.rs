//! Faults of the events of one watch.
//!
//! A watch loses an event as a slow one does in the server:
//!
//! 1. The server ends the watch before the event, without an error.
//! 2. The event drops out of the server's history.
//! 3. The client resumes from its last revision, and gets 410 Gone.
//!
//! No fault selects the objects with which a streamed list begins. An informer would only start
//! late, and not have a stale cache.

use std::ops::ControlFlow::{self, Break, Continue};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{FutureExt, TryStreamExt};
use http::{Response, StatusCode};
use hyper::body::Frame;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;

use super::encoding::{Encoding, Event, Metadata};
use super::record::OpenRecord;
use super::request::ApiRequest;
use crate::relay::body::{Output, frames_of, streaming};
use crate::relay::call_summary::selects_range;
use crate::relay::client::{Connection, cost};
use crate::relay::faults::Claim;
use kvraft_chaos::client::ClientFaultKind::{CompactWatch, HalfOpen, LagWatch, StallWatch};
use kvraft_chaos::client::Method;
use kvraft_control::call_record::{ObjectChange, unix_micros};

/// Bytes of one watch that may wait behind a fault. Beyond them, the relay stops reading, and the
/// server treats the watch as it treats any slow one.
const MAX_WAITING_BYTES: u32 = 16 << 20;

/// Size from which the relay stops looking for the end of an event.
const MAX_EVENT_BYTES: usize = 8 << 20;

/// Bytes of the server on their way to the client.
struct Message {
    bytes: Bytes,
    /// `None` if the relay cannot read them.
    event: Option<Event>,
    arrived: Instant,
    _room: Option<OwnedSemaphorePermit>,
}

struct Watch {
    connection: Rc<Connection>,
    request: ApiRequest,
    /// Record of the watch's start, until a streamed list is complete and has given its revision.
    listing: Option<OpenRecord>,
    /// Record of the watch's end.
    end: OpenRecord,
}

pub fn forward(
    connection: Rc<Connection>,
    request: ApiRequest,
    start: OpenRecord,
    response: Response<Body>,
) -> Response<Body> {
    let Some(encoding) = Encoding::of_body(response.headers()) else { return response };
    let end = OpenRecord::new(&connection, Method::WatchCancel, &request);
    let listing = request.streams_list.then_some(start);
    let watch = Watch { connection, listing, request, end };
    watch.note_progress(watch.request.resumes_from.unwrap_or_default());
    response.map(|body| {
        streaming(async move |out| {
            // Each message takes room, which limits the queue.
            let (sender, messages) = mpsc::unbounded_channel();
            // Reading goes on while a fault holds an event, so that each has its time of arrival.
            let reading = read(body, encoding, sender).then(|()| std::future::pending());
            tokio::select! {
                never = reading => never,
                ended = watch.deliver(messages, out) => ended,
            }
        })
    })
}

async fn read(body: Body, encoding: Encoding, out: mpsc::UnboundedSender<Result<Message, Status>>) {
    let room = Arc::new(Semaphore::new(MAX_WAITING_BYTES as usize));
    let send = async |bytes: Bytes, event| {
        let room = room.clone().acquire_many_owned(cost(&bytes).min(MAX_WAITING_BYTES)).await.ok();
        let _ = out.send(Ok(Message { bytes, event, arrived: Instant::now(), _room: room }));
    };
    let mut frames = Box::pin(frames_of(body));
    let mut buffer = BytesMut::new();
    let mut is_readable = true;
    let ended = loop {
        let data = match frames.try_next().await {
            Ok(Some(frame)) => frame.into_data().unwrap_or_default(),
            ended => break ended,
        };
        let mut examined = buffer.len();
        buffer.extend_from_slice(&data);
        while is_readable && let Some(bytes) = encoding.split_event(&mut buffer, examined) {
            let event = encoding.read_event(&bytes);
            send(bytes, event).await;
            examined = 0;
        }
        is_readable &= buffer.len() <= MAX_EVENT_BYTES;
        if !is_readable {
            send(buffer.split().freeze(), None).await;
        }
    };
    if !buffer.is_empty() {
        send(buffer.freeze(), None).await;
    }
    if let Err(broken) = ended {
        let _ = out.send(Err(broken));
    }
}

impl Watch {
    async fn deliver(
        mut self,
        mut messages: mpsc::UnboundedReceiver<Result<Message, Status>>,
        out: &Output,
    ) -> Result<(), Status> {
        while let Some(message) = messages.recv().await {
            let Message { bytes, event, arrived, _room } = message?;
            match event {
                Some(Event::Change(change, object)) if self.listing.is_none() => {
                    if self.apply_faults(change, &object, arrived).await.is_break() {
                        break;
                    }
                    self.note_progress(object.revision());
                }
                Some(Event::Bookmark(object)) => {
                    if let Some(mut start) = self.listing.take() {
                        start.call.revision = object.revision();
                    }
                    self.note_progress(object.revision());
                }
                Some(Event::Error { code }) => {
                    StatusCode::from_u16(code).into_iter().for_each(|it| self.end.set_status(it));
                }
                _ => {}
            }
            let _ = out.send(Ok(Frame::data(bytes))).await;
        }
        Ok(())
    }

    /// Waits until an event may pass. Breaks if the watch is to end instead.
    async fn apply_faults(
        &mut self,
        change: ObjectChange,
        object: &Metadata,
        arrived: Instant,
    ) -> ControlFlow<()> {
        let key = self.request.key_of(object);
        let mut record = OpenRecord::new(&self.connection, Method::WatchEvents, &self.request);
        record.set_key(&key);
        record.call.range_end.clear();
        record.call.began_micros =
            unix_micros().saturating_sub(arrived.elapsed().as_micros() as u64);
        record.call.revision = object.revision();
        record.call.change = Some(change);
        // The client may end the watch while a fault holds the event.
        record.call.is_lost = true;

        if let Some(mut claim) = self.claim_fault(&key, change) {
            let fault = claim.active.clone();
            record.call.fault = Some(fault.fault.id);
            match fault.kind() {
                HalfOpen => self.connection.silence(claim),
                CompactWatch => {
                    self.end.fire(&mut claim);
                    let history = &self.connection.client.kubernetes.history;
                    history.compact(&self.request.resource, object.revision(), fault.fault.id);
                    return Break(());
                }
                LagWatch { millis } => {
                    claim.fire();
                    // The time that the event has waited behind others counts, so that delays do
                    // not add up.
                    let due = arrived + Duration::from_millis(millis);
                    let _ = timeout_at(due, fault.until_off()).await;
                }
                _ => {
                    claim.fire();
                    fault.until_off().await;
                }
            }
        }
        record.call.is_lost = false;
        Continue(())
    }

    fn claim_fault(&self, key: &str, change: ObjectChange) -> Option<Claim> {
        let Connection { client, node, control, .. } = &*self.connection;
        client.faults.claim(*node, |spec| {
            let applies = match spec.kind {
                StallWatch | LagWatch { .. } | CompactWatch => true,
                HalfOpen => control.silenced_by.get().is_none(),
                _ => false,
            };
            applies
                && (change == ObjectChange::Deleted || !spec.only_deletions)
                && selects_range(spec, key.as_bytes(), &[])
        })
    }

    fn note_progress(&self, revision: i64) {
        self.connection.client.kubernetes.history.note_progress(&self.request.resource, revision);
    }
}
