//! Metrics with etcd's names, so that dashboards and alerts made for etcd work.
//!
//! Only metrics with an equivalent in this project exist, because a missing metric says more than
//! one that is always zero. The sizes are those that the quota limits, because etcd's alerts
//! compare them with the quota. The disk usage is among the node's own metrics.
//! [`watch_metrics`](super::watch_metrics) contains the metrics of watches, and the node's own
//! metrics include those of leases.

use std::cell::Cell;
use std::time::Duration;

use prometheus::core::Collector;
use prometheus::{Histogram, HistogramVec};

use kvraft_grpc::ETCD_VERSION;
use kvraft_host::observe::{MetricError, Registry, report};
use kvraft_replica::ReplicaStatus;
use kvraft_types::NodeId;

/// Upper bounds in seconds, as in etcd, whose dashboards refer to some of them.
const FSYNC_BUCKETS: [f64; 14] = [
    0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024, 2.048, 4.096,
    8.192,
];

/// Metrics with etcd's names that the event loop records.
#[derive(Debug)]
pub struct EtcdMetrics {
    fsync: Histogram,
    commit: Histogram,
    /// Last known leader.
    last_leader: Cell<Option<NodeId>>,
    leader_changes: Cell<u64>,
}

impl EtcdMetrics {
    pub fn new(registry: &Registry) -> Result<EtcdMetrics, MetricError> {
        let histogram = |name, help| registry.histogram(name, help, &FSYNC_BUCKETS);
        Ok(EtcdMetrics {
            fsync: histogram(
                "etcd_disk_wal_fsync_duration_seconds",
                "Time the disk took to make a group of writes durable.",
            )?,
            commit: histogram(
                "etcd_disk_backend_commit_duration_seconds",
                "Time to write a group of writes and to make it durable; the log is the only \
                 store.",
            )?,
            last_leader: Cell::default(),
            leader_changes: Cell::default(),
        })
    }

    /// Records the times it took to write a group of writes, and to make it durable.
    pub fn synced(&self, write: Duration, sync: Duration) {
        self.fsync.observe(sync.as_secs_f64());
        self.commit.observe((write + sync).as_secs_f64());
    }

    /// Counts a change of leader, if there is a leader other than the last known one.
    pub fn led_by(&self, leader: Option<NodeId>) {
        if leader.is_some() && leader != self.last_leader.get() {
            self.last_leader.set(leader);
            self.leader_changes.update(|total| total + 1);
        }
    }

    /// Reports the replica of `node`, whose `quota` is in bytes.
    pub fn report(
        &self,
        registry: &Registry,
        node: NodeId,
        status: &ReplicaStatus,
        quota: Option<u64>,
    ) {
        let ReplicaStatus { consensus: core, counters, .. } = status;
        let is_learner = core.configuration.learners.contains(&core.id);
        // With 0, etcd's alerts would always fire, because they divide by the quota.
        let quota = quota.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        let cluster_version = Vec::from_iter(ETCD_VERSION.split('.').take(2)).join(".");
        report! { registry;
            Gauge "etcd_server_has_leader" = core.leader.is_some(), "1 if a leader is known.";
            Gauge "etcd_server_is_leader" = core.leader == Some(core.id), "1 if this member leads.";
            Gauge "etcd_server_is_learner" = is_learner, "1 if this member has no vote.";
            Counter "etcd_server_leader_changes_seen_total" = self.leader_changes.get(),
                "Leader changes that this member has seen.";
            Counter "etcd_server_proposals_committed_total" = core.commit_index.0,
                "The last entry known to be committed.";
            Counter "etcd_server_proposals_applied_total" = core.applied_index.0,
                "The last entry applied.";
            Gauge "etcd_server_proposals_pending" = status.pending_requests, "Requests in flight.";
            Counter "etcd_server_proposals_failed_total" = counters.proposals_refused,
                "Writes that the consensus core refused.";
            Gauge "etcd_server_quota_backend_bytes" = quota,
                "Storage quota in bytes; -1 if there is no quota.";
            Gauge "etcd_server_id" {server_id: etcd_id(node)} = true,
                "Always 1; the label holds this member's ID.";
            Gauge "etcd_server_version" {server_version: ETCD_VERSION} = true,
                "Always 1; the label holds the etcd version that this member reports.";
            Gauge "etcd_cluster_version" {cluster_version: cluster_version} = true,
                "Always 1; the label holds the etcd version that the cluster reports.";
            Gauge "etcd_mvcc_db_total_size_in_bytes" = status.size,
                "Bytes stored, as the quota counts them.";
            Gauge "etcd_mvcc_db_total_size_in_use_in_bytes" = status.size,
                "Bytes in use. Equals the total size, because freed space is reusable at once.";
            Gauge "etcd_debugging_mvcc_keys_total" = status.keys, "Number of keys.";
            Gauge "etcd_debugging_mvcc_current_revision" = status.revision.0, "Current revision.";
            Gauge "etcd_debugging_mvcc_compact_revision" = status.compacted_revision.0,
                "The revision of the last compaction.";
        }
    }
}

/// Reports the `delivery` times by peer once more, under etcd's name and label.
pub fn report_round_trips(registry: &Registry, delivery: &HistogramVec) {
    for mut family in delivery.collect() {
        family.set_name("etcd_network_peer_round_trip_time_seconds".into());
        family.set_help("Time from when a message is ready until the peer acknowledges it.".into());
        for metric in family.mut_metric() {
            let mut labels = metric.take_label();
            for label in &mut labels {
                label.set_name("To".into());
                if let Ok(id) = label.value().parse() {
                    label.set_value(etcd_id(NodeId(id)));
                }
            }
            metric.set_label(labels);
        }
        registry.report_family(&family);
    }
}

/// Returns a member's ID as it appears in the labels of etcd's metrics.
pub(super) fn etcd_id(id: NodeId) -> String {
    format!("{:x}", id.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_are_the_delivery_times_under_the_id_of_etcd() {
        let registry = Registry::default();
        let delivery = registry.histograms("kvraft_a_seconds", "a", &["peer"], &[1.0]).unwrap();
        delivery.with_label_values(&["10"]).observe(0.5);
        report_round_trips(&registry, &delivery);
        let text = registry.render();
        assert!(text.contains("etcd_network_peer_round_trip_time_seconds_sum{To=\"a\"} 0.5\n"));
        assert!(text.contains("kvraft_a_seconds_sum{peer=\"10\"} 0.5\n"));
    }
}
