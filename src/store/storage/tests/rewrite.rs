//! Logs that are written again from memory.

use super::*;
use crate::rewrite::{Base, durable_end, keep_entries_after, rewrite};
use kvraft_core_api::SnapshotMetadata;

const NOW: Instant = Instant::from_millis(1000);

fn mark(index: u64, term: u64) -> SnapshotMetadata {
    SnapshotMetadata { index: LogIndex(index), term: Term(term), configuration: members(3) }
}

fn delete_all(log: &mut SegmentLog<MemoryDisk>) {
    for (file, _) in crate::startup::list(log.disk_mut()).unwrap() {
        log.disk_mut().execute(Operation::Delete { file }).unwrap();
    }
}

fn read_from(log: &mut SegmentLog<MemoryDisk>, from: u64) -> Vec<Entry> {
    log.read(LogIndex(from), log.status().last_index, usize::MAX);
    match settle(log, NOW).unwrap().pop() {
        Some(LogEvent::Read { entries, .. }) => entries,
        other => panic!("{other:?}"),
    }
}

#[test]
fn entries_come_from_the_old_files_and_from_memory() {
    let (mut log, _) = opened(&filled(40));
    keep_entries_after(&mut log, LogIndex(20), usize::MAX);
    log.append(&entries(1, (42..46).map(|index| command(index, 2, "durable")).collect()));
    settle(&mut log, NOW).unwrap();
    let mut expected = read_all(&mut log, NOW, 1).unwrap().split_off(10);
    let queued = entries(2, vec![command(44, 3, "queued")]);
    log.append(&Persist { truncate_from: Some(LogIndex(44)), hard_state: Some(Hard(3)), ..queued });
    expected.splice(33.., [command(44, 3, "queued")]);

    let mut target = MemoryDisk::new();
    let parts = &mut [Bytes::from("state")].into_iter();
    let base = Base { mark: mark(10, 1), parts };
    assert_eq!(rewrite(&mut log, Some(base), &mut target), Ok(0));
    let (mut log, recovered) = opened(&target);
    assert_eq!(recovered.snapshot, mark(10, 1));
    assert_eq!(Hard::from_bytes(&recovered.hard_state), Some(Hard(3)));
    assert_eq!(read_from(&mut log, 11), expected);
}

#[test]
fn entries_that_were_read_stay_in_memory_up_to_the_limit() {
    for (max_bytes, is_complete) in [(usize::MAX, true), (1000, false)] {
        let (mut log, _) = opened(&filled(30));
        keep_entries_after(&mut log, LogIndex(0), max_bytes);
        read_all(&mut log, NOW, 100).unwrap();
        let replaced = entries(1, vec![command(31, 2, "new")]);
        log.append(&Persist { truncate_from: Some(LogIndex(31)), ..replaced });
        settle(&mut log, NOW).unwrap();
        delete_all(&mut log);
        let mut target = MemoryDisk::new();
        assert_eq!(rewrite(&mut log, None, &mut target).unwrap() == 0, is_complete);
        let (mut log, _, _) = SegmentLog::open_damaged(target, IDENTITY, tiny()).unwrap();
        assert_eq!(read_from(&mut log, 31), [command(31, 2, "new")]);
    }
}

#[test]
fn entries_that_are_gone_become_damaged_entries_with_their_terms() {
    let (mut log, _) = opened(&filled(30));
    log.append(&entries(1, vec![command(32, 2, "a"), command(33, 4, "b"), command(34, 4, "c")]));
    settle(&mut log, NOW).unwrap();
    let all = read_all(&mut log, NOW, 1).unwrap();
    keep_entries_after(&mut log, LogIndex(10), usize::MAX);
    log.append(&entries(2, vec![command(35, 5, "in memory")]));
    settle(&mut log, NOW).unwrap();
    delete_all(&mut log);

    let mut target = MemoryDisk::new();
    let parts = &mut [Bytes::from("state")].into_iter();
    let base = Base { mark: mark(10, 1), parts };
    assert_eq!(rewrite(&mut log, Some(base), &mut target), Ok(24));
    let (mut log, _, _) = SegmentLog::open_damaged(target, IDENTITY, tiny()).unwrap();
    let damaged = log.damaged().into_iter().map(|it| (it.index, it.term));
    assert!(damaged.eq(all[10..].iter().map(|it| (it.index, Some(it.term)))));
    all[10..].iter().for_each(|entry| log.repair(entry.clone()).unwrap());
    let (mut log, _) = log.heal().unwrap();
    assert_eq!(read_from(&mut log, 35), [command(35, 5, "in memory")]);
}

#[test]
fn a_state_before_the_marked_snapshot_is_not_used() {
    let disk = filled(5);
    let (mut log, _) = opened(&disk);
    log.snapshot_begin(mark(50, 2));
    log.snapshot_write(&Bytes::from("received"));
    log.snapshot_finish();
    settle(&mut log, NOW).unwrap();
    let next = entries(1, vec![command(51, 2, "next")]);
    log.append(&Persist { snapshot: Some(mark(50, 2)), discard_log: true, ..next });

    let parts = &mut [Bytes::from("old")].into_iter();
    let base = Base { mark: mark(6, 1), parts };
    assert_eq!(rewrite(&mut log, Some(base), &mut disk.handle()), Ok(0));
    let (_, recovered) = opened(&disk);
    assert_eq!((recovered.snapshot, recovered.last_index), (mark(50, 2), LogIndex(51)));
}

/// Rewrites a log of 40 commands onto a copy of its first `kept` ones, after `fail` has armed that
/// disk. Returns true if the rewrite has finished.
fn rewrite_and_crash(kept: u64, crash: Crash, fail: impl Fn(&MemoryDisk)) -> bool {
    let (mut log, before) = opened(&filled(40));
    let mut target = filled(kept);
    let marker = durable_end(&log).marker_name();
    target.execute(Operation::Create { file: marker.clone(), size: 0 }).unwrap();
    target.execute(Operation::SyncDirectory).unwrap();
    fail(&target);
    let parts = &mut [Bytes::from("state")].into_iter();
    let is_done = rewrite(&mut log, Some(Base { mark: mark(10, 1), parts }), &mut target).is_ok();
    target.crash(crash);
    match open(&target) {
        Ok((_, after)) => {
            assert_eq!(
                (after.last_index, after.hard_state),
                (before.last_index, before.hard_state)
            );
            assert!(!target.files().contains_key(&marker));
        }
        Err(error) => {
            assert!(kept < 40 && !is_done && error.to_string().contains("had reached"), "{error}")
        }
    }
    is_done
}

#[test]
fn a_rewrite_that_fails_at_any_step_keeps_an_intact_log_and_refuses_an_older_one() {
    for fail in [MemoryDisk::power_off_after, MemoryDisk::refuse_space_once_after] {
        for crash in [Crash::LoseUnsynced, Crash::LoseNothing, Crash::KeepSome(1)] {
            for kept in [40, 39, 5] {
                let steps = (0..).find(|step| rewrite_and_crash(kept, crash, |it| fail(it, *step)));
                assert!(steps > Some(3), "{steps:?}");
            }
        }
    }
}
