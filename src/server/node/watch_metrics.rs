//! Metrics of watches, under kvraft's names and under etcd's, so that dashboards for etcd work.

use prometheus::{IntCounter, IntGauge};

use kvraft_grpc::watch::HubStats;
use kvraft_observe::{MetricError, Registry};

/// Metrics of watches.
#[derive(Debug)]
pub struct WatchMetrics {
    watches: [IntGauge; 2],
    feeds: [IntGauge; 2],
    behind: [IntGauge; 2],
    events: [IntCounter; 2],
}

impl WatchMetrics {
    pub fn new(registry: &Registry) -> Result<WatchMetrics, MetricError> {
        let gauges = |ours: &str, etcds: &str, help: &str| -> Result<_, MetricError> {
            Ok([registry.gauge(ours, help)?, registry.gauge(etcds, help)?])
        };
        let events = "Events sent to watching clients.";
        Ok(WatchMetrics {
            watches: gauges(
                "kvraft_watch_watches",
                "etcd_debugging_mvcc_watcher_total",
                "Number of open watches.",
            )?,
            feeds: gauges(
                "kvraft_watch_streams",
                "etcd_debugging_mvcc_watch_stream_total",
                "Watch streams of clients, and of local services that wait for a change.",
            )?,
            behind: gauges(
                "kvraft_watch_behind",
                "etcd_debugging_mvcc_slow_watcher_total",
                "Watches that are catching up with earlier changes.",
            )?,
            events: [
                registry.counter("kvraft_watch_events_total", events)?,
                registry.counter("etcd_debugging_mvcc_events_total", events)?,
            ],
        })
    }

    /// Copies the values of the hub.
    pub fn refresh(&self, stats: &HubStats) {
        let values = [
            (&self.watches, stats.watches),
            (&self.feeds, stats.feeds),
            (&self.behind, stats.behind),
        ];
        for (gauges, value) in values {
            gauges.iter().for_each(|gauge| gauge.set(value as i64));
        }
        for counter in &self.events {
            counter.inc_by(stats.events.saturating_sub(counter.get()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_metric_names_have_the_same_value() {
        let registry = Registry::new("kvtest").unwrap();
        let metrics = WatchMetrics::new(&registry).unwrap();
        metrics.refresh(&HubStats { watches: 3, feeds: 2, behind: 1, events: 4 });
        metrics.refresh(&HubStats { watches: 5, feeds: 2, behind: 0, events: 7 });
        let text = registry.render().unwrap();
        for line in [
            "kvraft_watch_watches 5",
            "kvraft_watch_streams 2",
            "kvraft_watch_behind 0",
            "kvraft_watch_events_total 7",
            "etcd_debugging_mvcc_watcher_total 5",
            "etcd_debugging_mvcc_watch_stream_total 2",
            "etcd_debugging_mvcc_slow_watcher_total 0",
            "etcd_debugging_mvcc_events_total 7",
        ] {
            assert!(text.lines().any(|it| it == line), "no {line} in\n{text}");
        }
    }
}
