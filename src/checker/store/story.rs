//! Requests and responses as the steps of a story.

use std::fmt;

use crate::explanation::{describe_position, quote};
use crate::history::log::{Answer, lock_name};
use crate::history::message::{Expected, Id, Range, Request, Response, WatchMessage};
use kvraft_types::LeaseId;

pub(super) fn lease_name(id: Id) -> String {
    format!("lease {}", LeaseId(id.0))
}

pub(super) fn key_name(key: &str) -> String {
    format!("`{}`", key.escape_debug())
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lease = self.lease().map(lease_name).unwrap_or_default();
        match self {
            Request::Range(range) => f.write_str(&describe_range(range)),
            Request::Put { key, value, .. } => {
                let with = if lease.is_empty() { "" } else { " with " };
                write!(f, "a put of {} = {}{with}{lease}", key_name(key), quote(value.as_bytes()))
            }
            Request::Delete { key, .. } => write!(f, "a delete of {}", key_name(key)),
            Request::Txn { compare, success, .. } => {
                let conditions = compare.iter().map(|(key, it)| describe_condition(key, it));
                let steps = Vec::from_iter(conditions.chain(success.iter().map(Self::to_string)));
                write!(f, "a transaction ({})", steps.join("; "))
            }
            Request::Compact { at } => write!(f, "a compaction at revision {at}"),
            Request::Watch(watch) => {
                write!(f, "a watch of {}", key_name(&watch.keys().name()))?;
                if watch.start == 0 { Ok(()) } else { write!(f, " from revision {}", watch.start) }
            }
            Request::Grant { ttl, .. } => write!(f, "a grant of {lease} for {ttl} s"),
            Request::KeepAlive { .. } => write!(f, "a keep-alive of {lease}"),
            Request::Revoke { .. } => write!(f, "a revocation of {lease}"),
            Request::TimeToLive { .. } => write!(f, "a request for the TTL of {lease}"),
            Request::Leases => f.write_str("a request for all leases"),
            Request::Lock { key, .. } => {
                write!(f, "a request for the lock {} with {lease}", key_name(lock_name(key)))
            }
            Request::Unlock { key } => write!(f, "an unlock of {}", key_name(key)),
        }
    }
}

fn describe_range(range: &Range) -> String {
    let options = [
        (range.at != 0, format!(" at revision {}", range.at)),
        (range.limit != 0, format!(" with limit {}", range.limit)),
        (range.descending, " in descending order".to_owned()),
        (range.keys_only, " without values".to_owned()),
    ];
    let options: String =
        options.into_iter().filter_map(|(is_set, it)| is_set.then_some(it)).collect();
    let kind = if range.count_only { "count" } else { "read" };
    format!("a {kind} of {}{options}", key_name(&range.keys().name()))
}

fn describe_condition(key: &str, expected: &Expected) -> String {
    let key = key_name(key);
    match expected {
        Expected::Absent => format!("if {key} is absent"),
        Expected::Value(value) => format!("if {key} = {}", quote(value.as_bytes())),
        Expected::Modified(rev) => format!("if {key} has mod_revision {rev}"),
    }
}

fn describe_message(message: &WatchMessage, rev: i64) -> String {
    match &message.events[..] {
        [first, .., last] if first.item.modified != last.item.modified => {
            format!("received revisions {} to {}", first.item.modified, last.item.modified)
        }
        [first, ..] => format!("received revision {}", first.item.modified),
        [] if message.canceled => "was canceled".to_owned(),
        [] if message.created => format!("was created (revision {rev})"),
        [] => format!("was notified of progress to revision {rev}"),
    }
}

impl fmt::Display for Answer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.to.node.map_or_else(String::new, |node| format!(" on node {node}"));
        write!(f, "{} began{node} {} and ", self.to.request, describe_position(self.to.called))?;
        let rev = self.rev();
        let response = match self.response() {
            Response::Unknown { .. } => return f.write_str("its outcome is unknown"),
            Response::Refused { error, .. } => format!("failed with `{}`", error.escape_debug()),
            Response::Txn { succeeded: false, .. } => format!("did not match (revision {rev})"),
            Response::Range { .. } | Response::Leases(_) => {
                format!("was answered (revision {rev})")
            }
            Response::Lease { ttl, .. } | Response::TimeToLive { ttl, .. } => {
                format!("returned a TTL of {ttl} s")
            }
            Response::Watch(message) => describe_message(message, rev),
            _ => format!("succeeded (revision {rev})"),
        };
        write!(f, "{response} {}", describe_position(self.reply.at))
    }
}
