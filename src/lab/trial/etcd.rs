//! Performs one operation through etcd's API, and determines its outcome.
//!
//! # Meaning of `fail`
//!
//! An operation is a `fail` only if [`Error::is_without_effect`] returns true. A write is sent only
//! once, so its response is the store's first and only one. A read may be retried.
//!
//! # Operations that become transactions
//!
//! - A swap is a put on the condition that the old value is present.
//! - Acquiring a lock puts the holder's name if the key is absent. Releasing it deletes the key if
//!   it holds the client's own name.
//! - An append, which etcd's API lacks, puts the whole value on the condition that the value just
//!   read is still present. Otherwise, it reads again and retries.
//!
//! If a condition does not hold, it may be one of the transaction's checks or the assumption of an
//! append. The response shows which, because it contains the checked values of the same moment.
//! Locks through the lock service work differently: see [`lock_service`].

use bytes::Bytes;

use super::completion::{error_completion, ok};
use super::history_writer::OperationEnd;
use super::lock_service;
use super::planned_operation::PlannedOperation;
use super::workload::{WorkloadKind, WorkloadReads};
use kvraft_checker::history::{Call, Found, Outcome, Step, TxnAction};
use kvraft_etcd_client::{Client, Error, Reason, pb};
use kvraft_types::LeaseId;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;
use pb::response_op::Response;

/// Maximum number of attempts for a transaction that appends. If other clients win all of them, it
/// fails.
const MAX_ATTEMPTS: usize = 8;

/// Performs the operation.
pub async fn perform(
    client: &Client,
    planned: &PlannedOperation,
    reads: WorkloadReads,
) -> OperationEnd {
    let key = || Bytes::from(planned.key().to_owned());
    let lease = planned.lease.unwrap_or_default();
    let done = match &planned.call {
        Call::Read => read(client, key(), reads).await,
        Call::Write(value) => write(client, key(), value.clone(), lease).await,
        Call::Cas { old, new } => {
            let then = change(&key(), new.as_ref(), lease);
            only_if(client, value_equals(&key(), old.as_ref()), then, Outcome::Mismatch).await
        }
        Call::Delete => delete(client, key()).await,
        Call::Txn(steps) => return transaction(client, planned, steps).await,
        Call::Grant(ttl) => {
            let granted = client.lease_grant(*ttl, lease).await;
            granted.map(|granted| ok(Found::Life(granted.ttl), None))
        }
        Call::KeepAlive => match client.lease_keep_alive_once(lease).await {
            Ok(Some(_)) => Ok(ok(Found::Nothing, None)),
            Ok(None) => Ok(Outcome::Mismatch),
            Err(error) => Err(error),
        },
        Call::Revoke => match client.lease_revoke(lease).await {
            Err(error) if is_lease_not_found(&error) => Ok(Outcome::Mismatch),
            done => done.map(|()| ok(Found::Nothing, None)),
        },
        Call::Acquire(_) if planned.kind == WorkloadKind::LockService => {
            return lock_service::acquire(client, key(), lease).await;
        }
        Call::Release(_) if planned.kind == WorkloadKind::LockService => {
            return lock_service::release(client, key(), lease).await;
        }
        Call::Acquire(holder) => {
            let then = change(&key(), Some(holder), lease);
            // The history has no mismatch for an acquire, so it is a failure if another client
            // holds the lock.
            only_if(client, value_equals(&key(), None), then, Outcome::Failed).await
        }
        Call::Release(holder) => {
            let then = change(&key(), None, lease);
            only_if(client, value_equals(&key(), Some(holder)), then, Outcome::Mismatch).await
        }
        Call::Append(more) => {
            let step = Step { key: 0, deed: TxnAction::Append(more.clone()) };
            let mut ended = transaction(client, planned, &[step]).await;
            if let Outcome::Ok { found, .. } = &mut ended.outcome {
                *found = Found::Nothing;
            }
            return ended;
        }
        Call::Watch { .. } => {
            return failed(format!(
                "the trial's etcd client does not support {}",
                planned.call.name()
            ));
        }
    };
    match done {
        Ok(Outcome::Failed) => failed("another client holds the lock".to_owned()),
        Ok(outcome) => OperationEnd { outcome, error: None },
        Err(error) => error_completion(&error),
    }
}

async fn read(client: &Client, key: Bytes, reads: WorkloadReads) -> Result<Outcome, Error> {
    let serializable = reads == WorkloadReads::Stale;
    let request = pb::RangeRequest { key, serializable, ..Default::default() };
    let answer = client.range(request).await?;
    let rev = revision(answer.header.as_ref());
    Ok(ok(Found::Value(answer.kvs.into_iter().next().map(|kv| kv.value)), rev))
}

async fn write(
    client: &Client,
    key: Bytes,
    value: Bytes,
    lease: LeaseId,
) -> Result<Outcome, Error> {
    let answer = client.put(put_request(key, value, lease)).await?;
    Ok(ok(Found::Nothing, revision(answer.header.as_ref())))
}

/// Values end with a counter, so every other put asks for the previous value.
pub(crate) fn put_request(key: Bytes, value: Bytes, lease: LeaseId) -> pb::PutRequest {
    let prev_kv = value.last().is_some_and(|digit| digit % 2 == 0);
    pb::PutRequest { key, value, lease: lease.0 as i64, prev_kv, ..Default::default() }
}

async fn delete(client: &Client, key: Bytes) -> Result<Outcome, Error> {
    let request = pb::DeleteRangeRequest { key, prev_kv: true, ..Default::default() };
    let answer = client.delete_range(request).await?;
    Ok(ok(Found::Nothing, revision(answer.header.as_ref())))
}

/// Makes one change under one condition.
async fn only_if(
    client: &Client,
    condition: pb::Compare,
    then: pb::RequestOp,
    otherwise: Outcome,
) -> Result<Outcome, Error> {
    let compare = vec![condition];
    let success = vec![then];
    let answer = client.txn(pb::TxnRequest { compare, success, failure: Vec::new() }).await?;
    Ok(match answer.succeeded {
        true => ok(Found::Nothing, revision(answer.header.as_ref())),
        false => otherwise,
    })
}

async fn transaction(client: &Client, planned: &PlannedOperation, steps: &[Step]) -> OperationEnd {
    let key = |step: &Step| Bytes::from(planned.keys[step.key].clone());
    let checks = || {
        steps.iter().filter_map(|step| match &step.deed {
            TxnAction::Check(value) => Some((key(step), value.as_ref())),
            _ => None,
        })
    };
    for _ in 0..MAX_ATTEMPTS {
        let mut compare: Vec<_> = checks().map(|(key, value)| value_equals(&key, value)).collect();
        let mut success = Vec::new();
        for step in steps {
            let key = key(step);
            success.push(match &step.deed {
                TxnAction::Check(_) => continue,
                TxnAction::Read => get(key),
                TxnAction::Write(value) => change(&key, Some(value), LeaseId(0)),
                TxnAction::Delete => change(&key, None, LeaseId(0)),
                TxnAction::Append(more) => {
                    // A stale read would only make the transaction fail, so this read is always
                    // linearizable.
                    let old = match read(client, key.clone(), WorkloadReads::Linearizable).await {
                        Ok(Outcome::Ok { found: Found::Value(old), .. }) => old,
                        Ok(_) => None,
                        // No write has been sent yet.
                        Err(error) => return failed(error.to_string()),
                    };
                    compare.push(value_equals(&key, old.as_ref()));
                    let whole = [old.as_deref().unwrap_or_default(), more].concat();
                    change(&key, Some(&whole.into()), LeaseId(0))
                }
            });
        }
        let failure = checks().map(|(key, _)| get(key)).collect();
        let answer = match client.txn(pb::TxnRequest { compare, success, failure }).await {
            Ok(answer) => answer,
            Err(error) => return error_completion(&error),
        };
        let found = values(&answer);
        if answer.succeeded {
            let rev = revision(answer.header.as_ref());
            return OperationEnd { outcome: ok(Found::Values(found), rev), error: None };
        }
        if checks().zip(&found).any(|((_, value), found)| value != found.as_ref()) {
            return OperationEnd { outcome: Outcome::Mismatch, error: None };
        }
    }
    failed(format!("all {MAX_ATTEMPTS} transactions conflicted with another client"))
}

/// Returns the values that the reads of a transaction found.
fn values(answer: &pb::TxnResponse) -> Vec<Option<Bytes>> {
    let found = answer.responses.iter().filter_map(|it| match &it.response {
        Some(Response::ResponseRange(range)) => Some(range.kvs.first().map(|kv| kv.value.clone())),
        _ => None,
    });
    found.collect()
}

/// Returns the condition that a key has this value, or is absent.
fn value_equals(key: &Bytes, value: Option<&Bytes>) -> pb::Compare {
    let (target, union) = match value {
        Some(value) => (CompareTarget::Value, TargetUnion::Value(value.clone())),
        None => (CompareTarget::Create, TargetUnion::CreateRevision(0)),
    };
    pb::Compare {
        result: CompareResult::Equal as i32,
        target: target as i32,
        key: key.clone(),
        target_union: Some(union),
        ..Default::default()
    }
}

fn get(key: Bytes) -> pb::RequestOp {
    operation(Request::RequestRange(pb::RangeRequest { key, ..Default::default() }))
}

/// Returns a put of the value, or a delete if there is none.
fn change(key: &Bytes, value: Option<&Bytes>, lease: LeaseId) -> pb::RequestOp {
    let key = key.clone();
    operation(match value {
        Some(value) => Request::RequestPut(put_request(key, value.clone(), lease)),
        None => Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() }),
    })
}

fn operation(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

/// Returns the revision in a header. A history does not require one.
fn revision(header: Option<&pb::ResponseHeader>) -> Option<u64> {
    header.and_then(|header| u64::try_from(header.revision).ok())
}

fn is_lease_not_found(error: &Error) -> bool {
    error.is_without_effect() && Reason::LeaseNotFound.caused(error)
}

fn failed(why: String) -> OperationEnd {
    OperationEnd { outcome: Outcome::Failed, error: Some(why) }
}
