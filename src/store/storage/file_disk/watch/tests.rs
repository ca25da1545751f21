//! Accidents with the files of a running log on a real disk.

use std::sync::mpsc::channel;
use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::rewrite::{Base, keep_entries_after, rewrite};
use crate::tests::{Hard, IDENTITY, command, durable, entries, members};
use crate::{Disk, LogEvent, LogOptions, Operation, SegmentLog};
use kvraft_consensus::{Persist, SnapshotMetadata, ToBytes};
use kvraft_types::{Instant, LogIndex, Term, WriteId};

struct RunningLog {
    root: tempfile::TempDir,
    log: SegmentLog<FileDisk>,
    wakes: Receiver<()>,
}

fn options() -> LogOptions {
    LogOptions { segment_bytes: 32 << 10, zero_ahead_bytes: 4 << 10, ..LogOptions::default() }
}

impl RunningLog {
    /// Returns a log of several segments, with an older copy of its directory in `old`.
    fn new(durability: Durability) -> RunningLog {
        let root = tempfile::tempdir().unwrap();
        let (sender, wakes) = channel();
        let waker = Box::new(move || _ = sender.send(()));
        let mut disk = FileDisk::open(&root.path().join("log"), durability, waker).unwrap();
        SegmentLog::create(&mut disk, IDENTITY, &members(3)).unwrap();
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
        start_check(self.log.disk_mut(), &directory).recv().unwrap()
    }

    fn accidents(&mut self) -> Vec<Accident> {
        let mut accidents: Vec<_> = self.check().iter().map(|it| it.accident).collect();
        accidents.dedup();
        accidents
    }

    /// Does what a node does after a finding, and checks that a start finds everything.
    fn assert_saved(mut self, script: &str) {
        for disturbance in self.check() {
            let aside = set_aside(&disturbance.path).unwrap();
            assert_eq!(aside.is_none(), disturbance.accident == Accident::Removed, "{script}");
        }
        let last = self.log.status().last_index;
        let directory = self.directory();
        let mut target = open_for_rewrite(&directory).unwrap();
        let mark =
            SnapshotMetadata { index: LogIndex(5), term: Term(1), configuration: members(3) };
        let parts = &mut [Bytes::from("state")].into_iter();
        let base = Base { mark: mark.clone(), parts };
        assert_eq!(rewrite(&mut self.log, Some(base), &mut target), Ok(0), "{script}");
        drop(self.log);
        let (mut log, found) = SegmentLog::open(target, IDENTITY, options()).expect(script);
        assert_eq!(log.load_snapshot(mark.index, &mut |_| Ok(())), Ok(mark), "{script}");
        assert_eq!(found.last_index, last, "{script}");
        assert_eq!(Hard::from_bytes(&found.hard_state), Some(Hard(last.0)), "{script}");
        assert_eq!(start_check(log.disk_mut(), &directory).recv(), Ok(Vec::new()), "{script}");
    }
}

#[test]
fn every_accident_is_noticed_and_loses_nothing() {
    use Accident::{Added, Changed, Removed, Replaced};
    for (script, accident) in [
        ("rm log/$LAST", Removed),
        ("rm log/$FIRST", Removed),
        ("rm log/*", Removed),
        ("rm -r log", Removed),
        ("mv log/$LAST away", Removed),
        ("mv log away", Removed),
        ("mv old/$LAST log", Replaced),
        ("mv old/$FIRST log", Replaced),
        ("rm -r log; mv old log", Replaced),
        ("rm -r log; ln -s nowhere log", Replaced),
        ("rm -r log; echo > log", Replaced),
        ("cp old/$LAST log", Changed),
        ("cp -p old/$LAST log", Changed),
        ("dd if=old/$LAST of=log/$LAST conv=notrunc status=none", Changed),
        (": > log/$LAST", Changed),
        (": > log/$FIRST", Changed),
        ("truncate -s -8 log/$LAST", Changed),
        ("cp old/$LAST log/copy.seg", Added),
        ("echo > log/00000000000000000099-00000000000000000001.snap", Added),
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
            let index = running.log.status().last_index;
            let mark = SnapshotMetadata { index, term: Term(1), configuration: members(3) };
            running.log.snapshot_begin(mark.clone());
            running.log.snapshot_write(&Bytes::from("state"));
            assert_eq!(running.check(), []);
            running.log.snapshot_finish();
            running.wait_for(|events| events.contains(&LogEvent::SnapshotSaved { index }));
            running.log.append(&Persist { snapshot: Some(mark), ..entries(index.0, Vec::new()) });
            running.append(1, 10);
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
    let mut disk = open_for_rewrite(root.path()).unwrap();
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
