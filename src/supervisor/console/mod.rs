//! Web console on the supervisor's port, to watch the cluster and to inject faults.
//!
//! # Access control
//!
//! The console can kill nodes. It listens on loopback only, but a page of any other site in a local
//! browser can still send requests to it. There are three threats:
//!
//! - A script of another site sends requests to `127.0.0.1`. The browser then sends the site's
//!   origin.
//! - Another site's name resolves to `127.0.0.1` (DNS rebinding). The page then has the same
//!   origin, but its `Host` is that name.
//! - Another user of this machine connects to the port. That user does not have the token.
//!
//! So every request needs a `Host` that refers to this machine. The page and its scripts contain no
//! data and are served without further checks. All other requests need the token and must not come
//! from another origin (`auth`). The token is in the cluster's directory. `kvctl console` puts it
//! after the `#` of the URL, where it appears in no log and no `Referer`.
//!
//! While the supervisor is down, another user can take its port. So the page sends the token only
//! after the server has proved that it knows it (`/proof`).
//!
//! # Requests and updates
//!
//! Actions use the same code and safety checks as the command line (`actions`). Updates are pushed
//! as they happen (`stream`). A page that does not read them is disconnected after a while, and
//! until then it costs only a few buffered frames.

mod actions;
mod auth;
mod page;
mod stream;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Method, Request, Response, StatusCode};
use serde::Serialize;

use super::daemon::Supervisor;
use kvraft_api::observe::{ExtraRoutes, RequestScheme, RouteBody};

pub use auth::{Token, TokenError};

const LOG_TARGET: &str = "kvraft::supervisor::console";

/// Interval between checks of the token's age.
const RENEWAL_INTERVAL: Duration = Duration::from_mins(10);

/// Path prefix of the console.
const PREFIX: &str = "/console";

const JSON: &str = "application/json";

/// Content security policy: the browser may load, run and request only what the supervisor itself
/// serves.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
                      connect-src 'self'; img-src 'self' data:; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'";

/// Console. See the [module](self).
pub(super) struct Console {
    supervisor: Rc<Supervisor>,
    states: Rc<stream::StatePublisher>,
    token: RefCell<Token>,
}

impl Console {
    pub fn new(supervisor: Rc<Supervisor>, token: Token) -> Console {
        let token = RefCell::new(token);
        Console { states: stream::StatePublisher::new(supervisor.clone()), supervisor, token }
    }

    /// Replaces the token whenever it has expired.
    pub async fn renew_token(self: Rc<Self>) {
        let path = self.supervisor.directory.console_token();
        loop {
            if let Err(error) = self.token.borrow_mut().renew(&path) {
                tracing::warn!(target: LOG_TARGET, "{error}; the old token remains valid");
            }
            tokio::time::sleep(RENEWAL_INTERVAL).await;
        }
    }

    async fn handle(
        supervisor: Rc<Supervisor>,
        states: Rc<stream::StatePublisher>,
        token: Token,
        request: Request<Incoming>,
    ) -> Response<RouteBody> {
        if let Err(refusal) = auth::check_host(request.headers()) {
            return error_response(StatusCode::FORBIDDEN, refusal);
        }
        let path = request.uri().path().strip_prefix(PREFIX).unwrap_or_default().to_owned();
        let method = request.method().clone();
        if let Some((kind, text)) = page::file(&path) {
            return match method {
                Method::GET | Method::HEAD => reply(StatusCode::OK, kind, text),
                _ => not_allowed("GET, HEAD"),
            };
        }
        let scheme = request.extensions().get().map_or("http", |RequestScheme(it)| it);
        if let Err(refusal) = auth::check_origin(request.headers(), scheme) {
            return error_response(StatusCode::FORBIDDEN, refusal);
        }
        if path == "/proof" && method == Method::GET {
            let port = supervisor.inner.borrow().state.http.port();
            let proof = token.proof(port, request.uri().query().unwrap_or_default());
            return json(StatusCode::OK, &serde_json::json!({ "port": port, "proof": proof }));
        }
        if !token.is_presented_in(request.headers()) {
            let how = "the console's token is required: open the page with `kvctl console`";
            return error_response(StatusCode::UNAUTHORIZED, how);
        }
        match (path.as_str(), method) {
            ("/stream", Method::GET) => stream::begin(states),
            ("/history", Method::GET) => stream::history(&supervisor, request.uri().query()),
            ("/throughput", Method::GET) => {
                json(StatusCode::OK, &supervisor.throughput.borrow().after(0))
            }
            ("/act", Method::POST) => actions::act(supervisor, request).await,
            ("/fault", Method::POST) => actions::inject(supervisor, request).await,
            ("/heal", Method::POST) => actions::heal(supervisor, request).await,
            ("/stream" | "/history" | "/throughput", _) => not_allowed("GET"),
            ("/act" | "/fault" | "/heal", _) => not_allowed("POST"),
            _ => error_response(StatusCode::NOT_FOUND, "the console has no such path"),
        }
    }
}

impl ExtraRoutes for Console {
    fn has(&self, path: &str) -> bool {
        path.strip_prefix(PREFIX).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    fn answer(&self, request: Request<Incoming>) -> LocalBoxFuture<'static, Response<RouteBody>> {
        let (supervisor, states) = (self.supervisor.clone(), self.states.clone());
        Console::handle(supervisor, states, self.token.borrow().clone(), request).boxed_local()
    }
}

fn reply(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response<RouteBody> {
    let body = Full::new(body.into()).map_err(|never| match never {}).boxed_unsync();
    with_headers(status, kind, body)
}

fn with_headers(status: StatusCode, kind: &'static str, body: RouteBody) -> Response<RouteBody> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = [
        (CONTENT_TYPE, kind),
        (CACHE_CONTROL, "no-store"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
    ];
    for (name, value) in headers {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn json(status: StatusCode, value: &impl Serialize) -> Response<RouteBody> {
    match serde_json::to_vec(value) {
        Ok(text) => reply(status, JSON, text),
        Err(error) => error_response(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
    }
}

/// Response to a request that was refused.
#[derive(Serialize)]
struct RefusalBody<'w> {
    refused: &'w str,
    /// True if the request would succeed with `yes`.
    may_insist: bool,
}

fn error_response(status: StatusCode, why: &str) -> Response<RouteBody> {
    let text =
        serde_json::to_vec(&RefusalBody { refused: why, may_insist: false }).unwrap_or_default();
    reply(status, JSON, text)
}

fn not_allowed(methods: &'static str) -> Response<RouteBody> {
    let mut response = error_response(StatusCode::METHOD_NOT_ALLOWED, "method not allowed");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(methods));
    response
}
