//! Reception of a snapshot from the leader in chunks. It is trusted only after it was read back.
//!
//! # What can go wrong
//!
//! Chunks can be repeated, lost or reordered. The leader can change during the transfer, and the
//! new one sends another snapshot. A chunk can be intact when it is sent, and damaged on the local
//! disk. The disk can be full. In all these cases, a file that is not a complete snapshot must
//! never get the name of one, because the log would be discarded for it.
//!
//! # The rule
//!
//! Chunks are appended to `received.tmp`. A chunk that does not continue the file is not written;
//! the answer states how many bytes have arrived, and the sender continues from there. So a
//! transfer resumes after a broken connection. After the last chunk, the file is read back from the
//! disk and verified, one piece at a time, so that the event loop is not blocked. Cluster, index
//! and term must be the announced ones. Only then does the file get its name. Otherwise it is
//! deleted, and the leader starts over.

use super::api::LogEvent;
use super::background::{BackgroundQueue, JobOwner};
use super::disk::Operation;
use super::io_chain::{Purpose, Verification};
use super::snapshot_file::BlockChecksums;
use super::snapshot_format::{Item, RECEIVING_FILE, SnapshotDecoder};
use kvraft_core_api::{SnapshotChunk, SnapshotMetadata};
use kvraft_types::{ClusterId, LogIndex, Term};

/// Snapshot that is being received.
struct IncomingSnapshot {
    owner: JobOwner,
    index: LogIndex,
    term: Term,
    /// Bytes written or queued to be written.
    bytes: u64,
}

/// Receiver of one snapshot at a time.
#[derive(Default)]
pub struct SnapshotReceiver {
    incoming: Option<IncomingSnapshot>,
    /// Number of snapshots that this node has begun to receive since the start.
    count: u64,
}

impl SnapshotReceiver {
    /// Queues the write of a chunk, and after the last chunk the verification of the file.
    pub fn receive(
        &mut self,
        queue: &mut BackgroundQueue,
        (cluster, index, term): (ClusterId, LogIndex, Term),
        offset: u64,
        chunk: SnapshotChunk,
    ) {
        let (mut operations, file) = (Vec::new(), RECEIVING_FILE.to_owned());
        if let Some(old) = self.incoming.take_if(|it| offset == 0 || queue.is_aborted(it.owner)) {
            queue.drop_jobs(old.owner);
        }
        if offset == 0 {
            self.count += 1;
            let owner = JobOwner::Receiving(self.count, index);
            self.incoming = Some(IncomingSnapshot { owner, index, term, bytes: 0 });
            operations.push(Operation::Delete { file: file.clone() });
            operations.push(Operation::Create { file: file.clone(), size: 0 });
        }
        let incoming = self.incoming.as_mut().filter(|it| it.index == index);
        let bytes = incoming.as_ref().map_or(0, |it| it.bytes);
        let Some(incoming) = incoming.filter(|it| (it.term, it.bytes) == (term, offset)) else {
            return queue.report(LogEvent::SnapshotWritten { index, bytes });
        };
        incoming.bytes += chunk.data.len() as u64;
        let IncomingSnapshot { owner, bytes, .. } = *incoming;
        operations.push(Operation::Write { file, offset, bytes: chunk.data, sync: true });
        let purpose = match self.incoming.take_if(|_| chunk.done) {
            None => Purpose::Report(Some(LogEvent::SnapshotWritten { index, bytes })),
            Some(_) => Purpose::Verify(Box::new(Verification {
                announced: SnapshotMetadata { index, term, ..SnapshotMetadata::default() },
                decoder: SnapshotDecoder::new(cluster),
                checksums: BlockChecksums::default(),
                found: None,
                offset: 0,
                total: bytes,
            })),
        };
        queue.push(owner, operations, purpose);
    }
}

impl Verification {
    /// Verifies the next bytes of the file. Returns the snapshot's mark once all bytes were read.
    pub(super) fn take(&mut self, bytes: &[u8]) -> Result<Option<SnapshotMetadata>, String> {
        if bytes.is_empty() && self.offset > 0 {
            return Err(format!("only {} of {} bytes are on disk", self.offset, self.total));
        }
        self.decoder.push(bytes);
        self.checksums.push(bytes);
        self.offset += bytes.len() as u64;
        while let Some(item) = self.decoder.item().map_err(|damage| damage.to_string())? {
            if let Item::Mark(mark) = item {
                let (index, term) = (self.announced.index, self.announced.term);
                if (mark.index, mark.term) != (index, term) {
                    return Err(format!(
                        "it is the snapshot of entry {} of term {}, not of {index} of term {term}",
                        mark.index, mark.term
                    ));
                }
                if mark.configuration.voters.is_empty() {
                    return Err("its configuration has no voters".to_owned());
                }
                self.found = Some(mark);
            }
        }
        if self.offset < self.total {
            return Ok(None);
        }
        self.decoder.finish().map_err(|damage| damage.to_string())?;
        Ok(self.found.take())
    }
}
