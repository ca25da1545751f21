//! Search plan for each known bug of a Raft cluster.

use crate::bug_search::{BugSearch, SNAPSHOTS, plan_for};
use crate::fault_patterns::FaultPattern;
use crate::swarm::{Bias, FaultCategory, SimulationOptions, options_for};
use kvraft_chaos::scenario::{self as scenario, Source};
use kvraft_types::known_bugs::Bug;

/// Returns the search plan for `bug`.
pub(super) fn search_for(bug: Bug) -> BugSearch {
    let (seeds, bias, description) = biased(bug);
    let plan = plan_for(bug, bias);
    let plan = match bug {
        Bug::NoPreVote => half_dead_leader(plan),
        Bug::CommitOldTerm => SimulationOptions { nodes: (5, 5), ..plan },
        Bug::JointIgnoresOld => SimulationOptions { nodes: (3, 3), ..plan },
        _ => plan,
    };
    BugSearch { plan, seeds, bias: description }
}

/// An unnecessary election violates no property of figure 3; only an explicit expectation can
/// forbid it. The search therefore uses the scenario that allows no election, as on a real cluster.
fn half_dead_leader(plan: SimulationOptions) -> SimulationOptions {
    let name = "ops/scenarios/half-dead-leader.toml";
    let text = include_str!("../half-dead-leader.toml");
    match scenario::read(Source { name, text }) {
        Ok(scenario) => SimulationOptions { bugs: plan.bugs, ..options_for(scenario) },
        // A test lints this scenario. If it were unreadable, the search would fail to find the bug,
        // which would be noticed.
        Err(_) => plan,
    }
}

/// Faults that cause elections.
const ELECTIONS: &[FaultCategory] =
    &[FaultCategory::Crash, FaultCategory::PowerCut, FaultCategory::Partition];
const NETWORK: &[FaultCategory] =
    &[FaultCategory::Noise, FaultCategory::Partition, FaultCategory::Crash];
const MEMBERS: &[FaultCategory] =
    &[FaultCategory::Membership, FaultCategory::Partition, FaultCategory::Crash];

fn biased(bug: Bug) -> (u64, Bias, &'static str) {
    let only = |kinds, rate| Bias { kinds, rate: Some(rate), ..Bias::default() };
    match bug {
        Bug::CommitOldTerm => (
            100,
            Bias {
                script: Some(FaultPattern::Rivals),
                idle: 20.0,
                snapshots: true,
                ..Bias::default()
            },
            "two nodes of five are elected in turn, and each crashes within milliseconds; each \
             entry travels alone; there are few writes, and many snapshots, so that a restarted \
             node soon applies all committed entries",
        ),
        Bug::VoteBeforeDisk | Bug::StepDownClearsVote | Bug::ForgottenTerm => (
            2_000,
            Bias { after_election: 0.3, ..only(ELECTIONS, 3.0) },
            "many elections, and crashes around them",
        ),
        Bug::AckBeforeDisk | Bug::SyncRetried => (
            300,
            only(&[FaultCategory::Crash, FaultCategory::PowerCut, FaultCategory::FailedSync], 2.0),
            "crashes, power cuts and failing syncs only",
        ),
        Bug::ShortAppendTruncates | Bug::CommitPastMatch => {
            (2_000, only(NETWORK, 2.0), "networks that duplicate, delay and reorder")
        }
        Bug::ReadBeforeNoop => (
            500,
            only(&[FaultCategory::Crash, FaultCategory::Partition, FaultCategory::Pause], 2.0),
            "leaders that change often",
        ),
        Bug::UnconfirmedReads => (
            2_000,
            only(&[FaultCategory::Partition, FaultCategory::OneWay, FaultCategory::Pause], 2.0),
            "leaders that are cut off or paused",
        ),
        Bug::NoCheckQuorum => (
            300,
            only(&[FaultCategory::Partition, FaultCategory::OneWay], 1.0),
            "one-way and two-way partitions",
        ),
        Bug::PreVoteRaisesTerm => (
            300,
            only(&[FaultCategory::Partition, FaultCategory::OneWay, FaultCategory::Crash], 1.0),
            "partitions",
        ),
        Bug::NoPreVote => (
            20,
            Bias::default(),
            "the scenario half-dead-leader: the link between a leader and one follower is cut, \
             then healed",
        ),
        Bug::LeaseFromAnswer => (
            500,
            Bias { script: Some(FaultPattern::FarLeader), ..Bias::default() },
            "leases are on; a leader with slow links can no longer send, and another is elected as \
             soon as no node is loyal to the first",
        ),
        Bug::JointIgnoresOld => (
            100,
            Bias { script: Some(FaultPattern::ReplacementInMinority), ..only(MEMBERS, 4.0) },
            "the leader of three nodes is cut off with a learner, and replaces a voter with it",
        ),
        Bug::SingleServerChange | Bug::TruncationKeepsConfiguration => (
            10_000,
            Bias { after_election: 0.4, ..only(MEMBERS, 4.0) },
            "members change all the time, and leaders are cut off",
        ),
        Bug::LearnerRefusesVote => {
            (1_000, only(MEMBERS, 3.0), "members change all the time, and leaders are cut off")
        }
        Bug::TransferToLagging => (
            300,
            only(
                &[
                    FaultCategory::Transfer,
                    FaultCategory::Noise,
                    FaultCategory::Disk,
                    FaultCategory::Partition,
                ],
                2.0,
            ),
            "constant leadership transfers on a slow network",
        ),
        Bug::SnapshotAheadOfState | Bug::CompactionGap => (
            500,
            Bias {
                snapshots: true,
                ..only(
                    &[
                        FaultCategory::Snapshot,
                        FaultCategory::Crash,
                        FaultCategory::PowerCut,
                        FaultCategory::Disk,
                    ],
                    2.0,
                )
            },
            "snapshots all the time, and crashes",
        ),
        Bug::SnapshotKeepsSuffix | Bug::OldSnapshotInstalled => (
            3_000,
            Bias { snapshots: true, after_election: 0.3, ..only(SNAPSHOTS, 3.0) },
            "snapshots all the time, leaders that are cut off, and networks that duplicate and \
             delay",
        ),
        Bug::CorruptionCut => {
            (300, only(&[FaultCategory::Rot, FaultCategory::Crash], 1.0), "corrupted disks")
        }
        Bug::WipedNodeReturns => (
            1_000,
            only(&[FaultCategory::Wipe, FaultCategory::Crash, FaultCategory::Partition], 2.0),
            "disks that are lost",
        ),
        Bug::NoSessions | Bug::DivergentApply => (500, Bias::default(), ""),
    }
}
