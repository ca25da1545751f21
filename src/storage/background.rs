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

use crate::museum::Bug;
use crate::types::LogIndex;

use super::disk::{Disk, DiskError, DiskErrorKind, Operation, Outcome};
use super::error::LogError;
use super::log::{RETRY_AFTER, SegmentLog};
use super::report::LogEvent;
use super::script::{Purpose, Script};
use super::snapshot_format::{RECEIVING_FILE, TAKING_FILE};

/// Snapshot to which a job belongs: its number among those taken or received, and its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    None,
    Taking(u64, LogIndex),
    Receiving(u64, LogIndex),
}

/// Job to be done in the background.
pub struct Job {
    pub owner: Owner,
    pub operations: Vec<Operation>,
    pub purpose: Purpose,
}

/// Queue of background jobs.
#[derive(Default)]
pub struct Lane {
    jobs: VecDeque<Job>,
    pub current: Option<(Owner, Script)>,
    /// All snapshots being taken up to this number were given up.
    pub dead_takes: u64,
    /// All snapshots being received up to this number were given up.
    pub dead_receptions: u64,
}

impl Lane {
    pub fn push(&mut self, owner: Owner, operations: Vec<Operation>, purpose: Purpose) {
        self.jobs.push_back(Job { owner, operations, purpose });
    }

    /// Queues a job before all others, to continue the one that has just ended.
    pub fn push_front(&mut self, owner: Owner, operations: Vec<Operation>, purpose: Purpose) {
        self.jobs.push_front(Job { owner, operations, purpose });
    }

    /// Returns the number of waiting jobs.
    pub fn len(&self) -> usize {
        self.jobs.len()
    }

    fn is_dead(&self, owner: Owner) -> bool {
        match owner {
            Owner::None => false,
            Owner::Taking(number, _) => number <= self.dead_takes,
            Owner::Receiving(number, _) => number <= self.dead_receptions,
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
            .take_while(|sequence| self.contents.first_index_after(*sequence) <= to.next())
            .collect();
        let Some(&last) = old.last() else { return };
        self.contents.forget_segments(last);
        if let Some(reading) = &mut self.reading {
            reading.forget_before(self.contents.first_index());
        }
        for sequence in old {
            let Some(segment) = self.segments.remove(&sequence) else { continue };
            self.counts.compacted_bytes += segment.end;
            let delete = Operation::Delete { file: segment.name };
            let operations = vec![delete, Operation::SyncDirectory];
            self.lane.push(Owner::None, operations, Purpose::Report(None));
        }
        self.start_background();
    }

    /// Starts the next job unless one is in flight.
    pub(super) fn start_background(&mut self) {
        while self.failed.is_none()
            && self.lane.current.is_none()
            && let Some(job) = self.lane.jobs.pop_front()
        {
            if self.lane.is_dead(job.owner) {
                continue;
            }
            if job.operations.is_empty() {
                self.job_done(job.owner, job.purpose, None);
                continue;
            }
            let script = Script::start(&mut self.disk, job.operations, job.purpose);
            self.lane.current = Some((job.owner, script));
        }
    }

    /// Handles the result of the operation in flight.
    pub(super) fn background_completed(
        &mut self,
        result: Result<Outcome, DiskError>,
    ) -> Result<(), LogError> {
        let Some((owner, mut script)) = self.lane.current.take() else { return Ok(()) };
        let outcome = match (result, script.operation()) {
            (Ok(outcome), _) => Some(outcome),
            (Err(_), Some(Operation::Read { .. })) => None,
            // The file is missing, which is the purpose of the deletion.
            (Err(error), Some(Operation::Delete { .. }))
                if error.kind == DiskErrorKind::NotFound =>
            {
                Some(Outcome::Done)
            }
            (Err(error), _) if error.kind == DiskErrorKind::NoSpace && owner == Owner::None => {
                script.wait(self.now + RETRY_AFTER);
                self.lane.current = Some((owner, script));
                return Ok(());
            }
            (Err(error), _) if error.kind == DiskErrorKind::NoSpace => {
                self.give_up(owner, &error.to_string());
                return Ok(());
            }
            (Err(error), _) => return Err(error.into()),
        };
        if self.lane.is_dead(owner) {
            return Ok(());
        }
        script.advance(&mut self.disk);
        if script.is_finished() {
            self.job_done(owner, script.purpose, outcome);
        } else {
            self.lane.current = Some((owner, script));
        }
        Ok(())
    }

    /// Gives up the snapshot being taken or received. Reports it after its file was deleted.
    pub(super) fn give_up(&mut self, owner: Owner, why: &str) {
        let why = why.to_owned();
        let (file, event) = match owner {
            Owner::None => return,
            Owner::Taking(number, index) => {
                self.lane.dead_takes = self.lane.dead_takes.max(number);
                self.taking = self.taking.take().filter(|taking| taking.owner != owner);
                (TAKING_FILE, LogEvent::SnapshotFailed { index, why })
            }
            Owner::Receiving(number, index) => {
                self.lane.dead_receptions = self.lane.dead_receptions.max(number);
                self.receiving = self.receiving.take().filter(|coming| coming.owner != owner);
                (RECEIVING_FILE, LogEvent::SnapshotRejected { index, why })
            }
        };
        let delete = vec![Operation::Delete { file: file.to_owned() }];
        self.lane.push_front(Owner::None, delete, Purpose::Report(Some(event)));
    }

    /// Handles the end of a job. `outcome` is the result of its last operation.
    fn job_done(&mut self, owner: Owner, purpose: Purpose, outcome: Option<Outcome>) {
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
