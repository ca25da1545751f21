//! Gateway for clients that use HTTP and JSON instead of gRPC, such as `curl`.
//!
//! # The rule
//! `schema/etcd/gateway.md` specifies everything that a client sees. The gateway is an ordinary
//! client of the services, in the same process. It converts a request to a gRPC call, sends it
//! through the same routes, and converts the answer to JSON. It has no code for single methods,
//! only a table of their paths (`paths.rs`).
//!
//! ```text
//!            JSON ──► decoder ──► bytes ──► call ─┐
//!   client    descriptors: names and numbers      routes (as for gRPC)
//!            JSON ◄── encoder ◄── bytes ◄─────────┘
//! ```
//!
//! # Limits
//! Calls count against the same limits as gRPC calls, until the last piece of their JSON is handed
//! on. A JSON value has a maximum size, and a request a time limit to arrive. Answers are encoded
//! as the client takes them, so a call holds only one piece of JSON beside its message. The server
//! limits the time that a connection may be silent or take nothing.

mod call;
mod descriptors;
mod errors;
mod health_checks;
mod http_endpoints;
mod json_decoder;
mod json_encoder;
mod json_stream;
mod paths;
mod stream;
mod websocket;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::LocalBoxFuture;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use tonic::Status;
use tonic::body::Body;

use super::admission::{Admission, CallPermit};
use super::call::caller_timeout;
use super::response::GrpcResponse;
use health_checks::HealthCheck;
use kvraft_config::gateway_errors::GatewayErrors;

pub use call::{framed, internal};
pub use descriptors::{MessageIndex, Method as ApiMethod, descriptors};
pub use errors::{http_status, stream_json};
pub use http_endpoints::MetricsPage;
pub use json_decoder::read as read_json;
pub use json_encoder::JsonEncoder;
pub use json_stream::{BoundaryScanner, max_value_bytes};
pub use paths::method as method_at;
pub use websocket::{UpgradeTask, is_upgrade_request};

const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";

/// Headers that allow a page to read the answers, the same as etcd's. Only pages that the server's
/// [origin policy](kvraft_host::observe::origin_policy) accepts reach the gateway.
const CORS_HEADERS: [(&str, &str); 3] = [
    ("access-control-allow-headers", "accept, content-type, authorization"),
    ("access-control-allow-methods", "POST, GET, OPTIONS, PUT, DELETE"),
    ("access-control-allow-origin", "*"),
];

/// Function that answers gRPC calls. Their message must arrive within the given time.
pub type GrpcHandler =
    Rc<dyn Fn(Request<Body>, Duration, Arc<CallPermit>) -> LocalBoxFuture<'static, GrpcResponse>>;

/// Function that gets the page `/metrics` from the node.
pub type RenderMetrics = Rc<dyn Fn() -> LocalBoxFuture<'static, Response<Full<Bytes>>>>;

/// HTTP response with any body.
pub type HttpResponse = Response<Body>;

/// Gateway of one connection.
#[derive(Clone)]
pub struct Gateway {
    pub calls: GrpcHandler,
    pub admission: Arc<Admission>,
    /// Time limit for a request to arrive.
    pub limit: Duration,
    pub metrics: RenderMetrics,
    pub errors: GatewayErrors,
    /// True only in the copy that makes the calls of a health check.
    pub is_internal: bool,
}

/// Extension of a request that the node makes itself. No client can set one.
#[derive(Clone, Copy)]
pub struct InternalCall;

impl Gateway {
    /// True if a path belongs to the API itself, not to a server's own pages.
    pub fn is_api(path: &str) -> bool {
        paths::is_method(path) || Gateway::is_probe(path)
    }

    /// True for the version and the health checks, which reveal no data.
    pub fn is_probe(path: &str) -> bool {
        path == "/version" || HealthCheck::for_path(path).is_some()
    }

    /// Answers a request. If the client asks for a WebSocket, stores the task that serves it in
    /// `to`.
    pub async fn answer_or_upgrade(
        &self,
        request: Request<Body>,
        to: &UpgradeTask,
    ) -> HttpResponse {
        match websocket::is_upgrade_request(&request) {
            true => self.web_socket(request, to),
            false => self.answer(request).await,
        }
    }

    pub async fn answer(&self, request: Request<Body>) -> HttpResponse {
        let path = request.uri().path();
        let checks = HealthCheck::for_path(path);
        let is_page = checks.is_some() || matches!(path, "/health" | "/version");
        let mut answer = match path {
            _ if request.method() == Method::OPTIONS => Response::new(Body::empty()),
            "/metrics" => (self.metrics)().await.map(Body::new),
            _ if is_page && request.method() != Method::GET => {
                let mut refusal = not_allowed();
                refusal.headers_mut().insert(http::header::ALLOW, HeaderValue::from_static("GET"));
                refusal
            }
            "/health" => self.health(request.uri().query().unwrap_or_default()).await,
            "/version" => http_endpoints::version(),
            _ if paths::is_method(path) => self.method(request).await,
            _ if let Some(checks) = checks => {
                self.check(checks, request.uri().query().unwrap_or_default()).await
            }
            _ => reply(StatusCode::NOT_FOUND, TEXT, "404 page not found\n"),
        };
        for (name, value) in CORS_HEADERS {
            let name = HeaderName::from_static(name);
            answer.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        answer
    }

    async fn method(&self, request: Request<Body>) -> HttpResponse {
        let Some(method) = paths::method(request.uri().path()) else {
            return self.not_found();
        };
        if request.method() != Method::POST {
            return match self.errors {
                GatewayErrors::Etcd35 => not_allowed(),
                GatewayErrors::Etcd36 => self.refused(&Status::unimplemented("Method Not Allowed")),
            };
        }
        let answered = match self.admission.admit(&method.path, caller_timeout(request.headers())) {
            Ok(permit) if method.server_streaming => self.stream(method, request, permit).await,
            Ok(permit) => self.unary(method, request, permit).await,
            Err(refusal) => Err(refusal),
        };
        answered.unwrap_or_else(|status| self.refused(&status))
    }

    fn not_found(&self) -> HttpResponse {
        match self.errors {
            GatewayErrors::Etcd35 => reply(StatusCode::NOT_FOUND, TEXT, "Not Found\n"),
            GatewayErrors::Etcd36 => self.refused(&Status::not_found("Not Found")),
        }
    }

    fn refused(&self, status: &Status) -> HttpResponse {
        reply(errors::http_status(status.code()), JSON, errors::unary_json(status, self.errors))
    }
}

fn not_allowed() -> HttpResponse {
    reply(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Method Not Allowed\n")
}

fn reply(status: StatusCode, kind: &'static str, text: impl Into<String>) -> HttpResponse {
    with_body(status, kind, Body::new(Full::from(text.into())))
}

fn with_body(status: StatusCode, kind: &'static str, body: Body) -> HttpResponse {
    let mut answer = Response::new(body);
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    answer
}

/// Creates the response to a successful call, with the header that gRPC's own gateway adds.
fn success(body: Body) -> HttpResponse {
    let mut answer = with_body(StatusCode::OK, JSON, body);
    let (name, value) = ("grpc-metadata-content-type", "application/grpc");
    answer.headers_mut().insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    answer
}

#[cfg(test)]
mod fuzz_tests;
#[cfg(test)]
mod tests;
