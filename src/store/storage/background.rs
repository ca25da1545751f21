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
//! counts as missing, because it can be [replaced](super::snapshot_repair).

use std::collections::VecDeque;

use super::api::LogEvent;
use super::disk::{Disk, DiskError, DiskErrorKind, Operation, Outcome};
use super::error::LogError;
use super::io_chain::{IoChain, LogIo, Purpose, RETRY_AFTER};
use super::snapshot_format::{RECEIVING_FILE, TAKING_FILE, parse_snapshot_name};
use kvraft_types::LogIndex;

/// Snapshot to which a job belongs: its number among those taken or received, and its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobOwner {
    None,
    Taking(u64, LogIndex),
    Receiving(u64, LogIndex),
}

/// Job to be done in the background.
struct Job {
    owner: JobOwner,
    operations: Vec<Operation>,
    purpose: Purpose,
}

/// Queue of background jobs.
#[derive(Default)]
pub struct BackgroundQueue {
    jobs: VecDeque<Job>,
    current: Option<(JobOwner, IoChain)>,
    /// All snapshots being taken up to this number were given up.
    aborted_takes: u64,
    /// All snapshots being received up to this number were given up.
    aborted_receptions: u64,
}

/// Job that has ended, and the result of its last operation.
pub type FinishedJob = (JobOwner, Purpose, Option<Outcome>);

impl BackgroundQueue {
    pub fn push(&mut self, owner: JobOwner, operations: Vec<Operation>, purpose: Purpose) {
        self.jobs.push_back(Job { owner, operations, purpose });
    }

    /// Queues a job before all others, to continue the one that has just ended.
    pub fn push_front(&mut self, owner: JobOwner, operations: Vec<Operation>, purpose: Purpose) {
        self.jobs.push_front(Job { owner, operations, purpose });
    }

    /// Reports `event` after the jobs that are waiting.
    pub fn report(&mut self, event: LogEvent) {
        self.push(JobOwner::None, Vec::new(), Purpose::Report(Some(event)));
    }

    pub fn delete(&mut self, file: String) {
        let operations = vec![Operation::Delete { file }, Operation::SyncDirectory];
        self.push(JobOwner::None, operations, Purpose::Report(None));
    }

    /// Returns the number of waiting jobs.
    pub fn len(&self) -> usize {
        self.jobs.len()
    }

    /// Returns the job in flight.
    pub fn current(&self) -> Option<&IoChain> {
        self.current.as_ref().map(|(_, chain)| chain)
    }

    pub fn retry(&mut self, io: &mut LogIo<impl Disk>) {
        self.current.iter_mut().for_each(|(_, chain)| chain.retry(io));
    }

    /// Starts the next job unless one is in flight. Returns a job that has no operations.
    pub fn start(&mut self, disk: &mut impl Disk) -> Option<FinishedJob> {
        while self.current.is_none() {
            let Job { owner, operations, purpose } = self.jobs.pop_front()?;
            match self.is_aborted(owner) {
                true => {}
                false if operations.is_empty() => return Some((owner, purpose, None)),
                false => self.current = Some((owner, IoChain::start(disk, operations, purpose))),
            }
        }
        None
    }

    /// Handles the result of the operation in flight. Returns its job if that has succeeded.
    pub fn completed(
        &mut self,
        io: &mut LogIo<impl Disk>,
        result: Result<Outcome, DiskError>,
    ) -> Result<Option<FinishedJob>, LogError> {
        let Some((owner, mut chain)) = self.current.take() else { return Ok(None) };
        let outcome = match result {
            Ok(outcome) => Some(outcome),
            Err(error) => match (chain.operation(), error.kind) {
                (Some(Operation::Read { .. }), _) => None,
                // The file is missing, which is the purpose of the deletion.
                (Some(Operation::Delete { .. }), DiskErrorKind::NotFound) => Some(Outcome::Done),
                // An empty file was to stand in for a snapshot that is damaged and not missing.
                (Some(Operation::Create { file, .. }), DiskErrorKind::Exists)
                    if parse_snapshot_name(file).is_some() =>
                {
                    Some(Outcome::Done)
                }
                (_, DiskErrorKind::NoSpace) if owner == JobOwner::None => {
                    chain.wait(io.now + RETRY_AFTER);
                    self.current = Some((owner, chain));
                    return Ok(None);
                }
                (_, DiskErrorKind::NoSpace) => {
                    let lacked_space = true;
                    self.give_up(owner, error.to_string(), lacked_space);
                    return Ok(None);
                }
                _ => return Err(error.into()),
            },
        };
        if !self.is_aborted(owner) {
            chain.advance(&mut io.disk);
            if chain.is_finished() {
                return Ok(Some((owner, chain.purpose, outcome)));
            }
            self.current = Some((owner, chain));
        }
        Ok(None)
    }

    /// Gives up the snapshot being taken or received. Reports it after its file was deleted.
    pub fn abort(&mut self, owner: JobOwner, why: String) {
        let lacked_space = false;
        self.give_up(owner, why, lacked_space);
    }

    fn give_up(&mut self, owner: JobOwner, why: String, lacked_space: bool) {
        self.drop_jobs(owner);
        let (file, event) = match owner {
            JobOwner::None => return,
            JobOwner::Taking(_, index) => (TAKING_FILE, LogEvent::SnapshotFailed { index, why }),
            JobOwner::Receiving(_, index) => {
                (RECEIVING_FILE, LogEvent::SnapshotRejected { index, why, lacked_space })
            }
        };
        let delete = vec![Operation::Delete { file: file.to_owned() }];
        self.push_front(JobOwner::None, delete, Purpose::Report(Some(event)));
    }

    pub fn drop_jobs(&mut self, owner: JobOwner) {
        match owner {
            JobOwner::None => {}
            JobOwner::Taking(n, _) => self.aborted_takes = self.aborted_takes.max(n),
            JobOwner::Receiving(n, _) => self.aborted_receptions = self.aborted_receptions.max(n),
        }
    }

    pub fn is_aborted(&self, owner: JobOwner) -> bool {
        match owner {
            JobOwner::None => false,
            JobOwner::Taking(number, _) => number <= self.aborted_takes,
            JobOwner::Receiving(number, _) => number <= self.aborted_receptions,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_jobs_of_a_dropped_snapshot_are_skipped() {
        let (mut queue, mut disk) = (BackgroundQueue::default(), crate::MemoryDisk::new());
        let [old, new] = [1, 2].map(|number| JobOwner::Taking(number, LogIndex(9)));
        for owner in [old, new, old] {
            queue.push(owner, Vec::new(), Purpose::Report(None));
        }
        queue.drop_jobs(old);
        assert!(std::iter::from_fn(|| queue.start(&mut disk)).map(|job| job.0).eq([new]));
    }
}
