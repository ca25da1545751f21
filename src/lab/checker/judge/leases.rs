//! Determines from when on each lease may have ended by itself.
//!
//! A lease that no client keeps alive ends at some moment, and no client learns when. A history
//! therefore gets one more operation of unknown outcome for each lease: its *end*, which may take
//! effect from a certain moment on, or never. A lease lives for its lifetime after the last
//! keep-alive, which the store counts from the request at the earliest. That moment is therefore
//! the last call of an acknowledged keep-alive (or of the grant), plus the lifetime. If a key
//! attached to the lease is missing before that, the lease ended too early.
//!
//! Times are the client's, because the check concerns the promise made to the client. If a grant or
//! a keep-alive has no time, the lease may end at once.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::history::{Call, Found, History, HistoryPosition, Outcome};
use crate::linearizable;
use crate::multi_key::{ALIVE, CellStep, MultiKeyOperation};

/// Possible end of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// Index of the lease among the keys.
    pub lease: usize,
    /// Earliest moment of the end.
    pub from: HistoryPosition,
    /// Lifetime of the lease after its grant and after each keep-alive.
    pub life: Duration,
}

impl Expiry {
    /// Returns the end as an operation for the search.
    pub fn operation(&self) -> MultiKeyOperation {
        let lease = self.lease;
        linearizable::Operation {
            called: self.from.line,
            returned: None,
            action: vec![
                CellStep::Look { cell: lease, value: Some(ALIVE) },
                CellStep::End { lease },
            ],
            witness: None,
        }
    }
}

/// Facts known about a lease.
#[derive(Clone, Copy, Default)]
struct LeaseLifetime {
    ttl: Option<Duration>,
    /// Time until which the lease lives at least. Does not count if `timeless` is true.
    until: Option<u64>,
    /// True if a grant or a keep-alive has no time.
    timeless: bool,
    /// Line of the first grant.
    granted: u64,
    /// First time after that at which a wrong clock may have ended the lease.
    wrong_clock: Option<u64>,
}

/// Returns the ends of all leases that may have ended within the history.
pub fn expiries(history: &History) -> Vec<Expiry> {
    let mut lifetimes: BTreeMap<usize, LeaseLifetime> = BTreeMap::new();
    for operation in &history.operations {
        let granted = match (&operation.call, &operation.outcome) {
            (Call::Grant(_), Outcome::Ok { found: Found::Life(lifetime), .. })
            | (Call::Grant(lifetime), Outcome::Ok { .. } | Outcome::Unknown) => Some(*lifetime),
            (Call::KeepAlive, Outcome::Ok { .. }) => None,
            _ => continue,
        };
        let lease = lifetimes.entry(operation.key).or_default();
        if let Some(lifetime) = granted {
            lease.ttl.get_or_insert_with(|| {
                lease.granted = operation.called.line;
                lease.wrong_clock =
                    operation.called.time.and_then(|it| history.messages.next_wrong_clock(it));
                lifetime
            });
        }
        match (operation.called.time, lease.ttl) {
            (Some(time), Some(lifetime)) => {
                let until =
                    time.saturating_add(u64::try_from(lifetime.as_nanos()).unwrap_or(u64::MAX));
                lease.until = lease.until.max(Some(until));
            }
            (None, Some(_)) => lease.timeless = true,
            // This keep-alive was called before the grant, which extends the lease further.
            (_, None) => {}
        }
    }
    if lifetimes.is_empty() {
        return Vec::new();
    }
    let positions = timed_positions(history);
    let expiry = |(lease, lifetime): (usize, LeaseLifetime)| {
        let until = lifetime.until.filter(|_| !lifetime.timeless);
        let from = match until {
            None => HistoryPosition { line: lifetime.granted, time: None },
            Some(until) => {
                let until = until.min(lifetime.wrong_clock.unwrap_or(u64::MAX));
                // Lines without a time that follow the last earlier one may already be later than
                // `until`.
                let before = positions.partition_point(|position| position.time < Some(until));
                let line =
                    before.checked_sub(1).map_or(lifetime.granted, |at| positions[at].line + 1);
                HistoryPosition { line, time: Some(until) }
            }
        };
        Some(Expiry { lease, from, life: lifetime.ttl? })
    };
    lifetimes.into_iter().filter_map(expiry).collect()
}

/// Returns all moments that have a time, in order.
fn timed_positions(history: &History) -> Vec<HistoryPosition> {
    let both = history.operations.iter().flat_map(|it| [Some(it.called), it.ended]);
    let mut positions: Vec<HistoryPosition> =
        both.flatten().filter(|position| position.time.is_some()).collect();
    positions.sort_unstable();
    positions
}
