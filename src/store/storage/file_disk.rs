//! Real disk: a directory, and a thread that performs the operations on it.
//!
//! The thread exists because Linux has no asynchronous `fdatasync` except through io_uring, and the
//! thread that communicates with the other nodes must never wait for one. Requests reach the disk's
//! thread through a bounded channel. The thread calls the waker after every completion, and the
//! waker only has to cause a call of [`Disk::complete`] soon.
//!
//! # Durability that can be tested
//!
//! The writes of a killed process survive in the kernel's page cache, so killing nodes can never
//! reveal a missing fsync. The mode [`Durability::FsyncDropUnsynced`] therefore keeps written bytes
//! in this process's own memory, and passes them to the kernel only in the sync that makes them
//! durable. A SIGKILL then loses them, as a power cut would. Reads still see them. Their amount is
//! bounded by what the log writes between two syncs: a group and the zeros ahead of it.
//!
//! [`Durability::None`] skips every sync. It is for comparison only. Under a fault that loses
//! unsynced writes, it holds them back in the same way until the fault ends.
//!
//! # Fault injection
//!
//! [`FileDisk::fault_injector`] can make the disk slow, full or faulty while it is in use.
//!
//! # Ownership
//!
//! The directory is locked (flock) for as long as the disk exists, so two processes can never write
//! to the same log. The thread ends when the disk is dropped. Operations that are still in its
//! queue are not performed. The lock does not stop `rm` or `cp`, but [`watch`] notices them.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, SyncSender, TryRecvError, channel, sync_channel};
use std::thread::JoinHandle;

use bytes::Bytes;

use super::disk::{
    Completion, Disk, DiskError, DiskErrorKind, FileName, Operation, OperationId, Outcome,
    WriteTimings,
};
use kvraft_config::{Durability, LockedFile};
use kvraft_types::Random;
use verification::ExpectedLog;
use watch::Findings;
use worker::Worker;

/// Maximum number of waiting operations, beyond which submitting blocks. The log has at most four
/// in flight.
const QUEUE_CAPACITY: usize = 256;

/// Task for the disk's thread.
enum Request {
    Perform(OperationId, Operation),
    RecordEnd {
        marker: Bytes,
        is_last: bool,
    },
    /// Compares the files in `directory` with the ledger.
    Check {
        directory: PathBuf,
        expected: ExpectedLog,
        answer: Sender<Findings>,
    },
}

/// Disk in a directory; see the [module](self).
pub struct FileDisk {
    directory: PathBuf,
    requests: Option<SyncSender<Request>>,
    completions: Receiver<Completion>,
    /// Completions that arrived while [`Disk::execute`] waited for another one.
    early: VecDeque<Completion>,
    /// Operations that were submitted and have not completed yet.
    in_flight: VecDeque<OperationId>,
    next_id: u64,
    stopping: Arc<AtomicBool>,
    injector: DiskFaultInjector,
    thread: Option<JoinHandle<()>>,
}

impl FileDisk {
    /// Locks and opens `directory`, and creates it (0700) if it is missing. The disk's thread calls
    /// `waker` after every completion.
    pub fn open(
        directory: &Path,
        durability: Durability,
        waker: Box<dyn Fn() + Send>,
    ) -> Result<FileDisk, DiskError> {
        let handle = open_directory(directory)?;
        // Called by its path, because std's `File` has a method of the same name with another
        // result.
        fs2::FileExt::try_lock_exclusive(&handle).map_err(|error| DiskError {
            kind: DiskErrorKind::Other,
            action: "lock".to_owned(),
            file: directory.display().to_string(),
            reason: if error.kind() == ErrorKind::WouldBlock {
                "another process uses this log; is the node already running?".to_owned()
            } else {
                error.to_string()
            },
        })?;
        FileDisk::start(directory, handle, durability, waker)
    }

    fn start(
        directory: &Path,
        handle: File,
        durability: Durability,
        waker: Box<dyn Fn() + Send>,
    ) -> Result<FileDisk, DiskError> {
        let (requests, inbox) = sync_channel(QUEUE_CAPACITY);
        let (outbox, completions) = channel();
        let stopping = Arc::new(AtomicBool::new(false));
        let injector = DiskFaultInjector::default();
        let worker = Worker {
            directory: directory.to_owned(),
            handle: LockedFile(handle),
            durability,
            injector: injector.clone(),
            random: Random::from_seed(u64::from(std::process::id())),
            open: Vec::new(),
            held: BTreeMap::new(),
            reclaimer: Default::default(),
            ledger: Default::default(),
            has_recorded_end: false,
        };
        let stop = Arc::clone(&stopping);
        let thread = std::thread::Builder::new()
            .name("log-disk".to_owned())
            .spawn(move || {
                let mut worker = worker;
                while let Some(request) = worker.receive(&inbox) {
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                    let completion = match request {
                        Request::Perform(id, operation) => worker.perform(id, operation),
                        Request::RecordEnd { marker, is_last } => {
                            // Without the marker, the log is as safe as before it.
                            let _ = worker.record_end(&marker, is_last);
                            continue;
                        }
                        Request::Check { directory, expected, answer } => {
                            // The caller may have stopped waiting.
                            let _ = answer.send(worker.check(&directory, expected));
                            continue;
                        }
                    };
                    if outbox.send(completion).is_err() {
                        return;
                    }
                    waker();
                }
            })
            .map_err(|error| describe_directory(directory, "start a thread for", &error))?;
        Ok(FileDisk {
            directory: directory.to_owned(),
            requests: Some(requests),
            completions,
            early: VecDeque::new(),
            in_flight: VecDeque::new(),
            next_id: 0,
            stopping,
            injector,
            thread: Some(thread),
        })
    }

    /// Returns the control for fault injection.
    pub fn fault_injector(&self) -> DiskFaultInjector {
        self.injector.clone()
    }

    fn send(&self, request: Request) {
        if let Some(requests) = &self.requests {
            // If the thread has ended, whoever waits for its answer reports that.
            let _ = requests.send(request);
        }
    }

    fn thread_exited(&self, action: String) -> DiskError {
        DiskError {
            kind: DiskErrorKind::Other,
            action,
            file: self.directory.display().to_string(),
            reason: "the disk thread has exited".to_owned(),
        }
    }
}

impl Disk for FileDisk {
    fn record_end(&mut self, marker: Bytes) {
        self.send(Request::RecordEnd { marker, is_last: false });
    }

    fn submit(&mut self, operation: Operation) -> OperationId {
        let id = OperationId(self.next_id);
        self.next_id += 1;
        self.in_flight.push_back(id);
        self.send(Request::Perform(id, operation));
        id
    }

    fn complete(&mut self) -> Option<Completion> {
        if let Some(completion) = self.early.pop_front() {
            return Some(completion);
        }
        match self.completions.try_recv() {
            Ok(completion) => {
                self.in_flight.pop_front();
                Some(completion)
            }
            Err(TryRecvError::Empty) => None,
            // The thread has ended, and has not performed the remaining operations.
            Err(TryRecvError::Disconnected) => {
                let id = self.in_flight.pop_front()?;
                let result = Err(self.thread_exited("access".to_owned()));
                Some(Completion { id, result, times: WriteTimings::default() })
            }
        }
    }

    fn execute(&mut self, operation: Operation) -> Result<Outcome, DiskError> {
        let action = operation.action();
        let id = self.submit(operation);
        loop {
            let Ok(completion) = self.completions.recv() else {
                self.in_flight.pop_back();
                return Err(self.thread_exited(action));
            };
            self.in_flight.pop_front();
            if completion.id == id {
                return completion.result;
            }
            self.early.push_back(completion);
        }
    }
}

impl Drop for FileDisk {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.injector.stop();
        self.requests = None;
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, every operation has already failed.
            let _ = thread.join();
        }
    }
}

fn open_directory(directory: &Path) -> Result<File, DiskError> {
    create_directory(directory).map_err(|error| describe_directory(directory, "create", &error))?;
    File::open(directory).map_err(|error| describe_directory(directory, "open", &error))
}

fn describe_directory(directory: &Path, action: &str, error: &io::Error) -> DiskError {
    describe(error, action.to_owned(), directory.display().to_string())
}

/// Creates the directory if it is missing, and makes its name durable in any case: the process that
/// created it may have died before that.
fn create_directory(directory: &Path) -> io::Result<()> {
    match std::fs::DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

fn kind_of(error: &io::Error) -> DiskErrorKind {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => DiskErrorKind::NoSpace,
        ErrorKind::NotFound => DiskErrorKind::NotFound,
        ErrorKind::AlreadyExists => DiskErrorKind::Exists,
        _ => DiskErrorKind::Other,
    }
}

fn describe(error: &io::Error, action: String, file: String) -> DiskError {
    DiskError { kind: kind_of(error), action, file, reason: error.to_string() }
}

/// Returns the names and lengths of the files in a directory.
fn list_files(directory: &Path) -> io::Result<Vec<(FileName, u64)>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        // The log never creates a name that is not UTF-8.
        if let (true, Ok(name)) = (metadata.is_file(), entry.file_name().into_string()) {
            files.push((name, metadata.len()));
        }
    }
    files.sort();
    Ok(files)
}

mod fault_injector;
mod ledger;
mod read_only;
mod reclaimer;
pub mod rescue;
mod reservation;
mod samples;
mod verification;
pub mod watch;
mod worker;

pub use fault_injector::DiskFaultInjector;
pub use read_only::ReadOnlyDisk;
pub use reclaimer::open_shared;
pub use reservation::overwrite_in_place;

#[cfg(test)]
mod tests;
