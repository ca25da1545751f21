//! Files that a repair sets aside, and the logs that can be salvaged from damaged files.

use std::collections::BTreeMap;

use super::*;
use crate::lost_end::{self, give_up};
use crate::memory_disk::replace_file;
use crate::salvage::{EntryId, Salvage, noted_end};
use crate::set_aside::{MAX_REPAIRS, is_set_aside};
use kvraft_types::known_bugs::{EnabledBug, RepairBug};

const COMMANDS: u64 = 30;
const LAST: EntryId = (Term(1), LogIndex(COMMANDS + 1));
const PEER: Identity = Identity { node: NodeId(1), ..IDENTITY };

fn names(disk: &MemoryDisk, is_wanted: fn(&str) -> bool) -> Vec<String> {
    disk.files().into_keys().filter(|name| is_wanted(name)).collect()
}

/// Cuts the oldest segment of the log.
fn shorten(disk: &MemoryDisk, length: usize) {
    let name = names(disk, |name| name.ends_with(".seg")).remove(0);
    replace_file(disk, &name, &disk.files()[&name][..length]);
}

fn salvage_of(disk: &MemoryDisk) -> Salvage {
    let mut salvage = Salvage::default();
    salvage.add(&mut disk.fork(), IDENTITY).unwrap();
    salvage
}

/// Starts the log, and gives up its end if that is lost.
fn repair(disk: &MemoryDisk, options: LogOptions) -> Result<SegmentLog<MemoryDisk>, LogError> {
    let mut opened = lost_end::open(disk.handle(), IDENTITY, options)?;
    if !opened.is_damaged {
        return Ok(opened.log);
    }
    give_up(&mut opened.log, opened.recovered.last_index.next(), "unknown vote".into());
    Ok(opened.log.heal()?.0)
}

/// Returns the disk of another node with the entries of `writes`, each of which is durable.
fn peer_with(writes: Vec<Persist<Hard>>) -> MemoryDisk {
    let mut disk = MemoryDisk::new();
    SegmentLog::create(&mut disk, PEER, &members(3), &[]).unwrap();
    let (mut log, _) = SegmentLog::open(disk.handle(), PEER, tiny()).unwrap();
    for write in writes {
        log.append(&write);
        settle(&mut log, Instant::from_millis(1)).unwrap();
    }
    disk
}

/// Replaces the log on `disk` with the salvage of both disks, and returns its entries.
fn combine(disk: &MemoryDisk, peer: &MemoryDisk) -> Vec<Entry> {
    let mut salvage = salvage_of(disk);
    salvage.add(&mut peer.fork(), PEER).unwrap();
    let mut sources = BTreeMap::from([(IDENTITY.node, disk.fork()), (PEER.node, peer.fork())]);
    salvage.write(&mut sources, &mut disk.handle(), IDENTITY, Bytes::new()).unwrap();
    disk.crash(Crash::LoseUnsynced);
    let (mut log, recovered) = opened(disk);
    assert_eq!(
        (recovered.last_index, &recovered.configurations),
        (salvage.end().1, &salvage.recovered().configurations)
    );
    snapshots::read_rest(&mut log)
}

#[test]
fn entries_behind_a_lost_end_survive_a_power_cut_at_every_step_of_the_repair() {
    let original = filled(COMMANDS);
    shorten(&original, 1000);
    for steps in 0.. {
        let mut is_done = false;
        let crashes = [Crash::LoseUnsynced, Crash::LoseNothing].into_iter();
        for crash in crashes.chain((0..8).map(|seed| Crash::KeepSome(seed ^ steps << 8))) {
            let disk = original.fork();
            disk.power_off_after(steps);
            is_done = repair(&disk, tiny()).is_ok();
            disk.crash(crash);
            assert!(repair(&disk, tiny()).unwrap().has_set_aside());
            assert!(salvage_of(&disk).contains(LAST), "{steps}, {crash:?}");
        }
        if is_done {
            break;
        }
    }
}

#[test]
fn the_known_bug_deletes_the_entries_behind_a_lost_end() {
    let disk = filled(COMMANDS);
    shorten(&disk, 1000);
    let bugs = EnabledBug::with(RepairBug::RepairDeletesLastCopy);
    repair(&disk, LogOptions { bugs, ..tiny() }).unwrap();
    assert!(!salvage_of(&disk).contains(LAST));
}

#[test]
fn repeated_repairs_keep_the_first_files_and_a_bounded_number_of_others() {
    let disk = filled(COMMANDS);
    let segments = names(&disk, |name| name.ends_with(".seg")).len();
    shorten(&disk, 1000);
    for _ in 0..2 * MAX_REPAIRS {
        let mut log = repair(&disk, tiny()).unwrap();
        let next = log.status().last_index.next();
        log.append(&entries(1, vec![command(next.0, 2, vec![1; 300])]));
        settle(&mut log, Instant::from_millis(500)).unwrap();
        let end = log.writer.contents.current.offset as usize;
        shorten(&disk, end - 200);
    }
    let mut log = repair(&disk, tiny()).unwrap();
    assert_eq!(names(&disk, is_set_aside).len(), segments + MAX_REPAIRS - 1);
    assert!(salvage_of(&disk).contains(LAST));
    log.delete_set_aside();
    settle(&mut log, Instant::from_millis(1)).unwrap();
    assert_eq!(names(&disk, is_set_aside), [""; 0]);
}

#[test]
fn setting_files_aside_needs_no_space() {
    let disk = filled(COMMANDS);
    shorten(&disk, 1000);
    // The room is for the healed beginning only.
    disk.set_capacity(Some(disk.used() + 1000));
    repair(&disk, tiny()).unwrap();
    assert!(salvage_of(&disk).contains(LAST));
}

#[test]
fn a_replaced_snapshot_is_set_aside() {
    let (disk, _) = snapshots::with_snapshot();
    let name = names(&disk, |name| name.ends_with(".snap")).remove(0);
    disk.flip_bit(&name, 0, 0);
    let (mut log, ..) = SegmentLog::open_damaged(disk.handle(), IDENTITY, tiny()).unwrap();
    snapshot_repair::rewind(&mut log, Default::default(), []);
    log.heal().unwrap();
    assert!(names(&disk, is_set_aside).iter().any(|aside| aside.starts_with(&name)));
}

#[test]
fn another_log_fills_the_gap_before_entries_that_are_set_aside() {
    let disk = filled(COMMANDS);
    let written = snapshots::read_rest(&mut opened(&disk.fork()).0);
    shorten(&disk, 1000);
    let kept = repair(&disk, tiny()).unwrap().status().last_index;
    let alone = salvage_of(&disk);
    assert_eq!((alone.end(), alone.reach()), ((Term(1), kept), LAST));
    assert_eq!(noted_end(&repair(&disk, tiny()).unwrap()), alone.end());
    let stranded = alone.stranded();
    assert!(is_set_aside(&stranded[0].file) && stranded.last().unwrap().last == LAST.1);

    let gap = &written[1..stranded[0].first.0 as usize - 1];
    let too_short = peer_with(vec![entries(1, gap[..gap.len() - 1].to_vec())]);
    assert_eq!(combine(&disk.fork(), &too_short), written[..gap.len()]);
    assert_eq!(combine(&disk, &peer_with(vec![entries(1, gap.to_vec())])), written);
}

#[test]
fn a_snapshot_takes_the_place_of_a_lost_beginning() {
    let (disk, mut log) = snapshots::with_snapshot();
    let written = snapshots::read_rest(&mut log);
    shorten(&disk, 0);
    assert_eq!(combine(&disk, &peer_with(Vec::new())), written[20..]);
}

#[test]
fn an_entry_continues_only_the_entry_that_came_before_it() {
    let disk = new_disk();
    let (mut log, _) = opened(&disk);
    let written = [command(2, 2, "lost"), command(3, 4, "behind the gap")];
    for (seq, entry) in (1..).zip(&written) {
        log.append(&entries(seq, vec![entry.clone()]));
        settle(&mut log, Instant::from_millis(1)).unwrap();
    }
    let name = names(&disk, |name| name.ends_with(".seg")).remove(0);
    let at = disk.files()[&name].windows(4).position(|bytes| bytes == b"lost").unwrap();
    disk.flip_bit(&name, at as u64, 0);

    let rival = command(2, 3, "of another leader");
    let peer = peer_with(vec![entries(1, vec![rival.clone()])]);
    assert_eq!(combine(&disk.fork(), &peer)[1..], [rival]);
    let replace =
        Persist { truncate_from: Some(LogIndex(2)), ..entries(2, vec![written[0].clone()]) };
    let peer = peer_with(vec![entries(1, vec![command(2, 1, "replaced")]), replace]);
    assert_eq!(combine(&disk, &peer)[1..], written);
}
