//! The answers that the relay gives in the server's place.
//!
//! Only an error of the store is a `Status` in the client's encoding. The others come from filters
//! in front of the handlers, as plain text, and have crashed clients that expected a `Status`.
//! `tests/controllers/test_answers.py` brings a real server into each situation and compares.

use futures::stream;
use http::header::{
    CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{Full, StreamBody};
use hyper::body::{Body as _, Frame};
use tonic::Status;
use tonic::body::Body;

use super::encoding::{Encoding, FailureStatus};
use kvraft_chaos::client::TransientError;

const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

const TIMED_OUT: &str = concat!(
    r#"{"metadata":{},"status":"Failure","#,
    r#""message":"Timeout: request did not complete within the allotted timeout","#,
    r#""reason":"Timeout","details":{},"code":504}"#,
    "\n",
);

pub fn error(error: TransientError, encoding: Encoding) -> Response<Body> {
    match error {
        TransientError::TooManyRequests => {
            let text = "Too many requests, please try again later.\n";
            let mut response = refusal(StatusCode::TOO_MANY_REQUESTS, text);
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(1));
            response
        }
        TransientError::Unavailable => {
            refusal(StatusCode::SERVICE_UNAVAILABLE, "service unavailable\n")
        }
        TransientError::NoLeader => of_store("etcdserver: no leader", encoding),
        TransientError::LeaderChanged => of_store(
            "etcdserver: request timed out, possibly due to previous leader failure",
            encoding,
        ),
        _ => timed_out(),
    }
}

pub fn timed_out() -> Response<Body> {
    response(StatusCode::GATEWAY_TIMEOUT, PLAIN_TEXT, Body::new(Full::from(TIMED_OUT)))
}

/// Returns the answer to a watch from the revision `wanted`. It succeeds, and then reports 410.
pub fn too_old(wanted: i64, oldest: i64, encoding: Encoding) -> Response<Body> {
    let message = format!("too old resource version: {wanted} ({oldest})");
    let status = FailureStatus { code: StatusCode::GONE.as_u16(), reason: "Expired", message };
    let event = Frame::data(encoding.write_error_event(&status).into());
    // Clients read a watch chunk by chunk, so it must have no length.
    let body = Body::new(StreamBody::new(stream::iter([Ok::<_, Status>(event)])));
    response(StatusCode::OK, encoding.stream_content_type(), body)
}

fn refusal(status: StatusCode, text: &'static str) -> Response<Body> {
    let mut response = response(status, PLAIN_TEXT, Body::new(Full::from(text)));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

fn of_store(message: &str, encoding: Encoding) -> Response<Body> {
    let code = StatusCode::INTERNAL_SERVER_ERROR;
    let status = FailureStatus { code: code.as_u16(), reason: "", message: message.to_owned() };
    response(code, encoding.content_type(), Body::new(Full::from(encoding.write_status(&status))))
}

fn response(status: StatusCode, content_type: &'static str, body: Body) -> Response<Body> {
    let length = body.size_hint().exact();
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.extend(length.map(|length| (CONTENT_LENGTH, length.into())));
    response
}
