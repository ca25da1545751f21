//! Expected state of each file of the log, and its comparison with the directory.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::ErrorKind;
use std::path::Path;
use std::time::SystemTime;

use super::super::disk::{FileName, Operation};
use super::super::format::parse_segment_name;
use super::super::set_aside::is_set_aside;
use super::super::snapshot_format::parse_snapshot_name;
use super::samples::Samples;
use super::verification::ExpectedLog;
use super::watch::{Accident, Disturbance, FileId};

/// Files of the log, as its own operations have left them.
#[derive(Default)]
pub(super) struct Ledger {
    files: BTreeMap<FileName, KnownFile>,
    /// `None` before the first check.
    pub expected: Option<ExpectedLog>,
}

struct KnownFile {
    id: FileId,
    /// Number of bytes that the file has at least.
    length: u64,
    /// `None` if the log has written to the file since the last check.
    checked: Option<Stamp>,
    samples: Samples,
    /// Result of the last check.
    accident: Option<Accident>,
}

/// Attributes of which at least one changes with the contents at a path.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stamp {
    id: FileId,
    length: u64,
    modified: Option<SystemTime>,
}

impl Stamp {
    fn of(metadata: &Metadata) -> Stamp {
        Stamp {
            id: FileId::of(metadata),
            length: metadata.len(),
            modified: metadata.modified().ok(),
        }
    }
}

impl Ledger {
    /// Adds a segment or a snapshot that recovery has found.
    pub fn adopt(&mut self, directory: &Path, name: &str) {
        if is_read_by_recovery(name)
            && !self.files.contains_key(name)
            && let Ok(metadata) = fs::symlink_metadata(directory.join(name))
        {
            self.insert(name, &metadata);
        }
    }

    pub fn insert(&mut self, name: &str, metadata: &Metadata) {
        let file = KnownFile {
            id: FileId::of(metadata),
            length: metadata.len(),
            checked: Some(Stamp::of(metadata)),
            samples: Samples::default(),
            accident: None,
        };
        self.files.insert(name.to_owned(), file);
    }

    pub fn forget(&mut self, name: &str) {
        self.files.remove(name);
    }

    /// Notes the effect of an operation on an existing file. Makes no system call.
    pub fn record(&mut self, operation: &Operation, has_succeeded: bool) {
        let Some(file) = operation.file().and_then(|name| self.files.get_mut(name)) else { return };
        match operation {
            Operation::Write { offset, bytes, sync, .. } => {
                file.checked = None;
                file.samples.forget_from(*offset);
                // Without a sync, the bytes may be held back.
                if *sync && has_succeeded {
                    file.length = file.length.max(offset + bytes.len() as u64);
                    file.samples.add(*offset, bytes);
                }
            }
            Operation::Allocate { size, .. } if has_succeeded => {
                file.checked = None;
                file.length = file.length.max(*size);
            }
            Operation::Allocate { .. } | Operation::Sync { .. } => file.checked = None,
            Operation::Rename { from, to } if has_succeeded => {
                // An operator may move or delete a file that the log has given up.
                let moved = self.files.remove(from).filter(|_| !is_set_aside(to));
                self.files.extend(moved.map(|file| (to.clone(), file)));
            }
            _ => {}
        }
    }

    /// True if another file than the log's has the name `name`.
    pub fn is_replaced(&self, directory: &Path, name: &str) -> bool {
        let Some(file) = self.files.get(name) else { return false };
        fs::symlink_metadata(directory.join(name)).is_ok_and(|it| FileId::of(&it) != file.id)
    }

    /// True if the log has continued with a copy of the file `name`, which `handle` has open.
    pub fn is_outdated(&self, name: &str, handle: &File) -> bool {
        let Some(file) = self.files.get(name) else { return false };
        handle.metadata().is_ok_and(|it| FileId::of(&it) != file.id)
    }

    /// True if the file `name` has contents that another program has put there.
    pub fn is_foreign(&mut self, directory: &Path, name: &str) -> bool {
        let Some(file) = self.files.get_mut(name) else { return false };
        let accident = file.check(directory, name, self.expected.as_ref());
        accident.is_some_and(|accident| accident != Accident::Removed)
    }

    /// Compares the files in `directory` with the ledger. An exact copy takes the place of its
    /// original. A file that cannot be examined counts as intact, because the cause may pass.
    pub fn check(&mut self, directory: &Path) -> Vec<Disturbance> {
        let mut found = Vec::new();
        for (name, file) in &mut self.files {
            let accident = file.check(directory, name, self.expected.as_ref());
            found.extend(
                accident.map(|accident| Disturbance { path: directory.join(name), accident }),
            );
        }
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(name) = entry.file_name().into_string() else { continue };
            let is_file = entry.file_type().is_ok_and(|it| it.is_file());
            if is_file && is_read_by_recovery(&name) && !self.files.contains_key(&name) {
                found.push(Disturbance { path: entry.path(), accident: Accident::Added });
            }
        }
        found
    }
}

impl KnownFile {
    fn check(
        &mut self,
        directory: &Path,
        name: &str,
        expected: Option<&ExpectedLog>,
    ) -> Option<Accident> {
        let path = directory.join(name);
        let stamp = match fs::symlink_metadata(&path) {
            Ok(metadata) if metadata.is_file() => Stamp::of(&metadata),
            Ok(_) => return Some(Accident::Replaced),
            Err(error) => {
                return (error.kind() == ErrorKind::NotFound).then_some(Accident::Removed);
            }
        };
        if self.checked == Some(stamp) {
            return self.accident;
        }
        let is_replaced = stamp.id != self.id;
        let sampled = File::open(&path).and_then(|file| Ok((self.samples.verify(&file)?, file)));
        let Ok((has_samples, file)) = sampled else {
            return if is_replaced { Some(Accident::Replaced) } else { self.accident };
        };
        let is_suspect = is_replaced || self.accident.is_some();
        let has_own_bytes = || match expected.filter(|_| is_read_by_recovery(name)) {
            // No write of the log explains the change. The other program may not have synced it.
            Some(log) if is_suspect || self.checked.is_some() => {
                log.is_intact(directory, name, stamp.length)
                    && file.sync_all().and_then(|()| File::open(directory)?.sync_all()).is_ok()
            }
            _ => !is_suspect,
        };
        if stamp.length >= self.length && has_samples && has_own_bytes() {
            self.id = stamp.id;
            self.accident = None;
        } else {
            self.accident = Some(if is_replaced { Accident::Replaced } else { Accident::Changed });
        }
        self.checked = Some(stamp);
        self.accident
    }
}

fn is_read_by_recovery(name: &str) -> bool {
    parse_segment_name(name).is_some() || parse_snapshot_name(name).is_some()
}
