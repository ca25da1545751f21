//! Sequences of faults that are aimed at the moments in which a store makes a promise.
//!
//! A random fault rarely falls between an acknowledgement and its sync, or between a vote and the
//! first entry of the new term. A sequence first widens such a gap with slow disks or links, then
//! waits for the [`Moment`], and only then injects the fault that tests the promise. A correct
//! store survives every sequence, whatever its timing.

use std::ops::Range;
use std::time::Duration;

use super::sequence_steps::{
    REQUEST_TIMEOUT, await_moment, await_writes, between, burst, compact, cut_power,
    forgetful_disks, forgetful_disks_of, heal, heal_earlier, inject, isolate_last_leader,
    links_from, on, partition, select, snapshot, wait,
};
use crate::maintenance::SNAPSHOT_TIMEOUT;
use kvraft_chaos::catalog::{Corruption, Damage};
use kvraft_chaos::link::Policy;
use kvraft_chaos::scenario::Step;
use kvraft_chaos::scenario::trigger::Moment;
use kvraft_chaos::{ClockFault, FaultSpec, Links, NodeFault, NodeSelector};
use kvraft_config::DiskFaultPolicy;
use kvraft_types::{NodeId, Random};

/// Time in which the reader of each node sends a few reads, even at a low rate.
const READING_TIME: Duration = Duration::from_millis(600);
const RESPONSE_TIME: Duration = Duration::from_millis(200);
/// Delays of a disk that outlast the injection of the next fault, even on a busy machine.
const LONG_SYNC_MILLIS: Range<u64> = 600..800;
const STALLED_SYNC_MILLIS: Range<u64> = 5_000..6_000;
/// Delays of a disk or a link with which most writes still meet their clients' timeouts.
const SHORT_DELAY_MILLIS: Range<u64> = 40..100;

/// Running voters at the start of a sequence.
pub(super) struct Voters {
    pub leader: NodeId,
    /// In random order.
    pub followers: Vec<NodeId>,
}

impl Voters {
    fn all(&self) -> Vec<NodeId> {
        [&[self.leader], &self.followers[..]].concat()
    }

    /// Returns as many followers as the leader can do without, and the other followers.
    fn split_followers(&self) -> (&[NodeId], &[NodeId]) {
        self.followers.split_at(self.followers.len() / 2)
    }
}

#[derive(Debug)]
pub(super) struct Sequence {
    /// Names in `--faults` without which the sequence tests nothing.
    pub needs: &'static [&'static str],
    pub min_nodes: usize,
    pub steps: fn(&Voters, &mut Random) -> Vec<Step>,
}

/// Names of all kinds of fault that the sequences inject.
pub(super) const KINDS: &[&str] = &[
    "partition",
    "isolate",
    "one-way",
    "pause",
    "kill",
    "power-cut",
    "corrupt",
    "disk",
    "clock",
    "delay",
    "reorder",
];

/// A run begins with these in this order, so that even a short one has a partition, a pause and a
/// power cut.
pub(super) static SEQUENCES: &[Sequence] = &[
    Sequence { needs: &["partition"], min_nodes: 3, steps: leave_leader_in_minority },
    Sequence { needs: &["pause"], min_nodes: 3, steps: pause_leader },
    Sequence { needs: &["power-cut"], min_nodes: 1, steps: cut_power_after_acknowledgement },
    Sequence { needs: &["kill"], min_nodes: 3, steps: kill_leader_after_acknowledgement },
    Sequence { needs: &["isolate", "kill"], min_nodes: 3, steps: kill_after_snapshot },
    Sequence { needs: &["power-cut"], min_nodes: 3, steps: cut_power_after_election },
    Sequence { needs: &["partition", "power-cut"], min_nodes: 3, steps: cut_power_of_slow_leader },
    Sequence { needs: &["partition", "isolate"], min_nodes: 3, steps: elect_beside_stale_log },
    Sequence { needs: &["power-cut"], min_nodes: 1, steps: cut_power_after_log_is_shortened },
    Sequence { needs: &["partition"], min_nodes: 3, steps: replace_stale_log_by_snapshot },
    Sequence { needs: &["partition", "corrupt"], min_nodes: 3, steps: shorten_common_log },
    Sequence { needs: &["partition"], min_nodes: 3, steps: change_majority },
    Sequence { needs: &["power-cut", "disk"], min_nodes: 1, steps: cut_power_after_failed_sync },
    Sequence {
        needs: &["partition", "reorder"],
        min_nodes: 3,
        steps: change_majority_after_old_messages,
    },
    Sequence {
        needs: &["partition", "isolate", "one-way", "delay"],
        min_nodes: 3,
        steps: elect_rivals_in_turn,
    },
    Sequence { needs: &["power-cut"], min_nodes: 1, steps: cut_power_during_snapshot },
    Sequence { needs: &["power-cut"], min_nodes: 3, steps: cut_power_after_vote },
];

/// A deposed leader must not answer. With a stopped clock, it does not even step down. Its minority
/// collects entries that it must never apply, and must replace afterwards.
fn leave_leader_in_minority(voters: &Voters, _: &mut Random) -> Vec<Step> {
    let (dispensable, _) = voters.split_followers();
    vec![
        inject("clock", on(&[voters.leader], NodeFault::Clock(ClockFault::Stop))),
        partition(&[&[voters.leader], &dispensable[1..]].concat()),
        burst(voters.leader),
        await_moment(Moment::NewLeader),
        await_writes(),
        wait(READING_TIME),
    ]
}

/// A leader that wakes up must not answer the requests that have waited for it.
fn pause_leader(voters: &Voters, _: &mut Random) -> Vec<Step> {
    vec![
        inject("pause", on(&[voters.leader], NodeFault::Pause)),
        await_moment(Moment::NewLeader),
        await_writes(),
    ]
}

/// Leaves the leader with the longest log, and the other nodes with entries of a later term.
fn leave_stale_log(voters: &Voters) -> Vec<Step> {
    vec![
        partition(&[voters.leader]),
        burst(voters.leader),
        await_moment(Moment::NewLeader),
        await_writes(),
    ]
}

/// Pauses as many followers as the cluster can do without, except one.
fn pause_spare_followers(voters: &Voters) -> Vec<Step> {
    let (dispensable, _) = voters.split_followers();
    let spare = &dispensable[1..];
    Vec::from_iter((!spare.is_empty()).then(|| inject("pause", on(spare, NodeFault::Pause))))
}

/// An election needs the vote of the node with the longest log, which must not win it.
fn elect_beside_stale_log(voters: &Voters, _: &mut Random) -> Vec<Step> {
    let election = vec![
        isolate_last_leader(),
        heal("partition"),
        await_moment(Moment::NewLeader),
        await_writes(),
    ];
    [pause_spare_followers(voters), leave_stale_log(voters), election].concat()
}

/// A snapshot ends in the middle of its receiver's log, whose later entries were never committed.
fn replace_stale_log_by_snapshot(voters: &Voters, _: &mut Random) -> Vec<Step> {
    let install =
        vec![snapshot(SNAPSHOT_TIMEOUT), heal("partition"), await_moment(Moment::SnapshotInstall)];
    [leave_stale_log(voters), install].concat()
}

/// Figure 8 of the paper, on slow links that give the nemesis time to act.
fn elect_rivals_in_turn(voters: &Voters, _: &mut Random) -> Vec<Step> {
    let delay = Duration::from_millis(80);
    let policy = Policy { delay, rate: Some(400 << 10), ..Policy::default() };
    let mute = FaultSpec::OneWay { from: vec![NodeSelector::Leader], to: vec![NodeSelector::All] };
    let steps = vec![
        inject("delay", FaultSpec::Link { links: Links::All, policy }),
        // The leader is cut off, and collects entries that take a second to send.
        partition(&[voters.leader]),
        burst(voters.leader),
        // Its rival wins the election, but its first entry arrives nowhere.
        await_moment(Moment::Vote),
        inject("one-way", mute),
        await_moment(Moment::NewLeader),
        isolate_last_leader(),
        // The first one leads again, and replicates only some of its old entries.
        heal("partition"),
        await_moment(Moment::NewLeader),
        wait(delay * 8),
        // The rival returns without it, and may replace those entries.
        partition(&[voters.leader]),
        heal("one-way"),
        heal("isolate"),
        await_moment(Moment::NewLeader),
        wait(delay * 4),
    ];
    [pause_spare_followers(voters), steps].concat()
}

/// An acknowledged write must be on a majority of disks, so the followers alone must have it.
fn cut_power_after_acknowledgement(voters: &Voters, random: &mut Random) -> Vec<Step> {
    let mut steps = vec![
        forgetful_disks(SHORT_DELAY_MILLIS, random),
        await_writes(),
        await_writes(),
        // A premature acknowledgement now reaches its client long before the sync ends.
        forgetful_disks(STALLED_SYNC_MILLIS, random),
        wait(RESPONSE_TIME),
        cut_power(&voters.all()),
    ];
    if voters.followers.len() > 1 {
        steps.extend([
            cut_power(&[voters.leader]),
            heal_earlier(),
            await_moment(Moment::NewLeader),
        ]);
    }
    steps
}

/// The next leader has writes of which it does not know that they were acknowledged. It must
/// neither hide them from reads, nor apply them again when their clients retry.
fn kill_leader_after_acknowledgement(voters: &Voters, random: &mut Random) -> Vec<Step> {
    let delay_millis = between(SHORT_DELAY_MILLIS, random);
    let slow_disk = DiskFaultPolicy { delay_millis, ..DiskFaultPolicy::default() };
    let policy = Policy { delay: Duration::from_millis(2 * delay_millis), ..Policy::default() };
    vec![
        inject("disk", on(&voters.followers, NodeFault::Disk(slow_disk))),
        inject("delay", links_from(voters.leader, NodeSelector::All, policy)),
        await_writes(),
        await_writes(),
        inject("kill", on(&[voters.leader], NodeFault::Kill)),
        await_moment(Moment::NewLeader),
        await_writes(),
    ]
}

/// The voters return without the leader that they had just elected, and without its first entry.
/// They must not use its term again.
fn cut_power_after_election(voters: &Voters, random: &mut Random) -> Vec<Step> {
    let new_leader = FaultSpec::Node { nodes: vec![NodeSelector::Leader], fault: NodeFault::Kill };
    vec![
        forgetful_disks(LONG_SYNC_MILLIS, random),
        cut_power(&[voters.leader]),
        await_moment(Moment::NewLeader),
        cut_power(&voters.followers),
        inject("power-cut", new_leader),
        heal_earlier(),
        await_moment(Moment::NewLeader),
    ]
}

/// The nodes must recover from a term and a vote that were only partly written.
fn cut_power_after_vote(voters: &Voters, random: &mut Random) -> Vec<Step> {
    vec![
        forgetful_disks(SHORT_DELAY_MILLIS, random),
        cut_power(&[voters.leader]),
        await_moment(Moment::Vote),
        cut_power(&voters.followers),
    ]
}

/// A snapshot must hold the whole state, both for its receiver and for the node that took it. The
/// receiver's watches must not skip the changes in between.
fn kill_after_snapshot(voters: &Voters, _: &mut Random) -> Vec<Step> {
    let (lagging, others) = voters.split_followers();
    vec![
        inject("isolate", FaultSpec::Isolate { nodes: select(lagging) }),
        await_writes(),
        compact(voters.leader),
        snapshot(SNAPSHOT_TIMEOUT),
        heal("isolate"),
        await_moment(Moment::SnapshotInstall),
        wait(RESPONSE_TIME),
        inject("kill", on(&[voters.leader, lagging[0], others[0]], NodeFault::Kill)),
    ]
}

/// The log must keep its entries until the snapshot that replaces them is on disk.
fn cut_power_during_snapshot(voters: &Voters, random: &mut Random) -> Vec<Step> {
    vec![
        forgetful_disks(SHORT_DELAY_MILLIS, random),
        snapshot(random.duration(Duration::ZERO..SNAPSHOT_TIMEOUT / 2)),
        cut_power(&voters.all()),
    ]
}

/// Once segments are deleted, the snapshot alone holds their entries. Later entries must stay.
fn cut_power_after_log_is_shortened(voters: &Voters, random: &mut Random) -> Vec<Step> {
    vec![
        forgetful_disks(2..10, random),
        // The burst moves the logs on to further segments during the snapshot.
        Step { is_awaited: false, ..burst(voters.leader) },
        snapshot(SNAPSHOT_TIMEOUT).after(REQUEST_TIMEOUT / 2),
        cut_power(&voters.all()),
    ]
}

/// Two majorities have only one node in common. It must pass the writes of the first on to the
/// second, even after a restart, and must not vote if damage has made it lose them.
fn change_majority(voters: &Voters, random: &mut Random) -> Vec<Step> {
    match random.chance(0.5) {
        true => restart_common_node(voters, "corrupt", NodeFault::Corrupt(Corruption::default())),
        false => restart_common_node(voters, "kill", NodeFault::Kill),
    }
}

/// The same with the leader as the common node. It must not count its own copy of an entry while
/// only its disk is behind.
fn cut_power_of_slow_leader(voters: &Voters, random: &mut Random) -> Vec<Step> {
    let (lagging, others) = voters.split_followers();
    vec![
        partition(lagging),
        await_writes(),
        forgetful_disks_of(select(&[voters.leader]), STALLED_SYNC_MILLIS, random),
        wait(RESPONSE_TIME),
        cut_power(&[voters.leader]),
        partition(others),
        heal_earlier(),
        await_writes(),
    ]
}

/// The same without a restart. The common node must keep what it has acknowledged, although older
/// messages arrive again and late.
fn change_majority_after_old_messages(voters: &Voters, _: &mut Random) -> Vec<Step> {
    let (lagging, others) = voters.split_followers();
    let (common, left_behind) = others.split_at(1);
    let policy = Policy {
        duplicate: 1.0,
        reorder: 0.5,
        reorder_hold: RESPONSE_TIME / 4,
        ..Policy::default()
    };
    vec![
        partition(lagging),
        inject("reorder", links_from(voters.leader, NodeSelector::Node(common[0]), policy)),
        await_writes(),
        await_writes(),
        partition(&[&[voters.leader], left_behind].concat()),
        heal_earlier(),
        await_writes(),
    ]
}

/// The same with a log that loses its end, as in Jepsen's test of NATS 2.12.1.
fn shorten_common_log(voters: &Voters, random: &mut Random) -> Vec<Step> {
    let damage = if random.chance(0.5) { Damage::Shorten } else { Damage::Zero };
    restart_common_node(voters, "corrupt", NodeFault::Corrupt(Corruption::of_segment(damage)))
}

fn restart_common_node(voters: &Voters, name: &'static str, fault: NodeFault) -> Vec<Step> {
    let (lagging, others) = voters.split_followers();
    let (common, left_behind) = others.split_at(1);
    vec![
        partition(lagging),
        await_writes(),
        inject(name, on(common, fault)),
        partition(&[&[voters.leader], left_behind].concat()),
        heal_earlier(),
        await_writes(),
    ]
}

/// A sync that has failed has lost its data, although the next one succeeds.
fn cut_power_after_failed_sync(voters: &Voters, random: &mut Random) -> Vec<Step> {
    let failing = DiskFaultPolicy { sync_error: true, ..DiskFaultPolicy::default() };
    vec![
        forgetful_disks(SHORT_DELAY_MILLIS, random),
        await_writes(),
        inject("disk", on(&voters.all(), NodeFault::Disk(failing))),
        await_writes(),
        cut_power(&voters.all()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::catalog::random_faults;
    use kvraft_chaos::scenario::action::StepAction;
    use kvraft_chaos::{ClusterView, FaultId, Injection};
    use kvraft_core_api::FaultModel;

    #[test]
    fn every_fault_has_a_known_name_and_fits_every_size_of_cluster() {
        let mut random = Random::from_seed(1);
        for sequence in SEQUENCES {
            for size in sequence.min_nodes as u64..=9 {
                let leader = NodeId(1);
                let voters = Voters { leader, followers: (2..=size).map(NodeId).collect() };
                let all = voters.all().into_iter().collect();
                let view = ClusterView { all, leader: Some(leader), ..ClusterView::default() };
                let mut names = Vec::new();
                for step in (sequence.steps)(&voters, &mut random) {
                    let (Some(name), StepAction::Fault(spec)) = (step.name, step.action) else {
                        continue;
                    };
                    assert!(random_faults().any(|it| it.name == name), "{name}");
                    assert!(KINDS.contains(&&*name), "{name}");
                    names.push(name);
                    let by = String::new();
                    let injection = Injection::new(spec, by);
                    injection.start(FaultId(1), &view, FaultModel::Crash, 0).unwrap();
                }
                assert!(
                    sequence.needs.iter().all(|name| names.iter().any(|own| own == name)),
                    "{names:?}"
                );
            }
        }
    }
}
