//! Performs one operation with the native client, and determines its outcome.
//!
//! # Meaning of `fail`
//!
//! An operation is a `fail` only if it certainly had no effect and never will, as reported by
//! [`ClientError::is_without_effect`]. The client retries by itself. A write carries its session's
//! stamp, so it is applied once, however often it is sent. If *any* attempt may have arrived, the
//! operation is an `info`, whatever the last response was. A read has no effect, so a failed read
//! is never in doubt.
//!
//! # Appends
//!
//! The store has no append. Here, an append reads the value and swaps exactly that value for the
//! longer one, again and again until the swap succeeds. At that moment, the value grows by the
//! appended piece, as it does in an append. Swaps that found another value changed nothing, so only
//! the last one can be in doubt.

use bytes::Bytes;

use super::history_writer::{OperationEnd, PlannedOperation};
use super::recorder::native::RecordedClient;
use super::workload::WorkloadReads;
use kvraft_checker::history::{Call, Found, Outcome};
use kvraft_client::{CasResponse, ClientError};
use kvraft_types::Revision;

/// Maximum number of swaps for one append. If other clients win all of them, the append fails.
const MAX_SWAP_ATTEMPTS: usize = 8;

/// Performs the operation.
pub(crate) async fn perform(
    client: RecordedClient<'_>,
    planned: &PlannedOperation,
    reads: WorkloadReads,
) -> OperationEnd {
    let key = &planned.key;
    let done = match &planned.call {
        Call::Read => {
            read(client, key, reads).await.map(|(found, rev)| ok(Found::Value(found), rev))
        }
        Call::Write(value) => {
            client.put(key, value).await.map(|put| ok(Found::Nothing, put.revision))
        }
        Call::Cas { old, new } => swap(client, key, old, new.clone().unwrap_or_default()).await,
        Call::Append(more) => return append(client, key, more).await,
        Call::Delete => {
            client.delete(key).await.map(|deleted| ok(Found::Nothing, deleted.revision))
        }
        other => {
            let error = format!("the native client does not support {}", other.name());
            return OperationEnd { outcome: Outcome::Failed, error: Some(error) };
        }
    };
    to_completion(done)
}

async fn read(
    client: RecordedClient<'_>,
    key: &str,
    reads: WorkloadReads,
) -> Result<(Option<Bytes>, Revision), ClientError> {
    let got = client.get(key, reads.into()).await?;
    Ok((got.item.map(|item| item.value), got.revision))
}

async fn swap(
    client: RecordedClient<'_>,
    key: &str,
    old: &Option<Bytes>,
    new: Bytes,
) -> Result<Outcome, ClientError> {
    Ok(match client.compare_and_swap(key, old, new).await? {
        CasResponse::Swapped { revision } => ok(Found::Nothing, revision),
        CasResponse::Unchanged { .. } => Outcome::Mismatch,
    })
}

async fn append(client: RecordedClient<'_>, key: &str, more: &Bytes) -> OperationEnd {
    for _ in 0..MAX_SWAP_ATTEMPTS {
        // A stale read would only make the swap fail, so this read is always linearizable.
        let old = match read(client, key, WorkloadReads::Linearizable).await {
            Ok((found, _)) => found,
            Err(error) => return to_completion(Err(error)),
        };
        let new = [old.as_deref().unwrap_or_default(), more].concat();
        match swap(client, key, &old, new.into()).await {
            Ok(Outcome::Mismatch) => {}
            done => return to_completion(done),
        }
    }
    let error = format!("all {MAX_SWAP_ATTEMPTS} swaps conflicted with another client");
    OperationEnd { outcome: Outcome::Failed, error: Some(error) }
}

fn ok(found: Found, revision: Revision) -> Outcome {
    Outcome::Ok { found, rev: Some(revision.0) }
}

fn to_completion(done: Result<Outcome, ClientError>) -> OperationEnd {
    match done {
        Ok(outcome) => OperationEnd { outcome, error: None },
        Err(error) => OperationEnd { outcome: outcome(&error), error: Some(error.brief()) },
    }
}

fn outcome(error: &ClientError) -> Outcome {
    match error.is_without_effect() {
        true => Outcome::Failed,
        false => Outcome::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use kvraft_client::FailureDetails;

    #[test]
    fn only_errors_that_rule_out_an_effect_are_failures() {
        let trouble =
            || Box::new(FailureDetails::new(true, Duration::from_secs(1), "silence".into()));
        let certain = [
            ClientError::Invalid("too long".into()),
            ClientError::Refused("the disk is full".into()),
            ClientError::NoQuorum(trouble()),
            ClientError::NotProposed(trouble()),
        ];
        assert!(certain.iter().all(|error| outcome(error) == Outcome::Failed));
        assert_eq!(outcome(&ClientError::Unknown(trouble())), Outcome::Unknown);
    }
}
