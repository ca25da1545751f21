//! Calls on their way to a service: one message for one message, or streams.
//!
//! # The rule
//! A call counts against the server's [limits](crate::admission) until the client has taken its
//! answer, or the last message of its stream.
//!
//! A service sends the answers of a stream to a [`Replies`], which buffers a few and then makes the
//! service wait. A client that does not read thus blocks only its own stream. When the client goes
//! away, the service stops at once. While the budget is tight, a stream sends its next message only
//! when the last one has left.

use std::cell::Cell;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Buf;
use futures::{FutureExt, Stream};
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderMap, HeaderName};
use tokio::sync::{mpsc, oneshot};
use tokio::time::error::Elapsed;
use tonic::{Code, Status};

use super::admission::CallPermit;
use super::backend::Backend;
use super::call_metrics::CallTracker;
use super::request_body::{PREFIX_BYTES, RequestBody};
use super::response::{self, Framed, GrpcResponse, Reply};
use super::status;
use crate::access::Meter;
use kvraft_kv::protocol::etcd::CLUSTER_METADATA;
use kvraft_net::memory_budget::{MemoryBudget, SMALL_BYTES};
use kvraft_replica::transport::write_allowance;
use kvraft_types::limits::ledger::Class;

// A name that is given as text would be validated in every call.
pub static API_VERSION: HeaderName = HeaderName::from_static("client-api-version");
static CLUSTER: HeaderName = HeaderName::from_static(CLUSTER_METADATA);
static GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
static HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
static TOKEN: HeaderName = HeaderName::from_static("token");

/// Timeout for calls that set none. Same as etcd's limit. The node extends it for large writes.
pub const TIMEOUT: Duration = Duration::from_secs(7);

/// Number of messages of a stream that wait for the client.
pub const REPLY_QUEUE_CAPACITY: usize = 4;

/// Interval at which a stream that requires a leader checks for one.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time without a leader after which such a stream ends.
const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Call with the resources that it holds.
pub struct Call {
    pub head: CallHead,
    pub body: RequestBody,
    pub backend: Rc<dyn Backend>,
    pub tracker: CallTracker,
    /// Time limit from the first byte to the answer. Also ends calls whose message remains
    /// incomplete.
    pub limit: Duration,
    pub permit: Arc<CallPermit>,
    /// Usage of the caller, if it has limits.
    pub meter: Option<Arc<Meter>>,
}

/// Sender of a stream's answers.
pub type Replies<A> = mpsc::Sender<Result<A, Status>>;

/// Error: the client has gone away and needs no answer.
pub struct ClientGone;

/// Sends one answer of a stream as soon as there is room for it.
pub async fn reply<A>(replies: &Replies<A>, answer: A) -> Result<(), ClientGone> {
    replies.send(Ok(answer)).await.map_err(|_| ClientGone)
}

/// Path and metadata of a call.
pub struct CallHead(pub Parts);

impl CallHead {
    /// True if the caller prefers an error to waiting for a leader.
    pub fn wants_leader(&self) -> bool {
        self.0.headers.get(&HAS_LEADER).is_some_and(|it| it == "true")
    }

    /// True if the caller names a cluster, and this node is not part of it.
    pub fn is_for_another_cluster(&self, backend: &dyn Backend) -> bool {
        let named = self.0.headers.get(&CLUSTER);
        let id = named.map(|id| id.to_str().ok().and_then(|id| id.parse().ok()));
        id.is_some_and(|id| id != Some(backend.identity().cluster.0))
    }

    /// True if the caller uses Go's client 3.6 or later.
    fn is_since_3_6(&self) -> bool {
        let version = self.0.headers.get(&API_VERSION).and_then(|it| it.to_str().ok());
        let minor = version.and_then(|it| it.strip_prefix("3.")?.parse::<u32>().ok());
        minor.is_some_and(|minor| minor >= 6)
    }

    /// Returns the caller's token, which is empty if there is none.
    pub fn token(&self) -> &[u8] {
        let headers = &self.0.headers;
        let token = headers.get(&TOKEN).or_else(|| headers.get(AUTHORIZATION));
        let token = token.map_or(&[][..], |token| token.as_bytes());
        token.strip_prefix(b"Bearer ").unwrap_or(token)
    }
}

impl Call {
    /// Answers the call with an error, without reading it.
    pub fn refuse(self, status: Status) -> GrpcResponse {
        let status = for_client(status, &self.permit, self.head.is_since_3_6());
        self.tracker.finish(status.code());
        status.into_http()
    }

    /// Answers one message with one message, within the call's time limit. A large message
    /// extends that limit, because it may have to cross slow links.
    pub async fn unary<M, A>(
        self,
        answer: impl AsyncFnOnce(M, Duration) -> Result<A, Status> + 'static,
    ) -> GrpcResponse
    where
        M: prost::Message + Default + 'static,
        A: Reply + 'static,
    {
        let (limit, size) = (self.limit, Cell::new(0));
        let mut work = pin!(self.answer_one(answer, &size));
        let answered = match within(limit, work.as_mut()).await {
            Err(_) => within(write_allowance(size.get()), work).await,
            answered => answered,
        };
        answered.unwrap_or_else(|_| status::timed_out().into_http())
    }

    /// Answers one message with one message. The time limit applies only to the request; the answer
    /// may take any time.
    pub async fn unary_without_deadline<M, A>(
        self,
        answer: impl AsyncFnOnce(M, Duration) -> Result<A, Status> + 'static,
    ) -> GrpcResponse
    where
        M: prost::Message + Default + 'static,
        A: Reply + 'static,
    {
        self.answer_one(answer, &Cell::new(0)).await
    }

    /// Same as [`Call::unary`] for a read, which is repeated if its answer must wait for room.
    pub async fn read<M, A>(
        self,
        answer: impl AsyncFn(M, Duration) -> Result<A, Status> + 'static,
    ) -> GrpcResponse
    where
        M: prost::Message + Clone + Default + 'static,
        A: Reply + 'static,
    {
        let permit = Arc::clone(&self.permit);
        self.unary(async move |message: M, timeout| {
            let size = |answer: &A| PREFIX_BYTES + answer.copied_bytes();
            let read = async || answer(message.clone(), timeout).await;
            permit.read_with_room(size, read).await
        })
        .await
    }

    /// Stores the size of the request in `size` once it has arrived.
    async fn answer_one<M, A>(
        mut self,
        answer: impl AsyncFnOnce(M, Duration) -> Result<A, Status> + 'static,
        size: &Cell<usize>,
    ) -> GrpcResponse
    where
        M: prost::Message + Default + 'static,
        A: Reply + 'static,
    {
        let timeout = self.permit.timeout;
        let received = within(self.limit, pin!(self.body.only_message())).await;
        let answered = async {
            let message: M = received.unwrap_or_else(|_| Err(status::timed_out()))?;
            size.set(message.encoded_len());
            self.meter.iter().for_each(|meter| meter.count_bytes(size.get()));
            let answer = answer(message, timeout).await?;
            self.permit.pace(answer.copied_bytes()).await;
            let answer = answer.into_response(&self.permit)?;
            self.permit.keep_only(answer.remaining());
            self.permit.mark_unary();
            self.meter.iter().for_each(|meter| meter.count_bytes(answer.remaining()));
            Ok(response::unary(answer))
        };
        let answered = answered
            .await
            .map_err(|error| for_client(error, &self.permit, self.head.is_since_3_6()));
        self.tracker.finish(answered.as_ref().map_or_else(Status::code, |_| Code::Ok));
        answered.unwrap_or_else(Status::into_http)
    }

    /// Exchanges messages in both directions until `serve` returns or the client goes away.
    pub async fn stream<A: Reply + Send + 'static>(
        self,
        serve: impl AsyncFnOnce(RequestBody, Replies<A>) -> Result<(), Status> + 'static,
    ) -> GrpcResponse {
        let wants_leader = self.head.wants_leader();
        let is_since_3_6 = self.head.is_since_3_6();
        let Call { body: incoming, backend, tracker, permit, .. } = self;
        let budget = Arc::clone(permit.budget());
        let (replies, outgoing) = mpsc::channel(REPLY_QUEUE_CAPACITY);
        tokio::task::spawn_local(async move {
            // A stream ends with OK when its senders are gone, so after a panic the client would
            // take a partial list for the whole. Tokio panics if a memory limit denies it a thread.
            let serving = AssertUnwindSafe(serve(incoming, replies.clone())).catch_unwind();
            let served = tokio::select! {
                served = serving => served.unwrap_or_else(|_| Err(status::panicked())),
                () = leaderless(&*backend), if wants_leader => Err(status::no_leader()),
                () = permit.until_dismissed() => Err(status::stopped()),
                () = replies.closed() => Err(Status::cancelled("the client has gone away")),
            };
            let served = served.map_err(|error| for_client(error, &permit, is_since_3_6));
            tracker.finish(served.as_ref().map_or_else(Status::code, |()| Code::Ok));
            if let Err(status) = served {
                let _ = replies.send(Err(status)).await;
            }
            drop(permit);
        });
        response::streaming(within_budget(outgoing, budget))
    }

    /// Answers one message with a stream.
    pub async fn server_stream<M, A>(
        self,
        serve: impl AsyncFnOnce(M, Replies<A>) -> Result<(), Status> + 'static,
    ) -> GrpcResponse
    where
        M: prost::Message + Default + 'static,
        A: Reply + Send + 'static,
    {
        let limit = self.limit;
        self.stream(async move |mut incoming: RequestBody, replies| {
            let message = tokio::time::timeout(limit, incoming.message()).await;
            let message = message.map_err(|_| status::timed_out())??;
            let message = message.ok_or_else(|| Status::internal("Missing request message."))?;
            serve(message, replies).await
        })
        .await
    }
}

/// Encodes the messages of a stream, each when there is room for it.
fn within_budget<A: Reply + Send>(
    messages: mpsc::Receiver<Result<A, Status>>,
    budget: Arc<MemoryBudget>,
) -> impl Stream<Item = Result<Framed, Status>> {
    let start = (messages, budget, None::<oneshot::Receiver<()>>);
    futures::stream::try_unfold(start, async |(mut messages, budget, last_sent)| {
        if let Some(last_sent) = last_sent {
            let _ = last_sent.await;
        }
        let Some(message) = messages.recv().await.transpose()? else { return Ok(None) };
        let mut memory = None;
        if let bytes @ SMALL_BYTES.. = message.copied_bytes() {
            let room = budget.nothing(Class::Large).exchange(bytes, TIMEOUT).await;
            memory = Some(room.ok_or_else(status::retry_later)?);
        }
        let mut framed = message.framed()?;
        // A budget without room is tight, so the call's own memory covers its only message.
        framed.memory = memory.or_else(|| budget.try_reserve(Class::Output, framed.own_bytes()));
        let (unsent, sent) = budget.is_tight().then(oneshot::channel).unzip();
        framed.unsent = unsent;
        Ok(Some((framed, (messages, budget, sent))))
    })
}

/// Limits the time of `work`. Most work completes at once and needs no timer.
async fn within<W: Future>(limit: Duration, mut work: Pin<&mut W>) -> Result<W::Output, Elapsed> {
    match futures::poll!(&mut work) {
        Poll::Ready(output) => Ok(output),
        Poll::Pending => tokio::time::timeout(limit, work).await,
    }
}

/// Completes when there has been no leader for too long.
async fn leaderless(backend: &dyn Backend) {
    let mut since = None;
    loop {
        tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        match backend.leader() {
            Some(_) => since = None,
            None => {
                let since = *since.get_or_insert_with(tokio::time::Instant::now);
                if since.elapsed() >= NO_LEADER_TIMEOUT {
                    return;
                }
            }
        }
    }
}

/// Returns the time that the caller waits: its `grpc-timeout`, limited to etcd's timeout.
pub fn caller_timeout(headers: &HeaderMap) -> Duration {
    timeout(headers).map_or(TIMEOUT, |time| time.min(TIMEOUT))
}

/// Gives an error the form that its client acts on.
fn for_client(error: Status, permit: &CallPermit, is_since_3_6: bool) -> Status {
    status::for_client(permit.method.with_own_refusal(error), is_since_3_6)
}

/// Parses `grpc-timeout`, the caller's timeout: a number and a unit.
fn timeout(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(&GRPC_TIMEOUT)?.to_str().ok()?;
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u64 = number.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number.saturating_mul(3600))),
        "M" => Some(Duration::from_secs(number.saturating_mul(60))),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use http::HeaderValue;
    use tokio::task::LocalSet;

    use super::*;
    use crate::stub_backend;
    use kvraft_schema::pb::etcdserverpb::{LeaseTimeToLiveResponse, RangeResponse};

    /// Returns a call with one empty message.
    fn new_call(permit: Arc<CallPermit>) -> Call {
        let body = http_body_util::Full::new(bytes::Bytes::from_static(&[0; PREFIX_BYTES]));
        let (head, body) = http::Request::new(tonic::body::Body::new(body)).into_parts();
        Call {
            body: RequestBody::new(&head.headers, body, Arc::clone(&permit)).unwrap(),
            head: CallHead(head),
            backend: stub_backend::node(None),
            tracker: CallTracker::untracked(),
            limit: TIMEOUT,
            permit,
            meter: None,
        }
    }

    #[tokio::test]
    async fn a_large_answer_is_encoded_only_in_its_turn() {
        let answer_after_other_work = async |keys: usize| {
            let permit = crate::admission::test_permit();
            permit.pace(kvraft_net::pacer::ROUND_BYTES).await;
            let list =
                LeaseTimeToLiveResponse { keys: vec!["key".into(); keys], ..Default::default() };
            let answering = new_call(permit).unary(async move |(): (), _| Ok(list));
            futures::poll!(pin!(answering)).is_ready()
        };
        assert!(LocalSet::new().run_until(answer_after_other_work(10)).await);
        assert!(!LocalSet::new().run_until(answer_after_other_work(100_000)).await);
    }

    #[tokio::test]
    async fn a_stream_whose_service_panics_ends_with_an_error() {
        let call = new_call(crate::admission::test_permit());
        let serve = async |_, replies: Replies<RangeResponse>| {
            let _ = reply(&replies, RangeResponse::default()).await;
            panic!("there is no thread for the rest");
        };
        let read = async {
            let messages = call.stream(serve).await.into_body().into_messages();
            messages.map(|it| it.map(drop).map_err(|it| it.code())).collect::<Vec<_>>().await
        };
        assert_eq!(LocalSet::new().run_until(read).await, [Ok(()), Err(Code::Internal)]);
    }

    #[test]
    fn the_grpc_timeout_header_is_parsed() {
        for (text, time) in [
            ("500m", Some(Duration::from_millis(500))),
            ("3S", Some(Duration::from_secs(3))),
            ("250000u", Some(Duration::from_millis(250))),
            ("1H", Some(Duration::from_secs(3600))),
            ("99999999999999999999S", None),
            ("S", None),
            ("", None),
            ("5", None),
            ("5ü", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-timeout", HeaderValue::from_bytes(text.as_bytes()).unwrap());
            assert_eq!(timeout(&headers), time, "{text}");
        }
    }
}
