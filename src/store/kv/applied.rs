//! The state machine as a replica uses it: apply, read, snapshot and restore.

use bytes::Bytes;

use crate::auth::{Caller, EntryResult, Envelope, Requirement};
use crate::cluster_info::ClusterInfo;
use crate::limits::RequestLimits;
use crate::store::KEYS_PER_STEP;
use crate::version::{AUTH_VERSION, CLUSTER_INFO_VERSION};
use crate::{
    Command, LeaseStatus, MachineSnapshot, Operation, OperationResult, Query, Restore,
    StateMachine, StateMachineOptions,
};
use kvraft_core_api::{
    Capabilities, Configuration, Entry, FaultModel, Payload, SignedCommand, SnapshotMetadata,
};
use kvraft_types::{LeaseId, LogIndex, Revision, Term};

/// Size that no entry of a revocation exceeds, even with a session, a caller and a signature.
const MAX_REVOCATION_BYTES: usize = 4096;

/// State after the applied entries. A clone takes O(1).
#[derive(Clone, Debug)]
pub struct AppliedState {
    machine: StateMachine,
    capabilities: Capabilities,
    /// Term of the last entry, and the configuration active there.
    pub term: Term,
    pub configuration: Configuration,
    staged: Option<Box<StagedEntry>>,
}

/// Copy of the state machine to which the next entry is being applied in steps.
#[derive(Clone, Debug)]
struct StagedEntry {
    machine: StateMachine,
    result: EntryResult,
}

/// Amount of stored data and of history. Each field is the state machine's figure of that name.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub revision: Revision,
    pub compacted_revision: Revision,
    pub last_compaction: Option<Revision>,
    pub size: u64,
    pub present_size: u64,
    pub past_size: u64,
    pub past_bytes: u64,
    pub has_garbage: bool,
}

impl AppliedState {
    pub fn new(options: StateMachineOptions, model: FaultModel) -> AppliedState {
        let (mut machine, capabilities) = (StateMachine::with(options), model.capabilities());
        if !capabilities.upgrades {
            machine.start_at(options.fixed_version);
        }
        let configuration = Configuration::default();
        AppliedState { machine, capabilities, term: Term(0), configuration, staged: None }
    }

    /// Does a step of the work for the next entry, which has no visible effect. Returns true once
    /// [`apply`](Self::apply) takes little time. Only the revocation of a lease with many keys
    /// needs steps.
    pub fn prepare(&mut self, entry: &Entry) -> bool {
        if let Some(staged) = &mut self.staged {
            return staged.machine.store.continue_staging();
        }
        let store = &self.machine.store;
        let Payload::Command(command) = &entry.payload else { return true };
        if !store.may_need_staging() || command.len() > MAX_REVOCATION_BYTES {
            return true;
        }
        let Ok(Some((Operation::LeaseRevoke { id }, _))) =
            self.decode_write(command, RequestLimits::FIXED)
        else {
            return true;
        };
        if !store.needs_staging(id) {
            return true;
        }
        if !store.is_finished() {
            self.machine.finish_deletions(KEYS_PER_STEP);
            return false;
        }
        let mut machine = self.machine.clone();
        machine.store.arm_staging();
        let result = machine.apply_entry(entry.index, self.unsigned(command));
        self.staged = Some(Box::new(StagedEntry { machine, result }));
        false
    }

    /// True if the next entry replaces the whole state machine, which may take long to drop.
    pub fn is_staged(&self) -> bool {
        self.staged.is_some()
    }

    /// Applies the next entry, and returns the result of its command.
    pub fn apply(&mut self, entry: &Entry) -> Option<EntryResult> {
        self.term = entry.term;
        let mut result = None;
        match &entry.payload {
            Payload::Command(_) if let Some(mut staged) = self.staged.take() => {
                assert_eq!(staged.machine.applied_index(), entry.index, "another entry is staged");
                while !staged.machine.store.continue_staging() {}
                self.machine = staged.machine;
                result = Some(staged.result);
            }
            Payload::Command(it) => {
                result = Some(self.machine.apply_entry(entry.index, self.unsigned(it)))
            }
            Payload::Noop | Payload::Configuration(_) => self.machine.skip(entry.index),
        }
        let knows_members = OperationResult::Raised { version: CLUSTER_INFO_VERSION };
        if let Payload::Configuration(configuration) = &entry.payload {
            self.configuration.clone_from(configuration);
        } else if result.as_ref()?.outcome().is_none_or(|it| it.effect != knows_members) {
            return result;
        }
        self.machine.set_members(&self.configuration.members(), &self.configuration.voters);
        result
    }

    /// Continues the work that entries have left: see [`StateMachine::finish_deletions`].
    pub fn finish_deletions(&mut self, keys: usize) -> bool {
        self.machine.finish_deletions(keys);
        self.machine.is_finished()
    }

    /// Returns `None` until all deletions are finished.
    pub fn snapshot(&self) -> Option<(SnapshotMetadata, MachineSnapshot)> {
        let parts = self.machine.is_finished().then(|| self.machine.snapshot())?;
        let (index, configuration) = (self.index(), self.configuration.clone());
        Some((SnapshotMetadata { index, term: self.term, configuration }, parts))
    }

    /// Drops the keys to make room for a snapshot, and returns the old state machine. The state
    /// then counts as that of index 0, but keeps its users and members for requests of its status.
    pub fn clear(&mut self) -> StateMachine {
        self.staged = None;
        let (applied, store) = Default::default();
        let empty = StateMachine { applied, store, ..self.machine.clone() };
        std::mem::replace(&mut self.machine, empty)
    }

    pub fn begin_restore(&self) -> Restore {
        self.machine.restore()
    }

    /// Replaces the state by the snapshot of `mark`, and returns the old state machine.
    pub fn restore(
        &mut self,
        mark: SnapshotMetadata,
        parts: Restore,
    ) -> Result<StateMachine, String> {
        let machine = parts.finish().map_err(|error| error.to_string())?;
        if machine.applied_index() != mark.index {
            return Err(format!("it holds the state as of {}", machine.applied_index()));
        }
        (self.term, self.configuration) = (mark.term, mark.configuration);
        self.staged = None;
        Ok(std::mem::replace(&mut self.machine, machine))
    }

    pub fn into_machine(self) -> StateMachine {
        self.machine
    }

    fn unsigned<'a>(&self, command: &'a [u8]) -> &'a [u8] {
        if self.capabilities.signatures { SignedCommand::strip(command) } else { command }
    }
}

/// The read view.
impl AppliedState {
    /// Returns the whole state, for the replica's driver and its status.
    pub fn machine(&self) -> &StateMachine {
        &self.machine
    }

    pub fn index(&self) -> LogIndex {
        self.machine.applied_index()
    }

    pub fn version(&self) -> u16 {
        self.machine.version()
    }

    /// Returns the version that the log demands, if this program lacks it.
    pub fn outgrown(&self) -> Option<u16> {
        self.machine.outgrown()
    }

    /// Returns `None` while unfinished deletions would make the hash slow to compute.
    pub fn hash(&self) -> Option<u128> {
        self.machine.is_finished().then(|| self.machine.state_hash())
    }

    pub fn cluster_info(&self) -> &ClusterInfo {
        self.machine.cluster_info()
    }

    #[inline]
    pub fn usage(&self) -> Usage {
        Usage {
            revision: self.machine.revision(),
            compacted_revision: self.machine.compacted_revision(),
            last_compaction: self.machine.last_compaction(),
            size: self.machine.size(),
            present_size: self.machine.present_size(),
            past_size: self.machine.past_size(),
            past_bytes: self.machine.past_bytes(),
            has_garbage: self.machine.has_garbage(),
        }
    }

    pub fn lease(&self, id: LeaseId) -> Option<LeaseStatus> {
        self.machine.lease(id)
    }

    pub fn leases_after(&self, id: LeaseId) -> impl Iterator<Item = LeaseStatus> {
        self.machine.leases_after(id)
    }

    /// Answers an anonymous query. The node itself answers those of users.
    pub fn query(&self, query: &[u8]) -> Result<Bytes, String> {
        let query = Query::decode(query).map_err(|error| error.to_string())?;
        let allowed = self.machine.authorize(&Caller::Anonymous, Requirement::Query(&query));
        allowed.map(|()| self.machine.query(&query).encode()).map_err(|error| error.to_string())
    }

    /// Validates a write. Returns its operation unless that concerns users, and whether its caller
    /// has the right to it now.
    pub fn decode_write(
        &self,
        write: &Bytes,
        limits: RequestLimits,
    ) -> Result<Option<(Operation, bool)>, String> {
        let Envelope { caller, operation: None, command } = self.machine.open(self.unsigned(write))
        else {
            return Ok(None);
        };
        let command = Command::decode_shared(&write.slice_ref(command));
        let command = command.map_err(|error| error.to_string())?;
        command.validate_for(limits).map_err(|error| error.to_string())?;
        let allowed = self.machine.authorize(&caller, Requirement::Operation(&command.operation));
        Ok(Some((command.operation, allowed.is_ok())))
    }

    /// Encodes a write of the cluster itself.
    pub fn encode_write(&self, operation: Operation) -> Bytes {
        let has_users = self.version() >= AUTH_VERSION && self.capabilities.users;
        let needs_caller = !operation.is_internal() && has_users;
        let command = Command { session: None, operation }.encode();
        if needs_caller { Caller::System.wrap(&command) } else { command }
    }

    /// Returns the outcome of a signed write that is applied already. A client sends such a write
    /// to all members, so it often reaches a slow one only after the commit.
    pub fn saved_outcome(&self, write: &Bytes) -> Option<Bytes> {
        let signed = self.capabilities.signatures.then(|| SignedCommand::open(write))??;
        Some(self.machine.repeated_outcome(&Command::stamp(signed.command)?)?.encode())
    }
}
