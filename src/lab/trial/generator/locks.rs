//! Operations on locks that several clients want.
//!
//! A client first requests a lease and then tries to acquire the lock until it succeeds. It keeps
//! its lease alive while it holds the lock, and releases the lock afterwards. It may then try again
//! with the same lease. Sometimes it forgets everything, as if it had crashed, and no one can have
//! the lock until the lease has ended.
//!
//! A client uses one lock at a time, through transactions or through the lock service. With the
//! service, it tries only once. If its turn does not come in time, it may still come later, so the
//! lease is revoked.

use bytes::Bytes;

use super::keys::{KeyPool, is_lease_gone, random_ttl};
use crate::history_writer::OperationEnd;
use crate::planned_operation::PlannedOperation;
use crate::workload::WorkloadKind;
use kvraft_checker::history::{Call, Outcome};
use kvraft_types::{LeaseId, Random};

/// Lock and lease of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LockSession {
    /// Interface through which the client acquires the lock.
    kind: WorkloadKind,
    key: String,
    lease: LeaseId,
    /// Name under which the client holds the lock, if it does.
    holder: Option<Bytes>,
    /// True if the client revokes its lease next.
    revokes_next: bool,
}

pub(super) fn next_operation(
    kind: WorkloadKind,
    holding: &mut Option<LockSession>,
    keys: &mut KeyPool,
    random: &mut Random,
    fresh: Bytes,
) -> PlannedOperation {
    // The client crashes, or its lock is out of use. Its lease ends by itself.
    if random.chance(0.03) || holding.as_ref().is_some_and(|held| !keys.try_reuse(&held.key)) {
        *holding = None;
    }
    let Some(held) = holding else {
        let lease = keys.next_lease_id();
        let key = keys.draw(kind, random).keys[0].clone();
        *holding =
            Some(LockSession { kind, key: key.clone(), lease, holder: None, revokes_next: false });
        return PlannedOperation::of(kind, &key, Call::Grant(random_ttl(random))).with_lease(lease);
    };
    let kind = held.kind;
    let one = |call| PlannedOperation::of(kind, &held.key, call);
    let percent = random.below(100);
    match &held.holder {
        _ if held.revokes_next => one(Call::Revoke).with_lease(held.lease),
        // A lock of the service has no value to read.
        _ if percent < 20 && kind == WorkloadKind::Lock => one(Call::Read),
        None if percent < 30 => one(Call::KeepAlive).with_lease(held.lease),
        None => one(Call::Acquire(fresh)).with_lease(held.lease),
        Some(_) if percent < 60 => one(Call::KeepAlive).with_lease(held.lease),
        Some(holder) => {
            held.revokes_next = random.chance(0.3);
            one(Call::Release(holder.clone())).with_lease(held.lease)
        }
    }
}

/// Returns what the successor of a client still knows of its lock, after the outcome of `planned`
/// became unknown.
pub(super) fn after_unknown_outcome(
    held: LockSession,
    planned: &PlannedOperation,
) -> Option<LockSession> {
    let waited =
        planned.kind == WorkloadKind::LockService && matches!(planned.call, Call::Acquire(_));
    waited.then_some(LockSession { revokes_next: true, ..held })
}

pub(super) fn on_completion(
    holding: &mut Option<LockSession>,
    planned: &PlannedOperation,
    ended: &OperationEnd,
) {
    let Some(held) = holding else { return };
    let is_ok = ended.outcome.is_ok();
    let is_gone = match &planned.call {
        Call::Grant(_) => !is_ok,
        Call::KeepAlive => ended.outcome == Outcome::Mismatch,
        Call::Revoke => ended.outcome != Outcome::Failed,
        Call::Acquire(_) => is_lease_gone(ended),
        _ => false,
    };
    match &planned.call {
        _ if is_gone => *holding = None,
        Call::Acquire(holder) if is_ok => held.holder = Some(holder.clone()),
        Call::Release(_) if is_ok || ended.outcome == Outcome::Mismatch => held.holder = None,
        _ => {}
    }
}
