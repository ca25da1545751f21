//! Errors of etcd, with the exact code and text, because clients match on both.
//!
//! `schema/etcd/README.md` lists them.

use tonic::{Code, Status};

use crate::access::AccessError;
use kvraft_kv::auth::AuthError;
use kvraft_kv::protocol::etcd::ANOTHER_CLUSTER;
use kvraft_kv::protocol::{MemberRefusal, RefusalReason, Response};
use kvraft_kv::{Refusal, ValidationError};

/// Defines a function for each error with a fixed text.
macro_rules! errors {
    ($($(#[$doc:meta])* $name:ident: $code:ident, $text:literal;)*) => {$(
        $(#[$doc])*
        pub fn $name() -> Status {
            Status::new(Code::$code, concat!("etcdserver: ", $text))
        }
    )*};
}

errors! {
    empty_key: InvalidArgument, "key is not provided";
    key_not_found: InvalidArgument, "key not found";
    value_provided: InvalidArgument, "value is provided";
    lease_provided: InvalidArgument, "lease is provided";
    too_many_operations: InvalidArgument, "too many operations in txn request";
    duplicate_key: InvalidArgument, "duplicate key given in txn request";
    invalid_sort_option: InvalidArgument, "invalid sort option";
    request_too_large: InvalidArgument, "request is too large";
    compacted: OutOfRange, "mvcc: required revision has been compacted";
    future_revision: OutOfRange, "mvcc: required revision is a future revision";
    lease_not_found: NotFound, "requested lease not found";
    lease_exists: FailedPrecondition, "lease already exists";
    too_large_ttl: OutOfRange, "too large lease TTL";
    /// Error for features that some node's older program does not support.
    not_capable: Unavailable, "not capable";
    no_leader: Unavailable, "no leader";
    not_supported_for_learner: Unavailable, "rpc not supported for learner";
    not_leader: FailedPrecondition, "not leader";
    bad_transferee: FailedPrecondition, "bad leader transferee";
    invalid_member_urls: InvalidArgument, "given member URLs are invalid";
    no_space: ResourceExhausted, "mvcc: database space exceeded";
    corrupt: DataLoss, "corrupt cluster";
    timed_out: Unavailable, "request timed out";
    stopped: Unavailable, "server stopped";
    too_many_requests: Unknown, "too many requests";
    /// Go's client would replace the code of etcd's own text with one that it does not retry.
    retry_later: Unavailable, "too many requests, retry later";
}

/// Gives the two errors that etcd 3.6 has changed the code of the client's version. Go's client
/// tries another member only if both the code and the text of a learner's refusal are its own.
pub fn for_client(status: Status, is_since_3_6: bool) -> Status {
    let changed = || [not_capable(), not_supported_for_learner()];
    match is_since_3_6 && changed().iter().any(|it| it.message() == status.message()) {
        true => Status::failed_precondition(status.message()),
        false => status,
    }
}

pub fn another_cluster() -> Status {
    Status::new(Code::Unavailable, ANOTHER_CLUSTER)
}

pub fn message_too_large(bytes: usize, most: usize) -> Status {
    let text = format!("grpc: received message larger than max ({bytes} vs. {most})");
    Status::new(Code::ResourceExhausted, text)
}

pub fn unknown_method(service: &str, method: &str) -> Status {
    Status::new(Code::Unimplemented, format!("unknown method {method} for service {service}"))
}

pub fn panicked() -> Status {
    Status::internal("kvraft: the stream failed unexpectedly; the node's log has the cause")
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

pub fn denied(error: AccessError) -> Status {
    let code = match &error {
        AccessError::Denied(error) => code_of(*error),
        AccessError::OtherUser(user) => return Status::permission_denied(user.to_string()),
        // Go clients compare the whole text. The audit log names the limit.
        AccessError::Limit(_) => {
            return Status::new(Code::ResourceExhausted, too_many_requests().message());
        }
        AccessError::Unsupported => return not_capable(),
        AccessError::Replica(response) => return from_response(response),
    };
    Status::new(code, format!("etcdserver: {error}"))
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
    let status = denied(error);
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
