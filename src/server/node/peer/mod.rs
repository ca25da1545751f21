//! Conversion of `schema/peer.capnp` from and to Rust types.
//!
//! A batch contains everything that one node has for another at the end of a turn. Every number in
//! it comes from outside. Terms, indexes and rounds are used in arithmetic, so values above
//! [`MAX_NUMBER`] are rejected and no sum can overflow. The consensus core decides whether a
//! message *makes sense*.

mod forward_messages;
mod packed_messages;
mod raft_messages;
mod repair_messages;
mod simplex_messages;
#[cfg(test)]
mod tests;

use kvraft_core_api::{Consensus, Entry, Payload};
use kvraft_replica::{PeerMessage, RepairVerdict};
use kvraft_rpc::client_messages;
use kvraft_rpc::member_messages::node;
use kvraft_schema::CodecError;
use kvraft_schema::{log_capnp, peer_capnp as schema};
use kvraft_storage::codec::encode_payload;
use kvraft_types::{ClusterId, LogIndex, NodeId, Term};

/// Maximum number of messages in a batch.
pub const MAX_MESSAGES: usize = 4096;

/// Maximum number of entries in a message.
pub const MAX_ENTRIES: usize = 65_536;

/// Upper limit of terms, indexes and rounds. At ten a nanosecond, it would take three years to
/// reach.
pub const MAX_NUMBER: u64 = 1 << 60;

/// Encoding of a core's own messages. The other messages between replicas are the same for all
/// cores.
pub trait WireFormat: Consensus + 'static {
    /// Returns an upper bound of the bytes that `message` needs besides a few numbers.
    fn payload_size(message: &Self::Message) -> usize;

    /// Writes `message` as one member of the union.
    fn write_message(message: &Self::Message, to: schema::message::Builder<'_>);

    /// Returns true if a receiver may ignore `message`, because the core works without it.
    fn is_optional(_message: &Self::Message) -> bool {
        false
    }

    /// Reads a member of the union that is not common to all cores. Refuses those of other cores.
    fn read_message(from: schema::message::WhichReader<'_>) -> Result<Self::Message, CodecError>;

    /// Returns a message without effect that every supported release answers, and no older one.
    /// `None` if the core's messages do not tell these releases apart.
    fn release_question() -> Option<Self::Message> {
        None
    }

    /// Returns true if `message` answers that [question](Self::release_question).
    fn is_release_answer(_message: &Self::Message) -> bool {
        false
    }
}

/// Messages that one node sends to another at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch<C: WireFormat> {
    pub cluster: ClusterId,
    pub from: NodeId,
    pub to: NodeId,
    pub messages: Vec<PeerMessage<C::Message>>,
}

/// Returns the approximate size of a message in a batch, never less than the actual size.
pub fn size<C: WireFormat>(message: &PeerMessage<C::Message>) -> usize {
    const FRAME: usize = 128;
    FRAME
        + match message {
            PeerMessage::Consensus(message) => C::payload_size(message),
            PeerMessage::Forward { request, .. } => client_messages::request_size(request),
            PeerMessage::ForwardReply { response, .. } => client_messages::response_size(response),
            PeerMessage::ForwardUnknown { why, .. } => why.len(),
            PeerMessage::RepairReply { verdict: RepairVerdict::Entry(entry), .. } => {
                entry_size(entry)
            }
            PeerMessage::SnapshotReply { chunk, .. } => chunk.data.len(),
            PeerMessage::ForwardQuestion { .. }
            | PeerMessage::StateHash { .. }
            | PeerMessage::Supports { .. }
            | PeerMessage::SnapshotRequest { .. }
            | PeerMessage::RepairRequest { .. }
            | PeerMessage::RepairReply { .. } => 0,
        }
}

fn entry_size(entry: &Entry) -> usize {
    const ENTRY: usize = 48;
    /// Bytes for a member, which is in up to three lists and has an address.
    const MEMBER: usize = 64;
    ENTRY
        + match &entry.payload {
            Payload::Noop => 0,
            Payload::Command(bytes) => bytes.len(),
            Payload::Configuration(configuration) => {
                let addresses = configuration.addresses.values().map(|it| it.len() + MEMBER);
                let members = configuration.voters.len()
                    + configuration.outgoing.len()
                    + configuration.learners.len();
                MEMBER + members * 8 + addresses.sum::<usize>()
            }
        }
}

/// Writes a batch of `messages`.
pub fn write_batch<'m, C: WireFormat>(
    (cluster, from, to): (ClusterId, NodeId, NodeId),
    messages: impl ExactSizeIterator<Item = &'m PeerMessage<C::Message>>,
    mut batch: schema::batch::Builder<'_>,
) {
    batch.set_cluster(cluster.0);
    batch.set_from(from.0);
    batch.set_to(to.0);
    let (optional, required): (Vec<_>, Vec<_>) = messages
        .partition(|message| matches!(message, PeerMessage::Consensus(it) if C::is_optional(it)));
    write_list::<C>(&required, batch.reborrow().init_messages(required.len() as u32));
    if !optional.is_empty() {
        write_list::<C>(&optional, batch.init_optional(optional.len() as u32));
    }
}

fn write_list<C: WireFormat>(
    messages: &[&PeerMessage<C::Message>],
    mut list: capnp::struct_list::Builder<'_, schema::message::Owned>,
) {
    for (at, message) in (0..).zip(messages) {
        write_message::<C>(message, list.reborrow().get(at));
    }
}

fn write_message<C: WireFormat>(
    message: &PeerMessage<C::Message>,
    to: schema::message::Builder<'_>,
) {
    match message {
        PeerMessage::Consensus(message) => C::write_message(message, to),
        PeerMessage::Forward { ticket, term, request, timeout, trace } => {
            let mut forward = to.init_relay();
            forward.set_ticket(ticket.0);
            forward.set_term(term.0);
            client_messages::write_request(request, *timeout, *trace, forward.init_request());
        }
        PeerMessage::ForwardReply { ticket, response, applied } => {
            forward_messages::write_reply(*ticket, response, *applied, to.init_relay_reply());
        }
        PeerMessage::ForwardQuestion { ticket, term } => {
            forward_messages::write_question(*ticket, *term, to.init_relay());
        }
        PeerMessage::ForwardUnknown { ticket, why, applied } => {
            forward_messages::write_unknown(*ticket, why, *applied, to.init_relay_reply());
        }
        PeerMessage::StateHash { index, hash } => {
            let mut state = to.init_state_hash();
            state.set_index(index.0);
            state.set_high((hash >> 64) as u64);
            state.set_low(*hash as u64);
        }
        PeerMessage::Supports { version } => {
            let mut to = to;
            to.set_supports(*version);
        }
        PeerMessage::RepairRequest { index, term } => {
            let mut to = to.init_repair_request();
            to.set_index(index.0);
            to.set_term(term.map_or(0, |term| term.0));
        }
        PeerMessage::RepairReply { index, verdict, applied_term, is_committed } => {
            let mut to = to.init_repair_reply();
            to.set_applied_term(applied_term.0);
            to.set_is_committed(*is_committed);
            to.set_index(index.0);
            match verdict {
                RepairVerdict::Entry(entry) => write_entry(entry, to.init_entry()),
                RepairVerdict::Lacks => to.set_lacks(()),
                RepairVerdict::CannotTell { compacted_to } => to.set_cannot_tell(compacted_to.0),
            }
        }
        PeerMessage::SnapshotRequest { covers, snapshot, offset } => {
            let mut to = to.init_snapshot_request();
            to.set_covers(covers.0);
            to.set_snapshot(snapshot.map_or(0, |index| index.0));
            to.set_offset(*offset);
        }
        PeerMessage::SnapshotReply { index, term, offset, chunk } => {
            let mut to = to.init_snapshot_reply();
            to.set_index(index.0);
            to.set_term(term.0);
            to.set_offset(*offset);
            to.set_data(&chunk.data);
            to.set_done(chunk.done);
        }
    }
}

fn write_entry(entry: &Entry, mut to: log_capnp::entry::Builder<'_>) {
    to.set_term(entry.term.0);
    to.set_index(entry.index.0);
    let (kind, payload) = encode_payload(&entry.payload);
    to.set_kind(kind);
    if !payload.is_empty() {
        to.set_payload(&payload);
    }
}

/// Reads a batch.
pub fn read_batch<C: WireFormat>(batch: schema::batch::Reader<'_>) -> Result<Batch<C>, CodecError> {
    let (required, optional) = (batch.get_messages()?, batch.get_optional()?);
    let count = required.len() as usize + optional.len() as usize;
    if count > MAX_MESSAGES {
        let why = format!("the batch has {count} messages; the limit is {MAX_MESSAGES}");
        return Err(CodecError(why));
    }
    // The others may be those of a newer program.
    let known = optional.iter().map(read_message::<C>).filter(Result::is_ok);
    Ok(Batch {
        cluster: ClusterId(batch.get_cluster()),
        from: node(batch.get_from())?,
        to: node(batch.get_to())?,
        messages: required.iter().map(read_message::<C>).chain(known).collect::<Result<_, _>>()?,
    })
}

fn read_message<C: WireFormat>(
    from: schema::message::Reader<'_>,
) -> Result<PeerMessage<C::Message>, CodecError> {
    use schema::message::Which;
    Ok(match from.which()? {
        Which::Relay(request) => forward_messages::read_request(request?)?,
        Which::RelayReply(reply) => forward_messages::read_reply(reply?)?,
        Which::StateHash(state) => {
            let state = state?;
            let hash = u128::from(state.get_high()) << 64 | u128::from(state.get_low());
            PeerMessage::StateHash { index: index(state.get_index())?, hash }
        }
        Which::Supports(version) => PeerMessage::Supports { version },
        Which::RepairRequest(request) => repair_messages::read_request(request?)?,
        Which::RepairReply(reply) => repair_messages::read_reply(reply?)?,
        Which::SnapshotRequest(request) => repair_messages::read_snapshot_request(request?)?,
        Which::SnapshotReply(reply) => repair_messages::read_snapshot_reply(reply?)?,
        of_core => PeerMessage::Consensus(C::read_message(of_core)?),
    })
}

fn term(value: u64) -> Result<Term, CodecError> {
    number("term", value).map(Term)
}

fn index(value: u64) -> Result<LogIndex, CodecError> {
    number("index", value).map(LogIndex)
}

fn number(what: &str, value: u64) -> Result<u64, CodecError> {
    if value > MAX_NUMBER {
        return Err(CodecError(format!("{what} {value} is implausibly large")));
    }
    Ok(value)
}
