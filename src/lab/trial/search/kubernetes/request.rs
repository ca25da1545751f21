//! Requests to the API server, and its events, as the relay records them.

use crate::program_link::is_successful;
use kvraft_chaos::client::{Method, Verb};
use kvraft_control::call_record::{CallRecord, ObjectChange};

/// Controllers report through this resource, at any time and without caring for the result.
const EVENTS: &str = "events";

const TOO_MANY_REQUESTS: u16 = 429;

pub fn key(call: &CallRecord) -> &str {
    call.keys.first().map_or("", String::as_str)
}

/// Returns `None` for a request such as discovery, and for Kubernetes' own events.
pub fn resource(call: &CallRecord) -> Option<&str> {
    let (resource, _) = key(call).split_once('/')?;
    (!resource.is_empty() && resource != EVENTS).then_some(resource)
}

/// Returns the key without its resource, such as `default/web`.
pub fn object(call: &CallRecord) -> &str {
    key(call).split_once('/').map_or("", |(_, object)| object.trim_end_matches('/'))
}

pub fn has_verb(call: &CallRecord, verb: Verb) -> bool {
    Verb::of(&call.method) == Some(verb)
}

/// Returns true if both calls are of the same client, and about the same resource.
pub fn is_beside(call: &CallRecord, other: &CallRecord) -> bool {
    call.client == other.client && resource(call) == resource(other)
}

pub fn begins_watch(call: &CallRecord) -> bool {
    call.method == Method::Watch && is_successful(call)
}

/// Returns true if a request that may have been correct has got no result.
pub fn has_server_failed(call: &CallRecord) -> bool {
    let is_transient = |status: u16| status >= 500 || status == TOO_MANY_REQUESTS;
    call.status.is_some_and(is_transient) || (call.fault.is_some() && call.error.is_some())
}

/// Describes a request, as in `patch pods default/web/status`.
pub fn describe(call: &CallRecord) -> String {
    let verb = Verb::of(&call.method).unwrap_or(Verb::Watch);
    match key(call).split_once('/') {
        Some(("", _)) | None => format!("{verb} {}", key(call)),
        Some((resource, "")) => format!("{verb} {resource}"),
        Some((resource, rest)) if rest.ends_with('/') => {
            format!("{verb} {resource} in {}", object(call))
        }
        Some((resource, rest)) => format!("{verb} {resource} {rest}"),
    }
}

/// Describes an event, as in `the deletion of default/web`.
pub fn describe_event(event: &CallRecord) -> String {
    let what = match event.change {
        Some(ObjectChange::Added) => "the creation",
        Some(ObjectChange::Deleted) => "the deletion",
        _ => "an update",
    };
    format!("{what} of {}", object(event))
}
