//! Tests of snapshots that are damaged, cut short, extended or deleted at rest.

use super::snapshots::{copy, load, mark, marked, parts, read_rest, take, with_snapshot};
use super::*;
use crate::inspect::inspect;
use crate::memory_disk::replace_file;
use crate::snapshot_format::snapshot_name;
use crate::snapshot_repair::{
    check_next_piece, check_whole, damage, is_checking, rewind, take_damage,
};
use kvraft_core_api::SnapshotMetadata;

const NOW: Instant = Instant::from_millis(1);
const INDEX: LogIndex = LogIndex(20);

fn name() -> String {
    snapshot_name(INDEX, Term(1))
}

/// Returns damaged versions of `file`. `None` stands for its deletion.
fn damaged_versions(file: &[u8]) -> Vec<Option<Vec<u8>>> {
    let mut versions = vec![None, Some([file, &[0]].concat())];
    for at in [0, 30, file.len() / 2, file.len() - 1] {
        let mut flipped = file.to_vec();
        flipped[at] ^= 4;
        versions.extend([Some(flipped), Some(file[..at].to_vec())]);
    }
    versions
}

fn put_version(disk: &MemoryDisk, version: &Option<Vec<u8>>) {
    match version {
        Some(bytes) => replace_file(disk, &name(), bytes),
        None => disk.remove(&name()),
    }
}

/// Returns a log whose snapshot takes three checks, and the content of that file.
fn with_large_snapshot() -> (MemoryDisk, SegmentLog<MemoryDisk>, Vec<u8>) {
    let disk = filled(24);
    let (mut log, _) = opened(&disk);
    log.snapshot_begin(mark(20, 1));
    for part in 1..=3 {
        log.snapshot_write(&vec![part; 700_001].into());
    }
    log.snapshot_finish();
    settle(&mut log, NOW).unwrap();
    let file = disk.files().remove(&name()).unwrap();
    (disk, log, file)
}

/// Returns the bytes that a peer would get before the first read that fails.
fn send(log: &mut SegmentLog<MemoryDisk>, max_bytes: usize) -> Vec<u8> {
    let mut sent = Vec::new();
    loop {
        log.read_snapshot(NodeId(9), INDEX, sent.len() as u64, max_bytes);
        match settle(log, NOW).unwrap().pop() {
            Some(LogEvent::SnapshotBytes { chunk: Some(chunk), .. }) => sent.extend(chunk.data),
            _ => return sent,
        }
    }
}

#[test]
fn no_damaged_byte_is_read_for_a_peer() {
    let (_, mut log, file) = with_large_snapshot();
    assert!(send(&mut log, 100_003) == file && take_damage(&mut log).is_none());
    for version in damaged_versions(&file) {
        let (disk, mut log, _) = with_large_snapshot();
        put_version(&disk, &version);
        let sent = send(&mut log, 100_003);
        assert!(sent.len() < file.len() && file.starts_with(&sent));
        assert_eq!(take_damage(&mut log).map(|it| it.file), Some(name()));
        assert_eq!((take_damage(&mut log), log.snapshots()), (None, vec![]));
    }
}

#[test]
fn checks_find_damage_anywhere_in_the_file() {
    let (_, _, file) = with_large_snapshot();
    let intact = Some(file.clone());
    for version in damaged_versions(&file).into_iter().chain([intact.clone()]) {
        for is_whole in [false, true] {
            let (disk, mut log, _) = with_large_snapshot();
            // The damage may be behind the position that the checks have reached.
            check_next_piece(&mut log, INDEX);
            settle(&mut log, NOW).unwrap();
            put_version(&disk, &version);
            for _ in 0..if is_whole { 1 } else { 3 } {
                let check = if is_whole { check_whole } else { check_next_piece };
                check(&mut log, INDEX);
                settle(&mut log, NOW).unwrap();
            }
            assert!(!is_checking(&log));
            assert_eq!(damage(&log, INDEX).is_none(), version == intact);
        }
    }
}

#[test]
fn a_new_or_received_snapshot_overwrites_a_damaged_one() {
    let (disk, mut peer) = with_snapshot();
    let file = disk.files().remove(&name()).unwrap();
    for version in damaged_versions(&file) {
        for is_received in [false, true] {
            let (disk, mut log) = with_snapshot();
            put_version(&disk, &version);
            check_whole(&mut log, INDEX);
            settle(&mut log, NOW).unwrap();
            match is_received {
                true => drop(copy(&mut peer, &mut log, 20, 500)),
                false => drop(take(&mut log, &mark(20, 1))),
            }
            assert_eq!(send(&mut log, 500), file);
            disk.crash(Crash::LoseUnsynced);
            assert_eq!(disk.files()[&name()], file);
        }
    }
}

#[test]
fn an_inspection_names_a_damaged_or_missing_snapshot() {
    let (disk, _) = with_snapshot();
    for version in damaged_versions(&disk.files()[&name()]) {
        put_version(&disk, &version);
        let found = inspect(disk.fork(), &mut |_| {}).unwrap();
        let [snapshot] = &found.snapshots[..] else { panic!("{found:?}") };
        assert!(found.is_damaged && snapshot.damage.as_ref().unwrap().contains(&name()));
    }
}

#[test]
fn a_log_heals_without_its_snapshot_only_after_a_rewind() {
    let (disk, mut log) = with_snapshot();
    let entries = read_rest(&mut log);
    disk.remove(&name());
    let reopen = || SegmentLog::open_damaged(disk.handle(), IDENTITY, tiny()).unwrap();
    let (log, _, is_damaged) = reopen();
    let files = disk.files();
    assert!(is_damaged && matches!(log.heal(), Err(LogError::MissingSnapshot { .. })));
    assert_eq!(disk.files(), files);

    let (mut log, ..) = reopen();
    rewind(&mut log, SnapshotMetadata::default(), []);
    let (mut log, recovered) = log.heal().unwrap();
    assert_eq!(recovered.snapshot, SnapshotMetadata::default());
    assert_eq!(recovered.configurations, vec![(LogIndex(1), members(3))]);
    assert_eq!(read_rest(&mut log), entries);
}

/// A newer snapshot beside a missing one would count as proof that the log has lost a mark.
#[test]
fn a_power_cut_during_the_replacement_of_a_missing_snapshot_leaves_a_log_that_opens() {
    for steps in 0.. {
        let (disk, mut log) = with_snapshot();
        disk.remove(&name());
        check_whole(&mut log, INDEX);
        settle(&mut log, NOW).unwrap();
        disk.power_off_after(steps);
        if take(&mut log, &mark(24, 1)) == Some(LogEvent::SnapshotSaved { index: LogIndex(24) }) {
            log.append(&marked(2, mark(24, 1), false));
            settle(&mut log, NOW).unwrap();
        }
        disk.crash(Crash::KeepSome(steps));
        let (mut log, recovered, _) =
            SegmentLog::open_damaged(disk.handle(), IDENTITY, tiny()).unwrap();
        if recovered.snapshot == mark(24, 1) {
            return assert_eq!(load(&mut log, 24).unwrap().1, parts(24).concat());
        }
    }
}
