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

use bytes::Bytes;

use kvraft_consensus::types::{LogIndex, Term};
use kvraft_consensus::{SnapshotChunk, SnapshotMetadata};

use super::api::LogEvent;
use super::background::JobOwner;
use super::disk::{Disk, Operation};
use super::io_chain::{Purpose, Verification};
use super::log::SegmentLog;
use super::snapshot_format::{Item, RECEIVING_FILE, SnapshotDecoder};
use super::snapshots::READ_CHUNK;

/// Snapshot that is being received.
pub struct IncomingSnapshot {
    pub owner: JobOwner,
    announced: SnapshotMetadata,
    /// Bytes written or queued to be written.
    bytes: u64,
}

impl<D: Disk> SegmentLog<D> {
    /// Receives a chunk of the snapshot of entry `index`, which has `term`. Offset 0 begins a new
    /// transfer. Answered by [`LogEvent::SnapshotWritten`] with the number of bytes that have
    /// arrived, whether the chunk fitted or not. The last chunk is answered by
    /// [`LogEvent::SnapshotReceived`] or [`LogEvent::SnapshotRejected`].
    pub fn receive_snapshot(
        &mut self,
        index: LogIndex,
        term: Term,
        offset: u64,
        chunk: SnapshotChunk,
    ) {
        let mut operations = Vec::new();
        if offset == 0 {
            operations = self.begin_reception(index, term);
        }
        let fits = |incoming: &&mut IncomingSnapshot| {
            (incoming.announced.index, incoming.announced.term, incoming.bytes)
                == (index, term, offset)
        };
        let Some(incoming) = self.receiving.as_mut().filter(fits) else {
            let here = self.receiving.as_ref().filter(|incoming| incoming.announced.index == index);
            let bytes = here.map_or(0, |incoming| incoming.bytes);
            let event = LogEvent::SnapshotWritten { index, bytes };
            self.background.push(JobOwner::None, Vec::new(), Purpose::Report(Some(event)));
            return self.start_background();
        };
        incoming.bytes += chunk.data.len() as u64;
        let (owner, bytes) = (incoming.owner, incoming.bytes);
        let file = RECEIVING_FILE.to_owned();
        operations.push(Operation::Write { file, offset, bytes: chunk.data, sync: true });
        let event = LogEvent::SnapshotWritten { index, bytes };
        let purpose = match chunk.done {
            false => Purpose::Report(Some(event)),
            true => self.verification(),
        };
        self.background.push(owner, operations, purpose);
        self.start_background();
    }

    fn begin_reception(&mut self, index: LogIndex, term: Term) -> Vec<Operation> {
        if let Some(IncomingSnapshot { owner: JobOwner::Receiving(number, _), .. }) =
            self.receiving.take()
        {
            self.background.aborted_receptions = self.background.aborted_receptions.max(number);
        }
        self.receptions += 1;
        let owner = JobOwner::Receiving(self.receptions, index);
        let announced = SnapshotMetadata { index, term, ..SnapshotMetadata::default() };
        self.receiving = Some(IncomingSnapshot { owner, announced, bytes: 0 });
        let file = RECEIVING_FILE.to_owned();
        vec![Operation::Delete { file: file.clone() }, Operation::Create { file, size: 0 }]
    }

    /// Returns the job that reads back and verifies the complete file.
    fn verification(&mut self) -> Purpose {
        let Some(incoming) = self.receiving.take() else { return Purpose::Report(None) };
        Purpose::Verify(Box::new(Verification {
            announced: incoming.announced,
            decoder: SnapshotDecoder::new(self.identity.cluster),
            found: None,
            offset: 0,
            total: incoming.bytes,
        }))
    }

    /// Continues the verification after the last chunk was written or the next piece was read back.
    pub(super) fn verify(
        &mut self,
        owner: JobOwner,
        mut verification: Box<Verification>,
        bytes: Option<Bytes>,
    ) {
        let verified = match bytes {
            Some(bytes) => verification.take(&bytes),
            None => Err("it cannot be read back".to_owned()),
        };
        match verified {
            Err(why) => self.abort_jobs(owner, &why),
            Ok(None) => {
                let (file, offset) = (RECEIVING_FILE.to_owned(), verification.offset);
                let read = vec![Operation::Read { file, offset, length: READ_CHUNK }];
                self.background.push_front(owner, read, Purpose::Verify(verification));
            }
            Ok(Some(snapshot)) => {
                let event = LogEvent::SnapshotReceived { snapshot: snapshot.clone() };
                let total = verification.total;
                self.name_snapshot(owner, None, RECEIVING_FILE, snapshot, total, event);
            }
        }
    }
}

impl Verification {
    /// Verifies the next bytes of the file. Returns the snapshot's mark once all bytes were read.
    fn take(&mut self, bytes: &[u8]) -> Result<Option<SnapshotMetadata>, String> {
        if bytes.is_empty() && self.offset > 0 {
            return Err(format!("only {} of {} bytes are on disk", self.offset, self.total));
        }
        self.decoder.push(bytes);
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
