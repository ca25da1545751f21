//! Responses of the console, with its security headers.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Response, StatusCode};
use serde::Serialize;

use kvraft_host::observe::RouteBody;

pub const JSON: &str = "application/json";

/// Content security policy: the browser may load, run and request only what the supervisor itself
/// serves.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
                      connect-src 'self'; img-src 'self' data:; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'";

pub fn reply(
    status: StatusCode,
    kind: &'static str,
    body: impl Into<Bytes>,
) -> Response<RouteBody> {
    let body = Full::new(body.into()).map_err(|never| match never {}).boxed_unsync();
    with_headers(status, kind, body)
}

pub(super) fn with_headers(
    status: StatusCode,
    kind: &'static str,
    body: RouteBody,
) -> Response<RouteBody> {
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

pub fn json(status: StatusCode, value: &impl Serialize) -> Response<RouteBody> {
    match serde_json::to_vec(value) {
        Ok(text) => reply(status, JSON, text),
        Err(error) => error_response(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
    }
}

/// Response to a request that was refused.
#[derive(Serialize)]
pub(super) struct RefusalBody<'w> {
    pub(super) refused: &'w str,
    /// True if the request would succeed with `yes`.
    pub(super) may_insist: bool,
}

pub fn error_response(status: StatusCode, why: &str) -> Response<RouteBody> {
    let text =
        serde_json::to_vec(&RefusalBody { refused: why, may_insist: false }).unwrap_or_default();
    reply(status, JSON, text)
}

pub fn not_allowed(methods: &'static str) -> Response<RouteBody> {
    let mut response = error_response(StatusCode::METHOD_NOT_ALLOWED, "method not allowed");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(methods));
    response
}
