//! Segments and markers that are shortened, zeroed, deleted or replaced by an older copy.

use super::*;
use crate::lost_end::{self, OpenedLog, give_up};
use crate::memory_disk::replace_file;
use crate::required_end::END_FILE;

const COMMANDS: u64 = 30;

fn segments(disk: &MemoryDisk) -> Vec<(String, Vec<u8>)> {
    disk.files().into_iter().filter(|(name, _)| name.ends_with(".seg")).collect()
}

fn entries_of(disk: &MemoryDisk) -> Vec<Entry> {
    read_all(&mut opened(&disk.fork()).0, Instant::default(), 1 << 20).unwrap()
}

/// Checks that a start either has all of `written`, or reports damage without changing a file.
/// Returns true if the log has lost its end. Its beginning must then heal.
#[track_caller]
fn loses_end(disk: &MemoryDisk, written: &[Entry]) -> bool {
    let before = disk.files();
    let OpenedLog { mut log, recovered, is_damaged, lost_end } =
        lost_end::open(disk.handle(), IDENTITY, tiny()).unwrap();
    if lost_end.is_none() {
        assert_eq!(recovered.last_index, written.last().unwrap().index);
        return false;
    }
    assert!(is_damaged && disk.files() == before);
    assert!(SegmentLog::open_damaged(disk.fork(), IDENTITY, tiny()).is_err());
    give_up(&mut log, recovered.last_index.next(), "unknown vote".into());
    log.heal().unwrap();
    assert_eq!(opened(disk).1.hard_state, "unknown vote");
    assert!(written.starts_with(&entries_of(disk)));
    true
}

/// Applies `damage` at many offsets after the first records of each segment. Returns the number of
/// lost ends.
fn sweep(damage: impl Fn(&MemoryDisk, &str, &[u8], usize)) -> usize {
    let original = filled(COMMANDS);
    let written = entries_of(&original);
    let mut lost = 0;
    for (name, bytes) in segments(&original) {
        for offset in (400..bytes.len()).step_by(kvraft_sweep::size(11, 1) as usize) {
            let disk = original.fork();
            damage(&disk, &name, &bytes, offset);
            lost += usize::from(loses_end(&disk, &written));
        }
    }
    lost
}

#[test]
fn a_shortened_segment_is_noticed_even_without_the_marker() {
    let lost = sweep(|disk, name, bytes, offset| {
        replace_file(disk, name, &bytes[..offset]);
        disk.remove(END_FILE);
    });
    assert!(lost > 100, "{lost}");
}

#[test]
fn a_zeroed_end_is_noticed() {
    let lost = sweep(|disk, name, bytes, offset| {
        disk.overwrite(name, offset as u64, &vec![0; bytes.len() - offset]);
    });
    assert!(lost > 10, "{lost}");
}

#[test]
fn a_segment_that_is_missing_or_empty_is_noticed() {
    let original = filled(COMMANDS);
    let written = entries_of(&original);
    assert!(segments(&original).len() > 2);
    for (name, bytes) in segments(&original) {
        let damages: [&dyn Fn(&MemoryDisk); 3] =
            [&|disk| disk.remove(&name), &|disk| replace_file(disk, &name, &[]), &|disk| {
                replace_file(disk, &name, &vec![0; bytes.len()])
            }];
        for damage in damages {
            let disk = original.fork();
            damage(&disk);
            assert!(loses_end(&disk, &written), "{name}");
        }
    }
}

#[test]
fn older_copies_of_all_segments_are_noticed() {
    let disk = filled(COMMANDS);
    let written = entries_of(&disk);
    for commands in 0..COMMANDS {
        let disk = disk.fork();
        segments(&disk).iter().for_each(|(name, _)| disk.remove(name));
        for (name, bytes) in segments(&filled(commands)) {
            replace_file(&disk, &name, &bytes);
        }
        assert!(loses_end(&disk, &written), "{commands}");
    }
}

#[test]
fn a_busy_log_records_its_end_ten_times_a_second() {
    let disk = new_disk();
    let (mut log, _) = opened(&disk);
    let mut copies = Vec::new();
    for number in 0..6 {
        copies.push(segments(&disk).remove(0));
        log.append(&entries(number + 1, vec![command(number + 2, 1, "x")]));
        settle(&mut log, Instant::from_millis(30 * number)).unwrap();
    }
    // The write at 120 ms is recorded, and the one at 150 ms is not yet.
    for (copy, is_noticed) in [(4, true), (5, false)] {
        let (disk, (name, bytes)) = (disk.fork(), &copies[copy]);
        replace_file(&disk, name, bytes);
        assert_eq!(open(&disk).is_err(), is_noticed, "{copy}");
    }
}

#[test]
fn damage_to_the_marker_alone_is_harmless() {
    let original = filled(COMMANDS);
    let marker = original.files().remove(END_FILE).unwrap();
    let older = filled(3).files().remove(END_FILE).unwrap();
    let mut contents = vec![older, Vec::new(), vec![0; marker.len()], marker[..9].to_vec()];
    for byte in 0..marker.len() {
        contents.push(marker.clone());
        contents.last_mut().unwrap()[byte] ^= 0x10;
    }
    for bytes in contents {
        let disk = original.fork();
        replace_file(&disk, END_FILE, &bytes);
        assert_eq!(opened(&disk).1.last_index, LogIndex(COMMANDS + 1));
    }
}

#[test]
fn a_file_that_has_lost_only_unused_space_heals_without_peers() {
    let disk = filled(2);
    let written = entries_of(&disk);
    let (name, bytes) = segments(&disk).remove(0);
    replace_file(&disk, &name, &bytes[..bytes.len() - 1]);
    let (log, _, is_damaged) = SegmentLog::open_damaged(disk.handle(), IDENTITY, tiny()).unwrap();
    assert!(is_damaged);
    log.heal().unwrap();
    assert_eq!(entries_of(&disk), written);
}

#[test]
fn a_new_log_ignores_the_marker_of_a_deleted_one() {
    let mut disk = filled(COMMANDS);
    segments(&disk).iter().for_each(|(name, _)| disk.remove(name));
    SegmentLog::create(&mut disk, IDENTITY, &members(3), &[]).unwrap();
    assert_eq!(opened(&disk).1.last_index, LogIndex(1));
}

#[test]
fn a_healed_log_that_is_shortened_again_still_names_its_members() {
    let disk = filled(8);
    let written = entries_of(&disk);
    for _ in 0..2 {
        let (name, bytes) = segments(&disk).remove(0);
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        replace_file(&disk, &name, &bytes[..used - 200]);
        let opened = lost_end::open(disk.fork(), IDENTITY, tiny()).unwrap();
        assert_eq!(opened.recovered.configurations, [(LogIndex(1), members(3))]);
        assert!(loses_end(&disk, &written));
    }
    assert_eq!(entries_of(&disk), [], "the healed entries were one group");
}
