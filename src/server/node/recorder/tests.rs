//! Tests of the recorder: its ring of files, its end, and a failing disk.

use std::fs;
use std::path::Path;
use std::time::Instant as Clock;

use bytes::Bytes;

use super::*;
use kvraft_consensus::raft::Raft;
use kvraft_core_api::{Config, Configuration, PersistedState, Proposal, SnapshotMetadata};
use kvraft_host::node_files::ring;
use kvraft_replica::Recorder as _;
use kvraft_replica::record::{Ending, Reader, Replayed, replay};
use kvraft_types::RequestId;

/// Only member of a group, and its recorder.
struct SingleNode {
    core: Raft,
    now: Instant,
    recorder: Option<Recorder>,
}

impl SingleNode {
    fn recorded_in(directory: &Path) -> SingleNode {
        let configuration =
            Configuration { voters: [NodeId(1)].into(), ..Configuration::default() };
        let saved = PersistedState {
            hard_state: Default::default(),
            snapshot: SnapshotMetadata { configuration, ..Default::default() },
            log_start: Default::default(),
            configurations: Vec::new(),
            term_runs: Vec::new(),
            last_index: Default::default(),
        };
        let now = Instant::from_millis(1_000);
        let mut config = Config::new(NodeId(1), 7);
        config.cache_bytes = 1 << 10;
        let core = Raft::recover(now, config, saved);
        let options = Options {
            file_bytes: 4 << 10,
            ring_bytes: 32 << 10,
            retry: Duration::from_millis(1),
            ..Options::new(directory.to_owned(), ClusterId(9), NodeId(1))
        };
        let recorder = Recorder::start(&options).unwrap();
        let mut node = SingleNode { core, now, recorder: Some(recorder) };
        node.now = node.core.next_deadline().unwrap();
        node.step(Input::Elapsed);
        node
    }

    fn step(&mut self, input: Input<Raft>) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            self.now = self.now + Duration::from_millis(1);
            let recorder = self.recorder.as_mut().unwrap();
            recorder.before(&self.core, self.now, &input);
            let effects = self.core.step(self.now, input);
            recorder.after(&effects);
            for effect in effects {
                match effect {
                    Effect::Persist(persist) => inputs.push(Input::Persisted { seq: persist.seq }),
                    Effect::Apply { entries, .. } => {
                        let index = entries.last().unwrap().index;
                        inputs.push(Input::Applied { index });
                    }
                    _ => {}
                }
            }
        }
    }

    fn put(&mut self) {
        let command = Bytes::from(vec![b'x'; 100]);
        self.step(Input::Propose(vec![Proposal { ticket: RequestId(1), command }]));
    }

    fn end(mut self) {
        let mut recorder = self.recorder.take().unwrap();
        recorder.end(&self.core, self.now);
    }
}

fn replayed(directory: &Path) -> Vec<(Header, Replayed)> {
    let replay = |(_, path): (u64, PathBuf)| {
        let file = fs::read(path).unwrap();
        let (header, reader) = Reader::<Raft>::open(&file).unwrap();
        (header, replay(reader, &mut |_| {}))
    };
    ring::files(directory).unwrap().into_iter().map(replay).collect()
}

#[test]
fn the_oldest_files_are_deleted_and_the_rest_can_be_replayed() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path().join("record");
    let mut node = SingleNode::recorded_in(&directory);
    for _ in 0..1_000 {
        node.put();
    }
    let steps = node.recorder.as_ref().unwrap().steps;
    node.end();
    let files = ring::files(&directory).unwrap();
    assert!(files.len() > 3 && files[0].0 > 1, "{files:?}");
    let bytes: u64 = files.iter().map(|(_, path)| path.metadata().unwrap().len()).sum();
    assert!(bytes < 40 << 10, "{bytes}");
    let replayed = replayed(&directory);
    assert!(replayed.iter().all(|(_, it)| it.ending == Ending::Whole), "{replayed:?}");
    for pair in replayed.windows(2) {
        let [(before, left), (next, _)] = pair else { unreachable!() };
        assert_eq!(next.first_step, before.first_step + left.steps);
        assert_eq!(next.life, before.life);
    }
    let (last, left) = replayed.last().unwrap();
    assert_eq!(last.first_step + left.steps, steps);
}

/// Copies the files as they are at one moment, which is what a SIGKILL would leave.
fn copy(from: &Path, to: &Path) {
    let lengths = || -> std::io::Result<Vec<(PathBuf, u64)>> {
        let files = ring::files(from)?.into_iter();
        files.map(|(_, path)| Ok((path.clone(), path.metadata()?.len()))).collect()
    };
    let attempt = || -> std::io::Result<bool> {
        fs::create_dir_all(to)?;
        let before = lengths()?;
        let files = before.iter().map(|(path, _)| path.clone()).chain([from.join(SPOOL)]);
        for file in files {
            fs::copy(&file, to.join(file.file_name().unwrap()))?;
        }
        Ok(lengths()? == before)
    };
    // The recorder's thread may write during the copy.
    while !attempt().is_ok_and(|is_one_moment| is_one_moment) {
        fs::remove_dir_all(to).unwrap();
    }
}

#[test]
fn a_killed_process_is_recorded_up_to_its_last_step() {
    let temporary = tempfile::tempdir().unwrap();
    let mut node = SingleNode::recorded_in(&temporary.path().join("record"));
    for round in 0..50 {
        node.put();
        let steps = node.recorder.as_ref().unwrap().steps;
        let killed = temporary.path().join(format!("killed-{round}"));
        copy(&temporary.path().join("record"), &killed);
        SingleNode::recorded_in(&killed).end();
        let replayed = replayed(&killed);
        let incarnation = replayed[0].0.life;
        let (last, left) = replayed.iter().rfind(|(header, _)| header.life == incarnation).unwrap();
        assert_eq!(last.first_step + left.steps, steps, "round {round}: {left:?}");
        assert_ne!(
            replayed.last().unwrap().0.life,
            incarnation,
            "the next incarnation is recorded"
        );
        assert!(!killed.join(SPOOL).exists() && !killed.join(KILLED_SPOOL).exists());
    }
    node.end();
}

#[test]
fn a_panicking_core_is_recorded_up_to_the_failing_step() {
    let temporary = tempfile::tempdir().unwrap();
    let mut node = SingleNode::recorded_in(temporary.path());
    node.put();
    let impossible = Input::Persisted { seq: kvraft_types::WriteId(999) };
    let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(move || {
        node.step(impossible);
    }));
    assert!(ended.is_err());
    let [(_, replayed)] = &replayed(temporary.path())[..] else { panic!() };
    assert!(matches!(&replayed.ending, Ending::Died { .. }), "{replayed:?}");
}

/// Steps that cannot be written are lost. The steps after them are recorded, and the recording
/// shows how many are missing.
#[test]
fn a_disk_that_fails_leaves_a_gap_of_known_length() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path().join("record");
    // A directory cannot be created where a file exists.
    fs::write(&directory, "").unwrap();
    let mut node = SingleNode::recorded_in(&directory);
    let deadline = Clock::now() + Duration::from_secs(30);
    let mut steps_before = 0;
    while Clock::now() < deadline && !directory.is_dir() {
        node.put();
        if node.recorder.as_ref().is_some_and(|it| it.file.is_none()) && steps_before == 0 {
            fs::remove_file(&directory).unwrap();
            steps_before = node.recorder.as_ref().unwrap().steps;
        }
        std::thread::yield_now();
    }
    node.put();
    let steps = node.recorder.as_ref().unwrap().steps;
    node.end();
    let replayed = replayed(&directory);
    let (first, _) = &replayed[0];
    assert!(first.first_step >= steps_before && steps_before > 0, "{first:?} {steps_before}");
    let (last, left) = replayed.last().unwrap();
    assert_eq!(left.ending, Ending::Whole);
    assert_eq!(last.first_step + left.steps, steps);
}
