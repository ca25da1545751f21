//! Rules for the connections between two nodes, shared by real nodes and the simulator.
//!
//! On a slow link, one message can take longer than any timeout of the consensus core. Four rules
//! keep such a link working:
//!
//! - Urgent messages use a second connection while the first has a [backlog](is_congested).
//! - The time limit for a message [grows](delivery_timeout) with the bytes ahead of it.
//! - Data is [not sent again](ResendFilter) while its first copy is still on the way.
//! - Small requests to the leader [overtake](may_overtake) a large one.
//!
//! The [`AddressBook`] decides which nodes get messages at all.

mod address_book;

use std::collections::VecDeque;
use std::time::Duration;

use crate::PeerMessage;
use kvraft_core_api::{Consensus, CoreMessage, EntrySpan};
use kvraft_kv::protocol::Request;

pub use address_book::{AddressBook, REMOVAL_GRACE, has_removed};

/// Backlog that a heartbeat may wait for: a quarter of a second at 1 Mbit/s. Below it, one
/// connection carries everything, which saves system calls.
const MAX_BACKLOG_BYTES: usize = 32 << 10;

/// Rate below which a connection counts as broken.
const MIN_BYTES_PER_SECOND: usize = 8 << 10;

/// Maximum size of the urgent messages on their way, up to which a request may join them.
const MAX_OVERTAKING_BYTES: usize = MAX_BACKLOG_BYTES / 2;

/// Rate that a write may expect from its node until the answer. At 1 Mbit/s, its value travels to
/// the leader, and from there to two followers over the same line.
const MIN_WRITE_BYTES_PER_SECOND: u64 = 32 << 10;

/// Returns the additional time that writes of `bytes` in all need on a slow link.
pub fn write_allowance(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 / MIN_WRITE_BYTES_PER_SECOND)
}

/// True if the request alone congests a connection.
pub fn is_large(request: &Request) -> bool {
    matches!(request, Request::Write { command } if is_congested(command.len()))
}

/// True if the message forwards a [large](is_large) request.
pub fn is_large_forward<M>(message: &PeerMessage<M>) -> bool {
    matches!(message, PeerMessage::Forward { request, .. } if is_large(request))
}

/// True if a message may travel with the urgent ones while a large forward is on its way. `backlog`
/// is their size with it: its limit keeps a flood of requests from delaying the acknowledgements.
///
/// A question stays in line, because it asks about the writes before it.
pub fn may_overtake<M>(message: &PeerMessage<M>, backlog: usize) -> bool {
    matches!(message, PeerMessage::Forward { .. }) && backlog <= MAX_OVERTAKING_BYTES
}

/// True if urgent messages must bypass a connection with this many undelivered bytes.
pub fn is_congested(backlog: usize) -> bool {
    backlog > MAX_BACKLOG_BYTES
}

/// Returns the time in which a working connection delivers `backlog` bytes.
pub fn delivery_timeout(backlog: usize) -> Duration {
    Duration::from_secs(5 + (backlog / MIN_BYTES_PER_SECOND) as u64)
}

/// Record of a bulk message that may still be on its way.
#[derive(Debug)]
enum Sent<M> {
    Entries(EntrySpan),
    Data(Box<PeerMessage<M>>),
    Other,
}

/// Removes repeated data from the bulk messages to one peer.
///
/// A core cannot tell a slow message from a lost one, so it repeats both. The transport knows how
/// many messages the peer has not accepted yet. They arrive in order, so these are the last
/// ones sent.
#[derive(Debug)]
pub struct ResendFilter<C: Consensus>(VecDeque<Sent<C::Message>>);

/// Maximum number of messages that are compared. It exceeds the large messages in a core's window.
const MAX_RECORDS: usize = 256;

impl<C: Consensus> Default for ResendFilter<C> {
    fn default() -> ResendFilter<C> {
        ResendFilter(VecDeque::new())
    }
}

impl<C: Consensus> ResendFilter<C> {
    /// Returns the part of a bulk message that is not in the last `undelivered` ones.
    pub fn admit(
        &mut self,
        mut message: PeerMessage<C::Message>,
        undelivered: usize,
    ) -> Option<PeerMessage<C::Message>> {
        self.0.drain(..self.0.len().saturating_sub(undelivered.min(MAX_RECORDS)));
        let record = if let PeerMessage::Consensus(inner) = &mut message
            && let Some(span) = inner.entry_span()
        {
            let (term, unsent) = self.unsent(span)?;
            inner.skip_entries(unsent.start);
            Sent::Entries((term, unsent))
        } else if !may_be_repeated(&message) {
            Sent::Other
        } else if self.0.iter().any(|sent| matches!(sent, Sent::Data(it) if is_copy(it, &message)))
        {
            return None;
        } else {
            Sent::Data(Box::new(message.clone()))
        };
        self.0.push_back(record);
        Some(message)
    }

    fn unsent(&self, (term, mut indexes): EntrySpan) -> Option<EntrySpan> {
        for sent in &self.0 {
            if let Sent::Entries((sent_in, sent)) = sent
                && *sent_in == term
                && sent.contains(&indexes.start)
            {
                indexes.start = sent.end;
            }
        }
        (!indexes.is_empty()).then_some((term, indexes))
    }
}

fn is_copy<M: PartialEq>(sent: &PeerMessage<M>, message: &PeerMessage<M>) -> bool {
    use PeerMessage::{ForwardReply, ForwardUnknown};
    match (sent, message) {
        // A repeated response names a newer index.
        (ForwardReply { ticket: first, .. }, ForwardReply { ticket, .. })
        | (ForwardUnknown { ticket: first, .. }, ForwardUnknown { ticket, .. }) => first == ticket,
        _ => sent == message,
    }
}

fn may_be_repeated<M>(message: &PeerMessage<M>) -> bool {
    use PeerMessage::{Consensus, ForwardReply, ForwardUnknown, RepairReply, SnapshotReply};
    matches!(
        message,
        Consensus(_)
            | ForwardReply { .. }
            | ForwardUnknown { .. }
            | SnapshotReply { .. }
            | RepairReply { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_consensus::raft::{Message, Raft};
    use kvraft_core_api::{Entry, Payload, SnapshotChunk};
    use kvraft_types::{LogIndex, Term};

    fn append(term: u64, indexes: std::ops::Range<u64>) -> PeerMessage<Message> {
        let entry = |at| Entry { term: Term(at), index: LogIndex(at), payload: Payload::Noop };
        PeerMessage::Consensus(Message::AppendEntries {
            term: Term(term),
            prev_log_index: LogIndex(indexes.start - 1),
            prev_log_term: Term(indexes.start - 1),
            entries: indexes.map(entry).collect(),
            leader_commit: LogIndex(0),
            round: 0,
        })
    }

    #[test]
    fn entries_are_repeated_only_after_their_delivery_or_in_another_term() {
        let mut filter = ResendFilter::<Raft>::default();
        assert_eq!(filter.admit(append(9, 1..3), 0), Some(append(9, 1..3)));
        assert_eq!(filter.admit(append(9, 3..5), 1), Some(append(9, 3..5)));
        assert_eq!(filter.admit(append(9, 2..4), 2), None);
        assert_eq!(filter.admit(append(9, 1..7), 2), Some(append(9, 5..7)));
        assert_eq!(filter.admit(append(9, 1..3), 2), Some(append(9, 1..3)));
        assert_eq!(filter.admit(append(10, 1..3), 3), Some(append(10, 1..3)));
    }

    #[test]
    fn a_chunk_is_repeated_only_after_its_delivery() {
        let (mut filter, index, term) = (ResendFilter::<Raft>::default(), LogIndex(1), Term(1));
        let passes = [(0, 0), (0, 1), (4, 1), (0, 1)].map(|(offset, undelivered)| {
            let chunk = SnapshotChunk { data: "part".into(), done: false };
            let message = PeerMessage::SnapshotReply { index, term, offset, chunk };
            filter.admit(message, undelivered).is_some()
        });
        assert_eq!(passes, [true, false, true, true]);
    }
}
