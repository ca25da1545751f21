//! Metrics that a node exposes at `/metrics`.
//!
//! There are two kinds. Frequent operations that take time (requests, commits, fsyncs) are recorded
//! as they happen. The node keeps the handles of their counters and histograms, so a request needs
//! no look-up by label. Values that the replica maintains anyway are reported when the metrics are
//! read.
//!
//! Every series exists from the start with the value zero, so that its rate is correct from the
//! first event on. The series of a peer exist while it is a member.

use std::cell::Cell;

use prometheus::{Histogram, HistogramVec};

use super::etcd_metrics::EtcdMetrics;
use kvraft_core_api::{FaultModel, MessageSummary, Role};
use kvraft_host::observe::{LATENCY_BUCKETS, MetricError, Registry, report};
use kvraft_replica::{ReplicaStatus, Samples};
use kvraft_storage::WriteTimings;
use kvraft_types::NodeId;

const ROLES: [Role; 5] =
    [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader, Role::Learner];

/// Metrics that the event loop and the links record.
#[derive(Debug)]
pub struct NodeMetrics {
    commit: Histogram,
    fsync: Histogram,
    append: Histogram,
    apply: Histogram,
    /// Delivery times of messages, by peer.
    pub delivery: HistogramVec,
    pub etcd: EtcdMetrics,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Counts {
    turns: Cell<u64>,
    events: Cell<u64>,
    corrupt_entries: Cell<usize>,
    damaged_snapshots: Cell<u64>,
    sent: SnapshotTraffic,
    received: SnapshotTraffic,
}

#[derive(Debug, Default)]
struct SnapshotTraffic {
    snapshots: Cell<u64>,
    bytes: Cell<u64>,
}

impl SnapshotTraffic {
    fn count(&self, message: MessageSummary) {
        if let MessageSummary::SnapshotChunk { bytes, is_last } = message {
            self.bytes.update(|total| total + bytes as u64);
            self.snapshots.update(|total| total + u64::from(is_last));
        }
    }
}

impl NodeMetrics {
    pub fn new(registry: &Registry) -> Result<NodeMetrics, MetricError> {
        let latency = |name, help| registry.histogram(name, help, &LATENCY_BUCKETS);
        Ok(NodeMetrics {
            commit: latency(
                "kvraft_commit_duration_seconds",
                "Time from proposing a write to applying it, on the leader.",
            )?,
            fsync: latency(
                "kvraft_log_fsync_duration_seconds",
                "Time the disk took to make a group of writes durable.",
            )?,
            append: latency(
                "kvraft_log_append_duration_seconds",
                "Time the system took to accept a group of writes, before its fsync.",
            )?,
            apply: latency(
                "kvraft_apply_duration_seconds",
                "Time the state machine took to apply a batch of committed entries.",
            )?,
            delivery: registry.histograms(
                "kvraft_peer_delivery_duration_seconds",
                "Time from when a message is ready until the peer acknowledges it, including \
                 delays from injected faults.",
                &["peer"],
                &LATENCY_BUCKETS,
            )?,
            etcd: EtcdMetrics::new(registry)?,
            counts: Counts::default(),
        })
    }

    /// Records a turn of the event loop.
    pub fn turn(&self, events: u64, samples: &Samples, leader: Option<NodeId>) {
        self.counts.turns.update(|total| total + 1);
        self.counts.events.update(|total| total + events);
        self.etcd.led_by(leader);
        samples.commits.iter().for_each(|took| self.commit.observe(took.as_secs_f64()));
        samples.applies.iter().for_each(|took| self.apply.observe(took.as_secs_f64()));
        for WriteTimings { write, sync } in &samples.writes {
            write.iter().for_each(|took| self.append.observe(took.as_secs_f64()));
            if let Some(took) = sync {
                self.fsync.observe(took.as_secs_f64());
                self.etcd.synced(write.unwrap_or_default(), *took);
            }
        }
    }

    /// Returns the number of writes proposed and applied here, and their total duration in
    /// microseconds.
    pub fn commits(&self) -> (u64, u64) {
        (self.commit.get_sample_count(), (self.commit.get_sample_sum() * 1e6) as u64)
    }

    /// Records the number of entries that were unreadable when the log was opened.
    pub fn found_corrupt(&self, entries: usize) {
        self.counts.corrupt_entries.update(|total| total + entries);
    }

    /// Records that one of this node's snapshots is damaged or missing.
    pub fn found_damaged_snapshot(&self) {
        self.counts.damaged_snapshots.update(|total| total + 1);
    }

    /// Records a message of the core to a peer.
    pub fn count_sent(&self, message: MessageSummary) {
        self.counts.sent.count(message);
    }

    /// Records a message of the core from a peer.
    pub fn count_received(&self, message: MessageSummary) {
        self.counts.received.count(message);
    }

    pub fn report(&self, registry: &Registry) {
        let Counts { turns, events, corrupt_entries, damaged_snapshots, sent, received } =
            &self.counts;
        report! { registry;
            Counter "kvraft_turns_total" = turns.get(), "Turns of the event loop.";
            Counter "kvraft_events_total" = events.get(),
                "Events handled by the event loop. Divide by the turns to get the batch size.";
            Counter "kvraft_log_corrupt_records_total" = corrupt_entries.get(),
                "Entries that could not be read at the start of this process, and had to be \
                 repaired.";
            Counter "kvraft_snapshots_damaged_total" = damaged_snapshots.get(),
                "Snapshot files of this node that were found damaged or missing.";
            Counter "kvraft_snapshots_sent_total" = sent.snapshots.get(),
                "Snapshots sent completely, whether or not the peer accepted them.";
            Counter "kvraft_snapshot_sent_bytes_total" = sent.bytes.get(),
                "Bytes of snapshots sent to peers.";
            Counter "kvraft_snapshots_received_total" = received.snapshots.get(),
                "Snapshots whose last chunk was received.";
            Counter "kvraft_snapshot_received_bytes_total" = received.bytes.get(),
                "Bytes of snapshots received.";
        }
    }
}

pub fn report_consensus(
    registry: &Registry,
    status: &ReplicaStatus,
    model: FaultModel,
    is_ready: bool,
) {
    let ReplicaStatus { consensus: core, counters, .. } = status;
    let members = &core.configuration;
    report! { registry;
        Gauge "kvraft_term" = core.term.0, "The current term.";
        Gauge "kvraft_leader" = core.leader.map_or(0, |leader| leader.0),
            "ID of the leader; 0 if it is unknown.";
        Gauge "kvraft_ready" = is_ready, "1 if there is a leader and this node is caught up.";
        Gauge "kvraft_byzantine" = model == FaultModel::Byzantine,
            "1 if the cluster tolerates nodes that lie: its quorum is more than two thirds.";
        Gauge "kvraft_commit_index" = core.commit_index.0, "Last entry known to be committed.";
        Gauge "kvraft_applied_index" = core.applied_index.0,
            "Last entry applied to the state machine.";
        Gauge "kvraft_voters" = members.voters.len(), "Voters in the newest configuration here.";
        Gauge "kvraft_learners" = members.learners.len(),
            "Learners in the newest configuration here.";
        Gauge "kvraft_membership_change_under_way" = !members.outgoing.is_empty(),
            "1 while two majorities are needed, because the voters change.";
        Gauge "kvraft_leader_transfer_under_way" = core.transfer_to.is_some(),
            "1 while this leader is transferring its leadership.";
        Counter "kvraft_elections_started_total" = core.elections_started,
            "Elections that this node started.";
        Counter "kvraft_requests_relayed_total" = counters.forwarded,
            "Requests forwarded to a leader.";
        Gauge "kvraft_requests_pending" = status.pending_requests, "Requests in flight.";
    }
    for role in ROLES {
        report! { registry;
            Gauge "kvraft_role" {role: role} = core.role == role, "1 for the role this node is in.";
        }
    }
    let running = u64::from(core.role == Role::Candidate);
    let lost = core.elections_started.saturating_sub(core.elections_won + running);
    for (outcome, total) in [("lost", lost), ("won", core.elections_won)] {
        report! { registry;
            Counter "kvraft_elections_total" {outcome: outcome} = total,
                "Elections that this node started and that have ended, by outcome.";
        }
    }
    for (outcome, total) in
        [("accepted", counters.proposals_accepted), ("refused", counters.proposals_refused)]
    {
        report! { registry;
            Counter "kvraft_proposals_total" {outcome: outcome} = total,
                "Writes proposed on this node, by outcome.";
        }
    }
}

/// Reports the log and the snapshots.
pub fn report_storage(registry: &Registry, status: &ReplicaStatus) {
    let ReplicaStatus { consensus: core, counters, log, .. } = status;
    let missing = status.repair.as_ref().map_or(0, |repair| repair.missing);
    report! { registry;
        Gauge "kvraft_log_first_index" = core.first_index.0, "First entry in the log.";
        Gauge "kvraft_log_last_index" = core.last_index.0, "Last entry in the log.";
        Gauge "kvraft_log_durable_index" = core.durable_index.0, "Last entry that is durable here.";
        Counter "kvraft_log_appended_bytes_total" = log.group_bytes,
            "Bytes made durable in the log.";
        Counter "kvraft_log_groups_total" = log.groups,
            "Groups of writes made durable, with one fsync each.";
        Counter "kvraft_log_persists_total" = log.persists,
            "Consensus writes made durable. Divide by the groups to get writes per fsync.";
        Gauge "kvraft_log_repair_missing_entries" = missing,
            "Damaged entries that peers must still supply before this node can take part.";
        Gauge "kvraft_log_bytes" = log.disk_bytes, "Size of the log on disk.";
        Gauge "kvraft_log_segments" = log.segments, "Segments of the log.";
        Counter "kvraft_log_compacted_bytes_total" = log.compacted_bytes,
            "Bytes of the log removed because a snapshot covers them.";
        Gauge "kvraft_disk_full" = log.full, "1 while the disk is full and writes are refused.";
        Counter "kvraft_messages_dropped_for_space_total" = counters.dropped_for_space,
            "Messages dropped because the disk has no room for their entries.";
        Gauge "kvraft_snapshot_index" = status.snapshot_index.0,
            "Last entry that the newest snapshot here covers; 0 without one.";
        Gauge "kvraft_snapshot_bytes" = log.snapshot_bytes, "Size of the snapshot files.";
        Counter "kvraft_snapshots_taken_total" = counters.snapshots_taken,
            "Snapshots taken here that are durable.";
        Counter "kvraft_snapshots_failed_total" = counters.snapshots_failed,
            "Snapshots that could not be taken.";
        Counter "kvraft_snapshots_installed_total" = counters.snapshots_installed,
            "Snapshots received and installed.";
    }
}

/// Reports the state machine. If etcd has an equivalent of a metric of leases, its name is used.
pub fn report_state(registry: &Registry, status: &ReplicaStatus) {
    let counters = &status.counters;
    report! { registry;
        Counter "kvraft_entries_applied_total" = counters.entries_applied,
            "Entries applied since the start.";
        Gauge "kvraft_keys" = status.keys, "Keys in the state machine.";
        Gauge "kvraft_key_value_bytes" = status.bytes,
            "Bytes of keys and values in the state machine.";
        Gauge "kvraft_revision" = status.revision.0, "Revision of the key space.";
        Gauge "kvraft_compacted_revision" = status.compacted_revision.0,
            "Compaction revision; earlier revisions cannot be read or watched.";
        Gauge "kvraft_past_bytes" = status.past_bytes,
            "Bytes of old versions of keys and values in the state machine.";
        Gauge "kvraft_sessions" = status.sessions,
            "Client sessions that the state machine remembers.";
        Gauge "kvraft_state_disagreed" = status.disagreed_at.is_some(),
            "1 if writes are refused because the replicas' states differ and no majority agrees.";
        Gauge "kvraft_machine_version" = status.machine_version,
            "Active version of the state machine.";
        Gauge "kvraft_leases" = status.leases, "Leases in the state machine.";
        Counter "etcd_debugging_lease_granted_total" = counters.leases_granted,
            "Lease grants applied on this node.";
        Counter "etcd_debugging_lease_revoked_total" = counters.leases_revoked,
            "Lease revocations applied on this node.";
        Counter "etcd_debugging_lease_renewed_total" = counters.leases_renewed,
            "Keep-alives that this node acknowledged as leader.";
        Counter "etcd_debugging_server_lease_expired_total" = counters.leases_expired,
            "Expired leases that this node revoked as leader.";
    }
}
