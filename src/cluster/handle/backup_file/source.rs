//! Backup that a command reads.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::archive::ArchiveSearch;
use super::memory_copy::MemoryCopy;
use super::passphrase::read_passphrase;
use super::progress::BytesRead;
use super::stream::{FileFormat, Stream};
use crate::backup_cipher::{MAGIC, decrypt};
use kvraft_supervisor::backup::BackupError;
use kvraft_supervisor::failure::Failure;
use kvraft_text::advice::Command;

/// Interval between reports of the progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Snapshot that can be read as a plain file.
pub struct Source {
    given: PathBuf,
    /// Copy in memory, unless the given file is a plain snapshot.
    copy: Option<File>,
    is_passphrase_unused: bool,
}

impl Source {
    /// Opens the file at `path`, or standard input for `-`. Unpacks and decrypts it if necessary.
    /// Meanwhile, it calls `report` with the number of bytes that it has read.
    pub async fn open(
        path: &Path,
        passphrase_file: Option<&Path>,
        report: impl Fn(u64),
    ) -> Result<Source, Failure> {
        let read = BytesRead::default();
        let mut opening = tokio::task::spawn_blocking({
            let path = path.to_owned();
            let passphrase_file = passphrase_file.map(Path::to_owned);
            let read = read.clone();
            move || Source::open_blocking(&path, passphrase_file.as_deref(), &read)
        });
        loop {
            match tokio::time::timeout(PROGRESS_INTERVAL, &mut opening).await {
                Ok(Ok(opened)) => return opened,
                Ok(Err(panic)) => {
                    return Err(cannot("unpack", &path.display().to_string())(panic.into()));
                }
                Err(_) => report(read.get()),
            }
        }
    }

    fn open_blocking(
        path: &Path,
        passphrase_file: Option<&Path>,
        read: &BytesRead,
    ) -> Result<Source, Failure> {
        let name = path.display().to_string();
        if ["member/snap", "snap/db", "db"].iter().any(|inside| path.join(inside).exists()) {
            let save = Command::kvctl("snapshot save etcd.db --endpoints HOST");
            return Err(Failure::failed(format!(
                "{name} is a data directory of etcd, not a snapshot"
            ))
            .suggest("start that etcd, and run", save)
            .next("or: etcdctl snapshot save etcd.db"));
        }
        let mut unpacker = Unpacker { name: &name, passphrase_file, read, has_decrypted: false };
        let copy = if path == Path::new("-") {
            unpacker.unpack(io::stdin(), None)?
        } else if let Some(file) = File::open(path).ok().filter(|_| !path.is_dir()) {
            unpacker.unpack(&file, path.is_file().then_some(&file))?
        } else {
            // The reader of the snapshot reports this error.
            return Ok(Source { given: path.to_owned(), copy: None, is_passphrase_unused: false });
        };
        let is_passphrase_unused = passphrase_file.is_some() && !unpacker.has_decrypted;
        Ok(Source { given: path.to_owned(), copy, is_passphrase_unused })
    }

    /// Returns a warning if a passphrase was given for a file that needs none.
    pub fn caveat(&self) -> Option<String> {
        self.is_passphrase_unused.then(|| format!("{} is not encrypted", self.given.display()))
    }

    /// Returns the format that the beginning of the snapshot shows, even if the rest is damaged.
    pub fn format(&self) -> io::Result<FileFormat> {
        Ok(Stream::open(File::open(self.path())?)?.format)
    }

    /// Returns a path at which this process can read the snapshot.
    pub fn path(&self) -> PathBuf {
        self.copy.as_ref().map_or(self.given.clone(), path_of)
    }

    /// Returns the path at which other processes can read the snapshot, unless it is a copy.
    pub fn shared_path(&self) -> Option<PathBuf> {
        // The given path may be a link that only this process can follow, such as /dev/stdin.
        self.given.canonicalize().ok().filter(|path| self.copy.is_none() && path.is_file())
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

/// Turns what the user gave into a plain snapshot.
struct Unpacker<'a> {
    name: &'a str,
    passphrase_file: Option<&'a Path>,
    read: &'a BytesRead,
    has_decrypted: bool,
}

impl Unpacker<'_> {
    /// Returns a copy of the snapshot in `input`, or `None` if it needs none. `file` is the same as
    /// `input`, unless that is a pipe.
    fn unpack(&mut self, input: impl Read, file: Option<&File>) -> Result<Option<File>, Failure> {
        let name = self.name;
        let read = self.read;
        let mut stream = Stream::open(read.count(input)).map_err(cannot("read", name))?;
        let mut extract = |stream: Stream<'_>| self.copy(stream, "unpack");
        let copy = match (stream.format, stream.is_unpacked) {
            (FileFormat::Kvraft | FileFormat::Etcd | FileFormat::Unknown, false) => match file {
                Some(_) => return Ok(None),
                None => self.copy(stream, "read"),
            },
            (FileFormat::Kvraft | FileFormat::Etcd | FileFormat::Encrypted, _) => extract(stream),
            (FileFormat::Tar, _) => ArchiveSearch::new(name, &mut extract).in_tar(stream),
            (FileFormat::Zip, false) => {
                // The list of a zip archive's files is at its end.
                let archive = file.map_or_else(|| copy_whole(&mut stream), File::try_clone);
                let archive = archive.map_err(cannot("read", name))?;
                // The bytes of a pipe were counted while they were copied.
                let read = if file.is_some() { read } else { &BytesRead::default() };
                ArchiveSearch::new(name, &mut extract).in_zip(archive, read)
            }
            (FileFormat::Unsupported(program), false) => {
                let why =
                    format!("{name} is compressed with {program}, but kvctl reads gzip and zip");
                let pipe = format!("pipe it through `{program} -dc`, and give - as the file");
                Err(Failure::failed(why).next(pipe))
            }
            (FileFormat::Unsupported(_) | FileFormat::Zip | FileFormat::Gzip, _) => {
                Err(Failure::failed(format!("{name} is compressed twice"))
                    .next("unpack it once with gzip -d, and name the result"))
            }
            (FileFormat::Unknown, true) => Err(Failure::failed(format!(
                "{name} is compressed with gzip, but contains no snapshot of kvraft or etcd"
            ))),
        };
        copy.map(Some)
    }

    /// Copies one snapshot into memory, and decrypts it. `action` is the verb for an error.
    fn copy(&mut self, mut stream: Stream<'_>, action: &'static str) -> Result<File, Failure> {
        let name = self.name;
        let mut copy = MemoryCopy::new().map_err(cannot(action, name))?;
        if stream.format != FileFormat::Encrypted {
            copy.fill(stream).map_err(cannot(action, name))?;
            return Ok(copy.into_file());
        }
        let Some(passphrase_file) = self.passphrase_file else {
            return Err(Failure::usage(format!("{name} is encrypted"))
                .next("name the file with its passphrase: --passphrase-file"));
        };
        let passphrase = read_passphrase(passphrase_file)?;
        stream.read_exact(&mut [0; MAGIC.len()]).map_err(cannot("decrypt", name))?;
        decrypt(&passphrase, stream, &mut copy).map_err(cannot("decrypt", name))?;
        self.has_decrypted = true;
        Ok(copy.into_file())
    }
}

fn cannot(action: &'static str, name: &str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::failed(format!("cannot {action} {name}: {error}"))
}

fn copy_whole(input: &mut impl Read) -> io::Result<File> {
    let mut copy = MemoryCopy::new()?;
    io::copy(input, &mut copy)?;
    Ok(copy.into_file())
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
