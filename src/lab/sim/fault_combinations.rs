//! Combinations of faults that cause failures only together.
//!
//! # The problem
//! The generator draws each fault independently. Some failures need several rare faults at once,
//! such as a flipped bit *and* a power cut within the 100 ms in which the log is being repaired.
//! Tens of thousands of runs may pass without such a coincidence.
//!
//! # The rule
//! Some of the random runs contain such a combination on purpose. Each combination in this file has
//! caused a failure before. The [coverage counters](super::coverage) show whether they occur often
//! enough.

use std::time::Duration;

use super::schedule::{
    CrashLoss, Fault, FaultTrigger, OperatorRequest, RunSettings, Schedule, SimFault, Target,
};
use super::snapshot_fault::SnapshotFault;
use kvraft_chaos::catalog::Damage;
use kvraft_types::{NodeId, Random};

/// Adds fault combinations to a schedule, each with a certain probability.
pub fn combine(random: &mut Random, schedule: &mut Schedule) {
    let hurries = random.chance(0.1);
    if hurries {
        retry_large_entries(random, schedule);
    }
    if random.chance(0.3) {
        let at = random.duration(schedule.duration / 4..schedule.duration * 3 / 4);
        let position = random.below(1000) as f64 / 1000.0;
        let what = SimFault::CorruptLog { target: Target::Leader, position };
        schedule.add(at, ms(300), what);
    }
    if random.chance(0.8) {
        interrupt_repairs(random, schedule);
    }
    if random.chance(if hurries { 0.5 } else { 0.05 }) {
        schedule.setting.snapshot_log_bytes = 1_000;
        schedule.setting.keep_entries = 0;
    }
    if random.chance(0.25) {
        corrupt_recent_writes(random, schedule);
    }
    if random.chance(0.4) {
        damage_snapshots(random, schedule);
    }
}

/// Adds Jepsen's sequence, which forces a node whose log has lost its end into a quorum:
///
/// 1. A minority is cut off, and misses some writes.
/// 2. The log of another node loses its end.
/// 3. That node returns on the side of the minority, and both are a majority.
pub(crate) fn lose_ends(random: &mut Random, schedule: &mut Schedule) {
    let nodes = schedule.nodes;
    for _ in 0..1 + random.below(3) {
        let first = random.below(nodes);
        let mut group =
            Vec::from_iter((0..=nodes / 2).map(|nth| NodeId(1 + (first + nth) % nodes)));
        let target = Target::Node(NodeId(1 + first));
        let what = lost_end(random, target);
        let lag = random.duration(ms(50)..ms(1_000));
        let lost = lag + random.duration(ms(0)..schedule.duration * 3 / 4);
        let down = random.duration(ms(1)..ms(300));
        schedule.add(lost, down, what);
        let apart = random.duration(ms(0)..ms(1_500));
        schedule.add(lost, apart, SimFault::Split { group: group.clone() });
        group.remove(0);
        schedule.add(lost - lag, lag, SimFault::Split { group });
        // The recovery must survive a restart, and a second election.
        if random.chance(0.5) {
            let at = lost + apart.max(down) + random.duration(ms(0)..ms(100));
            let target = if random.chance(0.5) { target } else { Target::Leader };
            schedule.add(
                at,
                random.duration(ms(1)..ms(100)),
                SimFault::Crash { target, loss: loss(random) },
            );
        }
    }
}

fn lost_end(random: &mut Random, target: Target) -> SimFault {
    let damage = [Damage::Shorten, Damage::Zero, Damage::Delete][random.below(3) as usize];
    SimFault::LoseEnd { target, damage, position: random.below(1000) as f64 / 1000.0 }
}

/// Adds damage to several nodes. A repair takes milliseconds, so chance rarely overlaps two.
///
/// 1. One node misses some writes, or stays down. The members may change meanwhile.
/// 2. The others are damaged in turn. Until then, some of them do not reach the node that lags.
/// 3. An operator removes voters, whatever their state.
pub(crate) fn damage_several(random: &mut Random, schedule: &mut Schedule) {
    let nodes = schedule.nodes;
    // In a smaller cluster, two nodes are no minority.
    schedule.setting.damages_majority = nodes < 5 || random.chance(0.3);
    // Only a log of several segments has intact entries behind a lost one.
    if random.chance(0.7) {
        use_large_values(&mut schedule.setting);
    }
    let first = random.below(nodes);
    let node = |nth: u64| Target::Node(NodeId(1 + (first + nth) % nodes));
    let laggard = node(nodes - 1);
    let begin = random.duration(schedule.duration / 5..schedule.duration / 2);
    let lag = random.duration(ms(0)..begin / 2);
    let away = if random.chance(0.4) { schedule.duration } else { lag };
    schedule.add(begin - lag, away, SimFault::Crash { target: laggard, loss: loss(random) });
    let longest = ms([10, 500, 2_000][random.below(3) as usize]);
    let mut at = begin;
    for target in (0..2 + random.below(nodes / 2 + 1)).map(node) {
        let what = match random.below(8) {
            0 => SimFault::Wipe { target },
            1 => SimFault::DamageSnapshot { target, fault: SnapshotFault::draw(random) },
            2 | 3 => SimFault::CorruptLog { target, position: random.below(1000) as f64 / 1000.0 },
            _ => lost_end(random, target),
        };
        schedule.add(at, random.duration(ms(1)..longest), what);
        if random.chance(0.5) {
            schedule.add(
                begin,
                at - begin,
                SimFault::Cut { from: target, to: laggard, both: true },
            );
        }
        at += random.duration(ms(0)..longest * 2);
    }
    if schedule.spares == 0 {
        return;
    }
    if random.chance(0.5) {
        let promoted = begin - random.duration(ms(0)..begin / 4);
        schedule.add(begin / 2, ms(0), SimFault::Operator(OperatorRequest::AddLearner));
        schedule.add(promoted, ms(0), SimFault::Operator(OperatorRequest::Promote { nth: 0 }));
    }
    for _ in 0..1 + random.below(3) {
        let request = OperatorRequest::Remove { target: node(random.below(nodes)) };
        let at = random.duration(schedule.duration * 3 / 4..schedule.duration);
        schedule.add(at, ms(0), SimFault::Operator(request));
    }
}

/// Adds rounds in which the nodes' logs and disks differ before an election. Independent faults
/// rarely do that, because a leader that is cut off seldom gets a write before it steps down.
///
/// 1. A minority is cut off, so that the leader needs all the others.
/// 2. The leader's disk is slow, or its messages get nowhere while its clients write.
/// 3. It crashes. The minority returns, and a follower of the old majority may leave.
/// 4. The next leaders fail soon after their elections, each with entries of its own term.
pub(crate) fn diverge_logs(random: &mut Random, schedule: &mut Schedule) {
    let nodes = schedule.nodes;
    let mut add = |when, lasts, what| schedule.faults.push(Fault::new(when, lasts, what));
    let target = Target::Leader;
    for _ in 0..2 + random.below(6) {
        let begin = random.duration(ms(300)..schedule.duration.max(ms(400)));
        let before = random.duration(ms(20)..ms(250));
        let after = random.duration(ms(200)..ms(800));
        let at = |offset| FaultTrigger::At(begin + offset);
        for nth in 0..(nodes - 1) / 2 {
            add(at(ms(0)), before, SimFault::Isolate { target: Target::Follower(nth) });
        }
        if random.chance(0.5) {
            add(at(ms(0)), before, SimFault::SlowDisk { target, latency: before..before * 2 });
            add(at(before), ms(10), SimFault::Crash { target, loss: CrashLoss::Unsynced });
            for nth in (nodes - 1) / 2..nodes - 1 {
                add(at(before - ms(1)), after, SimFault::Isolate { target: Target::Follower(nth) });
            }
        } else {
            add(at(ms(0)), before + after, SimFault::Mute { target });
            add(at(before + after), after, SimFault::Isolate { target });
        }
    }
    let first = 1 + random.below(10);
    for nth in first..first + random.below(12) {
        let longest = ms([5, 30, 150][random.below(3) as usize]);
        let when = FaultTrigger::AfterElection { nth, wait: random.duration(ms(0)..longest) };
        add(when, random.duration(ms(200)..ms(700)), SimFault::Mute { target });
    }
}

/// Adds power cuts right after snapshots have replaced the segments of the log.
pub(crate) fn cut_power_after_snapshots(random: &mut Random, schedule: &mut Schedule) {
    use_large_values(&mut schedule.setting);
    schedule.setting.keep_entries = 0;
    schedule.setting.snapshot_log_bytes = 10_000;
    for _ in 0..1 + random.below(4) {
        let at = random.duration(schedule.duration / 4..schedule.duration);
        schedule.add(at, ms(50), SimFault::PowerCut { loss: loss(random) });
    }
}

/// Adds damage to snapshots, with the circumstances that decide how a node repairs it: whether its
/// log still has the first entry, whether its peers have recent snapshots or can take one, and
/// whether a follower needs the file just then.
pub(crate) fn damage_snapshots(random: &mut Random, schedule: &mut Schedule) {
    let setting = &mut schedule.setting;
    setting.snapshot_log_bytes = [1_000, 10_000, 64 << 20][random.below(3) as usize];
    // Only whole segments are compacted, and small values rarely fill one.
    if random.chance(0.7) {
        setting.keep_entries = 0;
        use_large_values(setting);
    }
    for _ in 0..1 + random.below(4) {
        let node = Target::Node(NodeId(1 + random.below(schedule.nodes)));
        let target = if random.chance(0.5) { node } else { Target::Leader };
        let taken = random.duration(schedule.duration / 4..schedule.duration * 3 / 4);
        let damaged = taken + random.duration(ms(10)..ms(500));
        schedule.add(taken, ms(0), SimFault::Operator(OperatorRequest::Snapshot { target }));
        let lasts = random.duration(ms(1)..ms(300));
        schedule.add(
            damaged,
            lasts,
            SimFault::DamageSnapshot { target, fault: SnapshotFault::draw(random) },
        );
        if random.chance(0.3) {
            let left = random.duration(ms(0)..taken);
            let target = Target::Follower(random.below(schedule.nodes));
            schedule.add(left, damaged - left, SimFault::Isolate { target });
        }
        let mut begins = damaged + random.duration(ms(0)..lasts * 2);
        for _ in 0..random.below(3) {
            let loss = loss(random);
            let what = match random.chance(0.5) {
                true => SimFault::PowerCut { loss },
                false => SimFault::Crash { target, loss },
            };
            let lasts = random.duration(ms(1)..ms(100));
            schedule.add(begins, lasts, what);
            begins += lasts + random.duration(ms(0)..ms(50));
        }
    }
}

/// Replaces the faults with a sequence that corrupts an entry whose successor no peer has:
///
/// 1. Node 1, whose disk is slow, is elected and isolated. It stores an entry that node 2 lacks.
/// 2. It is elected again and sends that entry with the first of its new term.
/// 3. In a power cut, it loses the newer entry. One of node 2's last entries is corrupted.
pub(crate) fn corrupt_during_power_cuts(random: &mut Random, schedule: &mut Schedule) {
    schedule.setting.disk = ms(1)..ms(2);
    schedule.setting.value_bytes = 0;
    schedule.setting.cache_bytes = 1 << 20;
    let what = SimFault::SlowDisk { target: Target::Node(NodeId(1)), latency: ms(30)..ms(35) };
    schedule.faults = vec![Fault::new(FaultTrigger::At(ms(0)), schedule.duration, what)];
    let mut add = |nth, wait, lasts, what| {
        let when = FaultTrigger::AfterElection { nth, wait: ms(wait) };
        schedule.faults.push(Fault::new(when, ms(lasts), what));
    };
    // Node 2 first gets time to catch up, so that the leader has all that it must send in memory.
    for first in (2..20).step_by(3) {
        add(first - 1, 300, 50, SimFault::PowerCut { loss: CrashLoss::Nothing });
        add(first, 0, 700, SimFault::Isolate { target: Target::Leader });
        add(first + 1, 25, 80, SimFault::PowerCut { loss: CrashLoss::Unsynced });
        let position = (999 - random.below(200)) as f64 / 1000.0;
        add(first + 1, 35, 80, SimFault::CorruptLog { target: Target::Node(NodeId(2)), position });
    }
}

/// Makes values as large as the segments allow, with messages and chunks that fit them.
fn use_large_values(setting: &mut RunSettings) {
    (setting.value_bytes, setting.max_message_bytes) = (2_500, 10_000);
    setting.segment_bytes = 24 << 10;
    setting.snapshot_chunk_bytes = setting.snapshot_chunk_bytes.max(5_000);
}

/// Moves corruption towards the ends of segments, where the newest votes and entries are, and makes
/// it more frequent. Runs without corruption stay as they are.
fn corrupt_recent_writes(random: &mut Random, schedule: &mut Schedule) {
    if !schedule.faults.iter().any(|fault| fault.what.damages_file()) {
        return;
    }
    let thousandths = [50, 200, 500][random.below(3) as usize];
    for fault in &mut schedule.faults {
        if let SimFault::CorruptLog { target, .. }
        | SimFault::DamageSnapshot { target, .. }
        | SimFault::Wipe { target }
        | SimFault::Jump { target, .. }
        | SimFault::FailedSync { target } = fault.what
        {
            let position = (999 - random.below(thousandths)) as f64 / 1000.0;
            fault.what = SimFault::CorruptLog { target, position };
        }
    }
}

/// Makes clients time out and retry before slow disks have stored their large entries.
fn retry_large_entries(random: &mut Random, schedule: &mut Schedule) {
    use_large_values(&mut schedule.setting);
    schedule.setting.disk = ms(1)..ms(25);
    for client in &mut schedule.clients {
        client.session = true;
        client.timeout = ms([20, 50, 100, 200][random.below(4) as usize]);
        client.pause = ms(1)..ms(10);
        client.reads = 0.2;
    }
}

/// Adds crashes while peers repair a corrupted log, of the node itself or of all nodes. A repair
/// takes a few milliseconds and restarts after each crash.
fn interrupt_repairs(random: &mut Random, schedule: &mut Schedule) {
    let mut crashes = Vec::new();
    for fault in &mut schedule.faults {
        let FaultTrigger::At(at) = fault.when else { continue };
        let (SimFault::CorruptLog { target: victim, .. }
        | SimFault::DamageSnapshot { target: victim, .. }) = &mut fault.what
        else {
            continue;
        };
        let target = Target::Node(NodeId(1 + random.below(schedule.nodes)));
        *victim = target;
        fault.lasts = fault.lasts.min(ms(300));
        let mut begins = at + fault.lasts;
        for _ in 0..1 + random.below(3) {
            let longest = ms([1, 5, 50][random.below(3) as usize]);
            begins += random.duration(Duration::ZERO..longest);
            let loss = loss(random);
            let what = match random.chance(0.2) {
                true => SimFault::PowerCut { loss },
                false => SimFault::Crash { target, loss },
            };
            let lasts = random.duration(ms(1)..ms(100));
            crashes.push(Fault::new(FaultTrigger::At(begins), lasts, what));
            begins += lasts;
        }
    }
    schedule.faults.extend(crashes);
}

/// Draws how much the disk loses in a crash.
pub fn loss(random: &mut Random) -> CrashLoss {
    match random.below(5) {
        0 => CrashLoss::Nothing,
        1 => CrashLoss::Unsynced,
        _ => CrashLoss::Some,
    }
}

/// Converts milliseconds to a duration.
pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
