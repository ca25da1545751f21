//! Faults of watches. A fault holds one watch, while the others on its stream continue.
//!
//! A watch falls behind a compaction as a slow one does in etcd:
//!
//! 1. An event of revision `r` is not delivered.
//! 2. Any later write takes the store beyond `r`. A test may wait for the event before it writes
//!    again, so the relay makes that write itself, but only in the temporary cluster of a search.
//! 3. The store is compacted at its new revision, so no new watch can get the event either.
//! 4. The watch is canceled with that revision.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use http::request::Parts as Head;
use http::{HeaderValue, Response};
use hyper::body::{Body as _, Frame};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::body::Body;
use tonic::{Code, Status};

use crate::relay::body::{Output, streaming};
use crate::relay::call_summary::{decode, selects_range};
use crate::relay::client::{Connection, cost};
use crate::relay::faults::Claim;
use crate::relay::known_tokens::is_denial;
use crate::relay::own_calls::OwnCalls;
use crate::relay::tokens::Presented;
use crate::relay::upstream::POLL_INTERVAL;
use crate::relay::wire::{Codec, Piece, Reader, error_in};
use kvraft_chaos::FaultId;
use kvraft_chaos::client::ClientFaultKind::{
    CompactWatch, DelayWatch, HalfOpen, LagWatch, StallWatch,
};
use kvraft_chaos::client::{ClientFaultSpec, Method};
use kvraft_config::operator;
use kvraft_control::call_record::recorded_text;
use kvraft_control::relay::BACKGROUND_KEY;
use kvraft_schema::pb::etcdserverpb::{self as pb, watch_request::RequestUnion};
use kvraft_schema::pb::mvccpb::{Event, event::EventType};

/// Number of requests for watches that may wait for the node's confirmation.
const MAX_UNCONFIRMED: usize = 1024;

/// Time for which a compaction waits for a write of the program's own.
const WRITE_TIMEOUT: Duration = Duration::from_millis(250);

/// Id of a progress notification for all watches of a stream.
const ALL_WATCHES: i64 = -1;

#[derive(Default)]
struct Watch {
    key: String,
    range_end: String,
    start_revision: i64,
    /// Fault that has delayed its creation.
    delayed_by: Option<FaultId>,
    /// True between two fragments of a response.
    is_fragmented: bool,
    is_compacted: bool,
    /// Messages that a fault holds. One without a permit stops the stream until its release.
    held: VecDeque<(Message, Option<OwnedSemaphorePermit>)>,
}

/// Response of the node on its way to the client.
struct Message {
    bytes: Bytes,
    arrived: Instant,
    /// Fault that has held it.
    released_by: Option<FaultId>,
    /// True if that fault had selected this very message, and so must not select it again.
    was_selected: bool,
}

impl Message {
    fn new(bytes: Bytes) -> Message {
        Message { bytes, arrived: Instant::now(), released_by: None, was_selected: false }
    }
}

/// End of a fault's hold on a watch.
struct Release {
    watch_id: i64,
    fault: FaultId,
    compact_revision: Option<i64>,
}

struct WatchStream {
    connection: Rc<Connection>,
    codec: Codec,
    presented: Presented,
    responses: Reader,
    /// The node confirms watches in the order of their requests.
    unconfirmed: mpsc::Receiver<Watch>,
    watches: BTreeMap<i64, Watch>,
    releases: FuturesUnordered<LocalBoxFuture<'static, Release>>,
    /// Watch whose last message exceeded the limit of held bytes.
    overflow: Option<i64>,
    /// True once the connection to the node has failed.
    is_broken: bool,
}

pub async fn forward(
    connection: Rc<Connection>,
    codec: Codec,
    head: Head,
    body: Body,
) -> Result<Response<Body>, Status> {
    let (requested, mut unconfirmed) = mpsc::channel(MAX_UNCONFIRMED);
    let presented = Presented::of(&head);
    let requests = forward_requests(connection.clone(), codec, body, requested);
    let response = connection.upstream.send(head, requests).await?;
    if response.body().is_end_stream() {
        if let Some(refusal) = error_in(response.headers()) {
            let watch = unconfirmed.try_recv().unwrap_or_default();
            record_refusal(&connection, &presented, &watch, refusal.message());
        }
        return Ok(response);
    }
    Ok(response.map(|body| {
        let stream = WatchStream {
            connection,
            codec,
            presented,
            responses: codec.responses(body),
            unconfirmed,
            watches: BTreeMap::new(),
            releases: FuturesUnordered::new(),
            overflow: None,
            is_broken: false,
        };
        streaming(async |out| stream.run(out).await)
    }))
}

fn forward_requests(
    connection: Rc<Connection>,
    codec: Codec,
    body: Body,
    requested: mpsc::Sender<Watch>,
) -> Body {
    let mut requests = codec.requests(body);
    streaming(async move |out| {
        while let Some(piece) = requests.next().await? {
            let message = piece.message().and_then(|wire| codec.decode_request(wire));
            let request = message.and_then(|it| decode::<pb::WatchRequest>(&it).request_union);
            if let Some(RequestUnion::CreateRequest(it)) = request {
                let (key, range_end) = (recorded_text(&it.key), recorded_text(&it.range_end));
                let start_revision = it.start_revision;
                let delayed_by = delay_creation(&connection, &it).await;
                let watch =
                    Watch { key, range_end, start_revision, delayed_by, ..Watch::default() };
                let _ = requested.send(watch).await;
            }
            let _ = out.send(Ok(piece.into_frame())).await;
        }
        Ok(())
    })
}

/// Waits if a fault delays this request, and returns that fault. Later requests of the stream wait
/// too, because a network keeps their order.
async fn delay_creation(
    connection: &Connection,
    request: &pb::WatchCreateRequest,
) -> Option<FaultId> {
    let mut claim = connection.client.faults.claim(connection.node, |spec| {
        matches!(spec.kind, DelayWatch { .. })
            && selects_range(spec, &request.key, &request.range_end)
    })?;
    let DelayWatch { millis } = claim.active.kind() else { return None };
    claim.fire();
    let _ = timeout(Duration::from_millis(millis), claim.active.until_off()).await;
    Some(claim.active.fault.id)
}

impl WatchStream {
    async fn run(mut self, out: &Output) -> Result<(), Status> {
        loop {
            let messages = tokio::select! {
                biased;
                Some(release) = self.releases.next() => self.release(release)?,
                read = self.responses.next(), if self.overflow.is_none() => match self.see(read)? {
                    Some(Piece::Message(wire)) => Vec::from_iter(self.receive(Message::new(wire))),
                    Some(Piece::Other(frame)) => {
                        if let Some(refusal) = frame.trailers_ref().and_then(error_in) {
                            self.note_end(&refusal);
                        }
                        let _ = out.send(Ok(frame)).await;
                        continue;
                    }
                    None => return Ok(()),
                },
            };
            for message in messages {
                let _ = out.send(Ok(Frame::data(message))).await;
            }
        }
    }

    /// Notes whether a read from the node has failed.
    fn see<T>(&mut self, read: Result<T, Status>) -> Result<T, Status> {
        // The node's stream also fails when the client ends its own.
        self.is_broken = read.as_ref().is_err_and(|status| status.code() != Code::Cancelled);
        read
    }

    /// Notes the error with which the node has ended the stream.
    fn note_end(&mut self, error: &Status) {
        let watch = self.unconfirmed.try_recv().unwrap_or_default();
        record_refusal(&self.connection, &self.presented, &watch, error.message());
    }

    /// Returns the message if the client is to get it now.
    fn receive(&mut self, message: Message) -> Option<Bytes> {
        let Message { arrived, released_by, was_selected, .. } = message;
        let bytes = message.bytes.clone();
        let decoded = self.codec.decode_response(&bytes).inspect_err(|error| self.note_end(error));
        let Ok(decoded) = decoded else { return Some(bytes) };
        let response: pb::WatchResponse = decode(&decoded);
        let (id, client) = (response.watch_id, &self.connection.client);
        let is_held = self.watches.get(&id).is_some_and(|watch| !watch.held.is_empty());
        if response.created && !is_held {
            let watch = self.unconfirmed.try_recv().unwrap_or_default();
            if response.canceled {
                record_refusal(&self.connection, &self.presented, &watch, &response.cancel_reason);
                return Some(bytes);
            }
            self.watches.insert(id, watch);
        }
        let Some(watch) = self.watches.get_mut(&id) else {
            // Progress would claim that the held events were delivered.
            return (id != ALL_WATCHES || self.releases.is_empty()).then_some(bytes);
        };
        if watch.is_compacted && !response.canceled {
            return None;
        }
        let mut claim = client.faults.claim(self.connection.node, |spec| {
            let applies = match spec.kind {
                StallWatch => true,
                LagWatch { .. } => !was_selected,
                CompactWatch => !watch.is_fragmented,
                HalfOpen => self.connection.control.silenced_by.get().is_none(),
                _ => false,
            };
            applies && !is_held && response.events.iter().any(|event| selects_event(spec, event))
        });
        if let Some(claim) = claim.take_if(|claim| claim.active.kind() == HalfOpen) {
            self.connection.silence(claim);
        }
        if is_held || claim.is_some() {
            let permit = client.shared.held_bytes.clone().try_acquire_many_owned(cost(&bytes)).ok();
            self.overflow = self.overflow.or(permit.is_none().then_some(id));
            watch.held.push_back((Message { was_selected: claim.is_some(), ..message }, permit));
            let revision = response.events.first()?.kv.as_ref()?.mod_revision;
            let held = HeldEvent { watch_id: id, revision, arrived };
            let connection = self.connection.clone();
            let token = self.presented.token.clone();
            self.releases.push(hold(connection, token, held, claim?).boxed_local());
            return None;
        }
        watch.is_fragmented = response.fragment;
        record(&self.connection, watch, &response, released_by);
        watch.is_compacted = response.compact_revision != 0;
        if response.canceled && !(watch.is_compacted && released_by.is_some()) {
            self.watches.remove(&id);
        }
        Some(bytes)
    }

    fn release(&mut self, release: Release) -> Result<Vec<Bytes>, Status> {
        let Release { watch_id, fault, compact_revision } = release;
        self.overflow.take_if(|id| *id == watch_id);
        let held = self.watches.get_mut(&watch_id).map(|watch| std::mem::take(&mut watch.held));
        let mut held = held.unwrap_or_default();
        if let (Some(compact_revision), Some((first, _))) = (compact_revision, held.front_mut()) {
            let response = self.codec.decode_response(&first.bytes)?;
            let header = decode::<pb::WatchResponse>(&response).header;
            let header = header.map(|header| pb::ResponseHeader { revision: 0, ..header });
            let (canceled, rest) = (true, pb::WatchResponse::default());
            let end = pb::WatchResponse { header, watch_id, canceled, compact_revision, ..rest };
            first.bytes = self.codec.encode_response(&end)?;
        }
        let mut released = Vec::new();
        while let Some((message, permit)) = held.pop_front() {
            drop(permit);
            released.extend(self.receive(Message { released_by: Some(fault), ..message }));
            let Some(watch) = self.watches.get_mut(&watch_id) else { continue };
            // The rest waits as it is. Examining it again for each event would take quadratic time.
            if let Some(held_again) = watch.held.pop_front() {
                held.push_front(held_again);
                if held.back().is_some_and(|(_, permit)| permit.is_none()) {
                    self.overflow = self.overflow.or(Some(watch_id));
                }
                watch.held = held;
                break;
            }
        }
        Ok(released)
    }
}

fn selects_event(spec: &ClientFaultSpec, event: &Event) -> bool {
    let is_deletion = event.r#type() == EventType::Delete;
    (is_deletion || !spec.only_deletions)
        && event.kv.as_ref().is_some_and(|item| selects_range(spec, &item.key, &[]))
}

/// First event of the message that a fault has selected.
struct HeldEvent {
    watch_id: i64,
    revision: i64,
    arrived: Instant,
}

async fn hold(
    connection: Rc<Connection>,
    token: Option<HeaderValue>,
    HeldEvent { watch_id, revision, arrived }: HeldEvent,
    mut claim: Claim,
) -> Release {
    let (active, mut compact_revision) = (claim.active.clone(), None);
    if active.kind() == StallWatch {
        claim.fire();
        active.until_off().await;
    } else if let LagWatch { millis } = active.kind() {
        claim.fire();
        // The time that the message has waited behind others counts, so that delays do not add up.
        let _ = timeout_at(arrived + Duration::from_millis(millis), active.until_off()).await;
    } else {
        active.note.replace(Some(format!("a compaction needs a write after revision {revision}")));
        tokio::select! {
            () = active.until_off() => {}
            compacted = compact_beyond(&connection, token, revision) => match compacted {
                Ok(at) => compact_revision = Some(at),
                Err(status) => {
                    let why = status.message();
                    let cluster = &connection.client.shared.directory;
                    let has_operator = operator::password(cluster).is_some();
                    let advice = match (is_denial(why), has_operator) {
                        (false, _) => "",
                        (true, false) => "; inject the fault with --user root",
                        (true, true) => "; the test has taken the role root from kvctl's user",
                    };
                    active.give_up(format!("cannot compact: {why}{advice}"));
                }
            },
        }
        compact_revision.inspect(|_| claim.fire());
    }
    Release { watch_id, fault: active.fault.id, compact_revision }
}

/// Waits until the store is beyond `missed`, compacts it, and returns the revision.
async fn compact_beyond(
    connection: &Connection,
    token: Option<HeaderValue>,
    missed: i64,
) -> Result<i64, Status> {
    let shared = &connection.client.shared;
    let lent = shared.config.borrow().token.as_ref().and_then(|it| it.parse().ok());
    let tokens = Vec::from_iter(lent.into_iter().chain(token));
    let is_of_search = operator::password(&shared.directory).is_some();
    let began = Instant::now();
    let attempt = async || {
        let target = &connection.upstream.target;
        let mut node = OwnCalls::connect(&shared.directory, target, tokens.clone()).await?;
        let revision = loop {
            let status: pb::StatusResponse =
                node.call("/etcdserverpb.Maintenance/Status", ()).await?;
            match status.header.filter(|it| it.revision > missed) {
                Some(header) => break header.revision,
                None if is_of_search && began.elapsed() >= WRITE_TIMEOUT => {
                    advance_revision(&mut node).await?
                }
                None => sleep(POLL_INTERVAL).await,
            }
        };
        let request = pb::CompactionRequest { revision, physical: false };
        match node.call::<()>("/etcdserverpb.KV/Compact", request).await {
            // This code means that another compaction has come first.
            Err(status) if status.code() != Code::OutOfRange => Err(status),
            _ => Ok(revision),
        }
    };
    loop {
        match attempt().await {
            Ok(revision) => return Ok(revision),
            Err(status) if status.code() != Code::Unavailable => return Err(status),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

async fn advance_revision(node: &mut OwnCalls) -> Result<(), Status> {
    let put = pb::PutRequest { key: BACKGROUND_KEY.into(), ..Default::default() };
    node.call::<()>("/etcdserverpb.KV/Put", put).await?;
    let delete = pb::DeleteRangeRequest { key: BACKGROUND_KEY.into(), ..Default::default() };
    node.call("/etcdserverpb.KV/DeleteRange", delete).await
}

/// Records each watch of a stream that has broken as a failed call.
impl Drop for WatchStream {
    fn drop(&mut self) {
        if !self.is_broken && !self.connection.control.was_reset.get() {
            return;
        }
        for watch in self.watches.values().filter(|watch| !watch.is_compacted) {
            let Some(mut record) = self.connection.new_record(&Method::WatchCancel) else { return };
            record.keys = vec![watch.key.clone()];
            record.range_end = watch.range_end.clone();
            record.error = Some("the stream broke".to_owned());
            self.connection.client.shared.recorder.write(record);
        }
    }
}

/// Records a watch that the node has refused, if its token has ended.
fn record_refusal(connection: &Connection, presented: &Presented, watch: &Watch, error: &str) {
    let Some(mut record) = presented.refusal(connection, &Method::Watch, error) else { return };
    record.keys.extend((!watch.key.is_empty()).then(|| watch.key.clone()));
    record.range_end = watch.range_end.clone();
    connection.client.shared.recorder.write(record);
}

fn record(
    connection: &Connection,
    watch: &Watch,
    response: &pb::WatchResponse,
    fault: Option<FaultId>,
) {
    let current = response.header.map_or(0, |it| it.revision);
    let (method, revision) = match response.events.last().and_then(|it| it.kv.as_ref()) {
        Some(last) => (Method::WatchEvents, last.mod_revision),
        None if response.created && watch.start_revision > 0 => {
            (Method::Watch, watch.start_revision - 1)
        }
        None if response.created => (Method::Watch, current),
        None if response.canceled && !watch.is_compacted => (Method::WatchCancel, 0),
        None => return,
    };
    let Some(mut record) = connection.new_record(&method) else { return };
    (record.keys, record.range_end) = (vec![watch.key.clone()], watch.range_end.clone());
    record.has_start_revision = watch.start_revision > 0;
    let cut = connection.response_cut();
    let fault = fault.or(watch.delayed_by.filter(|_| response.created));
    (record.revision, record.fault, record.is_lost) = (revision, cut.or(fault), cut.is_some());
    record.error = match response.compact_revision {
        0 => Some(response.cancel_reason.clone()).filter(|reason| !reason.is_empty()),
        revision => Some(format!("compacted at revision {revision}")),
    };
    connection.client.shared.recorder.write(record);
}
