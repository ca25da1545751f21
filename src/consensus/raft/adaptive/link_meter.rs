//! Measurement of the link to one peer, for the [commit time](super::commit_time).

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use kvraft_types::Instant;

/// Time that each lost probe adds to the round trip of its period. It does not depend on the number
/// of probes, because a loss among few says little.
const LOSS_PENALTY: Duration = Duration::from_millis(10);

/// Number of unanswered probes that are remembered. A peer with so many gets no extra probes.
const MAX_UNANSWERED: usize = 8;

/// Minimum number of round trips between two extra probes, which must not fill a slow link.
const PROBE_SPACING: u32 = 8;

/// Durations that were measured in one period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Samples {
    sum: Duration,
    count: u32,
    pub min: Option<Duration>,
}

impl Samples {
    pub fn add(&mut self, sample: Duration) {
        self.sum = self.sum.saturating_add(sample);
        self.count = self.count.saturating_add(1);
        self.min = Some(self.min.map_or(sample, |min| min.min(sample)));
    }

    pub fn mean(self) -> Option<Duration> {
        self.sum.checked_div(self.count)
    }
}

/// Round trips to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct RoundTrips {
    pub latest: Duration,
    /// Mean of the last period with an answer, including the penalty for its losses.
    pub mean: Duration,
    /// Minimum of that period.
    pub min: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct LinkMeter {
    /// `None` until the peer answers.
    pub round_trips: Option<RoundTrips>,
    /// Times of the first probes after the last one that was answered.
    unanswered: VecDeque<Instant>,
    probed_at: Instant,
    answered_at: Instant,
    samples: Samples,
    lost: u32,
}

impl LinkMeter {
    pub fn probed(&mut self, now: Instant) {
        self.probed_at = now;
        if self.unanswered.len() < MAX_UNANSWERED {
            self.unanswered.push_back(now);
        }
    }

    /// Records the answer to the probe of the time `sent`. Earlier probes count as lost.
    pub fn answered(&mut self, now: Instant, sent: Instant) {
        // The time in a probe is rounded down to a microsecond.
        let is_settled = |at: &mut Instant| at.0.as_micros() <= sent.0.as_micros();
        while let Some(at) = self.unanswered.pop_front_if(is_settled) {
            self.lost += u32::from(at < sent);
        }
        let latest = now.since(sent);
        self.answered_at = now;
        self.samples.add(latest);
        let first = RoundTrips { latest, mean: latest, min: latest };
        self.round_trips.get_or_insert(first).latest = latest;
    }

    /// Returns the time for which probes have been waiting without any answer.
    pub fn silence(&self, now: Instant) -> Duration {
        self.unanswered.front().map_or(Duration::ZERO, |at| now.since(self.answered_at.max(*at)))
    }

    pub fn allows_extra_probe(&self, now: Instant) -> bool {
        let is_spaced = |it: RoundTrips| now.since(self.probed_at) / PROBE_SPACING >= it.latest;
        self.unanswered.len() < MAX_UNANSWERED && self.round_trips.is_some_and(is_spaced)
    }

    /// Ends a period. Returns true if a probe seems to have been lost in it.
    pub fn end_period(&mut self, now: Instant) -> bool {
        let silence = self.silence(now);
        let samples = std::mem::take(&mut self.samples);
        let lost = std::mem::take(&mut self.lost);
        let Some(round_trips) = &mut self.round_trips else { return false };
        let Some((mean, min)) = samples.mean().zip(samples.min) else {
            // A peer that leaves more probes unanswered is probably down.
            return self.unanswered.len() == 1 && silence / 2 > round_trips.latest;
        };
        round_trips.mean = mean.saturating_add(LOSS_PENALTY * lost);
        round_trips.min = min;
        lost > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skipped_probe_lengthens_the_mean_of_its_period_only() {
        let at = Instant::from_millis;
        let mut meter = LinkMeter::default();
        [10, 20, 30].into_iter().for_each(|millis| meter.probed(at(millis)));
        meter.answered(at(32), at(10));
        meter.answered(at(34), at(30));
        assert!(meter.end_period(at(500)));
        assert_eq!(meter.round_trips.unwrap().mean, Duration::from_millis(13) + LOSS_PENALTY);
        meter.probed(at(500));
        meter.answered(at(501), at(500));
        assert!(!meter.end_period(at(1_000)));
        assert_eq!(meter.round_trips.unwrap().mean, Duration::from_millis(1));
    }

    #[test]
    fn a_dead_peer_counts_as_a_loss_once() {
        let at = Instant::from_millis;
        let mut meter = LinkMeter::default();
        meter.answered(at(1), at(0));
        let losses = [500, 1_000, 1_500, 2_000].map(|millis| {
            let has_lost = meter.end_period(at(millis));
            meter.probed(at(millis));
            has_lost
        });
        assert_eq!(losses, [false, true, false, false]);
        assert_eq!(meter.silence(at(2_000)), Duration::from_millis(1_500));
    }
}
