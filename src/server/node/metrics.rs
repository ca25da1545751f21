//! Metrics that a node exposes at `/metrics`.
//!
//! There are two kinds. Frequent operations that take time (requests, commits, fsyncs) are recorded
//! as they happen. The node keeps the handles of their counters and histograms, so a request needs
//! no look-up by label. Values that the replica maintains anyway are copied when the metrics are
//! read.
//!
//! Every series exists from the start with the value zero, so that its rate is correct from the
//! first event on. The series of a peer exist from when it becomes a member.

use std::rc::Rc;

use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::etcd_metrics::{EtcdMetrics, etcd_id};
use super::link_metrics::LinkMetrics;
use super::metric_set::{MetricSources, metrics, set_total};
use kvraft_consensus::{FaultModel, MessageSummary, Role};
use kvraft_grpc::CallMetrics;
use kvraft_observe::{LATENCY_BUCKETS, MetricError, Registry};
use kvraft_peer::WireFormat;
use kvraft_replica::{ReplicaStatus, Samples};
use kvraft_storage::WriteTimings;
use kvraft_types::NodeId;

metrics! {
    /// Metrics of the replica and its event loop.
    ReplicaMetrics {
        role: IntGaugeVec = gauges("kvraft_role", "1 for the role this node is in.", &["role"]);
        term: IntGauge = gauge("kvraft_term", "The current term.");
        leader: IntGauge = gauge("kvraft_leader", "ID of the leader; 0 if it is unknown.");
        ready: IntGauge = gauge("kvraft_ready",
            "1 if there is a leader and this node is caught up.");
        byzantine: IntGauge = gauge("kvraft_byzantine",
            "1 if the cluster tolerates nodes that lie: its quorum is more than two thirds.");
        first_index: IntGauge = gauge("kvraft_log_first_index", "First entry in the log.");
        last_index: IntGauge = gauge("kvraft_log_last_index", "Last entry in the log.");
        durable_index: IntGauge = gauge("kvraft_log_durable_index",
            "Last entry that is durable here.");
        commit_index: IntGauge = gauge("kvraft_commit_index", "Last entry known to be committed.");
        applied_index: IntGauge = gauge("kvraft_applied_index",
            "Last entry applied to the state machine.");
        voters: IntGauge = gauge("kvraft_voters", "Voters in the newest configuration here.");
        learners: IntGauge = gauge("kvraft_learners",
            "Learners in the newest configuration here.");
        changing: IntGauge = gauge("kvraft_membership_change_under_way",
            "1 while two majorities are needed, because the voters change.");
        transferring: IntGauge = gauge("kvraft_leader_transfer_under_way",
            "1 while this leader is transferring its leadership.");
        elections_started: IntCounter = counter("kvraft_elections_started_total",
            "Elections that this node started.");
        elections: IntCounterVec = counters("kvraft_elections_total",
            "Elections that this node started and that have ended, by outcome.", &["outcome"]);
        proposals: IntCounterVec = counters("kvraft_proposals_total",
            "Writes proposed on this node, by outcome.", &["outcome"]);
        forwarded: IntCounter = counter("kvraft_requests_relayed_total",
            "Requests forwarded to a leader.");
        pending: IntGauge = gauge("kvraft_requests_pending", "Requests in flight.");
        applied: IntCounter = counter("kvraft_entries_applied_total",
            "Entries applied since the start.");
        commit: Histogram = histogram("kvraft_commit_duration_seconds",
            "Time from proposing a write to applying it, on the leader.", &LATENCY_BUCKETS);
        fsync: Histogram = histogram("kvraft_log_fsync_duration_seconds",
            "Time the disk took to make a group of writes durable.", &LATENCY_BUCKETS);
        append: Histogram = histogram("kvraft_log_append_duration_seconds",
            "Time the system took to accept a group of writes, before its fsync.",
            &LATENCY_BUCKETS);
        appended: IntCounter = counter("kvraft_log_appended_bytes_total",
            "Bytes made durable in the log.");
        groups: IntCounter = counter("kvraft_log_groups_total",
            "Groups of writes made durable, with one fsync each.");
        persists: IntCounter = counter("kvraft_log_persists_total",
            "Consensus writes made durable. Divide by the groups to get writes per fsync.");
        corrupt: IntCounter = counter("kvraft_log_corrupt_records_total",
            "Entries that could not be read at the start of this process, and had to be repaired.");
        missing: IntGauge = gauge("kvraft_log_repair_missing_entries",
            "Damaged entries that peers must still supply before this node can take part.");
        log_bytes: IntGauge = gauge("kvraft_log_bytes", "Size of the log on disk.");
        apply: Histogram = histogram("kvraft_apply_duration_seconds",
            "Time the state machine took to apply a batch of committed entries.", &LATENCY_BUCKETS);
        segments: IntGauge = gauge("kvraft_log_segments", "Segments of the log.");
        disk_full: IntGauge = gauge("kvraft_disk_full",
            "1 while the disk is full and writes are refused.");
        dropped_for_space: IntCounter = counter("kvraft_messages_dropped_for_space_total",
            "Messages dropped because the disk has no room for their entries.");
        keys: IntGauge = gauge("kvraft_keys", "Keys in the state machine.");
        state_bytes: IntGauge = gauge("kvraft_key_value_bytes",
            "Bytes of keys and values in the state machine.");
        revision: IntGauge = gauge("kvraft_revision", "Revision of the key space.");
        compacted_revision: IntGauge = gauge("kvraft_compacted_revision",
            "Compaction revision; earlier revisions cannot be read or watched.");
        past_bytes: IntGauge = gauge("kvraft_past_bytes",
            "Bytes of old versions of keys and values in the state machine.");
        sessions: IntGauge = gauge("kvraft_sessions",
            "Client sessions that the state machine remembers.");
        turns: IntCounter = counter("kvraft_turns_total", "Turns of the event loop.");
        events: IntCounter = counter("kvraft_events_total",
            "Events handled by the event loop. Divide by the turns to get the batch size.");
    }
}

metrics! {
    /// Metrics of snapshots, and of the agreement between the replicas.
    SnapshotMetrics {
        index: IntGauge = gauge("kvraft_snapshot_index",
            "Last entry that the newest snapshot here covers; 0 without one.");
        bytes: IntGauge = gauge("kvraft_snapshot_bytes", "Size of the snapshot files.");
        taken: IntCounter = counter("kvraft_snapshots_taken_total",
            "Snapshots taken here that are durable.");
        failed: IntCounter = counter("kvraft_snapshots_failed_total",
            "Snapshots that could not be taken.");
        damaged: IntCounter = counter("kvraft_snapshots_damaged_total",
            "Snapshot files of this node that were found damaged or missing.");
        installed: IntCounter = counter("kvraft_snapshots_installed_total",
            "Snapshots received and installed.");
        sent: IntCounter = counter("kvraft_snapshots_sent_total",
            "Snapshots sent completely, whether or not the peer accepted them.");
        sent_bytes: IntCounter = counter("kvraft_snapshot_sent_bytes_total",
            "Bytes of snapshots sent to peers.");
        received: IntCounter = counter("kvraft_snapshots_received_total",
            "Snapshots whose last chunk was received.");
        received_bytes: IntCounter = counter("kvraft_snapshot_received_bytes_total",
            "Bytes of snapshots received.");
        compacted_bytes: IntCounter = counter("kvraft_log_compacted_bytes_total",
            "Bytes of the log removed because a snapshot covers them.");
        disagreed: IntGauge = gauge("kvraft_state_disagreed",
            "1 if writes are refused because the replicas' states differ and no majority agrees.");
        version: IntGauge = gauge("kvraft_machine_version",
            "Active version of the state machine.");
    }
}

metrics! {
    /// Metrics of leases. If etcd has an equivalent, its name is used.
    LeaseMetrics {
        leases: IntGauge = gauge("kvraft_leases", "Leases in the state machine.");
        granted: IntCounter = counter("etcd_debugging_lease_granted_total",
            "Lease grants applied on this node.");
        revoked: IntCounter = counter("etcd_debugging_lease_revoked_total",
            "Lease revocations applied on this node.");
        renewed: IntCounter = counter("etcd_debugging_lease_renewed_total",
            "Keep-alives that this node acknowledged as leader.");
        expired: IntCounter = counter("etcd_debugging_server_lease_expired_total",
            "Expired leases that this node revoked as leader.");
    }
}

/// Outcomes of elections.
const ELECTIONS: [&str; 2] = ["won", "lost"];

const ROLES: [Role; 5] =
    [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader, Role::Learner];

/// All metrics except those of clients' requests.
#[derive(Debug)]
pub struct NodeMetrics {
    node: ReplicaMetrics,
    snapshot: SnapshotMetrics,
    lease: LeaseMetrics,
    link: LinkMetrics,
    etcd: EtcdMetrics,
}

impl NodeMetrics {
    /// Creates the metrics of the node `id`, whose gRPC calls `meter` counts.
    pub fn new(
        registry: &Registry,
        id: NodeId,
        meter: Rc<CallMetrics>,
    ) -> Result<NodeMetrics, MetricError> {
        let metrics = NodeMetrics {
            etcd: EtcdMetrics::new(registry, id, meter)?,
            node: ReplicaMetrics::new(registry)?,
            snapshot: SnapshotMetrics::new(registry)?,
            lease: LeaseMetrics::new(registry)?,
            link: LinkMetrics::new(registry)?,
        };
        registry.rename_histograms(
            "etcd_network_peer_round_trip_time_seconds",
            "Time from when a message is ready until the peer acknowledges it.",
            metrics.link.delivery(),
            "To",
            |peer| peer.parse::<u64>().map_or_else(|_| peer.to_owned(), |id| etcd_id(NodeId(id))),
        )?;
        for outcome in ["accepted", "refused"] {
            metrics.node.proposals.with_label_values(&[outcome]);
        }
        for outcome in ELECTIONS {
            metrics.node.elections.with_label_values(&[outcome]);
        }
        Ok(metrics)
    }

    /// Records a turn of the event loop.
    pub fn turn(&self, events: u64, samples: &Samples, leader: Option<NodeId>) {
        let node = &self.node;
        node.turns.inc();
        node.events.inc_by(events);
        self.etcd.led_by(leader);
        samples.commits.iter().for_each(|took| node.commit.observe(took.as_secs_f64()));
        samples.applies.iter().for_each(|took| node.apply.observe(took.as_secs_f64()));
        for WriteTimings { write, sync } in &samples.writes {
            write.iter().for_each(|took| node.append.observe(took.as_secs_f64()));
            if let Some(took) = sync {
                node.fsync.observe(took.as_secs_f64());
                self.etcd.synced(*took);
                self.etcd.committed(write.unwrap_or_default() + *took);
            }
        }
    }

    /// Returns the number of writes proposed and applied here, and their total duration in
    /// microseconds.
    pub fn commits(&self) -> (u64, u64) {
        let commit = &self.node.commit;
        (commit.get_sample_count(), (commit.get_sample_sum() * 1e6) as u64)
    }

    /// Returns the delivery times of messages, by peer.
    pub fn delivery(&self) -> &HistogramVec {
        self.link.delivery()
    }

    /// Records the number of entries that were unreadable when the log was opened.
    pub fn found_corrupt(&self, entries: usize) {
        self.node.corrupt.inc_by(entries as u64);
    }

    /// Records that one of this node's snapshots is damaged or missing.
    pub fn found_damaged_snapshot(&self) {
        self.snapshot.damaged.inc();
    }

    /// Records a message of the core to a peer.
    pub fn count_sent(&self, message: MessageSummary) {
        if let MessageSummary::SnapshotChunk { bytes, is_last } = message {
            self.snapshot.sent_bytes.inc_by(bytes as u64);
            self.snapshot.sent.inc_by(u64::from(is_last));
        }
    }

    /// Records a message of the core from a peer.
    pub fn count_received(&self, message: MessageSummary) {
        if let MessageSummary::SnapshotChunk { bytes, is_last } = message {
            self.snapshot.received_bytes.inc_by(bytes as u64);
            self.snapshot.received.inc_by(u64::from(is_last));
        }
    }

    /// Copies the values that are maintained elsewhere.
    pub fn refresh<C: WireFormat>(&self, sources: &MetricSources<'_, C>) {
        self.refresh_node(sources.status, sources.ready);
        self.node.byzantine.set(i64::from(C::FAULT_MODEL == FaultModel::Byzantine));
        self.refresh_snapshots(sources.status);
        self.refresh_leases(sources.status);
        self.link.refresh(sources);
        self.etcd.refresh(sources.status, sources.quota, sources.peers);
        self.etcd.refresh_peers(sources.peers, sources.received);
    }

    fn refresh_node(&self, status: &ReplicaStatus, ready: bool) {
        let (node, core, log) = (&self.node, &status.consensus, &status.log);
        for role in ROLES {
            let is_in = i64::from(core.role == role);
            node.role.with_label_values(&[&role.to_string()]).set(is_in);
        }
        let gauges = [
            (&node.term, core.term.0),
            (&node.leader, core.leader.map_or(0, |leader| leader.0)),
            (&node.ready, u64::from(ready)),
            (&node.first_index, core.first_index.0),
            (&node.last_index, core.last_index.0),
            (&node.durable_index, core.durable_index.0),
            (&node.commit_index, core.commit_index.0),
            (&node.applied_index, core.applied_index.0),
            (&node.voters, core.configuration.voters.len() as u64),
            (&node.learners, core.configuration.learners.len() as u64),
            (&node.changing, u64::from(!core.configuration.outgoing.is_empty())),
            (&node.transferring, u64::from(core.transfer_to.is_some())),
            (&node.pending, status.pending_requests as u64),
            (&node.log_bytes, log.disk_bytes),
            (&node.segments, log.segments),
            (&node.disk_full, u64::from(log.full)),
            (&node.keys, status.keys),
            (&node.state_bytes, status.bytes),
            (&node.revision, status.revision.0),
            (&node.compacted_revision, status.compacted_revision.0),
            (&node.past_bytes, status.past_bytes),
            (&node.sessions, status.sessions),
        ];
        gauges.into_iter().for_each(|(gauge, value)| gauge.set(value as i64));
        let counters = &status.counters;
        let proposals = |outcome| node.proposals.with_label_values(&[outcome]);
        set_total(&proposals("accepted"), counters.proposals_accepted);
        set_total(&proposals("refused"), counters.proposals_refused);
        set_total(&node.elections_started, core.elections_started);
        let running = u64::from(core.role == Role::Candidate);
        let lost = core.elections_started.saturating_sub(core.elections_won + running);
        for (outcome, total) in ELECTIONS.iter().zip([core.elections_won, lost]) {
            set_total(&node.elections.with_label_values(&[outcome]), total);
        }
        set_total(&node.appended, log.group_bytes);
        set_total(&node.groups, log.groups);
        set_total(&node.persists, log.persists);
        node.missing.set(status.repair.as_ref().map_or(0, |repair| repair.missing as i64));
        set_total(&node.forwarded, counters.forwarded);
        set_total(&node.applied, counters.entries_applied);
        set_total(&node.dropped_for_space, counters.dropped_for_space);
    }

    fn refresh_snapshots(&self, status: &ReplicaStatus) {
        let (series, counters) = (&self.snapshot, &status.counters);
        series.index.set(status.snapshot_index.0 as i64);
        series.bytes.set(status.log.snapshot_bytes as i64);
        series.disagreed.set(i64::from(status.disagreed_at.is_some()));
        series.version.set(i64::from(status.machine_version));
        set_total(&series.taken, counters.snapshots_taken);
        set_total(&series.failed, counters.snapshots_failed);
        set_total(&series.installed, counters.snapshots_installed);
        set_total(&series.compacted_bytes, status.log.compacted_bytes);
    }

    fn refresh_leases(&self, status: &ReplicaStatus) {
        let (series, counters) = (&self.lease, &status.counters);
        series.leases.set(status.leases as i64);
        set_total(&series.granted, counters.leases_granted);
        set_total(&series.revoked, counters.leases_revoked);
        set_total(&series.renewed, counters.leases_renewed);
        set_total(&series.expired, counters.leases_expired);
    }
}
