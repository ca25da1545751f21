//! File that is renamed when it is full, so that a log cannot fill the disk.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use kvraft_config::ignore_not_found;
use kvraft_storage::file_disk::watch::accident_of;

/// File `name`, with older content in `name.1`, `name.2` and so on.
#[derive(Debug)]
pub struct RotatingFile {
    path: PathBuf,
    pub file: File,
    size: u64,
    max_bytes: u64,
    /// Number of files, including the current one.
    files: usize,
}

impl RotatingFile {
    pub fn open(path: &Path, max_bytes: u64, files: usize) -> io::Result<RotatingFile> {
        let file = append_to(path)?;
        let size = file.metadata()?.len();
        Ok(RotatingFile { path: path.to_owned(), file, size, max_bytes, files })
    }

    /// True if `path` does not lead to the open file.
    pub fn is_lost_at(&self, path: &Path) -> bool {
        accident_of(path, &self.file).is_some()
    }

    /// Continues with the file at `path`, and creates it if it is missing.
    pub fn reopen(&mut self, path: &Path) -> io::Result<()> {
        *self = RotatingFile::open(path, self.max_bytes, self.files)?;
        Ok(())
    }

    /// Appends whole lines in one write. They begin a new file if they do not fit.
    pub fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        if self.size > 0 && self.size + lines.len() as u64 > self.max_bytes {
            self.rotate()?;
        }
        self.file.write_all(lines)?;
        self.size += lines.len() as u64;
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        for number in (1..self.files).rev() {
            let from =
                if number == 1 { self.path.clone() } else { numbered(&self.path, number - 1) };
            ignore_not_found(std::fs::rename(from, numbered(&self.path, number)))?;
        }
        self.file = append_to(&self.path)?;
        self.size = 0;
        Ok(())
    }
}

pub fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

pub fn numbered(path: &Path, number: usize) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{number}"));
    name.into()
}
