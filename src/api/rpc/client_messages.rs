//! Conversion of `schema/client.capnp` from and to Rust types.
//!
//! All input comes from outside. Every function that reads it returns an error that describes the
//! problem, and never panics. Opaque bytes (commands, queries, outcomes, answers) are copied out of
//! the message once, because they outlive it.

use std::time::Duration;

use bytes::Bytes;

use super::member_messages::{self, node, text};
use kvraft_kv::protocol::{Consistency, LeaseRequest, RefusalReason, Request, Response};
use kvraft_schema::CodecError;
use kvraft_schema::client_capnp as schema;
use kvraft_types::{ClusterId, LeaseId, LogIndex, NodeId, Revision, Term, TraceContext};

/// Maximum size of a command or query that is read from a connection. The limits of the state
/// machine are lower, so users encounter those.
pub const MAX_REQUEST_BYTES: usize = (15 << 20) + (512 << 10);

/// Version of the protocol from which a node takes batches and announces leaders.
pub const BATCH_PROTOCOL: u16 = 1;

/// Timeout of requests that specify none.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum timeout of a request, whatever its client specifies.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// Description of a node, which it sends to clients that connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub leader: Option<NodeId>,
    pub term: Term,
    pub applied_index: LogIndex,
    pub revision: Revision,
    /// Version of the node's program.
    pub build: String,
}

impl Hello {
    pub fn write(&self, mut to: schema::hello::Builder<'_>) {
        to.set_cluster(self.cluster.0);
        to.set_node(self.node.0);
        to.set_leader(self.leader.map_or(0, |leader| leader.0));
        to.set_term(self.term.0);
        to.set_applied_index(self.applied_index.0);
        to.set_revision(self.revision.0);
        to.set_build(&self.build);
    }

    pub fn read(from: schema::hello::Reader<'_>) -> Result<Hello, CodecError> {
        Ok(Hello {
            cluster: ClusterId(from.get_cluster()),
            node: node(from.get_node())?,
            leader: node(from.get_leader()).ok(),
            term: Term(from.get_term()),
            applied_index: LogIndex(from.get_applied_index()),
            revision: Revision(from.get_revision()),
            build: text(from.get_build()?)?,
        })
    }
}

/// Request as a client sent it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedRequest {
    pub request: Request,
    pub timeout: Duration,
    /// Trace that the request belongs to, if there is one.
    pub trace: Option<TraceContext>,
}

/// Writes a request with its timeout and its trace.
pub fn write_request(
    request: &Request,
    timeout: Duration,
    trace: Option<TraceContext>,
    mut to: schema::request::Builder<'_>,
) {
    if let Some(trace) = trace {
        to.set_trace_parent(trace.to_string().as_str());
    }
    to.set_timeout_millis(timeout.min(MAX_TIMEOUT).as_millis().max(1) as u32);
    match request {
        Request::Write { command } => to.set_write(command),
        Request::Read { query, consistency } => {
            let mut read = to.init_read();
            read.set_query(query);
            read.set_stale(*consistency == Consistency::Stale);
        }
        Request::Lease { id, ask } => {
            let mut lease = to.init_read().init_lease();
            lease.set_id(id.0);
            lease.set_keep_alive(*ask == LeaseRequest::KeepAlive);
        }
        Request::Member(change) => member_messages::write_request(change, to.init_member()),
    }
}

/// Converts a client's timeout, and limits it to the maximum.
pub fn timeout_of(millis: u32) -> Duration {
    match millis {
        0 => DEFAULT_TIMEOUT,
        millis => Duration::from_millis(millis.into()).min(MAX_TIMEOUT),
    }
}

/// Reads a request.
pub fn read_request(from: schema::request::Reader<'_>) -> Result<ReceivedRequest, CodecError> {
    let timeout = timeout_of(from.get_timeout_millis());
    let request = match from.which()? {
        schema::request::Write(command) => Request::Write { command: bounded(command?)? },
        schema::request::Read(read) if read.has_lease() => {
            let lease = read.get_lease()?;
            let ask = match lease.get_keep_alive() {
                true => LeaseRequest::KeepAlive,
                false => LeaseRequest::TimeToLive,
            };
            Request::Lease { id: LeaseId(lease.get_id()), ask }
        }
        schema::request::Read(read) => Request::Read {
            query: bounded(read.get_query()?)?,
            consistency: if read.get_stale() {
                Consistency::Stale
            } else {
                Consistency::Linearizable
            },
        },
        schema::request::Member(change) => Request::Member(member_messages::read_request(change?)?),
    };
    // A request with an invalid trace is served without one (W3C §4.3).
    let trace = match from.has_trace_parent() {
        true => from.get_trace_parent()?.to_str().ok().and_then(|text| text.parse().ok()),
        false => None,
    };
    Ok(ReceivedRequest { request, timeout, trace })
}

fn bounded(bytes: &[u8]) -> Result<Bytes, CodecError> {
    if bytes.len() > MAX_REQUEST_BYTES {
        let text =
            format!("the request has {} bytes; the limit is {MAX_REQUEST_BYTES}", bytes.len());
        return Err(CodecError(text));
    }
    Ok(Bytes::copy_from_slice(bytes))
}

/// Size of a lease request in bytes.
const LEASE_REQUEST_BYTES: usize = 24;

/// Returns the size of a request's payload in bytes.
pub fn request_size(request: &Request) -> usize {
    match request {
        Request::Write { command: bytes } | Request::Read { query: bytes, .. } => bytes.len(),
        Request::Lease { .. } => LEASE_REQUEST_BYTES,
        Request::Member(_) => member_messages::MAX_ADDRESS_BYTES,
    }
}

/// Returns the size of a response's payload in bytes.
pub fn response_size(response: &Response) -> usize {
    match response {
        Response::Written(bytes) | Response::Answer(bytes) => bytes.len(),
        Response::Refused { message: text, .. } | Response::Unknown(text) => text.len(),
        Response::Member(_) => 0,
    }
}

/// Writes a response.
pub fn write_response(response: &Response, mut to: schema::response::Builder<'_>) {
    match response {
        Response::Written(outcome) => to.set_written(outcome),
        Response::Answer(answer) => to.set_answer(answer),
        Response::Unknown(why) => to.set_unknown(why),
        Response::Member(result) => member_messages::write_result(result, to.init_member()),
        Response::Refused { why, message } => {
            let mut refused = to.init_refused();
            refused.set_message(message);
            match why {
                RefusalReason::NoLeader { leader } => {
                    refused.set_no_leader(leader.map_or(0, |leader| leader.0));
                }
                RefusalReason::Busy { retry_after_millis } => refused.set_busy(*retry_after_millis),
                RefusalReason::Invalid => refused.set_invalid(()),
                RefusalReason::NoSpace => refused.set_no_space(()),
                RefusalReason::TimedOut => refused.set_timed_out(()),
                RefusalReason::Stopping => refused.set_stopping(()),
                RefusalReason::Disagreement => refused.set_disagreement(()),
                RefusalReason::Repairing => refused.set_repairing(()),
            }
        }
    }
}

/// Reads a response.
pub fn read_response(from: schema::response::Reader<'_>) -> Result<Response, CodecError> {
    Ok(match from.which()? {
        schema::response::Written(outcome) => Response::Written(Bytes::copy_from_slice(outcome?)),
        schema::response::Answer(answer) => Response::Answer(Bytes::copy_from_slice(answer?)),
        schema::response::Unknown(why) => Response::Unknown(text(why?)?),
        schema::response::Member(result) => {
            Response::Member(member_messages::read_result(result?)?)
        }
        schema::response::Refused(refused) => {
            let refused = refused?;
            let why = match refused.which()? {
                schema::refused::NoLeader(leader) => {
                    RefusalReason::NoLeader { leader: node(leader).ok() }
                }
                schema::refused::Busy(millis) => RefusalReason::Busy { retry_after_millis: millis },
                schema::refused::Invalid(()) => RefusalReason::Invalid,
                schema::refused::NoSpace(()) => RefusalReason::NoSpace,
                schema::refused::TimedOut(()) => RefusalReason::TimedOut,
                schema::refused::Stopping(()) => RefusalReason::Stopping,
                schema::refused::Disagreement(()) => RefusalReason::Disagreement,
                schema::refused::Repairing(()) => RefusalReason::Repairing,
            };
            Response::Refused { why, message: text(refused.get_message()?)? }
        }
    })
}
