//! Count of the bytes that have been read of a backup, for a display of the progress.

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Returns the number of bytes at `path`, unless it names a pipe or standard input.
pub fn input_length(path: &Path) -> Option<u64> {
    let metadata = path.metadata().ok().filter(|_| path != Path::new("-"))?;
    metadata.is_file().then_some(metadata.len())
}

/// Counter that its clones share.
#[derive(Clone, Default)]
pub struct BytesRead(Arc<AtomicU64>);

impl BytesRead {
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Returns a reader that adds to this counter.
    pub fn count<R: Read>(&self, input: R) -> CountingReader<R> {
        CountingReader { input, read: self.clone() }
    }
}

pub struct CountingReader<R> {
    input: R,
    read: BytesRead,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        self.read.0.fetch_add(length as u64, Ordering::Relaxed);
        Ok(length)
    }
}
