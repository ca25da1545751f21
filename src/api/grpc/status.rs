//! Errors of etcd, with the exact code and text, because clients match on both.
//!
//! `schema/etcd/README.md` lists them.

use tonic::{Code, Status};

use crate::access::AccessError;
use kvraft_engine::kv::auth::AuthError;
use kvraft_engine::kv::{Refusal, ValidationError};
use kvraft_engine::replica::{MemberRefusal, RefusalReason, Response};

/// Text of [`another_cluster`]. etcd has no such error.
pub(crate) const ANOTHER_CLUSTER: &str = "kvraft: this node belongs to another cluster";

pub fn another_cluster() -> Status {
    Status::new(Code::Unavailable, ANOTHER_CLUSTER)
}

pub fn empty_key() -> Status {
    Status::new(Code::InvalidArgument, "etcdserver: key is not provided")
}

pub fn key_not_found() -> Status {
    Status::new(Code::InvalidArgument, "etcdserver: key not found")
}

pub fn value_provided() -> Status {
    Status::new(Code::InvalidArgument, "etcdserver: value is provided")
}

pub fn lease_provided() -> Status {
    Status::new(Code::InvalidArgument, "etcdserver: lease is provided")
}

pub fn too_many_operations() -> Status {
    Status::new(Code::InvalidArgument, "etcdserver: too many operations in txn request")
}

pub fn duplicate_key() -> Status {
    Status::new(Code::InvalidArgument, "etcdserver: duplicate key given in txn request")
}

pub fn invalid_sort_option() -> Status {
    Status::new(Code::InvalidArgument, "etcdserver: invalid sort option")
}

pub fn request_too_large() -> Status {
    Status::new(Code::InvalidArgument, "etcdserver: request is too large")
}

pub fn message_too_large(bytes: usize, most: usize) -> Status {
    let text = format!("grpc: received message larger than max ({bytes} vs. {most})");
    Status::new(Code::ResourceExhausted, text)
}

pub fn compacted() -> Status {
    Status::new(Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted")
}

pub fn future_revision() -> Status {
    Status::new(Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision")
}

pub fn lease_not_found() -> Status {
    Status::new(Code::NotFound, "etcdserver: requested lease not found")
}

pub fn lease_exists() -> Status {
    Status::new(Code::FailedPrecondition, "etcdserver: lease already exists")
}

pub fn too_large_ttl() -> Status {
    Status::new(Code::OutOfRange, "etcdserver: too large lease TTL")
}

/// Error for features that some node's older program does not support.
pub fn not_capable() -> Status {
    Status::new(Code::Unavailable, "etcdserver: not capable")
}

pub fn no_leader() -> Status {
    Status::new(Code::Unavailable, "etcdserver: no leader")
}

pub fn not_supported_for_learner() -> Status {
    Status::new(Code::Unavailable, "etcdserver: rpc not supported for learner")
}

pub fn not_leader() -> Status {
    Status::new(Code::FailedPrecondition, "etcdserver: not leader")
}

pub fn bad_transferee() -> Status {
    Status::new(Code::FailedPrecondition, "etcdserver: bad leader transferee")
}

pub fn invalid_member_urls() -> Status {
    Status::new(Code::InvalidArgument, "etcdserver: given member URLs are invalid")
}

pub fn no_space() -> Status {
    Status::new(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded")
}

pub fn corrupt() -> Status {
    Status::new(Code::DataLoss, "etcdserver: corrupt cluster")
}

pub fn timed_out() -> Status {
    Status::new(Code::Unavailable, "etcdserver: request timed out")
}

pub fn stopped() -> Status {
    Status::new(Code::Unavailable, "etcdserver: server stopped")
}

pub fn too_many_requests() -> Status {
    Status::new(Code::Unknown, "etcdserver: too many requests")
}

pub fn unknown_method(service: &str, method: &str) -> Status {
    Status::new(Code::Unimplemented, format!("unknown method {method} for service {service}"))
}

pub fn unknown_service(service: &str) -> Status {
    Status::new(Code::Unimplemented, format!("unknown service {service}"))
}

/// Converts the response of a replica that did not execute a request.
pub fn from_response(response: &Response) -> Status {
    let why = match response {
        Response::Refused { why, message } => match why {
            RefusalReason::NoLeader { .. } | RefusalReason::Repairing => return no_leader(),
            RefusalReason::Busy { .. } => return too_many_requests(),
            RefusalReason::NoSpace => return no_space(),
            RefusalReason::TimedOut => return timed_out(),
            RefusalReason::Stopping => return stopped(),
            RefusalReason::Disagreement => return corrupt(),
            RefusalReason::Invalid => (Code::InvalidArgument, format!("etcdserver: {message}")),
        },
        // The request may have taken effect. etcd's clients know that this text leaves it open.
        Response::Unknown(_) => return timed_out(),
        Response::Written(_) | Response::Answer(_) | Response::Member(_) => {
            (Code::Internal, "etcdserver: the replica returned an unexpected response".to_owned())
        }
    };
    Status::new(why.0, why.1)
}

impl From<AccessError> for Status {
    fn from(error: AccessError) -> Status {
        let code = match &error {
            AccessError::Denied(error) => code_of(*error),
            // Go clients compare the whole text. The audit log names the limit.
            AccessError::Limit(_) => {
                return Status::new(Code::ResourceExhausted, too_many_requests().message());
            }
            AccessError::Unsupported => return not_capable(),
            AccessError::Replica(response) => return from_response(response),
        };
        Status::new(code, format!("etcdserver: {error}"))
    }
}

fn code_of(error: AuthError) -> Code {
    use AuthError::{EmptyRoleName, InvalidManagement, InvalidName, LoginFailed, NoUser};
    match error {
        NoUser | LoginFailed | EmptyRoleName | InvalidManagement | InvalidName => {
            Code::InvalidArgument
        }
        AuthError::InvalidToken => Code::Unauthenticated,
        AuthError::PermissionDenied => Code::PermissionDenied,
        AuthError::TooMany => Code::ResourceExhausted,
        _ => Code::FailedPrecondition,
    }
}

/// Returns the reason for a refused or cancelled watch. Clients compare it with the text that Go
/// gives the error.
pub fn cancel_reason(error: AccessError) -> String {
    let status = Status::from(error);
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

/// Converts the refusal of a membership change.
pub fn from_member_refusal(refusal: MemberRefusal) -> Status {
    use Code::{FailedPrecondition, NotFound, Unavailable, Unknown};
    let (code, text) = match refusal {
        MemberRefusal::NotEnoughStarted => {
            (Unknown, "etcdserver: re-configuration failed due to not enough started members")
        }
        MemberRefusal::Unhealthy => (Unavailable, "etcdserver: unhealthy cluster"),
        MemberRefusal::AddressExists => {
            (FailedPrecondition, "etcdserver: Peer URLs already exists")
        }
        MemberRefusal::NotFound => (NotFound, "etcdserver: member not found"),
        MemberRefusal::NotLearner => {
            (FailedPrecondition, "etcdserver: can only promote a learner member")
        }
        MemberRefusal::NotCaughtUp => (
            FailedPrecondition,
            "etcdserver: can only promote a learner member which is in sync with leader",
        ),
        MemberRefusal::TooManyLearners => {
            (FailedPrecondition, "etcdserver: too many learner members in cluster")
        }
        MemberRefusal::TooManyMembers => {
            (FailedPrecondition, "etcdserver: too many members in cluster")
        }
    };
    Status::new(code, text)
}

/// Converts the error of an invalid request.
pub fn from_invalid(invalid: &ValidationError) -> Status {
    match invalid {
        ValidationError::EmptyKey => empty_key(),
        ValidationError::TooLarge { .. } => request_too_large(),
        ValidationError::DuplicateKey => duplicate_key(),
        ValidationError::TooManyOps => too_many_operations(),
        ValidationError::ValueProvided => value_provided(),
        ValidationError::LeaseProvided => lease_provided(),
        ValidationError::ZeroLease => lease_not_found(),
        ValidationError::LeaseTtl { .. } => too_large_ttl(),
        other => Status::new(Code::InvalidArgument, format!("etcdserver: {other}")),
    }
}

/// Converts the refusal of a committed command, or of a query.
pub fn from_refusal(refusal: Refusal) -> Status {
    match refusal {
        Refusal::Compacted => compacted(),
        Refusal::FutureRevision => future_revision(),
        Refusal::KeyNotFound => key_not_found(),
        Refusal::LeaseNotFound => lease_not_found(),
        Refusal::LeaseExists => lease_exists(),
        Refusal::UnknownVersion => not_capable(),
        Refusal::NoSpace => no_space(),
        Refusal::Corrupt => corrupt(),
        other => Status::new(Code::InvalidArgument, format!("etcdserver: {other}")),
    }
}
