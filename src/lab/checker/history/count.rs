//! The calls of a history's clients, and their number by function and outcome.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::log::{Exchange, Topic};
use super::message::{Request, Response};
use super::{FUNCTIONS, History, Operation, Outcome};

/// Number of calls of one function, by outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Count {
    pub f: &'static str,
    pub ok: u64,
    pub fail: u64,
    pub mismatch: u64,
    pub info: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Ok,
    Failed,
    /// The store has answered, but a condition did not hold.
    Mismatch,
    Unknown,
}

/// An operation, or a request of etcd's API that no operation stands for.
#[derive(Clone, Copy, Debug)]
pub struct CallSummary {
    /// One of [`FUNCTIONS`].
    pub f: &'static str,
    pub ending: Ending,
    /// Times of the call and of its first response, if the history has both.
    pub span: Option<(u64, u64)>,
    /// True if a success shows that the store takes writes.
    pub is_write: bool,
}

impl CallSummary {
    fn of_operation(operation: &Operation) -> CallSummary {
        CallSummary {
            f: operation.call.name(),
            ending: match operation.outcome {
                Outcome::Ok { .. } => Ending::Ok,
                Outcome::Failed => Ending::Failed,
                Outcome::Mismatch => Ending::Mismatch,
                Outcome::Unknown => Ending::Unknown,
            },
            span: operation.called.time.zip(operation.ended.and_then(|ended| ended.time)),
            is_write: !operation.call.only_looks(),
        }
    }

    /// Returns `None` for a compaction or a request of an election, which have no function.
    fn of_exchange(exchange: &Exchange) -> Option<CallSummary> {
        use Request::*;
        let f = match &exchange.request {
            Range(_) => "read",
            Put(_) => "write",
            Delete(_) => "delete",
            Lock { .. } | Unlock { .. } => "lock",
            request if request.is_lock_transaction() => "lock",
            Txn { .. } => "txn",
            Grant { .. } | KeepAlive { .. } | Revoke { .. } | TimeToLive { .. } | Leases => "lease",
            Watch(_) => "watch",
            _ => return None,
        };
        let answer = exchange.outcome();
        let ending = match answer.response() {
            Response::Unknown { .. } => Ending::Unknown,
            Response::Refused { reason: None, .. } => Ending::Failed,
            Response::Refused { .. }
            | Response::Txn { succeeded: false, .. }
            | Response::Lease { ttl: ..=0, .. } => Ending::Mismatch,
            _ => Ending::Ok,
        };
        let span = exchange.called.time.zip(answer.reply.at.time);
        Some(CallSummary { f, ending, span, is_write: answer.is_change() })
    }
}

impl History {
    /// Returns the operations, and then the other requests. If a history has operations for
    /// transactions, leases, locks or watches, they stand for all its requests.
    pub fn calls(&self) -> impl Iterator<Item = CallSummary> {
        let operations = self.operations.iter().map(CallSummary::of_operation);
        let is_complete =
            operations.clone().any(|call| matches!(call.f, "txn" | "lease" | "lock" | "watch"));
        let names = self.operations.iter().map(|operation| &self.keys[operation.key].name);
        let registers = BTreeSet::from_iter(names.map(|name| Topic::key(name)));
        let exchanges = if is_complete { &[][..] } else { &self.messages.exchanges };
        let others = exchanges.iter().filter(move |exchange| {
            !Topic::all_of(&exchange.request).any(|topic| registers.contains(&topic))
        });
        operations.chain(others.filter_map(CallSummary::of_exchange))
    }

    /// Returns the counts of each function that occurs, in the order of [`FUNCTIONS`].
    pub fn counts(&self) -> Vec<Count> {
        let mut counts = BTreeMap::new();
        for CallSummary { f, ending, .. } in self.calls() {
            let count = counts.entry(f).or_insert_with(|| Count { f, ..Count::default() });
            let counter = match ending {
                Ending::Ok => &mut count.ok,
                Ending::Failed => &mut count.fail,
                Ending::Mismatch => &mut count.mismatch,
                Ending::Unknown => &mut count.info,
            };
            *counter += 1;
        }
        FUNCTIONS.iter().filter_map(|f| counts.remove(f)).collect()
    }
}
