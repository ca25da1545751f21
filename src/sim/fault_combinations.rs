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

use super::schedule::{CrashLoss, Fault, FaultTrigger, Schedule, SimFaultKind, Target};
use kvraft_consensus::types::{NodeId, Random};

/// Adds fault combinations to a schedule, each with a certain probability.
pub fn combine(random: &mut Random, schedule: &mut Schedule) {
    let hurries = random.chance(0.1);
    if hurries {
        retry_large_entries(random, schedule);
    }
    // As for random corruption, no other node may be missing permanently.
    if schedule.nodes >= 3 && schedule.spares == 0 && random.chance(0.3) {
        let at = random.duration(schedule.duration / 4..schedule.duration * 3 / 4);
        let place = random.below(1000) as f64 / 1000.0;
        let what = SimFaultKind::Rot { target: Target::Leader, place };
        schedule.faults.push(Fault { when: FaultTrigger::At(at), lasts: ms(300), what });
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
}

/// Moves corruption towards the ends of segments, where the newest votes and entries are, and makes
/// it more frequent. Runs without corruption stay as they are.
fn corrupt_recent_writes(random: &mut Random, schedule: &mut Schedule) {
    if !schedule.faults.iter().any(|fault| matches!(fault.what, SimFaultKind::Rot { .. })) {
        return;
    }
    let thousandths = [50, 200, 500][random.below(3) as usize];
    for fault in &mut schedule.faults {
        if let SimFaultKind::Rot { target, .. }
        | SimFaultKind::Wipe { target }
        | SimFaultKind::Jump { target, .. }
        | SimFaultKind::FailedSync { target } = fault.what
        {
            let place = (999 - random.below(thousandths)) as f64 / 1000.0;
            fault.what = SimFaultKind::Rot { target, place };
        }
    }
}

/// Makes clients time out and retry before slow disks have stored their large entries.
fn retry_large_entries(random: &mut Random, schedule: &mut Schedule) {
    let setting = &mut schedule.setting;
    (setting.value_bytes, setting.max_message_bytes) = (2_500, 10_000);
    (setting.disk, setting.segment_bytes) = (ms(1)..ms(25), 24 << 10);
    setting.snapshot_chunk_bytes = setting.snapshot_chunk_bytes.max(5_000);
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
        let (FaultTrigger::At(at), SimFaultKind::Rot { target, .. }) =
            (fault.when, &mut fault.what)
        else {
            continue;
        };
        *target = Target::Node(NodeId(1 + random.below(schedule.nodes)));
        fault.lasts = fault.lasts.min(ms(300));
        let mut begins = at + fault.lasts;
        for _ in 0..1 + random.below(3) {
            let longest = ms([1, 5, 50][random.below(3) as usize]);
            begins += random.duration(Duration::ZERO..longest);
            let loss = loss(random);
            let what = match random.chance(0.2) {
                true => SimFaultKind::PowerCut { loss },
                false => SimFaultKind::Crash { target: *target, loss },
            };
            let lasts = random.duration(ms(1)..ms(100));
            crashes.push(Fault { when: FaultTrigger::At(begins), lasts, what });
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
