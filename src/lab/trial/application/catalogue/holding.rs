//! Plans for a client that holds a lock or a leased key.

use std::time::Duration;

use super::{BRIEF, Builder, EARLY, FIRST, LAST, LATER, TRIGGER_DELAY};
use crate::application::phases::{ClientProfile, Hold, IdleTime, MAX_TTL, Phase};
use crate::application::plan::{Fault, PlannedFault, Start, StoreFault};
use kvraft_chaos::NodeSelector;
use kvraft_chaos::client::{ClientFaultKind as Kind, ClientFaultSpec, Direction};

impl Builder<'_> {
    pub(super) fn add_holding(&mut self, hold: &Hold, penalty: u8) {
        let start = self.start_at(hold.call);
        let kind = match (hold.ttl > MAX_TTL, hold.has_long_lease) {
            (true, _) => Some(Kind::RevokeLeases).filter(|_| hold.lasted > TRIGGER_DELAY * 2),
            (false, false) => Some(Kind::ExpireLeases).filter(|_| hold.lasted > hold.ttl + BRIEF),
            // An outage ends the short leases first, and the long cut does just that.
            (false, true) => None,
        };
        if let Some(kind) = kind {
            let fault = Fault::Client(self.spec(kind));
            self.add(
                Phase::Holding,
                FIRST + penalty,
                vec![PlannedFault { start, fault, lasts: None }],
            );
        }
        // A pause does harm between a check and the call that relies on it.
        if let Some(fault) = self.service_faults().into_iter().next() {
            for start in self.starts_before_calls(hold) {
                let lasts = Some(self.beyond_leases());
                let planned = PlannedFault { start, fault: fault.clone(), lasts };
                self.add(Phase::Holding, FIRST + penalty, vec![planned]);
            }
        }
        self.add_timed(Phase::Holding, hold.call, |fault, is_long| {
            let rank = match (fault, is_long) {
                (Fault::Client(spec), true) if spec.kind == Kind::Cut => match spec.direction {
                    Direction::Both => FIRST,
                    _ => LATER,
                },
                (Fault::Client(spec), true) if spec.kind == Kind::Refuse => EARLY,
                (Fault::Store(StoreFault::Kill, NodeSelector::Majority), true) => EARLY,
                (Fault::Service(_), _) => EARLY,
                (Fault::Store(..), _) | (_, true) => LATER,
                _ => LAST,
            };
            rank + penalty
        });
    }

    /// Returns moments in the second half of the holder's idle times. It has then probably made the
    /// check for its next request.
    fn starts_before_calls(&self, hold: &Hold) -> Vec<Start> {
        let profile = self.profile;
        let idle_times = profile.idle_times(hold.call, TRIGGER_DELAY / 2);
        let start = |(idle, fraction): (&IdleTime, u32)| Start {
            calls: Some(profile.condition_after(idle.after)),
            wait: idle.usual - (idle.usual / fraction).min(TRIGGER_DELAY * 4 / fraction),
        };
        idle_times.iter().zip([2, 4, 3]).map(start).collect()
    }

    /// Adds plans that cut off the holder, and then the client that takes over.
    pub(super) fn add_holders_in_turn(&mut self, hold: &Hold, profiles: &[ClientProfile<'_>]) {
        let cut = |name: &str| Fault::Client(ClientFaultSpec::new(name, Kind::Cut));
        let own_cut = cut(self.profile.name);
        let Some(start) = self.start_after(hold.call, &own_cut, self.long) else { return };
        let takeover = hold.ttl + Duration::from_secs(1);
        if hold.ttl > MAX_TTL || hold.lasted < takeover + BRIEF {
            return;
        }
        let lasts = Some(self.long);
        let first = PlannedFault { start, fault: own_cut, lasts };
        for other in
            profiles.iter().filter(|it| it.name != self.profile.name && !it.calls.is_empty())
        {
            let start = Start { calls: None, wait: takeover };
            let second = PlannedFault { start, fault: cut(other.name), lasts };
            self.add(Phase::Holding, LATER + 1, vec![first.clone(), second]);
        }
    }
}
