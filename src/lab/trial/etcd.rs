//! Performs one operation on a register through etcd's API, and determines its outcome.
//!
//! # Meaning of `fail`
//!
//! An operation is a `fail` only if [`Error::is_without_effect`] returns true. A write is sent only
//! once, so its response is the store's first and only one. A read may be retried.
//!
//! # Operations that become transactions
//!
//! - A swap is a put on the condition that the old value is present.
//! - An append, which etcd's API lacks, swaps the value that it has just read for the longer one.
//!   If another client was faster, it reads again.

use bytes::Bytes;

use super::history_writer::{OperationEnd, PlannedOperation};
use super::workload::WorkloadReads;
use kvraft_checker::history::{Call, Found, Outcome};
use kvraft_etcd_client::{Client, Error, pb};
use pb::compare::{CompareTarget, TargetUnion};
use pb::request_op::Request;

/// Maximum number of swaps for one append. If other clients win all of them, the append fails.
const MAX_SWAP_ATTEMPTS: usize = 8;

/// Performs the operation.
pub async fn perform(
    client: &Client,
    planned: &PlannedOperation,
    reads: WorkloadReads,
) -> OperationEnd {
    let key = Bytes::from(planned.key.clone());
    to_completion(match &planned.call {
        Call::Read => read(client, key, reads).await,
        Call::Write(value) => {
            client.put(put_request(key, value.clone())).await.map(|put| written(put.header))
        }
        Call::Cas { old, new } => {
            swap(client, key, old.clone(), new.clone().unwrap_or_default()).await
        }
        Call::Delete => {
            let request = pb::DeleteRangeRequest { key, prev_kv: true, ..Default::default() };
            client.delete_range(request).await.map(|deleted| written(deleted.header))
        }
        Call::Append(more) => return append(client, key, more).await,
        other => return failed(format!("a register does not support {}", other.name())),
    })
}

async fn read(client: &Client, key: Bytes, reads: WorkloadReads) -> Result<Outcome, Error> {
    let serializable = reads == WorkloadReads::Stale;
    let answer = client.range(pb::RangeRequest { key, serializable, ..Default::default() }).await?;
    let found = Found::Value(answer.kvs.into_iter().next().map(|kv| kv.value));
    Ok(Outcome::Ok { found, rev: revision(answer.header) })
}

/// Values end with a counter, so every other put asks for the previous value.
pub(crate) fn put_request(key: Bytes, value: Bytes) -> pb::PutRequest {
    let prev_kv = value.last().is_some_and(|digit| digit % 2 == 0);
    pb::PutRequest { key, value, prev_kv, ..Default::default() }
}

async fn swap(
    client: &Client,
    key: Bytes,
    old: Option<Bytes>,
    new: Bytes,
) -> Result<Outcome, Error> {
    let (target, operand) = match old {
        Some(value) => (CompareTarget::Value, TargetUnion::Value(value)),
        None => (CompareTarget::Create, TargetUnion::CreateRevision(0)),
    };
    let compare = vec![pb::Compare {
        target: target.into(),
        key: key.clone(),
        target_union: Some(operand),
        ..Default::default()
    }];
    let success = vec![pb::RequestOp { request: Some(Request::RequestPut(put_request(key, new))) }];
    let answer = client.txn(pb::TxnRequest { compare, success, failure: Vec::new() }).await?;
    Ok(if answer.succeeded { written(answer.header) } else { Outcome::Mismatch })
}

async fn append(client: &Client, key: Bytes, more: &Bytes) -> OperationEnd {
    for _ in 0..MAX_SWAP_ATTEMPTS {
        // A stale read would only make the swap fail, so this read is always linearizable.
        let old = match read(client, key.clone(), WorkloadReads::Linearizable).await {
            Ok(Outcome::Ok { found: Found::Value(old), .. }) => old,
            Ok(_) => None,
            // No write has been sent yet.
            Err(error) => return failed(error.to_string()),
        };
        let new = [old.as_deref().unwrap_or_default(), more].concat();
        match swap(client, key.clone(), old, new.into()).await {
            Ok(Outcome::Mismatch) => {}
            done => return to_completion(done),
        }
    }
    failed(format!("all {MAX_SWAP_ATTEMPTS} swaps conflicted with another client"))
}

fn written(header: Option<pb::ResponseHeader>) -> Outcome {
    Outcome::Ok { found: Found::Nothing, rev: revision(header) }
}

/// Returns the revision in a header. A history does not require one.
fn revision(header: Option<pb::ResponseHeader>) -> Option<u64> {
    u64::try_from(header?.revision).ok()
}

fn to_completion(done: Result<Outcome, Error>) -> OperationEnd {
    match done {
        Ok(outcome) => OperationEnd { outcome, error: None },
        Err(error) if error.is_without_effect() => failed(error.to_string()),
        Err(error) => OperationEnd { outcome: Outcome::Unknown, error: Some(error.to_string()) },
    }
}

fn failed(why: String) -> OperationEnd {
    OperationEnd { outcome: Outcome::Failed, error: Some(why) }
}
