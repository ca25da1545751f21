//! Decoding of the records in a snapshot's parts.
//!
//! Counts in the input are not trusted. A list is read item by item until it or the input ends, and
//! no memory is reserved for a mere count.

use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::PartError;
use crate::encoding::{
    DELETE_RESPONSE, FORMAT_WITHOUT_HISTORY, PUT_RESPONSE, RANGE_RESPONSE, TRANSACTION_RESPONSE,
};
use crate::key_value_ref::KeyValueRef;
use crate::limits::{
    MAX_ENCODED_BYTES, MAX_NAME_BYTES, MAX_TRANSACTION_DEPTH, MAX_URL_BYTES, MAX_URLS,
};
use crate::snapshot::FORMAT_WITH_CLUSTER_INFO;
use crate::snapshot::records::{
    ALARM, ANNOUNCED, CHECKPOINTED, COMPACTED, DELETED, DELETION, ENLISTED, FOUND, GRANTED, KNOWN,
    NOT_FOUND, PUT, REFUSED, REVOKED, SWAPPED, TRANSACTION, TRANSIENT,
};
use crate::store::StoredChange;
use crate::{
    Alarm, AlarmKind, KeyValue, Member, OperationResult, Outcome, Refusal, ResponseOp,
    TransactionResult,
};
use kvraft_types::{LeaseId, NodeId, Revision};

fn item(rest: &mut &[u8], format: u16) -> Result<KeyValue, PartError> {
    item_ref(rest, format).map(KeyValueRef::to_key_value)
}

pub fn item_ref<'a>(rest: &mut &'a [u8], format: u16) -> Result<KeyValueRef<'a>, PartError> {
    let has_lease = format > FORMAT_WITHOUT_HISTORY;
    Ok(KeyValueRef {
        create_revision: Revision(rest.try_get_u64_le()?),
        mod_revision: Revision(rest.try_get_u64_le()?),
        version: rest.try_get_u64_le()?,
        lease: LeaseId(if has_lease { rest.try_get_u64_le()? } else { 0 }),
        key: string(rest)?,
        value: string(rest)?,
    })
}

fn string<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], PartError> {
    let length = rest.try_get_u32_le()? as usize;
    if length > MAX_ENCODED_BYTES {
        return Err("a string exceeds the request size limit".into());
    }
    let (string, after) = rest.split_at_checked(length).ok_or("it is truncated")?;
    *rest = after;
    Ok(string)
}

/// Decodes a change: its revision, its number within the revision, and its content.
pub fn change(rest: &mut &[u8], format: u16) -> Result<((Revision, u32), StoredChange), PartError> {
    let kind = rest.try_get_u8()?;
    let at = (Revision(rest.try_get_u64_le()?), rest.try_get_u32_le()?);
    let change = match kind {
        DELETION => StoredChange::Deleted(Bytes::copy_from_slice(string(rest)?)),
        KNOWN => StoredChange::Known(Bytes::copy_from_slice(string(rest)?)),
        TRANSIENT => StoredChange::Passing(item(rest, format)?),
        _ => return Err("it holds a change of an unknown kind".into()),
    };
    Ok((at, change))
}

pub fn outcome(rest: &mut &[u8], format: u16) -> Result<Outcome, PartError> {
    let revision = Revision(rest.try_get_u64_le()?);
    let effect = match rest.try_get_u8()? {
        PUT => OperationResult::Put { existed: boolean(rest)? },
        DELETED => OperationResult::Deleted { existed: boolean(rest)? },
        SWAPPED => OperationResult::Swapped,
        NOT_FOUND => OperationResult::Unchanged { found: None },
        FOUND => OperationResult::Unchanged { found: Some(item(rest, format)?) },
        kind if format > FORMAT_WITHOUT_HISTORY => extended_result(kind, rest, format)?,
        _ => return Err("it holds a result of an unknown kind".into()),
    };
    Ok(Outcome { revision, effect })
}

/// Decodes an effect that only exists in machines whose keys have a history.
fn extended_result(kind: u8, rest: &mut &[u8], format: u16) -> Result<OperationResult, PartError> {
    Ok(match kind {
        TRANSACTION => OperationResult::Transaction(Arc::new(transaction(rest, format, 0)?)),
        REFUSED => {
            let refusal = Refusal::NUMBERED.get(usize::from(rest.try_get_u8()?));
            OperationResult::Refused(*refusal.ok_or("it holds an unknown refusal")?)
        }
        COMPACTED => OperationResult::Compacted,
        GRANTED => OperationResult::LeaseGranted,
        REVOKED => OperationResult::LeaseRevoked { deleted: rest.try_get_u64_le()? },
        CHECKPOINTED => OperationResult::LeasesCheckpointed,
        ALARM if format >= FORMAT_WITH_CLUSTER_INFO => {
            OperationResult::Alarm { alarm: alarm(rest)? }
        }
        ANNOUNCED if format >= FORMAT_WITH_CLUSTER_INFO => OperationResult::Announced,
        ENLISTED if format >= FORMAT_WITH_CLUSTER_INFO => OperationResult::Enlisted,
        _ => return Err("it holds a result of an unknown kind".into()),
    })
}

/// Decodes an alarm, or none.
pub fn alarm(rest: &mut &[u8]) -> Result<Option<Alarm>, PartError> {
    let member = NodeId(rest.try_get_u64_le()?);
    let kind = match rest.try_get_u8()? {
        0 if member.0 == 0 => return Ok(None),
        1 => AlarmKind::NoSpace,
        2 => AlarmKind::Corrupt,
        _ => return Err("it holds an alarm of an unknown kind".into()),
    };
    Ok(Some(Alarm { member, kind }))
}

pub fn member(rest: &mut &[u8]) -> Result<(NodeId, Member), PartError> {
    let (id, is_enlisted) = (NodeId(rest.try_get_u64_le()?), boolean(rest)?);
    let name = text(rest, MAX_NAME_BYTES)?;
    let count = rest.try_get_u32_le()? as usize;
    if count > MAX_URLS {
        return Err("a member has too many addresses".into());
    }
    let client_urls = (0..count).map(|_| text(rest, MAX_URL_BYTES)).collect::<Result<_, _>>()?;
    Ok((id, Member { name, client_urls, is_enlisted }))
}

fn text(rest: &mut &[u8], limit: usize) -> Result<String, PartError> {
    let bytes = string(rest)?;
    let text = std::str::from_utf8(bytes).map_err(|_| "a string is not valid UTF-8")?;
    if text.len() > limit {
        return Err("a string is too long".into());
    }
    Ok(text.to_owned())
}

fn transaction(
    rest: &mut &[u8],
    format: u16,
    depth: usize,
) -> Result<TransactionResult, PartError> {
    if depth >= MAX_TRANSACTION_DEPTH {
        return Err("a transaction is nested too deeply".into());
    }
    let (succeeded, count) = (boolean(rest)?, rest.try_get_u32_le()?);
    let mut responses = Vec::new();
    for _ in 0..count {
        responses.push(match rest.try_get_u8()? {
            RANGE_RESPONSE => ResponseOp::Range {
                more: boolean(rest)?,
                count: rest.try_get_u64_le()?,
                items: items(rest, format)?,
            },
            PUT_RESPONSE => {
                let mut prev = items(rest, format)?;
                if prev.len() > 1 {
                    return Err("a put has several previous keys".into());
                }
                ResponseOp::Put { prev: prev.pop() }
            }
            DELETE_RESPONSE => ResponseOp::DeleteRange {
                deleted: rest.try_get_u64_le()?,
                prev: items(rest, format)?,
            },
            TRANSACTION_RESPONSE => ResponseOp::Transaction(transaction(rest, format, depth + 1)?),
            _ => return Err("it holds a response of an unknown kind".into()),
        });
    }
    Ok(TransactionResult { succeeded, responses })
}

fn items(rest: &mut &[u8], format: u16) -> Result<Vec<KeyValue>, PartError> {
    let count = rest.try_get_u32_le()?;
    (0..count).map(|_| item(rest, format)).collect()
}

pub fn boolean(rest: &mut &[u8]) -> Result<bool, PartError> {
    match rest.try_get_u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err("a boolean is neither 0 nor 1".into()),
    }
}
