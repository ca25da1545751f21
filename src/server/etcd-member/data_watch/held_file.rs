//! Open handle of one of etcd's files, and the test of whether it has lost contents.

use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use kvraft_storage::file_disk::watch::{Accident, FileId, accident_of, set_aside};

/// Length of the header of a frame in etcd's log.
const FRAME_HEADER: u64 = 8;

/// Number of bytes behind the last frame that must be zeros.
const ZEROS_CHECKED: u64 = 64 << 10;

const CHUNK_BYTES: usize = 1 << 20;

/// Offsets of the page size and of the transaction's number in each of bbolt's two first pages.
const PAGE_SIZE_AT: u64 = 24;
const TRANSACTION_AT: u64 = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Log,
    Database,
    Snapshot,
}

impl Kind {
    pub fn of(path: &Path) -> Option<Kind> {
        match path.extension().and_then(|it| it.to_str()) {
            Some("wal") => Some(Kind::Log),
            Some("snap") => Some(Kind::Snapshot),
            _ => path.ends_with("db").then_some(Kind::Database),
        }
    }
}

pub struct HeldFile {
    file: File,
    pub id: FileId,
    pub kind: Kind,
    /// Offset and header of the last frame seen in a log.
    last_frame: Option<(u64, u64)>,
    /// Greatest length and transaction seen in any other file. etcd lowers neither.
    length: u64,
    transaction: u64,
    is_overwritten: bool,
}

impl HeldFile {
    pub fn open(path: &Path, kind: Kind) -> io::Result<HeldFile> {
        let file = File::open(path)?;
        let id = FileId::of(&file.metadata()?);
        Ok(HeldFile {
            file,
            id,
            kind,
            last_frame: None,
            length: 0,
            transaction: 0,
            is_overwritten: false,
        })
    }

    pub fn accident(&self, path: &Path) -> Option<Accident> {
        accident_of(path, &self.file)
    }

    pub fn is_newer_than(&self, path: &Path) -> bool {
        let modified = |metadata: io::Result<fs::Metadata>| metadata.ok()?.modified().ok();
        modified(self.file.metadata()) > modified(fs::metadata(path))
    }

    /// True if the file at `path` has the same bytes.
    pub fn equals(&self, path: &Path) -> io::Result<bool> {
        let other = File::open(path)?;
        let length = self.file.metadata()?.len();
        let mut ours = vec![0; CHUNK_BYTES];
        let mut theirs = vec![0; CHUNK_BYTES];
        for offset in (0..length).step_by(CHUNK_BYTES) {
            let count = CHUNK_BYTES.min((length - offset) as usize);
            self.file.read_exact_at(&mut ours[..count], offset)?;
            other.read_exact_at(&mut theirs[..count], offset)?;
            if ours != theirs {
                return Ok(false);
            }
        }
        Ok(other.metadata()?.len() == length)
    }

    /// Copies the file to `path`. What is there is set aside once the copy is complete.
    pub fn copy_to(&self, path: &Path) -> io::Result<()> {
        let temporary = path.with_added_extension("saving");
        let mut options = File::options();
        let mut copy =
            options.write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        (&self.file).rewind()?;
        io::copy(&mut &self.file, &mut copy).inspect_err(|_| drop(fs::remove_file(&temporary)))?;
        // An injected fault may fail this sync, as it fails etcd's.
        let _ = copy.sync_all();
        set_aside(path)?;
        fs::rename(temporary, path)
    }

    /// True if the file lacks something that an earlier call saw. A failed read proves nothing.
    pub fn is_overwritten(&mut self) -> bool {
        let has_lost = match self.kind {
            Kind::Log => self.has_lost_frames(),
            Kind::Database | Kind::Snapshot => self.has_gone_back(),
        };
        self.is_overwritten |= has_lost.unwrap_or(false);
        self.is_overwritten
    }

    /// Follows the frames from the last one seen to the zeros behind them.
    fn has_lost_frames(&mut self) -> io::Result<bool> {
        let mut offset = 0;
        if let Some((at, header)) = self.last_frame {
            if self.number_at(at)? != header {
                return Ok(true);
            }
            offset = at;
        }
        let mut reader = BufReader::with_capacity(ZEROS_CHECKED as usize, &self.file);
        reader.seek(SeekFrom::Start(offset))?;
        loop {
            let mut header = [0; FRAME_HEADER as usize];
            reader.read_exact(&mut header)?;
            let header = u64::from_le_bytes(header);
            if header == 0 {
                break;
            }
            self.last_frame = Some((offset, header));
            // The highest byte holds the length of the padding in its lowest three bits.
            let length = (header & (u64::MAX >> 8)) + ((header >> 56) & 7);
            reader.seek_relative(length as i64)?;
            offset += FRAME_HEADER + length;
        }
        // Data behind a gap is what etcd wrote after an older copy took the place of its frames.
        // The gap is read again, because etcd may just have filled it.
        let mut behind = Vec::new();
        reader.take(ZEROS_CHECKED).read_to_end(&mut behind)?;
        Ok(behind.iter().any(|byte| *byte != 0) && self.number_at(offset)? == 0)
    }

    fn has_gone_back(&mut self) -> io::Result<bool> {
        let length = self.file.metadata()?.len();
        let mut transaction = 0;
        if self.kind == Kind::Database {
            let page_size = self.number_at(PAGE_SIZE_AT)? & u64::from(u32::MAX);
            let first = self.number_at(TRANSACTION_AT)?;
            transaction = first.max(self.number_at(page_size + TRANSACTION_AT)?);
        }
        let has_gone_back = length < self.length || transaction < self.transaction;
        self.length = length;
        self.transaction = transaction;
        Ok(has_gone_back)
    }

    /// Returns zero beyond the end of the file.
    fn number_at(&self, offset: u64) -> io::Result<u64> {
        let mut bytes = [0; 8];
        match self.file.read_exact_at(&mut bytes, offset) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(0),
            read => read.map(|()| u64::from_le_bytes(bytes)),
        }
    }
}
