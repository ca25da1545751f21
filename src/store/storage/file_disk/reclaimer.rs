//! Thread that frees the space of large deleted files, a few megabytes at a time.
//!
//! # The problem
//! The file system frees all blocks of a deleted file when its last handle is closed. For a
//! gigabyte, every sync on that file system then waits for a third of a second.
//!
//! # The rule
//! The disk's thread removes the name and passes its handle here. This thread shortens the file
//! step by step, and leaves the disk to the log in between.
//!
//! # What can go wrong
//! - A power cut brings back the name of a shortened file. So the directory is synced first.
//! - The file has another name, or a backup is still reading it. Such a file is only closed.
//!   Readers announce themselves with [`open_shared`].

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Instant;

/// Bytes that one step frees.
const STEP_BYTES: u64 = 8 << 20;

/// Maximum number of waiting files. Any further one is freed at once.
const QUEUE_CAPACITY: usize = 64;

/// Opens a file of a running log. Its content stays readable if the log deletes it.
pub fn open_shared(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    // This fails only for a deleted file, or where the reclaimer cannot lock it either.
    let _ = file.try_lock_shared();
    if file.metadata()?.nlink() == 0 { Err(ErrorKind::NotFound.into()) } else { Ok(file) }
}

/// Queue of the thread, which starts with the first large file.
#[derive(Default)]
pub(super) struct Reclaimer(Option<SyncSender<File>>);

impl Reclaimer {
    /// Takes a writable handle of a file that was deleted from `directory`. After any failure the
    /// handle is dropped, which frees the file too.
    pub(super) fn free(&mut self, directory: &Path, file: File) {
        if file.metadata().is_ok_and(|it| it.len() > STEP_BYTES) {
            let _ = self.0.get_or_insert_with(|| spawn(directory.to_owned())).try_send(file);
        }
    }
}

fn spawn(directory: PathBuf) -> SyncSender<File> {
    let (queue, files) = sync_channel(QUEUE_CAPACITY);
    let run = move || files.iter().for_each(|file| drop(shorten(&directory, &file)));
    let _ = std::thread::Builder::new().name("log-delete".to_owned()).spawn(run);
    queue
}

fn shorten(directory: &Path, file: &File) -> io::Result<()> {
    let metadata = file.metadata()?;
    if metadata.nlink() > 0 || file.try_lock().is_err() {
        return Ok(());
    }
    File::open(directory)?.sync_all()?;
    for step in (0..metadata.len().div_ceil(STEP_BYTES)).rev() {
        let began = Instant::now();
        file.set_len(step * STEP_BYTES)?;
        // Without a sync, the journal would free many steps together.
        file.sync_all()?;
        std::thread::sleep(began.elapsed());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: u64 = 2 * STEP_BYTES + 1;

    /// Returns the length that is left of a deleted file, while the result of `prepare` lives.
    fn length_after<T>(prepare: impl FnOnce(&Path) -> T) -> u64 {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("old.snap");
        let file = File::create(&path).unwrap();
        file.set_len(LENGTH).unwrap();
        let _prepared = prepare(&path);
        std::fs::remove_file(&path).unwrap();
        shorten(directory.path(), &file).unwrap();
        file.metadata().unwrap().len()
    }

    #[test]
    fn a_file_is_shortened_only_without_a_reader_or_another_name() {
        assert_eq!(length_after(|_| ()), 0);
        assert_eq!(length_after(|path| open_shared(path).unwrap()), LENGTH);
        let link = |path: &Path| std::fs::hard_link(path, path.with_extension("copy")).unwrap();
        assert_eq!(length_after(link), LENGTH);
    }
}
