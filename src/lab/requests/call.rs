//! A request with its method.

use prost::Message;

use kvraft_schema::pb::etcdserverpb as pb;
use pb::watch_request::RequestUnion;

pub const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Returns the encoded request for a progress notification.
pub fn progress_request() -> Vec<u8> {
    let request = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
    pb::WatchRequest { request_union: Some(request) }.encode_to_vec()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Path of the method, such as `/etcdserverpb.KV/Range`.
    pub method: &'static str,
    pub kind: CallKind,
    /// Encoded request.
    pub message: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// Has one response, for which it needs a leader.
    Unary,
    /// Has one response, which any node gives by itself.
    Local,
    /// Has several responses, or waits for other clients.
    Stream,
}

impl Call {
    pub(crate) fn new(method: &'static str, kind: CallKind, request: impl Message) -> Call {
        Call { method, kind, message: request.encode_to_vec() }
    }
}
