//! Encoding of commands, queries and their results (`schema/kv.capnp`).
//!
//! The client encodes a command once. The nodes forward these bytes, the log stores them, and every
//! replica decodes them. So the format must not drift: it carries a version, it only ever grows,
//! and a test holds the bytes of one command in hexadecimal.
//!
//! # Untrusted input
//!
//! The bytes come from a socket or a disk, so they may be anything. Cap'n Proto's readers check
//! every pointer. This leaves *amplification*: a small message whose pointers all lead to the same
//! large value, or a list of billions of elements without a size. A traversal budget of exactly as
//! many words as the message has stops both, because a reader of a valid message visits each word
//! once.
//!
//! # Cost
//!
//! The encoder first computes the exact size. It then needs one zeroed segment, and one copy to
//! place it behind the segment table. The decoder reads in place and allocates only what it keeps.
//! It copies each key and value into a buffer of its own, because a slice would keep the whole
//! network batch around it in memory for as long as the key lives.

mod cluster_info;
mod outcome;
mod query;
mod transaction;

use bytes::Bytes;
use capnp::message::{Builder, HeapAllocator, Reader, ReaderOptions};
use capnp::serialize::{self, NoAllocSliceSegments};
use capnp::traits::HasStructSize;
use capnp::{data, struct_list};

use super::limits::{MAX_ENCODED_BYTES, RequestLimits};
use super::version::{CLUSTER_INFO_VERSION, HISTORY_VERSION, LATEST_VERSION};
use super::{Command, Expected, KeyValue, LeaseCheckpoint, Operation, SessionId, SessionStamp};
use cluster_info::{
    announcement_words, decode_alarm_update, decode_announcement, encode_alarm_update,
    encode_announcement,
};
use kvraft_schema::kv_capnp as schema;
use kvraft_types::{LeaseId, LogIndex, NodeId, Revision};
use transaction::{decode_transaction, encode_transaction, transaction_words};

/// The only version of the command format.
pub const COMMAND_VERSION: u16 = 1;

/// Error in decoding bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the {what} has {bytes} bytes; the limit is {limit}")]
    TooLarge { what: &'static str, bytes: usize, limit: usize },
    #[error("the command has version {found}; this program supports version {COMMAND_VERSION}")]
    UnknownVersion { found: u16 },
    #[error("this program does not support this kind of {what}")]
    UnknownKind { what: &'static str },
    #[error("malformed {what}: {why}")]
    Malformed { what: &'static str, why: String },
}

impl Command {
    /// Encodes the command for the log. It must be [valid](Command::validate); a string of half a
    /// gigabyte has no encoding at all.
    pub fn encode(&self) -> Bytes {
        encode(self.encoded_bytes(), |message| {
            let mut root = message.init_root::<schema::command::Builder<'_>>();
            root.set_version(COMMAND_VERSION);
            if let Some(stamp) = &self.session {
                let mut session = root.reborrow().init_session();
                session.set_id_high((stamp.id.0 >> 64) as u64);
                session.set_id_low(stamp.id.0 as u64);
                session.set_sequence(stamp.sequence);
                session.set_acknowledged(stamp.acknowledged);
                session.set_opened_at(stamp.opened_at.0);
            }
            encode_operation(&self.operation, root);
        })
    }

    /// Returns the length of [`Command::encode`]'s bytes.
    pub fn encoded_bytes(&self) -> usize {
        const ROOT: usize = 1 + 6 + 1;
        message_bytes(
            ROOT + match &self.operation {
                Operation::Put { key, value } => 2 + words(key) + words(value),
                Operation::Delete { key } => 1 + words(key),
                Operation::CompareAndSwap { key, expected, value } => {
                    let expected = match expected {
                        Expected::Value(expected) => words(expected),
                        Expected::Absent | Expected::ModRevision(_) => 0,
                    };
                    2 + 3 + words(key) + words(value) + expected
                }
                Operation::RaiseVersion { .. } => 0,
                Operation::Transaction(transaction) => {
                    struct_words::<schema::transaction::Builder<'_>>()
                        + transaction_words(transaction)
                }
                Operation::Compact { .. } => struct_words::<schema::compact::Builder<'_>>(),
                Operation::LeaseGrant { .. } => struct_words::<schema::lease_grant::Builder<'_>>(),
                Operation::LeaseRevoke { .. } => {
                    struct_words::<schema::lease_revoke::Builder<'_>>()
                }
                Operation::LeaseCheckpoint(checkpoints) => {
                    list_words::<schema::lease_checkpoint::Builder<'_>>(checkpoints.len())
                }
                Operation::Alarm(_) => {
                    struct_words::<schema::alarm_order::Builder<'_>>()
                        + struct_words::<schema::alarm::Builder<'_>>()
                }
                Operation::Announce(announcement) => announcement_words(announcement),
                Operation::Enlist { .. } => struct_words::<schema::enlist::Builder<'_>>(),
            },
        )
    }

    /// Decodes a command. It may still be invalid: see [`Command::validate`].
    pub fn decode(bytes: &[u8]) -> Result<Command, DecodeError> {
        Command::decode_for(bytes, LATEST_VERSION)
    }

    /// Decodes a command that is inspected and then dropped. Instead of copying the key and value
    /// of a put, it shares them with `bytes`.
    pub fn decode_shared(bytes: &Bytes) -> Result<Command, DecodeError> {
        Command::decode_with(bytes, LATEST_VERSION, |part| bytes.slice_ref(part))
    }

    /// Returns the session stamp of an encoded command; `None` if it has no session or is not a
    /// command.
    pub fn stamp(bytes: &[u8]) -> Option<SessionStamp> {
        let stamp = decode("command", bytes, MAX_ENCODED_BYTES, |message| {
            let root = message.get_root::<schema::command::Reader<'_>>()?;
            decode_session(root.get_session())
        });
        stamp.ok().flatten()
    }

    /// Decodes a command as a program would that supports only versions of the machine up to
    /// `version`. To it, operations of later versions are of an unknown kind, even if they are
    /// malformed.
    pub(super) fn decode_for(bytes: &[u8], version: u16) -> Result<Command, DecodeError> {
        Command::decode_with(bytes, version, copy)
    }

    fn decode_with(
        bytes: &[u8],
        version: u16,
        take: impl Fn(data::Reader<'_>) -> Bytes,
    ) -> Result<Command, DecodeError> {
        decode("command", bytes, RequestLimits::of_version(version).encoded_bytes, |message| {
            let root = message.get_root::<schema::command::Reader<'_>>()?;
            if root.get_version() != COMMAND_VERSION {
                return Err(DecodeError::UnknownVersion { found: root.get_version() }.into());
            }
            let session = decode_session(root.get_session())?;
            Ok(Command { session, operation: decode_operation(root, version, take)? })
        })
    }
}

fn decode_session(
    session: schema::command::session::Reader<'_>,
) -> Result<Option<SessionStamp>, DecodeFailure> {
    let id = (u128::from(session.get_id_high()) << 64) | u128::from(session.get_id_low());
    let stamp = SessionStamp {
        id: SessionId(id),
        sequence: session.get_sequence(),
        acknowledged: session.get_acknowledged(),
        opened_at: LogIndex(session.get_opened_at()),
    };
    if id != 0 {
        return Ok(Some(stamp));
    }
    if stamp.sequence != 0 || stamp.acknowledged != 0 || stamp.opened_at != LogIndex(0) {
        return Err(DecodeFailure::Malformed("it has session fields but no session id".into()));
    }
    Ok(None)
}

fn encode_operation(operation: &Operation, mut root: schema::command::Builder<'_>) {
    match operation {
        Operation::Put { key, value } => {
            let mut put = root.init_put();
            put.set_key(key);
            put.set_value(value);
        }
        Operation::Delete { key } => root.init_delete().set_key(key),
        Operation::CompareAndSwap { key, expected, value } => {
            let mut swap = root.init_compare_and_swap();
            swap.set_key(key);
            swap.set_value(value);
            let mut wanted = swap.init_expected();
            match expected {
                Expected::Absent => wanted.set_absent(()),
                Expected::Value(value) => wanted.set_value(value),
                Expected::ModRevision(revision) => wanted.set_mod_revision(revision.0),
            }
        }
        Operation::RaiseVersion { to } => root.set_raise_version(*to),
        Operation::Transaction(transaction) => {
            encode_transaction(transaction, root.init_transaction());
        }
        Operation::Compact { revision } => root.init_compact().set_revision(revision.0),
        Operation::LeaseGrant { id, ttl } => {
            let mut grant = root.init_lease_grant();
            grant.set_id(id.0);
            grant.set_ttl(*ttl);
        }
        Operation::LeaseRevoke { id } => root.init_lease_revoke().set_id(id.0),
        Operation::LeaseCheckpoint(checkpoints) => {
            let mut list = root.init_lease_checkpoint(checkpoints.len() as u32);
            for (position, checkpoint) in checkpoints.iter().enumerate() {
                let mut item = list.reborrow().get(position as u32);
                item.set_id(checkpoint.id.0);
                item.set_remaining(checkpoint.remaining);
            }
        }
        Operation::Alarm(update) => encode_alarm_update(*update, root.init_alarm()),
        Operation::Announce(announcement) => {
            encode_announcement(announcement, root.init_announce());
        }
        Operation::Enlist { node } => root.init_enlist().set_node(node.0),
    }
}

/// Decodes an operation. `take` copies or shares the key and value of a put, which nearly all
/// operations are.
fn decode_operation(
    root: schema::command::Reader<'_>,
    version: u16,
    take: impl Fn(data::Reader<'_>) -> Bytes,
) -> Result<Operation, DecodeFailure> {
    use schema::command::Which;
    use schema::compare_and_swap::expected;
    let has_history = version >= HISTORY_VERSION;
    Ok(match root.which()? {
        Which::Put(put) => {
            let put = put?;
            Operation::Put { key: take(put.get_key()?), value: take(put.get_value()?) }
        }
        Which::Delete(delete) => Operation::Delete { key: copy(delete?.get_key()?) },
        Which::CompareAndSwap(swap) => {
            let swap = swap?;
            Operation::CompareAndSwap {
                key: copy(swap.get_key()?),
                value: copy(swap.get_value()?),
                expected: match swap.get_expected().which()? {
                    expected::Which::Absent(()) => Expected::Absent,
                    expected::Which::Value(value) => Expected::Value(copy(value?)),
                    expected::Which::ModRevision(at) => Expected::ModRevision(Revision(at)),
                },
            }
        }
        Which::RaiseVersion(to) => Operation::RaiseVersion { to },
        _ if !has_history => return Err(DecodeFailure::UnknownKind),
        Which::Transaction(it) => Operation::Transaction(decode_transaction(it?)?),
        Which::Compact(it) => Operation::Compact { revision: Revision(it?.get_revision()) },
        Which::LeaseGrant(grant) => {
            let grant = grant?;
            Operation::LeaseGrant { id: LeaseId(grant.get_id()), ttl: grant.get_ttl() }
        }
        Which::LeaseRevoke(it) => Operation::LeaseRevoke { id: LeaseId(it?.get_id()) },
        Which::LeaseCheckpoint(list) => {
            let read = |it: schema::lease_checkpoint::Reader<'_>| LeaseCheckpoint {
                id: LeaseId(it.get_id()),
                remaining: it.get_remaining(),
            };
            Operation::LeaseCheckpoint(list?.iter().map(read).collect())
        }
        _ if version < CLUSTER_INFO_VERSION => return Err(DecodeFailure::UnknownKind),
        Which::Alarm(update) => Operation::Alarm(decode_alarm_update(update?)?),
        Which::Announce(it) => Operation::Announce(decode_announcement(it?)?),
        Which::Enlist(it) => Operation::Enlist { node: NodeId(it?.get_node()) },
    })
}

/// Returns the words of a struct, without the targets of its pointers.
fn struct_words<T: HasStructSize>() -> usize {
    T::STRUCT_SIZE.total() as usize
}

/// Returns the words of a list of structs, including its tag.
fn list_words<T: HasStructSize>(count: usize) -> usize {
    1 + count * struct_words::<T>()
}

const EMPTY_ITEM_WORDS: usize = 4 + 2;

fn item_words(item: &KeyValue) -> usize {
    EMPTY_ITEM_WORDS + words(&item.key) + words(&item.value)
}

fn encode_item(item: &KeyValue, mut into: schema::key_value::Builder<'_>) {
    into.set_key(&item.key);
    into.set_value(&item.value);
    into.set_create_revision(item.create_revision.0);
    into.set_mod_revision(item.mod_revision.0);
    into.set_version(item.version);
    into.set_lease(item.lease.0);
}

fn decode_item(item: schema::key_value::Reader<'_>) -> Result<KeyValue, DecodeFailure> {
    Ok(KeyValue {
        key: copy(item.get_key()?),
        value: copy(item.get_value()?),
        create_revision: Revision(item.get_create_revision()),
        mod_revision: Revision(item.get_mod_revision()),
        version: item.get_version(),
        lease: LeaseId(item.get_lease()),
    })
}

/// Returns the words of a list of items.
fn items_words(items: &[KeyValue]) -> usize {
    1 + items.iter().map(item_words).sum::<usize>()
}

fn encode_items(items: &[KeyValue], mut list: struct_list::Builder<'_, schema::key_value::Owned>) {
    for (position, item) in items.iter().enumerate() {
        encode_item(item, list.reborrow().get(position as u32));
    }
}

fn decode_items(
    list: struct_list::Reader<'_, schema::key_value::Owned>,
) -> Result<Vec<KeyValue>, DecodeFailure> {
    // The traversal budget has already refused a list that is longer than the message.
    let mut items = Vec::with_capacity(list.len() as usize);
    for item in list {
        items.push(decode_item(item)?);
    }
    Ok(items)
}

const WORD: usize = 8;

/// Maximum depth of pointers that a decoder follows. It exceeds the deepest valid transaction,
/// which has three pointers per level, and is small enough for any stack.
const MAX_NESTING: i32 = 64;

/// Returns the words of a string, without its pointer.
fn words(bytes: &[u8]) -> usize {
    bytes.len().div_ceil(WORD)
}

/// Returns the bytes of a message with one segment, whose table takes one word.
fn message_bytes(words: usize) -> usize {
    (1 + words) * WORD
}

fn copy(bytes: data::Reader<'_>) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

/// Encodes the message that `build` makes. It must take exactly `bytes` bytes.
fn encode(bytes: usize, build: impl FnOnce(&mut Builder<HeapAllocator>)) -> Bytes {
    let segment_words = u32::try_from(bytes / WORD - 1).unwrap_or(u32::MAX);
    let mut message = Builder::new(HeapAllocator::new().first_segment_words(segment_words));
    build(&mut message);
    let encoded = serialize::write_message_to_words(&message);
    debug_assert_eq!(encoded.len(), bytes, "the computed size is wrong");
    encoded.into()
}

/// Error in a decoder, before the kind of message is added to it.
enum DecodeFailure {
    Malformed(String),
    UnknownKind,
    Decode(DecodeError),
}

impl From<capnp::Error> for DecodeFailure {
    fn from(error: capnp::Error) -> DecodeFailure {
        DecodeFailure::Malformed(error.to_string())
    }
}

impl From<capnp::NotInSchema> for DecodeFailure {
    fn from(_: capnp::NotInSchema) -> DecodeFailure {
        DecodeFailure::UnknownKind
    }
}

impl From<DecodeError> for DecodeFailure {
    fn from(error: DecodeError) -> DecodeFailure {
        DecodeFailure::Decode(error)
    }
}

/// Decodes one message that fills `bytes`, using `read`.
fn decode<T>(
    what: &'static str,
    bytes: &[u8],
    limit: usize,
    read: impl FnOnce(Reader<NoAllocSliceSegments<'_>>) -> Result<T, DecodeFailure>,
) -> Result<T, DecodeError> {
    if bytes.len() > limit {
        return Err(DecodeError::TooLarge { what, bytes: bytes.len(), limit });
    }
    let value = || {
        let mut options = ReaderOptions::new();
        options.traversal_limit_in_words(Some(bytes.len() / WORD)).nesting_limit(MAX_NESTING);
        let mut rest = bytes;
        let message = serialize::read_message_from_flat_slice_no_alloc(&mut rest, options)?;
        if !rest.is_empty() {
            return Err(DecodeFailure::Malformed(format!(
                "{} bytes follow the message",
                rest.len()
            )));
        }
        read(message)
    };
    value().map_err(|failure| match failure {
        DecodeFailure::Malformed(why) => DecodeError::Malformed { what, why },
        DecodeFailure::UnknownKind => DecodeError::UnknownKind { what },
        DecodeFailure::Decode(error) => error,
    })
}
