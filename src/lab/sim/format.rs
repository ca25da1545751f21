//! Text descriptions of messages, entries and requests.

use std::time::Duration;

use super::SimulatedCore;
use super::properties::with_term_and_vote;
use kvraft_chaos::link::Class;
use kvraft_core_api::printer::Printer;
use kvraft_core_api::{
    CoreMessage, Entry, MessageSummary, Payload, Persist, SignedCommand, TermAndVote,
};
use kvraft_kv::auth::{Caller, Envelope, Receipt};
use kvraft_kv::protocol::{LeaseRequest, Request, Response};
use kvraft_kv::{
    AlarmUpdate, Answer, Command, Expected, Operation, OperationResult, Outcome, Query, RequestOp,
    Transaction, after,
};
use kvraft_replica::{Observation, PeerMessage};

pub use kvraft_core_api::printer::configuration;

/// Printer for traces of the key-value store, which decodes commands and keeps lines short.
pub const PRINTER: Printer = Printer { command, shows_progress: false };

/// Formats an entry as `5/2 k1 := c1-3`: index, term and content.
pub fn entry(entry: &Entry) -> String {
    PRINTER.entry(entry)
}

/// Describes the content of an entry.
pub fn payload(payload: &Payload) -> String {
    PRINTER.payload(payload)
}

/// Formats a key or a value. Dots at the end are padding and left out.
fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim_end_matches('.').to_owned()
}

/// Describes the operation of a command.
pub fn command(bytes: &[u8]) -> String {
    let bytes = SignedCommand::strip(bytes);
    match Envelope::open(bytes) {
        Envelope { caller: Caller::Anonymous, .. } => {}
        Envelope { caller, operation, command: bytes } => {
            let what = operation.map_or_else(|| command(bytes), |it| format!("{it:?}"));
            return format!("{what} (by {})", caller.user().unwrap_or("the cluster"));
        }
    }
    match Command::decode(bytes).map(|command| command.operation) {
        Ok(Operation::Put { key, value }) => format!("{} := {}", text(&key), text(&value)),
        Ok(Operation::Delete { key }) => format!("delete {}", text(&key)),
        Ok(Operation::CompareAndSwap { key, expected, value }) => {
            let expected = match expected {
                Expected::Absent => "absent".to_owned(),
                Expected::Value(value) => text(&value),
                Expected::ModRevision(revision) => format!("revision {revision}"),
            };
            format!("{} := {} if {expected}", text(&key), text(&value))
        }
        Ok(Operation::RaiseVersion { to }) => format!("state machine version {to}"),
        Ok(Operation::Transaction(transaction)) => self::transaction(&transaction),
        Ok(Operation::Compact { revision }) => format!("compact to revision {revision}"),
        Ok(Operation::LeaseGrant { id, ttl }) => format!("lease {id} for {ttl} s"),
        Ok(Operation::LeaseRevoke { id }) => format!("lease {id} ends"),
        Ok(Operation::LeaseCheckpoint(leases)) => format!("checkpoint of {} leases", leases.len()),
        Ok(Operation::Alarm(AlarmUpdate { alarm, is_on })) => {
            format!(
                "alarm {:?} of node {} {}",
                alarm.kind,
                alarm.member,
                if is_on { "on" } else { "off" }
            )
        }
        Ok(Operation::Announce(it)) => format!("node {} is called {}", it.node, it.name),
        Ok(Operation::Enlist { node }) => format!("node {node} is to become a voter"),
        Err(_) => "an undecodable command".to_owned(),
    }
}

/// Formats a transaction as `{k1 := c1-3, k1?}`, or as `if all 2 hold {…} else {…}` if it has
/// comparisons.
fn transaction(transaction: &Transaction) -> String {
    let list = |operations: &[RequestOp]| {
        let parts: Vec<_> = operations.iter().map(operation).collect();
        format!("{{{}}}", parts.join(", "))
    };
    let (success, failure) = (list(&transaction.success), list(&transaction.failure));
    match transaction.compare.len() {
        0 => success,
        count => format!("if all {count} hold {success} else {failure}"),
    }
}

fn operation(operation: &RequestOp) -> String {
    match operation {
        RequestOp::Range(range) => format!("{}?", span_of_keys(&range.start, &range.end)),
        RequestOp::Put(put) => format!("{} := {}", text(&put.key), text(&put.value)),
        RequestOp::DeleteRange(it) => format!("delete {}", span_of_keys(&it.start, &it.end)),
        RequestOp::Transaction(inner) => transaction(inner),
    }
}

/// Formats a single key, or a range with its exclusive end.
fn span_of_keys(start: &[u8], end: &[u8]) -> String {
    if *end == after(start)[..] { text(start) } else { format!("{}..{}", text(start), text(end)) }
}

/// Describes a change of a node's log or state machine, if it belongs in the trace.
pub fn observation<C: SimulatedCore>(observation: &Observation<C>) -> Option<String> {
    match observation {
        Observation::Asked(persist) => Some(write(&with_term_and_vote::<C>(persist))),
        Observation::Durable(_) | Observation::ReadLog { .. } => None,
        Observation::SnapshotSaved { index } => Some(format!("has taken a snapshot of {index}")),
        Observation::Compacted { to } => Some(format!("may compact its log up to {to}")),
        Observation::Installed { index } => Some(format!("installs the snapshot of {index}")),
        Observation::Applied { index, term, payload: says, .. } => {
            Some(format!("applies {index}/{term} {}", payload(says)))
        }
    }
}

/// Describes the changes that a write makes to the log.
pub fn write(persist: &Persist<TermAndVote>) -> String {
    let mut parts = Vec::new();
    if let Some(mark) = &persist.snapshot {
        let log = if persist.discard_log { ", and drops its log" } else { "" };
        parts.push(format!("begins its log with snapshot {}/{}{log}", mark.index, mark.term));
    }
    if let Some(from) = persist.truncate_from {
        parts.push(format!("removes its entries from {from} on"));
    }
    if !persist.entries.is_empty() {
        let entries: Vec<_> = persist.entries.iter().map(entry).collect();
        parts.push(format!("appends {}", entries.join(", ")));
    }
    if let Some(hard) = &persist.hard_state {
        parts.push(match hard.voted_for {
            Some(candidate) => format!("is in term {} and votes for {candidate}", hard.term),
            None => format!("is in term {}", hard.term),
        });
    }
    parts.join(", ")
}

/// Formats a duration with few digits.
pub fn duration(time: Duration) -> String {
    match time.as_secs_f64() * 1e3 {
        millis if millis < 1.0 => "less than 1 ms".to_owned(),
        millis if millis < 1e3 => format!("{millis:.0} ms"),
        millis => format!("{:.1} s", millis / 1e3),
    }
}

/// Describes a message between nodes.
pub fn peer_message<C: SimulatedCore>(message: &PeerMessage<C::Message>) -> String {
    match message {
        PeerMessage::Consensus(message) => C::describe(message),
        PeerMessage::Forward { request: it, .. } => format!("for a client: {}", request(it)),
        PeerMessage::ForwardReply { response: it, .. } => format!("to a client: {}", response(it)),
        PeerMessage::ForwardQuestion { ticket, .. } => {
            format!("question about the forward {ticket}")
        }
        PeerMessage::ForwardUnknown { ticket, why, .. } => {
            format!("answer about the forward {ticket}: unknown: {why}")
        }
        PeerMessage::StateHash { index, hash } => format!("state {hash:x} at {index}"),
        PeerMessage::Supports { version } => format!("knows version {version}"),
        PeerMessage::RepairRequest { index, .. } => format!("who has entry {index}?"),
        PeerMessage::RepairReply { index, .. } => format!("about entry {index}"),
        PeerMessage::SnapshotRequest { covers, offset, .. } => {
            format!("who has a snapshot that covers {covers}? from byte {offset}")
        }
        PeerMessage::SnapshotReply { index, offset, .. } => {
            format!("chunk of the snapshot of {index}, from byte {offset}")
        }
    }
}

/// Describes a client's request.
pub fn request(request: &Request) -> String {
    match request {
        Request::Write { command } => self::command(command),
        Request::Member(order) => format!("{order:?}"),
        Request::Read { consistency, query } => {
            let key = match Query::decode(query) {
                Ok(Query::Get { key }) => text(&key),
                _ => "many keys".to_owned(),
            };
            format!("{key}? ({})", format!("{consistency:?}").to_lowercase())
        }
        Request::Lease { id, ask: LeaseRequest::KeepAlive } => format!("keep lease {id} alive"),
        Request::Lease { id, ask: LeaseRequest::TimeToLive } => {
            format!("how long does lease {id} last?")
        }
    }
}

/// Describes the response to a client.
pub fn response(response: &Response) -> String {
    match response {
        Response::Written(bytes)
            if let Ok(Receipt { outcome: Err(why), .. }) = Receipt::decode(bytes.clone()) =>
        {
            format!("refused: {why}")
        }
        Response::Written(outcome) => match Outcome::decode(outcome) {
            Ok(Outcome { revision, effect: OperationResult::Unchanged { found } }) => {
                let found = found.map_or("absent".to_owned(), |found| text(&found.value));
                format!("unchanged: it is {found} (revision {revision})")
            }
            Ok(Outcome { revision, effect: OperationResult::Refused(why) }) => {
                format!("not done: {why} (revision {revision})")
            }
            Ok(outcome) => format!("written (revision {})", outcome.revision),
            Err(_) => "written".to_owned(),
        },
        Response::Member(result) => format!("{result:?}"),
        Response::Answer(answer) => match Answer::decode(answer) {
            Ok(answer) => {
                let item = answer.items.first();
                let value = item.map_or("absent".to_owned(), |item| text(&item.value));
                format!("{value} (revision {})", answer.revision)
            }
            Err(_) => "answered".to_owned(),
        },
        Response::Refused { message, .. } => format!("refused: {message}"),
        Response::Unknown(why) => format!("unknown: {why}"),
    }
}

/// Returns the class and the size of a message on a link. The class is the same as in a real node
/// (`node::send_queue`). The size is approximately that on the wire.
pub fn class_and_size<C: SimulatedCore>(message: &PeerMessage<C::Message>) -> (Class, usize) {
    match message {
        PeerMessage::Consensus(message) => match message.summary() {
            MessageSummary::Urgent => (Class::Control, C::link_bytes(message)),
            _ => (Class::Bulk, C::link_bytes(message)),
        },
        PeerMessage::Forward { request, .. } => {
            let payload = match request {
                Request::Write { command: bytes } | Request::Read { query: bytes, .. } => {
                    bytes.len()
                }
                Request::Lease { .. } => 0,
                Request::Member(_) => 64,
            };
            (Class::Bulk, 64 + payload)
        }
        PeerMessage::ForwardReply { response, .. } => match response {
            Response::Written(bytes) | Response::Answer(bytes) => (Class::Bulk, 64 + bytes.len()),
            Response::Refused { .. } | Response::Unknown(_) | Response::Member(_) => {
                (Class::Bulk, 128)
            }
        },
        PeerMessage::ForwardUnknown { .. } => (Class::Bulk, 128),
        PeerMessage::SnapshotReply { chunk, .. } => (Class::Bulk, 80 + chunk.data.len()),
        PeerMessage::ForwardQuestion { .. }
        | PeerMessage::StateHash { .. }
        | PeerMessage::Supports { .. }
        | PeerMessage::SnapshotRequest { .. }
        | PeerMessage::RepairRequest { .. }
        | PeerMessage::RepairReply { .. } => (Class::Bulk, 64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_kv::{PutRequest, RangeRequest, Refusal};
    use kvraft_types::Revision;

    #[test]
    fn a_transaction_lists_its_operations() {
        let put = |key: &'static str| {
            let (key, value) = (key.into(), "1..".into());
            RequestOp::Put(PutRequest { key, value, ..PutRequest::default() })
        };
        let (start, end) = ("k1".into(), after(b"k1"));
        let range = RequestOp::Range(RangeRequest { start, end, ..RangeRequest::default() });
        let success = vec![put("k1"), range, put("k2")];
        let operation = Operation::Transaction(Transaction { success, ..Transaction::default() });
        let bytes = Command { session: None, operation }.encode();
        assert_eq!(command(&bytes), "{k1 := 1, k1?, k2 := 1}");
    }

    #[test]
    fn a_refused_write_is_not_described_as_written() {
        let effect = OperationResult::Refused(Refusal::UnknownVersion);
        let outcome = Outcome { revision: Revision(7), effect };
        let description = response(&Response::Written(outcome.encode()));
        assert!(description.starts_with("not done: "), "{description}");
    }
}
