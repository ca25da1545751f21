//! Tests of snapshots that are taken, received, sent, loaded and refused, and of compaction.

use std::collections::BTreeSet;

use super::*;
use crate::snapshot_format::*;
use kvraft_core_api::{SnapshotChunk, SnapshotMetadata};

fn now() -> Instant {
    Instant::from_millis(1)
}

pub(super) fn mark(index: u64, term: u64) -> SnapshotMetadata {
    SnapshotMetadata { index: LogIndex(index), term: Term(term), configuration: members(3) }
}

pub(super) fn marked(seq: u64, snapshot: SnapshotMetadata, discard_log: bool) -> Persist<Hard> {
    Persist { snapshot: Some(snapshot), discard_log, ..entries(seq, Vec::new()) }
}

/// Returns three parts that differ for each index.
pub(super) fn parts(index: u64) -> Vec<Vec<u8>> {
    (1..=3).map(|i| vec![(index * 3 + i) as u8; i as usize * 300]).collect()
}

/// Takes a snapshot, and returns the last event about it.
pub(super) fn take(log: &mut SegmentLog<MemoryDisk>, mark: &SnapshotMetadata) -> Option<LogEvent> {
    log.snapshot_begin(mark.clone());
    for part in parts(mark.index.0) {
        log.snapshot_write(&part.into());
        let events = settle(log, now()).unwrap();
        if !events.contains(&LogEvent::SnapshotPartWritten) {
            return events.into_iter().next();
        }
    }
    log.snapshot_finish();
    settle(log, now()).unwrap().pop()
}

pub(super) fn load(
    log: &mut SegmentLog<MemoryDisk>,
    index: u64,
) -> Result<(SnapshotMetadata, Vec<u8>), LogError> {
    let mut state = Vec::new();
    let mark = log.load_snapshot(LogIndex(index), &mut |part| {
        state.extend_from_slice(part);
        Ok(())
    })?;
    Ok((mark, state))
}

/// Returns a log of entries 1–25 in several segments, with a marked snapshot of entry 20, not
/// compacted.
pub(super) fn with_snapshot() -> (MemoryDisk, SegmentLog<MemoryDisk>) {
    let disk = filled(24);
    let (mut log, _) = opened(&disk);
    let event = take(&mut log, &mark(20, 1));
    assert_eq!(event, Some(LogEvent::SnapshotSaved { index: LogIndex(20) }));
    log.append(&marked(1, mark(20, 1), false));
    assert_eq!(durable(&settle(&mut log, now()).unwrap()), Some(WriteId(1)));
    (disk, log)
}

/// Returns all entries that the log still has.
pub(super) fn read_rest(log: &mut SegmentLog<MemoryDisk>) -> Vec<Entry> {
    let LogStatus { first_index, last_index, .. } = log.status();
    let mut all = Vec::new();
    while first_index + (all.len() as u64) <= last_index {
        let from = first_index + all.len() as u64;
        log.read(from, last_index, 300);
        for event in settle(log, now()).unwrap() {
            match event {
                LogEvent::Read { entries, .. } => all.extend(entries),
                LogEvent::ReadFailed { from } => panic!("entry {from} of {last_index}"),
                _ => {}
            }
        }
    }
    all
}

#[test]
fn a_snapshot_taken_is_loaded_part_by_part_and_as_a_whole() {
    let (_, mut log) = with_snapshot();
    let (found, state) = load(&mut log, 20).unwrap();
    assert_eq!((found, &state), (mark(20, 1), &parts(20).concat()));
    let (mut at, mut read) = (0, Vec::new());
    loop {
        log.read_part(LogIndex(20), at);
        let event = settle(&mut log, now()).unwrap().pop().unwrap();
        let LogEvent::SnapshotPart { index: LogIndex(20), at: of, part, next } = event else {
            panic!("{event:?}");
        };
        assert_eq!(of, at);
        read.push(part.expect("the part is intact").to_vec());
        match next {
            Some(next) => at = next,
            None => break,
        }
    }
    assert_eq!(read, parts(20));
    assert_eq!(log.snapshots().len(), 1);
    let status = log.status();
    assert_eq!(status.snapshot_index, LogIndex(20));
    assert_eq!(status.snapshot_bytes, log.snapshots()[0].1);
    assert!(status.bytes_since_snapshot > 0 && status.bytes_since_snapshot < status.disk_bytes);
}

#[test]
fn compaction_keeps_uncovered_entries_and_survives_a_restart() {
    let (disk, mut log) = with_snapshot();
    let before = log.status();
    let whole = read_rest(&mut log);
    log.compact(LogIndex(99));
    settle(&mut log, now()).unwrap();
    let status = log.status();
    assert!(status.segments < before.segments, "{status:?}");
    let first = status.first_index;
    assert!(first > LogIndex(1) && first <= LogIndex(21), "{first}");
    let rest = read_rest(&mut log);
    assert_eq!(rest, whole[first.0 as usize - 1..]);
    log.read(first.previous(), LogIndex(25), 100);
    let from = first.previous();
    assert_eq!(settle(&mut log, now()).unwrap(), vec![LogEvent::ReadFailed { from }]);
    assert!(status.compacted_bytes > 0);
    let segments = |disk: &MemoryDisk| disk.files().keys().filter(|n| n.ends_with("seg")).count();
    assert_eq!(segments(&disk) as u64, status.segments);
    drop(log);

    disk.crash(Crash::LoseUnsynced);
    let (mut log, recovered) = opened(&disk);
    assert_eq!(recovered.snapshot, mark(20, 1));
    assert_eq!(recovered.log_start, (first, Term(1)), "the entry before has no known term");
    assert_eq!(recovered.term_runs, vec![(first.next(), Term(1))]);
    assert_eq!(recovered.configurations, vec![]);
    assert_eq!(read_rest(&mut log), rest);
    assert_eq!(load(&mut log, 20).unwrap().1, parts(20).concat());
    log.append(&entries(1, vec![command(26, 2, "on")]));
    assert_eq!(durable(&settle(&mut log, now()).unwrap()), Some(WriteId(1)));
}

#[test]
fn nothing_is_compacted_before_the_mark_is_durable() {
    let disk = filled(24);
    let (mut log, _) = opened(&disk);
    take(&mut log, &mark(20, 1));
    disk.set_stepped(true);
    let segments = log.status().segments;
    log.append(&marked(1, mark(20, 1), false));
    log.flush();
    log.compact(LogIndex(20));
    assert_eq!(log.status().segments, segments);
    settle(&mut log, now()).unwrap();
    log.compact(LogIndex(20));
    assert!(log.status().segments < segments);
    settle(&mut log, now()).unwrap();
}

#[test]
fn a_read_in_flight_fails_cleanly_when_its_segment_is_deleted() {
    for steps in 0..4 {
        let (disk, mut log) = with_snapshot();
        disk.set_stepped(true);
        log.read(LogIndex(2), LogIndex(25), usize::MAX);
        for _ in 0..steps {
            disk.step();
        }
        log.compact(LogIndex(20));
        let mut events = settle(&mut log, now()).unwrap();
        assert_eq!(events.pop(), Some(LogEvent::ReadFailed { from: LogIndex(2) }), "{steps}");
        assert!(!read_rest(&mut log).is_empty());
    }
}

/// Copies the snapshot of `index`, `max_bytes` at a time. Returns the last event of the receiver.
pub(super) fn copy(
    from: &mut SegmentLog<MemoryDisk>,
    to: &mut SegmentLog<MemoryDisk>,
    index: u64,
    max_bytes: usize,
) -> LogEvent {
    let mut offset = 0;
    loop {
        from.read_snapshot(NodeId(9), LogIndex(index), offset, max_bytes);
        let event = settle(from, now()).unwrap().pop().unwrap();
        let LogEvent::SnapshotBytes { to: NodeId(9), chunk: Some(chunk), .. } = event else {
            panic!("{event:?}");
        };
        assert!(chunk.data.len() <= max_bytes);
        let term = from.snapshot_term(LogIndex(index)).unwrap();
        to.receive_snapshot(LogIndex(index), term, offset, chunk);
        match settle(to, now()).unwrap().pop().unwrap() {
            LogEvent::SnapshotWritten { bytes, .. } => offset = bytes,
            last => return last,
        }
    }
}

/// Returns an empty log of a new node in the same cluster.
fn joiner() -> (MemoryDisk, SegmentLog<MemoryDisk>) {
    let mut disk = MemoryDisk::new();
    SegmentLog::create_empty(&mut disk, IDENTITY).unwrap();
    let (log, recovered) = opened(&disk);
    assert_eq!((recovered.last_index, recovered.log_start), (LogIndex(0), Default::default()));
    assert_eq!((recovered.configurations, recovered.term_runs), (vec![], vec![]));
    (disk, log)
}

#[test]
fn a_received_snapshot_replaces_the_log() {
    let (_, mut leader) = with_snapshot();
    for max_bytes in [100, 1 << 20] {
        let (disk, mut log) = joiner();
        log.append(&entries(1, vec![command(1, 1, "stale"), command(2, 1, "stale")]));
        settle(&mut log, now()).unwrap();
        let event = copy(&mut leader, &mut log, 20, max_bytes);
        assert_eq!(event, LogEvent::SnapshotReceived { snapshot: mark(20, 1) });

        disk.set_stepped(true);
        log.read(LogIndex(1), LogIndex(9), 100);
        let instead = Persist {
            hard_state: Some(Hard(5)),
            entries: vec![command(21, 1, "next")],
            ..marked(2, mark(20, 1), true)
        };
        log.append(&instead);
        log.read(LogIndex(2), LogIndex(9), 100);
        let events = settle(&mut log, now()).unwrap();
        assert!(!events.iter().any(|e| matches!(e, LogEvent::Read { .. })), "{events:?}");
        assert_eq!(durable(&events), Some(WriteId(2)));
        assert_eq!(read_rest(&mut log), vec![command(21, 1, "next")]);
        drop(log);
        disk.crash(Crash::LoseUnsynced);
        disk.set_stepped(false);
        let (mut log, recovered) = opened(&disk);
        assert_eq!(recovered.snapshot, mark(20, 1));
        assert_eq!(recovered.log_start, (LogIndex(20), Term(1)));
        assert_eq!(recovered.term_runs, vec![(LogIndex(21), Term(1))]);
        assert_eq!(recovered.hard_state, Hard(5).to_bytes());
        assert_eq!(read_rest(&mut log), vec![command(21, 1, "next")]);
        assert_eq!(load(&mut log, 20).unwrap(), (mark(20, 1), parts(20).concat()));
    }
}

#[test]
fn out_of_order_chunks_are_answered_with_the_current_offset() {
    let (_, mut leader) = with_snapshot();
    let (disk, mut log) = joiner();
    let chunk = |data: &'static [u8]| SnapshotChunk { data: data.into(), done: false };
    let send = |log: &mut SegmentLog<MemoryDisk>, index, term, offset, data| {
        log.receive_snapshot(LogIndex(index), Term(term), offset, chunk(data));
        match settle(log, now()).unwrap().as_slice() {
            [LogEvent::SnapshotWritten { index, bytes }] => (index.0, *bytes),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(send(&mut log, 20, 1, 7, b"early"), (20, 0));
    assert_eq!(send(&mut log, 20, 1, 0, b"begin"), (20, 5));
    assert_eq!(send(&mut log, 20, 1, 9, b"gap"), (20, 5));
    assert_eq!(send(&mut log, 20, 1, 3, b"again"), (20, 5));
    assert_eq!(send(&mut log, 30, 1, 5, b"other"), (30, 0));
    assert_eq!(send(&mut log, 20, 1, 5, b"fits"), (20, 9));
    assert_eq!(send(&mut log, 20, 1, 0, b"anew"), (20, 4));
    assert_eq!(disk.files()[RECEIVING_FILE], b"anew");
    let event = copy(&mut leader, &mut log, 20, 200);
    assert_eq!(event, LogEvent::SnapshotReceived { snapshot: mark(20, 1) });
    // Receiving it again succeeds, although it already exists.
    assert_eq!(copy(&mut leader, &mut log, 20, 200), event);
    assert!(!disk.files().contains_key(RECEIVING_FILE));
}

#[test]
fn a_mismatched_or_damaged_snapshot_is_rejected() {
    let (_, mut leader) = with_snapshot();
    let file = leader.disk_mut().files().remove(&snapshot_name(LogIndex(20), Term(1))).unwrap();
    let (disk, mut log) = joiner();
    let mut rejected = |index, term, data: &[u8]| {
        let chunk = SnapshotChunk { data: Bytes::copy_from_slice(data), done: true };
        log.receive_snapshot(LogIndex(index), Term(term), 0, chunk);
        match settle(&mut log, now()).unwrap().pop() {
            Some(LogEvent::SnapshotRejected { why, .. }) => why,
            other => panic!("{other:?}"),
        }
    };
    assert!(rejected(21, 1, &file).contains("the snapshot of entry 20 of term 1, not of 21"));
    assert!(rejected(20, 2, &file).contains("not of 20 of term 2"));
    assert!(rejected(20, 1, &[]).contains("ends here"));
    assert!(rejected(20, 1, &[file.clone(), vec![0]].concat()).contains("follows the end marker"));
    let foreign = Identity { cluster: ClusterId(0xbad), ..IDENTITY };
    let (_, header) = SnapshotEncoder::begin(foreign.cluster, &mark(20, 1));
    assert!(rejected(20, 1, &header).contains("cluster bad"));
    let without_voters =
        SnapshotMetadata { configuration: Configuration::default(), ..mark(20, 1) };
    let (_, header) = SnapshotEncoder::begin(IDENTITY.cluster, &without_voters);
    assert!(rejected(20, 1, &header).contains("no voters"));
    for length in 0..file.len() {
        rejected(20, 1, &file[..length]);
    }
    for at in 0..file.len() {
        let mut damaged = file.clone();
        damaged[at] ^= 1 << (at % 8);
        rejected(20, 1, &damaged);
    }
    assert_eq!(
        disk.files().len(),
        2,
        "only a segment and its marker are left: {:?}",
        disk.files().keys()
    );
}

#[test]
fn a_damaged_snapshot_is_refused_at_startup_and_counts_as_missing_later() {
    let (disk, log) = with_snapshot();
    drop(log);
    let name = snapshot_name(LogIndex(20), Term(1));
    let length = disk.files()[&name].len() as u64;
    for at in 0..length {
        let disk = disk.fork();
        assert!(disk.flip_bit(&name, at, at as u32 * 3));
        let loaded = open(&disk).and_then(|(mut log, _)| load(&mut log, 20));
        match loaded {
            Err(LogError::DamagedSnapshot { file, index: LogIndex(20), .. }) => {
                assert_eq!(file, name);
            }
            other => panic!("{at}: {other:?}"),
        }
    }
    // While the node runs, a damaged part counts as missing.
    let (mut log, _) = opened(&disk);
    assert!(disk.flip_bit(&name, length / 2, 1));
    let (mut at, mut seen) = (0, 0);
    loop {
        log.read_part(LogIndex(20), at);
        match settle(&mut log, now()).unwrap().pop() {
            Some(LogEvent::SnapshotPart { part: Some(_), next: Some(next), .. }) => at = next,
            Some(LogEvent::SnapshotPart { part: None, next: None, .. }) => break,
            other => panic!("{other:?}"),
        }
        seen += 1;
    }
    assert!(seen < 3);
    disk.remove(&name);
    log.read_part(LogIndex(20), 0);
    log.read_snapshot(NodeId(2), LogIndex(20), 0, 100);
    log.read_snapshot(NodeId(2), LogIndex(19), 0, 100);
    let events = settle(&mut log, now()).unwrap();
    assert!(matches!(&events[0], LogEvent::SnapshotPart { part: None, .. }));
    assert!(matches!(&events[1], LogEvent::SnapshotBytes { chunk: None, .. }));
    assert!(matches!(&events[2], LogEvent::SnapshotBytes { chunk: None, .. }));
    drop(log);
    let error = open(&disk).map(|_| ()).unwrap_err();
    assert_eq!(error, LogError::MissingSnapshot { index: LogIndex(20), file: name.clone() });
    assert!(error.to_string().contains(&name), "{error}");
}

/// Damage in the last group looks like a torn tail, unless files were deleted because of that
/// group.
#[test]
fn a_lost_mark_is_distinguished_from_a_missing_snapshot() {
    let (disk, mut log) = with_snapshot();
    take(&mut log, &mark(24, 1));
    log.append(&marked(2, mark(24, 1), false));
    settle(&mut log, now()).unwrap();
    log.retain_snapshots(&BTreeSet::new());
    settle(&mut log, now()).unwrap();
    drop(log);
    let files = disk.files();
    assert!(!files.contains_key(&snapshot_name(LogIndex(20), Term(1))), "it was deleted");
    let (name, bytes) = files.iter().rfind(|(name, _)| name.ends_with(".seg")).unwrap();
    let last = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    assert!(disk.flip_bit(name, last as u64, 1));
    let tolerant = SegmentLog::open_damaged(disk.handle(), IDENTITY, tiny());
    for found in [open(&disk).map(drop), tolerant.map(drop)] {
        let Err(LogError::Corrupt { file, what, .. }) = found else { panic!("{found:?}") };
        assert_eq!(file, *name);
        assert!(what.contains(&snapshot_name(LogIndex(24), Term(1))), "{what}");
    }
    assert_eq!(disk.files().len(), files.len(), "and nothing was changed");
}

#[test]
fn orphans_and_unfinished_files_are_deleted_at_the_start() {
    let (disk, mut log) = with_snapshot();
    take(&mut log, &mark(22, 1));
    log.snapshot_begin(mark(24, 1));
    log.receive_snapshot(
        LogIndex(50),
        Term(2),
        0,
        SnapshotChunk { data: "half".into(), done: false },
    );
    settle(&mut log, now()).unwrap();
    drop(log);
    let files = disk.files();
    assert!(files.contains_key(TAKING_FILE) && files.contains_key(RECEIVING_FILE));
    let (log, recovered) = opened(&disk);
    assert_eq!(recovered.snapshot, mark(20, 1), "the mark decides");
    assert_eq!(log.snapshots().len(), 1);
    disk.crash(Crash::LoseUnsynced);
    let left: Vec<_> = disk.files().into_keys().filter(|n| !n.ends_with(".seg")).collect();
    assert_eq!(left, [&snapshot_name(LogIndex(20), Term(1)), crate::required_end::END_FILE]);
}

#[test]
fn old_snapshots_are_deleted_unless_retained() {
    let (disk, mut log) = with_snapshot();
    for (seq, index) in [(2, 22), (3, 24)] {
        take(&mut log, &mark(index, 1));
        log.append(&marked(seq, mark(index, 1), false));
        settle(&mut log, now()).unwrap();
    }
    take(&mut log, &mark(25, 1));
    let on_disk = |log: &SegmentLog<MemoryDisk>| -> Vec<u64> {
        log.snapshots().iter().map(|(index, _)| index.0).collect()
    };
    log.retain_snapshots(&BTreeSet::from([LogIndex(20)]));
    settle(&mut log, now()).unwrap();
    assert_eq!(on_disk(&log), [20, 24, 25], "25 is not marked yet");
    log.retain_snapshots(&BTreeSet::new());
    settle(&mut log, now()).unwrap();
    assert_eq!(on_disk(&log), [24, 25]);
    let files = disk.files();
    assert_eq!(files.keys().filter(|name| name.ends_with(".snap")).count(), 2);
}

#[test]
fn a_full_disk_aborts_the_snapshot_but_not_the_log() {
    let (disk, mut log) = with_snapshot();
    let (_, mut leader) = with_snapshot();
    let used: usize = disk.files().values().map(Vec::len).sum();
    for spare in [0, 100, 500, 1500] {
        disk.set_capacity(Some((used + spare) as u64));
        let event = take(&mut log, &mark(24, 1));
        let Some(LogEvent::SnapshotFailed { index: LogIndex(24), why }) = event else {
            panic!("{spare}: {event:?}");
        };
        assert!(why.contains("no space"), "{why}");
        // Late calls have no effect.
        log.snapshot_write(&Bytes::from_static(b"late"));
        log.snapshot_finish();
        log.snapshot_abort();
        assert_eq!(settle(&mut log, now()).unwrap(), vec![]);
        assert!(!disk.files().contains_key(TAKING_FILE));

        let (mut at, mut rejected) = (0, false);
        while !rejected {
            leader.read_snapshot(NodeId(9), LogIndex(20), at, 300);
            let event = settle(&mut leader, now()).unwrap().pop();
            let Some(LogEvent::SnapshotBytes { chunk: Some(chunk), .. }) = event else { panic!() };
            log.receive_snapshot(LogIndex(20), Term(1), at, chunk);
            match settle(&mut log, now()).unwrap().pop() {
                Some(LogEvent::SnapshotWritten { bytes, .. }) => at = bytes,
                Some(LogEvent::SnapshotRejected { why, lacked_space, .. }) => {
                    assert!(lacked_space, "{why}");
                    rejected = true;
                }
                other => panic!("{other:?}"),
            }
        }
        assert!(!disk.files().contains_key(RECEIVING_FILE));
    }
    log.append(&entries(2, vec![command(26, 1, "on")]));
    assert_eq!(durable(&settle(&mut log, now()).unwrap()), Some(WriteId(2)));
    disk.set_capacity(None);
    assert_eq!(take(&mut log, &mark(24, 1)), Some(LogEvent::SnapshotSaved { index: LogIndex(24) }));
}

#[test]
fn a_restarted_or_aborted_snapshot_leaves_no_file() {
    let (disk, mut log) = with_snapshot();
    disk.set_stepped(true);
    log.snapshot_begin(mark(22, 1));
    log.snapshot_write(&Bytes::from_static(b"of the first"));
    disk.step();
    log.snapshot_begin(mark(23, 1));
    log.snapshot_write(&Bytes::from_static(b"of the second"));
    log.snapshot_finish();
    let events = settle(&mut log, now()).unwrap();
    assert_eq!(
        events,
        vec![LogEvent::SnapshotPartWritten, LogEvent::SnapshotSaved { index: LogIndex(23) }]
    );
    assert_eq!(load(&mut log, 23).unwrap().1, b"of the second");
    log.snapshot_begin(mark(24, 1));
    log.snapshot_write(&Bytes::from_static(b"x"));
    disk.step();
    log.snapshot_abort();
    let events = settle(&mut log, now()).unwrap();
    let why = "it was aborted".to_owned();
    assert_eq!(events, vec![LogEvent::SnapshotFailed { index: LogIndex(24), why }]);
    assert!(!disk.files().contains_key(TAKING_FILE));
}

#[test]
#[should_panic(expected = "which is not on the disk")]
fn a_mark_without_its_snapshot_is_a_broken_invariant() {
    let (_, mut log) = with_snapshot();
    log.append(&marked(2, mark(24, 1), false));
}
