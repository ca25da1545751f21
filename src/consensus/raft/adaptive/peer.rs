//! Measurements of one peer: the round trips of its pings, and its latest report.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::report::Report;
use kvraft_types::Instant;

/// Time that each lost ping adds to the round trip of its period. It does not depend on the number
/// of pings, because a loss among few says little.
const LOSS_PENALTY: Duration = Duration::from_millis(10);

/// Number of unanswered pings that are remembered. A peer with so many gets no extra pings.
const MAX_UNANSWERED: usize = 8;

/// Minimum number of round trips between two extra pings, which must not fill a slow link.
const PING_SPACING: u32 = 8;

/// Share by which an estimate shrinks with each lower sample: the gain of RFC 6298 §2.3.
const DECAY: u32 = 8;

/// Factor by which an estimate may exceed the latest sample.
const MAX_EXCESS: u32 = 4;

/// Returns the estimate that follows `estimate` after a `sample`.
///
/// It rises to a higher sample at once, because a timeout that is too short stops the group. It
/// falls slowly while the samples vary, so that it stays near their maximum. One much lower sample
/// shows that the slowness has ended, and takes the estimate down with it.
pub(super) fn next_estimate(estimate: Duration, sample: Duration) -> Duration {
    (estimate - estimate / DECAY).clamp(sample, sample.saturating_mul(MAX_EXCESS))
}

/// Time that a request to another server takes, if that server must write before it responds.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Latency {
    pub round_trip: Duration,
    pub sync: Duration,
}

impl Latency {
    pub fn total(self) -> Duration {
        self.round_trip.saturating_add(self.sync)
    }
}

/// Durations that were measured in one period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Samples {
    pub sum: Duration,
    count: u32,
    pub min: Option<Duration>,
}

impl Samples {
    pub fn add(&mut self, sample: Duration) {
        self.sum = self.sum.saturating_add(sample);
        self.count = self.count.saturating_add(1);
        self.min = Some(self.min.map_or(sample, |min| min.min(sample)));
    }

    pub fn mean(self) -> Duration {
        self.sum.checked_div(self.count).unwrap_or_default()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct RoundTrips {
    pub latest: Duration,
    /// Mean of the last period with an answer, including the penalty for its losses.
    pub mean: Duration,
    pub min: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Peer {
    pub latency: Latency,
    /// `None` until the peer answers.
    pub round_trips: Option<RoundTrips>,
    /// Latest report, and the time of its arrival.
    pub report: Option<(Report, Instant)>,
    /// Times of the first pings after the last one that was answered.
    unanswered: VecDeque<Instant>,
    pinged_at: Instant,
    pub answered_at: Instant,
    samples: Samples,
    lost: u32,
}

impl Peer {
    pub fn note_ping(&mut self, now: Instant) {
        self.pinged_at = now;
        if self.unanswered.len() < MAX_UNANSWERED {
            self.unanswered.push_back(now);
        }
    }

    /// Records the answer to the ping of the time `sent`. Earlier pings count as lost.
    pub fn note_answer(&mut self, now: Instant, sent: Instant, sync: Duration) {
        // The time in a ping is rounded down to a microsecond.
        let is_settled = |at: &mut Instant| at.0.as_micros() <= sent.0.as_micros();
        while let Some(at) = self.unanswered.pop_front_if(is_settled) {
            self.lost += u32::from(at < sent);
        }
        let latest = now.since(sent);
        self.latency = Latency { round_trip: next_estimate(self.latency.round_trip, latest), sync };
        self.answered_at = now;
        self.samples.add(latest);
        let first = RoundTrips { latest, mean: latest, min: latest };
        self.round_trips.get_or_insert(first).latest = latest;
    }

    /// Returns the time for which pings have been waiting without any answer.
    pub fn silence(&self, now: Instant) -> Duration {
        self.unanswered.front().map_or(Duration::ZERO, |at| now.since(self.answered_at.max(*at)))
    }

    pub fn allows_extra_ping(&self, now: Instant) -> bool {
        let Some(RoundTrips { latest, .. }) = self.round_trips else { return false };
        self.unanswered.len() < MAX_UNANSWERED && now.since(self.pinged_at) / PING_SPACING >= latest
    }

    /// Ends a period. Returns true if a ping seems to have been lost in it.
    pub fn end_period(&mut self, now: Instant) -> bool {
        let silence = self.silence(now);
        let samples = std::mem::take(&mut self.samples);
        let lost = std::mem::take(&mut self.lost);
        let Some(round_trips) = &mut self.round_trips else { return false };
        let Some(min) = samples.min else {
            // A peer that leaves more pings unanswered is probably down.
            return self.unanswered.len() == 1 && silence / 2 > round_trips.latest;
        };
        round_trips.mean = samples.mean().saturating_add(LOSS_PENALTY * lost);
        round_trips.min = min;
        lost > 0
    }
}
