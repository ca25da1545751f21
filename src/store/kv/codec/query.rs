//! Encoding of queries and answers.

use bytes::Bytes;
use capnp::data_list;

use super::outcome::{decode_refusal, decode_result, encode_refusal, encode_result, result_words};
use super::transaction::{
    decode_range, decode_transaction, encode_range, encode_transaction, range_words,
    transaction_words,
};
use super::{
    DecodeError, DecodeFailure, copy, decode, decode_items, encode, encode_items, items_words,
    list_words, message_bytes, struct_words, words,
};
use crate::limits::MAX_ENCODED_BYTES;
use crate::{Answer, LeaseStatus, Query};
use kvraft_schema::kv_capnp as schema;
use kvraft_types::{LeaseId, Revision};

impl Query {
    /// Encodes the query for a request. It must be [valid](Query::validate).
    pub fn encode(&self) -> Bytes {
        encode(self.encoded_bytes(), |message| {
            let mut root = message.init_root::<schema::query::Builder<'_>>();
            match self {
                Query::Get { key } => root.set_get(key),
                Query::Range(range) => encode_range(range, root.init_range()),
                Query::Lease { id, keys, after } => {
                    let mut lease = root.init_lease();
                    lease.set_id(id.0);
                    lease.set_keys(*keys);
                    lease.set_after(after);
                }
                Query::Leases { after } => root.set_leases(after.0),
                Query::Revision => root.set_revision(()),
                Query::Transaction(transaction) => {
                    encode_transaction(transaction, root.init_transaction());
                }
            }
        })
    }

    /// Returns the length of [`Query::encode`]'s bytes.
    pub fn encoded_bytes(&self) -> usize {
        let root = 1 + struct_words::<schema::query::Builder<'_>>();
        message_bytes(
            root + match self {
                Query::Get { key } => words(key),
                Query::Range(range) => range_words(range),
                Query::Lease { after, .. } => {
                    struct_words::<schema::lease_query::Builder<'_>>() + words(after)
                }
                Query::Leases { .. } | Query::Revision => 0,
                Query::Transaction(transaction) => {
                    struct_words::<schema::transaction::Builder<'_>>()
                        + transaction_words(transaction)
                }
            },
        )
    }

    /// Decodes a query.
    pub fn decode(bytes: &[u8]) -> Result<Query, DecodeError> {
        use schema::query::Which;
        decode("query", bytes, 2 * MAX_ENCODED_BYTES, |message| {
            Ok(match message.get_root::<schema::query::Reader<'_>>()?.which()? {
                Which::Get(key) => Query::Get { key: copy(key?) },
                Which::Range(range) => Query::Range(decode_range(range?)?),
                Which::Lease(lease) => {
                    let lease = lease?;
                    Query::Lease {
                        id: LeaseId(lease.get_id()),
                        keys: lease.get_keys(),
                        after: copy(lease.get_after()?),
                    }
                }
                Which::Leases(after) => Query::Leases { after: LeaseId(after) },
                Which::Revision(()) => Query::Revision,
                Which::Transaction(it) => Query::Transaction(decode_transaction(it?)?),
            })
        })
    }
}

impl Answer {
    /// Encodes the answer for the client.
    pub fn encode(&self) -> Bytes {
        encode(self.encoded_bytes(), |message| {
            let mut root = message.init_root::<schema::answer::Builder<'_>>();
            root.set_revision(self.revision.0);
            root.set_more(self.more);
            root.set_count(self.count);
            encode_items(&self.items, root.reborrow().init_items(self.items.len() as u32));
            if !self.leases.is_empty() {
                let mut list = root.reborrow().init_leases(self.leases.len() as u32);
                for (position, lease) in self.leases.iter().enumerate() {
                    encode_lease(lease, list.reborrow().get(position as u32));
                }
            }
            if let Some(result) = &self.transaction {
                encode_result(result, root.reborrow().init_transaction());
            }
            if let Some(refusal) = self.refused {
                root.init_refusal().set_refused(encode_refusal(refusal));
            }
        })
    }

    fn encoded_bytes(&self) -> usize {
        let root = 1 + struct_words::<schema::answer::Builder<'_>>();
        let of_keys =
            |lease: &LeaseStatus| -> usize { lease.keys.iter().map(|key| 1 + words(key)).sum() };
        let leases = match self.leases.len() {
            0 => 0,
            count => list_words::<schema::lease_status::Builder<'_>>(count),
        };
        let keys: usize = self.leases.iter().map(of_keys).sum();
        let result = self.transaction.as_ref().map_or(0, |result| {
            struct_words::<schema::transaction_result::Builder<'_>>() + result_words(result)
        });
        message_bytes(root + items_words(&self.items) + leases + keys + result)
    }

    /// Decodes an answer.
    pub fn decode(bytes: &[u8]) -> Result<Answer, DecodeError> {
        use schema::answer::refusal::Which;
        decode("answer", bytes, MAX_ENCODED_BYTES, |message| {
            let root = message.get_root::<schema::answer::Reader<'_>>()?;
            Ok(Answer {
                revision: Revision(root.get_revision()),
                items: decode_items(root.get_items()?)?,
                more: root.get_more(),
                count: root.get_count(),
                leases: root.get_leases()?.iter().map(decode_lease).collect::<Result<_, _>>()?,
                transaction: match root.has_transaction() {
                    true => Some(decode_result(root.get_transaction()?)?),
                    false => None,
                },
                refused: match root.get_refusal().which()? {
                    Which::None(()) => None,
                    Which::Refused(refusal) => Some(decode_refusal(refusal?)),
                },
            })
        })
    }
}

fn encode_lease(lease: &LeaseStatus, mut into: schema::lease_status::Builder<'_>) {
    into.set_id(lease.id.0);
    into.set_granted(lease.granted);
    into.set_remaining(lease.remaining);
    if lease.keys.is_empty() {
        return;
    }
    let mut keys: data_list::Builder<'_> = into.init_keys(lease.keys.len() as u32);
    for (position, key) in lease.keys.iter().enumerate() {
        keys.set(position as u32, key);
    }
}

fn decode_lease(from: schema::lease_status::Reader<'_>) -> Result<LeaseStatus, DecodeFailure> {
    Ok(LeaseStatus {
        id: LeaseId(from.get_id()),
        granted: from.get_granted(),
        remaining: from.get_remaining(),
        keys: from
            .get_keys()?
            .iter()
            .map(|key| Ok(copy(key?)))
            .collect::<Result<_, DecodeFailure>>()?,
    })
}
