//! A power failure at every step of a workload that uses every feature of the log.
//!
//! The workload has several segment changes, truncations within a segment and across two, and
//! changes of hard state and configuration. It takes a snapshot, receives one that the log
//! continues, and receives one that replaces the log. After each, the log is compacted. Other tests
//! replace the power failure with a single error: each sync in turn fails, and each request for
//! space in turn is refused.

use super::crash_model::*;
use super::*;
use kvraft_types::known_bugs::{Bug, EnabledBug};

fn workload() -> Vec<Action> {
    let write = |i: u64| Action {
        truncate_back: match i {
            5 => Some(3),
            9 => Some(8),
            16 => Some(2),
            _ => None,
        },
        entries: if i == 9 { 1 } else { 2 },
        payload: 70 + i as usize * 9,
        configuration: matches!(i, 4 | 11).then_some(i / 2 + 2),
        hard_state: i.is_multiple_of(3).then_some(i),
        snapshot: match i {
            7 => Some(Snapshot::Take { back: 1 }),
            12 => Some(Snapshot::ReceiveOld { back: 2 }),
            14 => Some(Snapshot::ReceiveNew { ahead: 5 }),
            19 => Some(Snapshot::Take { back: 0 }),
            _ => None,
        },
        steps: if matches!(i, 12 | 14) { 12 } else { 4 },
        wait: matches!(i, 6 | 13 | 18),
    };
    (1..=21).map(write).collect()
}

#[test]
fn recovery_is_correct_after_a_power_cut_at_every_step() {
    let seeds = [1, 2, 3, 4, 5, 6];
    let seen = crash_everywhere(&workload(), &seeds, |_| {}).unwrap_or_else(|e| panic!("{e}"));
    let all = ["compacted", "discarded", "kept", "received", "saved"];
    assert_eq!(seen.into_iter().collect::<Vec<_>>(), all, "the workload does it all");
}

#[test]
fn the_checker_notices_when_syncs_are_taken_out() {
    let error = crash_everywhere(&workload(), &[1], |trial| trial.ignore_syncs = true);
    assert!(error.unwrap_err().contains("was durable"));
}

fn with(bug: Bug) -> impl Fn(&mut CrashTest) {
    move |trial| trial.options.bugs = EnabledBug::with(bug)
}

#[test]
fn the_checker_notices_an_acknowledgement_before_the_disk() {
    let error = crash_everywhere(&workload(), &[], with(Bug::AckBeforeDisk)).unwrap_err();
    assert!(error.contains("was durable"), "{error}");
}

#[test]
fn the_checker_notices_a_log_compacted_past_its_snapshot() {
    let error = crash_everywhere(&workload(), &[], with(Bug::CompactionGap)).unwrap_err();
    assert!(error.contains("no snapshot covers earlier entries"), "{error}");
}

/// Runs the workload and makes one sync fail after `syncs` successful ones. Returns `None` if there
/// are not so many.
fn sync_fails_after(syncs: u64, trial: &CrashTest) -> Option<Result<(), String>> {
    let disk = new_disk();
    let (mut log, _) = trial.open(&disk).unwrap();
    disk.set_stepped(true);
    disk.fail_one_sync_after(syncs);
    let mut run = ModelRun::new(State::first());
    let ran = run.run(&mut log, &workload());
    if disk.failure_is_due() {
        return None;
    }
    Some(match ran {
        Ok(()) if trial.options.bugs == EnabledBug::none() => Err("the log continued".to_owned()),
        Err(error) if log.poll(run.now) != Err(error.clone()) => {
            Err("the error cleared".to_owned())
        }
        _ => {
            drop(log);
            disk.crash(Crash::LoseUnsynced);
            disk.set_stepped(false);
            trial.recover_and_continue(&disk, &run, &workload(), syncs)
        }
    })
}

#[test]
fn any_failed_sync_is_fatal_and_loses_nothing_durable() {
    let trial = CrashTest::new(Crash::LoseUnsynced);
    let mut count = 0;
    while let Some(result) = sync_fails_after(count, &trial) {
        assert_eq!(result, Ok(()), "sync {count}");
        count += 1;
    }
    assert!(count > 60, "{count}");
}

#[test]
fn the_checker_notices_a_retried_sync() {
    let mut trial = CrashTest::new(Crash::LoseUnsynced);
    trial.options.bugs = EnabledBug::with(Bug::SyncRetried);
    let lost = (0..).map_while(|syncs| sync_fails_after(syncs, &trial));
    let lost: Vec<String> = lost.filter_map(Result::err).collect();
    // Later groups were written, which proves that the lost write had been taken for durable.
    assert!(lost.iter().any(|error| error.contains("proves that it was durable")), "{lost:?}");
}

#[test]
fn a_briefly_full_disk_only_delays_writes() {
    let trial = CrashTest::new(Crash::LoseUnsynced);
    let mut seen = std::collections::BTreeSet::new();
    for requests in 0.. {
        let disk = new_disk();
        disk.refuse_space_once_after(requests);
        let (mut log, _) = trial.open(&disk).unwrap();
        disk.set_stepped(true);
        let mut run = ModelRun::new(State::first());
        run.run(&mut log, &workload()).unwrap();
        assert_eq!(
            run.durable as usize,
            run.states.len() - 1,
            "every request was written: {requests}"
        );
        seen.extend(run.seen.iter().copied());
        let done = disk.failure_is_due();
        drop(log);
        disk.crash(Crash::LoseUnsynced);
        disk.set_stepped(false);
        disk.refuse_space_once_after(u64::MAX);
        let continued = trial.recover_and_continue(&disk, &run, &workload(), requests);
        assert_eq!(continued, Ok(()), "request {requests}");
        if done {
            assert!(requests > 20, "{requests}");
            break;
        }
    }
    assert!(seen.contains("failed") && seen.contains("rejected"), "{seen:?}");
}

#[test]
fn a_length_that_no_write_has_reached_is_lost() {
    let mut disk = MemoryDisk::new();
    disk.execute(Operation::Create { file: "f".into(), size: 100 }).unwrap();
    disk.execute(Operation::reach("f", 10, true)).unwrap();
    disk.execute(Operation::SyncDirectory).unwrap();
    disk.crash(Crash::LoseUnsynced);
    assert_eq!(disk.used(), 10);
}

/// 1. A start extends the segment, and the process dies before that length is durable.
/// 2. The next start finds the file long enough, and may be unable to write to it.
/// 3. The power fails after a write.
#[test]
fn a_start_does_not_rely_on_a_length_that_an_earlier_one_has_left() {
    for (steps, is_full) in (0..8).flat_map(|steps| [(steps, false), (steps, true)]) {
        let disk = new_disk();
        disk.power_off_after(steps);
        let _ = open(&disk);
        disk.crash(Crash::LoseNothing);
        disk.set_writes_full(is_full);
        let (mut log, _) = opened(&disk);
        disk.set_writes_full(false);
        log.append(&entries(1, vec![command(2, 1, vec![1; 500])]));
        assert_eq!(durable(&settle(&mut log, Instant::default()).unwrap()), Some(WriteId(1)));
        disk.crash(Crash::LoseUnsynced);
        assert_eq!(opened(&disk).1.last_index, LogIndex(2), "{steps}, {is_full}");
    }
}
