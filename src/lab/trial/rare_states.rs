//! States in which stores often have bugs, and which a run may not have reached.

use serde::Serialize;

use super::node_counters::NodeCounters;
use super::probes::Probes;
use super::workload::{Workload, WorkloadKind};
use kvraft_config::etcd::Version;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RareState {
    pub name: &'static str,
    /// Number of times that the run reached it, as far as it is known.
    pub reached: u64,
    /// Conditions under which a run reaches it.
    pub needs: &'static str,
}

/// Way in which the nodes of a cluster come to send snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotSource {
    /// The run [forces](crate::nemesis) them.
    Run,
    KvraftSettings,
    /// With the oldest version among the members.
    Etcd(Option<Version>),
}

/// An etcd has no `counters`, so only its clients tell what it has reached.
pub(crate) fn rare_states(
    workload: &Workload,
    probes: &Probes,
    snapshots: u64,
    source: SnapshotSource,
    counters: &NodeCounters,
) -> Vec<RareState> {
    let needs =
        |kind, missing| if workload.kinds.contains(&kind) { "a longer run" } else { missing };
    let is_etcd = matches!(source, SnapshotSource::Etcd(_));
    let mut states = vec![
        RareState {
            name: "snapshot install",
            reached: snapshots,
            needs: match source {
                SnapshotSource::Run => "a random fault that leaves a node behind",
                SnapshotSource::KvraftSettings => {
                    "faults, and low snapshot_log_bytes and keep_entries"
                }
                SnapshotSource::Etcd(Some(version)) if version >= Version::new(3, 6, 0) => {
                    "faults, and etcd's flags --snapshot-count=100 --snapshot-catchup-entries=10"
                }
                SnapshotSource::Etcd(Some(version)) if version >= Version::new(3, 5, 14) => {
                    "faults, and etcd's flags --snapshot-count=100 \
                     --experimental-snapshot-catchup-entries=10"
                }
                SnapshotSource::Etcd(_) => {
                    "etcd's flag --snapshot-count=100, and a fault that lasts for 5,000 writes"
                }
            },
        },
        RareState {
            name: "expiry of a lock's waiter",
            reached: probes.expired_waiters.get(),
            needs: needs(
                WorkloadKind::LockService,
                "a store with leases, and the workload lock-service",
            ),
        },
        RareState {
            name: "slow watcher",
            reached: match is_etcd {
                true => probes.slow_reads.get(),
                false => counters.sum(|paths| paths.watch_overflows),
            },
            needs: needs(WorkloadKind::Watch, "the workload watch"),
        },
    ];
    if !is_etcd {
        states.extend(counted_by_nodes(workload, counters));
    }
    states
}

fn counted_by_nodes(workload: &Workload, counters: &NodeCounters) -> [RareState; 5] {
    const SMALL_SEGMENTS: &str = "--up, whose segments are small, or a longer run";
    let state = |name, counter, needs| RareState { name, reached: counters.sum(counter), needs };
    let leases = match workload.kinds.iter().any(|kind| kind.needs_leases()) {
        true => "a longer run",
        false => "a store with leases, and the workload lease",
    };
    [
        state("log truncation", |paths| paths.truncations, "a leader that is cut off under load"),
        state("segment change", |paths| paths.segment_changes, SMALL_SEGMENTS),
        state("segment deletion", |paths| paths.segment_deletions, SMALL_SEGMENTS),
        state("repair of files", |paths| paths.repairs, "the fault corrupt"),
        state("lease expiry", |paths| paths.lease_expiries, leases),
    ]
}
