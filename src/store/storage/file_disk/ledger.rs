//! Expected state of each file of the log, and its comparison with the directory.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::ErrorKind;
use std::path::Path;
use std::time::SystemTime;

use super::super::disk::{FileName, Operation};
use super::super::format::parse_segment_name;
use super::super::snapshot_format::parse_snapshot_name;
use super::samples::Samples;
use super::watch::{Accident, Disturbance, FileId, accident_of};

/// Files of the log, as its own operations have left them.
#[derive(Default)]
pub(super) struct Ledger {
    files: BTreeMap<FileName, KnownFile>,
}

struct KnownFile {
    id: FileId,
    /// Number of bytes that the file has at least.
    length: u64,
    /// `None` if the log has written to the file since the last check.
    modified: Option<SystemTime>,
    samples: Samples,
    /// True once another program was found to have written to the file.
    is_changed: bool,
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
            modified: metadata.modified().ok(),
            samples: Samples::default(),
            is_changed: false,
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
                file.modified = None;
                file.samples.forget_from(*offset);
                // Without a sync, the bytes may be held back.
                if *sync && has_succeeded {
                    file.length = file.length.max(offset + bytes.len() as u64);
                    file.samples.add(*offset, bytes);
                }
            }
            Operation::Allocate { size, .. } if has_succeeded => {
                file.modified = None;
                file.length = file.length.max(*size);
            }
            Operation::Allocate { .. } | Operation::Sync { .. } => file.modified = None,
            Operation::Rename { from, to } if has_succeeded => {
                let moved = self.files.remove(from);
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

    /// True if another program has put the file `name` there, or has written to it.
    pub fn is_foreign(&mut self, directory: &Path, name: &str) -> bool {
        let accident = self.files.get_mut(name).and_then(|it| it.check(&directory.join(name)));
        accident.is_some_and(|accident| accident != Accident::Removed)
    }

    /// Compares `directory`, which should be the one that `handle` has open, with the ledger. A
    /// file that cannot be examined counts as intact, because the cause may pass.
    pub fn check(&mut self, directory: &Path, handle: &File) -> Vec<Disturbance> {
        if let Some(accident) = accident_of(directory, handle) {
            return vec![Disturbance { path: directory.to_owned(), accident }];
        }
        let mut found = Vec::new();
        for (name, file) in &mut self.files {
            let path = directory.join(name);
            found.extend(file.check(&path).map(|accident| Disturbance { path, accident }));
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
    fn check(&mut self, path: &Path) -> Option<Accident> {
        let metadata = match fs::symlink_metadata(path) {
            Ok(metadata) => metadata,
            Err(error) => {
                return (error.kind() == ErrorKind::NotFound).then_some(Accident::Removed);
            }
        };
        if FileId::of(&metadata) != self.id {
            return Some(Accident::Replaced);
        }
        let modified = metadata.modified().ok();
        self.is_changed |= metadata.len() < self.length;
        if self.modified.is_some() {
            self.is_changed |= modified != self.modified;
        } else if let Ok(is_intact) = File::open(path).and_then(|it| self.samples.verify(&it)) {
            self.is_changed |= !is_intact;
            self.modified = modified;
        }
        self.is_changed.then_some(Accident::Changed)
    }
}

fn is_read_by_recovery(name: &str) -> bool {
    parse_segment_name(name).is_some() || parse_snapshot_name(name).is_some()
}
