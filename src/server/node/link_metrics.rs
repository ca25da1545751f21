//! Metrics of the links to and from the other members, and of the sockets.
//!
//! The series of a peer exist from when it becomes a member.

use prometheus::{GaugeVec, HistogramVec, IntCounter, IntCounterVec, IntGaugeVec};

use crate::metric_set::{MetricSources, metrics, set_total};
use kvraft_health::assumed_match;
use kvraft_observe::{LATENCY_BUCKETS, MetricError, Registry};
use kvraft_peer::WireFormat;

metrics! {
    /// Metrics of the links to and from the other members, and of the sockets.
    LinkMetrics {
        match_index: IntGaugeVec = gauges("kvraft_peer_match_index",
            "Last entry that is durable on the peer; 0 unless this node leads.", &["peer"]);
        lag: IntGaugeVec = gauges("kvraft_peer_lag_entries",
            "Entries by which the peer lags; 0 unless this node leads.", &["peer"]);
        lag_seconds: GaugeVec = float_gauges("kvraft_peer_lag_seconds",
            "Minimum time for which the peer has lacked an entry; 0 unless this node leads.",
            &["peer"]);
        in_flight: IntGaugeVec = gauges("kvraft_peer_in_flight_messages",
            "Messages with entries that the peer has not answered; 0 unless this node leads.",
            &["peer"]);
        in_flight_bytes: IntGaugeVec = gauges("kvraft_peer_in_flight_bytes",
            "Bytes of entries that the peer has not answered; 0 unless this node leads.",
            &["peer"]);
        connected: IntGaugeVec = gauges("kvraft_peer_connected",
            "1 while the peer accepts messages.", &["peer"]);
        sent: IntCounterVec = counters("kvraft_peer_sent_messages_total",
            "Messages sent to the peer.", &["peer"]);
        sent_bytes: IntCounterVec = counters("kvraft_peer_sent_bytes_total",
            "Approximate bytes sent to the peer.", &["peer"]);
        received: IntCounterVec = counters("kvraft_peer_received_messages_total",
            "Messages received from the peer.", &["peer"]);
        received_bytes: IntCounterVec = counters("kvraft_peer_received_bytes_total",
            "Approximate bytes received from the peer.", &["peer"]);
        delivery: HistogramVec = histograms("kvraft_peer_delivery_duration_seconds",
            "Time from when a message is ready until the peer acknowledges it, including delays \
             from injected faults.", &["peer"], &LATENCY_BUCKETS);
        dropped: IntCounterVec = counters("kvraft_peer_dropped_messages_total",
            "Messages dropped because the queue was full or the peer was unreachable.", &["peer"]);
        failures: IntCounterVec = counters("kvraft_peer_connection_failures_total",
            "Connections to the peer that failed or ended.", &["peer"]);
        queued: IntGaugeVec = gauges("kvraft_peer_queued_bytes",
            "Bytes waiting to be sent to the peer.", &["peer"]);
        faulted: IntCounterVec = counters("kvraft_link_fault_messages_total",
            "Messages to the peer that a fault affected, by effect.", &["peer", "effect"]);
        faults: IntGaugeVec = gauges("kvraft_link_fault_active",
            "1 while an injected fault is active on the link to the peer.", &["peer"]);
        refused_batches: IntCounter = counter("kvraft_peer_batches_refused_total",
            "Batches refused: malformed, or not for this node.");
        unroutable: IntCounter = counter("kvraft_peer_messages_unroutable_total",
            "Messages to nodes that are not members or have no address.");
        rejected: IntCounter = counter("kvraft_peer_messages_rejected_total",
            "Messages rejected because no correct member would send them.");
        open: IntGaugeVec = gauges("kvraft_connections",
            "Open connections, by socket.", &["socket"]);
        accepted: IntCounterVec = counters("kvraft_connections_accepted_total",
            "Connections accepted, by socket.", &["socket"]);
        refused: IntCounterVec = counters("kvraft_connections_refused_total",
            "Connections closed because too many were open, by socket.", &["socket"]);
        malformed: IntCounterVec = counters("kvraft_connections_malformed_total",
            "Connections closed because they sent malformed data, by socket.", &["socket"]);
    }
}

impl LinkMetrics {
    /// Returns the delivery times of messages, by peer.
    pub fn delivery(&self) -> &HistogramVec {
        &self.delivery
    }

    /// Copies the values that are maintained elsewhere.
    pub fn refresh<C: WireFormat>(&self, sources: &MetricSources<'_, C>) {
        self.refresh_peers(sources);
        set_total(&self.rejected, sources.status.counters.peers_rejected);
        set_total(&self.refused_batches, sources.refused_batches);
        set_total(&self.unroutable, sources.peers.unroutable());
        for (socket, counters) in sources.sockets {
            self.open.with_label_values(&[socket]).set(counters.open.get() as i64);
            let totals = [
                (&self.accepted, &counters.accepted),
                (&self.refused, &counters.refused),
                (&self.malformed, &counters.malformed),
            ];
            for (metric, total) in totals {
                set_total(&metric.with_label_values(&[socket]), total.get());
            }
        }
    }

    fn refresh_peers<C: WireFormat>(&self, sources: &MetricSources<'_, C>) {
        let core = &sources.status.consensus;
        for (id, link) in sources.peers.links() {
            let label: &[&str] = &[&id.to_string()];
            let progress = core.peers.get(&id);
            let matched = progress.map_or(0, |progress| progress.match_index.0);
            let assumed = progress.map(|it| assumed_match(it.match_index, it.next_index, it.state));
            let lag = assumed.map_or(0, |index| index.distance_to(core.last_index));
            self.match_index.with_label_values(label).set(matched as i64);
            self.lag.with_label_values(label).set(lag as i64);
            let since = progress.and_then(|progress| progress.behind_since);
            let lag = since.map_or(0.0, |since| sources.now.since(since).as_secs_f64());
            self.lag_seconds.with_label_values(label).set(lag);
            let (messages, bytes) = progress.map_or((0, 0), |progress| progress.in_flight);
            self.in_flight.with_label_values(label).set(messages as i64);
            self.in_flight_bytes.with_label_values(label).set(bytes as i64);
            self.connected.with_label_values(label).set(link.connected.get().into());
            self.queued.with_label_values(label).set(link.queued_bytes() as i64);
            let received = sources.received.get(&id).copied().unwrap_or_default();
            let totals = [
                (&self.sent, link.sent_messages.get()),
                (&self.sent_bytes, link.sent_bytes.get()),
                (&self.received, received.messages),
                (&self.received_bytes, received.bytes),
                (&self.dropped, link.dropped()),
                (&self.failures, link.failures.get()),
            ];
            for (metric, total) in totals {
                set_total(&metric.with_label_values(label), total);
            }
        }
        for (id, policy, counters) in sources.peers.faults() {
            let peer = id.to_string();
            self.faults.with_label_values(&[&peer]).set((!policy.is_empty()).into());
            for (effect, total) in counters.by_effect() {
                set_total(&self.faulted.with_label_values(&[peer.as_str(), effect]), total);
            }
        }
    }
}
