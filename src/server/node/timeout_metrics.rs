//! Metrics of the election timeout, and of the measurements that it follows.

use std::time::Duration;

use kvraft_core_api::Timeouts;
use kvraft_host::observe::{Registry, report};

pub fn report(registry: &Registry, configured: Duration, timeouts: Option<&Timeouts>) {
    let current = timeouts.map_or(configured, |timeouts| timeouts.election.start);
    for (value, time) in [("configured", configured), ("current", current)] {
        report! { registry;
            Gauge "kvraft_election_timeout_seconds" {value: value} = time.as_secs_f64(),
                "Shortest election timeout: as configured, and as it is now.";
        }
    }
    let round_trip = timeouts.map_or(Duration::ZERO, |timeouts| timeouts.round_trip);
    let sync = timeouts.map_or(Duration::ZERO, |timeouts| timeouts.sync);
    for (part, time) in [("round_trip", round_trip), ("sync", sync)] {
        report! { registry;
            Gauge "kvraft_election_latency_seconds" {part: part} = time.as_secs_f64(),
                "Measurements that the election timeout follows: round_trip and sync. 0 with \
                 fixed timeouts.";
        }
    }
}
