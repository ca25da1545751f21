//! Copy in memory of a snapshot that is piped, compressed or encrypted.
//!
//! The readers of both formats need a file in which they can seek. The copy is not on a disk,
//! because the snapshot may be secret, and its state must fit in memory anyway.
//!
//! A small compressed file can unpack to any size, so two limits apply. The copy ends soon after
//! the snapshot itself ends or turns out to be damaged. And it takes at most half of the available
//! memory, which leaves the other half for the state.

use std::fs::File;
use std::io::{self, Read, Write};

use nix::sys::memfd::{MFdFlags, memfd_create};

use super::stream::{FileFormat, Stream};
use kvraft_host::observe::available_memory;
use kvraft_host::process::kernel;
use kvraft_supervisor::backup::SnapshotVerifier;
use kvraft_text::units::short_size;

/// Number of bytes per read. The first read covers both headers of etcd's database.
const CHUNK_BYTES: u64 = 1 << 20;

/// Maximum number of bytes after the end of a snapshot. etcd grows its database 16 MiB ahead of the
/// data. A damaged file that ends within this limit gets the same error as if it were not copied.
pub const MAX_TRAILING_BYTES: u64 = 64 << 20;

/// Creates a file that exists only in memory.
pub fn memory_file() -> io::Result<File> {
    let created = memfd_create("snapshot", MFdFlags::MFD_CLOEXEC);
    created.map(File::from).map_err(|error| kernel::explain("memfd_create", error.into()))
}

/// File in memory with a limit on its size.
pub struct MemoryCopy {
    file: File,
    length: u64,
    limit: u64,
}

impl MemoryCopy {
    pub fn new() -> io::Result<MemoryCopy> {
        Ok(MemoryCopy { file: memory_file()?, length: 0, limit: available_memory() / 2 })
    }

    pub fn into_file(self) -> File {
        self.file
    }

    /// Copies a stream that should be an unencrypted snapshot.
    pub fn fill(&mut self, mut stream: Stream<'_>) -> io::Result<()> {
        let mut finder = EndFinder::new(stream.format);
        let mut chunk = Vec::new();
        loop {
            chunk.clear();
            if stream.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk)? == 0 {
                return Ok(());
            }
            self.write_all(&chunk)?;
            finder.push(&chunk, self.length);
            if let EndFinder::Found { end, excess } = &finder
                && self.length.saturating_sub(*end) > MAX_TRAILING_BYTES
            {
                let text = format!("it is not a usable snapshot: {excess}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
        }
    }
}

impl Write for MemoryCopy {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.length + bytes.len() as u64 > self.limit {
            let text = format!(
                "it takes more than {}, which is half of the available memory; a plain file on a \
                 disk needs no copy in memory",
                short_size(self.limit)
            );
            return Err(io::Error::new(io::ErrorKind::OutOfMemory, text));
        }
        let written = self.file.write(bytes)?;
        self.length += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Finds the position after which a stream has no more data of its snapshot.
enum EndFinder {
    Kvraft(Box<SnapshotVerifier>),
    Etcd,
    /// `excess` is the error for a stream that continues far beyond `end`.
    Found {
        end: u64,
        excess: String,
    },
}

impl EndFinder {
    fn new(format: FileFormat) -> EndFinder {
        match format {
            FileFormat::Etcd => EndFinder::Etcd,
            _ => EndFinder::Kvraft(Box::default()),
        }
    }

    /// Examines the next chunk, which ends at `position`.
    fn push(&mut self, chunk: &[u8], position: u64) {
        let (end, excess) = match self {
            EndFinder::Kvraft(verifier) => match verifier.push(chunk, &mut |_| Ok(())) {
                Ok(()) => return,
                Err(damage) => (position, damage),
            },
            EndFinder::Etcd => match kvraft_grpc::etcd_snapshot::declared_length(chunk) {
                Ok(end) => (end, format!("data follows the {end} bytes of its database")),
                Err(damage) => (position, damage.to_string()),
            },
            EndFinder::Found { .. } => return,
        };
        *self = EndFinder::Found { end, excess };
    }
}

#[cfg(test)]
mod tests {
    use procfs::{Current, Meminfo};

    use super::*;

    #[test]
    fn a_copy_never_exceeds_its_share_of_the_memory() {
        let mut copy = MemoryCopy::new().unwrap();
        assert!(copy.limit <= Meminfo::current().map(|it| it.mem_total + it.swap_total).unwrap());
        copy.limit = 3 * CHUNK_BYTES;
        let error = copy.fill(Stream::open(io::repeat(7)).unwrap()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::OutOfMemory);
        assert_eq!(copy.into_file().metadata().unwrap().len(), 3 * CHUNK_BYTES);
    }
}
