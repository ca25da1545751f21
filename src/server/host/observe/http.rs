//! Small HTTP server for `/metrics`, `/health` and `/ready`.
//!
//! ```text
//! client ── connect ──► accept; refused with 503 if too many connections are open
//!    │
//!    ├──── GET … ─────► the headers must be complete within `request`
//!    ◄──── response ──  the connection is closed after `conversation` at the latest
//! ```
//!
//! Each connection serves one request. Monitoring tools connect only every few seconds, so
//! keep-alive would save little, and a few idle connections could lock out other clients.
//!
//! A program may use [`ExtraRoutes`] to serve its own paths here. Such a response may last as long
//! as the client keeps reading it. So extra routes have a separate limit and cannot use up the
//! connections for monitoring.

use std::cell::RefCell;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::LocalBoxFuture;
use http::{HeaderMap, HeaderName};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use tokio_io_timeout::TimeoutWriter;

use super::origin_policy::OriginPolicy;
use super::registry::CONTENT_TYPE as METRICS_TYPE;
use super::{MetricsToken, Registry};
use kvraft_net::tls::{AcceptError, Acceptor, MaybeTlsStream, Protocol, until_rejected};
use kvraft_types::TraceContext;

/// Time for a refused client to read the reason.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

const TEXT: &str = "text/plain; charset=utf-8";

/// Interface to the program that is being monitored. The server calls it on its own thread, so the
/// methods must not block.
pub trait ProbeSource {
    /// [Reports](crate::observe::report) the values that are kept elsewhere. Called before each
    /// scrape.
    fn refresh(&self);

    /// Returns `Ok` if the program can do its work, otherwise a readable reason.
    fn ready(&self) -> Result<(), String>;
}

/// Body of an extra route's response. It may be streamed, and may end early with an error.
pub type RouteBody = UnsyncBoxBody<Bytes, Box<dyn std::error::Error + Send + Sync>>;

/// Additional API on this server, with its own paths.
pub trait ExtraRoutes {
    /// True if this API serves `path`.
    fn has(&self, path: &str) -> bool;

    /// True if `path` never needs a client certificate, like a health check.
    fn is_public(&self, _path: &str) -> bool {
        false
    }

    fn answer(&self, request: Request<Incoming>) -> LocalBoxFuture<'static, Response<RouteBody>>;
}

/// Scheme of a request's connection, `http` or `https`. Requests to the extra routes have it as an
/// extension.
#[derive(Clone, Copy, Debug)]
pub struct RequestScheme(pub &'static str);

/// Rules for who may use the server. The default serves plain text to this machine's programs.
#[derive(Clone, Debug)]
pub struct HttpAccess {
    pub policy: OriginPolicy,
    pub acceptor: Rc<Acceptor>,
    /// If true, a client with TLS needs a certificate for the extra routes that are not public.
    pub routes_need_certificate: bool,
    pub metrics_token: MetricsToken,
}

impl Default for HttpAccess {
    fn default() -> HttpAccess {
        HttpAccess {
            policy: OriginPolicy::default(),
            acceptor: Rc::new(Acceptor::new(Protocol::Http1, None)),
            routes_need_certificate: false,
            metrics_token: MetricsToken::default(),
        }
    }
}

/// Limits of the server.
#[derive(Clone, Copy, Debug)]
pub struct HttpLimits {
    /// Maximum number of open connections, not counting those of the extra routes. Further ones are
    /// refused.
    pub connections: usize,
    /// Maximum number of concurrent requests to the extra routes. Further ones are refused.
    pub guests: usize,
    /// Timeout for receiving a request's headers.
    pub request: Duration,
    /// Maximum duration of a connection. For an extra route's response, the time within which the
    /// client must accept more data.
    pub conversation: Duration,
    /// Time for open connections to finish after the server is stopped.
    pub grace: Duration,
}

impl Default for HttpLimits {
    fn default() -> HttpLimits {
        HttpLimits {
            connections: 32,
            guests: 64,
            request: Duration::from_secs(2),
            conversation: Duration::from_secs(10),
            grace: Duration::from_millis(500),
        }
    }
}

/// Error for a server that cannot start.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error(
        "will not serve metrics on {0}: only loopback addresses are allowed, such as 127.0.0.1:0"
    )]
    NotLoopback(SocketAddr),
    #[error("cannot listen on {address} for metrics: {source}")]
    Listen { address: SocketAddr, source: io::Error },
}

/// Running server. Dropping it stops it at once.
pub struct HttpServer {
    address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<()>,
}

impl HttpServer {
    /// Listens on `address` and serves requests in local tasks. With port 0, the system chooses the
    /// port. Must be called inside a [`tokio::task::LocalSet`].
    pub fn start(
        address: SocketAddr,
        limits: HttpLimits,
        registry: Rc<Registry>,
        probe: Rc<dyn ProbeSource>,
        routes: Option<Rc<dyn ExtraRoutes>>,
    ) -> Result<HttpServer, HttpError> {
        if !address.ip().is_loopback() {
            return Err(HttpError::NotLoopback(address));
        }
        let access = HttpAccess::default();
        Ok(HttpServer::start_changeable(address, limits, registry, probe, routes, access)?.0)
    }

    /// Like [`HttpServer::start`], but at any address and with rules for access. Also returns these
    /// rules, which the caller may change while the server runs.
    pub fn start_changeable(
        address: SocketAddr,
        limits: HttpLimits,
        registry: Rc<Registry>,
        probe: Rc<dyn ProbeSource>,
        routes: Option<Rc<dyn ExtraRoutes>>,
        access: HttpAccess,
    ) -> Result<(HttpServer, Rc<RefCell<HttpAccess>>), HttpError> {
        let failed = |source| HttpError::Listen { address, source };
        let listener = listen(address).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let (stop, stopped) = oneshot::channel();
        let access = Rc::new(RefCell::new(access));
        let handlers = Rc::new(Handlers { registry, probe, routes, access: access.clone() });
        let task = tokio::task::spawn_local(serve(listener, limits, handlers, stopped));
        Ok((HttpServer { address, stop: Some(stop), task }, access))
    }

    /// Address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting connections, gives open ones the grace period to finish, and returns when
    /// the port is free.
    pub async fn stop(mut self) {
        drop(self.stop.take());
        // An error means that the task panicked or was aborted. In both cases it has ended.
        let _ = (&mut self.task).await;
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The standard library binds with SO_REUSEADDR, so a restarted program gets its port back while
/// old connections linger.
fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

async fn serve(
    listener: TcpListener,
    limits: HttpLimits,
    handlers: Rc<Handlers>,
    mut stopped: oneshot::Receiver<()>,
) {
    let (mut open, mut refused) = (JoinSet::new(), JoinSet::new());
    let max_open = limits.connections + limits.guests;
    let permits = Arc::new(Semaphore::new(limits.guests));
    loop {
        tokio::select! {
            _ = &mut stopped => break,
            _ = open.join_next(), if !open.is_empty() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    while open.try_join_next().is_some() {}
                    while refused.try_join_next().is_some() {}
                    if open.len() >= max_open {
                        if refused.len() < max_open {
                            refused.spawn_local(refuse(stream));
                        }
                        continue;
                    }
                    let (handlers, permits) = (Rc::clone(&handlers), Arc::clone(&permits));
                    open.spawn_local(handle_connection(stream, limits, handlers, permits));
                }
                Err(error) => {
                    // The usual cause is a lack of file descriptors. Give open connections time to
                    // end.
                    tracing::warn!(%error, "cannot accept a metrics connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            },
        }
    }
    drop(listener);
    let drained = async { while open.join_next().await.is_some() {} };
    let _ = tokio::time::timeout(limits.grace, drained).await;
}

/// Sends a 503 response. The client's request is read and discarded: if unread data were left, the
/// kernel would reset the connection and the client could lose the response.
async fn refuse(mut stream: TcpStream) {
    const ANSWER: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\n\
        Content-Type: text/plain; charset=utf-8\r\n\
        Connection: close\r\n\r\n\
        too many connections are open; try again\n";
    let respond = async {
        stream.write_all(ANSWER).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(REFUSAL_TIMEOUT, respond).await;
}

async fn handle_connection(
    stream: TcpStream,
    limits: HttpLimits,
    handlers: Rc<Handlers>,
    permits: Arc<Semaphore>,
) {
    let acceptor = handlers.access.borrow().acceptor.clone();
    match acceptor.accept(stream).await {
        Ok(stream) => tokio::select! {
            why = until_rejected(stream.remote()) => {
                tracing::warn!("closed a connection: {why}");
            }
            () = serve_request(stream, limits, handlers, permits) => {}
        },
        Err(AcceptError::Refused(why)) => tracing::warn!("{why}"),
        Err(AcceptError::Silent) => {}
    }
}

/// Serves one request. Errors are ignored, because they mean that the client left or was too slow.
async fn serve_request(
    stream: MaybeTlsStream,
    limits: HttpLimits,
    handlers: Rc<Handlers>,
    permits: Arc<Semaphore>,
) {
    let (scheme, is_anonymous) = (stream.scheme(), stream.is_tls() && stream.remote().is_none());
    let remote = stream.other_end();
    // Permit of an extra route's request, held until the connection ends.
    let held_permit: RefCell<Option<OwnedSemaphorePermit>> = RefCell::default();
    let service = hyper::service::service_fn(|mut request: Request<Incoming>| {
        let (handlers, permits, held_permit, remote) = (&handlers, &permits, &held_permit, &remote);
        async move {
            if let Some(refusal) =
                handlers.access.borrow().policy.refusal(request.headers(), scheme)
            {
                return Ok(refusal.map(boxed_body));
            }
            let routes = handlers.routes.as_ref().filter(|routes| routes.has(request.uri().path()));
            let Some(routes) = routes else {
                return Ok::<_, Infallible>(handlers.respond(&request).map(boxed_body));
            };
            let is_private = !routes.is_public(request.uri().path());
            if is_anonymous && is_private && handlers.access.borrow().routes_need_certificate {
                let why = "this path requires a client certificate\n";
                return Ok(reply(StatusCode::FORBIDDEN, TEXT, why).map(boxed_body));
            }
            request.extensions_mut().insert(RequestScheme(scheme));
            request.extensions_mut().insert(remote.clone());
            let Ok(permit) = Arc::clone(permits).try_acquire_owned() else {
                let why = "too many requests are in flight\n";
                return Ok(reply(StatusCode::TOO_MANY_REQUESTS, TEXT, why).map(boxed_body));
            };
            held_permit.replace(Some(permit));
            Ok(routes.answer(request).await)
        }
    });
    let (reader, writer) = tokio::io::split(stream);
    let mut writer = TimeoutWriter::new(writer);
    writer.set_timeout(Some(limits.conversation));
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.request)
        .keep_alive(false)
        .max_buf_size(16 << 10)
        .serve_connection(TokioIo::new(tokio::io::join(reader, Box::pin(writer))), service);
    let is_over = async {
        tokio::time::sleep(limits.conversation).await;
        if held_permit.borrow().is_some() {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        ended = connection => tracing::trace!(
            ?ended,
            "a metrics connection ended"
        ),
        () = is_over => tracing::trace!("a metrics connection timed out"),
    }
}

fn boxed_body(body: Full<Bytes>) -> RouteBody {
    body.map_err(|never| match never {}).boxed_unsync()
}

/// Returns the response for `/metrics`, with current values.
pub fn metrics(registry: &Registry, probe: &dyn ProbeSource) -> Response<Full<Bytes>> {
    probe.refresh();
    reply(StatusCode::OK, METRICS_TYPE, registry.render())
}

struct Handlers {
    registry: Rc<Registry>,
    probe: Rc<dyn ProbeSource>,
    routes: Option<Rc<dyn ExtraRoutes>>,
    access: Rc<RefCell<HttpAccess>>,
}

impl Handlers {
    fn respond(&self, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let answer = match request.uri().path() {
            "/metrics" => Handlers::metrics,
            "/health" => |_: &Handlers| reply(StatusCode::OK, TEXT, "live\n"),
            "/ready" => Handlers::ready,
            _ => {
                let paths = "not found; try /metrics, /health or /ready\n";
                return reply(StatusCode::NOT_FOUND, TEXT, paths);
            }
        };
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut refusal = reply(StatusCode::METHOD_NOT_ALLOWED, TEXT, "use GET\n");
            refusal.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return refusal;
        }
        self.access.borrow().metrics_token.refusal(request).unwrap_or_else(|| answer(self))
    }

    fn metrics(&self) -> Response<Full<Bytes>> {
        metrics(&self.registry, &*self.probe)
    }

    fn ready(&self) -> Response<Full<Bytes>> {
        match self.probe.ready() {
            Ok(()) => reply(StatusCode::OK, TEXT, "ready\n"),
            Err(why) => reply(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("not ready: {why}\n")),
        }
    }
}

fn reply(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Returns the trace context from a request's headers. An invalid one is ignored (W3C Trace
/// Context, §4.3).
pub fn from_headers(headers: &HeaderMap) -> Option<TraceContext> {
    static NAME: HeaderName = HeaderName::from_static("traceparent");
    headers.get(&NAME)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests;
