//! The parts of the server that a proxy of etcd's API shares with it: its HTTP/2, its limits, and
//! its two encodings of messages.

mod other_user;

use bytes::Bytes;
use hyper::server::conn::http2;
use tonic::Status;

use crate::gateway::{JsonEncoder, MessageIndex, internal, read_json};
use crate::server::GrpcLimits;

pub use crate::frames::FrameFilter;
pub use crate::gateway::{
    ApiMethod, BoundaryScanner, descriptors, framed, http_status, is_upgrade_request,
    max_value_bytes, method_at, stream_json,
};
pub use crate::preface::speaks_http2;
pub use crate::request_body::{PREFIX_BYTES, STREAM_WINDOW, decompress, max_message_bytes};
pub use crate::server::{CONNECTION_WINDOW, LocalExecutor};
pub use crate::status::{no_leader, timed_out, too_many_requests};
pub use crate::txn_size::check as check_transaction_size;
pub use crate::write_batcher::WriteBatcher;
pub use other_user::refuse;

/// Returns the node's settings of HTTP/2, without pings. Those would close a connection that a
/// fault is meant to keep silent.
pub fn http2_builder() -> http2::Builder<LocalExecutor> {
    let mut builder = crate::server::http2_builder(&GrpcLimits::default());
    builder.keep_alive_interval(None);
    builder
}

/// Converts the first JSON value of `text` to protobuf, if it is a valid message of that type.
pub fn from_json(message: MessageIndex, text: &[u8]) -> Option<Bytes> {
    read_json(descriptors(), message, text).ok().map(Bytes::from)
}

pub fn to_json(message: MessageIndex, protobuf: Bytes) -> Result<String, Status> {
    let mut encoder = JsonEncoder::new(descriptors(), message, protobuf).map_err(internal)?;
    let mut text = String::new();
    encoder.write(&mut text, usize::MAX).map_err(internal)?;
    Ok(text)
}
