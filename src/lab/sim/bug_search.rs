//! Search plan for each known bug: the runs in which it may appear, and their number.
//!
//! # Bias
//! Some bugs need circumstances that chance alone produces once in a million runs. Figure 8 of the
//! paper needs four elections in a row, each interrupted at the right moment. The plan for such a
//! bug specifies the kinds of fault and their times. Everything else is still drawn from the seed.
//! The bias is described together with the bug, because a bug found only with a bias is one that
//! purely random tests miss.
//!
//! The same plan without the bug must find nothing. `kvctl sim --bugs` checks this, and
//! `tests/deterministic/sim.rs` checks it for a few bugs.

use std::time::Duration;

use super::swarm::{Bias, FaultCategory, SimulationOptions};
use kvraft_types::known_bugs::{AccessBug, EnabledBug, KnownBug, PeerBug, RepairBug, StoreBug};

/// Sizes of the clusters that can continue without one of their nodes. Most bugs need one.
pub const WITH_MINORITY: (u64, u64) = (3, 7);

/// Faults under which snapshots are taken and sent.
pub(crate) const SNAPSHOTS: &[FaultCategory] = &[
    FaultCategory::Snapshot,
    FaultCategory::Partition,
    FaultCategory::Crash,
    FaultCategory::Noise,
];

/// Search plan for a known bug.
#[derive(Clone, Debug, PartialEq)]
pub struct BugSearch {
    pub plan: SimulationOptions,
    /// Number of seeds within which the bug must be found.
    pub seeds: u64,
    /// Description of the bias; empty if there is none.
    pub bias: &'static str,
}

/// Returns the options with which a search for `bug` begins.
pub(crate) fn plan_for(bug: impl Into<KnownBug>, bias: Bias) -> SimulationOptions {
    let (bugs, duration) = (EnabledBug::with(bug), Duration::from_secs(10));
    SimulationOptions { nodes: WITH_MINORITY, duration, bugs, bias, ..SimulationOptions::default() }
}

/// Returns the search plan for a bug of access control. It needs [seeds with users](super::users).
pub fn search_for_access(bug: AccessBug) -> BugSearch {
    let (bias, description) = match bug {
        AccessBug::RightsLostInRestore => (
            Bias { snapshots: true, kinds: SNAPSHOTS, ..Bias::default() },
            "snapshots all the time",
        ),
        _ => (Bias::default(), ""),
    };
    BugSearch { plan: plan_for(bug, bias), seeds: 100, bias: description }
}

/// Returns the search plan for a bug in what nodes know of their peers.
pub fn search_for_peer(bug: PeerBug) -> BugSearch {
    use FaultCategory::{Membership, Partition, Transfer};
    let kinds = &[Membership, Partition, Transfer];
    let (seeds, bias, description) = match bug {
        PeerBug::FixedTimeouts | PeerBug::SlowLeaderStays => (100, Bias::default(), ""),
        PeerBug::ForwardAppliedTwice => (
            500,
            Bias { kinds: &[FaultCategory::Noise], rate: Some(2.0), ..Bias::default() },
            "networks that lose messages",
        ),
        _ => (
            5_000,
            Bias { kinds, rate: Some(4.0), ..Bias::default() },
            "members and leaders change while nodes are cut off",
        ),
    };
    BugSearch { plan: plan_for(bug, bias), seeds, bias: description }
}

/// Returns the search plan for a bug of watches or leases. None of them needs a bias.
pub fn search_for_store(bug: StoreBug) -> BugSearch {
    BugSearch { plan: plan_for(bug, Bias::default()), seeds: 1_000, bias: "" }
}

/// Returns the search plan for a bug of repair.
pub fn search_for_repair(bug: RepairBug) -> BugSearch {
    use FaultCategory::{Crash, FullDisk, Membership, Partition, PowerCut, Rot, Upgrade};
    let only = |kinds, rate| Bias { kinds, rate: Some(rate), ..Bias::default() };
    let damaged_snapshots = Bias { snapshots: true, ..only(&[Rot, Crash], 0.2) };
    let (nodes, bias, description) = match bug {
        RepairBug::LogNotReplayed => {
            (1, damaged_snapshots, "one node, whose snapshots are damaged")
        }
        RepairBug::EntriesNotFetched => {
            (2, damaged_snapshots, "two nodes, whose snapshots are damaged, and power cuts")
        }
        RepairBug::RejectedSnapshotResent => (
            3,
            Bias { snapshots: true, ..only(&[FullDisk, Partition], 1.0) },
            "snapshots all the time, nodes that fall behind, and full disks",
        ),
        RepairBug::RejectedSnapshotRefetched => (
            3,
            Bias { snapshots: true, ..only(&[FullDisk, Rot], 2.0) },
            "damaged snapshots, and full disks",
        ),
        RepairBug::SimplexSnapshotRefetched => (
            4,
            Bias { snapshots: true, ..only(&[FullDisk, Partition], 1.0) },
            "snapshots all the time, nodes that fall behind, and full disks",
        ),
        RepairBug::UncommittedSuccessorKept => (
            2,
            Bias { idle: 20.0, ..only(&[PowerCut, Rot], 1.0) },
            "two nodes, one slow disk, power cuts right after elections, and corrupted entries",
        ),
        RepairBug::RepairNeedsMajority => (
            2,
            only(&[Rot, Partition], 3.0),
            "two nodes, whose logs are corrupted while they are cut off",
        ),
        RepairBug::LostEndIgnored => (
            3,
            only(&[Rot], 0.0),
            "three nodes, of which one loses the end of its log and then meets one that lags",
        ),
        RepairBug::RemovalCountsRecoveringVoter => (
            5,
            Bias { several_damaged: true, ..only(&[Membership], 0.0) },
            "five nodes, of which several are damaged before an operator removes one",
        ),
        RepairBug::LeaderCountsRecoveringVoter => {
            (5, only(&[Upgrade], 0.1), "five nodes, most of which have fixed timeouts")
        }
        RepairBug::RepairDeletesLastCopy => (
            3,
            Bias { several_damaged: true, ..only(&[Crash], 0.0) },
            "three nodes, of which one lags and the others are damaged",
        ),
        _ => (3, damaged_snapshots, "three nodes, whose snapshots are damaged"),
    };
    let plan = SimulationOptions { nodes: (nodes, nodes), ..plan_for(bug, bias) };
    BugSearch { plan, seeds: 2_000, bias: description }
}
