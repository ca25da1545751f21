//! Model of the log for crash tests.
//!
//! The model is the list of states after each write. After any crash, the log must recover the
//! state after *some* write. It must not be older than the last write reported durable
//! (durability), nor lie between two writes (atomicity). The snapshot named by its mark must exist
//! and be complete. Entries covered by the snapshot may be missing, but there must never be a gap.

use std::collections::{BTreeMap, BTreeSet};

use super::snapshots::parts;
use super::*;
use crate::snapshot_format::SnapshotEncoder;
use kvraft_core_api::{SnapshotChunk, SnapshotMetadata};

/// One write, and the events until the next one.
#[derive(Clone, Debug, Default)]
pub(super) struct Action {
    pub truncate_back: Option<u64>,
    pub entries: usize,
    pub payload: usize,
    pub configuration: Option<u64>,
    pub hard_state: Option<u64>,
    pub snapshot: Option<Snapshot>,
    /// Number of operations that the disk performs before the next action.
    pub steps: usize,
    /// True if the log goes idle.
    pub wait: bool,
}

/// Snapshot that is taken or received after a write.
#[derive(Clone, Copy, Debug)]
pub(super) enum Snapshot {
    /// Takes a snapshot that ends `back` entries before the last durable one.
    Take { back: u64 },
    /// Receives a snapshot that ends `back` entries before the last durable one. The log has its
    /// last entry.
    ReceiveOld { back: u64 },
    /// Receives a snapshot that ends `ahead` entries after the last one. The log is discarded.
    ReceiveNew { ahead: u64 },
}

/// Content of the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    hard_state: Vec<u8>,
    snapshot: SnapshotMetadata,
    /// All entries since the log was last discarded, compacted or not.
    pub entries: BTreeMap<u64, Entry>,
}

impl State {
    pub fn first() -> State {
        let payload = Payload::Configuration(members(3));
        let entry = Entry { term: Term(1), index: LogIndex(1), payload };
        State { entries: BTreeMap::from([(1, entry)]), ..State::default() }
    }

    fn last(&self) -> u64 {
        self.entries.keys().next_back().map_or(self.snapshot.index.0, |index| *index)
    }

    fn apply(&mut self, persist: &Persist<Hard>) {
        if let Some(mark) = &persist.snapshot {
            self.snapshot = mark.clone();
            if persist.discard_log {
                self.entries.clear();
            }
        }
        if let Some(from) = persist.truncate_from {
            self.entries.split_off(&from.0);
        }
        self.entries.extend(persist.entries.iter().map(|entry| (entry.index.0, entry.clone())));
        if let Some(hard_state) = persist.hard_state {
            self.hard_state = hard_state.to_bytes();
        }
    }

    /// Returns the write that `action` describes in this state. It must keep the entries up to
    /// `floor`.
    fn persist(&self, action: &Action, seq: u64, term: u64, floor: u64) -> Persist<Hard> {
        let last = self.last();
        let truncate_from = action
            .truncate_back
            .map(|back| LogIndex((last + 1).saturating_sub(back).max(floor + 1)));
        let first = truncate_from.map_or(last + 1, |from| from.0);
        let entry = |i: usize| {
            let index = LogIndex(first + i as u64);
            let payload = match (action.configuration, i) {
                (Some(count), 0) => Payload::Configuration(members(count)),
                _ if action.payload < 10 => Payload::Noop,
                _ => Payload::Command(vec![seq as u8 ^ i as u8; action.payload].into()),
            };
            Entry { term: Term(term), index, payload }
        };
        Persist {
            hard_state: action.hard_state.map(Hard),
            truncate_from,
            ..entries(seq, (0..action.entries).map(entry).collect())
        }
    }

    /// Returns the mark of a snapshot of `index` in this state.
    fn mark_at(&self, index: u64) -> Option<SnapshotMetadata> {
        let term = self.entries.get(&index).filter(|_| index > self.snapshot.index.0)?.term;
        let mut configuration = self.snapshot.configuration.clone();
        for (_, entry) in self.entries.range(self.snapshot.index.0 + 1..=index) {
            if let Payload::Configuration(newer) = &entry.payload {
                configuration = newer.clone();
            }
        }
        Some(SnapshotMetadata { index: LogIndex(index), term, configuration })
    }

    fn matches(&self, recovered: &Recovered, first: u64) -> bool {
        let covered = self.snapshot.index.0;
        let mut term_runs: Vec<(LogIndex, Term)> = Vec::new();
        let log_start = match self.entries.get(&first) {
            Some(entry) if first <= covered && first > 1 => (entry.index, entry.term),
            _ if first == 1 => (LogIndex(0), Term(0)),
            _ => (self.snapshot.index, self.snapshot.term),
        };
        for (_, entry) in self.entries.range(log_start.0.0 + 1..) {
            if term_runs.last().is_none_or(|run| run.1 != entry.term) {
                term_runs.push((entry.index, entry.term));
            }
        }
        let configurations =
            self.entries.range(covered + 1..).filter_map(|(_, entry)| match &entry.payload {
                Payload::Configuration(configuration) => Some((entry.index, configuration.clone())),
                _ => None,
            });
        recovered.hard_state == self.hard_state
            && recovered.snapshot == self.snapshot
            && recovered.last_index == LogIndex(self.last())
            && recovered.log_start == log_start
            && recovered.term_runs == term_runs
            && recovered.configurations == configurations.collect::<Vec<_>>()
    }
}

/// Run of a log until a crash: the requested writes and the reported events.
pub(super) struct ModelRun {
    /// State after each write. The first one is the initial state.
    pub states: Vec<State>,
    pub durable: u64,
    pub now: Instant,
    term: u64,
    /// Last entry that must not be truncated, because a snapshot covers it.
    floor: u64,
    /// Marks of the snapshots in progress.
    in_progress: BTreeMap<LogIndex, SnapshotMetadata>,
    /// Sequence numbers and indexes of marks that are not durable yet. The log is compacted once
    /// they are.
    marks: Vec<(u64, LogIndex)>,
    /// Events that have occurred, so that tests can check their coverage.
    pub seen: BTreeSet<&'static str>,
}

impl ModelRun {
    pub fn new(start: State) -> ModelRun {
        ModelRun {
            term: start.entries.values().next_back().map_or(start.snapshot.term, |e| e.term).0,
            floor: start.snapshot.index.0,
            states: vec![start],
            durable: 0,
            now: Instant::default(),
            in_progress: BTreeMap::new(),
            marks: Vec::new(),
            seen: BTreeSet::new(),
        }
    }

    fn state(&self) -> &State {
        &self.states[self.states.len() - 1]
    }

    fn append(&mut self, log: &mut SegmentLog<MemoryDisk>, persist: &Persist<Hard>) {
        let mut state = self.state().clone();
        state.apply(persist);
        self.states.push(state);
        log.append(persist);
        log.flush();
    }

    /// Reacts to the events of the log as a replica does.
    fn handle_events(&mut self, log: &mut SegmentLog<MemoryDisk>, events: &[LogEvent]) {
        self.durable = self.durable.max(durable(events).map_or(0, |seq| seq.0));
        for event in events {
            match event {
                LogEvent::SnapshotSaved { index } => self.mark(log, *index, "saved"),
                LogEvent::SnapshotReceived { snapshot } => {
                    self.mark(log, snapshot.index, "received");
                }
                LogEvent::SnapshotFailed { .. } => drop(self.seen.insert("failed")),
                LogEvent::SnapshotRejected { .. } => drop(self.seen.insert("rejected")),
                _ => {}
            }
        }
        while self.marks.first().is_some_and(|(seq, _)| *seq <= self.durable) {
            let (_, index) = self.marks.remove(0);
            let before = log.status().segments;
            // Keep two entries for slow followers.
            log.compact(LogIndex(index.0.saturating_sub(2)));
            if log.status().segments < before {
                self.seen.insert("compacted");
            }
            log.retain_snapshots(&BTreeSet::new());
        }
    }

    fn mark(&mut self, log: &mut SegmentLog<MemoryDisk>, index: LogIndex, how: &'static str) {
        let Some(mark) = self.in_progress.remove(&index) else { return };
        if index < self.state().snapshot.index {
            return;
        }
        let here = self.state().entries.get(&index.0).is_some_and(|here| here.term == mark.term);
        self.seen.insert(how);
        self.seen.insert(if here { "kept" } else { "discarded" });
        let seq = self.states.len() as u64;
        let persist =
            Persist { snapshot: Some(mark), discard_log: !here, ..entries(seq, Vec::new()) };
        self.marks.push((seq, index));
        self.append(log, &persist);
    }

    fn snapshot(&mut self, log: &mut SegmentLog<MemoryDisk>, what: Snapshot) {
        let durable = &self.states[self.durable as usize];
        let old = |back: u64| {
            let index = durable.last().min(self.state().last()).checked_sub(back)?;
            // A committed entry is the same in all later states.
            (self.state().entries.get(&index)? == durable.entries.get(&index)?)
                .then(|| self.state().mark_at(index))
                .flatten()
        };
        let mark = match what {
            Snapshot::Take { back } | Snapshot::ReceiveOld { back } => old(back),
            Snapshot::ReceiveNew { ahead } => {
                self.term += 1;
                let newest = self.in_progress.keys().next_back().map_or(0, |index| index.0);
                let index = LogIndex(self.state().last().max(newest) + ahead);
                Some(SnapshotMetadata { index, term: Term(self.term), configuration: members(5) })
            }
        };
        // A snapshot received ahead of the log determines the entries to come. So there must not be
        // two different ones of the same index.
        let is_one = |it: &SnapshotMetadata| !self.in_progress.contains_key(&it.index);
        let mark = mark.filter(|mark| mark.index.0 > self.floor && is_one(mark));
        let Some(mark) = mark else { return };
        if !matches!(what, Snapshot::ReceiveNew { .. }) {
            self.floor = mark.index.0;
        }
        self.in_progress.insert(mark.index, mark.clone());
        match what {
            Snapshot::Take { .. } => {
                log.snapshot_begin(mark.clone());
                for part in parts(mark.index.0) {
                    log.snapshot_write(&part.into());
                }
                log.snapshot_finish();
            }
            _ => receive(log, &mark),
        }
    }

    pub fn run(
        &mut self,
        log: &mut SegmentLog<MemoryDisk>,
        actions: &[Action],
    ) -> Result<(), LogError> {
        for action in actions {
            self.term += u64::from(action.truncate_back.is_some());
            // A snapshot that discarded the log has raised both.
            self.term = self.term.max(self.state().snapshot.term.0);
            self.floor = self.floor.max(self.state().snapshot.index.0);
            let seq = self.states.len() as u64;
            let persist = self.state().persist(action, seq, self.term, self.floor);
            self.append(log, &persist);
            if let Some(what) = action.snapshot {
                self.snapshot(log, what);
            }
            for _ in 0..action.steps {
                log.disk_mut().step();
                let events = log.poll(self.now)?;
                self.handle_events(log, &events);
            }
            if action.wait {
                self.settle(log)?;
            }
        }
        self.settle(log)
    }

    /// Advances the time until nothing is left to do.
    fn settle(&mut self, log: &mut SegmentLog<MemoryDisk>) -> Result<(), LogError> {
        loop {
            let events = settle(log, self.now)?;
            self.handle_events(log, &events);
            match log.next_deadline() {
                _ if !events.is_empty() => {}
                Some(at) if at > self.now => self.now = at,
                Some(_) => {}
                None => return Ok(()),
            }
        }
    }

    /// Returns the recovered state. It must be a state of this run, and not older than the last
    /// durable write. Reads all entries and the snapshot.
    pub fn check(
        &self,
        log: &mut SegmentLog<MemoryDisk>,
        recovered: &Recovered,
    ) -> Result<State, String> {
        let first = log.status().first_index.0;
        let possible = &self.states[self.durable as usize..];
        let found = possible.iter().find(|state| state.matches(recovered, first)).cloned();
        let state = found.ok_or_else(|| {
            format!(
                "write {} of {} was durable, but recovery returned this from entry {first}: \
                 {recovered:?}",
                self.durable,
                self.states.len() - 1,
            )
        })?;
        if first > state.snapshot.index.0 + 1 {
            return Err(format!("a hole before entry {first}"));
        }
        let mark = &state.snapshot;
        if mark.index.0 > 0 {
            let mut bytes = Vec::new();
            let mut sink = |part: &[u8]| {
                bytes.extend_from_slice(part);
                Ok(())
            };
            let loaded = log.load_snapshot(mark.index, &mut sink).map_err(|e| e.to_string())?;
            if loaded != *mark || bytes != parts(mark.index.0).concat() {
                return Err(format!("the snapshot at index {} differs", mark.index));
            }
        }
        let read = snapshots::read_rest(log);
        let expected = state.entries.range(first..).map(|(_, entry)| entry);
        match expected.eq(&read) {
            true => Ok(state),
            false => Err("the entries read differ from those written".to_owned()),
        }
    }
}

/// Sends a snapshot to the log in chunks.
fn receive(log: &mut SegmentLog<MemoryDisk>, mark: &SnapshotMetadata) {
    let (mut encoder, header) = SnapshotEncoder::begin(IDENTITY.cluster, mark);
    let mut file = header.to_vec();
    for part in parts(mark.index.0) {
        file.extend_from_slice(&encoder.part(&part));
    }
    file.extend_from_slice(&encoder.end());
    let mut offset = 0;
    for data in file.chunks(700) {
        let done = offset + data.len() == file.len();
        let chunk = SnapshotChunk { data: Bytes::copy_from_slice(data), done };
        log.receive_snapshot(mark.index, mark.term, offset as u64, chunk);
        offset += data.len();
    }
}

/// Faults of the disk and options of the log in a test.
#[derive(Clone, Debug)]
pub(super) struct CrashTest {
    pub crash: Crash,
    pub ignore_syncs: bool,
    pub options: LogOptions,
}

impl CrashTest {
    pub fn new(crash: Crash) -> CrashTest {
        CrashTest { crash, ignore_syncs: false, options: tiny() }
    }

    pub fn open(&self, disk: &MemoryDisk) -> Result<(SegmentLog<MemoryDisk>, Recovered), String> {
        let opened = SegmentLog::open(disk.handle(), IDENTITY, self.options.clone());
        opened.map_err(|error| error.to_string())
    }

    /// Runs `actions`, cuts the power after `steps` steps, recovers the log and checks it. Then
    /// continues to write, and checks it again. Returns the number of steps before the power
    /// failure, and the events that occurred.
    pub fn crash_at(
        &self,
        actions: &[Action],
        steps: u64,
    ) -> Result<(u64, BTreeSet<&'static str>), String> {
        let disk = new_disk();
        disk.set_ignore_syncs(self.ignore_syncs);
        disk.power_off_after(steps);
        let before = disk.steps();
        let mut run = ModelRun::new(State::first());
        if let Ok((mut log, _)) = self.open(&disk) {
            disk.set_stepped(true);
            run.run(&mut log, actions).map_err(|error| error.to_string())?;
        }
        let made = disk.steps() - before;
        disk.crash(self.crash);
        disk.set_stepped(false);

        // The power fails again during recovery.
        disk.power_off_after(steps % 7);
        let _ = self.open(&disk);
        disk.crash(self.crash);
        self.recover_and_continue(&disk, &run, actions, steps)?;
        Ok((made, run.seen))
    }

    /// Recovers the log that `run` has left, checks it, and continues to write.
    pub fn recover_and_continue(
        &self,
        disk: &MemoryDisk,
        run: &ModelRun,
        actions: &[Action],
        steps: u64,
    ) -> Result<(), String> {
        let (mut log, recovered) = self.open(disk)?;
        let state = run.check(&mut log, &recovered)?;
        // Everything that recovery has reported is durable, and everything that it has cut is gone.
        // In half of the cases, the node continues at once instead of crashing again. Its writes
        // must then be just as durable.
        drop(log);
        if steps.is_multiple_of(2) {
            disk.crash(Crash::LoseUnsynced);
        }
        let (mut log, again) = self.open(disk)?;
        if again != (Recovered { tear: None, ..recovered }) {
            return Err(format!("the second recovery differs: {again:?}"));
        }
        let mut run = ModelRun::new(state);
        disk.set_stepped(true);
        // Only a few, because writing everything again would hide what the first run has left
        // behind.
        let mut few = actions[..actions.len().min(2)].to_vec();
        if let Some(action) = few.last_mut() {
            action.snapshot = Some(Snapshot::Take { back: 0 });
        }
        run.run(&mut log, &few).map_err(|error| error.to_string())?;
        if run.durable as usize != run.states.len() - 1 {
            return Err(format!("only writes up to {} are durable", run.durable));
        }
        drop(log);
        disk.crash(Crash::LoseUnsynced);
        disk.set_stepped(false);
        let (mut log, recovered) = self.open(disk)?;
        if recovered.tear.is_some() {
            return Err(format!("torn tail without a write in flight: {:?}", recovered.tear));
        }
        run.check(&mut log, &recovered)?;
        Ok(())
    }
}

/// Cuts the power after every step, with every kind of loss. Returns the events that occurred.
pub(super) fn crash_everywhere(
    actions: &[Action],
    seeds: &[u64],
    change: impl Fn(&mut CrashTest),
) -> Result<BTreeSet<&'static str>, String> {
    let trial = |crash| {
        let mut trial = CrashTest::new(crash);
        change(&mut trial);
        trial
    };
    let (total, seen) = trial(Crash::LoseUnsynced).crash_at(actions, u64::MAX / 2)?;
    for steps in 0..=total {
        let kept = seeds.iter().map(|seed| Crash::KeepSome(seed ^ steps << 32));
        for crash in [Crash::LoseUnsynced, Crash::LoseNothing].into_iter().chain(kept) {
            trial(crash)
                .crash_at(actions, steps)
                .map_err(|error| format!("crash {crash:?} after {steps} steps: {error}"))?;
        }
    }
    Ok(seen)
}
