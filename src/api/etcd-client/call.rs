//! One call, from its first attempt to its end.
//!
//! # The rule
//! A call has one deadline for all its attempts. Reads are repeated, on other endpoints, until
//! then. A write is repeated only if the previous attempt was certainly not applied: etcd's API has
//! no sessions, so a write that is sent twice may be applied twice. A caller that must know the
//! outcome can read the keys, or write in a transaction that detects a repetition.

use std::error::Error as _;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use http::uri::PathAndQuery;
use prost::Message;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use super::Client;
use super::error::{self, AttemptFailure, Error, INVALID_TOKEN, Kind, needs_login};
use super::pool::EndpointChannel;
use super::tap::TappedCall;
use kvraft_kv::protocol::etcd::CLUSTER_METADATA;

/// Number of refused tokens that a call replaces at once: the server's own, and the newest one.
pub(super) const TOKEN_RENEWALS: usize = 2;

/// Pause before a retry, at first and at most. The maximum is about the time in which a new leader
/// may be elected.
const BACKOFF: std::ops::Range<Duration> = Duration::from_millis(10)..Duration::from_millis(100);

/// Time limit for opening a stream.
const STREAM_OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Method of a service, and the rules for repeating it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Method {
    pub(super) path: &'static str,
    pub(super) kind: CallKind,
    /// True if a server without a leader must refuse the call at once. The outcome is then certain,
    /// and there is time for another attempt.
    pub(super) needs_leader: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallKind {
    /// Can safely be repeated.
    Read,
    Write,
    /// Write that may have to wait for other clients, without a time limit.
    Wait,
}

impl Method {
    /// Creates a method that changes nothing, or nothing more when it is repeated.
    pub(super) const fn read(path: &'static str) -> Method {
        Method { path, kind: CallKind::Read, needs_leader: false }
    }

    pub(super) const fn write(path: &'static str) -> Method {
        Method { path, kind: CallKind::Write, needs_leader: true }
    }

    pub(super) const fn wait(path: &'static str) -> Method {
        Method { path, kind: CallKind::Wait, needs_leader: true }
    }

    pub(super) const fn with_leader(self, needs_leader: bool) -> Method {
        Method { needs_leader, ..self }
    }
}

impl Client {
    /// Sends one message and returns the answer.
    pub(super) async fn call<Q, A>(&self, method: Method, message: Q) -> Result<A, Error>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let mut retries = RetryState::new(self.options.timeout);
        let mut limit = self.options.attempt_timeout;
        let mut refused_tokens = 0;
        loop {
            // An election takes a while, and a write gets only one attempt at a silent member.
            let mut patience = retries.remaining() / 2;
            if !method.needs_leader {
                patience = patience.min(self.options.attempt_timeout);
            }
            let target = self.endpoint_within(patience).await;
            let token = match self.token(&target, retries.remaining()).await {
                Ok(token) => token,
                Err(status) => {
                    self.prepare_retry(&mut retries, &target, &status).await?;
                    continue;
                }
            };
            let tapped = TappedCall::begin(self, &target, method.path, &message);
            let sent = unary(
                &target,
                method,
                request(method, message.clone(), &token),
                retries.remaining(),
            );
            let tried = match method.kind {
                CallKind::Wait => Ok(sent.await),
                CallKind::Write => timeout(retries.remaining(), sent).await,
                CallKind::Read => timeout(limit.min(retries.remaining()), sent).await,
            };
            let status = match tried {
                Ok(Ok(answer)) => {
                    tapped.response(&answer);
                    // Any other answer says nothing about a quorum.
                    if method.needs_leader || self.absent.is_none() {
                        target.record_answer();
                    }
                    return Ok(answer);
                }
                Ok(Err(status)) => status,
                Err(_) => {
                    // The answer may take longer than this limit, so the next attempt gets more
                    // time. A refusal is no reason for that.
                    limit = limit.saturating_mul(2);
                    no_answer()
                }
            };
            tapped.failure(&status);
            if let Some(login) = self.login.as_ref().filter(|_| needs_login(status.message())) {
                // Members of 3.4 and 3.5 refuse each other's tokens. A call uses the newest token
                // until its member has issued one, so it can be refused several times in a row.
                let is_foreign = status.message().ends_with(INVALID_TOKEN);
                refused_tokens += 1;
                if refused_tokens <= TOKEN_RENEWALS || (is_foreign && retries.back_off().await) {
                    login.forget_token_for_server(&target.name, &token).await;
                    continue;
                }
            }
            let is_in_doubt = match error::classify(&status) {
                // The server has already created a key for a call that waits, and may still be
                // cleaning it up. If the call were repeated elsewhere, that could delete the key
                // which the client was just told it holds.
                AttemptFailure::NotApplied => failed_while_waiting(method, &status),
                AttemptFailure::InDoubt => method.kind != CallKind::Read,
                AttemptFailure::Refused => false,
            };
            if is_in_doubt {
                self.pool.failed(&target.name);
                return Err(retries.error(Kind::Unknown, &target.name, &status));
            }
            self.prepare_retry(&mut retries, &target, &status).await?;
        }
    }

    /// Moves on from an attempt that may be repeated, and pauses. Fails if the attempt was refused,
    /// or if there is no time for another.
    pub(super) async fn prepare_retry(
        &self,
        retries: &mut RetryState,
        target: &EndpointChannel,
        status: &Status,
    ) -> Result<(), Error> {
        if error::classify(status) == AttemptFailure::Refused {
            return Err(retries.error(Kind::Refused, &target.name, status));
        }
        self.pool.failed(&target.name);
        match retries.back_off().await {
            true => Ok(()),
            false => Err(retries.error(Kind::Unavailable, &target.name, status)),
        }
    }

    /// Opens a stream of messages in both directions. Makes only one attempt. The caller's first
    /// message must be ready, because etcd sends nothing at all before its first answer. If that
    /// answer may have to wait, there is no time limit here.
    pub(super) async fn stream<Q, A>(
        &self,
        target: &EndpointChannel,
        method: Method,
        messages: impl Stream<Item = Q> + Send + 'static,
    ) -> Result<Streaming<A>, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let token = self.tested_token(target).await?;
        let opened = async {
            let (mut grpc, path) = ready(target, method).await?;
            let mut request = request(method, messages, &token);
            name_cluster(target, &mut request);
            grpc.streaming(request, path, ProstCodec::<Q, A>::default()).await
        };
        let opened = match method.kind {
            CallKind::Wait => Ok(opened.await),
            CallKind::Read | CallKind::Write => timeout(STREAM_OPEN_TIMEOUT, opened).await,
        };
        opened.map_err(|_| no_answer())?.map(tonic::Response::into_inner)
    }
}

/// Makes one attempt to send a message and get the answer.
pub(super) async fn unary<Q, A>(
    target: &EndpointChannel,
    method: Method,
    mut request: Request<Q>,
    left: Duration,
) -> Result<A, Status>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let (mut grpc, path) = ready(target, method).await?;
    if method.kind != CallKind::Wait {
        request.set_timeout(left);
    }
    name_cluster(target, &mut request);
    let answer = grpc.unary(request, path, ProstCodec::<Q, A>::default()).await?;
    Ok(answer.into_inner())
}

pub(super) fn no_answer() -> Status {
    Status::deadline_exceeded("the server did not answer in time")
}

fn name_cluster<M>(target: &EndpointChannel, request: &mut Request<M>) {
    if let Some(cluster) = target.expected_cluster.get() {
        request.metadata_mut().insert(CLUSTER_METADATA, cluster.0.into());
    }
}

/// Returns the connection once it accepts another call.
async fn ready(
    target: &EndpointChannel,
    method: Method,
) -> Result<(Grpc<Channel>, PathAndQuery), Status> {
    // A range may be as large as the whole store. The caller must have the memory for what it
    // requests.
    let mut grpc = Grpc::new(target.channel.clone()).max_decoding_message_size(usize::MAX);
    grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
    Ok((grpc, PathAndQuery::from_static(method.path)))
}

/// Creates a request with a token, which may be empty.
pub(super) fn request<M>(method: Method, message: M, token: &Bytes) -> Request<M> {
    let mut request = Request::new(message);
    if let (false, Ok(token)) = (token.is_empty(), MetadataValue::try_from(token.clone())) {
        request.metadata_mut().insert("token", token);
    }
    if method.needs_leader {
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    }
    request
}

/// Attempts of an operation with a deadline.
#[derive(Debug)]
pub(super) struct RetryState {
    started_at: Instant,
    deadline: Instant,
    backoff: Duration,
}

impl RetryState {
    pub(super) fn new(timeout: Duration) -> RetryState {
        let began = Instant::now();
        RetryState { started_at: began, deadline: began + timeout, backoff: BACKOFF.start }
    }

    fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    pub(super) fn is_expired(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// Waits before the next attempt, longer each time. Returns false if there is no time for
    /// another one. An attempt just before the deadline would only time out, which would hide the
    /// reason for the earlier failures and leave a write in doubt.
    async fn back_off(&mut self) -> bool {
        let next = Instant::now() + self.backoff;
        let has_time = next + self.backoff < self.deadline;
        self.backoff = (self.backoff * 2).min(BACKOFF.end);
        sleep_until(if has_time { next } else { self.deadline }).await;
        has_time
    }

    pub(super) fn error(&self, kind: Kind, endpoint: &str, status: &Status) -> Error {
        let code = match error::is_client_timeout(status) {
            true => Code::DeadlineExceeded,
            false => status.code(),
        };
        let (endpoint, text) = (endpoint.to_owned(), error::describe(status));
        let found_no_server = error::found_no_server(status);
        Error { kind, endpoint, code, text, waited: self.started_at.elapsed(), found_no_server }
    }
}

/// True if a call that waits failed after it had begun. All such errors have the code UNKNOWN.
fn failed_while_waiting(method: Method, status: &Status) -> bool {
    method.kind == CallKind::Wait && status.code() == Code::Unknown && status.source().is_none()
}
