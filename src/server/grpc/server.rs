//! Server socket: HTTP/2 for gRPC, and HTTP/1.1 for the gateway.
//!
//! The server limits everything that clients can make it hold: connections, calls per connection
//! and in total, the bytes of each message, the memory of all (`admission.rs`), the duration of a
//! call, the time an answer may stall, and the time a connection may stay silent. HTTP/2
//! connections are checked with pings; HTTP/1.1 connections must send the next request in time.

mod listener;
mod threads;

use std::convert::Infallible;
use std::io::Cursor;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{LocalBoxFuture, ready};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::sync::watch;
use tonic::body::Body;

use super::admission::AdmissionControl;
use super::backend::{Backend, BackendReplica};
use super::call::caller_timeout;
use super::call_metrics::CallMetrics;
use super::client_socket::ClientSocket;
use super::frames::FrameFilter;
use super::gateway::{Gateway, MetricsPage, RenderMetrics, UpgradeTask};
use super::preface::{HTTP2_PREFACE, speaks_http2};
use super::query_offload::QueryOffloader;
use super::request_body::STREAM_WINDOW;
use super::routes::Routes;
use super::stall_detector::{StallDetector, TrackedBody};
use super::startup_grace::StartupGrace;
use super::write_batcher::WriteBatcher;
use crate::access::{AccessControl, ConnectionAccess};
use kvraft_config::gateway_errors::GatewayErrors;
use kvraft_host::observe::origin_policy::OriginPolicy;
use kvraft_host::observe::{ExtraRoutes, MetricsToken, RouteBody};
use kvraft_net::connection_limit::{Connection, Connections};
use kvraft_net::memory_budget::MemoryBudget;
use kvraft_net::tls::{Acceptor, MaybeTlsStream, Protocol, Remote, is_native};
use kvraft_net::trace;

pub use threads::{Accepted, ThreadParts};

/// Bytes of a stream queued for the client before the library stops requesting more.
const SEND_BUFFER: usize = 64 << 10;

/// Bytes of requests that a connection may send before its calls read them.
///
/// It is that large because the library closes a connection when its unread small frames, counted
/// at 256 bytes each, exceed half of the window. The smallest messages that fill a stream, such as
/// lease keep-alives, stay below that.
pub const CONNECTION_WINDOW: u32 = 64 << 20;

/// Maximum number of streams reset before their call began: more than [`FrameFilter`] passes in one
/// turn.
const MAX_PENDING_RESETS: usize = 4096;

/// Maximum number of refused streams on which the client continued to send, over the lifetime of a
/// connection. Each costs an answer, which waits if the client does not read.
const MAX_LOCAL_RESETS: usize = 65_536;

/// Limits on clients of etcd's API.
#[derive(Clone, Copy, Debug)]
pub struct GrpcLimits {
    /// Maximum number of open connections. When it is reached, a new connection replaces an idle
    /// one. If none is idle, the new connection is closed.
    pub connections: usize,
    /// Time without a call after which a connection may have to make room.
    pub idle: Duration,
    /// Maximum number of calls in flight on one connection. A call counts until its answer is
    /// taken. Clients queue further calls without an error, so it should exceed the budget's calls.
    pub streams: u32,
    /// Time limit for a call, from its first byte to its answer. Also ends calls whose message
    /// remains incomplete.
    pub call: Duration,
    /// Interval between pings on a silent connection.
    pub ping: Duration,
    /// Time limit for the answer to a ping.
    pub pong: Duration,
    /// Time limit for the first bytes of a connection and, over HTTP/1.1, for the head of each
    /// request, counted from the previous answer.
    pub head: Duration,
    /// Time limit for a client to take more of an answer. Over HTTP/2 it does not apply to streams
    /// while the socket has room, and may take effect as late as after twice that time.
    pub stall: Duration,
}

impl Default for GrpcLimits {
    fn default() -> GrpcLimits {
        GrpcLimits {
            connections: 1024,
            idle: Duration::from_secs(10),
            streams: 32_768,
            call: Duration::from_secs(30),
            ping: Duration::from_secs(60),
            pong: Duration::from_secs(20),
            head: Duration::from_secs(60),
            stall: Duration::from_secs(60),
        }
    }
}

/// Serves a connection that uses the native protocol. It also gets the bytes read so far.
pub type NativeServer = Rc<dyn Fn(Vec<u8>, MaybeTlsStream) -> LocalBoxFuture<'static, ()>>;

/// Server of etcd's API, on any number of sockets. Its limits apply to all of them together.
pub struct Server {
    limits: GrpcLimits,
    backend: Rc<dyn Backend>,
    admission: Arc<AdmissionControl>,
    metrics: RenderMetrics,
    call_metrics: Rc<CallMetrics>,
    startup_grace: Rc<StartupGrace>,
    offloader: Rc<QueryOffloader>,
    /// Origins and host names that the gateway accepts besides its own.
    pub policy: OriginPolicy,
    pub metrics_token: MetricsToken,
    pub acceptor: Rc<Acceptor>,
    /// Tokens, limits and audit log of the node. The rights of users apply without them too.
    pub access: Arc<AccessControl>,
    /// Takes the connections of the native protocol, so that clients need only one port.
    pub native: Option<NativeServer>,
    pub gateway_errors: GatewayErrors,
    connections: Rc<Connections>,
    /// Has a receiver for each connection that uses etcd's API.
    clients: watch::Sender<()>,
}

impl Server {
    pub fn new(
        limits: GrpcLimits,
        budget: Arc<MemoryBudget>,
        backend: Rc<dyn Backend>,
        metrics: MetricsPage,
        call_metrics: Rc<CallMetrics>,
    ) -> Server {
        let (startup_grace, offloader) = (Rc::new(StartupGrace::start()), Rc::default());
        Server {
            connections: Connections::new(limits.connections, limits.idle),
            limits,
            backend,
            admission: AdmissionControl::new(budget),
            metrics: Rc::new(move || ready(metrics()).boxed_local()),
            call_metrics,
            startup_grace,
            offloader,
            policy: OriginPolicy::default(),
            metrics_token: MetricsToken::default(),
            acceptor: Rc::new(Acceptor::new(Protocol::Grpc, None)),
            access: Arc::default(),
            native: None,
            gateway_errors: GatewayErrors::default(),
            clients: watch::Sender::default(),
        }
    }

    async fn serve_stream(&self, mut stream: MaybeTlsStream, connection: Rc<Connection>) {
        let mut preface = Vec::with_capacity(HTTP2_PREFACE.len());
        let first = tokio::time::timeout(self.limits.head, speaks_http2(&mut stream, &mut preface));
        let is_http2 = tokio::select! {
            first = first => match first {
                Ok(Ok(is_http2)) => is_http2,
                Ok(Err(_)) | Err(_) => return,
            },
            () = connection.evicted() => return,
        };
        if let Some(native) = self.native.as_ref().filter(|_| is_native(&preface)) {
            // Its calls are not counted here, so it never counts as idle.
            let _busy = connection.request();
            return native(preface, stream).await;
        }
        let _counted = self.clients.subscribe();
        let scheme = stream.scheme();
        let remote = stream.other_end();
        let (reader, writer) = tokio::io::split(stream);
        let reader = Cursor::new(preface).chain(reader);
        let socket = tokio::io::join(reader, writer);
        let metrics = is_http2.then(|| CallMetrics::clone(&self.call_metrics));
        let socket = ClientSocket::new(socket, &self.admission, self.limits.stall, metrics);
        match is_http2 {
            true => self.http2(socket, remote, &connection).await,
            false => self.http1(socket, scheme, remote, &connection).await,
        }
    }

    /// Creates the routes of one connection.
    fn routes(&self, api: &'static str, remote: Remote) -> Rc<Routes> {
        let backend = Rc::clone(&self.backend);
        Rc::new(Routes {
            access: ConnectionAccess::new(
                Arc::clone(&self.access),
                BackendReplica(Rc::clone(&backend)),
                api,
                remote,
            ),
            backend,
            offloader: Rc::clone(&self.offloader),
            call_metrics: Rc::clone(&self.call_metrics),
            startup_grace: Rc::clone(&self.startup_grace),
        })
    }

    async fn http2(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        remote: Remote,
        connection: &Rc<Connection>,
    ) {
        let stream = WriteBatcher::new(FrameFilter::new(stream));
        let (routes, stall_detector) =
            (self.routes("grpc", remote), Rc::new(StallDetector::default()));
        let admission = self.admission.for_connection();
        let service = hyper::service::service_fn(|request: Request<Incoming>| {
            let (routes, stall_detector) = (Rc::clone(&routes), Rc::clone(&stall_detector));
            let admitted = admission.admit(request.uri().path(), caller_timeout(request.headers()));
            let limit = self.limits.call;
            let guard = connection.request();
            async move {
                let (answer, permit) = match admitted {
                    Ok(permit) => {
                        let trace = kvraft_host::observe::from_headers(request.headers());
                        let request = request.map(Body::new);
                        let answer = pin!(routes.answer(request, limit, Arc::clone(&permit)));
                        (trace::within(trace, answer).await, Some(permit))
                    }
                    Err(refusal) => (refusal.into_http(), None),
                };
                Ok::<_, Infallible>(
                    answer.map(|body| TrackedBody::new(body, permit, &stall_detector, guard)),
                )
            }
            // The future is large, and the library moves it.
            .boxed_local()
        });
        let served =
            http2_builder(&self.limits).serve_connection(TokioIo::new(stream.clone()), service);
        let mut served = pin!(served);
        tokio::select! {
            biased;
            ended = stream.drive(&mut served) => tracing::trace!(
                ?ended,
                "a gRPC connection ended"
            ),
            () = stall_detector.stalled(self.limits.stall, &self.admission.budget) => {
                tracing::warn!("closing a gRPC connection: the client stopped reading responses");
            }
            () = connection.evicted() => {
                served.as_mut().graceful_shutdown();
                let _ = tokio::time::timeout(self.close_timeout(), stream.drive(served)).await;
            }
        }
    }

    async fn http1(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        scheme: &str,
        remote: Remote,
        connection: &Rc<Connection>,
    ) {
        let (gateway, stall_detector) = (self.gateway(remote), Rc::new(StallDetector::default()));
        let upgrade_task = UpgradeTask::default();
        let service = hyper::service::service_fn(|request: Request<Incoming>| {
            let (guard, request) = (connection.request(), request.map(Body::new));
            let (gateway, stall_detector, upgrade_task) =
                (&gateway, &stall_detector, &upgrade_task);
            async move {
                let refusal = self.policy.refusal(request.headers(), scheme);
                let answer = match refusal.or_else(|| self.metrics_token.refusal(&request)) {
                    Some(refusal) => refusal.map(Body::new),
                    None => gateway.answer_or_upgrade(request, upgrade_task).await,
                };
                Ok::<_, Infallible>(
                    answer.map(|body| TrackedBody::new(body, None, stall_detector, guard)),
                )
            }
        });
        let served = hyper::server::conn::http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.limits.head)
            .max_buf_size(64 << 10)
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();
        let mut served = pin!(served);
        tokio::select! {
            ended = &mut served => tracing::trace!(
                ?ended,
                "a connection to the gateway ended"
            ),
            () = connection.evicted() => {
                served.as_mut().graceful_shutdown();
                let _ = tokio::time::timeout(self.close_timeout(), served).await;
            }
        }
        if let Some(socket) = upgrade_task.take() {
            let _guard = connection.request();
            socket.await;
        }
    }

    /// Creates the gateway of one connection.
    fn gateway(&self, remote: Remote) -> Gateway {
        let routes = self.routes("json", remote);
        Gateway {
            calls: Rc::new(move |request, limit, permit| {
                let routes = Rc::clone(&routes);
                let trace = kvraft_host::observe::from_headers(request.headers());
                async move {
                    let answer = routes.answer(request, limit, permit);
                    trace::within(trace, answer).await
                }
                .boxed_local()
            }),
            admission: self.admission.for_connection(),
            limit: self.limits.call,
            metrics: Rc::clone(&self.metrics),
            errors: self.gateway_errors,
            is_internal: false,
        }
    }
}

impl ExtraRoutes for Server {
    fn has(&self, path: &str) -> bool {
        Gateway::is_api(path)
    }

    fn is_public(&self, path: &str) -> bool {
        Gateway::is_probe(path)
    }

    fn answer(&self, request: Request<Incoming>) -> LocalBoxFuture<'static, Response<RouteBody>> {
        let gateway = self.gateway(request.extensions().get().cloned().unwrap_or_default());
        async move {
            let answer = gateway.answer(request.map(Body::new)).await;
            answer.map(|body| body.map_err(Into::into).boxed_unsync())
        }
        .boxed_local()
    }
}

pub(crate) fn http2_builder(
    limits: &GrpcLimits,
) -> hyper::server::conn::http2::Builder<LocalExecutor> {
    let mut builder = hyper::server::conn::http2::Builder::new(LocalExecutor);
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.streams)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_pending_accept_reset_streams(MAX_PENDING_RESETS)
        .max_local_error_reset_streams(MAX_LOCAL_RESETS)
        .keep_alive_interval(limits.ping)
        .keep_alive_timeout(limits.pong)
        .max_header_list_size(16 << 10)
        .max_send_buf_size(SEND_BUFFER)
        // gRPC clients ignore this header.
        .auto_date_header(false);
    builder
}

/// Runs the tasks that a connection spawns on the connection's thread.
#[derive(Clone, Copy)]
pub struct LocalExecutor;

impl<F> hyper::rt::Executor<F> for LocalExecutor
where
    F: Future + 'static,
    F::Output: 'static,
{
    fn execute(&self, task: F) {
        tokio::task::spawn_local(task);
    }
}

#[cfg(test)]
mod tests;
