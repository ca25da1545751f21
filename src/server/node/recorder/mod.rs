//! Records the inputs of the consensus core in the node's directory (`cluster up --record`).
//!
//! # The problem
//! The core runs on the replica's thread, so time spent on recording delays every write.
//! Recording must cost little, never wait for a disk, and never fill one.
//!
//! # The rule
//! ```text
//!   core ──► Recorder: a step becomes bytes ──► queue (bounded) ────► thread ──► record/…0007.rec
//!            (the node's thread)         └────► spool                            record/…0006.rec
//! ```
//! - The node's thread only encodes a step and appends it to a queue. A separate thread takes
//!   everything in the queue five times a second, and writes it as one block. Nothing is synced.
//! - A SIGKILL also ends that thread. Everything that it has not written yet is in the [`spool`], a
//!   memory-mapped file, which the node appends to the recording at its next start.
//! - If the queue is full, or the disk fails or is full, steps are not recorded, and `node.log`
//!   reports this. Once there is room again, the recording continues in a new file that begins with
//!   a checkpoint. The step count in its header shows how many steps are missing.
//! - A file ends when it holds [`FILE_BYTES`] of steps. The oldest files are deleted, so that all
//!   files together stay within about [`RING_BYTES`].
//! - If the core panics, the recorder is dropped while the stack unwinds. The queue is then written
//!   before the process exits, including the step that caused the panic.

#[cfg(test)]
mod tests;
mod write_queue;

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kvraft_config::ignore_not_found;
use kvraft_core_api::{Consensus, Effect, Input};
use kvraft_host::node_files::ring::Ring;
use kvraft_host::node_files::spool::{self, KILLED_SPOOL, SPOOL, Spool};
use kvraft_replica as replica;
use kvraft_replica::record::{Header, Record, State, begin_file, digest, write_record};
use kvraft_types::{ClusterId, Instant, NodeId};
use write_queue::WriteQueue;

/// Maximum size of the steps in one file, in bytes.
pub const FILE_BYTES: usize = 16 << 20;

/// Maximum size of all files together, in bytes, once the newest one is full.
pub const RING_BYTES: u64 = 64 << 20;

/// Delay before the next attempt after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Interval between digests of the core's state in the recording, in the node's own time.
const DIGEST_INTERVAL: Duration = Duration::from_secs(5);

/// Location, owner and size limits of a recording.
#[derive(Clone, Debug)]
pub struct Options {
    pub directory: PathBuf,
    pub cluster: ClusterId,
    pub node: NodeId,
    pub file_bytes: usize,
    pub ring_bytes: u64,
    /// Delay before the next attempt after a failure.
    pub retry: Duration,
}

impl Options {
    /// Returns options with the default sizes.
    pub fn new(directory: PathBuf, cluster: ClusterId, node: NodeId) -> Options {
        let (file_bytes, ring_bytes, retry) = (FILE_BYTES, RING_BYTES, RETRY_DELAY);
        Options { directory, cluster, node, file_bytes, ring_bytes, retry }
    }
}

/// Recorder of one node's consensus core.
#[derive(Debug)]
pub struct Recorder {
    header: Header,
    file_bytes: usize,
    queue: Arc<WriteQueue>,
    /// `None` if the file system does not support it.
    spool: Option<spool::Writer>,
    /// Number of parts passed to the writing thread.
    sequence: u64,
    thread: Option<JoinHandle<()>>,
    /// Number of steps since the start of the process, recorded or not.
    steps: u64,
    /// Number of bytes in the current file; `None` if the next step must begin a new file.
    file: Option<usize>,
    last_digest_at: Instant,
    /// Step being recorded; empty if it is not recorded.
    step: Vec<u8>,
}

impl Recorder {
    /// Creates a recorder and starts its thread.
    pub fn start(options: &Options) -> std::io::Result<Recorder> {
        let mut ring = Ring::new(&options.directory, options.file_bytes, options.ring_bytes);
        let spool = begin_spool(&options.directory, &mut ring);
        let queue = Arc::new(WriteQueue::default());
        let (writer_queue, retry, marked) = (queue.clone(), options.retry, spool.clone());
        let directory = options.directory.clone();
        let work = move || {
            recover_spool(&directory.join(KILLED_SPOOL), &mut ring);
            if write_queue::write(&writer_queue, ring, retry, marked.as_deref()) {
                // If this fails, the next start finds that the spool holds no missing parts.
                let _ = std::fs::remove_file(directory.join(SPOOL));
            }
        };
        let thread = std::thread::Builder::new().name("recorder".into()).spawn(work)?;
        let header = Header {
            cluster: options.cluster,
            node: options.node,
            build: kvraft_host::observe::VERSION.into(),
            core: String::new(),
            life: unix_nanos(),
            first_step: 0,
        };
        Ok(Recorder {
            header,
            file_bytes: options.file_bytes,
            queue,
            spool: spool.map(spool::Writer::new),
            sequence: 0,
            thread: Some(thread),
            steps: 0,
            file: None,
            last_digest_at: Instant::default(),
            step: Vec::new(),
        })
    }

    /// Records the core's state at intervals, and begins a new file if necessary.
    fn maintain_file<C: Consensus>(&mut self, core: &C, now: Instant) {
        match self.file {
            Some(bytes) if bytes >= self.file_bytes => {
                let state = self.capture_state(core, now);
                self.write::<C>(&Record::End(state));
                self.begin(core, now);
            }
            Some(_) if now.since(self.last_digest_at) >= DIGEST_INTERVAL => {
                let state = self.capture_state(core, now);
                self.write::<C>(&Record::State(state));
            }
            Some(_) => {}
            None => self.begin(core, now),
        }
    }

    fn begin<C: Consensus>(&mut self, core: &C, now: Instant) {
        if !self.queue.has_room() {
            return;
        }
        self.header.core = C::FINGERPRINT.into();
        self.header.first_step = self.steps;
        let header = begin_file(&self.header);
        self.sequence += 1;
        if let Some(spool) = &mut self.spool {
            spool.append(self.sequence, true, &header);
        }
        self.queue.begin(self.sequence, header);
        self.file = Some(0);
        let state = self.capture_state(core, now);
        self.write(&Record::Checkpoint { state, core });
        // Only the steps count towards the size of a file, because a checkpoint may be larger than
        // all of them.
        self.file = self.file.map(|_| 0);
    }

    fn capture_state<C: Consensus>(&mut self, core: &C, now: Instant) -> State {
        self.last_digest_at = now;
        State { digest: digest::of(core), now, unix: unix_nanos() }
    }

    fn write<C: Consensus>(&mut self, record: &Record<&Input<C>, &C>) {
        write_record(record, &mut self.step);
        self.enqueue_step();
    }

    fn enqueue_step(&mut self) {
        self.sequence += 1;
        if let Some(spool) = &mut self.spool {
            spool.append(self.sequence, false, &self.step);
        }
        self.file = match self.file {
            Some(bytes) if self.queue.push(self.sequence, &self.step) => {
                Some(bytes + self.step.len())
            }
            _ => None,
        };
        self.step.clear();
    }
}

impl<C: Consensus> replica::Recorder<C> for Recorder {
    fn before(&mut self, core: &C, now: Instant, input: &Input<C>) {
        self.maintain_file(core, now);
        if self.file.is_some() {
            write_record::<_, &C>(&Record::Step { now, input }, &mut self.step);
        }
        self.steps += 1;
    }

    fn after(&mut self, effects: &[Effect<C>]) {
        if self.file.is_some() {
            let digest = digest::of(effects);
            self.write::<C>(&Record::Effects { digest });
        }
    }

    fn end(&mut self, core: &C, now: Instant) {
        if self.file.is_some() {
            let state = self.capture_state(core, now);
            self.write::<C>(&Record::End(state));
        }
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        if !self.step.is_empty() {
            self.enqueue_step();
        }
        self.queue.close();
        if let Some(thread) = self.thread.take() {
            // The thread has logged everything that it could not write.
            let _ = thread.join();
        }
    }
}

/// Creates the spool of a new process. If the previous process was killed, its spool is kept for
/// the writing thread.
fn begin_spool(directory: &Path, ring: &mut Ring) -> Option<Arc<Spool>> {
    let (path, killed) = (directory.join(SPOOL), directory.join(KILLED_SPOOL));
    if path.exists() {
        // This spool is even older. The previous process exited before its thread could append it.
        recover_spool(&killed, ring);
    }
    let begin = || {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        ignore_not_found(std::fs::rename(&path, &killed))?;
        Spool::create(&path)
    };
    match begin() {
        Ok(spool) => Some(spool),
        Err(error) => {
            let _ = std::fs::remove_file(&path);
            tracing::info!("a kill would lose the last steps of the recording: {error}");
            None
        }
    }
}

fn recover_spool(killed: &Path, ring: &mut Ring) {
    if let Err(error) = ring.complete(killed) {
        tracing::warn!("the recording lacks the last steps before the node was killed: {error}");
    }
}

fn unix_nanos() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_nanos() as u64)
}
