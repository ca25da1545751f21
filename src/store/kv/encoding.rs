//! Encodings that snapshots and the state hash share.

use bytes::BufMut;

use crate::key_value_ref::KeyValueRef;
use crate::{KeyValue, Member, ResponseOp, TransactionResult};
use kvraft_types::NodeId;

/// Form of a machine whose keys have no history.
pub(super) const FORMAT_WITHOUT_HISTORY: u16 = 1;

/// Form of a machine whose keys have a history. Records that need history always use this form,
/// even in later ones, because the state hash covers these bytes of a session's result.
pub(super) const FORMAT_WITH_HISTORY: u16 = 2;

/// Kinds of responses in a transaction.
pub const RANGE_RESPONSE: u8 = 1;
pub const PUT_RESPONSE: u8 = 2;
pub const DELETE_RESPONSE: u8 = 3;
pub const TRANSACTION_RESPONSE: u8 = 4;

pub(crate) fn put_item(body: &mut Vec<u8>, item: KeyValueRef<'_>, format: u16) {
    body.put_u64_le(item.create_revision.0);
    body.put_u64_le(item.mod_revision.0);
    body.put_u64_le(item.version);
    if format > FORMAT_WITHOUT_HISTORY {
        body.put_u64_le(item.lease.0);
    }
    put_string(body, item.key);
    put_string(body, item.value);
}

pub(crate) fn put_string(body: &mut Vec<u8>, bytes: &[u8]) {
    // No request is longer than a few megabytes, so the cast loses nothing.
    body.put_u32_le(bytes.len() as u32);
    body.put_slice(bytes);
}

/// Writes the published information about a member.
pub fn put_member(body: &mut Vec<u8>, id: NodeId, member: &Member) {
    body.put_u64_le(id.0);
    body.put_u8(u8::from(member.is_enlisted));
    put_string(body, member.name.as_bytes());
    body.put_u32_le(member.client_urls.len() as u32);
    member.client_urls.iter().for_each(|url| put_string(body, url.as_bytes()));
}

/// Encodes the result of a transaction.
pub fn encode_result(result: &TransactionResult) -> Vec<u8> {
    let mut body = Vec::new();
    put_transaction(&mut body, result);
    body
}

pub(crate) fn put_transaction(body: &mut Vec<u8>, result: &TransactionResult) {
    body.put_u8(u8::from(result.succeeded));
    body.put_u32_le(result.responses.len() as u32);
    for response in &result.responses {
        match response {
            ResponseOp::Range { items, more, count } => {
                body.put_u8(RANGE_RESPONSE);
                body.put_u8(u8::from(*more));
                body.put_u64_le(*count);
                put_items(body, items);
            }
            ResponseOp::Put { prev } => {
                body.put_u8(PUT_RESPONSE);
                put_items(body, prev.as_slice());
            }
            ResponseOp::DeleteRange { deleted, prev } => {
                body.put_u8(DELETE_RESPONSE);
                body.put_u64_le(*deleted);
                put_items(body, prev);
            }
            ResponseOp::Transaction(inner) => {
                body.put_u8(TRANSACTION_RESPONSE);
                put_transaction(body, inner);
            }
        }
    }
}

fn put_items(body: &mut Vec<u8>, items: &[KeyValue]) {
    body.put_u32_le(items.len() as u32);
    items.iter().for_each(|item| put_item(body, item.into(), FORMAT_WITH_HISTORY));
}
