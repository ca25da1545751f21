//! Responses of the [no-op server](crate::noop_server), which are encoded only once.

use std::cell::OnceCell;
use std::convert::Infallible;
use std::rc::Rc;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::stream::{self, LocalBoxStream, StreamExt};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use kvraft_client::load_generator;
use kvraft_grpc::proxy::{PREFIX_BYTES, framed};
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;
use kvraft_schema::pb::{etcdserverpb as pb, mvccpb};
use prost::Message;
use tokio::sync::watch;

const REVISION: i64 = 1 << 20;

/// Number of events in a message to a watch that catches up.
const EVENTS_PER_MESSAGE: usize = 250;

/// Maximum number of messages that a live watch gets at once.
const MESSAGES_PER_CHUNK: usize = 16;

type Body = StreamBody<LocalBoxStream<'static, Result<Frame<Bytes>, Infallible>>>;

pub struct PreparedStore {
    keys: usize,
    item: mvccpb::KeyValue,
    empty: Bytes,
    get: Bytes,
    list: OnceCell<Bytes>,
    history: OnceCell<Bytes>,
    live_events: Bytes,
    /// Number of puts so far.
    puts: watch::Sender<usize>,
}

fn encode(message: &impl Message) -> Bytes {
    framed(&message.encode_to_vec()).expect("a response has less than 4 GiB")
}

fn header() -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { cluster_id: 1 << 50, member_id: 1, revision: REVISION, raft_term: 1 })
}

fn range(item: &mvccpb::KeyValue, count: usize) -> Bytes {
    let kvs = vec![item.clone(); count];
    encode(&pb::RangeResponse { header: header(), kvs, more: false, count: count as i64 })
}

fn events(item: &mvccpb::KeyValue, count: usize) -> Bytes {
    let events = vec![mvccpb::Event { kv: Some(item.clone()), ..Default::default() }; count];
    encode(&pb::WatchResponse { header: header(), events, ..Default::default() })
}

/// Decodes a request that is small enough for one frame.
async fn decode<M: Message + Default>(body: &mut Incoming) -> Result<M> {
    let frame = body.frame().await.context("a call has no request")??;
    let message = frame.data_ref().and_then(|data| data.get(PREFIX_BYTES..));
    Ok(M::decode(message.context("a request is incomplete")?)?)
}

impl PreparedStore {
    pub fn new(keys: u64, value_bytes: usize) -> PreparedStore {
        let item = mvccpb::KeyValue {
            key: load_generator::key(0),
            create_revision: REVISION,
            mod_revision: REVISION,
            version: 1,
            value: load_generator::value(value_bytes),
            lease: 0,
        };
        PreparedStore {
            keys: keys as usize,
            empty: range(&item, 0),
            get: range(&item, 1),
            list: OnceCell::new(),
            history: OnceCell::new(),
            live_events: events(&item, 1).repeat(MESSAGES_PER_CHUNK).into(),
            puts: watch::Sender::new(0),
            item,
        }
    }

    pub async fn answer(self: Rc<Self>, request: Request<Incoming>) -> Result<Response<Body>> {
        let (head, mut body) = request.into_parts();
        let message = match head.uri.path() {
            "/etcdserverpb.Watch/Watch" => return respond(self.watch(decode(&mut body).await?)),
            "/etcdserverpb.KV/Range" => self.range(&decode(&mut body).await?),
            "/etcdserverpb.KV/Put" => {
                self.puts.send_modify(|puts| *puts += 1);
                &self.empty
            }
            _ => &self.empty,
        };
        while body.frame().await.transpose()?.is_some() {}
        respond(stream::iter([message.clone()]).boxed_local())
    }

    fn range(&self, request: &pb::RangeRequest) -> &Bytes {
        match request.range_end.is_empty() {
            true => &self.get,
            false => self.list.get_or_init(|| range(&self.item, self.keys)),
        }
    }

    fn watch(&self, request: pb::WatchRequest) -> LocalBoxStream<'static, Bytes> {
        let created = pb::WatchResponse { header: header(), created: true, ..Default::default() };
        let mut first = vec![encode(&created)];
        if let Some(RequestUnion::CreateRequest(create)) = request.request_union
            && create.start_revision > 0
        {
            let history = self.history.get_or_init(|| events(&self.item, EVENTS_PER_MESSAGE));
            let starts = (create.start_revision..=REVISION).step_by(EVENTS_PER_MESSAGE);
            first.extend(starts.map(|_| history.clone()));
        }
        let state = (self.live_events.clone(), self.puts.subscribe(), *self.puts.borrow());
        let live = stream::unfold(state, async |(messages, mut puts, sent)| {
            let unsent = *puts.wait_for(|puts| *puts > sent).await.ok()? - sent;
            let count = unsent.min(MESSAGES_PER_CHUNK);
            let chunk = messages.slice(..messages.len() / MESSAGES_PER_CHUNK * count);
            Some((chunk, (messages, puts, sent + count)))
        });
        stream::iter(first).chain(live).boxed_local()
    }
}

fn respond(chunks: LocalBoxStream<'static, Bytes>) -> Result<Response<Body>> {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    let frames = chunks.map(Frame::data).chain(stream::iter([Frame::trailers(trailers)]));
    let body = StreamBody::new(frames.map(Ok).boxed_local());
    Ok(Response::builder().header("content-type", "application/grpc").body(body)?)
}
