//! One hash for the whole replicated state.
//!
//! # The problem
//!
//! Replicas that applied the same log must hold the same state. A bug, a flipped bit or a program
//! version that behaves differently may break this without anyone noticing: every replica goes on
//! answering, but their answers contradict each other. Comparing whole states is too expensive;
//! comparing one number at the same index is not.
//!
//! # The rule
//!
//! Each item of the state (a key with its value and numbers, a past version, a change, a lease, a
//! session, a stored result, an alarm, a member, a user, the counters) is hashed separately with
//! 128-bit XXH3. The state hash is the sum of all these hashes, modulo 2¹²⁸. A sum does not depend
//! on order and can be undone: changing one key subtracts its old hash and adds the new one,
//! however large the store is. Each item starts with a tag for its kind and has a fixed number of
//! words; strings and versions enter as their own hashes. So no two different items look alike.
//!
//! XXH3 is defined byte for byte and the words are little-endian, so the hash is the same on every
//! machine and in every version of this program.
//!
//! # Caveats
//!
//! The hash detects accidents. Anyone who can choose values freely can construct two states with
//! equal sums (the generalised birthday attack), so it proves nothing between parties that distrust
//! each other. And equal hashes at *different* indexes mean nothing: a no-op, for example, does not
//! change the state.

use xxhash_rust::xxh3::xxh3_128;

use super::encoding::{encode_result, put_member};
use super::key_value_ref::KeyValueRef;
use super::{Alarm, KeyValue, Member, OperationResult, Outcome, SessionId};
use kvraft_types::{LeaseId, LogIndex, NodeId, Revision};

/// Sum of hashes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(u128);

impl Digest {
    /// Adds an item.
    pub fn add(&mut self, item: u128) {
        self.0 = self.0.wrapping_add(item);
    }

    /// Removes an item that was added before.
    pub fn remove(&mut self, item: u128) {
        self.0 = self.0.wrapping_sub(item);
    }

    /// Returns the sum.
    pub fn value(self) -> u128 {
        self.0
    }
}

/// Kind of item, hashed as its first word. Never renumbered.
#[repr(u64)]
enum Tag {
    Key = 1,
    Session = 2,
    Result = 3,
    Counters = 4,
    Version = 5,
    LeasedKey = 6,
    Change = 7,
    OldVersion = 8,
    Compacted = 9,
    Lease = 10,
    LastMember = 11,
    Alarm = 12,
    Member = 13,
    AuthRecord = 14,
    SessionOwner = 15,
}

/// Hashes a version of a key. Without a lease there is no word for one, because programs that do
/// not know leases hash keys this way and must agree with those that do.
pub fn of_item(item: &KeyValue) -> u128 {
    of_item_ref(item.into())
}

pub(crate) fn of_item_ref(item: KeyValueRef<'_>) -> u128 {
    let [key_high, key_low] = halves(xxh3_128(item.key));
    let [value_high, value_low] = halves(xxh3_128(item.value));
    let words = [key_high, key_low, value_high, value_low];
    let numbers = [item.create_revision.0, item.mod_revision.0, item.version];
    let ([a, b, c, d], [e, f, g]) = (words, numbers);
    match item.lease.0 {
        0 => of_words([Tag::Key as u64, a, b, c, d, e, f, g]),
        lease => of_words([Tag::LeasedKey as u64, a, b, c, d, e, f, g, lease]),
    }
}

/// Hashes an entry in the log of changes: change number `sub` of its revision, which made the
/// version or deletion with the hash `item`.
pub fn of_change(item: u128, sub: u32) -> u128 {
    let [high, low] = halves(item);
    of_words([Tag::Change as u64, high, low, u64::from(sub)])
}

/// Hashes a past version, or deletion, with the hash `item`.
pub fn of_old_version(item: u128) -> u128 {
    let [high, low] = halves(item);
    of_words([Tag::OldVersion as u64, high, low])
}

/// Hashes the revision at which history begins; `None` if it begins with the first change.
pub fn of_compacted(revision: Option<Revision>) -> u128 {
    let (known, revision) = (revision.is_some(), revision.unwrap_or_default());
    of_words([Tag::Compacted as u64, u64::from(known), revision.0])
}

/// Hashes a lease without its keys, each of which names it.
pub fn of_lease(id: LeaseId, granted: u64, remaining: u64) -> u128 {
    of_words([Tag::Lease as u64, id.0, granted, remaining])
}

/// Hashes the highest number that a member ever had. Zero, the value before any member is known,
/// adds nothing.
pub fn of_last_member(id: NodeId) -> u128 {
    if id.0 == 0 { 0 } else { of_words([Tag::LastMember as u64, id.0]) }
}

/// Hashes a raised alarm.
pub fn of_alarm(Alarm { member, kind }: Alarm) -> u128 {
    of_words([Tag::Alarm as u64, member.0, kind as u64])
}

/// Hashes the published information about a member.
pub fn of_member(id: NodeId, member: &Member) -> u128 {
    let mut encoded = Vec::new();
    put_member(&mut encoded, id, member);
    let [high, low] = halves(xxh3_128(&encoded));
    of_words([Tag::Member as u64, high, low])
}

/// Hashes an encoded user, role or token, or the settings of authentication.
pub(super) fn of_auth_record(encoded: &[u8]) -> u128 {
    let [high, low] = halves(xxh3_128(encoded));
    of_words([Tag::AuthRecord as u64, high, low])
}

/// Hashes the user of a session, and the numbers of the commands that it was denied.
pub(super) fn of_session_owner(id: SessionId, user: &str, denied: &[u64]) -> u128 {
    let ([high, low], [a, b]) = (halves(id.0), halves(xxh3_128(user.as_bytes())));
    let owner = of_words([Tag::SessionOwner as u64, high, low, a, b]);
    denied.iter().fold(owner, |hash, sequence| {
        let [high, low] = halves(hash);
        of_words([Tag::SessionOwner as u64, high, low, *sequence])
    })
}

/// Hashes a session without its results.
pub fn of_session(id: SessionId, last_used: LogIndex, acknowledged: u64, full: u64) -> u128 {
    let [high, low] = halves(id.0);
    of_words([Tag::Session as u64, high, low, last_used.0, acknowledged, full])
}

/// Hashes a result that a session keeps.
pub fn of_result(id: SessionId, sequence: u64, outcome: &Outcome) -> u128 {
    let [high, low] = halves(id.0);
    let (kind, [a, b]) = match &outcome.effect {
        OperationResult::Put { existed } => (1, [u64::from(*existed), 0]),
        OperationResult::Deleted { existed } => (2, [u64::from(*existed), 0]),
        OperationResult::Swapped => (3, [0, 0]),
        OperationResult::Unchanged { found: None } => (4, [0, 0]),
        OperationResult::Unchanged { found: Some(found) } => (5, halves(of_item(found))),
        OperationResult::Refused(refusal) => (6, [u64::from(refusal.number()), 0]),
        OperationResult::Raised { version } => (7, [u64::from(*version), 0]),
        OperationResult::Transaction(result) => (8, halves(xxh3_128(&encode_result(result)))),
        OperationResult::Compacted => (9, [0, 0]),
        OperationResult::LeaseGranted => (10, [0, 0]),
        OperationResult::LeaseRevoked { deleted } => (11, [*deleted, 0]),
        OperationResult::LeasesCheckpointed => (12, [0, 0]),
        OperationResult::Alarm { alarm: None } => (13, [0, 0]),
        OperationResult::Alarm { alarm: Some(alarm) } => (13, [alarm.member.0, alarm.kind as u64]),
        OperationResult::Announced => (14, [0, 0]),
        OperationResult::Enlisted => (15, [0, 0]),
    };
    of_words([Tag::Result as u64, high, low, sequence, outcome.revision.0, kind, a, b])
}

/// Hashes the numbers that exist once in the state.
pub fn of_counters(revision: Revision, eviction_floor: LogIndex) -> u128 {
    of_words([Tag::Counters as u64, revision.0, eviction_floor.0])
}

/// Hashes the state machine's version. The first version adds nothing, because programs that know
/// no other one hash the state without it, and must agree with those that do.
pub fn of_version(version: u16) -> u128 {
    if version <= 1 { 0 } else { of_words([Tag::Version as u64, u64::from(version)]) }
}

fn of_words<const N: usize>(words: [u64; N]) -> u128 {
    xxh3_128(words.map(u64::to_le_bytes).as_flattened())
}

fn halves(hash: u128) -> [u64; 2] {
    [(hash >> 64) as u64, hash as u64]
}
