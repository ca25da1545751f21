//! Readers of the messages for the [repair](kvraft_replica::repair) of a log.

use bytes::Bytes;

use crate::peer::{index, number, term};
use kvraft_core_api::{Entry, SnapshotChunk};
use kvraft_replica::{PeerMessage, RepairVerdict};
use kvraft_schema::CodecError;
use kvraft_schema::peer_capnp as schema;
use kvraft_storage::codec::decode_payload;
use kvraft_types::{LogIndex, Term};

pub fn read_request<M>(
    request: schema::repair_request::Reader<'_>,
) -> Result<PeerMessage<M>, CodecError> {
    let entry_term = term(request.get_term())?;
    Ok(PeerMessage::RepairRequest {
        index: index(request.get_index())?,
        term: (entry_term != Term(0)).then_some(entry_term),
    })
}

pub fn read_reply<M>(
    reply: schema::repair_reply::Reader<'_>,
) -> Result<PeerMessage<M>, CodecError> {
    use schema::repair_reply::Which;
    let verdict = match reply.which()? {
        Which::Entry(entry) => {
            let entry = entry?;
            let payload = Bytes::copy_from_slice(entry.get_payload()?);
            RepairVerdict::Entry(Entry {
                term: term(entry.get_term())?,
                index: index(entry.get_index())?,
                payload: decode_payload(entry.get_kind()?, payload)?,
            })
        }
        Which::Lacks(()) => RepairVerdict::Lacks,
        Which::CannotTell(to) => RepairVerdict::CannotTell { compacted_to: index(to)? },
    };
    Ok(PeerMessage::RepairReply {
        index: index(reply.get_index())?,
        verdict,
        applied_term: term(reply.get_applied_term())?,
        is_committed: reply.get_is_committed(),
    })
}

pub fn read_snapshot_request<M>(
    request: schema::snapshot_request::Reader<'_>,
) -> Result<PeerMessage<M>, CodecError> {
    let snapshot = index(request.get_snapshot())?;
    Ok(PeerMessage::SnapshotRequest {
        covers: index(request.get_covers())?,
        snapshot: (snapshot != LogIndex(0)).then_some(snapshot),
        offset: number("offset", request.get_offset())?,
    })
}

pub fn read_snapshot_reply<M>(
    reply: schema::snapshot_reply::Reader<'_>,
) -> Result<PeerMessage<M>, CodecError> {
    let data = Bytes::copy_from_slice(reply.get_data()?);
    Ok(PeerMessage::SnapshotReply {
        index: index(reply.get_index())?,
        term: term(reply.get_term())?,
        offset: number("offset", reply.get_offset())?,
        chunk: SnapshotChunk { data, done: reply.get_done() },
    })
}
