//! Assumptions that an ordinary test makes about time.
//!
//! A test that was not written for faults grants a lease for a second and then reads its key, or
//! sleeps until its watch has surely begun. Any slow fault breaks such a test, although the program
//! is correct. So a test of a suite that uses leases or watches gets slow faults only once it has
//! shown that it is meant to cope: it has passed without its lease, or with a watch that it has
//! opened again. A test that waits for a lease to expire never gets them.

use crate::search::findings::lost_keys;
use crate::search::record::RunRecord;
use kvraft_chaos::client::Method;

#[derive(Default)]
pub struct Assumptions {
    leases_last: bool,
    watches_are_prompt: bool,
}

impl Assumptions {
    /// Returns what a test with this run without faults may assume.
    pub fn of(reference: &RunRecord) -> Assumptions {
        // Only a test that is meant for faults gives its programs names of their own. The test of
        // a controller always waits for it.
        if reference.clients.len() > 1
            || !reference.services.is_empty()
            || reference.kubernetes.is_some()
        {
            return Assumptions::default();
        }
        Assumptions {
            leases_last: count(reference, Method::LeaseGrant) > 0,
            watches_are_prompt: count(reference, Method::Watch) > 0,
        }
    }

    /// Drops the assumptions without which a run has passed.
    pub fn learn(&mut self, passed: &RunRecord, reference: &RunRecord) {
        let is_by_a_call = |revision| {
            reference.calls.iter().any(|call| call.is_applied && call.revision == revision)
        };
        let has_expiry = reference
            .changes
            .iter()
            .any(|change| change.is_delete && !is_by_a_call(change.revision));
        self.leases_last &= has_expiry || lost_keys(passed).next().is_none();
        self.watches_are_prompt &= count(passed, Method::Watch) <= count(reference, Method::Watch);
    }

    pub fn allow_slow_faults(&self) -> bool {
        !self.leases_last && !self.watches_are_prompt
    }
}

fn count(run: &RunRecord, method: Method) -> usize {
    run.calls.iter().filter(|call| call.method == method).count()
}
