//! Metrics of watches, under kvraft's names and under etcd's, so that dashboards for etcd work.

use kvraft_grpc::watch::HubStats;
use kvraft_host::observe::{Registry, report};

pub fn report(registry: &Registry, stats: &HubStats) {
    let watches = "Number of open watches.";
    let feeds = "Watch streams of clients, and of local services that wait for a change.";
    let behind = "Watches that are catching up with earlier changes.";
    let events = "Events sent to watching clients.";
    report! { registry;
        Gauge "kvraft_watch_watches" = stats.watches, watches;
        Gauge "etcd_debugging_mvcc_watcher_total" = stats.watches, watches;
        Gauge "kvraft_watch_streams" = stats.feeds, feeds;
        Gauge "etcd_debugging_mvcc_watch_stream_total" = stats.feeds, feeds;
        Gauge "kvraft_watch_behind" = stats.behind, behind;
        Gauge "etcd_debugging_mvcc_slow_watcher_total" = stats.behind, behind;
        Counter "kvraft_watch_events_total" = stats.events, events;
        Counter "etcd_debugging_mvcc_events_total" = stats.events, events;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_metric_names_have_the_same_value() {
        let registry = Registry::new("kvtest").unwrap();
        report(&registry, &HubStats { watches: 5, feeds: 2, behind: 0, events: 7 });
        let text = registry.render();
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
