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

use super::recorder::{Asked, Ended};
use crate::types::LeaseId;
use crate::verify::history::{Call, Event, Found, Outcome, Type};

/// State of one lease.
#[derive(Clone, Copy, Debug)]
struct Life {
    time: Duration,
    /// Time until which the lease may live if no clock is wrong, in nanoseconds.
    until: u64,
    in_doubt: bool,
}

/// All leases of a trial that may be alive.
#[derive(Debug, Default)]
pub struct Lives {
    lives: BTreeMap<LeaseId, Life>,
    /// Number of active clock faults.
    upsets: u32,
}

impl Lives {
    /// Records the start of an operation. Returns its lease if the lease's lifetime is uncertain
    /// from now on.
    pub fn invoke(&mut self, now: u64, asked: &Asked) -> Option<LeaseId> {
        let lease = asked.wish.lease?;
        match asked.wish.call {
            Call::Grant(time) => {
                self.lives.insert(lease, Life { time, until: later(now, time), in_doubt: false });
            }
            Call::KeepAlive => {
                let life = self.lives.get_mut(&lease)?;
                life.until = later(now, life.time);
            }
            _ => return None,
        }
        let life = self.lives.get_mut(&lease)?;
        let is_new = self.upsets > 0 && !std::mem::replace(&mut life.in_doubt, true);
        is_new.then_some(lease)
    }

    /// Records the end of an operation.
    pub fn complete(&mut self, now: u64, asked: &Asked, ended: &Ended) {
        let Some(lease) = asked.wish.lease else { return };
        match (&asked.wish.call, &ended.outcome) {
            (Call::Grant(_), Outcome::Ok { found: Found::Life(time), .. }) => {
                if let Some(life) = self.lives.get_mut(&lease) {
                    (life.time, life.until) = (*time, later(now, *time));
                }
            }
            (Call::Grant(_), Outcome::Failed)
            | (Call::Revoke, Outcome::Ok { .. })
            | (Call::KeepAlive | Call::Revoke, Outcome::Mismatch) => {
                self.lives.remove(&lease);
            }
            _ => {}
        }
    }

    /// Records that a clock fault is about to begin. Returns the leases whose lifetime is uncertain
    /// from now on.
    pub fn upset(&mut self, now: u64) -> Vec<LeaseId> {
        self.upsets += 1;
        self.lives.retain(|_, life| life.until >= now);
        let sure = self.lives.iter_mut().filter(|(_, life)| !life.in_doubt);
        let doubt = |(lease, life): (&LeaseId, &mut Life)| {
            life.in_doubt = true;
            *lease
        };
        sure.map(doubt).collect()
    }

    /// Records that a clock fault has ended.
    pub fn calm(&mut self) {
        self.upsets = self.upsets.saturating_sub(1);
    }
}

fn later(now: u64, time: Duration) -> u64 {
    now.saturating_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX))
}

/// Returns the history lines that make the lifetime of a lease uncertain. The process must not be
/// used for anything else.
pub fn doubt(process: u64, lease: LeaseId) -> [Event; 2] {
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
    use crate::trial::tape::Tape;
    use crate::trial::wish::Wish;
    use crate::trial::workload::Kind;
    use crate::verify::judge::{Judged, Limits, judge};

    /// Returns the checker's verdicts on a lease of one hour that ends at once.
    fn judged(upset: impl FnOnce(&Tape), upset_before: bool) -> Vec<Judged> {
        let tape = Tape::start(1, None);
        let act = |call: Call, outcome: Outcome| {
            let wish = Wish::of(Kind::Lease, "k", call).with_lease(LeaseId(5));
            let asked = Asked { process: 0, node: 1, wish };
            tape.invoke(&asked);
            tape.complete(&asked, &Ended { outcome, error: None });
        };
        let hour = Duration::from_secs(3_600);
        let granted = Outcome::Ok { found: Found::Life(hour), rev: None };
        // Makes the process known to the recorder.
        let _ = tape.process(0);
        if upset_before {
            upset(&tape);
            act(Call::Grant(hour), granted);
        } else {
            act(Call::Grant(hour), granted);
            upset(&tape);
        }
        act(Call::KeepAlive, Outcome::Mismatch);
        let recording = tape.finish().unwrap();
        assert_eq!(recording.trouble, None);
        let limits = Limits { steps: 100_000, go_on: &mut |_| true };
        judge(&recording.history, limits).into_iter().map(|it| it.verdict).collect()
    }

    #[test]
    fn early_lease_expiry_is_a_violation_unless_a_clock_was_faulty() {
        let is_valid = |all: &[Judged]| all.iter().all(|it| *it == Judged::Valid);
        let forever = |tape: &Tape| std::mem::forget(tape.upset());
        let over = |tape: &Tape| drop(tape.upset());
        assert!(!is_valid(&judged(|_| {}, false)));
        assert!(is_valid(&judged(forever, false)) && is_valid(&judged(over, false)));
        assert!(is_valid(&judged(forever, true)));
        assert!(!is_valid(&judged(over, true)), "the clock fault has ended");
    }
}
