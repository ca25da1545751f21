//! Faults of one request and its response.
//!
//! A lost request or response stays unanswered, and fails with 504 at its time limit or when the
//! fault ends. A real server does the same when its store does not answer in time. The write may
//! then have happened, or not, or happen later.

use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt, stream};
use http::header::ACCEPT_ENCODING;
use http::request::Parts as Head;
use http::{Response, StatusCode};
use http_body_util::{Full, StreamBody};
use hyper::body::Frame;
use tokio::sync::oneshot;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::body::Body;

use super::encoding::Encoding;
use super::record::OpenRecord;
use super::request::ApiRequest;
use super::{answers, watch};
use crate::relay::body::frames_of;
use crate::relay::client::{Connection, cost};
use crate::relay::faults::{ActiveFault, Claim};
use crate::relay::upstream::{REQUEST_TIMEOUT, Upstream};
use crate::relay::wire::{Format, Reply};
use kvraft_chaos::FaultId;
use kvraft_chaos::client::{CallSelector, ClientFaultKind, TransientError, Verb};
use kvraft_grpc::proxy::timed_out;

/// Size up to which the relay keeps the body of a write. The server accepts 3 MiB.
const MAX_BODY_BYTES: usize = 4 << 20;

struct Exchange {
    connection: Rc<Connection>,
    request: ApiRequest,
    head: Head,
    /// Empty for a read.
    body: Bytes,
    record: OpenRecord,
}

/// `expired_by` is the fault that has ended the request's token.
pub async fn forward(
    connection: Rc<Connection>,
    head: Head,
    body: Body,
    expired_by: Option<FaultId>,
) -> Result<Response<Body>, Status> {
    let mut request = ApiRequest::parse(&head.method, &head.uri);
    if request.is_tunnel {
        return connection.upstream.send(head, body).await;
    }
    let body = match read_body(body).await? {
        Ok(bytes) => bytes,
        Err(too_large) => return connection.upstream.send(head, too_large).await,
    };
    let shared = connection.client.shared.clone();
    let Ok(_permit) = shared.request_bytes.try_acquire_many(cost(&body)) else {
        return Ok(answers::error(TransientError::TooManyRequests, Encoding::Json));
    };
    if let Some(object) = Encoding::of_body(&head.headers).and_then(|it| it.read_metadata(&body)) {
        request.name_object(&object);
    }

    let mut record = OpenRecord::new(&connection, request.verb.method(), &request);
    record.call.fingerprint = shared.recorder.fingerprint((&head.method, head.uri.path(), &body));
    record.call.error = Some("no answer".to_owned());
    record.call.fault = expired_by;
    let mut exchange = Exchange { connection, request, head, body, record };
    // The server checks the token before anything else can go wrong.
    let response = match expired_by {
        Some(_) => exchange.send().await?,
        None => exchange.with_faults().await?,
    };
    exchange.record.set_status(response.status());
    let Exchange { connection, request, record, .. } = exchange;
    if request.verb == Verb::Watch && response.status() == StatusCode::OK {
        return Ok(watch::forward(connection, request, record, response));
    }
    Ok(response)
}

/// Returns the bytes of a body, or else the body itself if it is too large.
async fn read_body(body: Body) -> Result<Result<Bytes, Body>, Status> {
    let mut frames = Box::pin(frames_of(body));
    let mut bytes = BytesMut::new();
    while let Some(frame) = frames.try_next().await? {
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
        if bytes.len() > MAX_BODY_BYTES {
            let start = stream::iter([Ok(Frame::data(bytes.freeze()))]);
            return Ok(Err(Body::new(StreamBody::new(start.chain(frames)))));
        }
    }
    Ok(Ok(bytes.freeze()))
}

impl Exchange {
    async fn with_faults(&mut self) -> Result<Response<Body>, Status> {
        let Some(mut claim) = self.claim_fault() else { return self.serve().await };
        match claim.active.kind() {
            ClientFaultKind::Error { error } => {
                self.record.fire(&mut claim);
                Ok(answers::error(error, Encoding::accepted(&self.head.headers)))
            }
            ClientFaultKind::LoseRequest { reset } => self.lose(claim, reset).await,
            ClientFaultKind::LoseResponse { reset } => {
                let response = self.serve().await?;
                // A write that has failed is not the commit that the fault waits for.
                if !response.status().is_success() {
                    return Ok(response);
                }
                self.record.call.is_lost = true;
                self.lose(claim, reset).await
            }
            ClientFaultKind::HoldWrite { late_millis } => {
                Ok(self.hold(claim, Duration::from_millis(late_millis)).await)
            }
            _ => self.serve().await,
        }
    }

    fn claim_fault(&self) -> Option<Claim> {
        let selects = |active: &ActiveFault| {
            let spec = &active.fault.spec;
            let selector = match spec.kind {
                // Unlike etcd, the server can give each error to any request.
                ClientFaultKind::Error { .. } if spec.method.is_none() => Some(&CallSelector::Any),
                _ => active.selected_calls.as_ref(),
            };
            selector.is_some_and(|it| self.request.is_selected_by(it)) && self.request.touches(spec)
        };
        self.connection.client.faults.claim_unless(self.connection.node, selects, |_| None)
    }

    /// Returns the answer of the server, as this client sees it.
    async fn serve(&mut self) -> Result<Response<Body>, Status> {
        let client = self.connection.client.clone();
        let history = &client.kubernetes.history;
        if self.request.verb == Verb::Watch {
            self.begin_watch().await;
        }
        if let Some(wanted) = self.request.resumes_from
            && let Some(loss) = history.loss_since(&self.request.resource, wanted)
        {
            self.record.call.fault = Some(loss.fault);
            return Ok(answers::too_old(
                wanted,
                loss.oldest,
                Encoding::accepted(&self.head.headers),
            ));
        }
        let response = self.send().await?;
        let is_list = match self.request.verb {
            Verb::Watch => self.request.resumes_from.is_none(),
            verb => verb == Verb::List,
        };
        if is_list && response.status().is_success() {
            history.note_list(&self.request.resource);
        }
        Ok(response)
    }

    async fn begin_watch(&mut self) {
        let call = &mut self.record.call;
        call.has_start_revision = self.request.resumes_from.is_some();
        call.revision = self.request.resumes_from.unwrap_or_default();
        call.ttl = self.request.timeout.map_or(0, |it| it.as_secs().try_into().unwrap_or(i64::MAX));
        // The relay could not read compressed events.
        self.head.headers.remove(ACCEPT_ENCODING);

        let claim = self.connection.client.faults.claim(self.connection.node, |spec| {
            matches!(spec.kind, ClientFaultKind::DelayWatch { .. }) && self.request.touches(spec)
        });
        if let Some(mut claim) = claim
            && let ClientFaultKind::DelayWatch { millis } = claim.active.kind()
        {
            self.record.fire(&mut claim);
            let _ = timeout(Duration::from_millis(millis), claim.active.until_off()).await;
        }
    }

    async fn send(&mut self) -> Result<Response<Body>, Status> {
        let connection = self.connection.clone();
        // In HTTP/1.1, only closing the connection ends a watch early. The client's must stay open.
        if self.request.verb == Verb::Watch && connection.upstream.format() == Format::Json {
            return self.send_to(&connection.upstream.target.connect(Format::Json).await?).await;
        }
        self.send_to(&connection.upstream).await
    }

    async fn send_to(&mut self, upstream: &Upstream) -> Result<Response<Body>, Status> {
        let body = Body::new(Full::new(self.body.clone()));
        let response = upstream.send(self.head.clone(), body).await?;
        if !self.request.verb.is_write() || !response.status().is_success() {
            return Ok(response);
        }
        self.record.call.is_applied = !self.request.is_dry_run;
        // This answer can contain any number of objects.
        if self.request.verb == Verb::DeleteCollection {
            return Ok(response);
        }
        let reply = Reply::collect(response).await?;
        let encoding = Encoding::of_body(&reply.head.headers);
        if let Some(object) = encoding.and_then(|it| it.read_metadata(&reply.data)) {
            self.request.name_object(&object);
            self.record.set_key(&self.request.key);
            self.record.call.revision = object.revision();
        }
        Ok(reply.into_response())
    }

    /// Returns the time after which the server gives up a request.
    fn time_limit(&self) -> Duration {
        self.request.timeout.map_or(REQUEST_TIMEOUT, |own| own.min(REQUEST_TIMEOUT))
    }

    async fn lose(&mut self, mut claim: Claim, reset: bool) -> Result<Response<Body>, Status> {
        self.record.fire(&mut claim);
        if !reset {
            let _ = timeout(self.time_limit(), claim.active.until_off()).await;
            return Ok(answers::timed_out());
        }
        drop(claim);
        self.connection.control.reset.notify_one();
        // The reset drops the client's request, but not a stream's task that has outlived it.
        sleep(REQUEST_TIMEOUT).await;
        Err(timed_out())
    }

    /// Lets the request time out, and sends it `late` after that, or when the fault ends.
    async fn hold(&mut self, mut claim: Claim, late: Duration) -> Response<Body> {
        let held_bytes = self.connection.client.shared.held_bytes.clone();
        let Ok(held) = held_bytes.try_acquire_many_owned(cost(&self.body)) else {
            return answers::error(TransientError::TooManyRequests, Encoding::Json);
        };
        self.record.fire(&mut claim);
        let fault = claim.active.clone();
        let connection = self.connection.clone();
        let request = self.request.clone();
        let head = self.head.clone();
        let body = self.body.clone();
        let fingerprint = self.record.call.fingerprint;
        let (_waiting, given_up) = oneshot::channel::<()>();
        spawn_local(async move {
            let _held = held;
            let _ = given_up.await;
            let _ = timeout(late, claim.active.until_off()).await;
            let mut record = OpenRecord::new(&connection, request.verb.method(), &request);
            record.call.fingerprint = fingerprint;
            Exchange { connection, request, head, body, record }.send_late(&claim.active).await;
        });
        let _ = timeout(self.time_limit(), fault.until_off()).await;
        answers::timed_out()
    }

    /// Sends a held write. It gets a second record, whose response no client sees.
    async fn send_late(mut self, fault: &ActiveFault) {
        self.record.call.fault = Some(fault.fault.id);
        self.record.call.is_lost = true;
        let send = async {
            // The client may have closed its connection.
            let own = &self.connection.upstream;
            let upstream = own.target.connect(own.format()).await?;
            self.send_to(&upstream).await
        };
        match timeout(REQUEST_TIMEOUT, send).await.unwrap_or(Err(timed_out())) {
            Ok(response) => self.record.set_status(response.status()),
            Err(broken) => self.record.call.error = Some(broken.message().to_owned()),
        }
        if let Some(why) = &self.record.call.error {
            fault.note.replace(Some(format!("the write failed: {why}")));
        }
    }
}
