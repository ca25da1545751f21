//! The errors that the relay may inject, which are those that the node could give.
//!
//! Trouble with the leader reaches a call only as far as the call depends on the leader, so the
//! error follows from the call's [`Route`]. `tests/live/named_clients/differential` brings a real
//! etcd into each situation and compares.

use http::header::{CONNECTION, CONTENT_LENGTH};
use http::{HeaderMap, Method as Verb, Response};
use http_body_util::Full;
use serde_json::Value;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::relay::call_summary::{Call, Route};
use crate::relay::upstream::Target;
use crate::relay::wire::{Codec, Format};
use kvraft_chaos::client::{Method, TransientError};
use kvraft_config::etcd::Version;
use kvraft_config::gateway_errors::GatewayErrors;
use kvraft_grpc::proxy::{http_status, no_leader, stream_json, timed_out, too_many_requests};

/// Error of Go that etcd passes on when no leader takes a proposal in time.
const DEADLINE_EXCEEDED: &str = "context deadline exceeded";

/// Reason why a call does not end with the node's response.
pub enum Failure {
    /// A fault gives the client this error.
    Injected(Status),
    /// The call's stream or connection has broken.
    Broken(Status),
}

impl From<Status> for Failure {
    fn from(status: Status) -> Failure {
        Failure::Broken(status)
    }
}

/// Program of a node.
#[derive(Clone, Copy)]
pub enum Engine {
    Kvraft,
    /// A member that does not say its version counts as the newest.
    Etcd {
        version: Option<Version>,
    },
}

impl Engine {
    /// Asks a member of etcd for its version.
    pub async fn of(target: &Target, runs_etcd: bool) -> Engine {
        if !runs_etcd {
            return Engine::Kvraft;
        }
        let version = async {
            let reply = target.fetch(Verb::GET, "/version", "").await.ok()?;
            let versions: Value = serde_json::from_slice(&reply.data).ok()?;
            Version::parse(versions["etcdserver"].as_str()?)
        };
        Engine::Etcd { version: version.await }
    }

    fn is_before_3_5(self) -> bool {
        matches!(self, Engine::Etcd { version: Some(version) } if version < Version::new(3, 5, 0))
    }

    /// True if the node refuses every call of `method` as unknown, whatever its situation.
    fn lacks(self, method: &Method) -> bool {
        let Engine::Etcd { version: Some(version) } = self else { return false };
        *method == Method::RangeStream && version < Version::new(3, 7, 0)
    }

    /// True if the node's gRPC library gives Go's deadline its own code. These two releases brought
    /// such a library.
    fn knows_deadlines(self) -> bool {
        let first =
            if self.is_before_3_5() { Version::new(3, 4, 28) } else { Version::new(3, 5, 10) };
        matches!(self, Engine::Etcd { version } if version.is_none_or(|version| version >= first))
    }

    /// Returns the error that the node gives `call` in `situation`, or `None` if it serves it.
    pub fn error(self, situation: TransientError, call: &Call) -> Option<Status> {
        use TransientError::{LeaderChanged, NoLeader, TooManyRequests};
        if self.lacks(&call.method) {
            return None;
        }
        let route = match call.method {
            Method::MemberList if self.is_before_3_5() => Route::Local,
            _ => call.route,
        };
        let status = match (situation, route) {
            (TransientError::Unavailable, _) => return None,
            // The node checks this before the call reaches any service.
            (NoLeader, _) if call.requires_leader => return Some(no_leader()),
            (_, Route::Local) | (TooManyRequests, Route::Read | Route::Leader) => return None,
            // The member asks the next leader.
            (LeaderChanged, Route::Leader) => return None,
            (TooManyRequests, Route::Proposal) => too_many_requests(),
            (NoLeader, Route::Leader) => no_leader(),
            (NoLeader, Route::Proposal) => match self {
                Engine::Kvraft => no_leader(),
                _ if self.knows_deadlines() => {
                    return Some(Status::deadline_exceeded(DEADLINE_EXCEEDED));
                }
                _ => Status::unknown(DEADLINE_EXCEEDED),
            },
            (LeaderChanged, Route::Read) => Status::unavailable("etcdserver: leader changed"),
            (LeaderChanged, Route::Proposal) => Status::unavailable(
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            _ => timed_out(),
        };
        let loses_code =
            call.is_built_on_others || (call.method == Method::Alarm && self.is_before_3_5());
        Some(if loses_code { Status::new(Code::Unknown, status.message()) } else { status })
    }
}

/// True if the client prefers an error to waiting for a leader.
pub fn requires_leader(format: Format, headers: &HeaderMap) -> bool {
    let name = if format == Format::Grpc { "hasleader" } else { "grpc-metadata-hasleader" };
    headers.get(name).is_some_and(|it| it == "true")
}

/// Returns the response with which the node would report `status` before any message.
pub async fn response(
    target: &Target,
    codec: Codec,
    status: Status,
) -> Result<Response<Body>, Status> {
    if codec.format == Format::Grpc {
        return Ok(status.into_http());
    }
    Ok(json_response(target, codec, &status).await?.map(|text| Body::new(Full::from(text))))
}

/// Words `status` as the node's gateway does. That depends on the library with which the node was
/// built, so the relay fills in a real error: that of incomplete JSON, which reaches no service.
pub async fn json_response(
    target: &Target,
    codec: Codec,
    status: &Status,
) -> Result<Response<String>, Status> {
    let mut sample = target.fetch(Verb::POST, "/v3/kv/range", "{").await?;
    let fields: Value = serde_json::from_slice(&sample.data).unwrap_or_default();
    let message = Value::from(status.message()).to_string();
    let code = status.code() as i32;
    let text = if !fields["message"].is_string() {
        return Err(Status::internal("the node has no gateway"));
    } else if !codec.method.server_streaming {
        String::from_utf8_lossy(&sample.data)
            .replace(&format!(":{}", fields["code"]), &format!(":{code}"))
            .replace(&fields["message"].to_string(), &message)
    } else if fields.get("error").is_some() {
        // Only version 1 of the library has this field.
        stream_json(status, GatewayErrors::Etcd35)
    } else {
        stream_json(status, GatewayErrors::Etcd36)
    };
    sample.head.status = http_status(status.code());
    sample.head.headers.remove(CONTENT_LENGTH);
    sample.head.headers.remove(CONNECTION);
    Ok(Response::from_parts(sample.head, text))
}
