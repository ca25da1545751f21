//! Requests and responses of the native clients, as the checker's model takes them.

use kvraft_checker::history::message::{self, Header, Put, Refusal as Reason};
use kvraft_kv::protocol::Response;
use kvraft_kv::{
    Answer, Expected, Operation, OperationResult, Outcome, Refusal, RequestOp, ResponseOp,
};
use kvraft_requests::messages::{native, text, value};

/// Returns `None` for an operation that these clients do not send.
pub(super) fn write(operation: &Operation) -> Option<message::Request> {
    Some(match operation {
        Operation::Put { key, value } => native::put(key, value),
        Operation::Delete { key } => message::Request::delete(text(key)),
        Operation::CompareAndSwap { key, expected: Expected::Absent, value } => {
            native::compare_and_swap(key, None, value)
        }
        Operation::CompareAndSwap { key, expected: Expected::Value(old), value } => {
            native::compare_and_swap(key, Some(old), value)
        }
        Operation::Compact { revision } => {
            message::Request::Compact { at: revision.0.cast_signed() }
        }
        Operation::Transaction(txn) => {
            let success = txn.success.iter().map(step).collect::<Option<_>>()?;
            message::Request::Txn { compare: Vec::new(), success, failure: Vec::new() }
        }
        _ => return None,
    })
}

fn step(step: &RequestOp) -> Option<message::Request> {
    match step {
        RequestOp::Put(put) => Some(message::Request::Put(Put {
            key: text(&put.key),
            value: value(&put.value),
            previous: put.prev_kv,
            ..Put::default()
        })),
        RequestOp::Range(range) => Some(native::get(&range.start, false)),
        _ => None,
    }
}

/// Converts the last response to a request. Returns `None` if it leaves the outcome open.
pub(super) fn response(response: &Response) -> Option<(Header, message::Response)> {
    let (revision, response) = match response {
        Response::Written(bytes) => {
            let outcome = Outcome::decode(bytes).ok()?;
            (outcome.revision, result(&outcome.effect)?)
        }
        Response::Answer(bytes) => {
            let answer = Answer::decode(bytes).ok()?;
            (answer.revision, native::found(answer.items.first()))
        }
        Response::Refused { message, .. } => (
            Default::default(),
            message::Response::Refused { reason: None, error: message.clone() },
        ),
        Response::Member(_) | Response::Unknown(_) => return None,
    };
    Some((Header::at(revision.0.cast_signed()), response))
}

fn result(result: &OperationResult) -> Option<message::Response> {
    Some(match result {
        OperationResult::Put { existed } => native::written(*existed),
        OperationResult::Deleted { existed } => native::deleted(*existed),
        OperationResult::Swapped => native::swapped(),
        OperationResult::Unchanged { found } => native::unchanged(found.as_ref()),
        OperationResult::Compacted => message::Response::Done,
        OperationResult::Refused(why @ Refusal::Compacted) => {
            message::Response::Refused { reason: Some(Reason::Compacted), error: why.to_string() }
        }
        OperationResult::Transaction(txn) => {
            native::transaction(txn.succeeded, txn.responses.iter().map(step_result))
        }
        _ => return None,
    })
}

fn step_result(step: &ResponseOp) -> message::Response {
    match step {
        ResponseOp::Put { prev } => {
            let previous = prev.as_ref().map(|it| Box::new(native::item(it)));
            message::Response::Put { previous, existed: None }
        }
        ResponseOp::Range { items, .. } => native::found(items.first()),
        _ => message::Response::Done,
    }
}
