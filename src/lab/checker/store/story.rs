//! Requests and responses as the steps of a story.

use std::fmt;

use crate::explanation::{describe_position, quote};
use crate::history::log::{Answer, Keys, lock_name};
use crate::history::message::{
    Bounds, Expected, Id, Operand, Put, Range, Relation, Request, Response, SortField, WatchMessage,
};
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
            Request::Put(put) => f.write_str(&describe_put(put)),
            Request::Delete(delete) => write!(f, "a delete of {}", key_name(&delete.keys().name())),
            Request::Txn { compare, success, failure } => {
                let conditions = compare.iter().map(|(key, it)| describe_condition(key, it));
                let steps = conditions.chain(success.iter().map(Self::to_string));
                let steps = steps.chain(failure.iter().map(|it| format!("else {it}")));
                write!(f, "a transaction ({})", Vec::from_iter(steps).join("; "))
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
            Request::Campaign { key, .. } => {
                write!(f, "a campaign in the election {} with {lease}", key_name(lock_name(key)))
            }
            Request::Proclaim { key, value, .. } => {
                write!(f, "a proclamation of {} by {}", quote(value.as_bytes()), key_name(key))
            }
            Request::Resign { key } => write!(f, "a resignation of {}", key_name(key)),
            Request::Leader { name } => write!(f, "a request for the leader of {}", key_name(name)),
            Request::Observe { name } => write!(f, "an observer of {}", key_name(name)),
        }
    }
}

fn describe_put(put: &Put) -> String {
    let value =
        if put.keeps_value { "its old value".to_owned() } else { quote(put.value.as_bytes()) };
    let lease = match put.lease {
        _ if put.keeps_lease => " with its old lease".to_owned(),
        Id::NONE => String::new(),
        id => format!(" with {}", lease_name(id)),
    };
    format!("a put of {} = {value}{lease}", key_name(&put.key))
}

fn describe_bounds(field: SortField, bounds: Bounds) -> String {
    let field = field_name(field);
    match bounds {
        [least, 0] => format!(" with {field} from {least}"),
        [least, most] => format!(" with {field} from {least} to {most}"),
    }
}

fn field_name(field: SortField) -> &'static str {
    match field {
        SortField::Key => "key",
        SortField::Version => "version",
        SortField::Created => "create_revision",
        SortField::Modified => "mod_revision",
        SortField::Value => "value",
    }
}

fn describe_range(range: &Range) -> String {
    let options = [
        (range.at != 0, format!(" at revision {}", range.at)),
        (range.limit != 0, format!(" with limit {}", range.limit)),
        (range.modified != [0; 2], describe_bounds(SortField::Modified, range.modified)),
        (range.created != [0; 2], describe_bounds(SortField::Created, range.created)),
        (range.sort_by != SortField::Key, format!(" sorted by {}", field_name(range.sort_by))),
        (range.descending, " in descending order".to_owned()),
        (range.keys_only, " without values".to_owned()),
        (range.streamed, " as a stream".to_owned()),
    ];
    let options: String =
        options.into_iter().filter_map(|(is_set, it)| is_set.then_some(it)).collect();
    let kind = if range.count_only { "count" } else { "read" };
    format!("a {kind} of {}{options}", key_name(&range.keys().name()))
}

fn describe_condition(key: &str, expected: &Expected) -> String {
    let key = key_name(&Keys::compared(key, expected).name());
    match expected {
        Expected::Absent => format!("if {key} is absent"),
        Expected::Value(value) => format!("if {key} = {}", quote(value.as_bytes())),
        Expected::Modified(rev) => format!("if {key} has mod_revision {rev}"),
        Expected::Compared { relation, operand, .. } => {
            let sign = match relation {
                Relation::Equal => "=",
                Relation::NotEqual => "!=",
                Relation::Less => "<",
                Relation::Greater => ">",
            };
            match operand {
                Operand::Version(number) => format!("if {key} has version {sign} {number}"),
                Operand::Created(rev) => format!("if {key} has create_revision {sign} {rev}"),
                Operand::Modified(rev) => format!("if {key} has mod_revision {sign} {rev}"),
                Operand::Lease(id) => format!("if {key} has lease {sign} {}", LeaseId(id.0)),
                Operand::Value(value) => format!("if {key} {sign} {}", quote(value.as_bytes())),
            }
        }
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

/// Completes a sentence whose subject is the request.
pub fn describe_response(response: &Response, rev: i64) -> String {
    match response {
        Response::Unknown { .. } => "has an unknown outcome".to_owned(),
        Response::Refused { error, .. } => format!("failed with `{}`", error.escape_debug()),
        Response::Txn { succeeded: false, .. } => format!("did not match (revision {rev})"),
        Response::Range { .. } | Response::Leases(_) | Response::Leader(_) => {
            format!("was answered (revision {rev})")
        }
        Response::Lease { ttl, .. } | Response::TimeToLive { ttl, .. } => {
            format!("returned a TTL of {ttl} s")
        }
        Response::Watch(message) => describe_message(message, rev),
        _ => format!("succeeded (revision {rev})"),
    }
}

impl fmt::Display for Answer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.to.node.map_or_else(String::new, |node| format!(" on node {node}"));
        write!(f, "{} began{node} {} and ", self.to.request, describe_position(self.to.called))?;
        if let Response::Unknown { .. } = self.response() {
            return f.write_str("its outcome is unknown");
        }
        let response = describe_response(self.response(), self.rev());
        write!(f, "{response} {}", describe_position(self.reply.at))
    }
}
