//! Thread of the real disk, which performs one operation after the other.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustix::fs::SeekFrom;

use super::super::disk::{
    Completion, DiskError, DiskErrorKind, FileName, Operation, OperationId, Outcome, WriteTimings,
};
use super::super::format::{HEALED_FILE, NEXT_FILE};
use super::super::required_end::END_FILE;
use super::super::snapshot_format::parse_snapshot_name;
use super::ledger::Ledger;
use super::reclaimer::Reclaimer;
use super::reservation::{allocate, is_copied_on_write, overwrite_in_place};
use super::verification::ExpectedLog;
use super::watch::{Accident, Disturbance, Findings, accident_of, set_aside};
use super::{DiskFaultInjector, describe, list_files, open_directory};
use kvraft_config::{Durability, LockedFile};
use kvraft_types::Random;

/// Maximum number of files that are kept open.
const MAX_OPEN_FILES: usize = 8;

/// Size from which a write releases the page cache behind it.
const LARGE_WRITE_BYTES: u64 = 64 << 10;

/// Bytes of the page cache that are released together.
const RELEASE_BYTES: u64 = 1 << 20;

/// Limits of the writes that a disk without syncs holds back. The kernel, too, writes some time.
const MAX_HELD_WRITES: usize = 4_096;
const MAX_HELD_BYTES: usize = 64 << 20;

const FAULT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Failure of a sync or of any other system call.
enum IoFailure {
    Io(io::Error),
    Sync(io::Error),
}

impl From<io::Error> for IoFailure {
    fn from(error: io::Error) -> IoFailure {
        IoFailure::Io(error)
    }
}

impl From<rustix::io::Errno> for IoFailure {
    fn from(error: rustix::io::Errno) -> IoFailure {
        IoFailure::Io(error.into())
    }
}

/// State of the disk's thread.
pub(super) struct Worker {
    pub(super) directory: PathBuf,
    /// Handle of the directory, which is locked.
    pub(super) handle: LockedFile,
    pub(super) durability: Durability,
    pub(super) injector: DiskFaultInjector,
    /// Source of randomness for injected faults.
    pub(super) random: Random,
    /// Open files, the most recently used last.
    pub(super) open: Vec<(FileName, File)>,
    /// Writes held back since the last sync, by file. They are lost if the process exits.
    pub(super) held: BTreeMap<FileName, Vec<(u64, Bytes)>>,
    pub(super) reclaimer: Reclaimer,
    pub(super) ledger: Ledger,
    pub(super) has_recorded_end: bool,
}

impl Worker {
    /// Waits for the next request. Meanwhile, the end of a fault releases the writes that no sync
    /// will ever release.
    pub(super) fn receive<T>(&mut self, requests: &Receiver<T>) -> Option<T> {
        while self.holds_acknowledged_writes() {
            let (holds_back, _) = self.injector.holds_back();
            if !holds_back && self.write_back().is_ok() {
                break;
            }
            match requests.recv_timeout(FAULT_POLL_INTERVAL) {
                Err(RecvTimeoutError::Timeout) => {}
                received => return received.ok(),
            }
        }
        requests.recv().ok()
    }

    /// Performs one operation.
    pub(super) fn perform(&mut self, id: OperationId, operation: Operation) -> Completion {
        let mut times = WriteTimings::default();
        let result = self.try_perform(&operation, &mut times);
        let is_held =
            matches!(&operation, Operation::Write { file, .. } if self.held.contains_key(file));
        self.ledger.record(&operation, result.is_ok() && !is_held);
        let result = result.map_err(|failure| {
            let path = operation.file().map(|file| self.directory.join(file));
            let file = path.as_deref().unwrap_or(&self.directory).display().to_string();
            match failure {
                IoFailure::Io(error) => describe(&error, operation.action(), file),
                IoFailure::Sync(error) => DiskError {
                    kind: DiskErrorKind::SyncFailed,
                    ..describe(&error, "sync".to_owned(), file)
                },
            }
        });
        // `operation` is dropped here, before the completion is sent, so that the log can reuse its
        // buffer.
        Completion { id, result, times }
    }

    fn try_perform(
        &mut self,
        operation: &Operation,
        times: &mut WriteTimings,
    ) -> Result<Outcome, IoFailure> {
        // A synced write is delayed between write and sync, because a slow disk mainly holds data
        // that is written but not synced yet.
        let syncs =
            matches!(operation, Operation::Write { sync: true, .. } | Operation::Sync { .. });
        if !syncs {
            self.injector.wait(&mut self.random);
        }
        self.injector.fails(operation, &mut self.random)?;
        if self.durability == Durability::None && self.must_write_back_before(operation) {
            self.write_back()?;
        }
        match operation {
            Operation::List => {
                let files = list_files(&self.directory)?;
                files.iter().for_each(|(name, _)| self.ledger.adopt(&self.directory, name));
                return Ok(Outcome::Files(files));
            }
            Operation::Read { file, offset, length } => {
                let bytes = self.read(file, *offset, *length);
                // An open handle would hide that someone has deleted or replaced the snapshot.
                if parse_snapshot_name(file).is_some() {
                    self.open.retain(|(name, _)| name != file);
                }
                return Ok(Outcome::Bytes(bytes?.into()));
            }
            Operation::FindData { file, offset } => {
                return Ok(Outcome::Offset(self.find_data(file, *offset)?));
            }
            Operation::Create { file, size } => self.create(file, *size)?,
            Operation::Allocate { file, size } => {
                if is_copied_on_write(self.file(file)?) {
                    self.replace_by_reserved_copy(file)?;
                }
                let file = self.file(file)?;
                if file.metadata()?.len() < *size {
                    allocate(file, *size)?;
                }
            }
            Operation::Write { file, offset, bytes, sync } => {
                let begun = sync.then(Instant::now);
                self.write(file, *offset, bytes)?;
                if let Some(begun) = begun {
                    times.write = Some(begun.elapsed());
                    times.sync = self.sync(file)?;
                    self.release_cache(file, *offset, bytes.len() as u64);
                }
            }
            Operation::Sync { file } => times.sync = self.sync(file)?,
            Operation::SyncDirectory => {
                if self.durability != Durability::None {
                    self.handle.0.sync_all().map_err(IoFailure::Sync)?;
                }
            }
            Operation::Rename { from, to } => {
                self.refuse_replaced(from)?;
                self.spare_foreign(to)?;
                std::fs::rename(self.directory.join(from), self.directory.join(to))?;
                self.open.retain(|(name, _)| name != from && name != to);
                if let Some(held) = self.held.remove(from) {
                    self.held.insert(to.clone(), held);
                }
            }
            Operation::Delete { file } => {
                self.spare_foreign(file)?;
                let path = self.directory.join(file);
                let handle = OpenOptions::new().write(true).open(&path);
                let removed = std::fs::remove_file(path);
                self.open.retain(|(name, _)| name != file);
                self.held.remove(file);
                if removed.as_ref().err().is_none_or(|it| it.kind() == ErrorKind::NotFound) {
                    self.ledger.forget(file);
                }
                removed?;
                handle.into_iter().for_each(|file| self.reclaimer.free(&self.directory, file));
            }
        }
        Ok(Outcome::Done)
    }

    /// Overwrites the marker of the log's end. Only the first and the last call create the file,
    /// because `rm -r` fails if a file reappears in a directory that it has just emptied.
    pub(super) fn record_end(&mut self, marker: &[u8], is_last: bool) -> io::Result<()> {
        if self.durability == Durability::None {
            return Ok(());
        }
        let mut options = OpenOptions::new();
        options.write(true).create(is_last || !self.has_recorded_end).mode(0o600);
        let file = options.open(self.directory.join(END_FILE))?;
        self.has_recorded_end = true;
        file.write_all_at(marker, 0)?;
        if is_last { file.sync_all() } else { Ok(()) }
    }

    /// True if a disk without syncs must not hold its writes back any longer. It loses only the
    /// latest writes to one file, so that the node can start again after a power cut.
    fn must_write_back_before(&self, operation: &Operation) -> bool {
        let Some((held_file, writes)) = self.held.first_key_value() else { return false };
        match operation {
            Operation::Write { file, .. } => {
                let bytes: usize = writes.iter().map(|(_, bytes)| bytes.len()).sum();
                file != held_file || writes.len() >= MAX_HELD_WRITES || bytes >= MAX_HELD_BYTES
            }
            Operation::Create { .. } | Operation::Rename { .. } | Operation::Delete { .. } => true,
            _ => false,
        }
    }

    /// True if the log believes in writes that only this process has.
    fn holds_acknowledged_writes(&self) -> bool {
        self.durability == Durability::None && !self.held.is_empty()
    }

    /// Passes all writes that were held back to the kernel.
    fn write_back(&mut self) -> io::Result<()> {
        for file in Vec::from_iter(self.held.keys().cloned()) {
            self.flush_held(&file)?;
            self.ledger.record(&Operation::Sync { file }, true);
        }
        Ok(())
    }

    /// Compares the files in `directory`, which should be the log's, with the ledger.
    pub(super) fn check(&mut self, directory: &Path, expected: ExpectedLog) -> Findings {
        self.ledger.expected = Some(expected);
        let disturbances = match accident_of(directory, &self.handle.0) {
            Some(accident) if !self.adopt_copy(directory) => {
                vec![Disturbance { path: directory.to_owned(), accident }]
            }
            _ => self.ledger.check(directory),
        };
        self.open.retain(|(name, file)| !self.ledger.is_outdated(name, file));
        let mut findings = Findings { disturbances, set_aside: Vec::new() };
        // Beside a missing file, an added one may be the same under another name.
        if findings.disturbances.iter().all(|it| it.accident == Accident::Added) {
            findings.disturbances.retain(|added| {
                set_aside(&added.path).map(|path| findings.set_aside.extend(path)).is_err()
            });
        }
        findings
    }

    /// Continues in `directory` if that is an exact copy of the log's. Returns true if it is.
    fn adopt_copy(&mut self, directory: &Path) -> bool {
        if !directory.is_dir() || !self.ledger.check(directory).is_empty() {
            return false;
        }
        let Ok(handle) = open_directory(directory) else { return false };
        let is_locked = fs2::FileExt::try_lock_exclusive(&handle).is_ok();
        if is_locked {
            self.handle = LockedFile(handle);
        }
        is_locked
    }

    /// Fails if another file has taken the place of `name`, because the log must not write to it.
    fn refuse_replaced(&self, name: &str) -> io::Result<()> {
        match self.ledger.is_replaced(&self.directory, name) {
            true => Err(io::Error::other("another program has replaced it")),
            false => Ok(()),
        }
    }

    /// Moves the file `name` out of the way if its contents are those of another program.
    fn spare_foreign(&mut self, name: &str) -> io::Result<()> {
        if self.ledger.is_foreign(&self.directory, name) {
            set_aside(&self.directory.join(name))?;
        }
        Ok(())
    }

    fn create(&mut self, name: &str, size: u64) -> io::Result<()> {
        let path = self.directory.join(name);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o600);
        let file = options.open(&path)?;
        // Only segments are overwritten. They work without this until the disk is full.
        if [NEXT_FILE, HEALED_FILE].contains(&name) {
            let _ = overwrite_in_place(&file);
        }
        if size > 0
            && let Err(error) = allocate(&file, size)
        {
            // An incomplete file would block the next attempt.
            std::fs::remove_file(&path)?;
            return Err(error);
        }
        self.ledger.insert(name, &file.metadata()?);
        self.open.retain(|(open, _)| open != name);
        self.cache_handle(name, file);
        Ok(())
    }

    /// Replaces a segment that Btrfs copies on write, because only a new file can be told not to.
    /// Without space for the copy, the segment stays as it is.
    fn replace_by_reserved_copy(&mut self, name: &str) -> Result<(), IoFailure> {
        let (path, temporary) = (self.directory.join(name), self.directory.join(HEALED_FILE));
        let replace = || {
            let mut options = OpenOptions::new();
            let mut copy = options.write(true).create_new(true).mode(0o600).open(&temporary)?;
            overwrite_in_place(&copy)?;
            io::copy(&mut File::open(&path)?, &mut copy)?;
            copy.sync_all()?;
            std::fs::rename(&temporary, &path).map(|()| copy)
        };
        let Ok(copy) = replace() else {
            let _ = std::fs::remove_file(&temporary);
            return Ok(());
        };
        self.open.retain(|(open, _)| open != name);
        self.ledger.insert(name, &copy.metadata()?);
        self.handle.0.sync_all().map_err(IoFailure::Sync)
    }

    /// Returns the open file called `name`, and opens it if necessary.
    fn file(&mut self, name: &str) -> io::Result<&File> {
        match self.open.iter().position(|(open, _)| open == name) {
            Some(position) => self.open[position..].rotate_left(1),
            None => {
                // A snapshot is only read, and its checksums decide whether a copy will do.
                if parse_snapshot_name(name).is_none() {
                    self.refuse_replaced(name)?;
                }
                let path = self.directory.join(name);
                let file = OpenOptions::new().read(true).write(true).open(path)?;
                self.cache_handle(name, file);
            }
        }
        self.open.last().map(|(_, file)| file).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn cache_handle(&mut self, name: &str, file: File) {
        if self.open.len() >= MAX_OPEN_FILES {
            self.open.remove(0);
        }
        self.open.push((name.to_owned(), file));
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &Bytes) -> io::Result<()> {
        let (holds_back, torn) = self.injector.holds_back();
        // Without syncs, a tear in each of the many held writes would damage the log's middle.
        if torn && !self.holds_acknowledged_writes() {
            self.file(name)?.write_all_at(&bytes[..bytes.len() / 2], offset)?;
        }
        if holds_back || self.durability == Durability::FsyncDropUnsynced {
            let held = self.held.entry(name.to_owned()).or_default();
            held.push((offset, bytes.clone()));
            return Ok(());
        }
        // Earlier writes that were held back must come first.
        self.flush_held(name)?;
        self.file(name)?.write_all_at(bytes, offset)
    }

    /// Writes the bytes that were held back.
    fn flush_held(&mut self, name: &str) -> io::Result<()> {
        if let Some(held) = self.held.get(name).cloned() {
            for (offset, bytes) in &held {
                self.file(name)?.write_all_at(bytes, *offset)?;
            }
            self.held.remove(name);
        }
        Ok(())
    }

    /// Syncs a file and returns the duration, or `None` if the configured durability has no syncs.
    /// The duration includes injected delays, so that metrics show a slow disk.
    fn sync(&mut self, name: &str) -> Result<Option<Duration>, IoFailure> {
        let start = Instant::now();
        self.injector.wait(&mut self.random);
        if self.injector.fails_sync() {
            self.held.remove(name);
            let error = io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error());
            return Err(IoFailure::Sync(error));
        }
        if self.durability == Durability::None {
            return Ok(None);
        }
        self.flush_held(name)?;
        let file = self.file(name)?;
        file.sync_data().map_err(IoFailure::Sync)?;
        Ok(Some(start.elapsed()))
    }

    /// Lets the kernel reuse the cached pages before the end of a large write that is synced. They
    /// are rarely read again, and fresh pages cost more CPU time than the write itself.
    fn release_cache(&mut self, name: &str, offset: u64, length: u64) {
        let end = (offset + length) / RELEASE_BYTES * RELEASE_BYTES;
        let is_due = length >= LARGE_WRITE_BYTES && end > offset;
        if is_due
            && self.durability != Durability::None
            && let Ok(file) = self.file(name)
        {
            let _ = rustix::fs::fadvise(file, 0, end.try_into().ok(), rustix::fs::Advice::DontNeed);
        }
    }

    fn read(&mut self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let held = self.held.get(name).cloned().unwrap_or_default();
        let file = self.file(name)?;
        let end = held.iter().map(|(at, bytes)| at + bytes.len() as u64).max().unwrap_or(0);
        let end = end.max(file.metadata()?.len());
        let length = length.min(end.saturating_sub(offset) as usize);
        let mut buffer = Vec::with_capacity(length);
        while buffer.len() < length {
            let at = offset + buffer.len() as u64;
            match rustix::io::pread(file, rustix::buffer::spare_capacity(&mut buffer), at) {
                Ok(0) => break,
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        // Writes that are held back may extend beyond the end of the file.
        buffer.resize(length, 0);
        for (at, bytes) in &held {
            let start = (*at).max(offset);
            let end = (at + bytes.len() as u64).min(offset + length as u64);
            if start < end {
                let part = &bytes[(start - at) as usize..(end - at) as usize];
                buffer[(start - offset) as usize..(end - offset) as usize].copy_from_slice(part);
            }
        }
        Ok(buffer)
    }

    fn find_data(&mut self, name: &str, offset: u64) -> Result<u64, IoFailure> {
        if self.held.contains_key(name) {
            return Ok(offset);
        }
        let file = self.file(name)?;
        // Space that was allocated and never written counts as data once the system has read ahead
        // into it. So drop clean pages from memory first.
        rustix::fs::fadvise(file, offset, None, rustix::fs::Advice::DontNeed)?;
        match rustix::fs::seek(file, SeekFrom::Data(offset)) {
            Ok(data) => Ok(data),
            // There is only a hole up to the end.
            Err(rustix::io::Errno::NXIO) => Ok(file.metadata()?.len()),
            // The file system does not support holes.
            Err(rustix::io::Errno::INVAL) => Ok(offset),
            Err(error) => Err(error.into()),
        }
    }
}

impl Drop for Worker {
    /// An orderly stop is no power cut.
    fn drop(&mut self) {
        if self.holds_acknowledged_writes() {
            // Nobody is left to learn of an error, as with the kernel's own writeback.
            let _ = self.write_back();
        }
    }
}
