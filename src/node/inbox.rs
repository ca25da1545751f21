//! Queue of events for the next turn of the event loop.
//!
//! Connections add events, and the loop takes many of them at a time, which creates the batches.
//! The loop is woken once, however many events arrive.
//!
//! The queue is bounded but never loses an event. Clients' requests are limited where they arrive
//! ([`InFlightRequests`](super::in_flight::InFlightRequests)). Messages from peers are counted in
//! bytes. Above the limit, [`Inbox::room`] makes a `deliver` call wait, and its sender limits the
//! number of calls in flight.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::Notify;

use kvraft_api::rpc::peer_messages;
use kvraft_consensus::raft::Message;
use kvraft_consensus::types::NodeId;
use kvraft_engine::replica::{Event, PeerMessage};

/// Maximum size in bytes of the waiting messages from peers.
const MAX_PEER_BYTES: usize = 16 << 20;

/// Events that wait for the replica.
#[derive(Debug, Default)]
pub struct Inbox {
    events: RefCell<VecDeque<Event<Message>>>,
    peer_bytes: Cell<usize>,
    emptied: Notify,
    /// Shared with other threads, including the disk's.
    notify: Arc<Notify>,
}

impl Inbox {
    /// Returns the signal that wakes the event loop.
    pub fn bell(&self) -> &Arc<Notify> {
        &self.notify
    }

    /// Adds an event.
    pub fn push(&self, event: Event<Message>) {
        self.events.borrow_mut().push_back(event);
        self.notify.notify_one();
    }

    /// Adds the messages that a peer has delivered. Returns their approximate size in bytes.
    pub fn deliver(&self, from: NodeId, messages: Vec<PeerMessage<Message>>) -> usize {
        let bytes: usize = messages.iter().map(peer_messages::size).sum();
        self.peer_bytes.set(self.peer_bytes.get() + bytes);
        let messages = messages.into_iter().map(|message| Event::Peer { from, message });
        self.events.borrow_mut().extend(messages);
        self.notify.notify_one();
        bytes
    }

    /// Waits until there is room for messages from a peer.
    pub async fn room(&self) {
        while self.peer_bytes.get() >= MAX_PEER_BYTES {
            self.emptied.notified().await;
        }
    }

    /// Removes and returns the oldest event.
    pub fn pop(&self) -> Option<Event<Message>> {
        let event = self.events.borrow_mut().pop_front()?;
        if let Event::Peer { message, .. } = &event {
            let before = self.peer_bytes.get();
            let after = before - peer_messages::size(message);
            self.peer_bytes.set(after);
            if before >= MAX_PEER_BYTES && after < MAX_PEER_BYTES {
                self.emptied.notify_waiters();
            }
        }
        Some(event)
    }

    /// True if no event waits.
    pub fn is_empty(&self) -> bool {
        self.events.borrow().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;

    use super::*;
    use kvraft_consensus::types::RequestId;
    use kvraft_engine::replica::Response;

    #[test]
    fn a_flooding_peer_waits_until_the_inbox_has_room() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let inbox = Inbox::default();
            let response = Response::Written(Bytes::from(vec![0; 1 << 20]));
            let flood = PeerMessage::RelayReply { ticket: RequestId(1), response, applied: None };
            inbox.deliver(NodeId(2), vec![flood; 16]);
            let brief = Duration::from_millis(20);
            assert!(tokio::time::timeout(brief, inbox.room()).await.is_err());
            let taken = async {
                tokio::task::yield_now().await;
                inbox.pop().unwrap();
            };
            tokio::join!(inbox.room(), taken);
            while inbox.pop().is_some() {}
            assert_eq!(inbox.peer_bytes.get(), 0);
        });
    }
}
