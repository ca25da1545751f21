//! Backup that a command reads, and the passphrase of an encrypted one.

use std::fs::File;
use std::io::Read;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use nix::sys::memfd::{MFdFlags, memfd_create};

use super::encryption::{MAGIC, decrypt};
use crate::failure::Failure;
use crate::output::{self, Progress};
use kvraft_supervisor::backup::BackupError;

/// Number of bytes that are read of a file with a passphrase.
const MAX_PASSPHRASE_BYTES: u64 = 4096;

/// Returns the first line of the file at `path`.
pub fn read_passphrase(path: &Path) -> Result<String, Failure> {
    let wrong = |why: String| Failure::usage(format!("{}: {why}", path.display()));
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|it| it.take(MAX_PASSPHRASE_BYTES).read_to_end(&mut bytes));
    if read.map_err(|error| wrong(error.to_string()))? as u64 == MAX_PASSPHRASE_BYTES {
        return Err(wrong("the file is too large for a passphrase".to_owned()));
    }
    let text = kvraft_text::decode(&bytes).map_err(|why| wrong(why.to_string()))?;
    let line = text.lines().next().filter(|line| !line.trim().is_empty());
    line.map(str::to_owned).ok_or_else(|| wrong("its first line has no passphrase".to_owned()))
}

#[derive(Debug, clap::Args)]
pub struct Decryption {
    /// File whose first line is the passphrase of an encrypted snapshot
    #[arg(long, value_name = "FILE")]
    pub passphrase_file: Option<PathBuf>,
}

/// Snapshot that can be read without a passphrase.
pub struct Source {
    given: PathBuf,
    /// Decrypted or piped copy. It is only in memory, where the state must fit anyway.
    copy: Option<File>,
}

impl Source {
    pub fn open(path: &Path, decryption: &Decryption) -> Result<Source, Failure> {
        let (given, name) = (path.to_owned(), path.display());
        let piped = (path == Path::new("-"))
            .then(|| in_memory(|copy| std::io::copy(&mut std::io::stdin(), copy).map(drop)));
        let unreadable = |error| Failure::failed(format!("cannot read standard input: {error}"));
        let piped = piped.transpose().map_err(unreadable)?;
        let path = &piped.as_ref().map_or(given.clone(), path_of);
        if ["member/snap", "snap/db", "db"].iter().any(|inside| path.join(inside).exists()) {
            let what = format!("{name} is a data directory of etcd, not a snapshot");
            return Err(Failure::failed(what)
                .next("start that etcd, and run: kvctl snapshot save etcd.db --endpoints HOST")
                .next("or: etcdctl snapshot save etcd.db"));
        }
        let (file, passphrase) = match (open_encrypted(path), &decryption.passphrase_file) {
            (Some(file), Some(passphrase)) => (file, read_passphrase(passphrase)?),
            (Some(_), None) => {
                let failure = Failure::usage(format!("{name} is encrypted"));
                return Err(failure.next("name the file with its passphrase: --passphrase-file"));
            }
            (None, passphrase) => {
                if passphrase.is_some() && path.is_file() {
                    output::warn(format!("{name} is not encrypted"));
                }
                return Ok(Source { given, copy: piped });
            }
        };
        let _progress = Progress::spinner("decrypting");
        let copy = in_memory(|copy| decrypt(&passphrase, file, copy));
        let failed = |error| Failure::failed(format!("cannot decrypt {name}: {error}"));
        Ok(Source { given, copy: Some(copy.map_err(failed)?) })
    }

    /// Returns a path at which this process can read the snapshot.
    pub fn path(&self) -> PathBuf {
        self.copy.as_ref().map_or(self.given.clone(), path_of)
    }

    /// Calls `read` with a path of the snapshot. Its errors name the file that the user gave.
    pub fn read<T>(
        &self,
        read: impl FnOnce(&Path) -> Result<T, BackupError>,
    ) -> Result<T, BackupError> {
        read(&self.path()).map_err(|it| match it {
            BackupError::Damaged { what, .. } => {
                BackupError::Damaged { path: self.given.clone(), what }
            }
            other => other,
        })
    }
}

pub fn in_memory(fill: impl FnOnce(&mut File) -> std::io::Result<()>) -> std::io::Result<File> {
    let mut file = File::from(memfd_create("snapshot", MFdFlags::MFD_CLOEXEC)?);
    fill(&mut file).map(|()| file)
}

fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Returns the file, positioned after its magic, if it is encrypted.
pub fn open_encrypted(path: &Path) -> Option<File> {
    // Reading from a pipe would take bytes away from its next reader.
    let mut file = path.is_file().then(|| File::open(path).ok())??;
    let mut magic = [0; MAGIC.len()];
    file.read_exact(&mut magic).ok()?;
    (magic == MAGIC).then_some(file)
}
