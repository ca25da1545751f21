//! In-memory disk for tests. It is deterministic, and as unreliable as a real disk.
//!
//! It keeps two versions of every file: the one that is *read*, and the one that would remain
//! *after a power failure*. A write changes the first. A sync of the file transfers the writes
//! since the last sync to the second. A sync of the directory does the same for names (created,
//! renamed, deleted). [`MemoryDisk::crash`] then loses the difference, completely
//! ([`Crash::LoseUnsynced`]) or in parts drawn from a seed ([`Crash::KeepSome`]). In the latter
//! case, any combination of sectors written since the last sync may have reached the disk, as with
//! a drive that has a cache. So may any changes to the directory, in order or not, as on real file
//! systems (Pillai et al., OSDI '14).
//!
//! A `MemoryDisk` is a handle. The log owns one, and the test keeps another
//! ([`MemoryDisk::handle`]) to cut the power, fill the disk, flip bits or make syncs fail without
//! the log's knowledge. A copy of the whole content is cheap ([`MemoryDisk::fork`]), because pages
//! are shared until one side writes.
//!
//! Operations are performed when they are submitted or, in step mode, one at a time when the test
//! requests it. [`MemoryDisk::power_off_after`] allows only a number of further *steps* (the write
//! and the sync of one operation are two), so that a test can crash at each of them in turn.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use bytes::Bytes;

use kvraft_types::Random;

mod content;
mod directory;
mod replace;

use content::Content;
use directory::DirectoryChange;
pub use replace::replace_file;

use super::disk::{
    Completion, Disk, DiskError, DiskErrorKind, FileName, Operation, OperationId, Outcome,
    WriteTimings,
};
use super::required_end::END_FILE;

/// Number of bytes that a drive writes completely or not at all.
const SECTOR: usize = 512;

/// Data that a crash loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// Loses nothing: the process died, but not the machine.
    LoseNothing,
    /// Loses everything that was not synced.
    LoseUnsynced,
    /// Loses an arbitrary part of the unsynced data, drawn from the seed.
    KeepSome(u64),
}

/// Handle to an in-memory disk; see the [module](self).
pub struct MemoryDisk(Rc<RefCell<MemoryDiskState>>);

#[derive(Clone, Default)]
struct MemoryDiskState {
    files: BTreeMap<u64, File>,
    /// Names in the directory as they are read.
    names: BTreeMap<FileName, u64>,
    /// Names as of the last sync of the directory.
    durable_names: BTreeMap<FileName, u64>,
    /// Changes to the directory since then, oldest first.
    name_changes: Vec<DirectoryChange>,
    next_file: u64,
    next_id: u64,
    queue: VecDeque<(OperationId, Operation)>,
    completions: VecDeque<Completion>,
    stepped: bool,
    steps: u64,
    power_off_at: Option<u64>,
    capacity: Option<u64>,
    writes_full: bool,
    fail_syncs: bool,
    ignore_syncs: bool,
    /// Number of syncs that succeed before the one that fails.
    fail_one_sync: Option<u64>,
    /// Number of requests for space that succeed before the one that is refused.
    refuse_one: Option<u64>,
}

/// Counts down, and returns true for the call at which `countdown` was zero.
fn count_down(countdown: &mut Option<u64>) -> bool {
    let left = countdown.take();
    *countdown = left.and_then(|left| left.checked_sub(1));
    left == Some(0)
}

#[derive(Clone, Default)]
struct File {
    current: Content,
    durable: Content,
    /// Writes since the last sync, oldest first.
    unsynced: Vec<(u64, Bytes)>,
}

impl Default for MemoryDisk {
    fn default() -> MemoryDisk {
        MemoryDisk::new()
    }
}

impl MemoryDisk {
    /// Returns an empty disk of unlimited size.
    pub fn new() -> MemoryDisk {
        MemoryDisk(Rc::default())
    }

    /// Returns another handle to the same disk.
    pub fn handle(&self) -> MemoryDisk {
        MemoryDisk(Rc::clone(&self.0))
    }

    /// Returns an independent disk with the same content, queue and settings.
    pub fn fork(&self) -> MemoryDisk {
        MemoryDisk(Rc::new(RefCell::new(self.0.borrow().clone())))
    }

    /// Sets step mode, in which operations wait for [`step`](Self::step).
    pub fn set_stepped(&self, stepped: bool) {
        self.0.borrow_mut().stepped = stepped;
    }

    /// Performs the oldest waiting operation. Returns false if there is none.
    pub fn step(&self) -> bool {
        self.0.borrow_mut().perform_next()
    }

    /// Returns the number of operations that wait to be performed.
    pub fn waiting(&self) -> usize {
        self.0.borrow().queue.len()
    }

    /// Returns the size of all files in bytes.
    pub fn used(&self) -> u64 {
        self.0.borrow().used()
    }

    /// Returns true if there are completions to collect. A real disk would have called its waker.
    pub fn has_completions(&self) -> bool {
        !self.0.borrow().completions.is_empty()
    }

    /// Cuts the power after `steps` more steps. From then on, operations are queued and never
    /// complete, and [`Disk::execute`] fails. [`crash`](Self::crash) turns the power on again.
    pub fn power_off_after(&self, steps: u64) {
        let mut state = self.0.borrow_mut();
        state.power_off_at = Some(state.steps + steps);
    }

    /// Returns the number of steps performed so far: one for each change to the disk.
    pub fn steps(&self) -> u64 {
        self.0.borrow().steps
    }

    /// Limits the size of all files together.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.0.borrow_mut().capacity = bytes;
    }

    /// Refuses even writes to allocated space, as copy-on-write file systems may do.
    pub fn set_writes_full(&self, full: bool) {
        self.0.borrow_mut().writes_full = full;
    }

    /// Makes every sync fail. Writes that it should have made durable are lost for good, even if
    /// later syncs succeed.
    pub fn set_fail_syncs(&self, fail: bool) {
        self.0.borrow_mut().fail_syncs = fail;
    }

    /// Makes one sync fail after `syncs` successful ones. Later syncs succeed again.
    pub fn fail_one_sync_after(&self, syncs: u64) {
        self.0.borrow_mut().fail_one_sync = Some(syncs);
    }

    /// Refuses one request for space after `requests` successful ones.
    pub fn refuse_space_once_after(&self, requests: u64) {
        self.0.borrow_mut().refuse_one = Some(requests);
    }

    /// Returns true if a single failure was requested and has not happened yet.
    pub fn failure_is_due(&self) -> bool {
        let state = self.0.borrow();
        state.fail_one_sync.is_some() || state.refuse_one.is_some()
    }

    /// Makes syncs succeed without any effect, like a lying drive or a program that forgot to sync.
    /// For tests which show that a missing sync is detected.
    pub fn set_ignore_syncs(&self, ignore: bool) {
        self.0.borrow_mut().ignore_syncs = ignore;
    }

    /// Inverts one bit of a file, durably. Returns false if the file has no such byte.
    pub fn flip_bit(&self, file: &str, offset: u64, bit: u32) -> bool {
        let byte = self.files().get(file).and_then(|bytes| bytes.get(offset as usize).copied());
        byte.is_some_and(|byte| self.overwrite(file, offset, &[byte ^ (1 << (bit % 8))]))
    }

    /// Replaces bytes of a file, durably and without the log's knowledge. Returns false if there is
    /// no such file.
    pub fn overwrite(&self, file: &str, offset: u64, bytes: &[u8]) -> bool {
        let mut state = self.0.borrow_mut();
        let id = state.names.get(file).copied();
        let Some(file) = id.and_then(|id| state.files.get_mut(&id)) else { return false };
        file.current.write(offset, bytes);
        file.durable.write(offset, bytes);
        true
    }

    /// Renames a file, durably. Returns false if there is no such file.
    pub fn rename(&self, from: &str, to: &str) -> bool {
        let mut state = self.0.borrow_mut();
        let Some(id) = state.names.remove(from) else { return false };
        state.names.insert(to.to_owned(), id);
        state.durable_names = state.names.clone();
        true
    }

    /// Deletes a file, durably.
    pub fn remove(&self, file: &str) {
        let mut state = self.0.borrow_mut();
        state.names.remove(file);
        state.durable_names.remove(file);
    }

    /// Returns the names of the files and their current content.
    pub fn files(&self) -> BTreeMap<FileName, Vec<u8>> {
        let state = self.0.borrow();
        let content = |id| state.files.get(id).map(|file| &file.current);
        let names = state.names.iter();
        names
            .filter_map(|(name, id)| {
                content(id).map(|c| (name.clone(), c.read(0, c.length as usize)))
            })
            .collect()
    }

    /// Simulates a crash: loses data according to `crash`, and operations in flight never complete.
    /// The disk works again afterwards. Injected faults stay, except for
    /// [`power_off_after`](Self::power_off_after).
    pub fn crash(&self, crash: Crash) {
        let state = &mut *self.0.borrow_mut();
        state.queue.clear();
        state.completions.clear();
        state.power_off_at = None;
        if crash == Crash::LoseNothing {
            return;
        }
        if let Crash::KeepSome(seed) = crash {
            let mut random = Random::from_seed(seed);
            let mut changes = std::mem::take(&mut state.name_changes);
            match random.chance(0.5) {
                true => changes.truncate(random.below(changes.len() as u64 + 1) as usize),
                false => changes.retain(|_| random.chance(0.5)),
            }
            changes.into_iter().for_each(|change| change.apply(&mut state.durable_names));
            for file in state.files.values_mut() {
                file.keep_some(&mut random);
            }
        }
        state.names = state.durable_names.clone();
        state.name_changes.clear();
        let names = &state.names;
        state.files.retain(|id, _| names.values().any(|named| named == id));
        for file in state.files.values_mut() {
            file.unsynced.clear();
            file.current = file.durable.clone();
        }
    }
}

impl File {
    /// Saves the writes, but like ZFS no length that they have not reached.
    fn sync(&mut self) {
        for (offset, bytes) in self.unsynced.drain(..) {
            self.durable.write(offset, &bytes);
        }
    }

    /// Lets some sectors of some unsynced writes reach the disk.
    fn keep_some(&mut self, random: &mut Random) {
        if self.unsynced.is_empty() && self.durable.length == self.current.length {
            return;
        }
        if random.chance(0.5) {
            self.durable.length = self.current.length;
        }
        let length = self.durable.length;
        for (offset, bytes) in std::mem::take(&mut self.unsynced) {
            let share = [0.0, 0.5, 0.9, 1.0][random.below(4) as usize];
            let mut at = offset;
            let end = (offset + bytes.len() as u64).min(length);
            while at < end {
                let next = ((at / SECTOR as u64 + 1) * SECTOR as u64).min(end);
                if random.chance(share) {
                    let part = (at - offset) as usize..(next - offset) as usize;
                    self.durable.write(at, &bytes[part]);
                }
                at = next;
            }
        }
    }
}

impl MemoryDiskState {
    fn perform_next(&mut self) -> bool {
        if self.is_off() {
            return false;
        }
        let Some((id, operation)) = self.queue.pop_front() else { return false };
        let result = self.perform(&operation);
        // Without power, no completion is delivered.
        if !self.is_off() {
            self.completions.push_back(Completion { id, result, times: WriteTimings::default() });
        }
        true
    }

    fn is_off(&self) -> bool {
        self.power_off_at.is_some_and(|at| self.steps >= at)
    }

    /// Counts a step. Fails if the power is off.
    fn begin_step(&mut self) -> Result<(), Failure> {
        if self.is_off() {
            return Err((DiskErrorKind::Other, "the power is off"));
        }
        self.steps += 1;
        Ok(())
    }

    fn perform(&mut self, operation: &Operation) -> Result<Outcome, DiskError> {
        self.try_perform(operation).map_err(|(kind, reason)| DiskError {
            kind,
            action: operation.action(),
            file: operation.file().unwrap_or("the directory").to_owned(),
            reason: reason.to_owned(),
        })
    }

    fn try_perform(&mut self, operation: &Operation) -> Result<Outcome, Failure> {
        match operation {
            Operation::List => {
                let length = |id| self.files.get(id).map_or(0, |file| file.current.length);
                let files = self.names.iter().map(|(name, id)| (name.clone(), length(id)));
                return Ok(Outcome::Files(files.collect()));
            }
            Operation::Read { file, offset, length } => {
                let bytes = self.file(file)?.current.read(*offset, *length);
                return Ok(Outcome::Bytes(bytes.into()));
            }
            Operation::FindData { file, offset } => {
                return Ok(Outcome::Offset(self.file(file)?.current.find_data(*offset)));
            }
            Operation::Create { file, size } => self.create(file, *size)?,
            Operation::Allocate { file, size } => {
                self.begin_step()?;
                let length = self.file(file)?.current.length;
                self.reserve(size.saturating_sub(length))?;
                self.file(file)?.current.length = length.max(*size);
            }
            Operation::Write { file, offset, bytes, sync } => {
                self.begin_step()?;
                self.write(file, *offset, bytes)?;
                if *sync {
                    self.sync(file)?;
                }
            }
            Operation::Sync { file } => self.sync(file)?,
            Operation::SyncDirectory => {
                self.begin_step()?;
                if count_down(&mut self.fail_one_sync) || self.fail_syncs {
                    return Err(SYNC_FAILED);
                }
                if !self.ignore_syncs {
                    self.durable_names = self.names.clone();
                    self.name_changes.clear();
                }
            }
            Operation::Rename { from, to } => {
                self.begin_step()?;
                let file = self.names.remove(from).ok_or(NOT_FOUND)?;
                self.names.insert(to.clone(), file);
                let (from, to) = (from.clone(), to.clone());
                self.name_changes.push(DirectoryChange::Renamed { from, to, file });
            }
            Operation::Delete { file } => {
                self.begin_step()?;
                let (name, file) = (file.clone(), self.names.remove(file).ok_or(NOT_FOUND)?);
                self.name_changes.push(DirectoryChange::Deleted { name, file });
            }
        }
        Ok(Outcome::Done)
    }

    fn file(&mut self, name: &str) -> Result<&mut File, Failure> {
        let id = self.names.get(name).ok_or(NOT_FOUND)?;
        self.files.get_mut(id).ok_or(NOT_FOUND)
    }

    fn create(&mut self, name: &str, size: u64) -> Result<(), Failure> {
        self.begin_step()?;
        if self.names.contains_key(name) {
            return Err((DiskErrorKind::Exists, "the file exists"));
        }
        self.reserve(size)?;
        let id = self.next_file;
        self.next_file += 1;
        let mut now = Content::default();
        now.length = size;
        self.files.insert(id, File { current: now, ..File::default() });
        self.names.insert(name.to_owned(), id);
        self.name_changes.push(DirectoryChange::Created { name: name.to_owned(), file: id });
        Ok(())
    }

    fn used(&self) -> u64 {
        self.names.values().filter_map(|id| self.files.get(id)).map(|f| f.current.length).sum()
    }

    /// Fails if there is no space for `more` bytes.
    fn reserve(&mut self, more: u64) -> Result<(), Failure> {
        if more > 0 && count_down(&mut self.refuse_one) {
            return Err(NO_SPACE);
        }
        match self.capacity {
            Some(capacity) if more > 0 && self.used() + more > capacity => Err(NO_SPACE),
            _ => Ok(()),
        }
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &Bytes) -> Result<(), Failure> {
        if self.writes_full {
            return Err(NO_SPACE);
        }
        let end = offset + bytes.len() as u64;
        let length = self.file(name)?.current.length;
        self.reserve(end.saturating_sub(length))?;
        let file = self.file(name)?;
        file.current.write(offset, bytes);
        file.unsynced.push((offset, bytes.clone()));
        Ok(())
    }

    fn sync(&mut self, name: &str) -> Result<(), Failure> {
        self.begin_step()?;
        let fail = count_down(&mut self.fail_one_sync) || self.fail_syncs;
        let ignore = self.ignore_syncs;
        let file = self.file(name)?;
        if fail {
            // The kernel treats the pages as clean from here on: no later sync writes them.
            file.unsynced.clear();
            return Err(SYNC_FAILED);
        }
        if !ignore {
            file.sync();
        }
        Ok(())
    }
}

type Failure = (DiskErrorKind, &'static str);
const NOT_FOUND: Failure = (DiskErrorKind::NotFound, "there is no such file");
const NO_SPACE: Failure = (DiskErrorKind::NoSpace, "no space left on device");
const SYNC_FAILED: Failure = (DiskErrorKind::SyncFailed, "input/output error");

impl Disk for MemoryDisk {
    fn submit(&mut self, operation: Operation) -> OperationId {
        let mut state = self.0.borrow_mut();
        let id = OperationId(state.next_id);
        state.next_id += 1;
        state.queue.push_back((id, operation));
        if !state.stepped {
            while state.perform_next() {}
        }
        id
    }

    fn complete(&mut self) -> Option<Completion> {
        self.0.borrow_mut().completions.pop_front()
    }

    fn execute(&mut self, operation: Operation) -> Result<Outcome, DiskError> {
        let mut state = self.0.borrow_mut();
        while state.perform_next() {}
        state.perform(&operation)
    }

    fn record_end(&mut self, marker: Bytes) {
        if !self.0.borrow().ignore_syncs {
            replace_file(self, END_FILE, &marker);
        }
    }
}
