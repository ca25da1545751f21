//! Plans for a client that holds a lock or a leased key.

use std::time::Duration;

use super::{BRIEF, Builder, MIN_TIME_TO_MEET, TRIGGER_DELAY};
use crate::search::order::Round;
use crate::search::phases::{Hold, IdleTime, MAX_REVOKED_TTL, MAX_TTL, Phase};
use crate::search::plan::{Fault, PlannedFault, Start};
use kvraft_chaos::client::ClientFaultKind as Kind;

/// Time by which a fault usually begins later than planned.
const USUAL_TRIGGER_DELAY: Duration = TRIGGER_DELAY.checked_div(2).unwrap();

/// Shortest time between two requests at which a pause is aimed.
const MIN_IDLE_TIME: Duration = USUAL_TRIGGER_DELAY;

/// Last part of an idle time, in which the pause of a holder begins. The pause does harm between a
/// check and the request that relies on it:
///
/// 1. The holder checks its lock.
/// 2. It is paused.
/// 3. Its lease ends, and another client takes the lock.
/// 4. It continues, and writes.
const PAUSE_WINDOW: Duration = TRIGGER_DELAY.saturating_mul(4);

/// The pauses begin a quarter, a half and a third of that window before the request. The calls do
/// not show when the holder makes its check, but a later pause is more likely to come after it.
const LEAD_DIVISORS: [u32; 3] = [4, 2, 3];

impl Builder<'_> {
    pub(super) fn add_holding(&mut self, hold: &Hold, is_deferred: bool) {
        let start = self.start_at(hold.call);
        let can_expire = hold.ttl <= MAX_TTL && hold.lasted > hold.ttl + BRIEF;
        // A test of a suite rarely outlasts even a short lease.
        let needs_revocation = match self.setting.is_of_suite {
            true => hold.ttl <= MAX_REVOKED_TTL,
            false => hold.ttl > MAX_TTL,
        };
        let kind = if can_expire {
            // With a long lease too, an outage ends the short ones first, and a long cut does that.
            (!hold.has_long_lease).then_some(Kind::ExpireLeases)
        } else {
            (needs_revocation && hold.lasted > MIN_TIME_TO_MEET).then_some(Kind::RevokeLeases)
        };
        let round = Round::First.deferred_if(is_deferred);
        if let Some(kind) = kind {
            let fault = Fault::Client(self.spec(kind));
            self.add(Phase::Holding, round, PlannedFault { start, fault, lasts: None });
        }
        // A client that is cut off or paused gets no error, and must notice the end by itself.
        let cut = Fault::Client(self.spec(Kind::Cut));
        let [_, long] = self.durations(&cut, self.profile.time_of(hold.call));
        if can_expire && let Some(start) = self.start_after(hold.call, &cut, long) {
            self.add(Phase::Holding, round, PlannedFault { start, fault: cut, lasts: Some(long) });
        }
        if let Some(fault) = self.service_faults().into_iter().next() {
            for start in self.starts_before_calls(hold) {
                let lasts = Some(self.beyond_leases());
                let planned = PlannedFault { start, fault: fault.clone(), lasts };
                self.add(Phase::Holding, round, planned);
            }
        }
        self.add_timed(Phase::Holding, hold.call, is_deferred);
    }

    /// Returns a moment shortly before the end of each of the holder's first idle times.
    fn starts_before_calls(&self, hold: &Hold) -> Vec<Start> {
        let profile = self.profile;
        let idle_times = profile.idle_times(hold.call, MIN_IDLE_TIME);
        let start = |(idle, divisor): (&IdleTime, u32)| {
            let lead = idle.usual.min(PAUSE_WINDOW) / divisor + USUAL_TRIGGER_DELAY;
            let calls = Some(profile.condition_after(idle.after));
            Start { calls, wait: idle.usual.saturating_sub(lead) }
        };
        idle_times.iter().zip(LEAD_DIVISORS).map(start).collect()
    }
}
