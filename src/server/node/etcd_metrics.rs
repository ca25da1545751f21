//! Metrics with etcd's names, so that dashboards and alerts made for etcd work.
//!
//! Only metrics with an equivalent in this project exist, because a missing metric says more than
//! one that is always zero. The sizes are those that the quota limits, because etcd's alerts
//! compare them with the quota. The disk usage is among the node's own metrics.
//! [`watch_metrics`](super::watch_metrics) contains the metrics of watches, and the node's own
//! metrics include those of leases.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::metric_set::{metrics, set_total};
use super::peer_server::ReceivedTraffic;
use super::peers::Peers;
use kvraft_grpc::{CODES, CallMetrics, ETCD_VERSION, MethodMetrics};
use kvraft_observe::{MetricError, Registry, StaticCounters, StaticHistograms};
use kvraft_peer::WireFormat;
use kvraft_replica::ReplicaStatus;
use kvraft_types::NodeId;

/// Upper bounds in seconds, as in etcd, whose dashboards refer to some of them.
const FSYNC_BUCKETS: [f64; 14] = [
    0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024, 2.048, 4.096,
    8.192,
];

metrics! {
    /// Metrics with etcd's names.
    EtcdSeries {
        has_leader: IntGauge = gauge("etcd_server_has_leader", "1 if a leader is known.");
        is_leader: IntGauge = gauge("etcd_server_is_leader", "1 if this member leads.");
        is_learner: IntGauge = gauge("etcd_server_is_learner", "1 if this member has no vote.");
        leader_changes: IntCounter = counter("etcd_server_leader_changes_seen_total",
            "Leader changes that this member has seen.");
        committed: IntCounter = counter("etcd_server_proposals_committed_total",
            "The last entry known to be committed.");
        applied: IntCounter = counter("etcd_server_proposals_applied_total",
            "The last entry applied.");
        pending: IntGauge = gauge("etcd_server_proposals_pending", "Requests in flight.");
        failed: IntCounter = counter("etcd_server_proposals_failed_total",
            "Writes that the consensus core refused.");
        quota: IntGauge = gauge("etcd_server_quota_backend_bytes",
            "Storage quota in bytes; -1 if there is no quota.");
        id: IntGaugeVec = gauges("etcd_server_id",
            "Always 1; the label holds this member's ID.", &["server_id"]);
        version: IntGaugeVec = gauges("etcd_server_version",
            "Always 1; the label holds the etcd version that this member reports.",
            &["server_version"]);
        cluster_version: IntGaugeVec = gauges("etcd_cluster_version",
            "Always 1; the label holds the etcd version that the cluster reports.",
            &["cluster_version"]);
        fsync: Histogram = histogram("etcd_disk_wal_fsync_duration_seconds",
            "Time the disk took to make a group of writes durable.", &FSYNC_BUCKETS);
        commit: Histogram = histogram("etcd_disk_backend_commit_duration_seconds",
            "Time to write a group of writes and to make it durable; the log is the only store.",
            &FSYNC_BUCKETS);
        size: IntGauge = gauge("etcd_mvcc_db_total_size_in_bytes",
            "Bytes stored, as the quota counts them.");
        size_in_use: IntGauge = gauge("etcd_mvcc_db_total_size_in_use_in_bytes",
            "Bytes in use. Equals the total size, because freed space is reusable at once.");
        keys: IntGauge = gauge("etcd_debugging_mvcc_keys_total", "Number of keys.");
        revision: IntGauge = gauge("etcd_debugging_mvcc_current_revision", "Current revision.");
        compacted: IntGauge = gauge("etcd_debugging_mvcc_compact_revision",
            "The revision of the last compaction.");
        received: IntCounter = counter("etcd_network_client_grpc_received_bytes_total",
            "Bytes received from gRPC clients.");
        sent: IntCounter = counter("etcd_network_client_grpc_sent_bytes_total",
            "Bytes sent to gRPC clients.");
        peers_sent: IntCounterVec = counters("etcd_network_peer_sent_bytes_total",
            "Approximate bytes sent to a member.", &["To"]);
        peers_received: IntCounterVec = counters("etcd_network_peer_received_bytes_total",
            "Approximate bytes received from a member.", &["From"]);
        peers_failed: IntCounterVec = counters("etcd_network_peer_sent_failures_total",
            "Messages to a member that were dropped, and connections to it that failed or ended.",
            &["To"]);
    }
}

/// All metrics with etcd's names, including those of gRPC calls.
#[derive(Debug)]
pub struct EtcdMetrics {
    series: EtcdSeries,
    /// One row for each method of the meter.
    started: Arc<StaticCounters>,
    /// One row for each code of each method.
    handled: Arc<StaticCounters>,
    /// One row for each unary method.
    handling: Arc<StaticHistograms>,
    calls: Rc<CallMetrics>,
    /// Last known leader.
    last_leader: std::cell::Cell<Option<NodeId>>,
}

impl EtcdMetrics {
    /// Creates the metrics of `node`, whose gRPC calls `calls` counts.
    pub fn new(
        registry: &Registry,
        node: NodeId,
        calls: Rc<CallMetrics>,
    ) -> Result<EtcdMetrics, MetricError> {
        let series = EtcdSeries::new(registry)?;
        let cluster: Vec<&str> = ETCD_VERSION.split('.').take(2).collect();
        series.id.with_label_values(&[etcd_id(node)]).set(1);
        series.version.with_label_values(&[ETCD_VERSION]).set(1);
        series.cluster_version.with_label_values(&[cluster.join(".")]).set(1);
        let methods = || {
            let label =
                |it: &MethodMetrics| [it.kind.to_owned(), it.service.clone(), it.name.clone()];
            calls.methods().map(label)
        };
        let with_codes = methods().flat_map(|[kind, service, name]| {
            CODES.map(|code| [kind.clone(), service.clone(), name.clone(), code.to_owned()])
        });
        let [kind, service, name] = ["grpc_type", "grpc_service", "grpc_method"];
        let started = registry.table(
            "grpc_server_started_total",
            "Calls started.",
            [kind, service, name],
            methods(),
        )?;
        let handled = registry.table(
            "grpc_server_handled_total",
            "Calls completed, by status code.",
            [kind, service, name, "grpc_code"],
            with_codes,
        )?;
        let unary = unary(&calls).map(|it| [it.kind.into(), it.service.clone(), it.name.clone()]);
        let handling = registry.histogram_table(
            "grpc_server_handling_seconds",
            "Duration of unary calls.",
            &CallMetrics::HANDLING_BUCKETS,
            [kind, service, name],
            unary,
        )?;
        let led = std::cell::Cell::new(None);
        Ok(EtcdMetrics { series, started, handled, handling, calls, last_leader: led })
    }

    /// Records the duration of a disk sync.
    pub fn synced(&self, took: Duration) {
        self.series.fsync.observe(took.as_secs_f64());
    }

    /// Records the time it took to write a group of writes and to make it durable.
    pub fn committed(&self, took: Duration) {
        self.series.commit.observe(took.as_secs_f64());
    }

    /// Copies the values of the links to and from the other members.
    pub fn refresh_peers<C: WireFormat>(
        &self,
        peers: &Peers<C>,
        received: &BTreeMap<NodeId, ReceivedTraffic>,
    ) {
        let series = &self.series;
        for (id, link) in peers.links() {
            let member = &[etcd_id(id)];
            let received = received.get(&id).copied().unwrap_or_default();
            let failed = link.dropped() + link.failures.get();
            set_total(&series.peers_received.with_label_values(member), received.bytes);
            set_total(&series.peers_failed.with_label_values(member), failed);
        }
    }

    /// Counts a change of leader, if there is a leader other than the last known one.
    pub fn led_by(&self, leader: Option<NodeId>) {
        if leader.is_some() && leader != self.last_leader.get() {
            self.last_leader.set(leader);
            self.series.leader_changes.inc();
        }
    }

    /// Copies the values that are maintained elsewhere.
    pub fn refresh<C: WireFormat>(
        &self,
        status: &ReplicaStatus,
        quota: Option<u64>,
        peers: &Peers<C>,
    ) {
        let (series, core) = (&self.series, &status.consensus);
        let is_learner = core.configuration.learners.contains(&core.id);
        let gauges = [
            (&series.has_leader, u64::from(core.leader.is_some())),
            (&series.is_leader, u64::from(core.leader == Some(core.id))),
            (&series.is_learner, u64::from(is_learner)),
            (&series.pending, status.pending_requests as u64),
            (&series.size, status.size),
            (&series.size_in_use, status.size),
            (&series.keys, status.keys),
            (&series.revision, status.revision.0),
            (&series.compacted, status.compacted_revision.0),
        ];
        gauges.into_iter().for_each(|(gauge, value)| gauge.set(value as i64));
        // With 0, etcd's alerts would always fire, because they divide by the quota.
        series.quota.set(quota.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX)));
        self.count_calls();
        let totals = [
            (&series.committed, core.commit_index.0),
            (&series.applied, core.applied_index.0),
            (&series.failed, status.counters.proposals_refused),
            (&series.received, self.calls.received_bytes.get()),
            (&series.sent, self.calls.sent_bytes.get()),
        ];
        totals.into_iter().for_each(|(counter, total)| set_total(counter, total));
        for (id, link) in peers.links() {
            let peer = series.peers_sent.with_label_values(&[etcd_id(id)]);
            set_total(&peer, link.sent_bytes.get());
        }
    }

    /// Copies the counts of calls. The rows have the order in which [`EtcdMetrics::new`] created
    /// them.
    fn count_calls(&self) {
        for (row, method) in self.calls.methods().enumerate() {
            self.started.set(row, method.started.get());
        }
        for (row, count) in self.calls.methods().flat_map(|it| &it.handled).enumerate() {
            self.handled.set(row, count.get());
        }
        for (row, MethodMetrics { durations, .. }) in unary(&self.calls).enumerate() {
            let counts = durations.buckets.iter().map(std::cell::Cell::get);
            self.handling.set(row, counts, durations.sum_micros.get());
        }
    }
}

/// Returns the unary methods. The duration of a stream says nothing about the server.
fn unary(calls: &CallMetrics) -> impl Iterator<Item = &MethodMetrics> {
    calls.methods().filter(|method| method.kind == "unary")
}

/// Returns a member's ID as it appears in the labels of etcd's metrics.
pub(super) fn etcd_id(id: NodeId) -> String {
    format!("{:x}", id.0)
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn a_call_is_counted_under_its_own_method_and_code() {
        let registry = Registry::new("kvtest").unwrap();
        let calls = Rc::new(CallMetrics::new());
        let metrics = EtcdMetrics::new(&registry, NodeId(1), calls.clone()).unwrap();
        calls.begins("/etcdserverpb.Lease/LeaseRevoke").finish(Code::NotFound);
        metrics.count_calls();
        let text = registry.render().unwrap();
        let counted = |line: &&str| {
            line.starts_with("grpc_server_") && line.contains("ed_total") && !line.ends_with(" 0")
        };
        let counted: Vec<_> = text.lines().filter(counted).collect();
        let of = "grpc_method=\"LeaseRevoke\",grpc_service=\"etcdserverpb.Lease\",\
                  grpc_type=\"unary\"} 1";
        let started = format!("grpc_server_started_total{{{of}");
        let handled = format!("grpc_server_handled_total{{grpc_code=\"NotFound\",{of}");
        assert_eq!(counted, [started, handled]);
        let took = "grpc_server_handling_seconds_count{grpc_method=\"LeaseRevoke\",\
                    grpc_service=\"etcdserverpb.Lease\",grpc_type=\"unary\"} 1";
        assert!(text.lines().any(|line| line == took));
    }
}
