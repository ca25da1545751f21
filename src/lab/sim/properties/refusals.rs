//! A node refuses a request only for a true reason.
//!
//! Why it matters: a refusal contradicts nothing in a history, so a node that ignores a raised
//! limit passes every other check. And a client repeats a write that was refused for lack of room.
//!
//! Checked when a client of etcd's API gets its result.

use bytes::Bytes;
use prost::Message;

use super::{PropertyResult, Rule};
use kvraft_etcd_client::Reason;
use kvraft_grpc::direct::Status;
use kvraft_kv::version::LARGE_REQUESTS_VERSION;
use kvraft_requests::Call;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::limits::Limits;

static RULE: Rule = Rule {
    name: "refusals",
    section: "docs/etcd-api.md, Limits",
    says: "a node serves exactly the requests within `max_txn_ops` and `max_request_bytes`, and \
           refuses no write that it has applied",
};

/// Bytes that etcd may add to a request before it checks the size.
const PROPOSAL_BYTES: usize = 18;

/// `has_written` is true if the replica has applied a write of the call.
pub fn check_lack_of_room(has_written: bool, result: &Result<Bytes, Status>) -> PropertyResult {
    match result {
        Err(status)
            if has_written
                && Reason::of_text(status.message()) == Some(Reason::TooManyRequests) =>
        {
            RULE.violated(format!(
                "a node answers a write that it has applied with: {}",
                status.message()
            ))
        }
        _ => Ok(()),
    }
}

/// `version` is that of the node's state machine before the call.
pub fn check_size(
    limits: &Limits,
    version: u16,
    call: &Call,
    result: &Result<Bytes, Status>,
) -> PropertyResult {
    let bytes = call.message.len();
    let steps = match call.method {
        "/etcdserverpb.KV/Txn" => {
            pb::TxnRequest::decode(&call.message[..]).map_or(0, |txn| txn.success.len())
        }
        _ => 0,
    };
    let is_wrong = match result.as_ref().map_err(Status::message) {
        Ok(_) if call.method == "/etcdserverpb.KV/Put" => bytes > limits.max_request_bytes,
        Ok(_) => steps > limits.max_txn_ops,
        Err("etcdserver: request is too large") => {
            bytes + PROPOSAL_BYTES <= limits.max_request_bytes
        }
        Err("etcdserver: too many operations in txn request") => {
            steps <= limits.max_txn_ops && version >= LARGE_REQUESTS_VERSION
        }
        Err(_) => false,
    };
    if !is_wrong {
        return Ok(());
    }
    let verb = if result.is_ok() { "serves" } else { "refuses" };
    RULE.violated(format!("a node {verb} a request of {bytes} bytes and {steps} steps ({limits})"))
}
