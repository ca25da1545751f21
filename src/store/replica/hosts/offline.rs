//! Reading and rewriting the log of a node that does not run.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;

use super::revision_jump::RevisionJump;
use crate::snapshot_install::load;
use kvraft_core_api::{Entry, FaultModel, Persist, SnapshotMetadata, ToBytes};
use kvraft_kv::revision_bump::bump_revision;
use kvraft_kv::{AppliedState, StateMachine, StateMachineOptions};
use kvraft_storage::{
    Completion, Disk, DiskError, Identity, LogError, LogEvent, LogOptions, Operation, OperationId,
    Outcome, Recovered, SegmentLog,
};
use kvraft_types::{Instant, WriteId};

/// Number of bytes of entries per read.
const READ_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub enum RewriteError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("{0}")]
    Failed(String),
}

/// Disk that finishes each operation when it is submitted.
struct BlockingDisk<D> {
    disk: D,
    submitted: u64,
    completions: Rc<RefCell<VecDeque<Completion>>>,
}

impl<D: Disk> Disk for BlockingDisk<D> {
    fn submit(&mut self, operation: Operation) -> OperationId {
        self.submitted += 1;
        let (id, result) = (OperationId(self.submitted), self.disk.execute(operation));
        let times = Default::default();
        self.completions.borrow_mut().push_back(Completion { id, result, times });
        id
    }

    fn complete(&mut self) -> Option<Completion> {
        self.completions.borrow_mut().pop_front()
    }

    fn execute(&mut self, operation: Operation) -> Result<Outcome, DiskError> {
        self.disk.execute(operation)
    }
}

/// Log whose methods return when their work is durable.
pub struct OfflineLog<D: Disk> {
    log: SegmentLog<BlockingDisk<D>>,
    completions: Rc<RefCell<VecDeque<Completion>>>,
    /// Contents at the time of opening.
    pub recovered: Recovered,
}

impl<D: Disk> OfflineLog<D> {
    pub fn open(disk: D, identity: Identity, options: LogOptions) -> Result<Self, RewriteError> {
        let completions = Rc::default();
        let disk = BlockingDisk { disk, submitted: 0, completions: Rc::clone(&completions) };
        let (log, recovered) = SegmentLog::open(disk, identity, options)?;
        Ok(OfflineLog { log, completions, recovered })
    }

    /// Lets the log work until it reports an event that is `wanted`.
    fn wait_for(&mut self, wanted: fn(&LogEvent) -> bool) -> Result<LogEvent, RewriteError> {
        loop {
            for event in self.log.poll(Instant::default())? {
                if let LogEvent::SnapshotFailed { why, .. } = event {
                    return Err(RewriteError::Failed(format!("cannot write the snapshot: {why}")));
                } else if wanted(&event) {
                    return Ok(event);
                }
            }
            self.log.flush();
            if self.completions.borrow().is_empty() {
                let why = match self.log.status().full {
                    true => "there is no space on the disk",
                    false => "the disk did not finish its work",
                };
                return Err(RewriteError::Failed(why.to_owned()));
            }
        }
    }

    /// Returns the state after all entries, committed or not.
    pub fn replay(&mut self) -> Result<StateMachine, RewriteError> {
        let mut state = AppliedState::new(StateMachineOptions::default(), FaultModel::Crash);
        load(&mut self.log, &self.recovered.snapshot, &mut state)?;
        while state.index() < self.recovered.last_index {
            let next = state.index().next();
            self.log.read(next, self.recovered.last_index, READ_BYTES);
            let is_read =
                |it: &_| matches!(it, LogEvent::Read { .. } | LogEvent::ReadFailed { .. });
            let entries = match self.wait_for(is_read)? {
                LogEvent::Read { entries, .. } if !entries.is_empty() => entries,
                _ => return Err(RewriteError::Failed(format!("cannot read entry {next}"))),
            };
            entries.iter().for_each(|entry| drop(state.apply(entry)));
        }
        let machine = state.into_machine();
        match machine.outgrown() {
            Some(to) => Err(RewriteError::Failed(format!("version {to} needs a newer program"))),
            None => Ok(machine),
        }
    }

    /// Returns the state with which a recovery continues: that after all entries and one more,
    /// which `mark` describes.
    pub fn recovered_state(
        &mut self,
        mark: &SnapshotMetadata,
        jump: RevisionJump,
    ) -> Result<StateMachine, RewriteError> {
        let mut machine = self.replay()?;
        machine.skip(mark.index);
        machine.set_members(&mark.configuration.members(), &mark.configuration.voters);
        let amount = jump.amount(machine.revision()).map_err(RewriteError::Failed)?;
        bump_revision(&mut machine, amount).map_err(RewriteError::Failed)?;
        Ok(machine)
    }

    /// Appends `entry` and sets the hard state, in one step.
    pub fn append(self, entry: Entry, hard_state: impl ToBytes) -> Result<(), RewriteError> {
        self.persist(None, vec![entry], hard_state)
    }

    /// Replaces the contents with a snapshot, whose parts `parts` returns one after the other.
    pub fn install(
        mut self,
        mark: &SnapshotMetadata,
        hard_state: impl ToBytes,
        parts: &mut dyn FnMut() -> Result<Option<Bytes>, String>,
    ) -> Result<(), RewriteError> {
        self.log.snapshot_begin(mark.clone());
        while let Some(part) = parts().map_err(RewriteError::Failed)? {
            self.log.snapshot_write(&part);
            self.wait_for(|event| matches!(event, LogEvent::SnapshotPartWritten))?;
        }
        self.log.snapshot_finish();
        self.wait_for(|event| matches!(event, LogEvent::SnapshotSaved { .. }))?;
        self.persist(Some(mark.clone()), Vec::new(), hard_state)
    }

    fn persist(
        mut self,
        snapshot: Option<SnapshotMetadata>,
        entries: Vec<Entry>,
        hard_state: impl ToBytes,
    ) -> Result<(), RewriteError> {
        self.log.append(&Persist {
            seq: WriteId(1),
            discard_log: snapshot.is_some(),
            snapshot,
            hard_state: Some(hard_state),
            truncate_from: None,
            entries,
        });
        self.wait_for(|event| matches!(event, LogEvent::Durable(_))).map(drop)
    }
}
