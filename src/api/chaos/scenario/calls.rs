//! Latencies and errors of the calls that a client has made.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use serde::Serialize;

/// Calls of one client that ended at one time and took equally long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallSample {
    pub time: Duration,
    pub latency: Duration,
    pub count: u64,
    pub outcome: CallOutcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallOutcome {
    Served,
    /// The client got an error, or gave up.
    Failed,
    /// Bytes of the client waited behind a cut, so the number of its calls is unknown.
    Hidden,
}

/// Calls of one client in a period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct CallStatistics {
    pub calls: u64,
    pub failed: u64,
    /// Number of seconds in which a call failed or was hidden.
    pub failing_seconds: u64,
    /// Latency that 99 % of the calls have kept, whether they succeeded or not.
    pub p99_seconds: f64,
    pub is_partly_hidden: bool,
}

impl CallStatistics {
    /// `samples` must ascend by time.
    pub fn of(samples: &[CallSample], span: &Range<Duration>) -> CallStatistics {
        let index = |time| samples.partition_point(|sample| sample.time < time);
        let mut samples = samples[index(span.start)..index(span.end)].to_vec();
        let troubled = samples.iter().filter(|sample| sample.outcome != CallOutcome::Served);
        let mut statistics = CallStatistics {
            calls: samples.iter().map(|sample| sample.count).sum(),
            failed: troubled.clone().map(|sample| sample.count).sum(),
            failing_seconds: BTreeSet::from_iter(troubled.map(|sample| sample.time.as_secs())).len()
                as u64,
            p99_seconds: 0.0,
            is_partly_hidden: samples.iter().any(|sample| sample.outcome == CallOutcome::Hidden),
        };
        samples.sort_unstable_by_key(|sample| sample.latency);
        let mut counted = 0;
        let p99 = samples.iter().find(|sample| {
            counted += sample.count;
            counted * 100 >= statistics.calls * 99
        });
        statistics.p99_seconds = p99.map_or(0.0, |sample| sample.latency.as_secs_f64());
        statistics
    }
}
