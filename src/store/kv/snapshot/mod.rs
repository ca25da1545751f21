//! Snapshots: the state as a sequence of parts, to be stored or sent, and restored to a machine.
//!
//! # The problem
//!
//! A replica must write out gigabytes of state while it goes on applying entries. The receiver can
//! trust nothing: a part may be damaged, missing, duplicated, or from another snapshot.
//!
//! # The rule
//!
//! A [`MachineSnapshot`] holds a clone of the machine, which costs O(1), and produces the parts as
//! fast as the caller takes them. Equal states give equal parts on every replica. A
//! [`Restore`](super::Restore) takes the parts in order and refuses any that is not the next one.
//! It returns a machine only if the hash of everything received equals the one in the snapshot's
//! last part.
//!
//! # The form
//!
//! The form is not Cap'n Proto but plain little-endian numbers. So there is only one way to write a
//! state, every bit has a meaning, and a gigabyte is read as fast as it is hashed. The form only
//! ever grows: a new kind of record or a new form gets a new number, and a program refuses those
//! that it does not know.
//!
//! ```text
//! part     checksum u64 (XXH3 of the rest) · position u64 (from 0) · kind u8 · body
//! 1 head   form u16 (1 to 4) · version u16 of the machine · applied u64 · revision u64 · floor u64
//!          · keys u64 · sessions u64                                  the first part, once
//!          form 2: · was compacted u8 (0, 1) · at u64 · leases u64 · past u64 · changes u64
//!          form 3: · last member u64 · alarms u64 · members u64
//! 9 cluster info  records, in one part: alarms ascending by member and kind, then members by id:
//!          1 u8 · member u64 · kind u8                                         an alarm that is on
//!          2 u8 · number u64 · is to vote u8 · name · addresses u32, each a string
//! 10 auth  form 4: records in postcard's format (`auth/record.rs`): the settings unless they are
//!          the initial ones, then roles, users and tokens, each ascending
//! 6 leases records, ascending by id: id u64 · granted u64 · remaining u64
//! 2 keys   records, ascending by key, none twice:
//!          create u64 · mod u64 · version u64 · from form 2 on: lease u64
//!          · key (length u32, bytes) · value (the same)
//! 7 past   records as under keys, ascending by key and mod; of a deletion, all but key and mod
//!          are zero or empty
//! 8 changes   records, ascending by revision and number in it:
//!          kind u8 · revision u64 · number u32 · kind 1 deletion, 2 of a version that is among
//!          keys or past: key · 3 of one that is not: a record as under keys
//! 3 sessions  records; sessions ascending by id, each followed by its results by number:
//!          1 u8 · id u128 · last used u64 · acknowledged u64 · full u64        a session
//!          3 u8 · name · denied numbers, in postcard's format      form 4: its user, if any
//!          2 u8 · number u64 · revision u64 · effect u8 · …                    its result
//!          effect: 1 put, 2 deleted: existed u8 · 3 swapped · 4 unchanged, nothing found
//!                  · 5 unchanged: a record as under keys
//!          form 2: 6 transaction: succeeded u8 · responses u32, each: kind u8,
//!                    1 range: more u8 · count u64 · items · 2 put: items (none, one)
//!                    · 3 delete: deleted u64 · items · 4 a transaction in it, the same
//!                    items: count u32, records as under keys
//!                  · 7 refused: number u8 · 8 compacted · 9 granted · 10 revoked: deleted u64
//!                  · 11 checkpointed
//!          form 3: 12 alarm: member u64 · kind u8 (0 none) · 13 announced · 14 enlisted
//! 4 end    state hash u128                                            the last part, once
//! 5 piece  last u8 (0, 1) · bytes       of a part too long for one; together: kind u8 · body
//! ```
//!
//! Parts come in the order of their kinds in this list, each kind as often as needed. A machine of
//! a [version](super::version) below 3 is written in form 1, so that programs that know no other
//! form can read it; one of version 3 in form 2; of versions 4 and 5 in form 3; later ones in
//! form 4.
//!
//! A part ends when the next record would make it too long. A record that is too long by itself
//! gets its own part, cut into pieces if it exceeds the maximum length of a part. A part of the
//! past also ends after a fixed number of visited keys, and may then be empty.

pub(super) mod records;

use std::collections::VecDeque;

use bytes::{BufMut, Bytes};
use xxhash_rust::xxh3::xxh3_64;

use super::auth::AuthStore;
use super::encoding::{FORMAT_WITH_HISTORY, FORMAT_WITHOUT_HISTORY, put_item, put_member};
use super::store::{KeyVersion, Position, RevisionLog};
use super::version::{AUTH_VERSION, CLUSTER_INFO_VERSION, HISTORY_VERSION};
use super::{SessionId, StateMachine};
use kvraft_types::{LeaseId, LogIndex, Revision};
use records::{
    LEASE_BYTES, MEMBER, MIN_RESULT_BYTES, RAISED, SESSION, SESSION_BYTES, change_bytes,
    item_bytes, put_alarm, put_change, put_owner, put_result,
};

/// Bytes of a part, unless a single record is longer.
pub const PART_BYTES: usize = 512 << 10;

/// Maximum bytes of a part: the storage accepts no more.
pub const MAX_PART_BYTES: usize = 1 << 20;

/// The newest form described above.
pub const FORMAT: u16 = FORMAT_WITH_AUTH;

/// Form of a machine that knows its members.
pub(super) const FORMAT_WITH_CLUSTER_INFO: u16 = 3;

/// Form of a machine with users and roles.
pub(super) const FORMAT_WITH_AUTH: u16 = 4;

/// Maximum number of keys visited for one part of old versions. Most keys may have none, and making
/// a part must not take long.
pub(super) const KEYS_PER_HISTORY_PART: usize = 16 << 10;

/// Bytes after which a part of users and tokens ends. These take longer to write than keys.
const AUTH_PART_BYTES: usize = 64 << 10;

/// Bytes before a part's body.
pub(super) const PART_HEADER: usize = 8 + 8 + 1;

pub(super) const HEAD: u8 = 1;
pub(super) const KEYS: u8 = 2;
pub(super) const SESSIONS: u8 = 3;
pub(super) const END: u8 = 4;
pub(super) const PIECE: u8 = 5;
pub(super) const LEASES: u8 = 6;
pub(super) const OLD_VERSIONS: u8 = 7;
pub(super) const CHANGES: u8 = 8;
pub(super) const CLUSTER_INFO: u8 = 9;
pub(super) const AUTH: u8 = 10;

/// Returns the form in which a machine of this version is written.
pub(super) fn format_of(version: u16) -> u16 {
    match version {
        ..HISTORY_VERSION => FORMAT_WITHOUT_HISTORY,
        HISTORY_VERSION..CLUSTER_INFO_VERSION => FORMAT_WITH_HISTORY,
        CLUSTER_INFO_VERSION..AUTH_VERSION => FORMAT_WITH_CLUSTER_INFO,
        AUTH_VERSION.. => FORMAT_WITH_AUTH,
    }
}

/// Reason why parts cannot be restored to a machine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    #[error("part {part} of the snapshot is damaged: {why}")]
    Damaged { part: u64, why: &'static str },
    #[error("expected part {wanted} of the snapshot, but got part {found}")]
    OutOfOrder { wanted: u64, found: u64 },
    #[error(
        "a newer program wrote the snapshot in format {found}; this one supports formats up to \
         {FORMAT}"
    )]
    UnknownForm { found: u16 },
    #[error(
        "the snapshot's state machine has version {found}, but this program supports versions up \
         to {supports}: install a newer program"
    )]
    UnknownVersion { found: u16, supports: u16 },
    #[error("the snapshot is incomplete: it ends after {parts} parts")]
    Incomplete { parts: u64 },
    #[error("the snapshot's state has the hash {computed:032x}, but should have {named:032x}")]
    WrongState { named: u128, computed: u128 },
}

/// State at one applied index, as an iterator of parts. The last part is marked as such.
#[derive(Clone, Debug)]
pub struct MachineSnapshot {
    machine: StateMachine,
    part_bytes: usize,
    position: u64,
    next: SnapshotCursor,
    /// Remaining pieces of a part that was too long.
    pieces: VecDeque<Bytes>,
}

/// Position at which the next part begins.
#[derive(Clone, Debug)]
enum SnapshotCursor {
    Head,
    ClusterInfo,
    /// Users, roles and tokens that remain to be written.
    Auth(Box<AuthStore>),
    /// Leases after this one.
    Leases(LeaseId),
    /// Keys after this one.
    Keys(Option<Bytes>),
    /// Past versions after this one.
    OldVersions(Option<(Bytes, Revision)>),
    /// Changes after this one.
    Changes(Option<Position>),
    /// Rest of this session, after the result of this number, and all later sessions; `None` for
    /// all.
    Sessions(Option<(SessionId, Option<u64>)>),
    End,
    Done,
}

impl MachineSnapshot {
    pub(super) fn of(mut machine: StateMachine) -> MachineSnapshot {
        machine.finish_deletions(usize::MAX);
        let (position, next, pieces) = (0, SnapshotCursor::Head, VecDeque::new());
        MachineSnapshot { machine, part_bytes: PART_BYTES, position, next, pieces }
    }

    /// Changes the length of the parts.
    pub fn in_parts_of(self, part_bytes: usize) -> MachineSnapshot {
        MachineSnapshot { part_bytes: part_bytes.min(MAX_PART_BYTES), ..self }
    }

    /// Returns the index of the last entry that the state includes.
    pub fn applied_index(&self) -> LogIndex {
        self.machine.applied
    }

    /// Returns the state, once no more parts are needed. Dropping the last clone of a large state
    /// takes long.
    pub fn into_machine(self) -> StateMachine {
        self.machine
    }

    fn part(&mut self, kind: u8, body: &mut Vec<u8>) -> Bytes {
        if body.len() > MAX_PART_BYTES {
            body[PART_HEADER - 1] = kind;
            return self.split(&body[PART_HEADER - 1..]);
        }
        body[8..16].copy_from_slice(&self.position.to_le_bytes());
        body[16] = kind;
        let checksum = xxh3_64(&body[8..]);
        body[..8].copy_from_slice(&checksum.to_le_bytes());
        self.position += 1;
        std::mem::take(body).into()
    }

    /// Cuts a body that is too long for one part. Returns the first piece.
    fn split(&mut self, whole: &[u8]) -> Bytes {
        const PIECE_BYTES: usize = MAX_PART_BYTES - PART_HEADER - 1;
        let count = whole.len().div_ceil(PIECE_BYTES);
        for (index, bytes) in whole.chunks(PIECE_BYTES).enumerate() {
            let mut body = empty_part();
            body.put_u8(u8::from(index + 1 == count));
            body.put_slice(bytes);
            let piece = self.part(PIECE, &mut body);
            self.pieces.push_back(piece);
        }
        self.pieces.pop_front().unwrap_or_default()
    }

    fn format(&self) -> u16 {
        format_of(self.machine.version)
    }

    fn head(&mut self) -> Bytes {
        let machine = &self.machine;
        let mut body = empty_part();
        body.put_u16_le(self.format());
        body.put_u16_le(machine.version);
        body.put_u64_le(machine.applied.0);
        body.put_u64_le(machine.store.revision().0);
        body.put_u64_le(machine.sessions.floor().0);
        body.put_u64_le(machine.keys());
        body.put_u64_le(machine.sessions());
        self.next = SnapshotCursor::Keys(None);
        if self.format() > FORMAT_WITHOUT_HISTORY {
            let (changes, past) = machine.store.history().map_or((0, 0), RevisionLog::counts);
            body.put_u8(u8::from(machine.last_compaction().is_some()));
            body.put_u64_le(machine.compacted_revision().0);
            body.put_u64_le(machine.leases());
            body.put_u64_le(past);
            body.put_u64_le(changes);
            self.next = SnapshotCursor::Leases(LeaseId(0));
        }
        if self.format() >= FORMAT_WITH_CLUSTER_INFO {
            let (alarms, members) = machine.cluster_info.counts();
            body.put_u64_le(machine.cluster_info.last_member().0);
            body.put_u64_le(alarms);
            body.put_u64_le(members);
            self.next = SnapshotCursor::ClusterInfo;
        }
        self.part(HEAD, &mut body)
    }

    /// Writes all alarms and members in one part, because they are few and small. `None` if there
    /// are none.
    fn cluster_info(&mut self) -> Option<Bytes> {
        let mut body = empty_part();
        for alarm in self.machine.cluster_info.alarms() {
            body.put_u8(RAISED);
            put_alarm(&mut body, Some(alarm));
        }
        for (id, member) in self.machine.cluster_info.members() {
            body.put_u8(MEMBER);
            put_member(&mut body, id, member);
        }
        self.next = SnapshotCursor::Auth(Box::new(self.machine.auth.clone()));
        (body.len() > PART_HEADER).then(|| self.part(CLUSTER_INFO, &mut body))
    }

    /// Moves records from `rest` into a part until it is full; `None` if there are none.
    fn auth(&mut self, mut rest: Box<AuthStore>) -> Option<Bytes> {
        let mut body = empty_part();
        while let Some(record) = rest.take_first() {
            body.put_slice(&record.encode());
            if body.len() >= self.part_bytes.min(AUTH_PART_BYTES) {
                self.next = SnapshotCursor::Auth(rest);
                return Some(self.part(AUTH, &mut body));
            }
        }
        self.next = SnapshotCursor::Leases(LeaseId(0));
        (body.len() > PART_HEADER).then(|| self.part(AUTH, &mut body))
    }

    /// Writes the leases after `after`, as many as fit; `None` if there are none.
    fn leases(&mut self, after: LeaseId) -> Option<Bytes> {
        let (mut body, mut last) = (empty_part(), None);
        for (id, lease) in self.machine.store.leases().after(after) {
            if last.is_some() && body.len() + LEASE_BYTES > self.part_bytes {
                break;
            }
            body.put_u64_le(id.0);
            body.put_u64_le(lease.granted);
            body.put_u64_le(lease.remaining);
            last = Some(*id);
        }
        self.next = last.map_or(SnapshotCursor::Keys(None), SnapshotCursor::Leases);
        last.map(|_| self.part(LEASES, &mut body))
    }

    /// Writes the keys after `after`, as many as fit; `None` if there are none.
    fn keys(&mut self, after: Option<Bytes>) -> Option<Bytes> {
        let mut body = empty_part();
        let keys = self.machine.store.after(after.as_deref());
        let last = self.fill(&mut body, keys).map(|item| Bytes::copy_from_slice(item.key()));
        self.next = match last {
            Some(_) => SnapshotCursor::Keys(last),
            None if self.format() > FORMAT_WITHOUT_HISTORY => SnapshotCursor::OldVersions(None),
            None => SnapshotCursor::Sessions(None),
        };
        (body.len() > PART_HEADER).then(|| self.part(KEYS, &mut body))
    }

    /// Writes the past versions after `after`, as many as fit; `None` if there are none.
    fn old_versions(&mut self, after: Option<(Bytes, Revision)>) -> Option<Bytes> {
        let (mut body, mut last, mut keys, format) = (empty_part(), None, 0, self.format());
        for (key, item) in self.machine.store.past_after(after) {
            let Some(item) = item else {
                keys += 1;
                if keys == KEYS_PER_HISTORY_PART {
                    last = Some((key, Revision(u64::MAX)));
                    break;
                }
                continue;
            };
            if last.is_some() && body.len() + item_bytes(&item, format) > self.part_bytes {
                break;
            }
            put_item(&mut body, item.fields(), format);
            last = Some((key, item.mod_revision()));
        }
        let last = last.map(|(key, revision)| (Bytes::copy_from_slice(key), revision));
        let is_done = last.is_none();
        self.next = last
            .map_or(SnapshotCursor::Changes(None), |last| SnapshotCursor::OldVersions(Some(last)));
        (!is_done).then(|| self.part(OLD_VERSIONS, &mut body))
    }

    /// Writes as many of the items as fit. Returns the last one written.
    fn fill<'a>(
        &self,
        body: &mut Vec<u8>,
        items: impl Iterator<Item = &'a KeyVersion>,
    ) -> Option<&'a KeyVersion> {
        let (mut last, format) = (None, self.format());
        for item in items {
            if last.is_some() && body.len() + item_bytes(item, format) > self.part_bytes {
                break;
            }
            put_item(body, item.fields(), format);
            last = Some(item);
        }
        last
    }

    /// Writes the changes after `after`, as many as fit; `None` if there are none.
    fn changes(&mut self, after: Option<Position>) -> Option<Bytes> {
        let (mut body, mut last) = (empty_part(), None);
        let store = &self.machine.store;
        let mut changes = store.history().into_iter().flat_map(|it| it.log_after(after)).peekable();
        while let Some(change) = changes.next() {
            let at = &change.at;
            let item = &change.version();
            if last.is_some() && body.len() + change_bytes(item) > self.part_bytes {
                break;
            }
            // Only a later change of the same revision can undo a put, so most need no search.
            let ends_revision = changes.peek().is_none_or(|next| next.at.0 > at.0);
            debug_assert!(!ends_revision || item.is_tombstone() || store.is_known(item));
            put_change(&mut body, *at, item, ends_revision || store.is_known(item));
            last = Some(*at);
        }
        self.next =
            last.map_or(SnapshotCursor::Sessions(None), |last| SnapshotCursor::Changes(Some(last)));
        drop(changes);
        last.map(|_| self.part(CHANGES, &mut body))
    }

    /// Writes the sessions and results after `after`, as many as fit; `None` if there are none.
    fn sessions(&mut self, after: Option<(SessionId, Option<u64>)>) -> Option<Bytes> {
        let (mut body, mut last, limit) = (empty_part(), after, self.part_bytes);
        let format = self.format();
        let full = |body: &[u8], more: usize| body.len() > PART_HEADER && body.len() + more > limit;
        'filling: for (metadata, results) in self.machine.sessions.from(after.map(|(id, _)| id)) {
            let seen = after.filter(|(id, _)| *id == metadata.id);
            if seen.is_none() {
                if full(&body, SESSION_BYTES) {
                    break;
                }
                body.put_u8(SESSION);
                body.put_u128_le(metadata.id.0);
                body.put_u64_le(metadata.last_used.0);
                body.put_u64_le(metadata.acknowledged);
                body.put_u64_le(metadata.full);
                self.machine.sessions.owner(metadata.id).inspect(|it| put_owner(&mut body, it));
                last = Some((metadata.id, None));
            }
            let written = seen.and_then(|(_, number)| number);
            let rest = results.filter(|(number, _)| written.is_none_or(|to| *number > to));
            for (number, outcome) in rest {
                let mut record = Vec::new();
                put_result(&mut record, *number, outcome, format);
                if full(&body, record.len().max(MIN_RESULT_BYTES)) {
                    break 'filling;
                }
                body.extend_from_slice(&record);
                last = Some((metadata.id, Some(*number)));
            }
        }
        if body.len() == PART_HEADER {
            self.next = SnapshotCursor::End;
            return None;
        }
        self.next = SnapshotCursor::Sessions(last);
        Some(self.part(SESSIONS, &mut body))
    }

    fn end(&mut self) -> Bytes {
        let mut body = empty_part();
        body.put_u128_le(self.machine.state_hash());
        self.next = SnapshotCursor::Done;
        self.part(END, &mut body)
    }
}

impl Iterator for MachineSnapshot {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if let Some(piece) = self.pieces.pop_front() {
            return Some(piece);
        }
        loop {
            let part = match std::mem::replace(&mut self.next, SnapshotCursor::Done) {
                SnapshotCursor::Head => Some(self.head()),
                SnapshotCursor::ClusterInfo => self.cluster_info(),
                SnapshotCursor::Auth(rest) => self.auth(rest),
                SnapshotCursor::Leases(after) => self.leases(after),
                SnapshotCursor::Keys(after) => self.keys(after),
                SnapshotCursor::OldVersions(after) => self.old_versions(after),
                SnapshotCursor::Changes(after) => self.changes(after),
                SnapshotCursor::Sessions(after) => self.sessions(after),
                SnapshotCursor::End => Some(self.end()),
                SnapshotCursor::Done => return None,
            };
            if part.is_some() {
                return part;
            }
        }
    }
}

fn empty_part() -> Vec<u8> {
    vec![0; PART_HEADER]
}

impl StateMachine {
    /// Takes a snapshot, which can be written while the machine goes on. Costs O(1) if no deletion
    /// is [unfinished](StateMachine::is_finished).
    pub fn snapshot(&self) -> MachineSnapshot {
        MachineSnapshot::of(self.clone())
    }
}
