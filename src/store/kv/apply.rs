//! Application of one log entry: its caller is checked, then its session, then the alarms.

use super::auth::{AuthError, AuthOperation, Caller, EntryResult, Envelope, Requirement};
use super::cluster_info::ClusterInfo;
use super::limits::{BOUNDED_WORK_VERSION, RequestLimits};
use super::store::Store;
use super::version::{AUTH_VERSION, CLUSTER_INFO_VERSION, HISTORY_VERSION, PACED_SWEEP_VERSION};
use super::{
    AlarmKind, Command, DecodeError, Operation, OperationResult, Outcome, Refusal, SessionId,
    SessionStamp, StateMachine, sweep_pace,
};
use kvraft_types::LogIndex;
use kvraft_types::known_bugs::{AccessBug, Bug};

impl StateMachine {
    /// Applies the entry at `index`. This cannot fail, and depends only on the state and the bytes:
    /// every replica refuses the same invalid commands.
    ///
    /// # Panics
    ///
    /// If `index` is not the next one: an entry was lost or applied twice, and it is not safe to
    /// continue.
    pub fn apply_entry(&mut self, index: LogIndex, entry: &[u8]) -> EntryResult {
        self.advance(index);
        let Envelope { mut caller, operation, command } = self.open(entry);
        if self.options.bugs.is(AccessBug::QuotaSkipsCheck)
            && self.cluster_info.is_raised(AlarmKind::NoSpace)
        {
            caller = Caller::System;
        }
        let result = match operation {
            Some(operation) => self.change_auth(&caller, operation).map(|()| None),
            None => self.apply_command(index, &caller, command).map(Some),
        };
        if self.has_bug(Bug::DivergentApply)
            && self.options.replica % 2 == 1
            && index.0.is_multiple_of(16)
        {
            self.store.consume_revision();
        }
        match result {
            Ok(Some(outcome)) => EntryResult::Command(outcome),
            Ok(None) => EntryResult::AuthChanged,
            Err(error) => EntryResult::Refused(error),
        }
    }

    /// Same as [`StateMachine::apply_entry`], for a log without users. An [`Outcome`] cannot
    /// express their results, so these appear as [`Refusal::UnknownVersion`].
    ///
    /// # Panics
    ///
    /// If `index` is not the next one.
    pub fn apply(&mut self, index: LogIndex, command: &[u8]) -> Outcome {
        match self.apply_entry(index, command) {
            EntryResult::Command(outcome) => outcome,
            _ => self.refused(Refusal::UnknownVersion),
        }
    }

    /// Returns the outcome of a command that its session has seen before. It ignores users.
    pub(crate) fn repeated_outcome(&self, stamp: &SessionStamp) -> Option<Outcome> {
        Some(self.sessions.repeated(stamp)?.unwrap_or_else(|refusal| self.refused(refusal)))
    }

    /// Returns true if the session has written, and is not forgotten yet.
    pub fn has_session(&self, id: SessionId) -> bool {
        self.sessions.contains(id)
    }

    /// Decodes an entry as a machine of this version does.
    pub fn open<'a>(&self, entry: &'a [u8]) -> Envelope<'a> {
        match self.version >= AUTH_VERSION {
            true => Envelope::open(entry),
            false => Envelope::anonymous(entry),
        }
    }

    fn change_auth(&mut self, caller: &Caller, operation: AuthOperation) -> Result<(), AuthError> {
        if matches!(operation, AuthOperation::PutToken { .. }) && *caller != Caller::System {
            return Err(AuthError::PermissionDenied);
        }
        self.authorize(caller, Requirement::Root)?;
        self.auth.apply(operation)
    }

    fn apply_command(
        &mut self,
        index: LogIndex,
        caller: &Caller,
        command: &[u8],
    ) -> Result<Outcome, AuthError> {
        let Command { session, operation } = match decode_and_validate(command, self.version) {
            Ok(Command { operation: Operation::RaiseVersion { to }, .. }) => {
                return Ok(self.raise(to).unwrap_or_else(|refusal| self.refused(refusal)));
            }
            Ok(command) => command,
            Err(refusal) => return Ok(self.refused(refusal)),
        };
        if self.version >= PACED_SWEEP_VERSION {
            self.store.sweep_changes(sweep_pace::of_operation(&operation));
        }
        let Some(stamp) = session.filter(|_| !self.has_bug(Bug::NoSessions)) else {
            self.authorize(caller, Requirement::Operation(&operation))?;
            return Ok(execute(&mut self.store, &mut self.cluster_info, operation));
        };
        // The session does not store this error: the client logs in and repeats the command.
        let rights = self.auth.rights(caller, self.options.bugs)?;
        let user = caller.user().filter(|_| self.auth.is_enabled());
        let (store, cluster_info, mut is_retry) = (&mut self.store, &mut self.cluster_info, true);
        let stored = self.sessions.once(index, &stamp, user, || {
            is_retry = false;
            let needed = Requirement::Operation(&operation);
            let is_allowed = rights.is_none_or(|rights| rights.include(needed, store));
            is_allowed.then(|| execute(store, cluster_info, operation))
        });
        match stored {
            Ok(Some(mut outcome)) => {
                rights.filter(|_| is_retry).inspect(|rights| rights.redact(&mut outcome));
                Ok(outcome)
            }
            Ok(None) => Err(AuthError::PermissionDenied),
            Err(refusal) => Ok(self.refused(refusal)),
        }
    }

    fn refused(&self, refusal: Refusal) -> Outcome {
        Outcome { revision: self.store.revision(), effect: OperationResult::Refused(refusal) }
    }

    fn has_bug(&self, bug: Bug) -> bool {
        self.options.bugs.is(bug)
    }

    /// Raises a new machine to `version` without entries of the log.
    pub(crate) fn start_at(&mut self, version: u16) {
        for to in self.version + 1..=version {
            self.raise(to).expect("each version follows the one before");
        }
    }

    pub(super) fn raise(&mut self, to: u16) -> Result<Outcome, Refusal> {
        if self.version.checked_add(1) != Some(to) {
            return Err(Refusal::UnknownVersion);
        }
        if to > self.options.supports {
            self.outgrown.get_or_insert(to);
        }
        self.version = to;
        self.expire_sessions();
        if to == HISTORY_VERSION {
            self.store.keep_history();
        }
        if to == CLUSTER_INFO_VERSION {
            self.store.clear_marks();
        }
        if to == BOUNDED_WORK_VERSION {
            self.store.bound_entries();
        }
        let revision = self.store.revision();
        Ok(Outcome { revision, effect: OperationResult::Raised { version: to } })
    }
}

/// Performs a valid operation, unless an alarm forbids it.
fn execute(store: &mut Store, cluster_info: &mut ClusterInfo, operation: Operation) -> Outcome {
    let done = match operation {
        Operation::Alarm(update) => cluster_info.update_alarm(update),
        Operation::Announce(announcement) => cluster_info.announce(announcement),
        Operation::Enlist { node } => cluster_info.enlist(node),
        operation => match cluster_info.refuses(&operation) {
            Some(refusal) => Err(refusal),
            None => return store.operate(operation),
        },
    };
    Outcome { revision: store.revision(), effect: done.unwrap_or_else(OperationResult::Refused) }
}

/// Decodes a command as a machine of `version`, or returns the reason to refuse it.
fn decode_and_validate(bytes: &[u8], version: u16) -> Result<Command, Refusal> {
    let command = Command::decode_for(bytes, version).map_err(|error| match error {
        // A newer client wrote a kind that this version does not know.
        DecodeError::UnknownVersion { .. } | DecodeError::UnknownKind { .. } => {
            Refusal::UnknownVersion
        }
        DecodeError::Malformed { .. } | DecodeError::TooLarge { .. } => Refusal::Malformed,
    })?;
    command.validate_for(RequestLimits::of_version(version)).map_err(|_| Refusal::Malformed)?;
    Ok(command)
}
