//! Locks through etcd's lock service (`v3lockpb.Lock`), and their outcomes.
//!
//! # Representation in a history
//!
//! Like any other lock, the lock is acquired by a holder with a lease and released by that holder.
//! The service keeps a key below the lock's name for each client that holds the lock or waits for
//! it. The client whose key was created first holds the lock. The create revision of that key is
//! therefore the fencing token, and tokens increase in the order in which the clients began to
//! wait.
//!
//! # What can go wrong
//!
//! - *A client may wait forever.* It therefore gives up after a while. The server removes its key
//!   later or never, and its turn may come meanwhile. The outcome is unknown, and the client may
//!   hold the lock until its lease ends.
//! - *The response to an unlock does not show whether there was anything to unlock.* The key
//!   disappears with an unlock or with its lease, and the response is the same. If the lease is
//!   alive after the response, the unlock removed the key. Otherwise, the outcome is unknown.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use super::completion::{error_completion, ok};
use super::history_writer::OperationEnd;
use kvraft_checker::history::{Found, Outcome};
use kvraft_etcd_client::{Client, pb};
use kvraft_types::LeaseId;

/// Time that a client waits for its turn. It is a fraction of the shortest lease, because the lease
/// gets no keep-alives meanwhile.
const ACQUIRE_TIMEOUT: Duration = Duration::from_millis(500);

/// Waits until the client with this lease has the lock.
pub async fn acquire(client: &Client, name: Bytes, lease: LeaseId) -> OperationEnd {
    let key = match timeout(ACQUIRE_TIMEOUT, client.lock(name, lease)).await {
        Ok(Ok(key)) => key,
        Ok(Err(error)) => return error_completion(&error),
        Err(_) => return unknown("timed out waiting for the lock"),
    };
    let request = pb::RangeRequest { key, ..Default::default() };
    let found = match client.range(request).await {
        // Only the checker's model can tell whether that happened before the client had the lock.
        Ok(answer) if answer.kvs.is_empty() => return unknown("the lock's lease has ended"),
        answer => answer.ok().and_then(|answer| answer.kvs.into_iter().next()),
    };
    let token = found.and_then(|kv| u64::try_from(kv.create_revision).ok());
    OperationEnd { outcome: ok(Found::Nothing, token), error: None }
}

/// Releases the lock.
pub async fn release(client: &Client, name: Bytes, lease: LeaseId) -> OperationEnd {
    if let Err(error) = client.unlock(key(&name, lease)).await {
        return error_completion(&error);
    }
    match client.lease_ttl(lease, false).await {
        Ok(Some(_)) => OperationEnd { outcome: ok(Found::Nothing, None), error: None },
        _ => unknown("the unlock succeeded, but the lease may have ended before it"),
    }
}

/// Returns the key of the client that holds the lock or waits for it with this lease. All clients
/// of etcd's API use this format.
fn key(name: &Bytes, lease: LeaseId) -> Bytes {
    [name, format!("/{:x}", lease.0).as_bytes()].concat().into()
}

fn unknown(why: &str) -> OperationEnd {
    OperationEnd { outcome: Outcome::Unknown, error: Some(why.to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history_handle::HistoryHandle;
    use crate::history_writer::Invocation;
    use crate::planned_operation::PlannedOperation;
    use crate::workload::WorkloadKind;
    use kvraft_checker::check_history;
    use kvraft_checker::history::Call;
    use kvraft_checker::judge::Property;
    use kvraft_checker::judge::{Limits, SubjectVerdict};

    /// Records the responses of one lock to clients with leases of one hour, each a process.
    /// Returns the violated property, if there is one.
    fn violated(script: &[(u64, LockEvent)]) -> Option<Property> {
        let history_handle = HistoryHandle::start(9, None);
        let mut asked = std::collections::BTreeMap::new();
        for process in [1, 2] {
            let ttl = Duration::from_secs(3_600);
            let granted = ok(Found::Life(ttl), None);
            one(&history_handle, process, Call::Grant(ttl), granted);
        }
        for (process, script) in script {
            let holder = || Bytes::from(format!("holder {process}"));
            let planned = |call| {
                let planned = PlannedOperation::of(WorkloadKind::LockService, "door", call)
                    .with_lease(LeaseId(*process));
                Invocation { process: *process, node: 1, operation: planned }
            };
            match script {
                LockEvent::Waits => {
                    asked.insert(process, planned(Call::Acquire(holder())));
                    history_handle.invoke(&asked[process]);
                }
                LockEvent::Has(token) => {
                    let outcome = ok(Found::Nothing, Some(*token));
                    history_handle
                        .complete(&asked[process], &OperationEnd { outcome, error: None });
                }
                LockEvent::GivesUp => history_handle.complete(&asked[process], &unknown("late")),
                LockEvent::Leaves => {
                    one(
                        &history_handle,
                        *process,
                        Call::Release(holder()),
                        ok(Found::Nothing, None),
                    );
                }
                LockEvent::Revokes => {
                    one(&history_handle, process + 2, Call::Revoke, ok(Found::Nothing, None))
                }
            }
        }
        let recording = history_handle.finish().unwrap();
        assert_eq!(recording.trouble, None);
        let limits = Limits { steps: 100_000, go_on: &mut |_| true };
        let judged = check_history(&recording.history, limits).subjects;
        judged.into_iter().find_map(|it| match it.verdict {
            SubjectVerdict::Violated(violation) => Some(violation.property),
            _ => None,
        })
    }

    enum LockEvent {
        Waits,
        Has(u64),
        GivesUp,
        Leaves,
        /// Performed by another process, on behalf of the client.
        Revokes,
    }

    fn one(history_handle: &HistoryHandle, process: u64, call: Call, outcome: Outcome) {
        let lease = LeaseId(if call == Call::Revoke { process - 2 } else { process });
        let planned =
            PlannedOperation::of(WorkloadKind::LockService, "door", call).with_lease(lease);
        let asked = Invocation { process, node: 1, operation: planned };
        history_handle.invoke(&asked);
        history_handle.complete(&asked, &OperationEnd { outcome, error: None });
    }

    #[test]
    fn two_simultaneous_holders_are_detected() {
        use LockEvent::*;
        let both = [(1, Waits), (2, Waits), (1, Has(5)), (2, Has(6))];
        assert_eq!(violated(&both), Some(Property::Locks));
        let by_turns = [(1, Waits), (2, Waits), (1, Has(5)), (1, Leaves), (2, Has(6)), (2, Leaves)];
        assert_eq!(violated(&by_turns), None);
        // The client that began to wait later had its turn first, although each held the lock
        // alone.
        let jumped = [(1, Waits), (2, Waits), (2, Has(6)), (2, Leaves), (1, Has(5)), (1, Leaves)];
        assert_eq!(violated(&jumped), Some(Property::Locks));
    }

    #[test]
    fn a_client_that_timed_out_may_hold_the_lock_until_its_lease_ends() {
        use LockEvent::*;
        let never_had_it = [(1, Waits), (1, GivesUp), (2, Waits), (2, Has(6))];
        assert_eq!(violated(&never_had_it), None);
        let both = [(1, Waits), (1, Has(5)), (2, Waits), (2, GivesUp), (2, Revokes), (1, Leaves)];
        assert_eq!(violated(&both), None);
        // After the end of its lease, the lock belonged to another client, whatever the response to
        // the unlock says.
        let after = [(1, Waits), (1, Has(5)), (1, Revokes), (2, Waits), (2, Has(6)), (1, Leaves)];
        assert_eq!(violated(&after), Some(Property::Locks));
    }

    #[test]
    fn lock_keys_have_the_format_that_etcd_clients_use() {
        assert_eq!(key(&"door".into(), LeaseId(0x7fab)), Bytes::from("door/7fab"));
    }
}
