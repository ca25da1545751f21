//! Messages that wait to be sent to one peer.
//!
//! # The problem
//!
//! If a follower is paused for ten minutes, its leader must not keep ten minutes of log in memory.
//! And when the follower answers again, a heartbeat must not wait behind eight megabytes of
//! entries.
//!
//! # The rule
//!
//! There are two queues with a common limit. *Urgent* messages are small, and other nodes wait for
//! them: votes, replies and heartbeats. They are sent first. *Bulk* messages carry entries or
//! clients' requests. At the limit, the oldest bulk messages are dropped first, then the oldest
//! urgent ones. Any message between nodes may be lost: the core sends entries again, and a follower
//! asks about its forward. Dropped messages are counted.
//!
//! Only the response to a forward cannot be made again. So it is the last bulk message to go. Its
//! receiver limits how much it expects at one time.
//!
//! A heartbeat may overtake entries, because it refers only to entries that its receiver certainly
//! has. Small requests [may overtake](may_overtake) a large one.

use std::collections::VecDeque;
use std::time::Instant;

use crate::peer::{self as peer_messages, WireFormat};
use kvraft_chaos::link::Class;
use kvraft_core_api::{CoreMessage, MessageSummary};
use kvraft_replica::PeerMessage;
use kvraft_replica::transport::may_overtake;

/// Limits for the messages that wait for one peer.
#[derive(Clone, Copy, Debug)]
pub struct SendQueueLimits {
    pub messages: usize,
    pub bytes: usize,
}

/// Limits for the messages taken at once.
#[derive(Clone, Copy, Debug)]
pub struct BatchLimits {
    pub messages: usize,
    /// Maximum size, unless a single message is larger.
    pub bytes: usize,
    pub urgent_only: bool,
}

/// Queue of messages to one peer.
#[derive(Debug)]
pub struct SendQueue<C: WireFormat> {
    limits: SendQueueLimits,
    urgent: VecDeque<QueuedMessage<C>>,
    bulk: VecDeque<QueuedMessage<C>>,
    bytes: usize,
    dropped: u64,
}

/// Message with its approximate size, measured once, and the time at which it was ready. The
/// delivery time counts from then, and so includes delays by faults.
#[derive(Clone, Debug)]
pub struct QueuedMessage<C: WireFormat> {
    pub size: usize,
    pub since: Instant,
    pub message: PeerMessage<C::Message>,
}

impl<C: WireFormat> From<PeerMessage<C::Message>> for QueuedMessage<C> {
    fn from(message: PeerMessage<C::Message>) -> QueuedMessage<C> {
        QueuedMessage { size: peer_messages::size::<C>(&message), since: Instant::now(), message }
    }
}

/// Messages that are sent at once.
#[derive(Debug)]
pub struct OutgoingBatch<C: WireFormat> {
    pub bytes: usize,
    /// Time at which the first message was ready; `None` if there are no messages.
    pub since: Option<Instant>,
    pub messages: Vec<PeerMessage<C::Message>>,
}

impl<C: WireFormat> Default for OutgoingBatch<C> {
    fn default() -> OutgoingBatch<C> {
        OutgoingBatch { bytes: 0, since: None, messages: Vec::new() }
    }
}

/// Number of the largest messages so far for which a queue has room, whatever its limit. A follower
/// may wait for one large entry, the next one, and a large result.
const LARGEST_MESSAGES: usize = 3;

/// Maximum size of an urgent reply to a forwarded request. A client waits for the reply. Behind
/// entries on a slow link, it would arrive after the client's deadline.
const SMALL_REPLY: usize = 1024;

impl<C: WireFormat> QueuedMessage<C> {
    /// Returns the urgency of the message for the link.
    pub fn class(&self) -> Class {
        if is_urgent(self) { Class::Control } else { Class::Bulk }
    }
}

/// True if the message is small and other nodes wait for it.
fn is_urgent<C: WireFormat>(QueuedMessage { size, message, .. }: &QueuedMessage<C>) -> bool {
    match message {
        PeerMessage::Consensus(message) => message.summary() == MessageSummary::Urgent,
        PeerMessage::ForwardReply { .. } => *size <= SMALL_REPLY,
        PeerMessage::ForwardUnknown { .. } => true,
        PeerMessage::Forward { .. }
        | PeerMessage::ForwardQuestion { .. }
        | PeerMessage::StateHash { .. }
        | PeerMessage::Supports { .. }
        | PeerMessage::SnapshotRequest { .. }
        | PeerMessage::SnapshotReply { .. }
        | PeerMessage::RepairRequest { .. }
        | PeerMessage::RepairReply { .. } => false,
    }
}

impl<C: WireFormat> SendQueue<C> {
    /// Returns the waiting messages, the urgent ones first.
    pub(crate) fn messages(&self) -> impl Iterator<Item = &QueuedMessage<C>> {
        self.urgent.iter().chain(&self.bulk)
    }

    /// Creates a queue with the given limits.
    pub fn with_limits(limits: SendQueueLimits) -> SendQueue<C> {
        SendQueue { limits, urgent: VecDeque::new(), bulk: VecDeque::new(), bytes: 0, dropped: 0 }
    }

    /// Adds a message, and drops older ones if the queue is full.
    pub fn push(&mut self, queued: QueuedMessage<C>) {
        self.bytes += queued.size;
        self.limits.bytes = self.limits.bytes.max(LARGEST_MESSAGES * queued.size);
        match is_urgent(&queued) {
            true => self.urgent.push_back(queued),
            false => self.bulk.push_back(queued),
        }
        while self.len() > 1
            && (self.len() > self.limits.messages || self.bytes > self.limits.bytes)
        {
            let is_repeatable = |queued: &QueuedMessage<C>| {
                !matches!(queued.message, PeerMessage::ForwardReply { .. })
            };
            let repeatable = self.bulk.iter().position(is_repeatable).unwrap_or(0);
            let oldest = self.bulk.remove(repeatable).or_else(|| self.urgent.pop_front());
            self.count_dropped(oldest.map_or(0, |message| message.size));
        }
    }

    /// Takes the next messages to send, oldest first. Urgent messages precede bulk messages.
    pub fn take(&mut self, limit: BatchLimits) -> OutgoingBatch<C> {
        let mut batch = OutgoingBatch::default();
        let queues = [&mut self.urgent, &mut self.bulk];
        for queue in queues.into_iter().take(if limit.urgent_only { 1 } else { 2 }) {
            while let Some(QueuedMessage { size, .. }) = queue.front() {
                let messages = batch.messages.len();
                let full = messages >= limit.messages || batch.bytes + size > limit.bytes;
                if full && messages > 0 {
                    break;
                }
                let Some(QueuedMessage { size, since, message }) = queue.pop_front() else { break };
                batch.bytes += size;
                batch.since = Some(batch.since.map_or(since, |first| first.min(since)));
                batch.messages.push(message);
            }
        }
        self.bytes -= batch.bytes;
        batch
    }

    /// Takes the bulk messages that may join the `backlog` bytes of urgent ones on their way.
    pub(crate) fn take_overtaking(&mut self, backlog: usize) -> OutgoingBatch<C> {
        let mut batch = OutgoingBatch::default();
        self.bulk.retain(|QueuedMessage { size, since, message }| {
            let overtakes = batch.messages.len() < peer_messages::MAX_MESSAGES
                && may_overtake(message, backlog + batch.bytes + size);
            if overtakes {
                batch.bytes += size;
                batch.since.get_or_insert(*since);
                batch.messages.push(message.clone());
            }
            !overtakes
        });
        self.bytes -= batch.bytes;
        batch
    }

    /// Drops all bulk messages while the peer is unreachable. Waiting entries would be outdated
    /// when it returns.
    pub fn drop_bulk(&mut self) {
        while let Some(message) = self.bulk.pop_front() {
            self.count_dropped(message.size);
        }
    }

    fn count_dropped(&mut self, size: usize) {
        self.bytes -= size;
        self.dropped += 1;
    }

    /// Number of messages dropped since the start.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Size of the waiting messages in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn bulk_messages(&self) -> usize {
        self.bulk.len()
    }

    /// Number of waiting messages.
    pub fn len(&self) -> usize {
        self.urgent.len() + self.bulk.len()
    }

    /// True if no message waits.
    pub fn is_empty(&self) -> bool {
        self.urgent.is_empty() && self.bulk.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use kvraft_consensus::raft::{Message, Raft};
    use kvraft_core_api::{Entry, Payload};
    use kvraft_kv::protocol::Response;
    use kvraft_types::{LogIndex, RequestId, Term};

    fn vote(term: u64) -> PeerMessage<Message> {
        PeerMessage::Consensus(Message::RequestVoteReply { term: Term(term), granted: true })
    }

    fn entries(index: u64, bytes: usize) -> PeerMessage<Message> {
        let payload = Payload::Command(Bytes::from(vec![0; bytes]));
        PeerMessage::Consensus(Message::AppendEntries {
            term: Term(1),
            prev_log_index: LogIndex(index - 1),
            prev_log_term: Term(1),
            entries: vec![Entry { term: Term(1), index: LogIndex(index), payload }],
            leader_commit: LogIndex(0),
            round: 0,
        })
    }

    const ALL: BatchLimits = BatchLimits { messages: 100, bytes: 1 << 20, urgent_only: false };

    #[test]
    fn urgent_messages_overtake_bulk_messages() {
        let mut queue =
            SendQueue::<Raft>::with_limits(SendQueueLimits { messages: 4096, bytes: 16 << 20 });
        queue.push(entries(1, 10).into());
        queue.push(vote(1).into());
        queue.push(entries(2, 10).into());
        queue.push(vote(2).into());
        let urgent = queue.take(BatchLimits { urgent_only: true, messages: 1, ..ALL });
        assert_eq!(urgent.messages, [vote(1)]);
        assert_eq!(queue.take(ALL).messages, [vote(2), entries(1, 10), entries(2, 10)]);
        assert!(queue.is_empty());
        assert_eq!(queue.bytes(), 0);
    }

    #[test]
    fn a_full_queue_drops_the_oldest_bulk_and_stays_full() {
        let limits = SendQueueLimits { messages: 1000, bytes: 10_000 };
        let mut queue = SendQueue::<Raft>::with_limits(limits);
        queue.push(vote(1).into());
        for index in 1..=1000 {
            queue.push(entries(index, 1000).into());
            assert!(queue.bytes() <= 10_000);
        }
        let left = queue.take(ALL).messages;
        assert_eq!(left.first(), Some(&vote(1)));
        assert_eq!(left.last(), Some(&entries(1000, 1000)));
        assert_eq!(queue.dropped() as usize, 1001 - left.len());
    }

    #[test]
    fn the_response_to_a_forward_outlasts_entries() {
        let response = Response::Written(Bytes::from(vec![0; 100_000]));
        let reply = PeerMessage::ForwardReply { ticket: RequestId(1), response, applied: None };
        let limits = SendQueueLimits { messages: 1000, bytes: 500_000 };
        let mut queue = SendQueue::<Raft>::with_limits(limits);
        queue.push(reply.clone().into());
        (1..=10).for_each(|index| queue.push(entries(index, 100_000).into()));
        assert!(queue.dropped() > 0 && queue.take(ALL).messages.contains(&reply));
    }

    #[test]
    fn a_heartbeat_does_not_push_out_an_entry_that_exceeds_the_limit() {
        let limits = SendQueueLimits { messages: 1000, bytes: 10_000 };
        let mut queue = SendQueue::<Raft>::with_limits(limits);
        queue.push(entries(1, 20_000).into());
        queue.push(vote(1).into());
        assert_eq!((queue.len(), queue.dropped()), (2, 0));
    }

    #[test]
    fn the_oldest_urgent_message_is_dropped_if_there_is_no_bulk() {
        let limits = SendQueueLimits { messages: 3, bytes: 1 << 20 };
        let mut queue = SendQueue::<Raft>::with_limits(limits);
        (1..=5).for_each(|term| queue.push(vote(term).into()));
        assert_eq!(queue.take(ALL).messages, [vote(3), vote(4), vote(5)]);
    }

    #[test]
    fn a_message_larger_than_a_batch_goes_alone() {
        let mut queue =
            SendQueue::<Raft>::with_limits(SendQueueLimits { messages: 4096, bytes: 16 << 20 });
        queue.push(entries(1, 5000).into());
        queue.push(entries(2, 5000).into());
        let batch = queue.take(BatchLimits { bytes: 100, ..ALL });
        assert_eq!(batch.messages, [entries(1, 5000)]);
        assert!(batch.bytes > 5000);
    }
}
