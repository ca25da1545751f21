//! Tracks which leases may be alive, and which of them have no guaranteed lifetime.
//!
//! # The problem
//!
//! The leader's clock measures the lifetime of a lease. If that clock runs fast or jumps ahead,
//! leases end too early for their holders. This is not a fault of the store, because no store can
//! detect it. A history measures lifetimes by the clients' clock, and does not contain faults.
//!
//! # The rule
//!
//! A component that disturbs a clock reports this *before* it does so, and again when the clock is
//! correct. In the history, each lease that may be alive meanwhile gets one more operation, a
//! revocation with an unknown outcome: from then on, the lease may end at any moment, or not. All
//! other leases are checked in full.

use std::collections::BTreeMap;
use std::time::Duration;

use super::history_writer::{Invocation, OperationEnd};
use kvraft_checker::history::{Call, Event, Found, Outcome, Type};
use kvraft_types::LeaseId;

/// State of one lease.
#[derive(Clone, Copy, Debug)]
struct TrackedLease {
    ttl: Duration,
    /// Time until which the lease may live if no clock is wrong, in nanoseconds.
    until: u64,
    in_doubt: bool,
}

/// All leases of a trial that may be alive.
#[derive(Debug, Default)]
pub struct LeaseTracker {
    leases: BTreeMap<LeaseId, TrackedLease>,
    /// Number of active clock faults.
    clock_faults: u32,
}

impl LeaseTracker {
    /// Records the start of an operation. Returns its lease if the lease's lifetime is uncertain
    /// from now on.
    pub fn invoke(&mut self, now: u64, invocation: &Invocation) -> Option<LeaseId> {
        let lease = invocation.operation.lease?;
        match invocation.operation.call {
            Call::Grant(time) => {
                self.leases.insert(
                    lease,
                    TrackedLease { ttl: time, until: later(now, time), in_doubt: false },
                );
            }
            Call::KeepAlive => {
                let tracked = self.leases.get_mut(&lease)?;
                tracked.until = later(now, tracked.ttl);
            }
            _ => return None,
        }
        let tracked = self.leases.get_mut(&lease)?;
        let is_new = self.clock_faults > 0 && !std::mem::replace(&mut tracked.in_doubt, true);
        is_new.then_some(lease)
    }

    /// Records the end of an operation.
    pub fn complete(&mut self, now: u64, invocation: &Invocation, ended: &OperationEnd) {
        let Some(lease) = invocation.operation.lease else { return };
        match (&invocation.operation.call, &ended.outcome) {
            (Call::Grant(_), Outcome::Ok { found: Found::Life(time), .. }) => {
                if let Some(tracked) = self.leases.get_mut(&lease) {
                    (tracked.ttl, tracked.until) = (*time, later(now, *time));
                }
            }
            (Call::Grant(_), Outcome::Failed)
            | (Call::Revoke, Outcome::Ok { .. })
            | (Call::KeepAlive | Call::Revoke, Outcome::Mismatch) => {
                self.leases.remove(&lease);
            }
            _ => {}
        }
    }

    /// Records that a clock fault is about to begin. Returns the leases whose lifetime is uncertain
    /// from now on.
    pub fn begin_clock_fault(&mut self, now: u64) -> Vec<LeaseId> {
        self.clock_faults += 1;
        self.leases.retain(|_, tracked| tracked.until >= now);
        let sure = self.leases.iter_mut().filter(|(_, tracked)| !tracked.in_doubt);
        let doubt = |(lease, tracked): (&LeaseId, &mut TrackedLease)| {
            tracked.in_doubt = true;
            *lease
        };
        sure.map(doubt).collect()
    }

    pub(crate) fn has_clock_fault(&self) -> bool {
        self.clock_faults > 0
    }

    /// Records that a clock fault has ended.
    pub fn end_clock_fault(&mut self) {
        self.clock_faults = self.clock_faults.saturating_sub(1);
    }
}

fn later(now: u64, time: Duration) -> u64 {
    now.saturating_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX))
}

/// Returns the history lines that make the lifetime of a lease uncertain. The process must not be
/// used for anything else.
pub fn unknown_revoke_events(process: u64, lease: LeaseId) -> [Event; 2] {
    let event = |kind, error| Event {
        process,
        kind,
        f: "lease".to_owned(),
        key: Some(lease.to_string()),
        value: Some(serde_json::json!(["revoke"])),
        lease: None,
        time: None,
        node: None,
        rev: None,
        error,
    };
    let why = "a clock fault is active: from now on the lease may end at any time".to_owned();
    [event(Type::Invoke, None), event(Type::Info, Some(why))]
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::history_handle::HistoryHandle;
    use crate::planned_operation::PlannedOperation;
    use crate::workload::WorkloadKind;
    use kvraft_checker::check_history;
    use kvraft_checker::judge::{Limits, SubjectVerdict};

    /// Returns the checker's verdicts on a lease of one hour that ends at once.
    fn judged(upset: impl FnOnce(&HistoryHandle), upset_before: bool) -> Vec<SubjectVerdict> {
        let history_handle = HistoryHandle::start(1, None);
        let act = |call: Call, outcome: Outcome| {
            let planned =
                PlannedOperation::of(WorkloadKind::Lease, "k", call).with_lease(LeaseId(5));
            let invocation = Invocation { process: 0, node: 1, operation: planned };
            history_handle.invoke(&invocation);
            history_handle.complete(&invocation, &OperationEnd { outcome, error: None });
        };
        let hour = Duration::from_secs(3_600);
        let granted = Outcome::Ok { found: Found::Life(hour), rev: None };
        // Makes the process known to the recorder.
        let _ = history_handle.process(0);
        if upset_before {
            upset(&history_handle);
            act(Call::Grant(hour), granted);
        } else {
            act(Call::Grant(hour), granted);
            upset(&history_handle);
        }
        act(Call::KeepAlive, Outcome::Mismatch);
        let recording = history_handle.finish().unwrap();
        assert_eq!(recording.trouble, None);
        let limits = Limits { steps: 100_000, go_on: &mut |_| true };
        check_history(&recording.history, limits)
            .subjects
            .into_iter()
            .map(|it| it.verdict)
            .collect()
    }

    #[test]
    fn early_lease_expiry_is_a_violation_unless_a_clock_was_faulty() {
        let is_valid = |all: &[SubjectVerdict]| all.iter().all(|it| *it == SubjectVerdict::Valid);
        let forever =
            |history_handle: &HistoryHandle| std::mem::forget(history_handle.begin_clock_fault());
        let over = |history_handle: &HistoryHandle| drop(history_handle.begin_clock_fault());
        assert!(!is_valid(&judged(|_| {}, false)));
        assert!(is_valid(&judged(forever, false)) && is_valid(&judged(over, false)));
        assert!(is_valid(&judged(forever, true)));
        assert!(!is_valid(&judged(over, true)), "the clock fault has ended");
    }
}
