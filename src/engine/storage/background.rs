//! Background work of the log: compaction and the files of snapshots.
//!
//! # What can go wrong
//!
//! Writing a snapshot of a gigabyte or deleting a hundred segments must not delay a vote. But the
//! disk has a single queue, so every operation submitted before a group delays that group.
//!
//! # The rule
//!
//! All background work goes through one queue. It has at most one operation in flight,
//! and no operation moves more than one part of a snapshot. So a group waits for at most one such
//! operation. The jobs are done in order, so a file is never deleted before an earlier read of it.
//!
//! # When there is no space
//!
//! A snapshot that is being taken or received is given up: its temporary file is deleted, which
//! frees its space for the log, and an event reports the failure. Deletions are retried. All other
//! failures are final for the node, with one exception: a snapshot file that cannot be *read*
//! counts as missing, because peers have copies.

use std::collections::VecDeque;

use kvraft_consensus::known_bugs::Bug;
use kvraft_consensus::types::LogIndex;

use super::api::LogEvent;
use super::disk::{Disk, DiskError, DiskErrorKind, Operation, Outcome};
use super::error::LogError;
use super::io_chain::{IoChain, Purpose};
use super::log::{RETRY_AFTER, SegmentLog};
use super::snapshot_format::{RECEIVING_FILE, TAKING_FILE};

/// Snapshot to which a job belongs: its number among those taken or received, and its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobOwner {
    None,
    Taking(u64, LogIndex),
    Receiving(u64, LogIndex),
}

/// Job to be done in the background.
pub struct Job {
    pub owner: JobOwner,
    pub operations: Vec<Operation>,
    pub purpose: Purpose,
}

/// Queue of background jobs.
#[derive(Default)]
pub struct BackgroundQueue {
    jobs: VecDeque<Job>,
    pub current: Option<(JobOwner, IoChain)>,
    /// All snapshots being taken up to this number were given up.
    pub aborted_takes: u64,
    /// All snapshots being received up to this number were given up.
    pub aborted_receptions: u64,
}

impl BackgroundQueue {
    pub fn push(&mut self, owner: JobOwner, operations: Vec<Operation>, purpose: Purpose) {
        self.jobs.push_back(Job { owner, operations, purpose });
    }

    /// Queues a job before all others, to continue the one that has just ended.
    pub fn push_front(&mut self, owner: JobOwner, operations: Vec<Operation>, purpose: Purpose) {
        self.jobs.push_front(Job { owner, operations, purpose });
    }

    /// Returns the number of waiting jobs.
    pub fn len(&self) -> usize {
        self.jobs.len()
    }

    fn is_aborted(&self, owner: JobOwner) -> bool {
        match owner {
            JobOwner::None => false,
            JobOwner::Taking(number, _) => number <= self.aborted_takes,
            JobOwner::Receiving(number, _) => number <= self.aborted_receptions,
        }
    }
}

impl<D: Disk> SegmentLog<D> {
    /// Deletes the segments that hold only entries up to `to`. Entries that no durable snapshot
    /// mark covers always stay.
    pub fn compact(&mut self, to: LogIndex) {
        let mut to = to.min(self.durable_mark);
        if self.options.bugs.has(Bug::CompactionGap) {
            to = self.last_index;
        }
        let segments = self.segments.range(..self.current.sequence);
        if self.is_damaged {
            return;
        }
        let old: Vec<u64> = segments
            .map(|(sequence, _)| *sequence)
            .take_while(|sequence| self.metadata.first_index_after(*sequence) <= to.next())
            .collect();
        let Some(&last) = old.last() else { return };
        self.metadata.forget_segments(last);
        if let Some(reading) = &mut self.reading {
            reading.forget_before(self.metadata.first_index());
        }
        for sequence in old {
            let Some(segment) = self.segments.remove(&sequence) else { continue };
            self.counts.compacted_bytes += segment.end;
            let delete = Operation::Delete { file: segment.name };
            let operations = vec![delete, Operation::SyncDirectory];
            self.background.push(JobOwner::None, operations, Purpose::Report(None));
        }
        self.start_background();
    }

    /// Starts the next job unless one is in flight.
    pub(super) fn start_background(&mut self) {
        while self.failed.is_none()
            && self.background.current.is_none()
            && let Some(job) = self.background.jobs.pop_front()
        {
            if self.background.is_aborted(job.owner) {
                continue;
            }
            if job.operations.is_empty() {
                self.job_done(job.owner, job.purpose, None);
                continue;
            }
            let chain = IoChain::start(&mut self.disk, job.operations, job.purpose);
            self.background.current = Some((job.owner, chain));
        }
    }

    /// Handles the result of the operation in flight.
    pub(super) fn background_completed(
        &mut self,
        result: Result<Outcome, DiskError>,
    ) -> Result<(), LogError> {
        let Some((owner, mut chain)) = self.background.current.take() else { return Ok(()) };
        let outcome = match (result, chain.operation()) {
            (Ok(outcome), _) => Some(outcome),
            (Err(_), Some(Operation::Read { .. })) => None,
            // The file is missing, which is the purpose of the deletion.
            (Err(error), Some(Operation::Delete { .. }))
                if error.kind == DiskErrorKind::NotFound =>
            {
                Some(Outcome::Done)
            }
            (Err(error), _) if error.kind == DiskErrorKind::NoSpace && owner == JobOwner::None => {
                chain.wait(self.now + RETRY_AFTER);
                self.background.current = Some((owner, chain));
                return Ok(());
            }
            (Err(error), _) if error.kind == DiskErrorKind::NoSpace => {
                self.abort_jobs(owner, &error.to_string());
                return Ok(());
            }
            (Err(error), _) => return Err(error.into()),
        };
        if self.background.is_aborted(owner) {
            return Ok(());
        }
        chain.advance(&mut self.disk);
        if chain.is_finished() {
            self.job_done(owner, chain.purpose, outcome);
        } else {
            self.background.current = Some((owner, chain));
        }
        Ok(())
    }

    /// Gives up the snapshot being taken or received. Reports it after its file was deleted.
    pub(super) fn abort_jobs(&mut self, owner: JobOwner, why: &str) {
        let why = why.to_owned();
        let (file, event) = match owner {
            JobOwner::None => return,
            JobOwner::Taking(number, index) => {
                self.background.aborted_takes = self.background.aborted_takes.max(number);
                self.taking = self.taking.take().filter(|taking| taking.owner != owner);
                (TAKING_FILE, LogEvent::SnapshotFailed { index, why })
            }
            JobOwner::Receiving(number, index) => {
                self.background.aborted_receptions = self.background.aborted_receptions.max(number);
                self.receiving = self.receiving.take().filter(|incoming| incoming.owner != owner);
                (RECEIVING_FILE, LogEvent::SnapshotRejected { index, why })
            }
        };
        let delete = vec![Operation::Delete { file: file.to_owned() }];
        self.background.push_front(JobOwner::None, delete, Purpose::Report(Some(event)));
    }

    /// Handles the end of a job. `outcome` is the result of its last operation.
    fn job_done(&mut self, owner: JobOwner, purpose: Purpose, outcome: Option<Outcome>) {
        let bytes = outcome.map(Outcome::into_bytes);
        match purpose {
            Purpose::Report(event) => self.events.extend(event),
            Purpose::Name { snapshot, bytes, event } => {
                self.snapshots.insert(snapshot.index, (snapshot.term, bytes));
                self.events.push(event);
            }
            Purpose::Verify(verification) => self.verify(owner, verification, bytes),
            Purpose::Send { to, index, offset, total } => {
                self.send_bytes(to, index, offset, total, bytes);
            }
            Purpose::Part { index, at } => self.part_read(index, at, bytes),
            // I/O chains of the log itself, which never run in the background.
            Purpose::Group { .. }
            | Purpose::IdleMark
            | Purpose::ChangeSegment(_)
            | Purpose::Allocation { .. } => {}
        }
    }
}
