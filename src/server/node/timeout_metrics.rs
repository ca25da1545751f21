//! Metrics of the election timeout, and of the measurements that it follows.

use std::time::Duration;

use prometheus::GaugeVec;

use crate::metric_set::metrics;
use kvraft_consensus::Timeouts;
use kvraft_observe::{MetricError, Registry};

metrics! {
    /// Metrics of the election timeout.
    TimeoutMetrics {
        timeout: GaugeVec = float_gauges("kvraft_election_timeout_seconds",
            "Shortest election timeout: as configured, and as it is now.", &["value"]);
        latency: GaugeVec = float_gauges("kvraft_election_latency_seconds",
            "Measurements that the election timeout follows: round_trip and sync. 0 with fixed \
             timeouts.", &["part"]);
    }
}

impl TimeoutMetrics {
    pub fn refresh(&self, configured: Duration, timeouts: Option<&Timeouts>) {
        let set = |metric: &GaugeVec, label: &str, value: Duration| {
            metric.with_label_values(&[label]).set(value.as_secs_f64());
        };
        set(&self.timeout, "configured", configured);
        set(&self.timeout, "current", timeouts.map_or(configured, |it| it.election.start));
        set(&self.latency, "round_trip", timeouts.map_or(Duration::ZERO, |it| it.round_trip));
        set(&self.latency, "sync", timeouts.map_or(Duration::ZERO, |it| it.sync));
    }
}
