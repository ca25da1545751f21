//! Plans for a client that watches.

use super::{BRIEF, Builder, TRIGGER_DELAY};
use crate::search::order::Round;
use crate::search::phases::{CallGroup, Keys, MAX_TTL, Phase};
use crate::search::plan::{Fault, PlannedFault, Start};
use kvraft_chaos::client::{ClientFaultKind as Kind, Method};

impl Builder<'_> {
    /// Adds a delay of the group's first watch, until after the event that it gets first.
    pub(super) fn add_late_watch(&mut self, group: &CallGroup, is_deferred: bool) {
        let profile = self.profile;
        let watch = group.calls[0];
        let is_event = |index: &usize| {
            let call = profile.calls[*index];
            call.method == Method::WatchEvents && call.keys == profile.calls[watch].keys
        };
        let Some(event) = (watch..profile.calls.len()).find(is_event) else { return };
        let delay = profile.time_of(event).saturating_sub(profile.time_of(watch)) + BRIEF;
        if delay <= MAX_TTL {
            let kind = Kind::DelayWatch { millis: delay.as_millis() as u64 };
            let spec = self.selecting(kind, &group.keys, 0);
            // A watch with a start revision misses nothing by a delay.
            let is_deferred = is_deferred || profile.calls[watch].has_start_revision;
            self.add_counted(Phase::Watching, Round::Second.deferred_if(is_deferred), spec);
        }
    }

    /// Adds the faults of the group's event number `choice`.
    pub(super) fn add_watch_events(&mut self, group: &CallGroup, choice: usize, is_deferred: bool) {
        let index = group.calls[choice];
        let event = self.profile.calls[index];
        let keys = match &group.keys {
            Keys::Key(key) if !event.range_end.is_empty() => Keys::Prefix(key.clone()),
            keys => keys.clone(),
        };
        // An earlier call triggers the fault, so that a slow start does not change its duration.
        let lead = |call| self.profile.time_of(index).saturating_sub(self.profile.time_of(call));
        let (start, skip, lead) = match (0..index).rfind(|call| lead(*call) > TRIGGER_DELAY) {
            Some(call) => (self.start_at(call), 0, lead(call)),
            None => (Start::default(), choice, self.profile.time_of(index)),
        };
        let lasts = Some(lead + self.long);
        // A client with one endpoint has nowhere else to go, so its connection comes back.
        let silence = lasts.filter(|_| !self.setting.with_failover.contains(self.profile.name));
        // In a suite, a half-open connection only gives advice.
        let of_silence = if self.setting.is_of_suite { Round::Third } else { Round::First };
        for (kind, lasts, round) in [
            // This one usually ends when it fires, so it can allow for a slow start.
            (Kind::CompactWatch, lasts.map(|time| time * 2), Round::First),
            (Kind::HalfOpen, silence, of_silence),
            (Kind::StallWatch, lasts, Round::Second),
            (Kind::LagWatch { millis: BRIEF.as_millis() as u64 }, lasts, Round::Second),
        ] {
            let fault = Fault::Client(self.selecting(kind, &keys, skip));
            let planned = PlannedFault { start: start.clone(), fault, lasts };
            self.add(Phase::Watching, round.deferred_if(is_deferred), planned);
        }
    }
}
