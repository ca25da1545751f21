//! Accidents with the files of a running log on a real disk.

use std::sync::mpsc::channel;
use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::file_disk::rescue::{Replacement, resume};
use crate::rewrite::{Base, keep_entries_after, rewrite};
use crate::tests::{Hard, IDENTITY, command, durable, entries, members};
use crate::{Disk, LogError, LogEvent, LogOptions, Operation, SegmentLog};
use kvraft_config::Durability;
use kvraft_core_api::{Persist, SnapshotMetadata, ToBytes};
use kvraft_types::{Instant, LogIndex, Term, WriteId};

struct RunningLog {
    root: tempfile::TempDir,
    log: SegmentLog<FileDisk>,
    wakes: Receiver<()>,
}

fn options() -> LogOptions {
    LogOptions { segment_bytes: 32 << 10, zero_ahead_bytes: 4 << 10, ..LogOptions::default() }
}

fn open_disk(directory: &Path) -> FileDisk {
    FileDisk::open(directory, Durability::None, Box::new(|| {})).unwrap()
}

impl RunningLog {
    /// Returns a log of several segments, with an older copy of its directory in `old`.
    fn new(durability: Durability) -> RunningLog {
        let root = tempfile::tempdir().unwrap();
        let (sender, wakes) = channel();
        let waker = Box::new(move || _ = sender.send(()));
        let mut disk = FileDisk::open(&root.path().join("log"), durability, waker).unwrap();
        SegmentLog::create(&mut disk, IDENTITY, &members(3), &[]).unwrap();
        let (mut log, _) = SegmentLog::open(disk, IDENTITY, options()).unwrap();
        keep_entries_after(&mut log, LogIndex(1), usize::MAX);
        let mut running = RunningLog { root, log, wakes };
        running.append(20, 4000);
        running.shell("cp -a log old");
        running.append(1, 10);
        running
    }

    fn directory(&self) -> PathBuf {
        self.root.path().join("log")
    }

    /// Runs `script` with `$FIRST` and `$LAST` set to the names of two segments.
    fn shell(&self, script: &str) {
        let segments = &self.log.writer.contents.segments;
        let mut shell = std::process::Command::new("sh");
        shell.args(["-ec", script]).current_dir(self.root.path());
        shell.env("FIRST", &segments.first_key_value().unwrap().1.name);
        shell.env("LAST", &segments.last_key_value().unwrap().1.name);
        assert!(shell.status().unwrap().success(), "{script}");
    }

    fn wait_for(&mut self, is_done: impl Fn(&[LogEvent]) -> bool) {
        while !is_done(&self.log.poll(Instant::default()).unwrap()) {
            self.wakes.recv_timeout(Duration::from_secs(60)).unwrap();
        }
    }

    /// Writes `count` groups, each with one entry and a hard state.
    fn append(&mut self, count: usize, bytes: usize) {
        for _ in 0..count {
            let index = self.log.status().last_index.next().0;
            let write = entries(index, vec![command(index, 1, vec![index as u8; bytes])]);
            self.log.append(&Persist { hard_state: Some(Hard(index)), ..write });
            self.wait_for(|events| durable(events) == Some(WriteId(index)));
        }
    }

    fn check(&mut self) -> Vec<Disturbance> {
        let directory = self.directory();
        start_check(&self.log, &directory).recv().unwrap().disturbances
    }

    fn accidents(&mut self) -> Vec<Accident> {
        let mut accidents: Vec<_> = self.check().iter().map(|it| it.accident).collect();
        accidents.dedup();
        accidents
    }

    /// Does what a node does after a finding, and checks that a start finds everything.
    fn assert_saved(mut self, script: &str) {
        let found = self.check();
        let last = self.log.status().last_index;
        let directory = self.directory();
        let replacement = Replacement::begin(&self.log, &directory, &found);
        let mut target = replacement.open().unwrap();
        let mark =
            SnapshotMetadata { index: LogIndex(5), term: Term(1), configuration: members(3) };
        let parts = &mut [Bytes::from("state")].into_iter();
        let base = Base { mark: mark.clone(), parts };
        assert_eq!(rewrite(&mut self.log, Some(base), &mut target), Ok(0), "{script}");
        let foreign = found.iter().filter(|it| it.accident != Accident::Removed).count();
        assert_eq!(replacement.finish().unwrap().len(), foreign, "{script}");
        drop(self.log);
        resume(&directory).unwrap();
        let disk = open_disk(&directory);
        let (mut log, found) = SegmentLog::open(disk, IDENTITY, options()).expect(script);
        assert_eq!(log.load_snapshot(mark.index, &mut |_| Ok(())), Ok(mark), "{script}");
        assert_eq!(found.last_index, last, "{script}");
        assert_eq!(Hard::from_bytes(&found.hard_state), Some(Hard(last.0)), "{script}");
        assert_eq!(start_check(&log, &directory).recv(), Ok(Findings::default()), "{script}");
    }

    /// Takes a snapshot of everything, and marks it. Does not compact the log.
    fn take_snapshot(&mut self) -> LogIndex {
        let index = self.log.status().last_index;
        let mark = SnapshotMetadata { index, term: Term(1), configuration: members(3) };
        self.log.snapshot_begin(mark.clone());
        self.log.snapshot_write(&Bytes::from("state"));
        assert_eq!(self.check(), []);
        self.log.snapshot_finish();
        self.wait_for(|events| events.contains(&LogEvent::SnapshotSaved { index }));
        self.log.append(&Persist { snapshot: Some(mark), ..entries(index.0, Vec::new()) });
        self.append(1, 10);
        index
    }

    /// Returns true if a start finds every entry, and false if it accepts a shorter log.
    fn start_again(self) -> Result<bool, LogError> {
        let last = self.log.status().last_index;
        let directory = self.directory();
        drop(self.log);
        resume(&directory)?;
        Ok(SegmentLog::open(open_disk(&directory), IDENTITY, options())?.1.last_index == last)
    }
}

#[test]
fn every_accident_is_noticed_and_loses_nothing() {
    use Accident::{Changed, Removed, Replaced};
    for (script, accident) in [
        ("rm log/$LAST", Removed),
        ("rm log/$FIRST", Removed),
        ("rm log/*", Removed),
        ("rm -r log", Removed),
        ("mv log/$LAST away", Removed),
        ("mv log away", Removed),
        ("mv old/$LAST log", Replaced),
        ("cp old/$LAST new; mv new log/$FIRST", Replaced),
        ("rm -r log; mv old log", Replaced),
        ("rm -r log; ln -s nowhere log", Replaced),
        ("rm -r log; echo > log", Replaced),
        ("cp old/$LAST log", Changed),
        ("cp -p old/$LAST log", Changed),
        ("dd if=old/$LAST of=log/$LAST conv=notrunc status=none", Changed),
        (": > log/$LAST", Changed),
        (": > log/$FIRST", Changed),
        ("truncate -s -8 log/$LAST", Changed),
    ] {
        // A check before the accident, or a write after it, changes the evidence that is left.
        let orders = [(true, 1), (false, 0), (true, 0), (false, 1)];
        for (is_checked, writes) in orders.into_iter().take(kvraft_sweep::size(2, 4)) {
            let mut running = RunningLog::new(Durability::None);
            if is_checked {
                assert_eq!(running.check(), []);
            }
            running.shell(script);
            running.append(writes, 10);
            assert_eq!(running.accidents(), [accident], "{script}, {is_checked}, {writes}");
            if is_checked && writes > 0 {
                running.assert_saved(script);
            }
        }
    }
}

#[test]
fn new_times_exact_copies_and_added_files_are_no_damage() {
    for script in [
        "touch -d @1 log log/*",
        "cp -a log new; cp new/* log",
        "cp -a log new; mv new/*.seg new/*.snap log",
        "mkdir new; ln log/* new; rm -r log; mv new log",
        "cp old/$LAST 'log/conflicted copy.seg'",
        "echo > log/00000000000000000099-00000000000000000001.snap",
    ] {
        let mut running = RunningLog::new(Durability::None);
        running.take_snapshot();
        assert_eq!(running.check(), []);
        running.shell(script);
        assert_eq!(running.check(), [], "{script}");
        running.append(10, 4000);
        assert_eq!(running.check(), [], "{script}");
        assert_eq!(running.start_again(), Ok(true), "{script}");
    }
}

#[test]
fn one_changed_byte_is_damage() {
    for (file, offset) in [("$FIRST", 20), ("$FIRST", 9000), ("$LAST", 2000), ("*.snap", 40)] {
        let mut running = RunningLog::new(Durability::None);
        running.take_snapshot();
        assert_eq!(running.check(), []);
        let write = format!("dd of=$(echo log/{file}) bs=1 seek={offset} conv=notrunc status=none");
        running.shell(&format!("printf x | {write}; touch -d @1 log/*"));
        assert_eq!(running.accidents(), [Accident::Changed], "{file}, {offset}");
    }
}

#[test]
fn a_start_undoes_an_unfinished_rescue_of_version_0_1_2() {
    const ASIDE: &str = "aside() { touch $@; for file; do mv $file $file.set-aside-1; done; }";
    for (script, is_intact) in [
        ("aside log/*.seg; echo > log/snapshot.tmp", true),
        ("aside log/*.seg log/*.snap", true),
        ("aside log/*.snap", true),
        ("aside log/$FIRST", true),
        ("aside log/$LAST", true),
        ("aside log; mkdir log; echo > log/healed.tmp", true),
        // The snapshot proves that these are older copies.
        ("cp old/$LAST log; aside log/$LAST; mv log/*.snap log/snapshot.tmp", false),
        ("mv old log.set-aside-1; rm log/*.seg; mv log/*.snap log/snapshot.tmp", false),
        // A rescue had succeeded, and its log was deleted later.
        ("aside log/*.seg; touch -d tomorrow log/*.snap", false),
        ("aside log; mkdir log", false),
    ] {
        let mut running = RunningLog::new(Durability::None);
        running.take_snapshot();
        running.shell(&format!("{ASIDE}; {script}"));
        assert_eq!(running.start_again().ok(), is_intact.then_some(true), "{script}");
    }
}

#[test]
fn a_copy_that_is_taken_and_put_back_between_two_checks_is_noticed() {
    for (around, lost) in [(3, 1), (60, 4)] {
        let mut running = RunningLog::new(Durability::None);
        assert_eq!(running.check(), []);
        running.append(around, 1);
        running.shell("cp log/$LAST copy");
        running.append(lost, 1);
        running.shell("cp copy log/$LAST");
        running.append(around, 1);
        assert_eq!(running.accidents(), [Accident::Changed]);
    }
}

#[test]
fn the_work_of_the_log_and_of_a_backup_is_no_accident() {
    for durability in [Durability::None, Durability::FsyncDropUnsynced] {
        let mut running = RunningLog::new(durability);
        for _ in 0..3 {
            running.append(5, 3000);
            running.shell("ln -f log/$LAST link; chmod 640 log/$LAST; echo > log/notes.txt");
            let index = running.take_snapshot();
            running.log.compact(index);
            running.log.retain_snapshots(&Default::default());
            assert_eq!(running.check(), []);
        }
    }
}

#[test]
fn the_disk_neither_deletes_nor_overwrites_a_file_that_has_replaced_its_own() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name);
    let mut disk = open_disk(root.path());
    for name in ["a", "b", "c", "d"] {
        disk.execute(Operation::Create { file: name.to_owned(), size: 0 }).unwrap();
    }
    for name in ["a", "b", "c"] {
        fs::write(path("new"), name).unwrap();
        fs::rename(path("new"), path(name)).unwrap();
    }
    let rename = |from: &str, to: &str| Operation::Rename { from: from.into(), to: to.into() };
    disk.execute(Operation::Delete { file: "a".to_owned() }).unwrap_err();
    disk.execute(rename("d", "b")).unwrap();
    disk.execute(rename("c", "e")).unwrap_err();
    let kept = ["a.set-aside-1", "b.set-aside-1", "c"].map(|it| fs::read(path(it)).unwrap());
    assert_eq!(kept, [b"a", b"b", b"c"]);
}
