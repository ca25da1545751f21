//! Restoration of a machine from the parts of a snapshot: see [`snapshot`](super::snapshot) for the
//! form and the rule.
//!
//! No input can cause a panic, or take more memory than it has bytes: lengths are checked against
//! the bytes that are there, and counts are only compared. An error is final, and the caller then
//! drops the [`Restore`]. The previous machine remains untouched, because the restored one is
//! separate.

mod recent_versions;
mod records;

use bytes::{Buf, TryGetError};
use xxhash_rust::xxh3::xxh3_64;

use super::SessionId;
use super::auth::Record;
use super::cluster_info::ClusterInfo;
use super::encoding::FORMAT_WITHOUT_HISTORY;
use super::limits::{BOUNDED_WORK_VERSION, MAX_ENCODED_BYTES};
use super::session::{SessionMetadata, Sessions};
use super::snapshot::records::{MEMBER, OWNER, RAISED, RESULT, SESSION};
use super::snapshot::{
    AUTH, CHANGES, CLUSTER_INFO, END, FORMAT, FORMAT_WITH_AUTH, FORMAT_WITH_CLUSTER_INFO, HEAD,
    KEYS, LEASES, OLD_VERSIONS, PART_HEADER, PIECE, SESSIONS, SnapshotError, format_of,
};
use super::state_machine::{StateMachine, StateMachineOptions};
use super::store::{KeyVersion, RevisionLog, Store, StoredChange};
use super::version::FIRST_VERSION;
use kvraft_types::known_bugs::AccessBug;
use kvraft_types::{LeaseId, LogIndex, NodeId, Revision};
use recent_versions::RecentVersions;
use records::{alarm, boolean, change, item_ref, member, outcome};

/// Maximum bytes of a part that came in pieces: it holds a single record, at most the largest
/// result.
const MAX_REASSEMBLED_BYTES: usize = MAX_ENCODED_BYTES;

/// Machine that is being restored from a snapshot.
#[derive(Clone, Debug)]
pub struct Restore {
    machine: StateMachine,
    /// Store that the restored one will replace.
    old: Store,
    recent: RecentVersions,
    /// Number of parts taken so far.
    parts: u64,
    /// Kind of the last part taken; zero before the first.
    kind: u8,
    /// Pieces of a part that was too long.
    pieces: Vec<u8>,
    format: u16,
    counts: Counts,
    expected_hash: Option<u128>,
    error: Option<SnapshotError>,
}

/// Numbers of all items in the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    keys: u64,
    sessions: u64,
    leases: u64,
    old_versions: u64,
    changes: u64,
    alarms: u64,
    members: u64,
}

impl Counts {
    fn of(machine: &StateMachine) -> Counts {
        let (changes, past) = machine.store.history().map_or((0, 0), RevisionLog::counts);
        let (keys, sessions, leases) = (machine.keys(), machine.sessions(), machine.leases());
        let (alarms, members) = machine.cluster_info.counts();
        Counts { keys, sessions, leases, old_versions: past, changes, alarms, members }
    }
}

/// Defect of a part, before the part's position is added to it.
enum PartError {
    Body(&'static str),
    Snapshot(SnapshotError),
}

impl From<&'static str> for PartError {
    fn from(why: &'static str) -> PartError {
        PartError::Body(why)
    }
}

impl From<TryGetError> for PartError {
    fn from(_: TryGetError) -> PartError {
        PartError::Body("it is truncated")
    }
}

impl Restore {
    pub(super) fn with(options: StateMachineOptions) -> Restore {
        Restore {
            machine: StateMachine::with(options),
            old: Store::default(),
            recent: RecentVersions::default(),
            parts: 0,
            kind: 0,
            pieces: Vec::new(),
            format: 0,
            counts: Counts::default(),
            expected_hash: None,
            error: None,
        }
    }

    /// Takes the next part. After an error, every later call returns that error again.
    pub fn take(&mut self, part: &[u8]) -> Result<(), SnapshotError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        let taken = self.take_part(part).map_err(|wrong| match wrong {
            PartError::Body(why) => SnapshotError::Damaged { part: self.parts, why },
            PartError::Snapshot(error) => error,
        });
        match &taken {
            Ok(()) => self.parts += 1,
            Err(error) => self.error = Some(error.clone()),
        }
        taken
    }

    /// Returns the machine if it is complete and has the hash that the snapshot names.
    pub fn finish(mut self) -> Result<StateMachine, SnapshotError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let incomplete = SnapshotError::Incomplete { parts: self.parts };
        let named = self.expected_hash.ok_or(incomplete.clone())?;
        if self.counts != Counts::of(&self.machine) {
            return Err(incomplete);
        }
        // The digests were built up from each item received, so this is a full recomputation.
        let computed = self.machine.state_hash();
        if computed != named {
            return Err(SnapshotError::WrongState { named, computed });
        }
        if self.machine.options.bugs.is(AccessBug::RightsLostInRestore) {
            self.machine.auth.forget_key_sets();
        }
        Ok(self.machine)
    }

    fn take_part(&mut self, part: &[u8]) -> Result<(), PartError> {
        if part.len() < PART_HEADER {
            return Err("it is truncated".into());
        }
        let mut rest = part;
        if rest.try_get_u64_le()? != xxh3_64(&part[8..]) {
            return Err("its checksum does not match".into());
        }
        let position = rest.try_get_u64_le()?;
        if position != self.parts {
            let (wanted, found) = (self.parts, position);
            return Err(PartError::Snapshot(SnapshotError::OutOfOrder { wanted, found }));
        }
        let kind = rest.try_get_u8()?;
        if kind == PIECE {
            return self.take_piece(rest);
        }
        if !self.pieces.is_empty() {
            return Err("a piece is missing".into());
        }
        self.take_body(kind, rest)
    }

    fn take_piece(&mut self, mut rest: &[u8]) -> Result<(), PartError> {
        let last = boolean(&mut rest)?;
        if self.pieces.len() + rest.len() > MAX_REASSEMBLED_BYTES {
            return Err("its pieces are longer than any request".into());
        }
        self.pieces.extend_from_slice(rest);
        if !last {
            return Ok(());
        }
        let whole = std::mem::take(&mut self.pieces);
        let (kind, body) = whole.split_first().ok_or("it is truncated")?;
        self.take_body(*kind, body)
    }

    fn take_body(&mut self, kind: u8, mut rest: &[u8]) -> Result<(), PartError> {
        if !self.may_follow(kind) {
            return Err("this kind of part is not expected here".into());
        }
        match kind {
            HEAD => self.take_head(&mut rest)?,
            CLUSTER_INFO => self.take_cluster_info(&mut rest)?,
            AUTH => self.take_auth(&mut rest)?,
            LEASES => self.take_leases(&mut rest)?,
            KEYS => self.take_keys(&mut rest)?,
            OLD_VERSIONS => self.take_old_versions(&mut rest)?,
            CHANGES => self.take_changes(&mut rest)?,
            SESSIONS => self.take_sessions(&mut rest)?,
            _ => self.expected_hash = Some(rest.try_get_u128_le()?),
        }
        if !rest.is_empty() {
            return Err("it has trailing bytes".into());
        }
        self.kind = kind;
        Ok(())
    }

    /// True if a part of this kind may follow the last one. The first and the last kind occur once,
    /// the cluster info at most once, and all others any number of times.
    fn may_follow(&self, kind: u8) -> bool {
        const ORDER: [u8; 9] =
            [HEAD, CLUSTER_INFO, AUTH, LEASES, KEYS, OLD_VERSIONS, CHANGES, SESSIONS, END];
        let position = |kind| ORDER.iter().position(|known| *known == kind);
        let of_history = [LEASES, OLD_VERSIONS, CHANGES].contains(&kind);
        match (position(self.kind), position(kind)) {
            _ if of_history && self.format <= FORMAT_WITHOUT_HISTORY => false,
            _ if kind == CLUSTER_INFO && self.format < FORMAT_WITH_CLUSTER_INFO => false,
            _ if kind == AUTH && self.format < FORMAT_WITH_AUTH => false,
            (None, Some(next)) => next == 0,
            (Some(last), Some(next)) => next > last || (next == last && (2..8).contains(&next)),
            (_, None) => false,
        }
    }

    fn take_head(&mut self, rest: &mut &[u8]) -> Result<(), PartError> {
        let format = rest.try_get_u16_le()?;
        if !(FORMAT_WITHOUT_HISTORY..=FORMAT).contains(&format) {
            return Err(PartError::Snapshot(SnapshotError::UnknownForm { found: format }));
        }
        let found = rest.try_get_u16_le()?;
        let supports = self.machine.supports();
        if found < FIRST_VERSION || found > supports {
            return Err(PartError::Snapshot(SnapshotError::UnknownVersion { found, supports }));
        }
        if format != format_of(found) {
            return Err("its format does not match its version".into());
        }
        self.format = format;
        self.machine.version = found;
        self.machine.applied = LogIndex(rest.try_get_u64_le()?);
        self.machine.store = Store::restoring(Revision(rest.try_get_u64_le()?));
        let (limits, floor) = (self.machine.session_limits(), LogIndex(rest.try_get_u64_le()?));
        self.machine.sessions = Sessions::restoring(limits, floor);
        self.counts.keys = rest.try_get_u64_le()?;
        self.counts.sessions = rest.try_get_u64_le()?;
        if format > FORMAT_WITHOUT_HISTORY {
            let (was_compacted, at) = (boolean(rest)?, Revision(rest.try_get_u64_le()?));
            if !was_compacted && at.0 != 0 {
                return Err("it has a compaction revision but was never compacted".into());
            }
            self.machine.store.restore_history(was_compacted.then_some(at))?;
            self.counts.leases = rest.try_get_u64_le()?;
            self.counts.old_versions = rest.try_get_u64_le()?;
            self.counts.changes = rest.try_get_u64_le()?;
        }
        if format >= FORMAT_WITH_CLUSTER_INFO {
            self.machine.store.clear_marks();
            if found >= BOUNDED_WORK_VERSION {
                self.machine.store.bound_entries();
            }
            self.machine.cluster_info = ClusterInfo::restoring(NodeId(rest.try_get_u64_le()?));
            self.counts.alarms = rest.try_get_u64_le()?;
            self.counts.members = rest.try_get_u64_le()?;
        }
        Ok(())
    }

    fn take_cluster_info(&mut self, rest: &mut &[u8]) -> Result<(), PartError> {
        let cluster_info = &mut self.machine.cluster_info;
        let mut members = 0;
        while !rest.is_empty() {
            match rest.try_get_u8()? {
                RAISED if members == 0 => {
                    let alarm = alarm(rest)?.ok_or("an alarm has no kind")?;
                    cluster_info.restore_alarm(alarm)?;
                }
                MEMBER => {
                    let (id, member) = member(rest)?;
                    cluster_info.restore_member(id, member)?;
                    members += 1;
                }
                _ => return Err("it holds a record of an unknown kind".into()),
            }
        }
        Ok(())
    }

    fn take_auth(&mut self, rest: &mut &[u8]) -> Result<(), PartError> {
        while !rest.is_empty() {
            self.machine.auth.restore(Record::decode(rest)?)?;
        }
        Ok(())
    }

    fn take_leases(&mut self, rest: &mut &[u8]) -> Result<(), PartError> {
        while !rest.is_empty() {
            let id = LeaseId(rest.try_get_u64_le()?);
            let (granted, remaining) = (rest.try_get_u64_le()?, rest.try_get_u64_le()?);
            self.machine.store.restore_lease(id, granted, remaining)?;
        }
        Ok(())
    }

    fn take_version(&mut self, rest: &mut &[u8]) -> Result<KeyVersion, PartError> {
        let version = self.old.share(item_ref(rest, self.format)?);
        let is_recent = |history: &RevisionLog| history.compacted() <= version.mod_revision();
        if !version.is_tombstone() && self.machine.store.history().is_some_and(is_recent) {
            self.recent.add(&version);
        }
        Ok(version)
    }

    fn take_old_versions(&mut self, rest: &mut &[u8]) -> Result<(), PartError> {
        while !rest.is_empty() {
            let version = self.take_version(rest)?;
            self.machine.store.restore_past_version(version)?;
        }
        Ok(())
    }

    fn take_changes(&mut self, rest: &mut &[u8]) -> Result<(), PartError> {
        while !rest.is_empty() {
            let (at, change) = change(rest, self.format)?;
            if let StoredChange::Known(key) = &change
                && let Some(version) = self.recent.find(at.0, key)
            {
                self.machine.store.restore_change_to(at, version)?;
            } else {
                self.machine.store.restore_change(at, change)?;
            }
        }
        Ok(())
    }

    fn take_keys(&mut self, rest: &mut &[u8]) -> Result<(), PartError> {
        while !rest.is_empty() {
            let version = self.take_version(rest)?;
            self.machine.store.restore_version(version)?;
        }
        Ok(())
    }

    fn take_sessions(&mut self, rest: &mut &[u8]) -> Result<(), PartError> {
        let sessions = &mut self.machine.sessions;
        while !rest.is_empty() {
            match rest.try_get_u8()? {
                SESSION => {
                    let mark = SessionMetadata {
                        id: SessionId(rest.try_get_u128_le()?),
                        last_used: LogIndex(rest.try_get_u64_le()?),
                        acknowledged: rest.try_get_u64_le()?,
                        full: rest.try_get_u64_le()?,
                    };
                    sessions.restore(mark, self.machine.applied)?;
                }
                OWNER if self.format >= FORMAT_WITH_AUTH => {
                    let (owner, after) = postcard::take_from_bytes(rest)
                        .map_err(|_| "a session's user is malformed")?;
                    sessions.restore_owner(owner)?;
                    *rest = after;
                }
                RESULT => {
                    let number = rest.try_get_u64_le()?;
                    sessions.restore_result(number, outcome(rest, self.format)?)?;
                }
                _ => return Err("it holds a record of an unknown kind".into()),
            }
        }
        Ok(())
    }
}

impl StateMachine {
    /// Begins to restore a machine with this one's options from the parts of a snapshot.
    pub fn restore(&self) -> Restore {
        Restore { old: self.store.clone(), ..Restore::with(self.options) }
    }
}
