//! Interpretation of a response: what the client learned, and what remains unknown.

use super::properties::PropertyViolation;
use super::properties::soundness::unsound;
use kvraft_checker::register::RegisterResponse;
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_kv::{Answer, OperationResult, Outcome, Refusal, ResponseOp};
use kvraft_types::Revision;

/// Interpretation of a response.
pub enum ClientOutcome {
    /// Completed, with the result, its revision, and whether it changed anything.
    Done(RegisterResponse, Revision, bool),
    /// Completed stale read, which proves nothing.
    Stale,
    /// The history is compacted, by this request or an earlier one. This proves nothing about any
    /// key.
    Compacted,
    /// In a run with users: the command was applied or denied.
    Decided,
    /// The state machine's version is too old for the operation. The outcome is unknown, because an
    /// earlier attempt may arrive after an upgrade.
    Unsupported,
    /// The request certainly had no effect.
    NoEffect,
    /// The request may have had an effect.
    Unknown,
}

pub fn interpret(
    request: &Request,
    response: &Response,
) -> Result<ClientOutcome, PropertyViolation> {
    let wrong = |what: String| Err(unsound(what));
    match response {
        Response::Written(bytes) => match Outcome::decode(bytes) {
            Ok(outcome) => written(&outcome),
            Err(error) => wrong(format!("an outcome cannot be decoded: {error}")),
        },
        Response::Member(_) => wrong("unexpected response to a membership change".into()),
        Response::Answer(_) if request.is_write() => {
            wrong("a write was answered like a read".into())
        }
        Response::Answer(bytes) => match Answer::decode(bytes) {
            Ok(answer) => {
                let stale =
                    matches!(request, Request::Read { consistency: Consistency::Stale, .. });
                let value = answer.items.first().map(|item| item.value.clone());
                Ok(if stale {
                    ClientOutcome::Stale
                } else {
                    ClientOutcome::Done(RegisterResponse::Found(value), answer.revision, false)
                })
            }
            Err(error) => wrong(format!("an answer cannot be decoded: {error}")),
        },
        Response::Refused { why: RefusalReason::Invalid, message } => wrong(message.clone()),
        Response::Refused { .. } => Ok(ClientOutcome::NoEffect),
        Response::Unknown(_) => Ok(ClientOutcome::Unknown),
    }
}

fn written(outcome: &Outcome) -> Result<ClientOutcome, PropertyViolation> {
    let revision = outcome.revision;
    Ok(match &outcome.effect {
        OperationResult::Put { existed } => {
            ClientOutcome::Done(RegisterResponse::Written { existed: *existed }, revision, true)
        }
        OperationResult::Deleted { existed } => {
            ClientOutcome::Done(RegisterResponse::Written { existed: *existed }, revision, *existed)
        }
        OperationResult::Swapped => ClientOutcome::Done(RegisterResponse::Swapped, revision, true),
        OperationResult::Unchanged { found } => {
            let found = found.as_ref().map(|item| item.value.clone());
            ClientOutcome::Done(RegisterResponse::Found(found), revision, false)
        }
        OperationResult::Raised { .. } => {
            return Err(unsound("a client raised the version".into()));
        }
        OperationResult::Transaction(result) => match &result.responses[..] {
            [ResponseOp::Put { prev }, ResponseOp::Range { count: 1, .. }, besides @ ..]
                if besides.iter().all(|it| matches!(it, ResponseOp::Put { prev: None })) =>
            {
                ClientOutcome::Done(
                    RegisterResponse::Written { existed: prev.is_some() },
                    revision,
                    true,
                )
            }
            other => return Err(unsound(format!("a transaction missed its own put: {other:?}"))),
        },
        OperationResult::Compacted | OperationResult::Refused(Refusal::Compacted) => {
            ClientOutcome::Compacted
        }
        OperationResult::Refused(Refusal::UnknownVersion) => ClientOutcome::Unsupported,
        OperationResult::LeaseGranted
        | OperationResult::LeaseRevoked { .. }
        | OperationResult::LeasesCheckpointed
        | OperationResult::Alarm { .. }
        | OperationResult::Announced
        | OperationResult::Enlisted => {
            return Err(unsound("a client received the result of another operation".into()));
        }
        OperationResult::Refused(why) => {
            return Err(unsound(format!("a command was refused: {why}")));
        }
    })
}
