//! Files of a recording. The oldest ones are deleted, so that all files together stay within a
//! limit.
//!
//! The files are numbered, and numbers are never reused, so their order does not depend on the
//! clock. The limit applies to bytes, not to the number of files. So the many short files of a node
//! that crashes repeatedly do not displace the long file before them.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::spool::{Part, UnwrittenParts};
use crate::node_files::create_directory;
use kvraft_replica::record::block;

/// Maximum number of files, however short.
const MAX_FILES: usize = 1024;

/// File name extension of the recording's files.
pub const EXTENSION: &str = "rec";

/// Files of one recording, of which the newest is being written.
#[derive(Debug)]
pub struct Ring {
    directory: PathBuf,
    /// Maximum total size in bytes of the files before the current one.
    older_bytes: u64,
    file: Option<CurrentFile>,
    /// True after the first file. A parent directory that is missing then was deleted on purpose.
    has_begun: bool,
}

/// File that is being written.
#[derive(Debug)]
struct CurrentFile {
    file: File,
    number: u64,
    length: u64,
}

/// Returns the number and the path of each file of a recording, oldest first.
pub fn files(directory: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if let Some(number) = number(&path) {
            files.push((number, path));
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the number of the recording's file at `path`, if it is one.
pub fn number(path: &Path) -> Option<u64> {
    let is_record = path.extension().is_some_and(|extension| extension == EXTENSION);
    path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()).filter(|_| is_record)
}

impl Ring {
    /// Creates the ring for `directory` without accessing the disk.
    pub fn new(directory: &Path, file_bytes: usize, ring_bytes: u64) -> Ring {
        let older_bytes = ring_bytes.saturating_sub(file_bytes as u64);
        Ring { directory: directory.to_owned(), older_bytes, file: None, has_begun: false }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Begins a new file, and deletes the oldest ones if necessary.
    pub fn begin(&mut self, header: &[u8]) -> io::Result<()> {
        self.file = None;
        match std::mem::replace(&mut self.has_begun, true) {
            true => create_directory(&self.directory)?,
            false => DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?,
        }
        let files = files(&self.directory)?;
        let number = files.last().map_or(1, |(number, _)| number + 1);
        self.delete_oldest(files)?;
        let path = self.path(number);
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(header)?;
        self.file = Some(CurrentFile { file, number, length: header.len() as u64 });
        Ok(())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(format!("{number:020}.{EXTENSION}"))
    }

    /// Continues the file `number` after its first `length` bytes. Later files were begun by the
    /// same process, and are written again.
    fn resume(&mut self, number: u64, length: u64) -> io::Result<()> {
        self.file = None;
        for (_, path) in files(&self.directory)?.into_iter().filter(|(other, _)| *other > number) {
            fs::remove_file(path)?;
        }
        let mut file = OpenOptions::new().write(true).open(self.path(number))?;
        if file.metadata()?.len() < length {
            return Err(io::Error::other("the recording's file has been truncated"));
        }
        file.set_len(length)?;
        file.seek(SeekFrom::End(0))?;
        self.file = Some(CurrentFile { file, number, length });
        Ok(())
    }

    /// Appends the parts that a killed process left in the file at `path`, and deletes that file.
    pub fn complete(&mut self, path: &Path) -> io::Result<()> {
        let unwritten = UnwrittenParts::read(path)?;
        let completed = (|| {
            if let (Some(mark), false) = (unwritten.mark, unwritten.parts.is_empty()) {
                self.resume(mark.file, mark.length)?;
            }
            for part in unwritten.parts {
                match part {
                    Part::Begin(header) => self.begin(&header)?,
                    Part::Records(records) => self.write(&records)?,
                }
            }
            Ok(())
        })();
        self.file = None;
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => completed,
        }
    }

    /// Returns the number and the length of the current file.
    pub fn position(&self) -> Option<(u64, u64)> {
        self.file.as_ref().map(|current| (current.number, current.length))
    }

    fn delete_oldest(&self, files: Vec<(u64, PathBuf)>) -> io::Result<()> {
        let (mut bytes, mut kept) = (0, 0);
        for (_, path) in files.into_iter().rev() {
            bytes += path.metadata()?.len();
            kept += 1;
            if bytes > self.older_bytes || kept >= MAX_FILES {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Writes complete records to the current file.
    pub fn write(&mut self, records: &[u8]) -> io::Result<()> {
        let Some(CurrentFile { file, length, .. }) = &mut self.file else {
            return Err(io::Error::other("the recording has no open file"));
        };
        let head = block(records);
        file.write_all(&head)?;
        file.write_all(records)?;
        *length += (head.len() + records.len()) as u64;
        Ok(())
    }

    /// Stops writing to the current file.
    pub fn give_up(&mut self) {
        self.file = None;
    }
}
