//! Backup that a command reads, and the passphrase of an encrypted one.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use super::archive::ArchiveSearch;
use super::memory_copy::MemoryCopy;
use super::stream::{FileFormat, Stream};
use crate::failure::Failure;
use crate::output::{self, Progress};
use kvraft_backup_cipher::{MAGIC, decrypt};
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

/// Snapshot that can be read as a plain file.
pub struct Source {
    given: PathBuf,
    /// Copy in memory, unless the given file is a plain snapshot.
    copy: Option<File>,
}

impl Source {
    /// Opens the file at `path`, or standard input for `-`. Unpacks and decrypts it if necessary.
    pub fn open(path: &Path, decryption: &Decryption) -> Result<Source, Failure> {
        let name = path.display().to_string();
        if ["member/snap", "snap/db", "db"].iter().any(|inside| path.join(inside).exists()) {
            let what = format!("{name} is a data directory of etcd, not a snapshot");
            return Err(Failure::failed(what)
                .next("start that etcd, and run: kvctl snapshot save etcd.db --endpoints HOST")
                .next("or: etcdctl snapshot save etcd.db"));
        }
        let mut unpacker = Unpacker { name: &name, decryption, has_decrypted: false };
        let copy = if path == Path::new("-") {
            unpacker.unpack(io::stdin(), None)?
        } else if let Some(file) = File::open(path).ok().filter(|_| !path.is_dir()) {
            unpacker.unpack(&file, path.is_file().then_some(&file))?
        } else {
            // The reader of the snapshot reports this error.
            return Ok(Source { given: path.to_owned(), copy: None });
        };
        if decryption.passphrase_file.is_some() && !unpacker.has_decrypted {
            output::warn(format!("{name} is not encrypted"));
        }
        Ok(Source { given: path.to_owned(), copy })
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
    decryption: &'a Decryption,
    has_decrypted: bool,
}

impl Unpacker<'_> {
    /// Returns a copy of the snapshot in `input`, or `None` if it needs none. `file` is the same as
    /// `input`, unless that is a pipe.
    fn unpack(&mut self, input: impl Read, file: Option<&File>) -> Result<Option<File>, Failure> {
        let name = self.name;
        let mut stream = Stream::open(input).map_err(cannot("read", name))?;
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
                ArchiveSearch::new(name, &mut extract).in_zip(archive)
            }
            (FileFormat::Unsupported(program), false) => Err(unpack_first(name, program)),
            (FileFormat::Unsupported(_) | FileFormat::Zip | FileFormat::Gzip, _) => {
                let what = format!("{name} is compressed twice");
                Err(Failure::failed(what).next("unpack it once with gzip -d, and name the result"))
            }
            (FileFormat::Unknown, true) => Err(Failure::failed(format!(
                "{name} is compressed with gzip, but contains no snapshot of kvraft or etcd"
            ))),
        };
        copy.map(Some)
    }

    /// Copies one snapshot into memory, and decrypts it. `action` is the verb for an error.
    fn copy(&mut self, mut stream: Stream<'_>, action: &str) -> Result<File, Failure> {
        let name = self.name;
        let mut copy = MemoryCopy::new().map_err(cannot(action, name))?;
        if stream.format != FileFormat::Encrypted {
            let _progress = Progress::spinner("reading the snapshot");
            copy.fill(stream).map_err(cannot(action, name))?;
            return Ok(copy.into_file());
        }
        let Some(passphrase_file) = &self.decryption.passphrase_file else {
            let failure = Failure::usage(format!("{name} is encrypted"));
            return Err(failure.next("name the file with its passphrase: --passphrase-file"));
        };
        let passphrase = read_passphrase(passphrase_file)?;
        let _progress = Progress::spinner("decrypting");
        stream.read_exact(&mut [0; MAGIC.len()]).map_err(cannot("decrypt", name))?;
        decrypt(&passphrase, stream, &mut copy).map_err(cannot("decrypt", name))?;
        self.has_decrypted = true;
        Ok(copy.into_file())
    }
}

fn cannot(action: &str, name: &str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::failed(format!("cannot {action} {name}: {error}"))
}

fn unpack_first(name: &str, program: &str) -> Failure {
    Failure::failed(format!("{name} is compressed with {program}, but kvctl reads gzip and zip"))
        .next(format!("pipe it through `{program} -dc`, and give - as the file"))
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
