//! The first bytes of recent writes, which reveal that a file in use was overwritten.
//!
//! The log's own writes hide every other trace:
//!
//! 1. An operator copies the active segment, and the log writes group A.
//! 2. `cp` writes the copy back. The file keeps its inode and its length, and loses A.
//! 3. The log writes group B. The file has a new modification time, and ends as expected.
//!
//! So each check reads back samples of the writes since the previous check, and of the last write
//! before that one.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;

/// Length of a sample. The first bytes of a group include a checksum.
const SAMPLE_BYTES: usize = 8;

/// Maximum number of samples. With more writes between two checks, every second one is dropped.
const MAX_SAMPLES: usize = 64;

/// Samples within this many bytes are read together.
const WINDOW_BYTES: u64 = 16 << 10;

#[derive(Clone, Copy)]
struct Sample {
    offset: u64,
    bytes: [u8; SAMPLE_BYTES],
}

impl Sample {
    fn end(&self) -> u64 {
        self.offset + SAMPLE_BYTES as u64
    }
}

/// Samples of one file, in ascending order.
#[derive(Default)]
pub(super) struct Samples {
    earlier: Vec<Sample>,
    newest: Option<Sample>,
    writes: u64,
    /// Number of times that the samples were halved.
    halvings: u32,
}

impl Samples {
    /// Forgets the samples that a write at `offset` may overwrite.
    pub fn forget_from(&mut self, offset: u64) {
        self.newest.take_if(|sample| sample.end() > offset);
        while self.earlier.pop_if(|sample| sample.end() > offset).is_some() {}
    }

    /// Takes a sample of a write that has reached the file.
    pub fn add(&mut self, offset: u64, written: &[u8]) {
        let Some(bytes) = written.first_chunk().copied() else { return };
        let previous = self.newest.replace(Sample { offset, bytes });
        if self.writes.trailing_zeros() >= self.halvings {
            self.earlier.extend(previous);
        }
        self.writes += 1;
        if self.earlier.len() >= MAX_SAMPLES {
            self.earlier = self.earlier.iter().copied().step_by(2).collect();
            self.halvings += 1;
        }
    }

    /// Returns true if `file` has all samples. Then only the newest one is kept.
    pub fn verify(&mut self, file: &File) -> io::Result<bool> {
        let all: Vec<Sample> = self.earlier.iter().copied().chain(self.newest).collect();
        for near in all.chunk_by(|a, b| a.offset / WINDOW_BYTES == b.offset / WINDOW_BYTES) {
            let start = near[0].offset;
            let mut window = vec![0; (near[near.len() - 1].end() - start) as usize];
            match file.read_exact_at(&mut window, start) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(false),
                read => read?,
            }
            if !near.iter().all(|it| window[(it.offset - start) as usize..].starts_with(&it.bytes))
            {
                return Ok(false);
            }
        }
        *self = Samples { newest: all.last().copied(), ..Samples::default() };
        Ok(true)
    }
}
