//! Connects a stream of watches to its client's socket, and to the node's timers.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Buf;
use futures::future::{Fuse, FusedFuture, FutureExt};
use futures::stream::{
    LocalBoxStream, SelectAll, Stream, StreamExt, repeat, select_all, try_unfold,
};
use tokio::sync::mpsc::Permit;
use tonic::{Code, Status};

use super::hub::Hub;
use super::range::KeyRange;
use super::stream::WatchStream;
use crate::access::Access;
use crate::backend::Backend;
use crate::call::{Call, ClientGone, Replies, TIMEOUT};
use crate::response::{Framed, GrpcResponse};
use kvraft_kv::auth::Requirement;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;

/// Time for which a stream still sends events after it had no room for a watch. Its client opens it
/// again at once, with a new login, and would get hardly any events of its other watches.
const CLOSING_TIME: Duration = Duration::from_secs(1);

/// Watch service of one call.
pub struct WatchService {
    pub backend: Rc<dyn Backend>,
    pub access: Access,
}

impl WatchService {
    pub(crate) async fn route(self, method: &str, call: Call) -> Option<GrpcResponse> {
        Some(match method {
            "Watch" => {
                call.stream(async move |incoming, replies| {
                    let requests = try_unfold(incoming, async |mut body| {
                        Ok(body.message().await?.map(|request| (request, body)))
                    });
                    self.serve(requests, replies, rand::random_range(1.0..1.1)).await
                })
                .await
            }
            _ => return None,
        })
    }

    /// Serves a stream until the client leaves. `stretch` lengthens the interval of its progress
    /// notifications.
    pub(crate) async fn serve(
        self,
        requests: impl Stream<Item = Result<pb::WatchRequest, Status>> + 'static,
        replies: Replies<Framed>,
        stretch: f64,
    ) -> Result<(), Status> {
        let WatchService { backend, access } = self;
        let runtime = &backend.hub().budget.runtime;
        let mut inputs = inputs(requests, backend.hub(), stretch);
        let mut stream = WatchStream::new(Rc::clone(&backend), access.clone());
        let began_without_login = !access.connection.is_enabled();
        let mut closing = pin!(Fuse::terminated());
        loop {
            let has_room = stream.has_room() && closing.is_terminated();
            tokio::select! {
                // The room for answers limits the inputs, so they cannot starve the events.
                biased;
                refusal = &mut closing => return Err(refusal),
                Some(input) = inputs.next(), if has_room => match input {
                    Input::Request(request) => {
                        let request = request.map_err(with_etcd_message)?;
                        backend.refresh();
                        prepare(&access, &request).await;
                        if let Err(refusal) = stream.handle_request(request) {
                            closing.set(runtime.sleep(CLOSING_TIME).map(|()| refusal).fuse());
                        }
                    }
                    Input::Tick => stream.tick(),
                    // The next message begins with the check.
                    Input::RightsChanged => {}
                },
                room = ready(&mut stream, &access, &replies) => {
                    let Ok(room) = room else { return Ok(()) };
                    // A client with a password has no token yet. After this error it connects
                    // again, logs in, and resumes its watches.
                    if began_without_login && access.is_denied(Requirement::Login) {
                        return Err(Status::unavailable("authentication was enabled: log in"));
                    }
                    let messages = stream.next_messages()?;
                    if messages.has_remaining() {
                        access.count_bytes(|| messages.remaining());
                        room.send(Ok(messages));
                    } else {
                        runtime.yield_now().await;
                    }
                }
            }
        }
    }
}

/// Input of a stream, other than the changes that it watches.
enum Input {
    Request(Result<pb::WatchRequest, Status>),
    /// Progress notifications are due.
    Tick,
    RightsChanged,
}

/// Merges the sources of inputs. Each is then polled only after its own wake-up, and not with every
/// change.
fn inputs(
    requests: impl Stream<Item = Result<pb::WatchRequest, Status>> + 'static,
    hub: &Rc<Hub>,
    stretch: f64,
) -> SelectAll<LocalBoxStream<'static, Input>> {
    let runtime = hub.budget.runtime.clone();
    let period = hub.options().progress.mul_f64(stretch);
    let ticks = repeat(period).then(move |period| runtime.sleep(period));
    let rights = repeat(Rc::clone(hub)).then(async |hub| hub.rights_changed().await);
    select_all([
        requests.map(Input::Request).boxed_local(),
        ticks.map(|()| Input::Tick).boxed_local(),
        rights.map(|()| Input::RightsChanged).boxed_local(),
    ])
}

type SendPermit<'a> = Permit<'a, Result<Framed, Status>>;

/// Gives the error of a cancelled stream etcd's text, in case the client still reads it.
fn with_etcd_message(status: Status) -> Status {
    match status.code() {
        Code::Cancelled => Status::cancelled("etcdserver: watch canceled"),
        _ => status,
    }
}

/// Waits until the caller's limits allow a request. If a new watch would be denied, also waits
/// until this node has caught up, because it may lack the grant.
async fn prepare(access: &Access, request: &pb::WatchRequest) {
    let Some(RequestUnion::CreateRequest(create)) = &request.request_union else { return };
    if let Some(meter) = &access.meter {
        meter.wait_for_admission().await;
    }
    let Some(range) = KeyRange::of(&create.key, &create.range_end) else { return };
    let (start, end) = range.bounds();
    if access.is_denied(Requirement::Read { start, end }) {
        // Without a quorum, the local state decides.
        let _ = access.connection.catch_up(TIMEOUT).await;
    }
}

/// Waits until there is something to send, the client has room, and it may be created.
async fn ready<'a>(
    stream: &mut WatchStream,
    access: &Access,
    replies: &'a Replies<Framed>,
) -> Result<SendPermit<'a>, ClientGone> {
    stream.wait_for_more().await;
    // Messages may be large, so the stream waits until the whole queue is free.
    let places = replies.reserve_many(replies.max_capacity()).await;
    let room = places.ok().and_then(|mut places| places.next()).ok_or(ClientGone)?;
    if let Some(meter) = &access.meter {
        meter.wait_for_bytes().await;
    }
    stream.wait_for_turn().await;
    Ok(room)
}
