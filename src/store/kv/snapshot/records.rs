//! Encoding of the records in a snapshot's parts.
//!
//! The state hash covers these bytes for transaction results of sessions and for members, so they
//! must not change.

use bytes::BufMut;

use crate::encoding::{
    FORMAT_WITH_HISTORY, FORMAT_WITHOUT_HISTORY, put_item, put_string, put_transaction,
};
use crate::session::SessionOwner;
use crate::store::{KeyVersion, Position};
use crate::{Alarm, OperationResult, Outcome};

/// Kinds of records among sessions.
pub const SESSION: u8 = 1;
pub const RESULT: u8 = 2;
pub const OWNER: u8 = 3;

/// Kinds of effects that a session keeps.
pub const PUT: u8 = 1;
pub const DELETED: u8 = 2;
pub const SWAPPED: u8 = 3;
pub const NOT_FOUND: u8 = 4;
pub const FOUND: u8 = 5;
pub const TRANSACTION: u8 = 6;
pub const REFUSED: u8 = 7;
pub const COMPACTED: u8 = 8;
pub const GRANTED: u8 = 9;
pub const REVOKED: u8 = 10;
pub const CHECKPOINTED: u8 = 11;
pub const ALARM: u8 = 12;
pub const ANNOUNCED: u8 = 13;
pub const ENLISTED: u8 = 14;

/// Kinds of records in the cluster info.
pub const RAISED: u8 = 1;
pub const MEMBER: u8 = 2;

/// Kinds of changes.
pub const DELETION: u8 = 1;
pub const KNOWN: u8 = 2;
pub const TRANSIENT: u8 = 3;

/// Bytes of a session without its results.
pub const SESSION_BYTES: usize = 1 + 16 + 3 * 8;

/// Bytes of a lease.
pub const LEASE_BYTES: usize = 3 * 8;

/// Minimum bytes that a result counts for. Programs that know only the first form count this way,
/// and all programs must cut parts at the same places.
pub const MIN_RESULT_BYTES: usize = 1 + 8 + 8 + 1 + 1;

/// Returns the bytes of a key.
pub fn item_bytes(item: &KeyVersion, format: u16) -> usize {
    let numbers = if format > FORMAT_WITHOUT_HISTORY { 4 } else { 3 };
    numbers * 8 + 2 * 4 + item.bytes() as usize
}

/// Returns the maximum bytes of a change.
pub fn change_bytes(item: &KeyVersion) -> usize {
    1 + 8 + 4 + item_bytes(item, FORMAT_WITH_HISTORY)
}

/// Writes a change. `is_known` is true if the version that it made is the current one or in the
/// past.
pub fn put_change(body: &mut Vec<u8>, at: Position, item: &KeyVersion, is_known: bool) {
    let kind = match (item.is_tombstone(), is_known) {
        (true, _) => DELETION,
        (false, true) => KNOWN,
        (false, false) => TRANSIENT,
    };
    body.put_u8(kind);
    body.put_u64_le(at.0.0);
    body.put_u32_le(at.1);
    match kind {
        TRANSIENT => put_item(body, item.fields(), FORMAT_WITH_HISTORY),
        _ => put_string(body, item.key()),
    }
}

pub fn put_result(body: &mut Vec<u8>, number: u64, outcome: &Outcome, format: u16) {
    body.put_u8(RESULT);
    body.put_u64_le(number);
    body.put_u64_le(outcome.revision.0);
    match &outcome.effect {
        OperationResult::Put { existed } => body.put_slice(&[PUT, u8::from(*existed)]),
        OperationResult::Deleted { existed } => body.put_slice(&[DELETED, u8::from(*existed)]),
        OperationResult::Swapped => body.put_u8(SWAPPED),
        OperationResult::Unchanged { found: None } => body.put_u8(NOT_FOUND),
        OperationResult::Unchanged { found: Some(found) } => {
            body.put_u8(FOUND);
            put_item(body, found.into(), format);
        }
        OperationResult::Transaction(result) => {
            body.put_u8(TRANSACTION);
            put_transaction(body, result);
        }
        OperationResult::Refused(refusal) => body.put_slice(&[REFUSED, refusal.number()]),
        OperationResult::Compacted => body.put_u8(COMPACTED),
        OperationResult::LeaseGranted => body.put_u8(GRANTED),
        OperationResult::LeaseRevoked { deleted } => {
            body.put_u8(REVOKED);
            body.put_u64_le(*deleted);
        }
        OperationResult::LeasesCheckpointed => body.put_u8(CHECKPOINTED),
        OperationResult::Alarm { alarm } => {
            body.put_u8(ALARM);
            put_alarm(body, *alarm);
        }
        OperationResult::Announced => body.put_u8(ANNOUNCED),
        OperationResult::Enlisted => body.put_u8(ENLISTED),
        // A session keeps only results of operations: see `StateMachine::apply`.
        OperationResult::Raised { .. } => {
            unreachable!("sessions never store the result of a version raise")
        }
    }
}

/// Writes the user of a session.
pub(crate) fn put_owner(body: &mut Vec<u8>, owner: &SessionOwner) {
    body.put_u8(OWNER);
    postcard::to_io(owner, body).expect("writing to memory cannot fail");
}

/// Writes an alarm, or zeros.
pub fn put_alarm(body: &mut Vec<u8>, alarm: Option<Alarm>) {
    body.put_u64_le(alarm.map_or(0, |alarm| alarm.member.0));
    body.put_u8(alarm.map_or(0, |alarm| alarm.kind as u8));
}
